//! The ids of this node's requests, and what the node has learned about each shard from the answers.
//!
//! A request borrows a **session** from its shard's pool, and takes the session's next sequence number. So a shard's
//! reply table has as many sessions as there were requests under way at one time, however many clients come and go.
//! The next request of a session frees the replies of the last one. If a session stays idle, the node sends a request
//! that only does that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use control::ControlPlane;
use parking_lot::Mutex;
use shard::{RequestId, SessionId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use topology::{NodeId, ShardId};

use crate::message::Request;

/// A request's deadline lies this long after the moment at which the proxy gives up. The margin covers the difference
/// of the clocks, and the time between two polls of a blocked command.
const DEADLINE_MARGIN: Duration = Duration::from_secs(50);
/// The replies of a session are freed once it has been idle for this long.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// The most sessions whose replies one message frees.
const RELEASED_MAX: usize = 1024;
/// How long a leader is sent an older kind of request before the newest kind is tried again.
const FALLBACK_FOR: Duration = Duration::from_secs(1);

/// The kinds of requests, from the oldest to the newest. Older kinds are for rolling upgrades.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dialect {
    /// The leader runs Cairn 0.2.
    ErrorTexts,
    /// The leader writes markers, but its group may not write request ids yet.
    Markers,
    /// Writes run exactly once.
    RequestIds,
}

/// The sessions of this node's proxy.
pub struct RequestIds {
    control: Arc<ControlPlane>,
    /// Identifies this process among all proxies.
    proxy: u64,
    pools: Mutex<Pools>,
    /// Notified when a shard gets its first replies to free.
    used: Notify,
    /// How many requests got their outcome from a reply table.
    pub recovered: AtomicU64,
    /// How many commands were answered with `-UNCERTAIN`.
    pub uncertain: AtomicU64,
}

#[derive(Default)]
struct Pools {
    last_number: u32,
    shards: BTreeMap<ShardId, Pool>,
}

/// The state for one shard.
#[derive(Default)]
struct Pool {
    /// The last request of each idle session whose replies the shard still stores, and when that request ended. The
    /// oldest comes first.
    stored: Vec<(RequestId, Instant)>,
    /// The last request of each other idle session.
    released: Vec<RequestId>,
    /// How far the shard's clock is ahead of this node's.
    clock_offset_ms: i64,
    /// The dialect that a leader needs, and until when.
    fallback: Option<(NodeId, Dialect, Instant)>,
}

/// A borrowed session with the id of its current request. Dropping it returns the session.
pub(crate) struct Lease<'a> {
    ids: &'a RequestIds,
    shard: ShardId,
    pub(crate) id: RequestId,
    /// The time from sending the request to its deadline.
    pub(crate) lifetime_ms: u32,
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let mut pools = self.ids.pools.lock();
        let pool = pools.shards.entry(self.shard).or_default();
        pool.stored.push((self.id, Instant::now()));
        if pool.stored.len() == 1 {
            self.ids.used.notify_one();
        }
    }
}

impl RequestIds {
    pub(crate) fn new(control: &Arc<ControlPlane>) -> Self {
        Self {
            control: Arc::clone(control),
            proxy: control.random.next_u64(),
            pools: Mutex::default(),
            used: Notify::new(),
            recovered: AtomicU64::new(0),
            uncertain: AtomicU64::new(0),
        }
    }

    /// The newest dialect that this leader of a shard is thought to accept.
    pub(crate) fn dialect(&self, shard: ShardId, leader: NodeId) -> Dialect {
        match self.pools.lock().shards.get(&shard).and_then(|pool| pool.fallback) {
            Some((node, dialect, until)) if node == leader && Instant::now() < until => dialect,
            _ => Dialect::RequestIds,
        }
    }

    /// Records that a leader needs an older dialect.
    pub(crate) fn fall_back(&self, shard: ShardId, leader: NodeId, dialect: Dialect) {
        self.pools.lock().shards.entry(shard).or_default().fallback =
            Some((leader, dialect, Instant::now() + FALLBACK_FOR));
    }

    /// Records the time of a shard whose leader has refused a deadline.
    pub(crate) fn set_clock(&self, shard: ShardId, shard_ms: u64) {
        let offset_ms = shard_ms.wrapping_sub(self.control.time_ms()).cast_signed();
        self.pools.lock().shards.entry(shard).or_default().clock_offset_ms = offset_ms;
    }

    /// Borrows a session for a request whose client waits for `timeout`.
    pub(crate) fn lease(&self, shard: ShardId, timeout: Duration) -> Lease<'_> {
        let lifetime_ms = u32::try_from((timeout + DEADLINE_MARGIN).as_millis()).unwrap_or(u32::MAX);
        let now_ms = self.control.time_ms();
        let Pools { last_number, shards } = &mut *self.pools.lock();
        let pool = shards.entry(shard).or_default();
        let (session, sequence) = match pool.stored.pop().map(|(id, _)| id).or_else(|| pool.released.pop()) {
            Some(last) => (last.session, last.sequence + 1),
            None => {
                *last_number = last_number.wrapping_add(1);
                (SessionId { proxy: self.proxy, number: *last_number }, 1)
            }
        };
        let deadline_ms = now_ms.saturating_add_signed(pool.clock_offset_ms).saturating_add(lifetime_ms.into());
        Lease { ids: self, shard, id: RequestId { session, sequence, deadline_ms }, lifetime_ms }
    }

    /// Frees the stored replies of idle sessions, as long as the node runs. If a message is lost, the shard frees the
    /// replies at their deadline.
    pub async fn release_idle_sessions(&self) {
        loop {
            self.used.notified().await;
            while self.pools.lock().shards.values().any(|pool| !pool.stored.is_empty()) {
                sleep(IDLE_AFTER).await;
                for (shard, ids) in self.take_idle() {
                    let Some(leader) = self.control.leader_of(shard) else { continue };
                    for ids in ids.chunks(RELEASED_MAX) {
                        let request = Request::Release { shard, ids: ids.to_vec() }.encode();
                        // The backend on this node works only while its answer is awaited.
                        drop(control::send_to_backend(&self.control, leader, request, IDLE_AFTER).await);
                    }
                }
            }
        }
    }

    /// Gives each session that has become idle one more request, and returns the ids of these requests.
    fn take_idle(&self) -> Vec<(ShardId, Vec<RequestId>)> {
        let current = self.control.shard_map().map(|map| map.shards()).unwrap_or_default();
        let shards = &mut self.pools.lock().shards;
        shards.retain(|shard, pool| current.contains(shard) || !pool.stored.is_empty());
        let take = |(shard, pool): (&ShardId, &mut Pool)| {
            let count = pool.stored.partition_point(|(_, since)| since.elapsed() >= IDLE_AFTER);
            let next = |(last, _): (RequestId, Instant)| RequestId { sequence: last.sequence + 1, ..last };
            let ids: Vec<RequestId> = pool.stored.drain(..count).map(next).collect();
            pool.released.extend(&ids);
            (*shard, ids)
        };
        shards.iter_mut().map(take).collect()
    }
}
