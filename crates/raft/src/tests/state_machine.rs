//! A state machine that records what it applied, and owners that record the outcomes of their proposals.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::ids::LogId;
use crate::log_store::SnapshotReader;
use crate::protocol::codec::Reader;
use crate::state_machine::{CommittedEntry, Frozen, ProposalOwner, Rejection, StateMachine};

/// The state cannot be frozen directly after a payload that ends with this.
pub(super) const PART: &[u8] = b"part of a write";
/// A payload that ends with this takes three seconds to apply.
pub(super) const SLOW: &[u8] = b"slow write";

/// One notification that the owner of a proposal received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed(LogId),
    Rejected(Rejection),
    Applied(LogId),
    /// The proposal's owner was dropped without a notification.
    Unknown,
}

/// The notifications that all proposal owners have received, each with the number of its proposal.
pub(super) type Outcomes = Arc<Mutex<Vec<(u64, Outcome)>>>;

pub(super) struct TestOwner {
    number: u64,
    outcomes: Outcomes,
    answered: bool,
}

impl TestOwner {
    pub(super) fn new(number: u64, outcomes: Outcomes) -> Self {
        Self { number, outcomes, answered: false }
    }

    fn record(&self, heard: Outcome) {
        self.outcomes.lock().push((self.number, heard));
    }
}

impl ProposalOwner for TestOwner {
    fn committed(&mut self, id: LogId) {
        self.record(Outcome::Committed(id));
    }

    fn rejected(mut self, reason: Rejection) {
        self.answered = true;
        self.record(Outcome::Rejected(reason));
    }
}

impl Drop for TestOwner {
    fn drop(&mut self) {
        if !self.answered {
            self.record(Outcome::Unknown);
        }
    }
}

/// The state of a replica, and how it got there.
#[derive(Default)]
pub(super) struct Memory {
    pub(super) entries: Vec<(LogId, Bytes)>,
    /// When each entry was applied, in virtual milliseconds.
    pub(super) trace: Vec<(LogId, u128)>,
    pub(super) installs: usize,
}

pub(super) struct TestStateMachine {
    pub(super) memory: Arc<Mutex<Memory>>,
    pub(super) start: Instant,
}

impl StateMachine for TestStateMachine {
    type Owner = TestOwner;
    type Frozen = TestFrozen;

    async fn apply(&mut self, entries: Vec<CommittedEntry<TestOwner>>) {
        for entry in entries {
            if entry.payload.as_ref().is_some_and(|payload| payload.ends_with(SLOW)) {
                tokio::time::sleep(Duration::from_secs(3)).await;
            }
            let mut memory = self.memory.lock();
            let elapsed = (Instant::now() - self.start).as_millis();
            memory.trace.push((entry.id, elapsed));
            if let Some(payload) = entry.payload {
                memory.entries.push((entry.id, payload));
            }
            drop(memory);
            if let Some(mut owner) = entry.owner {
                owner.answered = true;
                owner.record(Outcome::Applied(entry.id));
            }
        }
    }

    fn can_freeze(&self) -> bool {
        self.memory.lock().entries.last().is_none_or(|(_, payload)| !payload.ends_with(PART))
    }

    async fn freeze(&mut self) -> TestFrozen {
        TestFrozen(self.memory.lock().entries.clone().into_iter())
    }

    async fn install<R: SnapshotReader>(&mut self, _last: LogId, mut chunks: R) -> io::Result<()> {
        let mut all = BytesMut::new();
        while let Some(chunk) = chunks.read().await? {
            all.put_slice(&chunk);
        }
        let mut reader = Reader::new(all.freeze());
        let mut entries = Vec::new();
        while reader.remaining() > 0 {
            let id = LogId { term: reader.u64().unwrap(), index: reader.u64().unwrap() };
            let length = reader.u32().unwrap() as usize;
            entries.push((id, reader.bytes(length).unwrap()));
        }
        let mut memory = self.memory.lock();
        memory.entries = entries;
        memory.installs += 1;
        Ok(())
    }
}

pub(super) struct TestFrozen(std::vec::IntoIter<(LogId, Bytes)>);

impl Frozen for TestFrozen {
    fn poll_chunk(&mut self, _: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        let Some((id, bytes)) = self.0.next() else { return Poll::Ready(Ok(None)) };
        let mut out = BytesMut::new();
        out.put_u64(id.term);
        out.put_u64(id.index);
        out.put_u32(bytes.len() as u32);
        out.put_slice(&bytes);
        Poll::Ready(Ok(Some(out.freeze())))
    }
}
