//! Blocking commands: what the session prepares before the connection waits; and CLIENT UNBLOCK.

use std::sync::Arc;
use std::time::Duration;

use commands::Spec;
use raft::Clock;
use resp::{ArgumentRanges, Arguments, Reply, parse_stored};
use shard::{STALLED_AFTER_NS, Shard, UnblockOutcome, UnblockReason, WAITERS_OOM, WaiterClaim};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Deferred, Exchange, Next, Session};
use crate::client::registry::{Client, WaitsOn, end_once};
use crate::invalidations::StaleKeys;
use crate::service::Service;

/// A command that waits for a key if it finds nothing.
pub(crate) struct BlockingCommand {
    pub(crate) spec: &'static Spec,
    /// How long the command may block; `None` means forever.
    pub(crate) timeout: Option<Duration>,
    /// For a read-only command, the data that apply needs to run it. `None` for a write, which is staged instead.
    pub(crate) reads: Option<DeferredRead>,
    pub(crate) claim: WaiterClaim,
}

impl BlockingCommand {
    /// Waits for the command in the forward queue.
    pub(super) fn forwarded(spec: &'static Spec, claim: WaiterClaim) -> Next {
        Next::Deferred(Deferred::Blocking(Box::new(Self { spec, timeout: None, reads: None, claim })))
    }
}

/// A blocking command that only reads, and has found nothing so far.
pub(crate) struct DeferredRead {
    pub(crate) database: u8,
    pub(crate) raw: Vec<u8>,
    /// The client accepts stale data from a follower.
    pub(crate) stale: bool,
    /// For a tracking client: the keys to invalidate right after the reply.
    pub(crate) untracked: Option<StaleKeys>,
}

/// A deferred CLIENT UNBLOCK. It is not known yet whether the target client gets an element first.
pub(crate) enum Unblock {
    /// The client's command is in a log entry that is not applied yet.
    InFlight { client: Arc<Client>, shard: Arc<Shard>, leaving: UnblockReason },
    /// The proxy has forwarded the command. Its connection clears the reason if the command gets data after all.
    Forwarded(Arc<watch::Sender<Option<UnblockReason>>>),
}

impl Session {
    /// Stages a write that may block the client. Nothing else is staged with it.
    pub(super) fn stage_blocking(
        &self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        timeout: Option<Duration>,
        exchange: &mut Exchange,
    ) -> Next {
        if exchange.must_wait() {
            return Next::Replies;
        }
        let Some(claim) = WaiterClaim::new(&self.node.stats.memory, arguments) else {
            exchange.reply.error(WAITERS_OOM);
            return Next::Command;
        };
        exchange.staged.write_or_block(self.context.database_byte(), arguments.raw());
        Next::Deferred(Deferred::Blocking(Box::new(BlockingCommand { spec, timeout, reads: None, claim })))
    }

    /// Defers a blocking read that has found nothing. A client that has sent READONLY stays blocked when another
    /// replica becomes the leader, as in Valkey.
    pub(super) fn defer_read(
        &self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        timeout: Option<Duration>,
        stale: bool,
        reply: &mut Reply,
    ) -> Next {
        let Some(claim) = WaiterClaim::new(&self.node.stats.memory, arguments) else {
            reply.error(WAITERS_OOM);
            return Next::Command;
        };
        let stale = stale || self.routing.is_read_only();
        let untracked = self.tracking.stale_after_wait(spec, arguments);
        let reads = Some(DeferredRead {
            database: self.context.database_byte(),
            raw: arguments.raw().to_vec(),
            stale,
            untracked,
        });
        Next::Deferred(Deferred::Blocking(Box::new(BlockingCommand { spec, timeout, reads, claim })))
    }

    /// The error for a command that has waited, if the user has lost the permission for it meanwhile. The shard itself
    /// checks the writes that are blocked there.
    pub(crate) fn revoked(&self, spec: &Spec, raw: &[u8]) -> Option<String> {
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(raw, &mut ranges).expect("it was a command that decoded");
        let revoked = self.node.auth.acl_log.revoked(self.client.id, self.context.database_byte(), spec, arguments)?;
        (revoked.log)(self.node.clock.wall_ms());
        Some(revoked.error)
    }
}

impl Unblock {
    /// Waits for the outcome, and replies whether the client was unblocked.
    pub(super) async fn finish(self, reply: &mut Reply) {
        // Within this time any entry in flight has an outcome, except a very large one.
        let within = Duration::from_nanos(2 * STALLED_AFTER_NS);
        let is_unblocked = match self {
            Self::InFlight { client, shard, leaving } => {
                timeout(within, unblock_after_apply(&client, &shard, leaving)).await == Ok(UnblockOutcome::Yes)
            }
            Self::Forwarded(ending) => {
                drop(timeout(within, ending.closed()).await);
                ending.borrow().is_some()
            }
        };
        reply.integer(i64::from(is_unblocked));
    }
}

/// Waits until the entry in flight is applied, and unblocks the client if it is still blocked then.
async fn unblock_after_apply(client: &Client, shard: &Shard, leaving: UnblockReason) -> UnblockOutcome {
    loop {
        let advanced = shard.applied.advanced();
        tokio::pin!(advanced);
        advanced.as_mut().enable();
        match shard.unblock(client.id, leaving) {
            UnblockOutcome::NotYet => advanced.await,
            ended => return ended,
        }
    }
}

pub(super) fn client_unblock(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
    // Parse the TIMEOUT or ERROR argument before the client id, as Valkey does.
    let leaving = match arguments.get(3).filter(|_| arguments.len() == 4) {
        None => UnblockReason::Timeout,
        Some(word) if word.eq_ignore_ascii_case(b"timeout") => UnblockReason::Timeout,
        Some(word) if word.eq_ignore_ascii_case(b"error") => UnblockReason::Error,
        Some(_) => {
            reply.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
            return Next::Command;
        }
    };
    let Some(id) = arguments.get(2).and_then(keyspace::parse_integer) else {
        reply.error("ERR value is not an integer or out of range");
        return Next::Command;
    };
    let client = u64::try_from(id).ok().and_then(|id| node.clients.get(id));
    let waits_on = |client: &Arc<Client>| client.blocking.waits_on.lock().clone();
    let Some((client, waits_on)) = client.and_then(|client| Some((Arc::clone(&client), waits_on(&client)?))) else {
        reply.integer(0);
        return Next::Command;
    };
    match waits_on {
        WaitsOn::Key(shard) => match shard.unblock(client.id, leaving) {
            UnblockOutcome::NotYet => {
                return Next::Deferred(Deferred::Unblock(Box::new(Unblock::InFlight { client, shard, leaving })));
            }
            ended => reply.integer(i64::from(ended == UnblockOutcome::Yes)),
        },
        WaitsOn::Copies(ending) => match end_once(&ending, leaving) {
            true if client.blocking.forwarded.lock().is_some() => {
                return Next::Deferred(Deferred::Unblock(Box::new(Unblock::Forwarded(ending))));
            }
            has_ended => reply.integer(i64::from(has_ended)),
        },
    }
    Next::Command
}
