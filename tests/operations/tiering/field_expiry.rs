//! The expiry of a field loads its cold hash, on a node whose data exceeds its memory.

use super::memory_cap::{KEY_COUNT, LENGTH, LIMIT, write};
use super::number;
use crate::harness::server::UNDER_SMALL_RLIMIT;
use crate::harness::{Client, Server, Value, wait_for};

#[test]
#[ignore = "slow"]
fn hashes_with_field_ttls_stay_cold_and_expire_together() {
    const COUNT: usize = 60;
    let flags = [&LIMIT[..], &["--enable-debug-command", "yes"]].concat();
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &flags);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    let each_key = |client: &mut Client, line: &str| {
        (0..COUNT).for_each(|n| write(client, &line.replace("KEY", &format!("doc:{n}"))));
    };
    for n in 0..KEY_COUNT {
        write(&mut client, &format!("HSET doc:{} spare 1 body{n} {body}", n * COUNT / KEY_COUNT));
    }
    each_key(&mut client, "HEXPIRE KEY 9000 FIELDS 1 spare");
    wait_for("cold hashes", || (number(&server, "cairn_resident_bytes") < 32 << 20).then_some(()));
    // A field of every hash is then due at once.
    assert_eq!(client.run("DEBUG SET-ACTIVE-EXPIRE 0"), Value::ok());
    each_key(&mut client, "HPEXPIRE KEY 1 FIELDS 1 spare");
    assert_eq!(client.run("DEBUG SET-ACTIVE-EXPIRE 1"), Value::ok());
    write(&mut client, "SET later 1");
    for n in 0..COUNT {
        assert_eq!(client.run(&format!("HLEN doc:{n}")), Value::Integer((KEY_COUNT / COUNT) as i64));
    }
}

#[test]
#[ignore = "slow"]
fn a_start_replays_many_entries_that_only_expire_fields() {
    let flags = [&LIMIT[..], &["--enable-debug-command", "yes"]].concat();
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &flags);
    let (mut client, body) = (server.client(), "x".repeat(LENGTH as usize));
    assert_eq!(client.run("DEBUG SET-ACTIVE-EXPIRE 0"), Value::ok());
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HSET doc:{n} spare 1 body {body}")));
    (0..KEY_COUNT).for_each(|n| write(&mut client, &format!("HPEXPIRE doc:{n} 1 FIELDS 1 spare")));
    assert_eq!(client.run("DEBUG SET-ACTIVE-EXPIRE 1"), Value::ok());
    wait_for("the expiry", || (number(&server, "expired_fields") == KEY_COUNT as u64).then_some(()));
    server.kill();
    server.restart();
    assert_eq!(server.client().run("HLEN doc:0"), Value::Integer(1));
}
