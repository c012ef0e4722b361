//! Flow control: a leader slows its writes down to the pace of a follower that waits for cold values.
//!
//! Raft commits an entry when it is stored, so nothing else keeps a follower's apply close to the leader's. A follower
//! that must load a value for each write is up to a thousand times slower, and after a failover nobody is served until
//! it has caught up.
//!
//! The leader polls the voters that spill values. Each measures its own apply ([`PaceMeter`]), and answers with a
//! quota: how many bytes of entries the leader may propose until the next poll ([`FlowControl`]).
//!
//! | the follower | its quota |
//! | --- | --- |
//! | needs more than a second for its committed entries | half of what it has applied since the last poll |
//! | has caught up in the last ten seconds | twice that, so the writes speed up step by step |
//! | keeps up, stands still, is silent, or cannot write its disk | none: a broken follower must not stop the writes |

use std::collections::BTreeMap;

use raft::ReplicaId;

const SECOND_NS: u64 = 1_000_000_000;
/// A follower is behind if its committed entries would take it longer than this.
const BACKLOG_NS_MAX: u64 = SECOND_NS;
/// A shorter interval says too little about the pace.
const SAMPLE_NS_MIN: u64 = SECOND_NS / 20;
/// A follower that begins no command for this long is not slow, but stuck.
const STANDSTILL_NS_MAX: u64 = 2 * SECOND_NS;
/// So is one that needs this long for one entry. Its quota would stop all writes until the entry's end.
const ENTRY_NS_MAX: u64 = 10 * SECOND_NS;
/// How long a follower that has caught up still sets a quota.
const RECOVERY_NS: u64 = 10 * SECOND_NS;
/// The least quota of such a follower.
const RECOVERY_BYTES_MIN: u64 = 16 << 10;
/// The leader forgets a quota that is this old.
const QUOTA_NS_MAX: u64 = SECOND_NS;

/// How far a replica's apply has come. The counters begin with the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ApplyPosition {
    /// The index of the last entry that has begun.
    pub(crate) index: u64,
    /// The length of all entries that have begun.
    pub(crate) entry_bytes: u64,
    /// How many entries and commands have begun.
    pub(crate) step_count: u64,
}

/// How many bytes of entries a follower lets its leader propose until the next poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteQuota {
    /// `None` means any amount.
    pub bytes: Option<u64>,
    /// The leader must deduct what it has proposed beyond the earlier quotas.
    pub is_behind: bool,
}

/// Measures a follower's apply, and derives its quota.
#[derive(Default)]
pub(crate) struct PaceMeter {
    last: Option<Sample>,
    is_behind: bool,
    /// The last samples that have found a new step, and a new entry.
    moved_ns: u64,
    entry_began_ns: u64,
    /// The last sample that has found the follower behind.
    behind_ns: Option<u64>,
}

#[derive(Clone, Copy)]
struct Sample {
    at_ns: u64,
    position: ApplyPosition,
    commit_index: u64,
}

impl Sample {
    /// Whether the waiting entries would take longer than [`BACKLOG_NS_MAX`], at the pace since an earlier sample.
    const fn is_slow_since(self, last: Self) -> bool {
        let waiting_count = self.commit_index.saturating_sub(self.position.index);
        let begun_count = self.position.index.saturating_sub(last.position.index);
        waiting_count.saturating_mul(self.at_ns - last.at_ns) > begun_count.saturating_mul(BACKLOG_NS_MAX)
    }
}

impl PaceMeter {
    /// Takes a sample. `commit_index` is the follower's own, so a slow link or log does not count.
    pub(crate) fn sample(&mut self, now_ns: u64, position: ApplyPosition, commit_index: u64) -> WriteQuota {
        let sample = Sample { at_ns: now_ns, position, commit_index };
        let last = *self.last.get_or_insert(sample);
        if now_ns.saturating_sub(last.at_ns) < SAMPLE_NS_MIN {
            return self.quota(now_ns, 0);
        }
        self.last = Some(sample);
        let has_moved = position.step_count != last.position.step_count;
        if has_moved {
            self.moved_ns = now_ns;
        }
        if position.index != last.position.index {
            self.entry_began_ns = now_ns;
        }
        // Entries that were committed at the last sample still wait.
        let has_backlog = position.index < last.commit_index;
        let is_stuck = now_ns - self.moved_ns >= STANDSTILL_NS_MAX || now_ns - self.entry_began_ns >= ENTRY_NS_MAX;
        self.is_behind = has_backlog && !is_stuck && (has_moved || self.is_behind) && sample.is_slow_since(last);
        if self.is_behind {
            self.behind_ns = Some(now_ns);
        } else if has_backlog && is_stuck {
            self.behind_ns = None;
        }
        self.quota(now_ns, position.entry_bytes - last.position.entry_bytes)
    }

    fn quota(&self, now_ns: u64, applied_bytes: u64) -> WriteQuota {
        let is_recovering = self.behind_ns.is_some_and(|at_ns| now_ns.saturating_sub(at_ns) < RECOVERY_NS);
        let bytes = match self.is_behind {
            true => Some(applied_bytes / 2),
            false => is_recovering.then_some((2 * applied_bytes).max(RECOVERY_BYTES_MIN)),
        };
        WriteQuota { bytes, is_behind: self.is_behind }
    }
}

