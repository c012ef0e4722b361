//! The same source runs as a shared library in Redis, and as WebAssembly in Cairn.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use super::{Built, SOURCES, admin, admin_does, admin_refuses, run_all, tally};
use crate::harness::nodes::address;
use crate::harness::tools::Valkey;
use crate::harness::{Client, Dice, Directory, Server, Value, wait_for};

/// Derives a header for Redis from Cairn's: the same constants and signatures, with functions that Redis supplies.
fn native_header() -> String {
    let ours = String::from_utf8(admin("module header").output().expect("it is built").stdout).expect("it is text");
    let mut header =
        include_str!("../../../crates/wasm_modules/include/api.h").to_owned() + "#define CAIRN_PRINTF(position)\n";
    let call = "RedisModuleCallReply *RedisModule_Call(RedisModuleCtx *, const char *, const char *, ...)";
    let attributes = "void RedisModule_SetModuleAttribs(RedisModuleCtx *, const char *, int, int)";
    let signatures = ours.lines().filter_map(|line| Some(line.strip_prefix("CAIRN_API ")?.split_once(" {")?.0));
    let mut lookups = String::new();
    for (result, rest) in signatures.chain([call, attributes]).filter_map(|line| line.split_once("RedisModule_")) {
        let (name, parameters) = rest.split_once('(').expect("it is a function");
        if name != "Init" {
            writeln!(header, "static {result}(*RedisModule_{name})({parameters};").expect("it is a string");
            writeln!(lookups, "find(\"RedisModule_{name}\", &RedisModule_{name});").expect("it is a string");
        }
    }
    format!(
        "{header}static void RedisModule_Init(RedisModuleCtx *ctx, const char *name, int version, int api) {{
             int (*find)(const char *, void *) = *(void **)ctx;
             {lookups} RedisModule_SetModuleAttribs(ctx, name, version, api);
         }}"
    )
}

fn start_redis() -> Valkey {
    let directory = Directory::new();
    fs::write(directory.join("redismodule.h"), native_header()).expect("it is writable");
    let library = directory.join("api.so").display().to_string();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o", &library, &format!("{SOURCES}/api.c"), "-I"]).arg(directory.path());
    assert!(cc.status().expect("a C compiler is installed").success());
    Valkey::start_redis_8(&["--loadmodule", &library, "--repl-diskless-sync-delay", "0"])
}

#[track_caller]
fn compare([ours, theirs]: &mut [Client; 2], line: &str) {
    assert_eq!(ours.run(line), theirs.run(line), "{line}");
}

/// Draws up to three operations on one key. Most of them suit the key's type.
fn draw_command(dice: &mut Dice) -> String {
    const OPERATIONS: [&str; 6] = [
        "set truncate dma dma",
        "push push pop lget lset linsert ldelete",
        "hset hset hdel hget",
        "zadd zadd zincr zrem zscore zup zdown",
        "tally",
        "type expire expiry delete type expire expiry",
    ];
    let key = dice.below(5);
    let mut line = format!("API.KEY key{key}");
    for _ in 0..=dice.below(3) {
        let kind = if dice.once_in(6) {
            5
        } else if dice.once_in(30) {
            dice.below(5)
        } else {
            key
        };
        let operation = dice.pick(&OPERATIONS[kind].split(' ').collect::<Vec<_>>());
        write!(line, " {operation} {} {}", dice.below(11) as i64 - 5, dice.below(8)).expect("it is a string");
    }
    line
}

#[test]
#[ignore = "needs clang and Redis 8"]
fn the_api_answers_as_in_redis() {
    let (module, redis, mut dice) = (Built::of("api"), start_redis(), Dice(47));
    let cairn = Server::start(&module.flags());
    let both = &mut [cairn.client(), redis.client()];
    let members: Vec<String> = (0..100).map(|number| format!("{} m{number}", number / 2)).collect();
    compare(both, &format!("ZADD long {}", members.join(" ")));
    for protocol in [2, 3] {
        both.iter_mut().for_each(|client| drop(client.run(&format!("HELLO {protocol}"))));
        (0..1000).for_each(|_| compare(both, &draw_command(&mut dice)));
        for text in
            "0 -0 +1 007 -17 9223372036854775807 9223372036854775808 -9223372036854775808 1e3 .5 inf nan 1x".split(' ')
        {
            compare(both, &format!("GREET {text}"));
        }
        let calls = [
            "vlbc RPUSH list",
            "v LRANGE list 0 -1",
            "v GET list",
            "v GET none",
            "v GET",
            "v NOSUCH",
            "v SET a b",
            "v API.ADD 1 x",
        ];
        calls.iter().for_each(|call| compare(both, &format!("API.CALL {call}")));
        ["API.KEY long zup 3 - zdown 47 -", "api.GET", "API.GET none", "TYPE x"]
            .iter()
            .for_each(|line| compare(both, line));
    }
    ["API.KEY list expire-and-push 0 x", "EXISTS list"].iter().for_each(|line| compare(both, line));
    for call in ["HSET hash a b", "HGETALL hash", "SADD set a", "SMEMBERS set", "ZSCORE long m3", "GET none"] {
        compare(both, &format!("API.CALL 3v {call}"));
    }
}

#[test]
#[ignore = "needs clang and Redis 8"]
fn values_move_between_redis_and_cairn() {
    let (module, redis) = (Built::of("api"), start_redis());
    let (cairn, bare, theirs) = (Server::start(&module.flags()), Server::start(&[]), &mut redis.client());
    let ours = &mut cairn.client();
    run_all(theirs, &["API.ADD 1.5 a b", "SAVE"]);
    for source in [format!("redis://{}", address(redis.port)), redis.directory().join("dump.rdb").display().to_string()]
    {
        admin_refuses(&format!("import {source} --into {}", address(bare.port)), "api-tally");
        admin_does(&format!("import {source} --into {}", address(cairn.port)));
        // Redis has saved the long double as another text, which must not look like a change.
        assert_eq!(ours.run("API.READ a show 0 0"), theirs.run("API.READ a show 0 0"));
        assert_eq!([ours.run("API.GET a"), ours.run("DEL a b")], [theirs.run("API.GET a"), Value::Integer(2)]);
    }
    let await_count = |client: &mut Client, count: &str| {
        wait_for("the value", || client.run("API.GET a").text().starts_with(count).then_some(()))
    };
    run_all(ours, &[&format!("REPLICAOF 127.0.0.1 {}", redis.port)]);
    await_count(ours, "1 ");
    run_all(theirs, &["API.ADD 2 a"]);
    await_count(ours, "2 ");
    run_all(ours, &["REPLICAOF NO ONE", "API.ADD 3 a"]);
    run_all(theirs, &[&format!("REPLICAOF 127.0.0.1 {}", cairn.port)]);
    await_count(theirs, "3 ");
    run_all(ours, &["API.KEY list push 0 x", "API.ADD 4 a"]);
    await_count(theirs, "4 10.5 2 4");
    assert_eq!((tally(theirs, "b"), theirs.run("LINDEX list 0")), (1, Value::bulk("x")));
}
