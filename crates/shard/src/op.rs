//! The commands of a batch, and the bounds on their number and size. `batch.rs` has a diagram.

use resp::{ArgumentRanges, Arguments};
use slot::Slot;

use crate::blocked::BlockedId;
use crate::entry::{self, Item};

/// A batch accepts no further commands beyond this size, unless they are few: see [`fits_batch`]. When the batch is
/// sealed, the commands of blocked clients may add up to this many bytes again.
pub(crate) const BATCH_BYTES_MAX: usize = 64 * 1024;
/// The limit for a batch of at most [`RUN_OPS_MAX`] commands, which shares its sync among large values.
pub(crate) const WIDE_BATCH_BYTES_MAX: usize = 4 * BATCH_BYTES_MAX;
/// The most commands that a connection adds to a batch at once. This limits the number of replies per entry.
pub(crate) const RUN_OPS_MAX: usize = 1024;

/// Whether one batch may have this many commands and bytes.
pub(crate) const fn fits_batch(op_count: usize, bytes: usize) -> bool {
    bytes <= if op_count <= RUN_OPS_MAX { WIDE_BATCH_BYTES_MAX } else { BATCH_BYTES_MAX }
}

/// One command of a batch. The variant says where apply finds it: in the log entry, or among the batch's reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    /// The next command or transaction in the log entry.
    Item,
    /// The next command in the log entry, which blocks its client if it finds nothing. It is the only command of its
    /// `Run`.
    MayBlock,
    /// The next command in the log entry, which is retried for a blocked client. It belongs to no `Run`.
    Blocked(BlockedId),
    /// A piggybacked read, which follows a write of its connection and is not logged. Holds its database, and the range
    /// of its RESP array in the batch's reads.
    Read { database: u8, start: u32, end: u32 },
}

/// A cursor over a batch's commands that yields the hash slot of each. Redirect errors need the slot.
pub(crate) struct Slots<'a> {
    items: &'a [u8],
    reads: &'a [u8],
}

impl<'a> Slots<'a> {
    /// `items` is the body of a log entry: its encoded commands, without the header.
    pub(crate) const fn new(items: &'a [u8], reads: &'a [u8]) -> Self {
        Self { items, reads }
    }

    /// The slot of the next command; `None` if it has no keys.
    pub(crate) fn of(&mut self, op: Op, ranges: &mut ArgumentRanges) -> Option<Slot> {
        match op {
            Op::Item | Op::MayBlock | Op::Blocked(_) => {
                let mut reader = entry::Reader::of_items(self.items, ranges);
                let slot = slot_of_item(&mut reader);
                let left = reader.rest().len();
                self.items = &self.items[self.items.len() - left..];
                slot
            }
            Op::Read { start, end, .. } => {
                let raw = self.reads.get(start as usize..end as usize)?;
                slot_of(resp::parse_stored(raw, ranges).ok()?)
            }
        }
    }
}

pub(crate) fn slot_of_item(reader: &mut entry::Reader<'_>) -> Option<Slot> {
    match reader.item().ok()? {
        Item::Command => slot_of(reader.command().ok()?.1),
        // All keys of the transaction belong to one shard, so any of their slots will do.
        Item::Transaction { preconditions, commands } => {
            let mut slot = preconditions.first().map(|condition| Slot::of_key(condition.key));
            for _ in 0..commands {
                slot = slot_of(reader.command().ok()?.1).or(slot);
            }
            slot
        }
        Item::Close(_) | Item::Step(_) | Item::Evaluated { .. } => None,
    }
}

fn slot_of(arguments: Arguments<'_>) -> Option<Slot> {
    commands::slot_of(commands::resolve(arguments).ok()?, arguments).ok()?
}

pub(crate) fn offset(length: usize) -> u32 {
    u32::try_from(length).expect("a run's reads are bounded by client-query-buffer-limit, below 4 GiB")
}
