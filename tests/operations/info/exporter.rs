//! Fields of INFO and CLIENT INFO that redis_exporter reads: each reflects the server's actual state.

use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value, wait_for};

fn number(client: &mut Client, field: &str) -> u64 {
    info(client, field).parse().expect("a number")
}

#[test]
#[ignore = "needs Valkey"]
fn clients_are_counted_as_by_valkey() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let [theirs, ours] = [valkey.port, cairn.port].map(|port| {
        let [mut client, mut timed, mut endless] = [(); 3].map(|()| Client::connect(port));
        for line in ["SET a 1", "GET a", "WATCH a"] {
            client.run(line);
        }
        let line = client.run("CLIENT INFO").text();
        timed.send(b"BLPOP list 100\r\n").expect("it reads");
        endless.send(b"BLPOP list 0\r\n").expect("it reads");
        wait_for("two blocked clients", || (number(&mut client, "blocked_clients") == 2).then_some(()));
        let counts = ["watching_clients", "clients_in_timeout_table"].map(|field| number(&mut client, field));
        (line.split_once(" lib-ver= ").expect("the totals come last").1.to_owned(), counts)
    });
    assert_eq!(ours, theirs);
}

#[test]
#[ignore = "needs Valkey"]
fn memory_and_rewrites_are_measured() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let fields = ["used_memory_lua", "used_memory_scripts", "mem_clients_slaves", "mem_replication_backlog"];
    assert_eq!(fields.map(|field| number(&mut client, field)), [0; 4]);
    let replica = Valkey::start(&["--replicaof", "127.0.0.1", &server.port.to_string()]);
    wait_for("a replica", || (info(&mut replica.client(), "master_link_status") == "up").then_some(()));
    assert_eq!(client.call(&[b"EVAL", b"return redis.call('incr', 'a')", b"0"]), Value::Integer(1));
    for field in fields {
        assert!(number(&mut client, field) > 0, "{field}");
    }

    assert!(number(&mut client, "client_recent_max_input_buffer") < 1 << 20);
    assert_eq!(server.client().call(&[b"SET", b"large", &vec![b'x'; 2 << 20]]), Value::ok());
    assert!(number(&mut client, "client_recent_max_input_buffer") >= 2 << 20);
    let mut not_reading = server.client();
    not_reading.send(format!("MGET{}\r\n", " large".repeat(16)).as_bytes()).expect("it reads");
    wait_for("unsent replies", || (number(&mut client, "client_recent_max_output_buffer") > 2 << 20).then_some(()));

    let before = number(&mut client, "aof_rewrites");
    assert!(client.run("BGREWRITEAOF").text().contains("started"));
    wait_for("the end of the rewrite", || (number(&mut client, "aof_rewrite_in_progress") == 0).then_some(()));
    assert_eq!(number(&mut client, "aof_rewrites"), before + 1);
    assert!(number(&mut client, "aof_base_size") > 0 && info(&mut client, "aof_last_bgrewrite_status") == "ok");
}
