//! Counts the VM steps and the memory of a script, and halts the script when it exceeds its budget.
//!
//! The VM calls [`Meter::step`] at every call, return and loop iteration, and at every step of a pattern match. So the
//! count depends only on the script and its data. Once there is a reason to halt, every further step fails: if a
//! `pcall` in the script catches the error, the next step raises it again.

use crate::run::{Dialect, Halt, Run};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// [`Run::watch`] is polled once per this many VM steps. The steps between two polls are called a slice.
const POLL_INTERVAL_STEPS: u64 = 4096;
/// The same in dialect V3, where only the watch ends a loop. One step can take milliseconds on a long string.
const V3_POLL_INTERVAL_STEPS: u64 = 256;
/// Over its whole execution, a script may allocate this many times the VM's memory limit, because garbage collection
/// frees memory again. Dialect V3 has no such limit.
const ALLOCATIONS_FACTOR: usize = 64;

/// The remaining step and memory budget of the running script, and whether the script was halted.
#[derive(Default)]
pub(crate) struct Meter {
    is_v3: bool,
    /// The steps left until the `watch` callback is polled again; 0 once the script is halted.
    slice: Cell<u64>,
    /// The steps left in the budget, not counting those in `slice`.
    rest: Cell<u64>,
    /// The script's whole step budget.
    steps_max: Cell<u64>,
    halt: Cell<Option<Halt>>,
    watch: RefCell<Option<Watch>>,
    /// The watch was polled since [`Self::take_polled`].
    has_polled: Cell<bool>,
    /// How much memory the VM used at the last step, and how much more the script may allocate, garbage included.
    used_bytes: Cell<usize>,
    allocations_left_bytes: Cell<usize>,
    memory_bytes_max: Cell<usize>,
    collect_above_bytes: Cell<usize>,
}

type Watch = Rc<dyn Fn() -> Option<Halt>>;

impl Meter {
    pub(crate) fn new(dialect: Dialect) -> Self {
        Self { is_v3: dialect == Dialect::V3, ..Self::default() }
    }

    const fn poll_interval_steps(&self) -> u64 {
        if self.is_v3 { V3_POLL_INTERVAL_STEPS } else { POLL_INTERVAL_STEPS }
    }

    /// Starts metering a script.
    pub(crate) fn begin(&self, run: &Run<'_>) {
        self.begin_with(run.steps_max);
        self.watch.replace(run.watch.clone());
    }

    /// Limits the script's memory to `bytes_max`. Also limits its total allocations, because a single step may copy a
    /// string of any length.
    pub(crate) fn limit_memory(&self, used_bytes: usize, bytes_max: usize) {
        self.used_bytes.set(used_bytes);
        self.memory_bytes_max.set(bytes_max);
        self.limit_allocations(bytes_max);
        self.record_collection(used_bytes);
    }

    /// Allows the total allocations that go with this memory limit.
    pub(crate) fn limit_allocations(&self, bytes_max: usize) {
        self.allocations_left_bytes.set(bytes_max.saturating_mul(ALLOCATIONS_FACTOR));
    }

    /// Counts what the VM has allocated since the last step. Returns whether garbage must be collected now,
    /// because the memory limit is near.
    #[inline]
    pub(crate) fn record_memory(&self, used_bytes: usize) -> Result<bool, Halt> {
        if self.is_v3 {
            return Ok(used_bytes > self.collect_above_bytes.get());
        }
        let grown = used_bytes.saturating_sub(self.used_bytes.replace(used_bytes));
        match self.allocations_left_bytes.get().checked_sub(grown) {
            Some(left) => {
                self.allocations_left_bytes.set(left);
                Ok(used_bytes > self.collect_above_bytes.get())
            }
            None => Err(self.halt(Halt::OutOfMemory)),
        }
    }

    /// How much memory the running script may use.
    pub(crate) fn memory_bytes_max(&self) -> usize {
        self.memory_bytes_max.get()
    }

    /// Records the memory use after a garbage collection, and sets the threshold for the next collection.
    pub(crate) fn record_collection(&self, used_bytes: usize) {
        let bytes_max = self.memory_bytes_max.get();
        self.used_bytes.set(used_bytes);
        self.collect_above_bytes.set((bytes_max / 2).max(used_bytes.saturating_add(bytes_max / 8)));
    }

    /// Starts metering with a step budget, but without a `watch` callback and without a limit on allocations.
    pub(crate) fn begin_with(&self, steps_max: u64) {
        let slice = steps_max.min(self.poll_interval_steps());
        self.slice.set(slice);
        self.rest.set(steps_max - slice);
        self.steps_max.set(steps_max);
        self.halt.set(None);
        self.watch.replace(None);
        self.limit_memory(0, usize::MAX);
    }

