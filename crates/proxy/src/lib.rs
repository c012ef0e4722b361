//! `proxy-port`: serves clients that know nothing of clusters or failovers.
//!
//! The session of a **proxy client** stays on the node that accepted the client. It forwards each command on data to
//! the leader of the command's shard, even if that is the same node. There a **backend connection** runs the command:
//! an ordinary connection, on a pipe instead of a socket. Sessions and connections belong to the crate `frontend`, which
//! implements the traits of [`host`].
//!
//! 1. On an I/O thread of the proxy node, `session/proxy.rs` and [`plan`] split the command into parts, and decide on
//!    which shard each part runs. The command waits in the [`queue`] for the rest of its pipeline.
//! 2. [`forward`] and `request.rs` send one request to the leader of each of these shards. A request with writes gets an
//!    id from [`request_ids`].
//! 3. On the leader's Raft thread, [`backend`] finds or opens the client's backend connection, and writes to its pipe.
//! 4. On an I/O thread of the leader, `session/proxy/backend.rs` runs the commands as the client's user, on that shard
//!    only. Every replica stores the replies under the request's id.
//! 5. Back on the proxy's I/O thread: if the answer is missing, `request.rs` recovers the stored replies from the
//!    shard's next leader. [`forward`] sends the parts that have not run again, until `proxy-timeout`.
//! 6. [`merge`] makes one reply from the replies of all parts.
//!
//! A command whose keys are on several shards runs as a [`transaction`] instead.
//!
//! `exactly_once.rs` in the `shard` crate explains why each write runs exactly once.

pub mod backend;
mod command_log;
pub mod command_stats;
mod compat;
pub mod connections;
pub mod context;
mod encoded;
pub mod forward;
mod group;
pub mod host;
pub mod info;
mod key_counts;
pub mod merge;
pub mod message;
mod node;
mod patience;
mod permission;
pub mod plan;
mod predictor;
pub mod queue;
mod request;
pub mod request_ids;
pub mod roll_call;
mod spanning_scripts;
pub mod transaction;
pub mod transaction_state;
pub mod watch;

pub use node::ProxyNode;
