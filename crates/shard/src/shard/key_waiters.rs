//! The waiting of blocking commands whose keys are on several shards. Such a command waits on each shard without taking
//! anything, and then runs as a transaction.
//!
//! Commands that compete for the same elements stand in one line. Only the first of a line watches the key, and it stays
//! first until its transaction has ended. So a new element wakes one client.
//!
//! One server serves a blocked client before the next command runs. So a writer that has woken a line gets its reply
//! only when the line has *settled*: it is empty, or its first command has found nothing since the write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use commands::Spec;
use keyspace::{Context, Effects, ValueType};
use parking_lot::Mutex;
use resp::{Arguments, Protocol, Reply};
use slot::Slot;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use crate::shard::{ServingState, Shard};
use crate::state::data::Data;

/// The first of a line also checks this often, for changes that name no key: a migration, a failover.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How long a writer waits for the lines that it has woken.
const SETTLE_WITHIN: Duration = Duration::from_secs(2);

/// The lines of one replica.
#[derive(Default)]
pub struct KeyWaiters {
    /// Whether there is any line. Usually there is none, and then apply and the writers skip the lock.
    is_any: AtomicBool,
    lines: Mutex<Lines>,
    settled: Notify,
}

#[derive(Default)]
struct Lines {
    last_ticket: u64,
    by_id: BTreeMap<LineId, Line>,
    /// The client id of each writer that has woken a line which has not settled yet, and the number of that line.
    unsettled: BTreeSet<(u64, u64)>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LineId {
    key: Bytes,
    database: usize,
    competition: Competition,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Competition {
    /// The command with this ticket has a line of its own.
    Alone(u64),
    /// The commands compete for a type of value, or within a consumer group.
    For(Bytes),
}

#[derive(Default)]
struct Line {
    /// The ticket of the command that has begun the line.
    number: u64,
    /// When each command has joined, by its ticket.
    places: BTreeMap<u64, Instant>,
    /// The clients that have changed the key since the line last settled.
    writers: BTreeSet<u64>,
    changed: Arc<Notify>,
    first: Arc<tokio::sync::Mutex<()>>,
}

/// A place in a line. Dropping it lets the next command watch the key.
pub struct PlaceInLine {
    shard: Arc<Shard>,
    id: LineId,
    ticket: u64,
    first: Option<OwnedMutexGuard<()>>,
}

impl KeyWaiters {
    /// Whether any command waits.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Whether a command that has joined by this time waits for a key of this name, in any database.
    pub fn has_waiter(&self, key: &[u8], joined_by: Instant) -> bool {
        let lines = self.lines.lock();
        let of_key = lines.by_id.range(LineId::first_of(key, 0)..).take_while(|(id, _)| id.key == key);
        of_key.filter_map(|(_, line)| line.places.values().next()).any(|joined| *joined <= joined_by)
    }

    /// Waits until the lines that a client has woken have settled, for a limited time.
    pub async fn until_settled(&self, writer: u64) {
        let of_writer = (writer, 0)..=(writer, u64::MAX);
        let settling = async {
            loop {
                let settled = self.settled.notified();
                if self.lines.lock().unsettled.range(of_writer.clone()).next().is_none() {
                    return;
                }
                settled.await;
            }
        };
        if timeout(SETTLE_WITHIN, settling).await.is_err() {
            self.lines.lock().unsettled.retain(|entry| !of_writer.contains(entry));
        }
    }

    pub(crate) fn line_count(&self) -> usize {
        if self.is_any() { self.lines.lock().by_id.len() } else { 0 }
    }

    /// Wakes the commands that watch the keys which a command of `writer` has changed.
    pub(crate) fn wake(&self, effects: &Effects, writer: Option<u64>) {
        let Lines { by_id, unsettled, .. } = &mut *self.lines.lock();
        let mut wake = |line: &mut Line| {
            line.writers.extend(writer);
            unsettled.extend(writer.map(|writer| (writer, line.number)));
            line.changed.notify_waiters();
        };
        if effects.swapped {
            return by_id.values_mut().for_each(wake);
        }
        for touched in &effects.touched {
            let from = by_id.range_mut(LineId::first_of(&touched.key, touched.database)..);
            let of_key = from.take_while(|(id, _)| id.database == touched.database && id.key[..] == touched.key[..]);
            of_key.for_each(|(_, line)| wake(line));
        }
    }

    /// Releases the writers that wait for a line.
    fn settle(&self, lines: &mut Lines, id: &LineId) {
        let line = lines.by_id.get_mut(id).expect("a line stays until its last command leaves");
        if !line.writers.is_empty() {
            for writer in std::mem::take(&mut line.writers) {
                lines.unsettled.remove(&(writer, line.number));
            }
            self.settled.notify_waiters();
        }
    }
}

impl LineId {
    /// The least id that a line of this key can have.
    fn first_of(key: &[u8], database: usize) -> Self {
        Self { key: Bytes::copy_from_slice(key), database, competition: Competition::Alone(0) }
    }
}

impl Drop for PlaceInLine {
    fn drop(&mut self) {
        let waiters = &self.shard.blocked.key_waiters;
        let mut lines = waiters.lines.lock();
        let line = lines.by_id.get_mut(&self.id).expect("a line stays until its last command leaves");
        line.places.remove(&self.ticket);
        if line.places.is_empty() {
            waiters.settle(&mut lines, &self.id);
            lines.by_id.remove(&self.id);
        }
        waiters.is_any.store(!lines.by_id.is_empty(), Ordering::Release);
    }
}

impl Shard {
    /// Waits until a blocking command could get a reply from this key, or this replica no longer serves the key.
    pub async fn until_servable(
        self: &Arc<Self>,
        database: u8,
        key: Bytes,
        (spec, arguments): (&Spec, Arguments<'_>),
    ) -> PlaceInLine {
        let waiters = &self.blocked.key_waiters;
        let (mut place, first, changed) = {
            let mut lines = waiters.lines.lock();
            lines.last_ticket += 1;
            let ticket = lines.last_ticket;
            let competition = competes_for(spec, arguments).map_or(Competition::Alone(ticket), Competition::For);
            let id = LineId { key, database: usize::from(database), competition };
            let line = lines.by_id.entry(id.clone()).or_insert_with(|| Line { number: ticket, ..Line::default() });
            line.places.insert(ticket, Instant::now());
            waiters.is_any.store(true, Ordering::Release);
            let place = PlaceInLine { shard: Arc::clone(self), id, ticket, first: None };
            (place, Arc::clone(&line.first), Arc::clone(&line.changed))
        };
        place.first = Some(first.lock_owned().await);
        loop {
            let changed = changed.notified();
            if let Some(data) = self.data.read_within(POLL_EVERY).await {
                if has_reply(&data, &place.id, spec, arguments) {
                    return place;
                }
                // Settle UNDER the lock of the data, so that no writer comes between.
                waiters.settle(&mut waiters.lines.lock(), &place.id);
            }
            if self.role.serving_state() != ServingState::Leading {
                return place;
            }
            // The key is checked again after a notification and after the timeout alike.
            let _ = timeout(POLL_EVERY, changed).await;
        }
    }
}

/// What a command takes from other commands that wait for its key; `None` if it need not stand in line.
fn competes_for(spec: &Spec, arguments: Arguments<'_>) -> Option<Bytes> {
    let waits = spec.waits.filter(|_| spec.is_write())?;
    match waits.wants {
        ValueType::Stream => {
            let mut from_group = arguments.iter().skip_while(|word| !word.eq_ignore_ascii_case(b"GROUP"));
            from_group.nth(1).map(|group| [b"group ", group].concat().into())
        }
        // A command that needs several elements must not hold up those that need one.
        _ if waits.has_reply.is_some() => None,
        wants => Some(vec![wants as u8].into()),
    }
}

fn has_reply(data: &Data, LineId { database, key, .. }: &LineId, spec: &Spec, arguments: Arguments<'_>) -> bool {
    let mut context = Context::of_entry(*database, data.clock_ms(), 0);
    context.no_touch = true;
    match spec.waits {
        _ if !data.serves(Slot::of_key(key)) => true,
        Some(waits) if spec.is_write() => {
            commands::servable(data, &context, key, waits.wants) > 0
                && commands::has_reply(spec, data, arguments, &context)
        }
        _ => {
            let mut reply = Reply::new(Protocol::Resp2);
            commands::run_read(spec, data, arguments, &context, &mut reply);
            !commands::is_null(reply.as_bytes())
        }
    }
}
