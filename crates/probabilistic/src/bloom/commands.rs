//! The `BF.*` commands.

use keyspace::{BloomDefaults, Context, Keyspace, ModuleData, ModuleDefaults};
use module_api::Handler::{Grow, Read};
use module_api::{Args, Command, Error, GrowthRule, Outcome, TABLE_COPIES, limit_work, write_fields};
use resp::{Protocol, Reply};

use super::{BloomFilter, HASH_64, LN_2_SQUARED, Refusal};
use crate::dump::{Misplaced, place_chunk, read_chunk};
use crate::table_len;

const RESERVE: &str = "key error_rate:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]";
const INSERT: &str = "key [CAPACITY capacity:integer] [ERROR error:double] [EXPANSION expansion:integer] [NOCREATE] \
                      [NONSCALING] ITEMS item...";

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::new("BF.RESERVE",  -4, Grow(reserve),     "1.0.0", RESERVE,                     "Creates an empty Bloom filter.").fast().grows(RESERVE_GROWTH),
    Command::new("BF.ADD",       3, Grow(add),         "1.0.0", "key item",                  "Adds an item to a Bloom filter.").grows(ADD_GROWTH),
    Command::new("BF.MADD",     -3, Grow(add_many),    "1.0.0", "key item...",               "Adds items to a Bloom filter.").grows(ADD_GROWTH),
    Command::new("BF.INSERT",   -4, Grow(insert),      "1.0.0", INSERT,                      "Adds items, with options for a new filter.").grows(INSERT_GROWTH),
    Command::new("BF.EXISTS",    3, Read(exists),      "1.0.0", "key item",                  "Tells whether an item may have been added."),
    Command::new("BF.MEXISTS",  -3, Read(exists_many), "1.0.0", "key item...",               "Tells for each item whether it may have been added."),
    Command::new("BF.CARD",      2, Read(count),       "2.4.4", "key",                       "Returns how many items were added as new.").fast(),
    Command::new("BF.INFO",     -2, Read(info),        "1.0.0", "key [field=(CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION)]", "Describes a Bloom filter.").fast(),
    Command::new("BF.DEBUG",     2, Read(debug),       "1.0.0", "key",                       "Describes the layers of a Bloom filter."),
    Command::new("BF.SCANDUMP",  3, Read(scan_dump),   "1.0.0", "key iterator:integer",      "Returns the next chunk of a Bloom filter."),
    Command::new("BF.LOADCHUNK", 4, Grow(load_chunk),  "1.0.0", "key iterator:integer data", "Restores a chunk that BF.SCANDUMP has returned.").grows(LOAD_GROWTH),
];

const CAPACITY_MAX: i64 = 1 << 30;
const EXPANSION_MAX: i64 = 32768;
/// A higher error rate is lowered to this one.
const ERROR_RATE_MAX: f64 = 0.25;

const NOT_FOUND: &str = "ERR not found";
const BAD_DATA: &str = "ERR received bad data";
const TOO_LARGE: &str = "ERR Insufficient memory to create filter: the limit is 500 MiB";

/// The options of a new filter.
#[derive(Clone, Copy)]
struct Options {
    capacity: i64,
    error_rate: f64,
    expansion: i64,
    scales: bool,
}

impl Options {
    fn of(BloomDefaults { error_rate, capacity, expansion }: BloomDefaults) -> Self {
        Self { capacity: capacity.into(), error_rate: error_rate.get(), expansion: expansion.into(), scales: true }
    }

    fn default_in(keyspace: &Keyspace) -> Self {
        Self::of(keyspace.settings().modules.bloom)
    }

    /// The size of a new filter with this many items; `None` if its first layer is too large.
    fn table_bytes(self, item_count: usize) -> Option<usize> {
        let scales = self.scales && self.expansion > 0;
        let layer_bytes =
            |capacity: f64, rate| table_len::<u8>(1, (capacity * -libm::log(rate) / LN_2_SQUARED / 8.0) as u64);
        let mut error_rate = self.error_rate.min(ERROR_RATE_MAX) / if scales { 2.0 } else { 1.0 };
        let mut capacity = self.capacity as f64;
        let mut bytes = layer_bytes(capacity, error_rate)?;
        let mut items_left = item_count.saturating_sub(capacity as usize);
        while scales && items_left > 0 {
            capacity *= self.expansion as f64;
            error_rate /= 2.0;
            let Some(next_bytes) = layer_bytes(capacity, error_rate) else { break };
            bytes += next_bytes;
            items_left = items_left.saturating_sub(capacity as usize);
        }
        Some(bytes)
    }

