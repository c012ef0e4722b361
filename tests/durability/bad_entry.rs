//! The way out of a log entry that blocks every start: `docs/crash-loops.md`.

use std::fs;

use crate::backup::server_flags::moment;
use crate::harness::nodes::Nodes;
use crate::harness::server::{CAIRN, answers, free_port};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, wait_for, wire};
use crate::operations::admin_cli::Admin;

/// These formats log the script itself, so every replica runs it.
const OLD_FORMATS: [&str; 2] = ["--hold-formats", "0.3.0"];
/// Lua that creates `KEYS[1]`, and sets `is_logged` unless this is the leader's dry run, which counts no access of a
/// key.
pub(crate) const DETECT_LOG: &str = "redis.call('set', KEYS[1], 'written') \
    redis.call('restore', KEYS[1], 0, redis.call('dump', KEYS[1]), 'replace', 'idletime', 1000) \
    redis.call('get', KEYS[1]) \
    local is_logged = redis.call('object', 'idletime', KEYS[1]) < 500";

/// Runs `cairn-admin` on the directory of a stopped server. Returns its exit code and all that it has printed.
fn offline(server: &Server, line: &str) -> (i32, String) {
    let (code, out, errors) =
        Admin::offline().run(&format!("{line} --dir {}", server.directory().join("data").display()));
    (code, errors + &out)
}

/// Writes a key, and logs an endless script between two more writes.
fn block(mut client: Client) -> Client {
    assert_eq!(client.run("SET {a}order paid"), Value::ok());
    assert_eq!(client.run("EVAL return(redis.call('incr',KEYS[1])) 1 {a}scripts"), Value::Integer(1));
    // Stands for a bug that the dry run does not meet.
    let endless = format!("{DETECT_LOG} while is_logged do redis.call('keys', '*') end");
    let load = client.call(&[b"SCRIPT", b"LOAD", endless.as_bytes()]).text();
    let commands = format!("MULTI\r\nINCR {{a}}scripts\r\nEVALSHA {load} 1 {{a}}loops\r\nEXEC\r\n");
    client.send(&[wire::encode(&[b"SET", b"{a}before", b"1"]), commands.into_bytes()].concat()).expect("a send");
    client
}

/// Waits until the server has saved the item that it hangs in, and kills it. Returns the option for its shard, and the item.
fn kill_in_item(server: &mut Server) -> (String, String) {
    let mut seen_count = 0;
    let mut last = String::new();
    wait_for("an item that stays", || {
        let text = fs::read_to_string(server.directory().join("data/applying")).ok()?;
        let line = text.lines().take_while(|line| !line.is_empty()).find(|line| line.contains('.')).unwrap_or_default();
        seen_count = if line == last && !line.is_empty() { seen_count + 1 } else { 0 };
        line.clone_into(&mut last);
        (seen_count > 50).then_some(())
    });
    server.kill();
    let (shard, item) = last.split_once(' ').expect("a shard and an item");
    (format!("--shard {}", &shard[..8]), item.to_owned())
}

fn assert_only_the_script_is_missing(mut client: Client) {
    let found = wait_for("a master", || {
        Some(client.run("MGET {a}order {a}before {a}scripts {a}loops")).filter(|reply| !reply.is_error(""))
    });
    assert_eq!(found.elements()[..3], ["paid", "1", "1"].map(Value::bulk));
    assert_eq!(client.run("EXISTS {a}loops"), Value::Integer(0));
}

#[test]
fn a_server_names_its_item_and_continues_without_it() {
    let mut server = Server::start(&OLD_FORMATS);
    let _blocked = block(server.client());
    let (_, item) = kill_in_item(&mut server);
    server.relaunch();
    let named = format!("stopped while it applied item {item} ");
    let log = wait_for("the item in the log", || Some(server.process().output()).filter(|log| log.contains(&named)));
    assert!(log.contains("cairn-admin log show --dir /"), "{log}");
    assert_eq!(offline(&server, "log show").0, 1, "the directory is in use");
    assert_eq!(kill_in_item(&mut server).1, item);

    let (code, shown) = offline(&server, "log show");
    assert!(
        code == 0 && shown.contains("MULTI: INCR {a}scripts; EVAL") && shown.contains(&format!("log skip {item}")),
        "{shown}"
    );
    for (wrong, why) in [("999.1", "has no item 999.1"), ("57", "names no items"), (&item, "nothing was changed")] {
        let (code, said) = offline(&server, &format!("log skip {wrong}"));
        assert!(code == 1 && said.contains(why), "{said}");
    }
    assert_eq!(offline(&server, &format!("log skip {item} --dry-run")).0, 0);
    assert_eq!(offline(&server, "log show").1, shown);
    let (code, said) = offline(&server, &format!("log skip {item} --force"));
    assert!(code == 0 && said.contains("keys of the shard: 3"), "{said}");
    server.restart();
    assert_only_the_script_is_missing(server.client());
}

