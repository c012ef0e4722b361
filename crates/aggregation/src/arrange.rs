//! Sorts rows and keeps the first of them: SORTBY and LIMIT.

use std::cmp::Ordering;

use module_api::{Budget, Outcome};

use crate::Value;
use crate::limits::{Memory, spend_bytes};
use crate::record::Record;

/// How many rows beyond the wanted ones are collected at least before they are dropped together.
const SURPLUS_ROWS_MIN: usize = 32;

/// The order of rows, and the range of positions to keep.
pub(crate) struct Order {
    /// Slots, each with whether it descends.
    pub(crate) keys: Vec<(usize, bool)>,
    pub(crate) offset: usize,
    pub(crate) end: usize,
}

impl Order {
    /// Rows that lack a key come last in both directions. Ties follow the rank, in the direction of the last key.
    fn compare(&self, a: &Record, b: &Record) -> Ordering {
        let mut orders =
            self.keys.iter().map(|(slot, descends)| compare_keys(a.value(*slot), b.value(*slot), *descends));
        orders.find(|order| order.is_ne()).unwrap_or_else(|| match self.keys.last() {
            Some((_, true)) => b.rank.cmp(&a.rank),
            _ => a.rank.cmp(&b.rank),
        })
    }
}

/// Compares the values of one sort key. A missing value comes last in both directions.
pub(crate) fn compare_keys(a: Option<&Value>, b: Option<&Value>, is_descending: bool) -> Ordering {
    match (a, b) {
        (Some(a), Some(b)) if is_descending => b.compare(a),
        (Some(a), Some(b)) => a.compare(b),
        _ => a.is_none().cmp(&b.is_none()),
    }
}

/// Collects the rows up to the end of an [`Order`]. It holds at most about twice as many.
pub(crate) struct TopRows<'a> {
    order: &'a Order,
    records: Vec<Record>,
    /// Whether rows were dropped. Then the last wanted position holds a row that any new row must precede.
    has_threshold: bool,
    memory: Memory,
}

impl<'a> TopRows<'a> {
    pub(crate) fn new(order: &'a Order) -> Self {
        Self { order, records: Vec::new(), has_threshold: false, memory: Memory::for_step() }
    }

    pub(crate) fn add(&mut self, record: Record, budget: &Budget<'_>) -> Outcome {
        let (end, bytes) = (self.order.end, record.size_bytes());
        spend_bytes(budget, bytes)?;
        if end == 0 || (self.has_threshold && self.order.compare(&record, &self.records[end - 1]).is_ge()) {
            return Ok(());
        }
        self.memory.add(bytes)?;
        self.memory.check_node(budget)?;
        self.records.push(record);
        if self.records.len() >= end.saturating_add(end.max(SURPLUS_ROWS_MIN)) {
            budget.spend(4 * self.records.len())?;
            self.records.select_nth_unstable_by(end - 1, |a, b| self.order.compare(a, b));
            self.memory.release(self.records.drain(end..).map(|record| record.size_bytes()).sum());
            self.has_threshold = true;
        }
        Ok(())
    }

    /// The rows in their order, including those before the offset.
    pub(crate) fn finish(mut self, budget: &Budget<'_>) -> Outcome<Vec<Record>> {
        budget.spend(self.records.len() * self.records.len().max(1).ilog2() as usize)?;
        // The stable sort merges runs that are already sorted, such as those of the parts.
        self.records.sort_by(|a, b| self.order.compare(a, b));
        self.records.truncate(self.order.end);
        Ok(self.records)
    }
}
