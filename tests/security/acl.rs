//! Users and their rules: the same commands for a real valkey-server and for Cairn, and users that all nodes share.

mod blocked;
mod edited_files;
mod joining;
mod paused_node;
mod redis_files;
mod restarted_node;
mod strict;

use std::collections::BTreeMap;
use std::fs;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::{CAIRN, FILE, free_port, info};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Dice, Directory, Server, TIMEOUT, Value, wait_for, wire};

/// Steps of one client each: its name, and a command. A client connects with its first step.
const SCRIPT: &str = r#"
admin  ACL WHOAMI
admin  ACL USERS
admin  ACL LIST
admin  ACL CAT nosuch
admin  ACL CAT read extra
admin  ACL GENPASS 0
admin  ACL NOSUCH
admin  ACL SETUSER
admin  ACL SETUSER ann on >pw ~a* +@all -flushall -acl|setuser
admin  ACL SETUSER ann +nosuch
admin  ACL SETUSER ann on
admin  ACL GETUSER ann
admin  ACL GETUSER nobody
admin  ACL DRYRUN ann GET b
admin  ACL DRYRUN nobody GET b
admin  ACL DELUSER default
admin  ACL SAVE
admin  ACL LOAD
ann    AUTH ann wrong
ann    AUTH ann pw
ann    ACL WHOAMI
ann    ACL SETUSER ann +flushall
ann    SET a1 x
ann    SET b x
ann    MGET a1 b
ann    FLUSHALL
ann    SORT a1 BY w_*
ann    SORT a1 GET #
ann    SORT a1 BY nosort
ann    AUTH nobody pw
ann    ACL WHOAMI
ann    MULTI
ann    SET b x
ann    EXEC
ann    MULTI
ann    GET a1
ann    DEL a1
ann    SELECT 1
ann    GET a1
admin  ACL SETUSER ann -get
ann    EXEC
ann    SELECT 0
ann    EVAL "return redis.call('set','a2','1')" 0
ann    EVAL "return redis.call('set','b','1')" 0
ann    EVAL "return redis.pcall('get','a1')" 0
ann    EVAL "redis.call('set','a3','1') return redis.pcall('set','b','1')" 0
ann    EVAL "return {redis.acl_check_cmd('set','a','1'), redis.acl_check_cmd('set','b','1')}" 0
ann    EVAL "return redis.acl_check_cmd('nosuch')" 0
ann    EVAL "return redis.call('sort','a1','by','w_*')" 0
ann    MULTI
ann    EVAL "redis.call('set','a4','1') return redis.pcall('set','b','1')" 0
ann    EXEC
admin  EXISTS a1 a2 a3 a4 b
ann    PUBLISH news x
ann    SUBSCRIBE news
admin  ACL SETUSER ann &news
ann    SUBSCRIBE news
admin  ACL SETUSER ann +get
ann    PING
admin  ACL SETUSER ann resetchannels
ann    PING
admin  ACL SETUSER ann allkeys allchannels +@all db=0
other  AUTH ann pw
other  SELECT 1
other  MOVE a2 1
other  CLIENT LIST USER nobody
other  CLIENT KILL USER nobody
other  HELLO 3 AUTH ann wrong
other  AUTH default any
other  ACL WHOAMI
other  RESET
other  ACL WHOAMI
third  AUTH ann pw
admin  CLIENT KILL USER ann
third  PING
third2 AUTH ann pw
admin  ACL DELUSER ann nobody
third2 PING
admin  ACL SETUSER bob on nopass +@all ~*
bob    AUTH bob x
bob    MULTI
bob    ACL SETUSER carl on
bob    ACL DELUSER carl
bob    EXEC
bob    ACL DELUSER bob
bob    PING
admin  ACL SETUSER default >secret
fresh  PING
fresh  HELLO 3
fresh  AUTH other
fresh  AUTH secret
fresh  PING
admin  ACL SETUSER default off
off    AUTH secret
off    PING
admin  ACL SETUSER default on nopass
open   AUTH x
open   AUTH default x
open   PING
admin  ACL LIST
admin  ACL LOG extra words
admin  ACL LOG -1
admin  ACL LOG RESET
admin  ACL LOG
"#;

/// The words of a line; those in quotes may have blanks.
fn words(line: &str) -> Vec<&[u8]> {
    let parts = line.split('"').enumerate();
    parts
        .flat_map(|(number, part)| match number % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        })
        .map(str::as_bytes)
        .collect()
}

