//! Compares random queries with a plain scan of the keys, while keys change in every way that a keyspace allows.

#![allow(clippy::unwrap_used, reason = "tests may fail by panicking")]

mod model;
#[path = "../quoting/mod.rs"]
mod quoting;
#[path = "../support/mod.rs"]
mod support;

use std::assert_matches;
use std::collections::BTreeMap;

use keyspace::{Random, Settings};
use model::{Document, Filter, TAGS, WORDS};
use resp::Value;
use slot::{Slot, SlotSet};
use support::Client;

const SCHEMA: &str = "SCHEMA t TEXT u TEXT NOSTEM g TAG INDEXMISSING n NUMERIC SORTABLE p GEO \
    v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2";
const FIELDS: [&str; 6] = ["t", "u", "g", "n", "p", "v"];

struct Test {
    client: Client,
    random: Random,
    key_count: usize,
    /// The slots that have migrated away.
    away: SlotSet,
}

fn text(value: &Value) -> String {
    String::from_utf8(value.as_bytes().unwrap().to_vec()).unwrap()
}

fn elements(value: Value) -> Vec<Value> {
    if let Value::Array(elements) = value { elements } else { panic!("{value:?}") }
}

impl Test {
    fn run(&mut self, line: &str) -> Value {
        self.client.call(&quoting::words(line))
    }

    fn key(&mut self) -> String {
        loop {
            let key = format!("{}:{}", ["d", "d", "d", "x"][self.random.below(4)], self.random.below(self.key_count));
            if !self.away.contains(Slot::of_key(key.as_bytes())) {
                return key;
            }
        }
    }

    fn field_and_value(&mut self) -> String {
        let (field, random) = (FIELDS[self.random.below(FIELDS.len())], &mut self.random);
        let some = |all: &[&str], separator: &str, random: &mut Random| {
            (0..=random.below(5)).map(|_| all[random.below(all.len())]).collect::<Vec<_>>().join(separator)
        };
        let value = match field {
            "t" | "u" => some(&WORDS, ", ", random),
            "g" => some(&TAGS, " ,", random),
            "n" if random.below(20) == 0 => "many".to_owned(),
            "n" => (random.below(20) as f64 / 2.0 - 3.0).to_string(),
            "p" => format!("{},{}", random.below(5), random.below(5)),
            _ => (0..2).map(|_| char::from(b'a' + random.below(9) as u8)).collect(),
        };
        format!("{field} \"{value}\"")
    }

    fn write(&mut self) {
        let (key, other, field) = (self.key(), self.key(), FIELDS[self.random.below(FIELDS.len())]);
        let line = match self.random.below(400) {
            0 => "FLUSHDB".to_owned(),
            1..3 => "SWAPDB 0 1".to_owned(),
            3..5 => "DEBUG RELOAD".to_owned(),
            5..15 => format!("DEL {key}"),
            15..30 => format!("RENAME {key} {other}"),
            30..45 => format!("COPY {key} {other} REPLACE"),
            45..50 => format!("MOVE {key} 1"),
            50..55 => format!("SET {key} text"),
            55..70 => format!("PEXPIRE {key} {}", self.random.below(40)),
            70..75 => format!("PERSIST {key}"),
            75..100 => format!("HPEXPIRE {key} {} FIELDS 1 {field}", self.random.below(40)),
            100..120 => format!("HDEL {key} {field}"),
            120..130 => format!("HINCRBYFLOAT {key} n 1"),
            _ => format!("HSET {key} {} {} {}", self.field_and_value(), self.field_and_value(), self.field_and_value()),
        };
        self.run(&line);
    }

    /// Makes a few writes as a script does, and keeps or undoes them.
    fn script(&mut self) {
        let steps = std::mem::take(&mut self.client.index_steps);
        self.client.keyspace.begin_undo();
        for _ in 0..3 {
            let (key, other, pair) = (self.key(), self.key(), self.field_and_value());
            let lines = [format!("HSET {key} {pair}"), format!("DEL {key}"), format!("RENAME {key} {other}")];
            let line = lines.get(self.random.below(61) / 20).cloned();
            self.run(line.as_deref().unwrap_or("FLUSHDB"));
        }
        match self.random.below(2) {
            0 => self.client.keyspace.keep_changes(),
            _ => self.client.keyspace.undo_changes(),
        }
        self.client.keyspace.take_effects();
        self.client.index_steps = steps;
    }

