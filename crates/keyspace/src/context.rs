//! What a command knows about its environment: database, time and seed. Nothing else from outside influences the data.

use std::cell::{Cell, RefCell};

use slot::Slot;

use crate::error::DataError;
use crate::text::glob::{matches_glob, matches_glob_within};

/// The number of databases of a keyspace (`SELECT 0` to `SELECT 15`).
pub const DATABASE_COUNT: usize = 16;

/// Reading this many consecutive elements counts as one of [`Context::steps_max`].
const ELEMENTS_PER_STEP: usize = 4;
/// Reading this many bytes, of a pattern or of a text that is searched, counts as one step too.
const SEARCHED_BYTES_PER_STEP: usize = 32;

/// What a read does when it meets a cold value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loading {
    /// It loads the value.
    Always,
    /// It loads the value. If all loaded values together would exceed this size, it fails like a command that exceeds
    /// [`Context::working_bytes_max`].
    UpTo(usize),
    /// It is cut short, so that it can run again on a thread that may wait for the disk.
    Never,
    /// As `Never`, for a read that takes no elements of a list or stream.
    NeverWholeValues,
}

/// The version of the commands' behaviour. The format of the log entry selects it, so an entry has the same result on
/// every release that can read it. `commands::semantics` lists the differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Semantics {
    /// For log entries of formats 1 to 3.
    V1,
    /// For log entries of formats 4 to 6.
    V2,
    /// For log entries of format 7, and for reads that do not go through the log. Only commands of modules, and
    /// how many expired fields an entry removes, differ from V2.
    V3,
}

/// The database, the time and the seed of one command.
///
/// A write runs at apply, with the time and the seed of its log entry: [`Context::of_entry`]. A read on the leader runs
/// between log entries: [`Context::of_read`]. A follower that serves stale reads passes the later of its log clock and
/// its wall clock as both `now_ms` and `wall_ms`.
#[derive(Clone, Debug)]
pub struct Context {
    /// The selected database, below [`DATABASE_COUNT`].
    pub database: usize,
    /// The log clock (the time of the current or last log entry), in ms since 1970. Keys with an earlier expiry time
    /// count as absent.
    pub now_ms: u64,
    /// The wall clock of the leader that serves the read, in ms since 1970; never before `now_ms`. In a log entry it
    /// equals `now_ms`.
    pub wall_ms: u64,
    /// The source of the command's random choices.
    pub seed: u64,
    /// Set by a read that found a key with an expiry time in (`now_ms`, `wall_ms`]. The reply must not be sent. The
    /// read must run again in the next log entry, so that the key expires on all replicas at the same time.
    pub expired_by_wall_clock: Cell<bool>,
    /// Set by a read that would also write to the keyspace if it ran in a log entry.
    pub stores_result: Cell<bool>,
    /// Set by an XADD with an idempotent id: whether the stream entry was a duplicate.
    pub found_duplicate: Cell<bool>,
    /// Set by a write of a module: why Redis would store another value for the same command.
    pub differs_on_redis: Cell<Option<&'static str>>,
    /// Expired keys that the command found while active expiry is off: see [`crate::Keyspace::expires_actively`].
    pub(crate) expired_keys: RefCell<Vec<Box<[u8]>>>,
    /// How many keys were looked up for reading and found.
    pub hits: Cell<u32>,
    /// How many keys were looked up for reading and not found.
    pub misses: Cell<u32>,
    /// The keys that the command looked up and did not find, if misses are reported.
    missed: RefCell<Vec<Box<[u8]>>>,
    /// Whether missing keys are recorded in `missed`.
    records_missed: Cell<bool>,
    /// The hash of the key whose LRU/LFU data this command updated last.
    pub(crate) marked: Cell<Option<u64>>,
    /// Whether reads leave the LRU/LFU data unchanged: CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// For CLUSTERSCAN and a proxy client's SCAN: the end of the consecutive range of slots that this shard serves.
    /// `None`: not known.
    pub last_slot: Option<Slot>,
    /// The version of the command's behaviour.
    pub semantics: Semantics,
    /// Whether the command is replayed from the append-only file or the replication stream of another server, where it
    /// has succeeded. Such a command may have a form that clients cannot use. Never set with [`Semantics::V1`].
    pub is_replayed: bool,
    /// Whether SWAPDB keeps keys that have expired by the log clock. A replayed stream may still extend their TTLs.
    pub swaps_expired_keys: bool,
    /// Whether a script calls the command.
    pub is_in_script: bool,
    /// How much memory the command may use for its work, besides its reply. Apply sets no limit.
    pub working_bytes_max: usize,
    working_bytes: Cell<usize>,
    /// How much work the command may do. A step is about one lookup in a collection. Apply sets no limit.
    pub steps_max: usize,
    searched_bytes: Cell<usize>,
    /// Set when [`Self::metered`] or a search has left out elements. The command's reply is then void.
    pub is_cut_short: Cell<bool>,
    /// What the command does at a cold value. If that cuts a write short, the caller must discard its changes.
    pub loading: Loading,
    /// Set when `loading` has cut the command short.
    pub has_met_cold_value: Cell<bool>,
}

