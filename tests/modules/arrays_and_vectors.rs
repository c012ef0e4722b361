//! Arrays and vector sets beside a live Redis 8.8. The replies of each command are in the golden scripts of their crates.

use std::process::Command;

use super::{refuses, run_redis_py};
use crate::harness::nodes::address;
use crate::harness::server::Process;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Directory, Server, Value, wait_for};

const SETS: [(&str, &str, &str); 3] = [("int8", "REDUCE 6", "M 5"), ("f32", "", "NOQUANT"), ("bin", "", "BIN")];

fn run(client: &mut Client, line: &str) -> Value {
    let reply = client.call(&line.split_whitespace().map(str::as_bytes).collect::<Vec<_>>());
    assert!(!reply.is_error(""), "{line}: {reply:?}");
    reply
}

/// Adds, changes and removes elements of each key.
fn change(client: &mut Client, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let values = (1..=8).map(|at| format!(" {}", (number * at * 7919 % 1009) as i64 - 500)).collect::<String>();
        for (key, reduce, options) in SETS {
            run(
                client,
                &format!("VADD {key} {reduce} VALUES 8{values} e{number} {options} SETATTR {{\"n\":{number}}}"),
            );
            run(client, &format!("VREM {key} e{}", number / 3));
        }
        run(client, &format!("ARSET cells {} {number} {number}.5 {number}.0 0.1 a-longer-text", number.pow(5)));
        run(client, &format!("ARRING ring {} {number}", 20 + number / 50));
    }
}

/// What does not depend on the graphs.
fn contents(client: &mut Client) -> Vec<Value> {
    let mut lines = ["ARSCAN cells 0 18446744073709551614", "ARLASTITEMS ring 99"].map(str::to_owned).to_vec();
    for (key, ..) in SETS {
        lines.extend([format!("VRANGE {key} - +"), format!("VSIM {key} ELE e140 TRUTH FILTER .n==145 WITHATTRIBS")]);
        lines.extend((140..150).map(|number| format!("VEMB {key} e{number} RAW")));
    }
    lines.iter().map(|line| client.run(line)).collect()
}

#[test]
#[ignore = "needs Python"]
fn redis_py_uses_arrays_and_vector_sets_on_one_server_in_a_cluster_and_through_the_proxy() {
    run_redis_py("arrays_and_vectors.py", "vset.so");
}

#[test]
#[ignore = "needs Redis 8"]
fn cairn_follows_redis_and_redis_continues_from_what_cairn_has_dumped() {
    let (redis, cairn) = (Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"]), Server::start(&[]));
    let (there, here) = (&mut redis.client(), &mut cairn.client());
    change(there, 0..150);
    run(here, &format!("REPLICAOF 127.0.0.1 {}", redis.port));
    wait_for("the file of Redis", || (contents(here) == contents(there)).then_some(()));
    change(there, 150..200);
    wait_for("the commands of Redis", || (contents(here) == contents(there)).then_some(()));
    run(here, "REPLICAOF NO ONE");
    for key in ["cells", "ring", "int8", "f32", "bin"] {
        let Value::Bulk(payload) = run(here, &format!("DUMP {key}")) else { panic!("no payload") };
        assert_eq!(there.call(&[b"RESTORE", key.as_bytes(), b"0", &payload, b"REPLACE"]), Value::ok(), "{key}");
    }
    change(here, 200..300);
    change(there, 200..300);
    assert_eq!(contents(here), contents(there));
    for client in [here, there] {
        assert_eq!(run(client, "VSIM f32 ELE e250 EF 20 COUNT 1").elements(), [Value::bulk("e250")]);
    }
}

/// Redis does not replicate a VADD that replaces a vector.
#[test]
#[ignore = "needs Redis 8"]
fn a_live_import_copies_a_vector_that_was_replaced_meanwhile() {
    let (redis, cairn) = (Valkey::start_redis_8(&["--repl-diskless-sync", "no"]), Server::start(&[]));
    let (there, here, directory) = (&mut redis.client(), &mut cairn.client(), Directory::new());
    run(there, "VADD set VALUES 2 1 0 a");
    let mut import = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    import.args(["import", &format!("redis://{}", address(redis.port)), "--into", &address(cairn.port), "--follow"]);
    let mut import = Process::start(import, &directory.join("log"));
    wait_for("the first copy", || import.output().contains("stop the programs").then_some(()));
    run(there, "VADD set VALUES 2 0 1 a");
    import.signal(rustix::process::Signal::INT);
    assert!(wait_for("the end of the import", || import.ended()).success(), "{}", import.output());
    assert_eq!(here.run("VEMB set a"), there.run("VEMB set a"));
}

#[test]
#[ignore = "needs Redis 8"]
fn redis_follows_cairn() {
    let (redis, cairn) = (Valkey::start_redis_8(&[]), Server::start(&[]));
    let (there, here) = (&mut redis.client(), &mut cairn.client());
    change(here, 0..150);
    run(there, &format!("REPLICAOF 127.0.0.1 {}", cairn.port));
    wait_for("the file of Cairn", || (contents(here) == contents(there)).then_some(()));
    change(here, 150..200);
    run(here, "COPY bin twin");
    wait_for("the change feed", || (there.run("VCARD twin") == here.run("VCARD twin")).then_some(()));
    assert_eq!(contents(here), contents(there));
}

#[test]
fn input_past_the_limits_is_refused() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    let ones = |count: usize| format!("VALUES {count}{}", " 1".repeat(count));
    refuses(client, &format!("VADD new {} a", ones(65_537)), "invalid vector");
    refuses(client, &format!("VADD new REDUCE 257 {} a", ones(65_536)), "2^24 cells");
    refuses(client, "VADD new VALUES 2 1 inf a", "finite");
    run(client, "VADD set VALUES 1 1 a EF 1000000 M 4096");
    assert_eq!(run(client, "VSIM set ELE a COUNT 9223372036854775807").elements().len(), 1);
    refuses(client, "VRANDMEMBER set -9223372036854775808", "out of range");
    refuses(client, &format!("VSIM set ELE a FILTER 1{}", "+1".repeat(32 << 10)), "64 KiB");
    refuses(client, "ARGETRANGE new 0 1000000", "1000000 items");
    refuses(client, "ARGREP new - + RE ((a{255}){255}){255}", "size limit");
    assert_eq!(client.run("DBSIZE"), Value::Integer(1));
}
