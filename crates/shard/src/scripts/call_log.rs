//! The commands that a script has called, for MONITOR, SLOWLOG and INFO.
//!
//! A script may be aborted and run again. So its commands are collected, and reported only when its result is final.

use std::ops::Range;

use commands::{Flags, Spec};
use resp::{ArgumentRanges, Arguments, parse_stored};

/// The maximum size of a [`CallLog`]. Later calls of the script are not recorded.
const BYTES_MAX: usize = 32 << 20;

/// The commands that scripts have called, in order.
#[derive(Default)]
pub struct CallLog {
    /// The RESP array of each command, followed by its error reply if it failed.
    bytes: Vec<u8>,
    records: Vec<Record>,
}

struct Record {
    spec: &'static Spec,
    database: u8,
    nanoseconds: Option<u64>,
    bytes: Range<usize>,
}

/// A command that a script has called.
pub struct LoggedCall<'a> {
    /// The command's row in the command table.
    pub spec: &'static Spec,
    /// The command's arguments.
    pub arguments: Arguments<'a>,
    /// The database that the script had selected.
    pub database: u8,
    /// How long the command ran, if it was timed.
    pub nanoseconds: Option<u64>,
    /// The command's reply if it is an error; otherwise empty.
    pub error: &'a [u8],
}

impl CallLog {
    pub(crate) fn push(&mut self, call: &LoggedCall<'_>) {
        let (start, raw) = (self.bytes.len(), call.arguments.raw());
        if start + raw.len() + size_of_val(&self.records[..]) > BYTES_MAX || call.spec.flags.contains(Flags::INTERNAL) {
            return;
        }
        self.bytes.extend_from_slice(raw);
        self.bytes.extend_from_slice(call.error);
        let LoggedCall { spec, database, nanoseconds, .. } = *call;
        self.records.push(Record { spec, database, nanoseconds, bytes: start..self.bytes.len() });
    }

    /// Visits the calls.
    pub fn for_each(&self, mut visit: impl FnMut(LoggedCall<'_>)) {
        let mut ranges = ArgumentRanges::default();
        for Record { spec, database, nanoseconds, bytes } in &self.records {
            let bytes = &self.bytes[bytes.clone()];
            let arguments = parse_stored(bytes, &mut ranges).expect("the command was decoded before");
            let error = &bytes[arguments.raw().len()..];
            visit(LoggedCall { spec, arguments, database: *database, nanoseconds: *nanoseconds, error });
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Keeps the first `count` calls.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
        self.bytes.truncate(self.records.last().map_or(0, |last| last.bytes.end));
    }
}

impl std::fmt::Debug for CallLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.records.iter().map(|record| record.spec.name)).finish()
    }
}
