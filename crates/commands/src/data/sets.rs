//! Sets.

use keyspace::{CollectionValue as _, Context, DataError, EventClass, FETCHED_MAX, Keyspace, Member, Random, SetValue};
use resp::{Mark, Reply};

use crate::args::Args;
use crate::data::scan::{ScanExtra, ScanOptions};
use crate::error::{CommandError, CommandResult};
use crate::growth_rules::{COPY_BYTES, SET_DIFFERENCE, SET_INTERSECTION, SET_MEMBER_BYTES, SET_UNION, TAKES_ELEMENTS};
use crate::spec::{AcrossShards, Arity::*, Flags, KeySpecFlags, Keys, Propagation, Spec};

const ALL: Keys = Keys::Range { first: 1, last: -1, step: 1 };
const FROM_TO: Keys = Keys::Range { first: 1, last: 2, step: 1 };
const COUNTED: Keys = Keys::Counted { count: 1, also: None };

/// The largest count of a command that may return a member repeatedly. Such a command can ask for any number of members
/// of a small set, and the shard serves no other client while it runs.
const DRAWS_MAX: usize = 1 << 24;
/// The longest reply of a command that may repeat members, in bytes.
const DRAWN_BYTES_MAX: usize = 512 << 20;

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    Spec::write("SADD",        AtLeast(3), Keys::One(1), sadd,        "Adds members to a set.").fast().denyoom().uses(&[KeySpecFlags::ADD]).converts().cheap().verbatim(),
    Spec::write("SREM",        AtLeast(3), Keys::One(1), srem,        "Removes members from a set.").fast().uses(&[KeySpecFlags::DISCARD]).cheap().verbatim(),
    Spec::write("SMOVE",       Exactly(4), FROM_TO,      smove,       "Moves a member to another set.").fast().uses(&[KeySpecFlags::TAKE, KeySpecFlags::ADD]).grows_slightly().converts().across_shards(AcrossShards::SetMove).verbatim(),
    Spec::write("SPOP",        AtLeast(2), Keys::One(1), spop,        "Removes and returns random members of a set.").fast().uses(&[KeySpecFlags::TAKE]).tips(&["nondeterministic_output"]).grows(TAKES_ELEMENTS).flags(Flags::POPS_COUNT).propagated(Propagation::Members),
    Spec::read ("SMEMBERS",    Exactly(2), Keys::One(1), smembers,    "Returns the members of a set.").tips(&["nondeterministic_output_order"]),
    Spec::read ("SISMEMBER",   Exactly(3), Keys::One(1), sismember,   "Says whether a member is in a set.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::read ("SMISMEMBER",  AtLeast(3), Keys::One(1), smismember,  "Says which of the members are in a set.").fast(),
    Spec::read ("SCARD",       Exactly(2), Keys::One(1), scard,       "Counts the members of a set.").fast().uses(&[KeySpecFlags::INSPECT]),
    Spec::read ("SRANDMEMBER", AtLeast(2), Keys::One(1), srandmember, "Returns random members of a set.").tips(&["nondeterministic_output"]),
    Spec::read ("SSCAN",       AtLeast(3), Keys::One(1), sscan,       "Walks over the members of a set.").tips(&["nondeterministic_output"]),
    Spec::read ("SINTER",      AtLeast(2), ALL,          sinter,      "Returns the members that all sets have.").tips(&["nondeterministic_output_order"]),
    Spec::read ("SINTERCARD",  AtLeast(3), COUNTED,      sintercard,  "Counts the members that all sets have."),
    // From the documentation of Redis 8.10: redis.io/docs/latest/commands/sdiffcard and sunioncard.
    Spec::read ("SDIFFCARD",   AtLeast(3), COUNTED,      sdiffcard,   "Counts the first set's members that no other set has."),
    Spec::read ("SUNIONCARD",  AtLeast(3), COUNTED,      sunioncard,  "Counts the members that any set has."),
    Spec::write("SINTERSTORE", AtLeast(3), ALL,          sinterstore, "Stores the members that all sets have.").denyoom().uses(&[KeySpecFlags::OVERWRITE, KeySpecFlags::READ]).grows(SET_INTERSECTION),
    Spec::read ("SUNION",      AtLeast(2), ALL,          sunion,      "Returns the members that any set has.").tips(&["nondeterministic_output_order"]),
    Spec::write("SUNIONSTORE", AtLeast(3), ALL,          sunionstore, "Stores the members that any set has.").denyoom().uses(&[KeySpecFlags::OVERWRITE, KeySpecFlags::READ]).grows(SET_UNION),
    Spec::read ("SDIFF",       AtLeast(2), ALL,          sdiff,       "Returns the first set's members that no other set has.").tips(&["nondeterministic_output_order"]),
    Spec::write("SDIFFSTORE",  AtLeast(3), ALL,          sdiffstore,  "Stores the first set's members that no other set has.").denyoom().uses(&[KeySpecFlags::OVERWRITE, KeySpecFlags::READ]).grows(SET_DIFFERENCE),
];

