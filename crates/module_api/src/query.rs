//! Reads that select keys by their content, and so concern all shards.
//!
//! Each shard collects a [`Record`] for each of its keys that matches. The node that the client has asked gathers the
//! records of all shards, and writes the reply. A server without a cluster does both steps itself.

use std::cell::Cell;
use std::time::Duration;

use keyspace::{Context, Keyspace};
use resp::Reply;
use slot::{Slot, SlotSet};

use crate::{Args, Outcome};

/// The most bytes that the records of one shard may have.
const RECORDS_BYTES_MAX: usize = 160 << 20;

const NOT_READABLE: &str =
    "NOPERM current user doesn't have read permission to one or more keys that match the specified filter";

/// The two steps of a query. Both get all arguments.
pub struct Query {
    /// Adds the records of one shard.
    pub collect: fn(&Keyspace, &mut Args<'_>, &Context, &mut Records<'_>) -> Outcome,
    /// Writes the reply from the records of all shards, which are in the order of their keys.
    pub write: fn(&mut Args<'_>, &[Record], &dyn QueryHost, &mut Reply) -> Outcome,
}

/// What a query has found in one key, in a form that only the query knows.
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// The content.
    pub bytes: Vec<u8>,
}

/// The node that runs a query.
pub trait QueryHost {
    /// Fails if a query that has taken this many steps of its [`crate::Budget`] must stop. `timeout_ms` is the query's
    /// own limit.
    fn check(&self, steps: u64, timeout_ms: Option<u64>) -> Outcome;

    /// Fails if the node has no memory for a query whose largest collection, such as its rows or its encoded part, has
    /// this size. The node allows for the copies that lie between a collection and the reply.
    fn check_memory(&self, bytes: usize) -> Outcome;

    /// How long the query has run.
    fn elapsed_ms(&self) -> f64 {
        0.0
    }

    /// How long ago a transaction across shards has last changed, on this shard, the kind of data that the query reads.
    fn transaction_age(&self) -> Option<Duration> {
        None
    }

    /// Records that the query fails only because its index is being built. The node may run the query again.
    fn await_index(&self, _timeout_ms: Option<u64>) {}

    /// Keeps the rest of a result until the client has not read it for `idle_ms`. Returns the id of the cursor.
    fn open_cursor(&self, _cursor: Box<dyn Cursor>, _idle_ms: u64) -> Outcome<i64> {
        Err("ERR WITHCURSOR is not supported inside MULTI or a script".into())
    }
}

/// The rest of a query's result.
pub trait Cursor: Send {
    /// Writes the next page. `count` changes the size of the pages. Returns whether more rows follow.
    fn write_page(&mut self, count: Option<usize>, reply: &mut Reply) -> bool;

    /// The memory of the rows.
    fn allocated_bytes(&self) -> usize;
}

type KeyTest<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The keys that belong to one shard's result.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The slots that the shard serves; `None` for all.
    pub slots: Option<&'a SlotSet>,
    /// Whether the user may read a key; `None` if the user may read all keys.
    pub may_read: Option<KeyTest<'a>>,
}

impl Scope<'_> {
    /// Whether every key belongs to the result.
    pub fn is_all(self) -> bool {
        self.slots.is_none() && self.may_read.is_none()
    }

    /// Whether the shard serves a key, and the user may read the key.
    #[inline]
    pub fn contains(self, slot: Slot, key: &[u8]) -> bool {
        self.slots.is_none_or(|slots| slots.contains(slot)) && self.may_read.is_none_or(|may_read| may_read(key))
    }
}

/// The records of one shard.
pub struct Records<'a> {
    /// The keys that the query may use.
    pub scope: Scope<'a>,
    /// The node.
    pub host: &'a dyn QueryHost,
    /// Identifies what the query has read besides keys, such as the definition of an index. Only the records of shards
    /// with the same number may be merged.
    pub definition: Cell<u64>,
    records: Vec<Record>,
    byte_count: usize,
}

impl<'a> Records<'a> {
    /// No records.
    pub fn new(scope: Scope<'a>, host: &'a dyn QueryHost) -> Self {
        Self { scope, host, definition: Cell::new(0), records: Vec::new(), byte_count: 0 }
    }

    /// Adds a record for a key, unless the shard does not serve the key. Fails if the user may not read the key.
    pub fn add(&mut self, key: &[u8], content: impl FnOnce() -> Outcome<Vec<u8>>) -> Outcome {
        if self.scope.slots.is_some_and(|slots| !slots.contains(Slot::of_key(key))) {
            return Ok(());
        }
        if self.scope.may_read.is_some_and(|may_read| !may_read(key)) {
            return Err(NOT_READABLE.into());
        }
        self.push(Record { key: key.to_vec(), bytes: content()? })
    }

    /// Adds a record that the query has built itself from keys in its [`Scope`].
    pub fn push(&mut self, record: Record) -> Outcome {
        self.byte_count += record.key.len() + record.bytes.len();
        self.records.push(record);
        Self::check_size(self.byte_count)?;
        self.host.check_memory(self.byte_count)
    }

    /// Fails if the records of one shard must not have this many bytes.
    pub fn check_size(byte_count: usize) -> Outcome {
        match byte_count {
            ..=RECORDS_BYTES_MAX => Ok(()),
            _ => Err("ERR the query has more than 160 MiB of results on one shard: narrow it".into()),
        }
    }

    /// The records.
    pub fn into_vec(self) -> Vec<Record> {
        self.records
    }
}
