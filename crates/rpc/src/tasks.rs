//! The only place where this crate spawns tasks: one per link, and two per connection for HTTP/2.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Runs a link's task on the runtime that owns the links, whichever thread has requested the link.
pub(crate) fn spawn_link(runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    #[expect(clippy::disallowed_methods, reason = "a link's task ends with its PeerLinks, which own it")]
    runtime.spawn(task)
}

/// Starts the tasks of an HTTP/2 connection. They are movable, so the thread that has a message also sends it.
#[derive(Clone, Copy)]
pub(crate) struct ConnectionTasks;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for ConnectionTasks {
    fn execute(&self, task: F) {
        #[expect(clippy::disallowed_methods, reason = "these tasks end with their connection")]
        drop(tokio::spawn(raft::inline::movable(Box::pin(task))));
    }
}
