//! Compares the commands and options that Cairn shares with Redis 8.8 and that Valkey does not have.

use std::collections::{BTreeMap, BTreeSet};

use super::contents::plain;
use super::generator::{Command, Generator};
use super::loading::fill;
use super::{run_all, told};
use crate::harness::tools::Valkey;
use crate::harness::{Dice, Server, Value, wait_for};

/// How many commands are sent before their replies are read.
const PIPELINE: u64 = 50;

/// Commands whose replies do not depend on a clock.
const TEMPLATES: &[&str] = &[
    "= XADD <r> <newid> a 1",
    "= XADD <r> <newid> a 1",
    "= XADD <r> 40-* a 1",
    "= XADD <r> 40-* a 1",
    "= XADD <r> 40-* a 1",
    "= XGROUP CREATE <r> <group> 0 MKSTREAM",
    "= XREADGROUP GROUP <group> <consumer> COUNT 3 STREAMS <r> >",
    "= XREADGROUP GROUP <group> <consumer> [ COUNT 2 ] CLAIM 100000000 STREAMS <r> 0",
    "= XADD <r> [ ( KEEPREF | DELREF | ACKED ) ] MAXLEN [ ( = | ~ ) ] ( 3 | 8 ) 40-* a 1",
    "= XTRIM <r> MAXLEN [ ( = | ~ ) ] ( 0 | 2 | 5 ) [ ( KEEPREF | DELREF | ACKED ) ]",
    "= XTRIM <r> MINID [ = ] <early-id> [ ( KEEPREF | DELREF | ACKED ) ]",
    "= XDELEX <r> [ ( KEEPREF | DELREF | ACKED ) ] IDS ( 1 <early-id> | 2 <early-id> <early-id> | 3 <early-id> <early-id> <early-id> )",
    "= XACKDEL <r> <group> [ ( KEEPREF | DELREF | ACKED ) ] IDS ( 1 <early-id> | 2 <early-id> <early-id> | 3 <early-id> <early-id> <early-id> )",
    "= XNACK <r> <group> ( SILENT | FAIL | FATAL ) IDS ( 1 <early-id> | 2 <early-id> <early-id> | 3 <early-id> <early-id> <early-id> ) [ RETRYCOUNT 5 ] [ FORCE ]",
    "= XCFGSET <r> [ IDMP-DURATION ( 1000 | 2000 | 0 ) ] [ IDMP-MAXSIZE ( 2 | 100 ) ]",
    "= DEL <r>",
    "= ZADD <z> { ( 1 | 2 | 7 ) <m> }",
    "= SADD <t> { <m> }",
    "= ( ZUNION | ZINTER ) 2 <z> <t> [ WEIGHTS ( 2 | inf ) ( 0 | 0.5 | -inf ) ] AGGREGATE COUNT WITHSCORES",
    "= ( ZUNIONSTORE | ZINTERSTORE ) <z> 2 <z> <z> [ WEIGHTS 2 3 ] AGGREGATE COUNT",
    "= SET <n> ( 1 | 2 ) [ ( IFEQ | IFNE ) ( 1 | 2 ) ]",
    "= SET <n> 3 ( IFDEQ | IFDNE ) 65cd25028f98f158",
    "= DELEX <n> [ ( IFEQ | IFNE ) ( 1 | 2 ) ]",
    "= DIGEST <n>",
    "= INCREX <n> [ BYINT ( 1 | -7 ) ] [ LBOUND -5 ] [ UBOUND 5 ] [ SATURATE ] [ PXAT 4000000000000 [ ENX ] ]",
    "= BITOP ( DIFF | DIFF1 | ANDOR | ONE ) <b> <n> { <n> }",
];

/// Commands whose replies depend on a clock, and options after the fields, which Cairn accepts only from AOFs and
/// replication.
const ONLY_IN_LOGS: &[&str] = &[
    "= XADD <r> [ MAXLEN 20 ] ( IDMP <consumer> <consumer> | IDMPAUTO <consumer> ) * a <m>",
    "= XREADGROUP GROUP <group> <consumer> [ COUNT 2 ] CLAIM 0 STREAMS <r> >",
    "= HSETEX <h> FIELDS 1 <f> <v> [ ( FNX | FXX ) ] [ ( EX 1000 | KEEPTTL ) ]",
    "= HPEXPIREAT <h> <atms> FIELDS 2 <f> <f> ( NX | XX | GT )",
    "= HGETEX <h> FIELDS 1 <f> ( PX 1000000 | PERSIST )",
    "= INCREX <n> BYFLOAT 0.5 [ EX 1000 ]",
];

/// The templates for Redis 8.8 as a source of replication.
pub(super) fn all_templates() -> Vec<&'static str> {
    [TEMPLATES, ONLY_IN_LOGS].concat()
}

