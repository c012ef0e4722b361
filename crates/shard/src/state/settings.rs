//! The settings of a shard. They are part of its log and state, because they change results, order or durability.
//!
//! In entries and snapshots each setting is a pair of strings, a name and a value, and each value has exactly one
//! spelling. The names, their order and the value keywords in this module are part of those formats. The directive
//! table in the `config` crate decides what users may write (units, ranges, older names). A test there compares that
//! table with this module.

use std::fmt;
use std::str::FromStr;

use keyspace::{Accesses, ModuleDefaults, PackedLimits, SeriesDefaults};

use crate::state::users::SharedUsers;

/// The directives that are replicated through the shard's log, because they change results, order or durability.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSettings {
    /// Whether a voter syncs an entry to disk before it acknowledges the entry.
    pub appendfsync: Fsync,
    /// The data size above which keys are evicted, or writes that add data are refused; 0 means no limit.
    pub maxmemory_bytes: u64,
    /// Which keys are evicted at `maxmemory`.
    pub maxmemory_policy: EvictionPolicy,
    /// The greater this is, the more slowly a key's LFU counter grows.
    pub lfu_log_factor: u32,
    /// After how many minutes without access a key's LFU counter is decremented; 0 means never.
    pub lfu_decay_minutes: u32,
    /// The most fields of a hash in the compact (listpack) encoding.
    pub hash_max_listpack_entries: u64,
    /// The longest field or value of a hash in the compact (listpack) encoding, in bytes.
    pub hash_max_listpack_value: u64,
    /// The size limit of one list node. A positive value counts elements. The values -1 to -5 mean 4, 8, 16, 32 and 64
    /// KiB.
    pub list_max_listpack_size: i64,
    /// The most bytes in one node of a stream; 0 means no limit.
    pub stream_node_max_bytes: u64,
    /// The most entries in one node of a stream; 0 means no limit.
    pub stream_node_max_entries: u64,
    /// The most members of a set in the intset encoding.
    pub set_max_intset_entries: u64,
    /// The most members of a set in the compact (listpack) encoding.
    pub set_max_listpack_entries: u64,
    /// The longest member of a set in the compact (listpack) encoding, in bytes.
    pub set_max_listpack_value: u64,
    /// The most members of a sorted set in the compact (listpack) encoding.
    pub zset_max_listpack_entries: u64,
    /// The longest member of a sorted set in the compact (listpack) encoding, in bytes.
    pub zset_max_listpack_value: u64,
    /// Longest HyperLogLog in the sparse encoding, in bytes.
    pub hll_sparse_max_bytes: u64,
    /// Whether the memory of search indexes counts towards `maxmemory`.
    pub maxmemory_counts_indexes: bool,
    /// The options of new filters and time series.
    pub modules: ModuleDefaults,
    /// The ACL users of a standalone server. They are not a directive: a separate kind of log entry replaces them.
    pub users: SharedUsers,
}

impl Default for ShardSettings {
    /// The settings of a new shard.
    fn default() -> Self {
        Self {
            appendfsync: Fsync::Always,
            maxmemory_bytes: 0,
            maxmemory_policy: EvictionPolicy::NoEviction,
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
            hash_max_listpack_entries: 128,
            hash_max_listpack_value: 64,
            list_max_listpack_size: -2,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            hll_sparse_max_bytes: 3000,
            maxmemory_counts_indexes: false,
            modules: ModuleDefaults::OF_REDIS,
            users: SharedUsers::default(),
        }
    }
}

/// The value of `appendfsync`, which decides when a voter acknowledges an entry. The variants are in the order of
/// [`Self::WORDS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    /// Acknowledge the entry when it is in memory, and sync once a second. A power cut can lose acknowledged writes.
    EverySecond,
    /// Acknowledge the entry when it is synced. Acknowledged writes survive a power cut.
    #[default]
    Always,
    /// Acknowledge the entry when it is in memory, and let the operating system decide when to sync. A power cut can
    /// lose acknowledged writes.
    No,
}

impl From<Fsync> for raft::Durability {
    fn from(fsync: Fsync) -> Self {
        match fsync {
            Fsync::Always => Self::Always,
            Fsync::EverySecond => Self::EverySecond,
            Fsync::No => Self::No,
        }
    }
}

