//! Reads that select keys by their content, and so concern all shards.
//!
//! Each shard collects a [`Record`] for each of its keys that matches. The node that the client has asked gathers the
//! records of all shards, and writes the reply. A server without a cluster does both steps itself.

use keyspace::{Context, Keyspace};
use resp::Reply;

use crate::{Args, Outcome};

/// The most bytes that the records of one shard may have.
const RECORDS_BYTES_MAX: usize = 160 << 20;

/// The two steps of a query. Both get all arguments.
pub struct Query {
    /// Adds the records of one shard.
    pub collect: fn(&Keyspace, &mut Args<'_>, &Context, &mut Records<'_>) -> Outcome,
    /// Writes the reply from the records of all shards, which are in the order of their keys.
    pub write: fn(&mut Args<'_>, &[Record], &mut Reply) -> Outcome,
}

/// What a query has found in one key, in a form that only the query knows.
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// The content.
    pub bytes: Vec<u8>,
}

/// The records of one shard.
pub struct Records<'a> {
    records: Vec<Record>,
    byte_count: usize,
    admits: &'a dyn Fn(&[u8]) -> Outcome<bool>,
}

impl<'a> Records<'a> {
    /// `admits` says whether a key belongs to the shard's result, or fails the query.
    pub fn new(admits: &'a dyn Fn(&[u8]) -> Outcome<bool>) -> Self {
        Self { records: Vec::new(), byte_count: 0, admits }
    }

    /// Adds a record for a key, unless the shard does not serve the key. Fails if the user may not read the key.
    pub fn add(&mut self, key: &[u8], content: impl FnOnce() -> Outcome<Vec<u8>>) -> Outcome {
        if !(self.admits)(key)? {
            return Ok(());
        }
        let record = Record { key: key.to_vec(), bytes: content()? };
        self.byte_count += key.len() + record.bytes.len();
        self.records.push(record);
        match self.byte_count {
            ..=RECORDS_BYTES_MAX => Ok(()),
            _ => Err("ERR the query has more than 160 MiB of results on one shard: narrow it".into()),
        }
    }

    /// The records.
    pub fn into_vec(self) -> Vec<Record> {
        self.records
    }
}
