//! Runs every recipe of the pages on import, backup and disaster recovery, as written there. After each, every key is
//! compared by its digest and its expiry.

use std::collections::BTreeMap;
use std::fs;

use crate::backup::server_flags::moment;
use crate::backup::tool::Tool;
use crate::harness::load::Load;
use crate::harness::manual::{Manual, Place};
use crate::harness::nodes::{address, parse, redis_cli_cluster};
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::{Valkey, redis_cli};
use crate::harness::{Client, Directory, Server, Value, wait_for};
use crate::replication::replicaof::{DEBUG, SOURCE, fill};

const PAGES: [&str; 3] = ["import-and-export.md", "backup.md", "disasters.md"];

const COPY: &str = "Copy a running server or cluster";
const FOLLOW: &str = "Follow a running server";
const DUMP: &str = "Write dump.rdb";
const TAKE: &str = "Take a backup";
const INTO_RUNNING: Place = ("Into a running server or cluster", 0);
const LOST_DISK: &str = "One node has lost its disk";
const REPLICATED: &str = "A replicated server";
const CLUSTER: &str = "A cluster that cannot run";
/// `cluster/recovery.rs` runs the commands of this section.
const NO_COPY: &str = "A shard without a copy";
const ALL_LOST: &str = "Everything is lost but a backup";
const FLUSHALL: &str = "Someone has sent FLUSHALL";

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
const SCRIPT: &str = "return 8";

/// For each database and key its expiry and digest.
type Keys = BTreeMap<(String, String), [Value; 2]>;

/// The ports of the masters of a cluster; for a single server its own.
fn masters(port: u16) -> Vec<u16> {
    parse(&Client::connect(port).run("CLUSTER NODES")).map_or_else(
        || vec![port],
        |known| known.iter().filter(|node| !node.slots.is_empty()).map(|node| node.port).collect(),
    )
}

/// All keys of a server or cluster.
pub(crate) fn keys(port: u16) -> Keys {
    wait_for("a server that serves", || answers(port).then_some(()));
    let mut found = Keys::new();
    for mut client in masters(port).into_iter().map(Client::connect) {
        for database in
            client.run("INFO keyspace").text().lines().filter_map(|line| line.strip_prefix("db")?.split(':').next())
        {
            assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
            for key in client.run("KEYS *").elements().iter().map(Value::text) {
                let state = ["PEXPIRETIME", "DEBUG DIGEST-VALUE"].map(|ask| client.run(&format!("{ask} {key}")));
                assert!(!state.iter().any(|reply| reply.is_error("")), "{key}: {state:?}");
                assert!(found.insert((database.to_owned(), key), state).is_none(), "a key is on two masters");
            }
        }
    }
    found
}

#[track_caller]
fn assert_keys(port: u16, expected: &Keys) {
    let found = keys(port);
    let differing: Vec<_> =
        expected.keys().chain(found.keys()).filter(|key| found.get(key) != expected.get(key)).collect();
    assert!(
        !expected.is_empty() && differing.is_empty(),
        "{} of {} keys differ, as {:?}",
        differing.len(),
        expected.len(),
        differing.first()
    );
}

/// Fails unless the server has the function and the user of [`populate`], and on request [`SCRIPT`].
#[track_caller]
fn assert_definitions(port: u16, has_script: bool) {
    for mut client in masters(port).into_iter().map(Client::connect) {
        assert_eq!(client.run("AUTH ann word"), Value::ok());
        assert_eq!(client.run("FCALL f 0"), Value::Integer(7));
        let known = client.run("SCRIPT EXISTS c2db959528781f82a78b455e9842f46a02a43b61").elements();
        assert_eq!(known, [Value::Integer(i64::from(has_script))]);
    }
}

/// Writes keys of all types into a stock server or cluster, and gives each master a function and a user.
fn populate(port: u16) {
    let key = |number| {
        [
            format!("SET text:{number} {number} PXAT 40000000000{number:02}"),
            format!("RPUSH list:{number} a b {number}"),
            format!("HSET hash:{number} f {number}"),
            format!("SADD set:{number} a {number}"),
            format!("ZADD sorted:{number} {number} a"),
            format!("XADD stream:{number} 1-1 f v\nXGROUP CREATE stream:{number} g 0\n"),
        ]
        .join("\n")
    };
    let said = redis_cli(port, &["-c"], &(0..20).map(key).collect::<String>());
    assert!(!said.contains("(error)"), "{said}");
    for mut client in masters(port).into_iter().map(Client::connect) {
        assert_eq!(client.call(&[b"FUNCTION", b"LOAD", LIBRARY.as_bytes()]).text(), "lib");
        fill(&mut client, &["ACL SETUSER ann on >word ~* +@all"]);
    }
}