impl Fsync {
    /// The values that `appendfsync` accepts.
    pub const WORDS: &[&str] = &["everysec", "always", "no"];
    /// All variants, in the order of [`Self::WORDS`].
    pub const ALL: [Self; 3] = [Self::EverySecond, Self::Always, Self::No];
}

impl fmt::Display for Fsync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::WORDS[*self as usize])
    }
}

impl FromStr for Fsync {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        Self::WORDS.iter().position(|known| *known == word).map(|at| Self::ALL[at]).ok_or(UnknownWord)
    }
}

/// The value of `maxmemory-policy`: which keys are evicted. The variants are in the order of [`Self::WORDS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Keys with a TTL, least recently used first.
    VolatileLru,
    /// Keys with a TTL, least frequently used first.
    VolatileLfu,
    /// Keys with a TTL, at random.
    VolatileRandom,
    /// Keys with a TTL, the earliest expiry first.
    VolatileTtl,
    /// Any key, least recently used first.
    AllkeysLru,
    /// Any key, least frequently used first.
    AllkeysLfu,
    /// Any key, at random.
    AllkeysRandom,
    /// Nothing: writes that add data are refused.
    #[default]
    NoEviction,
    /// Keys with a TTL, least recently modified first.
    VolatileLrm,
    /// Any key, least recently modified first.
    AllkeysLrm,
}

impl EvictionPolicy {
    /// The values that `maxmemory-policy` accepts.
    pub const WORDS: &[&str] = &[
        "volatile-lru",
        "volatile-lfu",
        "volatile-random",
        "volatile-ttl",
        "allkeys-lru",
        "allkeys-lfu",
        "allkeys-random",
        "noeviction",
        "volatile-lrm",
        "allkeys-lrm",
    ];
    /// All variants, in the order of [`Self::WORDS`].
    pub const ALL: [Self; 10] = [
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::AllkeysLru,
        Self::AllkeysLfu,
        Self::AllkeysRandom,
        Self::NoEviction,
        Self::VolatileLrm,
        Self::AllkeysLrm,
    ];

    /// Whether this is an LRM policy. Only a group that writes [`crate::LRM_FORMAT`] can store one.
    pub fn is_lrm(self) -> bool {
        matches!(self, Self::VolatileLrm | Self::AllkeysLrm)
    }
}

impl fmt::Display for EvictionPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::WORDS[*self as usize])
    }
}

impl FromStr for EvictionPolicy {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        Self::WORDS.iter().position(|known| *known == word).map(|at| Self::ALL[at]).ok_or(UnknownWord)
    }
}

/// The error for a string that is not a valid value of the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownWord;

impl ShardSettings {
    /// Converts to the keyspace's settings. `hash_key` is passed separately, because it is not a setting: it belongs to
    /// the shard and never changes.
    pub fn to_keyspace(&self, hash_key: [u64; 2]) -> keyspace::Settings {
        let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let limits = |entries, value| PackedLimits { entries_max: count(entries), value_bytes_max: count(value) };
        keyspace::Settings {
            hash_key,
            hash: limits(self.hash_max_listpack_entries, self.hash_max_listpack_value),
            set: limits(self.set_max_listpack_entries, self.set_max_listpack_value),
            set_integers_max: count(self.set_max_intset_entries),
            sorted_set: limits(self.zset_max_listpack_entries, self.zset_max_listpack_value),
            stream_chunk_bytes_max: count(self.stream_node_max_bytes),
            stream_chunk_entries_max: count(self.stream_node_max_entries),
            // As in Redis, 0 counts as 1, and values below -5 count as -5.
            list_packed_size: match self.list_max_listpack_size {
                0 => 1,
                size => size.max(-5),
            },
            hyperloglog_sparse_bytes_max: count(self.hll_sparse_max_bytes),
            modules: self.modules,
        }
    }

    /// Which access metadata (LRU or LFU) a key records. The metadata is not replicated state, but all replicas use the
    /// same setting.
    pub fn accesses(&self) -> Accesses {
        match self.maxmemory_policy {
            EvictionPolicy::VolatileLfu | EvictionPolicy::AllkeysLfu => {
                Accesses::Counted { log_factor: self.lfu_log_factor, decay_minutes: self.lfu_decay_minutes }
            }
            policy if policy.is_lrm() => Accesses::Modified,
            _ => Accesses::Timed,
        }
    }

