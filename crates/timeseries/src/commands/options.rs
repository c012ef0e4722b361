//! The options of the commands that create or change a series.

use keyspace::{Context, Keyspace, Labels, ModuleDefaults, Semantics, parse_double, parse_integer};
use module_api::{Args, Outcome};

use super::UNKNOWN_OPTION;
use crate::Sample;
use crate::format::CHUNK_BYTES_MAX;
use crate::series::{DuplicatePolicy, Series};

const LABELS_MAX: usize = 1024;
const LABELS_BYTES_MAX: usize = 1 << 20;
const WITH_ARGUMENTS: [&str; 6] = ["RETENTION", "CHUNK_SIZE", "ENCODING", "DUPLICATE_POLICY", "ON_DUPLICATE", "IGNORE"];
const NAMED_LIKE_OPTION: &str =
    "ERR TSDB: a label is named like an option, such as retention: rename the label, or put the option before LABELS";

/// Takes the key of a command with options. A Redis that follows the change feed would look for them in the key too.
pub(super) fn take_key<'a>(args: &mut Args<'a>, context: &Context) -> Outcome<&'a [u8]> {
    let key = args.bytes()?;
    let mut names = WITH_ARGUMENTS.iter().chain(&["LABELS", "TIMESTAMP", "UNCOMPRESSED"]);
    if names.any(|name| key.eq_ignore_ascii_case(name.as_bytes())) {
        if context.semantics < Semantics::V3 && !context.is_replayed {
            return Err("ERR TSDB: the key is named like an option, such as retention: use another name".into());
        }
        context.differs_on_redis.set(Some("Redis takes the name of the key for an option"));
    }
    Ok(key)
}

