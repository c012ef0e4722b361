//! Keeps the change feed of a shard alive while it has a consumer on any node.
//!
//! A node calls `keep_feed_alive` every second for each of its consumers. The shard's leader then proposes a PING, if
//! the last PING is too old. The PINGs are part of the feed and show that the feed is still needed. So no node has to
//! know the consumers on other nodes.
//!
//! If the log of a replica may be truncated (quarantine/decision.rs), consumers may be ahead of the shard, and new
//! changes would reuse offsets that they have already read. So the feed restarts with a new id before any consumer may
//! resume at that replica.
//!
//! A group whose replicas have all been down may run on older copies of their directories, and cannot tell. So its feed
//! *forks* at such a start, like that of a Redis master. Only consumers that are ahead of the shard need a full sync.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{Clock, Group, GroupId, Status};
use shard::{FEED_FORK_FORMAT, FEED_FORMAT, FeedChange, Replica};

use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;
use crate::upgrade::negotiation;

const FORMATS: &str = "hold-formats is yes, or some node runs an older version that knows no change feed";
/// The pause between two checks whether a feed has forked.
const FORK_POLL_EVERY: Duration = Duration::from_millis(100);

/// Forks the feed if this replica leads before it has followed another leader. Call it when the group has just opened.
pub(crate) async fn fork_at_cold_start(node: Arc<ControlPlane>, replica: Arc<Replica>, group: Group) {
    let mut status = group.status();
    let follows = |status: &Status| status.leader.as_ref().is_some_and(|leader| leader.replica != group.me().replica);
    let first = status.wait_for(|status| status.ready || follows(status) || status.stopped.is_some()).await;
    let (is_cold_start, backlog) = (first.is_ok_and(|status| status.ready), replica.shard.changes.backlog.state());
    if !is_cold_start || backlog.id.is_none() {
        return;
    }
    node.propagation.feed_restarts.require_fork(group.id(), backlog.end);
    // Do not wait for a consumer: after a failover, no other node would know that the feed has to fork.
    while !trusts_feed(&node, &replica) && replica.status().stopped.is_none() {
        drop(keep_feed_alive(&node, &replica).await);
        tokio::time::sleep(FORK_POLL_EVERY).await;
    }
}

/// Whether consumers may resume the feed or start a full sync at this replica. If not, [`keep_feed_alive`]
/// restarts the feed.
pub fn trusts_feed(node: &ControlPlane, replica: &Replica) -> bool {
    let Some(group) = replica.group().map(Group::id) else { return false };
    !node.propagation.feed_restarts.is_pending(group, || replica.shard.changes.backlog.state().id)
}

/// Reports that the change feed of this replica has a consumer. Starts the feed if there is none.
///
/// # Errors
/// If the report did not reach the log. Then the feed may end, or not start.
pub async fn keep_feed_alive(node: &ControlPlane, replica: &Replica) -> Result<(), NotDone> {
    let Some(group) = replica.group().map(Group::id) else { return Err(NotDone::NoMajority) };
    let restarts = &node.propagation.feed_restarts;
    let renewed = if trusts_feed(node, replica) { None } else { restarts.change(group, || new_id(node)) };
    if renewed.is_none() && !is_feed_due(node, replica) {
        return Ok(());
    }
    if replica.leads() {
        if !replica.shard.formats.allows(if renewed.is_some() { FEED_FORK_FORMAT } else { FEED_FORMAT }) {
            negotiation::agree_now(node, replica).await;
        }
        return propose_feed(node, replica, renewed);
    }
    // A replica that was just elected does not serve yet.
    let leader = replica.status().leader.filter(|leader| leader.node != node.id());
    let (Some(transport), Some(leader)) = (node.transport(), leader) else {
        return Err(NotDone::NoMajority);
    };
    let request = Request::FeedConsumed(group, renewed.map(|(_, id)| id).unwrap_or_default().into());
    match ask(transport, &leader.address(), &request).await {
        Some(Answer::Accepted(_)) => Ok(()),
        Some(Answer::Refused(why)) => Err(why.into()),
        _ => Err(NotDone::NoMajority),
    }
}

/// Like `keep_feed_alive`, for a consumer on another node. Works only if this node leads the group.
pub(crate) fn keep_feed_alive_for_peer(node: &ControlPlane, group: GroupId, id: &Bytes) -> Answer {
    let Some(replica) = node.replica_of(group).filter(|replica| replica.leads()) else { return Answer::NotNow };
    let renewed = std::str::from_utf8(id).ok().filter(|id| id.len() == ID_LENGTH);
    match propose_feed(node, &replica, renewed.map(|id| (FeedChange::Restart, id.to_owned()))) {
        Ok(()) => Answer::Accepted(None),
        Err(why) => Answer::Refused(why.to_string()),
    }
}

fn propose_feed(node: &ControlPlane, replica: &Replica, renewed: Option<(FeedChange, String)>) -> Result<(), NotDone> {
    if !replica.shard.formats.allows(FEED_FORMAT) {
        return Err(FORMATS.into());
    }
    let now_ns = node.clock.monotonic_ns();
    // Check again, and avoid duplicate proposals: several consumers may report before the first entry is applied.
    if (renewed.is_some() || is_feed_due(node, replica)) && replica.shard.changes.backlog.may_propose(now_ns) {
        let retention_ms = node.config.current().feed.backlog_ttl_seconds.saturating_mul(1000);
        let (change, id) = match renewed {
            Some((_, id)) if !replica.shard.formats.allows(FEED_FORK_FORMAT) => (FeedChange::Restart, id),
            renewed => renewed.unwrap_or_else(|| (FeedChange::Continue, new_id(node))),
        };
        replica.shard.batches.propose_feed(&id, retention_ms, change, now_ns);
    }
    Ok(())
}

fn new_id(node: &ControlPlane) -> String {
    let mut id: String = (0..3).map(|_| format!("{:016x}", node.random.next_u64())).collect();
    id.truncate(ID_LENGTH);
    id
}

/// Whether a feed entry must be proposed: the shard has no feed yet, or the feed's last PING is too old.
fn is_feed_due(node: &ControlPlane, replica: &Replica) -> bool {
    // A slow command may hold the data lock for a while.
    let Some(data) = replica.shard.data.try_read() else { return false };
    let every_ms = node.config.current().feed.ping_seconds.saturating_mul(1000);
    data.feed.as_ref().is_none_or(|feed| node.time_ms() >= feed.read_ms.saturating_add(every_ms))
}

/// The length of a feed id, the same as that of a Redis replication id.
const ID_LENGTH: usize = 40;
