//! A row on its way through the pipeline, and the operations on one row.
//!
//! ```text
//! rank as bytes | count, then each slot's optional value | count, then each field's name as bytes and its value
//! ```

use module_api::{Budget, Outcome};

use crate::limits::{Memory, spend_bytes};
use crate::value::{put_optional, take_optional};
use crate::wire::{put_bytes, put_count, take_bytes, take_list};
use crate::{Column, Documents, Expression, Row, Value};

#[derive(Default)]
pub(crate) struct Record {
    /// On a shard, the document's row.
    pub(crate) row: usize,
    /// Decides the default order and ties. Empty until an operation needs it.
    pub(crate) rank: Vec<u8>,
    /// The values by slot. Slots beyond the end are missing.
    pub(crate) slots: Vec<Option<Value>>,
    /// The fields of `LOAD *`.
    pub(crate) fields: Row,
}

/// Reads a property of the document into a slot.
pub(crate) struct Load {
    pub(crate) slot: usize,
    pub(crate) column: Column,
}

/// An expression, with the slot of each of its properties.
pub(crate) struct Formula<'a> {
    pub(crate) expression: &'a Expression,
    pub(crate) slots: Vec<usize>,
}

pub(crate) enum RowOperation<'a> {
    /// With the slot for the result.
    Apply(Formula<'a>, usize),
    Filter(Formula<'a>),
}

impl Record {
    pub(crate) fn value(&self, slot: usize) -> Option<&Value> {
        self.slots.get(slot)?.as_ref()
    }

    fn set(&mut self, slot: usize, value: Option<Value>) {
        if self.slots.len() <= slot {
            self.slots.resize(slot + 1, None);
        }
        self.slots[slot] = value;
    }

    /// Reads values of the document, and counts them in `memory`.
    pub(crate) fn load(
        &mut self,
        loads: &[Load],
        documents: &dyn Documents,
        memory: &mut Memory,
        budget: &Budget<'_>,
    ) -> Outcome {
        for load in loads {
            let value = documents.value(self.row, load.column)?;
            let bytes = value.as_ref().map_or(0, Value::size_bytes);
            budget.spend(4)?;
            spend_bytes(budget, bytes)?;
            memory.add(bytes)?;
            memory.check_node(budget)?;
            self.set(load.slot, value);
        }
        Ok(())
    }

    /// Runs an operation, and returns whether the row stays. `memory` counts the results of functions.
    pub(crate) fn run(
        &mut self,
        operation: &RowOperation<'_>,
        memory: &mut Memory,
        budget: &Budget<'_>,
    ) -> Outcome<bool> {
        let (RowOperation::Apply(formula, _) | RowOperation::Filter(formula)) = operation;
        let value = formula.expression.evaluate(&|at| self.value(formula.slots[at]).cloned(), memory, budget)?;
        let RowOperation::Apply(_, slot) = operation else { return Ok(value.is_true()) };
        self.set(*slot, Some(value));
        Ok(true)
    }

    /// About how many bytes the record takes in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let slots = self.slots.iter().map(|slot| slot.as_ref().map_or(size_of::<Value>(), Value::size_bytes));
        let fields = self.fields.iter().map(|(name, value)| size_of::<Value>() + name.len() + value.size_bytes());
        size_of::<Self>() + self.rank.len() + slots.chain(fields).sum::<usize>()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.rank);
        put_count(out, self.slots.len());
        self.slots.iter().for_each(|slot| put_optional(out, slot.as_ref()));
        put_count(out, self.fields.len());
        for (name, value) in &self.fields {
            put_bytes(out, name);
            value.encode(out);
        }
    }

    pub(crate) fn decode(input: &mut &[u8]) -> Option<Self> {
        let (rank, slots) = (take_bytes(input)?.to_vec(), take_list(input, take_optional)?);
        let fields = take_list(input, |input| Some((take_bytes(input)?.into(), Value::decode(input)?)))?;
        Some(Self { row: 0, rank, slots, fields })
    }
}
