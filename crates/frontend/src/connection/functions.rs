//! FUNCTION LOAD, DELETE, FLUSH and RESTORE: proposes the next version of the function libraries, and retries if
//! another change wins. In a cluster the topology stores the libraries; without a cluster, the only shard does.

use std::sync::Arc;

use shard::{FUNCTIONS_CHANGED, Functions};
use topology::{FUNCTIONS_BYTES_MAX, Refusal};

use super::Connection;
use crate::error_reply::ErrorKind;
use crate::functions::current_functions;
use crate::session::{FunctionChange, SCRIPTS_NOT_YET};

/// How often a change of the libraries is attempted if concurrent changes keep winning.
pub(super) const TRIES_MAX: usize = 20;

const NEEDS_UPGRADE: &str =
    "ERR an earlier release cannot compile this library: upgrade all nodes first, and set hold-formats to no";

/// The outcome of a proposed version.
pub(super) enum ProposalOutcome {
    Accepted,
    /// Another client has changed the libraries meanwhile.
    Changed,
    /// The version was refused. Holds the encoded reply.
    Refused(Vec<u8>),
}

impl Connection {
    pub(super) async fn change_functions(&mut self, change: &FunctionChange) {
        for _ in 0..TRIES_MAX {
            let current = match current_functions(&self.io.node, &self.session.replica) {
                Ok(current) => current,
                Err(why) => return self.exchange.reply.error(why),
            };
            let next = match change.apply(&current.libraries) {
                Ok(libraries) => current.changed(libraries),
                Err(_) if self.is_made_by_other_node(change, &current) => {
                    control::functions_are_everywhere(&self.io.node.control, current.version).await;
                    return change.write(&mut self.exchange.reply);
                }
                Err(why) => return self.exchange.reply.error(why),
            };
            // An earlier release may have stored more. Such libraries can still be deleted.
            if next.payload.len() > FUNCTIONS_BYTES_MAX.max(current.payload.len()) {
                return self.exchange.reply.error(format!("ERR {}", Refusal::FunctionsTooLarge));
            }
            if next.payload.len() > current.payload.len()
                && !self.session.replica.shard.limits.headroom.admits_metadata(next.payload.len())
            {
                return self.exchange.reply.error(shard::NODE_OOM);
            }
            if next.format() > current.format()
                && !control::all_read_entries_of(&self.io.node.control, next.format()).await
            {
                return self.exchange.reply.error(NEEDS_UPGRADE);
            }
            match self.propose_functions(&next).await {
                ProposalOutcome::Accepted => {
                    self.io.node.scripts.function_changes.acknowledge(&change.names(&next), &next.changed_in);
                    return change.write(&mut self.exchange.reply);
                }
                ProposalOutcome::Changed => (),
                ProposalOutcome::Refused(reply) => return self.exchange.reply.raw(&reply),
            }
        }
        self.exchange.reply.error(FUNCTIONS_CHANGED);
    }

    /// Whether another master may already have made this change, because a cluster client sends it to every master. If
    /// so, this node acknowledges the change too.
    fn is_made_by_other_node(&self, change: &FunctionChange, current: &Functions) -> bool {
        self.io.node.control.cluster().is_some()
            && !self.session.proxy.is_proxy_client()
            && !self.session.client.is_backend()
            && change.is_made(&current.libraries)
            && self.io.node.scripts.function_changes.acknowledge(&change.names(current), &current.changed_in)
    }

    pub(super) async fn propose_functions(&mut self, next: &Functions) -> ProposalOutcome {
        match self.io.node.control.cluster() {
            Some(_) => self.propose_to_cluster(next).await,
            None => self.propose_to_shard(next).await,
        }
    }

    async fn propose_to_shard(&mut self, next: &Functions) -> ProposalOutcome {
        if !self.session.replica.shard.formats.allows(Functions::format_of(&next.payload)) {
            return ProposalOutcome::Refused(format!("-{SCRIPTS_NOT_YET}\r\n").into_bytes());
        }
        self.exchange.staged.functions(next.version, &next.payload);
        let reply = self.run_staged().await;
        match ErrorKind::of(&reply) {
            None if reply.starts_with(b"+") => ProposalOutcome::Accepted,
            Some(ErrorKind::FunctionsChanged) => ProposalOutcome::Changed,
            _ => ProposalOutcome::Refused(reply),
        }
    }

    /// Proposes the version to the metadata group. The change is committed once the topology has it. The reply waits
    /// for a limited time until every shard has the change.
    async fn propose_to_cluster(&self, next: &Functions) -> ProposalOutcome {
        let control = Arc::clone(&self.io.node.control);
        match control::change_functions(&control, next.version, &next.payload).await {
            Ok(Ok(_)) => {
                control::functions_are_everywhere(&control, next.version).await;
                ProposalOutcome::Accepted
            }
            Ok(Err(Refusal::FunctionsChanged(_))) => ProposalOutcome::Changed,
            Ok(Err(refusal)) => ProposalOutcome::Refused(format!("-ERR {refusal}\r\n").into_bytes()),
            Err(_) => {
                let reply = b"-UNCERTAIN the functions or the indexes may or may not have been changed\r\n";
                ProposalOutcome::Refused(reply.to_vec())
            }
        }
    }
}
