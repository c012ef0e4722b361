//! Simulates one shard with one, three or five voters, formed by `initial-members`. Clients connect to any of them.

mod divergence;
mod fresh_reads;
mod lost_pop;
mod module;
mod plan;
mod proxied;
mod run;
mod scripts;
mod shard_client;
mod stale_restore;
mod storm;

pub(crate) use plan::Plan;
pub(crate) use run::Run;
