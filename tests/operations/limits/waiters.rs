//! Many clients that wait for many keys, on a server with little memory.

use crate::harness::server::{UNDER_SMALL_RLIMIT, free_port};
use crate::harness::{Client, Server, Value, wait_for, wire};

#[test]
#[ignore = "slow"]
fn clients_that_wait_for_many_keys_are_refused_before_the_memory_ends() {
    const CLIENTS_MAX: usize = 300;
    const KEYS: usize = 2000;
    for is_proxy in [false, true] {
        for (head, tail) in [("BLPOP", " 0".to_owned()), ("XREAD BLOCK 0 STREAMS", " 0".repeat(KEYS))] {
            let server = Server::start_program(UNDER_SMALL_RLIMIT, &["--proxy-port", &free_port().to_string()]);
            let port = if is_proxy { server.proxy_port() } else { server.port };
            // Returns the client if it waits.
            let block = |number: usize| {
                let line = (0..KEYS).fold(head.to_owned(), |line, key| line + &format!(" {number}:{key:090}")) + &tail;
                let mut client = Client::connect(port);
                client.send(&wire::encode(&Vec::from_iter(line.split(' ').map(str::as_bytes)))).expect("it reads");
                let is_refused = wait_for("a decision", || {
                    let info = server.client().run("INFO clients errorstats").text();
                    let waits = info.contains(&format!("total_blocking_keys:{}\r", (number + 1) * KEYS));
                    (waits || info.contains("errorstat_OOM")).then_some(!waits)
                });
                (!is_refused).then_some(client)
            };
            let waiters: Vec<Client> = (0..CLIENTS_MAX).map_while(block).collect();
            assert!((5..CLIENTS_MAX).contains(&waiters.len()), "{} times {head}", waiters.len());
            assert_eq!(server.client().run("SET a 1"), Value::ok());
        }
    }
}
