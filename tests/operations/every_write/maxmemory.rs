//! `maxmemory` holds for every write that adds more than its length.

use super::examples::{Words, words};
use super::{pipeline, receive, send};
use crate::harness::server::info;
use crate::harness::{Client, Server, Value};

const CALL_COUNT: usize = 48;

/// Calls that add much to `KEY`. A word in angle brackets is one of [`placeholders`]. The tests of the command table check
/// that no row is missing.
const GROWING: &str = include_str!("../../../crates/commands/tests/growth/calls.txt");

/// Creates the keys that a call reads.
fn sources(line: &str) -> Vec<Words> {
    let many = |front: &str| (0..200).map(|number| format!("{front} {number:060}")).collect::<Vec<_>>().join(" ");
    let all = [
        ("string", "SETRANGE string 100000 x".into()),
        ("set", format!("SADD set {}", many(""))),
        ("places", format!("GEOADD places 1 1 centre {}", many("1 1"))),
        ("dense", "PFADD dense a".into()),
        ("dense", "PFDEBUG TODENSE dense".into()),
        ("digest", "TDIGEST.CREATE digest COMPRESSION 10000".into()),
        ("digest", format!("TDIGEST.ADD digest {}", many(""))),
    ];
    all.iter().filter(|(key, _)| line.contains(key)).map(|(_, source)| words(source)).collect()
}

fn placeholders(client: &mut Client) -> Vec<(&'static str, Vec<u8>)> {
    pipeline(
        client,
        &["SETRANGE a 100000 x", "BF.RESERVE b 0.01 100000", "CF.INSERT c CAPACITY 100000 ITEMS a"].map(words),
    );
    let bytes = |reply| if let Value::Bulk(bytes) = reply { bytes } else { panic!("{reply:?}") };
    vec![
        ("<dump>", bytes(client.run("DUMP a"))),
        ("<bloom>", bytes(client.run("BF.SCANDUMP b 0").elements().remove(1))),
        ("<cuckoo>", bytes(client.run("CF.SCANDUMP c 0").elements().remove(1))),
        ("<vector>", 1_f32.to_le_bytes().repeat(100)),
        ("<text>", format!("\"{}\"", "x".repeat(500)).into()),
    ]
}

/// Leaves room for four calls, and sends many at once.
fn check(line: &str, placeholders: &[(&str, Vec<u8>)], clients: &mut [Client]) -> Result<(), String> {
    let fill = |word: Vec<u8>| {
        placeholders.iter().find(|(name, _)| name.as_bytes() == word).map_or(word, |(_, bytes)| bytes.clone())
    };
    let for_each_key = |line: &str| -> Vec<Words> {
        let call = |number| words(&line.replace("KEY", &format!("{{key}}{number}"))).into_iter().map(fill).collect();
        (0..=CALL_COUNT).map(call).collect()
    };
    let used = |client: &mut Client| info(client, "cairn_shard_bytes").parse::<u64>().expect("a number");
    let targets = match () {
        () if line.starts_with("JSON.") => for_each_key(&format!("JSON.SET KEY $ [{}]", [r#"[],"""#; 40].join(","))),
        () if line.starts_with("PFDEBUG") => for_each_key("PFADD KEY a"),
        () if line.starts_with("BF.") && line.contains("ADD") => {
            for_each_key("BF.INSERT KEY CAPACITY 1 EXPANSION 32768 ITEMS first")
        }
        () => Vec::new(),
    };
    let calls = for_each_key(line);
    let client = &mut clients[0];
    let empty = ["CONFIG SET maxmemory 0", "FLUSHALL SYNC", "SET {key} 1"].map(words).to_vec();
    pipeline(client, &[empty, sources(line), targets].concat());
    let before = used(client);
    let first = pipeline(client, &calls[..1]).remove(0);
    assert!(!first.is_error(""), "{line}: {first:?}");
    let one = used(client) - before;
    let limit = before + 5 * one;
    assert_eq!(client.run(&format!("CONFIG SET maxmemory {limit}")), Value::ok());

    let shares = calls[1..].chunks(CALL_COUNT / clients.len());
    clients.iter_mut().zip(shares.clone()).for_each(|(client, calls)| send(client, calls));
    let replies: Vec<_> = clients.iter_mut().zip(shares).flat_map(|(client, calls)| receive(client, calls)).collect();
    let accepted = replies.iter().filter(|reply| !reply.is_error("")).count();
    let refused = replies.iter().filter(|reply| reply.is_error("OOM")).count();
    let after = used(&mut clients[0]);
    if after <= limit + limit / 20 + one && accepted >= 3 && refused > 0 && accepted + refused == CALL_COUNT {
        return Ok(());
    }
    Err(format!(
        "{line}, {} connections: {accepted} accepted of {one} bytes, {refused} refused, {after} used of {limit}",
        clients.len()
    ))
}

#[test]
fn maxmemory_holds_in_pipelines_and_from_many_connections() {
    let server = Server::start(&[]);
    let mut clients: Vec<_> = (0..CALL_COUNT / 2).map(|_| server.client()).collect();
    let placeholders = placeholders(&mut clients[0]);
    // A new connection has fewer commands in flight.
    pipeline(&mut clients[0], &vec![words("INCR count"); 1000]);
    let mut failures = Vec::new();
    for line in GROWING.lines() {
        failures.extend(check(line, &placeholders, &mut clients[..1]).err());
        failures.extend(check(line, &placeholders, &mut clients).err());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn maxmemory_holds_when_a_pipeline_changes_encodings() {
    for member_count in [500, 5000] {
        let server = Server::start(&["--set-max-intset-entries", &member_count.to_string()]);
        let client = &mut server.client();
        let members: String = (0..member_count).map(|member| format!(" {member}")).collect();
        let for_each_set = |call: &dyn Fn(u32) -> String| (0..500).map(|key| words(&call(key))).collect::<Vec<_>>();
        pipeline(client, &[words(&format!("SADD set{members}"))]);
        pipeline(client, &for_each_set(&|key| format!("COPY set s{key}")));
        let used = |client: &mut Client| info(client, "cairn_shard_bytes").parse::<u64>().expect("a number");
        let limit = used(client) * 3 / 2;
        assert_eq!(client.run(&format!("CONFIG SET maxmemory {limit}")), Value::ok());
        let replies = pipeline(client, &for_each_set(&|key| format!("SADD s{key} guest")));
        assert!(!replies[0].is_error("") && replies[499].is_error("OOM"), "{member_count}");
        assert!(used(client) <= limit + limit / 20, "{member_count}: {} of {limit}", used(client));
    }
}
