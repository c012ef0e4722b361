//! Commands that reach a node while it starts.
//!
//! After a restart, clients still believe that the node is the master of its slots, and most clients report `-LOADING`
//! as a failure. So the node holds their commands until it knows the cluster, and then redirects them to the master.
//! The commands of a proxy client wait too, with or without a cluster, and are then forwarded.
//!
//! A cluster node that has not joined yet holds the commands that need the cluster's users, or that the join would undo.
//!
//! A server that may have lost its directory holds the commands on data until its replicas could have superseded it.

use std::time::Duration;

use commands::{AclCommand, ClusterCommand, Handler, NodeCommand, PubSubCommand, SessionCommand, Spec};
use raft::Clock;
use resp::Arguments;

use crate::client::registry::Client;
use crate::service::Service;
use crate::session::Next;
use crate::session::command_kind::{changes_functions, is_on_data};
use crate::session::proxy::ProxyState;
use crate::session::rejection::{Rejection, Stop};
use crate::session::routing::Routing;
use crate::session::server::config::sets_shared_directive;

/// Commands are held only during this time after the start of the process.
const HELD_WITHIN_MS: u64 = 5000;

/// Whether a command waits for the node's startup to progress, instead of being refused.
pub(crate) fn waits_for_start(
    node: &Service,
    client: &Client,
    routing: &mut Routing,
    proxy: &ProxyState,
    spec: &Spec,
    arguments: Arguments<'_>,
) -> bool {
    let control = &node.control;
    // A replica that joined now would follow this server even after it is superseded.
    let adds_replica = matches!(spec.handler, Handler::Node(NodeCommand::ShardJoin)) && arguments.len() == 1;
    if (is_on_data(spec) || adds_replica) && control::may_have_lost_directory(control) {
        return true;
    }
    if proxy.is_proxy_client() {
        let is_loading = !control.is_loaded() || node.persistence.loading.is_on();
        return is_loading && (spec.has_keys() || spec.uses_data()) && is_within_proxy_timeout(node, routing);
    }
    if control.cluster().is_none() || client.is_backend() {
        return false;
    }
    let is_needed = match spec.handler {
        Handler::Cluster(ClusterCommand::Slots | ClusterCommand::Shards | ClusterCommand::Nodes) => {
            routing.snapshot().adapter.is_none()
        }
        _ => {
            spec.has_keys()
                && !control.is_loaded()
                && master_elsewhere(client, routing, proxy, spec, arguments).is_none()
        }
    };
    is_needed && has_just_started(node)
}

/// Like [`waits_for_start`], for a command that is unknown so far.
pub(super) fn waits_for_modules(node: &Service, client: &Client, routing: &mut Routing, proxy: &ProxyState) -> bool {
    match proxy.is_proxy_client() {
        true => is_within_proxy_timeout(node, routing),
        false => node.control.cluster().is_some() && !client.is_backend() && has_just_started(node),
    }
}

/// Whether other nodes would run a command for this client, or it changes what all nodes share.
pub(super) fn needs_cluster(
    node: &Service,
    client: &Client,
    proxy: &ProxyState,
    spec: &Spec,
    arguments: Arguments<'_>,
) -> bool {
    use AclCommand::{DeleteUser, Load, SetUser};
    use NodeCommand::{Acl, ConfigSet, IndexChange, ModuleChange};
    match spec.handler {
        Handler::Node(Acl(SetUser | DeleteUser | Load) | ModuleChange | IndexChange) => true,
        Handler::Node(ConfigSet) => sets_shared_directive(node, client, proxy.is_proxy_client(), arguments),
        _ if changes_functions(spec) || spec.is_query() => !client.is_backend(),
        _ => proxy.is_proxy_client() && (is_on_data(spec) || spec.fans_out()),
    }
}

/// Like [`needs_cluster`], but includes PUBLISH, which works without a cluster too.
pub(super) fn reaches_other_nodes(
    node: &Service,
    client: &Client,
    proxy: &ProxyState,
    spec: &Spec,
    arguments: Arguments<'_>,
) -> bool {
    matches!(spec.handler, Handler::Session(SessionCommand::PubSub(PubSubCommand::Publish { is_sharded: false })))
        || needs_cluster(node, client, proxy, spec, arguments)
}

/// Holds a command until the node has joined its cluster, and rejects it after `proxy-timeout`.
pub(super) fn wait_for_join(node: &Service, routing: &mut Routing) -> Stop {
    match is_within_proxy_timeout(node, routing) {
        true => Stop::Wait(Next::Start),
        false if node.control.is_loaded() => Rejection::Joining.into(),
        false => Rejection::Loading.into(),
    }
}

fn is_within_proxy_timeout(node: &Service, routing: &mut Routing) -> bool {
    routing.waited_for_start(node.clock.monotonic_ns()) < Duration::from_millis(node.config.current().proxy_timeout_ms)
}

fn has_just_started(node: &Service) -> bool {
    let started_ms = node.process.started_ms;
    !node.control.is_quarantined() && (started_ms..started_ms + HELD_WITHIN_MS).contains(&node.clock.wall_ms())
}

/// Returns the MOVED error for a command whose slot has another master; otherwise `None`.
pub(crate) fn master_elsewhere(
    client: &Client,
    routing: &Routing,
    proxy: &ProxyState,
    spec: &Spec,
    arguments: Arguments<'_>,
) -> Option<String> {
    let adapter = routing.snapshot().adapter.as_ref().filter(|_| !proxy.is_proxy_client() && !client.is_backend())?;
    adapter.moved_elsewhere(commands::slot_of(spec, arguments).ok()??, client.transport)
}
