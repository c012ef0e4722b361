//! Propagates subscriber counts, so that PUBLISH on a proxy port counts all subscribers without a round trip.
//!
//! - A node with subscribers pushes its counts to every member, at each change and once a second. A member without a
//!   proxy port first offers them, so nothing is pushed in a cluster without proxy clients.
//! - A proxy-only node polls the totals of one member, while its clients use them.
//! - A member confirms a push once its proxy-only nodes have the new totals. SUBSCRIBE on a proxy port waits for the
//!   confirmation of every member. It does not wait again for a node that has failed to answer, until that node answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use control::ControlPlane;
use raft::NodeId;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::TaskSet;
use super::message::{OFFER_WAIT, Request, TOTALS_WAIT, Unanswered};
use crate::pubsub::{ClusterCounts, CountTable, SubscriberIndex};

/// How often a node renews the lease of its counts, looks for new members, and drops expired counts.
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// How long SUBSCRIBE waits for the members.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);
/// How long a member waits for its proxy-only nodes. It must be shorter than [`CONFIRMED_WITHIN`].
const POLLED_WITHIN: Duration = Duration::from_millis(500);
/// How long a request may take, besides the time for which the member holds it.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The pause after a request that has failed.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Waits until all nodes count the current subscribers of this node.
pub(crate) async fn until_counted(control: &ControlPlane, counts: &ClusterCounts) {
    let (version, others) = (counts.own.lock().version(), control::other_members(control));
    let mut members = counts.members.subscribe();
    if others.iter().any(|member| !members.borrow().contains_key(member)) {
        counts.member_changes.notify_one();
    }
    let has_confirmed = |confirmed: &Option<u64>| confirmed.is_none_or(|confirmed| confirmed >= version);
    let have_all =
        |members: &BTreeMap<_, _>| others.iter().all(|member| members.get(member).is_some_and(has_confirmed));
    if timeout(CONFIRMED_WITHIN, members.wait_for(have_all)).await.is_err() {
        counts.members.send_modify(|members| {
            members.values_mut().filter(|confirmed| !has_confirmed(confirmed)).for_each(|confirmed| *confirmed = None);
        });
    }
    until_proxies_have_totals(counts).await;
}

/// Waits until the proxy-only nodes that poll this member have its current totals.
pub(super) async fn until_proxies_have_totals(counts: &ClusterCounts) {
    let (version, now) = (counts.totals.read().version(), Instant::now());
    let is_done = |&(confirmed, gone_at): &(u64, Instant)| confirmed >= version || gone_at <= now;
    let mut proxies = counts.proxies.subscribe();
    if timeout(POLLED_WITHIN, proxies.wait_for(|proxies| proxies.values().all(is_done))).await.is_err() {
        counts.proxies.send_modify(|proxies| proxies.retain(|_, proxy| is_done(proxy)));
    }
}

/// Exchanges the counts, as long as the node runs.
pub(super) async fn run(control: &Arc<ControlPlane>, index: &Arc<SubscriberIndex>) {
    let counts = &index.cluster_counts;
    let polling = counts.member_totals.serve(|| false, async || poll_totals(control, counts).await);
    tokio::join!(push_to_members(control, index), expire_copies(counts), polling);
}

/// Keeps one task for each member, from the node's first subscription on.
async fn push_to_members(control: &Arc<ControlPlane>, index: &Arc<SubscriberIndex>) {
    let (counts, mut tasks) = (&index.cluster_counts, TaskSet::new());
    let (mut changes, mut renew_at) = (counts.own_changes.subscribe(), Instant::now());
    loop {
        let has_subscribers = async {
            while counts.own.lock().is_empty() {
                drop(changes.changed().await);
            }
        };
        tokio::select! {
            biased;
            () = counts.member_changes.notified() => (),
            () = async { sleep_until(renew_at).await; has_subscribers.await } => (),
        }
        renew_at = Instant::now() + RENEW_EVERY;
        let others = control::other_members(control);
        counts.members.send_modify(|members| {
            members.retain(|member, _| others.contains(member));
            others.iter().for_each(|member| _ = members.entry(*member).or_insert(Some(0)));
        });
        tasks.follow(&others, |to| push(Arc::clone(control), Arc::clone(index), to));
    }
}

