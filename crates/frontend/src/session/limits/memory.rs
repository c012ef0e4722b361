//! Commands that add data while the shard is at its memory limit: they wait until keys are evicted, or are refused.
//!
//! The limits are `maxmemory` and the headroom of the voters. A command reserves its length. One that can add more
//! reserves its bound too, if it has one that fits easily. Otherwise the leader evaluates it before it is logged. The
//! same goes for what a write may add to search indexes.

use commands::{FeedEncoder, Flags, Growth, Handler, ScriptCommand, Spec};
use resp::{ArgumentRanges, Arguments};
use shard::{Admission, MemoryReservation, NODE_OOM, Replica, Shard, Shortage, Staged, WriteRefusal};

use crate::client::registry::Client;
use crate::service::Service;
use crate::session::rejection::{Rejection, Stop};
use crate::session::transaction::Transaction;
use crate::session::transaction::queue::stored;
use crate::session::{Exchange, Next, Session, command_kind};

/// Without `maxmemory`, a connection reserves nothing for commands in flight of up to `headroom / UNRESERVED_SHARE`.
const UNRESERVED_SHARE: u64 = 4096;

/// The leader evaluates a write that may add a little once a connection's commands exceed `headroom / SLIGHT_SHARE`.
const SLIGHT_SHARE: u64 = 256;
/// Without `maxmemory`, a connection reserves nothing for conversions that may add up to `headroom / CONVERSION_SHARE`.
const CONVERSION_SHARE: u64 = 512;

/// Writes such as LREM scan a whole value. If those of a transaction have more arguments than this, the leader evaluates
/// the transaction, which limits its time.
const SCANNING_ARGUMENTS_MAX: usize = 4096;

/// A lack of memory refuses no shorter request, unless it adds data.
pub(crate) const REQUEST_BYTES_UNCHECKED: usize = 4 << 20;
/// How often a node copies a command on its way into the log.
const COPIES: usize = 3;
/// Each replica lists a command's arguments. Beyond the first ones, each counts as this many bytes of its length.
const ARGUMENT_BYTES: usize = 8;
const ARGUMENTS_UNCOUNTED: usize = 4096;

/// What a command or a transaction asks of the memory.
#[derive(Clone, Copy)]
struct Demand {
    /// It is refused when memory is short.
    adds_data: bool,
    /// It runs a script that may write.
    may_add_data: bool,
    /// It may block.
    may_block: bool,
    /// It adds data now, and the shard has search indexes.
    may_be_indexed: bool,
    /// How many values may change their encoding, and what must be reserved for that.
    conversion_count: usize,
    conversion_bytes: u64,
    /// Its length in the log, and an amount for a long list of arguments.
    bytes: usize,
    growth: Growth,
}

impl Demand {
    #[inline]
    fn of_command(spec: &Spec, arguments: Arguments<'_>) -> Self {
        Self {
            adds_data: spec.flags.contains(Flags::DENYOOM),
            may_add_data: spec.may_write_by_script(),
            may_block: spec.waits.is_some(),
            may_be_indexed: false,
            conversion_count: commands::may_convert(spec).into(),
            conversion_bytes: 0,
            bytes: arguments.raw().len() + arguments.len().saturating_sub(ARGUMENTS_UNCOUNTED) * ARGUMENT_BYTES,
            growth: commands::growth(spec, arguments),
        }
    }

