//! The script cache of a shard. It is replicated state: a script goes to the replicas once, and any leader can run it
//! by its hash.
//!
//! - A script from SCRIPT LOAD stays until SCRIPT FLUSH.
//! - A script from EVAL stays while it is among the [`UNLOADED_MAX`] most recently used (LRU, in log order).
//! - SCRIPT FLUSH only hides the scripts, so that clients cannot find them. An EVAL that was proposed with only a hash,
//!   before the flush was applied, still finds its script.
//!
//! The LRU order is exact only to within [`RENEWED_AFTER`] uses, so that scripts in constant use cost no bookkeeping.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

/// The SHA-1 of a script.
pub type ScriptHash = [u8; 20];

/// The most cached scripts that came from EVAL instead of SCRIPT LOAD.
const UNLOADED_MAX: usize = 1000;
/// The maximum total size of the cached scripts that came from EVAL.
const UNLOADED_BYTES_MAX: usize = 16 << 20;
/// How many bytes of scripts SCRIPT LOAD accepts in all.
const LOADED_BYTES_MAX: usize = 64 << 20;
/// A script's `last_use` is refreshed only when it is at least this far behind the cache's LRU counter.
const RENEWED_AFTER: u64 = 64;
/// A script whose `last_use` is less than this far behind the cache's LRU counter is certain to be still cached when
/// the next entries are applied.
const SAFE_AGE: u64 = 250;

/// The cached scripts by SHA-1, with LRU eviction for those that SCRIPT LOAD did not load. A clone is cheap: it
/// shares the maps until they change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScriptTable {
    known: Arc<BTreeMap<ScriptHash, CachedScript>>,
    /// The evictable scripts in LRU order: those that came from EVAL, and those that SCRIPT FLUSH has hidden.
    by_use: Arc<BTreeMap<u64, ScriptHash>>,
    /// The LRU counter: the highest `last_use` of any script.
    last_use: u64,
    loaded_bytes: usize,
    unloaded_bytes: usize,
    forgotten: EvictedCount,
}

/// How many scripts this replica has evicted from the cache. Not replicated state.
#[derive(Clone, Copy, Debug, Default)]
struct EvictedCount(u64);

impl PartialEq for EvictedCount {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for EvictedCount {}

#[derive(Clone, Debug, PartialEq, Eq)]
struct CachedScript {
    body: Bytes,
    last_use: u64,
    state: Retention,
    writes: Writes,
}

/// Whether a script has ever written data on this replica. If it has not, the leader tries it as a read first, without
/// a log entry. Not replicated state.
#[derive(Clone, Copy, Debug, Default)]
struct Writes(bool);

impl PartialEq for Writes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Writes {}

/// Why a script is in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retention {
    Loaded,
    Used,
    Hidden,
}

/// SCRIPT LOAD would exceed [`LOADED_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooManyScripts;

impl ScriptTable {
    /// Looks up a script by its hash; `None` if it is not cached, or if SCRIPT FLUSH has hidden it.
    pub fn get(&self, hash: &ScriptHash) -> Option<&Bytes> {
        self.known.get(hash).filter(|known| known.state != Retention::Hidden).map(|known| &known.body)
    }

    /// Like [`Self::get`], but also finds a script that SCRIPT FLUSH has hidden.
    pub(crate) fn body(&self, hash: &ScriptHash) -> Option<&Bytes> {
        self.known.get(hash).map(|known| &known.body)
    }

    /// Whether the script is certain to stay cached long enough that an EVAL may be proposed with only its hash.
    pub fn keeps(&self, hash: &ScriptHash) -> bool {
        self.known.get(hash).is_some_and(|known| match known.state {
            Retention::Loaded => true,
            Retention::Used => self.last_use - known.last_use < SAFE_AGE,
            Retention::Hidden => false,
        })
    }

    /// Whether this script has written before, on this replica.
    pub fn writes(&self, hash: &ScriptHash) -> bool {
        self.known.get(hash).is_some_and(|known| known.writes.0)
    }

    /// Records that a script has written.
    pub(crate) fn record_writer(&mut self, hash: &ScriptHash) {
        if !self.writes(hash)
            && let Some(known) = Arc::make_mut(&mut self.known).get_mut(hash)
        {
            known.writes = Writes(true);
        }
    }

    /// The scripts that SCRIPT LOAD has loaded.
    pub fn loaded(&self) -> impl Iterator<Item = &Bytes> {
        self.known.values().filter(|known| known.state == Retention::Loaded).map(|known| &known.body)
    }

    /// The number of cached scripts that clients can see, and their total size.
    pub fn totals(&self) -> (usize, usize) {
        let shown = self.known.values().filter(|known| known.state != Retention::Hidden);
        shown.fold((0, 0), |(count, bytes), known| (count + 1, bytes + known.body.len()))
    }

