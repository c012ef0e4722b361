//! The state of one reducer for one group. The states of several shards merge into the state that one shard with all
//! the rows would have.

use std::cmp::Ordering;
use std::collections::{BTreeSet, BinaryHeap};

use keyspace::{murmur64, parse_double};
use module_api::{Budget, Outcome};

use crate::Value;
use crate::arrange::compare_keys;
use crate::limits::{Memory, spend_bytes};
use crate::reducer::Function;
use crate::value::{Key, put_optional, take_optional};
use crate::wire::{intact, put_bytes, put_count, put_double, take_bytes, take_count, take_double};

const ARRAY_OF_NUMBERS: &str = "SEARCH_VALUE_BAD A reducer cannot compute with a JSON array: LOAD one element by its path, \
    or make the field SORTABLE to use the first";

pub(crate) enum Reduction {
    Count(usize),
    /// SUM, AVG and STDDEV.
    Statistic(Function, Summary),
    /// MIN and MAX.
    Extreme(Extreme),
    /// COUNT_DISTINCT, or TOLIST if `is_listed`.
    Distinct {
        is_listed: bool,
        values: BTreeSet<Key>,
    },
    Quantile {
        quantile: f64,
        numbers: Vec<f64>,
    },
    First {
        is_descending: bool,
        best: Option<Box<Candidate>>,
    },
    /// The values of the rows whose ranks have the lowest hashes. So the same rows always give the same sample.
    Sample {
        size: usize,
        values: BinaryHeap<(u64, Key)>,
    },
}

/// A row that FIRST_VALUE may choose.
pub(crate) struct Candidate {
    value: Option<Value>,
    by: Option<Value>,
    rank: Vec<u8>,
}

/// What the statistics need to know about a set of numbers.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    count: f64,
    sum: f64,
    min: f64,
    max: f64,
    mean: f64,
    /// The sum of the squared differences from the mean.
    squares: f64,
}

/// The least or the greatest number, with all digits of an integer.
pub(crate) struct Extreme {
    is_max: bool,
    best: Value,
}

impl Extreme {
    fn add(&mut self, value: &Value) {
        let exact = match value {
            Value::Text(text) => Value::parse_number(text),
            Value::BigInteger(_) => Some(value.clone()),
            _ => None,
        };
        let Some(rounded) = value.to_number().filter(|number| !number.is_nan()) else { return };
        let number = exact.unwrap_or(Value::Number(rounded));
        if number.compare(&self.best) == if self.is_max { Ordering::Greater } else { Ordering::Less } {
            self.best = number;
        }
    }

    /// A shard sends summaries, as version 0.3.0 expects. The sum of a second one, of no numbers, is what the first has
    /// lost by rounding.
    fn summaries(&self) -> Vec<Summary> {
        let rounded = self.best.to_number().expect("it is a number");
        let lost =
            if let Value::BigInteger(exact) = &self.best { Some((**exact - rounded as i128) as f64) } else { None };
        [Summary::of(rounded)].into_iter().chain(lost.map(|sum| Summary { sum, ..Summary::EMPTY })).collect()
    }

    fn merge(&mut self, first: Summary, second: Option<Summary>) {
        let rounded = if self.is_max { first.max } else { first.min };
        let exact = second.map(|lost| Value::integer((rounded as i128).saturating_add(lost.sum as i128)));
        self.add(&exact.unwrap_or(Value::Number(rounded)));
    }
}

impl Summary {
    const EMPTY: Self =
        Self { count: 0.0, sum: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY, mean: 0.0, squares: 0.0 };

    fn of(number: f64) -> Self {
        Self { count: 1.0, sum: number, min: number, max: number, mean: number, squares: 0.0 }
    }

    /// Updates the mean and the squares with the formula of Chan, Golub and LeVeque.
    fn merge(&mut self, other: Self) {
        let count = self.count + other.count;
        if self.count == 0.0 {
            (self.mean, self.squares) = (other.mean, other.squares);
        } else if other.count > 0.0 {
            let difference = other.mean - self.mean;
            self.mean += difference * other.count / count;
            self.squares += other.squares + difference * difference * self.count * other.count / count;
        }
        (self.count, self.sum) = (count, self.sum + other.sum);
        (self.min, self.max) = (self.min.min(other.min), self.max.max(other.max));
    }

    fn result(self, function: Function) -> f64 {
        match function {
            Function::Average => self.sum / self.count,
            Function::Deviation if self.count < 2.0 => 0.0,
            Function::Deviation if !self.mean.is_finite() => f64::NAN,
            Function::Deviation => (self.squares / (self.count - 1.0)).sqrt(),
            _ if self.count == 0.0 => f64::NAN,
            _ => self.sum,
        }
    }

