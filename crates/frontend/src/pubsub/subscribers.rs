//! The subscribers of one I/O thread, and their subscriptions.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use commands::Subscribed;
use keyspace::matches_glob;
use resp::{Protocol, Reply};
use shard::PubSubMessage;

use super::Name;
use super::delivery_limit::DeliveryLimit;
use super::key_events::{KeyEvents, may_get_events};
use crate::client::mailbox::Mailbox;
use crate::client::registry::ChangeSource;

/// The subscribers of each channel or pattern, by client id.
type Table = BTreeMap<Name, BTreeMap<u64, Rc<Subscriber>>>;

/// The subscribers of one I/O thread, by channel, pattern and sharded channel.
#[derive(Default)]
pub(super) struct Registry {
    /// One table for each kind of subscription, indexed by [`Subscribed`].
    tables: [Table; 3],
}

/// A client, and its subscriptions.
pub(super) struct Subscriber {
    pub(super) mailbox: Rc<Mailbox>,
    /// Where the client's keyspace notifications come from. It is set before the first subscription.
    pub(super) source: Cell<ChangeSource>,
    /// The subscribed names: one set for each kind of subscription, indexed by [`Subscribed`].
    names: RefCell<[BTreeSet<Name>; 3]>,
    /// How many subscriptions the client has. The session checks this before each command.
    count: Cell<usize>,
    bytes: Cell<usize>,
}

impl Registry {
    /// Subscribes `subscriber` to a channel or pattern. Returns the shared `Arc` of that name.
    pub(super) fn add(&mut self, to: Subscribed, name: &[u8], subscriber: &Rc<Subscriber>) -> Name {
        let table = &mut self.tables[to as usize];
        let name = table.get_key_value(name).map_or_else(|| Name::from(name), |(known, _)| Arc::clone(known));
        table.entry(Arc::clone(&name)).or_default().insert(subscriber.mailbox.client_id(), Rc::clone(subscriber));
        name
    }

    pub(super) fn remove(&mut self, from: Subscribed, name: &[u8], subscriber: &Subscriber) {
        let table = &mut self.tables[from as usize];
        if let Some(all) = table.get_mut(name) {
            all.remove(&subscriber.mailbox.client_id());
            if all.is_empty() {
                table.remove(name);
            }
        }
    }

    pub(super) fn has_any(&self, of: Subscribed) -> bool {
        !self.tables[of as usize].is_empty()
    }

    /// Calls `visit` for each subscription.
    pub(super) fn each(&self, visit: impl Fn(Subscribed, &[u8], &Subscriber)) {
        for to in [Subscribed::Channel, Subscribed::Pattern, Subscribed::ShardedChannel] {
            for (name, all) in &self.tables[to as usize] {
                all.values().for_each(|subscriber| visit(to, name, subscriber));
            }
        }
    }

    /// All channels or patterns of this kind that have subscribers.
    pub(super) fn names(&self, of: Subscribed) -> Vec<Name> {
        self.tables[of as usize].keys().cloned().collect()
    }

