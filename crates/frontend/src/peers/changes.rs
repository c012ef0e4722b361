//! Reads the change streams of all masters, while proxy clients subscribe to keyspace notifications or track keys.
//!
//! One task for each shard long-polls the shard's leader, and moves to the next leader after a failover.
//!
//! - **Events** arrive once and in order. All replicas record them, so the task continues at its log index on the next
//!   leader. If events are missing nevertheless, the node disconnects the subscribers.
//! - **Changed keys** are recorded only by the leader. The node invalidates all keys whenever it may have missed a change:
//!   after a gap, and once a second while it cannot read a stream.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use control::ControlPlane;
use raft::NodeId;
use shard::{Notification, StreamBatch, StreamCursor, StreamKind, unpack_keys};
use tokio::time::{Instant, sleep, timeout};
use topology::ShardId;

use super::TaskSet;
use super::message::{READ_WAIT, Request, Start, Unanswered, take_batch};
use crate::client::registry::ChangeSource;
use crate::demand::Demand;
use crate::notifier::Notifier;
use crate::pubsub::KeyEvents;

/// How long a read of changed keys may take, besides the time for which the leader holds it. This bounds how long a
/// cache is stale when the link to a leader is silent.
const KEYS_WITHIN: Duration = Duration::from_secs(1);
/// As [`KEYS_WITHIN`], for events.
const EVENTS_WITHIN: Duration = Duration::from_secs(5);
/// How often the replicas' leases are renewed, and how often caches are invalidated while a stream cannot be read.
const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// The pause after a request that has failed.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// The most events in one item of an I/O thread's delivery queue.
const EVENTS_AT_ONCE: usize = 1024;

/// Reads each kind of stream whenever clients need it, as long as the node runs.
pub(super) async fn run(control: &Arc<ControlPlane>, notifier: &Arc<Notifier>) {
    let (index, tracking) = (&notifier.subscriber_index, &notifier.tracking);
    let read = async |kind| {
        let (control, notifier) = (Arc::clone(control), Arc::clone(notifier));
        Rc::new(Reader {
            control,
            notifier,
            kind,
            began_at: Instant::now(),
            starting: RefCell::default(),
            outdated: RefCell::default(),
        })
        .run()
        .await;
    };
    tokio::join!(
        index
            .master_events
            .serve(|| index.has_event_subscribers(ChangeSource::Masters), async || read(StreamKind::Events).await),
        tracking.master_keys.serve(|| tracking.is_any(ChangeSource::Masters), async || read(StreamKind::Keys).await),
    );
}

/// Reads one kind of stream from all shards.
struct Reader {
    control: Arc<ControlPlane>,
    notifier: Arc<Notifier>,
    kind: StreamKind,
    began_at: Instant,
    /// The shards with slots whose leader has not answered yet.
    starting: RefCell<BTreeSet<ShardId>>,
    /// The shards whose leader runs a release without change streams.
    outdated: RefCell<BTreeSet<ShardId>>,
}

impl Reader {
    /// Keeps one task for each shard and, for events, one for each member.
    async fn run(self: Rc<Self>) {
        let (mut shard_tasks, mut member_tasks) = (TaskSet::new(), TaskSet::new());
        let mut changes = self.control.watch_leaders();
        self.starting.borrow_mut().extend(self.shards_with_slots());
        loop {
            let mut shards = self.shards_with_slots();
            if self.kind == StreamKind::Events {
                // A shard may get its first slots, and have events, before this node learns of it.
                shards = self.control.all_shards().into_iter().collect();
                let mut members = control::other_members(&self.control);
                members.extend(self.control.upstream().is_none().then(|| self.control.id()));
                member_tasks.follow(&members, |member| Rc::clone(&self).renew_leases(member));
            } else if shard_tasks.0.keys().any(|shard| !shards.contains(shard)) {
                // The shard has lost its slots, and its last changes may be unread.
                self.notifier.tracking.invalidate_all(ChangeSource::Masters);
            }
            shard_tasks.follow(&shards, |shard| Rc::clone(&self).follow_shard(shard));
            self.starting.borrow_mut().retain(|shard| shards.contains(shard));
            self.outdated.borrow_mut().retain(|shard| shards.contains(shard));
            self.publish_state();
            drop(timeout(REPEAT_EVERY, changes.changed()).await);
        }
    }

    fn shards_with_slots(&self) -> Vec<ShardId> {
        self.control.shard_map().map(|shard_map| shard_map.shards()).unwrap_or_default()
    }

    fn demand(&self) -> &Demand {
        match self.kind {
            StreamKind::Events => &self.notifier.subscriber_index.master_events,
            StreamKind::Keys => &self.notifier.tracking.master_keys,
        }
    }

