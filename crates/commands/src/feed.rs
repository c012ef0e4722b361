//! Propagates the changes that commands make to other servers, through the change feed of a shard.
//!
//! Feed consumers know the commands of Redis 7.0, and never expire or evict keys by themselves. So a command is
//! propagated verbatim only if its result depends on nothing but the data. Every other command is propagated as its
//! effect:
//!
//! ```text
//! propagated as       the client sends                  the feed carries
//! the command         RPUSH, ZADD, INCR, RENAME ...     the same command
//! an expiry time      EXPIRE k 10                       PEXPIREAT k 1700000010000
//! the result          SPOP s                            SREM s member
//!                     BLPOP a b 0                       LPOP b
//!                     XADD s * f v                      XADD s 1700000000000-0 f v
//! the whole value     SET k v EX 10                     SET k v PXAT 1700000010000
//!                     SUNIONSTORE d a b                 DEL d, SADD d ...
//! ```
//!
//! FLUSHALL and the writes of modules are propagated verbatim too. A command whose row states no
//! [`Propagation`] is propagated as whole values.
//!
//! The propagated bytes must be identical on all replicas, and in all versions that know the format of the feed. So a
//! code change that alters these bytes needs a new feed format, or a new version of the [`Semantics`].

mod stream_state;
mod streams;
mod value;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use keyspace::{Collection, Context, Expired, Keyspace, Semantics, TouchedKey};
use resp::{Arguments, Value, parse_reply, write_command};

use crate::spec::{ChangedFields, Handler, Propagation, Spec, StreamChange};

/// Under `Semantics::V1`, a key is propagated again if a command changes it again after this many other keys.
pub(crate) const LOOK_BACK_KEYS: usize = 64;

pub use stream_state::{StreamState, without_stream_state};

/// Encodes commands for the change feed. The commands added since the last [`FeedEncoder::end`] form one atomic unit.
#[derive(Default)]
pub struct FeedEncoder {
    /// The encoded commands of the atomic units that have ended.
    stream: Vec<u8>,
    /// The database that the feed has last selected; `None`: the next command must be preceded by a SELECT.
    selected: Option<usize>,
    /// The commands of the current atomic unit, which has not ended yet.
    groups: Vec<CommandBlock>,
    /// The latest expiry time that the commands of the ended units set on a hash field.
    field_expiry_ms: Option<u64>,
    /// Set if the commands have changed a stream that has state which only Redis 8.8 stores: IDMP data or released
    /// entries.
    stream_state: Option<StreamState>,
}

/// Commands that are propagated together, as one MULTI/EXEC transaction if there are several.
struct CommandBlock {
    bytes: Vec<u8>,
    count: usize,
    /// The databases of the block's first and last command.
    databases: (usize, usize),
    /// Set if the block is a single command that Redis 7.0 does not know. Inside a transaction, such a command would
    /// abort all the others.
    is_standalone: bool,
    /// The expiry time that a standalone command sets on hash fields.
    field_expiry_ms: Option<u64>,
}

/// A position to which [`FeedEncoder::roll_back`] returns.
#[derive(Clone, Copy)]
pub struct FeedMark {
    groups: usize,
    /// The byte length, command count and databases of the last command block at that position.
    last: (usize, usize, (usize, usize)),
}

/// A command that has run, with everything that is needed to propagate it.
pub struct Change<'a> {
    /// The command's row in the command table.
    pub spec: &'a Spec,
    /// The command's arguments.
    pub arguments: Arguments<'a>,
    /// The context in which the command ran.
    pub context: &'a Context,
    /// The command's reply, in RESP2 or RESP3.
    pub reply: &'a [u8],
    /// The keys that the command has changed.
    pub touched: &'a [TouchedKey],
    /// The keys and fields that the command has removed because they had expired.
    pub expired: &'a [Expired],
}

impl FeedEncoder {
    /// Adds a command.
    fn push<I>(&mut self, database: usize, words: I)
    where
        I: IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>,
    {
        write_command(self.begin(database), words);
    }

    /// Adds a command that sets or removes the TTL of hash fields. Redis 6.2 does not know it.
    fn push_field_ttl(&mut self, database: usize, words: Vec<&[u8]>, field_expiry_ms: Option<u64>) {
        let mut bytes = Vec::new();
        write_command(&mut bytes, words);
        self.groups.push(CommandBlock {
            bytes,
            count: 1,
            databases: (database, database),
            is_standalone: true,
            field_expiry_ms,
        });
    }

