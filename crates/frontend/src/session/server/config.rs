//! CONFIG GET, SET, RESETSTAT and REWRITE. On the proxy port they treat all nodes as one server.

use commands::NodeCommand;
use config::{Plan, ProxyPlan};
use control::ConfigCommand;
use resp::{Arguments, Reply};
use shard::{Replica, WriteRefusal};

use crate::client::registry::Client;
use crate::not_done::error_line;
use crate::service::Service;
use crate::session::{Deferred, Next};

/// A CONFIG command of a proxy client that applies to all nodes.
pub(crate) struct ConfigChange {
    command: ConfigCommand,
    /// For CONFIG SET: its directives.
    plan: Option<ProxyPlan>,
}

impl ConfigChange {
    /// Begins CONFIG SET, RESETSTAT or REWRITE of a proxy client.
    pub(crate) fn begin(
        node: &Service,
        client: &Client,
        command: NodeCommand,
        arguments: Arguments<'_>,
        reply: &mut Reply,
    ) -> Next {
        let change = match command {
            NodeCommand::ConfigResetStat => Ok(Self { command: ConfigCommand::ResetStat, plan: None }),
            NodeCommand::ConfigRewrite => Ok(Self { command: ConfigCommand::Rewrite, plan: None }),
            _ => pairs_of(arguments).map_err(str::to_owned).and_then(|pairs| {
                let plan = node.config.plan_for_proxy(&pairs, client.is_local()).map_err(|why| why.to_string())?;
                Ok(Self { command: ConfigCommand::Set, plan: Some(plan) })
            }),
        };
        match change {
            Ok(change) => return Next::Deferred(Deferred::ConfigChange(Box::new(change))),
            Err(why) => reply.error(why),
        }
        Next::Command
    }

    /// Runs the command on all nodes. The directives that stay local change only after that has succeeded.
    pub(crate) async fn finish(self, node: &Service, reply: &mut Reply) {
        let (local, shared) = self.plan.map(|plan| (plan.local, plan.shared)).unzip();
        if shared.as_ref().is_none_or(|shared| !shared.is_empty())
            && let Err(why) =
                Box::pin(control::configure_all(&node.control, self.command, shared.unwrap_or_default())).await
        {
            return reply.error(error_line(why));
        }
        local.iter().for_each(|plan| node.change_settings(plan));
        if self.command == ConfigCommand::ResetStat && node.control.upstream().is_some() {
            node.reset_stats();
        }
        reply.ok();
    }
}

/// Whether a CONFIG SET is valid, and changes what the node shares with its shard or, on the proxy port, with all nodes.
pub(crate) fn sets_shared_directive(
    node: &Service,
    client: &Client,
    is_proxied: bool,
    arguments: Arguments<'_>,
) -> bool {
    let Ok(pairs) = pairs_of(arguments) else { return false };
    match is_proxied {
        true => node.config.plan_for_proxy(&pairs, client.is_local()).is_ok_and(|plan| !plan.shared.is_empty()),
        false => node.config.plan(&pairs, client.is_local()).is_ok_and(|plan| !plan.named_of_shard().is_empty()),
    }
}

pub(crate) fn config_get(node: &Service, is_proxy_client: bool, arguments: Arguments<'_>, reply: &mut Reply) {
    let patterns: Vec<&[u8]> = arguments.iter().skip(2).collect();
    let found = if is_proxy_client { node.config.show_to_proxy(&patterns) } else { node.config.get(&patterns) };
    reply.map(found.len());
    for (name, value) in found {
        reply.bulk(name);
        reply.bulk(value);
    }
}

/// Runs CONFIG SET. Settings of the shard go through its log first. The node-local settings change once that entry is
/// applied.
pub(crate) fn config_set(
    node: &Service,
    client: &Client,
    replica: &Replica,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    let plan = pairs_of(arguments).map_err(str::to_owned);
    match plan.and_then(|pairs| node.config.plan(&pairs, client.is_local()).map_err(|why| why.to_string())) {
        Err(why) => reply.error(why),
        Ok(plan) if leaves_shard_as_it_is(node, replica, &plan) => {
            node.change_settings(&plan);
            reply.ok();
        }
        Ok(plan) if let Err(why) = control::check_settings_format(replica, plan.named_of_shard()) => {
            reply.error(error_line(why))
        }
        Ok(plan) if plan.shard().is_empty() => return Next::Deferred(Deferred::Config(Box::new(plan))),
        Ok(plan) => match replica.shard.refusal() {
            Some(why) if why != WriteRefusal::ReadOnly => reply.error(why.error()),
            // Defer the change: a follower has to ask its leader to propose it.
            _ => return Next::Deferred(Deferred::Config(Box::new(plan))),
        },
    }
    Next::Command
}

/// A directive and its value, as the client has sent them.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// The directives and values of a CONFIG SET.
fn pairs_of(arguments: Arguments<'_>) -> Result<Vec<Pair<'_>>, &'static str> {
    if !arguments.len().is_multiple_of(2) {
        return Err("ERR wrong number of arguments for 'config|set' command");
    }
    let words: Vec<&[u8]> = arguments.iter().skip(2).collect();
    Ok(words.as_chunks().0.iter().map(|&[name, value]| (name, value)).collect())
}

/// Whether it is certain that the plan changes no setting of the shard. Only a leader with a lease knows the newest
/// values.
fn leaves_shard_as_it_is(node: &Service, replica: &Replica, plan: &Plan) -> bool {
    let is_current = || replica.leads() && node.control.holds_lease(replica) && node.config.shard_edits().is_empty();
    plan.named_of_shard().is_empty()
        || is_current() && control::has_settings(&node.control, replica, plan.named_of_shard())
}

/// Finishes CONFIG SET on a replica that may lag behind: the replica catches up, and its leader proposes the settings
/// of the shard.
pub(crate) async fn config_set_by_leader(node: &Service, replica: &Replica, plan: &Plan, reply: &mut Reply) {
    match control::set_by_leader(&node.control, replica, plan.named_of_shard()).await {
        Ok(()) => {
            node.change_settings(plan);
            reply.ok();
        }
        Err(why) => reply.error(error_line(why)),
    }
}

pub(crate) fn config_rewrite(node: &Service, reply: &mut Reply) {
    match node.config.rewrite_file() {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.to_string()),
    }
}
