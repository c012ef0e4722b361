//! Bounds the memory of the commands that wait for many keys. No client's buffer counts their copies and their places in
//! the queues of the keys, and a master cannot evict the clients of a proxy.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use resp::Arguments;

use super::node_memory::NodeMemory;

/// The error for a command that may not wait.
pub const WAITERS_OOM: &str = "OOM the blocked clients take too much of a node's memory: wait for fewer keys";

/// How often a node holds the bytes of a command that waits.
const COPIES: usize = 6;
/// What the place in the queue of one key takes.
const KEY_BYTES: usize = 256;
/// A command up to this size is neither counted nor refused. `maxclients` bounds those.
const SMALL_BYTES: usize = 8 << 10;

/// The memory of one command that may wait. It counts until this is dropped.
#[derive(Default)]
pub struct WaiterClaim(Option<(Arc<NodeMemory>, u64)>);

impl WaiterClaim {
    /// `None` if all claims together would exceed the node's free memory.
    pub fn new(node: &Arc<NodeMemory>, command: Arguments<'_>) -> Option<Self> {
        let bytes = COPIES * command.raw().len() + KEY_BYTES * command.len();
        if bytes <= SMALL_BYTES {
            return Some(Self::default());
        }
        let bytes = bytes as u64;
        let all_bytes = node.waiter_bytes.fetch_add(bytes, Relaxed) + bytes;
        let claim = Self(Some((Arc::clone(node), bytes)));
        (all_bytes <= node.reply_bytes()).then_some(claim)
    }
}

impl Drop for WaiterClaim {
    fn drop(&mut self) {
        if let Some((node, bytes)) = &self.0 {
            node.waiter_bytes.fetch_sub(*bytes, Relaxed);
        }
    }
}
