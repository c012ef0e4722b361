//! Takes every registered type through each mechanism that handles values. A new type needs no change here: its module
//! names the commands that create, change and read a value.

use std::assert_matches;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{Process, answers};
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];
const EXHAUST_MEMORY: &str = "local held = {} while true do held[#held + 1] = string.rep('x', 2^27 + #held) end";

/// The name of a type, and its commands with `KEY` in place of the key.
struct Sample {
    name: &'static str,
    create: &'static str,
    change: &'static str,
    read: &'static str,
}

fn samples() -> Vec<Sample> {
    let samples: Vec<Sample> = ::modules::data_types()
        .map(|of| Sample { name: of.module_type.name, create: of.create, change: of.change, read: of.read })
        .collect();
    assert!(!samples.is_empty());
    samples
}

/// Replaces the placeholders of a sample's command.
fn filled(command: &str, key: &str) -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(1000);
    command.replace("KEY", key).replace("NUMBER", &NUMBER.fetch_add(1, Ordering::Relaxed).to_string())
}

#[track_caller]
fn run(client: &mut Client, command: &str, key: &str) -> Value {
    let reply = client.run(&filled(command, key));
    assert!(!reply.is_error(""), "{command}: {reply:?}");
    reply
}

impl Sample {
    /// What must be equal wherever the key is copied to.
    fn content(&self, client: &mut Client, key: &str) -> [Value; 3] {
        [self.read, "TYPE KEY", "DEBUG DIGEST-VALUE KEY"].map(|command| run(client, command, key))
    }

    /// Creates a key that has been changed once, and returns its content.
    fn fill(&self, client: &mut Client, key: &str) -> [Value; 3] {
        run(client, self.create, key);
        let created = self.content(client, key);
        run(client, self.change, key);
        let changed = self.content(client, key);
        assert!(created[0] != changed[0] && created[2] != changed[2] && changed[1].text() == self.name, "{changed:?}");
        changed
    }
}

pub(super) fn admin(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
    command.args(line.split(' '));
    command
}

#[track_caller]
pub(super) fn admin_does(line: &str) {
    let output = admin(line).output().expect("it is built");
    assert!(output.status.success(), "{line}: {output:?}");
}

#[test]
fn the_commands_for_keys_handle_every_type() {
    for sample in samples() {
        let server = Server::start(&DEBUG);
        let client = &mut server.client();
        let content = sample.fill(client, "key");
        assert_eq!(client.run("SET string x"), Value::ok());
        assert!(
            client.run("GET key").is_error("WRONGTYPE") && client.run(&filled(sample.change, "string")).is_error("")
        );
        assert_eq!(client.run(&format!("SCAN 0 TYPE {}", sample.name)).elements()[1].elements(), [Value::bulk("key")]);
        assert_matches!(client.run("MEMORY USAGE key"), Value::Integer(40..));
        let Value::Bulk(payload) = client.run("DUMP key") else { panic!("no payload") };
        assert_eq!(client.call(&[b"RESTORE", b"restored", b"0", &payload]), Value::ok());
        run(client, "COPY key KEY", "copy");
        run(client, "RENAME copy KEY", "renamed");
        run(client, "EXPIRE KEY 1000", "key");
        run(client, "WATCH KEY", "key");
        run(&mut server.client(), sample.change, "key");
        assert_eq!([client.run("MULTI"), client.run("EXEC")][1].elements(), []);
        assert_matches!(client.run("TTL key"), Value::Integer(900..), "a change keeps the TTL");
        assert_eq!([sample.content(client, "restored"), sample.content(client, "renamed")], [content.clone(), content]);
    }
}

#[test]
fn a_script_that_exceeds_its_budget_is_undone_and_eviction_frees_every_type() {
    for sample in samples() {
        let server = Server::start(&DEBUG);
        let client = &mut server.client();
        let content = sample.fill(client, "key");
        let call = |command: &str, key| format!("redis.call([=[{}]=]) ", filled(command, key).replace(' ', "]=],[=["));
        let script = call(sample.change, "key") + &call(sample.create, "new") + EXHAUST_MEMORY;
        assert!(client.call(&[b"EVAL", script.as_bytes(), b"0"]).is_error("ERR"));
        assert_eq!((sample.content(client, "key"), client.run("DBSIZE")), (content, Value::Integer(1)));
        assert_eq!(client.run("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"), Value::ok());
        wait_for("an eviction", || {
            client.run(&sample.create.replace("KEY", "other"));
            (client.run("EXISTS key") == Value::Integer(0)).then_some(())
        });
    }
}

