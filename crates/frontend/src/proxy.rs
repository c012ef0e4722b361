//! `proxy-port`: serves clients that know nothing of clusters or failovers.
//!
//! The session of a **proxy client** stays on the node that accepted the client. It forwards each command on data to
//! the leader of the command's shard, even if that is the same node. There a **backend connection** runs the command:
//! an ordinary connection, on a pipe instead of a socket.
//!
//! 1. On an I/O thread of the proxy node, `session/proxy.rs` and [`plan`] split the command into parts, and decide on
//!    which shard each part runs. The command waits in the [`queue`] for the rest of its pipeline.
//! 2. [`forward`] and [`request`] send one request to the leader of each of these shards. A request with writes gets an
//!    id from [`request_ids`].
//! 3. On the leader's Raft thread, [`backend`] finds or opens the client's backend connection, and writes to its pipe.
//! 4. On an I/O thread of the leader, `session/proxy/backend.rs` runs the commands as the client's user, on that shard
//!    only. Every replica stores the replies under the request's id.
//! 5. Back on the proxy's I/O thread: if the answer is missing, [`request`] recovers the stored replies from the
//!    shard's next leader. [`forward`] sends the parts that have not run again, within the client's [`patience`].
//! 6. [`crate::routing::merge`] makes one reply from the replies of all parts.
//!
//! A command whose keys are on several shards runs as a [`transaction`] instead.
//!
//! `exactly_once.rs` in the `shard` crate explains why each write runs exactly once.

pub(crate) mod backend;
pub(crate) mod compat;
pub(crate) mod connections;
pub(crate) mod forward;
pub(crate) mod message;
pub(crate) mod patience;
pub(crate) mod plan;
pub(crate) mod queue;
pub(crate) mod request;
pub(crate) mod request_ids;
pub(crate) mod spanning_scripts;
pub(crate) mod transaction;
pub(crate) mod transaction_state;
pub(crate) mod watch;