    /// Stops metering, and returns why the script was halted, if it was. What the VM does between two scripts is not
    /// counted.
    pub(crate) fn end(&self) -> Option<Halt> {
        let halt = self.halt.take();
        self.begin_with(u64::MAX);
        halt
    }

    /// Counts one step.
    #[inline]
    pub(crate) fn step(&self) -> Result<(), Halt> {
        let slice = self.slice.get();
        if slice > 1 {
            self.slice.set(slice - 1);
            return Ok(());
        }
        self.next_slice()
    }

    /// Charges extra steps for work that a function does within one VM step, for example for the bytes that it reads.
    pub(crate) fn charge(&self, steps: u64) -> Result<(), Halt> {
        let slice = self.slice.get();
        if slice > steps {
            self.slice.set(slice - steps);
            return Ok(());
        }
        self.rest.set(self.rest.get().saturating_sub(steps - slice));
        self.next_slice()
    }

    /// In dialect V3, makes the next step poll the watch.
    pub(crate) fn poll_soon(&self) {
        if self.is_v3 {
            self.rest.set(self.rest.get() + self.slice.take());
        }
    }

    /// Whether the watch was polled since the last call.
    #[inline]
    pub(crate) fn take_polled(&self) -> bool {
        self.has_polled.get() && self.has_polled.take()
    }

    #[cold]
    fn next_slice(&self) -> Result<(), Halt> {
        self.slice.set(0);
        if let Some(halt) = self.halt.get() {
            return Err(halt);
        }
        self.has_polled.set(true);
        let watch = self.watch.borrow().clone();
        if let Some(halt) = watch.and_then(|watch| watch()) {
            return Err(self.halt(halt));
        }
        let slice = self.rest.get().min(self.poll_interval_steps());
        if slice == 0 {
            return Err(self.halt(Halt::OverBudget));
        }
        self.slice.set(slice);
        self.rest.set(self.rest.get() - slice);
        Ok(())
    }

    /// Halts the script. If it is already halted, the first reason stays. Returns that reason, which the caller raises
    /// as an error in the VM.
    pub(crate) fn halt(&self, halt: Halt) -> Halt {
        let halt = self.halt.get().unwrap_or(halt);
        self.halt.set(Some(halt));
        self.slice.set(0);
        halt
    }

    /// Whether the script was halted.
    pub(crate) fn is_halted(&self) -> bool {
        self.halt.get().is_some()
    }

    /// How many steps the script has taken so far.
    pub(crate) fn steps(&self) -> u64 {
        self.steps_max.get() - self.rest.get() - self.slice.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps_until_halt(meter: &Meter) -> (u64, Halt) {
        let mut count = 0;
        loop {
            match meter.step() {
                Ok(()) => count += 1,
                Err(halt) => return (count, halt),
            }
        }
    }

    #[test]
    fn a_run_ends_when_its_steps_are_used_up() {
        let meter = Meter::default();
        for steps_max in [1, 2, POLL_INTERVAL_STEPS, POLL_INTERVAL_STEPS + 1, 3 * POLL_INTERVAL_STEPS + 5] {
            meter.begin_with(steps_max);
            let (count, halt) = steps_until_halt(&meter);
            assert_eq!((count, halt), (steps_max - 1, Halt::OverBudget));
            assert!(meter.is_halted() && meter.step().is_err(), "it stays halted");
            assert_eq!(meter.end(), Some(Halt::OverBudget));
            assert!(!meter.is_halted() && meter.step().is_ok());
        }
    }

    #[test]
    fn large_work_is_charged_at_once() {
        let meter = Meter::default();
        meter.begin_with(100_000);
        assert_eq!(meter.charge(40_000), Ok(()));
        assert_eq!(meter.steps(), 40_000);
        assert_eq!(meter.charge(10), Ok(()));
        assert_eq!(meter.charge(60_000), Err(Halt::OverBudget));
    }

    #[test]
    fn garbage_counts_as_allocated() {
        let meter = Meter::default();
        meter.begin_with(10);
        meter.limit_memory(10, 100);
        assert_eq!(meter.record_memory(50), Ok(false));
        for _ in 0..63 {
            assert_eq!(meter.record_memory(0), Ok(false));
            assert_eq!(meter.record_memory(100), Ok(true));
        }
        assert_eq!(meter.record_memory(0), Ok(false));
        assert_eq!(meter.record_memory(61), Err(Halt::OutOfMemory));
    }

    #[test]
    fn the_first_reason_to_halt_stays() {
        let meter = Meter::default();
        meter.begin_with(10);
        assert_eq!(meter.halt(Halt::Writes), Halt::Writes);
        assert_eq!(meter.halt(Halt::Killed), Halt::Writes);
        assert_eq!(meter.step(), Err(Halt::Writes));
        assert_eq!(meter.end(), Some(Halt::Writes));
    }
}
