//! The steps of a transaction that its coordinator sends to a backend connection.
//!
//! A step travels as the command [`STEP_COMMAND`] with one argument: the step's number and its fields, encoded as
//! [`Field`]s. The reply is RESP. Null means a conflict, and an error is for the client.

use bytes::Bytes;
use resp::Reply;
use shard::{Field, KeySet, Operation, Precondition, TransactionId, take_database, take_field};

use crate::encoded::{each, line};

/// The name of the command. It has no row in the command table, so no client and no script can call it.
pub const STEP_COMMAND: &[u8] = b"PROXY.TRANSACTION";
/// The reply to a step that needs an entry format which the shard's group may not write.
pub const UNSUPPORTED: &str = "UNSUPPORTED";
/// The reply to [`Step::Run`] if a watched key has changed.
pub const WATCH_FAILED: &str = "WATCHFAILED";

/// Identifies an attempt on a backend connection, and renews its reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptId {
    /// The same for all steps of the attempt.
    pub number: u64,
    /// How long the attempt keeps its reservation, or its locks, without a further step.
    pub lease_ms: u64,
}

/// A request to the leader of one shard. Each variant names its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Step {
    /// Reserves keys. 1 once they are reserved; 0 if the coordinator must ask again, which keeps its place.
    Reserve(AttemptId, KeySet),
    /// Runs commands in the attempt's workspace: a [`RunReply`], or [`WATCH_FAILED`].
    Run(AttemptId, Box<RunStep>),
    /// Checks that the keys of the workspace are unchanged: the log clock. With `is_last`, ends the attempt.
    Validate { attempt: AttemptId, is_last: bool },
    /// Logs the workspace as PREPARE: the log clock. With `checks_memory`, added data must fit `maxmemory`.
    Prepare { attempt: AttemptId, id: TransactionId, checks_memory: bool },
    /// Logs the workspace as COMMIT: the log clock.
    Commit { attempt: AttemptId, id: TransactionId, checks_memory: bool, decision: Box<Decision> },
    /// Ends an attempt that is not prepared: 0.
    End,
    /// Logs FINISH with a time that is not before `after_ms`: the log clock.
    Finish { id: TransactionId, is_committed: bool, after_ms: u64 },
    /// Logs that a commit is forgotten, with a time that is not before `after_ms`: the log clock.
    Forget { id: TransactionId, after_ms: u64 },
    /// Aborts a transaction unless it is committed: the time of the commit, or 0.
    Decide(TransactionId),
    /// Looks a script up by its hash: the body, which is empty without `wants_body`; or 0.
    FindScript { hash: Bytes, wants_body: bool },
    /// Caches a script: the log clock.
    CacheScript(Bytes),
    /// Asks for the function libraries: their version and payload, or 0 if they have this version.
    Functions(Option<u64>),
    /// Waits until the blocking command `raw` could get a reply from one of `keys`: 0.
    Await { database: u8, keys: Vec<Bytes>, raw: Bytes },
    /// Waits until the commands in [`Step::Await`] that the connection's writes have woken are served: 0.
    AwaitWoken,
    /// Asks for which of these keys, in any database, a client has been blocked for at least `age_ms`: an array of
    /// them.
    WaitedKeys { keys: Vec<Bytes>, age_ms: u64 },
    /// Asks whether the client's user may still run this blocking command: 0, or the error for the client.
    CheckPermission(Bytes),
}

/// The content of [`Step::Run`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunStep {
    /// Set in the attempt's first `Run` on the shard, which creates the workspace: the proposed time in ms since 1970.
    pub begin_ms: Option<u64>,
    /// The attempt may use any key of the shard.
    pub has_all_keys: bool,
    /// The client's watched keys on this shard.
    pub watched: Vec<Precondition>,
    /// The commands, in their order.
    pub operations: Vec<Operation>,
}

/// What the deciding shard needs besides its workspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The ids of the prepared shards.
    pub participants: Vec<u128>,
    /// Earlier commits that all their participants have finished.
    pub finished: Vec<TransactionId>,
    /// The latest time of the participants' PREPAREs, and of the FINISHes of `finished`.
    pub after_ms: u64,
}

/// The state of a workspace after [`Step::Run`]. The reply is an array of its fields, followed by the commands' replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunReply {
    /// The time at which its commands run, in ms since 1970.
    pub time_ms: u64,
    /// Whether it needs a log entry.
    pub needs_entry: bool,
    /// The length of its writes.
    pub write_bytes: usize,
    /// With all keys: how many slots the shard serves.
    pub slot_count: usize,
}

impl RunReply {
    /// Writes the reply. `replies` has the replies to `count` commands.
    pub fn write(self, count: usize, replies: &[u8], reply: &mut Reply) {
        reply.array(4 + count);
        reply.integer(self.time_ms.cast_signed());
        [self.needs_entry.into(), self.write_bytes, self.slot_count].into_iter().for_each(|field| reply.count(field));
        reply.raw(replies);
    }

