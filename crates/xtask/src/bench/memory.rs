//! `memory`: compares the resident memory of Cairn and Valkey for several sets of data.
//!
//! Each data set is loaded into a new server of both kinds. The figures are those that `top` shows: the resident memory
//! of the empty and of the loaded server, each once it is stable, and the peak.

use std::fmt;
use std::time::Duration;

use super::clock;
use super::load::{Loader, key, load_keys};
use super::server::{Scratch, Server};
use super::statistics::{Ratio, median};
use super::table::Table;
use super::{BASELINE, Setting};
use crate::stage::{Error, Outcome};

/// The memory counts as stable when it changed by less than this for [`REST`].
const REST_BYTES: u64 = 256 << 10;
const REST: Duration = Duration::from_secs(5);
/// How long the memory may take to become stable.
const REST_LIMIT: Duration = Duration::from_secs(60);
/// How often the memory is checked.
const LOOK: Duration = Duration::from_millis(200);

/// The number of fields of each hash. The other benchmarks load this many strings for each hash here.
const KEYS_PER_HASH: u64 = 10;
const FIELDS: u64 = 10;
/// The number of elements in a small collection, and an element length that forces the encoding for big collections.
const FEW: u64 = 5;
const LONG_VALUE_BYTES: usize = 120;
const LONG_MEMBER_BYTES: usize = 76;
/// The expiry time of fields, in ms since 1970: far in the future.
const DEADLINE_MS: u64 = 4_000_000_000_000;
/// Members that one ZADD adds.
const MEMBERS_PER_COMMAND: u64 = 50;

/// A set of data.
#[derive(Clone, Copy)]
enum Data {
    Strings,
    Hashes,
    SortedSet,
    LongHashes,
    TimedHashes,
    LongSets,
}

const ALL: [Data; 6] =
    [Data::Strings, Data::Hashes, Data::SortedSet, Data::LongHashes, Data::TimedHashes, Data::LongSets];

/// Memory of one server, in bytes.
#[derive(Clone, Copy)]
struct Sample {
    empty: u64,
    loaded: u64,
    peak: u64,
}

impl Data {
    /// How many elements this set of data has if `keys` strings are loaded.
    fn count(self, keys: u64) -> u64 {
        match self {
            Self::Strings | Self::SortedSet => keys,
            Self::Hashes | Self::LongHashes | Self::TimedHashes | Self::LongSets => keys.div_ceil(KEYS_PER_HASH),
        }
    }

    fn load(self, port: u16, keys: u64) -> Outcome {
        let count = self.count(keys);
        let command = match self {
            Self::Strings => return load_keys(port, count),
            Self::SortedSet => {
                let mut loader = Loader::connect(port)?;
                let starts = (0..count).step_by(usize::try_from(MEMBERS_PER_COMMAND).expect("a small number"));
                for start in starts {
                    loader.send(&members(start..count.min(start + MEMBERS_PER_COMMAND)))?;
                }
                return loader.finish();
            }
            Self::Hashes => hash,
            Self::LongHashes => long_hash,
            Self::TimedHashes => timed_hash,
            Self::LongSets => long_set,
        };
        let mut loader = Loader::connect(port)?;
        (0..count).try_for_each(|number| loader.send(&command(number)))?;
        loader.finish()
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Strings => "strings of 64 bytes, keys of 16",
            Self::Hashes => "hashes of ten fields",
            Self::SortedSet => "members of one sorted set",
            Self::LongHashes => "hashes of five fields, one of 120 bytes",
            Self::TimedHashes => "hashes of five fields that expire",
            Self::LongSets => "sets of five members of 76 bytes",
        })
    }
}

/// `count` fields with values of 9 to 16 bytes.
fn pairs(number: u64, count: u64) -> impl Iterator<Item = String> {
    (0..count).flat_map(move |field| [format!("field{field}"), format!("value-{number}-{field}")])
}

/// An HSET with ten fields.
fn hash(number: u64) -> Vec<String> {
    ["HSET".to_owned(), key(number)].into_iter().chain(pairs(number, FIELDS)).collect()
}

/// An HSET with five fields, the last of which is too long for a small hash.
fn long_hash(number: u64) -> Vec<String> {
    let long = [format!("field{}", FEW - 1), "v".repeat(LONG_VALUE_BYTES)];
    ["HSET".to_owned(), key(number)].into_iter().chain(pairs(number, FEW - 1)).chain(long).collect()
}

/// An HSETEX with five fields that expire together.
fn timed_hash(number: u64) -> Vec<String> {
    let head =
        ["HSETEX", &key(number), "PXAT", &DEADLINE_MS.to_string(), "FIELDS", &FEW.to_string()].map(str::to_owned);
    head.into_iter().chain(pairs(number, FEW)).collect()
}

