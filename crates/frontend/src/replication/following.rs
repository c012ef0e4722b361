//! The state of REPLICAOF with a Redis or Valkey server as the source. `source.rs` runs the replication.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use config::Member;
use parking_lot::Mutex;
use platform::tasks::Spawner;
use shard::Import;
use tokio::sync::watch;

/// The prefix of `Import::source` if the data comes from a server. An import from files has a path instead.
pub(crate) const SCHEME: &str = "redis://";

/// The REPLICAOF state of a node: the server that it replicates from, if any.
pub(crate) struct Following {
    pub(super) threads: Spawner,
    pub(super) source: Mutex<Option<Arc<Source>>>,
    /// The last term in which this node, as the leader, has decided which source to follow.
    pub(super) decided_term: AtomicU64,
    /// If this server has left a shard whose master was gone: the time of the last write that it got from that shard.
    pub(crate) left_at: Mutex<Option<String>>,
}

/// A server that this node replicates from.
pub(crate) struct Source {
    pub(crate) address: Member,
    pub(super) progress: Mutex<Progress>,
    /// Why replication has halted; `None` if it has not.
    pub(super) halt: Mutex<Option<String>>,
    /// Why the link last broke.
    pub(super) link_error: Mutex<Option<String>>,
    /// Set when the node must stop following the source.
    pub(super) is_over: watch::Sender<bool>,
    /// Set by the replication thread when it exits.
    pub(super) has_ended: watch::Sender<bool>,
}

/// The state of the link to the source, for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The replication stream is arriving.
    pub(crate) is_up: bool,
    /// Set while an RDB file is arriving: its size in bytes, if known, and the bytes received so far.
    pub(crate) copying: Option<(Option<u64>, u64)>,
    /// When the stream last had data, or the link broke, by the wall clock.
    pub(crate) changed_ms: u64,
    /// The replication offset that the shard has reached in the source's stream.
    pub(crate) offset: u64,
    /// How many full copies have begun since the last complete one.
    pub(crate) copies_begun: u32,
    /// The major version of the source, if the source has reported it.
    pub(crate) major_version: Option<u32>,
    /// How many JSON writes had failed on the source before the last full copy, which has their partial changes.
    pub(crate) copied_failure_count: u64,
}

impl Source {
    pub(crate) fn progress(&self) -> Progress {
        *self.progress.lock()
    }

    /// Why nothing arrives from the source; `None` while the link is up, or the first attempt runs.
    pub(crate) fn failure(&self) -> Option<String> {
        let is_down = |progress: Progress| !progress.is_up && progress.copying.is_none();
        let halt = self.halt.lock().clone();
        halt.or_else(|| self.link_error.lock().clone().filter(|_| is_down(self.progress())))
    }

    /// Whether the link has failed, and has never brought any data.
    pub(crate) fn is_unreached(&self) -> bool {
        self.failure().is_some() && self.progress().major_version.is_none()
    }

    pub(crate) fn update_progress(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress.lock());
    }
}

impl Following {
    pub(crate) fn new(threads: Spawner) -> Self {
        Self { threads, source: Mutex::default(), decided_term: AtomicU64::new(0), left_at: Mutex::default() }
    }

    /// The server that this node replicates from, if any.
    pub(crate) fn source(&self) -> Option<Arc<Source>> {
        self.source.lock().clone()
    }
}

/// The address of an import's source, if the source is a server.
pub(crate) fn address_of(import: &Import) -> Option<Member> {
    let (host, port) = hostport::parse(import.source.strip_prefix(SCHEME)?)?;
    Some(Member { host: host.to_owned(), port })
}