    /// Starts a command for this database, and returns the buffer to write it to.
    fn begin(&mut self, database: usize) -> &mut Vec<u8> {
        if self.groups.last().is_none_or(|group| group.is_standalone) {
            self.groups.push(CommandBlock {
                bytes: Vec::new(),
                count: 0,
                databases: (database, database),
                is_standalone: false,
                field_expiry_ms: None,
            });
        }
        let group = self.groups.last_mut().expect("there is one now");
        if group.databases.1 != database {
            write_command(&mut group.bytes, ["SELECT", &database.to_string()]);
        }
        group.databases.1 = database;
        group.count += 1;
        &mut group.bytes
    }

    /// The current position, for [`FeedEncoder::roll_back`].
    pub fn mark(&self) -> FeedMark {
        let last = self.groups.last().map(|group| (group.bytes.len(), group.count, group.databases));
        FeedMark { groups: self.groups.len(), last: last.unwrap_or_default() }
    }

    /// Discards the commands added since the mark, because their changes were undone.
    pub fn roll_back(&mut self, mark: FeedMark) {
        self.groups.truncate(mark.groups);
        if let Some(group) = self.groups.last_mut() {
            group.bytes.truncate(mark.last.0);
            (group.count, group.databases) = (mark.last.1, mark.last.2);
        }
    }

    /// Ends the current atomic unit. Feed consumers see all of its commands, or none.
    pub fn end(&mut self) {
        for CommandBlock { bytes, count, databases, field_expiry_ms, .. } in self.groups.drain(..) {
            self.field_expiry_ms = self.field_expiry_ms.max(field_expiry_ms);
            if self.selected != Some(databases.0) {
                write_command(&mut self.stream, ["SELECT", &databases.0.to_string()]);
            }
            if count > 1 {
                write_command(&mut self.stream, ["MULTI"]);
            }
            self.stream.extend_from_slice(&bytes);
            if count > 1 {
                write_command(&mut self.stream, ["EXEC"]);
            }
            self.selected = Some(databases.1);
        }
    }

    /// Adds a PING, which shows feed consumers that the replication link is alive.
    pub fn ping(&mut self) {
        self.end();
        write_command(&mut self.stream, ["PING"]);
    }

    /// Propagates the function libraries, given as a FUNCTION DUMP payload.
    pub fn functions(&mut self, payload: &[u8]) {
        match payload {
            [] => self.push(0, ["FUNCTION", "FLUSH"]),
            _ => self.push(0, [b"FUNCTION", &b"RESTORE"[..], payload, b"FLUSH"]),
        }
        self.end();
    }

    /// Propagates a command that changes the definitions of search indexes.
    pub fn index_change(&mut self, command: Arguments<'_>) {
        self.push(0, command.iter().collect::<Vec<_>>());
        self.end();
    }

    /// Marks a point at which a feed consumer may start: the next command is preceded by a SELECT.
    pub fn begin_entry(&mut self) {
        self.selected = None;
    }

    /// The length in bytes of the atomic units that have ended.
    pub fn len(&self) -> usize {
        self.stream.len()
    }

    /// Whether no ended atomic unit is waiting to be taken.
    pub fn is_empty(&self) -> bool {
        self.stream.is_empty()
    }