    /// How many scripts this replica has evicted from the cache.
    pub fn forgotten_count(&self) -> u64 {
        self.forgotten.0
    }

    /// For EVALSHA: returns the script and records its use.
    pub(crate) fn use_known(&mut self, hash: &ScriptHash) -> Option<Bytes> {
        self.get(hash)?;
        self.recall(hash)
    }

    /// Returns a script and records its use, for a logged EVAL that carries only the hash. A script that SCRIPT FLUSH
    /// has hidden becomes visible again.
    pub(crate) fn recall(&mut self, hash: &ScriptHash) -> Option<Bytes> {
        let known = self.known.get(hash)?;
        let body = known.body.clone();
        let is_old = known.state != Retention::Loaded && self.last_use - known.last_use >= RENEWED_AFTER;
        if !is_old && known.state != Retention::Hidden {
            return Some(body);
        }
        let known = Arc::make_mut(&mut self.known).get_mut(hash)?;
        known.state = Retention::Used;
        if is_old {
            self.last_use += 1;
            Arc::make_mut(&mut self.by_use).remove(&known.last_use);
            known.last_use = self.last_use;
            Arc::make_mut(&mut self.by_use).insert(self.last_use, *hash);
        }
        Some(body)
    }

    /// For an EVAL that carries the body: caches the script and records its use.
    pub fn use_new(&mut self, hash: ScriptHash, body: &[u8]) -> Bytes {
        if let Some(known) = self.recall(&hash) {
            return known;
        }
        let body = Bytes::copy_from_slice(body);
        self.insert_evictable(hash, body.clone(), Retention::Used);
        self.evict_lru();
        body
    }

    /// Implements SCRIPT LOAD: caches the script and exempts it from LRU eviction.
    pub(crate) fn load(&mut self, hash: ScriptHash, body: &[u8]) -> Result<(), TooManyScripts> {
        if self.known.get(&hash).is_some_and(|known| known.state == Retention::Loaded) {
            return Ok(());
        }
        if self.loaded_bytes + body.len() > LOADED_BYTES_MAX {
            return Err(TooManyScripts);
        }
        let writes = self.known.get(&hash).map(|known| known.writes).unwrap_or_default();
        self.remove(&hash);
        self.loaded_bytes += body.len();
        Arc::make_mut(&mut self.known).insert(
            hash,
            CachedScript { body: Bytes::copy_from_slice(body), last_use: 0, state: Retention::Loaded, writes },
        );
        Ok(())
    }

    /// Implements SCRIPT FLUSH: hides all scripts from clients. They stay cached until they are evicted, for EVALs that
    /// were already proposed with only a hash.
    pub(crate) fn flush(&mut self) {
        let loaded = self.known.iter().filter(|(_, known)| known.state == Retention::Loaded).map(|(hash, _)| *hash);
        for hash in loaded.collect::<Vec<_>>() {
            let body = self.known[&hash].body.clone();
            self.remove(&hash);
            self.insert_evictable(hash, body, Retention::Hidden);
        }
        Arc::make_mut(&mut self.known).values_mut().for_each(|known| known.state = Retention::Hidden);
        self.evict_lru();
    }

    fn insert_evictable(&mut self, hash: ScriptHash, body: Bytes, state: Retention) {
        self.last_use += 1;
        self.unloaded_bytes += body.len();
        Arc::make_mut(&mut self.by_use).insert(self.last_use, hash);
        Arc::make_mut(&mut self.known)
            .insert(hash, CachedScript { body, last_use: self.last_use, state, writes: Writes::default() });
    }

    /// Evicts the least recently used scripts until the cache is within its limits. The newest script always stays.
    fn evict_lru(&mut self) {
        while self.by_use.len() > 1
            && (self.by_use.len() > UNLOADED_MAX || self.unloaded_bytes > UNLOADED_BYTES_MAX)
            && let Some((_, hash)) = self.by_use.first_key_value()
        {
            let hash = *hash;
            self.forgotten.0 += u64::from(self.get(&hash).is_some());
            self.remove(&hash);
        }
    }

    fn remove(&mut self, hash: &ScriptHash) {
        let Some(known) = Arc::make_mut(&mut self.known).remove(hash) else { return };
        match known.state {
            Retention::Loaded => self.loaded_bytes -= known.body.len(),
            Retention::Used | Retention::Hidden => {
                Arc::make_mut(&mut self.by_use).remove(&known.last_use);
                self.unloaded_bytes -= known.body.len();
            }
        }
    }

    /// The length of all scripts.
    pub(crate) const fn body_bytes(&self) -> usize {
        self.loaded_bytes + self.unloaded_bytes
    }

