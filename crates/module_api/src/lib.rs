//! What a module declares: its data types and its commands.
//!
//! A *module* is a set of types and commands that Redis implements as one, such as JSON. In Cairn it is a pure crate that is
//! compiled in. It exports one [`Module`], which the crate `modules` lists. `commands` makes rows of its commands, and
//! `rdb` finds its types by name.
//!
//! A command of a module obeys the rules of apply. The change feed carries a write verbatim, so a write must not
//! depend on the seed. If it depends on the time, [`Command::propagated_as`] must put that time into its arguments.

mod across_shards;
mod args;
mod budget;
mod command;
mod error;
mod fields;
mod growth;
mod query;
mod reply;

use keyspace::{ModuleType, ModuleValue};

pub use across_shards::{AcrossShards, ReplyMerge};
pub use args::{Args, ArgumentError, BadArgument};
pub use budget::{Budget, BudgetCheck, MemoryCheck};
pub use command::{Command, Handler, Keys, ReadFn, Rewrite, WriteFn};
pub use error::{Error, NO_MEMORY, Outcome, TOO_SLOW};
pub use fields::Fields;
pub use growth::{EstimateFn, Growth, GrowthRule, SizeFn, TABLE_COPIES, WRITE_STEPS_MAX, limit_work};
pub use query::{Cursor, Query, QueryHost, Record, Records, Scope};
pub use reply::write_fields;

/// Data types and their commands.
pub struct Module {
    /// The name in MODULE LIST, by which clients recognise the module.
    pub name: &'static str,
    /// How Redis provides these types and commands.
    pub packaging: Packaging,
    /// The data types.
    pub types: &'static [DataType],
    /// The commands.
    pub families: &'static [Family],
    /// What the import of a running Redis must make up for.
    pub redis_gaps: RedisGaps,
}

/// Where Redis's DUMP and replication do not give an exact copy.
#[derive(Clone, Copy)]
pub struct RedisGaps {
    /// Set if values link to other keys, and DUMP omits the links.
    pub omitted_links: Option<OmittedLinks>,
    /// Whether a value can change without a command in the replication stream.
    pub has_unreplicated_writes: bool,
    /// Whether a write that fails can leave a partial change, which the replication stream then lacks.
    pub has_partial_failures: bool,
    /// Finds the writes of Redis that may give another value when Cairn repeats them.
    pub differs_from_redis: Difference,
    /// Finds the writes of Cairn that may give another value when Redis repeats them. The bytes of the change feed
    /// depend on it.
    pub differs_on_redis: Difference,
    /// Redis's directives for the options of new keys. A directive `bf-*` concerns the commands `BF.*`. One that Cairn
    /// lacks counts as empty.
    pub defaults: &'static [&'static str],
}

/// Takes the name and the arguments of a write, and returns why its key may differ.
pub type Difference = fn(&str, resp::Arguments<'_>) -> Option<&'static str>;

impl RedisGaps {
    /// DUMP and the stream are complete.
    pub const NONE: Self = Self {
        omitted_links: None,
        has_unreplicated_writes: false,
        has_partial_failures: false,
        differs_from_redis: |_, _| None,
        differs_on_redis: |_, _| None,
        defaults: &[],
    };
}

/// How an import completes a value that it has read with DUMP.
#[derive(Clone, Copy)]
pub struct OmittedLinks {
    /// The command that describes a key with its links.
    pub command: &'static str,
    /// Adds the links from that command's RESP2 reply to a value without links. `None` if the reply is not understood.
    pub restore: fn(&ModuleValue, &resp::Value) -> Option<ModuleValue>,
}

/// How Redis provides a module's types and commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Packaging {
    /// In its core. MODULE LIST and COMMAND show no module.
    Core,
    /// As a module.
    Module {
        /// The version whose behaviour this module has, usually as `major * 10000 + minor * 100 + patch`.
        version: u32,
        /// The module's file. A `loadmodule` line for that file is accepted.
        library: &'static str,
    },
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