    /// Tells the sessions whether they may use the streams.
    fn publish_state(&self) {
        if self.kind == StreamKind::Keys {
            self.notifier.tracking.outdated_master_count.store(self.outdated.borrow().len(), Ordering::Relaxed);
        }
        if self.starting.borrow().is_empty() {
            self.demand().set_ready();
        }
    }

    /// Records the answer of a shard's leader.
    fn record_answer(&self, shard: ShardId, is_outdated: bool) {
        if !is_outdated {
            self.outdated.borrow_mut().remove(&shard);
        } else if self.outdated.borrow_mut().insert(shard) {
            tracing::warn!("a master runs an older release, so proxy clients do not learn of changes to its keys");
        }
        self.starting.borrow_mut().remove(&shard);
        self.publish_state();
    }

    /// Keeps the streams of a member's replicas on, forever.
    async fn renew_leases(self: Rc<Self>, member: NodeId) {
        loop {
            drop(Request::Renew(self.kind).send(&self.control, member, EVENTS_WITHIN).await);
            sleep(REPEAT_EVERY).await;
        }
    }

    /// Passes the changes of a shard to the clients, forever.
    async fn follow_shard(self: Rc<Self>, shard: ShardId) {
        let (mut cursor, mut invalidated_at) = (None, None::<Instant>);
        loop {
            match self.read(shard, cursor).await {
                Ok(batch) => {
                    let has_gap = !batch.is_continued && (cursor.is_some() || self.kind == StreamKind::Keys);
                    (cursor, invalidated_at) = (Some(batch.cursor), None);
                    self.deliver(batch.changes.into(), has_gap).await;
                    // Let CLIENT TRACKING run only AFTER the first batch, which invalidates all keys.
                    self.record_answer(shard, false);
                }
                Err(why) => {
                    if self.kind == StreamKind::Keys {
                        cursor = None;
                        if invalidated_at.is_none_or(|at| at.elapsed() >= REPEAT_EVERY) {
                            invalidated_at = Some(Instant::now());
                            self.notifier.tracking.invalidate_all(ChangeSource::Masters);
                        }
                    }
                    if why == Unanswered::Outdated {
                        self.record_answer(shard, true);
                    }
                    sleep(if why == Unanswered::Outdated { REPEAT_EVERY } else { AGAIN_AFTER }).await;
                }
            }
        }
    }

    /// Reads the next batch from the shard's leader. Gives up at once if another node becomes the leader.
    async fn read(&self, shard: ShardId, cursor: Option<StreamCursor>) -> Result<StreamBatch, Unanswered> {
        let mut changes = self.control.watch_leaders();
        let leader = self.control.leader_of(shard).ok_or(Unanswered::Lost)?;
        let replaced =
            async { while changes.changed().await.is_ok() && self.control.leader_of(shard) == Some(leader) {} };
        let within = if self.kind == StreamKind::Keys { KEYS_WITHIN } else { EVENTS_WITHIN };
        let start = match (cursor, self.kind) {
            (Some(cursor), _) => Start::Cursor(cursor),
            // Clients may have subscribed before the shard had a leader.
            (None, StreamKind::Events) => {
                Start::AgeMs(self.began_at.elapsed().as_millis().try_into().unwrap_or(u32::MAX))
            }
            (None, StreamKind::Keys) => Start::End,
        };
        let request = Request::Read { kind: self.kind, shard, start };
        tokio::select! {
            biased;
            content = request.send(&self.control, NodeId(leader.0), READ_WAIT + within) => {
                take_batch(content?).ok_or(Unanswered::Lost)
            }
            () = replaced => Err(Unanswered::Lost),
        }
    }

    async fn deliver(&self, mut changes: Bytes, has_gap: bool) {
        let (index, tracking) = (&self.notifier.subscriber_index, &self.notifier.tracking);
        match self.kind {
            StreamKind::Keys if has_gap => tracking.invalidate_all(ChangeSource::Masters),
            StreamKind::Keys => {
                drop(tracking.follow(ChangeSource::Masters, &unpack_keys(&tracking.writers.received(&changes))))
            }
            StreamKind::Events if has_gap => {
                tracing::warn!(
                    "keyspace notifications of a shard are lost: disconnecting the proxy clients that subscribe to them"
                );
                index.lose_events(ChangeSource::Masters);
            }
            StreamKind::Events => {
                while !changes.is_empty() {
                    let mut rest = &changes[..];
                    let count = std::iter::from_fn(|| Notification::unpack(&mut rest)).take(EVENTS_AT_ONCE).count();
                    let length = if count == 0 { changes.len() } else { changes.len() - rest.len() };
                    index.send_events(KeyEvents::OfMaster(changes.split_to(length)));
                    index.wait_for_capacity().await;
                }
            }
        }
        // The leader may be this node, whose answers need no wait.
        tokio::task::yield_now().await;
    }
}
