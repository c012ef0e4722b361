//! What a replica sees of its node: the clock, the random source, the disk, the other replicas and the configuration.

use std::sync::Arc;

use platform::{DiskSpace, DynClock, Random};
use raft::{GroupId, Member};
use shard::{Replica, ReplicaHost};

use crate::control_plane::ControlPlane;
use crate::failover::promotion::is_promotable;

impl ReplicaHost for ControlPlane {
    type Clock = DynClock;

    fn clock(&self) -> &DynClock {
        &self.clock
    }

    fn random(&self) -> &dyn Random {
        &*self.random
    }

    fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas()
    }

    fn disk_space(&self) -> Option<DiskSpace> {
        (self.resources.disk_space)()
    }

    fn time_ms(&self) -> u64 {
        self.time_ms()
    }

    fn check_clock(&self) -> bool {
        self.check_clock()
    }

    fn is_visible(&self, group: GroupId, member: &Member) -> bool {
        self.is_visible(group, member) && is_promotable(self, group, member.node)
    }

    fn may_serve(&self, group: GroupId, member: &Member) -> bool {
        !member.is_vote_only && is_promotable(self, group, member.node)
    }

    fn check_memory(&self) {
        self.resources.stats.memory.measure();
        let bytes = |replica: Arc<Replica>| replica.shard.applied.data_bytes();
        (self.resources.record_data_bytes)(self.replicas().into_iter().map(bytes).sum());
    }

    fn has_linearizable_reads(&self) -> bool {
        self.config.current().replication.has_linearizable_reads
    }

    fn cold_load_timeout_ms(&self) -> u64 {
        self.config.current().cold_load_timeout_ms
    }

    fn resident_bytes_max(&self) -> u64 {
        self.config.current().resident_bytes_max
    }

    fn in_flight_max(&self) -> u32 {
        self.config.current().replication.in_flight_max
    }

    fn eviction_effort(&self) -> (u64, u64) {
        let settings = self.config.current();
        (settings.maxmemory_samples.into(), settings.maxmemory_eviction_tenacity.into())
    }

    fn backlog_bytes(&self) -> u64 {
        self.config.current().feed.backlog_bytes
    }
}
