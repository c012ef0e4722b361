//! The `CF.*` commands.

use keyspace::{Context, CuckooDefaults, Keyspace, ModuleData, ModuleDefaults};
use module_api::Handler::{Grow, Read, Write};
use module_api::{Args, Command, Error, GrowthRule, Outcome, TABLE_COPIES, limit_work, write_fields};
use resp::{Protocol, Reply};

use super::format::HEADER_BYTES;
use super::{CuckooFilter, Options, Refusal};
use crate::dump::{place_chunk, read_chunk};

const RESERVE: &str = "key capacity:integer [BUCKETSIZE bucketsize:integer] [MAXITERATIONS maxiterations:integer] \
                       [EXPANSION expansion:integer]";
const INSERT: &str = "key [CAPACITY capacity:integer] [NOCREATE] ITEMS item...";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("CF.RESERVE",  -3, Grow(reserve),         "1.0.0", RESERVE,                     "Creates an empty cuckoo filter.").fast().grows(RESERVE_GROWTH),
    Command::new("CF.ADD",       3, Grow(add::<false>),    "1.0.0", "key item",                  "Adds an item to a cuckoo filter.").grows(ADD_GROWTH),
    Command::new("CF.ADDNX",     3, Grow(add::<true>),     "1.0.0", "key item",                  "Adds an item, unless the filter may contain it.").grows(ADD_GROWTH),
    Command::new("CF.INSERT",   -4, Grow(insert::<false>), "1.0.0", INSERT,                      "Adds items, with options for a new filter.").grows(INSERT_GROWTH),
    Command::new("CF.INSERTNX", -4, Grow(insert::<true>),  "1.0.0", INSERT,                      "Adds the items that the filter does not contain.").grows(INSERT_GROWTH),
    Command::new("CF.DEL",       3, Write(delete),         "1.0.0", "key item",                  "Deletes one occurrence of an item."),
    Command::new("CF.COMPACT",   2, Write(compact),        "2.0.0", "key",                       "Frees the tables that a cuckoo filter does not need."),
    Command::new("CF.EXISTS",    3, Read(exists),          "1.0.0", "key item",                  "Tells whether a cuckoo filter may contain an item."),
    Command::new("CF.MEXISTS",  -3, Read(exists_many),     "1.0.0", "key item...",               "Tells for each item whether the filter may contain it."),
    Command::new("CF.COUNT",     3, Read(count),           "1.0.0", "key item",                  "Estimates how often a cuckoo filter contains an item."),
    Command::new("CF.INFO",      2, Read(info),            "1.0.0", "key",                       "Describes a cuckoo filter.").fast(),
    Command::new("CF.DEBUG",     2, Read(debug),           "1.0.0", "key",                       "Describes a cuckoo filter in one line."),
    Command::new("CF.SCANDUMP",  3, Read(scan_dump),       "1.0.0", "key iterator:integer",      "Returns the next chunk of a cuckoo filter."),
    Command::new("CF.LOADCHUNK", 4, Grow(load_chunk),      "1.0.0", "key iterator:integer data", "Restores a chunk that CF.SCANDUMP has returned.").grows(LOAD_GROWTH),
];

const CAPACITY_MAX: i64 = 1 << 30;
/// Few filters have more tables than this.
const USUAL_TABLES_MAX: usize = 64;

const NOT_FOUND: &str = "ERR not found";
const EXISTS: &str = "ERR item exists";
const TOO_LARGE: &str = "ERR Insufficient memory: the filter would grow beyond 500 MiB or 1024 tables";

fn defaults(keyspace: &Keyspace) -> CuckooDefaults {
    keyspace.settings().modules.cuckoo
}

const fn options_of(CuckooDefaults { bucket_size, max_iterations, expansion, .. }: CuckooDefaults) -> Options {
    Options { bucket_size, max_iterations, expansion }
}

/// Each of the two directives may have been set without regard to the other.
fn default_capacity(keyspace: &Keyspace) -> i64 {
    i64::from(defaults(keyspace).capacity).max(2 * i64::from(defaults(keyspace).bucket_size))
}

