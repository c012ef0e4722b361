//! The options of a filter or a time series whose command names none.

use std::fmt;
use std::num::ParseFloatError;
use std::str::FromStr;

/// The directives `bf-*`, `cf-*` and `ts-*`. Each value is in the range of its directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModuleDefaults {
    /// For Bloom filters.
    pub bloom: BloomDefaults,
    /// For cuckoo filters.
    pub cuckoo: CuckooDefaults,
    /// For time series.
    pub series: SeriesDefaults,
}

/// The directives `bf-*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BloomDefaults {
    /// `bf-error-rate`.
    pub error_rate: Decimal,
    /// `bf-initial-size`.
    pub capacity: u32,
    /// `bf-expansion-factor`.
    pub expansion: u16,
}

/// The directives `cf-*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CuckooDefaults {
    /// `cf-bucket-size`.
    pub bucket_size: u8,
    /// `cf-initial-size`.
    pub capacity: u32,
    /// `cf-max-iterations`.
    pub max_iterations: u16,
    /// `cf-expansion-factor`.
    pub expansion: u16,
    /// `cf-max-expansions`.
    pub tables_max: u32,
}

/// The directives `ts-*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeriesDefaults {
    /// `ts-duplicate-policy`, as a position in [`Self::DUPLICATE_POLICIES`].
    pub duplicate_policy: usize,
    /// `ts-retention-policy`.
    pub retention_ms: u64,
    /// `ts-encoding`, as a position in [`Self::ENCODINGS`].
    pub encoding: usize,
    /// `ts-chunk-size-bytes`.
    pub chunk_bytes: usize,
    /// `ts-ignore-max-time-diff`.
    pub ignored_ms: u64,
    /// `ts-ignore-max-val-diff`.
    pub ignored_difference: Decimal,
}

impl SeriesDefaults {
    /// The values of `ts-duplicate-policy`.
    pub const DUPLICATE_POLICIES: &[&str] = &["block", "last", "first", "min", "max", "sum"];
    /// The values of `ts-encoding`.
    pub const ENCODINGS: &[&str] = &["compressed", "uncompressed"];
}

impl ModuleDefaults {
    /// The defaults of Redis.
    pub const OF_REDIS: Self = Self {
        bloom: BloomDefaults { error_rate: Decimal::new(0.01), capacity: 100, expansion: 2 },
        cuckoo: CuckooDefaults { bucket_size: 2, capacity: 1024, max_iterations: 20, expansion: 1, tables_max: 32 },
        series: SeriesDefaults {
            duplicate_policy: 0,
            retention_ms: 0,
            encoding: 0,
            chunk_bytes: 4096,
            ignored_ms: 0,
            ignored_difference: Decimal::new(0.0),
        },
    };

    /// All values, for a log entry.
    pub fn to_numbers(self) -> [u64; 14] {
        let Self { bloom, cuckoo, series } = self;
        [
            bloom.error_rate.0,
            bloom.capacity.into(),
            bloom.expansion.into(),
            cuckoo.bucket_size.into(),
            cuckoo.capacity.into(),
            cuckoo.max_iterations.into(),
            cuckoo.expansion.into(),
            cuckoo.tables_max.into(),
            series.duplicate_policy as u64,
            series.retention_ms,
            series.encoding as u64,
            series.chunk_bytes as u64,
            series.ignored_ms,
            series.ignored_difference.0,
        ]
    }

    /// Reads the result of [`Self::to_numbers`]. `None` if it is damaged.
    pub fn from_numbers(mut next: impl FnMut() -> Option<u64>) -> Option<Self> {
        let position = |number: u64, words: &[&str]| usize::try_from(number).ok().filter(|at| *at < words.len());
        Some(Self {
            bloom: BloomDefaults {
                error_rate: Decimal(next()?),
                capacity: next()?.try_into().ok()?,
                expansion: next()?.try_into().ok()?,
            },
            cuckoo: CuckooDefaults {
                bucket_size: next()?.try_into().ok()?,
                capacity: next()?.try_into().ok()?,
                max_iterations: next()?.try_into().ok()?,
                expansion: next()?.try_into().ok()?,
                tables_max: next()?.try_into().ok()?,
            },
            series: SeriesDefaults {
                duplicate_policy: position(next()?, SeriesDefaults::DUPLICATE_POLICIES)?,
                retention_ms: next()?,
                encoding: position(next()?, SeriesDefaults::ENCODINGS)?,
                chunk_bytes: next()?.try_into().ok()?,
                ignored_ms: next()?,
                ignored_difference: Decimal(next()?),
            },
        })
    }
}

/// A double that is compared by its bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal(u64);

impl Decimal {
    /// Wraps a number.
    pub const fn new(number: f64) -> Self {
        Self(number.to_bits())
    }

    /// The number.
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

impl FromStr for Decimal {
    type Err = ParseFloatError;

    fn from_str(text: &str) -> Result<Self, ParseFloatError> {
        text.parse().map(Self::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_has_a_field_of_its_own() {
        let numbers = [20, 21, 22, 23, 24, 25, 26, 27, 5, 29, 1, 31, 32, 33];
        let mut given = numbers.into_iter();
        assert_eq!(ModuleDefaults::from_numbers(|| given.next()).map(ModuleDefaults::to_numbers), Some(numbers));
        assert_eq!(ModuleDefaults::from_numbers(|| Some(6)), None);
    }
}
