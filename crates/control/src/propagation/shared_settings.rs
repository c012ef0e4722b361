//! Carries CONFIG SET, RESETSTAT and REWRITE of a proxy client to all nodes and shards.
//!
//! A member **coordinates** the command. A proxy-only node hands it to a member.
//!
//! 1. The coordinator confirms that it reaches a majority, so it knows all members.
//! 2. Every member checks the command. For a setting of the shard, every shard must have a leader. A failure up to here
//!    changes nothing.
//! 3. Every member applies the command. It proposes settings of the shard to the shards that it leads, and waits until
//!    its replicas and the proxy-only nodes that poll it have the values.
//!
//! A member that is down does not fail CONFIG SET. Every member saves the values with their versions
//! (`config/shared_values.rs`), and keeps sending them to the others. So a node that returns or joins gets them, and all
//! nodes end up with the value that has the highest version.
//!
//! | module | what it does |
//! | --- | --- |
//! | `messages` | encodes the requests and their answers |
//! | `coordinator` | takes the steps above |
//! | `member` | checks and applies a command on one node, and keeps sending the values |
//! | `state` | connects these to the rest of the node |

pub(crate) mod coordinator;
pub(crate) mod member;
pub(crate) mod messages;
pub(crate) mod state;
