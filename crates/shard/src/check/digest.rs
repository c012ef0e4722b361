//! Digests a frozen state in the background, with pauses, so that clients do not notice.
//!
//! The keys are spread over buckets by a hash of their names, and a bucket's digest is the sum over its keys. Replicas
//! that differ compare their buckets, and then list the keys of a few.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{Digest, Frozen, FrozenKey};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::Checks;
use crate::{MemorySample, NodeMemory};

/// Changes whenever the same data gets another digest. Digests of different versions are never compared.
pub const VERSION: u8 = 1;
/// How many buckets the keys have. The buckets of [`OTHER_BUCKETS`] follow them.
pub const KEY_BUCKETS: usize = 16384;
/// What the buckets after those of the keys hold.
pub const OTHER_BUCKETS: [&str; 2] = ["the functions, index definitions or modules", "the users"];
/// How much of a key's name a listing has.
const NAME_BYTES_MAX: usize = 256;

/// The work pauses after about this many bytes of data. A key counts as `KEY_BYTES` besides its value.
const SLICE_BYTES: usize = 512 << 10;
const KEY_BYTES: usize = 256;
const PAUSE: Duration = Duration::from_millis(2);
/// How often a replica that has its digest looks for further questions.
const POLL_EVERY: Duration = Duration::from_millis(50);
/// A replica drops the frozen data if the leader has not asked for this long.
const ASKED_WITHIN: Duration = Duration::from_secs(30);
/// Writes copy the frozen data. So the check ends when less than `limit / FREE_SHARE` of the memory is free.
const FREE_SHARE: u64 = 32;
const MEASURE_EVERY: Duration = Duration::from_millis(20);

const LACKS_MEMORY: &str = "it has too little free memory";
const IS_OVER: &str = "the check is over there";

/// One key in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyDigest {
    /// Its database.
    pub database: u8,
    /// The beginning of its name.
    pub name: Vec<u8>,
    /// See [`FrozenKey::content_digest`].
    pub digest: u64,
}

/// The digest of each bucket.
pub(super) struct Digests(Arc<[u64]>);

impl Digests {
    pub(super) fn buckets(&self) -> Arc<[u64]> {
        Arc::clone(&self.0)
    }

    pub(super) fn total(&self) -> u64 {
        self.0.iter().fold(0, |sum, digest| sum.wrapping_add(*digest))
    }
}

/// The state of a replica at the entry that began a check.
pub(crate) struct FrozenCheck {
    pub(crate) id: u64,
    pub(crate) keys: Frozen,
    pub(crate) key_count: usize,
    /// The content of [`OTHER_BUCKETS`].
    pub(crate) others: [bytes::Bytes; 2],
}

/// The digest of one replica's data, as a check would compute it at this log index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateDigest {
    /// The last entry that was applied.
    pub index: u64,
    /// The digest, in [`VERSION`].
    pub digest: u64,
}

/// Receives a digest, or the reason why there is none. Dropping it ends the work.
pub type PendingDigest = oneshot::Receiver<Result<StateDigest, &'static str>>;
pub(crate) type DigestSender = oneshot::Sender<Result<StateDigest, &'static str>>;

/// Passes frozen states to the digest task.
pub(crate) struct Digester {
    checks: mpsc::Sender<FrozenCheck>,
    backups: mpsc::Sender<(FrozenCheck, DigestSender)>,
}

impl Digester {
    /// Creates the handle, and the task.
    pub(crate) fn new(checks: Arc<Checks>, memory: Arc<NodeMemory>) -> (Self, impl Future<Output = ()>) {
        // A new check cancels the one before, which ends within a pause.
        let (sender, mut queue) = mpsc::channel::<FrozenCheck>(4);
        let (backups, mut backup_queue) = mpsc::channel::<(FrozenCheck, DigestSender)>(2);
        let work = async move {
            let for_checks = async {
                while let Some(frozen) = queue.recv().await {
                    let view = memory.open_view();
                    let ended = Task::new(&checks, &memory, &frozen, &|| queue.is_closed()).run().await;
                    checks.with_run(frozen.id, |run| run.abandoned = Some(ended.err().unwrap_or(IS_OVER)));
                    drop((frozen, view));
                }
            };
            let for_backups = async {
                while let Some((frozen, done)) = backup_queue.recv().await {
                    // The replica's own check may run at the same time.
                    let private = Checks::default();
                    private.begin(frozen.id);
                    let is_cancelled = || done.is_closed() || backup_queue.is_closed();
                    let view = memory.open_view();
                    let digests = Task::new(&private, &memory, &frozen, &is_cancelled).digest().await;
                    let _ = done.send(digests.map(|digests| StateDigest { index: frozen.id, digest: digests.total() }));
                    drop((frozen, view));
                }
            };
            tokio::join!(for_checks, for_backups);
        };
        (Self { checks: sender, backups }, work)
    }

