//! Read access to a shard's data for a connection's commands. Many commands share one acquisition of the read lock, and
//! they read only if this replica may answer.

use keyspace::{FETCHED_MAX, Spot};
use parking_lot::RwLockReadGuard;
use resp::{ArgumentRanges, parse_stored};
use shard::{Data, Replica, ServingState, Shard};

/// The shard's lock is released after this many reads of a pipeline.
const READS_PER_LOCK: u32 = 64;
/// Prefetching is skipped if the database has fewer keys than this, because they are usually in the CPU cache already.
const PREFETCH_KEYS_MIN: usize = 50_000;
/// The most bytes of a pipeline whose keys are prefetched at a time.
const PREFETCH_BYTES_MAX: usize = 4 << 10;

/// A connection's read access to the shard's data. It lasts until the connection has to await something.
pub(crate) struct ReadAccess<'a> {
    replica: &'a Replica,
    shard: &'a Shard,
    pub(super) wall_ms: u64,
    seed: u64,
    /// Whether this replica may answer reads; `None` until the first read decides it.
    right: Option<ReadRight>,
    barrier: Barrier,
    /// `replica-reads linearizable`, or a proxy's request for a follower.
    forbids_stale: bool,
    guard: Option<RwLockReadGuard<'a, Data>>,
    reads: u32,
}

/// Whether this replica may answer reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadRight {
    /// Yes: the replica leads.
    Linearizable,
    /// Yes: the replica follows, and has applied a read point of its leader.
    Fresh,
    /// Yes, with data that may be stale: the replica follows.
    Stale,
    /// Not before this obstacle is gone.
    Unconfirmed(ReadObstacle),
}

/// Why a replica may not answer reads now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadObstacle {
    /// A check has found that this follower differs.
    Differs,
    /// Stale reads are forbidden, and the shard follows a server of Redis or has yet to join its master's shard.
    FollowsSource,
    /// The server is empty, because it has not got the data of its master yet.
    NoCopy,
    /// This follower must not answer with stale data, or a later check may have fenced it.
    NoReadPoint,
    /// A leader may have lost its leadership, or a recent leader may lack writes that it has shown to clients.
    UnconfirmedLeadership,
    /// This follower holds entries that may be committed, and has not applied them.
    UnappliedEntries,
}

impl ReadRight {
    /// Whether the read waits for keys that a transaction across shards has locked. A stale read ignores locks.
    pub(crate) fn heeds_locks(self) -> bool {
        matches!(self, Self::Linearizable | Self::Fresh)
    }

    /// The time by which keys expire for a read. A stale read cannot wait for the entry that removes a key.
    pub(crate) fn now_ms(self, log_clock_ms: u64, wall_ms: u64) -> u64 {
        if self == Self::Stale { log_clock_ms.max(wall_ms) } else { log_clock_ms }
    }
}

/// Which read barrier the connection has passed since it received its pending commands.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Barrier {
    /// No barrier was passed.
    #[default]
    Pending,
    /// This follower has applied the committed entries that it held.
    CaughtUp,
    /// The group has confirmed that this replica has every acknowledged write.
    Confirmed,
    /// This follower has applied a read point with this time of its leader.
    ReadPoint(u64),
    /// This follower got no read point in time. The other pending reads do not wait again.
    TimedOut,
}

impl<'a> ReadAccess<'a> {
    pub(crate) fn new(replica: &'a Replica, wall_ms: u64, seed: u64, barrier: Barrier, forbids_stale: bool) -> Self {
        let wall_ms = if let Barrier::ReadPoint(leader_ms) = barrier { leader_ms } else { wall_ms };
        Self {
            replica,
            shard: &replica.shard,
            wall_ms,
            seed,
            right: None,
            barrier,
            forbids_stale,
            guard: None,
            reads: 0,
        }
    }

    pub(super) fn forbids_stale(&self) -> bool {
        self.forbids_stale
    }

    /// Returns a new random seed for the next command.
    pub(super) fn seed(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.seed
    }