impl Context {
    /// Creates the context of a command that runs when a log entry is applied.
    pub fn of_entry(database: usize, now_ms: u64, seed: u64) -> Self {
        Self::of_read(database, now_ms, now_ms, seed)
    }

    /// Creates the context of a read that runs between log entries.
    pub fn of_read(database: usize, now_ms: u64, wall_ms: u64, seed: u64) -> Self {
        assert!(database < DATABASE_COUNT, "the session selects databases that exist");
        let (hits, misses) = (Cell::new(0), Cell::new(0));
        let (wall_ms, expired_by_wall_clock) = (wall_ms.max(now_ms), Cell::new(false));
        let (stores_result, expired_keys, marked) = (Cell::new(false), RefCell::default(), Cell::new(None));
        Self {
            database,
            now_ms,
            wall_ms,
            seed,
            expired_by_wall_clock,
            stores_result,
            found_duplicate: Cell::new(false),
            differs_on_redis: Cell::new(None),
            expired_keys,
            hits,
            misses,
            missed: RefCell::default(),
            records_missed: Cell::new(true),
            marked,
            no_touch: false,
            last_slot: None,
            semantics: Semantics::V3,
            is_replayed: false,
            swaps_expired_keys: false,
            is_in_script: false,
            working_bytes_max: usize::MAX,
            working_bytes: Cell::new(0),
            steps_max: usize::MAX,
            searched_bytes: Cell::new(0),
            is_cut_short: Cell::new(false),
            loading: Loading::Always,
            has_met_cold_value: Cell::new(false),
        }
    }

    /// Limits the memory for the command's work, and for the cold values that it loads.
    pub const fn limit_memory(&mut self, bytes_max: usize) {
        self.working_bytes_max = bytes_max;
        self.loading = Loading::UpTo(bytes_max);
    }

    /// Counts memory that the command is about to allocate, and keeps until it ends. Once that fails, it always does.
    #[inline]
    pub fn allocate(&self, bytes: usize) -> Result<(), DataError> {
        self.working_bytes.update(|total| total.saturating_add(bytes));
        self.check_memory()
    }

    /// Fails if a call of [`Self::allocate`] has failed.
    #[inline]
    pub fn check_memory(&self) -> Result<(), DataError> {
        if self.working_bytes.get() > self.working_bytes_max { Err(DataError::NoMemory) } else { Ok(()) }
    }

    /// Fails if the command may not take this many steps.
    #[inline]
    pub const fn check_steps(&self, steps: usize) -> Result<(), DataError> {
        if steps > self.steps_max { Err(DataError::TooSlow) } else { Ok(()) }
    }

    /// Like [`Self::check_steps`], for writing this many elements to the reply.
    #[inline]
    pub const fn check_reply_elements(&self, count: usize) -> Result<(), DataError> {
        self.check_steps(count / ELEMENTS_PER_STEP)
    }

