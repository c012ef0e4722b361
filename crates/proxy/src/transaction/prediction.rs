//! Predicts the replies to a script's commands, so that a script across shards needs few round trips.
//!
//! Most calls of a script get the same reply in every run: `SET` gets `OK`, and a check finds what it usually finds. The
//! [`Predictor`] learns these replies. The script then continues with the predicted reply, and its command is
//! [`Deferred`] until the next message to its shard.
//!
//! Every deferred command runs before the commit, in its order on its shard, and its real reply is compared with the
//! prediction. If they differ, the attempt has no effect, and the next one predicts nothing. So a prediction changes no
//! result.

use std::collections::BTreeMap;

use bytes::Bytes;
use shard::Operation;
use topology::ShardId;

use super::Stop;
use crate::predictor::{CallSite, Predictor};

/// The limits of the deferred commands of an attempt. They also end a loop that only a wrong prediction keeps going.
const DEFERRED_COUNT_MAX: usize = 256;
const DEFERRED_BYTES_MAX: usize = 256 << 10;

/// What an attempt has assumed about the reply to a deferred command.
pub(super) enum Expected {
    Reply(CallSite, Bytes),
    /// Any reply but an error, which ends the transaction.
    Success,
}

/// The commands of an attempt that their shards have not got yet.
#[derive(Default)]
pub(super) struct Deferred {
    by_shard: BTreeMap<ShardId, (Vec<Operation>, Vec<Expected>)>,
    count: usize,
    bytes: usize,
    /// How many predicted replies have not been confirmed.
    unconfirmed_count: usize,
}

impl Deferred {
    pub(super) const fn is_full(&self) -> bool {
        self.count >= DEFERRED_COUNT_MAX || self.bytes >= DEFERRED_BYTES_MAX
    }

    /// Whether the attempt may have run on a wrong prediction.
    pub(super) const fn has_unconfirmed(&self) -> bool {
        self.unconfirmed_count > 0
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.by_shard.keys().copied()
    }

    pub(super) fn push(&mut self, shard: ShardId, operation: Operation, expected: Expected) {
        self.count += 1;
        self.bytes += operation.raw.len();
        self.unconfirmed_count += usize::from(matches!(expected, Expected::Reply(..)));
        let (operations, expectations) = self.by_shard.entry(shard).or_default();
        operations.push(operation);
        expectations.push(expected);
    }

    /// Takes the commands of a shard. [`Self::confirm`] must get their replies.
    pub(super) fn take(&mut self, shard: ShardId) -> (Vec<Operation>, Vec<Expected>) {
        let (operations, expectations) = self.by_shard.remove(&shard).unwrap_or_default();
        self.count -= operations.len();
        self.bytes -= operations.iter().map(|operation| operation.raw.len()).sum::<usize>();
        (operations, expectations)
    }

    /// Takes one reply for each expectation, and compares the two.
    pub(super) fn confirm(
        &mut self,
        predictor: &Predictor,
        expectations: Vec<Expected>,
        replies: &mut impl Iterator<Item = Bytes>,
    ) -> Result<(), Stop> {
        for expected in expectations {
            let reply = replies.next().ok_or(Stop::Unavailable(None))?;
            match expected {
                Expected::Success => drop(Stop::at_error(reply)?),
                Expected::Reply(_, predicted) if predicted == reply => self.unconfirmed_count -= 1,
                Expected::Reply(site, _) => {
                    predictor.observe(site, &reply);
                    return Err(Stop::Mispredicted);
                }
            }
        }
        Ok(())
    }
}
