//! Compares the growth that rows state with the growth of real calls.

use std::collections::{BTreeMap, BTreeSet};

use commands::{Context, Flags, Growth, Spec, allocation_estimate, grows_slightly, growth, resolve};
use keyspace::{Settings, ValueType};
use resp::{ArgumentRanges, Arguments, Protocol, Reply, Value, parse_stored, write_command};

use crate::quoting::words;
use crate::support::Client;
use crate::{Step, scripts, steps};

type Words = Vec<Vec<u8>>;
type Values = Vec<(Vec<u8>, keyspace::Value)>;

/// "About its own length" allows this much for a new value, and this factor for small elements.
const FIXED_BYTES: u64 = 1024;
const LENGTH_FACTOR: u64 = 4;

fn with_write<T>(call: &Words, look: impl FnOnce(&'static Spec, Arguments<'_>) -> T) -> Option<T> {
    let mut bytes = Vec::new();
    let mut ranges = ArgumentRanges::new();
    write_command(&mut bytes, call);
    let arguments = parse_stored(&bytes, &mut ranges).unwrap();
    resolve(arguments).ok().filter(|spec| spec.is_write()).map(|spec| look(spec, arguments))
}

fn context(client: &Client) -> Context {
    Context::of_entry(client.database, client.now_ms, 0)
}

/// Whether the black-box test of `maxmemory` needs a call of a growing row. Some take memory only while they run.
fn lacks_call(spec: &Spec) -> bool {
    let is_listed = include_str!("calls.txt").lines().any(|line| line.split(' ').next() == Some(spec.name));
    !is_listed
        && spec.flags.contains(Flags::DENYOOM)
        && !["CMS.MERGE", "LMOVEM", "BLMOVEM", "ARRING"].contains(&spec.name)
}

/// Runs a write. Returns a complaint if its keys grow by more than its row says.
fn excess(client: &mut Client, call: &Words) -> Option<String> {
    let context = context(client);
    let (growth, estimate, length) = with_write(call, |spec, arguments| {
        assert!(growth(spec, arguments) == Growth::Length || !lacks_call(spec), "add {} to calls.txt", spec.name);
        let estimate = allocation_estimate(spec, &client.keyspace, arguments, &context).unwrap();
        (growth(spec, arguments), estimate, arguments.raw().len() as u64)
    })?;
    let keys: BTreeSet<_> = call.iter().collect();
    let sizes = |client: &Client| -> Vec<u64> {
        keys.iter().map(|key| client.keyspace.key_bytes(&context, key).unwrap_or(0) as u64).collect()
    };
    let before = sizes(client);
    client.call_with(call, Reply::discarding(Protocol::Resp2));
    let after = sizes(client);
    let added = after.iter().sum::<u64>().saturating_sub(before.iter().sum());
    // A value may double its capacity or change its encoding, which its earlier writes have paid for.
    let amortised: u64 = before.iter().zip(&after).filter(|(old, new)| new > old).map(|(old, _)| 2 * old).sum();
    let is_bounded = !matches!(growth, Growth::AtMost(bound) if estimate > bound + bound / 100);
    // A full node runs the other writes unchecked.
    let is_checked = |spec: &Spec, _: Arguments<'_>| spec.flags.contains(Flags::DENYOOM) || grows_slightly(spec);
    let is_unadmitted = added > 0 && growth == Growth::Length && with_write(call, is_checked) == Some(false);
    (!is_bounded || is_unadmitted || added > estimate + FIXED_BYTES + LENGTH_FACTOR * length + amortised).then(|| {
        let shown: Vec<_> =
            call.iter().take(12).map(|word| format!("{:.20}", word.escape_ascii().to_string())).collect();
        format!("{}: adds {added} bytes, but states {growth:?} and estimates {estimate}", shown.join(" "))
    })
}

/// The values at the keys that a call names.
fn values(client: &Client, call: &Words) -> Values {
    let value = |key: &Vec<u8>| Some((key.clone(), client.keyspace.inspect_value(&context(client), key)?.0));
    call.iter().collect::<BTreeSet<_>>().into_iter().filter_map(value).collect()
}

/// Makes these values the only ones at the keys that a call names.
fn reset(client: &mut Client, call: &Words, values: &Values) {
    let context = context(client);
    client.keyspace.begin_command();
    for key in call {
        client.keyspace.remove(&context, key);
    }
    for (key, value) in values {
        client.keyspace.put(&context, key, value.clone(), None);
    }
    client.keyspace.take_effects();
}

/// Adds some kilobytes to a value, so that a copy of it shows.
fn enlarge(client: &mut Client, key: &[u8]) {
    let (name, element, count) = match client.keyspace.value_type(&context(client), key).unwrap() {
        ValueType::String => ("SETRANGE", "20000 #", 1),
        ValueType::List => ("RPUSH", "#", 150),
        ValueType::Set => ("SADD", "#", 150),
        ValueType::SortedSet => ("ZADD", "3479447370796909 #", 150),
        ValueType::Hash => ("HSET", "# 1", 150),
        ValueType::Stream => {
            let call = [b"XADD", key, b"*", b"f", b"v"].map(<[u8]>::to_vec);
            return (0..100).for_each(|_| drop(client.call(&call)));
        }
        _ => ("TDIGEST.ADD", "#", 500),
    };
    let mut call = vec![name.into(), key.to_vec()];
    call.extend((0..count).flat_map(|number| words(&element.replace('#', &format!("{number:030}")))));
    client.call(&call);
}

