//! The address of a connection within its node.

use resp::Reply;

use crate::exactly_once::marker::Marker;
use crate::refusals::UNCERTAIN;

/// Identifies a connection within the node, so that replies can be routed to it. A position in the connection table is
/// reused after its connection has closed, but with another generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The number of the connection's I/O thread.
    pub io: u16,
    /// The connection's index in its I/O thread's connection table.
    pub place: u32,
    /// How many earlier connections have used the same table index.
    pub generation: u32,
    /// The client id, which identifies the connection to the rest of the node.
    pub client: u64,
    /// The connection runs the commands of a proxy client. It gets a [`Marker`] for a command without a result.
    pub is_backend: bool,
}

impl Route {
    /// The route of commands whose replies nobody needs. No connection has it.
    pub(crate) const NOBODY: Self = Self { io: 0, place: u32::MAX, generation: 0, client: 0, is_backend: false };

    /// Writes the reply to a command that has not run here, and that may run on another node or later.
    pub fn write_not_run(self, error: &str, reply: &mut Reply) {
        if self.is_backend { Marker::NotRun(b"").write(reply) } else { reply.error(error) }
    }

    /// Writes the reply to a command whose outcome is unknown.
    pub(crate) fn write_uncertain(self, reply: &mut Reply) {
        if self.is_backend { Marker::Unknown.write(reply) } else { reply.error(UNCERTAIN) }
    }
}
