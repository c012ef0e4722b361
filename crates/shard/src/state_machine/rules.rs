//! Applies the entries that change how commands run: settings, the fence and functions.

use bytes::Bytes;
use keyspace::Keyspace;
use resp::Reply;
use scripting::Manifests;

use super::Applied;
use super::turn::Turn;
use crate::batch::Batch;
use crate::entry::{EntryError, Header, Reader};
use crate::inbox::Delivery;
use crate::scripts::Functions;
use crate::state::data::{Data, change_fence};
use crate::state::settings::ShardSettings;

/// Applies an entry with settings of the shard.
pub(super) fn change_settings(
    known: &mut ShardSettings,
    keyspace: &mut Keyspace,
    reader: &mut Reader<'_>,
    header: Header,
) -> Applied {
    for _ in 0..header.items {
        let pair = reader.array()?;
        let text = |index| pair.get(index).and_then(|bytes| std::str::from_utf8(bytes).ok());
        let (Some(name), Some(value)) = (text(0), text(1)) else {
            return Err(EntryError::Malformed("a setting without a value"));
        };
        let unknown = EntryError::Malformed("a setting that this version does not know");
        known.take_pairs([(name, value)]).ok_or(unknown)?;
    }
    keyspace.set_settings(known.to_keyspace(keyspace.settings().hash_key));
    keyspace.set_accesses(known.accesses());
    Ok(())
}

/// Applies an entry that changes the fence or sets the hash function key of the hash tables.
pub(super) fn apply_fence_entry(data: &mut Data, reader: &mut Reader<'_>, header: Header) -> Applied {
    for _ in 0..header.items {
        if !change_fence(data, reader.array()?) {
            return Err(EntryError::Malformed("a change of the fence that this version does not know"));
        }
    }
    Ok(())
}

/// Applies an entry with all function libraries and search indexes. Returns whether the shard accepted them.
pub(super) fn replace_functions(turn: &mut Turn<'_>, reader: &mut Reader<'_>) -> Result<bool, EntryError> {
    let words = reader.array()?;
    let version = std::str::from_utf8(words.name()).ok().and_then(|text| text.parse().ok());
    let (Some(version), Some(payload)) = (version, words.get(1)) else {
        return Err(EntryError::Malformed("functions without a version"));
    };
    if version <= turn.data.functions_version() {
        return Ok(false);
    }
    let manifests = Manifests::decode(words.get(2).unwrap_or_default());
    let manifests = manifests.ok_or(EntryError::Malformed("manifests of libraries that cannot be read"))?;
    let loaded =
        Functions::load_with(version, Bytes::copy_from_slice(payload), &manifests, &turn.data.scripts.functions);
    let loaded = loaded.map_err(|_| EntryError::Malformed("functions that do not load"))?;
    let earlier = turn.set_functions(loaded.after(&turn.data.scripts.functions));
    turn.propagate_functions(&earlier);
    Ok(true)
}

/// Replies to the clients that have changed settings, functions or users.
pub(super) fn acknowledge(batch: &Batch, deliveries: &mut [Delivery], result: Result<(), &'static str>) {
    for run in &batch.runs {
        let delivery = &mut deliveries[usize::from(run.route.io)];
        let mut reply = Reply::over(std::mem::take(&mut delivery.bytes), run.protocol);
        match result {
            Ok(()) => reply.ok(),
            Err(why) => reply.error(why),
        }
        delivery.bytes = reply.into_bytes();
        delivery.parts.push((run.route, delivery.bytes.len()));
    }
}
