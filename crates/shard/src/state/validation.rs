//! Validates the part of a transaction across shards against the data of its shard.

use keyspace::Context;
use slot::Slot;

use super::data::Data;
use crate::precondition::Precondition;
use crate::transaction::part::{Part, ReadSet};

impl Part {
    /// Whether the shard serves the keys, and no key is locked, has changed or has expired since it was first used.
    pub fn is_valid(&self, data: &Data) -> bool {
        let is_unchanged = |Precondition { database, key, mark }: &Precondition| {
            let context = Context::of_entry(usize::from(*database), data.clock_ms().max(self.time_ms), 0);
            data.serves(Slot::of_key(key))
                && !data.transactions.is_locked(Some(key))
                && data.is_unchanged(&context, key, *mark)
                && !data.expires_between(context.database, key, self.time_ms, data.clock_ms())
        };
        match &self.reads {
            ReadSet::Keys(keys) => keys.iter().all(is_unchanged),
            ReadSet::All(revision) => {
                data.revision() == *revision && !data.transactions.has_locks() && data.migrations.closed.is_empty()
            }
        }
    }
}
