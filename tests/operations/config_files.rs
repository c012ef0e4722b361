//! Configuration from real installations: Redis configuration files, Unix sockets, renamed commands, rotated logs; and
//! the server's warnings where it behaves differently from Redis.

mod min_replicas;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixDatagram, UnixStream};

use rustix::process::Signal;

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, Nodes, address};
use crate::harness::server::{CAIRN, FILE, Process, answers, command, free_port};
use crate::harness::tools::{Valkey, redis_cli};
use crate::harness::{Client, Directory, Server, Value, wait_for, wire};

/// A server with a configuration file.
fn start_with(text: &str) -> Server {
    start_in(Directory::new(), text)
}

fn start_in(directory: Directory, text: &str) -> Server {
    fs::write(directory.join(FILE), text).expect("the test's directory is writable");
    let mut server = Server::launch(CAIRN, free_port(), directory, Vec::new());
    let port = server.port;
    wait_for("a server with a file", || {
        assert!(server.process().ended().is_none(), "it ended:\n{}", server.process().output());
        answers(port).then_some(())
    });
    server
}

/// All directives, as CONFIG GET shows them.
fn directives(port: u16) -> String {
    redis_cli(port, &[], "CONFIG GET *\n")
}

/// Waits until the server's output has this word.
fn wait_for_word(server: &mut Server, word: &str) {
    wait_for(word, || server.process().output().contains(word).then_some(()));
}

#[test]
#[ignore = "needs Valkey"]
fn every_directive_of_valkey_starts() {
    let valkey = Valkey::start(&[]);
    let all = valkey.client().run("CONFIG GET *").elements();
    assert!(all.len() > 400, "{} directives and values", all.len());
    let line = |pair: &[Value]| format!("{} \"{}\"\n", pair[0].text(), pair[1].text());
    let text: String =
        all.chunks(2).filter(|pair| !["dir", "port", "bind"].contains(&&*pair[0].text())).map(line).collect();
    let server = start_with(&text);
    assert_eq!(server.info("cairn_durability"), "synced");
}

#[test]
#[ignore = "needs redis-cli"]
fn a_rewritten_file_starts_with_the_same_values() {
    let mut server = start_with(
        "# mine\nnotify-keyspace-events \"\"\ndbfilename \"my dump.rdb\"\nproc-title-template \"{title} x\"\n",
    );
    let mut client = server.client();
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"requirepass", b"\xff\" x"]), Value::ok());
    assert_eq!(client.call(&[b"CONFIG", b"SET", b"requirepass", b""]), Value::ok());
    assert_eq!(
        client.call(&[b"CONFIG", b"SET", b"locale-collate", b"a \"b' \\c", b"save", b"60 10 300 1"]),
        Value::ok()
    );
    assert_eq!(client.run("CONFIG REWRITE"), Value::ok());
    let before = directives(server.port);
    assert!(before.contains("my dump.rdb"), "{before}");
    server.kill();
    server.restart();
    assert_eq!(directives(server.port), before);
}

#[test]
#[ignore = "needs redis-cli and Valkey"]
fn a_renamed_command_has_its_new_name_alone() {
    const SCRIPT: &str = "CONFIG GET port\nhidden\nhidden foo\nhidden GET\nFLUSHALL\nflushall x y\nPUT a 1\nSET a 2\nget a\nFETCH a\n\
                          FETCH\nMULTI\nPUT a 3\nFETCH a\nEXEC\nMULTI\nGET a\nEXEC\nCOMMAND INFO get flushall\nCOMMAND GETKEYS FETCH a\n\
                          COMMAND GETKEYS GET a\nhidden SET timeout 0\n";
    let renames = "rename-command CONFIG hidden\nrename-command FLUSHALL \"\"\nrename-command SET PUT\nrename-command GET Fetch\n\
                   rename-command EVAL \"\"\n";
    let mut server = start_with(renames);
    let flags: Vec<String> = renames
        .replace('"', "")
        .lines()
        .flat_map(|line| {
            let mut words = line.split(' ').map(str::to_owned);
            let name = words.next().map(|name| format!("--{name}"));
            name.into_iter().chain(words).collect::<Vec<_>>()
        })
        .collect();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let valkey = Valkey::start(&flags);
    assert_eq!(redis_cli(server.port, &[], SCRIPT), redis_cli(valkey.port, &[], SCRIPT));

    // The log has the original name of the command, because a later start may not know the new one.
    server.kill();
    fs::write(server.directory().join(FILE), "").expect("the test's directory is writable");
    server.restart();
    assert_eq!(server.client().run("GET a").text(), "3");
}

