//! The commands that need whole values from several shards: RENAME, COPY, SORT, the set algebra and the like.
//!
//! The proxy fetches the values with DUMP, runs the command on its own copies, and writes the changed keys back with
//! RESTORE and DEL. Of a key that the command only overwrites, it fetches only whether it exists.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use commands::KeySpecFlags;
use keyspace::{Context, Effects, EventClasses, Keyspace, TouchedKey, Value};
use resp::ArgumentRanges;
use shard::{EventOverride, Operation, REPLY_BYTES_MIN};

use super::attempt::Attempt;
use super::command::{Command, scratch_keyspace};
use super::moves::bulks_of;
use super::sender::{bulk_of, count_of};
use super::{BYTES_MAX, KEYS_MAX, NO_MEMORY_IN_PROXY, Stop, TOO_MANY_BYTES, TOO_MANY_KEYS};
use crate::node::ProxyNode;

/// The copies run at time 0, so that nothing expires that has not expired on its own shard.
const NOW_MS: u64 = 0;

/// A reply may take a command's working memory divided by this number, because a DUMP is copied on its way to a shard.
const REPLY_SHARE: usize = 4;
/// The node's memory is measured before a command that needs more than this.
const UNMEASURED_BYTES: u64 = 1 << 20;

/// The database and the name of a key.
type Key = (u8, Vec<u8>);

/// The proxy's copies of the keys of one command.
struct Copies<'a> {
    node: &'a ProxyNode,
    command: Command<'a>,
    keyspace: Keyspace,
    fetched_bytes: usize,
}

/// Runs a command on copies of its keys.
pub(super) async fn run_on_copies(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let (Command { spec, arguments, operation }, mut needs_value) = (command, BTreeMap::<Key, bool>::new());
    for (number, (_, key)) in command.keys().enumerate() {
        let is_overwritten = spec.key_use(number, arguments).contains(KeySpecFlags::OW);
        let database = commands::target_database(spec, arguments).filter(|_| is_overwritten);
        *needs_value.entry((database.unwrap_or(operation.database), key.to_vec())).or_default() |= !is_overwritten;
    }
    let mut copies =
        Copies { node: attempt.sender.node, command, keyspace: scratch_keyspace(attempt), fetched_bytes: 0 };
    copies.fetch(attempt, needs_value).await?;
    let of_patterns = copies.keys_of_patterns()?;
    copies.fetch(attempt, of_patterns.into_iter().map(|key| (key, true)).collect()).await?;
    let linked = copies.linked_keys();
    copies.fetch(attempt, linked).await?;

    copies.keyspace.track_changes(true);
    copies.keyspace.report_events(EventClasses::parse(b"AE").expect("these are letters of the directive"));
    let reply = copies.run(command)?;
    if spec.is_write() {
        copies.write_back(attempt).await?;
    }
    Ok(reply)
}