fn flush(port: u16) {
    masters(port).into_iter().for_each(|master| fill(&mut Client::connect(master), &["FLUSHALL"]));
}

/// The nodes of a server, a replicated server or a cluster, each with a complete configuration file.
struct Site {
    nodes: Vec<Server>,
    _room: Room,
}

impl Site {
    fn start(count: usize, directives: &str) -> Self {
        let (_room, ports): (_, Vec<u16>) = (Room::take(count), (0..count).map(|_| free_port()).collect());
        let members: Vec<String> = ports.iter().copied().map(address).collect();
        let members = if count > 1 { format!("initial-members {}", members.join(" ")) } else { String::new() };
        let launch = |&port: &u16| {
            let directory = Directory::new();
            let own = format!("port {port}\ndir {}\nenable-debug-command yes", directory.join("data").display());
            fs::write(directory.join(FILE), format!("{own}\n{members}\n{directives}\n")).expect("it is writable");
            Server::launch(CAIRN, port, directory, Vec::new())
        };
        let site = Self { nodes: ports.iter().map(launch).collect(), _room };
        site.await_whole();
        site
    }

    fn await_whole(&self) {
        for node in &self.nodes {
            wait_for("a node that serves", || answers(node.port).then_some(()));
            let is_whole = || {
                let state = node.client().run("CLUSTER INFO");
                state.is_error("ERR")
                    || state.text().contains("state:ok") && node.info("cairn_underreplicated_shards") == "0"
            };
            wait_for("a whole cluster", || is_whole().then_some(()));
        }
    }

    fn kill(&mut self, at: usize) {
        if self.nodes[at].process().ended().is_none() {
            self.nodes[at].kill();
        }
    }

    fn lose_disk(&mut self, at: usize) {
        self.kill(at);
        fs::remove_dir_all(self.nodes[at].directory().join("data")).expect("it has data");
    }

    /// Destroys all data, and starts the nodes as a new cluster.
    fn renew(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.lose_disk(at));
        self.nodes.iter_mut().for_each(Server::relaunch);
        self.await_whole();
        assert_eq!(keys(self.nodes[0].port), Keys::new());
    }

    /// Makes the recipes address this node.
    fn sit_at(&self, at: usize, manual: &mut Manual) -> u16 {
        manual.name("7000", &self.nodes[at].port);
        manual.name("/etc/cairn/cairn.conf", &self.nodes[at].directory().join(FILE).display());
        self.nodes[at].port
    }
}

fn manual() -> Manual {
    let mut manual = Manual::open(&PAGES);
    manual.name("/mnt/backups", &"backups");
    manual
}

/// Imports a single stock server: with the listed rights, and from its file. Leaves Cairn empty.
fn import_one_server(manual: &mut Manual, source: &Valkey, cairn: u16) {
    let expected = keys(source.port);
    manual.name("6379", &source.port);
    manual.run(("Rights at the source", 0));
    assert_keys(cairn, &expected);
    assert_definitions(cairn, false);
    flush(cairn);
    fill(&mut source.client(), &["SAVE"]);
    fs::copy(source.directory().join("dump.rdb"), manual.directory.join("dump.rdb")).expect("it was saved");
    manual.run(("Import a file", 0));
    assert_keys(cairn, &expected);
    flush(cairn);
}

