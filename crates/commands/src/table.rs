//! The command table: all rows, and the lookup by name.
//!
//! The rows of all command families are put into a hash table of fixed size, once per process. The hash ignores the
//! case of letters and has no seed, so the table is the same in every process.

pub(crate) mod registry;

use std::sync::OnceLock;

use resp::{Arguments, Reply};

use crate::data::keys::loaded_values;
use crate::data::{bitmaps, geo, hashes, hyperloglog, keys, lists, sets, sorted_sets, streams, strings};
use crate::error::CommandError;
use crate::node::{
    acl, admin, cluster, connection, debug, lolwut, memory, observe, pubsub, scripting, server, shard_copy,
    transactions,
};
use crate::spec::{Flags, Handler, Spec};

/// The groups of COMMAND DOCS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// `string`
    String,
    /// `bitmap`
    Bitmap,
    /// `geo`
    Geo,
    /// `hyperloglog`
    HyperLogLog,
    /// `hash`
    Hash,
    /// `list`
    List,
    /// `set`
    Set,
    /// `sorted-set`
    SortedSet,
    /// `stream`
    Stream,
    /// `generic`
    Generic,
    /// `connection`
    Connection,
    /// `transactions`
    Transactions,
    /// `server`
    Server,
    /// `cluster`
    Cluster,
    /// `scripting`
    Scripting,
    /// `pubsub`
    PubSub,
    /// `module`
    Module,
}

impl Group {
    /// The group's name in COMMAND DOCS, which is also the name of its folder of golden scripts.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::Geo => "geo",
            Self::HyperLogLog => "hyperloglog",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::Generic => "generic",
            Self::Connection => "connection",
            Self::Transactions => "transactions",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Scripting => "scripting",
            Self::PubSub => "pubsub",
            Self::Module => "module",
        }
    }

    /// The ACL category that all commands of the group are in.
    pub fn category(self) -> Option<&'static str> {
        Some(match self.name() {
            "string" => "@string",
            "bitmap" => "@bitmap",
            "geo" => "@geo",
            "hyperloglog" => "@hyperloglog",
            "hash" => "@hash",
            "list" => "@list",
            "set" => "@set",
            "sorted-set" => "@sortedset",
            "stream" => "@stream",
            "connection" => "@connection",
            "transactions" => "@transaction",
            "scripting" => "@scripting",
            _ => return None,
        })
    }
}

/// The rows of one command family, such as the list commands.
#[derive(Clone, Copy)]
pub struct Family {
    /// The family's group in COMMAND DOCS.
    pub group: Group,
    /// The rows, in the order of the family's source file.
    pub rows: &'static [Spec],
}

/// All command families: those of this crate, and those of the modules.
pub fn families() -> &'static [Family] {
    static FAMILIES: OnceLock<Vec<Family>> = OnceLock::new();
    FAMILIES.get_or_init(|| {
        let of_module = |(module, family): (_, &'static module_api::Family)| {
            let rows = family.commands.iter().map(|command| Spec::of_module(module, family, command));
            Family { group: Group::Module, rows: rows.collect::<Vec<_>>().leak() }
        };
        core_families().iter().copied().chain(modules::families().map(of_module)).collect()
    })
}