    /// `needs_evaluation` picks the commands that the leader must evaluate, whatever their growth.
    fn of_transaction(transaction: &Transaction, needs_evaluation: impl Fn(&Spec, Arguments<'_>) -> bool) -> Self {
        let mut demand = Self {
            adds_data: transaction.adds_data(),
            may_add_data: transaction.runs_scripts(),
            may_block: false,
            may_be_indexed: false,
            conversion_count: 0,
            conversion_bytes: 0,
            bytes: transaction.bytes(),
            growth: Growth::Length,
        };
        let mut ranges = ArgumentRanges::default();
        let mut scanning_count = 0;
        for (spec, raw) in transaction.proposed() {
            let arguments = stored(raw, &mut ranges);
            scanning_count += if commands::scans_value(spec) { arguments.len() } else { 0 };
            demand.conversion_count += usize::from(commands::may_convert(spec));
            demand.growth = match (demand.growth, commands::logged_growth(spec, arguments)) {
                _ if needs_evaluation(spec, arguments) || scanning_count > SCANNING_ARGUMENTS_MAX => Growth::OfValues,
                (Growth::Length, other) | (other, Growth::Length) => other,
                (Growth::AtMost(sum), Growth::AtMost(bytes)) => Growth::AtMost(sum.saturating_add(bytes)),
                _ => Growth::OfValues,
            };
        }
        demand
    }

    /// Whether a shard without `maxmemory` can take it unchecked, behind the staged commands.
    #[inline]
    fn is_negligible(self, shard: &Shard, staged: &Staged) -> bool {
        let is_short = || {
            let length = staged.item_bytes() + self.bytes;
            shard.limits.headroom.index_bytes_max(length).max(length as u64)
                <= shard.limits.headroom.free_bytes() / UNRESERVED_SHARE
        };
        self.growth == Growth::Length
            && self.conversion_bytes == 0
            && (!(self.adds_data || self.may_add_data) || is_short())
    }
}

/// Whether the command is DEBUG RELOAD, or its synonym. It builds a copy of all data.
fn is_reload(spec: &Spec) -> bool {
    spec.flags.contains(Flags::DEBUG) && spec.is_write() && commands::uses_all_keys(spec)
}

/// The session's state while the shard is at a memory limit.
#[derive(Default)]
pub(crate) struct MemoryLimit {
    /// The memory that is reserved for the commands that have no reply yet.
    reserved: MemoryReservation,
    /// The outcome of the next command's wait for memory; `None` if it has not waited.
    waited: Option<Result<Admission, WriteRefusal>>,
    /// Memory is short, and the next command is a script: it runs, but must not add data.
    is_short: bool,
    /// The next command may add more than is reserved for it.
    needs_evaluation: bool,
}

impl MemoryLimit {
    /// Releases the reservation. Called when all commands have their replies.
    pub(crate) fn release(&mut self) {
        self.waited = None;
        if self.reserved.is_any() {
            self.reserved.release();
        }
    }

    /// Makes the leader evaluate the next command, whatever its growth.
    pub(crate) const fn require_evaluation(&mut self) {
        self.needs_evaluation = true;
    }

