//! A master slows its writes down to the pace of a replica that loads cold values, but not to that of a broken one.

use rustix::process::Signal;

use super::memory_cap::{LIMIT, fill_strings};
use super::{number, pipeline, spill_file};
use crate::harness::server::UNDER_SMALL_RLIMIT;
use crate::harness::trio::Trio;
use crate::harness::{Client, TIMEOUT, Value, wait_for, wire};

/// Together the hashes exceed what a replica keeps in memory for one round of entries.
const HASH_COUNT: usize = 24;
const FIELD_COUNT: usize = 1000;

fn fill_hashes(client: &mut Client) {
    let fields: String = (0..FIELD_COUNT).map(|field| format!(" field{field} {}", "v".repeat(1000))).collect();
    for hash in 0..HASH_COUNT {
        assert_eq!(client.run(&format!("HSET h{hash}{fields}")), Value::Integer(FIELD_COUNT as i64));
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_that_loads_a_value_for_each_write_sets_the_pace_unless_it_hangs() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let slow = trio.others(leader)[0];
    let mut client = trio.nodes[leader].client();
    fill_hashes(&mut client);
    assert_eq!(trio.nodes[slow].client().run("CONFIG SET maxmemory-resident 1mb"), Value::ok());
    wait_for("cold values", || (number(&trio.nodes[slow], "cairn_cold_bytes") > 0).then_some(()));

    let mut hashes = (0..HASH_COUNT).cycle();
    let mut write = |pipeline_count, depth| {
        for _ in 0..pipeline_count {
            let lines = Vec::from_iter(hashes.by_ref().take(depth).map(|hash| format!("HINCRBY h{hash} count 1")));
            assert!(!pipeline(&mut client, &lines).iter().any(|reply| reply.is_error("")));
        }
    };
    let is_limited = |trio: &Trio| number(&trio.nodes[leader], "cairn_flow_controlled_shards") == 1;
    // The writes speed up until they are just too fast. A replica works off a sudden burst in memory instead.
    let mut depth = 0;
    wait_for("flow control", || {
        depth += 1;
        write(10 * HASH_COUNT, depth);
        is_limited(&trio).then_some(())
    });
    let loads = |trio: &Trio| number(&trio.nodes[slow], "cairn_cold_loads");
    let before = loads(&trio);
    write(1000, depth);
    let (load_count, write_count) = (loads(&trio) - before, 1000 * depth as u64);
    assert!(2 * load_count >= write_count, "the replica has made {load_count} loads during {write_count} writes");

    trio.nodes[slow].process().signal(Signal::STOP);
    write(100, 1);
    wait_for("the end of flow control", || (!is_limited(&trio)).then_some(()));
    trio.nodes[slow].process().signal(Signal::CONT);
}

#[test]
#[ignore = "slow"]
fn a_replica_that_takes_over_works_off_a_burst_in_memory() {
    const WRITE_COUNT: usize = 120_000;
    let mut trio = Trio::start(&["--maxmemory-resident", "1mb"]);
    let leader = trio.leader();
    let mut client = trio.nodes[leader].client();
    assert_eq!(client.run("CONFIG SET maxmemory-resident 0"), Value::ok());
    fill_hashes(&mut client);
    let others = trio.others(leader);
    for &other in &others {
        wait_for("cold values", || (number(&trio.nodes[other], "cairn_cold_bytes") > 0).then_some(()));
    }
    // This is one entry, which no flow control can hold back. With a load for each write, it takes many minutes.
    let script = format!("for i = 1, {WRITE_COUNT} do redis.call('HINCRBY', 'h' .. i % {HASH_COUNT}, 'count', 1) end");
    assert!(!client.call(&[b"EVAL", script.as_bytes(), b"0"]).is_error(""));
    trio.nodes[leader].kill();
    let increment = |&other: &usize| {
        let mut client = Client::try_connect(wire::local(trio.nodes[other].port), TIMEOUT).ok()?;
        client.try_call(&[b"HINCRBY", b"h0", b"count", b"0"]).ok().filter(|reply| !reply.is_error(""))
    };
    let count = wait_for("a new master", || others.iter().find_map(increment));
    assert_eq!(count, Value::Integer((WRITE_COUNT / HASH_COUNT) as i64));
}

#[test]
#[ignore = "slow"]
fn a_replica_that_cannot_spill_makes_no_write_fail() {
    let mut trio = Trio::start(&LIMIT);
    let leader = trio.leader();
    let stuck = trio.others(leader)[0];
    trio.nodes[stuck].kill();
    trio.nodes[stuck].restart_as(UNDER_SMALL_RLIMIT);
    trio.level();
    std::fs::create_dir(spill_file(&trio.nodes[stuck])).unwrap();
    // The data exceeds the replica's memory.
    let keys = fill_strings(&mut trio.nodes[leader].client(), "k");
    std::fs::remove_dir(spill_file(&trio.nodes[stuck])).unwrap();
    let (mut reader, last) = (trio.nodes[stuck].client(), format!("GETRANGE {} -1 -1", keys[keys.len() - 1]));
    wait_for("the replica", || (reader.run(&last) == Value::bulk("x")).then_some(()));
}
