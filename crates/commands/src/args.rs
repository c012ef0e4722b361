//! The cursor with which a command handler consumes its arguments.

use module_api::{ArgumentError, BadArgument};

use crate::error::CommandError;

/// The cursor with the errors of Redis's core.
pub type Args<'a> = module_api::Args<'a, CommandError>;

impl ArgumentError for CommandError {
    #[inline]
    fn of_argument(why: BadArgument, _: &[u8]) -> Self {
        match why {
            // The arity was checked before, so only the value of an option can be missing.
            BadArgument::Count => Self::Syntax,
            BadArgument::NotInteger => Self::NotInteger,
            BadArgument::NotFloat => Self::NotFloat,
            BadArgument::NotCursor => Self::InvalidCursor,
        }
    }
}