/// Keeps a member's copy of this node's counts up to date, forever.
async fn push(control: Arc<ControlPlane>, index: Arc<SubscriberIndex>, to: NodeId) {
    let (counts, has_proxy_port) =
        (&index.cluster_counts, control.upstream().is_some() || control.config().current().proxy_port != 0);
    let (mut changes, mut base, mut is_needed) = (counts.own_changes.subscribe(), None, has_proxy_port);
    let confirm = |version| counts.members.send_modify(|members| _ = members.insert(to, version));
    loop {
        if !is_needed {
            while counts.own.lock().is_empty() {
                drop(changes.changed().await);
            }
            is_needed = Request::Offer.send(&control, to, OFFER_WAIT + ANSWER_WITHIN).await.is_ok();
            if !is_needed {
                sleep(AGAIN_AFTER).await;
                continue;
            }
        }
        changes.mark_unchanged();
        let mut update = Vec::new();
        let (version, is_empty) = {
            let own = counts.own.lock();
            own.encode_update(base, &mut update);
            (own.version(), own.is_empty())
        };
        match Request::Push(update.into()).send(&control, to, ANSWER_WITHIN).await {
            Ok(_) => {
                confirm(Some(version));
                // A member drops an empty copy, and so its version.
                base = (!is_empty).then_some(version);
                tokio::select! {
                    biased;
                    _ = changes.changed() => (),
                    () = sleep(RENEW_EVERY), if !is_empty => (),
                }
            }
            Err(Unanswered::Declined) if base.is_some() => base = None,
            Err(why) => {
                confirm(None);
                // The member may have applied the update. An update from the same base still fits its copy.
                until_answers(&control, counts, to, why).await;
            }
        }
    }
}

/// Waits until a member answers again. It sends empty updates, because a real one may be large.
async fn until_answers(control: &ControlPlane, counts: &ClusterCounts, to: NodeId, mut why: Unanswered) {
    loop {
        sleep(if why == Unanswered::Outdated { RENEW_EVERY } else { AGAIN_AFTER }).await;
        if !control::other_members(control).contains(&to) {
            // Wake the task that aborts this one.
            counts.member_changes.notify_one();
        }
        match Request::Push(Bytes::new()).send(control, to, ANSWER_WITHIN).await {
            Ok(_) | Err(Unanswered::Declined) => return,
            Err(next) => why = next,
        }
    }
}

/// Drops the counts of the nodes that have stopped pushing, forever.
async fn expire_copies(counts: &ClusterCounts) {
    let mut changes = counts.total_changes.subscribe();
    loop {
        while !counts.has_copies() {
            drop(changes.changed().await);
        }
        sleep(RENEW_EVERY).await;
        counts.remove_expired(Instant::now());
    }
}

/// On a proxy-only node: keeps a copy of a member's totals, forever.
async fn poll_totals(control: &ControlPlane, counts: &ClusterCounts) {
    let (mut turn, mut heard_at) = (usize::from(control.random.next_u64() as u16), Instant::now());
    loop {
        turn += 1;
        let sources = sources(control);
        if let Some(&from) = sources.get(turn % sources.len().max(1)) {
            let mut version = None;
            while let Ok(update) = Request::Totals(version).send(control, from, TOTALS_WAIT + ANSWER_WITHIN).await {
                let mut totals = counts.totals.write();
                version = totals.apply(&update, |_, _, _| ()).map(|()| totals.version());
                drop(totals);
                counts.member_totals.set_ready();
                heard_at = Instant::now();
                if version.is_none() || !self::sources(control).contains(&from) {
                    break;
                }
            }
        }
        if heard_at.elapsed() > 2 * (TOTALS_WAIT + ANSWER_WITHIN) {
            *counts.totals.write() = CountTable::default();
        }
        sleep(AGAIN_AFTER).await;
    }
}

/// The members whose totals a proxy-only node may poll: the leaders, because a member that is cut off from the others
/// does not stay a leader.
fn sources(control: &ControlPlane) -> Vec<NodeId> {
    let shards = control.shard_map().map(|shard_map| shard_map.shards()).unwrap_or_default();
    let leaders: Vec<_> = shards.into_iter().filter_map(|shard| Some(NodeId(control.leader_of(shard)?.0))).collect();
    if leaders.is_empty() { control::other_members(control) } else { leaders }
}
