//! CLUSTERSCAN: scans all keys of a cluster, even while slots migrate between nodes.
//!
//! ```text
//! cursor: order-{tag}-position    the cursor 0 starts a scan, and is returned when the scan is complete
//! ```
//!
//! The hash tag maps to the next slot to scan, so clients send the cursor to the node that owns that slot. The position
//! is a SCAN cursor. It is valid only on a node that has the keys in the same order. On another master the scan of the
//! slot restarts, and some keys are returned twice.

use keyspace::{Context, Keyspace, SCAN_DONE, scan_from, scan_slot};
use resp::Reply;
use slot::Slot;

use super::scan::ScanOptions;
use crate::args::Args;
use crate::error::{CommandResult, KeyError};

const BEGIN: &[u8] = b"0";

/// Where the scan continues.
struct Cursor<'a> {
    slot: Slot,
    /// Identifies the key order for which the position is valid.
    order: &'a str,
    position: u64,
}

impl<'a> Cursor<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        let (order, rest) = std::str::from_utf8(text).ok()?.split_once("-{")?;
        let (_, position) = rest.split_once("}-")?;
        let is_number = !position.is_empty() && position.bytes().all(|byte| byte.is_ascii_digit());
        let position = position.parse().ok().filter(|_| is_number)?;
        Some(Self { slot: Slot::of_key(text), order, position })
    }

    fn first(slot: Slot) -> String {
        format!("0-{{{}}}-0", slot.tag())
    }
}

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
pub(super) fn cluster_scan(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let text = args.bytes()?;
    let cursor = if text == BEGIN { None } else { Some(Cursor::parse(text).ok_or(KeyError::ClusterCursor)?) };
    let (options, only) = ScanOptions::parse_with_slot(keyspace, args)?;
    let Some(cursor) = cursor else {
        // Reply with the first real cursor. The client then sends it to the node that owns its slot.
        return finish(Cursor::first(only.unwrap_or(Slot::FIRST)), &[], reply);
    };
    if only.is_some_and(|only| only != cursor.slot) {
        return Err(KeyError::CursorOfAnotherSlot.into());
    }
    let order = format!("{:08x}", keyspace.order_id());
    let goes_on = cursor.order == order && cursor.position != SCAN_DONE && scan_slot(cursor.position) == cursor.slot;
    let position = if goes_on { cursor.position } else { scan_from(cursor.slot) };
    // Stop at the end of this shard's consecutive slot range: other nodes serve the slots after it.
    let last = if only.is_some() { cursor.slot } else { context.last_slot.unwrap_or(cursor.slot).max(cursor.slot) };
    let page = keyspace.scan_until(context, position, last, options.count, |key| options.wants(context, &key));
    let next = if page.cursor != SCAN_DONE {
        format!("{order}-{{{}}}-{}", scan_slot(page.cursor).tag(), page.cursor)
    } else {
        let behind = Slot::new(last.number() + 1).filter(|_| only.is_none());
        behind.map_or_else(|| "0".to_owned(), Cursor::first)
    };
    let names: Vec<&[u8]> = page.keys.iter().map(|key| key.name).collect();
    finish(next, &names, reply)
}

fn finish(next: String, keys: &[&[u8]], reply: &mut Reply) -> CommandResult {
    reply.array(2);
    reply.bulk(next);
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.bulk(key));
    Ok(())
}
