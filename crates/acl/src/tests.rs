//! Tests users, their ACL lines and their permission checks. `tests/valkey/` compares the details with a real server.

use std::assert_matches;

use commands::resolve;
use proptest::prelude::*;
use resp::{ArgumentRanges, Protocol, Reply, parse_stored, write_command};

use crate::{AclLog, Asker, Definitions, Denied, Fault, LogReason, PubSubDefault, Reason, SetUserError, User, Users};

const DEFAULT: PubSubDefault = PubSubDefault::ResetChannels;

/// Creates the user `ann` with these rules.
fn user(rules: &str) -> User {
    changed(&Users::default(), "ann", rules).unwrap()
}

fn changed(users: &Users, name: &str, rules: &str) -> Result<User, SetUserError> {
    users.changed(name.as_bytes(), rules.split(' ').map(str::as_bytes), DEFAULT)
}

/// The error that the user gets for a call in database 0; "" if the call is allowed.
fn refusal(user: &User, call: &str, asker: Asker) -> String {
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
    write_command(&mut bytes, call.split(' ').collect::<Vec<_>>());
    let arguments = parse_stored(&bytes, &mut ranges).unwrap();
    let spec = resolve(arguments).unwrap_or_else(|error| panic!("{call}: {error}"));
    user.check(spec, arguments, 0).err().map(|refusal| refusal.error(user, spec, asker)).unwrap_or_default()
}

fn text(user: &User) -> String {
    String::from_utf8(user.line()).unwrap()
}

#[test]
fn a_call_needs_all_permissions_from_one_selector() {
    let ann = user("on +get +mget ~a* %R~r* %W~w* (+set ~b* db=0) (+publish &news)");
    for allowed in ["GET a1", "GET r1", "SET b1 x", "PUBLISH news x", "AUTH x", "HELLO 3"] {
        assert_eq!(refusal(&ann, allowed, Asker::Client), "", "{allowed}");
    }
    for (call, expected) in [
        ("GET w1", "NOPERM No permissions to access a key"),
        ("MGET a1 b1", "NOPERM No permissions to access a key"),
        ("SET a1 x", "NOPERM No permissions to access a key"),
        ("PUBLISH other x", "NOPERM No permissions to access a channel"),
        ("DEL a1", "NOPERM User ann has no permissions to run the 'del' command"),
        ("CONFIG GET x", "NOPERM User ann has no permissions to run the 'config|get' command"),
        ("DEBUG SLEEP 0", "NOPERM User ann has no permissions to run the 'debug' command"),
    ] {
        assert_eq!(refusal(&ann, call, Asker::Client), expected, "{call}");
    }
}

#[test]
fn every_asker_has_an_error_of_its_own() {
    let ann = user("on +@all -get ~a* db=0");
    assert_eq!(refusal(&ann, "SELECT 1", Asker::Queue), "NOPERM No permissions to access database");
    assert_eq!(refusal(&ann, "SET b 1", Asker::Script), "ERR ACL failure in script: No permissions to access a key");
    for (call, why) in [
        ("GET a", "no permission to execute the command or subcommand"),
        ("SET b 1", "no permission to touch the specified keys"),
        ("PUBLISH a b", "no permission to access one of the channels used as arguments"),
        ("FLUSHALL", "no permission"),
    ] {
        let error = refusal(&ann, call, Asker::Exec);
        assert!(
            error.starts_with("NOPERM ACLs rules changed") && error.ends_with(&format!("reason: {why}")),
            "{error}"
        );
    }
}

/// One command can name several databases, and each must be allowed.
#[test]
fn every_database_of_a_call_counts() {
    let ann = user("on +@all ~* &* db=0,2");
    for allowed in ["SELECT 2", "COPY a b DB 2", "COPY a b", "SWAPDB 0 2", "MOVE a 2", "FLUSHDB", "PING"] {
        assert_eq!(refusal(&ann, allowed, Asker::Client), "", "{allowed}");
    }
    for refused in
        ["SELECT 1", "COPY a b DB 2 REPLACE DB 1", "COPY a b DB 1 DB 2", "SWAPDB 0 1", "MOVE a 1", "FLUSHALL"]
    {
        assert_eq!(refusal(&ann, refused, Asker::Client), "NOPERM No permissions to access database", "{refused}");
    }
}

