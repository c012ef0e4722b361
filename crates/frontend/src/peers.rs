//! What nodes exchange so that proxy clients see one server: subscriber counts, keyspace events and changed keys.
//!
//! | module | what it does |
//! | --- | --- |
//! | `message` | encodes the requests and their answers |
//! | `responder` | answers the requests, on a member |
//! | `counts` | pushes this node's subscriber counts to the members; on a proxy-only node, also polls the totals |
//! | `changes` | reads the change streams of all masters |
//!
//! Only members answer requests, because no node connects to a proxy-only node. The requests leave from the first I/O
//! thread, and the answers are computed on the raft thread.

mod changes;
mod counts;
mod message;
mod responder;

use std::collections::BTreeMap;
use std::sync::Arc;

use control::ControlPlane;
use platform::tasks;
use tokio::task::JoinHandle;

use crate::notifier::Notifier;
pub(crate) use counts::until_counted;
pub(crate) use responder::Responder;

/// Runs all exchanges, as long as the node runs.
pub(crate) async fn run(control: Arc<ControlPlane>, notifier: Arc<Notifier>) {
    tokio::join!(counts::run(&control, &notifier.subscriber_index), changes::run(&control, &notifier));
}

/// One task for each member or shard. Dropping the set aborts its tasks.
struct TaskSet<K>(BTreeMap<K, JoinHandle<()>>);

impl<K: Copy + Ord> TaskSet<K> {
    const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Starts a task for each new key, and aborts the tasks of the keys that are gone.
    fn follow<F: Future<Output = ()> + 'static>(&mut self, keys: &[K], mut task: impl FnMut(K) -> F) {
        self.0.extract_if(.., |key, _| !keys.contains(key)).for_each(|(_, task)| task.abort());
        for &key in keys {
            self.0.entry(key).or_insert_with(|| tasks::spawn(task(key)));
        }
    }
}

impl<K> Drop for TaskSet<K> {
    fn drop(&mut self) {
        self.0.values().for_each(JoinHandle::abort);
    }
}
