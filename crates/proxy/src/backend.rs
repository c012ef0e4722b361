//! The proxy's backend: runs the commands of proxy clients on the node that leads their shard.
//!
//! A proxy client connects to `proxy-port` and knows nothing of clusters. The node that accepted the client keeps its
//! session and forwards its commands here. For each proxy client and shard there is a **backend connection**: an
//! ordinary connection with a session, on a pipe instead of a socket. It runs its commands as the user of the proxy
//! client, on that shard and no other.
//!
//! ```text
//! proxy client -> its session -> Forwarder (forward.rs)             -> another node, or this one
//!                                                                         | Backend::answer
//!                                        BackendPipe -> backend connection -> replica that leads
//! ```
//!
//! The backend refuses a request if its node does not lead the shard, unless the request is for a follower. It also
//! recovers the stored replies of a request whose outcome the proxy does not know (`backend/leader.rs`).
//!
//! The backend drops a connection if the proxy node ends it or stops waiting for the answer. A blocked command of a
//! dropped connection no longer pops an element.

mod leader;
mod pacing;
mod pipe;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use control::{ControlPlane, PendingAnswer};
use parking_lot::Mutex;
use raft::NodeId;
use shard::UnblockReason;
use tokio::io::DuplexStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use topology::ShardId;

use crate::host::BackendClient;
use crate::message::{Progress, Request, Run};
use leader::Leader;
use pacing::Pacing;
use pipe::BackendPipe;

/// A backend connection is dropped after this idle time.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// A connection whose commands have not finished is dropped if its proxy does not ask for the replies within this time.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);
/// How often the backend checks for idle connections.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// At the connection limit, connections that were idle for this long are dropped to admit new ones.
const EVICTABLE_AFTER: Duration = Duration::from_secs(5);

/// About what a connection holds once its buffers have grown.
const GROWN_BYTES: u64 = 256 << 10;
/// This many such connections may always stay idle. The backend also looks for more after opening as many.
const GROWN_COUNT_MIN: usize = 64;
/// When memory is short, such a connection is dropped after this idle time.
const GROWN_IDLE_MAX: Duration = Duration::from_millis(500);

/// A function that opens a backend connection. It returns the backend's end of the pipe and the connection's client, or
/// `None` if there are too many connections.
type Opener = Box<dyn Fn(&Run) -> Option<(DuplexStream, Arc<dyn BackendClient>)> + Send + Sync>;

/// Owns the backend connections of this node. Also passes the admin API's questions to the agent (`admin/agent.rs`).
#[derive(Default)]
pub struct Backend {
    open: OnceLock<Opener>,
    /// The node's control plane, which owns this backend.
    control: OnceLock<Weak<ControlPlane>>,
    table: Mutex<BTreeMap<Key, BackendConnection>>,
    opened: Notify,
    pacing: Pacing,
    /// The channel to the task that answers the admin API's questions.
    agent: OnceLock<mpsc::Sender<AdminQuestion>>,
}

/// An encoded question of the admin API, and the channel for its answer.
type AdminQuestion = (Bytes, oneshot::Sender<Bytes>);

/// Identifies a backend connection: the id of the proxy node that uses it, and the connection number that the proxy
/// node has chosen.
type Key = (NodeId, u64);

/// A backend connection in the backend's table.
enum BackendConnection {
    /// No request uses the connection. Holds the time at which it became idle.
    Idle(Box<BackendPipe>, Instant),
    /// A request uses the connection. `ending` tells that request to drop it.
    Busy { client: Arc<dyn BackendClient>, ending: Arc<Notify> },
}

/// A guard that removes a connection from the table if its request is cancelled.
struct Busy<'a> {
    backend: &'a Backend,
    key: Key,
    ending: Arc<Notify>,
    is_put_back: bool,
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        if !self.is_put_back {
            self.backend.table.lock().remove(&self.key);
        }
    }
}

