//! MIGRATE: sends keys to another server with RESTORE, and removes them here.
//!
//! 1. MIGRATE watches the keys, and reads them from the shard with DUMP and PEXPIRETIME.
//! 2. It sends RESTORE to the target.
//! 3. It deletes each key here, if the key is still unchanged.
//! 4. If a key has changed meanwhile, MIGRATE starts again with that key. If a key is gone, MIGRATE sends DEL to the
//!    target.
//!
//! Redis blocks all other commands while it migrates. Cairn does not, so a key may change between steps 1 and 3.
//! Because of step 4, a key is always on at least one of the servers, and its last value ends up at the target. A key
//! that is deleted here or expires meanwhile is also deleted at the target, as if MIGRATE had come later.
//!
//! Until the call ends, no other client may write the key at the target: such a write is lost, because MIGRATE assumes
//! that the target has the value that it sent. Two calls for the same key wait for each other (`migrating` of the
//! replica).
//!
//! If SETSLOT has announced a migration of the keys' slot to the node that MIGRATE names, these steps are skipped, and
//! the whole slot migrates instead (`control::ControlPlane::hand_off_slot`).

mod target;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::MigrateArgs;
use keyspace::{Context, WatchMark};
use resp::Value;
use shard::Precondition;
use slot::Slot;

use super::Connection;
use crate::not_done::error_line;
use target::TargetClient;

/// The batch size: MIGRATE sends this many keys, and removes them before it sends more.
const KEYS_AT_ONCE: usize = 64;
/// The most attempts to send a key that keeps changing.
const ATTEMPTS_MAX: usize = 10;

const TOO_BUSY: &str = "ERR a key changes faster than it can be migrated: it was copied, and stays";
const LED_BY_ANOTHER: &str = "UNCERTAIN another replica led this shard meanwhile: a key that was deleted here may still be at the target instance";

/// The error line that ends a MIGRATE.
type Refusal = String;

/// A dumped key, ready for RESTORE.
struct DumpedKey {
    condition: Precondition,
    payload: Vec<u8>,
    /// The key's remaining TTL; 0 if it does not expire.
    ttl_ms: u64,
}

impl Connection {
    pub(super) async fn migrate(&mut self, migration: &MigrateArgs) {
        match self.migrate_keys(migration).await {
            Ok(0) => self.exchange.reply.simple("NOKEY"),
            Ok(_) => self.exchange.reply.ok(),
            Err(refusal) => self.exchange.reply.error(refusal),
        }
    }

    /// Moves or copies all keys, and returns how many there were.
    async fn migrate_keys(&mut self, migration: &MigrateArgs) -> Result<usize, Refusal> {
        if let Some(count) = self.migrate_slot(migration).await? {
            return Ok(count);
        }
        let replica = Arc::clone(&self.session.replica);
        let (mut destination, mut count) = (TargetClient::new(self.io.node.process.connect, migration), 0);
        // Remove duplicates: a key that is named twice would already be gone the second time.
        let mut named = BTreeSet::new();
        let keys: Vec<_> = migration.keys.iter().filter(|key| named.insert(*key)).cloned().collect();
        for keys in keys.chunks(KEYS_AT_ONCE) {
            let _alone = replica.migrating.claim(self.session.context.database_byte(), keys).await;
            count += self.migrate_batch(keys, migration, &mut destination).await?;
        }
        destination.refused().map_or(Ok(count), Err)
    }

    /// Migrates the whole slot of the keys, if SETSLOT has announced its migration to the target. Returns how many of
    /// the keys existed.
    async fn migrate_slot(&mut self, migration: &MigrateArgs) -> Result<Option<usize>, Refusal> {
        let Some(key) = migration.keys.first().filter(|_| !migration.copies) else { return Ok(None) };
        let slot = Slot::of_key(key);
        let Some((source, target)) =
            self.session.routing.announced_migration(&self.io.node, slot, &migration.host, &migration.port)
        else {
            return Ok(None);
        };
        let marks = self.marks(&migration.keys).await;
        let given = control::hand_off_slot(&self.io.node.control, slot, source, target).await;
        given.map_err(|why| error_line(why).to_string())?;
        Ok(Some(marks.iter().filter(|mark| mark.present).count()))
    }

