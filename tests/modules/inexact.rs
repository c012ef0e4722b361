//! The commands that give another result on Redis: the follower gets the value, or the key is counted and logged.
//!
//! The packaged Redis 8 has only the module for vector sets, so the tests play the other side for the rest.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use super::run_all;
use crate::harness::tools::Valkey;
use crate::harness::wire::{encode, local};
use crate::harness::{Client, Server, TIMEOUT, Value, wait_for};

fn assert_names(server: &mut Server, keys: &[&str]) {
    for key in keys {
        let warning = format!("\"{key}\" in database 0 may differ");
        wait_for(&warning, || server.process().output().contains(&warning).then_some(()));
    }
    assert_eq!(server.info("cairn_inexact_keys"), keys.len().to_string());
}

/// Opens the change feed, and skips the RDB file.
fn open_feed(server: &Server) -> Client {
    let mut stream = TcpStream::connect(local(server.port)).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).and_then(|()| stream.write_all(b"SYNC\r\n")).expect("it is open");
    let mut head = String::new();
    while !head.ends_with("\r\n") {
        assert_eq!((&stream).take(1).read_to_string(&mut head).expect("a line"), 1);
    }
    stream.read_exact(&mut vec![0; head.trim()[1..].parse().expect("a length")]).expect("the file");
    Client::over(stream, TIMEOUT).expect("it is open")
}

#[test]
fn the_feed_has_each_value_that_redis_would_compute_differently_once() {
    let mut server = Server::start(&[]);
    let (here, mut feed) = (&mut server.client(), open_feed(&server));
    run_all(here, &["TOPK.RESERVE top 5", "MULTI", "TOPK.ADD top a", "TOPK.INCRBY top b 9", "EXEC"]);
    run_all(here, &["JSON.SET old $ [1,2,3]", "MULTI", "JSON.DEL old $[0,0]", "RENAME old twice", "EXEC"]);
    run_all(here, &["JSON.SET half $ [0.5] FPHA FP16", "JSON.SET space $ {}"]);
    assert_eq!(here.call(&[b"EVAL", b"return redis.call('JSON.SET', 'space', \"$[' a']\", 1)", b"0"]), Value::ok());
    run_all(here, &["JSON.SET big $ 9223372036854775809", "JSON.NUMINCRBY big $ 1"]);
    run_all(here, &["JSON.MSET nested $ {} plain $ {} short $ [1,2] listed $ [1,2]"]);
    run_all(here, &["JSON.MSET nested $.a {} nested $.a.b 1", "JSON.MSET plain $.a 1 plain $.b 1"]);
    run_all(here, &["JSON.NUMINCRBY short $[-5,1] 1", "JSON.NUMINCRBY plain $..a[-1] 1"]);
    assert_eq!(here.call(&[b"JSON.DEL", b"listed", b"$[?(@ in [1])]"]), Value::Integer(1));
    run_all(here, &["TOPK.RESERVE large 5 9000 7 0.9", "TOPK.ADD large a", "INCR done"]);
    let commands = std::iter::repeat_with(|| feed.reply().expect("a command").elements());
    let restores = commands.take_while(|words| words[0].text() != "INCR").filter(|words| words[0].text() == "RESTORE");
    let sent: Vec<_> = restores.map(|words| (words[1].text(), words[3].clone())).collect();
    let corrected = ["top", "twice", "half", "space", "big", "nested", "short", "listed"];
    assert_eq!(sent, corrected.map(|key| (key.to_owned(), here.run(&format!("DUMP {key}")))));
    assert_names(&mut server, &["large"]);
}

