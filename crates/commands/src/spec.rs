//! A row of the command table: the metadata and the handler of one command.

pub(crate) mod definition;
mod describe;
mod facts;
mod flags;
mod history;
mod key_use;
mod module;
mod propagation;
mod scope;
mod since;
mod syntax;

pub use describe::categories;
pub use flags::Flags;
pub use key_use::KeySpecFlags;
pub use module::Origin;
pub use module_api::{AcrossShards, ReplyMerge};
pub(crate) use propagation::{ChangedFields, Propagation, StreamChange};
pub use scope::DatabaseUse;

use keyspace::{Context, Keyspace};
use module_api::GrowthRule;
use resp::{Arguments, Reply};

use crate::args::Args;
use crate::blocking::Waits;
use crate::chunk_rules::{ChunkRule, FEW_CHUNKS};
use crate::cost::Cost;
use crate::error::CommandResult;
use crate::node::cluster::ClusterCommand;
use crate::node::scripting::ScriptCommand;
use crate::node::server::NodeCommand;
use crate::node::session::SessionCommand;
use crate::spec::definition::LoadedCommand;

/// The handler of a command that cannot change the keyspace.
pub type ReadFn = fn(&Keyspace, &mut Args<'_>, &Context, &mut Reply) -> CommandResult;
/// The handler of a command that can change the keyspace.
pub type WriteFn = fn(&mut Keyspace, &mut Args<'_>, &Context, &mut Reply) -> CommandResult;

/// The function of a read.
#[derive(Clone, Copy)]
pub enum Reader {
    /// A function of this crate.
    Core(ReadFn),
    /// A function of a module.
    Module(module_api::ReadFn),
    /// A module's query, which covers all shards.
    Query(&'static module_api::Query),
}

/// The function of a write.
#[derive(Clone, Copy)]
pub enum Writer {
    /// A function of this crate.
    Core(WriteFn),
    /// A function of a module.
    Module(module_api::WriteFn),
}

/// Who runs a command. The type of the function limits what the command can touch.
#[derive(Clone, Copy)]
pub enum Handler {
    /// Runs on any replica that may serve reads. Cannot change the keyspace.
    Read(Reader),
    /// Becomes a log entry, or a part of one. Every replica runs it when it applies the entry, with the entry's
    /// context.
    Write(Writer),
    /// Runs a script, or manages scripts and functions. The shard runs the commands that go through its log.
    Script(ScriptCommand),
    /// Touches only this client's session: HELLO, MULTI, ...
    Session(SessionCommand),
    /// Reads or changes the topology. A protocol adapter runs it.
    Cluster(ClusterCommand),
    /// Concerns this server process: INFO, CONFIG, ...
    Node(NodeCommand),
    /// A container such as CONFIG, whose subcommands have rows of their own. [`crate::resolve`] never returns a
    /// container.
    Container,
}

/// How many arguments a command takes. The command's name and its subcommand's name count as arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arity {
    /// Exactly this many.
    Exactly(usize),
    /// At least this many.
    AtLeast(usize),
}

impl Arity {
    /// Whether a command may have this many arguments.
    pub fn accepts(self, count: usize) -> bool {
        match self {
            Self::Exactly(expected) => count == expected,
            Self::AtLeast(least) => count >= least,
        }
    }

    /// The arity as COMMAND INFO shows it: negative for "at least".
    pub fn to_signed(self) -> i64 {
        match self {
            Self::Exactly(count) => i64::try_from(count).unwrap_or(i64::MAX),
            Self::AtLeast(count) => i64::try_from(count).map_or(i64::MIN, |count| -count),
        }
    }

    /// The minimum number of arguments.
    pub fn least(self) -> usize {
        match self {
            Self::Exactly(count) | Self::AtLeast(count) => count,
        }
    }
}

/// Which arguments are keys. The command's name is at position 0.
#[derive(Clone, Copy)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// The argument at this position.
    One(usize),
    /// Every `step`-th argument from `first` to `last`. A negative `last` counts from the end: -1 is the last argument.
    Range {
        /// The position of the first key.
        first: usize,
        /// The position of the last key.
        last: isize,
        /// The distance from key to key.
        step: usize,
    },
    /// The argument at `count` says how many keys follow it.
    Counted {
        /// The position of the key count.
        count: usize,
        /// The position of one more key before the count (the destination of ZUNIONSTORE).
        also: Option<usize>,
    },
    /// One key at a known position, and others that depend on options. A function finds all of them.
    OneAndFound {
        /// The position of the known key.
        first: usize,
        /// Finds all keys; `None` if the arguments are invalid.
        find: fn(Arguments<'_>) -> Option<KeyPositions>,
    },
    /// The keys are the first half of the arguments after a keyword, as in XREAD.
    Keyword {
        /// The keyword, in upper case.
        keyword: &'static str,
        /// The position at which COMMAND INFO tells clients to start searching for the keyword.
        from: usize,
        /// Finds the keys, whatever options come before the keyword; `None` if the arguments are invalid.
        find: fn(Arguments<'_>) -> Option<KeyPositions>,
    },
    /// One key at a known position. If that argument is empty, the keys are all arguments after a keyword. The search
    /// for the keyword starts at the second last argument.
    OneOrAfterKeyword {
        /// The position of the one key.
        first: usize,
        /// The keyword, in upper case.
        keyword: &'static str,
        /// Finds the keys; `None` if the arguments are invalid.
        find: fn(Arguments<'_>) -> Option<KeyPositions>,
    },
    /// The argument at this position says how many key-value pairs follow it.
    CountedPairs(usize),
    /// One key at a known position, and an optional key after a keyword.
    Keywords(&'static KeywordKeys),
    /// A function finds the keys; it returns `None` if the arguments are invalid.
    Custom(fn(Arguments<'_>) -> Option<KeyPositions>),
}

/// The keys of a command with one fixed key and an optional key after a keyword: see [`Keys::Keywords`].
pub struct KeywordKeys {
    /// The position of the known key.
    pub first: usize,
    /// The keywords, in upper case.
    pub keywords: &'static [&'static str],
    /// The position at which COMMAND INFO tells clients to start searching for the keywords.
    pub from: usize,
    /// Finds all keys; `None` if the arguments are invalid.
    pub find: fn(Arguments<'_>) -> Option<KeyPositions>,
}

/// The positions of a command's keys, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPositions {
    /// One extra key before the range of keys.
    pub also: Option<usize>,
    /// The next key of the range.
    pub next: usize,
    /// The position after the last key of the range.
    pub end: usize,
    /// The distance from key to key; positive.
    pub step: usize,
}

impl KeyPositions {
    const NONE: Self = Self { also: None, next: 0, end: 0, step: 1 };

    /// For a range up to the last argument: whether the last key has all the arguments that belong to it.
    pub const fn are_groups_whole(&self) -> bool {
        (self.end - self.next).is_multiple_of(self.step)
    }
}

impl Iterator for KeyPositions {
    type Item = usize;
    fn next(&mut self) -> Option<usize> {
        if let Some(also) = self.also.take() {
            return Some(also);
        }
        if self.next >= self.end {
            return None;
        }
        let position = self.next;
        self.next += self.step;
        Some(position)
    }
}

/// A row of the command table: the metadata and the handler of one command.
pub struct Spec {
    /// The name in upper case. A subcommand is named `CONTAINER|NAME`.
    pub name: &'static str,
    /// How many arguments the command takes.
    pub arity: Arity,
    /// Which arguments are keys.
    pub keys: Keys,
    /// What runs the command.
    pub handler: Handler,
    /// What the command does, in one sentence.
    pub summary: &'static str,
    /// The command's flags.
    pub flags: Flags,
    /// The key-spec flags for each key of the command. The last element applies to all further keys. If the slice is
    /// empty, the default for the kind of handler applies.
    pub key_uses: &'static [KeySpecFlags],
    /// Computes the key-spec flags of one call, if they depend on its arguments ([`KeySpecFlags::VARIABLE`]).
    pub variable_use: Option<fn(Arguments<'_>) -> KeySpecFlags>,
    /// For a read that can cache its result (PFCOUNT): the variant of the handler that runs in a log entry and stores
    /// the result. Both variants give the same reply.
    pub stores_result: Option<WriteFn>,
    /// What the command waits for if it finds nothing. `None`: the command never blocks.
    pub waits: Option<Waits>,
    /// How much data a call can add: see [`crate::growth()`].
    pub(crate) growth: GrowthRule,
    pub(crate) grows_slightly: bool,
    pub(crate) converts: bool,
    pub(crate) scans_value: bool,
    pub(crate) chunks: ChunkRule,
    /// What the time and the reply of a call depend on.
    pub cost: fn(Arguments<'_>) -> Cost,
    /// How the command runs when its data is on several shards.
    pub across_shards: AcrossShards,
    /// What the command does with databases.
    pub database_use: DatabaseUse,
    /// How replicas of Redis get the command's changes.
    pub(crate) propagation: Propagation,
    /// The tips of COMMAND INFO, besides those that follow from `across_shards`.
    pub(crate) tips: &'static [&'static str],
    /// Set if a built-in module adds the command.
    pub origin: Option<Origin>,
    /// Set if a loaded module adds the command.
    pub loaded: Option<&'static LoadedCommand>,
}

impl Spec {
    const fn new(name: &'static str, arity: Arity, keys: Keys, handler: Handler, summary: &'static str) -> Self {
        let (flags, key_uses, variable_use, stores_result, waits) = (Flags::NONE, &[], None, None, None);
        Self {
            name,
            arity,
            keys,
            handler,
            summary,
            flags,
            key_uses,
            variable_use,
            stores_result,
            waits,
            growth: GrowthRule::Length,
            grows_slightly: false,
            converts: false,
            scans_value: false,
            chunks: FEW_CHUNKS,
            cost: |_| Cost::Unknown,
            across_shards: AcrossShards::Whole,
            database_use: DatabaseUse::Selected,
            propagation: Propagation::Value,
            tips: &[],
            origin: None,
            loaded: None,
        }
    }

    /// Creates the row of a read command.
    pub(crate) const fn read(n: &'static str, arity: Arity, keys: Keys, f: ReadFn, summary: &'static str) -> Self {
        Self::new(n, arity, keys, Handler::Read(Reader::Core(f)), summary)
    }

    /// Creates the row of a write command.
    pub(crate) const fn write(n: &'static str, arity: Arity, keys: Keys, f: WriteFn, summary: &'static str) -> Self {
        Self::new(n, arity, keys, Handler::Write(Writer::Core(f)), summary)
    }

    /// Creates the row of a command about the session.
    pub(crate) const fn session(n: &'static str, arity: Arity, command: SessionCommand, summary: &'static str) -> Self {
        Self::new(n, arity, Keys::None, Handler::Session(command), summary)
    }

    /// Creates the row of a command about the server process.
    pub(crate) const fn node(n: &'static str, arity: Arity, command: NodeCommand, summary: &'static str) -> Self {
        Self::new(n, arity, Keys::None, Handler::Node(command), summary)
    }

    /// Creates the row of a command about scripts or functions.
    pub(crate) const fn script(n: &'static str, arity: Arity, command: ScriptCommand, summary: &'static str) -> Self {
        Self::new(n, arity, Keys::None, Handler::Script(command), summary)
    }

    /// Creates the row of a command about the topology.
    pub(crate) const fn cluster(n: &'static str, arity: Arity, command: ClusterCommand, summary: &'static str) -> Self {
        Self::new(n, arity, Keys::None, Handler::Cluster(command), summary)
    }

    /// Creates the row of a container command, which only has subcommands.
    pub(crate) const fn container(name: &'static str, summary: &'static str) -> Self {
        Self::new(name, Arity::AtLeast(2), Keys::None, Handler::Container, summary)
    }

    /// Adds flags to the row.
    pub(crate) const fn flags(mut self, flags: Flags) -> Self {
        self.flags = self.flags.with(flags);
        self
    }

    /// Sets which arguments are keys.
    pub(crate) const fn with_keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// Sets the key-spec flags of each key: see [`Spec::key_uses`].
    pub(crate) const fn uses(mut self, key_uses: &'static [KeySpecFlags]) -> Self {
        self.key_uses = key_uses;
        self
    }

    /// Sets key-spec flags that depend on the arguments. `key_use` has the flags of all possible calls, and `decide`
    /// computes those of one call.
    pub(crate) const fn variable_use(
        mut self,
        key_use: &'static [KeySpecFlags],
        decide: fn(Arguments<'_>) -> KeySpecFlags,
    ) -> Self {
        self.key_uses = key_use;
        self.variable_use = Some(decide);
        self
    }

    /// Sets the variant of a read's handler that runs in a log entry: see [`Spec::stores_result`].
    pub(crate) const fn stores_result(mut self, write: WriteFn) -> Self {
        self.stores_result = Some(write);
        self
    }

    /// Marks the row as a blocking command.
    pub(crate) const fn waits(mut self, waits: Waits) -> Self {
        self.waits = Some(waits);
        self.flags(Flags::BLOCKING)
    }

    /// See [`crate::grows_slightly`].
    pub(crate) const fn grows_slightly(mut self) -> Self {
        self.grows_slightly = true;
        self
    }

    /// See [`crate::scans_value`].
    pub(crate) const fn scans_value(mut self) -> Self {
        self.scans_value = true;
        self
    }

    /// See [`crate::chunk_count_max`].
    pub(crate) const fn visits(mut self, chunks: ChunkRule) -> Self {
        self.chunks = chunks;
        self
    }

    /// See [`crate::may_convert`].
    pub(crate) const fn converts(mut self) -> Self {
        self.converts = true;
        self
    }

    /// States the growth of a write that can add more than its own length.
    pub(crate) const fn grows(mut self, growth: GrowthRule) -> Self {
        self.growth = growth;
        self
    }

    /// States that every call has [`Cost::Arguments`].
    pub(crate) const fn cheap(self) -> Self {
        self.costs(|_| Cost::Arguments)
    }

    /// States that every call has [`Cost::ListEnd`].
    pub(crate) const fn pops_one(self) -> Self {
        self.costs(|_| Cost::ListEnd)
    }

    /// States that every call has [`Cost::Values`].
    pub(crate) const fn linear(self) -> Self {
        self.costs(|_| Cost::Values)
    }

    /// States what each call costs.
    pub(crate) const fn costs(self, cost: fn(Arguments<'_>) -> Cost) -> Self {
        Self { cost, ..self }
    }

    /// States how replicas of Redis get the changes, if not as whole values.
    pub(crate) const fn propagated(self, propagation: Propagation) -> Self {
        Self { propagation, ..self }
    }

    /// Short for [`Propagation::Verbatim`].
    pub(crate) const fn verbatim(self) -> Self {
        self.propagated(Propagation::Verbatim)
    }

    /// Sets the command tips.
    pub(crate) const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Flags the command as taking constant or logarithmic time.
    pub(crate) const fn fast(self) -> Self {
        self.flags(Flags::FAST)
    }

    /// Flags the command as one that may use more memory, so it is refused when the shard is out of memory.
    pub(crate) const fn denyoom(self) -> Self {
        self.flags(Flags::DENYOOM)
    }

    /// Whether the command changes data: it has a write handler, or the flag [`Flags::WRITES`].
    pub const fn changes_data(&self) -> bool {
        self.is_write() || self.flags.contains(Flags::WRITES)
    }

    /// Whether the command is a write, and so goes through the log.
    pub const fn is_write(&self) -> bool {
        matches!(self.handler, Handler::Write(_))
    }

    /// Whether the command goes through the shard's log: a write, a script that may write, or a change of the script
    /// cache.
    pub const fn is_logged(&self) -> bool {
        match self.handler {
            Handler::Script(command) => command.is_logged(),
            _ => self.is_write(),
        }
    }

    /// Whether the arguments at the key positions are names of sharded channels.
    pub fn is_about_channels(&self) -> bool {
        !self.scans_cluster() && self.key_uses.contains(&KeySpecFlags::NOT_KEY)
    }

    /// Whether the command has real keys, and not only other arguments that hash to a slot.
    pub fn has_keys(&self) -> bool {
        !matches!(self.keys, Keys::None) && !self.key_uses.contains(&KeySpecFlags::NOT_KEY)
    }

    /// Whether the command is CLUSTERSCAN, whose cursor is routed like a key.
    pub fn scans_cluster(&self) -> bool {
        self.name == "CLUSTERSCAN"
    }

    /// Whether the command runs a script that may write.
    pub const fn may_write_by_script(&self) -> bool {
        matches!(self.handler, Handler::Script(ScriptCommand::Run(run)) if !run.is_read_only)
    }

    /// Whether the command is a subcommand of CLIENT.
    pub fn is_about_client(&self) -> bool {
        self.name.starts_with("CLIENT|")
    }

    /// The container's name, if this is a subcommand's row.
    pub fn container_name(&self) -> Option<&'static str> {
        self.name.split_once('|').map(|(container, _)| container)
    }

    /// Finds the positions of the keys in a call. The caller has checked the arity. `None`: the arguments are invalid,
    /// so the command fails wherever it runs.
    pub fn keys(&self, arguments: Arguments<'_>) -> Option<KeyPositions> {
        let count = arguments.len();
        match self.keys {
            Keys::None => Some(KeyPositions::NONE),
            Keys::One(position) => {
                Some(KeyPositions { also: None, next: position, end: (position + 1).min(count), step: 1 })
            }
            Keys::Range { first, last, step } => {
                let end = if last < 0 { count.checked_add_signed(last + 1)? } else { last.unsigned_abs() + 1 };
                Some(KeyPositions { also: None, next: first, end: end.min(count), step })
            }
            Keys::Counted { count: at, also } => {
                let keys = usize::try_from(leading_integer(arguments.get(at)?)).ok()?;
                let end = (at + 1).checked_add(keys).filter(|&end| end <= count)?;
                Some(KeyPositions { also, next: at + 1, end, step: 1 })
            }
            Keys::OneAndFound { find, .. }
            | Keys::Keyword { find, .. }
            | Keys::OneOrAfterKeyword { find, .. }
            | Keys::Custom(find) => find(arguments),
            Keys::CountedPairs(at) => {
                let keys = usize::try_from(leading_integer(arguments.get(at)?)).ok()?;
                let last = (at + 1).checked_add(keys.checked_sub(1)?.checked_mul(2)?).filter(|&last| last < count)?;
                Some(KeyPositions { also: None, next: at + 1, end: last + 1, step: 2 })
            }
            Keys::Keywords(keys) => (keys.find)(arguments),
        }
    }
}

/// Parses the number at the beginning of a text, as `atoi` does. Valkey uses this number to find the keys, even if the
/// command later refuses the text.
fn leading_integer(text: &[u8]) -> i32 {
    let text = text.trim_ascii_start();
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] | digits => (false, digits),
    };
    let digits = digits.iter().take_while(|digit| digit.is_ascii_digit());
    let number = digits.fold(0_i64, |number, digit| number.saturating_mul(10).saturating_add(i64::from(digit - b'0')));
    let number = if is_negative { number.saturating_neg() } else { number };
    // A number that does not fit into 32 bits loses its upper bits, as in Valkey.
    let [low @ .., _, _, _, _] = number.to_le_bytes();
    i32::from_le_bytes(low)
}

#[cfg(test)]
mod tests {
    use super::leading_integer;

    #[test]
    fn counts_are_read_as_atoi_does() {
        let texts = ["1", " 1x", "+2", "-3.5", "1.5", "", "x1", "4294967297", "99999999999999999999", "-"];
        let numbers = [1, 1, 2, -3, 1, 0, 0, 1, -1, 0];
        assert_eq!(texts.map(|text| leading_integer(text.as_bytes())), numbers);
    }
}
