//! A node survives commands and clients whose work needs more memory than it has.

use super::headroom::{MIB, NODE_OOM, cap_tightly, number};
use crate::harness::server::{UNDER_RLIMIT, UNDER_SMALL_RLIMIT};
use crate::harness::wire::encode;
use crate::harness::{Client, Server, Value, wait_for};

/// Starts a server, runs a script ten times with `ARGV[1]` from 0 to 9, and then leaves the server little memory.
fn loaded_by(script: &str) -> (Server, Client) {
    let mut server = Server::start_program(UNDER_RLIMIT, &[]);
    let mut client = server.client();
    for round in 0..10 {
        let reply = client.call(&[b"EVAL", script.as_bytes(), b"0", round.to_string().as_bytes()]);
        assert!(!reply.is_error(""), "{reply:?}");
    }
    cap_tightly(&mut server);
    wait_for("the limit", || (number(&server, "cairn_node_headroom_bytes") < 64 * MIB).then_some(()));
    (server, client)
}

#[test]
fn a_removal_that_collects_too_much_is_refused() {
    let (_server, mut client) = loaded_by(
        "redis.call('JSON.SET', 'json', '$', '[' .. string.rep('{\"a\":true},', ARGV[1] == '9' and 600000 or 0) .. '0]')
        for i = ARGV[1], 40000, 10 do redis.call('SADD', 'set', string.rep('x', 1000) .. i) end",
    );
    for line in ["JSON.DEL json $..a", "JSON.TOGGLE json $..a", "JSON.CLEAR json $..a", "SPOP set 39000"] {
        assert!(client.run(line).is_error(NODE_OOM), "{line}");
    }
    assert_eq!(client.run("JSON.DEL json $[0:2].a"), Value::Integer(2));
    assert_eq!(client.run("SPOP set 1000").elements().len(), 1000);
    assert_eq!(client.run("SCARD set"), Value::Integer(39_001));
}

#[test]
fn a_pop_whose_reply_does_not_fit_loses_no_element() {
    let (_server, mut client) = loaded_by("for i = 1, 60 do redis.call('RPUSH', 'list', string.rep('x', 100000)) end");
    for line in ["LPOP list 600", "LMPOP 1 list RIGHT COUNT 600", "BLMPOP 1 1 list LEFT COUNT 600"] {
        assert!(client.run(line).is_error("OOM the reply"), "{line}");
    }
    assert_eq!(client.run("LPOP list 10").elements().len(), 10);
    assert_eq!(client.run("LLEN list"), Value::Integer(590));
}

#[test]
fn a_query_whose_result_does_not_fit_is_refused() {
    let (_server, mut client) = loaded_by(
        "for i = ARGV[1], 6000, 10 do redis.call('HSET', 'd' .. i, 'n', i, 't', string.rep('x', 20000) .. i) end",
    );
    assert_eq!(client.run("FT.CREATE i SCHEMA n NUMERIC"), Value::ok());
    let upper = format!("APPLY upper('{}') AS x", "x".repeat(60_000));
    let steps = [&upper, &format!("GROUPBY 1 @n {upper}"), "LOAD *", "LOAD 1 @t GROUPBY 1 @t REDUCE COUNT 0"];
    let aggregations = steps.map(|steps| format!("FT.AGGREGATE i * TIMEOUT 0 {steps}"));
    for line in aggregations.iter().map(String::as_str).chain(["FT.SEARCH i * TIMEOUT 0 LIMIT 0 10000"]) {
        assert!(client.run(line).is_error("OOM"), "{line:.60}");
        for queued in [&[line][..], &["INCR n", line]] {
            assert_eq!(client.run("MULTI"), Value::ok());
            queued.iter().for_each(|line| assert_eq!(client.run(line).text(), "QUEUED"));
            assert!(client.run("EXEC").elements()[queued.len() - 1].is_error("OOM"), "{line:.60}");
        }
    }
    assert_eq!(client.run("FT.SEARCH i * LIMIT 0 100").elements().len(), 201);
}

#[test]
fn a_filter_on_a_huge_attribute_is_refused() {
    let (_server, mut client) = loaded_by(
        "redis.call('VADD', 'v', 'VALUES', 2, 1, 1, 'a')
        redis.call('VSETATTR', 'v', 'a', '{\"a\":[' .. string.rep('1,', ARGV[1] == '9' and 4000000 or 0) .. '1]}')",
    );
    assert!(client.call(&[b"VSIM", b"v", b"ELE", b"a", b"FILTER", b"2 in .a"]).is_error("OOM"));
    assert_eq!(client.run("VSIM v ELE a").elements().len(), 1);
}