    /// Whether this replica may answer reads. This is decided once per call of `advance`. All commands of the call were
    /// received earlier, so their reads can be linearized at this moment.
    pub(super) fn right(&mut self, holds_lease: impl FnOnce() -> bool) -> ReadRight {
        let (replica, shard, barrier) = (self.replica, self.shard, self.barrier);
        let confirmed = barrier == Barrier::Confirmed;
        let forbids_stale = self.forbids_stale;
        *self.right.get_or_insert_with(|| {
            ReadRight::Unconfirmed(match shard.role.serving_state() {
                _ if forbids_stale && shard.follows_source() => ReadObstacle::FollowsSource,
                _ if shard.awaits_first_copy() => ReadObstacle::NoCopy,
                ServingState::Leading if confirmed || holds_lease() && !replica.may_trail_followers() => {
                    return ReadRight::Linearizable;
                }
                ServingState::Leading => ReadObstacle::UnconfirmedLeadership,
                _ if forbids_stale && shard.checks.is_suspect() => ReadObstacle::Differs,
                _ if replica.is_outnumbered() => ReadObstacle::Differs,
                _ if matches!(barrier, Barrier::ReadPoint(_)) => return ReadRight::Fresh,
                _ if shard.checks.is_disputed() => ReadObstacle::NoReadPoint,
                _ if forbids_stale && (!confirmed || replica.group().is_some()) => ReadObstacle::NoReadPoint,
                _ if shard.role.may_read_older_data() && !confirmed => ReadObstacle::UnconfirmedLeadership,
                _ if barrier == Barrier::Pending && replica.must_catch_up() => ReadObstacle::UnappliedEntries,
                ServingState::Following | ServingState::Leaderless | ServingState::Awaiting => return ReadRight::Stale,
            })
        })
    }

    /// The locked data. Call [`Self::is_busy`] first.
    pub(super) fn data(&mut self) -> &RwLockReadGuard<'a, Data> {
        self.reads += 1;
        self.guard.as_ref().expect("`is_busy` has taken the lock")
    }

    /// Hands the lock over to the caller. Call [`Self::is_busy`] first.
    pub(super) fn take_data(&mut self) -> RwLockReadGuard<'a, Data> {
        self.reads = 0;
        self.guard.take().expect("`is_busy` has taken the lock")
    }

    /// Tries to take the shard's read lock. Returns `true` if a slow command holds the lock.
    pub(super) fn is_busy(&mut self) -> bool {
        if self.reads >= READS_PER_LOCK {
            self.release();
        }
        if self.guard.is_none() {
            self.guard = self.shard.data.try_read();
        }
        self.guard.is_none()
    }

    /// Loads the keys of a pipeline's next commands into the CPU cache (see `Keyspace::fetch`), if an earlier read
    /// holds the lock. `input` begins with the next command. Returns how many bytes of `input` the caller can process
    /// before it should prefetch again.
    pub(crate) fn prefetch(&self, database: usize, input: &[u8]) -> usize {
        let Some(data) = self.guard.as_ref().filter(|_| !input.is_empty()) else { return 0 };
        if data.key_count(database) < PREFETCH_KEYS_MIN {
            return input.len();
        }
        let near = &input[..input.len().min(PREFETCH_BYTES_MAX)];
        let (mut spots, mut ranges) = ([Spot::NOWHERE; FETCHED_MAX], ArgumentRanges::default());
        let (mut count, mut at) = (0, 0);
        while count < FETCHED_MAX
            && let Ok(arguments) = parse_stored(&near[at..], &mut ranges)
        {
            // For most commands the first argument is the key.
            spots[count] = data.spot(database, arguments.get(1).unwrap_or_default());
            (count, at) = (count + 1, at + arguments.raw().len());
        }
        data.fetch(&spots[..count]);
        if count == 0 { near.len() } else { at }
    }

    /// Releases the lock, so that apply can write.
    pub(crate) fn release(&mut self) {
        self.guard = None;
        self.reads = 0;
    }
}
