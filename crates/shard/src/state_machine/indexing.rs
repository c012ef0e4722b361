//! The background work of search indexes, which the apply thread does between its jobs.
//!
//! A step reads under the read lock, and takes the write lock only for its short change. No entry is applied in between:
//! this thread is the only one that applies entries while there are indexes.

use parking_lot::RwLockWriteGuard;
use raft::{Clock, DynClock};
use search::IndexWork;
use tokio::sync::mpsc::Receiver;
use tokio::sync::mpsc::error::TryRecvError;

use crate::shard::Shard;

/// Works on the indexes until a job arrives, and returns the job. Always takes one step, so that indexes make progress
/// under any load. `None` if the replica has closed.
pub(super) async fn until_next_job<T>(shard: &Shard, clock: &DynClock, jobs: &mut Receiver<T>) -> Option<T> {
    while step(shard, clock) {
        tokio::task::yield_now().await;
        match jobs.try_recv() {
            Err(TryRecvError::Empty) => (),
            received => return received.ok(),
        }
    }
    jobs.recv().await
}

/// Returns whether there was work.
fn step(shard: &Shard, clock: &DynClock) -> bool {
    let Some(work) = IndexWork::plan(&shard.data.read()) else { return false };
    shard.begin_work(clock.monotonic_ns());
    let mut data = shard.data.write();
    work.apply(&mut data);
    RwLockWriteGuard::unlock_fair(data);
    shard.end_work();
    true
}