    fn encode(self, out: &mut Vec<u8>) {
        [self.count, self.sum, self.min, self.max, self.mean, self.squares].iter().for_each(|it| put_double(out, *it));
    }

    fn decode(input: &mut &[u8]) -> Option<Self> {
        let mut next = || take_double(input);
        Some(Self { count: next()?, sum: next()?, min: next()?, max: next()?, mean: next()?, squares: next()? })
    }
}

impl Reduction {
    pub(crate) fn new(function: Function) -> Self {
        match function {
            Function::Count => Self::Count(0),
            Function::Sum | Function::Average | Function::Deviation => Self::Statistic(function, Summary::EMPTY),
            Function::Min => Self::Extreme(Extreme { is_max: false, best: Value::Number(f64::INFINITY) }),
            Function::Max => Self::Extreme(Extreme { is_max: true, best: Value::Number(f64::NEG_INFINITY) }),
            Function::CountDistinct => Self::Distinct { is_listed: false, values: BTreeSet::new() },
            Function::ToList => Self::Distinct { is_listed: true, values: BTreeSet::new() },
            Function::Quantile(quantile) => Self::Quantile { quantile, numbers: Vec::new() },
            Function::FirstValue { is_descending } => Self::First { is_descending, best: None },
            Function::RandomSample(size) => Self::Sample { size, values: BinaryHeap::new() },
        }
    }

    /// Adds a row. `by` is the property after FIRST_VALUE's BY. Only STDDEV, QUANTILE and TOLIST look into lists.
    pub(crate) fn add(
        &mut self,
        value: Option<&Value>,
        by: Option<&Value>,
        rank: &[u8],
        memory: &mut Memory,
    ) -> Outcome {
        let elements = value.map(Value::elements).unwrap_or_default();
        let computes = matches!(self, Self::Statistic(..) | Self::Extreme(_) | Self::Quantile { .. });
        if computes && elements.iter().any(is_array_of_numbers) {
            return Err(ARRAY_OF_NUMBERS.into());
        }
        let numbers_of_elements = elements.iter().filter_map(Value::to_number);
        match self {
            Self::Count(count) => *count += 1,
            Self::Statistic(Function::Deviation, summary) => {
                numbers_of_elements.for_each(|number| summary.merge(Summary::of(number)));
            }
            Self::Statistic(_, summary) => {
                summary.merge(value.and_then(Value::to_number).map_or(Summary::EMPTY, Summary::of));
            }
            Self::Extreme(extreme) => value.into_iter().for_each(|value| extreme.add(value)),
            Self::Distinct { is_listed: true, values } => {
                elements.iter().try_for_each(|element| add_distinct(values, element.clone(), memory))?;
            }
            Self::Distinct { is_listed: false, values } => {
                if let Some(value) = value.filter(|value| **value != Value::Null) {
                    add_distinct(values, value.clone(), memory)?;
                }
            }
            Self::Quantile { numbers, .. } => {
                memory.add(elements.len() * size_of::<f64>())?;
                numbers.extend(numbers_of_elements);
            }
            Self::First { is_descending, best } => {
                let by = by.filter(|by| **by != Value::Null);
                add_candidate(best, *is_descending, (value, by, rank), memory)?;
            }
            Self::Sample { size, values } => {
                if let Some(value) = value {
                    add_sample(values, *size, (murmur64(rank, 0), Key(value.clone())), memory)?;
                }
            }
        }
        Ok(())
    }