impl control::Backend for Backend {
    fn answer(self: Arc<Self>, from: NodeId, request: Bytes) -> PendingAnswer {
        let request = Request::decode(request);
        // These requests take effect even if the proxy does not wait for the answer.
        match request {
            Some(Request::End { number }) => self.end((from, number)),
            Some(Request::Unblock { number, is_error }) => self.unblock((from, number), is_error),
            _ => (),
        }
        Box::pin(async move {
            match request {
                Some(Request::Run(run)) => self.run(from, *run).await,
                Some(Request::Continue { number, wait_ms }) => match self.take((from, number)) {
                    Some((backend_pipe, busy)) => backend_pipe.collect_replies(busy, wait_ms).await,
                    None => Progress::Closed.with(b""),
                },
                Some(Request::Recover { shard, id, wait_ms }) => {
                    let Some(leader) = self.leader(shard) else { return Progress::Refused.with(b"") };
                    let answer = leader.recover(id, Duration::from_millis(wait_ms.into())).await;
                    answer.unwrap_or_else(|| Progress::Refused.with(b""))
                }
                Some(Request::Release { shard, ids }) => {
                    if let Some(leader) = self.leader(shard) {
                        leader.release(&ids).await;
                    }
                    Progress::Done.with(b"")
                }
                Some(Request::End { .. } | Request::Unblock { .. }) => Progress::Done.with(b""),
                // The request is unknown, perhaps from a newer version.
                None => Progress::Gone.with(b""),
            }
        })
    }

    fn answer_admin_request(&self, question: Bytes) -> Option<PendingAnswer> {
        let (asker, answer) = oneshot::channel();
        self.agent.get()?.try_send((question, asker)).ok()?;
        Some(Box::pin(async { answer.await.unwrap_or_default() }))
    }
}

impl Backend {
    /// Returns the receiver of the admin API's questions. At most `count_max` of them may wait. Called once.
    pub fn questions(&self, count_max: usize) -> mpsc::Receiver<AdminQuestion> {
        let (sender, questions) = mpsc::channel(count_max);
        assert!(self.agent.set(sender).is_ok(), "a node has one agent");
        questions
    }

    /// Connects the backend to its node. `open` opens backend connections. Call it once, before other nodes know this
    /// node.
    pub fn connect(&self, control: &Arc<ControlPlane>, open: Opener) {
        let is_first = self.open.set(open).is_ok() && self.control.set(Arc::downgrade(control)).is_ok();
        assert!(is_first, "the frontend connects the backend once");
    }

    fn control(&self) -> Option<Arc<ControlPlane>> {
        self.control.get()?.upgrade()
    }

    fn leader(&self, shard: ShardId) -> Option<Leader> {
        Leader::of(self.control()?, shard)
    }

    async fn run(&self, from: NodeId, run: Run) -> Bytes {
        let (key, refused) = ((from, run.number), Progress::refused(run.client_context.request.wants_markers));
        let refusal = match self.leader(run.client_context.shard) {
            Some(leader) => leader.refusal(&run),
            None => (!run.client_context.request.is_for_follower).then(|| refused.with(b"")),
        };
        if let Some(refusal) = refusal {
            return refusal;
        }
        let (mut backend_pipe, busy) = match self.take(key) {
            Some(taken) => taken,
            None if run.must_exist => return refused.with(b""),
            None => match self.open(key, &run) {
                Some(opened) => opened,
                None => return Progress::Full.with(b""),
            },
        };
        let wait_ms = run.wait_ms;
        backend_pipe.begin(run);
        backend_pipe.collect_replies(busy, wait_ms).await
    }

    /// Takes an idle connection out of the table, and marks its entry as busy.
    fn take(&self, key: Key) -> Option<(Box<BackendPipe>, Busy<'_>)> {
        let mut table = self.table.lock();
        let connection = table.get_mut(&key)?;
        let BackendConnection::Idle(backend_pipe, _) = &*connection else { return None };
        let (client, ending) = (Arc::clone(&backend_pipe.client), Arc::new(Notify::new()));
        let busy = Busy { backend: self, key, ending: Arc::clone(&ending), is_put_back: false };
        match std::mem::replace(connection, BackendConnection::Busy { client, ending }) {
            BackendConnection::Idle(backend_pipe, _) => Some((backend_pipe, busy)),
            BackendConnection::Busy { .. } => unreachable!("it was idle"),
        }
    }

