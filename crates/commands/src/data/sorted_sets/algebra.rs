//! Unions, intersections and differences of sorted sets. A source key may also hold a plain set, whose members count as
//! having score 1.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use keyspace::{Context, DataError, Keyspace, Member, Semantics, SetValue, SortedSetValue, ValueType};
use resp::Reply;

use super::write_members;
use crate::args::Args;
use crate::data::sets::parse_limit;
use crate::error::{CommandError, CommandResult};
use crate::growth_rules::SORTED_MEMBER_BYTES;

/// How the sources are combined.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// AGGREGATE: how the scores of a member in several source sets are combined.
#[derive(Clone, Copy, Default)]
enum Aggregate {
    #[default]
    Sum,
    Min,
    Max,
    /// Like `Sum`, but every score counts as 1.
    Count,
}

impl Aggregate {
    /// Applies the weight of a source set to the score of a member.
    fn weigh(self, weight: f64, score: f64) -> f64 {
        if matches!(self, Self::Count) { weight } else { weight * score }
    }

    // redis: t_zset.c zunionInterAggregate. The sum of opposite infinities is zero.
    fn apply(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => zero_if_nan(left + right),
            Self::Min => {
                if right < left {
                    right
                } else {
                    left
                }
            }
            Self::Max => {
                if right > left {
                    right
                } else {
                    left
                }
            }
        }
    }
}

fn zero_if_nan(number: f64) -> f64 {
    if number.is_nan() { 0.0 } else { number }
}

/// The options after the keys.
struct Options {
    /// The weight of each source key, in the order of the keys.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    limit: usize,
}

/// What the result is used for, which determines the allowed options.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Reply,
    Store,
    Count,
}

