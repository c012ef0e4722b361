//! Ranges of sorted sets, by rank, score or member. Each is turned into a range of ranks.

use std::ops::Range;

use keyspace::{Context, Keyspace, SortedSetValue, parse_double};
use module_api::GrowthRule;
use resp::Reply;

use super::write_members;
use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::growth_rules::SORTED_MEMBER_BYTES;

/// What the bounds of a range refer to: ranks, scores, or member names (BYLEX).
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// A range of members.
enum MemberRange<'a> {
    /// From one rank to another, both included; negative ones count from the end.
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    Names(Bound<&'a [u8]>, Bound<&'a [u8]>),
}

/// One end of a range of scores or names.
#[derive(Clone, Copy)]
enum Bound<T> {
    /// Lower than every member: `-`.
    First,
    /// Higher than every member: `+`.
    Last,
    Included(T),
    Excluded(T),
}

impl<T: Copy + PartialOrd> Bound<T> {
    /// Treats `self` as a lower bound, and returns whether the value is below the range.
    fn starts_after(&self, value: T) -> bool {
        match self {
            Self::First => false,
            Self::Last => true,
            Self::Included(bound) => value < *bound,
            Self::Excluded(bound) => value <= *bound,
        }
    }

    /// Treats `self` as an upper bound, and returns whether the value is within it.
    fn reaches(&self, value: T) -> bool {
        match self {
            Self::First => false,
            Self::Last => true,
            Self::Included(bound) => value <= *bound,
            Self::Excluded(bound) => value < *bound,
        }
    }
}

/// Parses a score bound: a number, or `(` and a number. As in C's `strtod`, an empty text is zero and a number that is
/// too big is infinite.
fn score_bound(argument: &[u8]) -> Result<Bound<f64>, CommandError> {
    let (text, is_open) = match argument {
        [b'(', text @ ..] => (text, true),
        text => (text, false),
    };
    let saturated = || std::str::from_utf8(text).ok()?.parse::<f64>().ok().filter(|number| !number.is_nan());
    let number = if text.is_empty() { Some(0.0) } else { parse_double(text).or_else(saturated) };
    let number = number.ok_or(CommandError::BoundsNotFloats)?;
    Ok(if is_open { Bound::Excluded(number) } else { Bound::Included(number) })
}

/// Parses a lexicographic bound: `-`, `+`, or a member name after `[` or `(`.
fn name_bound(argument: &[u8]) -> Result<Bound<&[u8]>, CommandError> {
    match argument {
        [b'-'] => Ok(Bound::First),
        [b'+'] => Ok(Bound::Last),
        [b'[', name @ ..] => Ok(Bound::Included(name)),
        [b'(', name @ ..] => Ok(Bound::Excluded(name)),
        _ => Err(CommandError::BoundsNotNames),
    }
}

impl<'a> MemberRange<'a> {
    fn parse(by: By, low: &'a [u8], high: &'a [u8]) -> Result<Self, CommandError> {
        let integer = |argument| keyspace::parse_integer(argument).ok_or(CommandError::NotInteger);
        match by {
            By::Rank => Ok(Self::Ranks(integer(low)?, integer(high)?)),
            By::Score => Ok(Self::Scores(score_bound(low)?, score_bound(high)?)),
            By::Name => Ok(Self::Names(name_bound(low)?, name_bound(high)?)),
        }
    }

    /// The ranks of the members in the range. `is_reversed` makes a range of ranks count from the end, and does not
    /// affect other ranges.
    fn ranks(&self, set: &SortedSetValue, is_reversed: bool) -> Range<usize> {
        let (start, end) = match self {
            Self::Ranks(first, last) => {
                let (start, end) = between(*first, *last, set.len());
                if is_reversed { (set.len() - end, set.len() - start) } else { (start, end) }
            }
            Self::Scores(low, high) => (
                set.partition_by_score(|score| low.starts_after(score)),
                set.partition_by_score(|score| high.reaches(score)),
            ),
            Self::Names(low, high) => (
                set.partition_by_member(|name| low.starts_after(name)),
                set.partition_by_member(|name| high.reaches(name)),
            ),
        };
        start..end.max(start)
    }
}