    /// The settings as pairs of a name and a value, always in the same order.
    pub fn to_pairs(&self) -> Vec<(&'static str, String)> {
        let mut settings = self.clone();
        PAIRS.iter().map(|(name, value)| (*name, value(&mut settings).to_text())).collect()
    }

    /// The pairs of a snapshot. It has a setting that version 0.3.0 lacks only if that was changed.
    pub(crate) fn to_stored_pairs(&self) -> Vec<(&'static str, String)> {
        let pairs = self.to_pairs().into_iter().zip(Self::default().to_pairs());
        pairs.filter(|(pair, default)| Self::is_known_to_0_3(pair.0) || pair != default).map(|(pair, _)| pair).collect()
    }

    /// Whether version 0.3.0 has a setting. Only a group that writes [`crate::NEW_SETTINGS_FORMAT`] can store another.
    pub fn is_known_to_0_3(name: &str) -> bool {
        PAIRS[..FIRST_PAIR_COUNT].iter().any(|(known, _)| *known == name)
    }

    /// Sets the values from pairs as [`Self::to_pairs`] writes them. Returns `None`, and changes nothing, if this
    /// version does not know one of the pairs.
    #[must_use]
    pub fn take_pairs<'a>(&mut self, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<()> {
        let mut next = self.clone();
        for (name, text) in pairs {
            let (_, value) = PAIRS.iter().find(|(known, _)| *known == name)?;
            value(&mut next).take_text(text)?;
        }
        *self = next;
        Some(())
    }
}

/// A setting's value that converts to and from its text in entries and snapshots.
trait Value {
    fn to_text(&self) -> String;
    /// Sets the value from its text. Returns `None`, and changes nothing, if the text is invalid.
    fn take_text(&mut self, text: &str) -> Option<()>;
}

impl<T: fmt::Display + FromStr> Value for &mut T {
    fn to_text(&self) -> String {
        self.to_string()
    }

    fn take_text(&mut self, text: &str) -> Option<()> {
        **self = text.parse().ok()?;
        Some(())
    }
}

/// A value that is spelled as one of these words: the first for 0 or false, and so on.
struct Word<'a, T>(&'a mut T, &'static [&'static str]);

impl<T: Copy + Into<usize> + TryFrom<u8>> Value for Word<'_, T> {
    fn to_text(&self) -> String {
        self.1[(*self.0).into()].to_owned()
    }

    fn take_text(&mut self, text: &str) -> Option<()> {
        *self.0 = u8::try_from(self.1.iter().position(|word| *word == text)?).ok()?.try_into().ok()?;
        Some(())
    }
}

/// The name of a setting, and an accessor for its value.
type Pair = (&'static str, fn(&mut ShardSettings) -> Box<dyn Value + '_>);

