//! Random commands flow from each referee (a reference server) into Cairn, through replication and through an
//! append-only file.
//!
//! A second server of the referee's version gets the same stream and the same file, and Cairn must end up with the same
//! data. The first server cannot be the reference, because it does not propagate everything, such as the counters of
//! some consumer groups.

use super::contents::{contents, differences};
use super::families::FAMILIES;
use super::generator::{Command, Generator};
use super::loading::{DEBUG, copy_into, fill, load, rewrite_log};
use super::{redis8, told};
use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Dice, Directory, Server, Value, wait_for, wire};

/// The replicas are compared after this many commands.
const PIPELINE: usize = 150;
/// The append-only file is loaded after this many pipelines, and rewritten half-way.
const PIPELINES_PER_LOG: usize = 4;
/// The number of commands of a short run: one file with each kind of base.
const COMMANDS: usize = 2 * PIPELINES_PER_LOG * PIPELINE;
/// The reply that ends a pipeline.
const END: &str = "end-of-pipeline";

type Start = fn(&[&str]) -> Valkey;

#[test]
#[ignore = "needs Redis 8"]
fn random_commands_flow_from_redis_8() {
    flow(Valkey::start_redis_8, redis_8_templates(), COMMANDS);
}

#[test]
#[ignore = "needs Valkey"]
fn random_commands_flow_from_valkey() {
    flow(Valkey::start, valkey_templates(), COMMANDS);
}

#[test]
#[ignore = "needs Redis 7"]
fn random_commands_flow_from_redis_7() {
    flow(Valkey::start_redis, templates(), COMMANDS);
}

#[test]
#[ignore = "long"]
fn long_many_random_commands_flow_from_each_referee() {
    flow(Valkey::start_redis_8, redis_8_templates(), 25 * COMMANDS);
    flow(Valkey::start, valkey_templates(), 25 * COMMANDS);
    flow(Valkey::start_redis, templates(), 25 * COMMANDS);
}

/// Three forms are left out. The last digits of STOREDIST depend on the replica's math library. Cairn halts at a negative
/// offset of LIMIT and at an ENTRIESREAD above the entries added, because the servers disagree about them (`stream_state`).
fn templates() -> Vec<&'static str> {
    let differs = |template: &str| {
        template.contains("STOREDIST")
            || template.contains("ENTRIESREAD")
            || template.starts_with("ZRANGESTORE") && template.contains("<offset>")
    };
    let in_their_place = [
        "GEOSEARCHSTORE <y> <g> FROMLONLAT <lon> <lat> BYBOX <size> <size> <unit>",
        "= ZRANGESTORE <z> <z> <bound> <bound> BYSCORE [ REV ] [ LIMIT ( 0 | 2 ) <count> ]",
        "XGROUP CREATE <r> <group> ( $ | <id> ) [ MKSTREAM ]",
        "XGROUP SETID <r> <group> ( $ | <id> )",
        "= XGROUP ( CREATE | SETID ) <r> <group> ( $ | <id> ) ENTRIESREAD ( 0 | -1 )",
    ];
    let all = FAMILIES.iter().flat_map(|family| family.templates).copied();
    all.filter(|template| !differs(template)).chain(in_their_place).collect()
}

/// Valkey logs HSETEX with a repeated EX in a form that its own replicas refuse. It does not log a BITFIELD whose writes all
/// overflow with FAIL, although that creates the key, so a later RENAME fails on every replica. Cairn halts at both.
fn valkey_templates() -> Vec<&'static str> {
    let is_logged_wrongly = |template: &str| {
        template.starts_with("HSETEX <h> {") || template.starts_with("BITFIELD ") && template.contains("FAIL")
    };
    let in_their_place = [
        "BITFIELD <b> { [ OVERFLOW ( WRAP | SAT | NONE ) ] ( GET <width> <field> | SET <width> <field> <i> | INCRBY <width> <field> <i> ) }",
        "= BITFIELD <b> INCRBY u8 0 1 OVERFLOW FAIL { ( SET | INCRBY ) <width> <field> <i> }",
    ];
    templates().into_iter().filter(|template| !is_logged_wrongly(template)).chain(in_their_place).collect()
}

fn redis_8_templates() -> Vec<&'static str> {
    [templates(), redis8::all_templates().repeat(2)].concat()
}

