//! Sends input just past the limits that the manual states, to servers with capped memory.
//!
//! Each paragraph of a script gets a new server. Its lines are:
//!
//! ```text
//! # a comment
//! #! --flag value          further arguments of the server
//! COMMAND                  must succeed
//! COMMAND => text          must fail with this text, and change no data
//! long: COMMAND => text    the same, but the short form of the script leaves it out
//! ```
//!
//! `«3 a§ »` stands for `a0 a1 a2 `. Spaces separate arguments; inside of one, `·` is a tab, `↵` a newline and
//! `∅` a zero byte. `¶` separates the commands of a pipeline, of which only the last may fail.

use std::fs;
use std::time::Duration;

use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::UNDER_LARGE_RLIMIT;
use crate::harness::{Client, Server, Value, wire};

pub(super) const GIB: u64 = 1 << 30;
/// In a debug build, a script needs minutes to reach its limit of steps.
const REPLY_TIMEOUT: Duration = Duration::from_secs(600);
/// The prefix of a line that only a long test runs.
const LONG: &str = "long: ";

/// Caps the memory of a server. INFO makes the server notice that at once.
fn cap(server: &mut Server, cap_bytes: u64) {
    server.cap_memory(cap_bytes);
    server.client().run("INFO memory");
}

/// Starts a server with these arguments, and caps its memory.
pub(super) fn capped(arguments: &[&str], cap_bytes: u64) -> Server {
    let mut server = Server::start_program(UNDER_LARGE_RLIMIT, arguments);
    cap(&mut server, cap_bytes);
    server
}

/// Starts three masters with proxy ports, and caps the memory of each.
pub(super) fn capped_cluster(cap_bytes: u64) -> Nodes {
    let mut cluster = cluster_of(UNDER_LARGE_RLIMIT);
    cluster.list.iter_mut().for_each(|node| cap(node, cap_bytes));
    cluster
}

/// Starts three masters of this program, with proxy ports.
pub(super) fn cluster_of(program: &'static str) -> Nodes {
    // On a busy machine, large input can stall a node for a second. A failover would turn large replies into -UNCERTAIN.
    let directives = ["enable-debug-command yes", "election-timeout-ms 1500 3000", &format!("proxy-port {FREE_PORT}")];
    Nodes::create_masters_of(program, 3, &directives)
}

/// Expands the repetitions in a line, the inner ones first.
pub(super) fn expand(line: &str) -> String {
    let Some((before, rest)) = line.rsplit_once('«') else { return line.to_owned() };
    let (repetition, after) = rest.split_once('»').expect("a repetition ends");
    let (count, text) = repetition.split_once(' ').expect("a repetition has a count");
    let count: usize = count.parse().expect("a count is a number");
    let repeated = match text.contains('§') {
        true => (0..count).map(|number| text.replace('§', &number.to_string())).collect(),
        false => text.repeat(count),
    };
    expand(&[before, &repeated, after].concat())
}

/// The first error in a reply, which may be that of a transaction.
fn error_in(reply: &Value) -> Option<String> {
    match reply {
        Value::Array(elements) => elements.iter().find_map(error_in),
        _ => reply.is_error("").then(|| reply.text().chars().take(300).collect()),
    }
}

/// Sends the commands of a line. Returns the error of the last one.
pub(super) fn send(client: &mut Client, line: &str) -> Option<String> {
    let expanded = expand(&line.replace('·', "\t").replace('↵', "\n").replace('∅', "\0"));
    let commands: Vec<&str> = expanded.split('¶').filter(|command| !command.is_empty()).collect();
    for command in &commands {
        let words: Vec<&[u8]> = command.split(' ').filter(|word| !word.is_empty()).map(str::as_bytes).collect();
        client.send(&wire::encode(&words)).expect(line);
    }
    commands.iter().fold(None, |earlier, _| {
        assert_eq!(earlier, None, "{line}");
        error_in(&client.reply().expect(line))
    })
}

/// Runs a paragraph on a port of these servers.
fn run_paragraph(paragraph: &str, servers: &[Server], port: u16) {
    let digests = || servers.iter().map(|server| server.client().run("DEBUG DIGEST")).collect::<Vec<_>>();
    for line in paragraph.lines().filter(|line| !line.starts_with('#')) {
        let line = line.trim_start_matches(LONG);
        let client = &mut Client::connect(port);
        client.set_timeout(REPLY_TIMEOUT);
        let Some((commands, expected)) = line.rsplit_once(" => ") else {
            assert_eq!(send(client, line), None, "{line}");
            continue;
        };
        let (before, error) = (digests(), send(client, commands));
        assert!(error.as_ref().is_some_and(|error| error.contains(expected)), "{line}: {error:?}");
        assert_eq!(before, digests(), "{line}");
    }
}

fn read_script(name: &str) -> String {
    fs::read_to_string(format!("{}/tests/operations/limits/{name}.txt", env!("CARGO_MANIFEST_DIR"))).expect(name)
}

fn short_form(script: &str) -> String {
    script.split_inclusive('\n').filter(|line| !line.starts_with(LONG)).collect()
}

fn run_script(script: &str, cap_bytes: u64) {
    for paragraph in script.split("\n\n") {
        let mut flags = vec!["--enable-debug-command", "yes", "--enable-module-command", "yes"];
        flags.extend(paragraph.lines().filter_map(|line| line.strip_prefix("#! ")).flat_map(str::split_whitespace));
        let server = capped(&flags, cap_bytes);
        run_paragraph(paragraph, std::slice::from_ref(&server), server.port);
    }
}

#[test]
fn counts_and_lengths() {
    run_script(&read_script("counts"), GIB);
}

#[test]
#[ignore = "slow"]
fn replies_that_repeat_a_value() {
    run_script(&read_script("replies"), 6 * GIB);
}

#[test]
#[ignore = "slow"]
fn reads_that_are_pipelined_behind_a_write() {
    let server = capped(&[], 6 * GIB);
    let client = &mut server.client();
    assert_eq!(send(client, "SET k «33554432 x»"), None);
    client.send(expand("DEL none\r\n«500 GET k\r\n»").as_bytes()).expect("it is sent");
    let errors: Vec<_> = (0..=500).filter_map(|_| error_in(&client.reply().expect("a reply"))).collect();
    assert!(!errors.is_empty() && errors.iter().all(|error| error.contains("larger than 1gb")), "{errors:?}");
}

#[test]
#[ignore = "slow"]
fn large_sizes() {
    run_script(&short_form(&read_script("sizes")), 6 * GIB);
}

#[test]
#[ignore = "long"]
fn long_large_sizes() {
    run_script(&read_script("sizes"), 6 * GIB);
}

#[test]
#[ignore = "slow"]
fn the_largest_values_load_again() {
    run_script(&read_script("largest"), 12 * GIB);
}

#[test]
#[ignore = "slow"]
fn transactions_across_shards() {
    run_across_shards(&short_form(&read_script("across_shards")));
}

#[test]
#[ignore = "long"]
fn long_transactions_across_shards() {
    run_across_shards(&read_script("across_shards"));
}

fn run_across_shards(script: &str) {
    // A reply must reach 1 GB before it reaches its share of the memory, also while earlier requests are being freed.
    let cluster = capped_cluster(8 * GIB);
    // On a busy machine, a master that builds such a reply can be silent for longer than the default timeout.
    assert_eq!(cluster.client(0).run("CONFIG SET proxy-timeout 300000"), Value::ok());
    run_paragraph(script, &cluster.list, cluster.proxy_port(0));
}