    /// Writes a count and that many items. The items of COUNT are empty.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Count(count) => put_count(out, *count),
            Self::Statistic(_, summary) => put_items(out, [*summary], Summary::encode),
            Self::Extreme(extreme) => put_items(out, extreme.summaries(), Summary::encode),
            Self::Distinct { values, .. } => put_items(out, values, |key, out| key.0.encode(out)),
            Self::Quantile { numbers, .. } => put_items(out, numbers, |number, out| put_double(out, *number)),
            Self::First { best, .. } => put_items(out, best, |candidate, out| {
                put_optional(out, candidate.value.as_ref());
                put_optional(out, candidate.by.as_ref());
                put_bytes(out, &candidate.rank);
            }),
            Self::Sample { values, .. } => put_items(out, values, |(hash, key), out| {
                put_bytes(out, &hash.to_le_bytes());
                key.0.encode(out);
            }),
        }
    }

    /// Adds a state that a shard has encoded.
    pub(crate) fn merge(&mut self, input: &mut &[u8], memory: &mut Memory, budget: &Budget<'_>) -> Outcome {
        let items = intact(take_count(input))?;
        if let Self::Count(count) = self {
            *count = count.saturating_add(items);
            return budget.spend(1);
        }
        if let Self::Extreme(extreme) = self {
            let first = intact(Summary::decode(input).filter(|_| (1..=2).contains(&items)))?;
            extreme.merge(first, (items == 2).then(|| intact(Summary::decode(input))).transpose()?);
            return budget.spend(4);
        }
        for _ in 0..items {
            let before = input.len();
            self.merge_item(input, memory)?;
            budget.spend(4)?;
            spend_bytes(budget, before - input.len())?;
        }
        Ok(())
    }

    fn merge_item(&mut self, input: &mut &[u8], memory: &mut Memory) -> Outcome {
        match self {
            Self::Count(_) | Self::Extreme(_) => {}
            Self::Statistic(_, summary) => summary.merge(intact(Summary::decode(input))?),
            Self::Distinct { values, .. } => add_distinct(values, intact(Value::decode(input))?, memory)?,
            Self::Quantile { numbers, .. } => {
                memory.add(size_of::<f64>())?;
                numbers.push(intact(take_double(input))?);
            }
            Self::First { is_descending, best } => {
                let (value, by) = (intact(take_optional(input))?, intact(take_optional(input))?);
                add_candidate(best, *is_descending, (value.as_ref(), by.as_ref(), intact(take_bytes(input))?), memory)?;
            }
            Self::Sample { size, values } => {
                let hash = u64::from_le_bytes(intact(take_bytes(input).and_then(|bytes| bytes.try_into().ok()))?);
                add_sample(values, *size, (hash, Key(intact(Value::decode(input))?)), memory)?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Value {
        match self {
            Self::Count(count) => Value::Number(count as f64),
            Self::Statistic(function, summary) => Value::Number(summary.result(function)),
            Self::Extreme(extreme) => extreme.best,
            Self::Distinct { is_listed: false, values } => Value::Number(values.len() as f64),
            Self::Distinct { is_listed: true, values } => Value::List(values.into_iter().map(|key| key.0).collect()),
            Self::Quantile { numbers, .. } if numbers.is_empty() => Value::Number(f64::NAN),
            Self::Quantile { quantile, mut numbers } => {
                let at = ((quantile * numbers.len() as f64).ceil() as usize).clamp(1, numbers.len()) - 1;
                let (_, number, _) =
                    numbers.select_nth_unstable_by(at, |a, b| Value::Number(*a).compare(&Value::Number(*b)));
                Value::Number(*number)
            }
            Self::First { best, .. } => best.and_then(|candidate| candidate.value).unwrap_or(Value::Null),
            Self::Sample { values, .. } => {
                Value::List(values.into_sorted_vec().into_iter().map(|(_, key)| key.0).collect())
            }
        }
    }
}

/// Whether a value is the text of a JSON array with numbers, which a sum would leave out in silence.
fn is_array_of_numbers(value: &Value) -> bool {
    let Value::Text(text) = value else { return false };
    let [b'[', elements @ .., b']'] = &text[..] else { return false };
    elements.split(|byte| *byte == b',').any(|element| parse_double(element).is_some())
}

fn put_items<I: IntoIterator<IntoIter: ExactSizeIterator>>(
    out: &mut Vec<u8>,
    items: I,
    put: fn(I::Item, &mut Vec<u8>),
) {
    let items = items.into_iter();
    put_count(out, items.len());
    items.for_each(|item| put(item, out));
}

fn add_distinct(values: &mut BTreeSet<Key>, value: Value, memory: &mut Memory) -> Outcome {
    let bytes = value.size_bytes();
    if values.insert(Key(value)) { memory.add(bytes) } else { Ok(()) }
}

/// Keeps the row that comes first by its BY value, and then by its rank.
fn add_candidate(
    best: &mut Option<Box<Candidate>>,
    is_descending: bool,
    (value, by, rank): (Option<&Value>, Option<&Value>, &[u8]),
    memory: &mut Memory,
) -> Outcome {
    let order = |best: &Candidate| compare_keys(by, best.by.as_ref(), is_descending).then_with(|| rank.cmp(&best.rank));
    if best.as_deref().is_some_and(|best| order(best).is_ge()) {
        return Ok(());
    }
    let size_bytes =
        |it: &Candidate| it.rank.len() + it.value.iter().chain(&it.by).map(Value::size_bytes).sum::<usize>();
    let candidate = Candidate { value: value.cloned(), by: by.cloned(), rank: rank.to_vec() };
    memory.release(best.as_deref().map_or(0, size_bytes));
    memory.add(size_bytes(best.insert(Box::new(candidate))))
}

fn add_sample(values: &mut BinaryHeap<(u64, Key)>, size: usize, item: (u64, Key), memory: &mut Memory) -> Outcome {
    memory.add(item.1.0.size_bytes())?;
    values.push(item);
    if values.len() > size {
        memory.release(values.pop().map_or(0, |(_, key)| key.0.size_bytes()));
    }
    Ok(())
}
