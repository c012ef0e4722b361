//! Takes a cluster through a seeded sequence of writes, backups and disasters. A restore of any moment must then give
//! what clients had been told, or refuse. It may refuse only if the backup that followed that moment is missing.
//!
//! `SEQUENCE_SEED` chooses another sequence, and `SEQUENCE_STORE` an S3 prefix in place of a directory.

use std::fs;
use std::path::PathBuf;

use backup::{Catalog, RetentionPolicy};

use crate::backup::histories::moment;
use crate::backup::tool::Tool;
use crate::harness::nodes::{Nodes, address};
use crate::harness::{Client, Dice, Directory, Server, Value, wait_for};
use crate::operations::admin_cli::Admin;

const KEYS: usize = 24;
const NODES: usize = 3;

/// What clients could read at one time.
struct Moment {
    time: String,
    values: Value,
    /// The backup that was taken right after it.
    backup: Option<PathBuf>,
}

struct Sequence {
    nodes: Nodes,
    admin: Admin,
    tool: Tool,
    store: String,
    dice: Dice,
    /// A node that is running.
    contact: usize,
    moments: Vec<Moment>,
}

fn read_all() -> String {
    (0..KEYS).fold("MGET".to_owned(), |line, key| format!("{line} key:{key}"))
}

impl Sequence {
    fn run(&self, line: &str) -> Value {
        let mut client = Client::connect(self.nodes.proxy_port(self.contact));
        wait_for(line, || Some(client.run(line)).filter(|reply| !reply.is_error("")))
    }

    fn catalog(&self) -> Catalog {
        Catalog::open(self.tool.0.path()).expect("it is the test's")
    }

    /// Writes, records the state, and perhaps takes a backup.
    fn work(&mut self) {
        for _ in 0..KEYS / 2 {
            let line = format!("SET key:{} {}", self.dice.below(KEYS), self.moments.len());
            self.run(&line);
        }
        let (values, time) = (self.run(&read_all()), moment());
        let backup = (!self.dice.once_in(3)).then(|| {
            let from = address(self.nodes.list[self.contact].port);
            self.tool.does(&format!("backup . --from {from} --store {}", self.store), &[]);
            self.catalog().backups.pop().expect("the new backup").path
        });
        self.moments.push(Moment { time, values, backup });
    }

    /// Works while one node is down, and returns that node.
    fn work_without_a_node(&mut self) -> usize {
        let down = self.dice.below(NODES);
        self.contact = (down + 1) % NODES;
        self.nodes.list[down].kill();
        self.work();
        down
    }

    fn restart_a_node(&mut self) {
        let down = self.work_without_a_node();
        self.nodes.list[down].restart();
    }

    fn recover_from_a_node_that_is_behind(&mut self) {
        let behind = self.work_without_a_node();
        let lost = [1, 2].map(|distance| (behind + distance) % NODES);
        lost.iter().for_each(|at| self.nodes.list[*at].kill());
        self.nodes.list[behind].relaunch();
        self.admin.await_status(6, "`cairn-admin recover`");
        self.admin.does("recover --force");
        lost.iter().for_each(|at| self.nodes.list[*at].relaunch());
        // The nodes that return save the lost writes, and the status warns until their folders are deleted.
        self.admin.await_status(0, "a recovery may have lost acknowledged writes");
        for at in lost {
            let entries = fs::read_dir(self.nodes.list[at].directory().join("data")).expect("its dir").flatten();
            let saved = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("superseded-"));
            saved.for_each(|entry| fs::remove_dir_all(entry.path()).expect("it is the test's"));
        }
    }

    /// Moves the slots of a shard to another one: all of them, or its first hundreds.
    fn move_slots(&mut self, takes_all: bool) {
        let masters: Vec<_> =
            self.nodes.known(self.contact).into_iter().filter(|node| !node.slots.is_empty()).collect();
        let source = &masters[self.dice.below(masters.len())];
        let target = self.nodes.list[(self.nodes.place(source.port) + 1) % NODES].port;
        let mut slots: slot::SlotSet = source.slots.join(" ").parse().expect("ranges of slots");
        slots = slots.iter().take(if takes_all { usize::MAX } else { 1500 }).collect();
        let line = format!("move {} {}", slots.to_string().replace(' ', ","), address(target));
        // An election may be under way, as after a recovery.
        let moved = || Some(self.admin.run(&line)).filter(|(.., errors)| !errors.contains("has no leader: wait"));
        let (code, out, errors) = wait_for("a leader of each shard", moved);
        assert_eq!(code, 0, "{line}\n{out}{errors}");
    }

    fn prune(&mut self) {
        RetentionPolicy::parse("1h").expect("a policy").apply(&self.catalog(), u64::MAX / 2).expect("it is the test's");
    }

    /// Returns how many moments were restored.
    fn restore_all(&self, source: &str, has_backup: fn(&PathBuf) -> bool) -> usize {
        let target = Server::start(&[]);
        let is_restored = |Moment { time, values, backup }: &&Moment| {
            assert_eq!(target.client().run("FLUSHALL"), Value::ok());
            let line = format!("restore {source} --at {time} --into {}", address(target.port));
            let (code, out, errors) = Admin::offline().run(&line);
            if code == 0 {
                assert_eq!(target.client().run(&read_all()), *values, "{line}\n{out}{errors}");
            } else {
                let is_clear = ["no backup has", "may be MISSING"].iter().any(|text| errors.contains(text));
                assert!(is_clear && !backup.as_ref().is_some_and(has_backup), "{line}\n{errors}");
            }
            code == 0
        };
        self.moments.iter().filter(is_restored).count()
    }
}

#[test]
#[ignore = "slow"]
fn every_moment_is_restored_as_clients_saw_it_or_refused() {
    let dice = Dice(std::env::var("SEQUENCE_SEED").map_or(1, |seed| seed.parse().expect("a number")));
    let remote = Directory::new();
    let store = std::env::var("SEQUENCE_STORE").unwrap_or_else(|_| format!("file://{}", remote.path().display()));
    let nodes =
        Nodes::create_with(NODES, 0, &["admin-port FREE-PORT", "proxy-port FREE-PORT", "cluster-node-timeout 2000"]);
    let admin = Admin::of(&nodes.list);
    let mut sequence = Sequence { nodes, admin, tool: Tool::new(), store, dice, contact: 0, moments: Vec::new() };
    let mut steps: Vec<fn(&mut Sequence)> = vec![
        Sequence::restart_a_node,
        Sequence::recover_from_a_node_that_is_behind,
        Sequence::recover_from_a_node_that_is_behind,
        Sequence::prune,
        |sequence| sequence.move_slots(false),
        |sequence| sequence.move_slots(true),
        |sequence| drop(sequence.run("FLUSHALL")),
        |sequence| drop(sequence.nodes.ask(sequence.contact, "SAVE")),
    ];
    sequence.work();
    while !steps.is_empty() {
        steps.swap_remove(sequence.dice.below(steps.len()))(&mut sequence);
        sequence.admin.await_well();
        sequence.nodes.await_whole();
        sequence.work();
    }
    assert!(sequence.restore_all(&sequence.tool.0.path().display().to_string(), |folder| folder.exists()) > 0);
    assert!(sequence.restore_all(&format!("--store {}", sequence.store), |_| true) > 0);
    sequence.tool.does(&format!("verify --replay --store {}", sequence.store), &["the digests agree"]);
}
