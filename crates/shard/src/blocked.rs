//! The blocked commands of a replica, in arrival order: calls of BLPOP and the like that found nothing and wait for a
//! key.
//!
//! ```text
//!         launched: the command is put into an entry
//! waiting -------------------------------------------> in flight --> found something: the client gets it
//!    ^                                                     | |
//!    `------ found nothing: back to its old position ------' `-----> the entry is lost: UNCERTAIN
//! ```
//! Apply adds a command to the table of blocked commands as soon as it has found nothing, before any other command
//! runs. The sealer *launches* commands: it puts them into an entry, directly after the write that may serve them. The
//! table is not replicated state: entries hold ordinary commands, and a new leader does not get the blocked commands of
//! the old one.
//!
//! At most one copy of each command is in flight. A timeout or a disconnect is deferred until the outcome of that copy
//! is known, because the copy may already have popped an element. Commands that only read (XREAD) are never in flight:
//! apply runs them when their key has changed. Ids only grow, so a command that returns to the queue keeps its
//! position. Each client has at most one blocked command, so `maxclients` limits the table.
//!
//! A client's permissions and its socket are checked again before its command is launched. So a client that loses its
//! permission, or closes its connection, never pops an element that was pushed after that. The socket of a proxy client
//! is on another node, which the leader asks first (`shard/roll_call.rs`).
//!
//! When the replica stops leading, clients that wait to pop an element get an error at once. In a cluster they stay
//! blocked until the new leader is known, and are then redirected to it. They continue to wait if this replica leads
//! again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use commands::{Growth, Spec};
use keyspace::ValueType;
use resp::{ArgumentRanges, Arguments, Protocol, Reply};
use slot::Slot;
use tokio::time::Instant;

use crate::exactly_once::RequestId;
use crate::route::Route;

/// The error for blocked clients when their replica stops leading. The text is that of Redis.
pub const DEMOTED: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";
/// The reply to a client that is unblocked by `CLIENT UNBLOCK id ERROR`.
pub const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
/// The result of a blocked command whose client has closed its socket.
pub const HUNG_UP: &str = "UNBLOCKED the client has closed its connection";

/// The size that is assumed for an element which blocked commands may pass on, unless more is known.
pub(crate) const UNSEEN_ELEMENT_BYTES: usize = 512 << 10;

/// The id of a blocked command. Later commands have greater ids, so the order of ids is that of the queue.
pub(crate) type BlockedId = u64;

/// A command that found nothing, and the client that waits for its reply.
#[derive(Clone)]
pub(crate) struct BlockedCommand {
    pub(crate) route: Route,
    pub(crate) protocol: Protocol,
    pub(crate) database: u8,
    /// The command as a RESP array, stored so that it can be retried.
    pub(crate) raw: Box<[u8]>,
    /// The type of value that the command waits for.
    pub(crate) wants: ValueType,
    /// Whether the command writes, and so runs as part of an entry.
    pub(crate) writes: bool,
    /// The most that the command adds to the data, apart from elements that it moves.
    pub(crate) growth_bytes: u64,
    /// The client accepts stale data, so the command may wait on a follower.
    pub(crate) stale: bool,
    /// For a proxy client: the request under which every replica stores the reply.
    pub(crate) request: Option<RequestId>,
    since: Instant,
    phase: BlockedPhase,
    reason: Option<UnblockReason>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockedPhase {
    Waiting,
    /// The command is scheduled for a retry: the sealer will put it into the next batch.
    Due,
    InFlight,
}

/// Why a client is unblocked although its command has found nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnblockReason {
    /// The timeout has passed, or CLIENT UNBLOCK simulates a timeout.
    Timeout,
    /// CLIENT UNBLOCK with ERROR.
    Error,
    /// The client has closed its connection.
    ClientGone,
}

/// Checks a client's blocked command against its socket and its user's ACL permissions. The first two arguments are the
/// client id and the selected database. Returns `None` if the command may run. It is called under the shard's locks.
pub type CheckBlocked = dyn Fn(u64, u8, &'static Spec, Arguments<'_>) -> Option<Revoked> + Send + Sync;

/// Why a blocked command may not run any more.
pub struct Revoked {
    /// The error reply for the client.
    pub error: String,
    /// Adds the refusal to ACL LOG. The argument is the wall clock time in ms.
    pub log: Box<dyn FnOnce(u64) + Send>,
}

