//! The growth of a call, as its row states it.
//!
//! Sizes are those that the keyspace accounts for. A copy, or a string of zeros, shares its memory at first. It counts in
//! full, because later writes and a restart allocate it.

use keyspace::{Context, Keyspace};
use module_api::{Growth, GrowthRule, TABLE_COPIES};
use resp::Arguments;

use crate::spec::{Flags, Handler, Spec};

/// How much data a call can add. `spec` must be the row that [`crate::resolve`] returned for these arguments.
#[inline]
pub fn growth(spec: &Spec, arguments: Arguments<'_>) -> Growth {
    match spec.growth {
        GrowthRule::Length => Growth::Length,
        GrowthRule::Adds(size) | GrowthRule::Extends(size) => Growth::at_most(size(arguments).map_or(0, with_overhead)),
        GrowthRule::Creates(size) => Growth::at_most(TABLE_COPIES * size(arguments).map_or(0, with_overhead)),
        GrowthRule::OfValues(_) => Growth::OfValues,
        GrowthRule::Varies(classify, _) => classify(arguments),
    }
}

/// Whether calls may add about their length, although `maxmemory` never refuses them. A full node refuses the calls
/// that do add data.
#[inline]
pub const fn grows_slightly(spec: &Spec) -> bool {
    spec.grows_slightly
}

/// Whether a write of [`Growth::Length`] may read much of a large value.
#[inline]
pub const fn scans_value(spec: &Spec) -> bool {
    spec.scans_value
}

/// Whether a call may convert a packed value to a table, which takes several times its memory.
#[inline]
pub const fn may_convert(spec: &Spec) -> bool {
    spec.converts
}

/// As [`growth`], for a command that goes into the log. Every replica runs a logged read too, and only the reply of a
/// read has a limit. So a read whose work depends on stored values counts like such a write.
pub fn logged_growth(spec: &Spec, arguments: Arguments<'_>) -> Growth {
    match spec.handler {
        Handler::Read(_) if !spec.flags.contains(Flags::FAST) || spec.is_query() => Growth::OfValues,
        _ => growth(spec, arguments),
    }
}

/// Whether the work of a built-in command can far exceed its length.
pub fn may_be_slow(spec: &Spec, arguments: Arguments<'_>) -> bool {
    scans_value(spec) || logged_growth(spec, arguments) == Growth::OfValues
}

/// A call would block its shard for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMuchWork;

impl TooMuchWork {
    /// The error for the client.
    pub const ERROR: &str = "ERR The command would block its shard for too long: split it into smaller ones";
}

/// An upper estimate of the bytes that a call needs with the present values, without its reply. 0 for a call of
/// [`Growth::Length`], and `u64::MAX` if the context has no memory even for the estimate.
/// The lookups count neither as hits or misses nor as accesses.
///
/// # Errors
/// If the call must be refused because of its work.
pub fn allocation_estimate(
    spec: &Spec,
    keyspace: &Keyspace,
    arguments: Arguments<'_>,
    context: &Context,
) -> Result<u64, TooMuchWork> {
    if growth(spec, arguments) == Growth::Length {
        return Ok(0);
    }
    let (loading, mut context) = (context.loading, context.in_database(context.database));
    (context.loading, context.no_touch) = (loading, true);
    context.ignore_missed();
    let present = || keyspace.key_bytes(&context, arguments.get(1)?);
    let bytes = match spec.growth {
        GrowthRule::Length => None,
        GrowthRule::Adds(size) => size(arguments),
        GrowthRule::Creates(size) => size(arguments).filter(|_| present().is_none()).map(|size| TABLE_COPIES * size),
        GrowthRule::Extends(size) => size(arguments).and_then(|size| {
            let string = keyspace.string(&context, arguments.get(1)?).ok()?;
            size.checked_sub(string.map_or(0, keyspace::StringRef::len))
        }),
        GrowthRule::OfValues(estimate) | GrowthRule::Varies(_, estimate) => estimate(keyspace, arguments, &context),
    };
    match context.check_memory() {
        Err(_) => Ok(u64::MAX),
        Ok(()) if context.is_cut_short.get() => Err(TooMuchWork),
        Ok(()) => Ok(bytes.map_or(0, with_overhead) as u64),
    }
}

/// Whether the command is a write only because of its option STORE. Its estimate leaves out what it needs for a reply.
pub fn stores_optionally(spec: &Spec) -> bool {
    spec.flags.contains(Flags::STORES_OPTIONALLY)
}

/// Adds the headers of the chunks or pages in which a large value is stored.
fn with_overhead(bytes: usize) -> usize {
    bytes.saturating_add(bytes / 100)
}
