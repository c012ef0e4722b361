//! FT.SEARCH.
//!
//! ```text
//! part:   total | K, if the query has KNN | skipped | result ...
//! result: key | revision | score | distance | sort value | payload, with WITHPAYLOADS | fields
//! ```
//!
//! A shard sends its first `offset + count` results, and with KNN all K, because the nearest of all shards are chosen
//! before they are sorted. A shard that has all keys skips the offset itself.

mod request;

use std::cmp::Ordering;
use std::sync::Arc;

use aggregation::Value;
use keyspace::{Context, Keyspace, format_digits, format_double};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records};
use resp::{Protocol, Reply};

pub(super) use self::request::Request;
use super::highlight::Highlighter;
use super::part::{PartReader, PartWriter};
use super::rows::{LOAD_STEPS, Loader, Property};
use super::view::with_searcher;
use crate::definition::KeyType;
use crate::error::unknown_property;
use crate::execution::{Hit, Searcher};
use crate::index::Ordered;

pub(super) const SEARCH: Query = Query { collect, write };

type Fields = Vec<(Vec<u8>, Value)>;
type PlacedHit<'a> = (Place<&'a [u8]>, Hit);

/// What decides the place of a document in the result.
struct Place<K> {
    sort_value: Option<Value>,
    score: f64,
    revision: u64,
    key: K,
}

impl<K: Ord> Place<K> {
    fn compare(&self, other: &Self, request: &Request<'_>) -> Ordering {
        let by_age = || (self.revision, &self.key).cmp(&(other.revision, &other.key));
        let directed = |order: Ordering| if request.is_descending { order.reverse() } else { order };
        match (request.sort_by, &self.sort_value, &other.sort_value) {
            (None, ..) => Ordered::of(-self.score).cmp(&Ordered::of(-other.score)).then_with(by_age),
            (_, Some(one), Some(other)) => directed(one.compare(other).then_with(by_age)),
            // Documents without the value come last in both directions.
            (_, one, other) => one.is_none().cmp(&other.is_none()).then_with(|| directed(by_age())),
        }
    }
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let request = Request::parse(args)?;
    let run = |searcher: Searcher<'_>, context: &Context| search_shard(&request, searcher, context);
    let part = with_searcher((keyspace, context, records), request.index, &request.options, run)?;
    records.push(part.into_record())
}

fn search_shard(request: &Request<'_>, searcher: Searcher<'_>, context: &Context) -> Outcome<PartWriter> {
    let query = request.query(&searcher.index.definition)?;
    let loader = Loader { searcher, context, vectors: &query.vector_queries() };
    let sort_by =
        request.sort_by.map(|name| loader.sortable(name).ok_or_else(|| unknown_property(name))).transpose()?;
    let mut found = searcher.run(&query)?;
    if request.count > 0 && (request.with_scores || sort_by.is_none()) {
        found.score(searcher, request.options.scorer)?;
    }
    let highlighter = request.markup.highlighter(searcher, || found.terms())?;
    let content = Content::new(request, loader, highlighter);
    let (skipped, end) = match &query.nearest {
        Some((count, _)) => (0, *count),
        None => (if searcher.scope.slots.is_none() { request.offset } else { 0 }, request.offset + request.count),
    };
    let mut part = PartWriter::default();
    part.count(found.hits.len());
    part.optional(query.nearest.as_ref().map(|(count, _)| Value::Number(*count as f64)).as_ref());
    part.count(skipped);
    for (place, hit) in first_places(request, loader, &found.hits, sort_by.as_ref(), end)?.into_iter().skip(skipped) {
        part.text(place.key);
        part.number(place.revision as f64);
        part.number(place.score);
        part.number(query.nearest.as_ref().and_then(|(_, vectors)| searcher.distance(hit.id, vectors)).unwrap_or(0.0));
        part.optional(place.sort_value.as_ref());
        if request.with_payloads {
            part.optional(searcher.payload_of(hit.id)?.as_ref());
        }
        part.fields(&if request.has_content { content.fields(hit)? } else { Vec::new() });
        searcher.budget.spend(LOAD_STEPS * (2 + content.named.len()))?;
        part.check_size(searcher.budget)?;
    }
    Ok(part)
}