    /// Checks a command against the shard's limits; see [`Session::ask_for_memory`].
    fn check(&mut self, client: &Client, replica: &Replica, demand: Demand, exchange: &Exchange) -> Result<(), Stop> {
        let waited = self.waited.take();
        if waited.is_none() && !exchange.must_wait() {
            // Release what was reserved for queued commands, or for a script that has only read. The reservation would
            // block other waiting commands.
            self.release();
        }
        if !replica.leads() {
            // The replica may lead by the time that the command is sealed.
            self.needs_evaluation =
                demand.growth != Growth::Length || demand.may_be_indexed || demand.conversion_bytes > 0;
            return Ok(());
        }
        let Demand { adds_data, may_add_data, bytes, .. } = demand;
        let shard = &replica.shard;
        if !(adds_data || may_add_data) {
            // Such a command, like XREADGROUP, is exempt from `maxmemory`.
            self.needs_evaluation = match demand.growth {
                Growth::Length => !self.reserved.reserve_for_worst_case(shard, demand.conversion_bytes),
                Growth::AtMost(bytes) => bytes > shard.limits.headroom.free_bytes() / UNRESERVED_SHARE,
                Growth::OfValues => true,
            };
            return Ok(());
        }
        let admission = match waited.unwrap_or_else(|| Ok(self.reserved.ask(shard, bytes))) {
            Ok(Admission::Yes) => Admission::Yes,
            _ if exchange.must_wait() => return Err(Stop::Wait(Next::Replies)),
            // The shard refuses writes, so it will not evict. Let the command continue to get that refusal as its
            // error.
            Ok(Admission::Soon) if shard.refusal().is_some() => return Ok(()),
            Ok(Admission::Soon) => return Err(Stop::Wait(Next::Memory(bytes))),
            Ok(Admission::No) if adds_data => return Err(Rejection::OutOfMemory(self.reserved.refusal()).into()),
            Ok(Admission::No) => Admission::No,
            Err(why) => return Err(Rejection::NotApplied(shard.role.not_applied_error(why, None, client.id)).into()),
        };
        self.is_short = admission == Admission::No;
        self.needs_evaluation = match demand.growth {
            Growth::Length => false,
            Growth::AtMost(bytes) => !self.reserved.reserve_if_ample(shard, bytes),
            Growth::OfValues => true,
        };
        if demand.may_be_indexed && !self.needs_evaluation {
            self.needs_evaluation = !self.reserved.reserve_for_indexes(shard, bytes);
        }
        if !self.needs_evaluation {
            self.needs_evaluation = !self.reserved.reserve_for_conversions(shard, demand.conversion_bytes);
        }
        if demand.may_block {
            // A blocking command may wait for any time, so it must not keep its reservation.
            self.release();
        }
        Ok(())
    }

    /// Has the leader evaluate the command that was just staged, if its growth is not reserved.
    pub(crate) fn maybe_require_evaluation(&self, staged: &mut Staged) {
        if self.needs_evaluation {
            staged.require_evaluation();
        }
    }

    /// The error for a script that cannot run because of [`Shortage::Memory`].
    pub(crate) fn refusal(&self) -> &'static str {
        self.reserved.refusal()
    }

    /// Waits until the next command, which has `bytes` bytes, may add data or has to be refused.
    pub(crate) async fn wait(&mut self, node: &Service, client: &Client, replica: &Replica, bytes: usize) {
        let (holds_lease, is_killed) = (|| node.control.holds_lease(replica), || client.is_killed());
        let waited = self.reserved.wait(&replica.shard, bytes, &node.clock, holds_lease, is_killed).await;
        self.waited = Some(waited).filter(|waited| *waited != Ok(Admission::Soon));
    }

    /// Reports whether memory or disk space is short. If so, a script's commands must not add data.
    pub(crate) fn shortage(&self, replica: &Replica, command_bytes: usize) -> Shortage {
        let shard = &replica.shard;
        if self.is_short {
            Shortage::Memory
        } else if shard.limits.disk.has_space(command_bytes) {
            Shortage::None
        } else {
            Shortage::Disk
        }
    }
}

impl Session {
    /// Checks a command against `maxmemory` and the headroom. Returns `Ok` if there is memory for the command, if it adds
    /// no data, or if it is a script. A script still runs when memory is short, but must not add data.
    #[inline]
    pub(crate) fn ask_for_memory(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &Exchange,
    ) -> Result<(), Stop> {
        let mut demand = self.demand(spec, arguments, &exchange.staged);
        demand.conversion_bytes = self.conversion_bytes(demand.conversion_count, &exchange.staged);
        let shard = &self.replica.shard;
        let is_queued = self.multi.queued().is_some() && !command_kind::is_exec(spec);
        demand.may_be_indexed =
            demand.adds_data && !is_queued && shard.limits.headroom.index_bytes_max(demand.bytes) > 0;
        if matches!(spec.handler, Handler::Script(ScriptCommand::Load)) {
            let held_bytes = exchange.staged.item_bytes() + self.multi.queued().map_or(0, Transaction::bytes);
            if exchange.must_wait() && shard.limits.headroom.counts_metadata(held_bytes + demand.bytes) {
                return Err(Stop::Wait(Next::Replies));
            } else if !shard.limits.headroom.admits_metadata(held_bytes + demand.bytes) {
                return Err(Rejection::OutOfMemory(NODE_OOM).into());
            }
        }
        if is_reload(spec) && !shard.limits.headroom.fits_resident_copy() {
            return Err(Rejection::OutOfMemory(NODE_OOM).into());
        }
        // A command that adds data reserves its copies.
        if demand.bytes >= REQUEST_BYTES_UNCHECKED
            && !(demand.adds_data && self.replica.leads())
            && !self.node.stats.memory.has_room_for_buffer(COPIES * demand.bytes)
        {
            return Err(if exchange.must_wait() {
                Stop::Wait(Next::Replies)
            } else {
                Rejection::OutOfMemory(NODE_OOM).into()
            });
        }
        let memory = &mut self.limits.memory;
        memory.is_short = false;
        memory.needs_evaluation = false;
        let is_idle = memory.waited.is_none() && !memory.reserved.is_any();
        if is_idle && !shard.limits.memory.is_limited() && demand.is_negligible(shard, &exchange.staged) {
            return Ok(());
        }
        memory.check(&self.client, &self.replica, demand, exchange)
    }

