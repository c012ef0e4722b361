//! Applies the deletions that a leader has proposed at its memory limit (evictor.rs).

use std::sync::atomic::Ordering;

use slot::Slot;

use super::items::holds;
use super::{Applied, EntryPosition, Turn};
use crate::entry::{EntryError, Item, Reader};

/// Applies an entry of evictions. The result is the same as in Cairn 0.1.0, which sees each eviction as a transaction
/// of one DEL. `is_local` means that this replica proposed the entry, so it counts the evicted keys.
pub(super) fn evict(
    turn: &mut Turn<'_>,
    reader: &mut Reader<'_>,
    position: &mut EntryPosition,
    is_local: bool,
) -> Applied {
    for _ in 0..position.header.items {
        let Item::Transaction { preconditions, commands: 1 } = reader.item()? else {
            return Err(EntryError::Malformed("an eviction that is no transaction"));
        };
        let (head, command) = reader.command()?;
        let key = command.get(1).ok_or(EntryError::Malformed("an eviction without a key"))?;
        let context = turn.context(position, head.database);
        let is_served = turn.data.fence.serves(Slot::of_key(key));
        let is_locked = turn.data.transactions.is_locked(Some(key));
        if is_served && !is_locked && preconditions.iter().all(|condition| holds(&turn.data, condition)) {
            turn.data.keyspace.begin_command();
            let is_evicted = turn.data.keyspace.evict(&context, key);
            if is_local && is_evicted {
                turn.shard.limits.memory.evicted.fetch_add(1, Ordering::Relaxed);
            }
            turn.handle_effects();
        }
        if !turn.touched.is_empty() {
            turn.serve_blocked_reads();
        }
        turn.let_readers_in();
    }
    Ok(())
}
