//! Users that an operator changes in the files of a node, and that apply after its restart.

use std::fs;
use std::path::Path;

use crate::harness::nodes::Nodes;
use crate::harness::server::FILE;
use crate::harness::trio::Trio;
use crate::harness::{Client, Directory, Server, TIMEOUT, Value, wait_for, wire};

fn write(path: &Path, text: &str) {
    fs::write(path, text).expect("it is the test's");
}

fn run_all(server: &Server, lines: &[&str]) {
    let mut client = server.client();
    for line in lines {
        wait_for(line, || (client.run(line) == Value::ok()).then_some(()));
    }
}

fn logs_in(server: &Server, login: &str) -> bool {
    let mut client = wait_for("a connection", || Client::try_connect(wire::local(server.port), TIMEOUT).ok());
    client.run(&format!("AUTH {login}")) == Value::ok()
}

/// Restarts the server, and waits until it has loaded its data.
fn restart(server: &mut Server, login: &str) {
    server.kill();
    server.relaunch();
    wait_for("a server that serves", || {
        let mut client = Client::try_connect(wire::local(server.port), TIMEOUT).ok()?;
        assert_eq!(client.run(&format!("AUTH {login}")), Value::ok());
        (client.run("PING").text() == "PONG").then_some(())
    });
}

#[test]
fn edited_users_follow_the_file_and_the_others_keep_what_commands_have_set() {
    let mut server = Server::start(&[]);
    let file = server.directory().join(FILE);
    let users = |admin: &str, rest: &str| format!("user admin on >{admin} +@all\nuser app on >filed +get\n{rest}");
    run_all(&server, &["ACL SETUSER metrics on >pw"]);
    write(&file, &users("first", "user default off\nuser gone on >pw\n"));
    restart(&mut server, "admin first");
    run_all(&server, &["AUTH admin first", "ACL SETUSER app resetpass >commanded"]);

    write(&file, &users("second", "user new on >pw\n"));
    // The second restart finds no edit.
    for _ in 0..2 {
        restart(&mut server, "admin second");
        for login in ["new pw", "app commanded", "metrics pw"] {
            assert!(logs_in(&server, login), "{login}");
        }
        for login in ["admin first", "gone pw", "app filed"] {
            assert!(!logs_in(&server, login), "{login}");
        }
        assert!(server.client().run("PING").is_error("NOAUTH"), "a deleted line opens nothing");
    }

    // What CONFIG REWRITE has written is no edit, and neither is a start without the file.
    run_all(&server, &["AUTH admin second", "CONFIG REWRITE", "ACL SETUSER app resetpass >later"]);
    restart(&mut server, "admin second");
    assert!(logs_in(&server, "app later"));
    fs::remove_file(&file).expect("it is there");
    restart(&mut server, "admin second");
    run_all(&server, &["AUTH admin second", "ACL SETUSER app"]);
    assert!(logs_in(&server, "app later") && logs_in(&server, "new pw"));
}

#[test]
fn an_edit_on_one_node_reaches_all_and_undoes_no_later_command() {
    let files = Directory::new();
    let path = files.join("users.acl");
    let check = |nodes: &mut [Server]| {
        let all_accept = |nodes: &[Server], login| nodes.iter().all(|node| logs_in(node, login)).then_some(());
        run_all(&nodes[0], &["ACL SETUSER bob on >pw", "ACL SAVE"]);
        write(&path, "user ann on >second\n");
        restart(&mut nodes[0], "default any");
        wait_for("the edit on all nodes", || all_accept(nodes, "ann second"));
        assert!(nodes.iter().all(|node| !logs_in(node, "ann first") && !logs_in(node, "bob pw")));

        write(&path, "user ann on >third\n");
        run_all(&nodes[0], &["ACL LOAD", "ACL SETUSER ann resetpass >fourth"]);
        restart(&mut nodes[1], "default any");
        run_all(&nodes[1], &["ACL SETUSER ann"]);
        assert!(all_accept(nodes, "ann fourth").is_some());
    };
    write(&path, "user ann on >first\n");
    check(&mut Trio::start(&["--aclfile", &path.display().to_string()]).nodes);
    write(&path, "user ann on >first\n");
    check(&mut Nodes::create_with(3, 0, &[&format!("aclfile {}", path.display())]).list);
}

