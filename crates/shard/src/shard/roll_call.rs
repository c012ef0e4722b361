//! The roll call: before a batch pops an element for a proxy client, the leader asks whether that client is still
//! there.
//!
//! The client's socket is on another node, and the news of its close may arrive later than a push that was sent after
//! it. So the sealer holds a batch that would serve such clients, and seals it when their proxies have answered. The
//! held batch takes no more commands, so every answer is younger than every push in it.
//!
//! The command of a client that does not answer ends as "not run". If its proxy was only slow, it sends the command
//! again.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Shard;
use crate::blocked::{HUNG_UP, UnblockReason, Withdrawn};

/// How long the writes of a shard wait for the answer of a proxy.
const ANSWER_WITHIN: Duration = Duration::from_millis(300);

impl Shard {
    /// Takes the clients that a held batch waits for. The caller must pass them to [`Self::call_roll`].
    pub(crate) fn take_roll(&self) -> Option<Vec<u64>> {
        Some(std::mem::take(&mut self.batches.open.lock().roll)).filter(|clients| !clients.is_empty())
    }

    /// Asks for these clients, dismisses the absent ones, and lets the sealer continue.
    pub(crate) async fn call_roll(self: Arc<Self>, clients: Vec<u64>) {
        if !self.dismiss_absent(clients).await {
            // A silent proxy may have many clients in the queue. Find them all now, so that the shard waits only once.
            self.dismiss_absent(self.blocked.with(|blocked| blocked.popping_proxy_clients())).await;
        }
        self.batches.open.lock().awaits_roll_call = false;
        self.batches.due.notify_one();
    }

    /// Returns whether all proxies have answered in time.
    async fn dismiss_absent(&self, clients: Vec<u64>) -> bool {
        let deadline = Instant::now() + ANSWER_WITHIN;
        let answers: Vec<_> = clients.iter().map(|client| self.stats.node.ask_presence(*client)).collect();
        let mut is_in_time = true;
        for (client, answer) in clients.into_iter().zip(answers) {
            let answer = timeout_at(deadline, answer).await;
            is_in_time &= answer.is_ok();
            if !matches!(answer, Ok(Ok(()))) {
                self.dismiss(client);
            }
        }
        is_in_time
    }

    fn dismiss(&self, client: u64) {
        let withdrawn = self.blocked.with(|blocked| blocked.withdraw(client, UnblockReason::ClientGone, false));
        if let Withdrawn::Yes(command, successors) = withdrawn {
            self.batches.make_due(successors);
            self.batches.deliver_each([(command.route, command.not_run(HUNG_UP))]);
        }
    }
}
