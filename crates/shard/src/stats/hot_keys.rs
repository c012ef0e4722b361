//! HOTKEYS: finds the keys that use the most CPU time and traffic, while tracking is active.
//!
//! Only the hottest keys matter, so the smallest counts are dropped when there are too many. A key that appears later
//! starts with the largest dropped count. So no hot key is missed, and a count is never too small. (This is the
//! Space-Saving algorithm, except that it drops half of the counts at a time.)

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use slot::{Slot, SlotSet};

use super::ExecutedCommand;

/// How many keys are tracked for each key that HOTKEYS reports.
const COUNTED_PER_SHOWN: usize = 64;

/// The options of HOTKEYS START.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotKeysOptions {
    /// Whether keys are counted by the time that their commands run.
    pub by_time: bool,
    /// Whether keys are counted by the bytes of their commands and replies.
    pub by_bytes: bool,
    /// How many keys are shown.
    pub count: usize,
    /// How long to track keys; `None` means until HOTKEYS STOP.
    pub duration_ms: Option<u64>,
    /// The sampling ratio: one in `ratio` commands is counted.
    pub ratio: u64,
    /// Track only keys of these slots; `None` means all keys.
    pub slots: Option<SlotSet>,
}

/// The results of one tracking session.
#[derive(Clone, Debug)]
pub struct HotKeysReport {
    /// The options of the session.
    pub options: HotKeysOptions,
    /// When the session began, in ms since 1970.
    pub since_ms: u64,
    /// The CPU time that the process had used at the start, in ms: user time and system time.
    pub cpu_time_ms: [u64; 2],
    /// When the session ended; `None` while it runs.
    pub ended_ms: Option<u64>,
    /// The total nanoseconds and bytes of all commands with keys.
    pub all: [u64; 2],
    /// The total nanoseconds and bytes of the commands on the selected slots.
    pub selected: [u64; 2],
    /// The total nanoseconds and bytes of the sampled commands on the selected slots.
    pub counted: [u64; 2],
    counts: [Counts<Vec<u8>>; 2],
    crossings: Counts<CrossShardKeys>,
}

/// The keys of a transaction across shards, in a form that similar transactions share.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CrossShardKeys {
    /// The prefixes of the keys, separated by spaces. `*` stands for an id.
    pub prefixes: Vec<u8>,
    /// The same prefixes with a hash tag that puts the keys on one shard.
    pub tagged: Vec<u8>,
}

/// An amount for each key: time, bytes or transactions.
#[derive(Clone, Debug, Default)]
struct Counts<K> {
    by_key: BTreeMap<K, u64>,
    /// The largest count that was dropped.
    dropped: u64,
}

impl<K: Clone + Ord> Counts<K> {
    fn add<Q: Ord + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q, amount: u64, max: usize)
    where
        K: Borrow<Q>,
    {
        if let Some(count) = self.by_key.get_mut(key) {
            *count += amount;
            return;
        }
        if self.by_key.len() >= max {
            let mut counts: Vec<u64> = self.by_key.values().copied().collect();
            let (_, middle, _) = counts.select_nth_unstable(max / 2);
            let limit = *middle;
            self.by_key.retain(|_, count| *count > limit);
            self.dropped = self.dropped.max(limit);
        }
        self.by_key.insert(key.to_owned(), self.dropped + amount);
    }

    fn heaviest(&self, count: usize) -> Vec<(K, u64)> {
        let mut all: Vec<_> = self.by_key.iter().filter(|(_, count)| **count > 0).collect();
        all.sort_by(|one, other| other.1.cmp(one.1).then(one.0.cmp(other.0)));
        all.into_iter().take(count).map(|(key, count)| (key.clone(), *count)).collect()
    }
}

impl HotKeysReport {
    fn record(&mut self, ran: &ExecutedCommand<'_>) {
        let keys: Vec<&[u8]> = match ran.spec.keys(ran.arguments) {
            Some(indexes) if ran.spec.has_keys() => indexes.filter_map(|index| ran.arguments.get(index)).collect(),
            _ => return,
        };
        let amounts = [ran.nanoseconds.unwrap_or(0), ran.request_bytes() + ran.reply_bytes()];
        let add = |sums: &mut [u64; 2]| sums.iter_mut().zip(amounts).for_each(|(sum, amount)| *sum += amount);
        let (Some(first), count) = (keys.first(), keys.len() as u64) else { return };
        add(&mut self.all);
        if self.options.slots.as_ref().is_some_and(|slots| !slots.contains(Slot::of_key(first))) {
            return;
        }
        add(&mut self.selected);
        // Use the running totals as the random source for sampling. They are random enough.
        if !(self.all[1] ^ self.all[0]).is_multiple_of(self.options.ratio) {
            return;
        }
        add(&mut self.counted);
        let max = self.options.count * COUNTED_PER_SHOWN;
        let wanted = [self.options.by_time, self.options.by_bytes];
        for ((counts, amount), _) in self.counts.iter_mut().zip(amounts).zip(wanted).filter(|(_, wanted)| *wanted) {
            keys.iter().for_each(|key| counts.add(*key, amount / count, max));
        }
    }

