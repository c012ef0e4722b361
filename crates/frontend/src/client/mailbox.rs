//! The mailboxes of an I/O thread. Each connection has one, for the replies from shards and for the Pub/Sub messages to
//! its client.
//!
//! The thread's [`Inbox`](shard::Inbox) receives the replies for all its connections. This module puts each
//! connection's replies into its mailbox. Pub/Sub messages are buffered separately, because they may only be written
//! between two replies.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};

use resp::{Protocol, Reply};
use shard::{Delivery, Returned, Route};

use crate::client::registry::Client;

/// The largest capacity that the buffer for Pub/Sub messages retains while it is empty.
const MESSAGES_BYTES_RETAINED: usize = 16 * 1024;

/// The mailboxes of one I/O thread. They never leave the thread.
#[derive(Default)]
pub(crate) struct Mailboxes {
    table: RefCell<Table>,
}

#[derive(Default)]
struct Table {
    list: Vec<(u32, Option<Rc<Mailbox>>)>,
    free: Vec<u32>,
    are_closed: bool,
}

/// Holds the replies and Pub/Sub messages that have arrived for one connection, until the connection takes them.
pub(crate) struct Mailbox {
    replies: RefCell<Vec<u8>>,
    outstanding: Cell<usize>,
    /// The commands after `replies` that have not run because of a lock.
    returned: Cell<Option<Box<Returned>>>,
    /// The log index of the newest reply in `replies`.
    index: Cell<u64>,
    /// A reply in `replies` does not come from an applied entry.
    has_failure: Cell<bool>,
    /// A reply in `replies` is a placeholder for one that was too large.
    has_overflowed: Cell<bool>,
    /// The connection's last command is blocked, so its reply may never come.
    blocked: Cell<bool>,
    waker: Cell<Option<Waker>>,
    is_closed: Cell<bool>,
    /// Pending Pub/Sub messages.
    messages: RefCell<Vec<u8>>,
    /// The RESP version in which `messages` are encoded.
    protocol: Cell<Protocol>,
    /// The pending messages have exceeded the limit, and some were dropped.
    is_over_limit: Cell<bool>,
    /// The client of the connection.
    client: Arc<Client>,
}

/// What ends a blocked client's wait in [`Mailbox::answered_or`].
pub(crate) enum Event<T> {
    /// The blocked command has its reply.
    Answered,
    /// The node is stopping, or the client was killed.
    Closed,
    /// The `input` future has completed with this value.
    Input(T),
}

impl Mailbox {
    /// The client of the connection.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }
}

impl Mailboxes {
    /// Creates a mailbox for a connection. Returns the mailbox and the route by which shards address replies to it.
    pub(crate) fn register(&self, io: u16, client: Arc<Client>) -> (Route, Rc<Mailbox>) {
        let (client_id, is_backend) = (client.id, client.is_backend());
        let mut table = self.table.borrow_mut();
        let mailbox = Rc::new(Mailbox {
            replies: RefCell::default(),
            outstanding: Cell::default(),
            returned: Cell::default(),
            index: Cell::default(),
            has_failure: Cell::default(),
            has_overflowed: Cell::default(),
            blocked: Cell::default(),
            waker: Cell::default(),
            is_closed: Cell::new(table.are_closed),
            messages: RefCell::default(),
            protocol: Cell::default(),
            is_over_limit: Cell::default(),
            client,
        });
        let place = table.free.pop().unwrap_or_else(|| {
            table.list.push((0, None));
            u32::try_from(table.list.len() - 1).expect("maxclients is below 2^32")
        });
        let (generation, held) = &mut table.list[place as usize];
        *held = Some(Rc::clone(&mailbox));
        let route = Route { io, place, generation: *generation, client: client_id, is_backend };
        mailbox.client.route.set(route).expect("a client has one connection");
        (route, mailbox)
    }

    /// Removes a connection's mailbox. Replies that still come are dropped.
    pub(crate) fn release(&self, route: Route) {
        let mut table = self.table.borrow_mut();
        let (generation, held) = &mut table.list[route.place as usize];
        assert_eq!(*generation, route.generation, "a mailbox is released once");
        *generation = generation.wrapping_add(1);
        *held = None;
        table.free.push(route.place);
    }

    /// Wakes the connections of killed clients, so that they close.
    pub(crate) fn close_killed(&self) {
        let table = self.table.borrow();
        let mailboxes = table.list.iter().filter_map(|(_, mailbox)| mailbox.as_ref());
        mailboxes.filter(|mailbox| mailbox.is_killed()).for_each(|mailbox| mailbox.wake());
    }

