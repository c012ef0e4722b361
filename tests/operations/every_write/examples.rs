//! Calls of every write of the command table. They come from the golden scripts, which each row must have.

#[path = "../../../crates/commands/tests/quoting/mod.rs"]
mod quoting;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

pub(super) use quoting::words;

use crate::harness::{Client, Value};

pub(super) type Words = Vec<Vec<u8>>;

/// Numbers that overflow, that ask for the largest value, and that ask for a large one that fits.
const NUMBERS: [&str; 7] =
    ["9223372036854775807", "-9223372036854775808", "4294967295", "400000000", "1000000", "1e4000", "0.0000001"];

/// A write of a golden script.
pub(super) struct Call {
    pub(super) words: Words,
    pub(super) row: Row,
    /// Whether the script shows it to succeed.
    succeeds: bool,
}

/// A row of the command table, as COMMAND shows it.
#[derive(Clone)]
pub(super) struct Row {
    pub(super) name: String,
    arity: i64,
    flags: Vec<String>,
}

impl Row {
    pub(super) fn is(&self, flag: &str) -> bool {
        self.flags.iter().any(|other| other == flag)
    }

    fn accepts(&self, call: &Words) -> bool {
        let count = call.len() as u64;
        count == self.arity.unsigned_abs() || self.arity < 0 && count > self.arity.unsigned_abs()
    }
}

/// The writes of a row's golden script.
pub(super) struct Example {
    pub(super) row: Row,
    pub(super) calls: Vec<Call>,
}

fn add_rows(described: &Value, rows: &mut BTreeMap<String, Row>) {
    for fields in described.elements().iter().map(Value::elements) {
        let name = fields[0].text().to_ascii_uppercase();
        let arity = fields[1].text().parse().expect("an arity");
        let flags = fields[2].elements().iter().map(Value::text).collect();
        rows.insert(name.clone(), Row { name, arity, flags });
        add_rows(&fields[9], rows);
    }
}

/// An example for each write on data. Those that remove the keys of the others come first.
pub(super) fn examples(client: &mut Client) -> Vec<Example> {
    let mut rows = BTreeMap::new();
    add_rows(&client.run("COMMAND"), &mut rows);
    let list =
        |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().map(|entry| entry.expect("an entry").path());
    let crates = list(Path::new(env!("CARGO_MANIFEST_DIR")).join("crates"));
    let files: Vec<_> = crates.flat_map(|folder| list(folder.join("scripts"))).flat_map(list).collect();
    let example = |row: &Row| {
        let name = row.name.to_ascii_lowercase().replace('|', "-");
        let file = files
            .iter()
            .filter(|file| file.ends_with(&name))
            .min()
            .unwrap_or_else(|| panic!("{name} has no golden script"));
        Example { row: row.clone(), calls: writes(&fs::read_to_string(file).expect("a script is text"), &rows) }
    };
    let mut all: Vec<_> = rows.values().filter(|row| writes_data(row)).map(example).collect();
    all.sort_by_key(|example| !matches!(&example.row.name[..], "FLUSHALL" | "FLUSHDB" | "SWAPDB" | "TRIMSLOTS"));
    assert!(all.len() > 150, "COMMAND shows only {} writes", all.len());
    all
}

/// MIGRATE connects to another server. Libraries and search indexes are definitions.
fn writes_data(row: &Row) -> bool {
    row.is("write") && !["MIGRATE", "FUNCTION|", "FT."].iter().any(|prefix| row.name.starts_with(prefix))
}

fn writes(script: &str, rows: &BTreeMap<String, Row>) -> Vec<Call> {
    let write = |(line, reply): (&str, &str)| {
        let mut words = words(line.strip_prefix("> ")?);
        let named = |count| rows.get(&String::from_utf8_lossy(&words.get(..count)?.join(&b'|')).to_ascii_uppercase());
        let row = named(2_usize).or_else(|| named(1)).filter(|row| row.accepts(&words))?;
        lengthen_durations(row, &mut words);
        shorten_timeout(row, &mut words);
        let call = Call { words, row: row.clone(), succeeds: !reply.starts_with("(error)") };
        (writes_data(row) || row.name == "HIMPORT|PREPARE").then_some(call)
    };
    script.lines().zip(script.lines().skip(1)).filter_map(write).collect()
}

