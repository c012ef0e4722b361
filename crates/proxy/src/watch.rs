//! The WATCH of a proxy client. The leader reports the state of the keys, and the proxy sends that state with EXEC. All
//! replicas of a shard agree on the state of a key, so the WATCH survives a failover.

use std::collections::{BTreeMap, BTreeSet};

use control::ShardMap;
use keyspace::WatchMark;
use shard::Precondition;
use slot::Slot;
use topology::ShardId;

/// The most keys that one session may watch.
pub const WATCHED_MAX: usize = 65_535;
/// The most bytes of their names.
pub const WATCHED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The error for either limit.
pub const TOO_MANY_WATCHED: &str = "ERR too many keys are watched by this client";

/// The state of a WATCH, until EXEC or UNWATCH.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// The slots of the watched keys.
    pub slots: BTreeSet<Slot>,
    /// The state of each key and the shard that has reported it, by database and key.
    keys: BTreeMap<(u8, Vec<u8>), (ShardId, WatchMark)>,
    key_bytes: usize,
    /// A leader that runs Cairn 0.2 keeps watched keys in the backend connection. EXEC must run on the connection to
    /// this shard.
    pub(crate) bound: Option<ShardId>,
    /// It is unknown whether the watched keys have changed, so EXEC replies as if they had.
    pub(crate) is_lost: bool,
}

impl Watch {
    /// Records that a leader of `shard` keeps watched keys in its backend connection.
    pub(crate) fn bind(&mut self, shard: ShardId) {
        self.is_lost |= self.bound.replace(shard).is_some_and(|earlier| earlier != shard);
    }

    /// Adds keys with their state. A key that is already watched keeps its first state.
    ///
    /// # Errors
    /// If the client watches too many keys.
    pub(crate) fn add(&mut self, shard: ShardId, watched: Vec<Precondition>) -> Result<(), &'static str> {
        for Precondition { database, key, mark } in watched {
            let key = (database, key);
            if self.keys.contains_key(&key) {
                continue;
            }
            if self.keys.len() == WATCHED_MAX || self.key_bytes + key.1.len() > WATCHED_BYTES_MAX {
                return Err(TOO_MANY_WATCHED);
            }
            self.key_bytes += key.1.len();
            self.keys.insert(key, (shard, mark));
        }
        Ok(())
    }

    /// Marks the WATCH as lost if a watched slot is no longer on its shard: a key's state means nothing on another one.
    pub(crate) fn follow(&mut self, shard_map: &ShardMap) {
        let has_left = |slot, shard| shard_map.shard_of(slot).is_some_and(|now| now != shard);
        self.is_lost |= self.keys.iter().any(|((_, key), (shard, _))| has_left(Slot::of_key(key), *shard))
            || self.bound.is_some_and(|shard| self.slots.iter().all(|slot| has_left(*slot, shard)));
    }

    /// A shard on which keys are watched, if there is one.
    pub(crate) fn any_shard(&self) -> Option<ShardId> {
        self.bound.or_else(|| self.keys.values().next().map(|(shard, _)| *shard))
    }

    /// Divides the keys between two watches; `None` if there are fewer than two.
    pub fn halves(mut self) -> Option<[Self; 2]> {
        let middle = self.keys.keys().nth(self.keys.len() / 2).filter(|_| self.keys.len() > 1)?.clone();
        let second = self.keys.split_off(&middle);
        Some([self.keys, second].map(|keys| Self {
            slots: keys.keys().map(|(_, key)| Slot::of_key(key)).collect(),
            key_bytes: keys.keys().map(|(_, key)| key.len()).sum(),
            keys,
            bound: self.bound,
            is_lost: self.is_lost,
        }))
    }

    /// The watched keys, without their databases.
    pub fn key_names(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.keys().map(|(_, key)| &key[..])
    }

    /// The preconditions for EXEC, by shard.
    pub(crate) fn by_shard(&self) -> BTreeMap<ShardId, Vec<Precondition>> {
        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        for ((database, key), (shard, mark)) in &self.keys {
            by_shard.entry(*shard).or_default().push(Precondition {
                database: *database,
                key: key.clone(),
                mark: *mark,
            });
        }
        by_shard
    }
}
