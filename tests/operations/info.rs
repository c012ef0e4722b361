//! INFO, SLOWLOG and LATENCY compared with a real valkey-server.

mod exporter;
mod user_text;

use std::collections::BTreeMap;

use crate::harness::tools::Valkey;
use crate::harness::{Client, Server, Value};

/// The lines of a section, without fields that depend on time: `usec` and percentiles.
fn section(client: &mut Client, name: &str) -> BTreeMap<String, String> {
    let text = client.run(&format!("INFO {name}")).text();
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    lines
        .map(|(field, value)| {
            let untimed: Vec<&str> =
                value.split(',').filter(|part| !part.starts_with("usec") && !part.starts_with('p')).collect();
            (field.to_owned(), untimed.join(","))
        })
        .collect()
}

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Commands of every kind: reads outside and inside of MULTI, writes, refused, failed and unknown ones.
const LINES: [&str; 40] = [
    "SET a 1",
    "GET a",
    "GET none",
    "MGET a none b",
    "EXISTS a none",
    "TTL a",
    "TYPE none",
    "STRLEN a",
    "HSET h f v",
    "HGET h f",
    "HGET h none",
    "HGET none f",
    "LPUSH a x",
    "GET h",
    "GET",
    "NOSUCH",
    "HGETALL h",
    "SMEMBERS none",
    "LRANGE a 0 -1",
    "MULTI",
    "GET a",
    "GET none",
    "EXEC",
    "MULTI",
    "SET b 2",
    "GET b",
    "EXEC",
    "MULTI",
    "GET",
    "EXEC",
    "DEL b",
    "INCRBY a x",
    "PING a b c",
    "MULTI",
    "PING",
    "PING a b c",
    "SELECT 0",
    "SET c 1",
    "EXEC",
    "MODULE LOAD x",
];

#[test]
#[ignore = "needs Valkey"]
fn info_counts_as_valkey_does() {
    let (valkey, cairn) = (Valkey::start(&DEBUG), Server::start(&DEBUG));
    let [mut theirs, mut ours] = [valkey.client(), cairn.client()];
    for client in [&mut theirs, &mut ours] {
        assert_eq!(client.run("CONFIG RESETSTAT"), Value::ok());
        for line in LINES {
            client.run(line);
        }
    }
    for name in ["commandstats", "errorstats"] {
        let (theirs, mut ours) = (section(&mut theirs, name), section(&mut ours, name));
        ours.retain(|field, _| field != "cmdstat_info" || theirs.contains_key("cmdstat_info"));
        assert_eq!(ours, theirs, "{name}");
    }
    let timed = section(&mut ours, "latencystats");
    assert!(timed.contains_key("latency_percentiles_usec_get"), "{timed:?}");
    let (theirs, ours) = (section(&mut theirs, "stats"), section(&mut ours, "stats"));
    for field in ["keyspace_hits", "keyspace_misses", "total_error_replies"] {
        assert_eq!(ours[field], theirs[field], "{field}");
    }
    for (field, _) in ours {
        assert!(theirs.contains_key(&field), "Valkey has no {field}");
    }
}

#[test]
#[ignore = "needs Valkey"]
fn what_memory_is_used_for_adds_up() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let [mut theirs, mut ours] = [valkey.client(), cairn.client()];
    let mut bytes = || {
        let fields = section(&mut ours, "memory");
        let [used, startup, dataset, peak, resident] =
            ["used_memory", "used_memory_startup", "used_memory_dataset", "used_memory_peak", "used_memory_rss"]
                .map(|field| fields[field].parse::<u64>().expect("a number"));
        assert_eq!(used, startup + dataset);
        assert!(used <= peak);
        (used, peak, resident, fields)
    };
    let (empty, _, resident, fields) = bytes();
    assert!(empty > 1 << 20 && empty <= 2 * resident, "{empty} {resident}");
    let theirs = section(&mut theirs, "memory");
    let is_ours = |field: &str| field == "maxmemory_enforced" || field.starts_with("cairn_");
    for (field, _) in fields.into_iter().filter(|(field, _)| !is_ours(field)) {
        assert!(theirs.contains_key(&field), "Valkey has no {field}");
    }
    let members: Vec<String> = (0..20_000).map(|number| format!("member:{number}")).collect();
    let mut client = cairn.client();
    assert_eq!(client.run(&format!("SADD set {}", members.join(" "))), Value::Integer(20_000));
    let (full, peak, ..) = bytes();
    assert!(full > empty + 20_000 * 12 && full < empty + 20_000 * 100, "{full} {empty}");
    client.run("FLUSHALL");
    let (empty_again, peak_still, ..) = bytes();
    assert_eq!((empty_again, peak_still), (empty, peak));
    let stats = client.run("MEMORY STATS").elements();
    let allocated = stats.iter().position(|name| name.text() == "total.allocated").expect("a total") + 1;
    assert_eq!(stats[allocated].text(), empty.to_string());
}

