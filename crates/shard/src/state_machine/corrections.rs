//! Corrects the values that a consumer of the change feed may have computed differently.
//!
//! The feed carries a command such as TOPK.ADD as it is, and the value of its key at the end of the entry. So a script
//! or a pipeline sends each value once. A large value would flood the consumer, so its key is only counted and logged.

use std::collections::BTreeMap;

use commands::{Change, FeedEncoder, Flags};
use keyspace::{Collection, CollectionValue as _, Context, Field, Keyspace, ModuleValue, TouchedKey, Value};

use crate::stats::Stats;

/// A value is sent if it has at most this many bytes, plus `BYTES_PER_COMMAND_BYTE` for each byte of its commands.
const VALUE_BYTES_MAX: usize = 32 << 10;
const BYTES_PER_COMMAND_BYTE: usize = 4;
/// No value takes more memory than this for each byte that it saves.
const MEMORY_PER_SAVED_BYTE: usize = 128;

/// The keys of the current entry that may differ, by database and name, with the reason and the size of the commands.
#[derive(Default)]
pub(super) struct Corrections(BTreeMap<(usize, Box<[u8]>), Cause>);

#[derive(Clone, Copy)]
struct Cause {
    reason: &'static str,
    command_bytes: usize,
}

impl Corrections {
    pub(super) fn record(&mut self, Change { spec, arguments, touched, context, .. }: &Change<'_>) {
        let name = |key: &TouchedKey| (key.database, key.key.clone());
        let cause = match spec.origin {
            Some(origin) => (origin.module.redis_gaps.differs_on_redis)(spec.name, *arguments)
                .or_else(|| context.differs_on_redis.get())
                .map(|reason| Cause { reason, command_bytes: arguments.raw().len() / touched.len().max(1) }),
            None if self.0.is_empty() || !spec.flags.contains(Flags::MOVES_VALUE) => None,
            None => {
                touched.iter().find_map(|key| self.0.get(&name(key))).map(|cause| Cause { command_bytes: 0, ..*cause })
            }
        };
        let Some(cause) = cause else { return };
        for key in *touched {
            self.0.entry(name(key)).and_modify(|known| known.command_bytes += cause.command_bytes).or_insert(cause);
        }
    }

    /// Ends an entry. `feed` is `None` if the entry's format has no corrections.
    pub(super) fn send(&mut self, keyspace: &Keyspace, mut feed: Option<&mut FeedEncoder>, stats: &Stats) {
        for ((database, key), cause) in std::mem::take(&mut self.0) {
            let context = Context::of_entry(database, keyspace.clock_ms(), 0);
            context.ignore_missed();
            let Some((Value::Collection(Collection::Module(value)), _)) = keyspace.inspect_value(&context, &key) else {
                continue;
            };
            let is_small = fits(&value, VALUE_BYTES_MAX + BYTES_PER_COMMAND_BYTE * cause.command_bytes);
            match feed.as_mut().filter(|_| is_small) {
                Some(feed) => feed.correct(keyspace, &context, &TouchedKey { database, key }),
                None => stats.inexact_keys.record(database, &key, "a consumer of the change feed", cause.reason),
            }
        }
    }
}

/// Compares the saved size, because the memory of a value may differ between replicas.
fn fits(value: &ModuleValue, bytes_max: usize) -> bool {
    if value.allocated_bytes() / MEMORY_PER_SAVED_BYTE > bytes_max {
        return false;
    }
    let mut bytes = 0;
    value.save(&mut |field| bytes += if let Field::Bytes(text) = field { text.len() } else { size_of::<u64>() });
    bytes <= bytes_max
}
