//! RDB and AOF files: Cairn loads those of real Redis and Valkey servers at its first start, and they load Cairn's.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use rustix::process::Signal;

use crate::harness::server::{CAIRN, answers, free_port, info};
use crate::harness::tools::Valkey;
use crate::harness::wire::encode;
use crate::harness::{Client, Directory, Server, Value, wait_for};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Makes keys of every type in every encoding. `{n}` stands for n times the letter before it.
const KEYS: &[&str] = &[
    "SET text some",
    "SET number -40000",
    "SET wide 12345678901234567890",
    "SET long x{5000}",
    "SET lasting 1 PXAT 4000000000123",
    "SETBIT bits 20000 1",
    "PFADD log a b c d",
    "RPUSH list a 1 -70000 b",
    "RPUSH pieces p{5000} q{5000} r{9000} s",
    "SADD integers 1 -3 70000",
    "SADD members a b 12",
    "SADD many m{70} n",
    "ZADD scores 1 a 1.5 b -inf c",
    "ZADD ordered 0.125 z{70} 3 y",
    "HSET fields f 1 g -300",
    "HSET table f w{70} g 2",
    "EXPIREAT table 4000000000",
    "XADD stream 1-1 a 1",
    "XADD stream 2-0 b t{100} c x",
    "XGROUP CREATE stream g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
    "XDEL stream 1-1",
    "SELECT 3",
    "SET text other",
    "SELECT 0",
    "FUNCTION LOAD #!lua\u{a0}name=l\nredis.register_function('f',function()return\u{a0}7\u{a0}end)",
];

