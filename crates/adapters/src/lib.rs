//! The protocol adapters, which present the topology in the terms of other systems: Redis Cluster, and Redis Sentinel
//! ([`sentinel`]).
//!
//! An adapter is a pure function. It gets a command, its arguments, the [`View`](topology::View) and some facts about
//! the node. It writes the reply, or returns an [`Action`]: changes to propose, or a request that only the node can
//! fulfil. It changes nothing and waits for nothing. This is the only crate that speaks of masters and slaves.
//!
//! ```text
//! let action = adapter.run(command, arguments, transport, &facts, reply);
//! match action {
//!     Action::Replied => {}
//!     Action::Propose { changes, answer } => propose to the metadata group, then answer.write(outcome, reply)
//!     Action::CountKeysInSlot(slot) => ask the home shard, then reply.count(keys)
//!     ...
//! }
//! ```
//!
//! A [`ClusterAdapter`] belongs to one view. It caches the replies to CLUSTER SLOTS and CLUSTER NODES, because many clients ask
//! for them at the same moment, when something has changed. Replies are the same on every node, except for `myself`,
//! pings, links and offsets: everything is ordered by ids and slots.
#![warn(clippy::cast_possible_truncation)]

mod cluster;
pub mod sentinel;

pub use cluster::adapter::{ClusterAdapter, Link, PreferredEndpoint, Settings, Transport};
pub use cluster::redirect::{DOWN_FOR_WRITES, TRY_AGAIN};
pub use cluster::reports::{LinkRow, NodeFacts, SlotStats, Traffic, write_links};
pub use cluster::{Action, Answer, FailoverMode, MigrationReply, MigrationRequest, disabled, refusal_line, unready};
pub use commands::{CLUSTER_DOWN as DOWN, CROSS_SLOT, NOT_SERVED};
