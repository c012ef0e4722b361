//! The bounds of an aggregation, and the counter for its memory.

use module_api::{Budget, Error, Outcome};

const MIB: usize = 1 << 20;

/// The length of an expression's text.
pub(crate) const EXPRESSION_BYTES_MAX: usize = 64 * 1024;
/// How deeply parentheses, calls and operators can be nested.
pub(crate) const EXPRESSION_DEPTH_MAX: usize = 64;
/// The steps of a pipeline.
pub(crate) const STEPS_MAX: usize = 128;
/// How often the steps of a pipeline can name or define a property.
pub(crate) const PROPERTIES_MAX: usize = 4096;
/// The groups of one GROUPBY. This also bounds the groups into which the lists of one row expand.
pub(crate) const GROUPS_MAX: usize = 1_000_000;
/// The encoded result of one shard.
pub(crate) const PART_BYTES_MAX: usize = 160 * MIB;
/// The strings and lists that functions create for one row.
const RESULTS_BYTES_MAX: usize = 64 * MIB;
/// The rows or the groups that one step holds.
const STEP_BYTES_MAX: usize = 1024 * MIB;
/// How many bytes can be copied, compared or searched in one step of a [`Budget`].
const BYTES_PER_STEP: usize = 32;

/// Counts bytes of memory against a limit.
pub(crate) struct Memory {
    used_bytes: usize,
    max_bytes: usize,
    subject: &'static str,
}

impl Memory {
    /// For the results of functions for one row.
    pub(crate) fn for_results() -> Self {
        Self { used_bytes: 0, max_bytes: RESULTS_BYTES_MAX, subject: "The results of functions for one row" }
    }

    /// For the rows or the groups of one step.
    pub(crate) fn for_step() -> Self {
        Self { used_bytes: 0, max_bytes: STEP_BYTES_MAX, subject: "The rows of the aggregation" }
    }

    /// Fails if `bytes` more would exceed the limit.
    pub(crate) fn check(&self, bytes: usize) -> Outcome {
        match self.used_bytes.saturating_add(bytes) <= self.max_bytes {
            true => Ok(()),
            false => Err(Error::new(format!("{} exceed the limit of {} MiB", self.subject, self.max_bytes / MIB))),
        }
    }

    pub(crate) fn add(&mut self, bytes: usize) -> Outcome {
        self.check(bytes)?;
        self.used_bytes += bytes;
        Ok(())
    }

    /// Fails if the node has no room for what was counted.
    pub(crate) fn check_node(&self, budget: &Budget<'_>) -> Outcome {
        budget.check_memory(self.used_bytes)
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
    }
}

/// Counts the work of reading or writing so many bytes.
pub(crate) fn spend_bytes(budget: &Budget<'_>, bytes: usize) -> Outcome {
    budget.spend(1 + bytes / BYTES_PER_STEP)
}

/// Fails if a part has grown too large.
pub(crate) fn check_part(part: &[u8], budget: &Budget<'_>) -> Outcome {
    if part.len() > PART_BYTES_MAX {
        let limit = PART_BYTES_MAX / MIB;
        return Err(Error::new(format!(
            "The result of one shard exceeds the limit of {limit} MiB: narrow the query, load less or add a LIMIT"
        )));
    }
    budget.check_memory(part.len())
}