/// Imports a stock server or cluster while programs write to it. Returns its keys.
fn import_under_load(manual: &mut Manual, source: u16, cairn: u16) -> Keys {
    manual.name("6379", &source);
    manual.run((COPY, 0));
    assert_eq!(keys(cairn), Keys::new());
    let load = Load::start("load", &masters(source), 1);
    let mut copying = manual.start((COPY, 1));
    copying.await_line("stop the programs that write");
    let goal = load.acknowledged() + 20;
    wait_for("more writes", || (load.acknowledged() > goal).then_some(()));
    load.finish();
    let (said, expected) = (copying.interrupt().finish(), keys(source));
    let count = expected.keys().filter(|(database, _)| database == "0").count();
    assert!(said.contains(&format!("database 0: {count} keys in the source, {count} of them in the target")), "{said}");
    assert_keys(cairn, &expected);
    for master in masters(cairn) {
        assert!(!Client::connect(master).call(&[b"SCRIPT", b"LOAD", SCRIPT.as_bytes()]).is_error(""));
    }
    expected
}

/// The keys in these RDB files, as Redis 8.8 loads them.
fn keys_of_files(manual: &Manual, folder: &str, prefix: &str) -> Keys {
    let folder = manual.directory.join(folder);
    let names = fs::read_dir(&folder)
        .expect("a folder")
        .map(|entry| entry.expect("a file").file_name().into_string().expect("text"));
    let load = |name: String| {
        keys(
            Valkey::start_redis_8(
                &[&DEBUG[..], &["--dir", folder.to_str().expect("text"), "--dbfilename", &name]].concat(),
            )
            .port,
        )
    };
    names.filter(|name| name.starts_with(prefix)).flat_map(load).collect()
}

/// Replicates this node's shard to a stock replica.
fn feed(manual: &mut Manual, cairn: u16) {
    let replica = Valkey::start_redis_8(&DEBUG);
    manual.name("6380", &replica.port);
    manual.run(("Feed other systems", 0));
    wait_for("a replica", || replica.client().run("INFO").text().contains("master_link_status:up").then_some(()));
    let (mut expected, own) = (keys(cairn), Client::connect(cairn).run("KEYS *").elements());
    expected.retain(|(database, key), _| database != "0" || own.contains(&Value::bulk(key)));
    assert_keys(replica.port, &expected);
}

/// Takes backups in every way, verifies them, and restores them to new directories and files, not into the running
/// Cairn.
fn back_up_and_restore_aside(manual: &mut Manual, expected: &Keys) {
    let count = expected.keys().filter(|(database, _)| database == "0").count();
    assert!(manual.run((TAKE, 0)).contains(&format!("slots: all 16384; keys: {count} in database 0")));
    let mut following = manual.start((TAKE, 1));
    following.await_line("slots: all");
    following.interrupt().finish();
    manual.run((TAKE, 2));
    assert!(manual.run(("List backups", 0)).contains("slots: all 16384; keys"));
    let said = manual.run(("Verify backups", 0));
    assert_eq!(said.matches(&format!("keys after a replay: {count} in database 0")).count(), 3, "{said}");
    manual.run(("Keep them in S3", 0));
    let port = free_port();
    manual.name("7777", &port);
    let restored = manual.start(("As a data directory", 0));
    assert_keys(port, expected);
    assert_definitions(port, true);
    drop(restored);
    let home = Directory::new();
    fs::rename(manual.directory.join("from-s3"), home.join("data")).expect("it was restored");
    let from_store = Server::launch(CAIRN, free_port(), home, DEBUG.map(str::to_owned).to_vec());
    assert_keys(from_store.port, expected);
    manual.run(("As RDB files", 0));
    assert_eq!(&keys_of_files(manual, "exported", "shard-"), expected);

    let (heading, ports) = ("As the data directories of a new cluster", [free_port(), free_port()]);
    manual.name("7101", &ports[0]);
    manual.name("7102", &ports[1]);
    manual.run((heading, 0));
    let mut masters = manual.start((heading, 1));
    masters.finish();
    for port in ports {
        wait_for("a cluster", || Client::connect(port).run("CLUSTER INFO").text().contains("state:ok").then_some(()));
    }
    assert_keys(ports[0], expected);
    assert_definitions(ports[0], true);
}

fn undo_flushall(manual: &mut Manual, cairn: u16, expected: &Keys) {
    let (port, set) = (free_port(), |value| redis_cli(cairn, &["-c"], &format!("SET text:1 {value}\n")));
    manual.name("7777", &port);
    manual.name("2026-12-19T10:00:00Z", &moment());
    flush(cairn);
    assert!(set("newer").contains("OK"));
    let mut with_newer = expected.clone();
    with_newer.extend(keys(cairn));
    manual.run((FLUSHALL, 0));
    let _beside = manual.start((FLUSHALL, 1));
    assert_keys(port, expected);
    assert!(manual.run((FLUSHALL, 2)).contains("1 were there already"));
    assert_keys(cairn, &with_newer);
    assert!(set("1 PXAT 4000000000001").contains("OK"));
    manual.run((TAKE, 0));
}

