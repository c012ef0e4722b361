//! The random commands, on the proxy port of a cluster with three shards. Their keys have no hash tags.

use super::generator::Command;
use super::rules::Rule;
use super::{Pair, is_equal, run};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::tools::Valkey;
use crate::harness::{Client, Value};

/// The number of commands with each protocol.
const COMMANDS: usize = 3_000;

/// Each general encoding, with the compact one that RESTORE gives a small value.
const COMPACTED: [(&str, &str); 5] = [
    ("skiplist", "listpack"),
    ("quicklist", "listpack"),
    ("hashtable", "listpack"),
    ("hashtable", "intset"),
    ("listpack", "intset"),
];

#[test]
#[ignore = "needs Valkey"]
fn random_commands_have_equal_replies_on_three_shards() {
    let valkey = Valkey::start(&["--enable-debug-command", "yes", "--hz", "500"]);
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "enable-debug-command yes"]);
    for protocol in [2, 3] {
        let connect = || Pair::connect(&valkey, Client::connect(nodes.proxy_port(0)), protocol);
        run(protocol, COMMANDS, || Pair { is_sharded: true, ..connect() });
    }
}

/// Whether two replies differ only as several shards may differ from one server.
pub(super) fn is_excused(command: &Command, expected: &Value, found: &Value) -> bool {
    match command.name() {
        // A step of the scan ends with its shard.
        "SCAN" => Rule::Anything.is_equal(expected, found),
        // A stream travels between shards as a DUMP payload, which lacks the active times of consumers.
        "XINFO" => is_equal(command, &without_active_times(expected), &without_active_times(found)),
        // A value that travels gets its most compact encoding, as after DUMP and RESTORE.
        "OBJECT" => COMPACTED.contains(&(expected.text().as_str(), found.text().as_str())),
        _ => false,
    }
}

fn without_active_times(value: &Value) -> Value {
    if !matches!(value, Value::Array(_) | Value::Map(_)) {
        return value.clone();
    }
    let mut elements: Vec<Value> = value.elements().iter().map(without_active_times).collect();
    let name = elements.iter().position(|element| *element == Value::Bulk(b"active-time".to_vec()));
    if let Some(at) = name.or_else(|| elements.iter().position(|element| *element == Value::Bulk(b"inactive".to_vec())))
    {
        elements.remove(at + 1);
    }
    Value::Array(elements)
}
