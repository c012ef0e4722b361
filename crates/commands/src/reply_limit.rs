//! The limit of a reply. A short command can name a large value again and again, and so ask for more than fits in memory.
//!
//! A read stops when its encoder reaches the limit. A write must fail before it changes anything, and also on replicas
//! that discard its reply, so a write adds up its values first.

use keyspace::{Context, Semantics, StreamEntry};

use crate::error::{CommandError, CommandResult};

const REPLY_BYTES_MAX: usize = 1 << 30;
/// What a value counts besides its bytes.
const FRAMING_BYTES: usize = 6;

/// The limit for writes and scripts. A command that Redis or an earlier release has logged has none: it must replay.
fn logged_bytes_max(context: &Context) -> usize {
    if context.semantics == Semantics::V1 || context.is_replayed { usize::MAX } else { REPLY_BYTES_MAX }
}

/// The largest reply to a read, unless the limit of its encoder allows more.
pub(crate) fn reply_bytes_max(context: &Context) -> usize {
    if context.is_in_script { logged_bytes_max(context) } else { REPLY_BYTES_MAX }
}

/// Adds up the values that a write returns or copies.
pub(crate) struct ReplyBudget {
    bytes_left: usize,
}

impl ReplyBudget {
    pub(crate) fn new(context: &Context) -> Self {
        Self { bytes_left: logged_bytes_max(context) }
    }

    /// Counts one value.
    pub(crate) fn spend(&mut self, bytes: usize) -> CommandResult {
        self.bytes_left = self.bytes_left.checked_sub(bytes + FRAMING_BYTES).ok_or(CommandError::ReplyTooLarge)?;
        Ok(())
    }

    /// Counts the fields of a stream entry.
    pub(crate) fn spend_on_entry(&mut self, entry: &StreamEntry<'_>) -> CommandResult {
        entry.fields().try_for_each(|(field, value)| self.spend(field.len() + value.len()))
    }
}
