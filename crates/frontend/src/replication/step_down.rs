//! Disconnects the clients of a master that has become a replica, if they may have found it through a Sentinel.
//!
//! Redis Sentinel sends `CLIENT KILL TYPE normal` and `CLIENT KILL TYPE pubsub` to a demoted master. Clients rely on
//! that, because they ask a Sentinel only when they connect. A Cairn node disconnects its clients itself, and each
//! connection first writes the replies to the commands that it has read.
//!
//! A *stranded* master disconnects its clients too. It serves no writes and learns of no successor, because it is
//! superseded or cut off from its majority.

use std::sync::Arc;
use std::time::Duration;

use raft::Clock as _;
use shard::ServingState;

use crate::client::mailbox::Mailboxes;
use crate::client::registry::Client;
use crate::replication::roles::master_address;
use crate::service::Service;

/// The delay before the clients are disconnected, so that the Sentinels can learn of the new master. A client that
/// reconnected earlier would be sent here again.
const SENTINELS_KNOW_AFTER: Duration = Duration::from_millis(300);
/// The same delay for a stranded master. By then the other nodes have elected a master, or name none.
const STRANDED_NS: u64 = 3_000_000_000;
/// How often the role is checked while the state of the group does not change.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Wakes the I/O threads whenever this node has stepped down while Sentinels watch it.
pub(crate) async fn watch(node: Arc<Service>) {
    if node.control.cluster().is_some() && node.config.current().sentinel_port == 0 {
        return;
    }
    // Remember which shard this node last led. An empty node that joins another shard of a cluster has not stepped
    // down.
    let mut led = None;
    let mut stranded = Stranded::No;
    loop {
        let home = node.control.home();
        let mut status = home.watch_status();
        let group = home.group().map(raft::Group::id);
        if home.leads() {
            led = group;
        } else if led.is_some() && led == group && follows_master(&node) {
            led = None;
            if disconnects_clients(&node) {
                tokio::time::sleep(SENTINELS_KNOW_AFTER).await;
                if home.leads() {
                    continue;
                }
                disconnect(&node, "another server is the master");
            }
        }
        let is_stranded =
            node.control.superseded_by().is_some() || led.is_some() && led == group && !home.is_in_touch();
        if stranded.is_due(is_stranded, node.clock.monotonic_ns()) && disconnects_clients(&node) {
            disconnect(&node, "another server may be the master");
        }
        drop(tokio::time::timeout(CHECK_EVERY, status.changed()).await);
    }
}

/// Whether this master is stranded.
enum Stranded {
    No,
    /// Since this time of the monotonic clock.
    Since(u64),
    /// Its clients were disconnected. Later ones stay, because no Sentinel has sent them.
    Handled,
}

impl Stranded {
    /// Records the present state. Returns true once, when the master has been stranded for [`STRANDED_NS`].
    const fn is_due(&mut self, is_stranded: bool, now_ns: u64) -> bool {
        let is_due = is_stranded && matches!(*self, Self::Since(since_ns) if now_ns - since_ns >= STRANDED_NS);
        match *self {
            _ if !is_stranded => *self = Self::No,
            _ if is_due => *self = Self::Handled,
            Self::No => *self = Self::Since(now_ns),
            Self::Since(_) | Self::Handled => (),
        }
        is_due
    }
}

fn disconnect(node: &Service, why: &str) {
    tracing::info!("{why}: disconnecting clients, so that they ask a Sentinel again");
    node.replication.step_downs.record();
    node.shutdown.wake_io_threads();
}

/// Whether this node follows another server that clients see as the master. A vote-only leader does not count, because
/// it may still give the leadership back.
fn follows_master(node: &Service) -> bool {
    node.control.home().shard.role.serving_state() == ServingState::Following
        && (node.control.cluster().is_some() || master_address(node).is_some())
}

/// Whether clients may have found this node through a Sentinel, so that it disconnects them when it steps down.
pub(crate) fn disconnects_clients(node: &Service) -> bool {
    let has_sentinels = || {
        node.replication.sentinel_hellos.alive_count(node.clock.monotonic_ns()).is_some()
            || node.control.home().status().voters.values().any(|voter| voter.is_vote_only)
    };
    node.config.current().sentinel_port != 0 || node.control.cluster().is_none() && has_sentinels()
}

impl Service {
    /// On an I/O thread: closes its connections if the node has stepped down since the last call. `handled`: the number of
    /// step-downs that this thread has seen.
    pub(crate) fn disconnect_after_step_down(&self, handled: &mut u64, mailboxes: &Mailboxes) {
        let count = self.replication.step_downs.count();
        if std::mem::replace(handled, count) == count {
            return;
        }
        let proxy_port = self.config.current().proxy_port;
        mailboxes.close_matching(|client: &Client| {
            // Calls of the admin API and the proxy's backend connections have no local address.
            let is_internal = client.local_address.is_empty();
            let is_proxied = proxy_port != 0 && hostport::port(&client.local_address) == Some(proxy_port);
            !is_internal && !is_proxied && !client.summary.lock().reads_feed
        });
    }
}