/// The call with each of its first numbers replaced by large and by tiny ones.
fn with_other_numbers(call: &Words) -> Vec<Words> {
    let numbers = (1..call.len()).filter(|at| keyspace::parse_double(&call[*at]).is_some()).take(5);
    let replaced = |at: usize| {
        ["4000", "1000000", "9223372036854775807", "0.00001", "1e4000"].map(|number| {
            let mut call = call.clone();
            call[at] = number.into();
            call
        })
    };
    numbers.flat_map(replaced).collect()
}

/// Runs the writes of all golden scripts: as they are, with other numbers, and on larger values.
#[test]
fn no_write_adds_more_than_its_row_says() {
    let mut failures = BTreeMap::new();
    for path in scripts() {
        let mut client = Client::new(Settings::new([7, 11]));
        let mut scratch = Client::new(Settings::new([7, 11]));
        for step in steps(&path) {
            let Step::Call { line, expected, .. } = step else { continue };
            let call = words(&line);
            let Some(spec) = with_write(&call, |spec, _| spec).filter(|spec| spec.has_keys()) else {
                client.call(&call);
                continue;
            };
            let mut check =
                |client: &mut Client, call: &Words| failures.extend(excess(client, call).map(|why| (spec.name, why)));
            let values = values(&client, &call);
            check(&mut client, &call);
            if path.ends_with(spec.name.to_ascii_lowercase().replace('|', "-")) && !expected.starts_with("(error)") {
                for variant in with_other_numbers(&call) {
                    reset(&mut scratch, &variant, &values);
                    check(&mut scratch, &variant);
                }
                reset(&mut scratch, &call, &values);
                values.iter().for_each(|(key, _)| enlarge(&mut scratch, key));
                check(&mut scratch, &call);
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn what_multiplies_an_argument_is_counted() {
    let mut client = Client::new(Settings::new([7, 11]));
    let text = format!("'\"{}\"'", "x".repeat(1000));
    let document = format!("JSON.SET json $ [{}]", [r#"[],"""#; 100].join(","));
    client.call(&words("SETRANGE zeros 200000 x"));
    client.call(&words(&format!("RPUSH list {}", "s ".repeat(20))));
    let Value::Bulk(payload) = client.call(&words("DUMP zeros")) else { panic!("no payload") };
    let mut calls = vec![
        [words("RESTORE copy 0"), vec![Vec::from(&payload[..])]].concat(),
        words("SORT list BY nosort GET zero* GET zero* STORE sorted"),
        words(&format!("VADD vectors REDUCE 200 VALUES 200 {} element", "1 ".repeat(200))),
    ];
    for spec in commands::rows().filter(|spec| spec.name.starts_with("JSON.")) {
        for path in ["$[*]", "$..*", "$[0:200]", "[*]", "$[*] 0"] {
            calls.push(words(&format!("{} json {path} {text}", spec.name)));
        }
    }
    for call in calls {
        client.call(&words(&document));
        assert_eq!(excess(&mut client, &call), None);
    }
}

#[test]
fn estimates_are_realistic_and_count_as_no_access() {
    let mut client = Client::new(Settings::new([7, 11]));
    for line in ["SETBIT bits 8000000 1", "ZADD scores 1 a 2 b", "BF.RESERVE filter 0.01 100"] {
        client.call(&words(line));
    }
    client.now_ms += 100_000;
    let context = context(&client);
    let estimate = |line: &str| {
        with_write(&words(line), |spec, arguments| {
            allocation_estimate(spec, &client.keyspace, arguments, &context).unwrap()
        })
        .unwrap()
    };
    for line in [
        "SETBIT bits 7000000 1",
        "SETBIT new 4294967296 1",
        "SETBIT scores 7000000 1",
        "SETRANGE new 100000000 ''",
        "BF.INSERT filter CAPACITY 100000000 ITEMS a",
        "CMS.INITBYDIM new 1000000000 1000",
        "ZINTERSTORE new 2 scores missing",
        "SORT scores",
        "GEORADIUS scores 0 0 1 km",
    ] {
        assert_eq!(estimate(line), 0, "{line}");
    }
    assert_eq!(
        estimate(&format!("ZUNIONSTORE new 7000 {}", "scores ".repeat(7000))),
        estimate("ZUNIONSTORE new 1 scores")
    );
    assert!((1_000_000..1_100_000).contains(&estimate("BITOP OR new bits bits missing")));
    assert_eq!((context.hits.get(), context.misses.get()), (0, 0));
    assert!(client.keyspace.idle_seconds(&context, b"bits") >= Some(90));
    for line in ["SET a b", "JSON.SET a $.b[0]['c:d'] 1", "INCRBYFLOAT a 1000.125"] {
        assert_eq!(with_write(&words(line), growth), Some(Growth::Length), "{line}");
    }
}
