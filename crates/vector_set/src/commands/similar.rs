//! VSIM: finds the elements that are most similar to a vector.

use std::cell::Cell;
use std::collections::BTreeSet;

use hnsw::{Filtering, Link, Slot, Space as _};
use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome};
use resp::{Protocol, Reply};

use super::{EFFORT_MAX, take_components, to_vector, write_float, write_optional};
use crate::filter::Filter;
use crate::set::VectorSet;
use crate::vector::Vector;

/// Comparing this many dimensions is one of [`Context::steps_max`].
const DIMENSIONS_PER_STEP: usize = 128;
/// If copies of one vector fill the candidates, the search is repeated with this many times as many.
const WIDENING_FACTOR: usize = 4;
/// Following links costs about so many comparisons for each candidate.
const COMPARISONS_PER_CANDIDATE: usize = 8;

#[derive(Default)]
struct Options<'a> {
    with_scores: bool,
    with_attributes: bool,
    is_exact: bool,
    count: usize,
    /// 1 minus the lowest score.
    epsilon: f32,
    effort: usize,
    filter: Option<Filter<'a>>,
    filter_effort: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let mut options = Self { count: 10, epsilon: 1.0, effort: 100, ..Self::default() };
        let positive = |args: &mut Args<'_>, max, error| args.integer_in(1..=max, error).map(|number| number as usize);
        while !args.is_empty() {
            match (&args.bytes()?.to_ascii_uppercase()[..], args.is_empty()) {
                (b"WITHSCORES", _) => options.with_scores = true,
                (b"WITHATTRIBS", _) => options.with_attributes = true,
                (b"TRUTH", _) => options.is_exact = true,
                (b"NOTHREAD", _) => (),
                (b"COUNT", false) => options.count = positive(args, i64::MAX, "ERR invalid COUNT")?,
                (b"EF", false) => options.effort = positive(args, EFFORT_MAX, "ERR invalid EF")?,
                (b"FILTER-EF", false) => {
                    options.filter_effort = Some(positive(args, i64::MAX, "ERR invalid FILTER-EF")?)
                }
                (b"FILTER", false) => options.filter = Some(Filter::parse(args.bytes()?)?),
                (b"EPSILON", false) => {
                    let epsilon = args.double_or("").ok().filter(|epsilon| *epsilon > 0.0);
                    options.epsilon = epsilon.ok_or("ERR invalid EPSILON")? as f32;
                }
                _ => return Err("ERR syntax error in VSIM command".into()),
            }
        }
        Ok(options)
    }

    /// About how many vectors the search compares with the query.
    fn compared_count(&self, set: &VectorSet) -> usize {
        let filter_effort = self.filter_effort.filter(|_| self.filter.is_some()).unwrap_or(0);
        if self.is_exact { set.len() } else { self.effort.max(self.count).max(filter_effort).min(set.len()) }
    }

    fn search(&self, set: &VectorSet, query: &Vector, context: &Context) -> Outcome<Vec<Link>> {
        let check_steps = |count: usize| {
            context.check_steps(count.saturating_mul(1 + set.graph.space.dimensions / DIMENSIONS_PER_STEP))
        };
        check_steps(self.compared_count(set))?;
        // The filter holds the attributes of one element at a time.
        let largest_bytes = Cell::new(0);
        let has_memory = |attributes: &[u8]| {
            let more_bytes = Filter::working_bytes(attributes).saturating_sub(largest_bytes.get());
            largest_bytes.update(|bytes| bytes + more_bytes);
            context.allocate(more_bytes).is_ok()
        };
        let passes = |filter: &Filter<'_>, slot| {
            set.elements[slot].attributes.as_ref().is_some_and(|of| has_memory(of) && filter.accepts(of))
        };
        let accepts = &mut |slot| self.filter.as_ref().is_none_or(|filter| passes(filter, slot));
        if self.is_exact {
            return Ok(set.graph.scan(query, self.count, accepts));
        }
        let filter_effort = self.filter_effort.unwrap_or_else(|| self.count.saturating_mul(100));
        let effort = if self.filter.is_some() { filter_effort } else { usize::MAX };
        let wanted_count = self.effort.max(self.count);
        let mut count = wanted_count;
        while count == wanted_count || count.saturating_mul(COMPARISONS_PER_CANDIDATE) < set.len() {
            check_steps(count.min(set.len()))?;
            let copies_max = count.saturating_add(self.filter.as_ref().map_or(0, |_| filter_effort));
            let mut filtering = Filtering { accepts, effort };
            let Some(originals) = search_originals(set, query, count, copies_max, &mut filtering) else { break };
            // Copies that are not chained link mostly to each other. If they fill the candidates, the search ends there.
            if originals.len() < count || 2 * distinct_count(set, &originals) >= wanted_count {
                let Some(found) = with_copies(set, &originals, self.count, copies_max, accepts) else { break };
                return Ok(found);
            }
            count = count.saturating_mul(WIDENING_FACTOR);
        }
        check_steps(set.len())?;
        Ok(set.graph.scan(query, self.count, accepts))
    }
}