    /// Drops some slots, or takes them back with new keys.
    fn migrate(&mut self) {
        let keyspace = &mut self.client.keyspace;
        if self.away.is_empty() {
            let first = self.random.below(12_000);
            self.away = format!("{first}-{}", first + 4000).parse().unwrap();
            keyspace.drop_slots(&self.away);
        } else {
            let donors: Vec<_> = keyspace.freeze().keys().map(|key| key.to_value()).collect();
            let keys = (0..self.key_count).map(|number| format!("d:{number}"));
            for (key, value) in keys.filter(|key| self.away.contains(Slot::of_key(key.as_bytes()))).zip(donors) {
                keyspace.put_importing(0, key.as_bytes(), value, None);
            }
            keyspace.take_effects();
            match self.random.below(3) {
                0 => keyspace.drop_importing(&self.away),
                _ => keyspace.reveal_importing(&self.away),
            }
            self.away = SlotSet::new();
        }
        keyspace.take_effects();
    }

    /// Reads every key that belongs into the index.
    fn scan(&mut self) -> Vec<Document> {
        let keys = elements(self.run("KEYS d:*"));
        let read = |key: String| {
            let Value::Array(pairs) = self.run(&format!("HGETALL {key}")) else { return None };
            let fields: BTreeMap<_, _> = pairs.chunks(2).map(|pair| (text(&pair[0]), text(&pair[1]))).collect();
            let is_indexed = !fields.is_empty() && fields.get("n").is_none_or(|number| number != "many");
            is_indexed.then_some(Document { key, fields })
        };
        keys.iter().map(text).filter_map(read).collect()
    }

    /// The total and the keys of a result. `None` while the index is being built.
    fn search(&mut self, query: &str, options: &str) -> Option<(usize, Vec<String>)> {
        let head = ["FT.SEARCH", "i", query].map(Vec::from);
        let options = quoting::words(&format!("NOCONTENT DIALECT 2 PARAMS 2 q ee {options}"));
        match self.client.call(&[&head[..], &options].concat()) {
            Value::Error(line) if line.starts_with(b"TRYAGAIN") => None,
            Value::Array(all) if let Value::Integer(total) = all[0] => {
                Some((total as usize, all[1..].iter().map(text).collect()))
            }
            other => panic!("{query}: {other:?}"),
        }
    }

    /// Returns how many documents the query has found.
    fn check(&mut self, documents: &[Document]) -> Option<usize> {
        let filter = Filter::random(&mut self.random, 3);
        let query = filter.to_string();
        let mut expected: Vec<&Document> = documents.iter().filter(|document| filter.matches(document)).collect();
        expected.sort_by_key(|document| &document.key);
        let (total, mut keys) = self.search(&query, "LIMIT 0 10000")?;
        keys.sort();
        assert!(total == keys.len() && keys.iter().eq(expected.iter().map(|found| &found.key)), "{query}: {keys:?}");

        let values = |keys: Vec<String>, value: fn(&Document) -> Option<f64>| -> Vec<_> {
            keys.iter().map(|key| value(expected.iter().find(|found| found.key == *key).unwrap())).collect()
        };
        let sorted = |value: fn(&Document) -> Option<f64>| {
            let mut all: Vec<_> = expected.iter().map(|found| value(found)).collect();
            all.sort_by(|one, other| one.unwrap_or(f64::MAX).total_cmp(&other.unwrap_or(f64::MAX)));
            all.into_iter()
        };
        let page = values(self.search(&query, "SORTBY n LIMIT 2 3")?.1, Document::number);
        assert_eq!(page, sorted(Document::number).skip(2).take(3).collect::<Vec<_>>(), "{query}");
        let nearest = values(self.search(&format!("({query})=>[KNN 4 @v $q AS d]"), "SORTBY d")?.1, Document::distance);
        assert_eq!(nearest, sorted(Document::distance).filter(Option::is_some).take(4).collect::<Vec<_>>(), "{query}");
        Some(total)
    }
}