fn sadd(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let is_one = args.remaining() == 1;
    let members = args.take_rest();
    let settings = *keyspace.settings();
    let mut set = keyspace.edit_or_new::<SetValue>(context, key)?;
    let first = members.clone().next().unwrap_or_default();
    SetValue::expect(&mut set, first, members.clone().count(), &settings, context.semantics);
    let (mut added, mut ahead) = (0, members.clone());
    for (index, member) in members.clone().enumerate() {
        if index.is_multiple_of(FETCHED_MAX) && !is_one {
            set.fetch(ahead.by_ref().take(FETCHED_MAX));
        }
        if !set.contains(member) {
            set.insert(member, &settings);
            added += 1;
        }
    }
    if added > 0 {
        set.report(&["sadd"]);
    }
    reply.count(added);
    Ok(())
}

fn srem(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, members) = (args.bytes()?, args.take_rest());
    let mut removed = 0;
    if let Some(mut set) = keyspace.edit::<SetValue>(context, key)? {
        for member in members {
            if set.contains(member) {
                set.remove(member);
                removed += 1;
            }
        }
        if removed > 0 {
            set.report(&["srem"]);
        }
    }
    reply.count(removed);
    Ok(())
}

fn smove(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (from, to, member) = (args.bytes()?, args.bytes()?, args.bytes()?);
    args.end()?;
    let Some(source) = keyspace.read::<SetValue>(context, from)? else {
        reply.integer(0);
        return Ok(());
    };
    let is_there = source.contains(member);
    // Checks the type of the destination BEFORE anything is taken from the source.
    keyspace.read::<SetValue>(context, to)?;
    if is_there && from != to {
        if let Some(mut source) = keyspace.edit::<SetValue>(context, from)? {
            source.remove(member);
            source.report(&["srem"]);
        }
        let settings = *keyspace.settings();
        let mut destination = keyspace.edit_or_new::<SetValue>(context, to)?;
        if !destination.contains(member) {
            destination.insert(member, &settings);
            destination.report(&["sadd"]);
        }
    }
    reply.integer(i64::from(is_there));
    Ok(())
}

fn spop(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let count = if args.is_empty() { None } else { Some(args.bytes()?) };
    args.end()?;
    let count = count.map(positive).transpose()?;
    let mut random = Random::new(context.seed);
    let Some(set) = keyspace.read::<SetValue>(context, key)? else {
        match count {
            Some(_) => reply.set(0),
            None => reply.null(),
        }
        return Ok(());
    };
    let Some(count) = count else {
        let member = set.at(random.below(set.len())).to_vec();
        reply.bulk(&member);
        remove_members(keyspace, context, key, &[member])?;
        return Ok(());
    };
    let popped: Vec<_> = set.sample(&mut random, count).map(|member| member.to_vec()).collect();
    reply.set(popped.len());
    popped.iter().for_each(|member| reply.bulk(member));
    if popped.len() == set.len() {
        keyspace.notify(context, EventClass::Set, "spop", key);
        keyspace.delete(context, key);
    } else if !popped.is_empty() {
        remove_members(keyspace, context, key, &popped)?;
    }
    Ok(())
}

/// Parses the count of SPOP or ZPOPMIN, which must not be negative.
pub(crate) fn positive(argument: &[u8]) -> Result<usize, CommandError> {
    let count = keyspace::parse_integer(argument).ok_or(CommandError::NotPositive)?;
    usize::try_from(count).map_err(|_| CommandError::NotPositive)
}