    /// Moves or copies a few keys, and returns how many there were.
    async fn migrate_batch(
        &mut self,
        keys: &[Vec<u8>],
        migration: &MigrateArgs,
        destination: &mut TargetClient<'_>,
    ) -> Result<usize, Refusal> {
        let term = self.leading_term();
        let (mut left, mut count, mut are_sent, mut lost) = (keys.to_vec(), 0, false, None);
        for _ in 0..ATTEMPTS_MAX {
            let packed = self.pack(&left).await?;
            if are_sent {
                left.retain(|key| packed.iter().all(|packed| packed.condition.key != *key));
                if !left.is_empty() && self.leading_term() != term {
                    // Another replica led the shard meanwhile and may have migrated the missing keys. Do not delete
                    // them at the target, which may have the only copies.
                    return Err(LED_BY_ANOTHER.to_owned());
                }
                destination.delete(&left).await?;
            }
            if packed.is_empty() || lost.is_some() {
                return lost.map_or(Ok(count), Err);
            }
            // In a retry, the keys at the target came from this call, so RESTORE may replace them.
            let (accepted, failure) = destination.restore(&packed, migration.replaces || are_sent).await;
            let accepted_count = accepted.len();
            left = if migration.copies { Vec::new() } else { self.remove_unchanged(accepted).await? };
            count += accepted_count - left.len();
            if left.is_empty() {
                return failure.map_or(Ok(count), Err);
            }
            // If the connection is lost, the next round still deletes those keys at the target that were deleted here.
            (are_sent, lost) = (true, failure);
        }
        Err(TOO_BUSY.to_owned())
    }

    /// The term in which this replica last led its shard.
    fn leading_term(&self) -> u64 {
        self.session.replica.leading_term.load(Ordering::Acquire)
    }

    /// Runs DUMP and PEXPIRETIME on the keys, and returns the dumps of those that exist.
    async fn pack(&mut self, keys: &[Vec<u8>]) -> Result<Vec<DumpedKey>, Refusal> {
        // Record the keys' watch marks BEFORE the dumps, so that a change in between is noticed.
        let marks = self.marks(keys).await;
        let database = self.session.context.database_byte();
        let mut replies = Vec::new();
        for key in keys {
            for name in [&b"DUMP"[..], b"PEXPIRETIME"] {
                let mut raw = Vec::new();
                resp::write_command(&mut raw, [name, key]);
                if !self.exchange.staged.has_capacity(raw.len()) {
                    replies.extend(self.run_staged().await);
                }
                self.exchange.staged.read(database, &raw);
                // These replies are not for the client.
                self.exchange.staged.reply_bytes_max = Some(usize::MAX);
            }
        }
        replies.extend(self.run_staged().await);
        let now_ms = self.io.node.control.time_ms();
        let mut values = Values(&replies);
        let mut packed = Vec::new();
        for (key, mark) in keys.iter().zip(marks) {
            let (dumped, expires_at_ms) = (values.next()?, values.next()?);
            // -2: the key has expired since its dump.
            let (Value::Bulk(payload), Value::Integer(expires_at_ms @ -1..)) = (dumped, expires_at_ms) else {
                continue;
            };
            let ttl_ms = u64::try_from(expires_at_ms).map_or(0, |at| at.saturating_sub(now_ms).max(1));
            packed.push(DumpedKey { condition: Precondition { database, key: key.clone(), mark }, payload, ttl_ms });
        }
        Ok(packed)
    }

    async fn marks(&self, keys: &[Vec<u8>]) -> Vec<WatchMark> {
        let data = self.session.replica.shard.data.read().await;
        let wall_ms = self.io.node.control.time_ms();
        let context = Context::of_read(self.session.context.database(), data.clock_ms(), wall_ms, 0);
        keys.iter().map(|key| data.watch_mark(&context, key)).collect()
    }

    /// Deletes the sent keys that have not changed since their dump, and returns the keys that have changed.
    async fn remove_unchanged(&mut self, sent: Vec<Precondition>) -> Result<Vec<Vec<u8>>, Refusal> {
        let mut replies = Vec::new();
        for condition in &sent {
            let mut raw = Vec::new();
            resp::write_command(&mut raw, [b"DEL", &condition.key[..]]);
            if !self.exchange.staged.has_capacity(raw.len() + condition.key.len()) {
                replies.extend(self.run_staged().await);
            }
            self.exchange.staged.transaction(std::slice::from_ref(condition), 1);
            self.exchange.staged.transaction_command(condition.database, &raw);
        }
        replies.extend(self.run_staged().await);
        let mut values = Values(&replies);
        let mut changed = Vec::new();
        for condition in sent {
            if matches!(values.next()?, Value::Null | Value::NullArray) {
                changed.push(condition.key);
            }
        }
        Ok(changed)
    }
}

/// A parser that yields this node's own encoded replies one by one.
struct Values<'a>(&'a [u8]);

impl Values<'_> {
    /// Parses the next reply. An error reply becomes an `Err`.
    fn next(&mut self) -> Result<Value, Refusal> {
        let (value, length) =
            resp::parse_reply(self.0).ok().flatten().expect("a node answers each command it is given");
        self.0 = &self.0[length..];
        match value {
            Value::Error(line) => Err(String::from_utf8_lossy(&line).into_owned()),
            value => Ok(value),
        }
    }
}
