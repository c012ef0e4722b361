//! Limits how much cold data the staged commands of one connection load, because the shard's other writes wait for that.
//!
//! A pipeline is cut into slices, and other clients get their turn between them. A write that may go through many chunks
//! of a queue is evaluated, so that `cold-load-timeout` can end it. A transaction over whole values is refused by their
//! size instead, because an evaluation would have to hold them all at once.

use std::collections::BTreeSet;

use commands::{Flags, Spec};
use keyspace::{Context, Keyspace};
use resp::{ArgumentRanges, Arguments};

use crate::session::rejection::{Rejection, Stop};
use crate::session::transaction::Transaction;
use crate::session::transaction::queue::stored;
use crate::session::{Exchange, Next, ReadAccess, Session, command_kind};

const SLICE_BYTES: u64 = 16 << 20;
/// Loading a chunk takes about as long as loading this much of a whole value.
const CHUNK_BYTES: u64 = 16 << 10;
/// A write or transaction that may load more chunks is evaluated.
const UNEVALUATED_CHUNKS_MAX: u64 = 8192;

/// How much the staged commands of a connection may load.
#[derive(Default)]
pub(crate) struct ColdLoads {
    staged_bytes: u64,
}

/// About the most that a command or a transaction loads.
#[derive(Default)]
struct Estimate {
    chunk_count: u64,
    /// The size of the cold values in `keys`.
    value_bytes: u64,
    keys: BTreeSet<(usize, Box<[u8]>)>,
    /// How many values could not be looked up, because apply holds the data lock. Each counts as the largest cold one.
    unknown_count: u64,
}

impl Estimate {
    fn add(&mut self, reading: &mut ReadAccess<'_>, database: usize, spec: &Spec, arguments: Arguments<'_>) {
        let chunk_count = commands::chunk_count_max(spec, arguments) as u64;
        let keys = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        for (number, key) in keys.enumerate() {
            // A long queue is never cold as a whole, so a push loads little.
            let needs_value = spec.needs_value(number, arguments) && !spec.flags.contains(Flags::PUSHES_ARGUMENTS);
            if !needs_value && chunk_count == 0 {
                continue;
            } else if reading.is_busy() {
                self.chunk_count = self.chunk_count.saturating_add(chunk_count);
                self.unknown_count += 1;
                continue;
            }
            let keyspace: &Keyspace = reading.data();
            match keyspace.cold_key(database, key) {
                Some(cold) if self.keys.insert((database, key.into())) => self.value_bytes += cold.bytes() as u64,
                None if chunk_count > 0 && may_be_cold_queue(keyspace, database, key) => {
                    self.chunk_count = self.chunk_count.saturating_add(chunk_count);
                }
                _ => (),
            }
        }
    }
}

impl Session {
    /// Has a command wait for the earlier replies if the slice is full. Call it after [`Self::ask_for_memory`].
    #[inline]
    pub(crate) fn check_cold_loads(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &Exchange,
    ) -> Result<(), Stop> {
        if self.replica.shard.limits.headroom.cold_bytes() <= SLICE_BYTES || self.multi.queues(spec) {
            return Ok(());
        }
        let is_write = spec.is_write() || command_kind::is_exec(spec);
        if !exchange.must_wait() {
            self.limits.cold_loads.staged_bytes = 0;
            // A read runs outside of the log, and a first write loads its values ahead.
            if !is_write || !command_kind::is_exec(spec) && commands::chunk_count_max(spec, arguments) == 0 {
                return Ok(());
            }
        }
        let transaction = self.multi.queued().filter(|_| command_kind::is_exec(spec));
        let estimate = match transaction {
            Some(transaction) => self.estimate_transaction(transaction, reading),
            None => self.estimate_command(spec, arguments, reading),
        };
        reading.release();
        let unknown_bytes = match estimate.unknown_count {
            0 => 0,
            count => count * self.node.stats.tiering.largest_cold_bytes() as u64,
        };
        if let Some(bytes_max) = self.node.stats.tiering.transaction_load_bytes_max().filter(|_| is_write) {
            let is_too_much = |bytes| transaction.is_some() && bytes > bytes_max;
            if is_too_much(estimate.value_bytes) {
                return Err(if exchange.must_wait() {
                    Stop::Wait(Next::Replies)
                } else {
                    Rejection::LoadsTooLong.into()
                });
            } else if estimate.chunk_count > UNEVALUATED_CHUNKS_MAX || is_too_much(unknown_bytes) {
                // Evaluation takes a pipeline in slices of its own.
                self.limits.memory.require_evaluation();
                return Ok(());
            }
        }
        let bytes =
            estimate.chunk_count.saturating_mul(CHUNK_BYTES).saturating_add(estimate.value_bytes + unknown_bytes);
        let staged_bytes = self.limits.cold_loads.staged_bytes.saturating_add(bytes);
        if bytes > 0 && staged_bytes > SLICE_BYTES && exchange.must_wait() {
            return Err(Stop::Wait(Next::Replies));
        }
        self.limits.cold_loads.staged_bytes = staged_bytes;
        Ok(())
    }

    fn estimate_command(&self, spec: &Spec, arguments: Arguments<'_>, reading: &mut ReadAccess<'_>) -> Estimate {
        let mut estimate = Estimate::default();
        estimate.add(reading, self.context.database(), spec, arguments);
        estimate
    }

    fn estimate_transaction(&self, transaction: &Transaction, reading: &mut ReadAccess<'_>) -> Estimate {
        let (mut ranges, mut estimate) = (ArgumentRanges::default(), Estimate::default());
        transaction.each_about_data(self.context.database(), self.context.open_databases(), |queued, database| {
            estimate.add(reading, database, queued.spec, stored(transaction.raw(queued), &mut ranges));
        });
        estimate
    }
}

/// Whether a key has cold chunks, or does not exist. An earlier command may rename a queue to it.
fn may_be_cold_queue(keyspace: &Keyspace, database: usize, key: &[u8]) -> bool {
    let mut context = Context::of_entry(database, 0, 0);
    context.no_touch = true;
    context.ignore_missed();
    keyspace.may_load(database, key) || !keyspace.exists(&context, key)
}