fn remove_members(keyspace: &mut Keyspace, context: &Context, key: &[u8], members: &[Vec<u8>]) -> CommandResult {
    if let Some(mut set) = keyspace.edit::<SetValue>(context, key)? {
        members.iter().for_each(|member| {
            set.remove(member);
        });
        set.report(&["spop"]);
    }
    Ok(())
}

fn smembers(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    let set = keyspace.read::<SetValue>(context, key)?;
    context.check_reply_elements(set.map_or(0, SetValue::len))?;
    reply.set(set.map_or(0, SetValue::len));
    set.into_iter().flat_map(SetValue::iter).for_each(|member| reply.bulk(member));
    Ok(())
}

fn sismember(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, member) = (args.bytes()?, args.bytes()?);
    args.end()?;
    let set = keyspace.read::<SetValue>(context, key)?;
    reply.integer(i64::from(set.is_some_and(|set| set.contains(member))));
    Ok(())
}

fn smismember(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (key, members) = (args.bytes()?, args.take_rest());
    let set = keyspace.read::<SetValue>(context, key)?;
    reply.array(members.clone().count());
    members.for_each(|member| reply.integer(i64::from(set.is_some_and(|set| set.contains(member)))));
    Ok(())
}

fn scard(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    args.end()?;
    reply.count(keyspace.read::<SetValue>(context, key)?.map_or(0, SetValue::len));
    Ok(())
}

fn srandmember(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let count = if args.is_empty() { None } else { Some(args.bytes()?) };
    args.end()?;
    let count = count.map(Draws::parse).transpose()?;
    let mut random = Random::new(context.seed);
    let set = keyspace.read::<SetValue>(context, key)?;
    match (set, count) {
        (None, None) => reply.null(),
        (None, Some(_)) => reply.array(0),
        (Some(set), None) => reply.bulk(set.at(random.below(set.len()))),
        (Some(set), Some(Draws::Different(count))) => {
            context.allocate(count.min(set.len()) * DRAW_BYTES)?;
            reply.array(count.min(set.len()));
            set.sample(&mut random, count).for_each(|member| reply.bulk(member));
        }
        (Some(set), Some(Draws::Any(count))) => {
            context.check_steps(count)?;
            let start = reply.mark();
            reply.array(count);
            for _ in 0..count {
                reply.bulk(set.at(random.below(set.len())));
                check_drawn(reply, start)?;
            }
        }
    }
    Ok(())
}

/// What drawing one of several different elements takes.
pub(crate) const DRAW_BYTES: usize = 48;

/// How many random members SRANDMEMBER and ZRANDMEMBER return.
pub(crate) enum Draws {
    /// This many different members.
    Different(usize),
    /// This many members, which may repeat.
    Any(usize),
}

impl Draws {
    /// Parses a count. A negative count allows a member to be returned repeatedly.
    pub(crate) fn parse(argument: &[u8]) -> Result<Self, CommandError> {
        let count = keyspace::parse_integer(argument).ok_or(CommandError::NotInteger)?;
        if count == i64::MIN {
            return Err(CommandError::NotBetween { least: -i64::MAX, most: i64::MAX });
        }
        let magnitude = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        if count >= 0 {
            return Ok(Self::Different(magnitude));
        }
        if magnitude > DRAWS_MAX { Err(CommandError::OutOfRange) } else { Ok(Self::Any(magnitude)) }
    }
}

/// Fails if a reply with repeated members has become too long.
pub(crate) fn check_drawn(reply: &Reply, start: Mark) -> CommandResult {
    if reply.since(start).len() > DRAWN_BYTES_MAX { Err(CommandError::OutOfRange) } else { Ok(()) }
}

fn sscan(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let key = args.bytes()?;
    let cursor = args.cursor()?;
    let Some(set) = keyspace.read::<SetValue>(context, key)? else {
        write_finished_scan(reply);
        return Ok(());
    };
    let options = ScanOptions::parse(args, ScanExtra::Nothing)?;
    context.check_reply_elements(options.count.min(set.len()))?;
    let mut found = Vec::new();
    let cursor = set.scan(cursor, options.count, context.semantics, |member| {
        if options.matches(context, member) && context.allocate(member.len() + COPY_BYTES).is_ok() {
            found.push(member.to_vec());
        }
    });
    context.check_memory()?;
    reply.array(2);
    reply.bulk(cursor.to_string());
    reply.array(found.len());
    found.iter().for_each(|member| reply.bulk(member));
    Ok(())
}

