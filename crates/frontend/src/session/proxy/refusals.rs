//! The commands that a proxy client of a cluster cannot use.

use commands::{FeedCommand, Handler, NodeCommand, PubSubCommand, SessionCommand, Spec, Subscribed};
use resp::Arguments;
use slot::Slot;

use super::{ALL_KEYS_IN_TRANSACTION, ProxyState};
use crate::service::Service;
use crate::session::command_kind::is_debug_digest;
use crate::session::context::CommandContext;
use crate::session::routing::{Routing, cross_slot};
use crate::session::transaction::MultiState;

const NO_TRACKING: &str =
    "ERR CLIENT TRACKING is not available on proxy-port: use a client that knows clusters, on the normal port";
const NO_MIGRATE: &str = "ERR MIGRATE is not available on proxy-port: use the normal port";
const NO_SYNC: &str = "ERR SYNC and PSYNC on proxy-port would copy only one shard of the cluster: copy all shards with \
    cairn-admin backup or cairn-admin import, or replicate one node of each shard on its normal port";
const NO_DIGEST: &str =
    "ERR DEBUG DIGEST on proxy-port would cover only one shard of the cluster: ask each master on its normal port";
const NO_LOCAL_REPLICA: &str =
    "ERR this node has no replica of the channel's shard: use SUBSCRIBE and PUBLISH, which reach all nodes";

impl ProxyState {
    /// Why a proxy client of a cluster cannot use a command; `None` if it can.
    pub(crate) fn refusal(
        &self,
        node: &Service,
        context: &CommandContext,
        routing: &Routing,
        multi: &MultiState,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> Option<&'static str> {
        node.control.serves_cluster().then_some(())?;
        let is_on = |word: Option<&[u8]>| word.is_some_and(|word| word.eq_ignore_ascii_case(b"on"));
        match spec.handler {
            Handler::Session(SessionCommand::ClientTracking) if is_on(arguments.get(2)) => Some(NO_TRACKING),
            Handler::Node(NodeCommand::Migrate) => Some(NO_MIGRATE),
            Handler::Node(NodeCommand::Feed(FeedCommand::Sync | FeedCommand::PSync)) => {
                self.is_proxy_of_other_shards(node).then_some(NO_SYNC)
            }
            Handler::Node(NodeCommand::Save | NodeCommand::BackgroundSave) if multi.is_open() => {
                self.is_proxy_of_other_shards(node).then_some(ALL_KEYS_IN_TRANSACTION)
            }
            Handler::Read(_) if is_debug_digest(spec) => {
                node.control.shard_map().is_none_or(|shard_map| shard_map.shards().len() > 1).then_some(NO_DIGEST)
            }
            Handler::Session(SessionCommand::PubSub(PubSubCommand::Subscribe(Subscribed::ShardedChannel))) => {
                let is_heard = |channel| routing.snapshot().shows(Slot::of_key(channel));
                (!arguments.iter().skip(1).all(is_heard)).then_some(NO_LOCAL_REPLICA)
            }
            // These run as transactions across shards.
            _ if commands::uses_unnamed_keys(spec, arguments) => None,
            _ => cross_slot::in_cluster(spec, arguments, context.open_databases()),
        }
    }
}
