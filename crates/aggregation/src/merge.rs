//! Merges the parts of the shards on the coordinator, and runs the operations after the barrier.

use std::collections::BTreeSet;
use std::sync::Arc;

use module_api::{Budget, Outcome};

use crate::arrange::{Order, TopRows};
use crate::group::Groups;
use crate::limits::{Memory, spend_bytes};
use crate::plan::{Barrier, Operation, Plan};
use crate::record::{Record, RowOperation};
use crate::schema::Schema;
use crate::step::Step;
use crate::wire::{intact, take_bytes, take_count};
use crate::{Row, Rows};

pub(crate) fn run(steps: &[Step], parts: &[&[u8]], budget: &Budget<'_>) -> Outcome<Rows> {
    let mut inputs = parts.to_vec();
    let schemas: Vec<_> = intact(inputs.iter_mut().map(take_bytes).collect())?;
    let Some(schema) = schemas.first() else { return Ok(Rows::default()) };
    if schemas.iter().any(|other| other != schema) {
        return Err("TRYAGAIN The shards have different definitions of the index".into());
    }
    let plan = Plan::new(steps, &mut intact(Schema::decode(schema))?)?;
    let mut table = Table::merge(&plan.barrier, &mut inputs, budget)?;
    intact(inputs.iter().all(|input| input.is_empty()).then_some(()))?;
    for operation in &plan.rest {
        table = match operation {
            Operation::Row(operation) => table.run_on_rows(operation, budget)?,
            Operation::Barrier(barrier) => table.run_barrier(barrier, budget)?,
        };
    }
    table.into_rows(&plan.output, budget)
}

/// The rows between two operations.
struct Table {
    /// See [`Rows::total`].
    total: usize,
    records: Vec<Record>,
}

impl Table {
    fn merge(barrier: &Barrier, inputs: &mut [&[u8]], budget: &Budget<'_>) -> Outcome<Self> {
        match barrier {
            Barrier::Arrange(order) => {
                let (mut top, mut total) = (TopRows::new(order), 0_usize);
                for input in inputs {
                    total = total.saturating_add(intact(take_count(input))?);
                    for _ in 0..intact(take_count(input))? {
                        top.add(intact(Record::decode(input))?, budget)?;
                    }
                }
                Self::of_top(top, order, total, budget)
            }
            Barrier::Group(grouping) => {
                let mut groups = Groups::new(grouping);
                inputs.iter_mut().try_for_each(|input| groups.merge(input, budget))?;
                Self::of_groups(groups, budget)
            }
        }
    }

    fn of_top(top: TopRows<'_>, order: &Order, total: usize, budget: &Budget<'_>) -> Outcome<Self> {
        Ok(Self { total, records: top.finish(budget)?.into_iter().skip(order.offset).collect() })
    }

    fn of_groups(groups: Groups<'_>, budget: &Budget<'_>) -> Outcome<Self> {
        groups.finish(budget).map(|records| Self { total: records.len(), records })
    }

    fn run_on_rows(self, operation: &RowOperation<'_>, budget: &Budget<'_>) -> Outcome<Self> {
        let (mut kept, mut memory) = (Self { total: self.total, records: Vec::new() }, Memory::for_step());
        for mut record in self.records {
            if record.run(operation, &mut Memory::for_results(), budget)? {
                let bytes = record.size_bytes();
                budget.spend(record.slots.len() + record.fields.len())?;
                memory.add(bytes)?;
                memory.check_node(budget)?;
                kept.records.push(record);
            } else {
                kept.total = kept.total.saturating_sub(1);
            }
        }
        Ok(kept)
    }

    fn run_barrier(self, barrier: &Barrier, budget: &Budget<'_>) -> Outcome<Self> {
        // From here on, the current order decides ties and which row is the first.
        let ranked = |(at, record): (usize, Record)| Record { rank: at.to_be_bytes().to_vec(), ..record };
        let mut records = self.records.into_iter().enumerate().map(ranked);
        match barrier {
            Barrier::Arrange(order) => {
                let mut top = TopRows::new(order);
                records.try_for_each(|record| top.add(record, budget))?;
                Self::of_top(top, order, self.total, budget)
            }
            Barrier::Group(grouping) => {
                let mut groups = Groups::new(grouping);
                records.try_for_each(|record| groups.add(&record, budget))?;
                Self::of_groups(groups, budget)
            }
        }
    }

    /// As in Redis, the fields of `LOAD *` follow the named properties, and do not replace them.
    fn into_rows(self, output: &[(String, usize)], budget: &Budget<'_>) -> Outcome<Rows> {
        let columns: Vec<(Arc<[u8]>, usize)> =
            output.iter().map(|(name, slot)| (name.as_bytes().into(), *slot)).collect();
        let names: BTreeSet<&[u8]> = output.iter().map(|(name, _)| name.as_bytes()).collect();
        let (mut rows, mut memory) = (Vec::with_capacity(self.records.len()), Memory::for_step());
        for record in self.records {
            let named = columns.iter().filter_map(|(name, slot)| Some((name.clone(), record.value(*slot)?.clone())));
            let mut row: Row = named.collect();
            row.extend(record.fields.into_iter().filter(|(name, _)| !names.contains(&**name)));
            // The rows share their names, but the reply repeats them.
            let bytes = row.iter().map(|(name, value)| name.len() + value.size_bytes()).sum();
            budget.spend(columns.len())?;
            spend_bytes(budget, bytes)?;
            memory.add(bytes)?;
            memory.check_node(budget)?;
            rows.push(row);
        }
        Ok(Rows { total: self.total, rows })
    }
}
