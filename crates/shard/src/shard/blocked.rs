//! Handles a shard's blocked commands ([`crate::blocked`]) when keys change, leadership changes or clients disconnect.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use keyspace::{Context, Keyspace, ValueType};
use parking_lot::Mutex;
use resp::ArgumentRanges;
use slot::Slot;
use tokio::time::Instant;

use super::key_waiters::KeyWaiters;
use super::{AWAIT_MAX_NS, Batch, Batches, HOLD_MAX_NS, ServingState, Shard, WriteRefusal};
use crate::batch::Placed;
use crate::blocked::{
    BlockedCommand, BlockedCommands, BlockedId, DEMOTED, Denied, UNSEEN_ELEMENT_BYTES, UnblockReason, Withdrawn,
    distinct_keys,
};
use crate::inbox::Delivery;
use crate::route::Route;
use crate::state::data::Data;

/// The result of an attempt to unblock a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnblockOutcome {
    /// The client is unblocked and gets a reply.
    Yes,
    /// The client's command is in flight, so its outcome decides the reply.
    NotYet,
    /// The client is not blocked. If it was, its reply is already being delivered.
    NotThere,
}

/// A client id that no client has.
const NOBODY: u64 = 0;

/// The commands that wait for keys of a replica.
pub struct BlockedTable {
    commands: Mutex<BlockedCommands>,
    /// The length of `commands`. While it is 0, threads skip that lock.
    count: AtomicUsize,
    /// A command was not retried, because one of its keys was locked.
    pub(crate) has_skipped: AtomicBool,
    /// The commands that also wait on other shards.
    pub key_waiters: KeyWaiters,
}

impl BlockedTable {
    pub(super) fn new(commands: BlockedCommands) -> Self {
        Self {
            count: AtomicUsize::new(commands.len()),
            commands: Mutex::new(commands),
            has_skipped: AtomicBool::new(false),
            key_waiters: KeyWaiters::default(),
        }
    }

    /// Whether any command is blocked here.
    pub(crate) fn is_any(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0
    }

    /// Runs `action` on the table of blocked commands, under its lock.
    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut BlockedCommands) -> T) -> T {
        let mut blocked = self.commands.lock();
        let result = action(&mut blocked);
        self.count.store(blocked.len(), Ordering::Release);
        result
    }

    /// Whether a client that has blocked by this time waits for a key of this name, in any database.
    pub fn has_waiter(&self, key: &[u8], blocked_by: Instant) -> bool {
        self.is_any() && self.commands.lock().has_waiter(key, blocked_by)
            || self.key_waiters.is_any() && self.key_waiters.has_waiter(key, blocked_by)
    }

    /// How many keys clients wait for, and how many of those keys unblock a client when they are deleted. Each
    /// line of [`KeyWaiters`] counts as a key.
    pub fn waited_keys(&self) -> (usize, usize) {
        let (keys, on_delete) = if self.is_any() { self.commands.lock().key_counts() } else { (0, 0) };
        (keys + self.key_waiters.line_count(), on_delete)
    }
}

impl Shard {
    /// Unblocks a client because it timed out or disconnected. If its command is in flight, the client is unblocked
    /// later, and only if the command finds nothing.
    pub fn withdraw(&self, client: u64, reason: UnblockReason) -> UnblockOutcome {
        self.end(client, reason, true)
    }

    /// Unblocks a client on behalf of another one (CLIENT UNBLOCK). If its command is in flight, nothing is recorded,
    /// and the caller retries.
    pub fn unblock(&self, client: u64, reason: UnblockReason) -> UnblockOutcome {
        self.end(client, reason, false)
    }

    fn end(&self, client: u64, reason: UnblockReason, is_remembered: bool) -> UnblockOutcome {
        match self.blocked.with(|blocked| blocked.withdraw(client, reason, is_remembered)) {
            Withdrawn::Yes(command, successors) => {
                let reply = command.reply_when_unblocked(reason);
                self.batches.make_due(successors);
                self.batches.deliver_each(reply.map(|reply| (command.route, reply)));
                UnblockOutcome::Yes
            }
            Withdrawn::InFlight => UnblockOutcome::NotYet,
            Withdrawn::NotThere => UnblockOutcome::NotThere,
        }
    }

