//! Real-world files and flags: stock files, and files from editors, from Redis's CONFIG REWRITE and from packages.

use super::*;

/// All directives in the files that come with Redis 7.2 to 8 and Valkey 7.2 to 9, sorted. Some values differ between
/// the versions.
const STOCK: &str = r#"
    acllog-max-len 128
    activerehashing yes
    always-show-logo no
    aof-load-truncated yes
    aof-rewrite-incremental-fsync yes
    aof-timestamp-enabled no
    aof-use-rdb-preamble yes
    appenddirname "appendonlydir"
    appendfilename "appendonly.aof"
    appendfsync everysec
    appendonly no
    auto-aof-rewrite-min-size 64mb
    auto-aof-rewrite-percentage 100
    bind 127.0.0.1 -::1
    client-output-buffer-limit normal 0 0 0
    client-output-buffer-limit pubsub 32mb 8mb 60
    client-output-buffer-limit replica 256mb 64mb 60
    daemonize no
    databases 16
    dbfilename dump.rdb
    dir ./
    disable-thp yes
    dual-channel-replication-enabled no
    dynamic-hz yes
    hash-max-listpack-entries 512
    hide-user-data-from-log yes
    hz 10
    jemalloc-bg-thread yes
    lazyfree-lazy-eviction no
    lazyfree-lazy-expire no
    lazyfree-lazy-server-del no
    lazyfree-lazy-user-del no
    lazyfree-lazy-user-flush yes
    list-compress-depth 0
    locale-collate ""
    logfile ""
    no-appendfsync-on-rewrite no
    notify-keyspace-events ""
    oom-score-adj no
    oom-score-adj-values 0 200 800
    pidfile /var/run/redis_6379.pid
    proc-title-template "{title} {listen-addr} {server-mode}"
    protected-mode yes
    rdb-del-sync-files no
    repl-diskless-load disabled
    repl-diskless-sync-delay 5
    replica-lazy-flush no
    replica-priority 100
    replica-read-only yes
    replica-serve-stale-data yes
    set-proc-title yes
    slowlog-max-len 128
    stop-writes-on-bgsave-error yes
    stream-node-max-bytes 4096
    tcp-backlog 511
"#;

/// Loads a file that is given as bytes.
fn bytes(text: &[u8]) -> Result<Loaded, String> {
    match load(&["a.conf"], &MemoryFiles(&[("a.conf", text)])) {
        Ok(Invocation::Run(loaded)) => Ok(*loaded),
        other => Err(other.err().map_or_else(String::new, |error| error.to_string())),
    }
}

#[test]
fn the_stock_files_start_and_stay_durable() {
    let loaded = file(STOCK).unwrap();
    assert_eq!(loaded.settings.shard.appendfsync, Fsync::Always);
    assert_eq!((&loaded.notes, loaded.settings.warnings()), (&Vec::new(), Vec::new()));
    let text = rewriting::rewritten(STOCK, &loaded.settings);
    assert_eq!(file(&text).unwrap().settings, loaded.settings, "{text}");
}

#[test]
fn editors_of_windows_save_files_that_start() {
    let text = "port 7000\r\n# größer\r\nrequirepass \"a b\"\r\ntimeout 5";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
    for saved in [
        marked(&[0xef, 0xbb, 0xbf], text.as_bytes()),
        marked(&[0xff, 0xfe], &wide),
        wide,
        text.replace('ö', "?")
            .replace("ß", "?")
            .into_bytes()
            .iter()
            .map(|b| if *b == b'?' { 0xf6 } else { *b })
            .collect(),
    ] {
        let settings = bytes(&saved).unwrap().settings;
        assert_eq!((settings.port, settings.timeout_seconds, &settings.requirepass[..]), (7000, 5, &b"a b"[..]));
    }
}

#[test]
fn a_password_may_be_any_bytes() {
    for text in [&b"requirepass s\xfc\xdf"[..], br#"requirepass "s\xfc\xdf""#] {
        assert_eq!(bytes(text).unwrap().settings.requirepass, b"s\xfc\xdf");
    }
    assert!(bytes(b"dir s\xfc\xdf").unwrap_err().contains("argument must be valid UTF-8"));
}

