//! A table of subscriber counts, and the updates that keep a copy of it on another node.
//!
//! ```text
//! update   u8 flags | u64 base | u64 version | record ...                    (integers big-endian)
//! flags    1 the records are all counts, and `base` means nothing; 2 the table lacks names
//! record   u8 kind | u32 count | u32 length, name                            a count of 0 removes the name
//! ```
//! An update has the current count of each name that has changed since the version `base`. So it applies to a copy of
//! any version from `base` on, and applying it twice does no harm.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use commands::Subscribed;
use keyspace::matches_glob;

use super::Name;

/// A table takes no new names once its records have this size.
const BYTES_MAX: usize = 32 << 20;
/// The history may grow to this size, or to the size of the table if that is larger.
const HISTORY_BYTES_MIN: usize = 16 << 10;

const KINDS: [Subscribed; 3] = [Subscribed::Channel, Subscribed::Pattern, Subscribed::ShardedChannel];

const ALL: u8 = 1;
const INCOMPLETE: u8 = 2;

/// The number of subscribers of each channel, pattern and sharded channel that has any.
#[derive(Debug, Default)]
pub(crate) struct CountTable {
    /// One map for each kind, indexed by [`Subscribed`].
    counts: [BTreeMap<Name, u32>; 3],
    bytes: usize,
    /// The table, or the table that it copies, has refused a name since it was last empty.
    is_incomplete: bool,
    /// The number of changes. A copy has the version of its last update.
    version: u64,
    /// The names that have changed most recently, the newest at the back. A copy has no history.
    history: VecDeque<(Subscribed, Name)>,
    history_bytes: usize,
}

impl CountTable {
    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// The size of an update with all counts.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) const fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// How many subscribers a channel or a pattern has.
    pub(crate) fn count(&self, of: Subscribed, name: &[u8]) -> u32 {
        self.counts[of as usize].get(name).copied().unwrap_or(0)
    }

    /// How many subscribers receive a message on this channel.
    pub(crate) fn receivers(&self, channel: &[u8], is_sharded: bool) -> usize {
        if is_sharded {
            return self.count(Subscribed::ShardedChannel, channel) as usize;
        }
        let patterns = self.counts[Subscribed::Pattern as usize].iter();
        let matching = patterns.filter(|(pattern, _)| matches_glob(pattern, channel, false));
        self.count(Subscribed::Channel, channel) as usize + matching.map(|(_, count)| *count as usize).sum::<usize>()
    }

    /// How many patterns have subscribers.
    pub(crate) fn pattern_count(&self) -> usize {
        self.counts[Subscribed::Pattern as usize].len()
    }

    /// The names that have subscribers, or only those that match a pattern.
    pub(crate) fn names(&self, of: Subscribed, pattern: Option<&[u8]>) -> Vec<Name> {
        let is_selected = |name: &&Name| pattern.is_none_or(|pattern| matches_glob(pattern, name, false));
        self.counts[of as usize].keys().filter(is_selected).cloned().collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Subscribed, &Name, u32)> {
        KINDS
            .into_iter()
            .flat_map(|kind| self.counts[kind as usize].iter().map(move |(name, count)| (kind, name, *count)))
    }

    /// Changes a count, and records the change in the history.
    pub(super) fn add(&mut self, kind: Subscribed, name: &Name, by: i64) {
        let count = (i64::from(self.count(kind, name)) + by).clamp(0, u32::MAX.into());
        self.set(kind, name, u32::try_from(count).expect("it was clamped"));
        self.version += 1;
        self.history.push_back((kind, Arc::clone(name)));
        self.history_bytes += record_bytes(name);
        while self.history_bytes > self.bytes.max(HISTORY_BYTES_MIN)
            && let Some((_, oldest)) = self.history.pop_front()
        {
            self.history_bytes -= record_bytes(&oldest);
        }
    }

    /// Sets a count, unless the table is full. Returns by how much the count has changed.
    fn set(&mut self, kind: Subscribed, name: &Name, count: u32) -> i64 {
        let (before, bytes) = (self.count(kind, name), record_bytes(name));
        if before == 0 && count > 0 && self.bytes + bytes > BYTES_MAX {
            if !std::mem::replace(&mut self.is_incomplete, true) {
                tracing::warn!("there are too many subscriptions: the counts on proxy ports may be too low");
            }
            return 0;
        }
        match count {
            0 => self.counts[kind as usize].remove(name),
            _ => self.counts[kind as usize].insert(Arc::clone(name), count),
        };
        self.bytes = self.bytes + bytes * usize::from(count > 0) - bytes * usize::from(before > 0);
        self.is_incomplete &= !self.is_empty();
        i64::from(count) - i64::from(before)
    }

