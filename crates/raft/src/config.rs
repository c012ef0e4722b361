//! The configuration of a group, and its translation for openraft.

use std::io;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use tokio::time::Instant;

use crate::bindings::runtime::TickSchedule;
use crate::ids::{GroupId, LogId};
use crate::member::Member;

/// The configuration of one replica. The election timeout must be the same on all members, because a leader's lease
/// relies on the followers not voting for that long.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The group.
    pub group: GroupId,
    /// This replica.
    pub me: Member,
    /// The range of the election timeout, in ms. A follower that hears nothing from a leader asks for votes after a
    /// random time in this range. The upper end is also the length of the leader's lease.
    pub election_timeout_ms: (u64, u64),
    /// The seed of this replica's random numbers, which vary its election timeout. Random in production, derived from
    /// the run's seed in `sim`.
    pub seed: u64,
    /// How much faster this replica's clock runs than tokio's, in parts per million; 0 outside `sim`.
    pub clock_rate_ppm: i32,
    /// The origin of this replica's timer ticks. All replicas of a node share it, so that the node wakes once for all
    /// of them.
    pub ticks_from: Instant,
    /// How many bytes of the newest log entries are cached in memory.
    pub tail_bytes_max: usize,
    /// A snapshot is taken when the log since the last snapshot exceeds both this many bytes and the size of that
    /// snapshot.
    pub snapshot_log_bytes: u64,
    /// Up to this many bytes, the log may also grow to three times the size of the last snapshot. It bounds the time that
    /// the rarer snapshots add to a restart.
    pub long_log_bytes_max: u64,
    /// How long a leader keeps an entry that a snapshot covers and that another member lacks.
    pub retention_time: Duration,
    /// The leader keeps such entries only among this many of the newest bytes of its log, or as many as its snapshot
    /// has.
    pub retention_bytes: u64,
    /// Set for a replica whose log was discarded. The replica does not ask for votes until its log reaches this log id
    /// again. Before that it sees an old membership, in which it may be the only voter.
    pub catch_up_to: Option<LogId>,
}

impl GroupConfig {
    /// Creates the default configuration: an election timeout of 250 to 500 ms, 16 MiB of cached log, and a snapshot
    /// every 64 MiB of log.
    pub fn new(group: GroupId, me: Member, seed: u64) -> Self {
        Self {
            group,
            me,
            election_timeout_ms: (250, 500),
            seed,
            clock_rate_ppm: 0,
            ticks_from: Instant::now(),
            tail_bytes_max: 16 << 20,
            snapshot_log_bytes: 64 << 20,
            long_log_bytes_max: 0,
            retention_time: Duration::ZERO,
            retention_bytes: 0,
            catch_up_to: None,
        }
    }

    /// The ticks at which the replica checks whether its leader's lease has expired: ten per shortest election timeout.
    pub(crate) fn tick_schedule(&self) -> TickSchedule {
        TickSchedule { origin: self.ticks_from, period: Duration::from_millis(self.election_timeout_ms.0) / 10 }
    }

    /// How long a follower does not vote after hearing from its leader: the upper end of the election timeout.
    pub(crate) fn lease_length(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms.1)
    }

    /// How long a replica does not vote after a restart: 1.1 times the length of a lease.
    pub(crate) fn vote_delay(&self) -> Duration {
        self.lease_length() * 11 / 10
    }

    /// When a leader sends heartbeats. It repeats one that no majority answers in time.
    pub(crate) fn heartbeat_schedule(&self) -> TickSchedule {
        TickSchedule { origin: self.ticks_from, period: HEARTBEAT_INTERVAL_MAX.min(self.lease_length() * 2 / 5) }
    }

    /// How long a leader waits for the answer to a heartbeat.
    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        Duration::from_millis(self.heartbeat_timeout_ms())
    }

    fn heartbeat_timeout_ms(&self) -> u64 {
        self.election_timeout_ms.0 * 19 / 50
    }

    /// How long a follower may delay the answer to a heartbeat because of its disk.
    pub(crate) fn heartbeat_disk_wait(&self) -> Duration {
        self.heartbeat_timeout() / 4
    }

    /// The timeout for a request that the peer can answer with only CPU time or a small disk access.
    pub(crate) fn answer_timeout(&self) -> Duration {
        self.lease_length() * 2
    }

    /// The timeout for an append, which the peer answers only when the entries are on its disk. After this timeout the
    /// entries are sent again.
    pub(crate) fn disk_timeout(&self) -> Duration {
        self.lease_length() * 20
    }

    /// Builds openraft's configuration.
    pub(crate) fn to_raft(&self) -> io::Result<Config> {
        let (min, max) = self.election_timeout_ms;
        let config = Config {
            cluster_name: self.group.to_string(),
            election_timeout_min: min,
            election_timeout_max: max,
            // `group/timers.rs` enables elections and sends the heartbeats, so the interval is only their timeout.
            enable_tick: false,
            enable_heartbeat: false,
            heartbeat_interval: self.heartbeat_timeout_ms(),
            enable_elect: false,
            enable_pre_vote: Some(true),
            // A leader that restarts must not ask for votes before its vote delay is over.
            enable_leader_restore: Some(false),
            removed_leader_step_down: StepDownPolicy::Never,
            quorum_loss_probe_interval: Some(2 * max),
            max_payload_entries: 1024,
            api_channel_size: Some(CHANNEL_SIZE),
            notification_channel_size: Some(CHANNEL_SIZE),
            // This crate triggers snapshots and purges itself, by log size in bytes. openraft's own policy counts
            // entries.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1024,
            replication_lag_threshold: 1000,
            backoff: Some("20ms 50ms 100ms 200ms 500ms".to_owned()),
            ..Config::default()
        };
        config.validate().map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error.to_string()))
    }
}

/// The longest time between two heartbeats, whatever the election timeout. Callers of [`crate::Group::heard_ms_ago`]
/// take a member for unreachable after a fixed time, which must be longer than this.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// The length of openraft's queues, in messages.
const CHANNEL_SIZE: u64 = 4096;
/// The most uncommitted proposals in openraft's queue and log. The limit is far below [`CHANNEL_SIZE`], so proposing
/// never waits.
pub(crate) const PROPOSALS_MAX: usize = 1024;
