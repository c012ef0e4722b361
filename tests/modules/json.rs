//! JSON on a running server. The replies of each command are in the golden scripts of the crate `json`.

use super::{refuses, run_redis_py};
use crate::harness::{Server, Value};

#[test]
#[ignore = "needs Python"]
fn redis_py_uses_json_on_one_server_in_a_cluster_and_through_the_proxy() {
    run_redis_py("json_documents.py", "rejson.so");
}

#[test]
fn json_has_its_events_and_its_acl_category() {
    let server = Server::start(&["--notify-keyspace-events", "Ed"]);
    let (mut client, mut subscriber) = (server.client(), server.client());
    subscriber.run("PSUBSCRIBE __keyevent@0__:*");
    for line in ["JSON.SET k $ [1]", "JSON.SET k $ 2 NX", "JSON.NUMINCRBY k $[0] 1", "JSON.TOGGLE k $[0]", "JSON.DEL k"]
    {
        client.run(line);
    }
    let events = [(); 3].map(|()| subscriber.reply().unwrap().elements()[2].text());
    assert_eq!(events, ["set", "numincrby", "del"].map(|name| format!("__keyevent@0__:json.{name}")));
    assert_eq!(client.run("ACL SETUSER ann on >secret ~mine* %R~shared* +@json -json.clear"), Value::ok());
    assert_eq!(client.run("AUTH ann secret"), Value::ok());
    assert_eq!(client.run("JSON.SET mine $ 1"), Value::ok());
    for line in
        ["JSON.CLEAR mine", "GET mine", "JSON.SET shared $ 1", "JSON.MGET mine other $", "JSON.DEBUG MEMORY other"]
    {
        assert!(client.run(line).is_error("NOPERM"), "{line}");
    }
}

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[test]
fn input_past_the_limits_is_refused_and_changes_nothing() {
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let client = &mut server.client();
    assert_eq!(client.run(&format!("JSON.SET deep $ {}", nested(127))), Value::ok());
    assert_eq!(client.run(&format!("JSON.SET wide $ [{}\"\"]", "\"\",".repeat(999))), Value::ok());
    let digest = client.run("DEBUG DIGEST");
    refuses(client, &format!("JSON.SET new $ {}", nested(1_000_000)), "recursion limit exceeded");
    refuses(client, &format!("JSON.ARRAPPEND deep ${} []", "[0]".repeat(126)), "recursion limit exceeded");
    let megabyte = format!("\"{}\"", "x".repeat(1 << 20));
    refuses(client, &format!("JSON.SET wide $[*] {megabyte}"), "larger than 64 MiB");
    refuses(client, &format!("JSON.GET wide INDENT {megabyte}"), "too large");
    refuses(client, &format!("JSON.GET wide $.{}", "x".repeat(1 << 20)), "longer than 1 MiB");
    refuses(client, &format!("JSON.GET wide $[?{}@]", "(".repeat(100_000)), "32 levels");
    refuses(client, r#"JSON.GET wide $[?@=~"(.{1000}){1000}"]"#, "too large");
    refuses(client, &format!("JSON.DEL deep ${}", "..*".repeat(20)), "too many steps");
    // A script has the smallest stack.
    let recursive = format!("${}{}", format!("{}[?$", "[*]".repeat(120)).repeat(30), "]".repeat(30));
    let script = b"return redis.pcall('JSON.GET', 'deep', ARGV[1])";
    assert!(client.call(&[b"EVAL", script, b"0", recursive.as_bytes()]).text().contains("recursion limit"));
    assert_eq!(client.run("DEBUG DIGEST"), digest);
}

#[test]
fn a_query_fails_if_a_returned_path_takes_too_many_steps() {
    let server = Server::start(&[]);
    let client = &mut server.client();
    let deep = format!("JSON.SET deep $ {}1{}", "[".repeat(100), "]".repeat(100));
    super::run_all(client, &["FT.CREATE index ON JSON SCHEMA $.n NUMERIC", &deep]);
    for query in ["FT.SEARCH index * RETURN", "FT.AGGREGATE index * LOAD"] {
        refuses(client, &format!("{query} 1 ${}", "..*".repeat(20)), "too many steps");
    }
}
