//! Reads the arguments of steps and reducers.

use keyspace::parse_integer;
use module_api::{Args, Error, Outcome};

use crate::limits::PROPERTIES_MAX;

pub(crate) const MISSING: &str = "Expected an argument, but none provided";
pub(crate) const NOT_CONVERTIBLE: &str = "Could not convert argument to expected type";
pub(crate) const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

pub(crate) fn bad_arguments(keyword: &str, reason: &str) -> Error {
    Error::new(format!("Bad arguments for {keyword}: {reason}"))
}

pub(crate) fn without_at(name: &str) -> &str {
    name.strip_prefix('@').unwrap_or(name)
}

pub(crate) fn check_properties(count: usize) -> Outcome {
    match count <= PROPERTIES_MAX {
        true => Ok(()),
        false => Err(Error::new(format!("The pipeline names more than {PROPERTIES_MAX} properties"))),
    }
}

/// Takes a count and that many words.
pub(crate) fn counted_words<'a>(args: &mut Args<'a>, keyword: &str) -> Outcome<Vec<&'a str>> {
    let count = count(args, keyword)?;
    if count > args.remaining() {
        return Err(bad_arguments(keyword, MISSING));
    }
    // A property takes at most three words: `path AS name`.
    check_properties(count.div_ceil(3))?;
    (0..count).map(|_| args.text()).collect()
}

pub(crate) fn count(args: &mut Args<'_>, keyword: &str) -> Outcome<usize> {
    let word = args.bytes().map_err(|_| bad_arguments(keyword, MISSING))?;
    let number = parse_integer(word).ok_or_else(|| bad_arguments(keyword, NOT_CONVERTIBLE))?;
    usize::try_from(number).map_err(|_| bad_arguments(keyword, OUT_OF_BOUNDS))
}
