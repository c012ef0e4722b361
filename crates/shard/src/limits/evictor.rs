//! Chooses the keys that a leader evicts at its memory limit, and proposes their deletion.
//!
//! The evictor runs on the apply thread after each entry, so it sees the exact current data and waits for no lock. The
//! deletions form an entry of their own, which is proposed next. Each deletion is a transaction with the key's revision
//! as its precondition, so a key that has changed since it was chosen stays. Every version of Cairn can read such
//! entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use keyspace::{DATABASE_COUNT, EvictionOrder, EvictionPool, EvictionRule, Keyspace, Random, Victim};
use raft::Clock;

use crate::batch::{Batch, PendingEvictions};
use crate::entry::{self, CommandHead, Precondition};
use crate::limits::memory::Evictable;
use crate::op::BATCH_BYTES_MAX;
use crate::shard::{ServingState, Shard};
use crate::state::settings::{EvictionPolicy, ShardSettings};

/// An eviction frees an extra `limit / HEADROOM_DIVISOR` bytes, at most [`HEADROOM_BYTES_MAX`]. Otherwise every entry
/// of writes would be followed by an entry of deletions.
const HEADROOM_DIVISOR: u64 = 256;
const HEADROOM_BYTES_MAX: u64 = 64 << 10;
/// The evictor checks its time limit after this many keys.
const KEYS_PER_CLOCK_READ: u32 = 16;

/// Chooses the keys to evict for one replica.
pub(crate) struct Evictor {
    pool: EvictionPool,
    rule: Option<EvictionRule>,
    random: Random,
    /// The bytes that the proposed but not yet applied deletions will free.
    pending_bytes: Arc<AtomicU64>,
    /// The memory that was in use when the evictor last ran.
    used_bytes: u64,
}

/// Converts a `maxmemory-policy` to the rule for choosing keys; `None` if the policy evicts nothing.
fn rule_of(policy: EvictionPolicy, samples: usize) -> Option<EvictionRule> {
    use EvictionOrder::{LeastFrequentlyUsed, LeastRecentlyUsed, NextExpiry, Random};
    let (order, only_expiring) = match policy {
        EvictionPolicy::VolatileLru | EvictionPolicy::VolatileLrm => (LeastRecentlyUsed, true),
        EvictionPolicy::VolatileLfu => (LeastFrequentlyUsed, true),
        EvictionPolicy::VolatileRandom => (Random, true),
        EvictionPolicy::VolatileTtl => (NextExpiry, true),
        EvictionPolicy::AllkeysLru | EvictionPolicy::AllkeysLrm => (LeastRecentlyUsed, false),
        EvictionPolicy::AllkeysLfu => (LeastFrequentlyUsed, false),
        EvictionPolicy::AllkeysRandom => (Random, false),
        EvictionPolicy::NoEviction => return None,
    };
    Some(EvictionRule { order, only_expiring, samples })
}

/// Whether there are keys that this rule evicts.
fn evictable(keyspace: &Keyspace, rule: EvictionRule) -> Evictable {
    let count =
        |database| if rule.only_expiring { keyspace.expiring(database).0 } else { keyspace.key_count(database) };
    if (0..DATABASE_COUNT).any(|database| count(database) > 0) { Evictable::Keys } else { Evictable::Nothing }
}

/// Converts `maxmemory-eviction-tenacity` to the time limit for one round of choosing keys. As in Valkey, the limit is
/// 50 µs for each point up to ten, and 15 % more for each further point.
fn time_limit_ns(tenacity: u64) -> u64 {
    match tenacity {
        0..=10 => 50_000 * tenacity,
        100.. => u64::MAX,
        _ => (10..tenacity).fold(500_000, |limit_ns, _| limit_ns + limit_ns * 15 / 100),
    }
}

impl Evictor {
    pub(crate) fn new() -> Self {
        // Any seed will do, because the chosen keys are replicated as an entry.
        let (pool, random) = (EvictionPool::default(), Random::new(0));
        Self { pool, rule: None, random, pending_bytes: Arc::default(), used_bytes: 0 }
    }

