//! The limits that hold or refuse a write before it is staged: `maxmemory`, cold values and `min-replicas-to-write`.

mod cold_loads;
pub(crate) mod memory;
pub(crate) mod min_replicas;
mod proxy_traffic;
pub(crate) mod shard;

/// A session's state for the limits on writes.
#[derive(Default)]
pub(crate) struct WriteLimits {
    cold_loads: cold_loads::ColdLoads,
    pub(crate) memory: memory::MemoryLimit,
    pub(super) min_replicas: min_replicas::MinReplicas,
    pub(crate) proxy_traffic: proxy_traffic::ProxyTraffic,
}