/// Makes TTLs and idle times so long that none ends during a test.
fn lengthen_durations(row: &Row, call: &mut Words) {
    for at in 2..call.len() {
        let is_duration = matches!(&call[at - 1].to_ascii_uppercase()[..], b"EX" | b"PX" | b"IDMP-DURATION")
            || at == 2
                && (row.name.ends_with("EXPIRE")
                    || row.name.starts_with("RESTORE")
                    || matches!(&row.name[..], "SETEX" | "PSETEX"))
            || at == 4 && row.name.ends_with("CLAIM");
        if is_duration && String::from_utf8_lossy(&call[at]).parse().is_ok_and(|number: u32| number > 0) {
            call[at].extend_from_slice(b"00000");
        }
    }
}

/// Makes a blocking command wait for a millisecond.
fn shorten_timeout(row: &Row, call: &mut Words) {
    let last = call.len() - 1;
    match &row.name[..] {
        _ if !row.is("blocking") => (),
        "BLMPOP" | "BZMPOP" => call[1] = "0.001".into(),
        "BLMOVEM" => call[5] = "0.001".into(),
        "XREAD" | "XREADGROUP" => {
            for at in 0..last {
                if call[at].eq_ignore_ascii_case(b"BLOCK") {
                    call[at + 1] = "1".into();
                }
            }
        }
        _ => call[last] = "0.001".into(),
    }
}

impl Example {
    /// The position of the row's longest call, if possible of one that succeeds.
    pub(super) fn longest_call(&self) -> usize {
        let own = (0..self.calls.len()).filter(|at| self.calls[*at].row.name == self.row.name);
        own.min_by_key(|at| std::cmp::Reverse((self.calls[*at].succeeds, self.calls[*at].words.len())))
            .unwrap_or_else(|| panic!("the golden script of {} does not call it", self.row.name))
    }

    /// The earlier calls that create these keys, or the state of the connection.
    pub(super) fn setup(&self, at: usize, keys: &BTreeSet<Vec<u8>>) -> Vec<Words> {
        let is_needed = |call: &Call| !call.row.is("write") || call.words.iter().any(|word| keys.contains(word));
        self.calls[..at].iter().filter(|call| call.succeeds && is_needed(call)).map(|call| call.words.clone()).collect()
    }

    /// A call as it is, with each of its first arguments replaced by extremes, and with its end repeated.
    pub(super) fn extremes(&self, at: usize, keys: &BTreeSet<Vec<u8>>) -> Vec<Words> {
        let call = &self.calls[at].words;
        let long = format!("\"{}\"", "x".repeat(20_000));
        let mut all = vec![call.clone()];
        for at in (self.row.name.split('|').count()..call.len()).filter(|at| !keys.contains(&call[*at])).take(8) {
            let word = String::from_utf8_lossy(&call[at]);
            let extremes = match () {
                () if word.parse::<f64>().is_ok() => NUMBERS.to_vec(),
                () if word.starts_with(['$', '.']) => vec!["$..*", "$..*..*..*"],
                () if word.contains('-') => vec!["18446744073709551615-18446744073709551615"],
                () if word.bytes().all(|byte| byte.is_ascii_uppercase()) => Vec::new(),
                () => vec!["", &long],
            };
            all.extend(extremes.into_iter().map(|word| [&call[..at], &[word.into()], &call[at + 1..]].concat()));
        }
        for length in (1..call.len()).take(3) {
            all.push(call.iter().chain(call[call.len() - length..].iter().cycle().take(300)).cloned().collect());
        }
        all.retain(|call| self.row.accepts(call));
        all.iter_mut().for_each(|call| shorten_timeout(&self.row, call));
        all.dedup();
        all
    }
}