#[test]
fn replicas_agree_and_restart_from_their_snapshots_and_logs() {
    let mut trio = Trio::start(&DEBUG);
    trio.write_somewhere(&[0, 1, 2], &[b"SET", b"first", b"write"]);
    let client = &mut trio.nodes[trio.leader()].client();
    samples().iter().for_each(|sample| drop(sample.fill(client, sample.name)));
    trio.level();
    for node in &trio.nodes {
        assert!(!node.client().run("BGREWRITEAOF").is_error(""));
        wait_for("a snapshot", || {
            (node.info("aof_rewrite_in_progress") == "0" && node.info("aof_rewrites") != "0").then_some(())
        });
    }
    samples().iter().for_each(|sample| drop(run(client, sample.change, sample.name)));
    let digest = client.run("DEBUG DIGEST");
    trio.nodes.iter_mut().for_each(Server::kill);
    trio.nodes.iter_mut().for_each(Server::relaunch);
    for node in &trio.nodes {
        let has_it = || answers(node.port) && node.client().run("DEBUG DIGEST") == digest;
        wait_for("the same data", || has_it().then_some(()));
    }
}

#[test]
fn an_export_and_the_change_feed_are_imported() {
    let ([source, target], directory) = ([(); 2].map(|()| Server::start(&DEBUG)), Directory::new());
    let (here, there) = (&mut source.client(), &mut target.client());
    samples().iter().for_each(|sample| drop(sample.fill(here, sample.name)));
    let import = admin(&format!("import redis://{} --into {} --follow", address(source.port), address(target.port)));
    let _import = Process::start(import, &directory.join("log"));
    let mut await_equal = |here: &mut Client| {
        wait_for("equal data", || (here.run("DEBUG DIGEST") == there.run("DEBUG DIGEST")).then_some(()));
    };
    await_equal(here);
    for sample in samples() {
        let Value::Bulk(payload) = run(here, "DUMP KEY", sample.name) else { panic!("no payload") };
        assert_eq!(
            here.call(&[b"RESTORE", format!("restored-{}", sample.name).as_bytes(), b"0", &payload]),
            Value::ok()
        );
        run(here, sample.change, sample.name);
        sample.fill(here, &format!("later-{}", sample.name));
    }
    await_equal(here);
}

#[test]
fn every_type_migrates_crosses_shards_and_is_restored_from_a_backup() {
    let ports = ["admin", "proxy"].map(|name| format!("{name}-port {FREE_PORT}"));
    let nodes = Nodes::create_with(3, 0, &[&ports[0], &ports[1], "enable-debug-command yes"]);
    let (operator, proxy) = (Admin::of(&nodes.list), &mut Client::connect(nodes.proxy_port(0)));
    operator.await_well();
    // The tags `a` and `b` are on different shards.
    let mut expected = Vec::new();
    for sample in samples() {
        let (from, to) = (format!("{{a}}{}", sample.name), format!("{{b}}{}", sample.name));
        let content = sample.fill(proxy, &from);
        run(proxy, &format!("COPY {from} KEY"), &to);
        expected.extend([(from, content.clone()), (to, content)]);
    }
    let check = |client: &mut Client| {
        for (sample, keys) in samples().iter().zip(expected.chunks(2)) {
            keys.iter().for_each(|(key, content)| assert_eq!(sample.content(client, key), *content, "{key}"));
        }
    };
    let (slot, other) = (proxy.run("CLUSTER KEYSLOT a"), nodes.master_of(0, "b"));
    let Value::Integer(slot) = slot else { panic!("{slot:?}") };
    operator.does(&format!("move {slot} {}", address(nodes.list[other].port)));
    check(proxy);
    let (backups, restored) = (Directory::new(), Server::start(&DEBUG));
    operator.does(&format!("backup {}", backups.path().display()));
    admin_does(&format!("restore {} --into {}", backups.path().display(), address(restored.port)));
    check(&mut restored.client());
}

/// The previous release could not apply the commands.
#[test]
fn modules_are_refused_while_the_formats_are_held() {
    let server = Server::start(&["--hold-formats", "yes"]);
    let client = &mut server.client();
    for sample in samples() {
        let create = sample.create.replace("KEY", "key");
        assert!(client.run(&create).text().contains("upgrade all nodes, and unset hold-formats"));
    }
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
    assert_eq!(client.run("CONFIG SET hold-formats no"), Value::ok());
    for sample in samples() {
        wait_for("the new format", || {
            (!client.run(&sample.create.replace("KEY", sample.name)).is_error("")).then_some(())
        });
    }
}
