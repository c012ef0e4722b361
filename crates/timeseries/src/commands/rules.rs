//! Creates and deletes compaction rules, and carries their results from the source's key to the destination's.

use keyspace::{Context, EventClass, Keyspace};
use module_api::{Args, Outcome};
use resp::Reply;

use super::range_options::{parse_aggregators, parse_timestamp};
use super::{edit, series};
use crate::Sample;
use crate::aggregator::Buckets;
use crate::compaction::Change;
use crate::format::RULES_MAX;
use crate::rule::Rule;
use crate::series::{DuplicatePolicy, Series};

const CROSS_SLOT: &str = "CROSSSLOT TSDB: in a cluster, the keys of a compaction rule must hash to the same slot";

pub(super) fn create(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (from, to) = (args.bytes()?, args.bytes()?);
    if !args.keyword("AGGREGATION") || !matches!(args.remaining(), 2 | 3) {
        return Err(args.wrong_arity());
    }
    let (kinds, duration) = parse_aggregators(args)?;
    let alignment = if args.is_empty() { Some(0) } else { parse_timestamp(args.bytes()?) };
    let buckets = Buckets { duration, alignment: alignment.ok_or("ERR TSDB: Couldn't parse alignTimestamp")? };
    let [kind] = kinds[..] else { return Err("ERR TSDB: CREATERULE requires exactly one aggregation type".into()) };
    if from == to {
        return Err("ERR TSDB: the source key and destination key should be different".into());
    }
    check_new_rule(keyspace, context, from, to)?;
    for key in [from, to] {
        keyspace.prune_links(context, key);
    }
    // A restored destination can name this series in another role, which keeps a dead rule from being pruned.
    let rules = in_force(keyspace, context, from, series(keyspace, context, from)?).into_iter().cloned();
    let rules = rules.chain([Rule::new(to, kind, buckets)]).collect();
    edit(keyspace, context, from)?.rules = rules;
    edit(keyspace, context, to)?.source = Some(from.into());
    keyspace.notify(context, EventClass::Module, "ts.createrule:src", from);
    keyspace.notify(context, EventClass::Module, "ts.createrule:dest", to);
    reply.ok();
    Ok(())
}

/// Rules do not chain, and a destination has one source.
fn check_new_rule(keyspace: &Keyspace, context: &Context, from: &[u8], to: &[u8]) -> Outcome {
    let source = series(keyspace, context, from)?;
    if source_of(keyspace, context, from, source).is_some() {
        return Err("ERR TSDB: the source key already has a source rule".into());
    }
    let destination = series(keyspace, context, to)?;
    Err(match () {
        () if !in_force(keyspace, context, to, destination).is_empty() => {
            "ERR TSDB: the destination key already has a dst rule"
        }
        () if source_of(keyspace, context, to, destination).is_some() => {
            "ERR TSDB: the destination key already has a src rule"
        }
        () if !keyspace.may_link(from, to) => CROSS_SLOT,
        () if in_force(keyspace, context, from, source).len() == RULES_MAX => {
            "ERR TSDB: a series has at most 256 rules"
        }
        () => return Ok(()),
    }
    .into())
}

pub(super) fn delete(keyspace: &mut Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let (from, to) = (args.bytes()?, args.bytes()?);
    let rules = in_force(keyspace, context, from, series(keyspace, context, from)?);
    if !rules.iter().any(|rule| *rule.destination == *to) {
        return Err("ERR TSDB: compaction rule does not exist".into());
    }
    edit(keyspace, context, from)?.rules.retain(|rule| *rule.destination != *to);
    edit(keyspace, context, to)?.source = None;
    keyspace.notify(context, EventClass::Module, "ts.deleterule:src", from);
    keyspace.notify(context, EventClass::Module, "ts.deleterule:dest", to);
    reply.ok();
    Ok(())
}

/// The rules of a series whose destinations still name it as their source.
pub(super) fn in_force<'a>(keyspace: &Keyspace, context: &Context, key: &[u8], source: &'a Series) -> Vec<&'a Rule> {
    let is_in_force = |rule: &&Rule| {
        let destination = keyspace.peek_module::<Series>(context, &rule.destination);
        destination.is_some_and(|destination| destination.source.as_deref() == Some(key))
    };
    source.rules.iter().filter(is_in_force).collect()
}

/// The source of a series and its rule, if that rule is in force.
pub(super) fn source_of<'a>(
    keyspace: &'a Keyspace,
    context: &Context,
    key: &[u8],
    destination: &Series,
) -> Option<(&'a Series, &'a Rule)> {
    let source = keyspace.peek_module::<Series>(context, destination.source.as_deref()?)?;
    Some((source, source.rules.iter().find(|rule| *rule.destination == *key)?))
}

/// For LATEST: the open bucket of the rule that writes to a series.
pub(super) fn latest(keyspace: &Keyspace, context: &Context, key: &[u8], destination: &Series) -> Option<Sample> {
    source_of(keyspace, context, key, destination).and_then(|(source, rule)| rule.latest(source))
}

/// Changes the samples of a series, lets each rule follow, and applies the results to the destinations.
pub(super) fn change<Changes: IntoIterator<Item = Change>>(
    keyspace: &mut Keyspace,
    context: &Context,
    key: &[u8],
    change_samples: impl FnOnce(&mut Series),
    follow: impl Fn(&mut Rule, &Series) -> Changes,
) -> Outcome {
    let found = keyspace.peek_module::<Series>(context, key).expect("the caller has read the series");
    // Such a rule comes from the data of a standalone server.
    if !found.rules.iter().all(|rule| keyspace.may_link(key, &rule.destination)) {
        return Err("ERR TSDB: a compaction rule of this series has its destination in another slot".into());
    }
    if in_force(keyspace, context, key, found).len() < found.rules.len() {
        keyspace.prune_links(context, key);
    }
    let (mut source, mut changes) = (edit(keyspace, context, key)?, Vec::new());
    change_samples(&mut source);
    let mut rules = std::mem::take(&mut source.rules);
    for rule in &mut rules {
        changes.extend(follow(rule, &source).into_iter().map(|change| (rule.destination.clone(), change)));
    }
    source.rules = rules;
    drop(source);
    changes.into_iter().for_each(|(destination, change)| apply(keyspace, context, &destination, &change));
    Ok(())
}

fn apply(keyspace: &mut Keyspace, context: &Context, key: &[u8], change: &Change) {
    let Ok(mut destination) = edit(keyspace, context, key) else { return };
    match change {
        Change::Add(sample) => {
            if let Ok(sample) = destination.admit(*sample, Some(DuplicatePolicy::Last)) {
                destination.put(sample);
            }
            drop(destination);
            keyspace.notify(context, EventClass::Module, "ts.add:dest", key);
        }
        Change::Replace(sample) => destination.put(*sample),
        Change::Amend(sample) if destination.samples.count(&(sample.time..=sample.time)) > 0 => {
            destination.put(*sample);
        }
        Change::Remove(times) if destination.samples.count(times) > 0 => destination.samples.remove(times),
        Change::Amend(_) | Change::Remove(_) => (),
    }
}