    fn create(self) -> Outcome<BloomFilter> {
        let (error_rate, scales) = (self.error_rate.min(ERROR_RATE_MAX), self.scales && self.expansion > 0);
        BloomFilter::new(self.capacity as u64, error_rate, self.expansion as u32, scales)
            .map_err(|why| if why == Refusal::TooLarge { TOO_LARGE } else { "ERR could not create filter" }.into())
    }
}

/// A Redis that follows the change feed would create the filter with its own defaults.
fn note_creation(keyspace: &Keyspace, context: &Context) {
    if keyspace.settings().modules.bloom != ModuleDefaults::OF_REDIS.bloom {
        context.differs_on_redis.set(Some("a directive bf-* is set"));
    }
}

fn is_rate(rate: &f64) -> bool {
    *rate > 0.0 && *rate < 1.0
}

const RESERVE_GROWTH: GrowthRule = GrowthRule::Creates(|arguments| {
    reserve_options(&mut Args::new(arguments, 2), Options::of(ModuleDefaults::OF_REDIS.bloom)).ok()?.table_bytes(0)
});

fn reserve_options(args: &mut Args<'_>, defaults: Options) -> Outcome<Options> {
    let error_rate = Some(args.double_or("ERR bad error rate")?).filter(is_rate);
    let error_rate = error_rate.ok_or("ERR error rate must be in the range (0.000000, 1.000000)")?;
    let capacity = args.integer_or("ERR bad capacity")?;
    if !(1..=CAPACITY_MAX).contains(&capacity) {
        return Err("ERR capacity must be in the range [1, 1073741824]".into());
    }
    let (mut expansion, mut scales) = (None, true);
    while !args.is_empty() {
        if args.keyword("NONSCALING") {
            scales = false;
        } else if !args.keyword("EXPANSION") {
            return Err("ERR syntax error".into());
        } else if args.is_empty() {
            return Err("ERR no expansion".into());
        } else {
            expansion = Some(args.integer_or("ERR bad expansion")?);
        }
    }
    if !scales && expansion.is_some_and(|expansion| expansion != 0) {
        return Err("Nonscaling filters cannot expand".into());
    }
    let expansion = expansion.unwrap_or(defaults.expansion);
    if !(0..=EXPANSION_MAX).contains(&expansion) {
        return Err("ERR expansion must be in the range [0, 32768]".into());
    }
    Ok(Options { capacity, error_rate, expansion, scales })
}

fn reserve(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let options = reserve_options(args, Options::default_in(keyspace))?;
    if keyspace.read_module::<BloomFilter>(context, key)?.is_some() {
        return Err("ERR item exists".into());
    }
    note_creation(keyspace, context);
    keyspace.put_module(context, key, options.create()?);
    reply.ok();
    Ok(())
}

const ADD_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    added_bytes(keyspace, context, arguments.get(1)?, &mut Args::new(arguments, 2), Some(Options::default_in(keyspace)))
});

/// Each item is looked up in every layer. Only a filter with EXPANSION 1 gets more than the usual layers, until its error
/// rate underflows.
const STEPS_PER_LAYER: u64 = 16;
const USUAL_LAYERS_MAX: u64 = 32;
const LAYERS_MAX: u64 = 1075;

/// The memory for the layers that [`add_items`] will create.
fn added_bytes(
    keyspace: &Keyspace,
    context: &Context,
    key: &[u8],
    items: &mut Args<'_>,
    options: Option<Options>,
) -> Option<usize> {
    let present = keyspace.read_module::<BloomFilter>(context, key).ok()?;
    let item_count = items.remaining() as u64;
    let layer_count = match present {
        Some(filter) => filter.layer_count_after(item_count),
        None => options
            .filter(|new| new.scales && new.expansion == 1)
            .map_or(1, |new| item_count / new.capacity.unsigned_abs()),
    };
    limit_work(context, STEPS_PER_LAYER * item_count * layer_count.min(LAYERS_MAX).saturating_sub(USUAL_LAYERS_MAX))?;
    let bytes = match present {
        None => options?.table_bytes(items.remaining())?,
        Some(filter) if filter.room() >= item_count => 0,
        Some(filter) => {
            // This is cheap, because a clone shares its pages, and a new layer has only one.
            let mut grown = filter.clone();
            let _full =
                items.rest().try_for_each(|item| if grown.contains(item) { Ok(()) } else { grown.insert(item) });
            grown.table_bytes() - filter.table_bytes()
        }
    };
    Some(TABLE_COPIES * bytes)
}