/// A blocked command that was removed instead of being retried, because its client lost the ACL permission for it.
pub(crate) struct Denied {
    pub(crate) command: BlockedCommand,
    pub(crate) revoked: Revoked,
    /// If the denied command was scheduled for a retry: the waiting commands that are scheduled in its place.
    pub(crate) successors: Vec<BlockedId>,
}

/// The result of an attempt to remove a client's blocked command.
pub(crate) enum Withdrawn {
    /// The command was removed. If it was scheduled for a retry, the listed commands are scheduled in its place.
    Yes(BlockedCommand, Vec<BlockedId>),
    /// The command is in flight, so its outcome decides the reply.
    InFlight,
    /// The client has no blocked command. If it had one, the reply is already being delivered.
    NotThere,
}

/// The table of a replica's blocked commands, indexed by id, by client and by key.
#[derive(Default)]
pub(crate) struct BlockedCommands {
    /// Whether the replica leads. Only then may commands that pop an element block here.
    leads: bool,
    /// The table accepts no more blocked commands.
    closed: bool,
    /// In a cluster: when blocked clients began to wait for a redirect, by the monotonic clock. The sealer's periodic
    /// check updates it.
    awaiting_redirect_since_ns: Option<u64>,
    last: BlockedId,
    commands: BTreeMap<BlockedId, BlockedCommand>,
    /// The blocked command of each client, by client id.
    clients: BTreeMap<u64, BlockedId>,
    /// The blocked commands of each key, by database and key.
    keys: BTreeMap<u8, BTreeMap<Box<[u8]>, BTreeSet<BlockedId>>>,
    /// The keys whose deletion unblocks a client, and how often commands name each.
    watched_for_deletion: BTreeMap<(u8, Box<[u8]>), usize>,
    /// The check before a launch; `None` allows every command.
    check: Option<Arc<CheckBlocked>>,
    /// The commands that the ACL has denied and whose clients have not got the error yet.
    denied: Vec<Denied>,
    /// The size of an element that blocked commands may still be passing on (`batch/placing.rs`). Apply corrects it
    /// whenever it schedules a retry.
    pub(crate) relayed_element_bytes: usize,
    /// Set while the node may lack the memory to reply to many pops at once.
    pub(crate) pop_limit: Option<PopLimit>,
}

/// What the blocked pops of one batch may take, so that the node can send all their replies.
#[derive(Clone, Copy)]
pub(crate) struct PopLimit {
    /// So many of the longest elements fit. It is at least 1.
    pub(crate) count_max: usize,
    /// The reply with a longer element does not fit at all.
    pub(crate) element_bytes_max: usize,
}

impl Revoked {
    /// A refusal that ACL LOG does not show.
    pub fn unlogged(error: &str) -> Self {
        Self { error: error.to_owned(), log: Box::new(drop) }
    }
}

impl BlockedCommand {
    /// Whether the command removes what it returns. Entries stay in their stream.
    pub(crate) fn pops(&self) -> bool {
        self.writes && self.wants != ValueType::Stream
    }

    /// Creates a blocked command from the call that found nothing.
    pub(crate) fn new(route: Route, protocol: Protocol, database: u8, raw: &[u8], spec: &Spec, stale: bool) -> Self {
        let wants = spec.waits.expect("only a blocking command blocks").wants;
        let mut ranges = ArgumentRanges::default();
        let growth_bytes =
            match commands::growth(spec, resp::parse_stored(raw, &mut ranges).expect("it was read before")) {
                Growth::AtMost(bytes) => bytes,
                Growth::Length | Growth::OfValues => 0,
            };
        let (writes, raw) = (spec.is_write(), raw.into());
        let phase = BlockedPhase::Waiting;
        Self {
            route,
            protocol,
            database,
            raw,
            wants,
            writes,
            growth_bytes,
            stale,
            request: None,
            since: Instant::now(),
            phase,
            reason: None,
        }
    }

