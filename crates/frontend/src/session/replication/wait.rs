//! WAIT and WAITAOF: their arguments and their replies.

use std::sync::Arc;
use std::time::Duration;

use commands::CommandError;
use raft::Clock;
use resp::{Arguments, ErrorLine, Reply};
use shard::{DEMOTED, Replica, ServingState};

use super::ReplicationState;
use crate::client::registry::Client;
use crate::replication::wait::{Copies, CopyCounter, Count, WaitCall};
use crate::service::Service;
use crate::session::{Deferred, Next};

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
const NEITHER_0_NOR_1: &str = "ERR value is out of range, value must between 0 and 1";
const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
/// Redis's error for WAIT on a replica.
const WAIT_ON_REPLICA: &str = "ERR WAIT cannot be used with replica instances. Please also note that if a replica is configured to be writable \
     (which is not the default) writes to replicas are just local and are not propagated.";
/// Redis's error for WAITAOF on a replica.
const WAITAOF_ON_REPLICA: &str = "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local \
     and are not propagated.";
/// Redis's error for WAITAOF with `appendonly no`. Cairn returns it too, although it always has a log.
pub(crate) const NO_APPENDONLY: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

impl ReplicationState {
    /// Records that a shard has replied to this connection up to this index of its log.
    pub(crate) fn record_written(&mut self, replica: &Arc<Replica>, index: u64) {
        if index > 0 {
            self.written.record(replica, index);
        }
    }

    /// Creates the counter of replicas that have this connection's writes. Fails if another node now leads one of the
    /// shards that the connection wrote to.
    pub(crate) fn copy_counter(
        &mut self,
        node: &Arc<Service>,
        replica: &Arc<Replica>,
        call: WaitCall,
    ) -> Result<CopyCounter, &'static str> {
        let parts = self.written.parts(replica).map_err(|_| DEMOTED)?;
        Ok(CopyCounter::new(Arc::clone(node), parts, call))
    }

    /// Replies to a WAIT or WAITAOF inside a transaction with the current count, without waiting.
    pub(crate) fn count_now(&mut self, node: &Arc<Service>, replica: &Arc<Replica>, call: WaitCall, reply: &mut Reply) {
        match self.copy_counter(node, replica, call) {
            Ok(counter) => write_count(call.copies, counter.count(), reply),
            Err(why) => reply.error(why),
        }
    }
}

/// Writes the reply to WAIT or WAITAOF.
pub(crate) fn write_count(copies: Copies, count: Count, reply: &mut Reply) {
    if copies != Copies::Held {
        reply.array(2);
        reply.integer(i64::from(count.here));
    }
    reply.count(count.others);
}

fn then_wait(call: Result<WaitCall, ErrorLine>, reply: &mut Reply) -> Next {
    match call {
        Ok(call) => Next::Deferred(Deferred::Wait(call)),
        Err(why) => {
            reply.error(why);
            Next::Command
        }
    }
}

pub(crate) fn wait_command(
    node: &Service,
    client: &Client,
    replica: &Replica,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    // Redis checks the role first for WAIT, and last for WAITAOF.
    let call = refuses_to_count(client, replica, WAIT_ON_REPLICA).map_or_else(|| wait_call(node, arguments), Err);
    then_wait(call, reply)
}

pub(crate) fn waitaof_command(
    node: &Service,
    client: &Client,
    replica: &Replica,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    let call = waitaof_call(node, arguments);
    let call = call.and_then(|call| refuses_to_count(client, replica, WAITAOF_ON_REPLICA).map_or(Ok(call), Err));
    let misses_log = |call: &WaitCall| call.needs_log() && !node.config.current().appendonly;
    then_wait(call.and_then(|call| if misses_log(&call) { Err(NO_APPENDONLY.into()) } else { Ok(call) }), reply)
}

fn wait_call(node: &Service, arguments: Arguments<'_>) -> Result<WaitCall, ErrorLine> {
    let others = arguments.get(1).and_then(keyspace::parse_integer).ok_or(NOT_AN_INTEGER)?;
    let timeout = timeout_of(node, arguments.get(2))?;
    Ok(WaitCall { copies: Copies::Held, others: usize::try_from(others).unwrap_or(0), timeout })
}

fn waitaof_call(node: &Service, arguments: Arguments<'_>) -> Result<WaitCall, ErrorLine> {
    let here = match arguments.get(1).and_then(keyspace::parse_integer).ok_or(NOT_AN_INTEGER)? {
        0 => false,
        1 => true,
        _ => return Err(NEITHER_0_NOR_1.into()),
    };
    let others = arguments.get(2).and_then(keyspace::parse_integer);
    let others = others.and_then(|others| usize::try_from(others).ok()).ok_or(NOT_POSITIVE)?;
    Ok(WaitCall { copies: Copies::Stored { here }, others, timeout: timeout_of(node, arguments.get(3))? })
}

fn timeout_of(node: &Service, text: Option<&[u8]>) -> Result<Option<Duration>, ErrorLine> {
    let ms = commands::block_ms(text.unwrap_or_default(), node.clock.wall_ms());
    let ms = ms.map_err(CommandError::Timeout)?;
    Ok((ms > 0).then(|| Duration::from_millis(ms)))
}

/// Returns the error for WAIT or WAITAOF if this replica does not lead. `on_replica` is the error for a follower.
fn refuses_to_count(client: &Client, replica: &Replica, on_replica: &'static str) -> Option<ErrorLine> {
    let shard = &replica.shard;
    match shard.role.serving_state() {
        ServingState::Leading => None,
        ServingState::Following => Some(on_replica.into()),
        ServingState::Leaderless | ServingState::Awaiting => {
            shard.refusal().map(|why| ErrorLine::new(shard.role.not_applied_error(why, None, client.id)))
        }
    }
}