    /// Blocks a client whose command found nothing. If the command may not wait on this replica, returns the error
    /// reply for the client.
    pub(crate) fn block(&self, command: BlockedCommand) -> Result<(), Vec<u8>> {
        let (added, leads) = self.blocked.with(|blocked| {
            let added =
                if self.role.in_cluster { blocked.block_or_await_redirect(command) } else { blocked.block(command) };
            (added, blocked.leads())
        });
        if !leads {
            // Wake the sealer, which finds out where to redirect the client.
            self.batches.due.notify_one();
        }
        added.map_err(|command| self.dismissal(&command))
    }

    /// Builds the error for a blocked client that may not wait on this replica any longer. In a cluster the error is a
    /// redirect.
    fn dismissal(&self, command: &BlockedCommand) -> Vec<u8> {
        if self.role.in_cluster {
            command.not_run(&self.role.not_applied_error(WriteRefusal::ReadOnly, command.slot(), command.route.client))
        } else {
            command.not_run(DEMOTED)
        }
    }

    /// Finds the blocked commands that wait for one of these keys and can be served now, and marks them for a retry.
    /// The caller must pass them to [`Batches::make_due`].
    pub(crate) fn ready(&self, keys: &[(u8, Box<[u8]>)], keyspace: &Keyspace) -> Vec<BlockedId> {
        let keys = distinct_keys(keys);
        self.blocked.with(|blocked| {
            let (mut ready, mut element_bytes) = (Vec::new(), None);
            for (database, key) in keys {
                let mut ids = ready_on(blocked, *database, key, keyspace);
                let commands = ids.iter().filter_map(|id| blocked.get(*id));
                let estimates = commands.map(|command| estimate_element(command, key, keyspace));
                element_bytes = estimates.fold(element_bytes, Option::max);
                ready.append(&mut ids);
            }
            blocked.relayed_element_bytes = element_bytes.unwrap_or(blocked.relayed_element_bytes);
            ready
        })
    }

    /// Adds blocked commands to a batch that is about to be sealed. Sends an error to the clients that have lost the
    /// ACL permission for their command.
    pub(super) fn place_blocked(&self, batch: &mut Batch, due: Vec<BlockedId>, wall_ms: u64) -> Placed {
        let free_bytes = self.limits.headroom.free_bytes();
        let pop_limit = self.pop_limit();
        let (mut placed, denied) = self.blocked.with(|blocked| {
            blocked.pop_limit = pop_limit;
            (batch.place(blocked, due, free_bytes), blocked.take_denied())
        });
        for Denied { command, revoked, successors } in denied {
            (revoked.log)(wall_ms);
            self.batches.deliver_each([(command.route, command.error(&revoked.error))]);
            if !successors.is_empty() {
                placed.due.extend(successors);
                self.batches.due.notify_one();
            }
        }
        placed
    }

    /// Schedules a retry of the blocked commands that can be served by now. Called when this replica begins to lead.
    pub(super) fn resume_blocked(&self) {
        if self.blocked.with(|blocked| blocked.lead(true)) && self.blocked.is_any() {
            self.retry_servable_blocked();
        }
    }

    /// Schedules a retry of the blocked commands that can be served, now or when the data can be read again.
    pub(super) fn retry_servable_blocked(&self) {
        let Some(data) = self.data.try_read() else {
            return self.data.retries_blocked.store(true, Ordering::Relaxed);
        };
        let keys = self.blocked.with(|blocked| blocked.all_keys());
        let ready = self.ready(&keys, &data);
        drop(data);
        self.batches.make_due(ready);
    }

    /// Sends blocked clients an error, unless their command is in flight. In a cluster they stay blocked instead, until
    /// it is known where to redirect them. Called when this replica stops leading.
    pub(super) fn suspend_blocked(&self) {
        self.blocked.with(|blocked| blocked.lead(false));
        self.batches.open.lock().due_blocked.clear();
        self.dismiss_blocked_unless_leading();
    }

    /// Without a cluster, while this replica does not lead: sends an error to the blocked clients whose command is not
    /// in flight.
    pub(super) fn dismiss_blocked_unless_leading(&self) {
        if self.role.in_cluster || !self.blocked.is_any() {
            return;
        }
        let dismissed = self.blocked.with(|blocked| blocked.dismiss_while_demoted());
        self.batches.deliver_each(dismissed.iter().map(|command| (command.route, command.not_run(DEMOTED))));
    }