    /// The demand of a command; for EXEC, that of its transaction.
    #[inline]
    fn demand(&self, spec: &Spec, arguments: Arguments<'_>, staged: &Staged) -> Demand {
        let shard = &self.replica.shard;
        let limits_for_feed = shard.limits_replies_for_feed();
        let is_tight =
            |bytes: usize| (staged.item_bytes() + bytes) as u64 > shard.limits.headroom.free_bytes() / SLIGHT_SHARE;
        let earlier_count = || staged.len() + self.multi.queued().map_or(0, |queued| queued.commands.len());
        let is_at_risk = |spec: &Spec, arguments: Arguments<'_>, bytes: usize| {
            commands::pops(spec) && shard.may_lose_popped(spec, arguments, earlier_count())
                || shard.limits.may_pin_cold_hash(spec)
                || limits_for_feed && FeedEncoder::needs_long_reply(spec, arguments)
                || commands::grows_slightly(spec) && is_tight(bytes)
        };
        let mut demand = Demand::of_command(spec, arguments);
        match self.multi.queued() {
            Some(queued) if command_kind::is_exec(spec) => {
                return Demand::of_transaction(queued, |spec, arguments| is_at_risk(spec, arguments, queued.bytes()));
            }
            Some(_) => {
                let growth = Growth::Length;
                return Demand { may_add_data: false, may_block: false, conversion_count: 0, growth, ..demand };
            }
            None if spec.flags.contains(Flags::OF_SESSION) && spec.is_write() && !self.client.is_backend() => {
                let mut log_form = Vec::new();
                self.context.fieldsets.put_log_form(arguments, &mut log_form);
                demand.bytes = demand.bytes.max(log_form.len());
            }
            None => (),
        }
        if is_at_risk(spec, arguments, demand.bytes) {
            demand.growth = Growth::OfValues;
        }
        demand
    }

    /// What must be reserved for this many values that may change their encoding.
    #[inline]
    fn conversion_bytes(&self, count: usize, staged: &Staged) -> u64 {
        let shard::Limits { headroom, memory, .. } = &self.replica.shard.limits;
        let bytes_of = |count: usize| (count as u64).saturating_mul(headroom.conversion_bytes_max());
        let is_negligible = count == 0
            || !memory.is_limited() && bytes_of(staged.len() + count) <= headroom.free_bytes() / CONVERSION_SHARE;
        if is_negligible { 0 } else { bytes_of(count) }
    }

    /// Waits until the next command, which has `bytes` bytes, may add data or has to be refused.
    pub(crate) async fn wait_for_memory(&mut self, bytes: usize) {
        if let Some(pause) = self.limits.proxy_traffic.pause() {
            return tokio::time::sleep(pause).await;
        }
        self.limits.memory.wait(&self.node, &self.client, &self.replica, bytes).await;
    }
}