    /// The subscribers of the channel or pattern `name`.
    pub(super) fn of(&self, to: Subscribed, name: &[u8]) -> Vec<Rc<Subscriber>> {
        self.tables[to as usize].get(name).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Puts a message into the mailboxes of the subscribers of its channel, and of these patterns. Returns how many
    /// subscribers there were.
    pub(super) fn deliver(&self, pubsub_message: &PubSubMessage, patterns: &[Name], limit: &DeliveryLimit) -> usize {
        let (channel, message) = (pubsub_message.channel(), pubsub_message.message());
        let (to, title) = match pubsub_message.is_sharded {
            true => (Subscribed::ShardedChannel, "smessage"),
            false => (Subscribed::Channel, "message"),
        };
        let mut delivery_count = self.deliver_to(to, channel, &[title.as_bytes(), channel, message], None, limit);
        for pattern in patterns {
            let parts = [&b"pmessage"[..], pattern, channel, message];
            delivery_count += self.deliver_to(Subscribed::Pattern, pattern, &parts, None, limit);
        }
        delivery_count
    }

    /// As [`Self::deliver`], for keyspace notifications.
    pub(super) fn deliver_events(&self, events: &KeyEvents, limit: &DeliveryLimit) -> usize {
        let (mut delivery_count, source) = (0, Some(events.source()));
        events.each(|channel, message| {
            delivery_count +=
                self.deliver_to(Subscribed::Channel, channel, &[b"message", channel, message], source, limit);
            let patterns = self.tables[Subscribed::Pattern as usize].keys();
            for pattern in patterns.filter(|pattern| matches_glob(pattern, channel, false)) {
                let parts = [&b"pmessage"[..], pattern, channel, message];
                delivery_count += self.deliver_to(Subscribed::Pattern, pattern, &parts, source, limit);
            }
        });
        delivery_count
    }

    /// Closes the connections of subscribers that may have missed keyspace notifications.
    pub(super) fn close_event_subscribers(&self, source: ChangeSource) {
        for to in [Subscribed::Channel, Subscribed::Pattern] {
            let all = self.tables[to as usize].iter().filter(|(name, _)| may_get_events(to, name));
            let all = all.flat_map(|(_, all)| all.values()).filter(|subscriber| subscriber.source.get() == source);
            all.for_each(|subscriber| subscriber.mailbox.lose_messages());
        }
    }

    /// With a `source`, only the subscribers with that source get the message.
    fn deliver_to(
        &self,
        to: Subscribed,
        name: &[u8],
        parts: &[&[u8]],
        source: Option<ChangeSource>,
        limit: &DeliveryLimit,
    ) -> usize {
        let Some(all) = self.tables[to as usize].get(name) else { return 0 };
        let mut message = Reply::new(Protocol::Resp2);
        message.push(parts.len());
        parts.iter().for_each(|part| message.bulk(part));
        let receivers = all.values().filter(|subscriber| source.is_none_or(|source| subscriber.source.get() == source));
        receivers.for_each(|subscriber| limit.deliver(message.as_bytes(), &subscriber.mailbox));
        all.len()
    }
}

impl Subscriber {
    pub(super) fn new(mailbox: Rc<Mailbox>) -> Rc<Self> {
        Rc::new(Self {
            mailbox,
            source: Cell::default(),
            names: RefCell::default(),
            count: Cell::new(0),
            bytes: Cell::new(0),
        })
    }

    /// How many subscriptions the client has.
    pub(super) fn count(&self) -> usize {
        self.count.get()
    }

    /// How many subscriptions of each kind the client has, in the order of [`Subscribed`].
    pub(super) fn counts(&self) -> [usize; 3] {
        let names = self.names.borrow();
        std::array::from_fn(|kind| names[kind].len())
    }

    /// About how many bytes the client's subscriptions take.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(super) fn has(&self, to: Subscribed, name: &[u8]) -> bool {
        self.names.borrow()[to as usize].contains(name)
    }

    pub(super) fn names(&self, of: Subscribed) -> Vec<Name> {
        self.names.borrow()[of as usize].iter().cloned().collect()
    }

    /// Adds a subscription that the client does not have yet. Returns the client's new number of subscriptions.
    pub(super) fn add(&self, to: Subscribed, name: Name) -> usize {
        self.bytes.update(|bytes| bytes + cost(&name));
        self.names.borrow_mut()[to as usize].insert(name);
        self.count.update(|count| count + 1);
        self.count.get()
    }

    /// Removes a subscription. Returns how many are left; `None` if the client did not have this one.
    pub(super) fn remove(&self, from: Subscribed, name: &[u8]) -> Option<usize> {
        self.names.borrow_mut()[from as usize].remove(name).then(|| {
            self.bytes.update(|bytes| bytes - cost(name));
            self.count.update(|count| count - 1);
            self.count.get()
        })
    }

    /// Tells the client that its subscription to a sharded channel has ended.
    pub(super) fn send_sunsubscribe(&self, channel: &[u8]) {
        let mut message = Reply::new(Protocol::Resp2);
        message.push(3);
        message.bulk("sunsubscribe");
        message.bulk(channel);
        message.count(self.counts()[Subscribed::ShardedChannel as usize]);
        self.mailbox.put_message(message.as_bytes(), usize::MAX);
    }
}

/// The memory that a subscription takes, including its entries in the tables.
fn cost(name: &[u8]) -> usize {
    name.len() + 2 * size_of::<Name>()
}
