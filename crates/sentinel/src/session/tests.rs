use config::{Config, Plan};
use resp::{ArgumentRanges, parse_stored, write_command};

use super::*;

fn say(session: &mut Session, config: &Config, reply: &mut Reply, line: &str) -> (String, Next) {
    say_to(session, &config.users(), reply, line)
}

fn say_to(session: &mut Session, users: &Users, reply: &mut Reply, line: &str) -> (String, Next) {
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::default());
    write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
    let (watched, process) = (SentinelState::default(), Process::default());
    let facts =
        Facts { watched: &watched, process: &process, users, settings: &Settings::defaults(), is_cut_off: false };
    let next = session.run(parse_stored(&bytes, &mut ranges).unwrap(), &facts, reply);
    (String::from_utf8(reply.take()).unwrap(), next)
}

fn session(config: &Config) -> (Session, Reply) {
    (Session::new(1, "127.0.0.1:1".to_owned(), &config.users()), Reply::new(Protocol::Resp2))
}

#[test]
fn a_subscriber_gets_the_events_that_match() {
    let config = Config::defaults();
    let (mut session, mut reply) = session(&config);
    let mut tell = |line| say(&mut session, &config, &mut reply, line).0;
    assert_eq!(tell("subscribe +switch-master"), "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n");
    assert_eq!(tell("psubscribe +s*"), "*3\r\n$10\r\npsubscribe\r\n$3\r\n+s*\r\n:2\r\n");
    assert!(tell("sentinel masters").starts_with("-ERR Can't execute 'sentinel'"));
    assert_eq!(tell("ping"), "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
    let event = Event { channel: "+sdown", message: "x".to_owned() };
    session.receive(&event, &mut reply);
    assert_eq!(reply.take(), b"*4\r\n$8\r\npmessage\r\n$3\r\n+s*\r\n$6\r\n+sdown\r\n$1\r\nx\r\n");
    let mut tell = |line| say(&mut session, &config, &mut reply, line).0;
    assert_eq!(tell("unsubscribe"), "*3\r\n$11\r\nunsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n");
    assert_eq!(tell("punsubscribe"), "*3\r\n$12\r\npunsubscribe\r\n$3\r\n+s*\r\n:0\r\n");
    assert_eq!(tell("unsubscribe"), "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n");
    assert!(!session.is_subscribed());
}

#[test]
fn a_password_is_asked_for_first() {
    let config = Config::defaults();
    let set = |config: &Config| -> Plan { config.plan(&[(b"requirepass", b"secret")], false).unwrap() };
    config.commit(&set(&config));
    let (mut session, mut reply) = session(&config);
    let mut say = |line| say(&mut session, &config, &mut reply, line);
    assert_eq!(say("sentinel masters").0, format!("-{NOAUTH}\r\n"));
    assert_eq!(say("auth wrong"), (format!("-{WRONGPASS}\r\n"), Next::FailedLogin));
    assert!(say("hello 3").0.starts_with("-NOAUTH HELLO must be called"));
    assert!(say("hello 3 auth default secret setname me").0.starts_with("%6\r\n$6\r\nserver\r\n$5\r\nredis\r\n"));
    assert_eq!(say("client getname").0, "$2\r\nme\r\n");
    assert_eq!(say("client tracking on optin").0, "+OK\r\n");
    assert_eq!(say("client tracking maybe").0, "-ERR syntax error\r\n");
    assert_eq!(say("role").0, "*2\r\n$8\r\nsentinel\r\n*0\r\n");
    assert!(say("get x").0.starts_with("-ERR unknown command 'get'"));
    assert_eq!(say("quit").1, Next::Close);
}

#[test]
fn every_login_finds_the_master_and_only_an_operator_changes_something() {
    let config = Config::defaults();
    let with = |rules: &str| {
        let mut users = Users::clone(&config.users());
        users.insert(users.changed(b"ann", rules.split(' ').map(str::as_bytes), Default::default()).unwrap());
        users
    };
    let (mut session, mut reply) = session(&config);
    let mut say = |users: &Users, line| say_to(&mut session, users, &mut reply, line);
    let application = with("on >secret ~* +@all -@dangerous");
    assert_eq!(say(&application, "auth ann secret").0, "+OK\r\n");
    assert_eq!(say(&application, "acl whoami").0, "$3\r\nann\r\n");
    assert_eq!(say(&with("on"), "sentinel masters").0, "*0\r\n");
    for line in ["sentinel reset *", "sentinel config get *", "shutdown", "publish __sentinel__:hello x"] {
        let (refusal, next) = say(&application, line);
        assert!(refusal.starts_with("-NOPERM User ann") && next == Next::Command, "{line}: {refusal}");
        assert_ne!(say(&with("on allchannels +slaveof +shutdown +publish"), line).1, Next::Command, "{line}");
    }
    assert_eq!(say(&config.users(), "sentinel masters"), (String::new(), Next::Close));
}
