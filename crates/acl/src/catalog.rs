//! The command table, in the form that ACL checks need. The catalog is built once per process.
//!
//! A permission is a bit in a [`CommandSet`]. The bit's number is the number of the command's row in the command table.
//! As in Valkey, DEBUG has a single permission, although each of its subcommands has a row.

use std::sync::OnceLock;

use commands::{Flags, Handler, PubSubCommand, SessionCommand, Spec};

use crate::channels::ChannelUse;
use crate::databases::DatabaseUse;

/// The number of 64-bit words in a [`CommandSet`]. They hold twice as many bits as the command table has rows.
const WORD_COUNT: usize = 16;
/// The container command whose subcommands all share one permission.
const ONE_COMMAND: &str = "DEBUG";

/// A bitmap of commands, indexed by their row numbers in the command table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandSet([u64; WORD_COUNT]);

impl CommandSet {
    pub(crate) const EMPTY: Self = Self([0; WORD_COUNT]);

    #[inline]
    pub(crate) fn contains(&self, number: usize) -> bool {
        self.0[number / 64] >> (number % 64) & 1 == 1
    }

    fn insert(&mut self, number: usize) {
        self.0[number / 64] |= 1 << (number % 64);
    }

    /// Adds the commands of `others` if `adds` is set, and removes them otherwise.
    pub(crate) fn change(&mut self, others: &Self, adds: bool) {
        for (own, theirs) in self.0.iter_mut().zip(&others.0) {
            *own = if adds { *own | theirs } else { *own & !theirs };
        }
    }
}

/// What an ACL check needs to know about a row of the command table.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) spec: &'a Spec,
    /// The command's bit in a [`CommandSet`]. The command of a loaded module has none.
    pub(crate) number: usize,
    /// Whether every user may call the command: AUTH, HELLO, QUIT, RESET, and what only the server itself sends.
    pub(crate) is_always_allowed: bool,
    pub(crate) has_subcommands: bool,
    /// Whether the command has keys. Channels are not keys.
    pub(crate) has_keys: bool,
    pub(crate) databases: DatabaseUse,
    pub(crate) channels: ChannelUse,
}

/// The ACL data of every command, and the members of every category.
pub(crate) struct Catalog {
    /// One element for each row of the command table, indexed by the row number.
    rows: Vec<Row<'static>>,
    /// The commands of each ACL category, indexed like [`commands::categories`].
    categories: Vec<CommandSet>,
    /// All commands.
    pub(crate) all: CommandSet,
}

/// The catalog of this process's command table.
pub(crate) fn catalog() -> &'static Catalog {
    static CATALOG: OnceLock<Catalog> = OnceLock::new();
    CATALOG.get_or_init(Catalog::new)
}

impl Catalog {
    fn new() -> Self {
        let rows: Vec<_> = commands::rows().enumerate().map(|(number, spec)| Row::new(number, spec)).collect();
        assert!(rows.len() <= WORD_COUNT * 64, "a set has a bit for each of {} commands", rows.len());
        let mut catalog = Self { rows, categories: Vec::new(), all: CommandSet::EMPTY };
        catalog.categories = catalog.category_members();
        catalog.rows.iter().for_each(|row| catalog.all.insert(row.number));
        catalog
    }

    /// Collects the commands that a rule about each category affects. As in Valkey, container commands (such as CONFIG)
    /// are in `@slow`, and a container includes all its subcommands.
    fn category_members(&self) -> Vec<CommandSet> {
        let mut members = vec![CommandSet::EMPTY; commands::categories().count()];
        for row in self.commands() {
            let categories = row.spec.categories();
            let affected = self.with_subcommands(row);
            for (category, set) in commands::categories().zip(&mut members) {
                if categories.contains(&category) {
                    set.change(&affected, true);
                }
            }
        }
        members
    }

