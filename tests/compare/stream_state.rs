//! How stream counters, IDMP state and released entries are transferred to other servers, and logged commands whose
//! result differs between servers.

use std::process::Command;

use super::loading::{DEBUG, fill, load, refusal};
use crate::harness::server::info;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Directory, Server, Value, outside_program, wait_for};

const LOGGING: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];
const ENTRIES: [&str; 3] = ["XADD s 1-1 a 1", "XADD s 2-1 a 2", "XADD s 3-1 a 3"];
const STATE: [&str; 5] = [
    "XGROUP CREATE s g 0",
    "XREADGROUP GROUP g anna STREAMS s >",
    "XNACK s g FAIL IDS 1 2-1",
    "XCFGSET s IDMP-DURATION 5000 IDMP-MAXSIZE 7",
    "XADD s IDMP till 17 * sum 5",
];

/// The values of these fields in a reply of XINFO.
fn fields(reply: &Value, names: &[&str]) -> Vec<Value> {
    let words = reply.elements();
    let value = |name: &&str| words.chunks(2).find(|pair| pair[0].text() == *name).map(|pair| pair[1].clone());
    names.iter().map(|name| value(name).unwrap_or_else(|| panic!("no {name} in {reply:?}"))).collect()
}

fn counters(client: &mut Client) -> Vec<Vec<Value>> {
    let stream = fields(&client.run("XINFO STREAM s"), &["length", "entries-added", "max-deleted-entry-id"]);
    let groups = client.run("XINFO GROUPS s").elements();
    let groups = groups.iter().map(|group| fields(group, &["name", "pending", "last-delivered-id", "entries-read"]));
    groups.chain([stream]).collect()
}

/// The IDMP state, and who owns each pending entry. A released entry has no idle time.
fn state(client: &mut Client) -> (Vec<Value>, Vec<(Value, bool)>) {
    let names = ["length", "idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added"];
    let pending = client.run("XPENDING s g - + 10").elements();
    let owner = |entry: &Value| (entry.elements()[1].clone(), entry.elements()[2] == Value::Integer(-1));
    (fields(&client.run("XINFO STREAM s"), &names), pending.iter().map(owner).collect())
}

/// Runs `cairn-admin`, which must succeed, and returns what it has printed.
fn admin(arguments: &[&str]) -> String {
    let done = Command::new(env!("CARGO_BIN_EXE_cairn-admin")).args(arguments).output().expect("it is built");
    let said = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    assert!(done.status.success(), "{said}");
    said
}

