//! Commands about the server. This file dispatches them, and implements ROLE, INFO, DEBUG SLEEP and SHUTDOWN.

pub(crate) mod admin;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod memory;
pub(crate) mod save;

use std::sync::Arc;
use std::time::Duration;

use commands::{MigrateArgs, NodeCommand};
use raft::Clock;
use resp::{Arguments, Reply};
use shard::Replica;

use super::auth::users::acl_command;
use super::blocking::client_unblock;
use super::client::list::{client_pause, client_unpause};
use super::diagnostics::diagnostics_command;
use super::info::info;
use super::modules;
use super::proxy::ProxyState;
use super::proxy::backend::is_backend_on_hidden_replica;
use super::replication::failover::failover_command;
use super::replication::replica_of::parse_source;
use super::replication::shard_copy;
use super::replication::wait::{wait_command, waitaof_command};
use super::routing::Routing;
use super::{Deferred, Exchange, Next, Session};
use crate::client::registry::Client;
use crate::replication::roles::Replication;
use crate::routing::node_facts::Facts;
use crate::service::Service;
use config::{ConfigChange, config_get, config_rewrite, config_set};
use memory::{malloc_stats, memory_doctor, memory_purge, memory_stats};
use save::{HIDDEN_LEADER, background_save, begin_save, snapshot_in_background};

impl Session {
    pub(super) fn node_command(&mut self, command: NodeCommand, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        match command {
            NodeCommand::Info => {
                info(&self.node, &self.client, &self.replica, self.proxy.is_proxy_client(), arguments, reply)
            }
            NodeCommand::ConfigGet => config_get(&self.node, self.proxy.is_proxy_client(), arguments, reply),
            NodeCommand::ConfigSet | NodeCommand::ConfigResetStat | NodeCommand::ConfigRewrite => {
                return self.change_config(command, arguments, reply);
            }
            NodeCommand::ConfigHelp => commands::write_help("CONFIG", reply),
            NodeCommand::Command
            | NodeCommand::CommandCount
            | NodeCommand::CommandList
            | NodeCommand::CommandInfo
            | NodeCommand::CommandDocs
            | NodeCommand::CommandGetKeys
            | NodeCommand::CommandGetKeysAndFlags
            | NodeCommand::CommandHelp => {
                commands::describe(command, arguments, &control::loaded_modules(&self.node.control), reply)
            }
            NodeCommand::ClientList => self.client_list(arguments, reply),
            NodeCommand::ClientKill => return self.client_kill(arguments, reply),
            NodeCommand::ClientPause => client_pause(&self.node, arguments, reply),
            NodeCommand::ClientUnblock => return client_unblock(&self.node, arguments, reply),
            NodeCommand::ClientUnpause => client_unpause(&self.node, reply),
            NodeCommand::Acl(command) => {
                return acl_command(&self.node, &self.context, &self.login, command, arguments, reply);
            }
            NodeCommand::Observe(command) => diagnostics_command(&self.node, &self.routing, command, arguments, reply),
            NodeCommand::ShardCopy(command) => return shard_copy::begin(command, arguments, reply),
            NodeCommand::Admin(command) => return admin::begin(command, arguments, reply),
            NodeCommand::AdminHelp => commands::write_help("ADMIN", reply),
            NodeCommand::ModuleHelp => commands::write_help("MODULE", reply),
            NodeCommand::ModuleList => control::loaded_modules(&self.node.control).write_list(reply),
            NodeCommand::ModuleChange => return modules::begin(arguments, reply),
            NodeCommand::IndexChange => return self.begin_index_change(arguments, reply),
            NodeCommand::Cursor => self.cursor_command(arguments, reply),
            NodeCommand::Role => role(&self.node, &self.client, &self.routing, &self.proxy, reply),
            NodeCommand::Failover => failover_command(&self.node, arguments, reply),
            NodeCommand::ReplicaOf => match parse_source(&self.node, arguments) {
                Ok(source) => return Next::Deferred(Deferred::Follow(source)),
                Err(why) => reply.error(why),
            },
            NodeCommand::Feed(command) => return self.replication.announced.command(command, arguments, reply),
            NodeCommand::ShardJoin => self.node.invite(&self.client, arguments, reply),
            NodeCommand::Wait => return wait_command(&self.node, &self.client, &self.replica, arguments, reply),
            NodeCommand::WaitAof => return waitaof_command(&self.node, &self.client, &self.replica, arguments, reply),
            NodeCommand::Time => commands::write_time(self.node.clock.wall_us(), reply),
            NodeCommand::Migrate => match MigrateArgs::parse(arguments) {
                Ok(migration) => return Next::Deferred(Deferred::Migrate(Box::new(migration))),
                Err(error) => reply.error(error.to_string()),
            },
            NodeCommand::Save | NodeCommand::BackgroundSave
                if is_backend_on_hidden_replica(&self.node, &self.client, &self.replica) =>
            {
                reply.error(HIDDEN_LEADER)
            }
            NodeCommand::Save => return begin_save(&self.node, reply),
            NodeCommand::BackgroundSave => background_save(&self.node, &self.replica, arguments, reply),
            NodeCommand::BackgroundRewrite => snapshot_in_background(&self.replica, reply),
            NodeCommand::LastSave => reply.integer(i64::try_from(self.node.last_save_seconds()).unwrap_or(i64::MAX)),
            NodeCommand::MemoryDoctor => memory_doctor(&self.node, reply),
            NodeCommand::MemoryStats => memory_stats(&self.node, reply),
            NodeCommand::MemoryMallocStats => malloc_stats(&self.node, reply),
            NodeCommand::MemoryPurge => memory_purge(&self.node, reply),
            NodeCommand::MemoryHelp => commands::write_help("MEMORY", reply),
            NodeCommand::DebugSetLocal => return debug_set_local(self.context.database(), arguments),
            NodeCommand::DebugSleep => return debug_sleep(arguments),
            NodeCommand::Shutdown => return shutdown(&self.node, arguments, reply),
        }
        Next::Command
    }