#[test]
#[ignore = "needs Redis 8"]
fn random_commands_have_the_replies_of_redis_8() {
    let seed = told("CAIRN_TEST_SEED").unwrap_or(20_260_088);
    let arguments = ["--stream-node-max-entries", "3", "--appendfsync", "no"];
    let (redis, cairn) = (Valkey::start_redis_8(&arguments), Server::start(&arguments));
    let mut clients = [redis.client(), cairn.client()];
    let mut generator = Generator::of_templates(Dice(seed), TEMPLATES.to_vec());
    for _ in 0..told("CAIRN_TEST_COMMANDS").unwrap_or(5000).div_ceil(PIPELINE) {
        let commands: Vec<Command> = (0..PIPELINE).flat_map(|_| with_inspection(&mut generator)).collect();
        let [expected, found] = clients.each_mut().map(|client| run_all(client, &commands));
        for (at, replies) in expected.into_iter().zip(found).enumerate() {
            let [expected, found] = <[Value; 2]>::from(replies).map(|reply| plain(&without_wording(reply)));
            let ran = || commands[..=at].iter().map(ToString::to_string).collect::<Vec<_>>().join("\n  ");
            assert_eq!(found, expected, "seed {seed}, after\n  {}", ran());
        }
    }
}

/// The next command. If it is about a stream, commands follow that show the stream's state without any times.
fn with_inspection(generator: &mut Generator) -> Vec<Command> {
    let command = generator.command();
    let key =
        command.words().get(1).map(|key| key.escape_ascii().to_string()).filter(|_| command.name().starts_with('X'));
    let questions = key.into_iter().flat_map(|key| {
        [
            format!("XRANGE {key} - +"),
            format!("XINFO STREAM {key}"),
            format!("XPENDING {key} group"),
            format!("XPENDING {key} other"),
        ]
    });
    std::iter::once(command).chain(questions.map(|line| Command::of(&line))).collect()
}

/// Makes all errors equal. Cairn words the errors of these commands differently, and checks the options before the
/// type.
fn without_wording(reply: Value) -> Value {
    match reply {
        Value::Error(_) => Value::Error("error".to_owned()),
        Value::Array(elements) => Value::Array(elements.into_iter().map(without_wording).collect()),
        other => other,
    }
}

#[test]
#[ignore = "needs Redis 8"]
fn every_option_of_redis_8_is_documented_here() {
    let (redis, cairn) = (Valkey::start_redis_8(&[]), Server::start(&[]));
    let [theirs, ours] = [redis.client(), cairn.client()].map(|mut client| {
        let mut options = BTreeMap::new();
        collect_commands(&client.run("COMMAND DOCS"), &mut options);
        options
    });
    assert!(theirs["zunion"].contains("COUNT"), "{theirs:?}");
    let shared = theirs.iter().filter_map(|(name, theirs)| Some((name, theirs, ours.get(name)?)));
    let missing: Vec<_> = shared
        .flat_map(|(name, theirs, ours)| theirs.difference(ours).map(move |word| format!("{name} {word}")))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

fn field(map: &Value, name: &str) -> Value {
    map.elements().chunks(2).find(|pair| pair[0].text() == name).map_or(Value::Null, |pair| pair[1].clone())
}

fn collect_commands(docs: &Value, options: &mut BTreeMap<String, BTreeSet<String>>) {
    for pair in docs.elements().chunks(2) {
        collect_tokens(&pair[1], options.entry(pair[0].text()).or_default());
        collect_commands(&field(&pair[1], "subcommands"), options);
    }
}

fn collect_tokens(described: &Value, tokens: &mut BTreeSet<String>) {
    for argument in field(described, "arguments").elements() {
        if let token @ Value::Bulk(_) = field(&argument, "token") {
            tokens.insert(token.text().to_ascii_uppercase());
        }
        collect_tokens(&argument, tokens);
    }
}

#[test]
fn held_formats_keep_the_semantics_of_the_previous_release() {
    let cairn = Server::start(&["--hold-formats", "yes"]);
    let mut client = cairn.client();
    fill(&mut client, &["ZADD z 5 a"]);
    let store = "ZUNIONSTORE out 1 z AGGREGATE COUNT";
    assert!(client.run(store).is_error("ERR syntax"));
    fill(&mut client, &["CONFIG SET hold-formats no"]);
    wait_for("the new format", || (client.run(store) == Value::Integer(1)).then_some(()));
}

#[test]
fn scripts_and_transactions_have_the_new_semantics_from_the_start() {
    let store: [&[u8]; 6] = [b"ZUNIONSTORE", b"out", b"1", b"z", b"AGGREGATE", b"COUNT"];
    let in_script = [&[&b"EVAL"[..], b"return redis.call(unpack(ARGV))", b"0"][..], &store].concat();
    assert_eq!(Server::start(&[]).client().call(&in_script), Value::Integer(0));
    let mut cairn = Server::start(&[]);
    let mut client = cairn.client();
    fill(&mut client, &["MULTI", "ZADD z 5 a", "ZUNIONSTORE out 1 z AGGREGATE COUNT"]);
    assert_eq!(client.run("EXEC"), Value::Array(vec![Value::Integer(1); 2]));
    cairn.kill();
    cairn.restart();
    assert_eq!(cairn.client().run("ZSCORE out a"), Value::bulk("1"));
}
