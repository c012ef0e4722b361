//! Gives the same rules and calls to a real valkey-server and to this crate. Their ACL lines, replies, errors and
//! refusals must be equal.
//!
//! A seed determines the whole run. `CAIRN_TEST_ROUNDS=n` makes the run longer, and `CAIRN_TEST_SEED=n` picks another
//! seed. In each round a user gets random rules, and then calls many commands with random arguments.

#![allow(clippy::unwrap_used, reason = "tests may fail by panicking")]

mod server;
mod words;

use std::collections::BTreeSet;

use acl::{AclLog, Asker, Denied, LogReason, PubSubDefault, Users, write_categories, write_dry_run};
use commands::{Keys, ModuleTable, Spec, resolve};
use resp::{ArgumentRanges, Arguments, Protocol, Reply, Value, parse_reply, parse_stored, write_command};
use server::{Client, Server};
use words::SplitMix;

const ROUNDS: u64 = 150;
const CALLS: usize = 30;
/// A run stops after this many differences.
const DIFFERENCES_MAX: usize = 30;
const DEFAULT: PubSubDefault = PubSubDefault::ResetChannels;

/// Returns the RESP3 reply that this crate writes.
fn ours(write: impl FnOnce(&mut Reply)) -> Vec<u8> {
    let mut reply = Reply::new(Protocol::Resp3);
    write(&mut reply);
    reply.into_bytes()
}

/// Calls a function with these words as command arguments.
fn with_arguments<T>(words: &[String], run: impl FnOnce(Arguments<'_>) -> T) -> T {
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
    write_command(&mut bytes, words);
    run(parse_stored(&bytes, &mut ranges).unwrap())
}

/// The users in Valkey and in this crate, and the differences found so far.
struct Pair {
    valkey: Client,
    users: Users,
    differences: Vec<String>,
}

impl Pair {
    fn new(server: &Server) -> Self {
        Self { valkey: server.client(), users: Users::default(), differences: Vec::new() }
    }

    /// Applies rules to `ann` on both sides, and compares the replies and the resulting user.
    fn set(&mut self, rules: &[String]) {
        let expected = self.valkey.call(["ACL", "SETUSER", "ann"].into_iter().chain(rules.iter().map(String::as_str)));
        let changed = self.users.changed(b"ann", rules.iter().map(String::as_bytes), DEFAULT);
        let found = ours(|reply| match &changed {
            Ok(_) => reply.ok(),
            Err(error) => reply.error(error.to_string()),
        });
        self.compare(&expected, &found, rules);
        if let Ok(user) = changed {
            self.users.insert(user);
        }
        self.compare_users(rules);
    }

    fn compare_users(&mut self, rules: &[String]) {
        let (lines, names) = (self.valkey.call(["ACL", "LIST"]), self.valkey.call(["ACL", "USERS"]));
        self.compare(&lines, &ours(|reply| self.users.write_lines(reply)), rules);
        self.compare(&names, &ours(|reply| self.users.write_names(reply)), rules);
        let found = ours(|reply| match self.users.find(b"ann") {
            Some(user) => user.write(reply),
            None => reply.null(),
        });
        let expected = self.valkey.call(["ACL", "GETUSER", "ann"]);
        self.compare(&expected, &found, rules);
    }

    /// Records a difference between two replies, if there is one. The test continues until it has `DIFFERENCES_MAX`
    /// differences.
    fn compare(&mut self, expected: &[u8], found: &[u8], of: &(impl std::fmt::Debug + ?Sized)) {
        self.differences.extend(difference(expected, found, of));
        if self.differences.len() >= DIFFERENCES_MAX {
            self.finish();
        }
    }

    fn finish(&self) {
        assert!(
            self.differences.is_empty(),
            "{} differences:\n{}",
            self.differences.len(),
            self.differences.join("\n")
        );
    }

    /// Compares what ACL DRYRUN says about a call.
    fn judge(&mut self, call: &[String]) {
        let line: Vec<String> =
            ["ACL", "DRYRUN", "ann"].map(str::to_owned).into_iter().chain(call.iter().cloned()).collect();
        let expected = self.valkey.call(line.iter().map(String::as_str));
        let found = with_arguments(&line, |arguments| {
            ours(|reply| write_dry_run(&self.users, &ModuleTable::default(), arguments, 0, reply))
        });
        let rules = self.users.find(b"ann").map(|user| String::from_utf8(user.line()).unwrap()).unwrap_or_default();
        self.compare(&expected, &found, &(call, rules));
    }
}

/// Describes the difference between two replies; `None` if they are equal.
fn difference(expected: &[u8], found: &[u8], of: &(impl std::fmt::Debug + ?Sized)) -> Option<String> {
    let shown = |reply: &[u8]| String::from_utf8_lossy(reply).replace("\r\n", " ");
    (expected != found).then(|| format!("{of:?}\n  valkey {}\n  ours   {}", shown(expected), shown(found)))
}

#[track_caller]
fn assert_equal(expected: &[u8], found: &[u8], of: &(impl std::fmt::Debug + ?Sized)) {
    assert_eq!(difference(expected, found, of), None);
}

/// Parses an array reply into its strings.
fn names(reply: &[u8]) -> BTreeSet<String> {
    let (value, _) = parse_reply(reply).unwrap().unwrap();
    let text = |value: &Value| String::from_utf8(value.as_bytes().unwrap().to_vec()).unwrap();
    value.as_array().unwrap().iter().map(text).collect()
}

/// The commands that both Valkey and Cairn have, and that can be tested with random arguments. Some commands are
/// excluded, because the two servers check different keys when the arguments are invalid. One valid call also differs:
/// Valkey checks no key of a PFMERGE without sources.
fn known_to_both(valkey: &mut Client) -> Vec<&'static Spec> {
    let known = names(&valkey.call(["COMMAND", "LIST"]));
    let is_suited = |row: &Spec| {
        !["BITFIELD", "DEBUG", "PFMERGE"].contains(&row.name)
            && !matches!(row.keys, Keys::Counted { also: Some(_), .. })
    };
    commands::rows().filter(|row| known.contains(&row.name.to_ascii_lowercase()) && is_suited(row)).collect()
}