/// How many of the [`PAIRS`] version 0.3.0 has.
const FIRST_PAIR_COUNT: usize = 16;
/// All settings. Their names and order are part of the entry and snapshot formats, and must not change.
const PAIRS: [Pair; 31] = [
    ("appendfsync", |settings| Box::new(&mut settings.appendfsync)),
    ("maxmemory", |settings| Box::new(&mut settings.maxmemory_bytes)),
    ("maxmemory-policy", |settings| Box::new(&mut settings.maxmemory_policy)),
    ("lfu-log-factor", |settings| Box::new(&mut settings.lfu_log_factor)),
    ("lfu-decay-time", |settings| Box::new(&mut settings.lfu_decay_minutes)),
    ("hash-max-listpack-entries", |settings| Box::new(&mut settings.hash_max_listpack_entries)),
    ("hash-max-listpack-value", |settings| Box::new(&mut settings.hash_max_listpack_value)),
    ("list-max-listpack-size", |settings| Box::new(&mut settings.list_max_listpack_size)),
    ("stream-node-max-bytes", |settings| Box::new(&mut settings.stream_node_max_bytes)),
    ("stream-node-max-entries", |settings| Box::new(&mut settings.stream_node_max_entries)),
    ("set-max-intset-entries", |settings| Box::new(&mut settings.set_max_intset_entries)),
    ("set-max-listpack-entries", |settings| Box::new(&mut settings.set_max_listpack_entries)),
    ("set-max-listpack-value", |settings| Box::new(&mut settings.set_max_listpack_value)),
    ("zset-max-listpack-entries", |settings| Box::new(&mut settings.zset_max_listpack_entries)),
    ("zset-max-listpack-value", |settings| Box::new(&mut settings.zset_max_listpack_value)),
    ("hll-sparse-max-bytes", |settings| Box::new(&mut settings.hll_sparse_max_bytes)),
    ("maxmemory-counts-indexes", |settings| Box::new(Word(&mut settings.maxmemory_counts_indexes, &["no", "yes"]))),
    ("bf-error-rate", |settings| Box::new(&mut settings.modules.bloom.error_rate)),
    ("bf-initial-size", |settings| Box::new(&mut settings.modules.bloom.capacity)),
    ("bf-expansion-factor", |settings| Box::new(&mut settings.modules.bloom.expansion)),
    ("cf-bucket-size", |settings| Box::new(&mut settings.modules.cuckoo.bucket_size)),
    ("cf-initial-size", |settings| Box::new(&mut settings.modules.cuckoo.capacity)),
    ("cf-max-iterations", |settings| Box::new(&mut settings.modules.cuckoo.max_iterations)),
    ("cf-expansion-factor", |settings| Box::new(&mut settings.modules.cuckoo.expansion)),
    ("cf-max-expansions", |settings| Box::new(&mut settings.modules.cuckoo.tables_max)),
    ("ts-duplicate-policy", |settings| {
        Box::new(Word(&mut settings.modules.series.duplicate_policy, SeriesDefaults::DUPLICATE_POLICIES))
    }),
    ("ts-retention-policy", |settings| Box::new(&mut settings.modules.series.retention_ms)),
    ("ts-encoding", |settings| Box::new(Word(&mut settings.modules.series.encoding, SeriesDefaults::ENCODINGS))),
    ("ts-chunk-size-bytes", |settings| Box::new(&mut settings.modules.series.chunk_bytes)),
    ("ts-ignore-max-time-diff", |settings| Box::new(&mut settings.modules.series.ignored_ms)),
    ("ts-ignore-max-val-diff", |settings| Box::new(&mut settings.modules.series.ignored_difference)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_travel_as_pairs() {
        let settings = ShardSettings {
            list_max_listpack_size: -5,
            maxmemory_policy: EvictionPolicy::AllkeysLfu,
            appendfsync: Fsync::EverySecond,
            ..ShardSettings::default()
        };
        let pairs = settings.to_pairs();
        let mut other = ShardSettings::default();
        assert!(other.take_pairs(pairs.iter().map(|(name, value)| (*name, value.as_str()))).is_some());
        assert_eq!(settings, other);
        for unknown in [("port", "1"), ("maxmemory", "much"), ("maxmemory-policy", "none")] {
            assert!(other.take_pairs([("appendfsync", "no"), unknown]).is_none(), "{unknown:?}");
        }
        assert_eq!(settings, other, "what is not known changes nothing");
    }

    #[test]
    fn a_snapshot_has_a_new_setting_only_if_it_was_changed() {
        let mut settings = ShardSettings::default();
        assert_eq!(settings.to_stored_pairs(), settings.to_pairs()[..16]);
        settings.take_pairs([("ts-encoding", "uncompressed"), ("bf-error-rate", "0.01")]).unwrap();
        assert_eq!(settings.to_stored_pairs()[16..], [("ts-encoding", "uncompressed".to_owned())]);
    }

    #[test]
    fn the_keyspace_has_the_same_defaults() {
        let hash_key = [1, 2];
        let mut shard = ShardSettings::default();
        assert_eq!(shard.to_keyspace(hash_key), keyspace::Settings::new(hash_key));
        shard.take_pairs([("zset-max-listpack-entries", "0"), ("list-max-listpack-size", "-5")]).unwrap();
        let told = shard.to_keyspace(hash_key);
        assert_eq!((told.sorted_set.entries_max, told.list_packed_size, told.hash.entries_max), (0, -5, 128));
    }
}
