//! The commands of a proxy client that wait to be forwarded, with the replies that have arrived so far.

use std::time::Duration;

use bytes::Bytes;
use commands::{CROSS_SLOT, Spec};
use control::ShardMap;
use resp::{ArgumentRanges, Protocol, Reply, parse_stored};
use slot::Slot;

use super::key_counts;
use super::merge::Merge;
use super::plan::{Part, Plan, plan};
use super::watch::Watch;

/// Once this many bytes or commands are queued, they are forwarded before more commands are read.
const BYTES_MAX: usize = 1 << 20;
const COMMANDS_MAX: usize = 1024;

/// What a command may do besides replying. That decides what the proxy does if the reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing, so the command can run again.
    None,
    /// The command may write. The shard stores its reply.
    Stored,
    /// The command has an effect whose reply the shard does not store, such as SPUBLISH. It must not run again.
    Unstored,
}

/// A proxy client's commands that wait to be forwarded.
#[derive(Default)]
pub(crate) struct ForwardQueue {
    pub(super) items: Vec<QueuedForward>,
    bytes: usize,
}

/// A queued command, with its plan and the replies so far.
pub(super) struct QueuedForward {
    pub(super) spec: &'static Spec,
    pub(super) plan: Plan,
    /// For each [`Part`] of the plan, its reply once that has arrived.
    pub(super) replies: Vec<Option<Bytes>>,
    pub(super) effect: Effect,
    /// Set for EXEC, which is forwarded alone.
    pub(super) transaction: Option<Box<QueuedTransaction>>,
}

/// What the proxy knows about a transaction besides its commands.
pub(crate) struct QueuedTransaction {
    /// The slots of the commands' keys.
    pub(crate) slots: Vec<Slot>,
    pub(crate) watch: Option<Watch>,
    /// The transaction contains SELECT.
    pub(crate) selects: bool,
}

impl ForwardQueue {
    pub(crate) fn push(&mut self, spec: &'static Spec, plan: Plan, effect: Effect) {
        self.bytes += plan.parts.iter().map(|part| part.raw.len()).sum::<usize>();
        let replies = vec![None; plan.parts.len()];
        self.items.push(QueuedForward { spec, plan, replies, effect, transaction: None });
    }

    /// Queues a transaction. Nothing else may be queued with it.
    pub(crate) fn push_transaction(
        &mut self,
        exec: &'static Spec,
        part: Part,
        effect: Effect,
        transaction: QueuedTransaction,
    ) {
        assert!(self.is_empty(), "a transaction is a request of its own");
        self.push(exec, Plan { parts: vec![part], merge: Merge::Transaction }, effect);
        self.items[0].transaction = Some(Box::new(transaction));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// How many replies will come.
    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX || self.items.len() >= COMMANDS_MAX
    }

    /// Whether all commands have their replies.
    pub(super) fn is_answered(&self) -> bool {
        self.items.iter().flat_map(|item| &item.replies).all(Option::is_some)
    }
}

impl QueuedForward {
    /// Whether the command has a reply even if a shard is unavailable: INFO with other sections than Keyspace.
    pub(super) fn works_without_shards(&self) -> bool {
        matches!(&self.plan.merge, Merge::Info(text) if key_counts::has_other_sections(text))
    }

    /// Makes a new plan if the command has not run, because its slots may now be on different shards. `passed` is how
    /// long the last attempt took; it is subtracted from the timeout of a blocking command.
    pub(super) fn plan_again(&mut self, shard_map: &ShardMap, passed: Duration, protocol: Protocol) {
        let ([Part { raw, .. }], [None]) = (&self.plan.parts[..], &self.replies[..]) else { return };
        if let Some(transaction) = &mut self.transaction {
            self.replies[0] = transaction.obstacle(shard_map, protocol);
            return;
        }
        if matches!(self.plan.merge, Merge::Least | Merge::Random | Merge::Info(_)) {
            return;
        }
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(raw, &mut ranges).expect("it was written as a command");
        let shortened = commands::shorten_wait(self.spec, arguments, passed);
        let mut ranges = ArgumentRanges::default();
        let arguments = match &shortened {
            Some(raw) => parse_stored(raw, &mut ranges).expect("just written"),
            None => arguments,
        };
        match plan(self.spec, arguments, shard_map) {
            Ok(plan) => (self.replies, self.plan) = (vec![None; plan.parts.len()], plan),
            Err(why) => self.replies = vec![Some(error(why))],
        }
    }
}

impl QueuedTransaction {
    /// The reply to EXEC if the transaction can no longer run, because slots have migrated.
    pub(crate) fn obstacle(&mut self, shard_map: &ShardMap, protocol: Protocol) -> Option<Bytes> {
        if let Some(watch) = &mut self.watch {
            watch.follow(shard_map);
            if watch.is_lost {
                return Some(null_array(protocol));
            }
        }
        let of_keys = self.slots.iter().filter_map(|slot| shard_map.shard_of(*slot));
        let mut shards = self.watch.iter().map(|watch| watch.shard).chain(of_keys);
        let first = shards.next();
        shards.any(|shard| Some(shard) != first).then(|| error(CROSS_SLOT))
    }
}

/// Encodes an error reply.
pub(super) fn error(line: impl AsRef<[u8]>) -> Bytes {
    let mut reply = Reply::new(Protocol::Resp2);
    reply.error(line);
    Bytes::from(reply.into_bytes())
}

pub(super) fn null_array(protocol: Protocol) -> Bytes {
    let mut reply = Reply::new(protocol);
    reply.null_array();
    Bytes::from(reply.into_bytes())
}
