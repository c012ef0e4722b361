//! Checks a client again before its commands take effect. They may have waited since its session checked them: for the
//! end of CLIENT PAUSE on a master, for a new master, or for a key.

use bytes::Bytes;
use raft::Clock;
use resp::{ArgumentRanges, parse_stored};

use crate::host::LoginChange;
use crate::node::ProxyNode;
use crate::queue::error;

const KILLED: &str = "ERR the connection was closed before the command ran";

/// The error for a client that was killed, or whose user may no longer run one of these RESP arrays.
pub(crate) fn refusal(node: &ProxyNode, client: u64, database: u8, mut commands: &[u8]) -> Option<Bytes> {
    if node.clients.login_change(client)? == LoginChange::Killed {
        return Some(error(KILLED));
    }
    let mut ranges = ArgumentRanges::default();
    while let Ok(arguments) = parse_stored(commands, &mut ranges) {
        let spec = commands::resolve(arguments).ok();
        if let Some(revoked) = spec.and_then(|spec| node.clients.revoked(client, database, spec, arguments)) {
            (revoked.log)(node.clock.wall_ms());
            return Some(error(revoked.error));
        }
        commands = &commands[arguments.raw().len()..];
    }
    None
}