/// Writes the reply of a finished scan without elements. A scan of an absent key gets this reply, whatever its options.
pub(crate) fn write_finished_scan(reply: &mut Reply) {
    reply.array(2);
    reply.bulk("0");
    reply.array(0);
}

/// Looks up the sets at these keys. Each key must hold a set or be absent, even if the other keys already decide the
/// result.
fn sets<'a, 'b>(
    keyspace: &'a Keyspace,
    context: &Context,
    keys: impl Iterator<Item = &'b [u8]>,
) -> Result<Vec<Option<&'a SetValue>>, DataError> {
    keys.map(|key| keyspace.read(context, key)).collect()
}

fn lengths<'a>(sets: &'a [Option<&SetValue>]) -> impl Iterator<Item = usize> + 'a {
    sets.iter().map(|set| set.map_or(0, SetValue::len))
}

/// Like [`sets`], for a command that looks up some of the members in all sets. `member_count` says how many.
fn sets_to_compare<'a, 'b>(
    keyspace: &'a Keyspace,
    context: &Context,
    keys: impl Iterator<Item = &'b [u8]>,
    member_count: fn(&[Option<&SetValue>]) -> Option<usize>,
) -> Result<Vec<Option<&'a SetValue>>, DataError> {
    let sets = sets(keyspace, context, keys)?;
    context.check_steps(member_count(&sets).unwrap_or(0).saturating_mul(sets.len()))?;
    Ok(sets)
}

/// The members that all sets have in common. Iterates over the smallest set.
fn intersection<'a>(sets: &[Option<&'a SetValue>]) -> impl Iterator<Item = Member<'a>> + use<'a> {
    intersection_within(sets, usize::MAX)
}

/// The same among the first `member_count` members of the smallest set.
fn intersection_within<'a>(
    sets: &[Option<&'a SetValue>],
    member_count: usize,
) -> impl Iterator<Item = Member<'a>> + use<'a> {
    let mut all: Vec<_> = sets.iter().copied().collect::<Option<_>>().unwrap_or_default();
    all.sort_by_key(|set| set.len());
    let smallest = all.first().copied();
    smallest
        .into_iter()
        .flat_map(SetValue::iter)
        .take(member_count)
        .filter(move |member| all[1..].iter().all(|set| set.contains(member)))
}

/// The members of the first set that are in none of the other sets.
fn difference<'a>(sets: &[Option<&'a SetValue>]) -> impl Iterator<Item = Member<'a>> + use<'a> {
    let first = sets.first().copied().flatten();
    let others: Vec<_> = sets.iter().skip(1).copied().flatten().collect();
    first.into_iter().flat_map(SetValue::iter).filter(move |member| !others.iter().any(|set| set.contains(member)))
}

/// Replies with the members that an iterator returns.
fn write_found<'a>(found: impl Iterator<Item = Member<'a>>, reply: &mut Reply) {
    let deferred = reply.set_deferred();
    let count = found.inspect(|member| reply.bulk(member)).count();
    reply.finish(deferred, count);
}

/// Stores a result in the destination, and replies with its size.
fn store(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    result: SetValue,
    event: &'static str,
    reply: &mut Reply,
) {
    reply.count(result.len());
    keyspace.store(context, key, result.into_value(), event);
}

fn sinter(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    write_found(
        intersection(&sets_to_compare(keyspace, context, args.take_rest(), |sets| lengths(sets).min())?),
        reply,
    );
    Ok(())
}

fn sinterstore(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (destination, keys) = (args.bytes()?, args.take_rest());
    let sets = context.reading(|| sets(keyspace, context, keys))?;
    let result = SetValue::collect(intersection(&sets), keyspace.settings());
    store(keyspace, context, destination, result, "sinterstore", reply);
    Ok(())
}

fn sintercard(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (keys, limit) = (counted_keys(args)?, take_limit(args, false)?);
    let sets = sets(keyspace, context, keys.into_iter())?;
    // With LIMIT, the first few members usually give the answer.
    let count = intersection_within(&sets, (context.steps_max / sets.len()).saturating_add(1)).take(limit).count();
    if count < limit {
        context.check_steps(lengths(&sets).min().unwrap_or(0).saturating_mul(sets.len()))?;
    }
    reply.count(count);
    Ok(())
}