    /// Parses the stored command. Returns its row in the command table, and its arguments.
    pub(crate) fn parsed<'a>(&'a self, ranges: &'a mut ArgumentRanges) -> (&'static Spec, Arguments<'a>) {
        let arguments = resp::parse_stored(&self.raw, ranges).expect("it was read before");
        (commands::resolve(arguments).expect("it was resolved before"), arguments)
    }

    /// The slots of the command's keys. Only the command of a proxy client can have keys in different slots.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        let mut ranges = ArgumentRanges::default();
        let (spec, arguments) = self.parsed(&mut ranges);
        spec.keys(arguments).into_iter().flatten().filter_map(|index| arguments.get(index)).map(Slot::of_key).collect()
    }

    /// The slot of the command's first key.
    pub(crate) fn slot(&self) -> Option<Slot> {
        self.slots().first().copied()
    }

    /// Builds the reply for a client that is unblocked for this reason; `None` if the client has disconnected.
    pub(crate) fn reply_when_unblocked(&self, reason: UnblockReason) -> Option<Vec<u8>> {
        let mut reply = Reply::new(self.protocol);
        match reason {
            UnblockReason::Timeout => reply.null_array(),
            UnblockReason::Error => reply.error(UNBLOCKED),
            UnblockReason::ClientGone => return None,
        }
        Some(reply.into_bytes())
    }

    /// Encodes this error as the command's reply.
    pub(crate) fn error(&self, line: &str) -> Vec<u8> {
        let mut reply = Reply::new(self.protocol);
        reply.error(line);
        reply.into_bytes()
    }

    /// Builds the reply that ends the wait with this error, because the command may not wait on this replica.
    pub(crate) fn not_run(&self, error: &str) -> Vec<u8> {
        let mut reply = Reply::new(self.protocol);
        self.route.write_not_run(error, &mut reply);
        reply.into_bytes()
    }

    /// Builds the reply that says that the command may have popped an element.
    pub(crate) fn uncertain(&self) -> Vec<u8> {
        let mut reply = Reply::new(self.protocol);
        self.route.write_uncertain(&mut reply);
        reply.into_bytes()
    }

    /// Whether the client disconnected while the command was in flight.
    pub(crate) fn is_gone(&self) -> bool {
        self.reason == Some(UnblockReason::ClientGone)
    }

    /// Whether deleting the key unblocks the client. XREADGROUP returns when its stream or its group is deleted.
    fn unblocks_on_delete(&self) -> bool {
        self.writes && self.wants == ValueType::Stream
    }
}