/// Makes Cairn the replica of a stock server, and then the master.
fn take_over(manual: &mut Manual, cairn: u16, source: &Valkey, hand_over: Place) {
    manual.name("6379", &source.port);
    populate(source.port);
    manual.run((FOLLOW, 0));
    fill(&mut source.client(), &["SELECT 3", &format!("SET last {}", hand_over.1)]);
    let expected = keys(source.port);
    manual.run(hand_over);
    assert_keys(cairn, &expected);
    assert_eq!(Client::connect(cairn).run("SET mine 1"), Value::ok());
    assert!(source.client().run("SET theirs 1").is_error(""));
}

#[test]
#[ignore = "needs Redis 7, Redis 8, redis-cli and Valkey"]
fn recipes_work_on_one_server() {
    let (mut manual, mut site, source) = (manual(), Site::start(1, ""), Valkey::start_redis(&SOURCE));
    let cairn = site.sit_at(0, &mut manual);
    populate(source.port);
    import_one_server(&mut manual, &source, cairn);
    let expected = import_under_load(&mut manual, source.port, cairn);
    manual.run((DUMP, 0));
    assert_eq!(keys_of_files(&manual, ".", "copy"), expected);
    feed(&mut manual, cairn);
    back_up_and_restore_aside(&mut manual, &expected);
    undo_flushall(&mut manual, cairn, &expected);
    site.renew();
    manual.run(INTO_RUNNING);
    assert_keys(cairn, &expected);
    assert_definitions(cairn, true);
    take_over(&mut manual, cairn, &Valkey::start(&SOURCE), (FOLLOW, 1));
    take_over(&mut manual, cairn, &Valkey::start_redis(&SOURCE), (FOLLOW, 2));

    site.lose_disk(0);
    manual.run((ALL_LOST, 0));
    let restored = manual.start((ALL_LOST, 1));
    assert_keys(cairn, &expected);
    drop(restored);

    let port = free_port();
    manual.name("7000", &port);
    manual.name("6379", &source.port);
    manual.name("/var/lib/redis", &source.directory().path().display());
    fs::remove_dir_all(manual.directory.join("data")).expect("it was restored");
    let _loaded = manual.start(("Start with the files of Redis", 0));
    assert_keys(port, &expected);
    let for_more_nodes = [
        (DUMP, 1),
        (LOST_DISK, 0),
        (LOST_DISK, 1),
        (REPLICATED, 0),
        (REPLICATED, 1),
        (CLUSTER, 0),
        (CLUSTER, 1),
        (NO_COPY, 0),
        (ALL_LOST, 2),
    ];
    manual.assert_all_ran_but(&for_more_nodes);
}

#[test]
#[ignore = "needs redis-cli"]
fn recipes_work_on_a_replicated_server() {
    let (mut manual, mut site) = (manual(), Site::start(3, ""));
    let has_votes = |node: &Server| node.info("role") == "master" && node.info("raft_voters") == "3";
    let master = wait_for("a master", || site.nodes.iter().position(has_votes));
    let (cairn, lost) = (site.sit_at(master, &mut manual), (master + 1) % 3);
    populate(cairn);
    let expected = keys(cairn);
    site.lose_disk(lost);
    wait_for("a silent voter", || (!site.nodes[master].info("raft_silent_voters").is_empty()).then_some(()));
    site.nodes[lost].relaunch();
    manual.run((LOST_DISK, 1));

    // The node that had lost its disk is the only survivor.
    (0..3).for_each(|at| site.kill(at));
    let survivor = site.sit_at(lost, &mut manual);
    assert!(manual.run((REPLICATED, 0)).contains("Nothing was changed"));
    let _alone = manual.start((REPLICATED, 1));
    assert_keys(survivor, &expected);
    wait_for("a write", || (Client::connect(survivor).run("SET alone 1") == Value::ok()).then_some(()));
}

