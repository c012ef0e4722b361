//! The form of a series in RDB. Version 9 is that of Redis 8.6 and later, and 8 that of Redis 8.0 and Redis Stack 7.4.
//! Version 7 lacks IGNORE, and 6 has one more integer after a sum, a count or a last value.
//!
//! ```text
//! key | retention | chunk size | encoding | last time | last value | samples | duplicate policy | 0, or 1 and the source |
//! IGNORE: time, value | labels: count, names and values | rules: count, each | chunks: count, each
//!
//! rule          destination | duration | alignment | kind | open bucket or -1 | has samples (9) | the aggregator's state
//! compressed    size | samples | bits | first value | first time | last time | distance | last value | leading zeros |
//!               trailing zeros | the words
//! uncompressed  first time | samples | size | time and value of each sample
//! ```

use keyspace::{Field, Labels, ModuleData, ModuleType, ModuleValue};
use module_api::Fields;

use crate::aggregator::{Aggregator, Buckets, Kind, State};
use crate::chunk::Chunk;
use crate::rule::Rule;
use crate::samples::{ChunkSize, PLAIN_SAMPLE_BYTES, Samples};
use crate::series::{DuplicatePolicy, Series};
use crate::time_weighted::TimeWeighted;
use crate::{Sample, TIME_MAX, canonical};

pub(crate) static TYPE: ModuleType = ModuleType::new("TSDB-TYPE", 9, &[6, 7, 8, 9], load);

const UNCOMPRESSED: u64 = 1;
const COMPRESSED: u64 = 2;
pub(crate) const CHUNK_BYTES_MAX: u64 = 1 << 20;
pub(crate) const RULES_MAX: usize = 256;

impl ModuleData for Series {
    fn module_type() -> &'static ModuleType {
        &TYPE
    }

    fn allocated_bytes(&self) -> usize {
        let links: usize = self.linked_keys().iter().map(|key| key.len()).sum();
        self.samples.allocated_bytes() + self.labels.allocated_bytes() + self.rules.len() * size_of::<Rule>() + links
    }

    fn labels(&self) -> Option<&Labels> {
        Some(&self.labels)
    }

    fn linked_keys(&self) -> Vec<&[u8]> {
        self.source.iter().chain(self.rules.iter().map(|rule| &rule.destination)).map(|key| &key[..]).collect()
    }

    fn relink(&mut self, from: &[u8], to: Option<&[u8]>) {
        if self.source.as_deref() == Some(from) {
            self.source = to.map(Into::into);
        }
        self.rules.retain_mut(|rule| *rule.destination != *from || to.map(|to| rule.destination = to.into()).is_some());
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let (mut out, last) = (Writer(write), self.samples.last().unwrap_or_default());
        (out.0)(Field::KeyName);
        let encoding = if self.chunk_size.is_compressed { COMPRESSED } else { UNCOMPRESSED };
        out.integers([self.retention_ms, self.chunk_size.bytes as u64, encoding, last.time]).doubles([last.value]);
        let policy = self.duplicate_policy.map_or(0, |policy| policy as u64);
        out.integers([self.samples.count(&(0..=TIME_MAX)) as u64, policy, self.source.is_some().into()]);
        self.source.iter().for_each(|source| out.bytes(source));
        out.integers([self.ignored.time]).doubles([self.ignored.value]).integers([self.labels.iter().len() as u64]);
        self.labels.iter().flat_map(<[_; 2]>::from).for_each(|text| out.bytes(text));
        out.integers([self.rules.len() as u64]);
        self.rules.iter().for_each(|rule| save_rule(rule, &mut out));
        // Redis needs a chunk, even an empty one.
        out.integers([self.samples.chunk_count().max(1) as u64]);
        if self.samples.last().is_none() {
            let size = self.chunk_size.bytes as u64;
            match self.chunk_size.is_compressed {
                true => out.integers([size, 0, 0, 0, 0, 0, 0, 0, 32, 32]),
                false => out.integers([0, 0, size]),
            };
            out.bytes(&vec![0; self.chunk_size.bytes]);
        }
        self.samples.chunks().for_each(|chunk| save_chunk(chunk, self.chunk_size, &mut out));
    }
}

struct Writer<'a>(&'a mut dyn FnMut(Field<'_>));

impl Writer<'_> {
    fn integers<const N: usize>(&mut self, numbers: [u64; N]) -> &mut Self {
        numbers.into_iter().for_each(|number| self.0(Field::Integer(number)));
        self
    }

    fn doubles<const N: usize>(&mut self, numbers: [f64; N]) -> &mut Self {
        numbers.into_iter().for_each(|number| self.0(Field::Double(canonical(number))));
        self
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.0(Field::Bytes(bytes.into()));
    }
}

fn save_rule(rule: &Rule, out: &mut Writer<'_>) {
    let (Buckets { duration, alignment }, Aggregator { kind, has_samples, state }) = (rule.buckets, rule.aggregator);
    out.bytes(&rule.destination);
    out.integers([duration, alignment, kind as u64, rule.open.unwrap_or(u64::MAX), has_samples.into()]);
    match state {
        State::Single(value) if kind == Kind::First => out.doubles([value]).integers([(!has_samples).into()]),
        State::Single(value) => out.doubles([value]),
        State::Extremes { max, min } => out.doubles([max, min]),
        State::Average { total, count, is_mean } => out.doubles([total, count]).integers([is_mean.into()]),
        State::Moments { sum, squares, count } => out.doubles([sum, squares]).integers([count]),
        State::TimeWeighted(TimeWeighted { area, previous, has_previous, entry, exit, covered, count }) => {
            out.doubles([area]).integers([previous.time]).doubles([previous.value]);
            out.integers([entry, exit, covered.0, covered.1, (!has_previous).into(), count, 0])
        }
    };
}