    /// Ends an iteration of unknown length when it exceeds [`Self::steps_max`].
    pub fn metered<T>(&self, elements: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        let mut left = self.steps_max.saturating_mul(ELEMENTS_PER_STEP);
        elements.take_while(move |_| match left.checked_sub(1) {
            Some(rest) => {
                left = rest;
                true
            }
            None => {
                self.is_cut_short.set(true);
                false
            }
        })
    }

    /// Like [`crate::matches_glob`], but cuts the command short when its searches exceed [`Self::steps_max`].
    pub fn matches_glob(&self, pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
        if self.steps_max == usize::MAX {
            return matches_glob(pattern, text, ignore_case);
        }
        let bytes_max =
            self.steps_max.saturating_mul(SEARCHED_BYTES_PER_STEP).saturating_sub(self.searched_bytes.get());
        let mut bytes_left = bytes_max;
        let is_match = matches_glob_within(pattern, text, ignore_case, &mut bytes_left);
        self.may_search(is_match.map_or(usize::MAX, |_| bytes_max - bytes_left)) && is_match == Some(true)
    }

    /// Counts bytes that the command is about to search. Cuts the command short if they exceed [`Self::steps_max`].
    pub fn may_search(&self, bytes: usize) -> bool {
        self.searched_bytes.update(|total| total.saturating_add(bytes));
        let fits = self.searched_bytes.get() <= self.steps_max.saturating_mul(SEARCHED_BYTES_PER_STEP);
        self.is_cut_short.update(|is_cut_short| is_cut_short || !fits);
        fits
    }

    /// Forgets what a read has recorded, so that it can run again.
    pub fn restart(&self) {
        self.hits.take();
        self.misses.take();
        self.missed.take();
        self.working_bytes.take();
        self.searched_bytes.take();
        self.is_cut_short.take();
    }

    /// The time from which a relative TTL counts, in ms since 1970. A replayed command has 0 as `now_ms`, so that
    /// nothing expires.
    pub fn ttl_base_ms(&self) -> u64 {
        if self.is_replayed { self.wall_ms } else { self.now_ms }
    }

    /// Stops reporting missing keys as `keymiss`. For commands that write keys or inspect the keyspace.
    pub fn ignore_missed(&self) {
        self.records_missed.set(false);
    }

    /// Runs `read` with `keymiss` reporting on. For the source keys of a command that writes other keys.
    pub fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        let previous = self.records_missed.replace(true);
        let found = read();
        self.records_missed.set(previous);
        found
    }

    pub(crate) fn record_missed(&self, key: &[u8]) {
        if self.records_missed.get() {
            self.missed.borrow_mut().push(key.into());
        }
    }

    /// Takes the keys that a read outside the log did not find. The caller publishes each as the event `keymiss` of
    /// class [`crate::EventClass::KeyMiss`], unless the read runs again. Empty if [`crate::Keyspace::report_events`]
    /// has not enabled that class. For a command in a log entry, these events are in the effects instead.
    pub fn take_missed(&self) -> Vec<Box<[u8]>> {
        self.missed.take()
    }

    /// Returns a context with the same times, seed and options, for another database.
    pub fn in_database(&self, database: usize) -> Self {
        let (no_touch, records_missed) = (self.no_touch, self.records_missed.clone());
        let (semantics, is_replayed) = (self.semantics, self.is_replayed);
        Self {
            no_touch,
            records_missed,
            semantics,
            is_replayed,
            working_bytes_max: self.working_bytes_max,
            ..Self::of_read(database, self.now_ms, self.wall_ms, self.seed)
        }
    }

    /// Whether a key with this expiry time has expired. Sets `expired_by_wall_clock` if it has expired only by the wall
    /// clock.
    pub(crate) fn is_expired(&self, expires_at_ms: Option<u64>) -> bool {
        let Some(expires_at_ms) = expires_at_ms else { return false };
        if expires_at_ms > self.now_ms && expires_at_ms <= self.wall_ms {
            self.expired_by_wall_clock.set(true);
        }
        expires_at_ms <= self.now_ms
    }
}