fn add(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    match add_items(keyspace, context, key, args, Some(Options::default_in(keyspace)))?[0] {
        // Redis replicates the command although it fails.
        Err(_) if context.is_replayed => reply.boolean(false),
        added => reply.boolean(added.map_err(error_of)?),
    }
    Ok(())
}

fn add_many(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    write_results(&add_items(keyspace, context, key, args, Some(Options::default_in(keyspace)))?, reply);
    Ok(())
}

const INSERT_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let mut args = Args::new(arguments, 2);
    let options = insert_options(keyspace, &mut args).ok()?;
    added_bytes(keyspace, context, arguments.get(1)?, &mut args, options)
});

/// Takes the arguments before the items. `None`: NOCREATE.
fn insert_options(keyspace: &Keyspace, args: &mut Args<'_>) -> Outcome<Option<Options>> {
    let mut options = Options::default_in(keyspace);
    let mut creates = true;
    while !args.keyword("ITEMS") {
        if args.keyword("CAPACITY") {
            options.capacity = args.integer_in(1..=CAPACITY_MAX, "Bad capacity")?;
        } else if args.keyword("ERROR") {
            options.error_rate = Some(args.double_or("Bad error rate")?).filter(is_rate).ok_or("Bad error rate")?;
        } else if args.keyword("EXPANSION") {
            options.expansion = args.integer_in(0..=EXPANSION_MAX, "Bad expansion")?;
        } else if args.keyword("NOCREATE") {
            creates = false;
        } else if args.keyword("NONSCALING") {
            options.scales = false;
        } else {
            args.bytes()?;
            return Err("Unknown argument received".into());
        }
    }
    if args.is_empty() {
        return Err(args.wrong_arity());
    }
    Ok(creates.then_some(options))
}

fn insert(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let key = args.bytes()?;
    let options = insert_options(keyspace, args)?;
    write_results(&add_items(keyspace, context, key, args, options)?, reply);
    Ok(())
}

/// Adds the remaining arguments. Returns for each item whether it is new. A filter that is full ends the list, as in
/// Redis. A filter that would become too large fails the whole command.
fn add_items(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    items: &mut Args<'_>,
    options: Option<Options>,
) -> Outcome<Vec<Result<bool, Refusal>>> {
    if keyspace.peek_module::<BloomFilter>(context, key).is_none() {
        note_creation(keyspace, context);
    }
    let mut filter = match keyspace.edit_module::<BloomFilter>(context, key)? {
        // No item can fail, so the filter is changed in place, and only if an item is new.
        Some(mut filter) if filter.room() >= items.remaining() as u64 => {
            let add = |item| if filter.contains(item) { Ok(false) } else { filter.insert(item).map(|()| true) };
            return Ok(items.rest().map(add).collect());
        }
        Some(filter) => BloomFilter::clone(&filter),
        None => options.ok_or(NOT_FOUND)?.create()?,
    };
    let mut results = Vec::with_capacity(items.remaining());
    for item in items.rest() {
        results.push(if filter.contains(item) { Ok(false) } else { filter.insert(item).map(|()| true) });
        match results.last() {
            Some(Err(Refusal::TooLarge)) => return Err(error_of(Refusal::TooLarge).into()),
            Some(Err(Refusal::Full)) => break,
            _ => (),
        }
    }
    if results.contains(&Ok(true)) {
        keyspace.replace_module(context, key, filter);
    }
    Ok(results)
}

fn write_results(results: &[Result<bool, Refusal>], reply: &mut Reply) {
    reply.array(results.len());
    for result in results {
        match result {
            Ok(is_new) => reply.boolean(*is_new),
            Err(why) => reply.error(error_of(*why)),
        }
    }
}

fn error_of(why: Refusal) -> &'static str {
    match why {
        Refusal::Full => "ERR non scaling filter is full",
        Refusal::Exhausted => "ERR problem inserting into filter",
        Refusal::TooLarge => "ERR problem inserting into filter: it would grow beyond 500 MiB",
    }
}

/// As in Redis, a key of another type contains nothing.
fn exists(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = keyspace.read_module::<BloomFilter>(context, args.bytes()?).unwrap_or_default();
    args.drain().for_each(|item| reply.boolean(filter.is_some_and(|filter| filter.contains(item))));
    Ok(())
}

