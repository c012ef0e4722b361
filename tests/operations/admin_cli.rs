//! `cairn-admin` and the admin API with single and replicated servers. `cluster/admin_cli.rs` has clusters.

use std::fs;
use std::process::Command;

use crate::harness::nodes::address;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, FILE, answers, free_port};
use crate::harness::tools::{Valkey, python_script};
use crate::harness::{Directory, Server, Value, outside_program, skip, wait_for};
use crate::security::tls::Authority;

/// `cairn-admin`, with the flags that name its target nodes.
pub(crate) struct Admin(String);

impl Admin {
    pub(crate) fn of<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Self {
        let hosts: Vec<String> = servers.into_iter().map(|server| address(port_of(server, "admin-port"))).collect();
        Self(format!("--host {}", hosts.join(",")))
    }

    pub(crate) fn at(admin_port: u16) -> Self {
        Self(format!("--host {}", address(admin_port)))
    }

    /// For the commands that work on files.
    pub(crate) fn offline() -> Self {
        Self("--host 127.0.0.1:1".to_owned())
    }

    fn with(&self, flags: &str) -> Self {
        Self(format!("{} {flags}", self.0))
    }

    /// The exit code, standard output and standard error.
    pub(crate) fn run(&self, line: &str) -> (i32, String, String) {
        let words = self.0.split(' ').chain(line.split(' '));
        let output = Command::new(env!("CARGO_BIN_EXE_cairn-admin")).args(words).output().expect("it is built");
        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        (output.status.code().expect("nobody kills it"), out, errors)
    }

    #[track_caller]
    pub(crate) fn says(&self, line: &str, code: i32, text: &str) {
        let (ended, out, errors) = self.run(line);
        assert!(ended == code && (out.contains(text) || errors.contains(text)), "{line}: {ended}\n{out}{errors}");
    }