/// The first `count` hits, in the order of the result.
fn first_places<'a>(
    request: &Request<'_>,
    loader: Loader<'a>,
    hits: &[Hit],
    sort_by: Option<&Property<'_>>,
    count: usize,
) -> Outcome<Vec<PlacedHit<'a>>> {
    let compare = |one: &PlacedHit<'_>, other: &PlacedHit<'_>| one.0.compare(&other.0, request);
    let (mut places, mut is_full) = (Vec::new(), false);
    for &hit in hits.iter().filter(|_| count > 0) {
        loader.searcher.budget.spend(if sort_by.is_some() { LOAD_STEPS } else { 2 })?;
        let (document, sort_value) =
            (loader.searcher.index.document(hit.id), sort_by.map_or(Ok(None), |by| loader.value(hit, by))?);
        let sort_value = sort_value.filter(|value| *value != Value::Null);
        let next = (Place { sort_value, score: hit.score, revision: document.revision, key: &document.key[..] }, hit);
        if !is_full || compare(&next, &places[count - 1]).is_lt() {
            places.push(next);
        }
        if places.len() / 2 >= count.max(32) {
            places.select_nth_unstable_by(count - 1, compare);
            places.truncate(count);
            is_full = true;
        }
    }
    loader.searcher.budget.spend(LOAD_STEPS * places.len())?;
    places.sort_unstable_by(compare);
    places.truncate(count);
    Ok(places)
}

/// Loads the fields of results.
struct Content<'a> {
    loader: Loader<'a>,
    /// The name in the reply, the name in the request, and the source.
    named: Vec<(&'a str, &'a str, Property<'a>)>,
    has_all_fields: bool,
    /// Dialect 3: a JSON value is an array of all matches.
    wraps_json: bool,
    highlighter: Option<Highlighter<'a>>,
}

impl<'a> Content<'a> {
    fn new(request: &Request<'a>, loader: Loader<'a>, highlighter: Option<Highlighter<'a>>) -> Self {
        // As in Redis, the distances come first, and then the field of SORTBY.
        let leading: Vec<&str> = loader.distance_names().chain(request.sort_by).collect();
        let mut names = request.returned.clone().unwrap_or_else(|| leading.iter().map(|name| (*name, *name)).collect());
        names.sort_by_key(|(_, name)| leading.iter().position(|first| first == name).unwrap_or(usize::MAX));
        names.dedup();
        let named = names.into_iter().map(|(path, name)| (name, path, loader.loaded(path)));
        let wraps_json = request.options.dialect() > 2 && loader.searcher.index.definition.key_type == KeyType::Json;
        Self { loader, named: named.collect(), has_all_fields: request.returned.is_none(), wraps_json, highlighter }
    }

    fn fields(&self, hit: Hit) -> Outcome<Fields> {
        let (source, mut fields, mut bytes) = (self.loader.source(hit.id), Fields::new(), 0);
        let mut add = |name: &[u8], path: &[u8], value: Value| {
            let marked = self.highlighter.as_ref().and_then(|highlighter| highlighter.mark(path, &value));
            let value = marked.unwrap_or(value);
            let size = if let Value::Text(text) = &value { text.len() } else { 0 };
            fields.push((name.to_vec(), value));
            bytes += size;
            self.loader.searcher.budget.spend(LOAD_STEPS + size / if self.highlighter.is_some() { 1 } else { 32 })?;
            Records::check_size(bytes)?;
            self.loader.searcher.budget.check_memory(bytes)
        };
        let mut added = Vec::new();
        for (name, path, property) in &self.named {
            let location = match property {
                Property::Field(field) => Some(&field.location),
                Property::Other(location) => Some(location),
                _ => None,
            };
            let value = match location {
                Some(location) if self.wraps_json => source.load_all(location),
                Some(location) => source.load(location),
                None => self.loader.value(hit, property),
            };
            if let Some(value) = value? {
                add(name.as_bytes(), path.as_bytes(), value)?;
                added.push(name.as_bytes());
            }
        }
        if self.has_all_fields {
            let all = source.all_fields(self.wraps_json);
            let payload_field = self.loader.searcher.index.definition.payload_field.as_ref();
            // As in Redis, the payload of a hash is no part of its content.
            added.extend(payload_field.filter(|field| field.path.is_none()).map(|field| field.text.as_bytes()));
            let mut others = all.into_iter().filter(|(name, _)| !added.contains(&&name[..]));
            others.try_for_each(|(name, value)| add(&name, &name, value))?;
        }
        Ok(fields)
    }
}

