//! Tests of the table as a whole, and of error texts, which were taken from a running redis-server 7.0.

mod durability;
mod real_files;
mod rewriting;
mod warnings;

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn get(config: &Config, pattern: &str) -> Vec<(String, String)> {
    let found = config.get(&[pattern.as_bytes()]);
    found.into_iter().map(|(name, value)| (name, String::from_utf8(value).unwrap())).collect()
}

fn plan(config: &Config, pairs: &[(&str, &str)]) -> Result<Plan, ConfigError> {
    let pairs: Vec<(&[u8], &[u8])> = pairs.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
    config.plan(&pairs, false)
}

fn refusal(pairs: &[(&str, &str)]) -> String {
    plan(&Config::defaults(), pairs).expect_err("must be refused").to_string()
}

/// In-memory files by path. A path has at most one directory.
struct MemoryFiles<'a>(&'a [(&'a str, &'a [u8])]);

impl Files for MemoryFiles<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let found = self.0.iter().find(|(name, _)| Path::new(name) == path);
        found.map(|(_, text)| text.to_vec()).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let inside = self.0.iter().filter(|(name, _)| Path::new(name).parent() == Some(dir));
        Ok(inside.filter_map(|(name, _)| Path::new(name).file_name()).map(OsString::from).collect())
    }
}

fn run(args: &[&str], files: &[(&str, &str)]) -> Result<Loaded, String> {
    let files: Vec<(&str, &[u8])> = files.iter().map(|(name, text)| (*name, text.as_bytes())).collect();
    match load(args, &MemoryFiles(&files)) {
        Ok(Invocation::Run(loaded)) => Ok(*loaded),
        Ok(other) => Err(format!("{other:?}")),
        Err(error) => Err(error.to_string()),
    }
}

fn file(text: &str) -> Result<Loaded, String> {
    run(&["a.conf"], &[("a.conf", text)])
}

#[test]
fn names_are_unique_lower_case_and_documented() {
    let mut seen = std::collections::BTreeSet::new();
    for param in params() {
        for name in [param.name, param.alias] {
            assert_eq!(name, name.to_ascii_lowercase());
            assert!(name.is_empty() || seen.insert(name), "{name} twice");
        }
        assert!(param.doc.ends_with('.'), "{}", param.name);
    }
}