#[test]
fn include_takes_patterns() {
    let files = [
        ("a.conf", "include conf.d/*.conf\ninclude none*.conf\ninclude /etc/[!a]?.conf"),
        ("conf.d/20.conf", "timeout 20\nport 20"),
        ("conf.d/10.conf", "timeout 10"),
        ("conf.d/.hidden.conf", "nonsense"),
        ("conf.d/30.conf~", "nonsense"),
        ("/etc/bc.conf", "databases 7"),
        ("/etc/ac.conf", "nonsense"),
    ];
    let settings = run(&["a.conf"], &files).unwrap().settings;
    assert_eq!(
        (settings.timeout_seconds, settings.port, settings.databases),
        (20, 20, 7),
        "in the order of their names"
    );
    assert_eq!(run(&["--include", "conf.d/*.conf"], &files).unwrap().settings.timeout_seconds, 20);
    let circle =
        run(&["a.conf"], &[("a.conf", "include ./*.conf"), ("./b.conf", "include ./*.conf"), ("./c.conf", "")]);
    assert!(circle.unwrap_err().contains("too many files include each other"));
}

#[test]
fn several_words_may_be_in_one_pair_of_quotes() {
    for (args, save) in [
        (&["--save", "60 10"][..], vec![(60, 10)]),
        (&["--save", "60 10 300 1", "--port", "1"], vec![(60, 10), (300, 1)]),
        (&["--save", "60 10", "--save", "300", "1"], vec![(60, 10), (300, 1)]),
        (&["--save", ""], vec![]),
        (&["--save", "--port", "1"], vec![]),
        (&["--save 60 10", "--port 1"], vec![(60, 10)]),
    ] {
        assert_eq!(run(args, &[]).unwrap().settings.save, save, "{args:?}");
    }
    let settings = file("bind \"127.0.0.1 ::1\"\noom-score-adj-values \"1 2 3\"").unwrap().settings;
    assert_eq!((settings.bind.len(), param("oom-score-adj-values").unwrap().text(&settings)), (2, "1 2 3".to_owned()));
    let password = run(&["--requirepass", "--x--", "--port", "2"], &[]).unwrap().settings;
    assert_eq!((&password.requirepass[..], password.port), (&b"--x--"[..], 2));
}

#[test]
fn what_redis_adds_to_files_is_taken() {
    let hash = "#ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
    let users = |text: &str| file(text).unwrap().settings.users;
    assert_eq!(users("user default on nopass sanitize-payload ~* &* +@all"), Users::default());
    let both = users(&format!("requirepass a\nuser default on {hash} ~* &* +@all"));
    assert!(both.uses_requirepass() && both.log_in(b"default", b"a").is_some());
    assert!(!users(&format!("user default on {hash} ~* &* +@all")).uses_requirepass());
}

#[test]
fn users_of_a_file_are_defined() {
    let text = "user joe on >pw ~a:* +@read\nacl-pubsub-default allchannels\nuser \"ann\" on (+get ~b)";
    let settings = file(text).unwrap().settings;
    assert!(settings.users.log_in(b"joe", b"pw").is_some() && settings.users.log_in(b"joe", b"x").is_none());
    let ann = String::from_utf8(settings.users.find(b"ann").unwrap().line()).unwrap();
    assert_eq!(ann, "user ann on &* -@all (~b &* -@all +get)");
    for (line, expected_error) in [
        ("user joe on >hush +nosuch", "Unknown command or category name in ACL"),
        ("user joe on hush", "Error in user declaration 'joe': Syntax error"),
        ("user joe on\nuser joe off", "Duplicate user found"),
        ("user joe on >hush\naclfile users.acl", "not both"),
        ("aclfile nosuch.acl", "nosuch.acl"),
        ("user", "a user has a name"),
    ] {
        let error = file(line).unwrap_err();
        assert!(error.contains(expected_error) && !error.contains("hush"), "{line}: {error}");
    }
}

#[test]
fn a_refusal_names_what_is_refused_and_why() {
    for (line, expected_error) in [
        ("loadmodule ./search.so", "this module is not built in"),
        ("search-workers 4", "search-workers"),
        ("bf.error-rate 1", "bf.error-rate is a directive of a module"),
        ("tls-replication yes", "TLS needs a certificate"),
        ("notify-keyspace-events KEy", "Invalid event class character"),
        ("replica-serve-stale-data no", "leave it at yes"),
        ("unixsocketgroup www", "set the group of its directory"),
        ("unixsocketperm 999", "argument couldn't be parsed as an octal number"),
        ("unixsocketperm 1700", "argument must be between 0 and 777 inclusive"),
        ("rename-command FLUSHAL \"\"", "No such command in rename-command"),
        ("rename-command GET SET", "Target command name already exists"),
        ("rename-command GET", "wrong number of arguments"),
        ("nosuch 1", "Bad directive or wrong number of arguments"),
    ] {
        let error = file(line).unwrap_err();
        assert!(error.contains(expected_error) && error.contains(&format!(">>> '{line}'")), "{line}: {error}");
    }
    let secret = file("requirepass hush hush").unwrap_err();
    assert!(!secret.contains("hush"), "{secret}");
}
