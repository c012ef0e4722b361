//! Cluster mode with the usual tools and real clients: six nodes on one host (or three, or nine).
//!
//! ```text
//! address_change      nodes that return at another address, or without their data
//! admin_cli           an operator's tasks with cairn-admin
//! clients             redis-cli -c, redis-py, redis-rs, redis-benchmark
//! cloned_node         processes that were started from copies of a node's directory
//! drain               nodes that hand everything over before they leave
//! duplicate_address   nodes that announce the address of another one
//! failover            nodes that die, pause or hand over their shards under load: no acknowledged write is lost
//! failure_reports     what nodes report while others are down
//! interim_leader      a node that leads two shards
//! meet_and_forget     nodes that leave, return, or meet in unusual ways
//! partition           a master that its clients reach and its peers do not
//! proxy_only          nodes without data or a vote, in front of a cluster or of three servers
//! redis_cli           redis-cli --cluster and its subcommands succeed
//! replies             the replies of nodes, the same on all of them; redirections and refusals
//! rolling_upgrade     nodes of the previous release together with current ones
//! shard_settings      CONFIG SET of a shard's directives, beside hidden replicas and across a failover
//! shutdown            masters that are stopped with SIGTERM
//! slot_migration      slot migration between masters, with each of its commands
//! zones               nodes in several availability zones, which are lost as a whole
//! ```
//! Forming a cluster takes seconds, so each module forms few, and checks many things in each.

mod address_change;
mod admin_cli;
mod clients;
mod cloned_node;
mod drain;
mod duplicate_address;
mod failover;
mod failure_reports;
mod initial_members;
mod interim_leader;
mod meet_and_forget;
mod operation_status;
mod partition;
pub(crate) mod proxy_only;
mod recovery;
mod redis_cli;
mod replies;
mod rolling_upgrade;
mod shard_settings;
mod shutdown;
mod slot_migration;
mod zones;
