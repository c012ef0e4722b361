//! Predicates that classify commands, shared by several modules of the session.

use commands::{Handler, NodeCommand, ScriptCommand, SessionCommand, Spec};

pub(super) fn is_exec(spec: &Spec) -> bool {
    matches!(spec.handler, Handler::Session(SessionCommand::Exec))
}

/// Whether a command reads or writes keys, and is not about the session, the node or the cluster.
pub(super) fn is_about_data(spec: &Spec) -> bool {
    match spec.handler {
        Handler::Read(_) | Handler::Write(_) => true,
        Handler::Script(command) => command.is_run() || command.is_logged(),
        _ => false,
    }
}

/// Whether a command runs at once inside MULTI, instead of being queued.
pub(super) fn runs_at_once(spec: &Spec) -> bool {
    use SessionCommand::{Discard, Exec, Quit, Reset};
    matches!(&spec.handler, Handler::Session(Exec | Discard | Quit | Reset))
}

/// Whether the command may read or write the data.
pub(crate) fn is_on_data(spec: &Spec) -> bool {
    spec.has_keys() || spec.uses_data() || spec.may_write_by_script()
}

/// Whether a command changes the function libraries, which all nodes share.
pub(super) fn changes_functions(spec: &Spec) -> bool {
    use ScriptCommand::{FunctionDelete, FunctionFlush, FunctionLoad, FunctionRestore};
    matches!(spec.handler, Handler::Script(FunctionLoad | FunctionDelete | FunctionFlush | FunctionRestore))
}

/// Whether a proxy client's own session counts a command in the statistics, although its backend connections run it too.
pub(super) const fn is_counted_by_proxy(spec: &Spec) -> bool {
    matches!(
        spec.handler,
        Handler::Session(SessionCommand::Multi | SessionCommand::Select)
            | Handler::Node(NodeCommand::Info | NodeCommand::Observe(_))
    )
}