    /// Wakes a connection that has invalidation messages for its client.
    pub(crate) fn wake(&self, route: Route) {
        if let Some(mailbox) = self.table.borrow().mailbox(route) {
            if mailbox.is_waiting() {
                mailbox.client.invalidations.release_waiters();
            }
            mailbox.wake();
        }
    }

    /// Tells all connections, including later ones, that the node is stopping.
    pub(crate) fn close(&self) {
        let mut table = self.table.borrow_mut();
        table.are_closed = true;
        for (_, mailbox) in &table.list {
            mailbox.iter().for_each(|mailbox| mailbox.close());
        }
    }

    /// Makes the connections of the clients that `is_meant` selects close as soon as they have their replies.
    pub(crate) fn close_matching(&self, is_meant: impl Fn(&Client) -> bool) {
        let table = self.table.borrow();
        let mailboxes = table.list.iter().filter_map(|(_, mailbox)| mailbox.as_ref());
        mailboxes.filter(|mailbox| is_meant(&mailbox.client)).for_each(|mailbox| mailbox.close());
    }

    /// Puts the replies to each connection into its mailbox.
    pub(crate) fn deliver(&self, delivery: Delivery) {
        let table = self.table.borrow();
        for (route, returned) in delivery.returned {
            if let Some(mailbox) = table.mailbox(route) {
                mailbox.returned.set(Some(returned));
            }
        }
        for mailbox in delivery.overflowed.iter().filter_map(|route| table.mailbox(*route)) {
            mailbox.has_overflowed.set(true);
        }
        for mailbox in delivery.publishers.iter().filter_map(|route| table.mailbox(*route)) {
            mailbox.client.record_publish();
        }
        // Mark the blocked connections BEFORE delivering the replies: a reply may belong to a command that was blocked
        // only for a moment.
        delivery.blocked.iter().filter_map(|route| table.mailbox(*route)).for_each(|mailbox| mailbox.block());
        let mut start = 0;
        for &(route, end) in &delivery.parts {
            if let Some(mailbox) = table.mailbox(route) {
                mailbox.index.set(mailbox.index.get().max(delivery.index));
                mailbox.has_failure.set(mailbox.has_failure.get() || delivery.index == 0);
                mailbox.put(&delivery.bytes[start..end]);
            }
            start = end;
        }
    }
}

impl Table {
    /// Looks up the mailbox for `route`; `None` if its connection has closed.
    fn mailbox(&self, route: Route) -> Option<&Rc<Mailbox>> {
        let (generation, mailbox) = self.list.get(route.place as usize)?;
        mailbox.as_ref().filter(|_| *generation == route.generation)
    }
}

impl Mailbox {
    /// Records that the connection has submitted one more group of staged commands, whose replies are now outstanding.
    pub(crate) fn expect_one(&self) {
        if !self.is_waiting() {
            // Clear a stale flag: if a command was blocked only for a moment, `blocked` may have been set after its
            // reply arrived.
            self.blocked.set(false);
        }
        self.outstanding.set(self.outstanding.get() + 1);
    }

    /// Whether replies are outstanding.
    pub(crate) fn is_waiting(&self) -> bool {
        self.outstanding.get() > 0
    }

    /// Appends the replies that have arrived to `output`.
    pub(crate) fn take_into(&self, output: &mut Vec<u8>) {
        let mut replies = self.replies.borrow_mut();
        if output.is_empty() {
            std::mem::swap(&mut *replies, output);
        } else {
            output.append(&mut replies);
        }
    }

    /// Takes the commands that apply has returned.
    pub(crate) fn take_returned(&self) -> Option<Box<Returned>> {
        self.returned.take()
    }

    /// The id of the client.
    pub(crate) fn client_id(&self) -> u64 {
        self.client.id
    }

