//! The commands of a proxy client that wait to be forwarded, with the replies that have arrived so far.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{DatabaseUse, Flags, Handler, NodeCommand, Spec};
use control::ShardMap;
use resp::{ArgumentRanges, Protocol, Reply, parse_stored};
use shard::{NodeMemory, Transit, TransitClaim};
use slot::Slot;

use crate::command_log;
use crate::merge::Merge;
use crate::plan::{Destination, Part, Plan, any_slot, plan, plan_on_shards};
use crate::spanning_scripts::SpanningScripts;
use crate::watch::Watch;

/// Once this many bytes or commands are queued, they are forwarded before more commands are read.
const BYTES_MAX: usize = 1 << 20;
const COMMANDS_MAX: usize = 1024;

/// The proxy holds all replies to a queue at once, however fast the client reads. Past this size, reads are refused,
/// unless the limit of the client allows more.
const REPLY_BYTES_MAX: usize = 1 << 30;
const TOO_MANY_REPLY_BYTES: &str =
    "ERR the replies to a pipeline through the proxy are larger than 1gb: send fewer commands at once";

const NO_TRANSACTIONS: &str = "CROSSSLOT Keys on several shards need a newer version on some node of the cluster, or \
    hold-formats is set";

const PARTLY_RESET: &str =
    "TRYAGAIN the master of a shard does not answer: only the logs of the other nodes were reset";

/// What a command may do besides replying. That decides what the proxy does if the reply is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Nothing, so the command can run again.
    None,
    /// The command may write. The shard stores its reply.
    Stored,
    /// The command has an effect whose reply the shard does not store, such as SPUBLISH. It must not run again.
    Unstored,
}

/// A proxy client's commands that wait to be forwarded.
#[derive(Default)]
pub struct ForwardQueue {
    pub(crate) items: Vec<QueuedForward>,
    bytes: usize,
    /// Counts the commands against the node's memory, if they are large.
    claim: Option<Box<TransitClaim>>,
    /// The client tracks the keys that one of the commands reads.
    pub tracks_reads: bool,
}

/// A queued command, with its plan and the replies so far.
pub(crate) struct QueuedForward {
    pub(crate) spec: &'static Spec,
    pub(crate) plan: Plan,
    /// For each [`Part`] of the plan, its reply once that has arrived.
    pub(crate) replies: Vec<Option<Bytes>>,
    pub(crate) effect: Effect,
    /// This node has run the command, and has thereby counted its errors for INFO errorstats.
    pub(crate) has_counted_errors: bool,
    /// Set for EXEC.
    pub(crate) transaction: Option<Box<QueuedTransaction>>,
}

/// What the proxy knows about a transaction besides its commands.
pub struct QueuedTransaction {
    /// The slots of the commands' keys.
    pub slots: Vec<Slot>,
    /// The keys that the client has watched.
    pub watch: Option<Watch>,
    /// The transaction contains SELECT.
    pub selects: bool,
    /// The transaction contains a script, a function or the command of a loaded module.
    pub runs_script: bool,
    /// The transaction runs across shards whatever its slots are.
    pub needs_coordinator: bool,
}

impl ForwardQueue {
    /// Whether the node has the memory to forward so many more bytes now. Until the queue is dropped, they count.
    pub fn claim(&mut self, memory: &Arc<NodeMemory>, bytes: usize) -> bool {
        if (self.bytes + bytes) as u64 <= TransitClaim::SMALL_BYTES {
            return true;
        }
        let claim = self.claim.get_or_insert_with(|| Box::new(TransitClaim::new(memory, Transit::Commands)));
        let fits = claim.grow_to(self.bytes + bytes);
        self.claim.take_if(|_| !fits && self.items.is_empty());
        fits
    }

    /// Queues a command.
    pub fn push(&mut self, spec: &'static Spec, plan: Plan, effect: Effect) {
        self.bytes += plan.parts.iter().map(|part| part.raw.len()).sum::<usize>();
        let replies = vec![None; plan.parts.len()];
        self.items.push(QueuedForward { spec, plan, replies, effect, has_counted_errors: false, transaction: None });
    }