#[derive(Default)]
pub(super) struct Options<'a> {
    retention_ms: Option<u64>,
    chunk_bytes: Option<usize>,
    pub(super) is_compressed: Option<bool>,
    duplicate_policy: Option<DuplicatePolicy>,
    ignored: Option<Sample>,
    labels: Option<Vec<&'a [u8]>>,
    pub(super) on_duplicate: Option<DuplicatePolicy>,
    /// The argument of TIMESTAMP.
    pub(super) time: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    /// Takes all remaining arguments.
    ///
    /// Everything after LABELS is a label. But redis-py sends some options after the labels, and Redis obeys them. So a
    /// label whose name is an option in upper case is that option too. Any other spelling is refused, because the user
    /// means a label, and a Redis that follows the change feed would change the series.
    pub(super) fn parse(args: &mut Args<'a>, context: &Context) -> Outcome<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            let word = args.bytes()?;
            if let Some(labels) = &mut options.labels {
                labels.push(word);
                let is_option = WITH_ARGUMENTS.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
                match (context.is_replayed, word.iter().any(u8::is_ascii_lowercase)) {
                    (false, true) if is_option => return Err(NAMED_LIKE_OPTION.into()),
                    (false, true) => (),
                    (false, false) if is_option => options.set(word, &mut args.clone())?,
                    _ => drop(options.set(word, &mut args.clone())),
                }
            } else if word.eq_ignore_ascii_case(b"LABELS") {
                options.labels = Some(Vec::with_capacity(args.remaining()));
            } else {
                match options.set(word, args) {
                    // Redis has ignored what it could not parse.
                    Err(_) if context.is_replayed => (),
                    result => result?,
                }
            }
        }
        Ok(options)
    }

    /// Changes the options of a series.
    pub(super) fn apply(&self, series: &mut Series) -> Outcome {
        if let Some(words) = &self.labels {
            series.labels = labels(words)?;
        }
        series.retention_ms = self.retention_ms.unwrap_or(series.retention_ms);
        series.chunk_size.bytes = self.chunk_bytes.unwrap_or(series.chunk_size.bytes);
        series.duplicate_policy = self.duplicate_policy.or(series.duplicate_policy);
        series.ignored = self.ignored.unwrap_or(series.ignored);
        Ok(())
    }

    pub(super) fn create(&self, keyspace: &Keyspace, context: &Context) -> Outcome<Series> {
        let (mut series, defaults) = (Series::new(), keyspace.settings().modules.series);
        if defaults != ModuleDefaults::OF_REDIS.series {
            context.differs_on_redis.set(Some("a directive ts-* is set"));
        }
        series.retention_ms = defaults.retention_ms;
        series.duplicate_policy = Some(DuplicatePolicy::ALL[defaults.duplicate_policy]);
        series.ignored = Sample { time: defaults.ignored_ms, value: defaults.ignored_difference.get() };
        series.chunk_size.bytes = defaults.chunk_bytes;
        series.chunk_size.is_compressed = self.is_compressed.unwrap_or(defaults.encoding == 0);
        self.apply(&mut series)?;
        Ok(series)
    }

    /// Takes the arguments of an option. As in Redis, the first occurrence of an option counts.
    fn set(&mut self, name: &[u8], args: &mut Args<'a>) -> Outcome {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is("RETENTION") {
            let retention = args.integer().map_err(|_| "ERR TSDB: Couldn't parse RETENTION")?;
            self.retention_ms.get_or_insert(u64::try_from(retention).map_err(|_| "TSDB: Couldn't parse RETENTION")?);
        } else if is("CHUNK_SIZE") {
            let bytes = args.integer().map_err(|_| "ERR TSDB: Couldn't parse CHUNK_SIZE")?.cast_unsigned();
            if !(48..=CHUNK_BYTES_MAX).contains(&bytes) || !bytes.is_multiple_of(8) {
                return Err("ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]".into());
            }
            self.chunk_bytes.get_or_insert(bytes as usize);
        } else if is("ENCODING") {
            let encoding = args.bytes()?;
            let position =
                ["UNCOMPRESSED", "COMPRESSED"].iter().position(|known| encoding.eq_ignore_ascii_case(known.as_bytes()));
            self.is_compressed.get_or_insert(position.ok_or("ERR TSDB: unknown ENCODING parameter")? == 1);
        } else if is("UNCOMPRESSED") || is("COMPRESSED") {
            self.is_compressed.get_or_insert_with(|| is("COMPRESSED"));
        } else if is("DUPLICATE_POLICY") {
            self.duplicate_policy.get_or_insert(policy(args)?);
        } else if is("ON_DUPLICATE") {
            self.on_duplicate.get_or_insert(policy(args)?);
        } else if is("TIMESTAMP") {
            self.time.get_or_insert(args.bytes()?);
        } else if is("IGNORE") {
            let (time, value) = (args.bytes().ok().and_then(parse_integer), args.bytes().ok().and_then(parse_double));
            let (time, value) = time.zip(value).ok_or("ERR TSDB: Couldn't parse IGNORE")?;
            if time < 0 || value < 0.0 {
                return Err("ERR TSDB: IGNORE arguments cannot be negative".into());
            }
            self.ignored.get_or_insert_with(|| Sample { time: time.cast_unsigned(), value });
        } else {
            return Err(UNKNOWN_OPTION.into());
        }
        Ok(())
    }
}

fn policy(args: &mut Args<'_>) -> Outcome<DuplicatePolicy> {
    let name = args.bytes().map_err(|_| "ERR TSDB: Couldn't parse DUPLICATE_POLICY")?;
    let found = DuplicatePolicy::ALL.into_iter().find(|policy| name.eq_ignore_ascii_case(policy.name().as_bytes()));
    Ok(found.ok_or("ERR TSDB: Unknown DUPLICATE_POLICY")?)
}

/// As in Redis, a last name without a value is no label. It may be the end of an option.
fn labels(words: &[&[u8]]) -> Outcome<Labels> {
    let pairs: Vec<_> = words.as_chunks().0.iter().map(|&[name, value]| (name, value)).collect();
    if pairs.len() > LABELS_MAX || words.iter().map(|word| word.len()).sum::<usize>() > LABELS_BYTES_MAX {
        return Err("ERR TSDB: a series has at most 1024 labels, of 1 MiB together".into());
    }
    // A filter could not name such a label.
    let is_invalid = |(name, value): &(&[u8], &[u8])| {
        name.is_empty() || value.is_empty() || value.iter().any(|byte| b"(),".contains(byte))
    };
    if pairs.iter().any(is_invalid) { Err("ERR TSDB: Couldn't parse LABELS".into()) } else { Ok(Labels::new(&pairs)) }
}