/// Add a line here for a new family.
fn core_families() -> &'static [Family] {
    &[
        Family { group: Group::Connection, rows: connection::COMMANDS },
        Family { group: Group::Transactions, rows: transactions::COMMANDS },
        Family { group: Group::Server, rows: server::COMMANDS },
        Family { group: Group::Server, rows: acl::COMMANDS },
        Family { group: Group::Server, rows: observe::COMMANDS },
        Family { group: Group::Server, rows: debug::COMMANDS },
        Family { group: Group::Server, rows: memory::COMMANDS },
        Family { group: Group::Server, rows: shard_copy::COMMANDS },
        Family { group: Group::Server, rows: admin::COMMANDS },
        Family { group: Group::Server, rows: lolwut::COMMANDS },
        Family { group: Group::Server, rows: keys::databases::COMMANDS },
        Family { group: Group::Server, rows: keys::MIGRATING },
        Family { group: Group::Cluster, rows: cluster::COMMANDS },
        Family { group: Group::Cluster, rows: keys::OF_CLUSTER },
        Family { group: Group::Cluster, rows: connection::STALENESS },
        Family { group: Group::Generic, rows: keys::COMMANDS },
        Family { group: Group::Generic, rows: server::WAITING },
        Family { group: Group::String, rows: strings::COMMANDS },
        Family { group: Group::Bitmap, rows: bitmaps::COMMANDS },
        Family { group: Group::Geo, rows: geo::COMMANDS },
        Family { group: Group::HyperLogLog, rows: hyperloglog::COMMANDS },
        Family { group: Group::Hash, rows: hashes::COMMANDS },
        Family { group: Group::List, rows: lists::COMMANDS },
        Family { group: Group::Set, rows: sets::COMMANDS },
        Family { group: Group::SortedSet, rows: sorted_sets::COMMANDS },
        Family { group: Group::Stream, rows: streams::COMMANDS },
        Family { group: Group::Scripting, rows: scripting::COMMANDS },
        Family { group: Group::PubSub, rows: pubsub::COMMANDS },
    ]
}

/// Finds the COMMAND DOCS group of a row.
pub fn group_of(spec: &Spec) -> Group {
    if spec.loaded.is_some() || spec.flags.contains(Flags::INTERNAL) {
        return Group::Module;
    }
    row_of(spec).group
}

/// The rows of a container's subcommands.
pub fn subcommands(container: &Spec) -> impl Iterator<Item = &'static Spec> {
    let row = find_row(container.name.as_bytes());
    let candidates = row.is_some_and(|row| row.has_subcommands).then(rows).into_iter().flatten();
    candidates.filter(move |row| row.container_name() == Some(container.name))
}

/// Writes the reply to the HELP subcommand of a container. `container` must be in upper case.
pub fn write_help(container: &str, reply: &mut Reply) {
    let head = format!("{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    let named = rows().filter_map(|row| Some((row.name.strip_prefix(container)?.strip_prefix('|')?, row)));
    let lines = named.flat_map(|(name, row)| {
        [format!("{name} {}", row.usage()).trim_end().to_owned(), format!("    {}", row.summary)]
    });
    let lines: Vec<String> = std::iter::once(head).chain(lines).collect();
    reply.array(lines.len());
    lines.iter().for_each(|line| reply.simple(line));
}

const TABLE_SLOTS: usize = 2048;
/// The maximum length of a command name, in bytes. A longer name is treated as unknown without being hashed.
const NAME_BYTES_MAX: usize = 40;
/// An error text quotes at most this many bytes of a command's name or of its arguments.
const SHOWN_BYTES_MAX: usize = 128;
/// Redis treats DEBUG as a single command and not as a container. So an unknown subcommand and a wrong number of
/// arguments get the same error.
const ONE_COMMAND: &str = "DEBUG";

#[derive(Clone, Copy)]
struct Row {
    spec: &'static Spec,
    group: Group,
    hash: u64,
    has_subcommands: bool,
    is_subcommand: bool,
    position: RowNumber,
}

/// The index of a row among all rows, for per-command statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowNumber {
    /// The index in [`counted_rows`], from 0. An internal command has an index beyond all of them.
    pub number: usize,
    /// Whether the command takes about the same short time whatever its arguments are: it is O(1), or flagged as fast.
    pub is_quick: bool,
}

struct Table {
    slots: [Option<Row>; TABLE_SLOTS],
    row_count: usize,
}

/// The rows of all built-in commands, in the order of their numbers.
pub fn rows() -> impl Iterator<Item = &'static Spec> {
    families().iter().flat_map(|family| family.rows)
}

/// The rows that have statistics, in the order of their numbers: [`rows`], and the commands of all modules that this process
/// has loaded.
pub fn counted_rows() -> impl Iterator<Item = &'static Spec> {
    rows().chain(registry::rows())
}