/// What a server replies to each step.
fn play(script: &str, port: u16) -> Vec<String> {
    let mut clients = BTreeMap::<&str, Client>::new();
    let steps = script.lines().filter(|line| !line.is_empty());
    steps
        .map(|line| {
            let (name, command) = line.split_once(' ').expect("a client and a command");
            let client = clients.entry(name).or_insert_with(|| Client::connect(port));
            let reply =
                client.try_call(&words(command)).map_or_else(|_| "closed".to_owned(), |value| format!("{value:?}"));
            format!("{line}\n    {reply}")
        })
        .collect()
}

fn assert_equal(ours: &[String], expected: &[String]) {
    let different: Vec<_> = ours.iter().zip(expected).filter(|(ours, theirs)| ours != theirs).collect();
    let told = different.iter().map(|(ours, theirs)| format!("{ours}\n  Valkey: {theirs}\n")).collect::<String>();
    assert!(different.is_empty(), "{told}");
}

#[test]
#[ignore = "needs Valkey"]
fn replies_and_refusals_are_those_of_valkey() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    assert_equal(&play(SCRIPT, cairn.port), &play(SCRIPT, valkey.port));
    log_and_counts(&valkey, &cairn);
    random_calls(&valkey, &cairn);
}

fn denial_counts(client: &mut Client) -> Vec<(String, i64)> {
    let info = client.run("INFO stats").text();
    let fields = info.lines().filter(|line| line.starts_with("acl_")).filter_map(|line| line.split_once(':'));
    fields.map(|(name, count)| (name.to_owned(), count.parse().expect("a number"))).collect()
}

/// ACL LOG without what differs between two servers.
fn log_and_counts(valkey: &Valkey, cairn: &Server) {
    const REFUSED: &str = "
admin  CONFIG RESETSTAT
admin  ACL SETUSER dan reset on >pw ~a +get +eval +multi +exec +publish
dan    AUTH dan wrong
dan    AUTH dan pw
dan    GET b
dan    GET b
dan    SET a 1
dan    PUBLISH x y
dan    MULTI
dan    GET b
dan    EXEC
dan    EVAL \"return redis.pcall('get','b')\" 0
dan    HELLO 3 AUTH dan wrong
";
    let told = |port: u16| {
        let mut client = Client::connect(port);
        // The earlier counts differ, because Valkey does not count a denied pattern of SORT.
        let before = denial_counts(&mut client);
        play(REFUSED, port);
        let entries = client.run("ACL LOG 20").elements();
        let entries = entries.iter().map(|entry| {
            let fields = entry.elements();
            let shown = fields
                .chunks(2)
                .filter(|pair| ["count", "reason", "context", "object", "username"].contains(&pair[0].text().as_str()));
            shown.map(|pair| format!("{}={}", pair[0].text(), pair[1].text())).collect::<Vec<_>>().join(" ")
        });
        let mut told: Vec<String> = entries.collect();
        let counts = denial_counts(&mut client).into_iter().zip(before);
        told.extend(counts.map(|((name, after), (_, before))| format!("{name}:{}", after - before)));
        told
    };
    assert_eq!(told(cairn.port), told(valkey.port));
}

/// A user whose rules change all the time runs commands directly, in transactions and from scripts.
fn random_calls(valkey: &Valkey, cairn: &Server) {
    const RULES: &[&str] = &[
        "~a*",
        "resetkeys",
        "~*",
        "%R~b*",
        "%W~b*",
        "+@all",
        "-@all",
        "+@read",
        "-@write",
        "+get",
        "-get",
        "+set",
        "+eval",
        "+multi",
        "+exec",
        "+@string",
        "&*",
        "resetchannels",
        "&a*",
        "alldbs",
        "db=0",
        "(~b* +get)",
        "clearselectors",
    ];
    const CALLS: &[&str] = &[
        "GET K",
        "SET K v",
        "SET K v GET",
        "MGET K K",
        "APPEND K v",
        "DEL K K",
        "COPY K K REPLACE",
        "PUBLISH K v",
        "ECHO K",
        "SORT K BY nosort",
        "SORT K GET #",
        "GETDEL K",
        "STRLEN K",
        "EXISTS K K",
        "SINTERSTORE K K",
        "OBJECT ENCODING K",
        "PING",
    ];
    let mut dice = Dice(20_260_024);
    let mut script = String::from(
        "eve ACL WHOAMI\nadmin FLUSHALL\nadmin ACL SETUSER eve reset on nopass +@connection\neve AUTH eve x\n",
    );
    for _ in 0..400 {
        let call: Vec<&str> = dice.pick(CALLS).split(' ').collect();
        let call: Vec<&str> =
            call.into_iter().map(|word| if word == "K" { dice.pick(&["a1", "a2", "b1", "c"]) } else { word }).collect();
        let line = call.join(" ");
        match dice.below(5) {
            0 => script += &format!("admin ACL SETUSER eve {}\n", dice.pick(RULES)),
            1 => script += &format!("eve MULTI\neve {line}\neve EXEC\n"),
            2 => {
                let quoted = call.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(",");
                script += &format!("eve EVAL \"return redis.pcall({quoted})\" 0\n");
            }
            _ => script += &format!("eve {line}\n"),
        }
    }
    // Rules with blanks stand in one argument.
    let script = script.replace("eve (~b* +get)", "eve \"(~b* +get)\"");
    assert_equal(&play(&script, cairn.port), &play(&script, valkey.port));
}

