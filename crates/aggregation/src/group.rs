//! Collects rows into groups: GROUPBY.
//!
//! A missing key is null. A list puts the row into one group for each of its elements. The groups are ordered by their
//! keys, where Redis promises no order.
//!
//! ```text
//! count, then for each group: the value of each key | the state of each reduction
//! ```

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use module_api::{Budget, Error, Outcome};

use crate::Value;
use crate::limits::{GROUPS_MAX, Memory, check_part, spend_bytes};
use crate::record::Record;
use crate::reducer::Function;
use crate::reduction::Reduction;
use crate::value::Key;
use crate::wire::{intact, put_count, take_count};

/// The steps of a [`Budget`] that finding a group takes.
const LOOKUP_STEPS: usize = 8;

/// The slots that a GROUPBY reads.
pub(crate) struct Grouping {
    pub(crate) keys: Vec<usize>,
    /// Each with the slots of its inputs.
    pub(crate) reducers: Vec<(Function, Vec<usize>)>,
}

impl Grouping {
    /// Whether a reducer reads [`Record::rank`].
    pub(crate) fn needs_rank(&self) -> bool {
        self.reducers.iter().any(|(it, _)| matches!(it, Function::FirstValue { .. } | Function::RandomSample(_)))
    }
}

/// The groups so far.
pub(crate) struct Groups<'a> {
    grouping: &'a Grouping,
    groups: BTreeMap<Vec<Key>, Vec<Reduction>>,
    memory: Memory,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(grouping: &'a Grouping) -> Self {
        Self { grouping, groups: BTreeMap::new(), memory: Memory::for_step() }
    }

    pub(crate) fn add(&mut self, record: &Record, budget: &Budget<'_>) -> Outcome {
        let grouping = self.grouping;
        let choices = |slot: &usize| {
            record.value(*slot).map(Value::elements).filter(|items| !items.is_empty()).unwrap_or(&[Value::Null])
        };
        let combinations = grouping.keys.iter().fold(1, |count: usize, slot| count.saturating_mul(choices(slot).len()));
        check_groups(combinations)?;
        for mut combination in 0..combinations {
            let key = grouping.keys.iter().map(choices).map(|items| {
                let item = &items[combination % items.len()];
                combination /= items.len();
                Key(item.clone())
            });
            let (reductions, memory) = self.find(key.collect(), budget)?;
            for (reduction, (_, inputs)) in reductions.iter_mut().zip(&grouping.reducers) {
                let input = |at: usize| record.value(*inputs.get(at)?);
                spend_bytes(budget, [input(0), input(1)].into_iter().flatten().map(Value::size_bytes).sum())?;
                reduction.add(input(0), input(1), &record.rank, memory)?;
            }
            memory.check_node(budget)?;
        }
        Ok(())
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>, budget: &Budget<'_>) -> Outcome {
        put_count(out, self.groups.len());
        for (key, reductions) in &self.groups {
            let start = out.len();
            key.iter().for_each(|key| key.0.encode(out));
            reductions.iter().for_each(|reduction| reduction.encode(out));
            spend_bytes(budget, out.len() - start)?;
            check_part(out, budget)?;
        }
        Ok(())
    }

    /// Adds the groups that a shard has encoded.
    pub(crate) fn merge(&mut self, input: &mut &[u8], budget: &Budget<'_>) -> Outcome {
        let count = intact(take_count(input))?;
        check_groups(count)?;
        for _ in 0..count {
            let key = intact(self.grouping.keys.iter().map(|_| Value::decode(input).map(Key)).collect())?;
            let (reductions, memory) = self.find(key, budget)?;
            reductions.iter_mut().try_for_each(|reduction| reduction.merge(input, memory, budget))?;
            memory.check_node(budget)?;
        }
        Ok(())
    }

    /// One record for each group, with the keys and then the results of the reducers.
    pub(crate) fn finish(self, budget: &Budget<'_>) -> Outcome<Vec<Record>> {
        let record = |(key, reductions): (Vec<Key>, Vec<Reduction>)| {
            let values = key.into_iter().map(|key| key.0).chain(reductions.into_iter().map(Reduction::finish));
            let record = Record { slots: values.map(Some).collect(), ..Record::default() };
            spend_bytes(budget, record.size_bytes()).map(|()| record)
        };
        self.groups.into_iter().map(record).collect()
    }

    /// Finds or creates a group.
    fn find(&mut self, key: Vec<Key>, budget: &Budget<'_>) -> Outcome<(&mut [Reduction], &mut Memory)> {
        let (count, key_bytes) = (self.groups.len(), key.iter().map(|key| key.0.size_bytes()).sum());
        budget.spend(LOOKUP_STEPS)?;
        spend_bytes(budget, key_bytes)?;
        let reductions = match self.groups.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                check_groups(count + 1)?;
                let reducers = &self.grouping.reducers;
                self.memory.add(size_of::<Record>() + key_bytes + reducers.len() * size_of::<Reduction>())?;
                entry.insert(reducers.iter().map(|(function, _)| Reduction::new(*function)).collect())
            }
        };
        Ok((reductions, &mut self.memory))
    }
}

fn check_groups(count: usize) -> Outcome {
    match count <= GROUPS_MAX {
        true => Ok(()),
        false => {
            Err(Error::new(format!("Aggregate GROUPBY exceeded MAX_AGGREGATE_GROUPS limit of {GROUPS_MAX} groups")))
        }
    }
}
