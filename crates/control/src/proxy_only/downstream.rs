//! What a member knows about the proxy-only nodes that poll it. All of this is in memory, and expires when the polls
//! stop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use parking_lot::Mutex;
use raft::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::proxy_only::feed::{Feed, PROXIES_MAX};
use crate::proxy_only::messages::{PROXY_LEASE, Watch};
use crate::proxy_only::table::RouteTable;
use crate::pubsub::flush::Flush;
use crate::pubsub::outbox::Outgoing;

/// How long a proxy may take to poll again. After that it counts as gone.
const POLLS_AGAIN_WITHIN: Duration = Duration::from_millis(500);

/// A member's state for its proxy-only nodes.
pub(crate) struct Downstream {
    /// The proxies that poll for routes and users.
    watchers: Mutex<BTreeMap<NodeId, Watcher>>,
    /// Notified when the users, the settings or the modules change.
    pub(super) access_changes: watch::Sender<()>,
    /// The last route table with its stamp, so that one change builds one table for all proxies.
    pub(super) table: Mutex<Option<(u64, Arc<RouteTable>)>>,
    pub(super) feed: Mutex<Feed>,
    /// Notified when the feed has new messages.
    pub(super) feed_changes: watch::Sender<()>,
}

struct Watcher {
    /// The last poll, which says what the proxy has applied.
    watch: Watch,
    open_polls: usize,
    answered_at: Instant,
}

impl Watcher {
    fn is_present(&self, now: Instant) -> bool {
        self.open_polls > 0 || now < self.answered_at + POLLS_AGAIN_WITHIN
    }

    /// Whether the proxy may still serve clients under `acl-strict`.
    fn may_have_lease(&self, now: Instant) -> bool {
        self.open_polls > 0 || now < self.answered_at + PROXY_LEASE
    }
}

/// A guard that counts a proxy as present while its poll is open.
pub(super) struct OpenPoll<'a> {
    downstream: &'a Downstream,
    proxy: NodeId,
}

impl Drop for OpenPoll<'_> {
    fn drop(&mut self) {
        if let Some(watcher) = self.downstream.watchers.lock().get_mut(&self.proxy) {
            (watcher.open_polls, watcher.answered_at) = (watcher.open_polls - 1, Instant::now());
        }
    }
}

impl Downstream {
    /// Creates the state. `run` is the random number of this process.
    pub(crate) fn new(config: &Config, run: u64) -> Self {
        let access_changes = watch::Sender::new(());
        let (of_settings, of_users) = (access_changes.clone(), access_changes.clone());
        config.watch(move |_| of_settings.send_replace(()));
        config.watch_users(move |_| of_users.send_replace(()));
        Self {
            watchers: Mutex::default(),
            access_changes,
            table: Mutex::default(),
            feed: Mutex::new(Feed::new(run)),
            feed_changes: watch::Sender::new(()),
        }
    }

    /// Records the poll of a proxy. `None` if there are too many proxies.
    pub(super) fn open_poll(&self, proxy: NodeId, watch: &Watch) -> Option<OpenPoll<'_>> {
        let (mut watchers, now) = (self.watchers.lock(), Instant::now());
        if !watchers.contains_key(&proxy) {
            let is_full = watchers.len() >= PROXIES_MAX;
            watchers.retain(|_, watcher| watcher.is_present(now) || !is_full && watcher.may_have_lease(now));
            if watchers.len() >= PROXIES_MAX {
                return None;
            }
        }
        let watcher = watchers.entry(proxy).or_insert(Watcher { watch: *watch, open_polls: 0, answered_at: now });
        (watcher.watch, watcher.open_polls) = (*watch, watcher.open_polls + 1);
        Some(OpenPoll { downstream: self, proxy })
    }

    /// The version of the users on each proxy that polls this member. With `is_strict`, a proxy that has fallen silent
    /// counts until its lease has ended.
    pub(crate) fn users_versions(&self, is_strict: bool) -> Vec<u64> {
        let (watchers, now) = (self.watchers.lock(), Instant::now());
        let counts = |watcher: &&Watcher| if is_strict { watcher.may_have_lease(now) } else { watcher.is_present(now) };
        watchers.values().filter(counts).map(|watcher| watcher.watch.users_version).collect()
    }

    /// Ends the open polls if a proxy has older modules than this version. Returns the oldest of all these versions.
    pub(crate) fn update_modules(&self, version: u64) -> u64 {
        let (watchers, now) = (self.watchers.lock(), Instant::now());
        let present = watchers.values().filter(|watcher| watcher.is_present(now));
        let oldest = present.map(|watcher| watcher.watch.modules_version).fold(version, u64::min);
        if oldest < version {
            self.access_changes.send_replace(());
        }
        oldest
    }

    /// Whether each proxy that polls this member has applied the settings with this stamp, or later ones.
    pub(crate) fn have_all_seen(&self, access: u64) -> bool {
        let (watchers, now) = (self.watchers.lock(), Instant::now());
        // Stamps start at a random number, and wrap around.
        let has_seen =
            |watcher: &Watcher| watcher.watch.seen.is_some_and(|seen| seen.access.wrapping_sub(access) < 1 << 32);
        watchers.values().filter(|watcher| watcher.is_present(now)).all(has_seen)
    }

    /// Passes the messages that were published on this member to the proxies, and the flush that follows them.
    pub(crate) fn publish(&self, published: &[Outgoing], flush: Option<&Flush>) {
        let mut feed = self.feed.lock();
        if feed.has_readers() {
            published.iter().for_each(|outgoing| feed.add(outgoing));
            flush.inspect(|flush| feed.hold(flush, Instant::now()));
            drop(feed);
            if !published.is_empty() {
                self.feed_changes.send_replace(());
            }
        }
    }
}