/// Whether a filter takes no further command that adds items. The source of a replayed command may allow more tables.
fn has_most_tables(keyspace: &Keyspace, context: &Context, filter: &CuckooFilter) -> bool {
    filter.tables.len() >= defaults(keyspace).tables_max as usize && !context.is_replayed
}

/// Stores a new filter. A Redis that follows the change feed would create it with its own defaults.
fn put_new(keyspace: &mut Keyspace, context: &Context, key: &[u8], filter: CuckooFilter) {
    if defaults(keyspace) != ModuleDefaults::OF_REDIS.cuckoo {
        context.differs_on_redis.set(Some("a directive cf-* is set"));
    }
    keyspace.put_module(context, key, filter);
}

fn create(capacity: i64, options: Options) -> Outcome<CuckooFilter> {
    CuckooFilter::new(capacity as u64, options)
        .map_err(|_| "ERR Insufficient memory to create filter: the limit is 500 MiB".into())
}

const RESERVE_GROWTH: GrowthRule = GrowthRule::Creates(|arguments| {
    let (capacity, options) = reserve_options(&mut Args::new(arguments, 2), ModuleDefaults::OF_REDIS.cuckoo).ok()?;
    options.table_bytes(capacity as u64)
});

/// Takes the capacity and the options.
fn reserve_options(args: &mut Args<'_>, defaults: CuckooDefaults) -> Outcome<(i64, Options)> {
    let capacity = args.integer_or("Bad capacity")?;
    let mut options = options_of(defaults);
    while !args.is_empty() {
        if let Some(count) = option(args, "MAXITERATIONS", 1, u16::MAX)? {
            options.max_iterations = count;
        } else if let Some(size) = option(args, "BUCKETSIZE", 1, u8::MAX.into())? {
            options.bucket_size = size as u8;
        } else {
            options.expansion = option(args, "EXPANSION", 0, 32768)?.ok_or("ERR syntax error")?;
        }
    }
    if !(2 * i64::from(options.bucket_size)..=CAPACITY_MAX).contains(&capacity) {
        return Err("Capacity must be in the range [2 * BUCKETSIZE, 1073741824]".into());
    }
    Ok((capacity, options))
}

fn reserve(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if !args.remaining().is_multiple_of(2) {
        return Err(args.wrong_arity());
    }
    let key = args.bytes()?;
    let (capacity, options) = reserve_options(args, defaults(keyspace))?;
    if keyspace.read_module::<CuckooFilter>(context, key)?.is_some() {
        return Err(EXISTS.into());
    }
    put_new(keyspace, context, key, create(capacity, options)?);
    reply.ok();
    Ok(())
}

/// Takes the option `name` with its value, if it is next.
fn option(args: &mut Args<'_>, name: &str, min: u16, max: u16) -> Outcome<Option<u16>> {
    if !args.keyword(name) {
        return Ok(None);
    }
    let value = args.integer().map_err(|_| Error::new(format!("Couldn't parse {name}")))?;
    let value = u16::try_from(value).ok().filter(|value| (min..=max).contains(value));
    value.map(Some).ok_or_else(|| Error::new(format!("{name}: value must be in the range [{min}, {max}]")))
}

const ADD_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    added_bytes(keyspace, context, arguments.get(1)?, &mut Args::new(arguments, 2), Some(default_capacity(keyspace)))
});

