//! ACL files and users of Redis and Valkey, with comments and with rules about commands that Cairn lacks.

use std::fs;
use std::process::{Command, Stdio};

use crate::harness::nodes::address;
use crate::harness::server::{CAIRN, FILE, free_port};
use crate::harness::tools::Valkey;
use crate::harness::{Client, Directory, Server, Value, wait_for};
use crate::replication::replicaof::{SOURCE, fill};

const RULES: &str = "-@all +get +ft.mget +graph.query -@array -cluster|flushslot";

fn line_of(client: &mut Client, user: &str) -> String {
    let lines = client.run("ACL LIST").elements();
    lines.iter().map(Value::text).find(|line| line.starts_with(&format!("user {user} "))).unwrap_or_default()
}

/// The user `shop` has [`RULES`], and may call GET alone.
fn assert_shop(mut client: Client) {
    assert_eq!(line_of(&mut client, "shop"), format!("user shop on nopass ~* resetchannels {RULES}"));
    assert_eq!(client.run("ACL DRYRUN shop GET a"), Value::ok());
    assert_eq!(client.run("AUTH shop any"), Value::ok());
    assert!(client.run("SET a b").is_error("NOPERM") && client.run("CLUSTER INFO").is_error("NOPERM"));
}

#[test]
fn files_with_comments_and_foreign_rules_load_and_are_saved() {
    let files = Directory::new();
    let path = files.join("users.acl");
    let text =
        format!("\u{feff}# the shop\r\n\r\n  # user eve on\r\nuser shop on nopass sanitize-payload ~* {RULES}\r\n");
    fs::write(&path, text).expect("it is writable");
    let mut server = Server::start(&["--aclfile", path.to_str().expect("a path of text")]);
    assert_shop(server.client());
    let mut client = server.client();
    fill(&mut client, &["ACL SETUSER other -ft.del", "ACL SAVE", "ACL DELUSER shop", "ACL LOAD"]);
    assert_shop(server.client());
    for rules in ["+ft.mget +graph.query -cluster|flushslot", "-ft.del"] {
        let warning = format!("have no effect, because Cairn lacks their commands: {rules}");
        wait_for(&warning, || server.process().output().contains(&warning).then_some(()));
    }
    fs::write(&path, "# a typo\nuser shop on nopass ~* +@all -ft.create -flushal\n").expect("it is writable");
    let refused = client.run("ACL LOAD").text();
    assert!(refused.contains("users.acl:2: Error in applying operation '-flushal'"), "{refused}");

    let directory = Directory::new();
    let file = directory.join(FILE);
    fs::write(&file, format!("user shop on nopass ~* {RULES}\n")).expect("it is writable");
    let mut server = Server::launch(CAIRN, free_port(), directory, Vec::new());
    wait_for("a warning", || server.process().output().contains("of the user shop have no effect").then_some(()));
    wait_for("a server", || crate::harness::server::answers(server.port).then_some(()));
    assert_shop(server.client());
    fill(&mut server.client(), &["CONFIG REWRITE"]);
    assert!(fs::read_to_string(&file).expect("it is there").contains(RULES));
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey"]
fn users_with_every_command_and_category_of_real_servers_are_imported() {
    let target = Server::start(&[]);
    let servers = [
        ("redis7", Valkey::start_redis as fn(&[&str]) -> Valkey),
        ("redis8", Valkey::start_redis_8),
        ("valkey", Valkey::start),
    ];
    // At the same time, because each import waits until its source is idle.
    let imports = servers.map(|(name, start)| {
        let source = start(&SOURCE);
        let mut there = source.client();
        let mut rules = |list: &str, sign: &str| {
            there.run(list).elements().iter().map(|name| format!(" {sign}{}", name.text())).collect::<String>()
        };
        let (categories, commands) = (rules("ACL CAT", "-@"), rules("COMMAND LIST", "-"));
        let user = format!("ACL SETUSER {name} on nopass ~* +@all{categories}{commands} +get");
        fill(&mut target.client(), &[&user, &format!("ACL DELUSER {name}")]);
        fill(&mut there, &[&user]);
        let mut import = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
        import.args(["import", &format!("redis://{}", address(source.port)), "--into", &address(target.port)]);
        (name, source, import.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts"))
    });
    for (name, _source, import) in imports {
        let done = import.wait_with_output().expect("it ends");
        assert!(done.status.success(), "{name}: {}", String::from_utf8_lossy(&done.stderr));
        assert_eq!(target.client().run(&format!("ACL DRYRUN {name} GET a")), Value::ok());
        assert!(target.client().run(&format!("ACL DRYRUN {name} SET a b")).text().contains("no permissions"));
    }
    assert!(line_of(&mut target.client(), "redis8").contains(" -@array "));
}