    /// In a cluster, while this replica does not lead: redirects blocked clients if the new leader of their slot is
    /// known.
    pub(super) fn redirect_blocked(&self) {
        let Some(redirect) = self.role.redirect.get().filter(|_| self.blocked.is_any()) else { return };
        let slots = self.blocked.with(|blocked| blocked.slots_awaiting_redirect());
        let redirections: BTreeMap<Slot, String> =
            slots.into_iter().filter_map(|slot| Some((slot, redirect(slot, NOBODY)?))).collect();
        if redirections.is_empty() {
            return;
        }
        let dismissed =
            self.blocked.with(|blocked| blocked.dismiss_awaiting_redirect(|slot| redirections.contains_key(&slot)));
        let told = |command: &BlockedCommand| {
            let slot = command.slot()?;
            let redirection = redirect(slot, command.route.client).or_else(|| redirections.get(&slot).cloned())?;
            Some((command.route, command.not_run(&redirection)))
        };
        self.batches.deliver_each(dismissed.iter().filter_map(told));
    }

    /// Redirects blocked clients like [`Self::redirect_blocked`]. If no leader is known for too long, the clients get
    /// CLUSTERDOWN. The sealer calls this periodically.
    pub(super) fn redirect_or_fail_blocked(&self, now_ns: u64) {
        if !self.role.in_cluster || !self.blocked.is_any() {
            return;
        }
        self.redirect_blocked();
        let after_ns = if self.role.serving_state() == ServingState::Awaiting { AWAIT_MAX_NS } else { HOLD_MAX_NS };
        let dismissed = self.blocked.with(|blocked| blocked.dismiss_overdue(now_ns, after_ns));
        self.batches
            .deliver_each(dismissed.iter().map(|command| (command.route, command.not_run(commands::CLUSTER_DOWN))));
    }

    /// Whether blocked clients wait to be redirected.
    pub(super) fn has_blocked_awaiting_redirect(&self) -> bool {
        self.blocked.is_any() && self.blocked.with(|blocked| blocked.has_awaiting_redirect())
    }

    /// Unblocks all clients with this error, because the cluster is down.
    pub fn unblock_all(&self, why: &str) {
        self.unblock_matching(why, |_| true);
    }

    /// Unblocks the reads that may wait on a follower, with this error.
    pub(crate) fn unblock_follower_reads(&self, why: &str) {
        self.unblock_matching(why, |command| command.stale);
    }

    fn unblock_matching(&self, why: &str, matches: impl Fn(&BlockedCommand) -> bool) {
        if self.blocked.is_any() {
            let dismissed = self.blocked.with(|blocked| blocked.dismiss(matches));
            self.batches.deliver_each(dismissed.iter().map(|command| (command.route, command.not_run(why))));
        }
    }

    /// Stops accepting blocked commands, and unblocks all clients with an error. With `with_node`, the node is stopping
    /// and no error is sent. The connections then handle their own clients, and close once every client that can be
    /// redirected has been redirected.
    pub(super) fn close_blocked(&self, with_node: bool) {
        let dismissed = self.blocked.with(|blocked| {
            blocked.close();
            if with_node { Vec::new() } else { blocked.dismiss(|_| true) }
        });
        self.batches.open.lock().due_blocked.clear();
        self.batches.deliver_each(dismissed.iter().map(|command| (command.route, self.dismissal(command))));
    }

    /// Redirects the blocked clients whose keys another shard now serves. Clients on a slot that is closed for a
    /// migration keep waiting. Called when the fence has changed.
    pub(crate) fn redirect_fenced_out(&self, data: &Data) {
        if !self.blocked.is_any() {
            return;
        }
        let is_outside = |command: &BlockedCommand| {
            command.slots().into_iter().any(|slot| !data.serves(slot) && !data.migrations.is_closed(slot))
        };
        let dismissed = self.blocked.with(|blocked| blocked.dismiss(is_outside));
        let told = |command: &BlockedCommand| {
            command.not_run(&self.role.not_applied_error(
                WriteRefusal::SlotNotServed,
                command.slot(),
                command.route.client,
            ))
        };
        self.batches.deliver_each(dismissed.iter().map(|command| (command.route, told(command))));
    }