    /// Runs CONFIG SET, RESETSTAT or REWRITE.
    fn change_config(&self, command: NodeCommand, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
        match command {
            _ if self.proxy.is_proxy_client() => {
                return ConfigChange::begin(&self.node, &self.client, command, arguments, reply);
            }
            NodeCommand::ConfigResetStat => {
                self.node.reset_stats();
                reply.ok();
            }
            NodeCommand::ConfigRewrite => config_rewrite(&self.node, reply),
            _ => return config_set(&self.node, &self.client, &self.replica, arguments, reply),
        }
        Next::Command
    }
}

/// Begins DEBUG SLEEP. The time in seconds is the longest prefix of the argument that parses as a number, or 0 if none
/// does.
fn debug_sleep(arguments: Arguments<'_>) -> Next {
    const DIGITS_MAX: usize = 32;
    let word = arguments.get(2).unwrap_or_default();
    let number = |end| std::str::from_utf8(&word[..end]).ok()?.parse::<f64>().ok();
    let seconds = (1..=word.len().min(DIGITS_MAX)).rev().find_map(number);
    Next::Deferred(Deferred::Sleep(Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default()))
}

/// Finishes DEBUG SLEEP: this node's replica applies no log entries for `time`.
pub(super) async fn finish_sleep(replica: &Replica, time: Duration, reply: &mut Reply) {
    replica.machine.sleep(time).await;
    reply.ok();
}

fn debug_set_local(database: usize, arguments: Arguments<'_>) -> Next {
    let [key, value] = [2, 3].map(|at| arguments.get(at).unwrap_or_default().to_vec());
    Next::Deferred(Deferred::WriteLocally(Box::new(shard::LocalWrite { database, key, value })))
}

/// Finishes DEBUG SET-LOCAL, on the node's replica of the key's shard.
pub(super) async fn finish_local_write(node: &Service, write: shard::LocalWrite, reply: &mut Reply) {
    let slot = slot::Slot::of_key(&write.key);
    match node.control.replicas().iter().find(|replica| replica.shard.applied.summary().fence.serves(slot)) {
        Some(replica) => {
            replica.machine.write_locally(write).await;
            reply.ok();
        }
        None => reply.error("ERR This node has no replica of the key's shard"),
    }
}

fn role(node: &Service, client: &Client, routing: &Routing, proxy: &ProxyState, reply: &mut Reply) {
    if proxy.is_proxy_client() {
        return Replication::for_proxy_client(node).write(reply);
    }
    if let Some(adapter) = &routing.snapshot().adapter {
        return adapter.role(client.transport, &Facts::of(&node.control), reply);
    }
    Replication::of(node, client.transport).write(reply);
}

/// Runs SHUTDOWN. Acknowledged writes are already in the log, so SAVE and NOSAVE only decide whether an RDB file is
/// written. The node always transfers the leadership of its shards first, so the option FAILOVER adds nothing.
fn shutdown(node: &Service, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
    const KNOWN: [&[u8]; 7] = [b"nosave", b"save", b"now", b"force", b"safe", b"failover", b"abort"];
    let is_known = |option: &[u8]| KNOWN.iter().any(|word| option.eq_ignore_ascii_case(word));
    let options = || arguments.iter().skip(1);
    let has = |word: &[u8]| options().any(|option| option.eq_ignore_ascii_case(word));
    let is_abort = |option: &[u8]| option.eq_ignore_ascii_case(b"abort");
    let contradicts = (has(b"save") && has(b"nosave")) || (has(b"abort") && !options().all(is_abort));
    if contradicts || !options().all(is_known) {
        reply.error("ERR syntax error");
        return Next::Command;
    }
    if has(b"abort") {
        reply.error("ERR No shutdown in progress.");
        return Next::Command;
    }
    let in_cluster = node.control.cluster().is_some();
    if has(b"failover") && !in_cluster {
        reply.error("ERR SHUTDOWN FAILOVER is only supported in cluster mode.");
        return Next::Command;
    }
    let has_slots = |replica: &Arc<Replica>| replica.leads() && replica.shard.applied.serves_any();
    if has(b"safe") && !has(b"force") && in_cluster && node.control.served().iter().any(has_slots) {
        tracing::warn!("SHUTDOWN SAFE was refused: this node is a master with slots");
        reply.error("ERR Errors trying to SHUTDOWN. Check logs.");
        return Next::Command;
    }
    let saves = !has(b"nosave") && (has(b"save") || !node.config.current().save.is_empty());
    if saves && node.has_data_to_save() {
        return Next::Deferred(Deferred::Shutdown { is_forced: has(b"force") });
    }
    node.shutdown.request();
    Next::Close
}

pub(super) async fn finish_shutdown(node: &Service, client: &Client, is_forced: bool, exchange: &mut Exchange) {
    if node.save_file().await.is_err() && !is_forced {
        return exchange.reply.error("ERR Errors trying to SHUTDOWN. Check logs.");
    }
    node.shutdown.request();
    node.kill(client);
}
