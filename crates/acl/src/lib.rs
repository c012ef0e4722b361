//! Access control: users, their rules as text, and the permission checks for calls.
//!
//! [`Users::changed`] applies rules such as `+get` and `~a*` to a [`User`]. [`User::check`] then allows a call or
//! returns a [`Refusal`], given the command's row in the command table, the arguments and the database. For storage and
//! replication, [`User::line`] writes a user as an ACL line, and [`User::stored`] parses that line.
//!
//! The rules, their errors, the order in which they are printed and the access decisions are those of Valkey 9.1;
//! `tests/valkey/` compares them with a real server. A user has one or more selectors. A call is allowed if
//! a single selector allows everything that the call uses. A selector has a bitmap of commands, patterns of keys and
//! channels, and databases.
//!
//! Invariants:
//!
//! - Several rules are applied together or not at all.
//! - Parsing a user's ACL line gives the same user again, even on a node whose command table is older or newer. That
//!   node retains the names that it does not know, and they have no effect there.
//! - A rule may name a command that only Redis, Valkey or one of their modules has. Such a rule is retained and has no
//!   effect.
//! - A permission check allocates nothing. For an unrestricted user it costs one branch.
//!
//! The crate does no I/O. The caller passes in the time for the ACL log, the random numbers for a password, and the
//! text of files.

#![warn(clippy::cast_possible_truncation)]

mod catalog;
mod channels;
mod check;
mod command_rules;
mod databases;
mod error;
mod file;
mod foreign;
mod keys;
mod loaded;
mod log;
mod password;
mod pattern;
mod replies;
mod selector;
mod sort;
mod text;
mod user;
mod users;

pub use check::{Asker, Reason, Refusal};
pub use error::{Fault, RuleError};
pub use file::{DefinitionError, Definitions, FileErrors, FileLine, UserLine, user_lines};
pub use log::{AclLog, Denied, LogReason, LoggedRefusal};
pub use password::{PasswordHash, fingerprint};
pub use replies::{write_categories, write_dry_run, write_password};
pub use user::{PubSubDefault, User};
pub use users::{CannotRemoveDefaultUser, SetUserError, Users};

#[cfg(test)]
mod tests;
