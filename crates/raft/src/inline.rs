//! Lets the thread that wakes a task of the Raft thread run that task, which saves a wake-up.
//!
//! ```text
//! I/O thread    read -> [ seal -> append -> send ]
//! log thread    sync -> [ acknowledge -> commit -> apply ]       [ ]: tasks of the Raft thread, run inline
//! ```
//! The Raft thread holds a lock except while it sleeps, and another thread runs tasks only with that lock. So the tasks of
//! the Raft thread never run concurrently, and under load they stay on that thread.
//!
//! Invariant: no task waits for a thread that does anything else. Before [`run`] returns, it has polled each task that it
//! has woken, or has passed it to the Raft thread. So a slow client or a disk that hangs delays no heartbeat.
//!
//! The simulator calls no [`become_raft_thread`], so all its tasks are ordinary ones.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::task::coop::unconstrained;

/// After this many polls the Raft thread gets the rest. One entry takes about a dozen.
const POLLS_MAX: usize = 64;

struct RaftThread {
    lock: Mutex<()>,
    runtime: Handle,
}

/// Whether the caller of [`run`] may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocking {
    /// It runs one job of [`defer_blocking`].
    Allowed,
    /// It has clients that must not wait, or is the log thread itself.
    Forbidden,
}

thread_local! {
    /// Set on the Raft thread.
    static RAFT_THREAD: Cell<Option<&'static RaftThread>> = const { Cell::new(None) };
    static GUARD: RefCell<Option<MutexGuard<'static, ()>>> = const { RefCell::new(None) };
    /// Set inside [`run`].
    static RUNNING: Cell<Option<Blocking>> = const { Cell::new(None) };
    static WOKEN: RefCell<VecDeque<Arc<Task>>> = const { RefCell::new(VecDeque::new()) };
    static DEFERRED: Cell<Option<Box<dyn FnOnce()>>> = const { Cell::new(None) };
}

/// Makes the calling thread a Raft thread. Its runtime must call [`before_sleep`] and [`after_sleep`].
pub fn become_raft_thread(runtime: Handle) {
    RAFT_THREAD.set(Some(Box::leak(Box::new(RaftThread { lock: Mutex::new(()), runtime }))));
    after_sleep();
}

/// Lets other threads run the tasks.
pub fn before_sleep() {
    GUARD.take().into_iter().for_each(MutexGuard::unlock_fair);
}

/// Waits until no other thread runs a task.
pub fn after_sleep() {
    GUARD.set(RAFT_THREAD.get().map(|thread| thread.lock.lock()));
}

/// Whether this is the Raft thread, or runs its tasks now. It must not block then.
pub fn holds_raft_lock() -> bool {
    GUARD.try_with(|guard| guard.borrow().is_some()).unwrap_or(false)
}

/// Calls `wake`, and runs the [`movable`] tasks that it wakes, until they all wait.
pub fn run(blocking: Blocking, wake: impl FnOnce()) {
    if RUNNING.get().is_some() || RAFT_THREAD.get().is_some() {
        return wake();
    }
    RUNNING.set(Some(blocking));
    wake();
    poll_woken();
    RUNNING.set(None);
    DEFERRED.take().into_iter().for_each(|job| job());
}

/// Has [`run`] call a job at its end, without the lock. Returns false if its caller may not block, or has a job already.
pub fn defer_blocking(job: impl FnOnce() + 'static) -> bool {
    let is_allowed = RUNNING.get() == Some(Blocking::Allowed);
    if is_allowed {
        RUNNING.set(Some(Blocking::Forbidden));
        DEFERRED.set(Some(Box::new(job)));
    }
    is_allowed
}

fn poll_woken() {
    let Some(thread) = WOKEN.with_borrow(|woken| Some(woken.front()?.thread)) else { return };
    if let Some(guard) = thread.lock.try_lock() {
        GUARD.set(Some(guard));
        // New timers, sockets and tasks belong to the Raft thread.
        let _runtime = thread.runtime.enter();
        let next = || WOKEN.with_borrow_mut(|woken| woken.pop_front_if(|task| std::ptr::eq(task.thread, thread)));
        std::iter::from_fn(next).take(POLLS_MAX).for_each(Task::poll_inline);
        before_sleep();
    }
    while let Some(task) = WOKEN.with_borrow_mut(VecDeque::pop_front) {
        task.on_raft_thread.wake_by_ref();
    }
}

/// Wraps the future of a task, so that [`run`] may poll it. The future must neither yield nor start local tasks, except
/// after [`poll_on_raft_thread`].
pub async fn movable(future: BoxFuture<'static, ()>) {
    let Some(thread) = RAFT_THREAD.get() else { return future.await };
    let on_raft_thread = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let owner = Owner(Arc::new(Task { future: Mutex::new(Some(future)), on_raft_thread, thread }));
    let waker = Waker::from(Arc::clone(&owner.0));
    poll_fn(|_| owner.0.poll(&mut Context::from_waker(&waker))).await;
}

/// Moves the calling task back to the Raft thread. It stays there until it waits.
pub fn poll_on_raft_thread(context: &mut Context<'_>) -> Poll<()> {
    let Some(blocking) = RUNNING.take() else { return Poll::Ready(()) };
    context.waker().wake_by_ref();
    RUNNING.set(Some(blocking));
    Poll::Pending
}

struct Task {
    /// `None` once it has ended or was aborted.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    on_raft_thread: Waker,
    thread: &'static RaftThread,
}

impl Task {
    fn poll(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut future = self.future.lock();
        future.take_if(|future| future.as_mut().poll(context).is_ready());
        if future.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }

    fn poll_inline(self: Arc<Self>) {
        let waker = Waker::from(Arc::clone(&self));
        // At the end of its budget, tokio would leave the next wake-up to the calling thread.
        let polling = pin!(unconstrained(poll_fn(|context| self.poll(context))));
        if polling.poll(&mut Context::from_waker(&waker)).is_ready() {
            self.on_raft_thread.wake_by_ref();
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if RUNNING.get().is_none() {
            return self.on_raft_thread.wake_by_ref();
        }
        WOKEN.with_borrow_mut(|woken| {
            if !woken.iter().any(|task| Arc::ptr_eq(task, self)) {
                woken.push_back(Arc::clone(self));
            }
        });
    }
}

/// Drops the future of an aborted task, whose wakers may live on.
struct Owner(Arc<Task>);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.future.lock().take();
    }
}

#[cfg(test)]
mod tests;