/// The memory for the tables that [`add_items`] will create. Only a trial tells whether an item finds a slot. It is
/// cheap, because a clone shares its pages, and a new table has only one.
fn added_bytes(
    keyspace: &Keyspace,
    context: &Context,
    key: &[u8],
    items: &mut Args<'_>,
    capacity: Option<i64>,
) -> Option<usize> {
    let present = keyspace.read_module::<CuckooFilter>(context, key).ok()?;
    if present.is_some_and(|filter| has_most_tables(keyspace, context, filter)) {
        return None;
    }
    let mut grown = present.cloned().or_else(|| create(capacity?, options_of(defaults(keyspace))).ok())?;
    // An item without a slot uses all iterations and undoes them, and the leader repeats this trial.
    let steps_per_failure = 8 * u64::from(grown.options.max_iterations);
    let (count, tables_before) = (items.remaining() as u64, grown.tables.len());
    for (left_count, item) in (1..=count).rev().zip(items.rest()) {
        if grown.insert(item).is_err() {
            limit_work(context, left_count * steps_per_failure)?;
        } else if grown.tables.len() > USUAL_TABLES_MAX {
            // Only a filter with EXPANSION 1 gets this many tables, and it adds them at a steady rate. Each new table
            // costs one failed insertion, and one lookup for every later item.
            let added = (grown.tables.len() - tables_before) as u64 * count / (count - left_count + 1);
            limit_work(context, added * (steps_per_failure + count))?;
        }
    }
    Some(TABLE_COPIES * (grown.table_bytes() - present.map_or(0, CuckooFilter::table_bytes)))
}

fn add<const NX: bool>(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let added = add_items(keyspace, context, key, args, Some(default_capacity(keyspace)), NX)?[0];
    reply.boolean(added.map_err(|why| if why == Refusal::Full { "Filter is full" } else { TOO_LARGE })?);
    Ok(())
}

const INSERT_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let mut args = Args::new(arguments, 2);
    let capacity = insert_capacity(keyspace, &mut args).ok()?;
    added_bytes(keyspace, context, arguments.get(1)?, &mut args, capacity)
});

/// Takes the arguments before the items, and returns the capacity of a new filter. `None`: NOCREATE.
fn insert_capacity(keyspace: &Keyspace, args: &mut Args<'_>) -> Outcome<Option<i64>> {
    let mut capacity = default_capacity(keyspace);
    let mut creates = true;
    while !args.keyword("ITEMS") {
        if args.keyword("CAPACITY") {
            capacity = args.integer_or("Bad capacity")?;
            if !(2 * i64::from(defaults(keyspace).bucket_size)..=CAPACITY_MAX).contains(&capacity) {
                return Err("Capacity must be in the range [cf-bucket-size * 2, 1073741824]".into());
            }
        } else if args.keyword("NOCREATE") {
            creates = false;
        } else {
            args.bytes()?;
            return Err("Unknown argument received".into());
        }
    }
    if args.is_empty() {
        return Err(args.wrong_arity());
    }
    Ok(creates.then_some(capacity))
}

fn insert<const NX: bool>(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> Outcome {
    let key = args.bytes()?;
    let capacity = insert_capacity(keyspace, args)?;
    reply.array(args.remaining());
    for result in add_items(keyspace, context, key, args, capacity, NX)? {
        match reply.protocol() {
            Protocol::Resp3 if !NX => reply.boolean(result.is_ok()),
            _ => reply.integer(result.map_or(-1, i64::from)),
        }
    }
    Ok(())
}

/// Adds the remaining arguments, and returns for each item whether it was added. With a `capacity`, a missing filter is
/// created.
fn add_items(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    items: &mut Args<'_>,
    capacity: Option<i64>,
    is_unique: bool,
) -> Outcome<Vec<Result<bool, Refusal>>> {
    if !keyspace.exists(context, key) {
        put_new(keyspace, context, key, create(capacity.ok_or(NOT_FOUND)?, options_of(defaults(keyspace)))?);
    }
    if keyspace.peek_module(context, key).is_some_and(|filter| has_most_tables(keyspace, context, filter)) {
        return Err("Maximum expansions reached".into());
    }
    let mut filter = keyspace.edit_module::<CuckooFilter>(context, key)?.expect("the key exists");
    let before = context.is_replayed.then(|| CuckooFilter::clone(&filter));
    let add = |item| if is_unique && filter.contains(item) { Ok(false) } else { filter.insert(item).map(|()| true) };
    let results: Vec<_> = items.rest().map(add).collect();
    // The source has stored these items, and nobody reads the replies to single items.
    if let Some(before) = before.filter(|_| results.contains(&Err(Refusal::TooLarge))) {
        *filter = before;
        return Err(TOO_LARGE.into());
    }
    Ok(results)
}

fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let mut filter = keyspace.edit_module::<CuckooFilter>(context, args.bytes()?).ok().flatten().ok_or("Not found")?;
    let item = args.bytes()?;
    let is_there = filter.contains(item);
    if is_there {
        filter.delete(item);
    }
    reply.boolean(is_there);
    Ok(())
}

