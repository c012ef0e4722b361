//! The watch channel for openraft, which publishes about twenty values for each entry. Nobody waits for most of them.
//! tokio's channel locks eight lists of waiters for each value, and this one none unless somebody waits.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::task::{Context, Poll, Waker};

use openraft::async_runtime::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

pub(crate) struct Watch;

pub(crate) struct Sender<T>(Arc<Channel<T>>);

pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen_version: u64,
    /// Names this receiver's waker; 0 until it first waits.
    id: u64,
}

struct Channel<T> {
    value: RwLock<T>,
    signal: Signal,
}

/// The part of a channel that does not depend on the type of its value.
#[derive(Default)]
struct Signal {
    /// Rises under the write lock of the value.
    version: AtomicU64,
    sender_count: AtomicUsize,
    receiver_count: AtomicUsize,
    last_id: AtomicU64,
    /// At most one for each receiver.
    wakers: Mutex<Vec<(u64, Waker)>>,
    has_wakers: AtomicBool,
}

impl Signal {
    fn wake(&self) {
        if self.has_wakers.load(SeqCst) {
            let mut wakers = self.wakers.lock();
            self.has_wakers.store(false, SeqCst);
            let last = wakers.pop();
            // One waiter is the usual case, and then this allocates nothing.
            let others = wakers.split_off(0);
            // A wake-up may drop a receiver, which takes the lock.
            drop(wakers);
            others.into_iter().chain(last).for_each(|(_, waker)| waker.wake());
        }
    }

    fn check(&self, seen_version: &mut u64) -> Poll<Result<(), RecvError>> {
        // Read this FIRST, so that the last value of the last sender is not missed.
        let is_closed = self.sender_count.load(SeqCst) == 0;
        let version = self.version.load(SeqCst);
        match std::mem::replace(seen_version, version) != version {
            true => Poll::Ready(Ok(())),
            false if is_closed => Poll::Ready(Err(RecvError(()))),
            false => Poll::Pending,
        }
    }

    fn poll_changed(&self, id: &mut u64, seen_version: &mut u64, context: &Context<'_>) -> Poll<Result<(), RecvError>> {
        if let ready @ Poll::Ready(_) = self.check(seen_version) {
            return ready;
        }
        if *id == 0 {
            *id = self.last_id.fetch_add(1, Relaxed) + 1;
        }
        let mut wakers = self.wakers.lock();
        match wakers.iter_mut().find(|(known, _)| known == id) {
            Some((_, waker)) => waker.clone_from(context.waker()),
            None => wakers.push((*id, context.waker().clone())),
        }
        self.has_wakers.store(true, SeqCst);
        drop(wakers);
        self.check(seen_version)
    }

    fn remove_receiver(&self, id: u64) {
        self.receiver_count.fetch_sub(1, Relaxed);
        if id != 0 {
            self.wakers.lock().retain(|(known, _)| *known != id);
        }
    }
}

impl<T> Channel<T> {
    fn sender(self: &Arc<Self>) -> Sender<T> {
        self.signal.sender_count.fetch_add(1, SeqCst);
        Sender(Arc::clone(self))
    }

    fn receiver(self: &Arc<Self>, seen_version: u64) -> Receiver<T> {
        self.signal.receiver_count.fetch_add(1, Relaxed);
        Receiver { channel: Arc::clone(self), seen_version, id: 0 }
    }
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel { value: RwLock::new(value), signal: Signal::default() });
        (channel.sender(), channel.receiver(0))
    }
}

impl<T: Send + Sync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.signal.receiver_count.load(Relaxed) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|old| {
            *old = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        let is_modified = modify(&mut value);
        if is_modified {
            self.0.signal.version.fetch_add(1, SeqCst);
            drop(value);
            self.0.signal.wake();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.signal.version.load(SeqCst))
    }
}

impl<T: Send + Sync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        poll_fn(|context| self.channel.signal.poll_changed(&mut self.id, &mut self.seen_version, context)).await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.value.read();
        self.seen_version = self.channel.signal.version.load(SeqCst);
        value
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.sender()
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.channel.receiver(self.seen_version)
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.signal.sender_count.fetch_sub(1, SeqCst) == 1 {
            self.0.signal.wake();
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.channel.signal.remove_receiver(self.id);
    }
}

#[cfg(test)]
mod tests {
    type Suite = openraft::testing::runtime::Suite<crate::bindings::runtime::SeededRuntime>;

    #[tokio::test(start_paused = true)]
    async fn it_passes_the_conformance_tests_of_openraft() {
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_wait_until_ge().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_changed_returns_immediately_when_unseen().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
    }
}