#[test]
fn a_rescued_backup_and_a_skip_both_undo_a_flushall() {
    let mut server = Server::start(&[]);
    let mut client = server.client();
    for line in ["SET saved 1", "SAVE", "SET logged 2"] {
        assert_eq!(client.run(line), Value::ok());
    }
    let before = moment();
    assert_eq!(client.run("FLUSHALL"), Value::ok());
    assert_eq!(client.run("EVAL return(redis.call('set','count',redis.call('dbsize'))) 0"), Value::ok());
    server.kill();

    let restored = Directory::new();
    let (rescued, data) = (restored.join("rescued"), restored.join("data"));
    assert_eq!(offline(&server, &format!("recover --output {}", rescued.display())).0, 0);
    Admin::offline().does(&format!("restore {} --at {before} --dir {}", rescued.display(), data.display()));
    let copy = Server::launch(CAIRN, free_port(), restored, Vec::new());
    wait_for("the copy", || answers(copy.port).then_some(()));
    assert_eq!(copy.client().run("MGET saved logged").elements(), ["1", "2"].map(Value::bulk));

    let shown = offline(&server, "log show --command flushall").1;
    let item = shown.lines().find(|line| line.ends_with("FLUSHALL")).and_then(|line| line.split_whitespace().next());
    let (code, said) = offline(&server, &format!("log skip {} --force", item.expect(&shown)));
    assert!(
        code == 0 && said.contains("computed with the skipped") && said.contains("evaluated: set count 0"),
        "{said}"
    );
    server.restart();
    assert_eq!(server.client().run("MGET saved logged count").elements(), ["1", "2", "0"].map(Value::bulk));
}

#[test]
#[ignore = "slow"]
fn a_replicated_server_continues_from_the_voter_that_has_skipped() {
    let mut trio = Trio::start(&OLD_FORMATS);
    let leader = trio.leader();
    let _blocked = block(trio.nodes[leader].client());
    let (_, item) = kill_in_item(&mut trio.nodes[leader]);
    let others = trio.others(leader);
    others.iter().for_each(|at| trio.nodes[*at].kill());
    let (code, said) = offline(&trio.nodes[leader], &format!("log skip {item} --force"));
    assert!(code == 0 && said.contains("the better source") && said.contains("empty their data directories"), "{said}");
    trio.nodes[leader].restart();
    for at in &others {
        fs::remove_dir_all(trio.nodes[*at].directory().join("data")).expect("the test's own directory");
        trio.nodes[*at].restart();
    }
    wait_for("three voters", || trio.all_vote().then_some(()));
    trio.level();
    trio.nodes.iter().for_each(|node| assert_only_the_script_is_missing(node.client()));
}

#[test]
#[ignore = "slow"]
fn a_cluster_uses_a_copy_with_skips_only_after_a_recovery() {
    let mut nodes = Nodes::create_with(3, 0, &["admin-port FREE-PORT", "hold-formats 0.3.0"]);
    let admin = Admin::of(&nodes.list);
    admin.await_status(0, "no check compares the copies");
    let _blocked = block(nodes.client(nodes.master_of(0, "{a}")));
    let stops: Vec<_> = nodes.list.iter_mut().map(kill_in_item).collect();
    for (node, (shard, item)) in nodes.list.iter_mut().zip(stops) {
        assert!(offline(node, &format!("log skip {item} --force")).1.contains("choose one with --shard"));
        let (code, said) = offline(node, &format!("log skip {item} {shard} --force"));
        assert!(code == 0 && said.contains("cairn-admin recover"), "{said}");
        node.relaunch();
    }
    admin.await_status(6, "`cairn-admin recover` continues it");
    wait_for("a recovery", || (admin.run("recover --force").0 == 0).then_some(()));
    admin.await_status(0, "no check compares the copies");
    let master = nodes.master_of(0, "{a}");
    assert_only_the_script_is_missing(nodes.client(master));
    nodes.list[master].kill();
    let left = (master + 1) % 3;
    let next = wait_for("the next master", || Some(nodes.master_of(left, "{a}")).filter(|at| *at != master));
    assert_only_the_script_is_missing(nodes.client(next));
}

#[test]
fn a_panic_before_the_log_fails_only_its_command() {
    const PANIC: &str = "DEBUG PANIC-IN-READ CONFIRM";
    for held in ["no", "0.3.0"] {
        let server = Server::start(&["--enable-debug-command", "yes", "--hold-formats", held]);
        let mut client = server.client();
        assert!(client.run(PANIC).is_error("ERR the command has met a bug"));
        client
            .send(format!("INCR n\r\n{PANIC}\r\nMULTI\r\nINCR n\r\n{PANIC}\r\nEXEC\r\nINCR n\r\n").as_bytes())
            .unwrap();
        let replies: Vec<Value> = (0..7).map(|_| client.reply().unwrap()).collect();
        assert!(
            replies[1].is_error("ERR the command has met a bug") && replies[5].is_error("EXECABORT"),
            "{replies:?}"
        );
        assert_eq!(replies[6], Value::Integer(2));
    }
}
