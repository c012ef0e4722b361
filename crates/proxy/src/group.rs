//! Group commit for transactions on the same keys.
//!
//! Such transactions would conflict, and then take three log entries each, one after the other. Instead, those of one
//! I/O thread wait in a [`Line`] while one of them runs. The first in line then becomes the [`Head`], and runs the others
//! after its own, as one transaction: a *group*.
//!
//! The members of a group are concurrent, so any order of them is valid. If a group fails without an effect, each member
//! runs alone, and gets its own outcome.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{Flags, Handler, Spec};
use control::ShardMap;
use parking_lot::Mutex;
use resp::{ArgumentRanges, parse_stored};
use shard::{Caller, Operation, TransactionId};
use slot::Slot;
use tokio::sync::oneshot;
use topology::ShardId;

use crate::encoded::each_command;

/// A transaction with more keys or bytes runs alone.
const KEYS_MAX: usize = 64;
const BYTES_MAX: usize = 64 << 10;
/// The most members of a group, and of a line.
const GROUP_MAX: usize = 64;
const LINE_MAX: usize = 4096;
/// After this time in a line, a transaction runs alone. The head may be stuck on a key that only the head needs.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// A transaction that may run in a group.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) client: u64,
    pub(crate) caller: Caller,
    /// The client's command, or its commands from MULTI to EXEC.
    pub(crate) operation: Operation,
    pub(crate) is_multi: bool,
    keys: BTreeSet<Bytes>,
}

impl Member {
    /// `None` unless the commands are few, may write, and name all keys that they lock.
    pub(crate) fn new(client: u64, caller: &Caller, operation: Operation, is_multi: bool) -> Option<Self> {
        let mut keys = BTreeSet::new();
        let mut ranges = ArgumentRanges::default();
        let mut may_write = false;
        (operation.raw.len() <= BYTES_MAX).then_some(())?;
        for raw in each_command(operation.raw.clone()) {
            let arguments = parse_stored(&raw, &mut ranges).ok()?;
            let spec = commands::resolve(arguments).ok()?;
            let manages_scripts = matches!(spec.handler, Handler::Script(command) if !command.is_run());
            if manages_scripts || spec.is_query() || commands::uses_unnamed_keys(spec, arguments) {
                return None;
            }
            may_write |= spec.is_write() || spec.may_write_by_script();
            let positions = spec.keys(arguments).filter(|_| spec.has_keys()).into_iter().flatten();
            keys.extend(positions.filter_map(|position| arguments.get(position)).map(|key| raw.slice_ref(key)));
        }
        let is_fit = may_write && (1..=KEYS_MAX).contains(&keys.len());
        is_fit.then(|| Self { client, caller: caller.clone(), operation, is_multi, keys })
    }

    pub(crate) fn shards(&self, shard_map: &ShardMap) -> Option<BTreeSet<ShardId>> {
        self.keys.iter().map(|key| shard_map.shard_of(Slot::of_key(key))).collect()
    }
}

/// What the members of a group have in common. The head's backend connections serve them all, and the head publishes
/// their messages. With the same shards, no member waits for a shard without a leader that it does not need.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupKind {
    pub(crate) io_thread: u16,
    pub(crate) user: Vec<u8>,
    pub(crate) no_touch: bool,
    pub(crate) shards: BTreeSet<ShardId>,
}

/// What becomes of a transaction that has entered a line.
pub(crate) enum Turn {
    /// It runs now, and may take the others in its line along.
    Head(Head),
    /// Its group is committed.
    Committed(Bytes, Arc<GroupCommit>),
    /// It has no effect, and its client gets this error.
    Refused(Bytes),
    /// The outcome of its group is unknown.
    Uncertain,
    /// It has not run, and now runs by itself.
    Alone,
    /// It has no effect, because its group has waited for a leader until `proxy-timeout`.
    Unavailable,
}

/// What the members learn about their committed group.
pub(crate) struct GroupCommit {
    /// The transaction and its shards, unless it has written nothing.
    pub(crate) written: Option<(TransactionId, Vec<ShardId>)>,
    pub(crate) has_published: bool,
}

