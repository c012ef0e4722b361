//! How the operator migrates slots.

use std::time::Duration;

use resp::Value;
use slot::Slot;
use tokio::time;

use super::{CHECK_EVERY, Operator, Owner};
use crate::client::command;
use crate::cluster::migrations::Method;
use crate::cluster::steady_slot;

/// How long the operator keeps checking that a cancelled migration stays cancelled. This is longer than an interrupted
/// migration takes to restart.
const WATCH_CANCELLED: Duration = Duration::from_millis(900);
/// After this many refusals of a migration, the operator looks for a manual migration that was left open.
const REFUSALS_BEFORE_FIX: usize = 3;

impl Operator {
    /// Migrates a slot with its keys to another shard.
    pub(super) async fn migrate_slot(&self, slot: Slot, shard: usize, method: Method) {
        self.begin(format!("carries slot {slot} to shard {shard}: {method:?}"));
        let (number, mut refusal_count) = (slot.number().to_string(), 0);
        loop {
            if let (Owner::Host(from), Owner::Host(to)) = (self.owner(slot).await, self.owner(steady_slot(shard)).await)
            {
                match method {
                    _ if from == to => return,
                    Method::Atomic => {
                        let range = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &number, &number, "NODE", &self.id(to)];
                        let reply = self.ask(from, command(range)).await;
                        let error =
                            String::from_utf8_lossy(reply.as_ref().and_then(Value::as_error).unwrap_or_default());
                        refusal_count += usize::from(error.contains("is being moved"));
                        // A restarted node may have hidden an open slot from the last `fix`, until it caught up.
                        if refusal_count >= REFUSALS_BEFORE_FIX {
                            self.fix(slot).await;
                        }
                    }
                    Method::ByHand => {
                        self.announce(&number, from, to).await;
                        for host in [to, from] {
                            self.ask(host, command(["CLUSTER", "SETSLOT", &number, "NODE", &self.id(to)])).await;
                        }
                    }
                    Method::Abandoned => {
                        self.announce(&number, from, to).await;
                        return;
                    }
                    Method::Cancelled(after_ms) => return self.begin_and_cancel(&number, to, after_ms).await,
                }
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    async fn announce(&self, slot: &str, from: usize, to: usize) {
        self.ask(to, command(["CLUSTER", "SETSLOT", slot, "IMPORTING", &self.id(from)])).await;
        self.ask(from, command(["CLUSTER", "SETSLOT", slot, "MIGRATING", &self.id(to)])).await;
    }

    /// Sends CLUSTER SETSLOT STABLE to every node that shows the slot as migrating or importing. Repeats until all
    /// nodes answer and none shows it so.
    pub(super) async fn fix(&self, slot: Slot) {
        self.begin(format!("closes slot {slot}"));
        loop {
            let mut is_closed = true;
            for host in self.members() {
                let nodes = self.text(host, command(["CLUSTER", "NODES"])).await;
                if nodes.is_none_or(|nodes| nodes.contains(&format!("[{slot}-"))) {
                    is_closed = false;
                    self.ask(host, command(["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"])).await;
                }
            }
            if is_closed {
                return;
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    /// Begins a migration and cancels it. Once the cancellation is acknowledged, the migration must be over: cancelled,
    /// or finished earlier.
    async fn begin_and_cancel(&self, slot: &str, host: usize, after_ms: u64) {
        let Some(id) = self.text(host, command(["CLUSTER", "MIGRATION", "IMPORT", slot, slot])).await else { return };
        time::sleep(Duration::from_millis(after_ms)).await;
        let reply = self.ask(host, command(["CLUSTER", "OPERATIONS", "CANCEL", &id])).await;
        if reply.is_none_or(|reply| reply.as_error().is_some()) {
            return;
        }
        let first = self.state_of(host, &id).await;
        time::sleep(WATCH_CANCELLED).await;
        let later = self.state_of(host, &id).await;
        // A node that has restarted may show "running" until it has caught up.
        if let (Some("running"), _) | (Some("cancelled"), Some("done")) = (first.as_deref(), later.as_deref()) {
            let why = format!("the migration {id} was cancelled, and is {first:?}, then {later:?}");
            self.0.violation.borrow_mut().get_or_insert(why);
        }
    }

    /// Fetches the state of a migration with CLUSTER OPERATIONS.
    async fn state_of(&self, host: usize, id: &str) -> Option<String> {
        let field = |operation: &Value, name: &str| {
            let pair = operation.as_array()?.chunks(2).find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?;
            Some(String::from_utf8_lossy(pair[1].as_bytes()?).into_owned())
        };
        let all = self.ask(host, command(["CLUSTER", "OPERATIONS"])).await?;
        field(all.as_array()?.iter().find(|operation| field(operation, "id").as_deref() == Some(id))?, "state")
    }

    /// Reassigns a slot to another shard without its keys. If the slot still has keys, waits until they have expired.
    pub(super) async fn reassign_slot(&self, slot: Slot, shard: usize) {
        self.begin(format!("moves slot {slot} to shard {shard}"));
        let number = slot.number().to_string();
        loop {
            match self.owner(slot).await {
                Owner::Nobody => break,
                Owner::Host(host) => drop(self.ask(host, command(["CLUSTER", "DELSLOTS", &number])).await),
                Owner::Unknown => (),
            }
            time::sleep(CHECK_EVERY).await;
        }
        // Find the shard's current leader as the owner of a slot that never leaves the shard.
        let steady = steady_slot(shard);
        loop {
            match (self.owner(slot).await, self.owner(steady).await) {
                (Owner::Host(_), _) => return,
                (Owner::Nobody, Owner::Host(host)) => {
                    self.ask(host, command(["CLUSTER", "ADDSLOTS", &number])).await;
                }
                _ => (),
            }
            time::sleep(CHECK_EVERY).await;
        }
    }
}