#[test]
fn an_edit_reaches_servers_that_have_never_run_an_acl_command() {
    let files = Directory::new();
    let path = files.join("users.acl");
    write(&path, "user ann on >first\nuser gone on >pw\n");
    let mut trio = Trio::start(&["--aclfile", &path.display().to_string()]);
    write(&path, "user ann on >second\n");
    restart(&mut trio.nodes[0], "default any");
    wait_for("the edit on all nodes", || trio.nodes.iter().all(|node| logs_in(node, "ann second")).then_some(()));
    assert!(trio.nodes.iter().all(|node| !logs_in(node, "ann first") && !logs_in(node, "gone pw")));
}

#[test]
fn an_edit_does_not_undo_the_first_command_after_the_start() {
    let mut server = Server::start(&[]);
    // The command races with the start, which shares the edit.
    for round in 0..20 {
        write(&server.directory().join(FILE), &format!("user app on >filed{round}\n"));
        server.kill();
        server.relaunch();
        let mut client = wait_for("a connection", || Client::try_connect(wire::local(server.port), TIMEOUT).ok());
        let mut is_set = |_| client.run("ACL SETUSER app resetpass >commanded") == Value::ok();
        wait_for("the change", || (0..1000).any(&mut is_set).then_some(()));
        run_all(&server, &[&format!("ACL SETUSER other{round}")]);
        assert!(logs_in(&server, "app commanded"), "round {round}");
    }
}

#[test]
fn a_changed_requirepass_replaces_what_a_command_has_set() {
    let mut server = Server::start_with_password("first", &[]);
    for (old, rules, new) in [("first", "nopass", "second"), ("second", "resetpass >other", "third")] {
        run_all(&server, &[&format!("AUTH {old}"), &format!("ACL SETUSER default {rules} -flushall")]);
        restart(&mut server, "default other");
        server.replace_argument(old, new);
        restart(&mut server, new);
        assert!(!logs_in(&server, "default other"));
    }
    let mut client = server.client();
    assert!(client.run("AUTH third") == Value::ok() && client.run("FLUSHALL").is_error("NOPERM"));
}

#[test]
fn a_changed_requirepass_replaces_the_password_from_acl_save() {
    let files = Directory::new();
    let path = files.join("users.acl");
    write(&path, "");
    let mut server = Server::start_with_password("first", &["--aclfile", path.to_str().unwrap()]);
    run_all(&server, &["AUTH first", "ACL SETUSER default resetpass >saved", "ACL SAVE"]);
    let mut old = "first".to_owned();
    // Each kill races with the start before it, which shares and saves the edit.
    for new in (0..20).map(|round| format!("password{}", round / 2)) {
        server.replace_argument(&old, &new);
        restart(&mut server, &new);
        assert!(!logs_in(&server, "saved"));
        old = new;
    }
}

#[test]
fn an_edit_in_all_files_applies_only_once() {
    let mut nodes = Nodes::create_with(3, 0, &[]);
    for server in &nodes.list {
        let file = server.directory().join(FILE);
        write(&file, &(fs::read_to_string(&file).unwrap() + "\nuser joe on >secret\n"));
    }
    restart(&mut nodes.list[0], "default any");
    wait_for("the edit", || logs_in(&nodes.list[1], "joe secret").then_some(()));
    wait_for("the deletion", || (!nodes.client(1).run("ACL DELUSER joe").is_error("")).then_some(()));
    restart(&mut nodes.list[1], "default any");
    assert!(!logs_in(&nodes.list[1], "joe secret"));
}

fn edit(server: &Server, old: &str, new: &str) {
    let file = server.directory().join(FILE);
    let text = fs::read_to_string(&file).expect("it is there");
    assert!(text.contains(old), "{text}");
    write(&file, &text.replace(old, new));
}