/// Converts the two inclusive indexes of a Redis range to a half-open range within `length`. The start is at most the
/// end.
fn between(first: i64, last: i64, length: usize) -> (usize, usize) {
    let index = |at: i64| {
        let magnitude = usize::try_from(at.unsigned_abs()).unwrap_or(usize::MAX);
        if at < 0 { length.checked_sub(magnitude) } else { Some(magnitude) }
    };
    let start = index(first).unwrap_or(0).min(length);
    let end = index(last).map_or(0, |last| last.saturating_add(1)).min(length);
    (start, end.max(start))
}

/// The arguments of ZRANGE and its relatives.
struct RangeQuery<'a> {
    span: MemberRange<'a>,
    is_reversed: bool,
    with_scores: bool,
    /// LIMIT: the offset (see [`skipped_of`]) and the count. A negative count returns all members.
    limit: Option<(i64, i64)>,
}

impl<'a> RangeQuery<'a> {
    /// Takes the bounds and the options; no other arguments may follow. `by` and `is_reversed` are set if the command's
    /// name implies them. If they are `None`, the options decide.
    fn parse(
        args: &mut Args<'a>,
        by: Option<By>,
        is_reversed: Option<bool>,
        stores: bool,
    ) -> Result<Self, CommandError> {
        let (first, second) = (args.bytes()?, args.bytes()?);
        let (mut chosen, mut reversed) = (by, is_reversed);
        let (mut with_scores, mut limit) = (false, None);
        while !args.is_empty() {
            if !stores && args.keyword("WITHSCORES") {
                with_scores = true;
            } else if args.remaining() > 2 && args.keyword("LIMIT") {
                limit = Some((args.integer()?, args.integer()?));
            } else if reversed.is_none() && args.keyword("REV") {
                reversed = Some(true);
            } else if chosen.is_none() && args.keyword("BYLEX") {
                chosen = Some(By::Name);
            } else if chosen.is_none() && args.keyword("BYSCORE") {
                chosen = Some(By::Score);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        let (by, is_reversed) = (chosen.unwrap_or(By::Rank), reversed.unwrap_or(false));
        if by == By::Rank && limit.is_some_and(|(_, count)| count != -1) {
            return Err(CommandError::LimitOfRanks);
        }
        if by == By::Name && with_scores {
            return Err(CommandError::ScoresOfNames);
        }
        // A reversed score or lexicographic range is given with its upper bound first.
        let (low, high) = if is_reversed && by != By::Rank { (second, first) } else { (first, second) };
        let limit = if by == By::Rank { None } else { limit };
        Ok(Self { span: MemberRange::parse(by, low, high)?, is_reversed, with_scores, limit })
    }

    /// The ranks of the members to return.
    fn ranks(&self, set: &SortedSetValue) -> Range<usize> {
        self.ranks_as(set, set.is_packed())
    }

    /// Whether Redis and Valkey may return different results for this query. With a negative LIMIT offset Redis selects
    /// nothing. Valkey selects members, unless it stores the set as a listpack.
    fn depends_on_server(&self, set: &SortedSetValue) -> bool {
        self.limit.is_some_and(|(skipped, _)| skipped < 0) && !self.ranks_as(set, false).is_empty()
    }

    fn ranks_as(&self, set: &SortedSetValue, is_packed: bool) -> Range<usize> {
        let Range { start, end } = self.span.ranks(set, self.is_reversed);
        let Some((skipped, count)) = self.limit else { return start..end };
        let Some(skipped) = skipped_of(skipped, end - start, is_packed) else { return start..start };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        if self.is_reversed {
            let end = end.saturating_sub(skipped).max(start);
            end.saturating_sub(count).max(start)..end
        } else {
            let start = start.saturating_add(skipped).min(end);
            start..start.saturating_add(count).min(end)
        }
    }
}

/// How many members of a range the LIMIT offset skips; `None` means all. A negative offset is undocumented, so this
/// follows Valkey. For a sorted set in the packed (listpack) encoding, Valkey returns nothing. Otherwise it begins that
/// many members before the end of the range, if the range has that many.
fn skipped_of(offset: i64, length: usize, is_packed: bool) -> Option<usize> {
    match usize::try_from(offset) {
        Ok(skipped) => Some(skipped),
        Err(_) if is_packed => None,
        Err(_) => length.checked_sub(usize::try_from(offset.unsigned_abs()).ok()?),
    }
}

fn query(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
    by: Option<By>,
    is_reversed: Option<bool>,
) -> CommandResult {
    let key = args.bytes()?;
    let query = RangeQuery::parse(args, by, is_reversed, false)?;
    let Some(set) = keyspace.read::<SortedSetValue>(context, key)? else {
        reply.array(0);
        return Ok(());
    };
    let ranks = query.ranks(set);
    let count = ranks.len();
    context.check_reply_elements(count)?;
    let members = set.range(ranks);
    if query.is_reversed {
        write_members(count, members.rev(), query.with_scores, reply);
    } else {
        write_members(count, members, query.with_scores, reply);
    }
    Ok(())
}

pub(super) fn zrange(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    query(keyspace, args, context, reply, None, None)
}

pub(super) fn zrevrange(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    query(keyspace, args, context, reply, Some(By::Rank), Some(true))
}

pub(super) fn zrangebyscore(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    query(keyspace, args, context, reply, Some(By::Score), Some(false))
}

pub(super) fn zrevrangebyscore(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    query(keyspace, args, context, reply, Some(By::Score), Some(true))
}

pub(super) fn zrangebylex(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    query(keyspace, args, context, reply, Some(By::Name), Some(false))
}

pub(super) fn zrevrangebylex(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    query(keyspace, args, context, reply, Some(By::Name), Some(true))
}

pub(super) const STORE_GROWTH: GrowthRule = GrowthRule::OfValues(|keyspace, arguments, context| {
    let query = RangeQuery::parse(&mut Args::new(arguments, 3), None, None, true).ok()?;
    let set = keyspace.read::<SortedSetValue>(context, arguments.get(2)?).ok()??;
    Some(set.range(query.ranks(set)).map(|(member, _)| 2 * member.len() + SORTED_MEMBER_BYTES).sum())
});

pub(super) fn zrangestore(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let (destination, source) = (args.bytes()?, args.bytes()?);
    let query = RangeQuery::parse(args, None, None, true)?;
    let source = context.reading(|| keyspace.read::<SortedSetValue>(context, source))?;
    if context.is_replayed && source.is_some_and(|set| query.depends_on_server(set)) {
        return Err(CommandError::DependsOnSource("ZRANGESTORE with a negative offset of LIMIT"));
    }
    let members = source.into_iter().flat_map(|set| set.range(query.ranks(set)));
    let result = SortedSetValue::collect(members, keyspace.settings());
    reply.count(result.len());
    keyspace.store(context, destination, result.into_value(), "zrangestore");
    Ok(())
}

fn count(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply, by: By) -> CommandResult {
    let key = args.bytes()?;
    let span = MemberRange::parse(by, args.bytes()?, args.bytes()?)?;
    args.end()?;
    let set = keyspace.read::<SortedSetValue>(context, key)?;
    reply.count(set.map_or(0, |set| span.ranks(set, false).len()));
    Ok(())
}

pub(super) fn zcount(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    count(keyspace, args, context, reply, By::Score)
}

pub(super) fn zlexcount(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    count(keyspace, args, context, reply, By::Name)
}

fn remove(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply, by: By) -> CommandResult {
    let key = args.bytes()?;
    let span = MemberRange::parse(by, args.bytes()?, args.bytes()?)?;
    args.end()?;
    let mut removed = 0;
    if let Some(mut set) = keyspace.edit::<SortedSetValue>(context, key)? {
        let ranks = span.ranks(&set, false);
        removed = ranks.len();
        if removed > 0 {
            super::remove_ranks(&mut set, ranks);
            set.report(match by {
                By::Rank => &["zremrangebyrank"],
                By::Score => &["zremrangebyscore"],
                By::Name => &["zremrangebylex"],
            });
        }
    }
    reply.count(removed);
    Ok(())
}

pub(super) fn zremrangebyrank(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    remove(keyspace, args, context, reply, By::Rank)
}

pub(super) fn zremrangebyscore(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    remove(keyspace, args, context, reply, By::Score)
}

pub(super) fn zremrangebylex(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    remove(keyspace, args, context, reply, By::Name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are from valkey-server 9.1.
    #[test]
    fn a_negative_number_to_skip_counts_from_the_end_of_what_is_not_packed() {
        assert_eq!(skipped_of(2, 4, true), Some(2));
        assert_eq!(skipped_of(9, 4, false), Some(9));
        assert_eq!([-1, -4, -5, i64::MIN].map(|offset| skipped_of(offset, 4, true)), [None; 4]);
        assert_eq!([-1, -4, -5, i64::MIN].map(|offset| skipped_of(offset, 4, false)), [Some(3), Some(0), None, None]);
    }
}
