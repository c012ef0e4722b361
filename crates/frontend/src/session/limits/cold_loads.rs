//! Limits how much cold data the staged commands of one connection load, because the shard's other writes wait for that.
//!
//! A pipeline is cut into slices, and other clients get their turn between them. A single write or transaction that may
//! load much more is evaluated, so that `cold-load-timeout` can refuse it.

use commands::Spec;
use keyspace::{Context, Keyspace};
use resp::{ArgumentRanges, Arguments};

use crate::session::rejection::Stop;
use crate::session::transaction::queue::stored;
use crate::session::{Exchange, Next, Session, command_kind};

const SLICE_BYTES: u64 = 32 << 20;
/// A write or transaction that may load more is evaluated.
const UNEVALUATED_BYTES_MAX: u64 = 128 << 20;
/// Loading a chunk takes about as long as loading this much of a whole value.
const CHUNK_BYTES: u64 = 16 << 10;
/// While apply holds the data lock, a value counts as the largest cold one, and at least as this much.
const UNKNOWN_VALUE_BYTES_MIN: usize = 128 << 10;

/// How much the staged commands of a connection may load.
#[derive(Default)]
pub(crate) struct ColdLoads {
    staged_bytes: u64,
}

impl Session {
    /// Has a command wait for the earlier replies if the slice is full. Call it after [`Self::ask_for_memory`].
    #[inline]
    pub(crate) fn check_cold_loads(
        &mut self,
        spec: &Spec,
        arguments: Arguments<'_>,
        exchange: &Exchange,
    ) -> Result<(), Stop> {
        if self.replica.shard.limits.headroom.cold_bytes() <= SLICE_BYTES || self.multi.queues(spec) {
            return Ok(());
        }
        let is_write = spec.is_write() || command_kind::is_exec(spec);
        if !exchange.must_wait() {
            self.limits.cold_loads.staged_bytes = 0;
            if !is_write {
                // It runs outside of the log.
                return Ok(());
            }
        }
        let bytes = self.cold_bytes_of(spec, arguments);
        if is_write && bytes > UNEVALUATED_BYTES_MAX {
            // Evaluation takes a pipeline in slices of its own.
            self.limits.memory.require_evaluation();
            return Ok(());
        }
        let staged_bytes = self.limits.cold_loads.staged_bytes.saturating_add(bytes);
        if bytes > 0 && staged_bytes > SLICE_BYTES && exchange.must_wait() {
            return Err(Stop::Wait(Next::Replies));
        }
        self.limits.cold_loads.staged_bytes = staged_bytes;
        Ok(())
    }

    /// About the most that a command loads; for EXEC, its transaction.
    fn cold_bytes_of(&self, spec: &Spec, arguments: Arguments<'_>) -> u64 {
        // The connection may hold the lock already, so it must not wait behind apply.
        let data = self.replica.shard.data.blocking().try_read();
        let keyspace = data.as_deref().map(|data| &**data);
        let Some(transaction) = self.multi.queued().filter(|_| command_kind::is_exec(spec)) else {
            return self.cold_bytes_of_call(keyspace, self.context.database(), spec, arguments);
        };
        let (mut ranges, mut bytes) = (ArgumentRanges::default(), 0_u64);
        transaction.each_about_data(self.context.database(), self.context.open_databases(), |queued, database| {
            let arguments = stored(transaction.raw(queued), &mut ranges);
            bytes = bytes.saturating_add(self.cold_bytes_of_call(keyspace, database, queued.spec, arguments));
        });
        bytes
    }

    fn cold_bytes_of_call(
        &self,
        keyspace: Option<&Keyspace>,
        database: usize,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> u64 {
        let chunk_bytes = (commands::chunk_count_max(spec, arguments) as u64).saturating_mul(CHUNK_BYTES);
        let of_key = |(number, key): (usize, &[u8])| {
            let needs_value = spec.needs_value(number, arguments);
            let Some(keyspace) = keyspace else {
                let value_bytes = self.node.stats.tiering.largest_cold_bytes().max(UNKNOWN_VALUE_BYTES_MIN);
                return chunk_bytes.max(if needs_value && !is_push(spec) { value_bytes as u64 } else { 0 });
            };
            match keyspace.cold_key(database, key) {
                Some(cold) if needs_value => cold.bytes() as u64,
                None if chunk_bytes > 0 && may_be_cold_queue(keyspace, database, key) => chunk_bytes,
                _ => 0,
            }
        };
        let keys = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        keys.enumerate().map(of_key).fold(0, u64::saturating_add)
    }
}

/// Whether a key has cold chunks, or does not exist. An earlier command may rename a queue to it.
fn may_be_cold_queue(keyspace: &Keyspace, database: usize, key: &[u8]) -> bool {
    let mut context = Context::of_entry(database, 0, 0);
    context.no_touch = true;
    context.ignore_missed();
    keyspace.may_load(database, key) || !keyspace.exists(&context, key)
}

/// A long queue is never cold as a whole, so a push loads little.
const fn is_push(spec: &Spec) -> bool {
    spec.flags.contains(commands::Flags::PUSHES_ARGUMENTS)
}