/// A member that waits in a line.
pub(crate) struct Waiter {
    pub(crate) member: Member,
    turn: oneshot::Sender<Turn>,
}

impl Waiter {
    pub(crate) fn tell(self, turn: Turn) {
        // The receiver is gone only if the node is stopping.
        drop(self.turn.send(turn));
    }
}

/// The lines of one node.
#[derive(Default)]
pub(crate) struct Lines(Mutex<Table>);

#[derive(Default)]
struct Table {
    last_id: u64,
    lines: BTreeMap<u64, Line>,
    /// The line for each key that a running group has named.
    by_key: BTreeMap<(Arc<GroupKind>, Bytes), u64>,
}

/// The transactions that wait for one running group.
struct Line {
    kind: Arc<GroupKind>,
    /// Its entries of [`Table::by_key`].
    keys: Vec<Bytes>,
    waiters: VecDeque<Waiter>,
}

impl Table {
    fn add_keys(&mut self, id: u64, member: &Member) {
        let line = self.lines.get_mut(&id).expect("a line lives as long as its head");
        for key in &member.keys {
            self.by_key.entry((Arc::clone(&line.kind), key.clone())).or_insert_with(|| {
                line.keys.push(key.clone());
                id
            });
        }
    }

    /// Ends the running group of a line, and returns the next head. Without one, removes the line.
    fn advance(&mut self, id: u64) -> Option<Waiter> {
        let line = self.lines.get_mut(&id).expect("a line lives as long as its head");
        for key in line.keys.drain(..) {
            self.by_key.remove(&(Arc::clone(&line.kind), key));
        }
        let next = std::iter::from_fn(|| line.waiters.pop_front()).find(|waiter| !waiter.turn.is_closed());
        match &next {
            Some(next) => self.add_keys(id, &next.member),
            None => drop(self.lines.remove(&id)),
        }
        next
    }
}

impl Lines {
    /// Waits behind a running transaction that has one of the member's keys, if there is one.
    pub(crate) async fn enter(self: &Arc<Self>, kind: GroupKind, member: &Member) -> Turn {
        let kind = Arc::new(kind);
        let (turn, mut told) = oneshot::channel();
        let id = {
            let mut table = self.0.lock();
            let found = member.keys.iter().find_map(|key| table.by_key.get(&(Arc::clone(&kind), key.clone())));
            let Some(&id) = found else {
                table.last_id += 1;
                let id = table.last_id;
                table.lines.insert(id, Line { kind, keys: Vec::new(), waiters: VecDeque::new() });
                table.add_keys(id, member);
                return Turn::Head(Head { lines: Arc::clone(self), id });
            };
            let waiters = &mut table.lines.get_mut(&id).expect("a key names a line").waiters;
            if waiters.len() >= LINE_MAX {
                return Turn::Alone;
            }
            waiters.push_back(Waiter { member: member.clone(), turn });
            id
        };
        loop {
            match tokio::time::timeout(WAIT_MAX, &mut told).await {
                // A head that was dropped may have sent its commit.
                Ok(turn) => return turn.unwrap_or(Turn::Uncertain),
                Err(_) if self.leave(id, member.client) => return Turn::Alone,
                Err(_) => (),
            }
        }
    }

    /// Returns false if the client is no longer in the line, because its group is running.
    fn leave(&self, id: u64, client: u64) -> bool {
        let mut table = self.0.lock();
        let Some(Line { waiters, .. }) = table.lines.get_mut(&id) else { return false };
        waiters.iter().position(|waiter| waiter.member.client == client).and_then(|at| waiters.remove(at)).is_some()
    }
}

/// The right to run the next group of a line. Dropping it makes the first waiter the head.
pub(crate) struct Head {
    lines: Arc<Lines>,
    id: u64,
}

impl Head {
    /// Takes the other members of the group out of the line.
    pub(crate) fn take_waiters(&self) -> Vec<Waiter> {
        let mut table = self.lines.0.lock();
        let waiters = &mut table.lines.get_mut(&self.id).expect("a line lives as long as its head").waiters;
        let taken: Vec<Waiter> = waiters.drain(..waiters.len().min(GROUP_MAX - 1)).collect();
        taken.iter().for_each(|waiter| table.add_keys(self.id, &waiter.member));
        taken
    }