#[test]
fn resetstat_begins_anew() {
    let server = Server::start(&[]);
    let mut client = server.client();
    for line in ["SET a 1", "GET a", "GET none", "NOSUCH"] {
        client.run(line);
    }
    assert_eq!(client.run("CONFIG RESETSTAT"), Value::ok());
    let stats = section(&mut client, "stats");
    for field in ["keyspace_hits", "keyspace_misses", "total_error_replies", "rejected_connections"] {
        assert_eq!(stats[field], "0", "{field}");
    }
    assert!(section(&mut client, "errorstats").is_empty());
    let commands = section(&mut client, "commandstats");
    assert!(!commands.contains_key("cmdstat_get") && commands.contains_key("cmdstat_info"), "{commands:?}");
}

#[test]
#[ignore = "needs Valkey"]
fn the_slow_log_shows_what_ran_for_long_and_for_whom() {
    let (valkey, cairn) = (Valkey::start(&DEBUG), Server::start(&DEBUG));
    let shown = [valkey.client(), cairn.client()].map(|mut client| {
        let long = "x".repeat(200);
        let many: Vec<String> = (0..40).map(|number| format!("member-{number}")).collect();
        let lines = [
            "CLIENT SETNAME somebody".to_owned(),
            "CONFIG SET slowlog-log-slower-than 0".to_owned(),
            format!("SET key {long}"),
            format!("SADD set {}", many.join(" ")),
            "GET key".to_owned(),
            "MULTI".to_owned(),
            "INCR counter".to_owned(),
            "EXEC".to_owned(),
            "DEBUG SLEEP 0.001".to_owned(),
            "AUTH secret".to_owned(),
            "HELLO 2 AUTH default secret".to_owned(),
            "CONFIG SET maxclients 100 masterauth secret".to_owned(),
            "CONFIG SET slowlog-log-slower-than -1".to_owned(),
        ];
        lines.iter().for_each(|line| drop(client.run(line)));
        let entries = client.run("SLOWLOG GET -1").elements();
        let address = client.run("CLIENT INFO").text();
        let address =
            address.split("addr=").nth(1).and_then(|rest| rest.split(' ').next()).expect("an address").to_owned();
        for entry in &entries {
            let entry = entry.elements();
            assert_eq!(entry.len(), 6);
            assert_eq!((entry[4].text(), entry[5].text()), (address.clone(), "somebody".to_owned()));
        }
        let mut said: Vec<String> = entries.iter().rev().map(|entry| format!("{:?}", entry.elements()[3])).collect();
        // The two servers record MULTI, the commands in it and EXEC in different orders.
        said.sort();
        assert!(said.iter().all(|arguments| !arguments.contains("secret")), "{said:?}");
        let mut replies = Vec::new();
        for line in [
            "SLOWLOG LEN",
            "CONFIG SET slowlog-max-len 2",
            "SLOWLOG LEN",
            "SLOWLOG GET 0",
            "SLOWLOG RESET",
            "SLOWLOG GET",
            "SLOWLOG LEN",
        ] {
            replies.push(client.run(line));
        }
        for line in [
            "SLOWLOG GET abc",
            "SLOWLOG GET -2",
            "SLOWLOG GET 1 2",
            "CONFIG GET slowlog-log-slower-than slowlog-max-len",
        ] {
            replies.push(client.run(line));
        }
        (said, replies)
    });
    let [theirs, ours] = shown;
    assert_eq!(ours, theirs);
}

