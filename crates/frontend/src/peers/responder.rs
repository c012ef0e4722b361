//! Receives what other nodes send for this node's subscribers, and answers their requests.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use control::{ControlPlane, DECLINED, PackedMessages, PendingAnswer, PendingDelivery, Subscribers};
use raft::NodeId;
use shard::{StreamBatch, StreamKind};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use topology::ShardId;

use super::counts::until_proxies_have_totals;
use super::message::{ACCEPTED, OFFER_WAIT, READ_WAIT, Request, Start, TOTALS_WAIT, put_batch};
use crate::notifier::Notifier;
use crate::pubsub::ClusterCounts;

/// How long the other members may take to push their counts, once this member needs them.
const COLLECTED_WITHIN: Duration = Duration::from_millis(200);
/// How long a proxy-only node may take to poll again.
const POLLS_AGAIN_WITHIN: Duration = Duration::from_millis(500);

/// The frontend's side of the Pub/Sub requests of other nodes.
pub(crate) struct Responder {
    notifier: Arc<Notifier>,
    /// The node's control plane, which owns this value.
    control: OnceLock<Weak<ControlPlane>>,
    /// Whether this node needs the counts of the others. That is so once it knows of a proxy port anywhere.
    needs_counts: watch::Sender<bool>,
}

impl Responder {
    pub(crate) fn new(notifier: Arc<Notifier>) -> Self {
        Self { notifier, control: OnceLock::new(), needs_counts: watch::Sender::new(false) }
    }

    /// Connects the responder to its node. Call it once, before clients are served.
    pub(crate) fn connect(&self, control: &Arc<ControlPlane>) {
        assert!(self.control.set(Arc::downgrade(control)).is_ok(), "the frontend connects the responder once");
        self.needs_counts.send_replace(control.config().current().proxy_port != 0);
        self.counts().are_totals_copied.store(control.upstream().is_some(), Ordering::Relaxed);
    }

    fn counts(&self) -> &ClusterCounts {
        &self.notifier.subscriber_index.cluster_counts
    }

    /// Returns the answer; `None` if the request is declined.
    async fn respond(&self, from: NodeId, request: Bytes) -> Option<Vec<u8>> {
        let (control, mut answer) = (self.control.get()?.upgrade()?, vec![ACCEPTED]);
        match Request::decode(request)? {
            Request::Offer => {
                let mut needs_counts = self.needs_counts.subscribe();
                timeout(OFFER_WAIT, needs_counts.wait_for(|needs| *needs)).await.ok()?.ok()?;
            }
            Request::Push(update) => {
                self.need_counts();
                self.counts().update_copy(from, &update, Instant::now()).then_some(())?;
                until_proxies_have_totals(self.counts()).await;
            }
            Request::Totals(version) => self.totals(from, version, &mut answer).await,
            Request::Renew(kind) => {
                let renew =
                    |replica: &Arc<shard::Replica>| replica.shard.changes.renew_stream(kind, control.random.next_u64());
                control.replicas().iter().for_each(renew);
            }
            Request::Read { kind, shard, start } => {
                let mut batch = self.read(&control, kind, shard, start).await?;
                if kind == StreamKind::Keys {
                    batch.changes = self.notifier.tracking.writers.to_send(&batch.changes, from);
                }
                put_batch(&batch, &mut answer);
            }
        }
        Some(answer)
    }

    /// Accepts the offers of other members from now on. Returns whether that is new.
    pub(crate) fn need_counts(&self) -> bool {
        self.needs_counts.send_if_modified(|needs| !std::mem::replace(needs, true))
    }

    /// Waits until the totals differ from this version, or for [`TOTALS_WAIT`], and appends the update.
    async fn totals(&self, proxy: NodeId, version: Option<u64>, answer: &mut Vec<u8>) {
        if self.need_counts() {
            sleep(COLLECTED_WITHIN).await;
        }
        let (counts, now) = (self.counts(), Instant::now());
        counts.proxies.send_modify(|proxies| {
            if !proxies.contains_key(&proxy) {
                proxies.retain(|_, (_, gone_at)| now < *gone_at);
            }
            proxies.insert(proxy, (version.unwrap_or(0), now + TOTALS_WAIT + POLLS_AGAIN_WITHIN));
        });
        let mut changes = counts.total_changes.subscribe();
        let is_known = || version == Some(counts.totals.read().version());
        while is_known() && timeout_at(now + TOTALS_WAIT, changes.changed()).await.is_ok() {}
        counts.totals.read().encode_update(version, answer);
    }

    async fn read(
        &self,
        control: &ControlPlane,
        kind: StreamKind,
        shard: ShardId,
        start: Start,
    ) -> Option<StreamBatch> {
        let replica = control.replica_of_shard(shard).filter(|replica| replica.leads())?;
        replica.shard.changes.renew_stream(kind, control.random.next_u64());
        if kind == StreamKind::Events {
            self.notifier.stream_misses_of(&replica.shard);
        }
        let cursor = match start {
            Start::End => None,
            Start::AgeMs(age_ms) => replica.shard.changes.rewind_stream(kind, Duration::from_millis(age_ms.into())),
            Start::Cursor(cursor) => Some(cursor),
        };
        replica.shard.read_stream(kind, cursor, Instant::now() + READ_WAIT).await
    }
}

impl Subscribers for Responder {
    fn deliver_from_peer(self: Arc<Self>, from: NodeId, messages: PackedMessages) -> PendingDelivery {
        Arc::clone(&self.notifier.subscriber_index).deliver_from_peer(from, messages)
    }

    fn answer(self: Arc<Self>, from: NodeId, request: Bytes) -> PendingAnswer {
        Box::pin(async move { self.respond(from, request).await.map_or(Bytes::from_static(DECLINED), Bytes::from) })
    }

    fn has_sharded_on(&self, node: NodeId, channel: &[u8]) -> bool {
        self.counts().has_sharded_on(node, channel)
    }
}