#[test]
fn wrong_rules_change_nothing() {
    let mut users = Users::default();
    users.insert(user("on >secret +get ~a"));
    let before = users.clone();
    for (rules, fault) in [
        ("off +nosuch", Fault::UnknownName),
        ("off (+get ~a", Fault::UnmatchedParenthesis),
        ("off (+get on)", Fault::Syntax),
        ("off ~* ~b", Fault::KeysAfterAll),
        ("off &* &b", Fault::ChannelsAfterAll),
        ("off <other", Fault::NoSuchPassword),
        ("off #12", Fault::MalformedHash),
        ("off +config|get|x", Fault::ArgumentOfSubcommand),
        ("off db=-1", Fault::DatabaseOutOfRange),
        ("off %R", Fault::Syntax),
        ("off (~a))", Fault::Syntax),
        ("off +select|", Fault::Syntax),
    ] {
        let Err(SetUserError::Rule(error)) = changed(&users, "ann", rules) else { panic!("{rules} is wrong") };
        assert_eq!(error.fault, fault, "{rules}");
    }
    assert!(changed(&users, "ann", &format!("~{}", "a".repeat(1 << 20))).is_err(), "the line has a limit");
    assert_eq!(changed(&users, "", "on"), Err(SetUserError::NoName));
    assert_eq!(changed(&users, "a\tb", "on"), Err(SetUserError::Name));
    assert_eq!(users, before);
}

#[test]
fn errors_do_not_tell_passwords_to_logs() {
    let Err(error) = changed(&Users::default(), "ann", "on secret") else { panic!("a rule is missing its sign") };
    assert!(!format!("{error:?}").contains("secret"));
    let message = Definitions::new(DEFAULT).add(b"ann", ["on", "secret"].map(str::as_bytes)).unwrap_err();
    assert_eq!(message.to_string(), "Error in user declaration 'ann': Syntax error");
    assert!(!format!("{:?}", user("on >secret")).contains('#'));
}

#[test]
fn a_login_needs_the_right_password_of_a_user_who_is_on() {
    let mut users = Users::default();
    users.insert(user("on >one >two"));
    let may = |users: &Users, name: &str, password: &str| users.log_in(name.as_bytes(), password.as_bytes()).is_some();
    assert!(may(&users, "ann", "one") && may(&users, "ann", "two"));
    assert!(!may(&users, "ann", "three") && !may(&users, "ben", "one") && !may(&users, "ann", ""));
    users.insert(changed(&users, "ann", "off").unwrap());
    assert!(!may(&users, "ann", "one"));
    assert!(may(&users, "default", "anything"));
    assert_eq!(users.remove([&b"ann"[..], b"ben"]), Ok(1));
    assert!(users.remove([&b"default"[..]]).is_err());
}

#[test]
fn rules_about_what_cairn_lacks_are_kept_and_change_no_permission() {
    let foreign = "+graph.query -ft.mget -cluster|flushslot +cluster|syncslots +tfcall -_ft.debug";
    for base in ["-@all", "+@all", "-@all +cluster", "+@all -cluster"] {
        let (plain, ann) = (user(base), user(&format!("{base} {}", foreign.to_uppercase())));
        assert_eq!(text(&ann), format!("{} {foreign}", text(&plain)));
        assert_eq!(ann.foreign_rules().join(" "), foreign);
        let for_modules = b" +graph.query -ft.mget +tfcall -_ft.debug";
        assert_eq!(
            ann.script_line(),
            [&plain.script_line()[..], for_modules].concat(),
            "the same built-in commands are allowed"
        );
        assert_eq!(User::stored(&ann.line()), Ok(ann));
    }
    assert_eq!(user("+get (~a +graph.query)").foreign_rules(), ["+graph.query"]);
    let typos = [
        "-flushal",
        "-ft.serach",
        "-flush.all",
        "-@dangerus",
        "-@jsn",
        "-cluster|flushslt",
        "-jsn.get",
        "-ft.",
        "+ft.a)",
        "+json.gett",
    ];
    for typo in typos.into_iter().chain(["-sentinel|failover", "-get|ft.search"]) {
        let refused = changed(&Users::default(), "ann", typo);
        assert_matches!(refused, Err(SetUserError::Rule(error)) if error.fault == Fault::UnknownName, "{typo}");
    }
}

/// A stored ACL line can come from a node that runs a later version.
#[test]
fn names_of_other_versions_are_kept() {
    let line = "user ann on ~a resetchannels -@all +get +newcommand -new|part +@newcategory";
    let ann = User::stored(line.as_bytes()).unwrap();
    assert_eq!(text(&ann), line);
    assert_eq!(refusal(&ann, "GET a", Asker::Client), "");
    let mut users = Users::default();
    users.insert(ann);
    assert_eq!(text(&changed(&users, "ann", "+set").unwrap()), format!("{line} +set"));
}

