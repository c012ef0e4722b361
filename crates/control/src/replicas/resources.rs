//! The resources that all replicas of a node share, and the creation of a new replica from them.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use config::{Config, ShardSettings};
use parking_lot::Mutex;
use platform::tasks::LocalFuture;
use platform::tasks::Workers;
use platform::{DiskSpace, DynClock, DynLogStore, LogBounds};
use raft::{GroupId, LogStore};
use shard::{CrashMarker, Fence, Inbox, OnSettings, Replica, Stats};
use tokio::time::Instant;

use crate::identity::local_replicas::LocalReplicas;
use crate::propagation::applied_settings::{AppliedSettings, ReplicaSettings};

/// Creates the crash marker for a replica whose group is about to be opened; `None` if the platform keeps none.
pub type OpenCrashMarker = Box<dyn Fn(GroupId) -> Option<Box<dyn CrashMarker>> + Send + Sync>;

/// Saves the replicas that a recovery has superseded.
pub trait Rescue: Send + Sync {
    /// Writes these closed replicas as a backup, and returns its path.
    fn save(&self, replicas: LocalReplicas) -> LocalFuture<'static, io::Result<String>>;
    /// The paths of the backups that an operator has not removed yet.
    fn list(&self) -> Vec<String>;
}

/// The threads, the limits and the callbacks that the replicas of a node use.
pub struct ReplicaResources {
    /// The threads that all replicas share.
    pub workers: Workers,
    /// The inboxes for replies, one for each I/O thread.
    pub inboxes: Arc<[Inbox]>,
    /// Statistics of commands and clients.
    pub stats: Arc<Stats>,
    /// How much of its log a replica keeps.
    pub log_bounds: LogBounds,
    /// The common start time for the Raft ticks of all groups, so that they tick together.
    pub ticks_from: Instant,
    /// The shard settings from the configuration file and the command line.
    pub configured_settings: ShardSettings,
    /// The free space on the disk that holds `dir`; `None` if the platform cannot tell.
    pub disk_space: Box<dyn Fn() -> Option<DiskSpace> + Send + Sync>,
    /// Called about once a second with the size of all replicas' data in bytes.
    pub record_data_bytes: Box<dyn Fn(u64) + Send + Sync>,
    /// Creates the crash marker of a replica.
    pub open_crash_marker: OpenCrashMarker,
    /// `None` if the platform has no files.
    pub rescue: Option<Box<dyn Rescue>>,
    /// For tests: the store to which replicas spill all values after each command.
    pub spills_all_to: Option<Arc<dyn shard::SpillStore>>,
}

impl ReplicaResources {
    /// Gives a replica its crash marker. Call it before the replica's group is opened.
    pub(crate) fn set_crash_marker(&self, replica: &Replica, group: GroupId) {
        if let Some(marker) = (self.open_crash_marker)(group) {
            replica.machine.set_crash_marker(marker);
        }
    }

    /// Creates an empty replica whose group is not open yet. Changes of its shard's settings are recorded in
    /// `applied`. They reach `config` while it is the home replica, and the durability of its log once `group` is known.
    pub(crate) fn new_replica(
        &self,
        fence: Fence,
        config: &Config,
        clock: &DynClock,
        log_store: &DynLogStore,
        group: Arc<OnceLock<GroupId>>,
        applied: &AppliedSettings,
    ) -> io::Result<Replica> {
        let copy = Arc::default();
        let on_settings = follow_settings(config.clone(), log_store.clone(), group, Arc::clone(&copy));
        let (inboxes, stats) = (Arc::clone(&self.inboxes), Arc::clone(&self.stats));
        let replica = Replica::new(fence, inboxes, clock.clone(), on_settings, stats, &self.workers)?;
        let database_count = u8::try_from(config.current().database_count()).expect("there are 16 databases");
        replica.shard.batches.open_databases.store(database_count, Ordering::Relaxed);
        self.spills_all_to.iter().for_each(|store| replica.machine.spill_all_to(Arc::clone(store)));
        applied.track(&replica, copy);
        Ok(replica)
    }
}

fn follow_settings(
    config: Config,
    store: DynLogStore,
    group: Arc<OnceLock<GroupId>>,
    copy: Arc<Mutex<ReplicaSettings>>,
) -> OnSettings {
    Box::new(move |settings, time_ms| {
        if let Some(group) = group.get() {
            store.set_durability(*group, settings.appendfsync.into());
        }
        copy.lock().record(settings, time_ms, &config);
    })
}