/// On the leader: what is left of the followers' quotas.
#[derive(Default)]
pub(crate) struct FlowControl {
    balances: BTreeMap<ReplicaId, Balance>,
}

struct Balance {
    /// Negative if the last entry was longer than the rest of the quota.
    bytes: i64,
    granted_ns: u64,
}

impl FlowControl {
    /// Whether any follower has set a quota.
    pub(crate) fn is_limited(&self) -> bool {
        !self.balances.is_empty()
    }

    /// Whether the clients' writes must wait for the next quota.
    #[inline]
    pub(crate) fn is_paused(&self) -> bool {
        self.is_limited() && self.balances.values().any(|balance| balance.bytes <= 0)
    }

    /// Deducts an entry from all quotas.
    #[inline]
    pub(crate) fn spend(&mut self, entry_bytes: usize) {
        for balance in self.balances.values_mut() {
            balance.bytes = balance.bytes.saturating_sub_unsigned(entry_bytes as u64);
        }
    }

    /// Records a follower's answer. An unused quota is not carried over.
    pub(crate) fn grant(&mut self, follower: ReplicaId, quota: WriteQuota, now_ns: u64) {
        let earlier = self.balances.remove(&follower).filter(|_| quota.is_behind);
        if let Some(bytes) = quota.bytes {
            let debt_bytes = earlier.map_or(0, |balance| balance.bytes.min(0));
            let bytes = debt_bytes.saturating_add_unsigned(bytes);
            self.balances.insert(follower, Balance { bytes, granted_ns: now_ns });
        }
    }

    /// Forgets the followers that have stopped answering.
    pub(crate) fn expire(&mut self, now_ns: u64) {
        self.balances.retain(|_, balance| now_ns.saturating_sub(balance.granted_ns) < QUOTA_NS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: ReplicaId = ReplicaId(2);
    const POLL_MS: u64 = 100;

    /// A leader that could propose an entry of 1,000 bytes in each ms, and a follower.
    #[derive(Default)]
    struct Pair {
        flow: FlowControl,
        meter: PaceMeter,
        position: ApplyPosition,
        commit_index: u64,
        now_ms: u64,
    }

    impl Pair {
        /// Runs with a follower that needs `entry_ms` for an entry; `None` if it hangs. Returns the number of new entries.
        fn run(&mut self, duration_ms: u64, entry_ms: Option<u64>) -> u64 {
            let before = self.commit_index;
            for _ in 0..duration_ms {
                self.now_ms += 1;
                if !self.flow.is_paused() {
                    self.flow.spend(1000);
                    self.commit_index += 1;
                }
                if let Some(entry_ms) = entry_ms.filter(|_| self.waiting_count() > 0) {
                    let begins = u64::from(self.now_ms.is_multiple_of(entry_ms));
                    self.position.index += begins;
                    self.position.entry_bytes += 1000 * begins;
                    self.position.step_count += 1;
                }
                if self.now_ms.is_multiple_of(POLL_MS) {
                    let now_ns = self.now_ms * 1_000_000;
                    self.flow.grant(FOLLOWER, self.meter.sample(now_ns, self.position, self.commit_index), now_ns);
                }
            }
            self.commit_index - before
        }

        const fn waiting_count(&self) -> u64 {
            self.commit_index - self.position.index
        }
    }

    #[test]
    fn a_slow_follower_stays_seconds_behind_and_gets_most_of_its_pace() {
        for entry_ms in [2, 10, 30, 100] {
            let mut pair = Pair::default();
            assert_eq!(pair.run(1000, Some(1)), 1000);
            pair.run(60_000, Some(entry_ms));
            let mut written_count = 0;
            for _ in 0..600 {
                written_count += pair.run(100, Some(entry_ms));
                assert!(pair.waiting_count() * entry_ms < 4000, "{entry_ms}: {}", pair.waiting_count());
            }
            assert!(written_count * entry_ms > 50_000, "{entry_ms}: {written_count}");
            pair.run(2000, Some(1));
            assert_eq!(pair.run(1000, Some(1)), 1000);
        }
    }

    #[test]
    fn a_follower_that_hangs_does_not_stop_the_writes() {
        let mut pair = Pair::default();
        pair.run(1000, Some(1));
        assert_eq!(pair.run(5000, None), 5000);
        pair.run(5000, Some(30));
        assert!(pair.run(2100, None) < 200);
        assert_eq!(pair.run(1000, None), 1000);
    }

    #[test]
    fn an_endless_entry_does_not_stop_the_writes() {
        let mut pair = Pair::default();
        pair.run(1000, Some(1));
        assert!(pair.run(10_200, Some(u64::MAX)) < 500);
        assert_eq!(pair.run(1000, Some(u64::MAX)), 1000);
    }

    #[test]
    fn the_quota_of_a_silent_follower_expires() {
        let mut flow = FlowControl::default();
        flow.grant(FOLLOWER, WriteQuota { bytes: Some(0), is_behind: true }, 5);
        flow.expire(QUOTA_NS_MAX);
        assert!(flow.is_paused());
        flow.expire(QUOTA_NS_MAX + 5);
        assert!(!flow.is_paused());
    }
}