    fn open(&self, key: Key, run: &Run) -> Option<(Box<BackendPipe>, Busy<'_>)> {
        let open = self.open.get()?;
        let count = self.table.lock().len();
        if count.is_multiple_of(GROWN_COUNT_MIN) {
            self.maybe_drop_grown();
        }
        let opened = open(run).or_else(|| {
            self.drop_unused(EVICTABLE_AFTER);
            open(run)
        });
        let (pipe, client) = opened?;
        if run.knows_writers {
            client.context().writer.get_or_init(|| key);
        }
        let (backend_pipe, ending) = (Box::new(BackendPipe::new(pipe, Arc::clone(&client))), Arc::new(Notify::new()));
        let mark = BackendConnection::Busy { client, ending: Arc::clone(&ending) };
        let is_first = self.table.lock().insert(key, mark).is_none();
        self.opened.notify_one();
        is_first.then(|| (backend_pipe, Busy { backend: self, key, ending, is_put_back: false }))
    }

    /// Puts a connection back into the table as idle, unless it was ended meanwhile.
    fn put_back(&self, backend_pipe: Box<BackendPipe>, mut busy: Busy<'_>) {
        busy.is_put_back = true;
        if let Some(connection) = self.table.lock().get_mut(&busy.key) {
            *connection = BackendConnection::Idle(backend_pipe, Instant::now());
        }
    }

    /// Drops a connection. Its session sees the end of its input.
    fn end(&self, key: Key) {
        let ended = self.table.lock().remove(&key);
        if let Some(BackendConnection::Busy { ending, .. }) = ended {
            ending.notify_one();
        }
    }

    /// Ends the wait of the connection's blocked command, for CLIENT UNBLOCK. The command gets the same reply as if the
    /// client had blocked on this node.
    fn unblock(&self, key: Key, is_error: bool) {
        let client = match self.table.lock().get(&key) {
            Some(BackendConnection::Busy { client, .. }) => Arc::clone(client),
            _ => return,
        };
        client.unblock(if is_error { UnblockReason::Error } else { UnblockReason::Timeout });
    }

    /// Drops idle connections periodically, as long as the node runs.
    pub async fn close_idle_connections(&self) {
        loop {
            if self.table.lock().is_empty() {
                self.opened.notified().await;
            }
            tokio::time::sleep(POLL_EVERY).await;
            self.drop_unused(IDLE_MAX);
            self.maybe_drop_grown();
        }
    }

    /// Drops the idle connections with large buffers, if they hold more than the node has free. Their proxies open others.
    fn maybe_drop_grown(&self) {
        let Some(free_bytes) = self.control().map(|control| control.home().shard.limits.headroom.local_free_bytes())
        else {
            return;
        };
        let is_grown = |connection: &BackendConnection| match connection {
            BackendConnection::Idle(pipe, since) => {
                pipe.has_grown && !pipe.is_unfinished() && since.elapsed() >= GROWN_IDLE_MAX
            }
            BackendConnection::Busy { .. } => false,
        };
        let count = self.table.lock().values().filter(|connection| is_grown(connection)).count();
        if count > GROWN_COUNT_MIN && count as u64 * GROWN_BYTES > free_bytes {
            let grown: Vec<_> = self.table.lock().extract_if(.., |_, connection| is_grown(connection)).collect();
            drop(grown);
        }
    }

    fn drop_unused(&self, idle_max: Duration) {
        let is_unused = |_: &Key, connection: &mut BackendConnection| match connection {
            BackendConnection::Idle(pipe, since) if pipe.is_unfinished() => since.elapsed() >= ABANDONED_AFTER,
            BackendConnection::Idle(_, since) => since.elapsed() >= idle_max,
            BackendConnection::Busy { .. } => false,
        };
        // Collect the connections, so that they are dropped after the lock is released.
        let unused: Vec<_> = self.table.lock().extract_if(.., is_unused).collect();
        drop(unused);
    }
}