const RENAMES: [&str; 2] = ["rename-command FLUSHALL \"\"", "rename-command INCR BUMP"];

/// Runs a script that returns the result of `calls`.
fn eval(client: &mut Client, calls: &str) -> Value {
    client.call(&[b"EVAL", format!("return {calls}").as_bytes(), b"0"])
}

#[test]
fn scripts_use_the_same_names_as_clients() {
    let nodes = Nodes::create_with(3, 0, &[RENAMES[0], RENAMES[1], &format!("proxy-port {FREE_PORT}")]);
    let mut direct = nodes.client(nodes.master_of(0, "a"));
    let mut proxy = Client::connect(nodes.proxy_port(0));
    // The script is tried as a read, then evaluated by the master, and then run across shards.
    for (count, first) in [(1, "true"), (3, "redis.call('bump','a')"), (5, "redis.call('bump','b')")] {
        let client = if count < 5 { &mut direct } else { &mut proxy };
        for call in ["redis.call('flushall')", "redis.call('incr','a')"] {
            let reply = eval(client, &format!("{first} and redis.call('exists','a') and {call}"));
            assert!(reply.is_error("ERR Unknown command called from script"), "{first}, {call}: {reply:?}");
        }
        assert!(
            matches!(eval(client, &format!("{first} and redis.call('bump','a')")), Value::Integer(n) if n >= count)
        );
    }
}

#[test]
fn a_sidecar_discards_a_transaction_whose_command_was_disabled_meanwhile() {
    let port = free_port();
    let mut member = Server::launch(CAIRN, port, Directory::new(), vec!["--initial-members".to_owned(), address(port)]);
    let sidecar = proxy_only::start(&[port], &[]);
    let mut client = sidecar.client();
    assert_eq!(["SET a 1", "MULTI", "INCR a"].map(|line| client.run(line).text()), ["OK", "OK", "QUEUED"]);
    member.kill();
    fs::write(member.directory().join(FILE), RENAMES[1]).expect("it is the test's");
    member.restart();
    wait_for("the new names", || (sidecar.client().run("BUMP b") == Value::Integer(1)).then_some(()));
    assert!(client.run("EXEC").is_error("EXECABORT"));
    assert_eq!(client.run("GET a").text(), "1");
}

#[test]
fn a_script_in_the_log_calls_no_renamed_command() {
    let server = start_with(&format!("{}\nhold-formats 0.3.0\n", RENAMES.join("\n")));
    let mut client = server.client();
    assert_eq!(eval(&mut client, "redis.call('set','a',1)"), Value::ok());
    assert!(
        eval(&mut client, "redis.call('set','a',2) and redis.pcall('flushall')").is_error("ERR the script was undone")
    );
    assert_eq!(client.run("GET a").text(), "1");
}