/// The index of a row.
pub fn row_number(spec: &Spec) -> RowNumber {
    if let Some(loaded) = spec.loaded {
        return RowNumber { number: table().row_count + loaded.number, is_quick: false };
    }
    if spec.flags.contains(Flags::INTERNAL) {
        return RowNumber { number: usize::MAX, is_quick: true };
    }
    row_of(spec).position
}

/// The entry of a built-in command.
fn row_of(spec: &Spec) -> &'static Row {
    find_row(spec.name.as_bytes()).expect("every row is in the table")
}

fn table() -> &'static Table {
    static TABLE: OnceLock<Table> = OnceLock::new();
    TABLE.get_or_init(|| {
        let mut slots = [None; TABLE_SLOTS];
        let mut containers: Vec<&str> = rows().filter_map(Spec::container_name).collect();
        containers.dedup();
        let grouped = families().iter().flat_map(|family| family.rows.iter().map(|spec| (family.group, spec)));
        for (number, (group, spec)) in grouped.enumerate() {
            let has_subcommands = containers.contains(&spec.name);
            let hash = hash(START, spec.name.as_bytes());
            let mut at = first_slot(hash);
            while slots[at % TABLE_SLOTS].is_some() {
                at = at.wrapping_add(1);
            }
            slots[at % TABLE_SLOTS] = Some(Row {
                spec,
                hash,
                group,
                has_subcommands,
                is_subcommand: spec.container_name().is_some(),
                position: RowNumber { number, is_quick: spec.is_quick() },
            });
        }
        Table { slots, row_count: rows().count() }
    })
}

const START: u64 = 0;
/// Names of the same length up to this one have the same hash only if they differ in nothing but case.
const EXACT_HASH_BYTES: usize = 8;

fn hash(start: u64, name: &[u8]) -> u64 {
    name.iter().fold(start, |hash, byte| hash.rotate_left(8) ^ u64::from(byte.to_ascii_uppercase()))
}

/// Fibonacci hashing.
#[expect(clippy::cast_possible_truncation, reason = "the shift leaves a number below TABLE_SLOTS")]
fn first_slot(hash: u64) -> usize {
    (hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - TABLE_SLOTS.ilog2())) as usize
}

fn find(hash: u64, is_named: impl Fn(&str) -> bool) -> Option<&'static Row> {
    let table = table();
    let mut at = first_slot(hash);
    while let Some(row) = &table.slots[at % TABLE_SLOTS] {
        if row.hash == hash && is_named(row.spec.name) {
            return Some(row);
        }
        at = at.wrapping_add(1);
    }
    None
}

fn find_row(name: &[u8]) -> Option<&'static Row> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let is_exact = name.len() <= EXACT_HASH_BYTES;
    find(hash(START, name), |row| row.len() == name.len() && (is_exact || row.as_bytes().eq_ignore_ascii_case(name)))
}

/// Whether a command may add to a list, a sorted set or a stream, or rename one. Other clients may be waiting for that.
pub fn may_fill_queue(spec: &Spec) -> bool {
    spec.flags.contains(Flags::MOVES_VALUE)
        || spec.flags.contains(Flags::DENYOOM)
            && matches!(group_of(spec), Group::List | Group::SortedSet | Group::Stream)
}

/// Whether a command may serve a blocked client: as [`may_fill_queue`], or by putting a whole value under a key.
pub fn may_serve_blocked(spec: &Spec) -> bool {
    may_fill_queue(spec)
        || spec.database_use == crate::DatabaseUse::Swap
        || spec.flags.contains(Flags::DENYOOM) && matches!(group_of(spec), Group::Generic | Group::Geo)
}

/// Looks up the row of a command, or of a subcommand written as `container|name`. The lookup ignores case.
pub fn lookup(name: &[u8]) -> Option<&'static Spec> {
    find_row(name).map(|row| row.spec)
}