/// Three masters of Redis 8.8.
fn redis_cluster() -> [Valkey; 3] {
    let masters = [(); 3].map(|()| Valkey::start_redis_8(&[&SOURCE[..], &["--cluster-enabled", "yes"]].concat()));
    let arguments = ["create".to_owned()].into_iter().chain(masters.iter().map(|master| address(master.port)));
    let (is_formed, said) = redis_cli_cluster(&arguments.chain(["--cluster-yes".to_owned()]).collect::<Vec<_>>());
    assert!(is_formed, "{said}");
    for master in &masters {
        wait_for("a cluster", || master.client().run("CLUSTER INFO").text().contains("state:ok").then_some(()));
    }
    masters
}

#[test]
#[ignore = "needs Redis 8, redis-cli and Valkey"]
fn a_redis_8_cluster_is_imported_into_six_nodes_backed_up_destroyed_and_restored() {
    let (mut manual, single, sources) = (manual(), Valkey::start(&SOURCE), redis_cluster());
    let mut site = Site::start(6, "cluster-enabled yes\ncluster-replicas 1");
    let cairn = site.sit_at(0, &mut manual);
    [single.port, sources[0].port].into_iter().for_each(populate);
    import_one_server(&mut manual, &single, cairn);
    let expected = import_under_load(&mut manual, sources[0].port, cairn);
    drop((single, sources));
    manual.run((DUMP, 1));
    assert_eq!(keys_of_files(&manual, ".", "copy-"), expected);
    feed(&mut manual, cairn);
    back_up_and_restore_aside(&mut manual, &expected);
    undo_flushall(&mut manual, cairn, &expected);

    site.renew();
    manual.run((ALL_LOST, 0));
    manual.run((ALL_LOST, 2));
    assert_keys(cairn, &expected);
    assert_definitions(cairn, true);
    assert!(manual.start(INTO_RUNNING).fail().contains("Nothing was changed"));

    // Two nodes survive, and have a write that no backup has.
    manual.run((TAKE, 0));
    let own = Client::connect(cairn).run("RANDOMKEY").text();
    assert!(redis_cli(cairn, &["-c"], &format!("SET {own} newer\nWAIT 1 30000\n")).contains("OK"));
    let expected = keys(cairn);
    (0..6).for_each(|at| site.kill(at));
    for survivor in [0, 5] {
        site.sit_at(survivor, &mut manual);
        manual.run((CLUSTER, 0));
    }
    site.renew();
    site.sit_at(0, &mut manual);
    manual.run((CLUSTER, 1));
    assert_keys(cairn, &expected);
    assert_definitions(cairn, true);

    site.lose_disk(5);
    wait_for("a shard that lacks a voter", || {
        (site.nodes[0].info("cairn_underreplicated_shards") != "0").then_some(())
    });
    site.nodes[5].relaunch();
    manual.run((LOST_DISK, 0));
    assert_keys(cairn, &expected);
    let for_servers = [
        (FOLLOW, 0),
        (FOLLOW, 1),
        (FOLLOW, 2),
        (DUMP, 0),
        (LOST_DISK, 1),
        (REPLICATED, 0),
        (REPLICATED, 1),
        (NO_COPY, 0),
        (ALL_LOST, 1),
    ];
    manual.assert_all_ran_but(&[&for_servers[..], &[("Start with the files of Redis", 0)]].concat());
}

#[test]
fn an_expired_key_replaces_the_later_value() {
    let (tool, server) = (Tool::new(), Server::start(&[]));
    let client = &mut server.client();
    fill(client, &["SET session good EX 3", "SET kept 1"]);
    tool.does(&format!("backup backups --from {}", address(server.port)), &[]);
    wait_for("the expiry", || (client.run("EXISTS session") == Value::Integer(0)).then_some(()));
    fill(client, &["SET session bad"]);
    let restore = format!("restore backups --into {}", address(server.port));
    for harmless in ["--keep-existing", "--replace --dry-run", "--replace --slots 0"] {
        tool.does(&format!("{restore} {harmless}"), &[]);
        assert_eq!(client.run("GET session"), Value::bulk("bad"), "{harmless}");
    }
    tool.does(&format!("{restore} --replace"), &["deletes 1 of the target's keys"]);
    assert_eq!(client.run("KEYS *").elements(), [Value::bulk("kept")]);
}