    /// Returns members that have not run to the front of the line.
    pub(crate) fn put_back(&self, members: impl DoubleEndedIterator<Item = Waiter>) {
        let mut table = self.lines.0.lock();
        let waiters = &mut table.lines.get_mut(&self.id).expect("a line lives as long as its head").waiters;
        members.rev().for_each(|waiter| waiters.push_front(waiter));
    }
}

impl Drop for Head {
    fn drop(&mut self) {
        let next = self.lines.0.lock().advance(self.id);
        if let Some(next) = next {
            next.tell(Turn::Head(Self { lines: Arc::clone(&self.lines), id: self.id }));
        }
    }
}

/// Finds the keys from which a member may take what an earlier member has pushed. A client that is blocked on such a key
/// must be served in between, which a group does not allow.
#[derive(Default)]
pub(crate) struct Handovers {
    filled_earlier: BTreeSet<Bytes>,
    filled_now: BTreeSet<Bytes>,
    pub(crate) contested: BTreeSet<Bytes>,
}

impl Handovers {
    /// Records one of the `key_count` keys of a command.
    pub(crate) fn record(&mut self, spec: &Spec, key: &[u8], key_count: usize) {
        let only_adds = commands::may_fill_queue(spec) && key_count == 1 && !spec.flags.contains(Flags::MOVES_VALUE);
        if spec.is_write() && !only_adds {
            self.contested.extend(self.filled_earlier.get(key).cloned());
        }
        if commands::may_serve_blocked(spec) && !self.filled_now.contains(key) {
            self.filled_now.insert(Bytes::copy_from_slice(key));
        }
    }

    pub(crate) fn end_member(&mut self) {
        self.filled_earlier.extend(std::mem::take(&mut self.filled_now));
    }
}

#[cfg(test)]
mod tests {
    use resp::Protocol;

    use super::*;

    fn member(client: u64, line: &str) -> Option<Member> {
        let mut raw = Vec::new();
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        let raw = raw.into();
        let operation = Operation {
            database: 0,
            protocol: Protocol::Resp2,
            is_in_script: false,
            is_trial: false,
            event: None,
            raw,
        };
        Member::new(client, &Caller::default(), operation, false)
    }

    async fn enter(lines: &Arc<Lines>, client: u64, user: &str, line: &str) -> Turn {
        let kind = GroupKind { io_thread: 0, user: user.into(), no_touch: false, shards: BTreeSet::new() };
        lines.enter(kind, &member(client, line).unwrap()).await
    }

    #[test]
    fn only_writes_with_named_keys_are_grouped() {
        for line in ["MSET a 1 b 2", "EVAL script 1 a"] {
            assert!(member(1, line).is_some(), "{line}");
        }
        for line in ["MGET a b", "EVAL_RO script 1 a", "EVAL script 0", "FLUSHALL", "SCRIPT FLUSH"] {
            assert!(member(1, line).is_none(), "{line}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_waits_only_behind_one_of_its_user_with_a_common_key() {
        let lines = Arc::default();
        let Turn::Head(first) = enter(&lines, 1, "ada", "DEL a b").await else { panic!("the line is empty") };
        assert!(matches!(enter(&lines, 2, "ada", "DEL c d").await, Turn::Head(_)));
        assert!(matches!(enter(&lines, 2, "alan", "DEL a b").await, Turn::Head(_)));
        assert!(matches!(enter(&lines, 2, "ada", "DEL b c").await, Turn::Alone), "it has waited too long");

        let second = async {
            let Turn::Head(head) = enter(&lines, 2, "ada", "DEL b c").await else { panic!("it is first in line") };
            head.take_waiters().into_iter().for_each(|waiter| waiter.tell(Turn::Refused(Bytes::new())));
        };
        let (_, third, _) = tokio::join!(biased; second, enter(&lines, 3, "ada", "DEL a"), async { drop(first) });
        assert!(matches!(third, Turn::Refused(_)));
        let table = lines.0.lock();
        assert!(table.lines.is_empty() && table.by_key.is_empty());
    }
}
