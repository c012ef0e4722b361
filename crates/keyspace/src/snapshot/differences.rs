//! The differences between two frozen states, for some slots.
//!
//! A write copies the keyspace partition that it changes if a frozen state shares that partition. So partitions that
//! both states share are equal, and only the others are compared. The time depends on the amount of change, not on the
//! size of the data.

use slot::{Slot, SlotSet};

use crate::layout::part::hash_of;
use crate::layout::span::{SlotSpan, position, slots_of};
use crate::snapshot::frozen::{Frozen, FrozenKey};

impl Frozen {
    /// Returns the indexes of the slot spans that contain any of these slots, for [`Self::changed_of_part`] and
    /// [`Self::gone_of_part`].
    pub fn spans_with(&self, slots: &SlotSet) -> Vec<usize> {
        let has_any = |index: &usize| slots_of(self.spans[*index].number).any(|slot| slots.contains(slot));
        (0..self.span_count()).filter(has_any).collect()
    }

    /// Lists the keys of `slots` in one keyspace partition that are new or have changed since `earlier`. Without an
    /// earlier state, lists all of them.
    pub fn changed_of_part<'a>(
        &'a self,
        (index, part): (usize, usize),
        earlier: Option<&Self>,
        slots: &'a SlotSet,
    ) -> impl Iterator<Item = FrozenKey<'a>> + use<'a> {
        // SWAPDB puts keys into another database and leaves their revisions, so any key may be new after it.
        let since = earlier.filter(|earlier| earlier.swap_count == self.swap_count).map(|earlier| earlier.revision);
        let is_same = earlier.is_some_and(|earlier| self.shares_part((index, part), earlier));
        let keys = (!is_same).then(|| self.keys_of_part(index, part));
        let is_new = move |key: &FrozenKey<'_>| since.is_none_or(|since| key.revision > since);
        keys.into_iter().flatten().filter(move |key| is_new(key) && slots.contains(Slot::of_key(key.key)))
    }

    /// Lists the keys of `slots` in one keyspace partition that `later` no longer has, as (database, name).
    pub fn gone_of_part<'a>(
        &'a self,
        (index, part): (usize, usize),
        later: &Self,
        slots: &SlotSet,
    ) -> Vec<(usize, &'a [u8])> {
        if self.shares_part((index, part), later) {
            return Vec::new();
        }
        let held = &self.spans[index];
        let there = later.span(held.database, held.number);
        let is_gone = |key: &[u8]| {
            let (slot, hash) = (Slot::of_key(key), hash_of(self.settings.hash_key, key));
            slots.contains(slot) && there.is_none_or(|span| span.part(position(slot, hash)).find(hash, key).is_none())
        };
        let part = held.span.part_at(part);
        let keys = (0..part.len()).map(|index| part.record(index).key);
        keys.filter(|key| is_gone(key)).map(|key| (held.database, key)).collect()
    }

    /// Whether `other` shares this keyspace partition (the same allocation), so that its keys are unchanged.
    fn shares_part(&self, (index, part): (usize, usize), other: &Self) -> bool {
        let held = &self.spans[index];
        let there = other.span(held.database, held.number);
        there.is_some_and(|span| std::ptr::eq(span.part(held.span.start_of(part)), held.span.part_at(part)))
    }

    fn span(&self, database: usize, number: usize) -> Option<&SlotSpan> {
        let place = self.spans.binary_search_by_key(&(database, number), |held| (held.database, held.number)).ok()?;
        Some(&self.spans[place].span)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::{Context, ExpiryChange, Keyspace, Random, Settings};

    /// Applying the differences to the earlier state gives the later state.
    #[test]
    fn differences_lead_from_one_state_to_the_next() {
        let (mut random, mut keyspace) = (Random::new(3), Keyspace::new(Settings::new([1, 2])));
        let slots: SlotSet = "0-2000 9000-12000".parse().unwrap();
        let (mut copy, mut earlier) = (BTreeMap::new(), None::<Frozen>);
        for round in 0..40 {
            for _ in 0..[3000, 1, 0, 400][round % 4] {
                keyspace.begin_command();
                let context = Context::of_entry(random.below(2), 1, 0);
                let key = random.below(6000).to_string();
                match random.below(3) {
                    0 => drop(keyspace.remove(&context, key.as_bytes())),
                    _ => {
                        let value = random.bits().to_string();
                        keyspace.set_string(&context, key.as_bytes(), value.as_bytes(), ExpiryChange::Clear);
                    }
                }
            }
            let swaps = round % 5 == 4;
            if swaps {
                keyspace.begin_command();
                keyspace.swap(0, 1);
            }
            keyspace.take_effects();
            let frozen = keyspace.freeze();
            let parts = |of: &Frozen| -> Vec<(usize, usize)> {
                let spans = of.spans_with(&slots).into_iter();
                spans.flat_map(|index| (0..of.part_count(index)).map(move |part| (index, part))).collect()
            };
            let mut changes = 0;
            if let Some(earlier) = &earlier {
                for place in parts(earlier) {
                    for (database, key) in earlier.gone_of_part(place, &frozen, &slots) {
                        assert!(copy.remove(&(database, key.to_vec())).is_some());
                        changes += 1;
                    }
                }
            }
            for place in parts(&frozen) {
                for key in frozen.changed_of_part(place, earlier.as_ref(), &slots) {
                    copy.insert((key.database, key.key.to_vec()), key.revision);
                    changes += 1;
                }
            }
            let there: BTreeSet<_> = frozen
                .keys()
                .filter(|key| slots.contains(Slot::of_key(key.key)))
                .map(|key| ((key.database, key.key.to_vec()), key.revision))
                .collect();
            assert_eq!(copy.clone().into_iter().collect::<BTreeSet<_>>(), there, "round {round}");
            assert!(round == 0 || swaps || changes <= [3000, 1, 0, 400][round % 4], "only what has changed is named");
            earlier = Some(frozen);
        }
    }
}