impl BlockedCommands {
    pub(crate) fn new(check: Option<Arc<CheckBlocked>>) -> Self {
        Self { check, ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    /// How many keys clients wait for, and how many of those keys unblock a client when they are deleted.
    pub(crate) fn key_counts(&self) -> (usize, usize) {
        // Do not visit the commands: the Raft thread needs the lock of this table too.
        (self.keys.values().map(BTreeMap::len).sum(), self.watched_for_deletion.len())
    }

    /// Records whether the replica leads. If it does not, all scheduled retries are cancelled. Returns whether the
    /// value changed.
    pub(crate) fn lead(&mut self, leads: bool) -> bool {
        if !leads {
            let due = self.commands.values_mut().filter(|command| command.phase == BlockedPhase::Due);
            due.for_each(|command| command.phase = BlockedPhase::Waiting);
        }
        std::mem::replace(&mut self.leads, leads) != leads
    }

    /// Stops accepting blocked commands.
    pub(crate) fn close(&mut self) {
        self.closed = true;
    }

    /// Adds a command at the end of the queue. Returns the command as an error if it may not wait here.
    pub(crate) fn block(&mut self, command: BlockedCommand) -> Result<(), BlockedCommand> {
        if self.leads || command.stale { self.block_or_await_redirect(command) } else { Err(command) }
    }

    /// As [`Self::block`], but also accepts a command if the replica has just stopped leading: its client is redirected
    /// later.
    pub(crate) fn block_or_await_redirect(&mut self, command: BlockedCommand) -> Result<(), BlockedCommand> {
        if self.closed {
            return Err(command);
        }
        self.last += 1;
        let keys = self.keys.entry(command.database).or_default();
        for_each_key(&command, |key| {
            if !keys.contains_key(key) {
                keys.insert(key.into(), BTreeSet::new());
            }
            keys.get_mut(key).expect("it was just put there").insert(self.last);
            if command.unblocks_on_delete() {
                *self.watched_for_deletion.entry((command.database, key.into())).or_default() += 1;
            }
        });
        let before = self.clients.insert(command.route.client, self.last);
        assert!(before.is_none(), "a client has at most one blocked command");
        self.commands.insert(self.last, command);
        Ok(())
    }

    /// Removes a command.
    pub(crate) fn remove(&mut self, id: BlockedId) -> Option<BlockedCommand> {
        let command = self.commands.remove(&id)?;
        self.clients.remove(&command.route.client);
        let keys = self.keys.get_mut(&command.database).expect("it waits in this database");
        for_each_key(&command, |key| {
            if let Some(ids) = keys.get_mut(key) {
                ids.remove(&id);
                if ids.is_empty() {
                    keys.remove(key);
                }
            }
            if command.unblocks_on_delete()
                && let Entry::Occupied(mut count) = self.watched_for_deletion.entry((command.database, key.into()))
            {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        });
        Some(command)
    }

    /// The command with this id, if it is still there.
    pub(crate) fn get(&self, id: BlockedId) -> Option<&BlockedCommand> {
        self.commands.get(&id)
    }

    /// Removes a client's blocked command, unless the command is in flight. If it is in flight and `is_remembered` is
    /// set, stores `reason`, so that the client is unblocked if the command finds nothing.
    pub(crate) fn withdraw(&mut self, client: u64, reason: UnblockReason, is_remembered: bool) -> Withdrawn {
        let Some(&id) = self.clients.get(&client) else { return Withdrawn::NotThere };
        let command = self.commands.get_mut(&id).expect("every client's command is there");
        if command.phase == BlockedPhase::InFlight {
            if is_remembered {
                command.reason = Some(reason);
            }
            return Withdrawn::InFlight;
        }
        let was_due = command.phase == BlockedPhase::Due;
        let Some(command) = self.remove(id) else { return Withdrawn::NotThere };
        let successors = if was_due { self.successors(&command) } else { Vec::new() };
        Withdrawn::Yes(command, successors)
    }

    /// Moves the deadline of a client's request, unless its command is in flight. Returns whether the deadline moved.
    pub(crate) fn extend_deadline(&mut self, client: u64, deadline_ms: u64) -> bool {
        let command = self.clients.get(&client).and_then(|id| self.commands.get_mut(id));
        let waiting = command.filter(|command| command.phase != BlockedPhase::InFlight);
        let Some(request) = waiting.and_then(|command| command.request.as_mut()) else { return false };
        request.deadline_ms = request.deadline_ms.max(deadline_ms);
        true
    }

    /// Schedules a retry of the next waiting command on each key of `left`, and returns those commands. Call it after
    /// removing `left`, a command that was scheduled for a retry.
    pub(crate) fn successors(&mut self, left: &BlockedCommand) -> Vec<BlockedId> {
        let mut ids = Vec::new();
        for_each_key(left, |key| {
            let next = self.waiting_on(left.database, key).next().map(|(id, _)| id);
            if let Some(id) = next {
                ids.extend(self.make_due(id).then_some(id));
            }
        });
        ids
    }

    /// The keys that a command waits for, with their database.
    pub(crate) fn keys_of(command: &BlockedCommand) -> Vec<(u8, Box<[u8]>)> {
        let mut keys = Vec::new();
        for_each_key(command, |key| keys.push((command.database, key.into())));
        keys
    }

    /// Whether a blocked command waits for this key. If `writes` is true, only write commands count; otherwise only
    /// read commands.
    pub(crate) fn is_waited_for(&self, database: u8, key: &[u8], writes: bool) -> bool {
        self.on(database, key).any(|(_, command)| command.writes == writes)
    }

    /// Whether a command that has blocked by this time waits for a key of this name, in any database.
    pub(crate) fn has_waiter(&self, key: &[u8], blocked_by: Instant) -> bool {
        let mut oldest = self.keys.keys().filter_map(|database| self.on(*database, key).next());
        oldest.any(|(_, command)| command.since <= blocked_by)
    }

    /// The commands that wait for a key, in order.
    pub(crate) fn on(&self, database: u8, key: &[u8]) -> impl Iterator<Item = (BlockedId, &BlockedCommand)> {
        let ids = self.keys.get(&database).and_then(|keys| keys.get(key));
        ids.into_iter().flatten().map(|id| (*id, &self.commands[id]))
    }

    /// The write commands that wait for a key and are neither scheduled for a retry nor in flight.
    pub(crate) fn waiting_on(&self, database: u8, key: &[u8]) -> impl Iterator<Item = (BlockedId, &BlockedCommand)> {
        self.on(database, key).filter(|(_, command)| command.writes && command.phase == BlockedPhase::Waiting)
    }

    /// The proxy clients that wait to pop an element.
    pub(crate) fn popping_proxy_clients(&self) -> Vec<u64> {
        let popping = self.commands.values().filter(|command| command.writes && command.route.is_backend);
        popping.map(|command| command.route.client).collect()
    }

    /// All keys that clients wait for, with their databases.
    pub(crate) fn all_keys(&self) -> Vec<(u8, Box<[u8]>)> {
        let keys = self.keys.iter();
        keys.flat_map(|(database, keys)| keys.keys().map(|key| (*database, key.clone()))).collect()
    }

    /// Schedules a command for a retry in the next batch. Returns false if it is already scheduled or in flight, or if
    /// the replica does not lead.
    pub(crate) fn make_due(&mut self, id: BlockedId) -> bool {
        self.leads() && self.change(id, BlockedPhase::Waiting, BlockedPhase::Due)
    }

    /// Checks whether a command may be launched. If its client fails the check, the command is denied.
    pub(crate) fn admit(&mut self, id: BlockedId) -> bool {
        let Some(command) = self.get(id).filter(|command| command.phase != BlockedPhase::InFlight) else {
            return false;
        };
        let Some(revoked) = self.revoked(command) else { return true };
        self.deny(id, revoked);
        false
    }

    /// Marks a command as in flight, after [`Self::admit`] or [`Self::launchable`]. Returns `None` if it already is.
    pub(crate) fn launch(&mut self, id: BlockedId) -> Option<&BlockedCommand> {
        let is_launched = self.change(id, BlockedPhase::Waiting, BlockedPhase::InFlight)
            || self.change(id, BlockedPhase::Due, BlockedPhase::InFlight);
        self.commands.get(&id).filter(|_| is_launched)
    }

    /// Lowers the count of a blocked command to `count_max`. Returns how many elements the command may remove.
    pub(crate) fn limit_count(&mut self, id: BlockedId, count_max: usize) -> usize {
        let Some(command) = self.commands.get_mut(&id) else { return 0 };
        let mut ranges = ArgumentRanges::default();
        let (spec, arguments) = command.parsed(&mut ranges);
        let count = commands::popped_count_max(spec, arguments);
        if let Some(raw) = commands::with_count_up_to(spec, arguments, count_max) {
            command.raw = raw.into();
        }
        // The sealer has its own estimate for the readers of a stream.
        if command.pops() { count.min(count_max) } else { 0 }
    }

    /// Selects up to `most` commands that wait for a key, in queue order. Each is not in flight, and waits for a value
    /// type that `fits` accepts. A command whose client has lost the ACL permission is denied and skipped.
    pub(crate) fn launchable(
        &mut self,
        database: u8,
        key: &[u8],
        most: usize,
        fits: impl Fn(ValueType) -> bool,
    ) -> Vec<BlockedId> {
        let waiting =
            self.on(database, key).filter(|(_, command)| command.writes && command.phase != BlockedPhase::InFlight);
        let (mut allowed, mut denied) = (Vec::new(), Vec::new());
        for (id, command) in waiting.filter(|(_, command)| fits(command.wants)) {
            if allowed.len() == most {
                break;
            }
            match self.revoked(command) {
                None => allowed.push(id),
                Some(revoked) => denied.push((id, revoked)),
            }
        }
        denied.into_iter().for_each(|(id, revoked)| self.deny(id, revoked));
        allowed
    }

    fn revoked(&self, command: &BlockedCommand) -> Option<Revoked> {
        let (check, mut ranges) = (self.check.as_ref()?, ArgumentRanges::default());
        let (spec, arguments) = command.parsed(&mut ranges);
        check(command.route.client, command.database, spec, arguments)
    }

    /// Ends a command that is not in flight with this error, as if the ACL had denied it.
    pub(crate) fn refuse(&mut self, id: BlockedId, error: &str) {
        if self.commands.get(&id).is_some_and(|command| command.phase != BlockedPhase::InFlight) {
            self.deny(id, Revoked::unlogged(error));
        }
    }

    fn deny(&mut self, id: BlockedId, revoked: Revoked) {
        let Some(command) = self.remove(id) else { return };
        let successors = if command.phase == BlockedPhase::Due { self.successors(&command) } else { Vec::new() };
        self.denied.push(Denied { command, revoked, successors });
    }

    /// Takes the commands that the ACL has denied since the last call. The caller replies to their clients.
    pub(crate) fn take_denied(&mut self) -> Vec<Denied> {
        std::mem::take(&mut self.denied)
    }

    /// Returns a command that found nothing to its position in the queue. If its client was unblocked meanwhile,
    /// removes the command and returns it with the reason.
    pub(crate) fn put_back(&mut self, id: BlockedId) -> Option<(BlockedCommand, UnblockReason)> {
        self.change(id, BlockedPhase::InFlight, BlockedPhase::Waiting);
        let reason = self.commands.get(&id)?.reason?;
        Some((self.remove(id)?, reason))
    }

    /// Removes all commands for which `should_dismiss` is true, except those in flight.
    pub(crate) fn dismiss(&mut self, should_dismiss: impl Fn(&BlockedCommand) -> bool) -> Vec<BlockedCommand> {
        let waiting = self
            .commands
            .iter()
            .filter(|(_, command)| command.phase != BlockedPhase::InFlight && should_dismiss(command));
        let ids: Vec<BlockedId> = waiting.map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }

    /// The commands whose clients await a redirect: all that wait to pop an element while the replica does not lead.
    fn awaiting_redirect(&self) -> impl Iterator<Item = &BlockedCommand> {
        let commands = if self.leads { None } else { Some(self.commands.values()) };
        commands.into_iter().flatten().filter(|command| !command.stale)
    }

    /// Whether any client awaits a redirect.
    pub(crate) fn has_awaiting_redirect(&self) -> bool {
        self.awaiting_redirect().next().is_some()
    }

    /// The slots of the commands that await a redirect.
    pub(crate) fn slots_awaiting_redirect(&self) -> BTreeSet<Slot> {
        self.awaiting_redirect().filter_map(BlockedCommand::slot).collect()
    }

    /// Removes the commands that await a redirect and whose slot `is_meant` accepts. Commands in flight stay.
    pub(crate) fn dismiss_awaiting_redirect(&mut self, is_meant: impl Fn(Slot) -> bool) -> Vec<BlockedCommand> {
        if self.leads {
            return Vec::new();
        }
        self.dismiss(|command| !command.stale && command.slot().is_some_and(&is_meant))
    }

    /// Removes the commands that need a leader, if the replica does not lead. Commands in flight stay.
    pub(crate) fn dismiss_while_demoted(&mut self) -> Vec<BlockedCommand> {
        if self.leads { Vec::new() } else { self.dismiss(|command| !command.stale) }
    }

    /// Removes all commands that await a redirect, once they have waited for more than `after_ns`.
    pub(crate) fn dismiss_overdue(&mut self, now_ns: u64, after_ns: u64) -> Vec<BlockedCommand> {
        if !self.has_awaiting_redirect() {
            self.awaiting_redirect_since_ns = None;
            return Vec::new();
        }
        let since_ns = *self.awaiting_redirect_since_ns.get_or_insert(now_ns);
        if now_ns.saturating_sub(since_ns) <= after_ns { Vec::new() } else { self.dismiss_awaiting_redirect(|_| true) }
    }

    /// Whether commands that pop an element may block here.
    pub(crate) fn leads(&self) -> bool {
        self.leads && !self.closed
    }

    fn change(&mut self, id: BlockedId, from: BlockedPhase, to: BlockedPhase) -> bool {
        let Some(command) = self.commands.get_mut(&id).filter(|command| command.phase == from) else { return false };
        command.phase = to;
        true
    }
}

/// Lists each key once, in the order of its first change. A script may change one key any number of times, and each
/// visit of its blocked commands holds the lock that the Raft thread needs.
pub(crate) fn distinct_keys(keys: &[(u8, Box<[u8]>)]) -> Vec<&(u8, Box<[u8]>)> {
    let mut seen = BTreeSet::new();
    keys.iter().filter(|key| keys.len() == 1 || seen.insert(*key)).collect()
}

/// Whether this is the reply for a client that was unblocked without a result.
pub fn is_unblock_reply(reply: &[u8]) -> bool {
    let errors: [&[u8]; 4] = [b"-UNBLOCKED ", b"-MOVED ", b"-CLUSTERDOWN ", b"!"];
    commands::is_null(reply) || errors.iter().any(|error| reply.starts_with(error))
}

fn for_each_key(command: &BlockedCommand, each: impl FnMut(&[u8])) {
    let mut ranges = ArgumentRanges::default();
    let (spec, arguments) = command.parsed(&mut ranges);
    commands::waited_keys(spec, arguments).for_each(each);
}

#[cfg(test)]
mod tests;
