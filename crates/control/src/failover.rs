//! What steers a failover besides Raft's election: the priorities of replicas, the zone for leaders, and Sentinels.

mod leader_zone;
pub(crate) mod profile;
pub(crate) mod profile_exchange;
pub(crate) mod promotion;
pub(crate) mod sentinels;
pub(crate) mod state;
pub(crate) mod successor;
pub(crate) mod tls_ports;
mod unreachable;