    /// Appends the update for a copy that has the version `base`; `None` if its content is unknown.
    pub(crate) fn encode_update(&self, base: Option<u64>, out: &mut Vec<u8>) {
        let missed = base.and_then(|base| usize::try_from(self.version.checked_sub(base)?).ok());
        let first = missed.and_then(|missed| self.history.len().checked_sub(missed));
        out.put_u8((ALL * u8::from(first.is_none())) | (INCOMPLETE * u8::from(self.is_incomplete)));
        out.put_u64(base.unwrap_or(0));
        out.put_u64(self.version);
        let mut put = |kind: Subscribed, name: &[u8], count: u32| {
            out.put_u8(kind as u8);
            out.put_u32(count);
            out.put_u32(u32::try_from(name.len()).expect("an argument is below 4 GiB"));
            out.put_slice(name);
        };
        match first {
            Some(first) => {
                self.history.range(first..).for_each(|(kind, name)| put(*kind, name, self.count(*kind, name)))
            }
            None => self.iter().for_each(|(kind, name, count)| put(kind, name, count)),
        }
    }

    /// Applies an update to this copy, and calls `changed` with the difference of each count that changes. Returns
    /// `None`, and changes nothing, if the update is malformed or does not fit the copy's version.
    pub(crate) fn apply(&mut self, mut update: &[u8], mut changed: impl FnMut(Subscribed, &Name, i64)) -> Option<()> {
        let (flags, base, version) =
            (update.try_get_u8().ok()?, update.try_get_u64().ok()?, update.try_get_u64().ok()?);
        let mut records = BTreeMap::new();
        if flags & ALL != 0 {
            records.extend(self.iter().map(|(kind, name, _)| ((kind, Arc::clone(name)), 0)));
        } else if !(base..=version).contains(&self.version) {
            return None;
        }
        while !update.is_empty() {
            let (kind, count) = (*KINDS.get(usize::from(update.try_get_u8().ok()?))?, update.try_get_u32().ok()?);
            let length = usize::try_from(update.try_get_u32().ok()?).ok()?;
            records.insert((kind, Name::from(update.split_off(..length)?)), count);
        }
        // Remove names BEFORE others are added, so that the copy is never fuller than its original.
        let (removed, kept): (Vec<_>, Vec<_>) = records.into_iter().partition(|(_, count)| *count == 0);
        for ((kind, name), count) in removed.into_iter().chain(kept) {
            match self.set(kind, &name, count) {
                0 => (),
                by => changed(kind, &name, by),
            }
        }
        (self.version, self.is_incomplete) = (version, flags & INCOMPLETE != 0);
        Some(())
    }
}

const fn record_bytes(name: &[u8]) -> usize {
    9 + name.len()
}

#[cfg(test)]
mod tests {
    use keyspace::Random;

    use super::*;

    fn update(table: &CountTable, base: Option<u64>) -> Vec<u8> {
        let mut update = Vec::new();
        table.encode_update(base, &mut update);
        update
    }

    #[test]
    fn updates_keep_a_copy_and_a_sum_equal_however_rare_they_are() {
        let [mut table, mut copy, mut sum] = std::array::from_fn(|_| CountTable::default());
        let (mut random, mut base, mut kinds_sent) = (Random::new(7), None, [0; 2]);
        for _ in 0..40 {
            for _ in 0..[0, 3, 3000][(random.bits() % 3) as usize] {
                let name = Name::from((random.bits() % 50).to_string().as_bytes());
                table.add(KINDS[(random.bits() % 3) as usize], &name, [1, -1, -1][(random.bits() % 3) as usize]);
            }
            let update = update(&table, base.replace(table.version()));
            kinds_sent[usize::from(update[0])] += 1;
            for _ in 0..2 {
                copy.apply(&update, |kind, name, by| sum.add(kind, name, by)).unwrap();
                assert_eq!([&copy.counts, &sum.counts], [&table.counts; 2]);
            }
        }
        assert!(kinds_sent.iter().all(|count| *count > 5), "{kinds_sent:?}");
    }

    #[test]
    fn a_copy_refuses_a_gap_and_a_truncated_update() {
        let (mut table, mut copy) = (CountTable::default(), CountTable::default());
        [b"a", b"b"].into_iter().for_each(|name| table.add(Subscribed::Channel, &name[..].into(), 1));
        assert_eq!(copy.apply(&update(&table, Some(1)), |_, _, _| ()), None);
        assert_eq!(copy.apply(update(&table, None).split_last().unwrap().1, |_, _, _| ()), None);
        assert!(copy.is_empty());
    }

    #[test]
    fn a_full_table_says_that_it_lacks_names() {
        let (mut table, mut copy) = (CountTable::default(), CountTable::default());
        table.add(Subscribed::Channel, &b"a"[..].into(), 1);
        table.add(Subscribed::Channel, &vec![0; BYTES_MAX].into(), 1);
        copy.apply(&update(&table, Some(0)), |_, _, _| ()).unwrap();
        assert_eq!((copy.iter().count(), copy.is_incomplete()), (1, true));
    }
}
