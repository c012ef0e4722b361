//! What is different for the clients of a proxy-only node (`proxy-for`). They are proxy clients (`proxy.rs`), but their
//! node has no replica and no files.

use commands::{AclCommand, Handler, NodeCommand, ObserveCommand, ScriptCommand, SessionCommand, Spec};
use resp::Arguments;

use super::rejection::Rejection;
use crate::service::Service;

/// Rejects every command but QUIT until the node knows its users. Before that, it cannot tell who may do what.
pub(super) fn check_connected(node: &Service, spec: &Spec) -> Result<(), Rejection> {
    match node.control.upstream() {
        Some(upstream)
            if !node.control.is_loaded() && !matches!(spec.handler, Handler::Session(SessionCommand::Quit)) =>
        {
            let why = upstream.problem().unwrap_or_else(|| "it is connecting".to_owned());
            Err(Rejection::ProxyOnly(format!("LOADING this proxy does not know its cluster yet: {why}")))
        }
        _ => Ok(()),
    }
}

/// Rejects the commands that cannot work on a proxy-only node.
pub(super) fn check_available(spec: &Spec, arguments: Arguments<'_>, is_in_multi: bool) -> Result<(), Rejection> {
    let has = |word: &[u8]| arguments.iter().skip(1).any(|argument| argument.eq_ignore_ascii_case(word));
    let detail = match spec.handler {
        _ if is_in_multi && runs_on_member(spec) => " inside MULTI",
        Handler::Node(NodeCommand::Shutdown) if has(b"save") => " SAVE",
        Handler::Node(command) if needs_member(command) => "",
        _ => return Ok(()),
    };
    let name = spec.name.replace('|', " ");
    Err(Rejection::ProxyOnly(format!("ERR {name}{detail} is not available on a proxy-only node: connect to a member")))
}

/// Whether this is a proxy-only node, and forwards a command that a member would run itself.
pub(super) fn forwards(node: &Service, spec: &Spec) -> bool {
    node.control.upstream().is_some() && runs_on_member(spec)
}

/// Whether a command is about functions, or changes users.
fn runs_on_member(spec: &Spec) -> bool {
    use ScriptCommand::{FunctionDelete, FunctionDump, FunctionFlush, FunctionList, FunctionLoad, FunctionRestore};
    matches!(
        spec.handler,
        Handler::Node(NodeCommand::Acl(AclCommand::SetUser | AclCommand::DeleteUser))
            | Handler::Script(FunctionLoad | FunctionDelete | FunctionFlush | FunctionRestore)
            | Handler::Script(FunctionList | FunctionDump | ScriptCommand::FunctionStats)
    )
}

/// Whether a command is about the data, the files or the membership of the node itself.
fn needs_member(command: NodeCommand) -> bool {
    matches!(
        command,
        NodeCommand::Acl(AclCommand::Load | AclCommand::Save)
            | NodeCommand::Admin(_)
            | NodeCommand::BackgroundRewrite
            | NodeCommand::BackgroundSave
            | NodeCommand::ConfigRewrite
            | NodeCommand::DebugSetLocal
            | NodeCommand::DebugSleep
            | NodeCommand::Failover
            | NodeCommand::Feed(_)
            | NodeCommand::LastSave
            | NodeCommand::Migrate
            | NodeCommand::ModuleChange
            | NodeCommand::Observe(ObserveCommand::HotkeysStart)
            | NodeCommand::ReplicaOf
            | NodeCommand::Save
            | NodeCommand::ShardCopy(_)
            | NodeCommand::ShardJoin
    )
}
