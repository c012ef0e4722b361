//! How much data a write can add. The leader admits that amount before it logs the write.
//!
//! Nothing here affects the result of a logged command, so a release may change any of these numbers.

use keyspace::{Context, Keyspace};
use resp::Arguments;

/// A snapshot encodes a module's value in one piece. The node then holds the value, a flat copy, and a buffer that may
/// have doubled. A node without room for these would fail at every snapshot.
pub const TABLE_COPIES: usize = 4;

/// How much data one call can add.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// About its own length, at least on average over the calls on a key.
    Length,
    /// Up to this many bytes more than [`Self::Length`].
    AtMost(u64),
    /// An amount that depends on stored values.
    OfValues,
}

impl Growth {
    /// The growth of a call that adds up to this many bytes.
    pub fn at_most(bytes: usize) -> Self {
        /// About what any new key takes.
        const NEGLIGIBLE_BYTES: usize = 256;
        if bytes <= NEGLIGIBLE_BYTES { Self::Length } else { Self::AtMost(bytes as u64) }
    }

    /// [`Self::OfValues`] if the condition holds, and otherwise [`Self::Length`].
    pub fn of_values_if(condition: bool) -> Self {
        if condition { Self::OfValues } else { Self::Length }
    }
}

/// Computes a number of bytes from a call. `None`: the command refuses these arguments, or they add nothing.
pub type SizeFn = fn(Arguments<'_>) -> Option<usize>;
/// Computes the bytes that a call needs with the present values. `None`: the call fails, or needs nothing.
pub type EstimateFn = fn(&Keyspace, Arguments<'_>, &Context) -> Option<usize>;

/// What a row states about the [`Growth`] of its calls.
#[derive(Clone, Copy)]
pub enum GrowthRule {
    /// Every call adds about its own length.
    Length,
    /// A call adds up to this size.
    Adds(SizeFn),
    /// A call creates a value of this size, unless the key in its first argument exists. It also needs the memory to
    /// save that value.
    Creates(SizeFn),
    /// A call extends the string at the key in its first argument to this length.
    Extends(SizeFn),
    /// The growth of every call depends on stored values.
    OfValues(EstimateFn),
    /// The first function classifies a call. The second one runs unless the class is [`Growth::Length`].
    Varies(fn(Arguments<'_>) -> Growth, EstimateFn),
}

/// The most steps that one write may take. Every replica and every replay repeats them.
pub const WRITE_STEPS_MAX: u64 = 500_000_000;

/// For an [`EstimateFn`]: returns `None`, and has the call refused, if it would take too many steps. A step is about the
/// work of reading one element.
pub fn limit_work(context: &Context, steps: u64) -> Option<()> {
    context.is_cut_short.update(|is_cut_short| is_cut_short || steps > WRITE_STEPS_MAX);
    (!context.is_cut_short.get()).then_some(())
}
