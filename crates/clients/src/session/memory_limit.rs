//! Commands that add data while the shard is at its memory limit: they wait until keys are evicted, or are refused.

use std::time::Duration;

use commands::{Flags, Handler, ScriptCommand, SessionCommand, Spec};
use platform::Platform;
use raft::Clock;
use resp::Arguments;
use shard::{OOM, Reserved, Room, Shortage};

use super::{Exchange, Next, Session};

/// How long a command waits until keys are evicted.
const WAIT_MAX_NS: u64 = 100_000_000;
/// It asks again at least this often.
const ASK_EVERY: Duration = Duration::from_millis(2);

/// What a session needs at the memory limit.
#[derive(Default)]
pub(crate) struct ForMemory {
    /// Room for the commands that have no reply yet.
    reserved: Reserved,
    /// Until when the next command waits, by the monotonic clock, and how many bytes were in use when that began.
    waits: Option<(u64, u64)>,
    /// The next command is a script, which runs although it must not add data.
    is_short: bool,
}

impl ForMemory {
    /// Called when all commands have their replies.
    pub(crate) fn release(&mut self) {
        if self.reserved.is_any() {
            self.reserved.release();
        }
    }
}

impl<P: Platform> Session<P> {
    /// Asks the shard, which has a memory limit, whether a command may add data. `None` if the command can go on: it
    /// may add data, adds none, or is a script that runs without adding any.
    pub(super) fn ask_for_memory(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        self.for_memory.is_short = false;
        let runs_script = |spec: &Spec| matches!(spec.handler, Handler::Script(ScriptCommand::Run(_)));
        let (adds_data, may_add_data, bytes) = match &self.transaction {
            Some(transaction) if matches!(spec.handler, Handler::Session(SessionCommand::Exec)) => {
                (transaction.adds_data(), transaction.runs_scripts(), transaction.bytes())
            }
            queued => {
                let may_add_data = queued.is_none() && runs_script(spec);
                (spec.flags.contains(Flags::DENYOOM), may_add_data, arguments.raw().len())
            }
        };
        if !(adds_data || may_add_data) || !self.replica.leads() {
            return None;
        }
        let (shard, clock) = (&self.replica.shard, &self.node.clock);
        let is_over = |(until_ns, _): &(u64, u64)| clock.monotonic_ns() >= *until_ns;
        let used_before = self.for_memory.waits.filter(is_over).map(|(_, used)| used);
        let room = self.for_memory.reserved.ask(shard, bytes, used_before);
        if room != Room::Yes && exchange.must_wait() {
            return Some(Next::Replies);
        }
        if room == Room::Soon {
            let begin = || (clock.monotonic_ns() + WAIT_MAX_NS, shard.memory.used_bytes());
            self.for_memory.waits.get_or_insert_with(begin);
            return Some(Next::Memory);
        }
        self.for_memory.waits = None;
        if room == Room::No && adds_data {
            return Some(self.refuse_for_memory(spec, arguments, exchange));
        }
        self.for_memory.is_short = room == Room::No;
        if spec.waits.is_some() {
            // A blocking command may wait for any time, so it must not keep its reservation.
            self.for_memory.release();
        }
        None
    }

    fn refuse_for_memory(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) -> Next {
        if let Some(transaction) = &mut self.transaction {
            transaction.fail();
        }
        exchange.commands += 1;
        let mark = exchange.reply.mark();
        self.answer_refusal(arguments, OOM, exchange);
        self.last = Some(spec);
        self.count_refusal(Some(spec), exchange.reply.since(mark));
        Next::Command
    }

    /// Waits until it makes sense to ask again.
    pub(crate) async fn wait_for_memory(&self) {
        // A change between the question and this call is missed, so it does not wait long.
        let _ = tokio::time::timeout(ASK_EVERY, self.replica.shard.memory.changed()).await;
    }

    /// Why the commands of a script must not add data.
    pub(super) fn shortage(&self, command_bytes: usize) -> Shortage {
        let shard = &self.replica.shard;
        if self.for_memory.is_short && shard.memory.is_limited() {
            Shortage::Memory
        } else if shard.disk.has_space(command_bytes) {
            Shortage::None
        } else {
            Shortage::Disk
        }
    }
}