/// A leader admits such a transaction only if it knows that all members read the format of evaluated entries.
#[test]
fn a_new_leader_refuses_a_transaction_that_does_not_fit() {
    let mut server = Server::start_program(UNDER_RLIMIT, &[]);
    let mut client = server.client();
    assert_eq!(client.run("SETRANGE z 4000000 x"), Value::Integer(4_000_001));
    cap_tightly(&mut server);
    // INFO makes the node measure its memory.
    client.run("INFO memory");
    assert_eq!(client.run("MULTI"), Value::ok());
    (0..200).for_each(|key| assert_eq!(client.run(&format!("BITOP NOT b{key} z")).text(), "QUEUED"));
    assert!(format!("{:?}", client.run("EXEC")).contains("OOM"));
}

#[test]
fn readers_that_never_acknowledge_are_refused() {
    let (_server, mut client) = loaded_by("for i = 1, 3000 do redis.call('XADD', 's', '*', 'f', 1) end");
    (0..100).for_each(|group| assert_eq!(client.run(&format!("XGROUP CREATE s {group} 0")), Value::ok()));
    let refused = (0..100).find(|group| {
        (0..3).any(|_| client.run(&format!("XREADGROUP GROUP {group} c COUNT 10000 STREAMS s >")).is_error(NODE_OOM))
    });
    assert!(refused > Some(2), "{refused:?}");
    assert_eq!(client.run("XGROUP DESTROY s 0"), Value::Integer(1));
}

#[test]
fn an_index_that_does_not_fit_is_not_built_further() {
    let (mut server, mut client) = loaded_by(
        "for key = 1, 500 do
            local words = {}
            for i = 1, 200 do words[i] = 'w' .. ARGV[1] .. 'k' .. key .. 'n' .. i end
            redis.call('HSET', ARGV[1] .. ':' .. key, 'text', table.concat(words, ' '))
        end",
    );
    assert_eq!(client.run("FT.CREATE index SCHEMA text TEXT NOSTEM"), Value::ok());
    wait_for("the pause", || server.process().output().contains("no memory to build a search index").then_some(()));
    assert!(client.run("FT.SEARCH index w0k1n1 TIMEOUT 1").is_error("TRYAGAIN"));
    assert_eq!(client.run("FT.DROPINDEX index"), Value::ok());
    wait_for("writes to resume", || (client.run("SET key 1") == Value::ok()).then_some(()));
}

#[test]
fn new_indexes_of_a_few_documents_share_the_safety_margin() {
    let (_server, mut client) = loaded_by(
        "for key = 1, 2 do
            local words = {}
            for i = 1, 10000 do words[i] = 'w' .. ARGV[1] .. 'k' .. key .. 'n' .. i end
            redis.call('HSET', ARGV[1] .. ':' .. key, 'text', table.concat(words, ' '))
        end",
    );
    for index in 0..20 {
        let reply = client.run(&format!("FT.CREATE i{index} SCHEMA text TEXT NOSTEM"));
        assert!(reply == Value::ok() || reply.is_error(NODE_OOM), "{reply:?}");
    }
    assert!(client.run("FT.SEARCH i19 w0k1n1 TIMEOUT 1").is_error(""));
    assert_eq!(client.run("DBSIZE"), Value::Integer(20));
}

#[test]
fn a_document_whose_index_does_not_fit_is_refused_or_waits() {
    let (_server, mut client) = loaded_by("");
    let words: String = (0..300_000).map(|word| format!("w{word:x} ")).collect();
    let store = |client: &mut Client, key: &str| client.call(&[b"HSET", key.as_bytes(), b"text", words.as_bytes()]);
    assert_eq!(store(&mut client, "a:large"), Value::Integer(1));
    assert_eq!(client.run("FT.CREATE index PREFIX 1 a: SCHEMA text TEXT"), Value::ok());
    assert_eq!(client.run("HSET a:small text w1"), Value::Integer(1));
    let waiting = client.run("FT.SEARCH index w1 TIMEOUT 1");
    assert!(waiting.is_error("TRYAGAIN") && waiting.text().ends_with("the key a:large"), "{waiting:?}");
    assert_eq!(client.run("RENAME a:large b:large"), Value::ok());

    assert!(store(&mut client, "a:other").is_error(NODE_OOM));
    assert_eq!(store(&mut client, "b:other"), Value::Integer(1), "no index covers it");
    let script = b"return redis.call('HSET', 'a:other', 'text', redis.call('HGET', 'b:large', 'text'))";
    assert!(client.call(&[b"EVAL", script, b"0"]).is_error(""));
    assert_eq!(client.run("FT.SEARCH index w1 LIMIT 0 0").elements(), [Value::Integer(1)]);
}