/// Runs a line of space-separated words. A no-break space stands for a space within a word.
fn call(client: &mut Client, line: &str) -> Value {
    let words: Vec<Vec<u8>> = line
        .split(' ')
        .map(|word| {
            let repeated = word.strip_suffix('}').and_then(|word| word.split_once('{'));
            let repeated = repeated.and_then(|(letter, count)| Some(letter.repeat(count.parse::<usize>().ok()?)));
            repeated.unwrap_or_else(|| word.replace('\u{a0}', " ")).into_bytes()
        })
        .collect();
    client.call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn fill(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = call(client, line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// For each key its type, expiry time and digest.
fn contents(client: &mut Client) -> BTreeMap<String, Vec<String>> {
    let mut found = BTreeMap::new();
    for database in [0, 3] {
        assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
        for key in client.run("KEYS *").elements() {
            let key = key.text();
            let told = ["TYPE", "PEXPIRETIME", "DEBUG DIGEST-VALUE"]
                .map(|ask| format!("{:?}", client.run(&format!("{ask} {key}"))));
            found.insert(format!("{database} {key}"), told.to_vec());
        }
    }
    assert_eq!(client.run("SELECT 0"), Value::ok());
    assert_eq!(client.run("FCALL f 0"), Value::Integer(7));
    found
}

/// Starts Cairn on a directory that has these files in its `dir`.
fn start_with(files: &Path, names: &[&str], arguments: &[&str]) -> Server {
    let directory = Directory::new();
    let data = directory.join("data");
    fs::create_dir(&data).expect("the test's directory is writable");
    for name in names {
        let (from, to) = (files.join(name), data.join(name));
        if from.is_dir() {
            fs::create_dir(&to).expect("the test's directory is writable");
            for entry in fs::read_dir(&from).expect("it is there") {
                let entry = entry.expect("it is there");
                fs::copy(entry.path(), to.join(entry.file_name())).expect("it can be copied");
            }
        } else {
            fs::copy(from, to).expect("it can be copied");
        }
    }
    let arguments = DEBUG.iter().chain(arguments).map(ToString::to_string).collect();
    Server::launch(CAIRN, free_port(), directory, arguments)
}

fn await_start(server: &mut Server) -> Client {
    let port = server.port;
    wait_for("a server that has loaded its files", || {
        assert!(server.process().ended().is_none(), "{}", server.process().output());
        answers(port).then_some(())
    });
    server.client()
}

/// Waits until the server has exited because it cannot load a file, and returns its output.
fn await_refusal(server: &mut Server) -> String {
    assert!(!server.process().end().success());
    server.process().output()
}

fn goes_there_and_back(start: fn(&[&str]) -> Valkey, further: &[&str]) {
    let directory = Directory::new();
    let path = directory.path().to_str().expect("a path of text");
    let arguments = [&DEBUG[..], &["--dir", path]].concat();
    let before = {
        let there = start(&arguments);
        let mut client = there.client();
        fill(&mut client, KEYS);
        fill(&mut client, further);
        assert_eq!(client.run("SET gone 1 PX 1"), Value::ok());
        assert_eq!(client.run("SAVE"), Value::ok());
        wait_for("a key that expires", || (client.run("EXISTS gone") == Value::Integer(0)).then_some(()));
        contents(&mut client)
    };
    let mut server = start_with(directory.path(), &["dump.rdb"], &[]);
    let mut client = await_start(&mut server);
    assert_eq!(contents(&mut client), before);
    let said = server.process().output();
    assert!(said.contains("loaded ") && said.contains("1 in database 3"), "{said}");
    assert_eq!(info(&mut client, "rdb_last_load_keys_loaded"), before.len().to_string());

    // The other direction, with and without compression.
    for compression in ["yes", "no"] {
        assert_eq!(client.run(&format!("CONFIG SET rdbcompression {compression}")), Value::ok());
        assert_eq!(client.run("SAVE"), Value::ok());
        fs::copy(server.directory().join("data/dump.rdb"), directory.join("dump.rdb")).expect("it can be copied");
        assert_eq!(contents(&mut start(&arguments).client()), before);
    }

    // Once Cairn has its own data, it ignores the file.
    assert_eq!(client.run("FLUSHALL"), Value::ok());
    server.kill();
    server.restart();
    assert_eq!(server.client().run("DBSIZE"), Value::Integer(0));
}

#[test]
#[ignore = "needs Redis 7"]
fn a_file_of_redis_7_goes_there_and_back() {
    goes_there_and_back(Valkey::start_redis, &[]);
}

#[test]
#[ignore = "needs Valkey"]
fn a_file_of_valkey_9_goes_there_and_back() {
    goes_there_and_back(Valkey::start, &["HPEXPIREAT fields 4000000000123 FIELDS 1 f"]);
}

/// An AOF is replayed as of the time of writing, so its commands still see keys that have expired since.
#[test]
#[ignore = "needs Redis 7"]
fn an_append_only_file_is_loaded() {
    let directory = Directory::new();
    let path = directory.path().to_str().expect("a path of text");
    let there = Valkey::start_redis(&["--dir", path, "--appendonly", "yes", "--enable-debug-command", "yes"]);
    let mut client = there.client();
    fill(&mut client, KEYS);
    assert_eq!(client.run("BGREWRITEAOF").text(), "Background append only file rewriting started");
    wait_for("a new base", || (info(&mut client, "aof_rewrite_in_progress") == "0").then_some(()));
    fill(
        &mut client,
        &["SET renewed 1 PX 400", "INCR renewed", "PERSIST renewed", "SET gone 1 PX 400", "RPUSH list c"],
    );
    fill(&mut client, &["MULTI", "INCR counted", "SADD members later", "EXEC", "LPOP list"]);
    wait_for("a key that expires", || (client.run("EXISTS gone") == Value::Integer(0)).then_some(()));
    let before = contents(&mut client);
    drop(there);

    let mut server = start_with(directory.path(), &["appendonlydir"], &[]);
    assert_eq!(contents(&mut await_start(&mut server)), before);

    // Older versions have one file, with the commands after the base.
    let log = directory.join("appendonlydir/appendonly.aof.2.incr.aof");
    let mut bytes = fs::read(&log).expect("the log of what came behind the base");
    let base = fs::read(directory.join("appendonlydir/appendonly.aof.2.base.rdb")).expect("the base");
    fs::write(directory.join("appendonly.aof"), [&base[..], &bytes].concat()).expect("it can be written");
    let mut server = start_with(directory.path(), &["appendonly.aof"], &[]);
    assert_eq!(contents(&mut await_start(&mut server)), before);

    // The end of a command is missing, as after a crash.
    let whole = bytes.len();
    bytes.extend_from_slice(&encode(&[b"MULTI"]));
    bytes.extend_from_slice(&encode(&[b"DEL", b"list"])[..9]);
    fs::write(&log, &bytes).expect("it can be written");
    let mut server = start_with(directory.path(), &["appendonlydir"], &["--aof-load-truncated", "no"]);
    let said = await_refusal(&mut server);
    assert!(said.contains(&format!("appendonly.aof.2.incr.aof, at byte {whole}: it ends within a command")), "{said}");
    server.replace_argument("no", "yes");
    server.relaunch();
    assert_eq!(contents(&mut await_start(&mut server)), before);
    assert!(server.process().output().contains("ends within a command or a transaction"));
}

/// Redis before 5.0 logs a script itself, and not its effects.
#[test]
fn a_ttl_that_a_logged_script_sets_counts_from_the_load() {
    let directory = Directory::new();
    let script = "redis.call('set', 'a', 1, 'ex', 1000) redis.call('incr', 'b') redis.call('expire', 'b', 1000)";
    let log = format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len());
    fs::write(directory.join("appendonly.aof"), log).expect("it can be written");
    let mut server = start_with(directory.path(), &["appendonly.aof"], &[]);
    let mut client = await_start(&mut server);
    for key in ["a", "b"] {
        assert_matches!(client.run(&format!("TTL {key}")), Value::Integer(500..=1000), "{key}");
    }
}

#[test]
#[ignore = "needs Valkey"]
fn nothing_is_loaded_by_half() {
    const KEYS: i64 = 100_000;
    let directory = Directory::new();
    let path = directory.path().to_str().expect("a path of text");
    {
        let there = Valkey::start(&[&DEBUG[..], &["--dir", path]].concat());
        let mut client = there.client();
        assert_eq!(client.run(&format!("DEBUG POPULATE {KEYS} key 50")), Value::ok());
        assert_eq!(client.run("SAVE"), Value::ok());
    }
    let file = directory.join("dump.rdb");
    let whole = fs::read(&file).expect("it was saved");

    let mut damaged = whole.clone();
    let middle = damaged.len() / 2;
    damaged.truncate(middle);
    fs::write(&file, &damaged).expect("it can be written");
    let mut server = start_with(directory.path(), &["dump.rdb"], &[]);
    let said = await_refusal(&mut server);
    assert!(said.contains("dump.rdb, at byte ") && said.contains("the file ends too early"), "{said}");

    // With a valid file the load starts again, even after a crash during the load.
    let there = server.directory().join("data/dump.rdb");
    fs::write(&there, &whole).expect("it can be written");
    server.relaunch();
    wait_for("the beginning", || (server.process().output().matches("loading /").count() > 1).then_some(()));
    server.kill();
    server.relaunch();
    assert_eq!(await_start(&mut server).run("DBSIZE"), Value::Integer(KEYS));

    // If the file is gone after a crash, the server keeps none of its keys.
    fs::write(&file, &damaged).expect("it can be written");
    let mut server = start_with(directory.path(), &["dump.rdb"], &[]);
    await_refusal(&mut server);
    fs::remove_file(server.directory().join("data/dump.rdb")).expect("it is there");
    server.relaunch();
    assert_eq!(await_start(&mut server).run("DBSIZE"), Value::Integer(0));
}

#[test]
fn a_file_that_another_server_has_written_is_named_and_kept() {
    let other = Server::start(&[]);
    fill(&mut other.client(), &["SET a first", "SAVE"]);
    let mut server = start_with(&other.directory().join("data"), &["dump.rdb"], &[]);
    let data = server.directory().join("data");
    let kept = || {
        let paths = fs::read_dir(&data).expect("it is there").map(|entry| entry.expect("it is there").path());
        let kept = paths.filter(|path| path.to_string_lossy().contains("dump.rdb.kept-"));
        kept.map(|path| fs::read(path).expect("it is there")).collect::<Vec<_>>()
    };
    // Neither the loaded file nor a saved one is worth a warning or a copy.
    await_start(&mut server);
    for _ in 0..2 {
        server.kill();
        server.restart();
        fill(&mut server.client(), &["SET a own", "SAVE"]);
    }
    assert!(kept().is_empty() && !server.process().output().contains("NOT loaded"));

    server.kill();
    fill(&mut other.client(), &["SET a second", "SAVE"]);
    let newer = fs::read(other.directory().join("data/dump.rdb")).expect("it was saved");
    fs::write(data.join("dump.rdb"), &newer).expect("the test's directory is writable");
    server.restart();
    let warning = "dump.rdb was NOT loaded, because this server has data of its own";
    wait_for("the warning", || server.process().output().contains(warning).then_some(()));
    fill(&mut server.client(), &["SAVE", "SAVE"]);
    assert_eq!(kept(), [newer]);

    // The server's own last file is put back, as a user of Redis would do after a FLUSHALL.
    let own = fs::read(data.join("dump.rdb")).expect("it was saved");
    fs::rename(data.join("dump.rdb"), data.join("aside")).expect("the test's directory is writable");
    fill(&mut server.client(), &["DEL a"]);
    server.kill();
    server.restart();
    server.kill();
    fs::rename(data.join("aside"), data.join("dump.rdb")).expect("the test's directory is writable");
    server.restart();
    fill(&mut server.client(), &["SAVE"]);
    assert!(kept().contains(&own));
}

#[test]
fn files_on_a_missing_volume_stop_the_first_start() {
    let start = |name: &str, make: &dyn Fn(&Path) -> std::io::Result<()>| {
        let directory = Directory::new();
        fs::create_dir(directory.join("data")).expect("the test's directory is writable");
        make(&directory.join("data").join(name)).expect("the test's directory is writable");
        await_refusal(&mut Server::launch(CAIRN, free_port(), directory, Vec::new()))
    };
    for name in ["dump.rdb", "appendonlydir", "appendonly.aof"] {
        let said = start(name, &|path| std::os::unix::fs::symlink("volume/files", path));
        assert!(said.contains(&format!("{name}: it links to volume/files, which is not there")), "{said}");
    }
    let said = start("dump.rdb", &|path| fs::create_dir(path));
    assert!(said.contains("dump.rdb: it is a directory"), "{said}");
}

#[test]
fn a_start_with_the_default_dir_names_the_files_in_the_working_directory() {
    let directory = Directory::new();
    fs::write(directory.join("dump.rdb"), "REDIS0011").expect("the test's directory is writable");
    let mut server = Server::launch(CAIRN, free_port(), directory, Vec::new());
    wait_for("the warning", || server.process().output().contains("./dump.rdb was NOT loaded").then_some(()));
}

#[test]
fn files_are_written_when_they_are_wanted() {
    let mut server = Server::start(&[]);
    let mut client = server.client();
    let file = server.directory().join("data/dump.rdb");
    assert_eq!(client.run("SET a 1"), Value::ok());
    assert_eq!(info(&mut client, "rdb_changes_since_last_save"), "1");
    assert!(!file.exists(), "nobody has asked for one");
    assert!(client.run("BGSAVE CANCEL").is_error("ERR Background saving is currently not in progress or scheduled"));
    assert!(client.run("BGSAVE now").is_error("ERR syntax error"));
    assert_eq!(client.run("BGSAVE SCHEDULE").text(), "Background saving started");
    wait_for("a file", || (info(&mut client, "rdb_saves") == "1").then_some(()));
    assert!(file.exists());
    assert_eq!(
        (info(&mut client, "rdb_changes_since_last_save"), info(&mut client, "rdb_last_bgsave_status")),
        ("0".into(), "ok".into())
    );

    // The directive `save` writes an RDB file when its condition is met.
    fs::remove_file(&file).expect("it is there");
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"save", b"1 2"]), Value::ok());
    fill(&mut client, &["SET a 2", "SET a 3"]);
    wait_for("a file after a second", || file.exists().then_some(()));

    // A shutdown writes one too, unless the client declines it.
    fill(&mut client, &["SET a 4"]);
    for (command, is_written) in [("SHUTDOWN NOSAVE", false), ("SHUTDOWN", true)] {
        fs::remove_file(&file).expect("it is there");
        let _ = server.client().try_call(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert!(server.process().end().success());
        assert_eq!(file.exists(), is_written, "{command}");
        if !is_written {
            fs::write(&file, "").expect("it can be written");
            server.restart();
            assert_eq!(server.client().call(&[b"CONFIG", b"SET", b"save", b"1000 1"]), Value::ok());
            assert_eq!(server.client().run("SET a 5"), Value::ok());
        }
    }
    server.restart();
    assert_eq!(server.client().run("GET a"), Value::bulk("5"));
    assert_eq!(server.client().call(&[b"CONFIG", b"SET", b"save", b"1000 1"]), Value::ok());
    assert_eq!(server.client().run("SET a 6"), Value::ok());
    fs::remove_file(&file).expect("it is there");
    server.process().signal(Signal::TERM);
    assert!(server.process().end().success() && file.exists());
}

