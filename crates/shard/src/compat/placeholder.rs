//! The items that a dry run (`evaluation.rs`) logs in place of those that must not run.
//!
//! A placeholder is a command that no release knows. So it needs no new entry format, and changes nothing on any
//! replica.

use resp::Arguments;

use crate::entry::{CommandHead, Reader, put_command};

/// The name of the placeholder for a refused item. Its argument is the error for the client.
const REFUSED: &[u8] = b"refused by the master";
/// The whole placeholder for an item that its connection submits again.
const DEFERRED: &[u8] = b"\0\0*1\r\n$22\r\ndeferred by the master\r\n";

pub(crate) fn put_refused(bytes: &mut Vec<u8>, error: &[u8]) {
    let mut raw = Vec::new();
    resp::write_command(&mut raw, [REFUSED, error]);
    put_command(bytes, CommandHead::of(0), &raw);
}

/// The client's error, if the command is the placeholder for a refused item.
pub(crate) fn refusal(command: Arguments<'_>) -> Option<&[u8]> {
    command.get(1).filter(|_| command.name() == REFUSED)
}

pub(crate) fn put_deferred(bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(DEFERRED);
}

/// Whether the placeholder for a deferred item comes next.
pub(crate) fn is_at_deferred(reader: &Reader<'_>) -> bool {
    reader.rest().starts_with(DEFERRED)
}
