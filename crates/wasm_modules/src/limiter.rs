//! Bounds the memory and the table of an instance.
//!
//! wasmi's own `StoreLimits` reports every failed growth as a limit, also one that only needs the next portion of fuel.

use wasmi::ResourceLimiter;
use wasmi::errors::{LimiterError, MemoryError};

use crate::limits::{MEMORY_BYTES_MAX, TABLE_ELEMENTS_MAX};

/// Stops a module that grows past a limit.
#[derive(Default)]
pub(crate) struct Limiter {
    /// The machine has refused a growth that the limit allows.
    pub(crate) is_out_of_system_memory: bool,
}

fn allow_if(is_allowed: bool) -> Result<bool, LimiterError> {
    is_allowed.then_some(true).ok_or(LimiterError::ResourceLimiterDeniedAllocation)
}

impl ResourceLimiter for Limiter {
    fn memory_growing(&mut self, _: usize, desired: usize, _: Option<usize>) -> Result<bool, LimiterError> {
        allow_if(desired <= MEMORY_BYTES_MAX)
    }

    fn table_growing(&mut self, _: usize, desired: usize, _: Option<usize>) -> Result<bool, LimiterError> {
        allow_if(desired <= TABLE_ELEMENTS_MAX)
    }

    fn memory_grow_failed(&mut self, error: &MemoryError) -> Result<(), LimiterError> {
        self.is_out_of_system_memory |= matches!(error, MemoryError::OutOfSystemMemory);
        allow_if(matches!(error, MemoryError::OutOfFuel { .. })).map(drop)
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        1
    }

    fn memories(&self) -> usize {
        1
    }
}
