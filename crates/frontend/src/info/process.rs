//! The process as INFO describes it: its run id, its uptime, its CPU time, its memory and its certificates.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use control::ControlPlane;
use platform::{Certificates, Connect};

use crate::info::memory::{ProcessMemory, Usage};

/// How much CPU time the process has used since its start, in all threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuTimes {
    /// The time in user mode.
    pub user: Duration,
    /// The time in the kernel.
    pub system: Duration,
    /// The time in user mode of child processes that have exited, such as backups.
    pub children_user: Duration,
    /// The time in the kernel of child processes that have exited.
    pub children_system: Duration,
}

/// The facts about this process, and the platform's functions that it calls.
pub(crate) struct Process {
    pub(crate) run_id: String,
    /// When the frontend started, by the wall clock.
    pub(crate) started_ms: u64,
    pub(crate) memory: Arc<ProcessMemory>,
    pub(crate) cpu_times: fn() -> Option<CpuTimes>,
    pub(crate) certificates: Certificates,
    pub(crate) check_configuration: fn(&config::Config) -> io::Result<config::Settings>,
    /// Connects to other servers, for MIGRATE and REPLICAOF.
    pub(crate) connect: Connect,
}

impl Process {
    pub(crate) fn uptime_seconds(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.started_ms) / 1000
    }

    /// The CPU time that this process has used, in ms: user time and system time.
    pub(crate) fn cpu_time_ms(&self) -> [u64; 2] {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        (self.cpu_times)().map_or([0; 2], |times| [ms(times.user), ms(times.system)])
    }

    /// Measures the memory of the process, and of the data in the node's replicas.
    pub(crate) fn memory_usage(&self, control: &ControlPlane) -> Usage {
        let replicas = control.replicas();
        let data_bytes = replicas.iter().map(|replica| replica.shard.applied.data_bytes()).sum();
        let peak_bytes = self.memory.record_data_bytes(data_bytes);
        let probe = &self.memory.probe;
        Usage {
            startup_bytes: self.memory.startup_bytes,
            data_bytes,
            peak_bytes,
            resident_bytes: (probe.resident_bytes)(),
            allocator: (probe.allocator_bytes)(),
        }
    }
}
