//! How threads that serve several shards get at the data of one.
//!
//! A slow write holds the data lock for long. A slow read has the same effect once apply waits behind it, because the lock
//! is fair. So only apply may block on the lock. Any other thread blocks for at most [`LOCK_WAIT`], and then marks the lock as
//! contended. From then on nobody blocks: tasks await the end of the hold, or use the [`super::Summary`].
//!
//! A replica that loads a snapshot frees its keys first, so that it never holds the shard twice. Until the new keys are
//! there, other threads get no access either.
//!
//! The simulator has one thread, so its lock is never contended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use keyspace::Keyspace;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::state::data::Data;

/// The longest time for which a thread other than apply blocks on the data lock.
pub(super) const LOCK_WAIT: Duration = Duration::from_millis(5);
/// How often a waiting task tries the lock without a notification.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// How long apply leaves the lock free after a long hold.
const READERS_TURN: Duration = Duration::from_millis(1);

/// The data of a shard behind its lock, and what waits for that lock.
pub struct DataLock {
    lock: RwLock<Data>,
    /// The start time of the slow script that apply is running, by the monotonic clock; 0 if there is none.
    pub(crate) slow_script_since_ns: Arc<AtomicU64>,
    /// A reader has given up since apply last let readers in.
    is_contended: AtomicBool,
    /// The keys are gone, because a snapshot is about to replace them. Changed only under the write lock.
    is_loading: AtomicBool,
    released: Notify,
    /// [`super::Shard::renew_interest`] has to run again.
    pub(super) renews_interest: AtomicBool,
    /// [`super::Shard::retry_servable_blocked`] has to run again.
    pub(super) retries_blocked: AtomicBool,
}

impl DataLock {
    pub(super) fn new(data: Data) -> Self {
        Self {
            lock: RwLock::new(data),
            slow_script_since_ns: Arc::default(),
            is_contended: AtomicBool::new(false),
            is_loading: AtomicBool::new(false),
            released: Notify::new(),
            renews_interest: AtomicBool::new(false),
            retries_blocked: AtomicBool::new(false),
        }
    }

    /// The lock itself. Only apply, the simulator and a thread that holds it already may block on it.
    #[inline]
    pub const fn blocking(&self) -> &RwLock<Data> {
        &self.lock
    }

    /// Locks the data for writing, if that is possible within this time.
    pub(super) fn try_write_for(&self, time: Duration) -> Option<RwLockWriteGuard<'_, Data>> {
        if time.is_zero() { self.lock.try_write() } else { self.lock.try_write_for(time) }
    }

    /// The start time of the slow script that apply is running; `None` if there is none. No other thread can read the
    /// data until the script ends.
    pub fn slow_script_since_ns(&self) -> Option<u64> {
        Some(self.slow_script_since_ns.load(Ordering::Relaxed)).filter(|since_ns| *since_ns > 0)
    }

    /// Locks the data for reading; `None` if that takes more than a few milliseconds. On a loaded machine any command
    /// may take so long, so the caller must try again later and must not fail.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, Data>> {
        self.try_lock().filter(|_| !self.is_loading_snapshot())
    }

    fn try_lock(&self) -> Option<RwLockReadGuard<'_, Data>> {
        let data = self.lock.try_read();
        if data.is_some() || self.is_contended() {
            return data;
        }
        let data = self.lock.try_read_for(LOCK_WAIT);
        if data.is_none() {
            self.is_contended.store(true, Ordering::Relaxed);
        }
        data
    }

    /// Locks the data for reading. The other tasks of this thread run meanwhile.
    pub async fn read(&self) -> RwLockReadGuard<'_, Data> {
        loop {
            let released = self.released.notified();
            if let Some(data) = self.try_read() {
                return data;
            }
            let _ = Box::pin(timeout(POLL_EVERY, released)).await;
        }
    }

    /// As [`Self::read`]; `None` after a timeout.
    pub async fn read_within(&self, time: Duration) -> Option<RwLockReadGuard<'_, Data>> {
        timeout(time, self.read()).await.ok()
    }

    /// As [`Self::read`]; `None` while a slow script of a log entry holds the lock, which may last for hours.
    pub async fn read_unless_script(&self) -> Option<RwLockReadGuard<'_, Data>> {
        while self.slow_script_since_ns().is_none() {
            if let Some(data) = self.read_within(POLL_EVERY).await {
                return Some(data);
            }
        }
        None
    }

    /// Whether the data cannot be read, because a snapshot replaces it.
    pub fn is_loading_snapshot(&self) -> bool {
        self.is_loading.load(Ordering::Relaxed)
    }

    /// Frees all keys, and keeps readers out until [`Self::replace`].
    pub(crate) fn discard_keys(&self) {
        let mut data = self.lock.write();
        self.is_loading.store(true, Ordering::Relaxed);
        let empty = Keyspace::new(*data.settings());
        let keys = std::mem::replace(&mut data.keyspace, empty);
        drop(data);
        drop(keys);
    }

    /// Gives readers the data of a snapshot.
    pub(crate) fn replace(&self, loaded: Data) {
        let mut data = self.lock.write();
        *data = loaded;
        self.is_loading.store(false, Ordering::Relaxed);
        drop(data);
        self.released.notify_waiters();
    }

    /// Whether a reader has given up on the lock, and needs [`Self::yield_to_readers`].
    pub(crate) fn is_contended(&self) -> bool {
        self.is_contended.load(Ordering::Relaxed)
    }

    /// Wakes the tasks that await the lock, and returns whether there may be any. Call it after releasing the lock.
    pub(crate) fn wake_readers(&self) -> bool {
        let is_contended = self.is_contended();
        if is_contended {
            self.is_contended.store(false, Ordering::Relaxed);
            self.released.notify_waiters();
        }
        is_contended
    }

    /// Wakes the tasks that await the lock, and gives them time to take it. They are not in the lock's own queue, so a
    /// series of slow commands would otherwise starve them. Only the apply thread calls this.
    #[expect(clippy::disallowed_methods, reason = "the thread serves only this shard, whose readers run meanwhile")]
    pub(crate) fn yield_to_readers(&self) {
        if self.wake_readers() {
            std::thread::sleep(READERS_TURN);
        }
    }
}