/// Starts a server whose file has these lines.
fn start_with(lines: &str) -> Server {
    let mut server = Server::start(&[]);
    write(&server.directory().join(FILE), &format!("user admin on >pw +@all\n{lines}"));
    restart(&mut server, "admin pw");
    server
}

fn await_log(server: &mut Server, text: &str) {
    wait_for(text, || server.process().output().contains(text).then_some(()));
}

#[test]
fn a_directive_that_changes_the_meaning_of_a_line_is_no_edit_of_it() {
    let mut server = start_with("acl-pubsub-default allchannels\nuser ann on >old\n");
    run_all(&server, &["ACL SETUSER ann resetpass >new"]);
    edit(&server, "allchannels", "resetchannels");
    restart(&mut server, "admin pw");
    assert!(logs_in(&server, "ann new") && !logs_in(&server, "ann old"));
}

#[test]
fn the_later_of_an_edit_and_a_command_wins() {
    let mut server = start_with("user ann on >old +@all\nuser bob on >old +get\n");
    edit(&server, ">old +@all", ">old +@all -keys");
    run_all(&server, &["ACL SETUSER ann resetpass >new"]);
    // An edit of another line does not make that of ann new.
    edit(&server, ">old +get", ">edited +get");
    restart(&mut server, "admin pw");
    assert!(logs_in(&server, "ann new") && !logs_in(&server, "ann old") && logs_in(&server, "bob edited"));
    await_log(&mut server, "edited or last readable, so their edits are NOT applied");

    edit(&server, ">old +@all", ">again +@all");
    restart(&mut server, "admin pw");
    assert!(logs_in(&server, "ann again") && !logs_in(&server, "ann new"));
}

#[test]
fn a_command_wins_over_an_edit_that_was_undone_or_could_not_be_read() {
    let mut server = start_with("user ann on >old +@all\nuser bob on >old +get\n");
    edit(&server, ">old +@all", ">old +@all -keys");
    run_all(&server, &["ACL SETUSER ann resetpass >new"]);
    edit(&server, " -keys", "");
    edit(&server, "+get", "+get +typo");
    run_all(&server, &["ACL SETUSER bob resetpass >new"]);
    edit(&server, "+typo", "+set");
    restart(&mut server, "admin pw");
    assert!(logs_in(&server, "ann new") && logs_in(&server, "bob new"));
}

#[test]
fn a_command_wins_over_an_earlier_edit_of_requirepass() {
    for (rules, accepted) in [("resetpass >commanded", "default commanded"), ("nopass", "default any")] {
        let mut server = start_with("requirepass first\n");
        edit(&server, "first", "second");
        run_all(&server, &["AUTH admin pw", &format!("ACL SETUSER default {rules}")]);
        restart(&mut server, "admin pw");
        assert!(logs_in(&server, accepted), "{rules}");
        await_log(&mut server, "edited or last readable, so their edits are NOT applied");

        edit(&server, "second", "third");
        restart(&mut server, "admin pw");
        assert!(logs_in(&server, "default third") && !logs_in(&server, accepted));
    }
}

#[test]
fn a_node_that_was_down_does_not_undo_a_command_with_its_requirepass() {
    let mut nodes = Nodes::create_with(3, 0, &["user admin on >pw +@all"]);
    run_all(&nodes.list[0], &["ACL SETUSER default >first"]);
    nodes.list[2].kill();
    edit(&nodes.list[2], "user admin", "requirepass second\nuser admin");
    run_all(&nodes.list[0], &["AUTH admin pw", "ACL SETUSER default resetpass >commanded"]);
    nodes.list[2].relaunch();
    await_log(&mut nodes.list[2], "was down, so their edits are NOT applied");
    assert!(nodes.list.iter().all(|node| logs_in(node, "commanded") && !logs_in(node, "second")));
}

