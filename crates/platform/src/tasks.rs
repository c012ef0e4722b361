//! The only place that starts threads and tasks of a node.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use raft::inline;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::threads::{NodeThread, ThreadMain, Threads};

/// Starts a task on the current thread.
pub fn spawn(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

/// Takes a trait object, because tokio's code for a task is compiled once for each type of future.
#[expect(clippy::disallowed_methods, reason = "the spawn site")]
fn spawn_boxed(task: LocalFuture<'static, ()>) -> JoinHandle<()> {
    tokio::task::spawn_local(task)
}

/// A boxed future that stays on its thread. A large future crosses crates in this form, because the body of an
/// `async fn` is compiled again in each crate that awaits it.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Waits until one of these futures is ready, removes it and returns its result. The others continue with the next
/// call. Waits forever if there are none.
pub async fn next<T>(all: &mut Vec<LocalFuture<'_, T>>) -> T {
    std::future::poll_fn(|context| {
        for at in 0..all.len() {
            if let Poll::Ready(done) = all[at].as_mut().poll(context) {
                drop(all.swap_remove(at));
                return Poll::Ready(done);
            }
        }
        Poll::Pending
    })
    .await
}

/// The length of a worker's queue. A node has few replicas, and each submits one job.
const WORK_MAX: usize = 256;

/// The handle of a thread that runs all submitted jobs concurrently, for the life of the node.
#[derive(Clone)]
pub struct Worker(mpsc::Sender<ThreadMain>);

/// Starts a thread for each job. The thread exits when its job ends.
#[derive(Clone)]
pub struct Spawner(Arc<dyn Fn(ThreadMain) -> io::Result<()> + Send + Sync>);

/// The threads of a node's replicas.
#[derive(Clone)]
pub struct Workers {
    /// Starts the apply threads. Each replica has its own, so that a long script delays no other shard.
    pub apply: Spawner,
    /// Encodes snapshots and frees large values, for all replicas.
    pub reclaim: Worker,
}

impl Spawner {
    /// `name` maps a thread's number, counted from 0, to its name.
    pub fn new(threads: &Arc<dyn Threads>, name: fn(usize) -> NodeThread) -> Self {
        let (threads, started) = (Arc::clone(threads), AtomicUsize::new(0));
        Self(Arc::new(move |work| threads.start(name(started.fetch_add(1, Ordering::Relaxed)), work)))
    }

    /// Starts a thread for this work.
    pub fn submit(&self, work: ThreadMain) -> io::Result<()> {
        (self.0)(work)
    }
}

impl Worker {
    fn start(threads: &Arc<dyn Threads>, thread: NodeThread) -> io::Result<Self> {
        let (sender, mut given) = mpsc::channel::<ThreadMain>(WORK_MAX);
        let work = async move {
            while let Some(work) = given.recv().await {
                drop(spawn(work()));
            }
            // The node was dropped, so no more jobs can come. Running jobs end with the thread.
            std::future::pending::<()>().await;
        };
        threads.start(thread, Box::new(move || Box::pin(work)))?;
        Ok(Self(sender))
    }

    /// Submits a job to the thread. Fails if its queue is full.
    pub fn submit(&self, work: ThreadMain) -> io::Result<()> {
        self.0.try_send(work).map_err(|_| io::Error::other("a thread of the node takes up no more work"))
    }
}

impl Workers {
    /// Starts the thread that replicas share.
    pub fn start(threads: &Arc<dyn Threads>) -> io::Result<Self> {
        Ok(Self {
            apply: Spawner::new(threads, NodeThread::Apply),
            reclaim: Worker::start(threads, NodeThread::Reclaim)?,
        })
    }
}

/// The threads of a machine: for each [`NodeThread`] one thread of the operating system, with its own runtime.
#[derive(Clone, Copy, Debug)]
pub struct OsThreads {
    io_threads: usize,
    packed_connections_max: usize,
    on_start: fn(NodeThread),
}

impl OsThreads {
    /// `io_threads` threads for connections, at least one. Each new thread first calls `on_start`.
    pub fn new(io_threads: usize, on_start: fn(NodeThread)) -> Self {
        assert!(io_threads > 0, "connections need a thread");
        Self { io_threads, packed_connections_max: 0, on_start }
    }

    /// Sets [`Threads::packed_connections_max`].
    #[must_use]
    pub const fn packing(self, packed_connections_max: usize) -> Self {
        Self { packed_connections_max, ..self }
    }
}

impl Threads for OsThreads {
    fn io_threads(&self) -> usize {
        self.io_threads
    }

    fn packed_connections_max(&self) -> usize {
        self.packed_connections_max
    }

    #[expect(clippy::disallowed_methods, reason = "where a machine's threads are born")]
    fn start(&self, thread: NodeThread, main: ThreadMain) -> io::Result<()> {
        let name = match thread {
            NodeThread::Io(number) => format!("io-{number}"),
            NodeThread::Raft => "raft".to_owned(),
            NodeThread::Apply(number) => format!("apply-{number}"),
            NodeThread::Reclaim => "reclaim".to_owned(),
            NodeThread::Script(number) => format!("script-{number}"),
            NodeThread::Query(number) => format!("query-{number}"),
            NodeThread::Save(number) => format!("save-{number}"),
            NodeThread::Admin => "admin".to_owned(),
            NodeThread::Load => "load".to_owned(),
            NodeThread::Sentinel => "sentinel".to_owned(),
            NodeThread::Housekeeping => "housekeeping".to_owned(),
        };
        let on_start = self.on_start;
        // The runtime is created on its thread and cannot leave it, so the tasks of a connection need no locks.
        let (made, is_made) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().name(name).spawn(move || {
            on_start(thread);
            let mut builder = Builder::new_current_thread();
            if thread == NodeThread::Raft {
                builder.on_thread_park(inline::before_sleep).on_thread_unpark(inline::after_sleep);
            }
            let runtime = match builder.enable_all().build_local(LocalOptions::default()) {
                Ok(runtime) => runtime,
                Err(why) => return drop(made.send(Err(why))),
            };
            drop(made.send(Ok(())));
            if thread == NodeThread::Raft {
                inline::become_raft_thread(runtime.handle().clone());
            }
            runtime.block_on(async move { main().await });
        })?;
        is_made.recv().expect("the thread says how it went before it ends")
    }
}