fn save_chunk(chunk: &Chunk, size: ChunkSize, out: &mut Writer<'_>) {
    let (first, end, count, bytes) = (chunk.first(), chunk.end(), chunk.len() as u64, size.of(chunk));
    let mut content: Vec<u8> = if size.is_compressed {
        out.integers([bytes as u64, count, end.bit as u64, first.value.to_bits(), first.time, end.previous.time]);
        out.integers([end.distance, end.previous.value.to_bits(), end.leading.into(), end.trailing.into()]);
        chunk.words().iter().flat_map(|word| word.to_le_bytes()).collect()
    } else {
        out.integers([first.time, count, bytes as u64]);
        chunk.iter().flat_map(|sample| [sample.time, sample.value.to_bits()]).flat_map(u64::to_le_bytes).collect()
    };
    content.resize(bytes, 0);
    out.bytes(&content);
}

fn load(version: u16, fields: &[Field<'_>]) -> Result<ModuleValue, &'static str> {
    // The name of the key comes first.
    Fields::load(fields.get(1..).unwrap_or_default(), "an invalid time series", |fields| {
        let [retention_ms, chunk_bytes, encoding, _last_time] = fields.integers()?;
        let (_last_value, [_count, policy, has_source]) = (fields.double()?, fields.integers()?);
        let source = if has_source == 0 { None } else { Some(fields.bytes()?.into()) };
        let ignored =
            if version < 8 { Sample::default() } else { Sample { time: fields.integer()?, value: fields.double()? } };
        let labels = repeated(fields, |fields| Some((fields.bytes()?, fields.bytes()?)))?;
        let rules = repeated(fields, |fields| load_rule(version, fields))?;
        let chunk_size = ChunkSize { bytes: chunk_bytes as usize, is_compressed: encoding & UNCOMPRESSED == 0 };
        let chunks = repeated(fields, |fields| load_chunk(chunk_size, fields))?;
        let is_valid =
            (1..=CHUNK_BYTES_MAX).contains(&chunk_bytes) && retention_ms <= TIME_MAX && rules.len() <= RULES_MAX;
        is_valid.then_some(Series {
            samples: Samples::of(chunks.into_iter().flatten().collect())?,
            chunk_size,
            retention_ms,
            duplicate_policy: DuplicatePolicy::ALL.into_iter().find(|known| *known as u64 == policy),
            ignored,
            labels: Labels::new(&labels),
            source,
            rules,
        })
    })
}

/// Reads a count, and that many items.
fn repeated<'a, T>(fields: &mut Fields<'a>, read: impl Fn(&mut Fields<'a>) -> Option<T>) -> Option<Vec<T>> {
    (0..fields.integer()?).map(|_| read(fields)).collect()
}

fn load_rule(version: u16, fields: &mut Fields<'_>) -> Option<Rule> {
    let (destination, [duration, alignment, kind, open]) = (fields.bytes()?, fields.integers()?);
    ((1..=TIME_MAX).contains(&duration) && alignment <= TIME_MAX).then_some(())?;
    let mut rule = Rule::new(destination, Kind::of_number(kind)?, Buckets { duration, alignment });
    rule.open = (open <= TIME_MAX).then_some(open);
    rule.aggregator.has_samples = (version < 9 || fields.integer()? != 0) && rule.open.is_some();
    rule.aggregator.state = match rule.aggregator.state {
        State::Single(_) => {
            let value = fields.double()?;
            if rule.aggregator.kind == Kind::First || version < 7 {
                let _is_reset = fields.integer()?;
            }
            State::Single(value)
        }
        State::Extremes { .. } => State::Extremes { max: fields.double()?, min: fields.double()? },
        State::Average { .. } => {
            State::Average { total: fields.double()?, count: fields.double()?, is_mean: fields.integer()? != 0 }
        }
        State::Moments { .. } => {
            State::Moments { sum: fields.double()?, squares: fields.double()?, count: fields.integer()? }
        }
        State::TimeWeighted(_) => {
            let (area, previous) = (fields.double()?, Sample { time: fields.integer()?, value: fields.double()? });
            let [entry, exit, first, last, is_first, count, _is_reverse] = fields.integers()?;
            let (has_previous, covered) = (is_first == 0, (first, last));
            State::TimeWeighted(TimeWeighted { area, previous, has_previous, entry, exit, covered, count })
        }
    };
    Some(rule)
}

/// The outer `None` stands for invalid fields, and the inner one for a chunk without samples.
fn load_chunk(size: ChunkSize, fields: &mut Fields<'_>) -> Option<Option<Chunk>> {
    let words = |bytes: &[u8]| bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect::<Vec<_>>();
    let sample = |time, bits| Sample { time, value: f64::from_bits(bits) };
    let (count, chunk) = if size.is_compressed {
        let ([_, count, _, value, time, ..], bytes) = (fields.integers::<10>()?, fields.bytes()?);
        (count, Chunk::decode(sample(time, value), usize::try_from(count).ok()?, &words(bytes)))
    } else {
        let ([_, count, _], bytes) = (fields.integers()?, fields.bytes()?);
        let words = words(bytes.get(..usize::try_from(count).ok()?.checked_mul(PLAIN_SAMPLE_BYTES)?)?);
        (count, Chunk::of(words.as_chunks().0.iter().map(|&[time, value]| sample(time, value))))
    };
    (count == 0 || chunk.is_some()).then_some(chunk)
}
