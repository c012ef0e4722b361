//! A row of a module's command table.

use keyspace::{Context, Keyspace};
use resp::Reply;

use crate::{AcrossShards, Args, GrowthRule, Outcome, Query};

/// The handler of a command that cannot change the keyspace.
pub type ReadFn = fn(&Keyspace, &mut Args<'_>, &Context, &mut Reply) -> Outcome;
/// The handler of a command that can change the keyspace.
pub type WriteFn = fn(&mut Keyspace, &mut Args<'_>, &Context, &mut Reply) -> Outcome;

/// Changes the words of a write, which has succeeded, for the change feed.
pub type Rewrite = fn(&mut Vec<Vec<u8>>, &Context);

/// What runs a command.
#[derive(Clone, Copy)]
pub enum Handler {
    /// A read.
    Read(ReadFn),
    /// A read that covers all shards. Its arity must be negative, because a node adds arguments.
    Query(&'static Query),
    /// A write that frees memory or needs little.
    Write(WriteFn),
    /// A write that is refused when the shard is out of memory.
    Grow(WriteFn),
    /// The node: the command changes the definitions of search indexes, which belong to the cluster.
    IndexChange,
    /// A read, unless it would change a setting of the search indexes. Then the node runs it as an `IndexChange`.
    IndexSetting(ReadFn),
    /// The node: the command reads or closes one of its [`crate::Cursor`]s.
    Cursor,
    /// Nothing: the command only has subcommands.
    Container,
}

/// Which arguments of a command are keys.
#[derive(Clone, Copy)]
pub enum Keys {
    /// None.
    None,
    /// The argument at this position.
    One(usize),
    /// The first position, the last position and the distance. A negative last position counts from the end.
    Range(usize, isize, usize),
    /// A destination, a count, and that many sources, which are only read.
    Merge,
}

/// A row of a module's command table.
pub struct Command {
    /// The name in upper case. A subcommand is named `CONTAINER|NAME`.
    pub name: &'static str,
    /// The number of arguments with the name; negative for "at least".
    pub arity: i8,
    /// Which arguments are keys.
    pub keys: Keys,
    /// Whether the command is in the ACL category `@fast`.
    pub is_fast: bool,
    /// Whether the command is in the ACL category `@dangerous`.
    pub is_dangerous: bool,
    /// What runs the command.
    pub handler: Handler,
    /// `None` if the change feed carries the command as it is.
    pub rewrite: Option<Rewrite>,
    /// How much data a call can add.
    pub growth: GrowthRule,
    /// A call may add about its length, although `maxmemory` never refuses the command.
    pub grows_slightly: bool,
    /// A write may read much of a large value.
    pub scans_value: bool,
    /// Whether the command bounds its own work, however often it names a large key.
    pub limits_work: bool,
    /// How the command runs when its keys are on several shards.
    pub across_shards: AcrossShards,
    /// The first version of Redis's module that has the command.
    pub since: &'static str,
    /// The arguments, in the notation of `commands/spec/syntax.rs`.
    pub syntax: &'static str,
    /// What the command does, in one sentence.
    pub summary: &'static str,
}

impl Command {
    /// A command whose first argument is its only key.
    pub const fn new(
        name: &'static str,
        arity: i8,
        handler: Handler,
        since: &'static str,
        syntax: &'static str,
        summary: &'static str,
    ) -> Self {
        Self {
            name,
            arity,
            keys: Keys::One(1),
            is_fast: false,
            is_dangerous: false,
            handler,
            growth: GrowthRule::Length,
            grows_slightly: false,
            scans_value: false,
            limits_work: false,
            across_shards: AcrossShards::Whole,
            rewrite: None,
            since,
            syntax,
            summary,
        }
    }

    /// Sets [`Self::keys`].
    pub const fn with_keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// States the growth of a write that can add more than its own length.
    pub const fn grows(mut self, growth: GrowthRule) -> Self {
        self.growth = growth;
        self
    }

    /// Sets [`Self::scans_value`](#structfield.scans_value).
    #[must_use]
    pub const fn scans_value(mut self) -> Self {
        self.scans_value = true;
        self
    }

    /// Sets [`Self::grows_slightly`](#structfield.grows_slightly).
    #[must_use]
    pub const fn grows_slightly(mut self) -> Self {
        self.grows_slightly = true;
        self
    }

    /// Sets [`Self::rewrite`].
    pub const fn propagated_as(mut self, rewrite: Rewrite) -> Self {
        self.rewrite = Some(rewrite);
        self
    }

    /// Sets [`Self::is_dangerous`].
    pub const fn dangerous(mut self) -> Self {
        self.is_dangerous = true;
        self
    }

    /// Sets [`Self::is_fast`].
    pub const fn fast(mut self) -> Self {
        self.is_fast = true;
        self
    }

    /// States that the command bounds its own work.
    pub const fn limits_work(mut self) -> Self {
        self.limits_work = true;
        self
    }

    /// States how the command runs when its keys are on several shards.
    pub const fn across_shards(mut self, across_shards: AcrossShards) -> Self {
        self.across_shards = across_shards;
        self
    }
}