    /// Records how much memory the data uses. Called before any client gets a reply.
    pub(crate) fn record(&self, shard: &Shard, settings: &ShardSettings, clock: &impl Clock) {
        let rule = rule_of(settings.maxmemory_policy, 0).filter(|_| settings.maxmemory_bytes > 0);
        let evictable = rule.map_or(Evictable::Never, |rule| evictable(&shard.data.blocking().read(), rule));
        let data_bytes = shard.applied.data_bytes();
        shard.limits.headroom.record(data_bytes);
        let counts_indexes = settings.maxmemory_counts_indexes;
        let index_bytes = if counts_indexes { search::index_bytes(&shard.data.blocking().read()) as u64 } else { 0 };
        shard
            .limits
            .memory
            .record(data_bytes + index_bytes, settings.maxmemory_bytes, evictable, || clock.monotonic_ns());
    }

    /// Chooses keys to evict and proposes their deletion, if this replica leads and is at `maxmemory`.
    pub(crate) fn choose(&mut self, shard: &Shard, settings: &ShardSettings, clock: &impl Clock) {
        if !shard.limits.memory.is_limited() || shard.role.serving_state() != ServingState::Leading {
            return;
        }
        let used_before = std::mem::replace(&mut self.used_bytes, shard.limits.memory.used_bytes());
        let grown = self.used_bytes.saturating_sub(used_before);
        let (samples, tenacity) = shard.limits.memory.effort();
        let Some(rule) = rule_of(settings.maxmemory_policy, samples) else { return };
        if self.rule.replace(rule) != Some(rule) {
            self.pool.clear();
        }
        let pending = self.pending_bytes.load(Ordering::Relaxed);
        if pending == 0 {
            self.pool.forget_chosen();
        }
        let excess = shard.limits.memory.excess_bytes().saturating_sub(pending);
        if excess == 0 || !shard.batches.takes_evictions() {
            return;
        }
        let wanted = excess + (settings.maxmemory_bytes / HEADROOM_DIVISOR).min(HEADROOM_BYTES_MAX);
        // The time limit lets writes run between evictions. If writes are waiting for memory, the limit would only
        // delay them.
        let limit_ns = if shard.limits.memory.is_claimed() { u64::MAX } else { time_limit_ns(tenacity) };
        let until_ns = clock.monotonic_ns().saturating_add(limit_ns);
        let (mut payload, mut keys, mut bytes) = (Vec::new(), 0, 0);
        entry::begin(&mut payload);
        let data = shard.data.blocking().read();
        if data.import.is_some() {
            return;
        }
        // A key frees its share of the indexes too. If that is wrong, the next round corrects it.
        let index_bytes = if settings.maxmemory_counts_indexes { search::index_bytes(&data) as u64 } else { 0 };
        let weight = 1 + index_bytes.div_ceil(shard.applied.data_bytes().max(1));
        while bytes < wanted && payload.len() < BATCH_BYTES_MAX {
            let Some(victim) = self.pool.next(&data, rule, &mut self.random) else { break };
            put_deletion(&mut payload, &victim);
            bytes += victim.bytes as u64 * weight;
            keys += 1;
            // Ignore the time limit until the evicted bytes match the data's growth since the last round. Otherwise
            // writes would outrun eviction.
            if keys % KEYS_PER_CLOCK_READ == 0 && bytes >= grown && clock.monotonic_ns() >= until_ns {
                break;
            }
        }
        // The next entries remove keys that have expired, which frees memory too.
        let has_expired = data.next_expiry_ms().is_some_and(|expires_at_ms| expires_at_ms <= data.clock_ms());
        drop(data);
        shard.limits.memory.record_victims(keys > 0 || pending > 0 || has_expired);
        if keys > 0 {
            shard.batches.propose_evictions(Batch::of_evictions(
                payload,
                keys,
                PendingEvictions::new(&self.pending_bytes, bytes),
            ));
        }
    }
}

/// Appends a transaction that deletes the key if it has not changed.
fn put_deletion(payload: &mut Vec<u8>, victim: &Victim<'_>) {
    let database = u8::try_from(victim.database).expect("there are 16 databases");
    let condition = Precondition { database, key: victim.key.to_vec(), mark: victim.mark };
    entry::put_transaction(payload, &[condition], 1);
    let mut command = Vec::new();
    resp::write_command(&mut command, [b"DEL", victim.key]);
    entry::put_transaction_command(payload, CommandHead::of(database), &command);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenacity_is_a_time_limit() {
        assert_eq!([0, 1, 10, 11].map(time_limit_ns), [0, 50_000, 500_000, 575_000]);
        let two_minutes_ns = 120_000_000_000;
        assert!(time_limit_ns(99).abs_diff(two_minutes_ns) < two_minutes_ns / 5, "{}", time_limit_ns(99));
        assert_eq!(time_limit_ns(100), u64::MAX);
    }
}
