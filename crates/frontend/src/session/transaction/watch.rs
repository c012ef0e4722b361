//! WATCH: the watched keys of a session, with their state at that moment.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::{Context, Keyspace};
use proxy::watch::{TOO_MANY_WATCHED, WATCHED_BYTES_MAX, WATCHED_MAX};
use resp::Arguments;
use shard::{Precondition, Replica};

use crate::session::ReadAccess;
use crate::session::context::CommandContext;

/// The keys that a session watches. EXEC makes them preconditions of its transaction.
#[derive(Default)]
pub(super) struct Watches {
    keys: Vec<Precondition>,
    /// The database and the name of each key that WATCH has added.
    names: BTreeSet<(u8, Vec<u8>)>,
    key_bytes: usize,
    /// The replica on which the keys were watched.
    replica: Option<Arc<Replica>>,
}

impl Watches {
    pub(super) fn keys(&self) -> &[Precondition] {
        &self.keys
    }

    pub(super) fn held_bytes(&self) -> usize {
        // `names` has a second copy of each key.
        2 * (self.key_bytes + size_of_val(&self.keys[..]))
    }

    /// Adds the keys of a WATCH, with their current state.
    pub(super) fn add(
        &mut self,
        arguments: Arguments<'_>,
        replica: &Arc<Replica>,
        context: &CommandContext,
        reading: &mut ReadAccess<'_>,
    ) -> Result<(), &'static str> {
        let (wall_ms, database) = (reading.wall_ms, context.database_byte());
        for key in arguments.iter().skip(1) {
            let name = (database, key.to_vec());
            if self.names.contains(&name) {
                continue;
            }
            if self.keys.len() == WATCHED_MAX || self.key_bytes + key.len() > WATCHED_BYTES_MAX {
                return Err(TOO_MANY_WATCHED);
            }
            let keyspace = reading.data();
            let read = Context::of_read(context.database(), keyspace.clock_ms(), wall_ms, 0);
            self.keys.push(Precondition { database, key: key.to_vec(), mark: keyspace.watch_mark(&read, key) });
            self.key_bytes += key.len();
            self.names.insert(name);
        }
        self.replica.get_or_insert_with(|| Arc::clone(replica));
        Ok(())
    }

    /// Adds keys whose state was recorded earlier.
    pub(super) fn extend(&mut self, mut watched: Vec<Precondition>) {
        self.key_bytes += watched.iter().map(|watched| watched.key.len()).sum::<usize>();
        self.keys.append(&mut watched);
    }

    /// Whether the keys were watched on a replica other than `replica`.
    pub(super) fn are_elsewhere(&self, replica: &Arc<Replica>) -> bool {
        !self.keys.is_empty() && self.replica.as_ref().is_some_and(|watched_on| !Arc::ptr_eq(watched_on, replica))
    }

    pub(super) fn clear(&mut self) {
        self.keys.clear();
        self.names.clear();
        (self.key_bytes, self.replica) = (0, None);
    }

    pub(super) fn take(&mut self) -> Vec<Precondition> {
        std::mem::take(self).keys
    }
}

pub(crate) fn is_unchanged(keyspace: &Keyspace, condition: &Precondition, now_ms: u64, wall_ms: u64) -> bool {
    let context = Context::of_read(usize::from(condition.database), now_ms, wall_ms, 0);
    keyspace.is_unchanged(&context, &condition.key, condition.mark)
}