/// An SADD with five members that are too long for a small set.
fn long_set(number: u64) -> Vec<String> {
    let members = (0..FEW).map(|member| format!("{:0>LONG_MEMBER_BYTES$}", format!("{number}-{member}")));
    ["SADD".to_owned(), key(number)].into_iter().chain(members).collect()
}

/// A ZADD with these members, whose scores are in another order than their numbers.
fn members(numbers: std::ops::Range<u64>) -> Vec<String> {
    // The multiplier is odd, so two numbers below 2^32 never have the same score.
    let score = |number: u64| (number.wrapping_mul(2_654_435_761) & 0xffff_ffff).to_string();
    let pairs = numbers.flat_map(|number| [score(number), format!("member:{number:09}")]);
    ["ZADD".to_owned(), "sorted".to_owned()].into_iter().chain(pairs).collect()
}

/// Measures the servers with each set of data, and prints the table.
pub(crate) fn memory(setting: &Setting<'_>) -> Outcome {
    let mut table = Table::new(&["data", "server", "empty", "loaded", "peak", "loaded: Cairn's ÷ its own (95 %)"]);
    for data in ALL {
        let (mut cairn, mut valkey, mut baseline) = (Vec::new(), Vec::new(), Vec::new());
        for round in 1..=setting.pairs {
            eprintln!("== {data}, round {round} of {}", setting.pairs);
            let mut scratch = Scratch::new(setting.tree)?;
            cairn.push(measured(data, &scratch.cairn(&setting.binary)?, setting.keys)?);
            valkey.push(measured(data, &scratch.valkey(&setting.valkey()?)?, setting.keys)?);
            if let Some(binary) = &setting.baseline {
                baseline.push(measured(data, &scratch.cairn(binary)?, setting.keys)?);
            }
        }
        let loaded = |samples: &[Sample]| mebibytes(samples, |sample| sample.loaded);
        let name = format!("{} {data}", data.count(setting.keys));
        table.row(row(name, "Cairn", &cairn, "–".into()));
        for (server, samples) in [("Valkey", valkey), (BASELINE, baseline)] {
            if !samples.is_empty() {
                let ratio = Ratio::of(&loaded(&cairn), &loaded(&samples));
                table.row(row(String::new(), server, &samples, ratio.to_string()));
            }
        }
    }
    println!("### Memory\n\nResident memory in MiB; medians of {} rounds.\n\n{table}", setting.pairs);
    Ok(())
}

fn row(data: String, server: &str, samples: &[Sample], ratio: String) -> [String; 6] {
    let cell = |of: fn(&Sample) -> u64| format!("{:.1}", median(&mebibytes(samples, of)));
    [data, server.into(), cell(|sample| sample.empty), cell(|sample| sample.loaded), cell(|sample| sample.peak), ratio]
}

/// Measures a new server.
fn measured(data: Data, server: &Server, keys: u64) -> Outcome<Sample> {
    let empty = at_rest(server)?;
    data.load(server.port(), keys)?;
    Ok(Sample { empty, loaded: at_rest(server)?, peak: server.peak_bytes()? })
}

/// Waits until the resident memory of a server no longer changes, and returns it.
fn at_rest(server: &Server) -> Outcome<u64> {
    let start = clock::now();
    let (mut since, mut stable) = (start, server.resident_bytes()?);
    while clock::since(since) < REST {
        if clock::since(start) > REST_LIMIT {
            return Err(Error::Failed("the memory of a server did not come to rest".into()));
        }
        clock::pause(LOOK);
        let now = server.resident_bytes()?;
        if now.abs_diff(stable) > REST_BYTES {
            (since, stable) = (clock::now(), now);
        }
    }
    server.resident_bytes()
}

#[expect(clippy::cast_precision_loss, reason = "sizes of processes are far below 2^53")]
fn mebibytes(samples: &[Sample], of: fn(&Sample) -> u64) -> Vec<f64> {
    samples.iter().map(|sample| of(sample) as f64 / f64::from(1 << 20)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_is_what_the_table_says() {
        assert_eq!(Data::Hashes.count(1_000_000), 100_000);
        assert_eq!(Data::SortedSet.count(1_000_000), 1_000_000);
        let hash = hash(99_999);
        assert_eq!((hash.len(), hash[1].len(), hash[21].as_str()), (22, 16, "value-99999-9"));
        for (command, words, last) in
            [(long_hash as fn(u64) -> Vec<String>, 12, 120), (timed_hash, 16, 9), (long_set, 7, 76)]
        {
            let command = command(7);
            assert_eq!((command.len(), command.last().map(String::len)), (words, Some(last)), "{command:?}");
        }
        let zadd = members(7..9);
        assert_eq!((zadd.len(), zadd[3].as_str(), zadd[5].as_str()), (6, "member:000000007", "member:000000008"));
        assert_ne!(zadd[2], zadd[4]);
    }
}