#[test]
fn small_writes_whose_index_entries_do_not_fit_together_are_refused() {
    let (_server, mut client) = loaded_by("");
    assert_eq!(client.run("FT.CREATE index PREFIX 1 a: SCHEMA text TEXT NOSTEM"), Value::ok());
    let store = |key: u32, first_word: u32| {
        let words: String = (first_word..first_word + 1000).map(|word| format!("w{word:x} ")).collect();
        encode(&[b"HSET", format!("a:{key}").as_bytes(), b"text", words.as_bytes()])
    };
    let mut transact = |writes: Vec<Vec<u8>>| {
        assert_eq!(client.run("MULTI"), Value::ok());
        for write in writes {
            client.send(&write).expect("the server reads");
            assert_eq!(client.reply().expect("a reply").text(), "QUEUED");
        }
        client.run("EXEC")
    };
    let refusal = transact((0..600).map(|key| store(key, key * 1000)).collect());
    assert!(refusal.is_error("EXECABORT") && refusal.text().contains(NODE_OOM), "{:.80}", format!("{refusal:?}"));
    assert_eq!(transact((0..200).map(|key| store(key, 0)).collect()).elements().len(), 200, "they share their words");

    let script = "for key = 1, 600 do
        local words = {}
        for i = 1, 1000 do words[i] = key .. 'n' .. i end
        redis.call('HSET', 'a:s' .. key, 'text', table.concat(words, ' '))
    end";
    assert!(client.call(&[b"EVAL", script.as_bytes(), b"0"]).is_error("OOM"));
    assert_eq!(client.run("FT.SEARCH index * LIMIT 0 0").elements(), [Value::Integer(200)]);
}

#[test]
fn a_document_counts_once_for_each_of_its_indexes() {
    let (_server, mut client) = loaded_by("");
    for index in 0..60 {
        assert_eq!(client.run(&format!("FT.CREATE i{index} SCHEMA text TEXT NOSTEM")), Value::ok());
    }
    let words: String = (0..10_000).map(|word| format!("w{word:x} ")).collect();
    assert!(client.call(&[b"HSET", b"key", b"text", words.as_bytes()]).is_error(NODE_OOM));
    assert_eq!(client.run("HSET key text word"), Value::Integer(1));
}

#[test]
fn a_node_that_is_full_of_sparse_bitmaps_starts_again() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut client = server.client();
    let count = (0..5000).position(|key| client.run(&format!("SETBIT {key} 1000000 1")).is_error(NODE_OOM));
    assert_eq!(client.run("SAVE"), Value::ok());
    server.kill();
    server.restart();
    assert_eq!(server.client().run("DBSIZE"), Value::Integer(count.expect("a refusal") as i64));
}

#[test]
fn greedy_scripts_of_many_clients_get_errors() {
    let (server, _) = loaded_by("");
    let mut clients = [(); 8].map(|()| server.client());
    let script = b"local t = {} while true do t[#t + 1] = string.rep('x', 1000) .. #t end";
    clients.iter_mut().for_each(|client| client.send(&encode(&[b"EVAL_RO", script, b"0"])).expect("the server reads"));
    for client in &mut clients {
        assert!(client.reply().expect("a reply").text().contains("needs more memory"));
    }
    let large =
        b"local t = {} for i = 1, 4000 do t[i] = string.rep('x', 1000) .. i end for i = 1, 1e6 do end return #t";
    assert_eq!(clients[0].call(&[b"EVAL_RO", large, b"0"]), Value::Integer(4000), "one may exceed its share");
}

#[test]
fn clients_that_do_not_read_are_closed_before_the_memory_ends() {
    let (server, mut client) = loaded_by("redis.call('SETRANGE', 'value', 3000000, 'x')");
    let _readers = [(); 100].map(|()| {
        let mut reader = server.client();
        reader.send(&encode(&[b"GET", b"value"]).repeat(4)).expect("the server reads");
        assert_eq!(client.run("STRLEN value"), Value::Integer(3_000_001));
        reader
    });
    wait_for("an eviction", || (number(&server, "evicted_clients") > 0).then_some(()));
}

#[test]
fn a_request_that_does_not_fit_is_refused_and_the_connection_goes_on() {
    let (_server, mut client) = loaded_by("");
    assert!(client.call(&[b"SET", b"key", &vec![b'x'; 200 << 20]]).is_error(NODE_OOM));
    for name in [&b"RPUSH"[..], b"DEL", b"MGET"] {
        let words: Vec<&[u8]> = std::iter::once(name).chain(std::iter::repeat_n(&b"x"[..], 5_000_000)).collect();
        assert!(client.call(&words).is_error(NODE_OOM));
    }
    assert_eq!(client.run("MULTI"), Value::ok());
    let value = vec![b'x'; 100_000];
    let refusals = (0..2000).filter(|_| client.call(&[b"SET", b"key", &value]).is_error(NODE_OOM));
    assert!((1000..2000).contains(&refusals.count()));
    assert!(client.run("EXEC").is_error("EXECABORT"));
    assert_eq!(client.run("DBSIZE"), Value::Integer(0));
}