/// Waits until the replicas have everything that was written.
fn settle(here: &mut Client, replicas: &mut [Client]) {
    let mark = here.run("INCR mark");
    let Value::Integer(mark) = mark else { panic!("{mark:?}") };
    for there in replicas {
        wait_for("the last write", || (there.run("GET mark") == Value::bulk(&mark.to_string())).then_some(()));
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey"]
fn replicas_get_counters_and_redis_8_gets_all_state() {
    let mut server = Server::start(&DEBUG);
    let mut here = server.client();
    fill(&mut here, &[&ENTRIES[..], &STATE].concat());
    let stock = [Valkey::start_redis_8, Valkey::start, Valkey::start_redis].map(|start| start(&DEBUG));
    let mut replicas = stock.each_ref().map(Valkey::client);
    replicas.iter_mut().for_each(|there| fill(there, &[&format!("REPLICAOF 127.0.0.1 {}", server.port)]));
    // A replica has the second mark only if it is consuming the replication stream.
    settle(&mut here, &mut replicas);
    settle(&mut here, &mut replicas);
    assert_eq!(state(&mut replicas[0]), state(&mut here));
    assert_eq!(info(&mut here, "cairn_stream_state_losses"), "2");
    let retries = ["XADD s IDMP till 17 * sum 5", "XADD s IDMPAUTO sensor MAXLEN 9 * degrees 21"];
    for line in [
        "XGROUP CREATE s late 1-1 ENTRIESREAD 1",
        "XREADGROUP GROUP late bert COUNT 1 STREAMS s >",
        "XREADGROUP GROUP late bert COUNT 1 NOACK STREAMS s >",
        "XGROUP SETID s late 2-1 ENTRIESREAD 2",
        "XCLAIM s late bert 0 2-1 LASTID 3-1",
        "XNACK s g FAIL IDS 1 3-1",
        "XCLAIM s g carl 0 2-1",
        "XDELEX s IDS 1 1-1",
        retries[0],
        retries[1],
        retries[1],
        "XSETID s 9000000000000-0 ENTRIESADDED 40 MAXDELETEDID 2-0",
    ] {
        fill(&mut here, &[line]);
        settle(&mut here, &mut replicas);
        replicas.iter_mut().for_each(|there| assert_eq!(counters(there), counters(&mut here), "{line}"));
        assert_eq!(state(&mut replicas[0]), state(&mut here), "{line}");
    }
    assert_eq!([info(&mut here, "cairn_stream_state_losses"), info(&mut here, "sync_full")], ["4", "3"]);
    let warning = "lacks the IDMP state or released entries of streams such as \"s\"";
    wait_for("the warnings", || (server.process().output().matches(warning).count() == 4).then_some(()));
    for replica in &stock {
        let log = std::fs::read_to_string(replica.directory().join("log")).expect("its log");
        assert!(!log.contains("CRITICAL"), "{log}");
    }
    fill(&mut replicas[0], &["REPLICAOF NO ONE"]);
    assert_eq!(retries.map(|line| replicas[0].run(line)), retries.map(|line| here.run(line)));
}

#[test]
#[ignore = "needs Redis 8, redis-cli and Valkey"]
fn a_file_for_redis_has_all_state_and_one_for_valkey_counts_the_loss() {
    let (server, fetched) = (Server::start(&DEBUG), Directory::new());
    let mut here = server.client();
    fill(&mut here, &[&ENTRIES[..], &STATE, &["HSETEX h PXAT 4000000000000 FIELDS 1 f v"]].concat());
    for (format, start) in [("valkey", Valkey::start as fn(&[&str]) -> Valkey), ("redis", Valkey::start_redis_8)] {
        fill(&mut here, &[&format!("CONFIG SET rdb-hash-ttl-format {format}"), "SAVE"]);
        let mut fetch = outside_program("redis-cli");
        let done = fetch.args(["-p", &server.port.to_string(), "--rdb"]).arg(fetched.join("dump.rdb")).output();
        assert!(done.expect("redis-cli is installed").status.success());
        for directory in [&server.directory().join("data"), fetched.path()] {
            let loaded = start(&["--dir", directory.to_str().expect("a path of text")]);
            let mut there = loaded.client();
            assert_eq!(counters(&mut there), counters(&mut here));
            assert_eq!(there.run("HPEXPIRETIME h FIELDS 1 f"), here.run("HPEXPIRETIME h FIELDS 1 f"));
            if format == "redis" {
                assert_eq!(state(&mut there), state(&mut here));
            }
        }
        assert_eq!(info(&mut here, "cairn_stream_state_losses"), "2");
    }
}

#[test]
fn an_import_from_cairn_has_all_state() {
    let (source, target) = (Server::start(&DEBUG), Server::start(&DEBUG));
    let mut there = source.client();
    fill(&mut there, &[&ENTRIES[..], &STATE, &["HSETEX h PXAT 4000000000000 FIELDS 1 f v"]].concat());
    let (from, into) = (format!("redis://127.0.0.1:{}", source.port), format!("127.0.0.1:{}", target.port));
    admin(&["import", &from, "--into", &into]);
    assert_eq!(state(&mut target.client()), state(&mut there));
    assert_eq!(target.client().run("HPEXPIRETIME h FIELDS 1 f"), there.run("HPEXPIRETIME h FIELDS 1 f"));
    assert_eq!([info(&mut there, "cairn_stream_state_losses"), info(&mut there, "sync_full")], ["0", "1"]);
}

#[test]
#[ignore = "needs Redis 8 and Valkey"]
fn a_backup_as_files_loads_in_the_chosen_server() {
    let (server, directory) = (Server::start(&DEBUG), Directory::new());
    let mut here = server.client();
    fill(&mut here, &[&ENTRIES[..], &STATE, &["HSETEX h PXAT 4000000000000 FIELDS 1 f v"]].concat());
    let text = |name: &str| directory.join(name).to_str().expect("a path of text").to_owned();
    admin(&["backup", &text("backup"), "--from", &format!("127.0.0.1:{}", server.port)]);
    admin(&["restore", &text("backup"), "--files", &text("redis"), "--for", "redis"]);
    let said = admin(&["restore", &text("backup"), "--files", &text("valkey"), "--for", "valkey"]);
    assert!(said.contains("LACKS the IDMP state or released entries of streams such as \"s\""), "{said}");
    let valkey = Valkey::start(&["--dir", &text("valkey"), "--dbfilename", "shard-1.rdb"]);
    assert_eq!(counters(&mut valkey.client()), counters(&mut here));
    assert_eq!(valkey.client().run("HPEXPIRETIME h FIELDS 1 f"), here.run("HPEXPIRETIME h FIELDS 1 f"));
    let loaded = Valkey::start_redis_8(&["--dir", &text("redis"), "--dbfilename", "shard-1.rdb"]);
    assert_eq!(state(&mut loaded.client()), state(&mut here));
    assert_eq!(loaded.client().run("HPEXPIRETIME h FIELDS 1 f"), here.run("HPEXPIRETIME h FIELDS 1 f"));
}

#[test]
#[ignore = "needs Redis 8 and Valkey"]
fn a_logged_command_on_which_the_servers_disagree_is_refused() {
    let members = ["CONFIG SET zset-max-listpack-entries 0", "ZADD z 1 a 2 b", "SET d old"];
    for (line, question, form) in [
        ("ZRANGESTORE d z -inf +inf BYSCORE LIMIT -1 5", "ZCARD d", "negative offset of LIMIT"),
        ("XGROUP CREATE s h 0 ENTRIESREAD 4", "XINFO GROUPS s", "ENTRIESREAD above"),
        ("XGROUP SETID s g 0 ENTRIESREAD 4", "XINFO GROUPS s", "ENTRIESREAD above"),
    ] {
        let results = [Valkey::start_redis_8, Valkey::start].map(|start| {
            let source = start(&LOGGING);
            let mut there = source.client();
            fill(&mut there, &[&members[..], &ENTRIES, &["XGROUP CREATE s g 0", line]].concat());
            let why = refusal(&source.directory().join("appendonlydir"));
            assert!(why.contains(form), "{why}");
            there.run(question)
        });
        assert_ne!(results[0], results[1], "{line}");
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey"]
fn similar_commands_on_which_the_servers_agree_are_loaded() {
    for start in [Valkey::start_redis_8, Valkey::start, Valkey::start_redis] {
        let source = start(&LOGGING);
        let mut there = source.client();
        fill(&mut there, &["CONFIG SET zset-max-listpack-entries 0", "ZADD z 1 a 2 b", "SET d old"]);
        fill(&mut there, &["ZRANGESTORE d z -inf +inf BYSCORE LIMIT -3 5"]);
        // Reading raises the read counter above the number of entries added.
        let reads = ["XGROUP CREATE s g 1-1 ENTRIESREAD 3", "XREADGROUP GROUP g anna NOACK STREAMS s >"];
        fill(&mut there, &[&ENTRIES[..], &reads].concat());
        let cairn = load(&source.directory().join("appendonlydir"), &[]);
        assert_eq!(cairn.client().run("EXISTS d"), there.run("EXISTS d"));
        assert_eq!(counters(&mut cairn.client()), counters(&mut there));
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn the_defaults_of_redis_8_start() {
    let redis = Valkey::start_redis_8(&[]);
    let defaults: Vec<String> =
        redis.client().run("CONFIG GET stream-idmp-* array-*").elements().iter().map(Value::text).collect();
    let flags: Vec<String> = defaults.chunks(2).flat_map(|pair| [format!("--{}", pair[0]), pair[1].clone()]).collect();
    assert_eq!(flags.len(), 10);
    let server = Server::start(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    for name in ["stream-idmp-duration", "stream-idmp-maxsize"] {
        let refused = format!("{:?}", server.client().run(&format!("CONFIG SET {name} 7")));
        assert!(refused.contains(name) && refused.contains("XCFGSET"), "{refused}");
    }
}