fn flow(start: Start, templates: Vec<&'static str>, commands: usize) {
    let seed = told("CAIRN_TEST_SEED").unwrap_or(20_260_037);
    let commands = told("CAIRN_TEST_COMMANDS").map_or(commands, |count| count.try_into().expect("a usize"));
    let mut generator = Generator::of_templates(Dice(seed), templates);
    let quick = ["--appendonly", "yes", "--appendfsync", "no", "--hz", "500", "--repl-diskless-sync-delay", "0"];
    let (source, twin, cairn) = (start(&[&DEBUG[..], &quick].concat()), start(&DEBUG), Server::start(&DEBUG));
    let (mut control, mut replicas) = (source.client(), [twin.client(), cairn.client()]);
    // Gives the full sync some data to transfer.
    run(&source, &mut generator);
    replicas.iter_mut().for_each(|replica| fill(replica, &[&format!("REPLICAOF 127.0.0.1 {}", source.port)]));
    await_replicas(&mut control, &mut replicas);
    for number in 1..=commands.div_ceil(PIPELINE) {
        let ran = run(&source, &mut generator);
        await_replicas(&mut control, &mut replicas);
        let [expected, found] = replicas.each_mut().map(contents);
        let found = differences(&expected, &found);
        assert!(found.is_empty(), "seed {seed}, replication: {}\nafter\n  {}", found.join("\n"), ran.join("\n  "));
        if number % PIPELINES_PER_LOG == PIPELINES_PER_LOG / 2 {
            rewrite_log(&mut control, (number / PIPELINES_PER_LOG).is_multiple_of(2));
        } else if number.is_multiple_of(PIPELINES_PER_LOG) {
            fill(&mut control, &["SET last 1"]);
            let found = compare_log(start, &source);
            assert!(found.is_empty(), "seed {seed}, append-only file after pipeline {number}: {}", found.join("\n"));
        }
    }
    assert_eq!(info(&mut control, "sync_full"), "2", "a replica has started again");
}

/// Runs a pipeline on a new connection, and returns its commands.
fn run(source: &Valkey, generator: &mut Generator) -> Vec<String> {
    let mut commands: Vec<Command> = Vec::new();
    while commands.len() < PIPELINE || !generator.is_between() {
        let command = generator.command();
        // Redis 7.0 waits forever with the shortest and the longest timeouts. In a transaction nothing blocks.
        if ["BL", "BR", "BZ", "XREAD"].iter().any(|prefix| command.name().starts_with(prefix)) {
            commands.extend([Command::of("MULTI"), command, Command::of("EXEC")]);
        } else {
            commands.push(command);
        }
    }
    commands.extend([Command::of("EXEC"), Command::of(&format!("ECHO {END}"))]);
    let mut client = source.client();
    client
        .send(&commands.iter().flat_map(|command| wire::encode(&command.words())).collect::<Vec<_>>())
        .expect("it reads");
    // The replies cannot be counted: Redis 8.8 replies twice to some wrong calls of SET.
    let lines: Vec<String> = commands.iter().map(ToString::to_string).collect();
    for at in 0.. {
        if client.reply().unwrap_or_else(|error| panic!("{:?}: {error}", lines.get(at))) == Value::bulk(END) {
            break;
        }
    }
    lines
}

/// Waits until the replicas have applied everything that the source has done.
fn await_replicas(source: &mut Client, replicas: &mut [Client]) {
    let offset = |client: &mut Client, field| info(client, field).parse::<u64>().expect("an offset");
    let end = offset(source, "master_repl_offset");
    for replica in replicas {
        wait_for("a replica that has caught up", || {
            let said = replica.run("INFO replication").text();
            assert!(!said.contains("has failed"), "{said}");
            (info(replica, "master_link_status") == "up" && offset(replica, "slave_repl_offset") >= end).then_some(())
        });
    }
}

/// Loads the append-only file of the source into a server of its version and into Cairn.
fn compare_log(start: Start, source: &Valkey) -> Vec<String> {
    let (log, directory) = (source.directory().join("appendonlydir"), Directory::new());
    copy_into(&log, directory.path());
    let path = directory.path().to_str().expect("a path of text");
    let (cairn, twin) = (load(&log, &[]), start(&[&DEBUG[..], &["--appendonly", "yes", "--dir", path]].concat()));
    let expected = contents(&mut twin.client());
    assert!(expected.contains_key("0 last"), "the file is not complete");
    differences(&expected, &contents(&mut cairn.client()))
}
