//! The steps of transactions that are items of a shard's log. An encoded step is its number, followed by its fields.

use bytes::Bytes;

use super::TransactionId;
use super::codec::{Field, take_field};
use super::part::Part;

/// A step of a transaction. Its reply is the log clock, or null if the validation has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogStep {
    /// 0: validates a participant's part, locks its keys, and stores its writes.
    Prepare {
        /// The transaction.
        id: TransactionId,
        /// After this time the leader asks the deciding shard for the outcome.
        timeout_ms: u64,
        /// The shard's part.
        part: Part,
    },
    /// 1: validates the deciding shard's part, runs its writes, and records the decision.
    Commit {
        /// The transaction.
        id: TransactionId,
        /// The shards that have prepared the transaction.
        participants: Vec<u128>,
        /// Earlier commits to forget, as in [`Self::Forget`].
        finished: Vec<TransactionId>,
        /// The shard's part.
        part: Part,
    },
    /// 2: runs or drops the writes of a prepared transaction, and unlocks its keys. Any other transaction is ignored.
    Finish {
        /// The transaction.
        id: TransactionId,
        /// Whether the deciding shard has committed the transaction.
        is_committed: bool,
    },
    /// 3: forgets commits that all their participants have finished.
    Forget(Vec<TransactionId>),
    /// 4: caches the body of a script that a proxy runs, as EVAL does.
    CacheScript(Bytes),
}

impl LogStep {
    /// Whether an encoded step is [`Self::Prepare`] or [`Self::Commit`].
    pub(crate) const fn has_part(encoded: &[u8]) -> bool {
        matches!(encoded, [0 | 1, ..])
    }
}

impl Field for LogStep {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Prepare { id, timeout_ms, part } => {
                (0_u8, (*id, *timeout_ms)).put(out);
                part.put(out);
            }
            Self::Commit { id, participants, finished, part } => {
                (1_u8, *id).put(out);
                participants.put(out);
                finished.put(out);
                part.put(out);
            }
            Self::Finish { id, is_committed } => (2_u8, (*id, *is_committed)).put(out),
            Self::Forget(finished) => (3_u8, finished.clone()).put(out),
            Self::CacheScript(body) => (4_u8, body.clone()).put(out),
        }
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        Some(match u8::take_from(rest)? {
            0 => Self::Prepare { id: take_field(rest)?, timeout_ms: take_field(rest)?, part: take_field(rest)? },
            1 => Self::Commit {
                id: take_field(rest)?,
                participants: take_field(rest)?,
                finished: take_field(rest)?,
                part: take_field(rest)?,
            },
            2 => Self::Finish { id: take_field(rest)?, is_committed: take_field(rest)? },
            3 => Self::Forget(take_field(rest)?),
            4 => Self::CacheScript(take_field(rest)?),
            _ => return None,
        })
    }
}