#[test]
#[ignore = "needs Valkey"]
fn latency_shows_spikes_and_histograms() {
    let (valkey, cairn) = (Valkey::start(&DEBUG), Server::start(&DEBUG));
    let replies = [valkey.client(), cairn.client()].map(|mut client| {
        let mut replies = Vec::new();
        for line in [
            "LATENCY LATEST",
            "LATENCY HISTORY command",
            "LATENCY RESET",
            "LATENCY RESET a b",
            "LATENCY HISTOGRAM nosuch",
            "LATENCY HISTORY",
            "LATENCY GRAPH command",
            "CONFIG SET latency-monitor-threshold 10",
            "DEBUG SLEEP 0.02",
            "LATENCY GRAPH COMMAND",
            "LATENCY RESET Command",
            "CONFIG SET latency-monitor-threshold 0",
        ] {
            replies.push(client.run(line));
        }
        for line in ["CONFIG RESETSTAT", "SET a 1", "GET a", "GET b", "CONFIG GET port", "CONFIG GET dir"] {
            client.run(line);
        }
        let histograms = client.run("LATENCY HISTOGRAM get set config nosuch").elements();
        let mut calls: Vec<(String, String)> =
            histograms.chunks(2).map(|pair| (pair[0].text(), pair[1].elements()[1].text())).collect();
        calls.sort();
        (replies, calls)
    });
    let [theirs, ours] = replies;
    assert_eq!(ours, theirs);
}

#[test]
#[ignore = "needs Valkey"]
fn the_command_log_shows_what_is_large() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let shown = [valkey.client(), cairn.client()].map(|mut client| {
        let long = "x".repeat(200);
        for line in [
            "CONFIG SET commandlog-request-larger-than 150 commandlog-reply-larger-than 120",
            &format!("SET key {long}"),
            "GET key",
            "GET none",
            "AUTH secret",
            "CONFIG SET commandlog-large-reply-max-len 1",
            "MGET key key",
            "CONFIG SET commandlog-request-larger-than -1 commandlog-reply-larger-than -1",
            &format!("SET key {long}"),
        ] {
            client.run(line);
        }
        ["large-request", "large-reply"].map(|log| {
            let entries = client.run(&format!("COMMANDLOG GET -1 {log}")).elements();
            let count = client.run(&format!("COMMANDLOG LEN {log}"));
            assert_eq!(client.run(&format!("COMMANDLOG RESET {log}")), Value::ok());
            assert_eq!(client.run(&format!("COMMANDLOG LEN {log}")), Value::Integer(0));
            // Without the time and the client.
            let parts = |entry: &Value| {
                let entry = entry.elements();
                [entry[0].clone(), entry[2].clone(), entry[3].clone()]
            };
            (count, entries.iter().map(parts).collect::<Vec<_>>())
        })
    });
    assert_eq!(shown[1], shown[0]);
    assert_eq!(shown[1][0].0, Value::Integer(1));
}

#[test]
#[ignore = "needs Valkey"]
fn the_percentiles_of_info_can_be_chosen() {
    let (valkey, cairn) = (Valkey::start(&[]), Server::start(&[]));
    let shown = [valkey.client(), cairn.client()].map(|mut client| {
        client.run("CONFIG RESETSTAT");
        client.run("GET a");
        ["50.0 99.990 1e1", "", "x", "101"].map(|percentiles| {
            let reply = client.call(&[b"CONFIG", b"SET", b"latency-tracking-info-percentiles", percentiles.as_bytes()]);
            let set = client.run("CONFIG GET latency-tracking*");
            let text = client.run("INFO latencystats").text();
            let line = text.lines().find_map(|line| line.strip_prefix("latency_percentiles_usec_get:"));
            let names: Vec<String> = line
                .expect("GET was called")
                .split(',')
                .map(|part| part.split('=').next().unwrap_or_default().to_owned())
                .collect();
            assert_eq!(client.run("CONFIG SET latency-tracking no"), Value::ok());
            let nothing = client.run("INFO latencystats").text();
            assert_eq!(client.run("CONFIG SET latency-tracking yes"), Value::ok());
            (reply, set, names, nothing)
        })
    });
    assert_eq!(shown[1], shown[0]);
}
