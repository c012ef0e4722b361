//! The waiting of blocking commands whose keys are on several shards. Such a command waits on each shard without taking
//! anything, and then runs as a transaction.
//!
//! Commands that compete for the same elements stand in one line. Only the first of a line watches the key, and it stays
//! first until its transaction has ended. So a new element wakes one client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use commands::Spec;
use keyspace::{Context, TouchedKey, ValueType};
use parking_lot::Mutex;
use resp::{Arguments, Protocol, Reply};
use slot::Slot;
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::shard::{ServingState, Shard};
use crate::state::data::Data;

/// The first of a line also checks this often, for changes that name no key: SWAPDB, a migration, a failover.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// The lines of one replica.
#[derive(Default)]
pub(crate) struct KeyWaiters {
    /// Whether there is any line. Usually there is none, and then apply skips the lock.
    is_any: AtomicBool,
    lines: Mutex<BTreeMap<LineId, Arc<Line>>>,
}

/// The database, the key, and what the commands compete for: a type of value, or a consumer group.
type LineId = (usize, Bytes, Option<Bytes>);

#[derive(Default)]
struct Line {
    changed: Notify,
    first: Arc<tokio::sync::Mutex<()>>,
}

/// A place in a line. Dropping it lets the next command watch the key.
pub struct PlaceInLine {
    shard: Arc<Shard>,
    id: LineId,
    line: Arc<Line>,
    first: Option<OwnedMutexGuard<()>>,
}

impl KeyWaiters {
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Wakes the commands that watch these keys.
    pub(crate) fn wake(&self, touched: &[TouchedKey]) {
        let lines = self.lines.lock();
        for TouchedKey { database, key } in touched {
            let from = lines.range((*database, Bytes::copy_from_slice(key), None)..);
            let of_key = from.take_while(|((other, name, _), _)| other == database && name[..] == key[..]);
            of_key.for_each(|(_, line)| line.changed.notify_waiters());
        }
    }
}

impl Drop for PlaceInLine {
    fn drop(&mut self) {
        let waiters = &self.shard.blocked.key_waiters;
        let mut lines = waiters.lines.lock();
        // Give up the reference under the lock, so that the last of a line sees that it is the last.
        if Arc::strong_count(&std::mem::take(&mut self.line)) == 2 {
            lines.remove(&self.id);
        }
        waiters.is_any.store(!lines.is_empty(), Ordering::Release);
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
        let id = (usize::from(database), key, competes_for(spec, arguments));
        let line = Arc::clone(self.blocked.key_waiters.lines.lock().entry(id.clone()).or_default());
        self.blocked.key_waiters.is_any.store(true, Ordering::Release);
        let mut place = PlaceInLine { shard: Arc::clone(self), id, line, first: None };
        if place.id.2.is_some() {
            place.first = Some(Arc::clone(&place.line.first).lock_owned().await);
        }
        loop {
            let changed = place.line.changed.notified();
            let is_over = self
                .data
                .read_within(POLL_EVERY)
                .await
                .is_some_and(|data| has_reply(&data, &place.id, spec, arguments));
            if is_over || self.role.serving_state() != ServingState::Leading {
                break;
            }
            // The key is checked again after a notification and after the timeout alike.
            let _ = tokio::time::timeout(POLL_EVERY, changed).await;
        }
        place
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

fn has_reply(data: &Data, (database, key, _): &LineId, spec: &Spec, arguments: Arguments<'_>) -> bool {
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
