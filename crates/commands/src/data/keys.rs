//! Commands on keys of any type: removing, renaming and copying keys, and reading their properties. The submodules in
//! `keys/` have the rest: expiry (`expiry.rs`), scans (`scan.rs`), SORT (`sort.rs`), OBJECT (`object.rs`), DUMP and
//! RESTORE (`transfer.rs`), MIGRATE's arguments (`migrate.rs`), and whole databases (`databases.rs`).

mod cluster_scan;
pub(crate) mod databases;
pub(crate) mod expiry;
pub(crate) mod expiry_time;
pub(crate) mod loaded_values;
mod migrate;
mod object;
mod scan;
mod sort;
mod transfer;

pub use migrate::MigrateArgs;

use keyspace::{Context, DATABASE_COUNT, EventClass, Keyspace};
use module_api::GrowthRule;
use resp::{Arguments, Reply};

use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::node::server::NodeCommand;
use crate::spec::{Arity::*, DatabaseUse, Flags, KeySpecFlags, Keys, Propagation, ReplyMerge, Spec};

const ALL: Keys = Keys::Range { first: 1, last: -1, step: 1 };
const TWO: Keys = Keys::Range { first: 1, last: 2, step: 1 };

const MIGRATED: Keys = Keys::OneOrAfterKeyword { first: 3, keyword: "KEYS", find: migrate::keys_of_migrate };
const SORTED: Keys = Keys::OneAndFound { first: 1, find: sort::keys_of_sort };
const SORTED_RO: Keys = Keys::OneAndFound { first: 1, find: sort::keys_of_sort_ro };

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("DEL",             AtLeast(2), ALL,          del,                 "Removes keys.").uses(&[KeySpecFlags::REMOVE]).split(ReplyMerge::Sum).cheap().verbatim(),
    Spec::write("UNLINK",          AtLeast(2), ALL,          del,                 "Removes keys; what is big is freed later, as by DEL.").fast().uses(&[KeySpecFlags::REMOVE]).split(ReplyMerge::Sum).cheap().verbatim(),
    Spec::read ("EXISTS",          AtLeast(2), ALL,          exists,              "Counts the keys that are there.").fast().uses(&[KeySpecFlags::INSPECT]).split(ReplyMerge::Sum),
    Spec::read ("TOUCH",           AtLeast(2), ALL,          touch,               "Counts the keys that are there, as an access to each.").fast().uses(&[KeySpecFlags::INSPECT]).split(ReplyMerge::Sum).flags(Flags::TOUCHES),
    Spec::read ("TYPE",            Exactly(2), Keys::One(1), value_type,          "Returns the type of the value at a key.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::write("RENAME",          Exactly(3), TWO,          rename,              "Renames a key, over what has the new name.").uses(&[KeySpecFlags::TAKE, KeySpecFlags::OVERWRITE]).grows_slightly().flags(Flags::MOVES_VALUE).verbatim(),
    Spec::write("RENAMENX",        Exactly(3), TWO,          renamenx,            "Renames a key unless the new name is taken.").fast().uses(&[KeySpecFlags::TAKE, KeySpecFlags::CREATE]).grows_slightly().flags(Flags::MOVES_VALUE).verbatim(),
    Spec::write("COPY",            AtLeast(3), TWO,          copy,                "Copies a value to another key.").denyoom().uses(&[KeySpecFlags::READ, KeySpecFlags::OVERWRITE]).grows(COPY_GROWTH).databases(DatabaseUse::TargetOption).verbatim(),
    Spec::write("MOVE",            Exactly(3), Keys::One(1), move_key,            "Moves a key to another database.").fast().uses(&[KeySpecFlags::READ_AND_CHANGE]).databases(DatabaseUse::TargetArgument).flags(Flags::MOVES_VALUE).verbatim(),
    Spec::write("EXPIRE",          AtLeast(3), Keys::One(1), expiry::expire,      "Lets a key expire after seconds.").fast().grows_slightly().cheap().propagated(Propagation::Expiry),
    Spec::write("PEXPIRE",         AtLeast(3), Keys::One(1), expiry::pexpire,     "Lets a key expire after milliseconds.").fast().grows_slightly().cheap().propagated(Propagation::Expiry),
    Spec::write("EXPIREAT",        AtLeast(3), Keys::One(1), expiry::expireat,    "Lets a key expire at a time in seconds since 1970.").fast().grows_slightly().propagated(Propagation::Expiry).cheap(),
    Spec::write("PEXPIREAT",       AtLeast(3), Keys::One(1), expiry::pexpireat,   "Lets a key expire at a time in milliseconds since 1970.").fast().grows_slightly().propagated(Propagation::Expiry).cheap(),
    Spec::write("PERSIST",         Exactly(2), Keys::One(1), expiry::persist,     "Keeps a key from expiring.").fast().propagated(Propagation::Expiry).cheap(),
    Spec::read ("TTL",             Exactly(2), Keys::One(1), expiry::ttl,         "Returns the seconds until a key expires.").fast().tips(&["nondeterministic_output"]),
    Spec::read ("PTTL",            Exactly(2), Keys::One(1), expiry::pttl,        "Returns the milliseconds until a key expires.").fast().tips(&["nondeterministic_output"]),
    Spec::read ("EXPIRETIME",      Exactly(2), Keys::One(1), expiry::expiretime,  "Returns when a key expires, in seconds since 1970.").fast(),
    Spec::read ("PEXPIRETIME",     Exactly(2), Keys::One(1), expiry::pexpiretime, "Returns when a key expires, in milliseconds since 1970.").fast(),
    Spec::read ("RANDOMKEY",       Exactly(1), Keys::None,   scan::randomkey,     "Returns some key.").tips(&["nondeterministic_output"]).on_all_shards(ReplyMerge::Random),
    Spec::read ("KEYS",            Exactly(2), Keys::None,   scan::keys,          "Returns the keys that match a pattern.").flags(Flags::DANGEROUS).tips(&["nondeterministic_output_order"]).on_all_shards(ReplyMerge::Join),
    Spec::read ("SCAN",            AtLeast(2), Keys::None,   scan::scan,          "Walks over the keys, step by step.").tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]).on_all_shards(ReplyMerge::Page),
    Spec::write("SORT",            AtLeast(2), SORTED,       sort::sort,          "Returns the elements of a collection in order, or stores them.").denyoom().flags(Flags::DANGEROUS.with(Flags::COLLECTIONS)).uses(&[KeySpecFlags::READ, KeySpecFlags::READ, KeySpecFlags::OVERWRITE]).grows(sort::GROWTH).flags(Flags::KEY_PATTERNS).flags(Flags::STORES_OPTIONALLY),
    Spec::read ("SORT_RO",         AtLeast(2), SORTED_RO,    sort::sort_ro,       "Returns the elements of a collection in order.").flags(Flags::DANGEROUS.with(Flags::COLLECTIONS)).uses(&[KeySpecFlags::READ, KeySpecFlags::READ]).grows(sort::GROWTH).flags(Flags::KEY_PATTERNS),
    Spec::read ("DUMP",            Exactly(2), Keys::One(1), transfer::dump,      "Returns a value as RESTORE takes it, here and in Redis.").tips(&["nondeterministic_output"]).flags(Flags::DUMPS_VALUE),
    Spec::write("RESTORE",         AtLeast(4), Keys::One(1), transfer::restore,   "Creates a key from what DUMP has answered, here or in Redis.").denyoom().flags(Flags::DANGEROUS).uses(&[KeySpecFlags::OVERWRITE]).grows(transfer::GROWTH),
    Spec::node ("MIGRATE",         AtLeast(6), NodeCommand::Migrate,              "Moves keys to another server, or copies them there.").with_keys(MIGRATED).flags(Flags::WRITES.with(Flags::DANGEROUS)).uses(&[KeySpecFlags::TAKE, KeySpecFlags::TAKE.with(KeySpecFlags::INCOMPLETE)]).tips(&["nondeterministic_output"]),
    Spec::container("OBJECT", "About how values are kept."),
    Spec::read ("OBJECT|ENCODING", Exactly(3), Keys::One(2), object::encoding,    "Returns how a value is kept.").uses(&[KeySpecFlags::INSPECT]).tips(&["nondeterministic_output"]),
    Spec::read ("OBJECT|FREQ",     Exactly(3), Keys::One(2), object::freq,        "Returns how often a key was accessed.").uses(&[KeySpecFlags::INSPECT]).flags(Flags::SHOWS_ACCESS).tips(&["nondeterministic_output"]),
    Spec::read ("OBJECT|IDLETIME", Exactly(3), Keys::One(2), object::idletime,    "Returns the seconds since the last access.").uses(&[KeySpecFlags::INSPECT]).flags(Flags::SHOWS_ACCESS).tips(&["nondeterministic_output"]),
    Spec::read ("OBJECT|REFCOUNT", Exactly(3), Keys::One(2), object::refcount,    "Returns the number of references to a value: 1.").uses(&[KeySpecFlags::INSPECT]).tips(&["nondeterministic_output"]),
    Spec::read ("OBJECT|HELP",     Exactly(2), Keys::None,   object::help,        "Lists the subcommands.").flags(Flags::LOADING.with(Flags::STALE)),
];