/// Reads a number from an environment variable.
fn number_from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

#[test]
#[ignore = "needs Valkey"]
fn every_rule_has_the_same_effect_and_the_same_error() {
    let server = Server::start();
    let mut pair = Pair::new(&server);
    pair.set(&["on".to_owned()]);
    for rule in words::RULES.iter().chain(words::WRONG_RULES) {
        // Apply the rule once after other rules, and once alone.
        pair.set(&[(*rule).to_owned()]);
        pair.set(&["reset".to_owned(), (*rule).to_owned()]);
        pair.set(&["reset".to_owned(), format!("({rule})")]);
    }
    pair.finish();
}

#[test]
#[ignore = "needs Valkey"]
fn random_rules_and_calls_are_judged_alike() {
    let server = Server::start();
    let (mut pair, commands) = (Pair::new(&server), known_to_both(&mut server.client()));
    let (first, rounds) =
        (number_from_env("CAIRN_TEST_SEED").unwrap_or(1), number_from_env("CAIRN_TEST_ROUNDS").unwrap_or(ROUNDS));
    for seed in first..first + rounds {
        let mut dice = SplitMix(seed);
        pair.set(&["reset".to_owned()]);
        for _ in 0..3 {
            pair.set(&dice.rules());
            (0..CALLS).for_each(|_| pair.judge(&dice.call(&commands)));
        }
    }
    pair.finish();
}

/// The commands that both Valkey and Cairn know must be in the same categories.
#[test]
#[ignore = "needs Valkey"]
fn categories_have_the_same_commands() {
    let server = Server::start();
    let mut valkey = server.client();
    let categories = valkey.call(["ACL", "CAT"]);
    let list = |reply: &[u8]| parse_reply(reply).unwrap().unwrap().0.as_array().unwrap().to_vec();
    let of_modules =
        commands::MODULES.iter().flat_map(|module| module.families).map(|of| Value::Bulk(of.category[1..].into()));
    assert_eq!(
        list(&ours(|reply| write_categories(None, &ModuleTable::default(), reply))),
        [list(&categories), of_modules.collect()].concat()
    );
    let known = names(&valkey.call(["COMMAND", "LIST"]));
    for category in names(&categories) {
        let mut theirs = names(&valkey.call(["ACL", "CAT", &category]));
        let mut ours =
            names(&ours(|reply| write_categories(Some(category.as_bytes()), &ModuleTable::default(), reply)));
        theirs.retain(|name| commands::lookup(name.as_bytes()).is_some());
        ours.retain(|name| known.contains(name));
        assert_eq!(theirs, ours, "{category}");
        assert!(ours.len() > 2, "{category}");
    }
    let wrong = ours(|reply| write_categories(Some(b"nosuch"), &ModuleTable::default(), reply));
    assert_equal(&valkey.call(["ACL", "CAT", "nosuch"]), &wrong, &"ACL CAT nosuch");
}