    /// Digests a state outside of a check.
    pub(crate) fn digest(&self, frozen: FrozenCheck, done: DigestSender) {
        if let Err(refused) = self.backups.try_send((frozen, done)) {
            let _ = refused.into_inner().1.send(Err("it is busy with other backups"));
        }
    }

    /// Begins a check.
    pub(crate) fn begin(&self, checks: &Checks, frozen: FrozenCheck) {
        let id = frozen.id;
        checks.begin(id);
        if self.checks.try_send(frozen).is_err() {
            checks.with_run(id, |run| run.abandoned = Some("it is busy with earlier checks"));
        }
    }
}

/// The work on one check. An error says why it has ended early.
struct Task<'a> {
    checks: &'a Checks,
    memory: &'a NodeMemory,
    frozen: &'a FrozenCheck,
    is_cancelled: &'a (dyn Fn() -> bool + Sync),
    measure_at: Instant,
}

impl<'a> Task<'a> {
    fn new(
        checks: &'a Checks,
        memory: &'a NodeMemory,
        frozen: &'a FrozenCheck,
        is_cancelled: &'a (dyn Fn() -> bool + Sync),
    ) -> Self {
        Self { checks, memory, frozen, is_cancelled, measure_at: Instant::now() }
    }

    async fn run(&mut self) -> Result<(), &'static str> {
        let (checks, id) = (self.checks, self.frozen.id);
        let digests = self.digest().await?;
        checks.with_run(id, |run| run.digests = Some(digests));
        let mut asked = Instant::now();
        while asked.elapsed() < ASKED_WITHIN && checks.record().is_none_or(|record| record.id < id) {
            self.pause(POLL_EVERY).await?;
            if checks.with_run(id, |run| std::mem::take(&mut run.was_asked)) == Some(true) {
                asked = Instant::now();
            }
            if let Some(Some((buckets, None))) = checks.with_run(id, |run| run.listing.clone()) {
                let keys = self.list(&buckets).await?;
                checks.with_run(id, |run| run.listing = Some((buckets, Some(keys))));
            }
        }
        Ok(())
    }

    async fn digest(&mut self) -> Result<Digests, &'static str> {
        let mut buckets = vec![0_u64; KEY_BUCKETS];
        self.each_key(|bucket, key| buckets[bucket] = buckets[bucket].wrapping_add(key.content_digest())).await?;
        for (number, content) in self.frozen.others.iter().enumerate() {
            let mut digest = Digest::new();
            digest.number(number as u64);
            digest.bytes(content);
            buckets.push(digest.finish());
        }
        Ok(Digests(buckets.into()))
    }

    async fn list(&mut self, buckets: &[u16]) -> Result<Vec<KeyDigest>, &'static str> {
        let mut keys = Vec::new();
        let list = |bucket, key: &FrozenKey<'_>| {
            if buckets.iter().any(|wanted| usize::from(*wanted) == bucket) {
                let name = key.key[..key.key.len().min(NAME_BYTES_MAX)].to_vec();
                keys.push(KeyDigest { database: key.database as u8, name, digest: key.content_digest() });
            }
        };
        self.each_key(list).await?;
        Ok(keys)
    }

    /// Calls `visit` for each key, with its bucket.
    async fn each_key(&mut self, mut visit: impl FnMut(usize, &FrozenKey<'_>)) -> Result<(), &'static str> {
        let FrozenCheck { id, keys, key_count, .. } = self.frozen;
        let (mut done_keys, mut bytes) = (0, 0);
        for (span, part) in
            (0..keys.span_count()).flat_map(|span| (0..keys.part_count(span)).map(move |part| (span, part)))
        {
            keys.read_ahead(span, part);
            for key in keys.keys_of_part(span, part) {
                // The id keeps clients from choosing names that fill one bucket.
                visit((keyspace::murmur64(key.key, *id) % KEY_BUCKETS as u64) as usize, &key);
                bytes += KEY_BYTES + key.collection().map_or(0, |value| value.allocated_bytes());
                done_keys += 1;
            }
            if bytes >= SLICE_BYTES {
                self.checks.with_run(*id, |run| {
                    run.progress.done_keys = run.progress.done_keys.max(done_keys);
                    run.progress.total_keys = *key_count as u64;
                    run.progress.steps += 1;
                });
                self.pause(PAUSE).await?;
                bytes = 0;
            }
        }
        Ok(())
    }

    async fn pause(&mut self, time: Duration) -> Result<(), &'static str> {
        sleep(time).await;
        if self.checks.newest_id() != self.frozen.id || (self.is_cancelled)() {
            return Err(IS_OVER);
        }
        if Instant::now() >= self.measure_at || self.memory.is_short_for_views() {
            self.measure_at = Instant::now() + MEASURE_EVERY;
            let is_short = |sample: MemorySample| sample.free_bytes < (sample.limit_bytes / FREE_SHARE).cast_signed();
            if self.memory.measure().is_some_and(is_short) {
                return Err(LACKS_MEMORY);
            }
        }
        Ok(())
    }
}