#[test]
fn a_save_replaces_no_file_of_the_server() {
    let server = Server::start(&["--enable-protected-configs", "yes"]);
    fill(&mut server.client(), &["CONFIG SET dbfilename marks"]);
    let refusal = server.client().run("SAVE");
    assert!(refusal.is_error("") && refusal.text().contains("choose another dbfilename"), "{refusal:?}");
}

#[test]
fn a_save_point_covers_the_writes_from_before_a_restart() {
    let mut server = Server::start(&["--save", "3600 1"]);
    fill(&mut server.client(), &["SET a 1", "SAVE", "SET b 1"]);
    server.kill();
    server.restart();
    server.process().signal(Signal::TERM);
    assert!(server.process().end().success());
    let mut other = start_with(&server.directory().join("data"), &["dump.rdb"], &[]);
    assert_eq!(await_start(&mut other).run("DBSIZE"), Value::Integer(2));
    assert_eq!(other.info("rdb_changes_since_last_save"), "0");
}

fn import(file: &Path, port: u16, further: &[&str]) -> Output {
    let mut command = Command::new(CAIRN);
    command.arg("--import").arg(file).args(["--to", &format!("127.0.0.1:{port}")]).args(further);
    command.output().expect("the program starts")
}

#[test]
#[ignore = "needs Redis 7"]
fn files_are_sent_to_running_servers() {
    let directory = Directory::new();
    let path = directory.path().to_str().expect("a path of text");
    let source = Valkey::start_redis(&["--dir", path, "--appendonly", "yes", "--enable-debug-command", "yes"]);
    let mut client = source.client();
    fill(&mut client, KEYS);
    assert_eq!(client.run("SAVE"), Value::ok());
    let before = contents(&mut client);
    drop(source);

    let server = Server::start_with_password("secret", &DEBUG);
    let mut client = server.client();
    assert_eq!(client.run("AUTH secret"), Value::ok());
    let dump = directory.join("dump.rdb");
    let told = |output: &Output| String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    let refused = import(&dump, server.port, &[]);
    assert!(!refused.status.success() && told(&refused).contains("NOAUTH"), "{}", told(&refused));
    for file in [&dump, &directory.join("appendonlydir")] {
        let sent = import(file, server.port, &["--masterauth", "secret"]);
        assert!(sent.status.success() && told(&sent).contains("1 in database 3"), "{}", told(&sent));
        assert_eq!(contents(&mut client), before);
        let again = import(file, server.port, &["--masterauth", "secret"]);
        assert!(!again.status.success() && told(&again).contains("--replace replaces such keys"), "{}", told(&again));
        assert!(import(file, server.port, &["--replace", "yes", "--masterauth", "secret"]).status.success());
        assert_eq!(client.run("FLUSHALL"), Value::ok());
    }

    // A damaged file changes nothing.
    let mut bytes = fs::read(&dump).expect("it was saved");
    bytes.pop();
    fs::write(&dump, bytes).expect("it can be written");
    let refused = import(&dump, server.port, &["--masterauth", "secret"]);
    assert!(!refused.status.success() && told(&refused).contains("at byte"), "{}", told(&refused));
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}

