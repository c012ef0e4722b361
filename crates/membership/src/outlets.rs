//! What the clients of this node have published for those of other nodes, on its way from the I/O threads to the raft
//! thread, which sends it (publishing.rs).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use shard::Publication;
use tokio::sync::Notify;

/// The most bytes that may wait in the outlet of one I/O thread. Further publications are dropped.
const BYTES_MAX: usize = 64 << 20;

/// See the module. Each I/O thread has its own outlet, so the threads do not wait for each other. Publications are
/// numbered across all outlets: one that is sent after the reply to another one gets a higher number.
pub struct Outlets {
    all: Box<[Mutex<Outlet>]>,
    next_number: AtomicU64,
    filled: Notify,
    /// Whether another node may want what is published. True until the other nodes have been asked.
    is_wanted: AtomicBool,
}

#[derive(Default)]
struct Outlet {
    publications: Vec<(u64, Arc<Publication>)>,
    bytes: usize,
    lost_count: usize,
}

impl Outlets {
    pub(crate) fn new(io_threads: usize) -> Self {
        let all = (0..io_threads).map(|_| Mutex::default()).collect();
        Self { all, next_number: AtomicU64::new(0), filled: Notify::new(), is_wanted: AtomicBool::new(true) }
    }

    /// Whether [`Self::send`] has to be called.
    pub fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::Acquire)
    }

    /// Sends what a client of this I/O thread has published to the nodes that want it. They get it in the order of these
    /// calls.
    pub fn send(&self, io: u16, publication: Arc<Publication>) {
        let mut outlet = self.all[usize::from(io)].lock();
        if outlet.bytes > BYTES_MAX {
            outlet.lost_count += 1;
            return;
        }
        outlet.bytes += publication.bytes() + size_of::<Publication>();
        outlet.publications.push((self.next_number.fetch_add(1, Ordering::Relaxed), publication));
        let is_first = outlet.publications.len() == 1;
        drop(outlet);
        if is_first {
            self.filled.notify_one();
        }
    }

    /// Waits until something was published, or [`Self::look`] was called.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Ends the wait of [`Self::filled`].
    pub(crate) fn look(&self) {
        self.filled.notify_one();
    }

    pub(crate) fn want(&self, is_wanted: bool) {
        self.is_wanted.store(is_wanted, Ordering::Release);
    }

    /// Takes everything, in the order in which it was published.
    pub(crate) fn take(&self) -> Vec<Arc<Publication>> {
        // All are locked at the same time. Otherwise something could be taken without what was published before it.
        let mut locked: Vec<_> = self.all.iter().map(Mutex::lock).collect();
        let taken: Vec<Outlet> = locked.iter_mut().map(|outlet| std::mem::take(&mut **outlet)).collect();
        drop(locked);
        let lost_count: usize = taken.iter().map(|outlet| outlet.lost_count).sum();
        if lost_count > 0 {
            tracing::warn!(lost_count, "more is published than can be sent: other nodes miss messages");
        }
        let mut all: Vec<_> = taken.into_iter().flat_map(|outlet| outlet.publications).collect();
        all.sort_unstable_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, publication)| publication).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_several_threads_publish_keeps_its_order() {
        let outlets = Outlets::new(3);
        for number in 0..30_u8 {
            outlets.send(u16::from(number) % 3, Arc::new(Publication::new(b"channel", &[number], false)));
        }
        let taken: Vec<u8> = outlets.take().iter().map(|publication| publication.message()[0]).collect();
        assert_eq!(taken, (0..30).collect::<Vec<_>>());
    }
}