#[test]
fn a_user_with_all_permissions_is_unrestricted_by_any_selector() {
    assert!(User::unrestricted_default().is_unrestricted() && user("(+@all ~* &*)").is_unrestricted());
    for less in ["+@all ~*", "+@all &*", "+@all ~* &* -get", "+@all ~* &* db=0", "~* &*"] {
        assert!(!user(less).is_unrestricted(), "{less}");
    }
    assert!(user("+@all ~* &* -get +get").is_unrestricted());
}

#[test]
fn sort_reads_other_keys_only_with_access_to_all() {
    let may = |rules: &str| {
        let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
        write_command(&mut bytes, ["SORT", "a", "BY", "x*"]);
        let arguments = parse_stored(&bytes, &mut ranges).unwrap();
        user(rules).may_read_all_keys(resolve(arguments).unwrap(), arguments, 0)
    };
    assert!(may("+sort ~*") && may("+sort %R~*") && may("+sort ~a (+sort %R~*)"));
    assert!(!may("+sort ~a") && !may("+sort %W~* ~a") && !may("+sort ~a (+get ~*)"));
}

#[test]
fn a_file_is_read_whole_or_not_at_all() {
    let read = |text: &str| Users::parse_file("users.acl", text.as_bytes(), DEFAULT);
    let expected = read("user ann on +get\nuser ben on nopass ~*").unwrap();
    assert_eq!(expected.iter().len(), 3, "default is always there");
    for same in [
        "\u{feff}user ann on +get\nuser ben on nopass ~*",
        "user ann on +get\r\n\r\nuser ben on nopass ~*\r\n",
        "user ann on +get\ruser ben on nopass ~*\r",
        "\u{feff}# users\r\nuser ann on +get\r\n  #user eve on\r\nuser ben on nopass ~*\r\n#",
        "# users\ruser ann on +get\n# more\ruser ben on nopass ~*",
        "  user\tann  on   +get  \n\n\n\tuser ben on nopass ~* \n",
    ] {
        assert_eq!(read(same).as_ref(), Ok(&expected), "{same:?}");
    }
    assert_eq!(Users::stored(&expected.to_stored()).as_ref(), Ok(&expected));
    assert_eq!(Users::parse_file("f", &expected.file(), DEFAULT), Ok(expected));
    let tail = " WARNING: ACL errors detected, no change to the previously active ACL rules was performed";
    for (text, error) in [
        ("# users\nusers", "users.acl:2 should start with user keyword followed by the username."),
        (
            "user a on # -get",
            "users.acl:1: The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters.",
        ),
        ("user a on\n\nuser a on", "WARNING: Duplicate user 'a' found on line 3."),
        (
            "user a bad worse +no\nuser b (+get",
            "users.acl:1: Syntax error. users.acl:1: Error in applying operation \
          '+no': Unknown command or category name in ACL. users.acl:2: Unmatched parenthesis in selector definition.",
        ),
        ("u\0s\0e\0r\0", "users.acl holds zero bytes: save it as UTF-8."),
        (
            "user a on\u{a0}off",
            "users.acl:1: Syntax error. users.acl:1 has a no-break space, which separates no words.",
        ),
    ] {
        assert_eq!(read(text).unwrap_err().to_string(), format!("{error}{tail}"));
    }
    let many = read(&"x\n".repeat(1000)).unwrap_err().to_string();
    assert!(many.contains("And 980 more errors.") && many.len() < 3000, "{many}");
}

#[test]
fn alike_refusals_are_one_entry_of_the_log() {
    let mut log = AclLog::default();
    let refuse = |log: &mut AclLog, object: &str, now_ms| {
        let (reason, object) = (LogReason::Call(Reason::Key), object.as_bytes());
        let denied = Denied { reason, asker: Asker::Script, object, user: b"ann", client: "id=1" };
        log.record(&denied, now_ms, 3);
    };
    let shown = |log: &mut AclLog, now_ms| {
        let mut reply = Reply::new(Protocol::Resp2);
        log.answer(None, now_ms, &mut reply);
        let (value, _) = resp::parse_reply(reply.as_bytes()).unwrap().unwrap();
        let field = |entry: &resp::Value, at: usize| match &entry.as_array().unwrap()[at] {
            resp::Value::Integer(number) => number.to_string(),
            text => String::from_utf8(text.as_bytes().unwrap().to_vec()).unwrap(),
        };
        let entries = value.as_array().unwrap();
        // Show the object, count, entry id and age of each log entry.
        entries.iter().map(|entry| [7, 1, 15, 11].map(|at| field(entry, at)).join(" ")).collect::<Vec<_>>()
    };
    refuse(&mut log, "a", 1_000);
    refuse(&mut log, "b", 1_000);
    refuse(&mut log, "a", 2_500);
    assert_eq!(shown(&mut log, 4_000), ["a 2 0 1.5", "b 1 1 3"]);
    refuse(&mut log, "a", 62_501);
    assert_eq!(shown(&mut log, 62_501), ["a 1 2 0", "a 2 0 60.001", "b 1 1 61.501"], "a minute later it is new");
    refuse(&mut log, "c", 62_501);
    assert_eq!(shown(&mut log, 62_501).len(), 3, "the last one left");
    assert_eq!(log.counts().find(|(name, _)| *name == "acl_access_denied_key"), Some(("acl_access_denied_key", 5)));
    log.answer(Some(b"reset"), 0, &mut Reply::new(Protocol::Resp2));
    assert!(shown(&mut log, 62_501).is_empty());
}

