//! Refuses a request that the node has no memory to receive.

use shard::NODE_OOM;

use super::Connection;
use crate::session::{Next, REQUEST_BYTES_UNCHECKED};

impl Connection {
    /// Whether the next read may exhaust the node's memory. The input and the list of arguments double as they grow, and
    /// the command is copied at least once.
    #[inline]
    pub(super) fn lacks_input_memory(&self) -> bool {
        let (length, ranges) = (self.input.len() - self.consumed, self.decoder.held_bytes());
        if length + ranges < REQUEST_BYTES_UNCHECKED {
            return false;
        }
        let is_long_argument = self.missing_bytes > super::INPUT_BYTES_READ;
        let next_length = if is_long_argument { length + self.missing_bytes.min(length) } else { 2 * length };
        let grown = if next_length > self.input.capacity() { next_length } else { 0 };
        !self.io.node.stats.memory.has_room_for_buffer(grown + length + 2 * ranges)
    }

    /// Answers the incomplete command with an error, and skips the rest of it.
    #[cold]
    pub(super) fn refuse_input(&mut self) -> Result<(), Next> {
        if self.exchange.must_wait() {
            return Err(Next::Replies);
        }
        tracing::warn!("the node has no memory to receive a command: {}", self.session.line());
        // CLIENT REPLY and the proxy count commands, and a skipped one would put them out of step.
        let is_counted = self.exchange.is_muted() || self.route.is_backend;
        self.exchange.reply.error(NODE_OOM);
        if is_counted || !self.decoder.skip_command() {
            return Err(Next::Close);
        }
        self.missing_bytes = 0;
        self.session.multi.fail();
        Ok(())
    }
}
