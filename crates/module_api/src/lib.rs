//! What a module declares: its data types and its commands.
//!
//! A *module* is a set of types and commands that Redis implements as one, such as JSON. In Cairn it is a pure crate that is
//! compiled in. It exports one [`Module`], which the crate `modules` lists. `commands` makes rows of its commands, and
//! `rdb` finds its types by name.
//!
//! A command of a module obeys the rules of apply. The change feed carries a write verbatim, so a write must not
//! depend on the seed. If it depends on the time, [`Command::propagated_as`] must put that time into its arguments.

mod args;
mod command;
mod error;
mod fields;
mod query;
mod reply;

use keyspace::ModuleType;

pub use args::Args;
pub use command::{Command, Handler, Keys, ReadFn, Rewrite, WriteFn};
pub use error::{Error, Outcome};
pub use fields::Fields;
pub use query::{Query, Record, Records};
pub use reply::write_fields;

/// Data types and their commands.
pub struct Module {
    /// The name in MODULE LIST, by which clients recognise the module.
    pub name: &'static str,
    /// The version of Redis's module whose behaviour this one has, as `major * 10000 + minor * 100 + patch`.
    pub version: u32,
    /// The file of Redis's module. A `loadmodule` line for that file is accepted.
    pub library: &'static str,
    /// The data types.
    pub types: &'static [DataType],
    /// The commands.
    pub families: &'static [Family],
}

/// The commands of one ACL category.
pub struct Family {
    /// The heading in the list of commands.
    pub title: &'static str,
    /// The ACL category, with its `@`.
    pub category: &'static str,
    /// The commands.
    pub commands: &'static [Command],
}

/// A data type, with the commands by which tests take it through snapshots, migrations, backups and the rest.
pub struct DataType {
    /// How values are identified and loaded.
    pub module_type: &'static ModuleType,
    /// Creates the key `KEY`. Here and below, the words are separated by spaces.
    pub create: &'static str,
    /// Changes the value. `NUMBER` stands for a number that is higher each time.
    pub change: &'static str,
    /// Replies with the content.
    pub read: &'static str,
}
