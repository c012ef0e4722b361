//! A denied call, and its error texts: for a client, in EXEC, in a script and in ACL DRYRUN.

use commands::Spec;
use resp::Arguments;

use crate::catalog::catalog;
use crate::text::shown;
use crate::user::User;

/// What a denied call may not use. The variants are in the order of the checks. If several selectors refuse a call, the
/// latest variant is reported, because its selector came closest to allowing the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A database: either the selected database, or one that an argument names.
    Database,
    /// The command itself.
    Command,
    /// A key.
    Key,
    /// A channel.
    Channel,
}

/// Why a user may not run a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// What is not allowed.
    pub reason: Reason,
    /// The position of the argument that names the denied object; 0 if no argument names it.
    pub(crate) position: usize,
}

/// The context in which a command is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asker {
    /// A client sent the command directly.
    Client,
    /// A client sent the command after MULTI, so the command is to be queued.
    Queue,
    /// EXEC runs the command, which was allowed when it was queued.
    Exec,
    /// A script calls the command.
    Script,
}

impl Refusal {
    /// The call may reach a forbidden key that no argument names, as a query or a pattern of SORT does.
    pub const UNNAMED_KEY: Self = Self { reason: Reason::Key, position: 0 };

    /// Builds the error reply. Its wording depends on the context of the call (`asker`).
    pub fn error(self, user: &User, spec: &Spec, asker: Asker) -> String {
        let why = match self.reason {
            Reason::Database => "No permissions to access database".to_owned(),
            Reason::Command => missing_command(user, spec),
            Reason::Key => "No permissions to access a key".to_owned(),
            Reason::Channel => "No permissions to access a channel".to_owned(),
        };
        match asker {
            Asker::Client | Asker::Queue => format!("NOPERM {why}"),
            Asker::Script => format!("ERR ACL failure in script: {why}"),
            Asker::Exec => {
                let why = match self.reason {
                    Reason::Database => "no permission",
                    Reason::Command => "no permission to execute the command or subcommand",
                    Reason::Key => "no permission to touch the specified keys",
                    Reason::Channel => "no permission to access one of the channels used as arguments",
                };
                format!(
                    "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                     This command is no longer allowed for the following reason: {why}"
                )
            }
        }
    }

    /// Builds the reply of ACL DRYRUN. Unlike the error reply, it names the denied key, channel or database.
    pub(crate) fn explanation(self, user: &User, spec: &Spec, arguments: Arguments<'_>) -> String {
        let (name, object) = (shown(user.name()), arguments.get(self.position).unwrap_or_default());
        let object = String::from_utf8_lossy(object);
        match self.reason {
            Reason::Database => format!("User {name} has no permissions to access database {object}"),
            Reason::Command => missing_command(user, spec),
            Reason::Key => format!("User {name} has no permissions to access the '{object}' key"),
            Reason::Channel => format!("User {name} has no permissions to access the '{object}' channel"),
        }
    }

    /// The name of what was refused, for ACL LOG.
    pub fn object(self, spec: &Spec, arguments: Arguments<'_>) -> Vec<u8> {
        match self.position {
            // No argument names the denied object: it is the command itself, the selected database or an unnamed key.
            0 => catalog().row(spec).shown_name().into_bytes(),
            position => arguments.get(position).unwrap_or_default().to_vec(),
        }
    }
}

fn missing_command(user: &User, spec: &Spec) -> String {
    let command = catalog().row(spec).shown_name();
    format!("User {} has no permissions to run the '{command}' command", shown(user.name()))
}
