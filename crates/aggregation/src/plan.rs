//! Turns steps into operations on numbered slots, and divides them between the shards and the coordinator.
//!
//! Each slot of a record is written once: a step that redefines a name binds the name to a new slot. GROUPBY starts the
//! numbering anew. A value is read from the document just before its first use, so a document that is filtered out or
//! cut off costs only the values that decided this.

use std::collections::BTreeMap;
use std::mem;

use module_api::{Error, Outcome};

use crate::arrange::Order;
use crate::group::Grouping;
use crate::record::{Formula, Load, RowOperation};
use crate::reducer::Reducer;
use crate::schema::Schema;
use crate::step::{self, Arrange, Step};
use crate::{Column, Expression};

#[derive(Default)]
pub(crate) struct Plan<'a> {
    /// What a shard does with each document. The loads of each item come first.
    pub(crate) early: Vec<(Vec<Load>, RowOperation<'a>)>,
    /// What a shard loads for the barrier.
    pub(crate) barrier_loads: Vec<Load>,
    /// The first operation that needs all rows. Each shard runs it, and the coordinator merges the results.
    pub(crate) barrier: Barrier,
    /// What a shard loads for the rows that it sends.
    pub(crate) late_loads: Vec<Load>,
    /// Whether the output has the fields of `LOAD *`.
    pub(crate) has_all_fields: bool,
    /// What the coordinator does after the barrier.
    pub(crate) rest: Vec<Operation<'a>>,
    /// The name and the slot of each property of the output.
    pub(crate) output: Vec<(String, usize)>,
}

pub(crate) enum Operation<'a> {
    Row(RowOperation<'a>),
    Barrier(Barrier),
}

/// An operation on all rows.
pub(crate) enum Barrier {
    Arrange(Order),
    Group(Grouping),
}

impl Default for Barrier {
    /// Keeps all rows in the default order.
    fn default() -> Self {
        Self::Arrange(Order { keys: Vec::new(), offset: 0, end: usize::MAX })
    }
}

/// A name that steps can read.
struct Binding {
    /// The position in the output.
    position: usize,
    slot: usize,
    /// The column, until a load for it is planned.
    pending: Option<Column>,
    /// Whether a step merely referred to the field. LOAD then replaces its sort value with the original.
    is_implicit: bool,
}

#[derive(Default)]
struct Planner<'a> {
    plan: Plan<'a>,
    scope: BTreeMap<String, Binding>,
    slots: usize,
    /// The loads that the current step needs.
    loads: Vec<Load>,
    has_barrier: bool,
    is_grouped: bool,
}

impl<'a> Plan<'a> {
    pub(crate) fn new(steps: &'a [Step], schema: &mut Schema<'_>) -> Outcome<Self> {
        let mut planner = Planner::default();
        for name in schema.yielded.clone() {
            planner.bind(&name, schema.column(&name, false), false);
        }
        steps.iter().try_for_each(|step| planner.step(step, schema))?;
        let mut bindings: Vec<_> = planner.scope.into_iter().collect();
        bindings.sort_by_key(|(_, binding)| binding.position);
        let mut plan = planner.plan;
        for (name, Binding { slot, pending, .. }) in bindings {
            plan.late_loads.extend(pending.map(|column| Load { slot, column }));
            plan.output.push((name, slot));
        }
        Ok(plan)
    }
}

impl<'a> Planner<'a> {
    fn step(&mut self, step: &'a Step, schema: &mut Schema<'_>) -> Outcome {
        match step {
            Step::Load(loads) => loads.iter().for_each(|load| self.load(load, schema)),
            Step::LoadAll => self.plan.has_all_fields = true,
            Step::Apply { expression, alias } => {
                let formula = self.formula(expression, schema)?;
                let slot = self.bind(alias, None, false);
                self.push(Operation::Row(RowOperation::Apply(formula, slot)));
            }
            Step::Filter(expression) => {
                let formula = self.formula(expression, schema)?;
                self.push(Operation::Row(RowOperation::Filter(formula)));
            }
            Step::Arrange(arrange) => self.arrange(arrange, schema)?,
            Step::Group { keys, reducers } => self.group(keys, reducers, schema)?,
        }
        Ok(())
    }