/// Looks up a command with the flag [`Flags::INTERNAL`], and checks its arity.
pub fn internal_row(arguments: Arguments<'_>) -> Option<&'static Spec> {
    let is_called = |row: &&Spec| row.name.as_bytes() == arguments.name() && row.arity.accepts(arguments.len());
    loaded_values::COMMANDS.iter().find(is_called)
}

/// Whether a module must not add a command with this name.
pub fn is_built_in(name: &[u8]) -> bool {
    find_row(name).is_some() || loaded_values::COMMANDS.iter().any(|row| row.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Whether a name has the usual form of a module's command, `prefix.name`, with a prefix that no built-in command has.
/// Configuration files may name such a command, because they are read before the modules are known.
pub fn may_be_of_loaded_module(name: &[u8]) -> bool {
    let name = crate::spec::definition::parse_loaded_name(name).unwrap_or_default().to_ascii_uppercase();
    name.find('.')
        .is_some_and(|dot| dot > 0 && dot + 1 < name.len() && !rows().any(|row| row.name.starts_with(&name[..=dot])))
}

/// Finds the row for a call: the command's row, or the row of the subcommand that the first argument names. Also checks
/// the arity. It also finds internal commands, and those of modules that are no longer loaded: see `table/registry.rs`.
pub fn resolve(arguments: Arguments<'_>) -> Result<&'static Spec, CommandError> {
    resolve_with(arguments, || internal_row(arguments).or_else(|| registry::registered(arguments.name())))
}

/// Like [`resolve`]. `other` looks the command up if it is not built in.
#[inline]
pub fn resolve_with(
    arguments: Arguments<'_>,
    other: impl FnOnce() -> Option<&'static Spec>,
) -> Result<&'static Spec, CommandError> {
    let name = arguments.name();
    // Rows of subcommands are named `container|name`, but clients cannot call them by that name.
    let found = find_row(name).filter(|row| !row.is_subcommand);
    let Some(row) = found else { return other().ok_or_else(|| unknown_command(arguments)) };
    let mut spec = row.spec;
    if row.has_subcommands
        && let Some(subcommand) = arguments.get(1)
    {
        spec = find_subcommand(spec, subcommand)?;
    }
    if matches!(spec.handler, Handler::Container) || !spec.arity.accepts(arguments.len()) {
        return Err(match arguments.get(1).filter(|_| row.spec.name == ONE_COMMAND) {
            Some(name) => subcommand_syntax(row.spec.name, name),
            None => CommandError::WrongArity(spec.name.to_ascii_lowercase()),
        });
    }
    Ok(spec)
}

fn find_subcommand(container: &'static Spec, name: &[u8]) -> Result<&'static Spec, CommandError> {
    let hash = hash(hash(hash(START, container.name.as_bytes()), b"|"), name);
    let is_named = |row: &str| {
        row.split_once('|')
            .is_some_and(|(before, after)| before == container.name && after.as_bytes().eq_ignore_ascii_case(name))
    };
    let row = if name.len() <= NAME_BYTES_MAX { find(hash, is_named) } else { None };
    let unknown = || match container.name {
        ONE_COMMAND => subcommand_syntax(container.name, name),
        of => CommandError::UnknownSubcommand { container: of.to_owned(), name: shown(name, SHOWN_BYTES_MAX) },
    };
    row.map(|row| row.spec).ok_or_else(unknown)
}

/// Builds the syntax error for a subcommand, with the name that the client used.
pub(crate) fn subcommand_syntax(container: &'static str, name: &[u8]) -> CommandError {
    CommandError::SubcommandSyntax { container, name: shown(name, SHOWN_BYTES_MAX) }
}

/// Converts bytes to text for an error reply. Replaces line breaks, which would end the reply, and cuts the text at a
/// zero byte, as Redis does.
fn shown(bytes: &[u8], bytes_max: usize) -> String {
    let bytes = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
    let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)]);
    shown.replace(['\r', '\n'], " ")
}

/// Builds the error for an unknown command, which quotes the first arguments.
pub fn unknown_command(arguments: Arguments<'_>) -> CommandError {
    let mut quoted = String::new();
    for argument in arguments.iter().skip(1) {
        if quoted.len() >= SHOWN_BYTES_MAX {
            break;
        }
        let left = SHOWN_BYTES_MAX - quoted.len();
        quoted.push_str(&format!("'{}' ", shown(argument, left)));
    }
    CommandError::UnknownCommand { name: shown(arguments.name(), SHOWN_BYTES_MAX), arguments: quoted }
}
