//! Applies cheap entries on the thread that commits them, which saves a lone write two wake-ups.
//!
//! That thread holds the lock of the Raft thread ([`raft::inline`]), so heartbeats wait for it. It must neither run
//! anything slow nor wait for a lock that a slow reader may hold. Whenever that is not certain, the entries go to the
//! apply thread. Both threads run the same code on the same state, so the choice cannot change a result.

mod budget;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::CommittedEntry;
use search::IndexWork;

use self::budget::Budget;
use super::{Apply, Turn};
use crate::shard::{BatchOwner, Evaluated};

/// The limits of a [`QuickEntry`]: its length, the time that its evaluation took, and the data that it removes.
const QUICK_BYTES_MAX: usize = 8 << 10;
const QUICK_NS_MAX: u64 = 1_000_000;
const QUICK_REMOVED_BYTES_MAX: u64 = 1 << 20;

type Entries = Vec<CommittedEntry<BatchOwner>>;

/// The entry that this leader has evaluated last, if that was quick. Its effects have run once on the same values, so they
/// are cheap whatever their commands are.
#[derive(Default)]
pub(super) struct QuickEntry(Option<Bytes>);

impl QuickEntry {
    pub(super) fn of(evaluated: Option<&Evaluated>, elapsed_ns: u64) -> Self {
        let is_quick = |evaluated: &&Evaluated| {
            let is_short = evaluated.entry.len() <= QUICK_BYTES_MAX && evaluated.parts.is_empty();
            is_short && elapsed_ns <= QUICK_NS_MAX && evaluated.removed_bytes <= QUICK_REMOVED_BYTES_MAX
        };
        Self(evaluated.filter(is_quick).map(|evaluated| evaluated.entry.clone()))
    }

    fn is(&self, entries: &Entries) -> bool {
        matches!(&entries[..], [only] if self.0.is_some() && only.payload == self.0)
    }
}

/// The state of apply, unless the apply thread is running a job with it.
pub(super) struct IdleApply(pub(super) Mutex<Option<Box<Apply>>>);

