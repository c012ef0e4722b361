//! The limits on documents, paths and queries. They decide the results of commands, so a change needs new
//! [`keyspace::Semantics`].

use keyspace::{Context, DataError};
use module_api::{Outcome, TOO_SLOW};

/// How deeply arrays and objects may nest. Redis has the same limit.
pub(crate) const DEPTH_MAX: usize = 127;
/// The largest document, by [`crate::value::Value::size`]. Its text is at most six times as long, and so fits into an RDB
/// string.
pub(crate) const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// The total size of the values that a command may return from one document.
const RESULT_BYTES_MAX: usize = 2 * DOCUMENT_BYTES_MAX;
/// The longest text that `INDENT`, `NEWLINE` and `SPACE` may produce.
pub(crate) const FORMATTED_BYTES_MAX: usize = 512 << 20;
/// The longest path.
pub(crate) const PATH_BYTES_MAX: usize = 1 << 20;
/// How deeply filters and parentheses may nest in a path.
pub(crate) const FILTER_DEPTH_MAX: usize = 32;
/// How deeply the evaluation of a path may recurse. Only nested filters get that far.
pub(crate) const RECURSION_MAX: usize = 4 * DEPTH_MAX;
/// How many values a path may match. For a write, each level above a match counts too.
pub(crate) const MATCHES_MAX: usize = 8 << 20;

/// Every query may take this many steps, and more on a larger document.
const STEPS_MIN: usize = 4 << 20;
const STEPS_PER_BYTE: usize = 32;
const STEPS_MAX: usize = 256 << 20;
/// How many steps count as one of [`Context::steps_max`].
const STEPS_PER_LOOKUP: usize = 16;

pub(crate) const TOO_DEEP: &str = "ERR recursion limit exceeded";
pub(crate) const TOO_LARGE: &str = "ERR the document would be larger than 64 MiB";
pub(crate) const RESULT_TOO_LARGE: &str = "ERR the result would be too large: use a narrower path";
const TOO_MUCH_WORK: &str = "ERR the path takes too many steps on this document: use a narrower path";

/// What one command may still spend on one document. A step is about the work of visiting one value.
pub(crate) struct Budget {
    steps: usize,
    result_bytes: usize,
    working_bytes: usize,
    /// The context allows fewer steps than the document.
    is_brief: bool,
    /// The worst case for the searches with long regular expressions. Apply has no limit for these, because earlier
    /// versions had none.
    pub(crate) search_steps: u64,
    search_steps_max: u64,
}

impl Budget {
    pub(crate) fn for_document(size: usize) -> Self {
        Self {
            steps: STEPS_MAX.min(STEPS_MIN + STEPS_PER_BYTE * size),
            result_bytes: RESULT_BYTES_MAX,
            working_bytes: usize::MAX,
            is_brief: false,
            search_steps: 0,
            search_steps_max: u64::MAX,
        }
    }

    /// The same for a command that only reads, and so may fail for lack of memory.
    pub(crate) fn for_read(size: usize, context: &Context) -> Self {
        let usual = Self::for_document(size);
        let steps = usual.steps.min(context.steps_max.saturating_mul(STEPS_PER_LOOKUP));
        let is_brief = steps < usual.steps;
        let search_steps_max = if is_brief { steps as u64 } else { u64::MAX };
        Self { steps, working_bytes: context.working_bytes_max, is_brief, search_steps_max, ..usual }
    }

    /// The same for the leader's trial of a write.
    pub(crate) fn for_estimate(size: usize) -> Self {
        Self { search_steps_max: module_api::WRITE_STEPS_MAX, ..Self::for_document(size) }
    }

    /// Accounts for a search with a long regular expression.
    pub(crate) fn spend_on_search(&mut self, steps: u64) -> Outcome {
        self.search_steps = self.search_steps.saturating_add(steps);
        if self.search_steps > self.search_steps_max { Err(self.exhausted().into()) } else { Ok(()) }
    }

    const fn exhausted(&self) -> &'static str {
        if self.is_brief { TOO_SLOW } else { TOO_MUCH_WORK }
    }

    /// Accounts for memory that the command is about to allocate.
    pub(crate) fn allocate(&mut self, bytes: usize) -> Outcome {
        self.working_bytes = self.working_bytes.checked_sub(bytes).ok_or(DataError::NoMemory)?;
        Ok(())
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Outcome {
        self.steps = self.steps.checked_sub(steps).ok_or_else(|| self.exhausted())?;
        Ok(())
    }

    /// Accounts for a value of this size that goes into the reply.
    pub(crate) fn spend_on_result(&mut self, size: usize) -> Outcome {
        self.result_bytes = self.result_bytes.checked_sub(size).ok_or(RESULT_TOO_LARGE)?;
        self.allocate(size + size / 2)?;
        self.spend(size / 4)
    }
}

/// Checks that a value of this depth may be placed inside `levels` containers.
pub(crate) fn check_depth(levels: usize, depth: usize) -> Outcome {
    if levels + depth > DEPTH_MAX { Err(TOO_DEEP.into()) } else { Ok(()) }
}