    /// Sets the protocol of later Pub/Sub messages.
    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.protocol.set(protocol);
    }

    /// Adds a Pub/Sub message, which is encoded in RESP2. If more than `bytes_max` would be pending, drops the message,
    /// and the connection has to close.
    pub(crate) fn put_message(&self, message: &[u8], bytes_max: usize) {
        let mut messages = self.messages.borrow_mut();
        let start = messages.len();
        if start + message.len() > bytes_max {
            self.is_over_limit.set(true);
        } else {
            messages.extend_from_slice(message);
            if self.protocol.get() == Protocol::Resp3 {
                // A message in RESP3 differs only in its first byte.
                messages[start] = b'>';
            }
        }
        drop(messages);
        self.wake();
    }

    /// Whether messages have arrived, or keys have changed that the client tracks.
    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.borrow().is_empty() || self.is_over_limit.get() || self.client.invalidations.is_any()
    }

    /// Closes the connection, because messages for its client were lost.
    pub(crate) fn lose_messages(&self) {
        self.is_over_limit.set(true);
        self.wake();
    }

    /// Whether the client has read its messages too slowly, so that some were dropped.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.is_over_limit.get()
    }

    /// Appends the messages that have arrived.
    pub(crate) fn take_messages(&self, reply: &mut Reply) {
        let mut messages = self.messages.borrow_mut();
        if messages.is_empty() {
            return;
        }
        if reply.is_empty() {
            reply.swap(&mut messages);
        } else {
            reply.raw(&messages);
            messages.clear();
        }
        messages.shrink_to(MESSAGES_BYTES_RETAINED);
    }

    /// Waits for `other`; `None` if Pub/Sub messages or invalidations arrive first. This function registers no waker,
    /// so await it inside a function that does, such as [`Self::unless_closed`].
    pub(crate) async fn unless_message<T>(&self, other: impl Future<Output = T>) -> Option<T> {
        let mut other = pin!(other);
        std::future::poll_fn(|context| {
            if self.has_messages() {
                return Poll::Ready(None);
            }
            other.as_mut().poll(context).map(Some)
        })
        .await
    }

    /// The shard's applied index for the replies that have arrived since the last call; 0 if none have arrived.
    pub(crate) fn take_index(&self) -> u64 {
        self.index.take()
    }

    /// Whether one of the replies that have arrived since the last call does not come from an applied entry.
    pub(crate) fn take_failure(&self) -> bool {
        self.has_failure.take()
    }

    /// Whether apply has dropped a reply since the last call, because it was too large.
    pub(crate) fn take_overflow(&self) -> bool {
        self.has_overflowed.take()
    }

    /// Whether the buffered replies satisfy the predicate `is_so`.
    pub(crate) fn holds(&self, is_so: impl FnOnce(&[u8]) -> bool) -> bool {
        is_so(&self.replies.borrow())
    }

    /// Waits until no replies are outstanding.
    pub(crate) async fn answered(&self) {
        std::future::poll_fn(|context| {
            if !self.is_waiting() {
                return Poll::Ready(());
            }
            self.waker.set(Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    /// Waits until the last command has its reply or is blocked. Returns `true` if it is blocked.
    pub(crate) async fn is_blocked(&self) -> bool {
        std::future::poll_fn(|context| {
            if !self.is_waiting() || self.blocked.get() {
                return Poll::Ready(self.blocked.replace(false) && self.is_waiting());
            }
            self.waker.set(Some(context.waker().clone()));
            Poll::Pending
        })
        .await
    }

    /// Waits for the reply, for the end of the connection or for `input`, whichever comes first.
    pub(crate) async fn answered_or<T>(&self, input: impl Future<Output = T>) -> Event<T> {
        match self.unless(|| !self.is_waiting() || self.is_closed.get() || self.is_killed(), input).await {
            Some(input) => Event::Input(input),
            None if self.is_waiting() => Event::Closed,
            None => Event::Answered,
        }
    }

    /// Waits for `input`; `None` if the node is stopping or the client is killed. Not to be awaited together with
    /// [`Self::answered`]: there is one waker.
    pub(crate) async fn unless_closed<T>(&self, input: impl Future<Output = T>) -> Option<T> {
        self.unless(|| self.is_closed.get() || self.is_killed(), input).await
    }

    /// Waits for `output`; `None` if the client is killed. A node that is stopping still writes its replies.
    pub(crate) async fn unless_killed<T>(&self, output: impl Future<Output = T>) -> Option<T> {
        self.unless(|| self.is_killed(), output).await
    }

    async fn unless<T>(&self, is_over: impl Fn() -> bool, input: impl Future<Output = T>) -> Option<T> {
        let mut input = pin!(input);
        std::future::poll_fn(|context| {
            if let Poll::Ready(input) = input.as_mut().poll(context) {
                return Poll::Ready(Some(input));
            }
            if is_over() {
                return Poll::Ready(None);
            }
            // Usually the stored waker can be reused, because a connection is a single task.
            let waker = self.waker.take().filter(|waker| waker.will_wake(context.waker()));
            self.waker.set(waker.or_else(|| Some(context.waker().clone())));
            Poll::Pending
        })
        .await
    }

    fn is_killed(&self) -> bool {
        self.client.is_killed()
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn close(&self) {
        self.is_closed.set(true);
        self.wake();
    }

    fn block(&self) {
        self.blocked.set(true);
        self.wake();
    }

    fn put(&self, bytes: &[u8]) {
        self.replies.borrow_mut().extend_from_slice(bytes);
        let before = self.outstanding.get();
        assert!(before > 0, "a reply arrives only for an outstanding run of commands");
        self.outstanding.set(before - 1);
        if before == 1
            && let Some(waker) = self.waker.take()
        {
            waker.wake();
        }
    }
}
