//! The options that HSCAN, SSCAN and ZSCAN share. SCAN, which scans keys, is in `keys/scan.rs`.

use keyspace::Context;

use crate::args::Args;
use crate::error::CommandError;

/// The default COUNT: how many elements one scan call visits.
const COUNT_DEFAULT: usize = 10;

/// What a scan returns with each element, unless an option leaves it out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanExtra {
    /// HSCAN returns the value of each field.
    Values,
    /// ZSCAN returns the score of each member.
    Scores,
    /// SSCAN returns only the members.
    Nothing,
}

/// The options of HSCAN, SSCAN and ZSCAN.
pub(crate) struct ScanOptions<'a> {
    pattern: Option<&'a [u8]>,
    /// COUNT: how many elements one call visits; always positive.
    pub(crate) count: usize,
    /// Whether only the elements are returned, without values or scores.
    pub(crate) elements_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// Takes MATCH and COUNT, and NOVALUES or NOSCORES if `extra` allows it. No other arguments may follow.
    pub(crate) fn parse(args: &mut Args<'a>, extra: ScanExtra) -> Result<Self, CommandError> {
        let mut options = Self { pattern: None, count: COUNT_DEFAULT, elements_only: false };
        while !args.is_empty() {
            if args.keyword("COUNT") {
                let count = args.integer()?;
                options.count = usize::try_from(count).ok().filter(|&count| count > 0).ok_or(CommandError::Syntax)?;
            } else if args.keyword("MATCH") {
                options.pattern = Some(args.bytes()?);
            } else if args.keyword("NOVALUES") {
                if extra != ScanExtra::Values {
                    return Err(CommandError::NoValuesToLeaveOut);
                }
                options.elements_only = true;
            } else if args.keyword("NOSCORES") {
                if extra != ScanExtra::Scores {
                    return Err(CommandError::NoScoresToLeaveOut);
                }
                options.elements_only = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Whether an element passes the MATCH filter.
    pub(crate) fn matches(&self, context: &Context, element: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| context.matches_glob(pattern, element, false))
    }
}