/// CLUSTERSCAN works on keys, but COMMAND DOCS lists it in the `cluster` group.
#[rustfmt::skip]
pub(crate) const OF_CLUSTER: &[Spec] = &[
    Spec::read("CLUSTERSCAN", AtLeast(2), Keys::One(1), cluster_scan::cluster_scan, "Walks over all keys of a cluster, step by step.").flags(Flags::KEYSPACE).uses(&[KeySpecFlags::NOT_KEY]).tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
];

/// RESTORE-ASKING, which MIGRATE sends. It works on keys, but COMMAND DOCS lists it in a different group than the
/// commands above.
pub(crate) const MIGRATING: &[Spec] = &[Spec::write(
    "RESTORE-ASKING",
    AtLeast(4),
    Keys::One(1),
    transfer::restore,
    "Creates a key as RESTORE does, in a slot that is imported.",
)
.denyoom()
.grows(transfer::GROWTH)
.flags(Flags::DANGEROUS)
.flags(Flags::KEYSPACE)
.flags(Flags::ASKING)
.uses(&[KeySpecFlags::OVERWRITE])];

fn del(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    reply.count(args.take_rest().filter(|key| keyspace.delete(context, key)).count());
    Ok(())
}

fn exists(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    reply.count(args.take_rest().filter(|key| keyspace.exists(context, key)).count());
    Ok(())
}

