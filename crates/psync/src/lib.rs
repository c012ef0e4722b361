//! The replication protocol of Redis: its messages, and the connection of a replica.
//!
//! ```text
//! replica                              master
//! REPLCONF listening-port, capa  -->
//! PSYNC id offset                -->
//!                                <--   +CONTINUE [id]            or else +FULLRESYNC id offset
//!                                <--                                     $length or $EOF:mark, the RDB file, [mark]
//!                                <--   the stream of commands
//! REPLCONF ACK offset            -->
//! ```
//!
//! Cairn is such a replica for REPLICAOF and for an import, and such a master for the consumers of its change feed.

mod master_link;
mod messages;

pub use master_link::MasterLink;
pub use messages::{Delimiter, MARK_BYTES, PsyncReply};