#[test]
fn every_value_comes_back_as_it_is_shown() {
    for param in params() {
        let mut values = vec![param.default.to_owned()];
        match &param.kind {
            ParamKind::Flag { .. } => values.extend(["yes".to_owned(), "no".to_owned()]),
            ParamKind::Integer { min, max, .. } => values.extend([min.to_string(), max.to_string()]),
            ParamKind::Memory { min, max, .. } => values.extend([min.to_string(), max.to_string()]),
            ParamKind::Choice { words, .. } => values.extend(words.iter().map(|word| (*word).to_owned())),
            ParamKind::Text { .. } if (param.check)("a \"b\" c").is_ok() => values.push("a \"b\" c".to_owned()),
            ParamKind::Text { .. } if param.name == "redis-version" => values.push("7.0.15".to_owned()),
            ParamKind::Text { .. } => values.push("a-b.c".to_owned()),
            ParamKind::Bytes { .. } => values.push("a \"b\" c".to_owned()),
            ParamKind::Ignored(Form::Integer { min, max }) => values.extend([min.to_string(), max.to_string()]),
            ParamKind::Ignored(Form::Choice(words)) => values.extend(words.iter().map(|word| (*word).to_owned())),
            ParamKind::Ignored(_) | ParamKind::Words { .. } => {}
        }
        for (at, value) in values.iter().enumerate() {
            let mut settings = Settings::defaults();
            param.set_text(&mut settings, value).unwrap_or_else(|why| panic!("{} {value}: {why}", param.name));
            let shown = param.text(&settings);
            // The value shown must equal the value set, which proves that no cast truncated it. Only defaults may have
            // units.
            assert!(at == 0 || shown == *value, "{}: {value} is shown as {shown}", param.name);
            let mut again = Settings::defaults();
            param.set_text(&mut again, &shown).unwrap();
            assert_eq!(settings, again, "{} {value}", param.name);
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_row_writes_a_field_of_its_own() {
    // If two rows used the same field, setting one directive would change the other.
    for param in PARAMS {
        let other = match &param.kind {
            ParamKind::Flag { get, .. } => if get(&Settings::defaults()) { "no" } else { "yes" }.to_owned(),
            ParamKind::Integer { max, .. } => max.to_string(),
            ParamKind::Memory { min, .. } if param.text(&Settings::defaults()) != min.to_string() => min.to_string(),
            ParamKind::Memory { max, .. } => max.to_string(),
            ParamKind::Choice { words, .. } => words[words.len() - 1].to_owned(),
            ParamKind::Text { .. } if param.name == "redis-version" => "7.0.15".to_owned(),
            ParamKind::Text { .. } | ParamKind::Bytes { .. } => "other".to_owned(),
            ParamKind::Ignored(_) | ParamKind::Words { .. } => continue,
        };
        let mut settings = Settings::defaults();
        param.set_text(&mut settings, &other).unwrap();
        let changed: Vec<_> = PARAMS
            .iter()
            .filter(|other| other.text(&settings) != other.text(&Settings::defaults()))
            .map(|other| other.name)
            .collect();
        assert!(changed.is_empty() || changed == [param.name], "{}: {changed:?}", param.name);
    }
}

#[test]
fn the_defaults_pass_the_checks() {
    assert_eq!(Settings::defaults().check(), Ok(()));
    let settings = Settings::defaults();
    assert_eq!((settings.port, settings.databases, settings.peer_port()), (6379, 16, None));
    assert_eq!(settings.client_output_buffer_limit.pubsub.soft_bytes, 8 << 20);
}

#[test]
fn config_get_knows_globs_cases_and_older_names() {
    let config = Config::defaults();
    assert_eq!(get(&config, "MAXCLIENTS"), [("MAXCLIENTS".to_owned(), "10000".to_owned())]);
    assert_eq!(get(&config, "MAXCL*"), [("maxclients".to_owned(), "10000".to_owned())]);
    assert_eq!(get(&config, "hash-max-ziplist-value"), [("hash-max-ziplist-value".to_owned(), "64".to_owned())]);
    assert_eq!(get(&config, "hash-max-*").len(), 4);
    assert_eq!(get(&config, "proto-max-bulk-len")[0].1, "536870912");
    assert_eq!(
        get(&config, "client-output-buffer-limit")[0].1,
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"
    );
    assert!(get(&config, "nothing").is_empty());
    // A directive that matches two patterns is returned once.
    assert_eq!(config.get(&[b"port", b"p[o]*"]).len(), 1);
}

#[test]
fn config_set_refuses_in_redis_words() {
    let failed =
        |name: &str, why: &str| format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}");
    assert_eq!(refusal(&[("foo", "bar")]), "ERR Unknown option or number of arguments for CONFIG SET - 'foo'");
    for (name, value, why) in [
        ("MAXCLIENTS", "abc", "argument couldn't be parsed into an integer"),
        ("maxclients", "05", "argument couldn't be parsed into an integer"),
        ("maxclients", "0", "argument must be between 1 and 4294967295 inclusive"),
        ("timeout", "-1", "argument must be between 0 and 2147483647 inclusive"),
        ("appendonly", "maybe", "argument must be 'yes' or 'no'"),
        ("appendfsync", "maybe", "argument(s) must be one of the following: everysec, always, no"),
        ("maxmemory", "1zz", "argument must be a memory value"),
        ("maxmemory", "-1", "argument must be a memory value"),
        ("maxmemory-clients", "-1", "argument must be a memory or percent value"),
        ("maxmemory-clients", "101%", "percentage argument must be less or equal to 100"),
        ("client-query-buffer-limit", "1", "argument must be between 1048576 and 9223372036854775807 inclusive"),
        ("databases", "3", "can't set immutable config"),
        ("syslog-ident", "x", "can't set immutable config"),
        ("dir", "x", "can't set protected config"),
        ("dbfilename", "dump.rdb", "can't set protected config"),
        ("cluster-announce-ip", "10.0.0.1 x", "Addresses may only contain alphanumeric characters and .:-_%"),
        ("cluster-announce-hostname", "a_b", "Hostnames may only contain alphanumeric characters, hyphens or dots"),
        ("cluster-announce-human-nodename", "a\nb", "Announced human node name contained invalid character"),
        ("cluster-slave-no-failover", "maybe", "argument must be 'yes' or 'no'"),
        ("activedefrag", "yes", "there is no active defragmentation: tables do not need it"),
        ("save", "60 1 30", "Invalid save parameters"),
        ("save", "0 1", "Invalid save parameters"),
        ("client-output-buffer-limit", "foo 1 2 3", "Invalid client class specified in buffer limit configuration."),
        ("client-output-buffer-limit", "normal 1 2", "Wrong number of arguments in buffer limit configuration."),
        (
            "client-output-buffer-limit",
            "normal 1 2 -3",
            "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
        ),
        ("hash-max-ziplist-entries", "-1", "argument must be between 0 and 9223372036854775807 inclusive"),
        ("list-max-listpack-size", "9999999999999", "argument must be between -2147483648 and 2147483647 inclusive"),
    ] {
        assert_eq!(refusal(&[(name, value)]), failed(&name.to_ascii_lowercase(), why), "{name} {value}");
    }
    assert_eq!(refusal(&[("timeout", "5"), ("Timeout", "6")]), failed("timeout", "duplicate parameter"));
    // Names are checked before values: the unknown name of the second pair comes before the bad value of the first.
    assert_eq!(
        refusal(&[("timeout", "x"), ("foo", "1")]),
        "ERR Unknown option or number of arguments for CONFIG SET - 'foo'"
    );
    assert_eq!(refusal(&[("databases", "3"), ("foo", "1")]), failed("databases", "can't set immutable config"));
}

#[test]
fn config_set_takes_all_or_nothing() {
    let config = Config::defaults();
    let before = config.version();
    plan(&config, &[("maxclients", "100"), ("timeout", "bogus")]).unwrap_err();
    assert_eq!((config.version(), config.current().maxclients), (before, 10_000));
    let plan = plan(&config, &[("maxclients", "100"), ("client-output-buffer-limit", "pubsub 1mb 2 3")]).unwrap();
    assert_eq!((config.version(), config.current().maxclients), (before, 10_000));
    config.commit(&plan);
    assert_eq!((config.version(), config.current().maxclients), (before + 1, 100));
    assert_eq!(config.current().client_output_buffer_limit.pubsub.hard_bytes, 1 << 20);
    assert_eq!(config.current().client_output_buffer_limit.replica.soft_seconds, 60);
}

#[test]
fn shard_settings_wait_for_their_entry() {
    let config = Config::defaults();
    let plan = plan(
        &config,
        &[("hash-max-listpack-entries", "7"), ("hash-max-ziplist-entries", "9"), ("timeout", "5"), ("maxmemory", "0")],
    )
    .unwrap();
    // The older name sets the same directive, and the later value wins. Values that stay the same are not proposed.
    let entry: Vec<(&str, &str)> = plan.shard().iter().map(|(name, value)| (*name, value.as_str())).collect();
    assert_eq!(entry, [("hash-max-listpack-entries", "9")]);
    let named: Vec<&str> = plan.named_of_shard().iter().map(|(name, _)| *name).collect();
    assert!(named.len() == 2 && named.contains(&"maxmemory"), "{named:?}");
    config.commit(&plan);
    assert_eq!((config.current().timeout_seconds, config.current().shard.hash_max_listpack_entries), (5, 128));

    let mut state = config.current().shard.clone();
    state.take_pairs(entry).unwrap();
    config.adopt_shard(&state);
    assert_eq!(config.current().shard.hash_max_listpack_entries, 9);
    let version = config.version();
    config.adopt_shard(&state);
    assert_eq!(config.version(), version, "nothing changed");
}

/// Values in the log and in snapshots have the same form as in CONFIG GET, and a new shard has the defaults of the
/// table.
#[test]
fn the_settings_of_a_shard_are_those_of_the_table() {
    let mut settings = Settings::defaults();
    assert_eq!(settings.shard, ShardSettings::default());
    let shown = |settings: &Settings| params::of_shard().map(|param| (param.name, param.text(settings))).collect();
    let pairs: Vec<_> = shown(&settings);
    assert_eq!(settings.shard.to_pairs(), pairs);
    for param in params::of_shard() {
        let ParamKind::Choice { words, .. } = &param.kind else { continue };
        for word in *words {
            param.set_text(&mut settings, word).unwrap();
            let pairs: Vec<_> = shown(&settings);
            assert_eq!(settings.shard.to_pairs(), pairs);
        }
    }
}

#[test]
fn watchers_see_every_change() {
    let config = Config::defaults();
    let seen = Arc::new(AtomicUsize::new(0));
    let shared = Arc::clone(&seen);
    config.watch(move |settings| shared.store(settings.timeout_seconds as usize, Ordering::Relaxed));
    config.commit(&plan(&config, &[("timeout", "17")]).unwrap());
    assert_eq!(seen.load(Ordering::Relaxed), 17);
}

#[test]
fn lines_have_quotes_and_escapes() {
    let split = |line: &str| words::split(line.as_bytes());
    assert_eq!(split(r#" a "b c" 'd "e' "#).unwrap(), [&b"a"[..], b"b c", b"d \"e"]);
    assert_eq!(split(r#"x "\x41\n\"" '\''"#).unwrap(), [&b"x"[..], b"A\n\"", b"'"]);
    assert_eq!(split(r#"a "\xff""#).unwrap(), [&b"a"[..], b"\xff"]);
    assert_eq!(split(r#"save """#).unwrap(), [&b"save"[..], b""]);
    for bad in [r#"a "b"#, r#"a "b"c"#, "a 'b"] {
        assert_eq!(split(bad), None, "{bad}");
    }
}

#[test]
fn a_file_of_redis_is_read() {
    let loaded = file(
        "# a comment\n\nport 7000\r\nBIND 127.0.0.1 -::1\nsave 900 1\nsave 300 10\nappendonly yes\n\
         appendfsync everysec\nmaxmemory 2gb\nmaxmemory-policy allkeys-lru\naof-use-rdb-preamble yes\n\
         requirepass \"a b\"\nclient-output-buffer-limit pubsub 1mb 0 0\n",
    )
    .unwrap();
    let settings = &loaded.settings;
    assert_eq!((settings.port, settings.bind.len(), settings.bind[1].optional), (7000, 2, true));
    assert_eq!(settings.save, [(900, 1), (300, 10)]);
    assert_eq!((settings.shard.maxmemory_bytes, &settings.requirepass[..]), (2 << 30, &b"a b"[..]));
    assert_eq!(loaded.file.as_deref(), Some(Path::new("a.conf")));
    let notes = loaded.notes.join("\n");
    assert!(!notes.contains("save") && !notes.contains("maxmemory"), "{notes}");
    assert!(!notes.contains("appendonly"), "yes is what happens anyway: {notes}");
}

#[test]
fn flags_override_the_file() {
    let args = ["a.conf", "--port", "7001", "--bind", "127.0.0.1", "::1", "--save", "60", "1", "--initial-members"];
    let members = ["127.0.0.1:7000", "127.0.0.1:7001", "[::1]:7002"];
    let args: Vec<&str> = args.into_iter().chain(members).collect();
    let loaded = run(&args, &[("a.conf", "port 7000\nsave 900 1\ninclude b.conf\n"), ("b.conf", "timeout 9")]).unwrap();
    let settings = loaded.settings;
    assert_eq!((settings.port, settings.timeout_seconds, settings.bind.len()), (7001, 9, 2));
    assert_eq!(settings.save, [(60, 1)]);
    assert_eq!(settings.initial_members.iter().map(ToString::to_string).collect::<Vec<_>>(), members);
    assert_eq!(settings.peer_port(), Some(17_001));
    let stdin = run(&["--port", "7001", "-"], &[("-", "port 7000\ntimeout 4")]).unwrap().settings;
    assert_eq!((stdin.port, stdin.timeout_seconds), (7001, 4));
    assert_eq!(run(&["-"], &[("-", "timeout 4")]).unwrap().settings.timeout_seconds, 4);
    assert_eq!(run(&[], &[]).unwrap().settings, Settings::defaults());
}

#[test]
fn errors_name_file_line_and_reason() {
    let error = |location: &str, line: &str, reason: &str| {
        format!(
            "*** FATAL CONFIG FILE ERROR (Cairn {}) ***\nReading the {location}\n>>> '{line}'\n{reason}",
            env!("CARGO_PKG_VERSION")
        )
    };
    let at = |line: usize| format!("configuration file 'a.conf', at line {line}");
    for (text, line, shown, reason) in [
        ("port 1\n# c\n\nmaxclients abc\n", 4, "maxclients abc", "argument couldn't be parsed into an integer"),
        ("foo bar", 1, "foo bar", "Bad directive or wrong number of arguments"),
        ("save \"unbalanced", 1, "save \"unbalanced", "Unbalanced quotes in configuration line"),
        ("requirepass \"hush", 1, "requirepass ...", "Unbalanced quotes in configuration line"),
        ("USER a on >it's", 1, "USER ...", "Unbalanced quotes in configuration line"),
        ("\ntimeout", 2, "timeout", "wrong number of arguments"),
        ("timeout 1 2", 1, "timeout 1 2", "wrong number of arguments"),
        ("save 1", 1, "save 1", "Invalid save parameters"),
        ("daemonize maybe", 1, "daemonize maybe", "argument must be 'yes' or 'no'"),
        (
            "loglevel x",
            1,
            "loglevel x",
            "argument(s) must be one of the following: debug, verbose, notice, warning, nothing",
        ),
        ("include b.conf", 1, "include b.conf", "can't open config file 'b.conf': entity not found"),
        ("include a.conf", 1, "include a.conf", "too many files include each other"),
        ("port 1\ncluster-replication-factor 4", 2, "cluster-replication-factor 4", "argument must be odd"),
    ] {
        assert_eq!(file(text).unwrap_err(), error(&at(line), shown, reason));
    }
    let flags = run(&["--timeout", "a"], &[]).unwrap_err();
    let reason = "argument couldn't be parsed into an integer";
    assert_eq!(flags, error("flags of the command line", "--timeout a", reason));
    assert!(run(&["gone.conf"], &[]).unwrap_err().contains("can't open config file 'gone.conf'"));
    assert!(run(&["--port"], &[]).unwrap_err().contains("wrong number of arguments"));
}

#[test]
fn variables_count_more_than_files_and_less_than_flags() {
    let files: [(&str, &[u8]); 2] = [
        ("a.conf", b"port 1\ntimeout 1\nmaxclients 11"),
        ("image.conf", b"port 2\ntimeout 2\nmaxclients 12\ndir /data"),
    ];
    let load = |args: &[&str], variables: &[(&str, &str)]| {
        let given = |(name, value): &(&str, &str)| ((*name).to_owned(), value.as_bytes().to_vec());
        let variables: Vec<_> = variables.iter().map(given).collect();
        match load_with(args, &variables, &MemoryFiles(&files)) {
            Ok(Invocation::Run(loaded)) => Ok(loaded.settings),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.to_string()),
        }
    };
    let variables = [
        ("CAIRN_DEFAULTS", "image.conf"),
        ("CAIRN_TIMEOUT", "3"),
        ("CAIRN_MAXCLIENTS", "13"),
        ("CAIRN_REQUIREPASS", "two words"),
        ("CAIRN_BIND", "127.0.0.1 ::1"),
    ];
    let settings = load(&["a.conf", "--maxclients", "14"], &variables).unwrap();
    assert_eq!((settings.port, settings.timeout_seconds, settings.maxclients), (1, 3, 14));
    assert_eq!((settings.dir.as_str(), settings.requirepass.as_slice()), ("/data", &b"two words"[..]));
    assert_eq!(settings.bind.len(), 2);
    let message = load(&[], &[("CAIRN_MAXMEMRY", "1gb")]).unwrap_err();
    assert!(
        message.ends_with("there is no directive 'maxmemry': correct the name of CAIRN_MAXMEMRY, or unset it"),
        "{message}"
    );
    let message = load(&[], &[("CAIRN_PORT", "many")]).unwrap_err();
    assert!(message.contains("Reading the environment variable CAIRN_PORT\n>>> 'CAIRN_PORT=many'\n"), "{message}");
}

#[test]
fn listeners_have_names_and_ports_of_their_own() {
    let listeners = "listener outside plain 7000 127.0.0.1:7001\nlistener far plain 7002 a.example:1";
    let settings = file(listeners).unwrap().settings;
    assert_eq!(param("listener").unwrap().text(&settings), listeners.replace("listener ", "").replace('\n', " "));
    assert_eq!(settings.listeners[1].announced.to_string(), "a.example:1");
    for (text, message) in [
        ("listener a plain 1", "is written as"),
        ("listener a tls 1 b:1", "TLS needs a certificate"),
        ("listener a plain 6379 b:1", "in use already"),
        ("cluster-enabled yes\nlistener a plain 16379 b:1", "in use already"),
        ("listener a plain 1 b:1\nlistener a plain 2 b:1", "two listeners called a"),
        ("listener a plain 1 b", "is not host:port"),
    ] {
        let error = file(text).unwrap_err();
        assert!(error.contains(message), "{text}: {error}");
    }
}

#[test]
fn directives_that_do_not_go_together_are_refused() {
    for (text, message) in [
        ("replicaof 127.0.0.1 1\ncluster-enabled yes", "replicaof is for a server without others"),
        ("slaveof 127.0.0.1 1\ninitial-members 127.0.0.1:6379", "replicaof is for a server without others"),
        ("initial-members 127.0.0.1:1 127.0.0.1:1", "listed twice"),
        ("initial-members a:1 a:2 a:3 a:4 a:5 a:6 a:7 a:8 a:9 a:10", "at most 9 members"),
        ("initial-members 10.0.0.1:1", "masterauth"),
        ("port 60000\ninitial-members 127.0.0.1:60000", "must not exceed 65535"),
        ("port 0\ninitial-members 127.0.0.1:60000", "needs a client port"),
        ("port 0\ncluster-enabled yes", "needs a client port"),
        ("cluster-port 6379\ninitial-members 127.0.0.1:6379", "leave it at 0"),
        ("initial-members 127.0.0.1", "is not host:port"),
        ("tls-port 1", "TLS needs a certificate and its private key: set tls-cert-file"),
        ("tls-port 1\ntls-cert-file a", "set tls-key-file"),
        ("tls-port 1\ntls-cert-file a\ntls-key-file b", "or tls-auth-clients to no"),
        ("tls-cluster yes\ntls-cert-file a\ntls-key-file b\ntls-auth-clients no", "peers must show a certificate"),
        ("tls-port 6379\ntls-cert-file a", "port 6379 is in use already"),
        ("cluster-enabled yes\ntls-port 16379", "port 16379 is in use already"),
        ("proxy-port 6379", "port 6379 is in use already"),
        ("cluster-enabled yes\nproxy-port 16379", "port 16379 is in use already"),
        ("tls-protocols TLSv1.1", "'TLSv1.1' is not supported: the versions are TLSv1.2, TLSv1.3"),
        ("tls-ciphersuites TLS_AES_128_GCM_SHA256:RC4", "'RC4' is not supported"),
        ("daemonize yes", "foreground"),
        ("supervised upstart", "upstart is not supported"),
        ("dir \"\"", "a directory is needed"),
        ("election-timeout-ms 500 250", "the second the larger"),
    ] {
        let error = file(text).unwrap_err();
        assert!(error.contains(message), "{text}: {error}");
    }
    file("port 60000").expect("without peers every port is free to take");
    file("slaveof no one").expect("no leader named");
    file("initial-members 10.0.0.1:1\nmasterauth secret").expect("peers with a secret may be anywhere");
    let secret = file("initial-members localhost:1\nmasterauth hush\nreplicaof a 1").unwrap_err();
    assert!(!secret.contains("hush"));
}

#[test]
fn an_equals_sign_is_explained_and_shows_no_password() {
    for error in [run(&["--requirepass=hush"], &[]), file("requirepass=hush"), file("masterauth=\"hush")] {
        let error = error.unwrap_err();
        assert!(!error.contains("hush"), "{error}");
    }
    assert!(run(&["--port=7000"], &[]).unwrap_err().ends_with("write a space after port, not '='"));
}

#[test]
fn the_sample_file_says_the_defaults() {
    let loaded = file(&sample()).unwrap();
    assert_eq!((loaded.settings, loaded.notes), (Settings::defaults(), Vec::new()));
    for param in PARAMS {
        assert!(sample().contains(&format!("{} ", param.name)), "{}", param.name);
        assert!(help().contains(&format!("--{} ", param.name)), "{}", param.name);
    }
}

#[test]
fn what_only_redis_reads_is_taken_as_redis_takes_it() {
    let loaded =
        file("hz 100\nRepl-Ping-Slave-Period 3\noom-score-adj-values 0 1 2\nrepl-backlog-size 2mb\nrdbchecksum YES")
            .unwrap();
    let notes: Vec<&str> = loaded.notes.iter().filter_map(|note| note.split(' ').next()).collect();
    assert_eq!(notes, ["hz", "oom-score-adj-values"]);
    let shown = |name: &str| param(name).unwrap().text(&loaded.settings);
    assert_eq!(shown("slave-priority"), "100");
    assert_eq!((shown("repl-ping-replica-period"), shown("repl-backlog-size")), ("3".to_owned(), "2097152".to_owned()));
    let refused = |line: &str| file(line).unwrap_err();
    assert!(refused("hz fast").contains("argument couldn't be parsed into an integer"));
    assert!(refused("repl-diskless-sync maybe").contains("argument(s) must be one of the following: yes, no"));
    assert!(refused("oom-score-adj-values 1 2").contains("argument must be 3 numbers"));
}

#[test]
fn what_is_hidden_is_shown_to_who_knows_it() {
    let shown = |pattern: &str| get(&Config::defaults(), pattern);
    assert_eq!(shown("RDB-key-save-delay"), [("RDB-key-save-delay".to_owned(), "0".to_owned())]);
    assert!(shown("*").iter().all(|(name, _)| name != "rdb-key-save-delay") && shown("rdb-key-*").is_empty());
}

#[test]
fn an_include_after_dir_is_found_there_as_in_redis() {
    let (there, here) = (("/srv/conf.d/auth.conf", "timeout 1"), ("conf.d/auth.conf", "timeout 2"));
    for main in ["dir /srv\ninclude conf.d/*.conf", "dir /srv\ninclude conf.d/auth.conf"] {
        for (files, timeout, warns) in [(&[there][..], 1, false), (&[here], 2, false), (&[here, there], 2, true)] {
            let loaded = run(&["a.conf"], &[&[("a.conf", main)], files].concat()).unwrap();
            let has_warned = loaded.notes.iter().any(|note| note.contains("NOT in dir"));
            assert_eq!((loaded.settings.timeout_seconds, has_warned), (timeout, warns), "{main} {files:?}");
        }
    }
}
