//! One file of a node hangs, while the rest of its disk answers.

use std::time::Duration;

use rustix::process::Signal;

use super::{data, trio};
use crate::harness::nodes::address;
use crate::harness::server::Process;
use crate::harness::{Server, Value, outside_program, wait_for, wait_within};

const REPORT: &str = "has a disk that does not answer";

/// Makes the writes to the journal hang, for as long as the returned process runs.
fn hang_journal(server: &mut Server) -> Process {
    let mut strace = outside_program("strace");
    strace.args("-f -e trace=pwrite64 -e inject=pwrite64:delay_enter=600s -p".split(' '));
    strace.arg(server.process().id().to_string());
    for file in ["journal/0", "journal/1"] {
        strace.arg("-P").arg(data(server).join(file));
    }
    let tracer = Process::start(strace, &server.directory().join("trace"));
    wait_for("the tracer", || tracer.output().contains("attached").then_some(()));
    tracer
}

#[test]
#[ignore = "needs strace"]
fn a_master_whose_journal_hangs_hands_over_and_is_no_part_of_a_majority() {
    let (mut trio, admin) = trio();
    let hung = trio.leader();
    let tracer = hang_journal(&mut trio.nodes[hung]);
    let mut client = trio.nodes[hung].client();
    client.send(b"SET key 1\r\n").expect("it listens");
    wait_for("a hanging write", || tracer.output().contains("pwrite64(").then_some(()));
    let is_reported = || admin.run("status").1.contains(REPORT).then_some(());
    // A whole round of the log counts as stalled only after 30 seconds.
    assert!(wait_within(Duration::from_secs(25), is_reported).is_some());
    let successor = wait_for("another master", || Some(trio.leader()).filter(|leader| *leader != hung));
    assert_eq!(trio.nodes[successor].client().run("SET key 2"), Value::ok());
    let third = 3 - hung - successor;
    admin.says(&format!("ok-to-stop {}", address(trio.nodes[third].port)), 5, "NO");
    trio.nodes[third].kill();
    admin.await_status(6, "most of its voters are down or have a full or hanging disk");
    tracer.signal(Signal::KILL);
    trio.nodes[third].restart();
    admin.await_well();
}
