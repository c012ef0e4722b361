//! The commands that a proxy client of a cluster cannot use.

use commands::{FeedCommand, Flags, Handler, NodeCommand, Spec};
use resp::Arguments;

use super::{ALL_KEYS_IN_TRANSACTION, ProxyState};
use crate::routing::cross_slot;
use crate::service::Service;
use crate::session::context::CommandContext;
use crate::session::transaction::MultiState;

const NO_MIGRATE: &str = "ERR MIGRATE is not available on proxy-port: use the normal port";
const NO_SYNC: &str = "ERR SYNC and PSYNC on proxy-port would copy only one shard of the cluster: copy all shards with \
    cairn-admin backup or cairn-admin import, or replicate one node of each shard on its normal port";
const NO_DIGEST: &str =
    "ERR DEBUG DIGEST on proxy-port would cover only one shard of the cluster: ask each master on its normal port";

impl ProxyState {
    /// Why a proxy client of a cluster cannot use a command; `None` if it can.
    pub(crate) fn refusal(
        &self,
        node: &Service,
        context: &CommandContext,
        multi: &MultiState,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> Option<&'static str> {
        node.control.serves_cluster().then_some(())?;
        match spec.handler {
            Handler::Node(NodeCommand::Migrate) => Some(NO_MIGRATE),
            Handler::Node(NodeCommand::Feed(FeedCommand::Sync | FeedCommand::PSync)) => {
                self.is_proxy_of_other_shards(node).then_some(NO_SYNC)
            }
            Handler::Node(NodeCommand::Save | NodeCommand::BackgroundSave) if multi.is_open() => {
                self.is_proxy_of_other_shards(node).then_some(ALL_KEYS_IN_TRANSACTION)
            }
            _ if spec.flags.contains(Flags::NEEDS_SINGLE_SHARD) => {
                node.control.shard_map().is_none_or(|shard_map| shard_map.shards().len() > 1).then_some(NO_DIGEST)
            }
            // These run as transactions across shards.
            _ if commands::uses_unnamed_keys(spec, arguments) => None,
            _ => cross_slot::in_cluster(spec, arguments, context.open_databases()),
        }
    }
}
