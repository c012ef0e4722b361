//! A write that would block its shard for minutes is refused before it is logged.

use std::ops::Range;

use crate::harness::{Server, TIMEOUT, Value};

#[track_caller]
fn assert_refused(reply: &Value) {
    assert!(reply.is_error("ERR") && reply.text().contains("would block its shard for too long"), "{reply:?}");
}

#[test]
fn overwriting_many_samples_of_a_large_bucket_is_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let add = |times: Range<u32>| times.fold("TS.MADD".to_owned(), |line, time| line + &format!(" s {time} {time}"));
    assert_eq!(client.run("TS.CREATE s DUPLICATE_POLICY last CHUNK_SIZE 128"), Value::ok());
    assert_eq!(client.run(&add(1..20_000)).elements().len(), 19_999);
    for rule in 0..25 {
        assert_eq!(client.run(&format!("TS.CREATE {rule}")), Value::ok());
        assert_eq!(client.run(&format!("TS.CREATERULE s {rule} AGGREGATION avg 86400000")), Value::ok());
    }
    assert_refused(&client.run(&add(1..1100)));
    let script = b"local t = {} for i = 1, 1100 do t[3*i-2] = 's' t[3*i-1] = i t[3*i] = 0 end \
        return redis.call('TS.MADD', unpack(t))";
    assert_refused(&client.call(&[b"EVAL", script, b"0"]));
    assert_eq!(client.run("TS.RANGE s 1 1").elements()[0].elements()[1].text(), "1");
    for times in [1..2, 20_000..21_100] {
        assert_eq!(client.run(&add(times.clone())).elements().len(), times.len());
    }
}

#[test]
fn a_backfill_of_a_large_chunk_is_refused_only_with_the_newest_sample_first() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let mut samples: Vec<String> = (1..=50_000).rev().map(|time| format!("s {time} {time}")).collect();
    assert_eq!(client.run("TS.CREATE s CHUNK_SIZE 1048576"), Value::ok());
    assert_refused(&client.run(&format!("TS.MADD {}", samples.join(" "))));
    samples.reverse();
    assert_eq!(client.run(&format!("TS.MADD {}", samples.join(" "))).elements().len(), samples.len());
}

#[test]
fn many_items_for_a_full_cuckoo_filter_are_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let insert = |count| (0..count).fold("CF.INSERT f ITEMS".to_owned(), |line, item| line + &format!(" {item}"));
    assert_eq!(client.run("CF.RESERVE f 4 MAXITERATIONS 65535 EXPANSION 0"), Value::ok());
    assert_refused(&client.run(&insert(5000)));
    assert_eq!(client.run("CF.EXISTS f 0"), Value::Integer(0));
    assert_eq!(client.run(&insert(6)).elements().last(), Some(&Value::Integer(-1)));
    assert_eq!(client.run("CF.RESERVE growing 4 BUCKETSIZE 1 EXPANSION 1"), Value::ok());
    assert_refused(&client.run(&format!("CF.INSERT growing ITEMS{}", " a".repeat(100_000))));
    assert_eq!(client.run(&format!("CF.INSERT growing ITEMS{}", " a".repeat(500))).elements().len(), 500);
}

#[test]
fn merging_a_large_digest_thousands_of_times_is_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    assert_eq!(client.run("TDIGEST.CREATE t COMPRESSION 100000"), Value::ok());
    let add = (0..50_000).fold("TDIGEST.ADD t".to_owned(), |line, value| line + &format!(" {value}"));
    assert_eq!(client.run(&add), Value::ok());
    assert_refused(&client.run(&format!("TDIGEST.MERGE merged 10000{}", " t".repeat(10_000))));
    assert_eq!(client.run("TDIGEST.MERGE merged 2 t t"), Value::ok());
}

#[test]
#[ignore = "slow"]
fn a_transaction_of_many_slow_writes_is_discarded() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let push = (0..1000).fold("RPUSH list".to_owned(), |line, element| line + &format!(" {element}"));
    (0..500).for_each(|_| assert!(!client.run(&push).is_error("")));
    let count = 100_000;
    let lines = ["MULTI\r\nSET a 1\r\n", &"LREM list 0 missing\r\n".repeat(count), "EXEC\r\n"].concat();
    client.send(lines.as_bytes()).expect("it is connected");
    client.set_timeout(3 * TIMEOUT);
    let reply = (0..count + 3).map(|_| client.reply().expect("a reply")).last().expect("the reply to EXEC");
    assert!(reply.is_error("EXECABORT") && reply.text().contains("for too long"), "{reply:?}");
    assert_eq!(client.run("INCR a"), Value::Integer(1));
}

#[test]
fn many_items_for_a_bloom_filter_of_many_layers_are_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let items = |count| (0..count).fold(String::new(), |line, item| line + &format!(" {item}"));
    assert_refused(&client.run(&format!("BF.INSERT f CAPACITY 100 EXPANSION 1 ITEMS{}", items(100_000))));
    assert_eq!(client.run("BF.RESERVE f 0.01 100 EXPANSION 1"), Value::ok());
    assert_refused(&client.run(&format!("BF.MADD f{}", items(100_000))));
    assert_eq!(client.run(&format!("BF.MADD f{}", items(5000))).elements().len(), 5000);
}

#[test]
fn a_write_with_a_slow_regular_expression_is_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let delete = r#"JSON.DEL j $[?(@=~"(a{1,100}){1,50}b")]"#;
    assert_eq!(client.run(&format!(r#"JSON.SET j $ ["{}"]"#, "a".repeat(1_000_000))), Value::ok());
    assert_refused(&client.run(delete));
    assert_eq!(client.run(r#"JSON.SET j $ ["aab"]"#), Value::ok());
    assert_eq!(client.run(delete), Value::Integer(1));
}