    /// The keys on which most time was spent, in microseconds.
    pub fn by_time(&self) -> Vec<(Vec<u8>, u64)> {
        let found = self.counts[0].heaviest(self.options.count).into_iter();
        found.map(|(key, nanoseconds)| (key, nanoseconds.div_ceil(1000))).collect()
    }

    /// The keys with most traffic, in bytes.
    pub fn by_bytes(&self) -> Vec<(Vec<u8>, u64)> {
        self.counts[1].heaviest(self.options.count)
    }

    /// The keys whose transactions have crossed shards most often, with the number of these transactions.
    pub fn crossings(&self) -> Vec<(CrossShardKeys, u64)> {
        self.crossings.heaviest(self.options.count)
    }
}

/// The HOTKEYS tracker of a node, with its current or last session.
#[derive(Default)]
pub struct HotKeys {
    is_active: AtomicBool,
    found: Mutex<Option<HotKeysReport>>,
}

impl HotKeys {
    /// Whether keys are being counted.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Starts to track hot keys. Returns false if tracking is already active.
    pub fn start(&self, options: HotKeysOptions, now_ms: u64, cpu_time_ms: [u64; 2]) -> bool {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        if self.is_active() {
            return false;
        }
        let (sums, counts) = ([0; 2], <[Counts<_>; 2]>::default());
        let (all, selected, counted) = (sums, sums, sums);
        *found = Some(HotKeysReport {
            options,
            since_ms: now_ms,
            cpu_time_ms,
            ended_ms: None,
            all,
            selected,
            counted,
            counts,
            crossings: Counts::default(),
        });
        self.is_active.store(true, Ordering::Relaxed);
        true
    }

    /// Stops counting, and keeps the results. False if keys were not being counted.
    pub fn stop(&self, now_ms: u64) -> bool {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        let was_active = self.is_active();
        if let Some(found) = found.as_mut().filter(|_| was_active) {
            found.ended_ms = Some(now_ms);
        }
        self.is_active.store(false, Ordering::Relaxed);
        was_active
    }

    /// Discards the results. Returns false, and keeps them, while tracking is active.
    pub fn reset(&self, now_ms: u64) -> bool {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        let may_reset = !self.is_active();
        if may_reset {
            *found = None;
        }
        may_reset
    }

    /// The results so far.
    pub fn found(&self, now_ms: u64) -> Option<HotKeysReport> {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        found.clone()
    }

    /// Records a command that has run.
    #[cold]
    pub(crate) fn ran(&self, ran: &ExecutedCommand<'_>, now_ms: u64) {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        if let Some(found) = found.as_mut().filter(|_| self.is_active()) {
            found.record(ran);
        }
    }

    /// Records a transaction across shards that this node has coordinated.
    pub fn record_crossing(&self, keys: &CrossShardKeys, now_ms: u64) {
        let mut found = self.found.lock();
        self.end_in_time(&mut found, now_ms);
        if let Some(found) = found.as_mut().filter(|_| self.is_active()) {
            found.crossings.add(keys, 1, found.options.count * COUNTED_PER_SHOWN);
        }
    }

    fn end_in_time(&self, found: &mut Option<HotKeysReport>, now_ms: u64) {
        let Some(found) = found.as_mut().filter(|found| found.ended_ms.is_none()) else { return };
        let end_ms = found.options.duration_ms.map(|duration_ms| found.since_ms + duration_ms);
        if let Some(end_ms) = end_ms.filter(|end_ms| *end_ms <= now_ms) {
            found.ended_ms = Some(end_ms);
            self.is_active.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_keys_are_found_among_many_light_ones() {
        let mut counts = Counts::default();
        for number in 0..100_000_u64 {
            counts.add(number.to_string().as_bytes(), 1, 64);
            if number % 10 == 0 {
                counts.add(&b"heavy"[..], 5, 64);
            }
            if number % 20 == 0 {
                counts.add(&b"heavier"[..], 20, 64);
            }
        }
        let found = counts.heaviest(2);
        assert_eq!([&found[0].0[..], &found[1].0], [b"heavier", &b"heavy"[..]]);
        assert!(found[0].1 >= 100_000 && counts.by_key.len() <= 64, "{found:?}");
    }
}