/// On a managed service, the user may not run the commands that replicas or tools need.
#[test]
#[ignore = "needs Valkey"]
fn a_running_server_is_copied_while_it_is_written_to() {
    let source = Valkey::start(&["--enable-debug-command", "yes"]);
    let mut client = source.client();
    fill(&mut client, KEYS);
    let user = "ACL SETUSER managed on >p@ss ~* &* +@all -psync -sync -config -migrate -replicaof -slaveof -debug";
    assert_eq!(client.run(user), Value::ok());
    for number in 0..3000 {
        assert_eq!(client.run(&format!("SET first-{number} {number}")), Value::ok());
    }
    let server = Server::start(&DEBUG);
    let mut command = Command::new(CAIRN);
    let url = format!("redis://managed:p%40ss@127.0.0.1:{}", source.port);
    command.args(["--import", &url, "--to", &format!("127.0.0.1:{}", server.port)]);
    let copying = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    wait_for("the first keys", || (server.client().run("DBSIZE") != Value::Integer(0)).then_some(()));
    for number in 0..2000 {
        client.run(&format!("SET first-{number} later"));
        client.run(&format!("DEL first-{}", number + 1000));
        client.run("RPUSH list more");
    }
    let output = copying.wait_with_output().expect("it ends");
    let told = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(output.status.success() && told.contains("1 in database 3"), "{told}");
    assert!(told.contains("stop the programs that write"), "{told}");
    assert_eq!(contents(&mut server.client()), contents(&mut client));
}

#[test]
fn shutdown_on_sigterm_decides_about_the_rdb_file() {
    for (points, options, is_saved) in
        [("", "save now", true), ("3600 1", "nosave", false), ("3600 1", "default", true)]
    {
        let mut server = Server::start(&["--save", points, "--shutdown-on-sigterm", options]);
        assert_eq!(server.client().run("SET order paid"), Value::ok());
        server.process().signal(Signal::TERM);
        assert!(server.process().end().success());
        assert_eq!(server.directory().join("data/dump.rdb").exists(), is_saved, "{options}");
    }
}