    fn load(&mut self, load: &step::Load, schema: &mut Schema<'_>) {
        if self.scope.get(&load.alias).is_none_or(|binding| binding.is_implicit) {
            self.bind(&load.alias, schema.column(&load.path, true), false);
        }
    }

    fn formula(&mut self, expression: &'a Expression, schema: &mut Schema<'_>) -> Outcome<Formula<'a>> {
        // An expression does not load a field, so it can only read sortable ones.
        let slot = |name: &String| {
            let slot = self.read(name, schema, |column| column.is_sortable);
            slot.ok_or_else(|| Error::new(format!("Property `{name}` not loaded nor in pipeline")))
        };
        Ok(Formula { expression, slots: expression.properties().iter().map(slot).collect::<Outcome<_>>()? })
    }

    fn arrange(&mut self, arrange: &Arrange, schema: &mut Schema<'_>) -> Outcome {
        let mut keys = Vec::new();
        for (name, is_descending) in &arrange.keys {
            let error = || Error::new(format!("Property `{name}` not loaded nor in schema"));
            keys.push((self.read(name, schema, |_| true).ok_or_else(error)?, *is_descending));
        }
        self.push(Operation::Barrier(Barrier::Arrange(Order { keys, offset: arrange.offset, end: arrange.end() })));
        Ok(())
    }

    fn group(&mut self, keys: &[String], reducers: &[Reducer], schema: &mut Schema<'_>) -> Outcome {
        let mut slots = |names: &[String], problem: &str| -> Outcome<Vec<usize>> {
            let error = |name| Error::new(format!("{problem} `{name}`"));
            names.iter().map(|name| self.read(name, schema, |_| true).ok_or_else(|| error(name))).collect()
        };
        let mut grouping = Grouping { keys: slots(keys, "No such property")?, reducers: Vec::new() };
        for reducer in reducers {
            let inputs = slots(&reducer.inputs, "Property is not present in document or pipeline:")?;
            grouping.reducers.push((reducer.function, inputs));
        }
        self.push(Operation::Barrier(Barrier::Group(grouping)));
        self.scope.clear();
        (self.slots, self.is_grouped, self.plan.has_all_fields) = (0, true, false);
        for name in keys.iter().chain(reducers.iter().map(|reducer| &reducer.alias)) {
            if self.scope.contains_key(name) {
                return Err(Error::new(format!("Property `{name}` specified more than once")));
            }
            self.bind(name, None, false);
        }
        Ok(())
    }

    /// Returns the slot of a property that the current step reads. A field of the schema is bound now if `is_readable`
    /// accepts it, or if there was a `LOAD *`.
    fn read(&mut self, name: &str, schema: &mut Schema<'_>, is_readable: fn(&Column) -> bool) -> Option<usize> {
        if !self.is_grouped && !self.scope.contains_key(name) {
            let column = schema.column(name, false)?;
            match self.plan.has_all_fields {
                true => self.bind(name, schema.column(name, true), false),
                false => self.bind(name, Some(Some(column).filter(is_readable)?), true),
            };
        }
        let binding = self.scope.get_mut(name)?;
        self.loads.extend(binding.pending.take().map(|column| Load { slot: binding.slot, column }));
        Some(binding.slot)
    }

    /// Binds a name to a new slot. A name that exists keeps its position in the output.
    fn bind(&mut self, name: &str, pending: Option<Column>, is_implicit: bool) -> usize {
        let position = self.scope.get(name).map_or(self.scope.len(), |binding| binding.position);
        self.scope.insert(name.to_owned(), Binding { position, slot: self.slots, pending, is_implicit });
        self.slots += 1;
        self.slots - 1
    }

    fn push(&mut self, operation: Operation<'a>) {
        let loads = mem::take(&mut self.loads);
        match operation {
            _ if self.has_barrier => {
                self.plan.late_loads.extend(loads);
                self.plan.rest.push(operation);
            }
            Operation::Row(operation) => self.plan.early.push((loads, operation)),
            Operation::Barrier(barrier) => {
                (self.plan.barrier_loads, self.plan.barrier, self.has_barrier) = (loads, barrier, true);
            }
        }
    }
}