impl IdleApply {
    /// Applies the entries on this thread if that is quick. Otherwise returns them.
    pub(super) fn try_apply(&self, mut entries: Entries) -> Result<(), Entries> {
        let mut idle = self.0.lock();
        let Some(apply) = idle.as_mut() else { return Err(entries) };
        let (shard, clock, reclaim) = (Arc::clone(&apply.shard), apply.clock.clone(), apply.reclaim.clone());
        // Invalidations, evictions and a full queue of large values all add work without a bound.
        if shard.interest().keys
            || shard.limits.memory.wants_eviction()
            || !reclaim.is_idle()
            || shard.stats.node.memory.is_short_for_views()
        {
            return Err(entries);
        }
        shard.adopt_orphans(&mut entries);
        let Some(data) = shard.data.blocking().try_write().filter(|data| !IndexWork::is_pending(data)) else {
            return Err(entries);
        };
        let mut budget = Budget::new(&shard, &data, apply.quick_entry.is(&entries));
        let is_cheap = |entry: &CommittedEntry<BatchOwner>| {
            entry.owner.as_ref().is_none_or(|owner| owner.with_batch(|batch| batch.has_unlogged_work()) != Some(true))
                && entry
                    .payload
                    .as_ref()
                    .is_none_or(|payload| budget.spend_on_entry(payload, &mut apply.ranges).is_some())
        };
        if !entries.iter().all(is_cheap) {
            return Err(entries);
        }
        let hooks = Arc::clone(&apply.hooks);
        let mut turn = Turn::with_lock(&shard, data, &clock, &reclaim, &hooks);
        turn.keeps_lock = true;
        apply.apply_in(turn, entries);
        shard.data.wake_readers();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use keyspace::{Keyspace, Settings};
    use raft::{LogId, StateMachine as _};

    use super::*;
    use crate::entry::{self, ALL_DATABASES, CommandHead, EntryKind, Header};
    use crate::fence::Fence;
    use crate::inbox::Inbox;
    use crate::shard::Shard;
    use crate::state_machine::StateMachine;

    #[derive(Clone)]
    struct NoClock;

    impl raft::Clock for NoClock {
        fn monotonic_ns(&self) -> u64 {
            0
        }

        fn wall_ms(&self) -> u64 {
            0
        }
    }

    /// The entry with this sequence number, at a second of the same number.
    fn entry(sequence: u64, line: &str) -> Entries {
        let (mut bytes, mut raw) = (Vec::new(), Vec::new());
        entry::begin(&mut bytes);
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        entry::put_command(&mut bytes, CommandHead::of(0), &raw);
        let (kind, now_ms) = (EntryKind::Commands, 1000 * sequence);
        entry::seal(
            &mut bytes,
            Header { version: 1, kind, now_ms, seed: 1, sequence, items: 1, databases: ALL_DATABASES },
        );
        vec![CommittedEntry { id: LogId { term: 1, index: sequence + 1 }, payload: Some(bytes.into()), owner: None }]
    }

    #[test]
    fn an_entry_is_quick_only_if_its_evaluation_was() {
        let entries = entry(0, "LPOP list");
        let is_quick = |elapsed_ns, removed_bytes, entries_to_apply: &Entries| {
            let entry = entries[0].payload.clone().unwrap();
            let evaluated = Evaluated { parts: Vec::new(), entry, outcomes: Vec::new(), removed_bytes };
            QuickEntry::of(Some(&evaluated), elapsed_ns).is(entries_to_apply)
        };
        assert!(is_quick(QUICK_NS_MAX, QUICK_REMOVED_BYTES_MAX, &entries));
        assert!(!is_quick(QUICK_NS_MAX + 1, 0, &entries) && !is_quick(0, QUICK_REMOVED_BYTES_MAX + 1, &entries));
        assert!(!is_quick(0, 0, &entry(1, "LPOP list")));
    }

    #[tokio::test(start_paused = true)]
    async fn only_cheap_entries_of_an_idle_shard_are_applied_inline() {
        let (keyspace, inboxes) = (Keyspace::new(Settings::new([3, 4])), Arc::new([Inbox::default()]));
        let shard = Arc::new(Shard::new(keyspace, Fence::All, inboxes, Arc::default()));
        let (mut machine, apply, _reclaim) =
            StateMachine::new(Arc::clone(&shard), raft::DynClock::new(NoClock), Box::new(|_, _| ()));
        let (inline, sleeper) = (machine.inline.upgrade().unwrap(), machine.clone());
        let is_inline = |sequence, line: &str| inline.try_apply(entry(sequence, line)).is_ok();
        let test = async {
            assert!(is_inline(0, "set a 1 nx EX 10") && is_inline(1, "HSET b f v"));
            let long = format!("SET c {}", "v".repeat(1 << 20));
            let many = format!("DEL{}", " c".repeat(budget::STEPS_MAX));
            for line in ["SUNIONSTORE c d e", "FLUSHALL", &long, &many] {
                assert!(!is_inline(2, line), "{line}");
            }
            {
                let _reader = shard.data.blocking().read();
                assert!(!is_inline(2, "INCR c"), "a reader has the lock");
            }
            tokio::join!(sleeper.sleep(Duration::from_secs(2)), async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                assert!(!is_inline(2, "INCR c"), "the apply thread is busy");
            });
            machine.apply(entry(2, &long)).await;
            machine.apply(entry(3, &format!("RPUSH list a {} z", "v".repeat(1 << 20)))).await;
            for line in ["SET c 2 GET", "GETDEL c", "LPOP list 2", "LREM list 0 a"] {
                assert!(!is_inline(4, line), "{line}");
            }
            assert!(is_inline(4, "GETEX a") && is_inline(5, "LPOP list") && !is_inline(6, "LPOP list"));
            machine.apply(entry(6, "HEXPIRE b 5 FIELDS 1 f")).await;
            assert!((7..=10).all(|second| is_inline(second, "INCR d")), "a key expires at second 10");
            assert!(!is_inline(11, "INCR d"), "a field expires at second 11");
            assert_eq!(shard.data.blocking().read().key_count(0), 4);
        };
        tokio::select! {
            biased;
            () = apply => unreachable!("the state machine exists"),
            () = test => (),
        }
    }
}
