//! Loads the cold values that the commands of an entry will need, before apply takes the data lock. So readers do not
//! wait for the disk, and the disk gets all requests at once. A value that is missed here is loaded by its command.

use keyspace::{ColdKey, Keyspace};
use resp::{ArgumentRanges, Arguments};

use crate::entry::effects::Effect;
use crate::entry::{EntryKind, Item, Reader};
use crate::shard::Shard;

/// The most that is loaded ahead at once.
const BYTES_MAX: usize = 16 << 20;

/// Loads the values for these entries. Only the apply thread may call it.
pub(super) fn load_for_entries<'a>(shard: &Shard, payloads: impl Iterator<Item = &'a [u8]>) {
    let (mut wanted, mut ranges) = (ColdKeys::default(), ArgumentRanges::default());
    let data = shard.data.blocking().read();
    for payload in payloads {
        // Apply reports an entry that cannot be read.
        _ = each_command(payload, &mut ranges, &mut |database, arguments| {
            if let Ok(spec) = commands::resolve(arguments) {
                wanted.add(&data, database.into(), spec, arguments);
            }
        });
    }
    drop(data);
    if !wanted.is_empty() {
        wanted.load();
        wanted.give_to(&shard.data.blocking().read());
    }
}

/// Cold values that commands are about to use.
#[derive(Default)]
pub struct ColdKeys {
    keys: Vec<ColdKey>,
    bytes: usize,
}

impl ColdKeys {
    /// Adds the cold values that a command needs.
    pub fn add(&mut self, keyspace: &Keyspace, database: usize, spec: &commands::Spec, arguments: Arguments<'_>) {
        for (index, at) in spec.keys(arguments).into_iter().flatten().enumerate() {
            let key = arguments.get(at).filter(|_| self.bytes < BYTES_MAX);
            let cold = key.and_then(|key| keyspace.cold_key(database, key));
            if let Some(cold) = cold.filter(|_| spec.needs_value(index, arguments)) {
                self.bytes += cold.bytes();
                self.keys.push(cold);
            }
        }
    }

    /// Whether there is nothing to load.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Reads the values from the disk. It needs no lock.
    pub fn load(&self) {
        self.keys.iter().skip(1).for_each(ColdKey::read_ahead);
        self.keys.iter().for_each(|key| _ = key.load());
    }

    /// Lets the commands use the values.
    pub fn give_to(&self, keyspace: &Keyspace) {
        keyspace.add_loaded(&self.keys);
    }
}

fn each_command(payload: &[u8], ranges: &mut ArgumentRanges, visit: &mut dyn FnMut(u8, Arguments<'_>)) -> Option<()> {
    let (header, mut reader) = Reader::open(payload, ranges).ok()?;
    if header.kind == EntryKind::Evaluated {
        let mut ranges = ArgumentRanges::default();
        let mut effects = Reader::of_items(reader.take_part().ok().filter(|part| part.0 == 0)?.1, &mut ranges);
        while !effects.rest().is_empty() {
            if let Effect::Command(command) = effects.effect().ok()? {
                visit(command.database, command.arguments);
            }
        }
    } else if header.kind != EntryKind::Commands {
        return None;
    }
    for _ in 0..header.items {
        reader.tag().ok()?;
        let command_count = match reader.item().ok()? {
            Item::Command => 1,
            Item::Transaction { commands, .. } => commands,
            Item::Evaluated { .. } => 0,
            Item::Close(_) | Item::Step(_) => return None,
        };
        for _ in 0..command_count {
            let (head, arguments) = reader.command().ok()?;
            visit(head.database, arguments);
        }
    }
    Some(())
}
