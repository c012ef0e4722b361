//! Sends random commands to a shard of three voters. In the end all replicas have the same data, even one that was
//! killed and restored its snapshot and its log.

use std::collections::BTreeSet;

use super::generator::{Command, Generator};
use super::told;
use crate::harness::trio::Trio;
use crate::harness::{Client, Dice, TIMEOUT, Value, wait_within, wire};

/// At least this many commands are sent before their replies are read.
const PIPELINE: usize = 50;
/// After this many pipelines the replicas are compared.
const COMPARE_EVERY: usize = 40;

#[test]
fn random_commands_leave_all_replicas_with_equal_digests() {
    compare_replicas(5_000);
}

#[test]
#[ignore = "long"]
fn long_random_commands_leave_all_replicas_with_equal_digests() {
    compare_replicas(20_000);
}

fn compare_replicas(commands: usize) {
    let seed = told("CAIRN_TEST_SEED").unwrap_or(20_260_001);
    let commands = told("CAIRN_TEST_COMMANDS").map_or(commands, |count| count.try_into().expect("a usize"));
    let mut trio = Trio::start(&["--enable-debug-command", "yes"]);
    let mut generator = Generator::new(Dice(seed));
    let (mut done, mut rounds, mut digests) = (0, 0, BTreeSet::new());
    while done < commands {
        let leader = trio.leader();
        let mut client = trio.nodes[leader].client();
        for _ in 0..COMPARE_EVERY {
            done += run(&mut client, &mut generator);
        }
        rounds += 1;
        digests.insert(equal_digest(&trio, seed, done));
        // One of the followers misses some commands, and must have caught up at the next comparison.
        let restarted = trio.others(leader)[rounds % 2];
        assert_eq!(trio.nodes[restarted].client().run("SAVE"), Value::ok());
        trio.nodes[restarted].kill();
        for _ in 0..COMPARE_EVERY / 4 {
            done += run(&mut client, &mut generator);
        }
        trio.nodes[restarted].restart();
    }
    digests.insert(equal_digest(&trio, seed, done));
    assert!(digests.len() > rounds / 2, "seed {seed}: {rounds} rounds changed little: {digests:?}");
}

/// Runs commands up to the end of a transaction; returns how many.
fn run(client: &mut Client, generator: &mut Generator) -> usize {
    let mut commands: Vec<Command> = Vec::new();
    while commands.len() < PIPELINE || !generator.is_between() {
        commands.push(generator.command());
    }
    let bytes: Vec<u8> = commands.iter().flat_map(|command| wire::encode(&command.words())).collect();
    client.send(&bytes).expect("the leader reads");
    for command in &commands {
        let reply = client.reply().unwrap_or_else(|error| panic!("{command}: {error}"));
        assert!(!reply.is_error("UNCERTAIN"), "{command}: {reply:?}");
    }
    commands.len()
}

/// Waits until every replica has applied the same entries and has the same digest, which it returns. A leader hides an
/// expired key before an entry removes it, so it may be a moment ahead.
fn equal_digest(trio: &Trio, seed: u64, done: usize) -> String {
    let mut last = None;
    let digest = wait_within(TIMEOUT, || {
        let applied = applied(trio);
        let mut digests: BTreeSet<String> =
            trio.nodes.iter().map(|node| node.client().run("DEBUG DIGEST").text()).collect();
        // No entry was applied in between, so all digests are of the same entries.
        if applied.iter().any(|index| *index != applied[0]) || self::applied(trio) != applied {
            return None;
        }
        last = Some((applied[0], digests.clone()));
        digests.pop_first().filter(|_| digests.is_empty())
    });
    digest.unwrap_or_else(|| panic!("seed {seed}, {done} commands: up to an entry, {last:?}"))
}

fn applied(trio: &Trio) -> Vec<u64> {
    trio.nodes.iter().map(|node| node.info("raft_applied_index").parse().expect("a number")).collect()
}
