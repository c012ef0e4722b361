//! A bug in a module costs one command, and all replicas agree on that.

use super::{Built, ENABLED, refuses, run_all, tally};
use crate::harness::server::{UNDER_LARGE_RLIMIT, answers};
use crate::harness::trio::Trio;
use crate::harness::{Server, Value, wait_for};

const CAP_BYTES: u64 = 3 << 30;

/// The bugs of `bugs.c`, each with a part of its error.
const BUGS: [(&str, &str); 18] = [
    ("divide", "divides by zero"),
    ("null", "null pointer"),
    ("pointer", "invalid pointer"),
    ("function", "invalid function pointer"),
    ("recurse", "recursion is too deep"),
    ("stack", "stack has overflowed"),
    ("memory", "more memory"),
    ("exit", "calls exit"),
    ("assert", "argc == 0"),
    ("silent", "does not reply"),
    ("twice", "more than once"),
    ("short", "another length"),
    ("nested", "32 levels"),
    ("itself", "too deeply"),
    ("shutdown", "cannot call 'shutdown'"),
    ("iterator", "while it iterates"),
    ("reply", "larger than 256mb"),
    ("loop", "more steps"),
];

#[test]
#[ignore = "needs clang"]
fn each_bug_is_undone_on_every_replica() {
    let module = Built::of("bugs");
    let mut trio = Trio::start_program(UNDER_LARGE_RLIMIT, &module.flags());
    trio.nodes.iter_mut().for_each(|node| node.cap_memory(CAP_BYTES));
    trio.write_somewhere(&[0, 1, 2], &[b"SET", b"first", b"write"]);
    let client = &mut trio.nodes[trio.leader()].client();
    wait_for("the module", || (client.run("BUGS.RUN first-list none") == Value::Integer(1)).then_some(()));
    for (bug, why) in BUGS {
        refuses(client, &format!("BUGS.RUN undone {bug}"), why);
        assert_eq!(client.run("BUGS.RUN kept none"), Value::Integer(1), "the global variable is reset after {bug}");
    }
    run_all(client, &["BUGS.RUN measured local"]);
    refuses(client, "BUGS.READ undone none", "readonly");
    refuses(client, "EVAL redis.call('rpush','undone',1)redis.pcall('bugs.run','undone','null') 0", "null pointer");
    run_all(client, &["MULTI", "RPUSH kept before", "BUGS.RUN undone null", "RPUSH kept after"]);
    assert!(client.run("EXEC").elements()[1].is_error("ERR 'bugs.run' has failed"));
    assert_eq!(
        [client.run("EXISTS undone"), client.run("LLEN kept")],
        [0, 4 * BUGS.len() as i64 + 2].map(Value::Integer)
    );
    let digest = client.run("DEBUG DIGEST");
    let await_digest = |node: &Server| {
        wait_for("the same data", || (answers(node.port) && node.client().run("DEBUG DIGEST") == digest).then_some(()))
    };
    trio.nodes.iter().for_each(await_digest);
    trio.nodes[0].kill();
    trio.nodes[0].relaunch();
    await_digest(&trio.nodes[0]);
}

#[test]
#[ignore = "needs clang"]
fn a_change_through_a_pointer_is_stored_or_fails() {
    let module = Built::of("api");
    let server = Server::start(&module.flags());
    let client = &mut server.client();
    run_all(client, &["API.ADD 1 key", "API.KEY key keep-pointer 0 1"]);
    refuses(client, "API.READ key tally 0 1", "readonly");
    refuses(client, "API.KEY key keep-pointer 1 1", "old pointer");
    assert_eq!(tally(client, "key"), 2);
}

#[test]
#[ignore = "needs clang"]
fn declarations_and_modules_are_limited() {
    let module = Built::of("bugs");
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &module.flags());
    server.cap_memory(CAP_BYTES);
    let (client, load) = (&mut server.client(), format!("MODULE LOAD {}", module.path));
    refuses(client, &format!("{load} greedy commands"), "256 commands");
    refuses(client, &format!("{load} greedy types"), "64 data types");
    refuses(client, &format!("{load} greedy memory"), "16mb");
    refuses(client, &format!("{load} greedy steps"), "more steps");
    run_all(client, &["BUGS.RUN key log"]);
    wait_for("the log", || server.process().output().contains("further lines").then_some(()));
    assert_eq!(server.process().output().matches("chatter").count(), 100);
    (1..64).for_each(|number| run_all(client, &[&format!("{load} copy{number}")]));
    refuses(client, &format!("{load} another"), "64 modules");
}

#[test]
#[ignore = "needs clang"]
fn modules_and_functions_share_a_limit() {
    let module = Built::of("bugs");
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, &ENABLED);
    // Compiling a library may take an eighth of the free memory.
    server.cap_memory(6 << 30);
    let (client, load) = (&mut server.client(), format!("MODULE LOAD {}", module.path));
    let comment = "x".repeat((64 << 20) - 1000);
    let library = format!("#!lua name=large\nredis.register_function('f', function() end) --{comment}");
    assert_eq!(client.call(&[b"FUNCTION", b"LOAD", library.as_bytes()]).text(), "large");
    refuses(client, &load, "64mb together");
    refuses(client, "BUGS.RUN key none", "unknown command");
    run_all(client, &["FUNCTION DELETE large", &load, "BUGS.RUN key none"]);
}
