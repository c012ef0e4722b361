//! A node that is short of memory refuses a pop, and never drops its element.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use super::memory_cap::{LIMIT, write};
use crate::harness::server::UNDER_SMALL_RLIMIT;
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};

fn push(client: &mut Client, key: &str, count: usize, length: usize) {
    let element = vec![b'x'; length];
    for _ in 0..count {
        wait_for("room", || (!client.call(&[b"RPUSH", key.as_bytes(), &element]).is_error("")).then_some(()));
    }
}

#[test]
fn many_workers_get_all_long_elements_of_a_cold_list() {
    const COUNT: usize = 40;
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let mut client = server.client();
    push(&mut client, "staged", COUNT, 6 << 20);
    let popped_count = AtomicUsize::new(0);
    let work = |mut worker: Client| {
        // A worker whose connection closes fails the test.
        wait_for("an element", || Some(worker.run("BLPOP jobs 0")).filter(|reply| !reply.is_error("OOM")));
        popped_count.fetch_add(1, Relaxed);
    };
    thread::scope(|scope| {
        for worker in (0..COUNT).map(|_| server.client()) {
            scope.spawn(|| work(worker));
        }
        wait_for("blocked workers", || (server.info("blocked_clients") == COUNT.to_string()).then_some(()));
        assert_eq!(client.run("RENAME staged jobs"), Value::ok());
    });
    assert_eq!((popped_count.into_inner(), client.run("LLEN jobs")), (COUNT, Value::Integer(0)));
}

#[test]
fn a_pipeline_pops_only_what_it_can_be_sent_also_after_a_restart() {
    const COUNT: usize = 1000;
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    push(&mut server.client(), "jobs", COUNT, 150_000);
    for restarts in [false, true] {
        if restarts {
            assert_eq!(server.client().run("SAVE"), Value::ok());
            server.kill();
            server.restart();
        }
        let mut client = server.client();
        let Value::Integer(before) = client.run("LLEN jobs") else { panic!("no length") };
        client.send(&encode(&[b"LPOP", b"jobs"]).repeat(COUNT / 2)).expect("it is connected");
        let replies = (0..COUNT / 2).map(|_| client.reply().expect("the connection stays open"));
        let popped_count = replies.filter(|reply| !reply.is_error("OOM")).count();
        assert!(popped_count > 0);
        assert_eq!(client.run("LLEN jobs"), Value::Integer(before - popped_count as i64));
    }
}

#[test]
fn a_group_keeps_a_backlog_that_does_not_fit_into_a_reply() {
    const COUNT: i64 = 800;
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &LIMIT);
    let (mut client, body) = (server.client(), "x".repeat(50_000));
    assert_eq!(client.run("XGROUP CREATE jobs g 0 MKSTREAM"), Value::ok());
    (0..COUNT).for_each(|_| write(&mut client, &format!("XADD jobs * one {body} two {body}")));
    for options in ["NOACK", "", "COUNT 799 NOACK", "BLOCK 0 NOACK"] {
        let reply = client.run(format!("XREADGROUP GROUP g c {options} STREAMS jobs >").replace("  ", " ").as_str());
        assert!(reply.is_error("OOM"), "{options}");
    }
    for _ in 0..COUNT / 10 {
        let reply = client.run("XREADGROUP GROUP g c COUNT 10 NOACK STREAMS jobs >");
        assert_eq!(reply.elements()[0].elements()[1].elements().len(), 10);
    }
}