/// Compares the errors that a real client gets directly, in MULTI, in EXEC and in a script, and their entries in ACL
/// LOG.
#[test]
#[ignore = "needs Valkey"]
fn refused_clients_are_told_the_same() {
    let server = Server::start();
    let (mut pair, mut client, mut log) = (Pair::new(&server), server.client(), AclLog::default());
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let all = words("reset on nopass +@all ~* &*");
    pair.set(&all);
    client.call(["AUTH", "ann", "x"]);
    for rules in ["-get -set -publish -select -config", "resetkeys ~b", "resetchannels", "db=1"] {
        for call in ["GET a", "SET a 1", "PUBLISH a 1", "SELECT 0", "CONFIG GET port"] {
            pair.set(&all);
            let call = words(call);
            let run = |client: &mut Client, before: &[&str]| {
                client.call(before.iter().copied().chain(call.iter().map(String::as_str)))
            };
            // The command is queued before it is forbidden.
            client.call(["MULTI"]);
            run(&mut client, &[]);
            pair.set(&words(rules));
            let mut compare = |asker, actual: &[u8]| {
                with_arguments(&call, |arguments| {
                    let (user, spec) = (pair.users.find(b"ann").unwrap(), resolve(arguments).unwrap());
                    let Err(refusal) = user.check(spec, arguments, 0) else {
                        return assert!(!actual.starts_with(b"-NOPERM"), "{rules}: {call:?}");
                    };
                    let expected = ours(|reply| reply.error(refusal.error(user, spec, asker)));
                    assert_equal(actual.strip_prefix(b"*1\r\n").unwrap_or(actual), &expected, &(rules, &call));
                    let (reason, object) = (LogReason::Call(refusal.reason), refusal.object(spec, arguments));
                    log.record(&Denied { reason, asker, object: &object, user: b"ann", client: "" }, 0, 128);
                });
            };
            compare(Asker::Exec, &client.call(["EXEC"]));
            compare(Asker::Client, &run(&mut client, &[]));
            client.call(["MULTI"]);
            compare(Asker::Queue, &run(&mut client, &[]));
            client.call(["DISCARD"]);
            // Under `db=1` the client may not run scripts at all, and scripts may not call CONFIG.
            if rules != "db=1" && call[0] != "CONFIG" {
                compare(Asker::Script, &run(&mut client, &["EVAL", "return redis.pcall(unpack(ARGV))", "0"]));
            }
        }
    }
    client.call(["AUTH", "nobody", "x"]);
    let login = Denied { reason: LogReason::Login, asker: Asker::Client, object: b"AUTH", user: b"nobody", client: "" };
    log.record(&login, 0, 128);
    let expected = entries(&pair.valkey.call(["ACL", "LOG", "128"]));
    assert_eq!(entries(&ours(|reply| log.answer(Some(b"128"), 0, reply))), expected);
    assert!(expected.len() > 20, "{expected:?}");
}

/// Parses the reply of ACL LOG into its entries, without their times and clients.
fn entries(reply: &[u8]) -> Vec<String> {
    let (value, _) = parse_reply(reply).unwrap().unwrap();
    let entry = |entry: &Value| {
        let Value::Map(pairs) = entry else { panic!("a map: {entry:?}") };
        let is_equal =
            |name: &[u8]| ["age-", "client-", "timestamp-"].iter().all(|varying| !name.starts_with(varying.as_bytes()));
        let equal = pairs.iter().filter(|(name, _)| is_equal(name.as_bytes().unwrap()));
        equal.map(|(name, value)| format!("{name:?}={value:?}")).collect::<Vec<_>>().join(" ")
    };
    value.as_array().unwrap().iter().map(entry).collect()
}
