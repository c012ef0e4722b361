//! The changes that apply reports to the node, in log order: events for keyspace notifications, and the changed and
//! read keys for client-side caching.
//!
//! 1. Apply passes a `Report` to the `ChangeObserver` (state_machine/reporting.rs).
//! 2. The observer queues messages for clients, and returns a `Gate`.
//! 3. The gate opens when these messages are written. Only THEN are the replies to the commands sent (inbox.rs).
//!
//! Apply collects only the changes that the `ChangeObserver` asks for. It collects none on a replica that is hidden
//! from clients, unless a node reads the replica's change streams (changes/stream.rs).

pub(crate) mod packed;
pub(crate) mod stream;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keyspace::{Context, Event, EventClass, EventClasses};
use tokio::sync::watch;

use crate::pubsub::subscribers::NodeSubscribers;
use crate::scripts::call_log::CallLog;
use stream::ChangeStream;

/// The longest time that a [`Gate`] delays replies. Usually it opens within microseconds.
const GATE_TIMEOUT: Duration = Duration::from_millis(100);

/// Is notified when a shard's data changes. Its methods are called on the apply thread, among others, and must not
/// block.
pub trait ChangeObserver: Send + Sync {
    /// The kinds of changes that the observer currently needs. Called before each batch of entries.
    fn interest(&self) -> Interest;
    /// The event classes that the node's configuration enables, even if no client of the node subscribes.
    fn enabled_events(&self) -> EventClasses {
        EventClasses::NONE
    }
    /// Receives a report of changes. If it returns a [`Gate`], the replies to the reported commands are delayed until
    /// the gate opens.
    fn observe(&self, report: Report) -> Option<Gate>;
}

/// Holds back replies until all clones of its [`Gatekeeper`] are dropped.
#[derive(Clone, Debug)]
pub struct Gate(watch::Receiver<()>);

/// Keeps a [`Gate`] closed for as long as any clone exists.
#[derive(Clone, Debug)]
pub struct Gatekeeper(Arc<watch::Sender<()>>);

impl PartialEq for Gatekeeper {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Gatekeeper {
    /// Whether this is the only remaining clone.
    pub fn is_last(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

/// Creates a closed [`Gate`], and the [`Gatekeeper`] that keeps it closed.
pub fn gate() -> (Gatekeeper, Gate) {
    let (keeper, gate) = watch::channel(());
    (Gatekeeper(Arc::new(keeper)), Gate(gate))
}

impl Gate {
    /// Waits until the gate opens, for at most [`GATE_TIMEOUT`].
    pub(crate) async fn opened(mut self) {
        // No value is ever sent: `changed` returns an error when the sender is dropped.
        drop(tokio::time::timeout(GATE_TIMEOUT, self.0.changed()).await);
    }
}

/// The kinds of changes that an observer needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interest {
    /// The classes of keyspace notifications to report.
    pub events: EventClasses,
    /// Whether to report changed and read keys, for client-side caching.
    pub keys: bool,
    /// Whether to report the commands that the scripts of this node's clients call.
    pub script_calls: bool,
    /// Whether to report which events belong to which log entry.
    pub entries: bool,
}

/// The changes since the last report.
#[derive(Debug, Default)]
pub struct Report {
    /// The keyspace notification events, in order.
    pub events: Vec<Event>,
    /// The index of each log entry, and the offset in `events` at which its events begin.
    pub entries: Vec<(u64, usize)>,
    /// The event classes that the observer was interested in when the events happened.
    pub classes: EventClasses,
    /// There were more events than a report holds, and some are missing.
    pub are_events_lost: bool,
    /// The changes and reads of keys, in order.
    pub steps: Vec<KeyStep>,
    /// The commands that scripts have called.
    pub script_calls: CallLog,
    /// When the scripts made the calls in `script_calls`, by the wall clock in microseconds.
    pub time_us: u64,
}

/// A change or a read of keys, reported for client-side caching. It names no database, because CLIENT TRACKING ignores
/// databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStep {
    /// A key was changed or removed.
    Changed {
        /// The key.
        key: Box<[u8]>,
        /// The client on this node that changed the key, if there is one.
        by: Option<u64>,
    },
    /// A client with tracking enabled has read a key.
    Read {
        /// The key.
        key: Box<[u8]>,
        /// The client.
        client: u64,
    },
    /// Any key may have changed.
    AllChanged,
}

/// Takes the keys that a read did not find from `context`, and turns them into `keymiss` events.
pub fn missed_events(context: &Context) -> impl Iterator<Item = Event> + use<> {
    let database = u8::try_from(context.database).expect("there are 16 databases");
    let event = move |key| Event::new(EventClass::KeyMiss, "keymiss", database, key);
    context.take_missed().into_iter().map(event)
}

/// A shard's [`ChangeObserver`], and the state that decides what is reported to it.
#[derive(Default)]
pub(crate) struct ObserverState {
    pub(crate) observer: OnceLock<Arc<dyn ChangeObserver>>,
    /// The node's Pub/Sub subscriber counts, which scripts can query.
    pub(crate) subscribers: OnceLock<Arc<NodeSubscribers>>,
    /// The node's names of commands, which scripts use too.
    pub(crate) renames: OnceLock<Arc<commands::Renames>>,
    /// This is the node's home replica, which is visible to its clients even while it does not lead.
    pub(crate) is_home: AtomicBool,
    /// This leader has lost its lease, so another replica may lead without this one having noticed.
    pub(crate) is_lease_lost: AtomicBool,
    /// The change streams, indexed by `StreamKind`.
    pub(crate) streams: [ChangeStream; 2],
}
