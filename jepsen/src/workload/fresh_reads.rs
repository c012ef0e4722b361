//! Registers whose reads go to replicas with `replica-reads linearizable`. Every key must be linearizable.

use super::{Workload, current_key, maybe_earlier_key};
use crate::check::{Checked, WrongClocks, register};
use crate::client::Client;
use crate::history::Operation;

/// The workload `fresh-reads`.
pub(crate) struct FreshReads;

impl Workload for FreshReads {
    fn name(&self) -> &'static str {
        "fresh-reads"
    }

    fn needs_cairn(&self) -> bool {
        true
    }

    fn flags(&self, node: usize) -> Vec<String> {
        // A master's replica is three nodes further, and must be in another zone.
        let zone = (node + node / 3) % 3;
        let flags = format!("--replica-reads linearizable --proxy-reads own-zone --availability-zone z{zone}");
        flags.split(' ').map(String::from).collect()
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        if let Some(key) = maybe_earlier_key(client, tag) {
            return read_replica(client, &key);
        }
        let (key, new) = (current_key(client, tag), client.unique_value());
        match client.random.below(4) {
            0 => drop(client.run(&key, &["SET", &new])),
            1 => drop(client.run(&key, &["GET"])),
            _ => read_replica(client, &key),
        }
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        client.run(key, &["GET"]).is_reply()
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        Checked::each_key(history, register::check)
    }
}

fn read_replica(client: &mut Client, key: &str) {
    let sent = client.now();
    if let Some(answer) = client.ask_replica(key, &["GET", key]) {
        client.record(key, &["GET"], sent, &answer);
    }
}