fn exists_many(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.array(args.remaining() - 1);
    exists(keyspace, args, context, reply)
}

fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    reply.count(keyspace.read_module(context, args.bytes()?)?.map_or(0, BloomFilter::item_count) as usize);
    Ok(())
}

fn read<'a>(keyspace: &'a Keyspace, args: &mut Args<'_>, context: &Context) -> Outcome<&'a BloomFilter> {
    Ok(keyspace.read_module(context, args.bytes()?)?.ok_or(NOT_FOUND)?)
}

fn info(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    if args.remaining() > 2 {
        return Err(args.wrong_arity());
    }
    let filter = read(keyspace, args, context)?;
    let layer_count = filter.layers.len() as u64;
    let fields = [
        ("Capacity", Some(filter.layers.iter().map(|layer| layer.capacity).sum())),
        // The size that the filter has in Redis.
        ("Size", Some(32 + 64 * layer_count + filter.table_bytes() as u64)),
        ("Number of filters", Some(layer_count)),
        ("Number of items inserted", Some(filter.item_count())),
        ("Expansion rate", filter.scales().then_some(filter.expansion.into())),
    ];
    if args.is_empty() {
        write_fields(&fields, reply);
        return Ok(());
    }
    let at = ["CAPACITY", "SIZE", "FILTERS", "ITEMS", "EXPANSION"].iter().position(|name| args.keyword(name));
    match (fields[at.ok_or("Invalid information value")?], reply.protocol()) {
        (field, Protocol::Resp3) => write_fields(&[field], reply),
        ((_, value), Protocol::Resp2) => {
            reply.array(1);
            match value {
                Some(value) => reply.count(value as usize),
                None => reply.null(),
            }
        }
    }
    Ok(())
}

fn debug(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = read(keyspace, args, context)?;
    let hash_bits = if filter.flags & HASH_64 == 0 { 32 } else { 64 };
    reply.array(1 + filter.layers.len());
    reply.bulk(format!("size:{}", filter.item_count()));
    for layer in &filter.layers {
        let (bytes, ratio) = (layer.bits.len(), format_rate(layer.error_rate));
        reply.bulk(format!(
            "bytes:{bytes} bits:{} hashes:{} hashwidth:{hash_bits} capacity:{} size:{} ratio:{ratio}",
            bytes * 8,
            layer.hash_count,
            layer.capacity,
            layer.item_count
        ));
    }
    Ok(())
}

/// Formats a number between 0 and 1 as C's `%g` does.
fn format_rate(rate: f64) -> String {
    let rounded: f64 = format!("{rate:.5e}").parse().expect("a formatted number");
    match format!("{rounded:e}").split_once("e-") {
        Some((digits, exponent)) if rounded < 1e-4 => format!("{digits}e-{exponent:0>2}"),
        _ => rounded.to_string(),
    }
}

fn scan_dump(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let filter = read(keyspace, args, context)?;
    let (cursor, chunk) = match args.integer_or("Second argument must be numeric")? {
        0 => (1, filter.header()),
        cursor => read_chunk(filter.tables(), cursor).unwrap_or_default(),
    };
    reply.array(2);
    reply.integer(cursor);
    reply.bulk(chunk);
    Ok(())
}

const LOAD_GROWTH: GrowthRule = GrowthRule::Creates(|arguments| {
    arguments.get(2).filter(|cursor| *cursor == b"1")?;
    Some(BloomFilter::from_header(arguments.get(3)?)?.allocated_bytes())
});

fn load_chunk(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (key, cursor, chunk) = (args.bytes()?, args.integer_or("ERR Second argument must be numeric")?, args.bytes()?);
    if cursor == 1 && !keyspace.exists(context, key) {
        keyspace.put_module(context, key, BloomFilter::from_header(chunk).ok_or(BAD_DATA)?);
    } else {
        let mut filter = keyspace.edit_module::<BloomFilter>(context, key)?.ok_or(NOT_FOUND)?;
        let (number, offset) = place_chunk(filter.tables(), cursor, chunk).map_err(|why| {
            Error::from(match why {
                Misplaced::BeforeStart => BAD_DATA,
                Misplaced::PastEnd => "ERR invalid offset - no link found",
                Misplaced::TooLong => "ERR invalid chunk - Too big for current filter",
            })
        })?;
        filter.layers[number].bits.write(offset, chunk);
    }
    reply.ok();
    Ok(())
}
