//! The command table and the command handlers. Each command has one row and one function, grouped by command family.
//!
//! A row ([`Spec`]) describes a command: name, arity, key positions, flags, and handler. The type of the handler limits
//! what the command can touch: a [`ReadFn`] sees `&Keyspace`, and a [`WriteFn`] changes the keyspace when its log entry
//! is applied. Commands that are not about data ([`SessionCommand`], [`NodeCommand`], [`ClusterCommand`]) are enums
//! that higher-level crates match exhaustively. An unsupported command has no row.
//!
//! The crate is pure: a command is a function of the keyspace, its arguments and its [`Context`]. It writes its reply
//! into an encoder, which is rolled back if the command fails. [`CommandError`] has all error texts.
//!
//! A call takes three steps:
//!
//! 1. `resolve` finds the row for the arguments. It fails for an unknown command or subcommand, or a wrong arity.
//! 2. `Spec::keys` returns the positions of the keys, for routing, ACL checks and COMMAND GETKEYS.
//! 3. `run_read` or `run_write` runs the handler on the keyspace.
//!
//! # How to add a command
//!
//! 1. Write its golden script, `scripts/<family>/<command>`: what a client types and sees. Take the replies from a real
//!    Redis or Valkey.
//! 2. Add a row to `COMMANDS` of the family's file: `Spec::read` or `Spec::write`, then the modifiers for its flags.
//!    A write that can add more than its own length needs `.grows(..)`. The defaults for a cluster and for replicas of
//!    Redis copy whole values; `.split(..)` and `.propagated(..)` state a cheaper way. A command on all keys needs
//!    `.on_all_shards(..)`.
//! 3. Write the handler below the rows. It has three steps, in this order: take every argument from `args` and finish
//!    with `args.end()?`; call the keyspace; write the reply. Operations on data belong in the `keyspace` crate, as
//!    methods of the value type. A command with options parses them into a private struct. Most handlers have 5 to 25
//!    lines.
//! 4. Run `cargo test -p commands`. Its `tests/valkey.rs` compares the row with Valkey's description of the command,
//!    and names the flags, key-spec flags and tips that are still missing. `spec/facts.rs` already has the version and
//!    the arguments of every command of Redis and Valkey.
//!
//! ```text
//! Spec::write("HSETNX", Exactly(4), Keys::One(1), hsetnx, "Sets a field of a hash unless it is there.")
//!     .fast()
//!     .denyoom(),
//!
//! fn hsetnx(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
//!     let (key, field, value) = (args.bytes()?, args.bytes()?, args.bytes()?);
//!     args.end()?;
//!     let settings = *keyspace.settings();
//!     let mut hash = keyspace.edit_or_new::<HashValue>(context, key)?;
//!     hash.remove_if_expired(context, field);
//!     let is_new = !hash.live(context).contains(field);
//!     if is_new {
//!         hash.insert(field, value, ExpiryChange::Clear, &settings);
//!     }
//!     reply.integer(i64::from(is_new));
//!     Ok(())
//! }
//! ```
//!
//! The commands of built-in modules, such as JSON, are in crates of their own: see `module_api`. Those of loaded modules
//! get their rows in `loaded.rs`.
//!
//! A new command family is a file with a `COMMANDS` slice, plus one line in `table.rs`. `cargo test -p commands` checks
//! every row: its name, that its arity covers its keys, that it has a golden script, that COMMAND describes it as
//! Valkey does, and that invalid arguments do not change the keyspace.

#![warn(clippy::cast_possible_truncation)]

mod args;
mod blocking;
mod chunk_rules;
mod chunks;
mod cost;
mod data;
mod describe;
mod error;
mod feed;
mod growth;
mod growth_rules;
mod key_patterns;
mod key_scope;
mod loaded;
mod node;
mod panics;
mod pops;
mod query;
mod renames;
mod reply_limit;
mod run;
mod secrets;
mod semantics;
mod slots;
mod sort_pattern;
mod spec;
mod table;
mod time;

pub use args::Args;
pub use blocking::{
    HasReply, TimeoutPosition, Wait, Waits, block_ms, has_reply, is_null, read_or_wait, servable, shorten_wait,
    unread_bytes, wait_of, waited_keys, with_bounded_growth, with_fixed_ids,
};
pub use chunks::chunk_count_max;
pub use cost::{Cost, list_end_bytes};
pub use data::hashes::{FieldsetCommand, Fieldsets};
pub use data::keys::loaded_values::is_built_in_type;
pub use data::keys::{MigrateArgs, swapped_databases, target_database};
pub use describe::describe;
pub use error::{
    BitmapError, CommandError, CommandResult, DebugError, GeoError, HashError, HyperLogLogError, KeyError, StreamError,
    StringError, TimeoutError,
};
pub use feed::{Change, FeedEncoder, FeedMark, StreamState, without_stream_state};
pub use growth::{
    TooMuchWork, allocation_estimate, grows_slightly, growth, logged_growth, may_be_slow, may_convert, scans_value,
    stores_optionally,
};
pub use key_patterns::sorts_by_keys_elsewhere;
pub use key_scope::{routing_keys, sort_patterns, uses_all_keys, uses_unnamed_keys};
pub use keyspace::Context;
pub use loaded::manifest::{ModuleManifest, StoredModule};
pub use loaded::module_table::ModuleTable;
pub use module_api::{Cursor, Outcome as QueryOutcome, QueryHost};
pub use module_api::{Growth, RedisGaps};
pub use modules::{MODULES, is_library as is_module_library, listed as listed_modules};
pub use node::acl::AclCommand;
pub use node::admin::AdminCommand;
pub use node::cluster::ClusterCommand;
pub use node::observe::ObserveCommand;
pub use node::pubsub::{PubSubCommand, Subscribed};
pub use node::scripting::{ScriptCall, ScriptCommand, ScriptName, ScriptRun, script_hash};
pub use node::server::{FeedCommand, NodeCommand};
pub use node::session::SessionCommand;
pub use node::shard_copy::ShardCopyCommand;
pub use panics::{PANICKED, catch_panic, tolerate_panic};
pub use pops::{popped_count_max, pops, with_count_up_to};
pub use query::{InPlace, PartHead, is_query_part, query_part, restrict_query};
pub use renames::{Renamed, Renames};
pub use run::{merge_parts, run_query, run_read, run_write, try_brief_read, try_read};
pub use secrets::{REDACTED, secrets};
pub use semantics::{
    depends_on_semantics, is_plain_write, may_differ_with_v2, payload_needs_v2, replays_wrongly_with_v1, resolve_under,
};
pub use slots::{CLUSTER_DOWN, CROSS_SLOT, NOT_SERVED, slot_of};
pub use sort_pattern::key_of_pattern;
pub use spec::definition::{Access, CommandDefinition, LoadedCommand, parse_loaded_name};
pub use spec::{
    AcrossShards, Arity, DatabaseUse, Flags, Handler, KeyPositions, KeySpecFlags, Keys, KeywordKeys, Origin, ReadFn,
    Reader, ReplyMerge, Spec, WriteFn, Writer, categories,
};
pub use table::registry::registered;
pub use table::{
    Family, Group, RowNumber, counted_rows, families, group_of, internal_row, is_built_in, lookup,
    may_be_of_loaded_module, may_fill_queue, may_serve_blocked, resolve, resolve_with, row_number, rows, subcommands,
    unknown_command, write_help,
};
pub use time::write_time;

/// The default of `redis-version`. From 8.4 on, tools expect another kind of slot migration.
pub const REDIS_VERSION: &str = "8.2.3";