fn names(client: &mut Client) -> String {
    client.run("ACL USERS").elements().iter().map(Value::text).collect::<Vec<_>>().join(" ")
}

#[test]
fn users_of_files_count_until_a_command_or_an_edit_changes_them() {
    let directory = Directory::new();
    let file = directory.join(FILE);
    fs::write(&file, "requirepass own\nuser ann on >pw ~a* +@all\nuser bob on nopass +@all\n").expect("it is writable");
    let mut server = Server::launch(CAIRN, free_port(), directory, Vec::new());
    let port = server.port;
    let login = |line: &str| {
        let mut client = Client::connect(port);
        let reply = client.run(line);
        (reply == Value::ok()).then_some(client)
    };
    drop(wait_for("a server", || Client::try_connect(wire::local(port), TIMEOUT).ok()));
    let mut ann = wait_for("a login", || login("AUTH ann pw"));
    wait_for("a refusal", || ann.run("GET b").is_error("NOPERM").then_some(()));
    let mut own = login("AUTH own").expect("requirepass is the password of default");
    assert_eq!(names(&mut own), "ann bob default");
    assert_eq!(own.run("ACL DELUSER bob"), Value::Integer(1));
    assert_eq!(own.run("CONFIG REWRITE"), Value::ok());
    let text = fs::read_to_string(&file).expect("it is there");
    assert!(text.contains("user ann on #") && !text.contains("user bob") && !text.contains("user default"), "{text}");
    // Without the record of its previous file, as after an upgrade, the stored users apply.
    fs::write(&file, "requirepass own\nuser carl on nopass +@all\n").expect("it is writable");
    fs::remove_file(server.directory().join("data/configured-users")).expect("it is there");
    server.kill();
    server.relaunch();
    let mut own = wait_for("a login", || {
        let mut client = Client::try_connect(wire::local(port), TIMEOUT).ok()?;
        client.try_call(&[b"AUTH", b"own"]).ok().filter(|reply| *reply == Value::ok())?;
        (names(&mut client) == "ann default").then_some(client)
    });
    assert!(login("AUTH carl x").is_none() && login("AUTH ann pw").is_some());
    wait_for("a line in the log", || server.process().output().contains("carl").then_some(()));
    // The default user gets a password for all nodes.
    assert_eq!(own.run("ACL SETUSER default >new"), Value::ok());
    assert!(login("AUTH new").is_some());
    assert!(own.run("CONFIG SET requirepass other").is_error("ERR CONFIG SET failed"));
}

#[test]
fn a_start_names_the_users_that_commands_have_made_different_from_the_file() {
    let files = Directory::new();
    let path = files.join("users.acl");
    fs::write(&path, "user default on >secret +@all").expect("it is the test's");
    let mut server = Server::start_with_password("secret", &["--aclfile", &path.display().to_string()]);
    let mut client = server.client();
    for line in ["AUTH secret", "ACL SETUSER bob on >secret +get", "ACL SETUSER default nopass"] {
        assert_eq!(client.run(line), Value::ok());
    }
    server.kill();
    server.relaunch();
    for warning in ["CAN STILL LOG IN", "default needs NO PASSWORD"] {
        wait_for(warning, || server.process().output().contains(warning).then_some(()));
    }
}

#[test]
fn a_deleted_user_loses_its_connections_to_the_sentinel_port() {
    let port = free_port();
    let server = Server::start(&["--sentinel-port", &port.to_string()]);
    let (mut admin, mut subscriber) = (server.client(), Client::connect(port));
    assert_eq!(admin.run("ACL SETUSER ann on >pw"), Value::ok());
    assert_eq!(subscriber.run("AUTH ann pw"), Value::ok());
    assert_eq!(subscriber.run("SUBSCRIBE +switch-master").elements().len(), 3);
    assert_eq!(admin.run("ACL DELUSER ann"), Value::Integer(1));
    assert_eq!(admin.run("ACL SETUSER ann on >other"), Value::ok());
    assert!(subscriber.until_closed().expect("an end").is_empty());
}

