//! Applies cheap entries on the Raft thread, which saves a lone write two wake-ups.
//!
//! The Raft thread also sends the heartbeats, so it must neither run anything slow nor wait for a lock that a slow
//! reader may hold. Whenever that is not certain, the entries go to the apply thread. Both threads run the same code on
//! the same state, so the choice cannot change a result.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::CommittedEntry;
use resp::{ArgumentRanges, Arguments};

use super::{Apply, Turn};
use crate::changes::Interest;
use crate::entry::effects::Effect;
use crate::entry::{EntryKind, Item, Reader};
use crate::shard::{BatchOwner, Evaluated};

/// The most bytes of entries that are applied at once on the Raft thread. Larger batches come from many clients, who
/// share the wake-ups, and who gain from a second core.
const INLINE_BYTES_MAX: usize = 1024;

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
        let bytes: usize = entries.iter().filter_map(|entry| entry.payload.as_ref()).map(Bytes::len).sum();
        let mut idle = (bytes <= QUICK_BYTES_MAX).then(|| self.0.lock());
        let Some(apply) = idle.as_mut().and_then(|idle| idle.as_mut()) else { return Err(entries) };
        let is_quick = apply.quick_entry.is(&entries);
        if bytes > INLINE_BYTES_MAX && !is_quick {
            return Err(entries);
        }
        let (shard, clock, reclaim) = (Arc::clone(&apply.shard), apply.clock.clone(), apply.reclaim.clone());
        // Blocked commands, notifications, evictions and a full queue of large values all add work without a bound.
        if shard.blocked.is_any()
            || shard.interest() != Interest::default()
            || shard.limits.memory.is_limited()
            || !reclaim.is_idle()
            || shard.stats.node.memory.is_short_for_views()
        {
            return Err(entries);
        }
        shard.adopt_orphans(&mut entries);
        let next_expiry_ms = shard.applied.next_expiry_ms().min(shard.reply_table.lock().next_expiry_ms());
        let is_cheap = |entry: &CommittedEntry<BatchOwner>| {
            entry.owner.as_ref().is_none_or(|owner| owner.with_batch(|batch| batch.has_unlogged_work()) != Some(true))
                && entry
                    .payload
                    .as_ref()
                    .is_none_or(|payload| is_cheap(payload, is_quick, next_expiry_ms, &mut apply.ranges))
        };
        let data = entries.iter().all(is_cheap).then(|| shard.data.blocking().try_write()).flatten();
        // Indexing a key may be slow, and leaves background work for the apply thread.
        let Some(data) = data.filter(|data| !data.has_indexes()) else {
            return Err(entries);
        };
        let hooks = Arc::clone(&apply.hooks);
        let mut turn = Turn::with_lock(&shard, data, &clock, &reclaim, &hooks);
        turn.keeps_lock = true;
        apply.apply_in(turn, entries);
        shard.data.wake_readers();
        Ok(())
    }
}

/// Whether an entry has only cheap commands, and comes before the next expiry of a key, a field or a proxy's session.
fn is_cheap(payload: &[u8], is_quick: bool, next_expiry_ms: u64, ranges: &mut ArgumentRanges) -> bool {
    let Ok((header, mut reader)) = Reader::open(payload, ranges) else { return false };
    let has_cheap_kind = match header.kind {
        EntryKind::Evaluated => {
            matches!(reader.take_part(), Ok((0, effects)) if is_quick || are_effects_cheap(effects))
        }
        kind => kind == EntryKind::Commands,
    };
    let mut is_next_cheap = || match reader.item() {
        Ok(Item::Command) => reader.command().is_ok_and(|(_, command)| is_cheap_command(command)),
        item => matches!(item, Ok(Item::Evaluated { .. })),
    };
    has_cheap_kind && header.now_ms < next_expiry_ms && (0..header.items).all(|_| is_next_cheap())
}

fn are_effects_cheap(effects: &[u8]) -> bool {
    let mut ranges = ArgumentRanges::default();
    let mut reader = Reader::of_items(effects, &mut ranges);
    while !reader.rest().is_empty() {
        match reader.effect() {
            Ok(Effect::Command(command)) if !is_cheap_command(command.arguments) => return false,
            Ok(_) => (),
            Err(_) => return false,
        }
    }
    true
}

fn is_cheap_command(command: Arguments<'_>) -> bool {
    commands::lookup(command.name()).is_some_and(|spec| (spec.is_cheap)(command))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use keyspace::{Keyspace, Settings};
    use raft::{LogId, StateMachine as _};

    use super::*;
    use crate::entry::{self, ALL_DATABASES, CommandHead, Header};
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
            let long = format!("SET c {}", "v".repeat(INLINE_BYTES_MAX));
            for line in ["SET a 2 GET", "SET a 2 IFDEQ 0", "LPOP c 1000000", "FLUSHALL", &long] {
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
            machine.apply(entry(2, "APPEND c v")).await;
            assert!(is_inline(3, "INCR d") && !is_inline(10, "INCR d"), "a key expires at second 10");
            assert_eq!(shard.data.blocking().read().key_count(0), 4);
        };
        tokio::select! {
            biased;
            () = apply => unreachable!("the state machine exists"),
            () = test => (),
        }
    }
}