#[test]
fn a_unix_socket_serves_who_may_use_it() {
    let directory = Directory::new();
    let path = directory.join("cairn.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).expect("a socket that its server has left"));
    let mut server = start_in(directory, "unixsocket cairn.sock\nunixsocketperm 700\n");
    let mode = fs::metadata(&path).expect("the socket is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    let mut client = UnixStream::connect(&path).expect("it listens");
    client.write_all(b"SET a 1\r\nCLIENT INFO\r\n").expect("it reads");
    let mut said = Vec::new();
    let shown = format!("addr={}:0 ", path.display());
    let mut room = [0; 4096];
    while !String::from_utf8_lossy(&said).contains(&shown) {
        let count = client.read(&mut room).expect("it answers");
        assert!(count > 0, "it closed: {}", String::from_utf8_lossy(&said));
        said.extend_from_slice(&room[..count]);
    }
    assert!(said.starts_with(b"+OK\r\n") && String::from_utf8_lossy(&said).contains(" flags=U "));
    assert_eq!(server.client().run("GET a").text(), "1");

    let (port, other) = (free_port(), Directory::new());
    let socket = path.display().to_string();
    let refused =
        command(CAIRN, port, &other, &["--unixsocket".to_owned(), socket]).output().expect("the server's binary");
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && said.contains("another process does"), "{said}");

    server.process().signal(Signal::TERM);
    assert!(server.process().end().success());
    assert!(!path.exists(), "it is removed at a clean exit");
}

#[test]
fn outgoing_connections_come_from_bind_source_addr() {
    let (master, peer) = (free_port(), free_port());
    let source = "bind-source-addr 127.0.0.7\n";
    let listeners = [master, peer + 10_000].map(|port| TcpListener::bind(wire::local(port)).expect("it is free"));
    let _replica = start_with(&format!("{source}replicaof 127.0.0.1 {master}"));
    let (port, directory) = (free_port(), Directory::new());
    fs::write(directory.join(FILE), format!("{source}initial-members 127.0.0.1:{port} 127.0.0.1:{peer}"))
        .expect("the test's directory is writable");
    let _member = Server::launch(CAIRN, port, directory, Vec::new());
    for listener in listeners {
        listener.set_nonblocking(true).expect("it is a socket");
        let (_, from) = wait_for("a connection", || listener.accept().ok());
        assert_eq!(from.ip().to_string(), "127.0.0.7");
    }
}

#[test]
fn a_rotated_log_begins_anew() {
    let mut server = start_with("logfile cairn.log\n");
    let (log, old) = (server.directory().join("cairn.log"), server.directory().join("cairn.log.1"));
    wait_for("a log", || fs::read_to_string(&log).ok()?.contains("Ready to accept").then_some(()));
    fs::rename(&log, &old).expect("it is there");
    server.process().signal(Signal::HUP);
    wait_for("a new log", || fs::read_to_string(&log).ok()?.contains("reopened").then_some(()));
    assert!(answers(server.port));
}

#[test]
fn systemd_hears_of_a_ready_server() {
    let directory = Directory::new();
    let socket = UnixDatagram::bind(directory.join("notify")).expect("the test's directory is writable");
    socket.set_read_timeout(Some(crate::harness::TIMEOUT)).expect("it is a socket");
    let port = free_port();
    let mut server = command(CAIRN, port, &directory, &["--supervised".to_owned(), "systemd".to_owned()]);
    server.env("NOTIFY_SOCKET", directory.join("notify"));
    let _server = Process::start(server, &directory.join("log"));
    let mut told = std::iter::repeat_with(|| {
        let mut message = [0; 100];
        let count = socket.recv(&mut message).expect("a word to systemd");
        String::from_utf8_lossy(&message[..count]).into_owned()
    });
    assert_eq!(told.next().as_deref(), Some("STATUS=the data is being loaded"));
    assert_eq!(told.find(|message| !message.starts_with("STATUS=")).as_deref(), Some("READY=1"));
    assert!(answers(port));
}

#[test]
#[ignore = "needs redis-cli and Valkey"]
fn shutdown_refuses_what_contradicts_itself() {
    const SCRIPT: &str = "SHUTDOWN NOSAVE SAVE\nSHUTDOWN SAVE ABORT\nSHUTDOWN ABORT NOW\nSHUTDOWN ABORT\nSHUTDOWN foo\nSHUTDOWN NOW foo\n\
                          SHUTDOWN NOW ABORT\nSHUTDOWN SAFE ABORT\nSHUTDOWN FAILOVER\nSHUTDOWN NOW SAFE FAILOVER\n";
    let (server, valkey) = (Server::start(&[]), Valkey::start(&[]));
    assert_eq!(redis_cli(server.port, &[], SCRIPT), redis_cli(valkey.port, &[], SCRIPT));
}

#[test]
fn durability_is_relaxed_only_by_who_means_it_and_until_always_is_set() {
    let mut server = start_with("appendonly no\nappendfsync everysec\n");
    let in_force = |server: &Server| {
        let shown = server.client().run("CONFIG GET appendfsync").elements()[1].text();
        (shown, server.info("cairn_durability"))
    };
    let [synced, relaxed] = [("always", "synced"), ("everysec", "relaxed")].map(|(a, b)| (a.to_owned(), b.to_owned()));
    wait_for_word(&mut server, "appendfsync counts only together with 'appendonly yes'");
    wait_for_word(&mut server, "durability is synced");
    assert_eq!(in_force(&server), synced);

    assert_eq!(server.client().run("CONFIG SET appendfsync everysec"), Value::ok());
    assert_eq!(in_force(&server), relaxed);
    wait_for_word(&mut server, "durability is relaxed");
    // The setting persists, with the same file and without one, and each start logs it.
    for text in ["appendonly no\nappendfsync everysec\n", ""] {
        server.process().signal(Signal::TERM);
        server.process().end();
        fs::write(server.directory().join(FILE), text).expect("the test's directory is writable");
        fs::write(server.directory().join("log"), "").expect("the test's directory is writable");
        server.restart();
        wait_for_word(&mut server, "durability is relaxed");
        assert_eq!(in_force(&server), relaxed);
    }
    assert_eq!(server.client().run("CONFIG SET appendfsync always"), Value::ok());
    assert_eq!(in_force(&server), synced);
    // A file can explicitly relax the setting again, and make it strict again.
    let files =
        [("", &synced), ("appendonly yes\nappendfsync everysec\n", &relaxed), ("appendfsync always\n", &synced)];
    for (text, expected) in files {
        server.process().signal(Signal::TERM);
        server.process().end();
        fs::write(server.directory().join(FILE), text).expect("the test's directory is writable");
        server.restart();
        wait_for("the file's durability", || (in_force(&server) == *expected).then_some(()));
    }
}

#[test]
fn a_node_of_a_cluster_says_how_a_file_of_redis_gets_in() {
    let directory = Directory::new();
    fs::create_dir(directory.join("data")).expect("the test's directory is writable");
    fs::write(directory.join("data/dump.rdb"), "REDIS0011").expect("the test's directory is writable");
    let mut server = start_in(directory, "cluster-enabled yes");
    wait_for_word(&mut server, "data/dump.rdb was NOT loaded, because this node does not stand alone");
    wait_for_word(&mut server, "cairn-admin import ");
}

#[test]
fn the_allocator_is_set_whoever_has_built_the_server() {
    let (port, directory) = (free_port(), Directory::new());
    let mut server = command(CAIRN, port, &directory, &[]);
    // The operator's own options are added last, and win.
    server.env("_RJEM_MALLOC_CONF", "narenas:3");
    let _server = Process::start(server, &directory.join("log"));
    wait_for("a server", || answers(port).then_some(()));
    let said = Client::connect(port).run("MEMORY MALLOC-STATS").text();
    let given =
        said.lines().find(|line| line.contains("Environment variable")).expect("jemalloc shows what it was told");
    assert!(given.contains("lg_tcache_max:10,tcache_nslots_small_max:16,cache_oblivious:false,narenas:3"), "{given}");
    for set in ["opt.narenas: 3", "opt.tcache_max: 1024", "opt.tcache_nslots_small_max: 16"] {
        assert!(said.contains(set), "{set} is missing in:\n{said}");
    }
}