    #[track_caller]
    pub(crate) fn does(&self, line: &str) {
        self.says(line, 0, "Done.");
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> serde_json::Value {
        let (code, out, errors) = self.with("--json").run(line);
        assert_eq!(code, 0, "{line}: {out}{errors}");
        serde_json::from_str(&out).expect("it prints JSON")
    }

    /// Waits until `status` has this exit code and prints this text.
    pub(crate) fn await_status(&self, code: i32, text: &str) {
        let mut last = String::new();
        wait_for(text, || {
            let (ended, out, _) = self.run("status");
            // Warnings have two lines each, and do not count.
            assert!(out.lines().count() <= 10 + 2 * out.matches("\n- warning").count(), "{out}");
            if out != last {
                eprint!("{out}");
            }
            last = out;
            (ended == code && last.contains(text)).then_some(())
        });
    }

    pub(crate) fn await_well(&self) {
        self.await_status(0, "all is well");
    }
}

pub(crate) fn port_of(server: &Server, directive: &str) -> u16 {
    server.client().run(&format!("CONFIG GET {directive}")).elements()[1].text().parse().expect("a port")
}

/// The three voters of a replicated server, each with its own admin ports.
fn replicated() -> (Vec<Server>, Admin, Room) {
    let (room, ports) = (Room::take(3), [(); 3].map(|()| free_port()));
    let servers = ports.map(|port| {
        let own = ["admin", "http", "sentinel"].map(|name| format!("{name}-port {}\n", free_port())).concat();
        let directory = Directory::new();
        fs::write(directory.join(FILE), format!("{own}initial-members {}", ports.map(address).join(" ")))
            .expect("it is writable");
        Server::launch(CAIRN, port, directory, Vec::new())
    });
    wait_for("three servers", || ports.into_iter().all(answers).then_some(()));
    let admin = Admin::of(&servers);
    admin.await_well();
    (servers.into(), admin, room)
}

fn master(servers: &[Server]) -> usize {
    wait_for("a master", || servers.iter().position(|server| server.info("role") == "master"))
}

#[test]
fn a_lone_server_is_named_by_its_current_port() {
    let mut server = Server::start(&["--admin-port", &free_port().to_string()]);
    server.kill();
    server.move_away();
    let admin = Admin::of([&server]);
    admin.await_well();
    assert_eq!(admin.json("status")["nodes"][0]["address"], address(server.port));
}

#[test]
fn a_lone_server_does_not_join_itself() {
    let server = Server::start(&["--admin-port", &free_port().to_string()]);
    Admin::of([&server]).says(&format!("join {}", address(server.port)), 1, "name a member of the shard with --host");
}

#[test]
fn the_log_and_the_status_warn_about_the_configuration() {
    const RELAXED: &str = "durability is relaxed: appendonly yes with appendfsync everysec acknowledges writes before";
    let flags = format!("--admin-port {} --appendonly yes --appendfsync everysec --oom-score-adj yes", free_port());
    let mut server = Server::start(&flags.split(' ').collect::<Vec<_>>());
    let (admin, mut client) = (Admin::of([&server]), server.client());
    assert_eq!(client.run("CONFIG SET slave-ignore-maxmemory no"), Value::ok());
    for text in
        [RELAXED, "oom-score-adj other than no is not supported", "replica-ignore-maxmemory no is not supported"]
    {
        admin.await_status(0, &format!("- warning: {text}"));
        wait_for(text, || server.process().output().contains(text).then_some(()));
    }
    assert_eq!(admin.json("status")["warnings"][0]["directive"], "appendfsync");
    assert_eq!(client.run("CONFIG SET appendfsync always oom-score-adj no slave-ignore-maxmemory yes"), Value::ok());
    admin.await_well();
    assert_eq!(client.run("CONFIG SET min-replicas-to-write 1"), Value::ok());
    admin.says("status", 6, "refuses writes: it has fewer good replicas than min-replicas-to-write");
}

#[test]
fn a_repeated_failover_changes_nothing_and_set_works_without_a_node() {
    let (mut servers, admin, _room) = replicated();
    let first = master(&servers);
    let (next, third) = ((first + 1) % 3, (first + 2) % 3);
    for (flag, named) in [("--to", next), ("--from", next)] {
        let failover = format!("failover {flag} {}", address(servers[named].port));
        admin.does(&failover);
        admin.await_well();
        admin.says(&failover, 0, "nothing to do");
        assert_eq!(master(&servers) == next, flag == "--to");
    }
    servers[third].kill();
    admin.await_status(5, "does not answer");
    admin.says("set maxclients 77 --save", 5, &format!("NOT done on {}", address(servers[third].port)));
    admin.says("set slowlog-max-len 7", 0, "when it returns");
    assert_eq!(servers[next].client().run("CONFIG GET maxclients").elements()[1].text(), "77");
    servers[third].restart();
    let value = || servers[third].client().run("CONFIG GET slowlog-max-len").elements()[1].text();
    wait_for("the value on the node that was down", || (value() == "7").then_some(()));
}

#[test]
fn a_node_at_maxclients_is_skipped_for_the_next_host() {
    let [full, free] = [(); 2].map(|()| Server::start(&["--admin-port", &free_port().to_string()]));
    let only_full = Admin::of([&full]);
    let both = Admin::of([&full, &free]);
    let mut client = full.client();
    assert_eq!(client.run("CONFIG SET maxclients 1"), Value::ok());
    only_full.says("status", 1, "max number of clients reached");
    both.says("nodes", 0, &address(free.port));
}

#[test]
fn no_node_is_restarted_with_a_bad_file() {
    let (port, directory) = (free_port(), Directory::new());
    let (file, text) = (directory.join(FILE), format!("admin-port {}\n", free_port()));
    fs::write(&file, &text).expect("it is writable");
    let server = Server::launch(CAIRN, port, directory, Vec::new());
    wait_for("the server", || answers(port).then_some(()));
    let (admin, run_id) = (Admin::of([&server]), server.info("run_id"));
    admin.await_well();
    fs::write(&file, format!("{text}maxmemory plenty\n")).expect("it is writable");
    admin.says("upgrade --all", 1, "maxmemory");
    assert_eq!(server.info("run_id"), run_id);
    // Under systemd, the exit code stops the restarts.
    let started = Command::new(CAIRN).arg(&file).env("NOTIFY_SOCKET", "/nonexistent").output().expect("it is built");
    assert_eq!(started.status.code(), Some(78));
}

#[test]
fn rules_of_users_and_the_audit_log_cover_calls() {
    let server = Server::start(&["--admin-port", &free_port().to_string(), "--audit-log-file", "stdout"]);
    let (admin, mut client, mut server) = (Admin::of([&server]), server.client(), server);
    admin.says("set-user eve on wrong", 1, "wrong");
    admin.does("set-user viewer on >hunter2 +admin|status");
    admin.does("set requirepass sesame");
    admin.says("status", 4, "CAIRNADMIN_PASSWORD");
    admin.says("--password wrong status", 4, "invalid username-password");
    let viewer = admin.with("--user viewer --password hunter2");
    assert_eq!(viewer.json("status")["allowed_calls"], serde_json::json!(["status"]));
    viewer.says("set maxclients 5", 4, "admin|set");
    viewer.says("events --follow", 4, "admin|events");
    assert_eq!(client.run("AUTH sesame"), Value::ok());
    assert!(client.run("ACL LOG 1").elements()[0].elements().contains(&Value::bulk("admin|events")));
    let admin = admin.with("--password sesame");
    admin.says("activity", 0, "admin|set");
    assert!(!admin.json("settings").to_string().contains("sesame"));
    admin.does("delete-user viewer");
    viewer.says("status", 4, "invalid username-password");
    let log = wait_for("the audit log", || {
        Some(server.process().output()).filter(|log| log.matches("name=viewer").count() == 2)
    });
    assert!(!log.contains("hunter2") && !log.contains("sesame"), "{log}");
    server.kill();
    admin.says("status", 3, "No node answers");
}

#[test]
fn pages_of_other_sites_cannot_call_the_console() {
    let port = free_port();
    let _server = Server::start(&["--http-port", &port.to_string()]);
    for (call, host, kind, status) in [
        ("status", "localhost:1", "application/json", 200),
        ("status", "[::1]", "application/json", 200),
        ("status", "localhost", "text/plain", 415),
        ("status", "other.example", "application/json", 403),
        ("setuser", "localhost", "application/json", 400),
    ] {
        let fields = format!("Host: {host}\r\nContent-Type: {kind}\r\nContent-Length: 2\r\nConnection: close");
        let (head, _) =
            crate::operations::metrics::ask(port, &format!("POST /api/{call} HTTP/1.1\r\n{fields}\r\n\r\n{{}}"));
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")) && head.contains("default-src 'none'"), "{head}");
    }
}

#[test]
#[ignore = "needs OpenSSL"]
fn a_certificate_logs_in() {
    let (authority, port) = (Authority::new(), free_port().to_string());
    let server = authority.server_with(&["--admin-port", &port, "--tls-admin", "yes", "--tls-auth-clients-user", "CN"]);
    assert_eq!(server.client().run("ACL SETUSER client on +admin|status"), Value::ok());
    let [ca, certificate, key] = ["ca.crt", "client.crt", "client.key"].map(|file| authority.path(file));
    let plain = Admin::of([&server]);
    plain.says("status", 3, "--cacert");
    plain.says(&format!("--cacert {ca} status"), 3, "--cert");
    plain.says(&format!("--cacert {key} status"), 1, "no certificate");
    let certified = plain.with(&format!("--cacert {ca} --cert {certificate} --key {key}"));
    certified.says("status", 0, "all is well");
    certified.says("users", 4, "User client");
}

#[test]
fn a_recovery_needs_no_permission_for_the_status() {
    let server = Server::start(&["--admin-port", &free_port().to_string()]);
    assert_eq!(server.client().run("ACL SETUSER rescuer on >secret +admin|recover"), Value::ok());
    let (code, _, errors) = Admin::of([&server]).run("--user rescuer --password secret recover --force");
    let has_reached_node = errors.contains("there is nothing to recover");
    assert!(code == 1 && has_reached_node && errors.contains("no other host is asked"), "{code}: {errors}");
}

#[test]
#[ignore = "needs Valkey"]
fn data_is_imported_saved_and_restored() {
    let (source, directory) = (Valkey::start(&[]), Directory::new());
    let backups = directory.join("backups").display().to_string();
    let server = Server::start(&["--admin-port", &free_port().to_string(), "--backup-dir", &backups]);
    let (admin, mut client) = (Admin::of([&server]), server.client());
    for line in ["SETRANGE big 100000 x", "SET small 1", "CONFIG SET requirepass theirs"] {
        source.client().run(line);
    }
    admin.does("set requirepass ours");
    assert_eq!(client.run("AUTH ours"), Value::ok());
    let admin = admin.with("--password ours");
    admin.says(&format!("import redis://:wrong@{}", address(source.port)), 1, "failed");
    admin.does(&format!("import redis://:theirs@{}", address(source.port)));
    assert_eq!(admin.json("big-keys")["keys"][0]["name"], "big");
    admin.does("backup");
    assert_eq!(client.run("FLUSHALL"), Value::ok());
    admin.does(&format!("restore {backups}"));
    assert_eq!(client.run("GET small"), Value::bulk("1"));
}

#[test]
fn a_replicated_server_is_recovered_only_when_its_majority_is_lost() {
    let (mut servers, admin, _room) = replicated();
    let left = servers.remove(master(&servers));
    assert_eq!(left.client().run("SET a 1"), Value::ok());
    admin.says("recover --force", 1, "nothing to recover");
    servers.iter_mut().for_each(Server::kill);
    admin.await_status(6, "has lost its majority");
    admin.says("recover", 1, "--force");
    admin.does("recover --force");
    admin.await_status(5, "its other initial-members have not joined");
    assert_eq!(left.client().run("INCR a"), Value::Integer(2));
}

#[test]
#[ignore = "needs Redis 7"]
fn a_stock_sentinel_follows_the_master() {
    let (servers, admin, _room) = replicated();
    let (directory, first) = (Directory::new(), servers[master(&servers)].port);
    fs::create_dir(directory.join("data")).expect("it is writable");
    fs::write(directory.join(FILE), format!("bind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 {first} 1\n"))
        .expect("it is writable");
    let sentinel = Server::launch("redis-server", free_port(), directory, vec!["--sentinel".to_owned()]);
    let ask = |line: &str| answers(sentinel.port).then(|| sentinel.client().run(line).elements());
    wait_for("a Sentinel that knows the replicas", || {
        ask("SENTINEL REPLICAS mymaster").filter(|known| known.len() == 2)
    });
    admin.does(&format!("failover {}", address(first)));
    let next = wait_for("another master", || Some(&servers[master(&servers)]).filter(|next| next.port != first));
    let is_next = |told: &Vec<Value>| told[1].text() == next.port.to_string();
    wait_for("a Sentinel that follows", || ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").filter(is_next));
    assert_eq!(next.client().run("SET a 1"), Value::ok());
}

#[test]
#[ignore = "needs Chromium and Python"]
fn the_console_shows_a_failover_and_an_outage() {
    if outside_program("chromedriver").arg("--version").output().is_err() {
        skip("debian-package", "chromium-driver is not installed");
        return;
    }
    let (mut servers, admin, _room) = replicated();
    let at = master(&servers);
    servers.rotate_left(at);
    let mut console = python_script("console.py");
    console.arg(free_port().to_string());
    for server in &mut servers {
        console
            .args([port_of(server, "http-port").into(), server.process().id()].map(|number: u32| number.to_string()));
    }
    assert_eq!(servers[0].client().run("SET <b>bold</b> 1"), Value::ok());
    admin.does("set-user viewer on >look +admin|status");
    admin.does("set requirepass sesame --save");
    assert!(console.status().expect("a Python that starts").success());
}