/// Searches for the nodes that are accepted or have an accepted copy. Gives up after `copies_max` rejected copies.
fn search_originals(
    set: &VectorSet,
    query: &Vector,
    count: usize,
    copies_max: usize,
    filtering: &mut Filtering<'_>,
) -> Option<Vec<Link>> {
    let mut rejected_count = 0;
    let accepts = &mut |original| {
        (filtering.accepts)(original)
            || set.graph.copies_of(original).any(|copy| {
                let ends = rejected_count > copies_max || (filtering.accepts)(copy);
                rejected_count += usize::from(!ends);
                ends
            })
    };
    let found = set.graph.search(query, count, &mut Filtering { accepts, effort: filtering.effort });
    (rejected_count <= copies_max).then_some(found)
}

/// The first `count` accepted nodes among sorted originals and their copies. Gives up after `copies_max` rejected copies.
fn with_copies(
    set: &VectorSet,
    originals: &[Link],
    count: usize,
    copies_max: usize,
    accepts: &mut dyn FnMut(Slot) -> bool,
) -> Option<Vec<Link>> {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for original in originals {
        for slot in std::iter::once(original.slot).chain(set.graph.copies_of(original.slot)) {
            if found.len() == count {
                return Some(found);
            } else if seen.len() - found.len() > copies_max.saturating_add(originals.len()) {
                return None;
            } else if seen.insert(slot) && accepts(slot) {
                found.push(original.with_slot(slot));
            }
        }
    }
    Some(found)
}

/// Counts the runs of equal vectors among results that are sorted by distance.
fn distinct_count(set: &VectorSet, found: &[Link]) -> usize {
    let elements = |link: &Link| set.graph.space.elements(&set.graph.nodes[link.slot].vector);
    found.chunk_by(|one, next| one.distance() == next.distance() && elements(one) == elements(next)).count()
}

pub(super) fn similar(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, reply: &mut Reply) -> Outcome {
    let Some(set) = keyspace.read_module::<VectorSet>(context, args.bytes()?)? else {
        reply.array(0);
        return Ok(());
    };
    let (query, mut options) = (take_query(set, args)?, Options::parse(args)?);
    // A graph from Redis may have elements that no link leads to.
    options.is_exact |= set.needs_scan() || options.compared_count(set) == set.len();
    let mut found = options.search(set, &query, context)?;
    context.check_memory()?;
    found.truncate(found.partition_point(|link| link.distance() / 2.0 <= options.epsilon).min(options.count));
    let extra_count = usize::from(options.with_scores) + usize::from(options.with_attributes);
    let is_map = extra_count > 0 && reply.protocol() == Protocol::Resp3;
    if is_map {
        reply.map(found.len());
    } else {
        reply.array(found.len() * (1 + extra_count));
    }
    for link in found {
        let element = &set.elements[link.slot];
        reply.bulk(&element.name);
        if is_map && extra_count == 2 {
            reply.array(2);
        }
        if options.with_scores {
            write_float(1.0 - f64::from(link.distance()) / 2.0, reply);
        }
        if options.with_attributes {
            write_optional(element.attributes.as_deref(), reply);
        }
    }
    Ok(())
}

/// A set with REDUCE takes a query with its input dimensions, or one that is reduced already.
fn take_query(set: &VectorSet, args: &mut Args<'_>) -> Outcome<Vector> {
    let space = set.graph.space;
    if args.keyword("ELE") {
        let stored = &set.graph.nodes[set.slot(args.bytes()?).ok_or("ERR element not found in set")?].vector;
        // Redis quantizes the vector again, which may change the last digits of the scores.
        return Ok(space.quantize(&space.components(stored).collect::<Vec<_>>()).unwrap_or_else(|| stored.clone()));
    }
    let components = take_components(args)?;
    let is_input = |input_dimensions| components.len() == input_dimensions || components.len() != space.dimensions;
    to_vector(space, set.projection.as_ref().filter(|projection| is_input(projection.input_dimensions)), &components)
}
