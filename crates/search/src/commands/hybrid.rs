//! FT.HYBRID: fuses the best documents of a text query and of a vector query.
//!
//! Each shard sends its best documents of both sides. The asked node ranks each side over all shards, fuses the ranks or
//! the scores, and runs the pipeline.

mod request;

use std::collections::BTreeMap;

use aggregation::Rows;
use keyspace::{Context, Keyspace};
use module_api::{Args, Budget, Outcome, Query, QueryHost, Record, Records};
use resp::Reply;

use self::request::{Fusion, Request, VectorSide};
use super::aggregate::run_merged;
use super::part::{PartReader, PartWriter};
use super::rows::{Loader, MergedRows, Property, SentRow, ShardRows};
use super::view::with_searcher;
use crate::definition::{Definition, FieldKind};
use crate::error::{bad_query, shown, syntax};
use crate::execution::{Hit, Searcher};
use crate::index::{DocumentId, Ordered};
use crate::query::{self, Clause, VectorQuery};
use crate::vector::Metric;

pub(super) const HYBRID: Query = Query { collect, write };

/// What each side says about a document that it has found.
#[derive(Clone, Copy, Default)]
struct Sides {
    text_score: Option<f64>,
    /// The distance, and the similarity that follows from it.
    vector: Option<(f64, f64)>,
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let request = Request::parse(args)?;
    let part = with_searcher((keyspace, context, records), request.index, &request.options, |searcher, context| {
        let found = search_both(&request, searcher)?;
        let (shown, hidden) = request.own_names();
        let property = |name| (name, if name == "__key" { Property::Key } else { Property::Absent });
        let mut rows =
            ShardRows::new(Loader { searcher, context, vectors: &[] }, shown.into_iter().map(property).collect());
        rows.hidden = hidden.into_iter().map(property).collect();
        // Without rows, the pipeline only asks for its columns.
        request.pipeline.run_on_shard(&mut rows, searcher.budget)?;
        let mut part = PartWriter::default();
        rows.write_headings(&mut part);
        for (id, Sides { text_score, vector }) in found {
            for number in [text_score, vector.map(|both| both.0), vector.map(|both| both.1)] {
                part.optional(number.map(aggregation::Value::Number).as_ref());
            }
            rows.write_row(Hit { id, score: 0.0 }, request.pipeline.loads().1, &mut part)?;
        }
        Ok(part)
    })?;
    records.push(part.into_record())
}

fn search_both(request: &Request<'_>, searcher: Searcher<'_>) -> Outcome<BTreeMap<DocumentId, Sides>> {
    let (definition, mut sides) = (&searcher.index.definition, BTreeMap::<DocumentId, Sides>::new());
    let rank = |id| (searcher.index.document(id).revision, &searcher.index.document(id).key);

    let text_query = parse_without_vectors(request, request.text, definition, "SEARCH")?;
    let mut found = searcher.run(&text_query)?;
    found.score(Searcher { scores_tags: false, ..searcher }, request.options.scorer)?;
    searcher.budget.spend(10 * found.hits.len())?;
    found.hits.sort_by_cached_key(|hit| (Ordered::of(-hit.score), rank(hit.id)));
    for hit in found.hits.iter().take(request.window) {
        sides.entry(hit.id).or_default().text_score = Some(hit.score);
    }

    let (vector_query, metric) = vector_query(request, definition)?;
    let vectors = vector_query.vector_queries()[0];
    let found = searcher.run(&vector_query)?;
    searcher.budget.spend(20 * found.hits.len())?;
    let mut near: Vec<_> =
        found.hits.iter().filter_map(|hit| Some((hit.id, searcher.distance(hit.id, vectors)?))).collect();
    near.sort_by_cached_key(|(id, distance)| (Ordered::of(*distance), rank(*id)));
    for (id, distance) in near.into_iter().take(request.window) {
        let similarity = match metric {
            Metric::L2 => 1.0 / (1.0 + distance),
            Metric::Cosine => (2.0 - distance) / 2.0,
            Metric::InnerProduct => (1.0 + distance) / 2.0,
        };
        sides.entry(id).or_default().vector = Some((distance, similarity));
    }
    Ok(sides)
}

fn parse_without_vectors(
    request: &Request<'_>,
    text: &[u8],
    definition: &Definition,
    side: &str,
) -> Outcome<query::Query> {
    let query = request.options.parse_query(text, definition, Vec::new())?;
    let has_vectors = !query.vector_queries().is_empty();
    if has_vectors { Err(syntax(format!("Vector expressions are not allowed in FT.HYBRID {side}"))) } else { Ok(query) }
}

