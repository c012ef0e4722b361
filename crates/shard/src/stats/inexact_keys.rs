//! Counts and logs the keys that may differ between this node and a Redis that it follows or feeds.

use std::collections::BTreeSet;

use parking_lot::Mutex;

const KEYS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 200;

/// The first such keys since the node has started, each with its database.
#[derive(Default)]
pub struct InexactKeys(Mutex<BTreeSet<(usize, Vec<u8>)>>);

impl InexactKeys {
    /// Logs a key, unless it is known. `other` names the other server.
    pub fn record(&self, database: usize, key: &[u8], other: &str, reason: &str) {
        let name = &key[..key.len().min(NAME_BYTES_MAX)];
        let mut keys = self.0.lock();
        if keys.len() < KEYS_MAX && keys.insert((database, name.to_vec())) {
            let end = if keys.len() == KEYS_MAX { ". Further keys are not logged" } else { "" };
            tracing::warn!(
                "the key \"{}\" in database {database} may differ on {other}: {reason}{end}",
                name.escape_ascii()
            );
        }
    }

    /// How many keys were logged.
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }
}
