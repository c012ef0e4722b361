//! Reads all data of a server in a form that is equal on Cairn, Redis and Valkey.

use std::collections::BTreeMap;

use crate::harness::{Client, Value, wire};

/// Facts about each key, by database and name.
pub(super) type Contents = BTreeMap<String, String>;

/// Fields of XINFO that depend on the server's clock or memory layout, or that only some servers have. They compute `lag`
/// in different ways from the same state.
const NOT_COMPARED: [&str; 6] =
    ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time", "lag", "recorded-first-entry-id"];
/// Fields of XINFO that Cairn leaves out while they have these values.
const DEFAULTS: [(&str, i64); 7] = [
    ("idmp-duration", 100),
    ("idmp-maxsize", 100),
    ("pids-tracked", 0),
    ("iids-tracked", 0),
    ("iids-added", 0),
    ("iids-duplicates", 0),
    ("nacked-count", 0),
];

/// The expiry and the digest of every key, and what digests leave out: expiries of fields, groups and producers.
pub(super) fn contents(client: &mut Client) -> Contents {
    let mut found = Contents::new();
    let keyspace = client.run("INFO keyspace").text();
    for database in keyspace.lines().filter_map(|line| Some(line.strip_prefix("db")?.split_once(':')?.0)) {
        assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
        for key in client.run("KEYS *").elements() {
            let Value::Bulk(key) = key else { panic!("{key:?}") };
            found.insert(format!("{database} {}", key.escape_ascii()), describe(client, &key));
        }
    }
    assert_eq!(client.run("SELECT 0"), Value::ok());
    found
}

/// The keys that differ, each with both descriptions.
pub(super) fn differences(expected: &Contents, found: &Contents) -> Vec<String> {
    let keys = expected.keys().chain(found.keys().filter(|key| !expected.contains_key(*key)));
    let shown = |all: &Contents, key| all.get(key).map_or("absent", String::as_str).to_owned();
    keys.filter(|key| expected.get(*key) != found.get(*key))
        .map(|key| {
            format!("{key}\n    referee {:.2000}\n    cairn   {:.2000}", shown(expected, key), shown(found, key))
        })
        .collect()
}

fn describe(client: &mut Client, key: &[u8]) -> String {
    let questions: [&[&[u8]]; 3] = [&[b"TYPE", key], &[b"PEXPIRETIME", key], &[b"DEBUG", b"DIGEST-VALUE", key]];
    client.send(&questions.map(wire::encode).concat()).expect("the server reads");
    let [type_name, expiry, digest] = questions.map(|_| client.reply().expect("the server answers").text());
    let value = match type_name.as_str() {
        // A digest has the text of the scores, which servers write in different ways.
        "zset" => {
            let words = client.call(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]).elements();
            let score = |text: &Value| text.text().parse::<f64>().expect("a score") + 0.0;
            format!("{:?}", words.chunks(2).map(|pair| (pair[0].text(), score(&pair[1]))).collect::<Vec<_>>())
        }
        // Only Redis 7.4 and later mark fields with an expiry in the digest.
        "hash" => expiring_fields(client, key).unwrap_or(digest),
        "stream" => format!("{digest} {}", plain(&client.call(&[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]))),
        _ => digest,
    };
    format!("{type_name} {expiry} {value}")
}

/// All fields with their values and expiries, if any field has an expiry.
fn expiring_fields(client: &mut Client, key: &[u8]) -> Option<String> {
    let pairs = client.call(&[b"HGETALL", key]).elements();
    let count = (pairs.len() / 2).to_string();
    let mut words: Vec<&[u8]> = vec![b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
    words.extend(pairs.iter().step_by(2).map(|field| if let Value::Bulk(field) = field { &field[..] } else { b"" }));
    // Redis 7.0 replies with an error, which has no elements.
    let expiries = client.call(&words).elements();
    expiries.iter().find(|expiry| **expiry != Value::Integer(-1))?;
    let mut fields: Vec<_> = pairs.chunks(2).zip(expiries).map(|field| format!("{field:?}")).collect();
    fields.sort();
    Some(fields.join(" "))
}

/// A reply as text, without the fields of XINFO that are not compared.
pub(super) fn plain(reply: &Value) -> String {
    let Value::Array(elements) = reply else { return reply.text() };
    let (mut words, mut rest) = (Vec::new(), elements.iter().peekable());
    while let Some(element) = rest.next() {
        let word = plain(element);
        let is_default = |&(name, number): &(&str, i64)| name == word && rest.peek() == Some(&&Value::Integer(number));
        if DEFAULTS.iter().any(is_default) || NOT_COMPARED.contains(&word.as_str()) {
            rest.next();
        } else {
            words.push(word);
        }
    }
    format!("[{}]", words.join(" "))
}