#[test]
fn a_change_of_the_users_is_saved_for_the_next_start_before_its_reply() {
    let server = Server::start(&[]);
    let (mut client, path) = (server.client(), server.directory().join("data/saved-users"));
    wait_for("the first copy", || path.exists().then_some(()));
    for number in 0..200 {
        assert_eq!(client.run(&format!("ACL SETUSER bob{number} on")), Value::ok());
        assert!(fs::read_to_string(&path).expect("it is there").contains(&format!("user bob{number} ")));
    }
}

#[test]
fn a_change_of_the_users_is_saved_on_the_followers_before_its_reply() {
    let trio = Trio::start(&[]);
    let mut client = trio.nodes[trio.leader()].client();
    wait_for("a first change", || (client.run("ACL SETUSER ann on") == Value::ok()).then_some(()));
    for number in 0..100 {
        assert_eq!(client.run(&format!("ACL SETUSER bob{number} on")), Value::ok());
        let behind = info(&mut client, "cairn_acl_behind");
        for node in trio.nodes.iter().filter(|_| behind.is_empty()) {
            let saved = fs::read_to_string(node.directory().join("data/saved-users")).expect("it is there");
            assert!(saved.contains(&format!("user bob{number} ")));
        }
    }
}

#[test]
fn a_user_who_may_neither_sync_nor_read_all_keys_copies_a_shard_only_by_name() {
    let server = Server::start(&[]);
    for (rules, is_allowed) in [
        ("~app:* +@all -sync -psync", false),
        ("~app:* +@all -sync -psync +shardcopy", true),
        ("~app:* +@all", true),
        ("~* +@all -sync -psync", true),
        ("+shardcopy", true),
    ] {
        let mut client = server.client();
        assert_eq!(client.run(&format!("ACL SETUSER app reset on nopass {rules}")), Value::ok());
        assert_eq!(client.run("AUTH app any"), Value::ok());
        assert_eq!(client.run("SHARDCOPY LIST").is_error("NOPERM"), !is_allowed, "{rules}");
    }
}

#[test]
fn a_file_of_users_is_loaded_and_saved() {
    let users = Directory::new();
    let path = users.join("users.acl");
    // The file has a byte order mark and CRLF, as a Windows editor writes it.
    fs::write(&path, "\u{feff}user ann on nopass ~a* +@all\r\n\r\nuser default on nopass ~* &* +@all\r\n")
        .expect("it is writable");
    let server = Server::start(&["--aclfile", path.to_str().expect("a path of text")]);
    let mut client = server.client();
    assert_eq!(names(&mut client), "ann default");
    let mut ann = server.client();
    assert_eq!(ann.run("AUTH ann x"), Value::ok());
    assert_eq!(client.run("ACL SETUSER bob on >pw"), Value::ok());
    assert_eq!(client.run("ACL SAVE"), Value::ok());
    let saved = fs::read_to_string(&path).expect("it is there");
    assert_eq!(saved.lines().count(), 3, "{saved}");
    fs::write(&path, "user bob on +nosuch\n").expect("it is writable");
    let refused = client.run("ACL LOAD").text();
    assert!(
        refused.contains("users.acl:1") && refused.contains("no change to the previously active ACL rules"),
        "{refused}"
    );
    assert_eq!(names(&mut client), "ann bob default");
    fs::write(&path, "user bob on +@all\n").expect("it is writable");
    assert_eq!(client.run("ACL LOAD"), Value::ok());
    assert_eq!(names(&mut client), "bob default");
    assert!(ann.try_call(&[b"PING"]).is_err(), "her connection ends with her");
}

