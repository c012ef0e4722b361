//! Commits the writes of an I/O thread's connections together, once all that are ready have run.
//!
//! The thread seals the batch itself if the Raft thread sleeps ([`raft::inline`]). On a server without peers it also
//! syncs and applies the entry, unless another of its clients would have to wait for that.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use raft::Clock as _;
use raft::inline::{self, Blocking};
use shard::Shard;
use tokio::sync::Notify;

use crate::service::Service;

/// After a read, its thread does not wait for the disk for this long.
const READ_PAUSE_NS: u64 = 100_000_000;

/// The shards with new commands, and who has sent commands since the last commit.
#[derive(Default)]
pub(crate) struct GroupCommit {
    shards: RefCell<Vec<Arc<Shard>>>,
    due: Notify,
    last_client: Cell<u64>,
    has_several_clients: Cell<bool>,
    has_read: Cell<bool>,
    /// Each connection of the admin API holds a clone.
    pub(crate) admin_token: Rc<()>,
}

impl GroupCommit {
    /// Records that a client has added commands to a shard's open batch, or has found it full.
    pub(crate) fn record_write(&self, client: u64, shard: &Arc<Shard>) {
        self.record_client(client);
        let mut shards = self.shards.borrow_mut();
        if !shards.iter().any(|known| Arc::ptr_eq(known, shard)) {
            shards.push(Arc::clone(shard));
            self.due.notify_one();
        }
    }

    /// Records that a client has got its replies without the log.
    pub(crate) fn record_read(&self, client: u64) {
        self.record_client(client);
        self.has_read.set(true);
    }

    fn record_client(&self, client: u64) {
        if self.last_client.replace(client) != client {
            self.has_several_clients.set(true);
        }
    }

    /// While a sync hangs, peers and operators must still get their answers.
    fn may_ever_block(&self, node: &Service) -> bool {
        node.inboxes.len() > 1 && Rc::strong_count(&self.admin_token) == 1 && node.control.stands_alone()
    }

    /// Runs as a task of I/O thread `number`. A task that is woken runs after those that are ready already.
    pub(crate) async fn run(&self, node: &Service, number: u16) {
        let mut paused_until_ns = 0;
        loop {
            self.due.notified().await;
            let now_ns = node.clock.monotonic_ns();
            let has_readers = self.has_read.take() & self.has_several_clients.take();
            if has_readers || now_ns >= paused_until_ns && !self.may_ever_block(node) {
                paused_until_ns = now_ns + READ_PAUSE_NS;
            }
            let blocking = if now_ns < paused_until_ns { Blocking::Forbidden } else { Blocking::Allowed };
            node.placement.record_commit(number, Some(now_ns));
            inline::run(blocking, || {
                self.shards.borrow_mut().drain(..).for_each(|shard| shard.batches.maybe_wake_sealer())
            });
            node.placement.record_commit(number, None);
        }
    }
}