    /// Parses the reply. Also returns the replies to the commands.
    pub(crate) fn parse(reply: &Bytes) -> Option<(Self, Vec<Bytes>)> {
        let mut elements = each(line(reply, b'*')?.1);
        let mut field = || u64::try_from(line(elements.next()?, b':')?.0).ok();
        let (time_ms, needs_entry) = (field()?, field()? == 1);
        let (write_bytes, slot_count) = (usize::try_from(field()?).ok()?, usize::try_from(field()?).ok()?);
        let replies = elements.map(|element| reply.slice_ref(element)).collect();
        Some((Self { time_ms, needs_entry, write_bytes, slot_count }, replies))
    }
}

impl Step {
    /// Whether CLIENT PAUSE WRITE holds the step.
    pub fn begins_to_write(&self) -> bool {
        matches!(self, Self::Prepare { .. } | Self::Commit { .. })
    }

    /// Encodes the step as a command.
    pub(crate) fn to_command(&self) -> Bytes {
        let mut command = Vec::new();
        resp::write_command(&mut command, [STEP_COMMAND, &self.encode()]);
        command.into()
    }
}

impl Field for AttemptId {
    fn put(&self, out: &mut Vec<u8>) {
        (self.number, self.lease_ms).put(out);
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        Some(Self { number: take_field(rest)?, lease_ms: take_field(rest)? })
    }
}

impl Field for Step {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Reserve(attempt, keys) => {
                let named =
                    if let KeySet::Named(keys) = keys { Some(Vec::from_iter(keys.iter().cloned())) } else { None };
                (0_u8, (*attempt, named)).put(out);
            }
            Self::Run(attempt, run) => {
                (1_u8, (*attempt, (run.begin_ms, run.has_all_keys))).put(out);
                run.watched.put(out);
                run.operations.put(out);
            }
            Self::Validate { attempt, is_last } => (2_u8, (*attempt, *is_last)).put(out),
            Self::Prepare { attempt, id, checks_memory } => (3_u8, (*attempt, (*id, *checks_memory))).put(out),
            Self::Commit { attempt, id, checks_memory, decision } => {
                (4_u8, (*attempt, (*id, *checks_memory))).put(out);
                decision.participants.put(out);
                decision.finished.put(out);
                decision.after_ms.put(out);
            }
            Self::End => 5_u8.put(out),
            Self::Finish { id, is_committed, after_ms } => (6_u8, (*id, (*is_committed, *after_ms))).put(out),
            Self::Forget { id, after_ms } => (7_u8, (*id, *after_ms)).put(out),
            Self::Decide(id) => (8_u8, *id).put(out),
            Self::FindScript { hash, wants_body } => (9_u8, (hash.clone(), *wants_body)).put(out),
            Self::CacheScript(body) => (10_u8, body.clone()).put(out),
            Self::Functions(known_version) => (11_u8, *known_version).put(out),
            Self::Await { database, keys, raw } => (12_u8, (*database, (keys.clone(), raw.clone()))).put(out),
            Self::AwaitWoken => 13_u8.put(out),
            Self::WaitedKeys { keys, age_ms } => (14_u8, (keys.clone(), *age_ms)).put(out),
            Self::CheckPermission(raw) => (15_u8, raw.clone()).put(out),
        }
    }

    fn take_from(rest: &mut Bytes) -> Option<Self> {
        Some(match u8::take_from(rest)? {
            0 => {
                let (attempt, named) = take_field::<(_, Option<Vec<Bytes>>)>(rest)?;
                Self::Reserve(attempt, named.map_or(KeySet::All, |keys| KeySet::Named(keys.into_iter().collect())))
            }
            1 => {
                let (attempt, (begin_ms, has_all_keys)) = take_field(rest)?;
                let (watched, operations) = take_field(rest)?;
                Self::Run(attempt, Box::new(RunStep { begin_ms, has_all_keys, watched, operations }))
            }
            2 => Self::Validate { attempt: take_field(rest)?, is_last: take_field(rest)? },
            3 => Self::Prepare { attempt: take_field(rest)?, id: take_field(rest)?, checks_memory: take_field(rest)? },
            4 => {
                let (attempt, (id, checks_memory)) = take_field(rest)?;
                let ((participants, finished), after_ms) = take_field(rest)?;
                let decision = Box::new(Decision { participants, finished, after_ms });
                Self::Commit { attempt, id, checks_memory, decision }
            }
            5 => Self::End,
            6 => Self::Finish { id: take_field(rest)?, is_committed: take_field(rest)?, after_ms: take_field(rest)? },
            7 => Self::Forget { id: take_field(rest)?, after_ms: take_field(rest)? },
            8 => Self::Decide(take_field(rest)?),
            9 => Self::FindScript { hash: take_field(rest)?, wants_body: take_field(rest)? },
            10 => Self::CacheScript(take_field(rest)?),
            11 => Self::Functions(take_field(rest)?),
            12 => Self::Await { database: take_database(rest)?, keys: take_field(rest)?, raw: take_field(rest)? },
            13 => Self::AwaitWoken,
            14 => Self::WaitedKeys { keys: take_field(rest)?, age_ms: take_field(rest)? },
            15 => Self::CheckPermission(take_field(rest)?),
            _ => return None,
        })
    }
}