#[test]
fn a_user_of_one_node_counts_on_all() {
    let mut nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    assert_eq!(nodes.client(0).run("ACL SETUSER ann on >pw ~a* +@all -flushall"), Value::ok());
    let login = |nodes: &Nodes, at: usize| {
        let mut client = nodes.client(at);
        (client.run("AUTH ann pw") == Value::ok()).then_some(client)
    };
    let mut all: Vec<Client> = (0..3).map(|at| login(&nodes, at).expect("every node knows her at once")).collect();
    for client in &mut all {
        assert!(client.run("FLUSHALL").is_error("NOPERM"));
        assert_eq!(client.run("ACL WHOAMI").text(), "ann");
    }
    scripts_of_restricted_users(&nodes);
    blocked::in_a_cluster(&nodes);
    // Two nodes change the same user at the same time.
    let changes = ["+@read", "-@write", "~b*", "~c*"].map(|rule| {
        let mut client = nodes.client(rule.len() % 3);
        std::thread::spawn(move || client.run(&format!("ACL SETUSER both {rule}")))
    });
    changes.into_iter().for_each(|change| assert_eq!(change.join().expect("it does not panic"), Value::ok()));
    let both = nodes.client(0).run("ACL LIST").elements()[1].text();
    assert!(both.contains("~b*") && both.contains("~c*") && both.contains("+@read"), "{both}");
    assert_eq!(nodes.client(1).run("INFO raft").text().matches("cairn_acl_behind:\r\n").count(), 1);
    // A node that was away knows what has changed meanwhile.
    nodes.list[2].kill();
    assert_eq!(nodes.client(1).run("ACL DELUSER ann"), Value::Integer(1));
    for client in &mut all[..2] {
        assert!(client.try_call(&[b"PING"]).is_err(), "her connections end");
    }
    nodes.list[2].restart();
    wait_for("a node that has forgotten her", || login(&nodes, 2).is_none().then_some(()));
    assert_eq!(names(&mut nodes.client(2)), "both default");
    nothing_to_change_needs_a_majority(&mut nodes.list);
}

/// An isolated node may have stale users. A change that has no effect on those may have one on the current users.
fn nothing_to_change_needs_a_majority(nodes: &mut [Server]) {
    let mut client = nodes[0].client();
    wait_for("a majority", || (client.run("ACL DELUSER nobody") == Value::Integer(0)).then_some(()));
    nodes[1..].iter_mut().for_each(Server::kill);
    assert!(client.run("ACL DELUSER nobody").is_error("NOREPLICAS "));
}

/// Every replica checks a script's writes against the rules of the calling user.
fn scripts_of_restricted_users(nodes: &Nodes) {
    let at = nodes.master_of(0, "a1");
    let mut client = nodes.client(at);
    assert_eq!(client.run("AUTH ann pw"), Value::ok());
    for number in 0..3 {
        let value = number.to_string();
        let script = "redis.call('set',KEYS[1],ARGV[1]) return redis.pcall('set','{a1}','1')";
        let script = script.replace("'{a1}'", "'b{a1}'");
        let refused = client.call(&[b"EVAL", script.as_bytes(), b"1", b"a1", value.as_bytes()]);
        assert!(refused.text().contains("ACL failure in script"), "{refused:?}");
        assert_eq!(client.run("GET a1").text(), value);
    }
}

#[test]
fn a_node_that_waits_for_the_others_requires_the_login() {
    let mut trio = Trio::start(&[]);
    let mut operator = trio.nodes[trio.leader()].client();
    wait_for("a first change", || (operator.run("ACL SETUSER default >secret") == Value::ok()).then_some(()));
    let saved = trio.nodes[0].directory().join("data/saved-users");
    wait_for("the saved users", || fs::read_to_string(&saved).ok().filter(|saved| saved.contains("user default")));
    trio.nodes.iter_mut().for_each(Server::kill);
    // An earlier release has written no such file.
    for file in ["intact", "missing", "damaged"] {
        let is_damaged = file == "damaged";
        match file {
            "missing" => fs::remove_file(&saved).expect("it exists"),
            "damaged" => fs::write(&saved, "").expect("it is writable"),
            _ => (),
        }
        trio.nodes[0].relaunch();
        let connect = || Client::try_connect(wire::local(trio.nodes[0].port), TIMEOUT).ok();
        let mut client = wait_for("a connection", connect);
        assert!(client.run("CONFIG GET masterauth").is_error("NOAUTH"));
        assert_eq!(client.run("AUTH secret") == Value::ok(), !is_damaged);
        trio.nodes[0].kill();
    }
    trio.nodes.iter_mut().for_each(Server::relaunch);
    let logs_in =
        || Client::try_connect(wire::local(trio.nodes[0].port), TIMEOUT).ok().map(|mut new| new.run("AUTH secret"));
    wait_for("a login", || logs_in().filter(|reply| *reply == Value::ok()));
}

#[test]
fn a_replicated_server_has_the_same_users_on_all_nodes() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let follower = trio.others(leader)[0];
    for (at, name) in [(follower, "ann"), (leader, "bob")] {
        let mut client = trio.nodes[at].client();
        // Right after an election there may be no leader with followers.
        let made = || (client.run(&format!("ACL SETUSER {name} on >pw +@all")) == Value::ok()).then_some(());
        wait_for("a leader that makes a user", made);
    }
    for node in &trio.nodes {
        assert_eq!(names(&mut node.client()), "ann bob default");
        assert_eq!(node.client().run("AUTH ann pw"), Value::ok());
    }
    nothing_to_change_needs_a_majority(&mut trio.nodes);
}
