//! The subscriptions of one client. They all end with the connection.

use std::cell::Cell;
use std::rc::Rc;

use commands::Subscribed;
use resp::{Protocol, Reply};

use super::subscribers::Subscriber;
use super::{PubSub, PublishOutcome};
use crate::client::mailbox::Mailbox;
use crate::client::registry::ChangeSource;

/// The most subscriptions of a client.
const COUNT_MAX: usize = 1_000_000;
/// The most bytes that a client's subscriptions may take.
const BYTES_MAX: usize = 256 << 20;
const TOO_MANY: &str = "ERR too many subscriptions of this client";

/// A session's handle for subscribing and publishing. Dropping it ends all subscriptions of the client.
pub(crate) struct Subscriptions {
    pubsub: Rc<PubSub>,
    subscriber: Rc<Subscriber>,
    has_caught_up: Cell<bool>,
}

impl Subscriptions {
    /// Creates an empty set of subscriptions for the client with this mailbox.
    pub(crate) fn new(pubsub: &Rc<PubSub>, mailbox: &Rc<Mailbox>) -> Self {
        Self {
            pubsub: Rc::clone(pubsub),
            subscriber: Subscriber::new(Rc::clone(mailbox)),
            has_caught_up: Cell::new(false),
        }
    }

    /// Sets where the client's keyspace notifications come from. Call it before the first subscription.
    pub(crate) fn set_source(&self, source: ChangeSource) {
        self.subscriber.source.set(source);
    }

    pub(crate) fn source(&self) -> ChangeSource {
        self.subscriber.source.get()
    }

    /// Whether the client has any subscription.
    pub(crate) fn is_any(&self) -> bool {
        self.subscriber.count() > 0
    }

    /// Whether `holds` is true for every subscription.
    pub(crate) fn all(&self, holds: impl Fn(Subscribed, &[u8]) -> bool) -> bool {
        let kinds = [Subscribed::Channel, Subscribed::Pattern, Subscribed::ShardedChannel];
        !self.is_any() || kinds.iter().all(|kind| self.subscriber.names(*kind).iter().all(|name| holds(*kind, name)))
    }

    /// How many channels, patterns and sharded channels there are.
    pub(crate) fn counts(&self) -> [usize; 3] {
        if self.is_any() { self.subscriber.counts() } else { [0; 3] }
    }

    /// About how many bytes the subscriptions take.
    pub(crate) fn bytes(&self) -> usize {
        self.subscriber.bytes()
    }

    /// Sets the protocol of the client's later messages.
    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.subscriber.mailbox.set_protocol(protocol);
    }

    /// Writes the messages that have arrived.
    pub(crate) fn take_messages(&self, reply: &mut Reply) {
        self.subscriber.mailbox.take_messages(reply);
    }

    /// Whether the client's thread has queued messages, unless [`Self::catch_up`] has ended since the last call.
    pub(crate) fn must_catch_up(&self) -> bool {
        !self.has_caught_up.take() && !self.pubsub.subscriber_index.queues[usize::from(self.pubsub.io)].is_empty()
    }

    /// Waits until the client has the messages that are queued for it now.
    pub(crate) async fn catch_up(&self) {
        self.pubsub.until_delivered().await;
        self.has_caught_up.set(true);
    }

    /// Sends a message to all subscribers of its channel, through [`PubSub::publish`].
    pub(crate) fn publish(&self, channel: &[u8], message: &[u8], is_sharded: bool) -> PublishOutcome {
        self.subscriber.mailbox.client().record_publish();
        self.pubsub.publish(channel, message, is_sharded)
    }

    pub(crate) fn pubsub(&self) -> &Rc<PubSub> {
        &self.pubsub
    }

    /// Subscribes to these names, and writes a confirmation for each.
    pub(crate) fn add<'a>(&self, to: Subscribed, names: impl Iterator<Item = &'a [u8]>, reply: &mut Reply) {
        let title = match to {
            Subscribed::Channel => "subscribe",
            Subscribed::Pattern => "psubscribe",
            Subscribed::ShardedChannel => "ssubscribe",
        };
        for name in names {
            if self.subscriber.count() >= COUNT_MAX || self.subscriber.bytes() + name.len() > BYTES_MAX {
                return reply.error(TOO_MANY);
            }
            self.pubsub.subscribe(&self.subscriber, to, name);
            self.confirm(title, to, Some(name), reply);
        }
    }

    /// Unsubscribes from `names`, or from everything of this kind if `names` is empty. Writes a confirmation for each.
    pub(crate) fn remove<'a>(&self, from: Subscribed, names: impl Iterator<Item = &'a [u8]>, reply: &mut Reply) {
        let title = match from {
            Subscribed::Channel => "unsubscribe",
            Subscribed::Pattern => "punsubscribe",
            Subscribed::ShardedChannel => "sunsubscribe",
        };
        let mut names = names.peekable();
        if names.peek().is_some() {
            for name in names {
                self.pubsub.unsubscribe(&self.subscriber, from, name);
                self.confirm(title, from, Some(name), reply);
            }
            return;
        }
        let all = self.subscriber.names(from);
        for name in &all {
            self.pubsub.unsubscribe(&self.subscriber, from, name);
            self.confirm(title, from, Some(name), reply);
        }
        if all.is_empty() {
            self.confirm(title, from, None, reply);
        }
    }

    fn confirm(&self, title: &str, of: Subscribed, name: Option<&[u8]>, reply: &mut Reply) {
        let [channels, patterns, sharded_channels] = self.subscriber.counts();
        reply.push(3);
        reply.bulk(title);
        match name {
            Some(name) => reply.bulk(name),
            None => reply.null(),
        }
        reply.count(if of == Subscribed::ShardedChannel { sharded_channels } else { channels + patterns });
    }

    /// Ends all subscriptions.
    pub(crate) fn clear(&self) {
        for kind in [Subscribed::Channel, Subscribed::Pattern, Subscribed::ShardedChannel] {
            for name in self.subscriber.names(kind) {
                self.pubsub.unsubscribe(&self.subscriber, kind, &name);
            }
        }
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.clear();
    }
}
