//! Notifies this node's clients when the data of its replicas changes. Subscribers get keyspace notifications, tracking
//! clients get invalidations, and monitors get the commands of scripts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use config::{Config, Settings};
use keyspace::{Event, EventClass, EventClasses};
use parking_lot::RwLock;
use shard::{ChangeObserver, Gate, Interest, Report, Shard};

use crate::client::monitors::{Monitors, script_lines};
use crate::client::registry::ChangeSource;
use crate::pubsub::{KeyEvents, SubscriberIndex};
use crate::tracking::Tracking;

/// The most keyspace notifications in one item of an I/O thread's delivery queue. The thread can yield to its other
/// work only between two items.
const EVENTS_AT_ONCE: usize = 1024;

/// The observer to which all replicas of the node report their changes.
pub(crate) struct Notifier {
    /// The number of subscribers of each channel on this node.
    pub(crate) subscriber_index: Arc<SubscriberIndex>,
    /// Client-side caching: which clients have cached which keys.
    pub(crate) tracking: Arc<Tracking>,
    /// The clients that have called MONITOR.
    pub(crate) monitors: Arc<Monitors>,
    /// The names of commands, which the scripts of each replica get along with the subscriber counts.
    renames: Arc<commands::Renames>,
    /// The event classes that `notify-keyspace-events` enables.
    classes: RwLock<EventClasses>,
    /// Whether `classes` is not empty. If it is empty, callers skip the lock.
    has_classes: AtomicBool,
    /// A shard that this node leads, whose change stream carries the node's key misses to proxy clients.
    miss_stream: RwLock<Weak<Shard>>,
}

/// Returns the event classes that enable key-miss notifications and nothing else.
pub(crate) fn only_misses() -> EventClasses {
    EventClasses::parse(b"mKE").expect("these are letters of the directive")
}

impl Notifier {
    /// Creates the notifier, which follows changes of the directives.
    pub(crate) fn new(
        config: &Config,
        subscriber_index: &Arc<SubscriberIndex>,
        tracking: &Arc<Tracking>,
        memory: &Arc<shard::NodeMemory>,
    ) -> Arc<Self> {
        let (subscriber_index, tracking) = (Arc::clone(subscriber_index), Arc::clone(tracking));
        let notifier = Arc::new(Self {
            subscriber_index,
            tracking,
            monitors: Arc::new(Monitors::new(Arc::clone(memory))),
            renames: Arc::clone(&config.current().renames),
            classes: RwLock::default(),
            has_classes: AtomicBool::new(false),
            miss_stream: RwLock::default(),
        });
        let weak = Arc::downgrade(&notifier);
        let follow = move |settings: &Settings| {
            if let Some(notifier) = weak.upgrade() {
                let classes = settings.notify_keyspace_events;
                *notifier.classes.write() = classes;
                notifier.has_classes.store(classes != EventClasses::NONE, Ordering::Relaxed);
                notifier.tracking.set_keys_max(settings.tracking_table_max_keys);
            }
        };
        follow(&config.current());
        config.watch(follow);
        notifier
    }

    /// Makes a replica report its changes to the notifier. `is_home`: this is the home replica, which clients use even
    /// while it does not lead.
    pub(crate) fn follow(self: &Arc<Self>, shard: &Shard, is_home: bool) {
        shard.changes.show_to_scripts(&self.subscriber_index.for_scripts, &self.renames);
        shard.report_to(&(Arc::clone(self) as Arc<dyn ChangeObserver>), is_home);
    }

    /// Invalidates all cached keys. Called when clients no longer use a replica, because the node can no longer track
    /// the keys that they have read there.
    pub(crate) fn invalidate_all(&self) {
        self.tracking.invalidate_all(ChangeSource::Replicas);
    }

    /// The event classes that `notify-keyspace-events` enables.
    fn classes(&self) -> EventClasses {
        if self.has_classes.load(Ordering::Relaxed) { *self.classes.read() } else { EventClasses::NONE }
    }

    /// Whether a write may cause a keyspace notification for any subscriber, on this node or on another.
    pub(crate) fn may_send_events(&self, has_remote_subscribers: bool) -> bool {
        self.subscriber_index.has_event_subscribers(ChangeSource::Masters)
            || self.has_classes.load(Ordering::Relaxed) && (has_remote_subscribers || self.has_subscribers())
    }

    /// Whether `notify-keyspace-events` includes key misses.
    pub(crate) fn reports_misses(&self) -> bool {
        self.classes().contains(EventClass::KeyMiss)
    }

    /// Whether any subscriber may get notifications about key misses.
    pub(crate) fn wants_misses(&self) -> bool {
        self.reports_misses() && (self.has_subscribers() || self.miss_stream().is_some())
    }

    /// Whether any subscriber may get the events of this node's replicas.
    fn has_subscribers(&self) -> bool {
        self.subscriber_index.has_event_subscribers(ChangeSource::Replicas)
    }

    /// Adds the node's key misses to the change stream of this shard from now on.
    pub(crate) fn stream_misses_of(&self, shard: &Arc<Shard>) {
        *self.miss_stream.write() = Arc::downgrade(shard);
    }

    fn miss_stream(&self) -> Option<Arc<Shard>> {
        self.miss_stream.read().upgrade().filter(|shard| shard.changes.streams_events())
    }

    /// The event classes that replicas must report. Without a subscriber, that is at most key misses. Misses stay
    /// enabled because reads happen between log entries, and the replicas are not notified when the first client
    /// subscribes.
    fn reported_events(&self) -> EventClasses {
        let classes = self.classes();
        match classes.contains(EventClass::KeyMiss) {
            _ if classes == EventClasses::NONE || self.has_subscribers() => classes,
            true => only_misses(),
            false => EventClasses::NONE,
        }
    }

    /// Sends the key-miss notifications of reads that ran outside a log entry.
    pub(crate) fn send_misses(&self, events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        if let Some(shard) = self.miss_stream() {
            shard.changes.stream_misses(&events, self.classes());
        }
        if self.has_subscribers() {
            self.send(events, self.classes());
        }
    }

    /// Sends events to the subscribers of this node.
    fn send(&self, events: Vec<Event>, classes: EventClasses) {
        let mut events = events.into_iter();
        while events.len() > 0 {
            self.subscriber_index
                .send_events(KeyEvents::OfReplica(events.by_ref().take(EVENTS_AT_ONCE).collect(), classes));
        }
    }
}

impl ChangeObserver for Notifier {
    fn interest(&self) -> Interest {
        let (events, keys) = (self.reported_events(), self.tracking.is_any(ChangeSource::Replicas));
        Interest { events, keys, script_calls: self.monitors.is_any(), entries: false }
    }

    fn enabled_events(&self) -> EventClasses {
        self.classes()
    }

    fn observe(&self, report: Report) -> Option<Gate> {
        self.send(report.events, report.classes);
        if report.are_events_lost {
            self.subscriber_index.lose_events(ChangeSource::Replicas);
        }
        if self.monitors.is_any() {
            self.monitors.send(&script_lines(report.time_us, &report.script_calls));
        }
        self.tracking.follow(ChangeSource::Replicas, &report.steps)
    }
}