fn line(text: &str) -> Vec<u8> {
    encode(&text.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn commandstats(failure_count: u32) -> Vec<u8> {
    let text = format!("# Commandstats\r\ncmdstat_json.arrinsert:calls=9,failed_calls={failure_count}\r\n");
    format!("${}\r\n{text}\r\n", text.len()).into_bytes()
}

fn accept(listener: &TcpListener) -> Client {
    let (stream, _) = wait_for("a connection of the follower", || listener.accept().ok());
    Client::over(stream, TIMEOUT).expect("it is open")
}

/// Plays an empty Redis 8 with this module, on which three JSON writes have failed. Returns the replication link too.
fn follow_mock(server: &Server, module: &str) -> (TcpListener, Client) {
    let listener = TcpListener::bind(local(0)).expect("a free port");
    listener.set_nonblocking(true).expect("it is open");
    let port = listener.local_addr().expect("an address").port();
    run_all(&mut server.client(), &[&format!("REPLICAOF 127.0.0.1 {port}")]);
    let mut replica = accept(&listener);
    loop {
        let words: Vec<String> = replica.reply().expect("a command").elements().iter().map(Value::text).collect();
        let reply = match (&*words[0], words.get(2).map(String::as_str)) {
            ("PSYNC", _) => break,
            ("PING", _) => b"+PONG\r\n".to_vec(),
            ("HELLO", _) => {
                [&b"*4\r\n+version\r\n+8.8.0\r\n+modules\r\n*1\r\n"[..], &line(&format!("name {module}"))].concat()
            }
            ("INFO", _) => commandstats(3),
            ("CONFIG", Some(name @ "bf-initial-size")) => line(&format!("{name} 500")),
            ("CONFIG", Some(name @ "ts-compaction-policy")) => line(&format!("{name} ")),
            ("CONFIG", Some(name @ "ts-ignore-max-val-diff")) => line(&format!("{name} 0.000000")),
            ("CONFIG", _) => encode(&[]),
            ("REPLCONF", _) => b"+OK\r\n".to_vec(),
            _ => b"-ERR unknown command\r\n".to_vec(),
        };
        replica.send(&reply).expect("it reads");
    }
    let full_sync = [format!("+FULLRESYNC {:040} 0\r\n$18\r\nREDIS0009", 1).as_bytes(), &[0xff], &[0; 8]].concat();
    replica.send(&full_sync).expect("it reads");
    (listener, replica)
}

#[test]
fn a_follower_notices_a_json_write_that_fails_after_its_full_copy() {
    let mut server = Server::start(&[]);
    let (listener, _replica) = follow_mock(&server, "ReJSON");
    let mut poller = accept(&listener);
    for reply in [b"+PONG\r\n".to_vec(), commandstats(3), commandstats(0), commandstats(3)] {
        poller.reply().expect("a command");
        assert_names(&mut server, &[]);
        poller.send(&reply).expect("it reads");
    }
    assert_names(&mut server, &["*"]);
    assert!(server.process().output().contains("a JSON write has failed there"));
}

#[test]
fn a_follower_that_cannot_see_failed_json_writes_says_so() {
    let mut server = Server::start(&[]);
    let (listener, _replica) = follow_mock(&server, "ReJSON");
    drop(listener);
    assert_names(&mut server, &["*"]);
}

#[test]
fn a_follower_names_the_keys_of_inexact_commands_and_of_other_defaults() {
    let mut server = Server::start(&[]);
    let (_listener, mut replica) = follow_mock(&server, "bf");
    let exact = ["CF.ADD exact:1 a", "TS.ADD exact:2 1 1", "JSON.SET exact:3 $ 1", "TOPK.RESERVE top 5"];
    let inexact = [
        "TOPK.ADD top a",
        "TOPK.ADD top b",
        "SORT s BY w* ALPHA STORE sorted",
        "BF.ADD bloom a",
        "TS.INCRBY series 1",
        "JSON.SET half $ [0.5] FPHA FP16",
    ];
    replica.send(&[exact.map(line).concat(), inexact.map(line).concat()].concat()).expect("it reads");
    assert_names(&mut server, &["top", "sorted", "bloom", "series", "half"]);
}

#[test]
#[ignore = "needs Redis 8"]
fn a_follower_of_redis_names_every_vector_set() {
    let (redis, mut server) = (Valkey::start_redis_8(&["--repl-diskless-sync-delay", "0"]), Server::start(&[]));
    run_all(&mut redis.client(), &["VADD copied VALUES 2 1 0 a", "SADD exact a"]);
    run_all(&mut server.client(), &[&format!("REPLICAOF 127.0.0.1 {}", redis.port)]);
    assert_names(&mut server, &["copied"]);
    run_all(&mut redis.client(), &["VADD streamed VALUES 2 1 0 a"]);
    assert_names(&mut server, &["copied", "streamed"]);
}
