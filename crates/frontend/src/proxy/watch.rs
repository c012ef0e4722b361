//! The WATCH of a proxy client. The leader reports the state of the keys, and the proxy sends that state with EXEC. All
//! replicas of a shard agree on the state of a key, so the WATCH survives a failover.

use std::collections::{BTreeMap, BTreeSet};

use control::ShardMap;
use keyspace::WatchMark;
use shard::Precondition;
use slot::Slot;
use topology::ShardId;

/// The limits on one session's watched keys: their number, and their total bytes.
pub(crate) const WATCHED_MAX: usize = 65_535;
pub(crate) const WATCHED_BYTES_MAX: usize = 16 * 1024 * 1024;
pub(crate) const TOO_MANY_WATCHED: &str = "ERR too many keys are watched by this client";

/// The state of a WATCH, until EXEC or UNWATCH.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Watch {
    /// The shard of the watched keys.
    pub(crate) shard: ShardId,
    pub(crate) slots: BTreeSet<Slot>,
    /// The state of each key, by database and key.
    keys: BTreeMap<(u8, Vec<u8>), WatchMark>,
    key_bytes: usize,
    /// A leader that runs Cairn 0.2 keeps watched keys in the backend connection. EXEC must run on that connection.
    pub(crate) is_bound: bool,
    /// It is unknown whether the watched keys have changed, so EXEC replies as if they had.
    pub(crate) is_lost: bool,
}

impl Watch {
    pub(crate) fn new(shard: ShardId) -> Self {
        let (slots, keys) = (BTreeSet::new(), BTreeMap::new());
        Self { shard, slots, keys, key_bytes: 0, is_bound: false, is_lost: false }
    }

    /// Records that a WATCH has run on `shard`, which may differ from the planned shard after a slot migration.
    pub(crate) fn confirm(&mut self, shard: ShardId) {
        self.is_lost |= self.shard != shard && (self.is_bound || !self.keys.is_empty());
        self.shard = shard;
    }

    /// Adds keys with their state. A key that is already watched keeps its first state.
    ///
    /// # Errors
    /// If the client watches too many keys.
    pub(crate) fn add(&mut self, watched: Vec<Precondition>) -> Result<(), &'static str> {
        for Precondition { database, key, mark } in watched {
            let key = (database, key);
            if self.keys.contains_key(&key) {
                continue;
            }
            if self.keys.len() == WATCHED_MAX || self.key_bytes + key.1.len() > WATCHED_BYTES_MAX {
                return Err(TOO_MANY_WATCHED);
            }
            self.key_bytes += key.1.len();
            self.keys.insert(key, mark);
        }
        Ok(())
    }

    /// Marks the WATCH as lost if a watched slot is no longer on its shard: a key's state means nothing on another one.
    pub(crate) fn follow(&mut self, shard_map: &ShardMap) {
        self.is_lost |= self.slots.iter().any(|slot| shard_map.shard_of(*slot).is_some_and(|now| now != self.shard));
    }

    /// The preconditions for EXEC.
    pub(crate) fn preconditions(&self) -> Vec<Precondition> {
        let precondition = |((database, key), mark): (&(u8, Vec<u8>), &WatchMark)| Precondition {
            database: *database,
            key: key.clone(),
            mark: *mark,
        };
        self.keys.iter().map(precondition).collect()
    }
}