/// A result that a shard has sent.
struct Sent {
    place: Place<Arc<[u8]>>,
    distance: Ordered,
    payload: Option<Value>,
    fields: Fields,
}

fn write(args: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let request = Request::parse(args)?;
    let (mut total, mut nearest_count, mut skipped, mut results) = (0, None, 0, Vec::new());
    for mut part in records.iter().map(PartReader::new) {
        total += part.count()?;
        nearest_count = part.optional_number()?;
        skipped += part.count()?;
        while !part.is_empty() {
            let (key, revision, score, distance) =
                (part.text()?, part.number()? as u64, part.number()?, part.number()?);
            let place = Place { sort_value: part.optional()?, score, revision, key };
            let payload = if request.with_payloads { part.optional()? } else { None };
            results.push(Sent { place, distance: Ordered::of(distance), payload, fields: part.fields()? });
        }
    }
    if let Some(count) = nearest_count {
        results.sort_by(|one, other| (one.distance, &one.place.key).cmp(&(other.distance, &other.place.key)));
        results.truncate(count as usize);
        total = results.len();
    }
    results.sort_by(|one, other| one.place.compare(&other.place, &request));
    let page = &results[request.offset.saturating_sub(skipped).min(results.len())..];
    let page = &page[..request.count.min(page.len())];
    match reply.protocol() {
        Protocol::Resp2 => write_resp2(&request, total, page, reply),
        Protocol::Resp3 => write_resp3(&request, total, page, reply),
    }
    Ok(())
}

fn write_resp2(request: &Request<'_>, total: usize, page: &[Sent], reply: &mut Reply) {
    reply.array(1 + page.len() * (1 + optional_count(request)));
    reply.count(total);
    page.iter().for_each(|result| write_result(request, result, |_, _| (), reply));
}

fn write_resp3(request: &Request<'_>, total: usize, page: &[Sent], reply: &mut Reply) {
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(page.len());
    for result in page {
        reply.map(2 + optional_count(request));
        write_result(request, result, |reply, label| reply.simple(label), reply);
        reply.simple("values");
        reply.array(0);
    }
    reply.simple("total_results");
    reply.count(total);
    reply.simple("warning");
    reply.array(0);
}

/// How many items a result has besides its key.
fn optional_count(request: &Request<'_>) -> usize {
    [request.with_scores, request.with_payloads, request.with_sort_keys, request.has_content]
        .map(usize::from)
        .iter()
        .sum()
}

/// `label` writes the name of an item.
fn write_result(request: &Request<'_>, result: &Sent, label: fn(&mut Reply, &str), reply: &mut Reply) {
    label(reply, "id");
    reply.bulk(&result.place.key);
    if request.with_scores {
        label(reply, "score");
        reply.double(format_double(result.place.score));
    }
    if request.with_payloads {
        label(reply, "payload");
        result.payload.as_ref().unwrap_or(&Value::Null).write(reply);
    }
    if request.with_sort_keys {
        label(reply, "sortkey");
        match &result.place.sort_value {
            Some(Value::Number(number)) => reply.bulk(format!("#{}", format_digits(*number))),
            Some(Value::BigInteger(integer)) => reply.bulk(format!("#{integer}")),
            Some(Value::Text(text)) => reply.bulk([b"$", &text[..]].concat()),
            _ => reply.null(),
        }
    }
    if request.has_content {
        label(reply, "extra_attributes");
        reply.map(result.fields.len());
        for (name, value) in &result.fields {
            reply.bulk(name);
            value.write(reply);
        }
    }
}