    /// Takes the bytes of the atomic units that have ended.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.stream)
    }

    /// Takes the latest expiry time that commands have set on a hash field since the last call. The caller needs it
    /// because not every feed consumer can store field TTLs.
    pub fn take_field_expiry_ms(&mut self) -> Option<u64> {
        self.field_expiry_ms.take()
    }

    /// Whether [`Self::propagate`] needs the command's whole reply. Otherwise it needs only the code of an error.
    pub fn needs_reply(spec: &Spec, semantics: Semantics) -> bool {
        match spec.propagation.under(semantics) {
            Propagation::Popped(..) | Propagation::Members => true,
            Propagation::Stream(kind) => kind != StreamChange::Claim,
            _ => false,
        }
    }

    /// Whether a call [needs its reply](Self::needs_reply), and that may have many elements.
    pub fn needs_long_reply(spec: &Spec, arguments: Arguments<'_>) -> bool {
        const FEW: RangeInclusive<i64> = 1..=100;
        let is_many = |count: &[u8]| !keyspace::parse_integer(count).is_some_and(|count| FEW.contains(&count));
        let pairs = arguments.iter().zip(arguments.iter().skip(1));
        let mut counts =
            pairs.filter(|(word, _)| word.eq_ignore_ascii_case(b"COUNT")).map(|(_, count)| count).peekable();
        match spec.propagation {
            Propagation::Members => arguments.get(2).is_some_and(is_many),
            Propagation::Popped(_, Some(_)) | Propagation::Stream(StreamChange::AutoClaim) => counts.any(is_many),
            Propagation::Stream(StreamChange::ReadGroup) => counts.peek().is_none() || counts.any(is_many),
            _ => false,
        }
    }

    /// Propagates the changes of a command.
    pub fn propagate(&mut self, keyspace: &Keyspace, change: &Change<'_>) {
        // Whether a read fails because of its size depends on the replica's limit for the reply.
        let is_read = matches!(change.spec.handler, Handler::Read(_)) && change.spec.stores_result.is_none();
        let is_error = change.reply.starts_with(if is_read { b"-WRONGTYPE" } else { b"-" });
        let how = if is_error { Propagation::Nothing } else { change.spec.propagation.under(change.context.semantics) };
        if !matches!(how, Propagation::Value) {
            self.propagate_expired(change.expired);
        }
        let expired_keys = change.expired.iter().filter(|expired| expired.field.is_none()).count();
        if change.touched.len() == expired_keys && !matches!(how, Propagation::Always | Propagation::Value) {
            return;
        }
        let (database, arguments) = (change.context.database, change.arguments);
        let put = |encoder: &mut Self, words: &[&[u8]]| encoder.push(database, words);
        let is_of_module = |key: &TouchedKey| {
            let found = keyspace.inspect_value(&quiet(change.context, key.database), &key.key);
            matches!(found, Some((keyspace::Value::Collection(Collection::Module(_)), _)))
        };
        match how {
            Propagation::Nothing => (),
            // Redis cannot copy the values of most modules.
            Propagation::Verbatim if change.spec.name == "COPY" && change.keys().any(is_of_module) => {
                change.keys().for_each(|key| self.propagate_value(keyspace, change.context, key));
            }
            Propagation::Verbatim | Propagation::Always => {
                self.begin(database).extend_from_slice(arguments.raw());
            }
            Propagation::Rewritten(rewrite) => {
                let mut words = arguments.iter().map(<[u8]>::to_vec).collect();
                rewrite(&mut words, change.context);
                self.push(database, words);
            }
            Propagation::First(count) => self.push(database, arguments.between(0..count.min(arguments.len()))),
            Propagation::Renamed(name, count) => {
                self.push(
                    database,
                    [name.as_bytes()].into_iter().chain(arguments.between(1..count)).collect::<Vec<_>>(),
                );
            }
            Propagation::Expiry => {
                change.keys().for_each(|key| self.propagate_expiry_time(keyspace, change.context, key))
            }
            Propagation::Popped(name, other_end) => {
                let Some((key, popped)) = change.reply_value().as_ref().and_then(key_and_popped) else { return };
                let name = other_end.filter(|(word, _)| follows_keys(change, word)).map_or(name, |(_, name)| name);
                put(self, &[name.as_bytes(), &key, popped.to_string().as_bytes()]);
            }
            Propagation::Members => match change.reply_value() {
                _ if !keyspace.exists(change.context, change.key()) => put(self, &[b"DEL", change.key()]),
                Some(Value::Bulk(member)) => put(self, &[b"SREM", change.key(), &member]),
                Some(members) => {
                    let members = members.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes);
                    let words = [b"SREM", change.key()].into_iter().chain(members);
                    self.push(database, words.collect::<Vec<_>>());
                }
                None => (),
            },
            Propagation::Fields(fields) => self.propagate_fields(keyspace, change, fields),
            Propagation::Stream(kind) => {
                if !streams::propagate(kind, self, keyspace, change) {
                    change.keys().for_each(|key| self.propagate_value(keyspace, change.context, key));
                }
            }
            Propagation::Value => change.keys().for_each(|key| self.propagate_value(keyspace, change.context, key)),
        }
    }

    /// Propagates the changes that no command made: expired keys and fields, and evicted keys.
    pub fn propagate_removed(
        &mut self,
        keyspace: &Keyspace,
        context: &Context,
        touched: &[TouchedKey],
        expired: &[Expired],
    ) {
        self.propagate_expired(expired);
        let is_propagated = |key: &TouchedKey| expired.iter().any(|expired| expired.key == *key);
        distinct(touched, context.semantics)
            .filter(|key| !is_propagated(key))
            .for_each(|key| self.propagate_value(keyspace, context, key));
    }

    /// Propagates the whole value of a key, as an atomic unit of its own.
    pub fn correct(&mut self, keyspace: &Keyspace, context: &Context, key: &TouchedKey) {
        self.propagate_value(keyspace, context, key);
        self.end();
    }

    fn propagate_expired(&mut self, mut expired: &[Expired]) {
        while let Some(first) = expired.first() {
            // Consecutive keys of the same database, or fields of the same hash, share one command.
            let is_like = |other: &Expired| match (&first.field, &other.field) {
                (None, None) => first.key.database == other.key.database,
                (Some(_), Some(_)) => first.key == other.key,
                _ => false,
            };
            let (these, rest) = expired.split_at(expired.iter().take_while(|other| is_like(other)).count());
            let words: Vec<&[u8]> = match first.field {
                None => [&b"DEL"[..]].into_iter().chain(these.iter().map(|key| &*key.key.key)).collect(),
                Some(_) => {
                    let fields = these.iter().filter_map(|expired| expired.field.as_deref());
                    [b"HDEL", &*first.key.key].into_iter().chain(fields).collect()
                }
            };
            self.push(first.key.database, words);
            expired = rest;
        }
    }

    fn propagate_expiry_time(&mut self, keyspace: &Keyspace, context: &Context, key: &TouchedKey) {
        let context = quiet(context, key.database);
        match keyspace.expires_at_ms(&context, &key.key) {
            None => self.push(key.database, [b"DEL", &*key.key]),
            Some(None) => self.push(key.database, [b"PERSIST", &*key.key]),
            Some(Some(expires_at_ms)) => {
                self.push(key.database, [b"PEXPIREAT", &*key.key, expires_at_ms.to_string().as_bytes()]);
            }
        }
    }
}

