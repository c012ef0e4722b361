//! Bounds the work and the memory of a query.

use std::cell::Cell;

use crate::Outcome;

/// How many steps lie between two calls of the check.
const STEPS_PER_CHECK: u64 = 4096;

/// Decides whether a query may go on. Gets the steps so far, and the query's own timeout in ms if it has one.
pub type BudgetCheck<'a> = &'a dyn Fn(u64, Option<u64>) -> Outcome;

/// Decides whether a query may have a collection of this many bytes.
pub type MemoryCheck<'a> = &'a dyn Fn(usize) -> Outcome;

/// Counts the work of a query, and regularly asks whether it may go on. A step takes about 20 ns.
pub struct Budget<'a> {
    steps: Cell<u64>,
    timeout_ms: Cell<Option<u64>>,
    check: BudgetCheck<'a>,
    check_memory: MemoryCheck<'a>,
}

impl<'a> Budget<'a> {
    /// A budget that ends when `check` fails.
    pub fn new(check: BudgetCheck<'a>) -> Self {
        Self { steps: Cell::new(0), timeout_ms: Cell::new(None), check, check_memory: &|_| Ok(()) }
    }

    /// Adds a limit of memory; see [`crate::QueryHost::check_memory`].
    #[must_use]
    pub fn with_memory(self, check_memory: MemoryCheck<'a>) -> Self {
        Self { check_memory, ..self }
    }

    /// Fails if the query may not have a collection of this size.
    #[inline]
    pub fn check_memory(&self, bytes: usize) -> Outcome {
        (self.check_memory)(bytes)
    }

    /// A budget for work that has another bound.
    pub fn unlimited() -> Self {
        Self::new(&|_, _| Ok(()))
    }

    /// Records the query's option TIMEOUT.
    pub fn set_timeout_ms(&self, timeout_ms: Option<u64>) {
        self.timeout_ms.set(timeout_ms);
    }

    /// Counts work. Fails if the query must stop.
    #[inline]
    pub fn spend(&self, steps: usize) -> Outcome {
        let before = self.steps.get();
        let after = before.saturating_add(steps as u64);
        self.steps.set(after);
        if before / STEPS_PER_CHECK == after / STEPS_PER_CHECK {
            return Ok(());
        }
        (self.check)(after, self.timeout_ms.get())
    }
}