#[test]
fn a_node_that_is_full_of_scripts_functions_or_users_starts_again() {
    let padding = "x".repeat(512 << 10);
    let library =
        |number| format!("#!lua name=l{number}\nredis.register_function('f{number}', function() end) --{padding}");
    let commands: [&dyn Fn(usize) -> [String; 4]; 3] = [
        &|number| ["SCRIPT", "LOAD", &format!("return {number} --{padding}"), ""].map(str::to_owned),
        &|number| ["FUNCTION", "LOAD", &library(number), ""].map(str::to_owned),
        &|number| ["ACL", "SETUSER", &format!("u{number}"), &format!("~{padding}")].map(str::to_owned),
    ];
    for command in commands {
        let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
        let mut client = server.client();
        let mut call = |words: [String; 4]| {
            client.call(&words.iter().filter(|word| !word.is_empty()).map(String::as_bytes).collect::<Vec<_>>())
        };
        // On a busy machine, ACL SETUSER can time out with users of this size. That is no refusal.
        let is_refusal = |reply: &Value| reply.is_error("") && !reply.is_error("UNCERTAIN");
        let refusal = (0..128).map(|number| call(command(number))).find(is_refusal);
        assert!(refusal.as_ref().is_some_and(|reply| reply.is_error(NODE_OOM)), "{refusal:?}");
        assert_eq!(client.run("SAVE"), Value::ok());
        server.kill();
        server.restart();
    }
}

#[test]
fn unread_cursors_and_tracked_keys_do_not_fill_a_node() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut client = server.client();
    assert_eq!(client.run("FT.CREATE index SCHEMA n NUMERIC"), Value::ok());
    let fill = b"for i = 1, 3000 do redis.call('HSET', i, 'n', i, 'text', string.rep('x', 1000)) end";
    assert!(!client.call(&[b"EVAL", fill, b"0"]).is_error(""));
    assert!((0..100).any(|_| client.run("FT.AGGREGATE index * LOAD * WITHCURSOR COUNT 1").is_error("OOM")));
    assert_eq!(client.run("CLIENT TRACKING ON"), Value::ok());
    for key in 0..3000 {
        assert_eq!(client.run(&format!("EXISTS {key}{}", "x".repeat(100_000))), Value::Integer(0));
    }
}

#[test]
fn a_write_that_repeats_a_large_key_for_hours_is_refused() {
    let server = Server::start(&[]);
    let mut client = server.client();
    assert!(!client.run("SETRANGE large 10000000 x").is_error(""));
    let repeated = |count| format!("BITOP OR result{}", " large".repeat(count));
    let mut call = |line: String| client.call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    assert_eq!(call(repeated(40)), Value::Integer(10_000_001));
    assert!(call(repeated(200_000)).is_error("ERR The command names the same keys"));
}

#[test]
fn readers_that_wake_together_do_not_fill_a_node() {
    let mut server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut client = server.client();
    let mut readers: Vec<Client> = (0..100).map(|_| server.client()).collect();
    for (number, reader) in readers.iter_mut().enumerate() {
        assert_eq!(client.run(&format!("XGROUP CREATE s g{number} $ MKSTREAM")), Value::ok());
        let read = format!("XREADGROUP GROUP g{number} c BLOCK 0 STREAMS s >\r\n");
        reader.send(read.as_bytes()).expect("it is connected");
    }
    wait_for("blocked readers", || (number(&server, "blocked_clients") == 100).then_some(()));
    assert!(
        !client.call(&[b"EVAL", b"for i = 1, 20000 do redis.call('XADD', 's', '*', 'a', 1) end", b"0"]).is_error("")
    );
    let replies: Vec<Value> = readers.iter_mut().filter_map(|reader| reader.reply().ok()).collect();
    assert!(!replies[0].is_error("") && replies.iter().any(|reply| reply.is_error(NODE_OOM)));
    server.kill();
    server.restart();
    assert_eq!(server.client().run("XLEN s"), Value::Integer(20_000));
}

#[test]
fn monitors_that_do_not_read_do_not_fill_a_node() {
    let server = Server::start_program(UNDER_SMALL_RLIMIT, &[]);
    let mut monitors: Vec<Client> = (0..80).map(|_| server.client()).collect();
    monitors.iter_mut().for_each(|monitor| assert_eq!(monitor.run("MONITOR"), Value::ok()));
    let mut client = server.client();
    for _ in 0..10 {
        assert_eq!(client.call(&[b"SET", b"key", &vec![0; 1_000_000]]), Value::ok());
    }
}
