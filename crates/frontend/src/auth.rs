//! Authentication and its records: unauthenticated connections, the throttle for failed logins, ACL LOG and the audit
//! log. The crate `acl` evaluates the rules of users.
//!
//! A session holds its user, and looks the user up again when the node's list of users has changed. The session checks
//! a command's permissions before it routes the command, and EXEC checks them again. A change of the users is a log
//! entry of the metadata group; without a cluster, it is a log entry of the only shard (see the crate `control`). The
//! log entry of a script contains the ACL rules of a restricted user, so every replica refuses the same commands.

pub(crate) mod acl_log;
pub(crate) mod audit;
pub(crate) mod job_logins;
pub(crate) mod login_throttle;
pub(crate) mod script_audit;
pub(crate) mod state;
pub(crate) mod unauthenticated;
