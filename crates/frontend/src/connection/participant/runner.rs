//! Runs the commands of one step in a workspace. They begin on the I/O thread, and move to a thread of their own if they
//! are slow, so that they delay no other connection.

use std::collections::VecDeque;
use std::sync::Arc;

use commands::{Flags, Spec, TooMuchWork};
use platform::DynClock;
use proxy::transaction::step::UNSUPPORTED;
use proxy::transaction::{
    BYTES_MAX, NO_MEMORY_FOR_REPLIES, RUN_TIME_MAX, TOO_MANY_BYTES, TOO_MANY_REPLY_BYTES, TOO_SLOW,
};
use raft::Clock as _;
use resp::{ArgumentRanges, Arguments, Protocol, Reply};
use shard::{LoadTimedOut, LoadTimer, NODE_OOM, Operation, REPLY_BYTES_MIN, Shard, Transit, TransitClaim, Workspace};

use super::{Failure, GROWTH_BYTES_MIN, Outcome};
use crate::queries::THREADS_MAX;
use crate::service::Service;

/// How long a step may run on an I/O thread.
const INLINE_NS_MAX: u64 = 5_000_000;
/// The most bytes of values for a command on an I/O thread, if its work depends on them.
const INLINE_VALUE_BYTES_MAX: usize = 1 << 20;
/// A command that may visit more chunks of a list or stream counts as such a command.
const INLINE_CHUNKS_MAX: usize = 1024;

const NO_THREAD: &str = "ERR no thread could be started for a transaction across shards: nothing was changed";

/// A step with everything that it needs to run on any thread.
pub(super) struct Runner {
    pub(super) workspace: Workspace,
    pub(super) replies: Reply,
    pub(super) claim: TransitClaim,
    pending: VecDeque<Operation>,
    shard: Arc<Shard>,
    clock: DynClock,
    began_ns: u64,
    load_timer: LoadTimer,
}

impl Runner {
    /// The workspace must have the keys of the operations.
    pub(super) fn new(node: &Service, shard: &Arc<Shard>, workspace: Workspace, operations: Vec<Operation>) -> Self {
        let mut replies = node.stats.memory.new_reply(Protocol::Resp2);
        // The claim refuses replies above half of this limit, so stop building them there. With ample memory, keep the
        // whole limit: a huge read then gets the error for replies above 1 GB.
        let bytes_max = shard.limits.reply_bytes_max();
        let is_ample = bytes_max > shard::COMMAND_BYTES_MAX;
        replies.set_limit(if is_ample { bytes_max } else { (bytes_max / 2).max(REPLY_BYTES_MIN) });
        Self {
            workspace,
            replies,
            claim: TransitClaim::new(&node.stats.memory, Transit::Outgoing),
            pending: operations.into(),
            shard: Arc::clone(shard),
            clock: node.clock.clone(),
            began_ns: node.clock.monotonic_ns(),
            load_timer: node.stats.tiering.load_timer(),
        }
    }

    /// Runs all commands.
    pub(super) async fn run(mut self, node: &Service) -> Result<Self, Failure> {
        self.run_pending(true)?;
        if self.pending.is_empty() {
            return Ok(self);
        }
        node.stats.memory.measure();
        let turn = Arc::clone(&node.queries.turns).acquire_many_owned(self.turn_count()).await;
        let view = node.stats.memory.open_view();
        let work = move || (self.run_pending(false).map(|()| self), (view, turn));
        let ended = node.queries.run_on_thread(work).await.map_err(|_| Failure::Error(NO_THREAD))?;
        ended.unwrap_or(Err(Failure::NotHere))
    }

    /// With `is_inline`, leaves the commands pending from the first one that would hold up an I/O thread.
    fn run_pending(&mut self, is_inline: bool) -> Outcome {
        let mut ranges = ArgumentRanges::default();
        while let Some(operation) = self.pending.pop_front() {
            let command = operation.parse(&mut ranges).ok_or(Failure::Status(UNSUPPORTED))?;
            let spent_ns = self.clock.monotonic_ns().saturating_sub(self.began_ns);
            if is_inline && (spent_ns > INLINE_NS_MAX || self.may_be_slow(operation.database, command)) {
                self.pending.push_front(operation);
                break;
            }
            if u128::from(spent_ns) > RUN_TIME_MAX.as_nanos() {
                return Err(Failure::Error(TOO_SLOW));
            }
            self.run_one(&operation, command)?;
        }
        Ok(())
    }

    fn may_be_slow(&self, database: u8, (spec, arguments): (&Spec, Arguments<'_>)) -> bool {
        (commands::may_be_slow(spec, arguments) || commands::chunk_count_max(spec, arguments) > INLINE_CHUNKS_MAX)
            && (self.workspace.slot_count() > 0 || self.value_bytes(database, spec, arguments) > INLINE_VALUE_BYTES_MAX)
    }

    /// The size of the values that a command names.
    fn value_bytes(&self, database: u8, spec: &Spec, arguments: Arguments<'_>) -> usize {
        let keys = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        keys.map(|key| self.workspace.key_bytes(database, key)).sum()
    }

    /// The threads share the memory for replies. A step whose values exceed one share takes the turns of several.
    fn turn_count(&self) -> u32 {
        let mut ranges = ArgumentRanges::default();
        let mut bytes_max = 0;
        for operation in &self.pending {
            if let Some((spec, arguments)) = operation.parse(&mut ranges)
                && commands::may_be_slow(spec, arguments)
            {
                bytes_max = bytes_max.max(self.value_bytes(operation.database, spec, arguments));
            }
        }
        let share_bytes = self.shard.limits.reply_bytes_max() / THREADS_MAX as usize;
        u32::try_from(bytes_max.div_ceil(share_bytes)).unwrap_or(u32::MAX).clamp(1, THREADS_MAX)
    }

    fn run_one(&mut self, operation: &Operation, command: (&Spec, Arguments<'_>)) -> Outcome {
        let Self { workspace, replies, claim, shard, clock, load_timer, .. } = self;
        let (spec, arguments) = command;
        let is_too_large = |key| workspace.key_bytes(operation.database, key) > BYTES_MAX;
        if spec.flags.contains(Flags::DUMPS_VALUE) && arguments.get(1).is_some_and(is_too_large) {
            return Err(Failure::Error(TOO_MANY_BYTES));
        }
        // The leader holds the growth in the workspace first, and frees it before apply.
        let needed_bytes =
            workspace.allocation_estimate(operation, command).map_err(|_| Failure::Error(TooMuchWork::ERROR))?;
        if needed_bytes.saturating_add(workspace.grown_bytes())
            > shard.limits.headroom.share_bytes().max(GROWTH_BYTES_MIN)
        {
            return Err(Failure::Error(NODE_OOM));
        }
        let before = replies.len();
        commands::catch_panic(|| load_timer.run(clock, || workspace.run(operation, command, replies)))
            .ok_or(Failure::Error(commands::PANICKED))?
            .map_err(|LoadTimedOut| Failure::Error(LoadTimedOut::ERROR))?
            .map_err(|_| Failure::Error(NODE_OOM))?;
        if replies.len() > shard::COMMAND_BYTES_MAX {
            return Err(Failure::Error(TOO_MANY_REPLY_BYTES));
        }
        if replies.has_overflowed() || !claim.grow(replies.len() - before) {
            return Err(Failure::Error(NO_MEMORY_FOR_REPLIES));
        }
        Ok(())
    }
}