fn vector_query(request: &Request<'_>, definition: &Definition) -> Outcome<(query::Query, Metric)> {
    let VectorSide { field: name, parameter, radius, options, filter, .. } = &request.vectors;
    let (at, field) = definition.field(name).ok_or_else(|| syntax(format!("Unknown field `{}`", shown(name))))?;
    let FieldKind::Vector { space, .. } = field.kind else {
        return Err(syntax(format!("Expected a VECTOR field `{}`", shown(name))));
    };
    let blob = request.options.parameters.get(parameter);
    let blob = blob.ok_or_else(|| bad_query(format!("Parameter not found `{}`", shown(parameter))))?;
    let mut vectors = VectorQuery::new(definition, at, parameter, blob)?;
    options.iter().try_for_each(|(name, value)| vectors.set_option(name, value, definition))?;
    let filter = parse_without_vectors(request, filter, definition, "VSIM FILTER")?.filter;
    let query = match radius {
        Some(radius) => {
            let range = Clause::VectorRange(*radius, vectors).into();
            let is_all = matches!(filter.clause, Clause::All);
            query::Query { filter: if is_all { range } else { Clause::And(vec![filter, range]).into() }, nearest: None }
        }
        None => query::Query { filter, nearest: Some((request.vector_window(), vectors)) },
    };
    Ok((query, space.metric))
}

fn write(args: &mut Args<'_>, records: &[Record], host: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let (request, mut merged, mut found) = (Request::parse(args)?, MergedRows::default(), Vec::new());
    for mut part in records.iter().map(PartReader::new) {
        merged.read_headings(&mut part)?;
        while !part.is_empty() {
            let mut number = || part.optional_number();
            let sides = Sides { text_score: number()?, vector: number()?.zip(number()?) };
            found.push((sides, merged.read_row(&mut part)?));
        }
    }
    merged.rows = fuse(&request, found, &merged);
    let check = |steps, timeout_ms| host.check(steps, timeout_ms);
    let check_memory = |bytes| host.check_memory(bytes);
    let Rows { total, rows } = run_merged(&request.pipeline, merged, &Budget::new(&check).with_memory(&check_memory))?;
    reply.map(4);
    reply.simple("total_results");
    reply.count(total);
    reply.simple("results");
    reply.array(rows.len());
    for row in rows {
        reply.map(row.len());
        for (name, value) in row {
            reply.bulk(name);
            value.write(reply);
        }
    }
    reply.simple("warnings");
    reply.array(0);
    reply.simple("execution_time");
    reply.double(keyspace::format_double(host.elapsed_ms()));
    Ok(())
}

/// The rows that are among the best of either side, with the highest fused score first.
fn fuse(request: &Request<'_>, mut found: Vec<(Sides, SentRow)>, merged: &MergedRows) -> Vec<SentRow> {
    found.sort_by(|one, other| one.1.rank.cmp(&other.1.rank));
    let ranks = |window: usize, key: &dyn Fn(Sides) -> Option<f64>| {
        let mut order: Vec<_> =
            found.iter().enumerate().filter_map(|(at, row)| Some((Ordered::of(key(row.0)?), at))).collect();
        order.sort_unstable();
        order.into_iter().take(window).map(|(_, at)| at).zip((1..).map(f64::from)).collect::<BTreeMap<usize, f64>>()
    };
    let text_ranks = ranks(request.window, &|sides| sides.text_score.map(|score| -score));
    let vector_ranks = ranks(request.vector_window(), &|sides| sides.vector.map(|(distance, _)| distance));
    let mut rows = Vec::new();
    for (at, (sides, mut row)) in found.into_iter().enumerate() {
        let (text_rank, vector_rank) = (text_ranks.get(&at), vector_ranks.get(&at));
        let (text_score, similarity) =
            (text_rank.and(sides.text_score), vector_rank.and(sides.vector).map(|both| both.1));
        let score = match request.fusion {
            _ if text_rank.or(vector_rank).is_none() => continue,
            Fusion::Ranks { constant } => {
                text_rank.into_iter().chain(vector_rank).map(|rank| 1.0 / (constant + rank)).sum()
            }
            Fusion::Linear { alpha, beta } => alpha * text_score.unwrap_or(0.0) + beta * similarity.unwrap_or(0.0),
        };
        let scores = [
            (request.text_alias, text_score),
            (request.vectors.alias, similarity),
            (Some(request.score_name), Some(score)),
        ];
        scores
            .into_iter()
            .filter_map(|(name, number)| Some((name?, number)))
            .for_each(|(name, number)| merged.set(&mut row, name, number));
        rows.push((Ordered::of(-score), row));
    }
    rows.sort_by_key(|(score, _)| *score);
    rows.into_iter().map(|(_, row)| row).collect()
}