impl Options {
    fn parse(
        args: &mut Args<'_>,
        key_count: usize,
        operation: Operation,
        purpose: Purpose,
        semantics: Semantics,
    ) -> Result<Self, CommandError> {
        let weighs = operation != Operation::Difference && purpose != Purpose::Count;
        let weights = vec![1.0; key_count];
        let mut options = Self { weights, aggregate: Aggregate::Sum, with_scores: false, limit: usize::MAX };
        while !args.is_empty() {
            if weighs && args.remaining() > key_count && args.keyword("WEIGHTS") {
                for weight in &mut options.weights {
                    *weight = args.double().map_err(|_| CommandError::WeightNotFloat)?;
                }
            } else if weighs && args.remaining() > 1 && args.keyword("AGGREGATE") {
                options.aggregate = match () {
                    () if args.keyword("SUM") => Aggregate::Sum,
                    () if args.keyword("MIN") => Aggregate::Min,
                    () if args.keyword("MAX") => Aggregate::Max,
                    () if semantics >= Semantics::V2 && args.keyword("COUNT") => Aggregate::Count,
                    () => return Err(CommandError::Syntax),
                };
            } else if purpose == Purpose::Reply && args.keyword("WITHSCORES") {
                options.with_scores = true;
            } else if purpose == Purpose::Count && args.remaining() > 1 && args.keyword("LIMIT") {
                options.limit = parse_limit(args.bytes()?)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

/// The value at a source key.
#[derive(Clone, Copy)]
enum Source<'a> {
    Nothing,
    Set(&'a SetValue),
    Sorted(&'a SortedSetValue),
}

impl<'a> Source<'a> {
    fn read(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Result<Self, DataError> {
        Ok(match keyspace.value_type(context, key) {
            None => Self::Nothing,
            Some(ValueType::Set) => keyspace.read(context, key)?.map_or(Self::Nothing, Self::Set),
            Some(_) => keyspace.read(context, key)?.map_or(Self::Nothing, Self::Sorted),
        })
    }

    fn len(self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Set(set) => set.len(),
            Self::Sorted(set) => set.len(),
        }
    }

    fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Nothing => None,
            Self::Set(set) => {
                if set.contains(member) {
                    Some(1.0)
                } else {
                    None
                }
            }
            Self::Sorted(set) => set.score(member),
        }
    }

    fn iter(self) -> impl Iterator<Item = (Member<'a>, f64)> {
        let (set, sorted) = match self {
            Self::Nothing => (None, None),
            Self::Set(set) => (Some(set), None),
            Self::Sorted(set) => (None, Some(set)),
        };
        let set = set.into_iter().flat_map(|set| set.iter().map(|member| (member, 1.0)));
        let sorted = sorted.into_iter().flat_map(|set| set.range(0..set.len()));
        set.chain(sorted.map(|(member, score)| (Member::Bytes(member), score)))
    }
}

/// The arguments of a command, and the values at its keys.
struct Query<'a> {
    operation: Operation,
    /// The source sets with their weights. They are sorted by size, smallest first, except for a difference.
    sources: Vec<(Source<'a>, f64)>,
    options: Options,
}

impl<'a> Query<'a> {
    fn parse(
        keyspace: &'a Keyspace,
        args: &mut Args<'_>,
        context: &Context,
        operation: Operation,
        purpose: Purpose,
        name: &'static str,
    ) -> Result<Self, CommandError> {
        let count = args.integer()?;
        let count = usize::try_from(count).ok().filter(|&count| count > 0).ok_or(CommandError::NoInputKey(name))?;
        if count > args.remaining() {
            return Err(CommandError::Syntax);
        }
        let keys: Vec<_> = (0..count).map(|_| args.bytes()).collect::<Result<_, _>>()?;
        // redis: t_zset.c zunionInterDiffGenericCommand reports a wrong type before a wrong option.
        let options = Options::parse(args, count, operation, purpose, context.semantics);
        let sources = keys.iter().map(|key| Source::read(keyspace, context, key)).collect::<Result<Vec<_>, _>>()?;
        let options = options?;
        let mut sources: Vec<_> = sources.into_iter().zip(options.weights.iter().copied()).collect();
        if operation != Operation::Difference {
            sources.sort_by_key(|(source, _)| source.len());
        }
        let step_count = match operation {
            Operation::Union => sources.iter().map(|(source, _)| source.len()).sum(),
            Operation::Intersection | Operation::Difference => sources[0].0.len().saturating_mul(count),
        };
        context.check_steps(step_count)?;
        Ok(Self { operation, sources, options })
    }

    /// The members of the result with their scores, ordered by member.
    fn compute(&self, context: &Context) -> Result<BTreeMap<Vec<u8>, f64>, DataError> {
        let mut scores: BTreeMap<Vec<u8>, f64> = BTreeMap::new();
        let allocate = |member: &[u8]| context.allocate(member.len() + SORTED_MEMBER_BYTES);
        match self.operation {
            Operation::Union => {
                for &(source, weight) in &self.sources {
                    for (member, score) in source.iter() {
                        let score = zero_if_nan(self.options.aggregate.weigh(weight, score));
                        match scores.entry(member.to_vec()) {
                            Entry::Occupied(mut sum) => {
                                *sum.get_mut() = self.options.aggregate.apply(*sum.get(), score)
                            }
                            Entry::Vacant(new) => {
                                allocate(&member)?;
                                new.insert(score);
                            }
                        }
                    }
                }
            }
            Operation::Intersection => {
                let common = self.common().take_while(|(member, _)| allocate(member).is_ok());
                scores.extend(common.map(|(member, score)| (member.to_vec(), score)));
            }
            Operation::Difference => {
                let (first, others) = self.sources.split_first().expect("there is at least one key");
                let left =
                    first.0.iter().filter(|(member, _)| others.iter().all(|other| other.0.score(member).is_none()));
                let left = left.take_while(|(member, _)| allocate(member).is_ok());
                scores.extend(left.map(|(member, score)| (member.to_vec(), score)));
            }
        }
        context.check_memory().map(|()| scores)
    }

    /// The members that all sources have in common, with their scores.
    fn common(&self) -> impl Iterator<Item = (Member<'a>, f64)> {
        let (smallest, others) = self.sources.split_first().expect("there is at least one key");
        smallest.0.iter().filter_map(|(member, score)| {
            let aggregate = self.options.aggregate;
            let first = zero_if_nan(aggregate.weigh(smallest.1, score));
            let sum = others.iter().try_fold(first, |sum, &(other, weight)| {
                Some(aggregate.apply(sum, aggregate.weigh(weight, other.score(&member)?)))
            })?;
            Some((member, sum))
        })
    }
}

fn write_result(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
    operation: Operation,
    name: &'static str,
) -> CommandResult {
    let query = Query::parse(keyspace, args, context, operation, Purpose::Reply, name)?;
    let mut result: Vec<_> = query.compute(context)?.into_iter().collect();
    // The sort is stable: members with equal scores stay in the order of their names.
    result.sort_by(|left, right| left.1.partial_cmp(&right.1).expect("a score is a number"));
    let members = result.iter().map(|(member, score)| (member.as_slice(), *score));
    write_members(result.len(), members, query.options.with_scores, reply);
    Ok(())
}

fn store(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
    operation: Operation,
    name: &'static str,
) -> CommandResult {
    let destination = args.bytes()?;
    let query = context.reading(|| Query::parse(keyspace, args, context, operation, Purpose::Store, name))?;
    let result = SortedSetValue::collect(query.compute(context)?.into_iter(), keyspace.settings());
    reply.count(result.len());
    keyspace.store(context, destination, result.into_value(), name);
    Ok(())
}

pub(super) fn zunion(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    write_result(keyspace, args, context, reply, Operation::Union, "zunion")
}

pub(super) fn zinter(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    write_result(keyspace, args, context, reply, Operation::Intersection, "zinter")
}

pub(super) fn zdiff(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> CommandResult {
    write_result(keyspace, args, context, reply, Operation::Difference, "zdiff")
}

pub(super) fn zintercard(
    keyspace: &Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    let query = Query::parse(keyspace, args, context, Operation::Intersection, Purpose::Count, "zintercard")?;
    reply.count(query.common().take(query.options.limit).count());
    Ok(())
}

pub(super) fn zunionstore(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    store(keyspace, args, context, reply, Operation::Union, "zunionstore")
}

pub(super) fn zinterstore(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    store(keyspace, args, context, reply, Operation::Intersection, "zinterstore")
}

pub(super) fn zdiffstore(
    keyspace: &mut Keyspace,
    args: &mut Args<'_>,
    context: &Context,
    reply: &mut Reply,
) -> CommandResult {
    store(keyspace, args, context, reply, Operation::Difference, "zdiffstore")
}