#[test]
fn an_altered_index_answers_all_queries_that_need_no_new_field() {
    let mut client = Client::new(Settings::new([0, 11]));
    let count = |client: &mut Client, query: &str| match client
        .call(&["FT.SEARCH", "i", query, "LIMIT", "0", "0"].map(Vec::from))
    {
        Value::Array(reply) => Ok(reply[0].clone()),
        error => Err(format!("{error:?}")),
    };
    let run = |client: &mut Client, line: &str| client.call(&quoting::words(line));
    run(&mut client, "FT.CREATE i SCHEMA t TEXT n NUMERIC");
    (0..2000).for_each(|n| _ = run(&mut client, &format!("HSET k{n} t running n {n} g red u late")));
    client.index_steps = 0;
    run(&mut client, "FT.ALTER i SCHEMA ADD g TAG");
    assert_eq!(count(&mut client, "runs @n:[0 9]"), Ok(Value::Integer(10)));
    run(&mut client, "FT.ALTER i SCHEMA ADD u TEXT");
    for line in ["DEL k0", "HSET k1 g blue", "HSET new t runs n 5 g red"] {
        run(&mut client, line);
    }
    assert_eq!(count(&mut client, "@n:[0 9] @t:runs"), Ok(Value::Integer(10)));
    for query in ["@g:{red}", "-@g:{red}", "late", "@n:[0 9] @u:late"] {
        assert!(count(&mut client, query).is_err(), "{query}");
    }
    client.index_steps = usize::MAX;
    run(&mut client, "EXISTS k1");
    for (query, expected) in [("@g:{red}", 1999), ("late", 1999), ("runs", 2000)] {
        assert_eq!(count(&mut client, query), Ok(Value::Integer(expected)), "{query}");
    }
}

#[test]
fn deleted_documents_count_as_no_memory() {
    let mut client = Client::new(Settings::new([0, 11]));
    client.index_steps = 0;
    let vectors = "v VECTOR HNSW 6 TYPE UINT8 DIM 4 DISTANCE_METRIC L2";
    client.call(&quoting::words(&format!("FT.CREATE i SCHEMA t TEXT g TAG n NUMERIC s GEOSHAPE {vectors}")));
    client.index_steps = 2;
    for n in 1000..2000 {
        client.call(&quoting::words(&format!("HSET k{n} t w{n}ing g t{n} n {n} s \"POINT(1 2)\" v {n}")));
    }
    let full_bytes = search::index_bytes(&client.keyspace);
    client.index_steps = 0;
    (1000..2000).for_each(|n| _ = client.call(&quoting::words(&format!("DEL k{n}"))));
    let empty_bytes = search::index_bytes(&client.keyspace);
    assert!(empty_bytes < full_bytes / 50, "{empty_bytes} of {full_bytes}");
}

#[test]
fn a_small_index_is_built_before_a_large_one() {
    let mut client = Client::new(Settings::new([0, 11]));
    client.index_steps = 0;
    for number in 0..2000 {
        client.call(&quoting::words(&format!("HSET large:{number} t {}", "word-".repeat(1000))));
    }
    for line in [
        "HSET small:1 t word",
        "FT.CREATE a PREFIX 1 large: SCHEMA t TEXT",
        "FT.CREATE b PREFIX 1 small: SCHEMA t TEXT",
    ] {
        client.call(&quoting::words(line));
    }
    client.index_steps = 200;
    client.call(&quoting::words("EXISTS small:1"));
    client.index_steps = 0;
    assert_eq!(elements(client.call(&quoting::words("FT.SEARCH b word LIMIT 0 0"))), [Value::Integer(1)]);
    assert_matches!(client.call(&quoting::words("FT.SEARCH a word")), Value::Error(_));
}

#[test]
#[ignore = "slow"]
fn every_query_finds_what_a_scan_finds() {
    let (mut found_count, mut building_count) = (0, 0);
    for seed in 0..6 {
        let (client, key_count) = (Client::new(Settings::new([seed, 11])), if seed == 0 { 1500 } else { 40 });
        let mut test = Test { client, random: Random::new(seed), key_count, away: SlotSet::new() };
        test.client.keyspace.set_served_slots(Some(SlotSet::all()));
        while test.client.keyspace.key_count(0) < key_count / 2 {
            let line = format!("HSET {} {}", test.key(), test.field_and_value());
            test.run(&line);
        }
        test.client.index_steps = 0;
        test.run(&format!("FT.CREATE i PREFIX 1 d: {SCHEMA}"));
        for round in 0..if seed == 0 { 30 } else { 120 } {
            test.client.index_steps = 4 * test.random.below(2);
            (0..4).for_each(|_| test.write());
            match test.random.below(8) {
                0 => test.migrate(),
                1 | 2 => test.script(),
                _ => test.client.now_ms += round % 7,
            }
            test.client.index_steps = 0;
            let documents = test.scan();
            for _ in 0..4 {
                test.check(&documents).map_or_else(|| building_count += 1, |count| found_count += count);
            }
        }
    }
    assert!(found_count > 10_000 && (1..100).contains(&building_count), "{found_count} {building_count}");
}