    /// Whether no script was ever cached.
    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Appends the script cache in its snapshot format.
    ///
    /// ```text
    /// last use u64 | scripts u32 | script ...
    /// script: u8 0 loaded, 1 used, 2 hidden | hash, 20 bytes | last use u64 | length u32 | body      little-endian
    /// ```
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let length = |length: usize| u32::try_from(length).expect("the table is bounded").to_le_bytes();
        out.extend_from_slice(&self.last_use.to_le_bytes());
        out.extend_from_slice(&length(self.known.len()));
        for (hash, known) in self.known.iter() {
            out.push(known.state as u8);
            out.extend_from_slice(hash);
            out.extend_from_slice(&known.last_use.to_le_bytes());
            out.extend_from_slice(&length(known.body.len()));
            out.extend_from_slice(&known.body);
        }
    }

    /// Reads what [`Self::encode`] wrote.
    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let mut table = Self { last_use: u64::from_le_bytes(take(rest)?), ..Self::default() };
        for _ in 0..u32::from_le_bytes(take(rest)?) {
            let state = match take(rest)? {
                [0] => Retention::Loaded,
                [1] => Retention::Used,
                [2] => Retention::Hidden,
                _ => return None,
            };
            let (hash, last_use) = (take(rest)?, u64::from_le_bytes(take(rest)?));
            let length = usize::try_from(u32::from_le_bytes(take(rest)?)).ok()?;
            let body = Bytes::copy_from_slice(rest.split_off(..length)?);
            if state == Retention::Loaded {
                table.loaded_bytes += length;
            } else {
                table.unloaded_bytes += length;
                Arc::make_mut(&mut table.by_use).insert(last_use, hash);
            }
            Arc::make_mut(&mut table.known)
                .insert(hash, CachedScript { body, last_use, state, writes: Writes::default() });
        }
        Some(table)
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, left) = rest.split_first_chunk()?;
    *rest = left;
    Some(*taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: usize) -> ScriptHash {
        let mut hash = [0; 20];
        hash[..8].copy_from_slice(&number.to_le_bytes());
        hash
    }

    #[test]
    fn old_scripts_are_forgotten_and_loaded_ones_stay() {
        let mut table = ScriptTable::default();
        table.load(hash(0), b"loaded").unwrap();
        for number in 1..=UNLOADED_MAX + 2 {
            assert_eq!(table.use_new(hash(number), b"body"), &b"body"[..]);
            assert!(table.use_known(&hash(1)).is_some() || number > UNLOADED_MAX, "{number}");
        }
        assert_eq!(table.totals(), (UNLOADED_MAX + 1, 6 + 4 * UNLOADED_MAX));
        assert!(table.get(&hash(0)).is_some() && table.get(&hash(1)).is_some(), "what is used stays");
        assert!(table.get(&hash(2)).is_none() && table.get(&hash(3)).is_none());
        assert!(table.keeps(&hash(0)) && table.keeps(&hash(UNLOADED_MAX)) && !table.keeps(&hash(4)));
    }

    #[test]
    fn a_flushed_script_is_unknown_until_it_comes_again() {
        let mut table = ScriptTable::default();
        table.load(hash(0), b"loaded").unwrap();
        table.use_new(hash(1), b"used");
        table.flush();
        for number in [0, 1] {
            assert!(table.get(&hash(number)).is_none() && table.use_known(&hash(number)).is_none());
        }
        assert_eq!(table.totals(), (0, 0));
        assert_eq!(table.recall(&hash(0)).as_deref(), Some(&b"loaded"[..]), "an EVAL that was on its way");
        assert!(table.get(&hash(0)).is_some());
    }

    #[test]
    fn a_table_comes_back_as_it_was() {
        let mut table = ScriptTable::default();
        for number in 0..300 {
            table.use_new(hash(number), &number.to_le_bytes());
        }
        table.flush();
        table.load(hash(7), b"loaded").unwrap();
        table.use_new(hash(8), b"");
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        assert_eq!(ScriptTable::decode(&mut &bytes[..]), Some(table));
        assert_eq!(ScriptTable::decode(&mut &bytes[..bytes.len() - 1]), None);
    }

    #[test]
    fn what_is_loaded_has_a_limit() {
        let (mut table, big) = (ScriptTable::default(), vec![b' '; LOADED_BYTES_MAX / 2]);
        assert_eq!([1, 2, 3].map(|number| table.load(hash(number), &big)), [Ok(()), Ok(()), Err(TooManyScripts)]);
        table.flush();
        assert_eq!((table.known.len(), table.load(hash(3), &big)), (1, Ok(())), "only the newest fits beside");
    }
}