fn touch(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    reply.count(args.take_rest().filter(|key| keyspace.touch(context, key)).count());
    Ok(())
}

fn value_type(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.simple(keyspace.type_name(context, key).unwrap_or("none"));
    Ok(())
}

fn rename(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    args.end()?;
    if !keyspace.finds(context, from) {
        return Err(CommandError::NoSuchKey);
    }
    keyspace.rename_links(context, from, to)?;
    move_value(keyspace, (context, from), (context, to), ["rename_from", "rename_to"]);
    reply.ok();
    Ok(())
}

fn renamenx(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    args.end()?;
    if !keyspace.finds(context, from) {
        return Err(CommandError::NoSuchKey);
    }
    let is_free = !keyspace.exists(context, to);
    if is_free {
        keyspace.rename_links(context, from, to)?;
        move_value(keyspace, (context, from), (context, to), ["rename_from", "rename_to"]);
    }
    reply.integer(i64::from(is_free));
    Ok(())
}

/// Moves a value and its expiry time from an existing key to another key, and reports an event for each key. Does
/// nothing if both keys are the same.
fn move_value(keyspace: &mut Keyspace, from: (&Context, &[u8]), to: (&Context, &[u8]), events: [&'static str; 2]) {
    if from.0.database == to.0.database && from.1 == to.1 {
        return;
    }
    if let Some((value, expires_at_ms)) = keyspace.take(from.0, from.1) {
        keyspace.overwrite(to.0, to.1, |keyspace| {
            keyspace.put_as_new(to.0, to.1, value, expires_at_ms);
            for (event, (context, key)) in events.into_iter().zip([from, to]) {
                keyspace.notify(context, EventClass::Generic, event, key);
            }
        });
    }
}

/// Takes the number of a database.
fn database(args: &mut Args<'_>) -> Result<usize, CommandError> {
    let database = args.integer()?;
    // redis: object.c getIntFromObjectOrReply
    let (least, most) = (i64::from(i32::MIN), i64::from(i32::MAX));
    if database < least || database > most {
        return Err(CommandError::NotBetween { least, most });
    }
    usize::try_from(database).ok().filter(|&database| database < DATABASE_COUNT).ok_or(CommandError::DatabaseOutOfRange)
}

const COPY_GROWTH: GrowthRule =
    GrowthRule::OfValues(|keyspace, arguments, context| keyspace.key_bytes(context, arguments.get(1)?));

fn copy(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (from, to) = (args.bytes()?, args.bytes()?);
    let (mut replace, mut target) = (false, context.database);
    while !args.is_empty() {
        if args.keyword("REPLACE") {
            replace = true;
        } else if args.remaining() > 1 && args.keyword("DB") {
            target = database(args)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if target == context.database && from == to {
        return Err(CommandError::SameSourceAndDestination);
    }
    let target = context.in_database(target);
    let found = context.reading(|| keyspace.value(context, from)).filter(|_| replace || !keyspace.exists(&target, to));
    reply.integer(i64::from(found.is_some()));
    if let Some((value, expires_at_ms)) = found {
        keyspace.overwrite(&target, to, |keyspace| {
            keyspace.put_as_new(&target, to, value, expires_at_ms);
            keyspace.clear_links(&target, to);
            keyspace.notify(&target, EventClass::Generic, "copy_to", to);
        });
    }
    Ok(())
}

/// Returns the destination database of a MOVE or COPY call, if the call names one.
pub fn target_database(spec: &Spec, arguments: Arguments<'_>) -> Option<u8> {
    let mut target = arguments.get(2).filter(|_| spec.database_use == DatabaseUse::TargetArgument);
    if spec.database_use == DatabaseUse::TargetOption {
        let mut options = arguments.iter().skip(3);
        // The last DB option wins.
        while options.any(|option| option.eq_ignore_ascii_case(b"DB")) {
            target = options.next();
        }
    }
    parse_database(target?)
}

/// The databases that a SWAPDB exchanges.
pub fn swapped_databases(spec: &Spec, arguments: Arguments<'_>) -> Option<[u8; 2]> {
    if spec.database_use != DatabaseUse::Swap {
        return None;
    }
    Some([parse_database(arguments.get(1)?)?, parse_database(arguments.get(2)?)?])
}

fn parse_database(text: &[u8]) -> Option<u8> {
    let number = keyspace::parse_integer(text)?;
    u8::try_from(number).ok().filter(|&database| usize::from(database) < DATABASE_COUNT)
}

fn move_key(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, target) = (args.bytes()?, database(args)?);
    args.end()?;
    if target == context.database {
        return Err(CommandError::SameSourceAndDestination);
    }
    let target = context.in_database(target);
    let moves = keyspace.exists(context, key) && !keyspace.exists(&target, key);
    if moves {
        move_value(keyspace, (context, key), (&target, key), ["move_from", "move_to"]);
    }
    reply.integer(i64::from(moves));
    Ok(())
}
