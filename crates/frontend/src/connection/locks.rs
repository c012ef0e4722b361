//! Waits for keys that a transaction across shards has locked or reserved.

use shard::{Claim, ClaimState, KeySet, LOCKED, Replica};

use super::Connection;
use super::participant::is_in_doubt;
use crate::service::Service;

impl Connection {
    /// Waits until a read may use these keys. The read gets an error if the outcome of a lock stays unknown.
    pub(super) async fn wait_to_read(&mut self, keys: KeySet) {
        let replica = &self.session.replica;
        // A read that has lost its turn keeps its place.
        let queue = &replica.shard.transactions.lock_queue;
        let claim =
            self.claim.take().filter(|claim| claim.is_on(queue, &keys)).unwrap_or_else(|| queue.queue_read(keys));
        if !wait_for_turn(&self.io.node, replica, &claim).await {
            self.exchange.denied = Some(LOCKED);
        }
        self.claim = Some(claim);
    }
}

/// Waits until a command may run, or must be routed again. `false`: the outcome of a lock stays unknown.
pub(super) async fn wait_for_turn(node: &Service, replica: &Replica, claim: &Claim) -> bool {
    loop {
        match claim.wait().await {
            ClaimState::Waiting(lock_age) if is_in_doubt(node, lock_age) => return false,
            ClaimState::Waiting(_) if replica.leads() => (),
            ClaimState::Waiting(_) | ClaimState::Granted => return true,
        }
    }
}
