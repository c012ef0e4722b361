//! Every denial by ACL rules leaves one audit line and one entry of ACL LOG, wherever it is decided.

use serde_json::Value as Json;

use super::audit::{lines, short};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::{free_port, info};
use crate::harness::{Client, Server, Value, wait_for};
use crate::replication::replicaof::fill;

const GRANT: &str = "ACL SETUSER ann on >secret ~{a}* +@all";
const QUERY: &str = "TS.MRANGE - + FILTER kind=x";
const SORT: &str = "SORT {a}list BY {a}*";

/// The commands of `ann`, and the command and the keys of the audit line.
const CASES: [(&[&str], &str); 10] = [
    (&["GET {b}"], "get ann {b}"),
    (&[SORT], "sort ann {a}list"),
    (&["MULTI", SORT, "EXEC"], "sort ann {a}list"),
    (&["EVAL return(redis.call('SORT',KEYS[1],'GET','#')) 1 {a}list"], "sort ann {a}list"),
    (&[QUERY], "ts.mrange ann"),
    (&["MULTI", QUERY, "EXEC"], "ts.mrange ann"),
    (&["MULTI", "SET {a} 1", QUERY, "EXEC"], "ts.mrange ann"),
    (&["EVAL_RO return(redis.call('TS.MGET','FILTER','kind=x')) 1 {a}"], "ts.mget ann"),
    (&["FT.DROPINDEX all"], "ft.dropindex ann"),
    (&["FT.ALIASADD other all"], "ft.aliasadd ann"),
];

/// What the nodes have recorded together: the lines of refusals, and the count of ACL LOG.
fn recorded(nodes: &[Server]) -> (Vec<Json>, usize) {
    let all = nodes.iter().flat_map(|node| lines(&node.directory().join("audit.log")));
    let count = |node: &Server| node.info("acl_access_denied_key").parse::<usize>().expect("a number");
    (all.filter(|line| line["event"] == "refused").collect(), nodes.iter().map(count).sum())
}

fn log_in(port: u16) -> Client {
    let mut ann = Client::connect(port);
    wait_for("the user", || (ann.run("AUTH ann secret") == Value::ok()).then_some(()));
    ann
}

fn prepare(admin: &mut Client) {
    fill(admin, &[GRANT, "TS.CREATE {b}series LABELS kind x", "FT.CREATE all SCHEMA a TAG"]);
}

/// Runs `deny`, and waits for exactly one more line and one more entry.
fn expect_denial(nodes: &[Server], expected: &str, deny: impl FnOnce()) {
    let (before, count_before) = recorded(nodes);
    let count_lines = |lines: &[Json]| {
        lines.iter().filter(|line| short(line).starts_with(&format!("refused {expected} denied"))).count()
    };
    deny();
    let after = wait_for(&format!("the refusal of {expected}"), || {
        let (after, count) = recorded(nodes);
        (count_lines(&after) > count_lines(&before) && count > count_before).then_some((after.len(), count))
    });
    assert_eq!(after, (before.len() + 1, count_before + 1), "{expected}");
}

fn check_cases(nodes: &[Server], port: u16, applies: impl Fn(&[&str]) -> bool) {
    let mut ann = log_in(port);
    for (commands, expected) in CASES.into_iter().filter(|(commands, _)| applies(commands)) {
        expect_denial(nodes, expected, || commands.iter().for_each(|line| drop(ann.run(line))));
    }
}

#[test]
fn every_denial_is_recorded_once_on_a_server() {
    let nodes = [Server::start(&["--audit-log-file", "audit.log", "--proxy-port", &free_port().to_string()])];
    let mut admin = nodes[0].client();
    prepare(&mut admin);
    for port in [nodes[0].port, nodes[0].proxy_port()] {
        check_cases(&nodes, port, |_| true);
        let mut ann = log_in(port);
        expect_denial(&nodes, "get ann {a}", || {
            fill(&mut ann, &["MULTI", "GET {a}"]);
            fill(&mut admin, &["ACL SETUSER ann resetkeys"]);
            ann.run("EXEC");
        });
        fill(&mut admin, &[GRANT]);
        expect_denial(&nodes, "blpop ann {a}queue", || {
            ann.send(b"BLPOP {a}queue 0\r\n").expect("the server reads");
            wait_for("the blocked client", || (info(&mut admin, "blocked_clients") != "0").then_some(()));
            fill(&mut admin, &["ACL SETUSER ann resetkeys", "RPUSH {a}queue x"]);
            assert!(ann.reply().expect("a reply").is_error("NOPERM"));
        });
        fill(&mut admin, &[GRANT, "DEL {a}queue"]);
    }
}

#[test]
fn every_denial_is_recorded_once_in_a_cluster() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}"), "audit-log-file audit.log"]);
    let master = nodes.master_of(0, "a");
    prepare(&mut Client::connect(nodes.proxy_port(master)));
    // The normal port of a cluster runs no query in a transaction.
    check_cases(&nodes.list, nodes.list[master].port, |commands| commands.len() == 1);
    check_cases(&nodes.list, nodes.proxy_port((master + 1) % 3), |_| true);
}

#[test]
fn acl_log_has_every_denial_without_an_audit_log() {
    let server = Server::start(&[]);
    prepare(&mut server.client());
    let mut ann = log_in(server.port);
    for (number, (commands, _)) in CASES.into_iter().enumerate() {
        commands.iter().for_each(|line| drop(ann.run(line)));
        assert_eq!(server.info("acl_access_denied_key"), (number + 1).to_string(), "{commands:?}");
    }
}