fn sdiffcard(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (keys, limit) = (counted_keys(args)?, take_limit(args, false)?);
    let found =
        difference(&sets_to_compare(keyspace, context, keys.into_iter(), |sets| lengths(sets).next())?).take(limit);
    reply.count(found.count());
    Ok(())
}

fn sunioncard(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (keys, limit) = (counted_keys(args)?, take_limit(args, true)?);
    let sets = sets_to_compare(keyspace, context, keys.into_iter(), |sets| Some(lengths(sets).sum()))?;
    // Count each member once: only in the first set that has it.
    let is_first = |at: usize, member: &[u8]| !sets[..at].iter().flatten().any(|earlier| earlier.contains(member));
    let members = sets
        .iter()
        .enumerate()
        .flat_map(|(at, set)| set.iter().flat_map(|set| set.iter()).map(move |member| (at, member)));
    reply.count(members.filter(|(at, member)| is_first(*at, member)).take(limit).count());
    Ok(())
}

/// Takes LIMIT, and APPROX if it is allowed. No other arguments may follow. APPROX has no effect: the count is always
/// exact.
fn take_limit(args: &mut Args<'_>, allows_approx: bool) -> Result<usize, CommandError> {
    let mut limit = usize::MAX;
    while !args.is_empty() {
        if allows_approx && args.keyword("APPROX") {
            continue;
        }
        if !args.keyword("LIMIT") || args.is_empty() {
            return Err(CommandError::Syntax);
        }
        limit = parse_limit(args.bytes()?)?;
    }
    Ok(limit)
}

/// Takes the number of keys, and the keys, for SINTERCARD and ZINTERCARD.
pub(crate) fn counted_keys<'a>(args: &mut Args<'a>) -> Result<Vec<&'a [u8]>, CommandError> {
    let count = keyspace::parse_integer(args.bytes()?).and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|&count| count > 0).ok_or(CommandError::NoKeys)?;
    if count > args.remaining() {
        return Err(CommandError::TooFewKeys);
    }
    (0..count).map(|_| args.bytes()).collect()
}

/// Parses the LIMIT of SINTERCARD and ZINTERCARD. 0 means no limit, and is returned as [`usize::MAX`].
pub(crate) fn parse_limit(argument: &[u8]) -> Result<usize, CommandError> {
    let limit = keyspace::parse_integer(argument).and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.ok_or(CommandError::NegativeOption("LIMIT"))?;
    Ok(if limit == 0 { usize::MAX } else { limit })
}

fn sunion(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let sets = sets(keyspace, context, args.take_rest())?;
    context.check_steps(lengths(&sets).sum())?;
    for (at, set) in sets.iter().flatten().enumerate() {
        // A key that is named again adds nothing. Only the first few are compared, so that this takes linear time.
        if !sets.iter().flatten().take(at.min(16)).any(|earlier| std::ptr::eq(*earlier, *set)) {
            context.allocate(set.allocated_bytes() + set.len() * SET_MEMBER_BYTES)?;
        }
    }
    let union = SetValue::collect(sets.iter().flatten().flat_map(|set| set.iter()), keyspace.settings());
    reply.set(union.len());
    union.iter().for_each(|member| reply.bulk(member));
    Ok(())
}

fn sunionstore(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (destination, keys) = (args.bytes()?, args.take_rest());
    let sets = context.reading(|| sets(keyspace, context, keys))?;
    let union = SetValue::collect(sets.iter().flatten().flat_map(|set| set.iter()), keyspace.settings());
    store(keyspace, context, destination, union, "sunionstore", reply);
    Ok(())
}

fn sdiff(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    write_found(difference(&sets_to_compare(keyspace, context, args.take_rest(), |sets| lengths(sets).next())?), reply);
    Ok(())
}

fn sdiffstore(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    let (destination, keys) = (args.bytes()?, args.take_rest());
    let sets = context.reading(|| sets(keyspace, context, keys))?;
    let result = SetValue::collect(difference(&sets), keyspace.settings());
    store(keyspace, context, destination, result, "sdiffstore", reply);
    Ok(())
}