impl<'a> Change<'a> {
    /// The first key of the command.
    fn key(&self) -> &'a [u8] {
        self.arguments.get(1).unwrap_or_default()
    }

    /// The keys that the command has changed, without duplicates.
    fn keys(&self) -> impl Iterator<Item = &'a TouchedKey> {
        distinct(self.touched, self.context.semantics)
    }

    fn reply_value(&self) -> Option<Value> {
        debug_assert!(FeedEncoder::needs_reply(self.spec, self.context.semantics), "the reply may be incomplete");
        parse_reply(self.reply).ok().flatten().map(|(value, _)| value)
    }
}

fn distinct(touched: &[TouchedKey], semantics: Semantics) -> impl Iterator<Item = &TouchedKey> {
    let mut seen = (semantics >= Semantics::V2 && touched.len() > LOOK_BACK_KEYS).then(BTreeSet::new);
    touched.iter().enumerate().filter_map(move |(at, key)| {
        let is_first = match &mut seen {
            Some(seen) => seen.insert((key.database, &key.key)),
            None => !touched[at.saturating_sub(LOOK_BACK_KEYS)..at].contains(key),
        };
        is_first.then_some(key)
    })
}

/// Creates a context for reading the keys that a command has changed. Such a read counts neither as an access (LRU,
/// LFU) nor as a miss.
fn quiet(context: &Context, database: usize) -> Context {
    let mut quiet = Context::of_read(database, context.now_ms, context.wall_ms, 0);
    quiet.no_touch = true;
    quiet.ignore_missed();
    quiet
}

/// Extracts the key and the number of popped elements from a pop's reply, which is `key element`, `key member score` or
/// `key [element ...]`.
fn key_and_popped(reply: &Value) -> Option<(Vec<u8>, usize)> {
    let [key, popped, ..] = reply.as_array()? else { return None };
    Some((key.as_bytes()?.to_vec(), popped.as_array().map_or(1, <[Value]>::len)))
}

/// Whether this word follows the keys of the command.
fn follows_keys(change: &Change<'_>, word: &str) -> bool {
    let next = change.spec.keys(change.arguments).and_then(|positions| change.arguments.get(positions.last()? + 1));
    next.is_some_and(|next| next.eq_ignore_ascii_case(word.as_bytes()))
}

#[cfg(test)]
mod tests;
