//! Plans SCAN for a proxy client. The iteration goes through the slots in order, so each page comes from one shard.
//!
//! The shard map may be stale, so the shard has the last word. It answers only if it serves the cursor's slot, and ends
//! the page where its own slots end. If the slot has migrated since the previous page, the shard sees that by the
//! cursor's tag, and starts the slot again (`scan.rs` in the `keyspace` crate).

use commands::Args;
use control::ShardMap;
use keyspace::{SCAN_DONE, scan_from, scan_slot};
use resp::Arguments;
use slot::Slot;

use super::{Destination, Part, Plan};
use crate::merge::Merge;

/// Plans the next page of a SCAN. Returns `None` if the cursor is invalid, or if no slot is assigned to a shard.
pub(super) fn plan(arguments: Arguments<'_>, shard_map: &ShardMap) -> Option<Plan> {
    let cursor = Args::new(arguments, 1).cursor().ok()?;
    let from = scan_slot(cursor);
    let mut owned = Slot::all().skip(from.index()).filter_map(|slot| Some((slot, shard_map.shard_of(slot)?)));
    let Some((first, shard)) = owned.next() else {
        // The cursor is past the last assigned slot, so no key is left.
        return (cursor != SCAN_DONE).then(|| Plan { parts: Vec::new(), merge: Merge::EndOfScan });
    };
    let bound = owned.find(|(_, other)| *other != shard).map(|(slot, _)| slot);
    let start = if first == from { cursor } else { scan_from(first) }.to_string();
    let words = arguments.iter().enumerate().map(|(at, word)| if at == 1 { start.as_bytes() } else { word });
    let mut raw = Vec::new();
    resp::write_command(&mut raw, words);
    Some(Plan { parts: vec![Part { raw, to: Destination::Slot(first), replies: 1 }], merge: Merge::Page { bound } })
}