/// Rules that are valid in any order and number.
#[rustfmt::skip]
const RULES: [&str; 44] = [
    "on", "off", "nopass", "resetpass", ">pw", ">other", "reset", "clearselectors", "resetkeys", "~a*", "%R~a*", "%W~a*",
    "%RW~b", "%R~*", "%W~*", "resetchannels", "alldbs", "resetdbs", "db=0", "db=3,1", "+@all", "-@all", "+@read",
    "-@read", "+@slow", "-@fast", "-@dangerous", "+@admin", "+get", "-get", "+config", "-config", "+config|get",
    "-config|get", "+select|0", "+select|1", "-select", "+debug|sleep", "-debug", "+client|id", "(+get ~x)",
    "(+@all -@write %R~y db=1)", "(+select|0 -@all +select|1 &z)", "-client",
];

proptest! {
    /// The user that is parsed from `script_line` must make the same access decisions, too.
    #[test]
    fn the_line_of_a_user_gives_the_user_again(picked in prop::collection::vec(0..RULES.len(), 0..12)) {
        let rules: Vec<&str> = picked.into_iter().map(|position| RULES[position]).collect();
        // `%R~*` and `%W~*` merge into `~*`, and no pattern may follow that.
        let Ok(ann) = changed(&Users::default(), "ann", &rules.join(" ")) else { return Ok(()) };
        let again = User::stored(&ann.line()).unwrap();
        prop_assert_eq!(text(&again), text(&ann));
        prop_assert!(again == ann, "{}", text(&ann));
        let script = User::stored(&ann.script_line()).unwrap();
        for call in ["GET a", "SET a 1", "CONFIG GET x", "CONFIG SET x y", "SELECT 0", "SELECT 1", "SELECT 2", "CLIENT ID",
            "DEBUG SLEEP 0", "DEBUG DIGEST", "KEYS *", "INFO", "FLUSHALL", "PUBLISH z 1"] {
            let message = refusal(&ann, call, Asker::Client);
            prop_assert_eq!(refusal(&script, call, Asker::Client), message.clone(), "{} {}", call, text(&script));
            prop_assert_eq!(refusal(&again, call, Asker::Client), message);
        }
    }
}

/// Simulates sending the users to a node with this `requirepass`, and returns the users that apply there.
fn on_node(users: &Users, requirepass: &str) -> Users {
    Users::stored(&users.to_stored()).unwrap().with_requirepass(requirepass.as_bytes())
}

#[test]
fn requirepass_counts_until_a_rule_gives_the_default_user_a_password() {
    let logs_in = |users: &Users, password: &str| users.log_in(b"default", password.as_bytes()).is_some();
    let mut users = Users::default().with_requirepass(b"one");
    assert!(logs_in(&users, "one") && !logs_in(&users, "two"));
    users.insert(changed(&users, "default", "-flushall").unwrap());
    for (requirepass, right, wrong) in [("one", "one", "two"), ("two", "two", "one")] {
        let there = on_node(&users, requirepass);
        assert!(logs_in(&there, right) && !logs_in(&there, wrong), "{requirepass}");
        assert!(text(there.default_user()).ends_with("-flushall"));
    }
    assert!(on_node(&users, "").default_user().needs_no_password());
    users.insert(changed(&users, "default", "resetpass >new").unwrap());
    for requirepass in ["", "one"] {
        assert!(logs_in(&on_node(&users, requirepass), "new") && !logs_in(&on_node(&users, requirepass), "one"));
    }
    assert!(!users.clone().reconcile_requirepass(b"one").uses_requirepass());
    assert!(users.reconcile_requirepass(b"new").uses_requirepass(), "a file of Valkey has both");
    let mut open = Users::default().with_requirepass(b"one");
    open.insert(changed(&open, "default", "nopass").unwrap());
    assert!(on_node(&open, "one").default_user().needs_no_password(), "a rule says so");
}