fn compact(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = keyspace.edit_module::<CuckooFilter>(context, args.bytes()?).ok().flatten();
    filter.ok_or("Cuckoo filter was not found")?.compact(true);
    reply.ok();
    Ok(())
}

/// As in Redis, a key of another type contains nothing.
fn exists(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = keyspace.read_module::<CuckooFilter>(context, args.bytes()?).unwrap_or_default();
    args.drain().for_each(|item| reply.boolean(filter.is_some_and(|filter| filter.contains(item))));
    Ok(())
}

fn exists_many(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.array(args.remaining() - 1);
    exists(keyspace, args, context, reply)
}

fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (filter, item) = (keyspace.read_module::<CuckooFilter>(context, args.bytes()?), args.bytes()?);
    reply.count(filter.unwrap_or_default().map_or(0, |filter| filter.count(item)));
    Ok(())
}

fn read<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<&'a CuckooFilter> {
    Ok(keyspace.read_module(context, key)?.ok_or(NOT_FOUND)?)
}

fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = read(keyspace, context, args.bytes()?)?;
    let [tables, buckets, items, deletions, bucket_size, max_iterations, expansion] = filter.describe();
    let fields = [
        // The size that the filter has in Redis.
        ("Size", 40 + 16 * tables + filter.table_bytes() as u64),
        ("Number of buckets", buckets),
        ("Number of filters", tables),
        ("Number of items inserted", items),
        ("Number of items deleted", deletions),
        ("Bucket size", bucket_size),
        ("Expansion rate", expansion),
        ("Max iterations", max_iterations),
    ];
    write_fields(&fields, reply);
    Ok(())
}

fn debug(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = read(keyspace, context, args.bytes()?)?;
    let [tables, buckets, items, deletions, bucket_size, max_iterations, expansion] = filter.describe();
    reply.bulk(format!(
        "bktsize:{bucket_size} buckets:{buckets} items:{items} deletes:{deletions} filters:{tables} \
         max_iterations:{max_iterations} expansion:{expansion}"
    ));
    Ok(())
}

fn scan_dump(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, cursor) = (args.bytes()?, args.integer_in(0..=i64::MAX, "Invalid position")?);
    let filter = read(keyspace, context, key)?;
    let chunk = match cursor {
        _ if filter.item_count == 0 => None,
        0 => Some((1, filter.header())),
        _ => read_chunk(filter.tables.iter(), cursor),
    };
    reply.array(2);
    reply.integer(chunk.as_ref().map_or(0, |(cursor, _)| *cursor));
    match chunk {
        Some((_, bytes)) => reply.bulk(bytes),
        None => reply.null(),
    }
    Ok(())
}

const LOAD_GROWTH: GrowthRule = GrowthRule::Creates(|arguments| {
    arguments.get(2).filter(|cursor| *cursor == b"1")?;
    Some(CuckooFilter::from_header(arguments.get(3)?)?.allocated_bytes())
});

fn load_chunk(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, cursor, chunk) = (args.bytes()?, args.integer_or("Invalid position")?, args.bytes()?);
    match cursor {
        0 => return Err("Invalid position".into()),
        1 if keyspace.read_module::<CuckooFilter>(context, key)?.is_some() => return Err(EXISTS.into()),
        1 if chunk.len() != HEADER_BYTES => return Err("Invalid header".into()),
        1 => keyspace.put_module(context, key, CuckooFilter::from_header(chunk).ok_or("Couldn't create filter!")?),
        _ => {
            let mut filter = keyspace.edit_module::<CuckooFilter>(context, key)?.ok_or(NOT_FOUND)?;
            let place = place_chunk(filter.tables.iter(), cursor, chunk).ok().filter(|_| !chunk.is_empty());
            let (number, offset) = place.ok_or("Couldn't load chunk!")?;
            filter.tables[number].write(offset, chunk);
        }
    }
    reply.ok();
    Ok(())
}
