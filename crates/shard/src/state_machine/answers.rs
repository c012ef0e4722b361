//! The replies to blocked clients that one turn of apply has built.

use resp::{Protocol, Reply};

use crate::inbox::Delivery;
use crate::route::Route;
use crate::shard::Shard;
use crate::shard::reply_limit::SHORT_REPLY_BYTES;

/// Replies to clients that were blocked. One write can serve thousands of them, so they share one limit.
#[derive(Default)]
pub(super) struct Answers {
    replies: Vec<(Route, Vec<u8>)>,
    overflowed: Vec<Route>,
    bytes: usize,
}

impl Answers {
    /// Creates the buffer for the next reply. That of a command that `pops` has no limit, because the element would be
    /// lost. The sealer bounds these replies instead.
    pub(super) fn begin(&self, shard: &Shard, protocol: Protocol, pops: bool) -> Reply {
        let mut reply = Reply::new(protocol);
        if !pops {
            reply.set_limit(shard.limits.reply_bytes_max().saturating_sub(self.bytes).max(SHORT_REPLY_BYTES));
        }
        reply
    }

    /// Adds a reply that [`Self::begin`] has created.
    pub(super) fn finish(&mut self, route: Route, mut reply: Reply) {
        if reply.has_overflowed() {
            reply = Reply::new(reply.protocol());
            route.drop_reply(reply.mark(), &mut reply);
            self.overflowed.push(route);
        }
        self.add(route, reply.into_bytes());
    }

    pub(super) fn add(&mut self, route: Route, reply: Vec<u8>) {
        self.bytes += reply.len();
        self.replies.push((route, reply));
    }

    /// Moves the replies into the deliveries of their I/O threads.
    pub(super) fn put_into(self, deliveries: &mut [Delivery]) {
        for (route, reply) in self.replies {
            deliveries[usize::from(route.io)].add(route, &reply);
        }
        for route in self.overflowed {
            deliveries[usize::from(route.io)].overflowed.push(route);
        }
    }
}