impl Copies<'_> {
    /// Builds a command for a key's database.
    fn on<'w>(&self, database: u8, words: impl IntoIterator<Item = &'w [u8]>) -> Operation {
        Operation { database, ..self.command.derive(words) }
    }

    fn run_here(&mut self, operation: &Operation) -> Result<Bytes, Stop> {
        let mut ranges = ArgumentRanges::default();
        let (spec, arguments) = operation.parse(&mut ranges).expect("the proxy wrote the command");
        self.run(Command { operation, spec, arguments })
    }

    /// Runs a command on the copies. Ends the transaction if this node has no memory for the command or its reply.
    fn run(&mut self, command: Command<'_>) -> Result<Bytes, Stop> {
        let (Command { operation, spec, arguments }, home) = (command, self.node.control.home());
        let mut context = command.context(NOW_MS);
        context.working_bytes_max = home.shard.limits.working_bytes_max();
        let needed_bytes = commands::allocation_estimate(spec, &self.keyspace, arguments, &context)
            .map_err(|_| Stop::refused(commands::TooMuchWork::ERROR))?;
        if needed_bytes > UNMEASURED_BYTES {
            self.node.stats.memory.measure();
        }
        let (bytes_max, mut reply) =
            (home.shard.limits.working_bytes_max(), self.node.stats.memory.new_reply(operation.protocol));
        if needed_bytes > bytes_max as u64 {
            return Err(Stop::refused(NO_MEMORY_IN_PROXY));
        }
        reply.set_limit((bytes_max / REPLY_SHARE).max(REPLY_BYTES_MIN));
        commands::run_write(spec, &mut self.keyspace, arguments, &context, &mut reply);
        if reply.has_overflowed() || context.check_memory().is_err() {
            return Err(Stop::refused(NO_MEMORY_IN_PROXY));
        }
        Ok(reply.into_bytes().into())
    }

    /// Copies keys from their shards. A key whose value is not needed gets an empty string.
    async fn fetch(&mut self, attempt: &mut Attempt<'_, '_>, keys: BTreeMap<Key, bool>) -> Result<(), Stop> {
        let mut reads = Vec::new();
        for ((database, key), needs_value) in &keys {
            let shard = attempt.shard_of(key)?;
            reads.push((shard, self.on(*database, [if *needs_value { &b"DUMP"[..] } else { b"EXISTS" }, key])));
            reads.push((shard, self.on(*database, [&b"PEXPIRETIME"[..], key])));
        }
        let replies = attempt.run_or_stop(reads).await?;
        self.fetched_bytes += replies.iter().map(Bytes::len).sum::<usize>();
        if self.fetched_bytes > BYTES_MAX {
            return Err(Stop::refused(TOO_MANY_BYTES));
        }
        for ((database, key), [value, expiry]) in keys.keys().zip(replies.as_chunks().0) {
            if let Some(payload) = bulk_of(value) {
                let expires_at_ms = count_of(expiry).unwrap_or_default().to_string();
                let restore = self
                    .on(*database, [&b"RESTORE"[..], key, expires_at_ms.as_bytes(), &payload, b"ABSTTL", b"REPLACE"]);
                Stop::at_error(self.run_here(&restore)?)?;
            } else if count_of(value) == Some(1) {
                let context = Context::of_entry(usize::from(*database), NOW_MS, 0);
                self.keyspace.put(&context, key, Value::String(Vec::new(), false), None);
            }
        }
        Ok(())
    }

    /// The keys that are linked with the command's keys, and are not copied yet.
    fn linked_keys(&self) -> BTreeMap<Key, bool> {
        let database = self.command.operation.database;
        let context = Context::of_entry(usize::from(database), NOW_MS, 0);
        let linked = self.command.keys().flat_map(|(_, key)| self.keyspace.linked_keys(&context, key));
        linked.filter(|key| !self.keyspace.exists(&context, key)).map(|key| ((database, key), true)).collect()
    }

    /// The keys that the patterns of SORT form from its elements.
    fn keys_of_patterns(&mut self) -> Result<BTreeSet<Key>, Stop> {
        let (command, mut keys) = (self.command, BTreeSet::new());
        let patterns = commands::sort_patterns(command.spec, command.arguments);
        if patterns.is_empty() {
            return Ok(keys);
        }
        for element in bulks_of(&self.run_here(&command.derive([b"SORT_RO", command.word(1), b"BY", b"nosort"]))?) {
            let formed = patterns.iter().filter_map(|pattern| commands::key_of_pattern(pattern, &element));
            keys.extend(formed.map(|(key, _)| (command.operation.database, key)));
            if keys.len() > KEYS_MAX {
                return Err(Stop::refused(TOO_MANY_KEYS));
            }
        }
        Ok(keys)
    }

    /// Writes the keys that the command has changed to their shards, with the command's keyspace events.
    async fn write_back(&mut self, attempt: &mut Attempt<'_, '_>) -> Result<(), Stop> {
        let Effects { mut touched, events, .. } = self.keyspace.take_effects();
        touched.dedup();
        let mut writes = Vec::new();
        for TouchedKey { database, key } in &touched {
            let expiry = self.keyspace.expires_at_ms(&Context::of_entry(*database, NOW_MS, 0), key);
            let expires_at_ms = expiry.flatten().unwrap_or_default().to_string();
            let database = u8::try_from(*database).expect("there are 16 databases");
            let write = match bulk_of(&Stop::at_error(self.run_here(&self.on(database, [&b"DUMP"[..], key]))?)?) {
                Some(payload) => {
                    self.on(database, [&b"RESTORE"[..], key, expires_at_ms.as_bytes(), &payload, b"ABSTTL", b"REPLACE"])
                }
                None => self.on(database, [&b"DEL"[..], key]),
            };
            let mut of_key = events.iter().filter(|event| event.database == database && event.key == *key);
            let event = of_key.find_map(|event| EventOverride::named(event.name));
            writes.push((attempt.shard_of(key)?, Operation { event, ..write }));
        }
        attempt.run_or_stop(writes).await.map(drop)
    }
}
