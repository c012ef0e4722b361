//! The subcommands of SCRIPT, and FUNCTION KILL.

use std::ops::ControlFlow;

use commands::{ScriptCommand, Spec};
use resp::{Arguments, Reply};
use shard::{BUSY, NO_SCRIPT, Replica};

use super::functions::about_functions;
use super::on_replica::{has_replica_script, is_on_replica, load_on_replica};
use super::{check_flush, refuse, right_for_script};
use crate::client::registry::Client;
use crate::service::Service;
use crate::session::{Exchange, Next, ReadAccess, Session};

const BUSY_WITH_FUNCTION: &str =
    "BUSY Valkey is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";

const UNKILLABLE: &str = "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the \
    script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.";

impl Session {
    /// Handles a subcommand of SCRIPT or FUNCTION.
    pub(super) fn about_scripts(
        &mut self,
        command: ScriptCommand,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        if let ScriptCommand::Load | ScriptCommand::Flush = command {
            let checked = match command {
                ScriptCommand::Load => {
                    shard::check_script(arguments.get(2).unwrap_or_default(), self.replica.shard.script_memory_bytes())
                }
                _ => check_flush(command, arguments),
            };
            return match checked {
                Ok(()) if is_on_replica(&self.client, &self.replica) && exchange.must_wait() => Next::Replies,
                Ok(()) if is_on_replica(&self.client, &self.replica) && command == ScriptCommand::Load => {
                    load_on_replica(&self.node, arguments.get(2).unwrap_or_default(), &mut exchange.reply);
                    Next::Command
                }
                Ok(()) => self.stage_script(spec, arguments, None, exchange),
                Err(why) => refuse(why, exchange),
            };
        }
        if exchange.must_wait() {
            return Next::Replies;
        }
        if let ScriptCommand::Exists | ScriptCommand::Show | ScriptCommand::FunctionList | ScriptCommand::FunctionDump =
            command
            && reading.forbids_stale()
            && !self.proxy.is_proxy_client()
            && let ControlFlow::Break(next) = right_for_script(&self.node, &self.replica, reading, exchange)
        {
            return next;
        }
        if let ScriptCommand::Exists | ScriptCommand::Show = command {
            if let Some(why) = exchange.denied.take() {
                return refuse(why, exchange);
            }
            // Do not block on the data lock: that would stall the other clients of this thread too.
            if reading.is_busy() {
                return Next::Busy;
            }
        } else {
            reading.release();
        }
        script_status(&self.node, &self.client, &self.replica, command, arguments, &mut exchange.reply)
    }
}

/// Runs a subcommand of SCRIPT or FUNCTION that stages nothing, either directly or from EXEC. For EXISTS and SHOW the
/// caller holds the read lock of the data, so that they do not block.
pub(crate) fn script_status(
    node: &Service,
    client: &Client,
    replica: &Replica,
    command: ScriptCommand,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Next {
    match command {
        ScriptCommand::Exists => {
            let data = replica.shard.data.blocking().read_recursive();
            let table = &data.scripts.table;
            reply.array(arguments.len() - 2);
            for name in arguments.iter().skip(2) {
                let is_known = shard::parse_hash(name)
                    .is_some_and(|hash| table.get(&hash).is_some() || has_replica_script(node, client, replica, &hash));
                reply.integer(i64::from(is_known));
            }
        }
        ScriptCommand::Show => {
            let hash = shard::parse_hash(arguments.get(2).unwrap_or_default());
            match hash.and_then(|hash| replica.shard.data.blocking().read_recursive().scripts.table.get(&hash).cloned())
            {
                Some(body) => reply.bulk(body),
                None => reply.error(NO_SCRIPT),
            }
        }
        ScriptCommand::Kill => kill_script(node, false, reply),
        ScriptCommand::FunctionKill => kill_script(node, true, reply),
        ScriptCommand::Debug => {
            let is = |word: &str| arguments.get(2).unwrap_or_default().eq_ignore_ascii_case(word.as_bytes());
            match () {
                () if is("no") => reply.ok(),
                () if is("yes") || is("sync") => {
                    reply.error("ERR SCRIPT DEBUG is not supported: scripts cannot be debugged here");
                }
                () => reply.error("ERR Use SCRIPT DEBUG YES/SYNC/NO"),
            }
        }
        ScriptCommand::Help => commands::write_help("SCRIPT", reply),
        ScriptCommand::FunctionHelp => commands::write_help("FUNCTION", reply),
        _ => return about_functions(node, replica, command, arguments, reply),
    }
    Next::Command
}

pub(super) fn kill_script(node: &Service, functions: bool, reply: &mut Reply) {
    let (meant, others): (Vec<_>, Vec<_>) =
        super::slow_scripts(node).into_iter().partition(|script| script.is_function == functions);
    let is_killed = meant.iter().filter(|script| script.kill()).count() > 0;
    let runs_another = !others.is_empty();
    let replicas = node.control.replicas();
    let is_in_entry = || replicas.iter().any(|replica| replica.shard.data.slow_script_since_ns().is_some());
    match (is_killed, runs_another) {
        (true, _) => reply.ok(),
        (false, true) if functions => reply.error(BUSY),
        (false, true) => reply.error(BUSY_WITH_FUNCTION),
        (false, false) if is_in_entry() => reply.error(UNKILLABLE),
        (false, false) => reply.error("NOTBUSY No scripts in execution right now."),
    }
}