    /// Looks up the ACL data of a command.
    #[inline]
    pub(crate) fn row<'a>(&self, spec: &'a Spec) -> Row<'a> {
        let number = commands::row_number(spec).number;
        self.rows.get(number).copied().unwrap_or_else(|| Row::new(number, spec))
    }

    /// The rows that have a permission of their own: all except the subcommands of DEBUG.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Row<'static>> {
        self.rows.iter().filter(|row| row.spec.container_name() != Some(ONE_COMMAND))
    }

    /// Finds a built-in command, or a subcommand written as `container|name`. The lookup ignores case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Row<'static>> {
        let row = &self.rows[commands::row_number(commands::lookup(name)?).number];
        (row.spec.container_name() != Some(ONE_COMMAND)).then_some(row)
    }

    /// The commands of a category, whose name is given without its `@`.
    pub(crate) fn category(&self, name: &[u8]) -> Option<&CommandSet> {
        let is_it = |category: &str| category.as_bytes()[1..].eq_ignore_ascii_case(name);
        Some(&self.categories[commands::categories().position(is_it)?])
    }

    /// Builds the set of a command and its subcommands.
    pub(crate) fn with_subcommands(&self, row: &Row<'_>) -> CommandSet {
        let mut set = CommandSet::EMPTY;
        set.insert(row.number);
        if row.has_subcommands {
            self.subcommands(row).for_each(|subcommand| set.insert(subcommand.number));
        }
        set
    }

    pub(crate) fn subcommands(&self, container: &Row<'_>) -> impl Iterator<Item = &Row<'static>> {
        self.rows.iter().filter(|row| row.spec.container_name() == Some(container.spec.name))
    }
}

impl<'a> Row<'a> {
    fn new(own_number: usize, spec: &'a Spec) -> Self {
        let is_part = spec.container_name() == Some(ONE_COMMAND);
        let whole = if is_part { commands::lookup(ONE_COMMAND.as_bytes()) } else { None };
        // In Valkey, DEBUG has no key arguments.
        let has_keys = !is_part && spec.has_keys();
        Self {
            spec,
            number: whole.map_or(own_number, |whole| commands::row_number(whole).number),
            is_always_allowed: spec.flags.contains(Flags::NO_AUTH) || spec.flags.contains(Flags::INTERNAL),
            has_subcommands: spec.loaded.is_none()
                && spec.name != ONE_COMMAND
                && commands::subcommands(spec).next().is_some(),
            has_keys,
            databases: if is_part { DatabaseUse::Nothing } else { databases_of(spec, has_keys) },
            channels: channels_of(spec),
        }
    }

    /// The command's name for error messages, in lower case. Every subcommand of DEBUG is shown as `debug`, because it
    /// has no permission of its own.
    pub(crate) fn shown_name(&self) -> String {
        let name = if self.spec.container_name() == Some(ONE_COMMAND) { ONE_COMMAND } else { self.spec.name };
        name.to_ascii_lowercase()
    }
}

fn databases_of(spec: &Spec, has_keys: bool) -> DatabaseUse {
    let is_about_data =
        || spec.categories().iter().any(|category| matches!(*category, "@keyspace" | "@read" | "@write"));
    match spec.name {
        "SELECT" | "SWAPDB" => DatabaseUse::Named,
        "MOVE" | "COPY" => DatabaseUse::SelectedAndNamed,
        "FLUSHALL" | "CLUSTER|FLUSHSLOT" | "CLUSTER|MIGRATESLOTS" | "CLUSTER|CANCELSLOTMIGRATIONS" => {
            DatabaseUse::Every
        }
        _ if has_keys || is_about_data() => DatabaseUse::Selected,
        _ => DatabaseUse::Nothing,
    }
}

fn channels_of(spec: &Spec) -> ChannelUse {
    match spec.handler {
        Handler::Session(SessionCommand::PubSub(PubSubCommand::Publish { .. })) => ChannelUse::First,
        Handler::Session(SessionCommand::PubSub(PubSubCommand::Subscribe(kind))) => ChannelUse::Each(kind),
        _ => ChannelUse::Nothing,
    }
}
