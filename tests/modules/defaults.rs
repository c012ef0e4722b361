//! The directives `bf-*`, `cf-*` and `ts-*`.

use super::{refuses, run_all};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::{Client, Server, Value};

/// The field with this name in the reply to a command such as BF.INFO.
fn field(client: &mut Client, line: &str, name: &str) -> String {
    let reply = client.run(line).elements();
    reply[reply.iter().position(|word| *word == Value::Simple(name.to_owned())).expect(name) + 1].text()
}

#[test]
fn new_keys_get_the_defaults_also_after_a_restart() {
    let mut server =
        Server::start(&["--bf-initial-size", "500", "--cf-bucket-size", "4", "--ts-duplicate-policy", "sum"]);
    run_all(&mut server.client(), &["BF.ADD before item", "BGREWRITEAOF"]);
    server.kill();
    server.restart();
    let client = &mut server.client();
    run_all(client, &["BF.ADD bloom item", "CF.RESERVE cuckoo 64", "TS.ADD series 1 2", "TS.ADD series 1 3"]);
    assert_eq!(field(client, "BF.INFO bloom", "Capacity"), "500");
    assert_eq!(field(client, "BF.INFO bloom", "Size"), field(client, "BF.INFO before", "Size"));
    assert_eq!(field(client, "CF.INFO cuckoo", "Bucket size"), "4");
    assert_eq!(client.run("TS.GET series").elements()[1].text(), "5");
    for line in ["bf-error-rate 1", "ts-chunk-size-bytes 100", "cf-bucket-size 0", "ts-ignore-max-val-diff -1"] {
        refuses(client, &format!("CONFIG SET {line}"), "argument must be");
    }
}

#[test]
fn a_transaction_across_shards_uses_the_defaults() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    let proxy = &mut Client::connect(nodes.proxy_port(0));
    run_all(proxy, &["CONFIG SET ts-retention-policy 60000 ts-encoding uncompressed"]);
    run_all(proxy, &["MULTI", "TS.ADD {a} 1 1", "TS.ADD {b} 1 1 RETENTION 5", "EXEC"]);
    assert_eq!(field(proxy, "TS.INFO {a}", "retentionTime"), "60000");
    assert_eq!(field(proxy, "TS.INFO {b}", "retentionTime"), "5");
    assert_eq!(field(proxy, "TS.INFO {b}", "chunkType"), "uncompressed");
}