    /// Returns the blocked commands of a refused batch to their old positions in the queue, and schedules their retry
    /// if this replica still leads.
    pub(super) fn put_back_blocked(&self, batch: &Batch) {
        let mut due = Vec::new();
        let told: Vec<(Route, Vec<u8>)> = self.blocked.with(|blocked| {
            let mut told = Vec::new();
            for id in batch.blocked() {
                if let Some((command, reason)) = blocked.put_back(id) {
                    due.extend(blocked.successors(&command));
                    told.extend(command.reply_when_unblocked(reason).map(|reply| (command.route, reply)));
                } else if blocked.leads() {
                    due.extend(blocked.make_due(id).then_some(id));
                } else if self.role.in_cluster {
                    // The command stays at its old position until its client is redirected.
                } else if let Some(command) = blocked.remove(id) {
                    told.push((command.route, command.not_run(DEMOTED)));
                }
            }
            told
        });
        self.batches.deliver_each(told);
        self.batches.make_due(due);
    }

    /// Sends `-UNCERTAIN` to the blocked clients whose commands were in a batch with an unknown outcome. Those commands
    /// may have popped an element.
    pub(super) fn lose_blocked(&self, batch: &Batch) {
        let mut due = Vec::new();
        let lost: Vec<_> = self.blocked.with(|blocked| {
            let lost: Vec<_> = batch.blocked().filter_map(|id| blocked.remove(id)).collect();
            // Retry the next waiting commands: if the batch had no effect after all, the elements are still there for
            // them.
            lost.iter().for_each(|command| due.extend(blocked.successors(command)));
            lost
        });
        self.batches.make_due(due);
        self.batches.deliver_each(lost.iter().map(|command: &BlockedCommand| (command.route, command.uncertain())));
    }
}

impl Batches {
    /// Queues these blocked commands for the next batch. They must already be marked for a retry.
    pub(crate) fn make_due(&self, mut due: Vec<BlockedId>) {
        if !due.is_empty() {
            self.open.lock().due_blocked.append(&mut due);
            self.due.notify_one();
        }
    }

    /// Sends a buffer of replies to the inbox of this connection's I/O thread.
    pub(crate) fn deliver_to(&self, route: Route, delivery: Delivery) {
        self.inboxes[usize::from(route.io)].deliver(delivery);
    }

    /// Gives replies to clients that were blocked.
    pub(crate) fn deliver_each(&self, replies: impl IntoIterator<Item = (Route, Vec<u8>)>) {
        for (route, reply) in replies {
            let mut delivery = Delivery::default();
            delivery.add(route, &reply);
            self.deliver_to(route, delivery);
        }
    }
}

/// Estimates what a blocked command would get: the largest element of a list, or all unread entries of its streams.
/// `None` for any other key.
fn estimate_element(command: &BlockedCommand, key: &[u8], keyspace: &Keyspace) -> Option<usize> {
    let mut context = Context::of_entry(usize::from(command.database), keyspace.clock_ms(), 0);
    context.no_touch = true;
    if command.wants == ValueType::Stream {
        let mut ranges = ArgumentRanges::default();
        let (spec, arguments) = command.parsed(&mut ranges);
        return commands::unread_bytes(spec, keyspace, arguments, &context);
    }
    let list_bytes = keyspace.key_bytes(&context, key)?;
    let mean_bytes = list_bytes.checked_div(commands::servable(keyspace, &context, key, ValueType::List))?;
    Some(list_bytes.min(mean_bytes.max(UNSEEN_ELEMENT_BYTES)))
}

/// Finds the blocked commands that wait for a key and can be served now, and marks them for a retry.
fn ready_on(blocked: &mut BlockedCommands, database: u8, key: &[u8], keyspace: &Keyspace) -> Vec<BlockedId> {
    let context = Context::of_entry(usize::from(database), keyspace.clock_ms(), 0);
    let mut ranges = ArgumentRanges::default();
    let mut left = None;
    let mut ready: Vec<BlockedId> = Vec::new();
    for (id, command) in blocked.waiting_on(database, key) {
        // A key has only one type, so all commands that it can serve compete for the same elements.
        let servable = commands::servable(keyspace, &context, key, command.wants);
        let (spec, arguments) = command.parsed(&mut ranges);
        if servable > 0 && commands::has_reply(spec, keyspace, arguments, &context) {
            let left = left.get_or_insert(servable);
            if *left == 0 {
                break;
            }
            *left -= 1;
            ready.push(id);
        }
    }
    ready.retain(|id| blocked.make_due(*id));
    ready
}