    /// Queues a transaction. If it has watched keys or SELECT, nothing else may be queued with it.
    pub fn push_transaction(
        &mut self,
        exec: &'static Spec,
        part: Part,
        effect: Effect,
        transaction: QueuedTransaction,
    ) {
        let position = self.len();
        assert!(position == 0 || transaction.watch.is_none() && !transaction.selects, "it is a request of its own");
        self.push(exec, Plan { parts: vec![part], merge: Merge::Transaction }, effect);
        self.items[position].transaction = Some(Box::new(transaction));
    }

    /// Whether no command is queued.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// How many replies will come.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// The only command, if it may wait for keys.
    pub fn blocking_command(&self) -> Option<&[u8]> {
        let [item] = &self.items[..] else { return None };
        item.plan.parts.first().filter(|_| item.spec.waits.is_some()).map(|part| &part.raw[..])
    }

    /// Whether the queue must be forwarded before it takes another command.
    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX || self.items.len() >= COMMANDS_MAX
    }

    /// Sends the queued calls of these scripts to the coordinator, unless they have their replies.
    pub(crate) fn coordinate_scripts(&mut self, scripts: &SpanningScripts) {
        let calls = self.items.iter_mut().filter(|item| item.runs_script() && !item.is_answered());
        let spanning = calls.flat_map(|item| &mut item.plan.parts).filter(|part| scripts.contains(&part.raw));
        spanning.for_each(|part| part.to = Destination::Coordinator);
    }

    /// Whether a master may publish messages for one of the commands.
    pub(crate) fn may_publish(&self) -> bool {
        let has_script = |transaction: &QueuedTransaction| transaction.runs_script;
        self.items.iter().any(|item| item.runs_script() || item.transaction.as_deref().is_some_and(has_script))
    }

    /// The size of the replies so far.
    pub(crate) fn reply_bytes(&self) -> usize {
        self.items.iter().flat_map(|item| item.replies.iter().flatten()).map(Bytes::len).sum()
    }

    /// Refuses the reads that have no reply yet, if the replies so far are too large. An eighth of the client's limit
    /// stays free for the last round.
    pub(crate) fn maybe_refuse_reads(&mut self, limit: Option<usize>) {
        if self.reply_bytes() > REPLY_BYTES_MAX.max(limit.map_or(0, |bytes| bytes - bytes / 8)) {
            let reads = self.items.iter_mut().filter(|item| item.effect == Effect::None);
            let missing = reads.flat_map(|item| &mut item.replies).filter(|reply| reply.is_none());
            missing.for_each(|reply| *reply = Some(error(TOO_MANY_REPLY_BYTES)));
        }
    }

    /// Whether all commands have their replies.
    pub(crate) fn is_answered(&self) -> bool {
        self.items.iter().all(QueuedForward::is_answered)
    }
}

impl QueuedForward {
    /// Whether the command tells operators about an outage, so that it has a reply even if a shard is unavailable:
    /// SLOWLOG, COMMANDLOG, and INFO with other sections than Keyspace.
    pub(crate) fn is_for_monitoring(&self) -> bool {
        matches!(&self.plan.merge, Merge::Info(local) if local.has_other_sections())
            || matches!(self.spec.handler, Handler::Node(NodeCommand::Observe(_)))
    }

    /// Completes a command for monitoring without the shards that have no master. Its reply says that some are missing.
    pub(crate) fn omit_unavailable_shards(&mut self, now_ms: u64) {
        match self.plan.merge {
            Merge::Info(_) => self.replies.clear(),
            Merge::CommandLog { .. } => {
                self.replies.retain(Option::is_some);
                self.replies.push(Some(command_log::omission(now_ms)));
            }
            _ => self.replies = vec![Some(error(PARTLY_RESET))],
        }
    }

    pub(crate) fn is_answered(&self) -> bool {
        self.replies.iter().all(Option::is_some)
    }

    /// Whether the command waits to run as a transaction across shards.
    pub(crate) fn awaits_coordinator(&self) -> bool {
        matches!((&self.plan.parts[..], &self.replies[..]), ([Part { to: Destination::Coordinator, .. }], [None]))
    }

