//! What a module declares: its data types and its commands.
//!
//! A *module* is a family of commands that Redis implements as one, such as JSON. In Cairn it is a pure crate that is
//! compiled in. It exports one [`Module`], which the crate `modules` lists. `commands` makes rows of its commands, and
//! `rdb` finds its types by name.
//!
//! A command of a module obeys the rules of apply. In addition, a write must depend on nothing but its arguments and
//! its keys, not on the time or the seed, because the change feed carries it verbatim.

mod args;
mod error;

use keyspace::{Context, Keyspace, ModuleType};
use resp::Reply;

pub use args::Args;
pub use error::Error;

/// A family of data types and commands.
pub struct Module {
    /// The name in MODULE LIST, by which clients recognise the module.
    pub name: &'static str,
    /// The version of Redis's module whose behaviour this one has, as `major * 10000 + minor * 100 + patch`.
    pub version: u32,
    /// The file of Redis's module. A `loadmodule` line for that file is accepted.
    pub library: &'static str,
    /// The heading in the list of commands.
    pub title: &'static str,
    /// The ACL category of the commands, with its `@`.
    pub category: &'static str,
    /// The data types.
    pub types: &'static [DataType],
    /// The commands.
    pub commands: &'static [Command],
}

/// A data type, with the commands by which tests take it through snapshots, migrations, backups and the rest.
pub struct DataType {
    /// How values are identified and loaded.
    pub module_type: &'static ModuleType,
    /// Creates the key `KEY`. Here and below, the words are separated by spaces.
    pub create: &'static str,
    /// Changes the value, each time that it runs.
    pub change: &'static str,
    /// Replies with the content.
    pub read: &'static str,
}

/// What a handler returns. `Ok`: its reply is written. `Err`: nothing was changed.
pub type Outcome<T = ()> = Result<T, Error>;

/// The handler of a command that cannot change the keyspace.
pub type ReadFn = fn(&Keyspace, &mut Args<'_>, &Context, &mut Reply) -> Outcome;
/// The handler of a command that can change the keyspace.
pub type WriteFn = fn(&mut Keyspace, &mut Args<'_>, &Context, &mut Reply) -> Outcome;

/// What runs a command.
#[derive(Clone, Copy)]
pub enum Handler {
    /// A read.
    Read(ReadFn),
    /// A write that frees memory or needs little.
    Write(WriteFn),
    /// A write that is refused when the shard is out of memory.
    Grow(WriteFn),
    /// Nothing: the command only has subcommands.
    Container,
}

/// A row of a module's command table.
pub struct Command {
    /// The name in upper case. A subcommand is named `CONTAINER|NAME`.
    pub name: &'static str,
    /// The number of arguments with the name; negative for "at least".
    pub arity: i8,
    /// The position of the first key, of the last key and their distance, as in COMMAND INFO. Zeros if there is no key.
    pub keys: (usize, isize, usize),
    /// What runs the command.
    pub handler: Handler,
    /// The first version of Redis's module that has the command.
    pub since: &'static str,
    /// The arguments, in the notation of `commands/spec/syntax.rs`.
    pub syntax: &'static str,
    /// What the command does, in one sentence.
    pub summary: &'static str,
}