#[test]
fn a_rewritten_requirepass_outlasts_the_password_that_the_aclfile_has_saved() {
    let files = Directory::new();
    let path = files.join("users.acl");
    write(&path, "");
    let mut server = Server::start(&[]);
    write(&server.directory().join(FILE), &format!("requirepass old\naclfile {}\n", path.display()));
    restart(&mut server, "old");
    run_all(&server, &["AUTH old", "ACL SAVE", "ACL LOAD", "CONFIG SET requirepass new", "CONFIG REWRITE"]);
    for _ in 0..2 {
        restart(&mut server, "new");
        assert!(!logs_in(&server, "old"));
        run_all(&server, &["AUTH new", "ACL SETUSER default"]);
    }
}

#[test]
fn a_requirepass_in_place_of_the_line_of_default_opens_no_other_node() {
    const LINE: &str = "user default on nopass ~* &* +@all";
    let mut nodes = Nodes::create_with(3, 0, &[LINE, "cluster-secret secret"]);
    run_all(&nodes.list[0], &["ACL SETUSER default >old"]);
    nodes.list.iter().for_each(|node| edit(node, LINE, "requirepass new"));
    for at in 0..2 {
        restart(&mut nodes.list[at], "new");
        wait_for("the edit on all nodes", || nodes.list.iter().all(|node| !logs_in(node, "old")).then_some(()));
        assert!(nodes.list.iter().all(|node| logs_in(node, "new") && node.client().run("PING").is_error("NOAUTH")));
    }
}

const CLOSED_LINE: &str = "user default on >pw ~* &* +@all";

fn cluster_closed_by(line: &str) -> Nodes {
    let mut nodes = Nodes::create_with(3, 0, &["cluster-secret secret", "# login"]);
    nodes.list.iter().for_each(|node| edit(node, "# login", line));
    nodes.list.iter_mut().for_each(|node| restart(node, "pw"));
    // The reply comes once the node has shared and saved its edit.
    nodes.list.iter().for_each(|node| run_all(node, &["AUTH pw", "ACL SETUSER default"]));
    nodes
}

fn is_closed(server: &Server) -> bool {
    logs_in(server, "pw") && server.client().run("PING").is_error("NOAUTH")
}

#[test]
fn a_node_with_its_password_in_a_line_stays_closed_among_nodes_with_requirepass() {
    let mut nodes = cluster_closed_by("requirepass pw");
    edit(&nodes.list[2], "requirepass pw", CLOSED_LINE);
    // The command takes back the edit.
    run_all(&nodes.list[0], &["AUTH pw", "ACL SETUSER default -flushall"]);
    for _ in 0..2 {
        restart(&mut nodes.list[2], "pw");
        run_all(&nodes.list[2], &["AUTH pw", "ACL SETUSER app on", "CONFIG REWRITE"]);
        assert!(nodes.list.iter().all(is_closed));
    }
    run_all(&nodes.list[2], &["AUTH pw", "ACL SETUSER default nopass"]);
    assert!(nodes.list.iter().all(|node| node.client().run("PING").text() == "PONG"));
}

#[test]
fn acl_load_removes_the_password_of_the_line_of_default() {
    let directory = Directory::new();
    let file = directory.join("users.acl");
    write(&file, CLOSED_LINE);
    let mut server = Server::start(&[]);
    write(&server.directory().join(FILE), &format!("aclfile {}\n", file.display()));
    restart(&mut server, "pw");
    write(&file, "user default on nopass ~* &* +@all");
    run_all(&server, &["AUTH pw", "ACL LOAD"]);
    run_all(&server, &["CONFIG SET requirepass pw"]);
    assert!(is_closed(&server));
}

#[test]
fn an_edit_removes_the_password_of_the_line_of_default_on_all_nodes() {
    let mut nodes = cluster_closed_by(CLOSED_LINE);
    edit(&nodes.list[0], CLOSED_LINE, "user default on nopass ~* &* +@all -flushall");
    restart(&mut nodes.list[0], "default any");
    wait_for("no password", || nodes.list.iter().all(|node| node.client().run("PING").text() == "PONG").then_some(()));
}
