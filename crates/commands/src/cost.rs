//! What the time of a call and the length of its reply depend on, as its row states it.

use keyspace::{Context, Keyspace, ListValue};
use resp::Arguments;

/// What a call costs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The length of its arguments, whatever the values are.
    Arguments,
    /// Also one element at an end of each of its lists.
    ListEnd,
    /// Also at most one pass over the values of its keys.
    Values,
    /// Anything more.
    Unknown,
}

/// For a pop with an optional count.
pub(crate) fn of_pop(arguments: Arguments<'_>) -> Cost {
    if arguments.len() == 2 { Cost::ListEnd } else { Cost::Values }
}

/// For XADD, which may also trim its stream.
pub(crate) fn of_stream_add(arguments: Arguments<'_>) -> Cost {
    if arguments.get(2) == Some(b"*") { Cost::Arguments } else { Cost::Values }
}

/// The length of the longest among the first and the last `count` elements of a list; 0 for any other key.
pub fn list_end_bytes(keyspace: &Keyspace, context: &Context, key: &[u8], count: usize) -> usize {
    let Ok(Some(list)) = keyspace.read::<ListValue>(context, key) else { return 0 };
    list.elements().take(count).chain(list.elements().rev().take(count)).map(|element| element.len()).max().unwrap_or(0)
}
