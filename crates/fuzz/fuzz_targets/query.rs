//! Runs any query in both dialects, and any expression, on an index with every type of field.
//!
//! The first line of the input is the query, and the rest is the expression. The rest is also a shape, and a Chinese text.
#![no_main]

#[path = "../../commands/tests/quoting/mod.rs"]
mod quoting;
#[path = "../../commands/tests/support/mod.rs"]
mod support;

use std::cell::RefCell;

use keyspace::Settings;
use libfuzzer_sys::fuzz_target;
use resp::Value;
use support::Client;

const SET_UP: [&str; 6] = [
    "FT.CREATE other PREFIX 1 other LANGUAGE chinese SCHEMA t TEXT flat GEOSHAPE FLAT round GEOSHAPE",
    "HSET other:fixed flat \"POLYGON((0 0, 0 4, 4 4, 4 0))\" round \"POLYGON((0 0, 0 4, 4 4, 4 0))\"",
    "FT.CREATE i PREFIX 3 a b c SCHEMA t TEXT INDEXEMPTY u TEXT NOSTEM g TAG INDEXMISSING n NUMERIC SORTABLE p GEO \
     v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC COSINE",
    "HSET a t \"dogs run and dogs bark\" u Zoë g x,y n 1 p 1,2 v ab",
    "HSET b t \"\" u \"a dog\" n -2.5 v cd",
    "HSET c t running g y p 1.1,2",
];

thread_local! {
    static CLIENT: RefCell<Client> = {
        let mut client = Client::new(Settings::new([7, 11]));
        SET_UP.iter().for_each(|line| assert!(!matches!(client.call(&quoting::words(line)), Value::Error(_))));
        RefCell::new(client)
    };
}

/// Runs a command with a query. `None` if the command fails.
fn run(command: &str, query: &[u8], dialect: &str, options: &[&[u8]]) -> Option<Value> {
    let rest = quoting::words(&format!("PARAMS 6 q ac w dog k 2 DIALECT {dialect}"));
    let head = [command.as_bytes(), b"i", query].into_iter().chain(options.iter().copied()).map(Vec::from);
    let reply = CLIENT.with_borrow_mut(|client| client.call(&head.chain(rest).collect::<Vec<_>>()));
    (!matches!(reply, Value::Error(_))).then_some(reply)
}

fn count(reply: Option<Value>) -> Option<Value> {
    if let Value::Array(elements) = reply? { elements.into_iter().next() } else { None }
}

fuzz_target!(|input: &[u8]| {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let (query, expression) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    for dialect in ["1", "2"] {
        let total = count(run("FT.SEARCH", query, dialect, &[b"WITHSCORES", b"HIGHLIGHT", b"SUMMARIZE"]));
        assert_eq!(run("FT.EXPLAIN", query, dialect, &[]).is_some(), total.is_some());
        assert_eq!(count(run("FT.AGGREGATE", query, dialect, &[b"ADDSCORES", b"SCORER", b"TFIDF"])), total);
        if total.is_some() {
            let contradiction = [b"(", query, b") -(", query, b")"].concat();
            let both = count(run("FT.SEARCH", &contradiction, dialect, &[]));
            // The quotes of the two copies could pair up.
            let has_quotes = query.iter().any(|byte| b"'\"\\".contains(byte));
            assert!(has_quotes || matches!(both, None | Some(Value::Integer(0))));
        }
    }
    run("FT.AGGREGATE", b"*", "2", &[b"LOAD", b"*", b"APPLY", expression, b"AS", b"x", b"SORTBY", b"1", b"@x"]);
    for field in ["t", "flat", "round"] {
        let call = |words: &[&[u8]]| {
            CLIENT.with_borrow_mut(|client| client.call(&Vec::from_iter(words.iter().map(|word| word.to_vec()))))
        };
        call(&[b"HSET", b"other", field.as_bytes(), expression]);
        let query = format!("@{field}:[WITHIN $shape] | @{field}:[DISJOINT $shape]");
        call(&[b"FT.SEARCH", b"other", query.as_bytes(), b"PARAMS", b"2", b"shape", expression, b"DIALECT", b"3"]);
        call(&[b"DEL", b"other"]);
    }
});