    /// Whether the command runs a script, which may turn out to use any shard.
    pub(crate) fn runs_script(&self) -> bool {
        matches!(self.spec.handler, Handler::Script(command) if command.is_run())
    }

    /// Makes a plan without a transaction, because a shard knows none. Refuses the command if there is no such plan.
    pub(crate) fn plan_without_transaction(&mut self, shard_map: Option<&ShardMap>) {
        let (raw, mut ranges) = (&self.plan.parts[0].raw, ArgumentRanges::default());
        let arguments = parse_stored(raw, &mut ranges).expect("it was written as a command");
        let can_be_split = self.transaction.is_none()
            && !self.runs_script()
            && self.spec.database_use != DatabaseUse::Swap
            && !self.spec.flags.contains(Flags::KEY_PATTERNS);
        match shard_map.filter(|_| can_be_split).and_then(|map| plan_on_shards(self.spec, arguments, map, true)) {
            Some(plan) => (self.replies, self.plan) = (vec![None; plan.parts.len()], plan),
            None => self.replies = vec![Some(error(NO_TRANSACTIONS))],
        }
    }

    /// Makes a new plan if the command has not run, because its slots may now be on different shards. `passed` is how
    /// long the last attempt took; it is subtracted from the timeout of a blocking command.
    pub(crate) fn plan_again(&mut self, shard_map: &ShardMap, passed: Duration, protocol: Protocol, splits: bool) {
        let ([Part { raw, to, .. }], [None]) = (&mut self.plan.parts[..], &self.replies[..]) else { return };
        if let Some(transaction) = &mut self.transaction {
            match transaction.destination(shard_map, protocol) {
                Ok(destination) => *to = destination,
                Err(reply) => self.replies[0] = Some(reply),
            }
            return;
        }
        let is_on_all = matches!(
            self.plan.merge,
            Merge::Least | Merge::Greatest | Merge::Random | Merge::Info(_) | Merge::Query(_)
        );
        if is_on_all
            || matches!(self.spec.handler, Handler::Node(NodeCommand::Observe(_)))
            || *to == Destination::Coordinator
        {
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
        let plan = plan(self.spec, arguments, shard_map, splits);
        (self.replies, self.plan) = (vec![None; plan.parts.len()], plan);
    }
}

impl QueuedTransaction {
    /// Where the transaction runs, given the slots' current shards.
    ///
    /// # Errors
    /// The reply to EXEC, if the transaction cannot run.
    pub fn destination(&mut self, shard_map: &ShardMap, protocol: Protocol) -> Result<Destination, Bytes> {
        self.watch.iter_mut().for_each(|watch| watch.follow(shard_map));
        let watch = self.watch.as_ref();
        let mut slots = watch.into_iter().flat_map(|watch| &watch.slots).chain(&self.slots).copied();
        let first = slots.next();
        let spans = first.is_some_and(|first| slots.any(|slot| shard_map.shard_of(slot) != shard_map.shard_of(first)));
        match watch {
            Some(watch) if watch.bound.is_some() && (spans || self.needs_coordinator) => Err(error(NO_TRANSACTIONS)),
            Some(watch) if watch.is_lost => Err(null_array(protocol)),
            _ if spans || self.needs_coordinator => Ok(Destination::Coordinator),
            // The state of a watched key means nothing on another shard, so do not follow the slot.
            Some(watch) if let Some(shard) = watch.any_shard() => Ok(Destination::Shard(shard)),
            _ => Ok(Destination::Slot(first.unwrap_or_else(|| any_slot(shard_map)))),
        }
    }
}

/// Encodes an error reply.
pub(crate) fn error(line: impl AsRef<[u8]>) -> Bytes {
    let mut reply = Reply::new(Protocol::Resp2);
    reply.error(line);
    Bytes::from(reply.into_bytes())
}

pub(crate) fn null_array(protocol: Protocol) -> Bytes {
    let mut reply = Reply::new(protocol);
    reply.null_array();
    Bytes::from(reply.into_bytes())
}
