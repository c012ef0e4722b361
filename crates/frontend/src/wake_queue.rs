//! Batches the wake-ups that other threads cause on an I/O thread.
//!
//! tokio makes a system call whenever one thread wakes a task of another. The Raft thread does that for each request of
//! the proxy: on the leader for the commands, and on the proxy's node for the answer. With a [`WakeQueue`], only the
//! first wake-up of a batch crosses threads.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The tasks of one I/O thread that are to be woken.
#[derive(Default)]
pub(crate) struct WakeQueue {
    tasks: Mutex<Vec<Waker>>,
    filled: Notify,
}

/// A waker that puts its task into the queue.
struct QueuedWaker {
    queue: Arc<WakeQueue>,
    task: Waker,
}

impl Wake for QueuedWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut tasks = self.queue.tasks.lock();
        tasks.push(self.task.clone());
        let is_first = tasks.len() == 1;
        drop(tasks);
        if is_first {
            self.queue.filled.notify_one();
        }
    }
}

impl WakeQueue {
    /// Wakes the queued tasks, and never returns. Runs as a task of the I/O thread.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut taken = Vec::new();
        loop {
            self.filled.notified().await;
            std::mem::swap(&mut *self.tasks.lock(), &mut taken);
            taken.drain(..).for_each(Waker::wake);
        }
    }

    /// Runs `work` with all its wake-ups passing through the queue. The returned future must be a whole task.
    pub(crate) async fn batching(self: Arc<Self>, work: impl Future<Output = ()>) {
        let task = poll_fn(|context| context.waker().clone().into()).await;
        let (waker, mut work) = (Waker::from(Arc::new(QueuedWaker { queue: self, task })), pin!(work));
        poll_fn(|_| work.as_mut().poll(&mut Context::from_waker(&waker))).await;
    }
}
