//! FT.INFO. It has the fields of Redis in their order. Those about structures that Cairn does not have are 0, and those
//! that it does not measure are missing.

mod schema;

use std::cell::Cell;
use std::sync::Arc;

use keyspace::{Context, Keyspace, format_double};
use module_api::{Args, Budget, Outcome, Query, QueryHost, Record, Records};
use resp::Reply;
use slot::Slot;

use super::part::{PartReader, PartWriter};
use super::view::{find, progress};
use crate::analysis::StopWords;
use crate::definition::{Definition, FieldKind};
use crate::error::invalid_part;
use crate::execution::{DOCUMENT_STEPS, Searcher};
use crate::index::usage::DIALECT_COUNT;
use crate::vector::VectorIndex;

pub(super) const INFO: Query = Query { collect, write };

/// A reply, built before it is written because maps begin with their length.
enum Item {
    Word(Vec<u8>),
    Bulk(Arc<[u8]>),
    Count(usize),
    Number(f64),
    List(Vec<Self>),
    Map(Pairs),
    /// A map with flags. RESP2 has the flags as single words after the pairs.
    Flagged(Pairs, Vec<&'static str>),
}

type Pairs = Vec<(&'static str, Item)>;

/// The figures that the shards add up. Those from `Inverted` on are bytes.
#[derive(Clone, Copy)]
enum Figure {
    Documents,
    Ids,
    Terms,
    Postings,
    Occurrences,
    Inverted,
    Vectors,
    Offsets,
    Table,
    Keys,
}

/// The revision, the error and the name of a key that could not be indexed.
type Failure = (usize, Arc<[u8]>, Arc<[u8]>);

/// The state of a field on all shards.
#[derive(Clone, Default)]
struct FieldState {
    failure_count: usize,
    last_failure: Option<Failure>,
    bytes: usize,
    waiting_count: usize,
    removed_count: usize,
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let name = args.bytes()?;
    args.end()?;
    let (entry, scope) = (find((keyspace, context, records), name)?, records.scope);
    let check = |steps, timeout_ms| records.host.check(steps, timeout_ms);
    let (index, budget, now_ms) = (&entry.index, &Budget::new(&check), context.wall_ms);
    let built_bytes = &Cell::new(0);
    let searcher = Searcher::new(index, scope, now_ms, budget, built_bytes);
    let mut document_count = index.live.len() as usize;
    if !scope.is_all() {
        budget.spend(document_count * DOCUMENT_STEPS)?;
        document_count = index.live.iter().filter(|id| searcher.sees(*id)).count();
    }
    let (mut part, memory, text) = (PartWriter::default(), index.memory(), &index.text);
    match index.skipped_revision {
        Some(_) => part.text(index.definition.command_without_scan()),
        None => part.text(&index.definition.command),
    }
    part.number(progress(keyspace, entry));
    let counts = [document_count, index.id_count() as usize, text.ids.len(), text.posting_count, text.occurrence_count];
    let bytes = [memory.inverted, memory.vectors, memory.occurrences, memory.documents, memory.keys];
    counts.into_iter().chain(bytes).for_each(|figure| part.count(figure));
    for (at, field) in index.fields.iter().enumerate() {
        let failures = index.failures.get(&at);
        part.count(failures.map_or(0, |failures| failures.count as usize));
        part.count(field.allocated_bytes());
        part.count(field.vectors().map_or(0, |vectors| vectors.waiting_count()));
        let last = failures.filter(|last| scope.contains(Slot::of_key(&last.last_key), &last.last_key));
        part.count(usize::from(last.is_some()));
        if let Some(last) = last {
            part.count(last.last_revision as usize);
            part.text(last.last_error.as_bytes());
            part.text(&last.last_key);
        }
    }
    // Version 0.3.0 neither sends nor reads the rest.
    index.usage.counts().into_iter().for_each(|count| part.count(count));
    index.fields.iter().for_each(|field| part.count(field.vectors().map_or(0, VectorIndex::removed_count)));
    index.expires_in_ms(0, now_ms).into_iter().for_each(|left_ms| part.count(left_ms as usize));
    records.push(part.into_record())
}

fn write(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let command = PartReader::new(records.first().ok_or_else(invalid_part)?).text()?;
    let definition = Definition::parse(&command)?;
    let (mut progress, mut figures) = (1.0_f64, [0; Figure::Keys as usize + 1]);
    let mut fields = vec![FieldState::default(); definition.fields.len()];
    let mut uses = [0; DIALECT_COUNT];
    let mut expires_in_ms = None;
    for mut part in records.iter().map(PartReader::new) {
        part.text()?;
        progress = progress.min(part.number()?);
        figures.iter_mut().try_for_each(|sum| part.count().map(|figure| *sum += figure))?;
        for field in &mut fields {
            field.failure_count += part.count()?;
            field.bytes += part.count()?;
            field.waiting_count += part.count()?;
            let last = part.list(|part| Ok((part.count()?, part.text()?, part.text()?)))?.pop();
            field.last_failure = field.last_failure.take().max(last);
        }
        if !part.is_empty() {
            // Every shard counts every query.
            uses.iter_mut().try_for_each(|most| part.count().map(|count| *most = count.max(*most)))?;
            fields.iter_mut().try_for_each(|field| part.count().map(|count| field.removed_count += count))?;
        }
        if definition.idle_seconds_max.is_some() {
            expires_in_ms = expires_in_ms.max(Some(part.count()?));
        }
    }
    let mut ranges = resp::ArgumentRanges::default();
    let skips_scan = resp::parse_stored(&command, &mut ranges).is_ok_and(Definition::skips_initial_scan);
    let mut pairs = schema::describe(&definition, skips_scan);
    let shapes = definition.fields.iter().zip(&fields).filter(|(field, _)| matches!(field.kind, FieldKind::Shape(_)));
    pairs.extend(sizes(|figure| figures[figure as usize], shapes.map(|(_, state)| state.bytes).sum()));
    pairs.extend(activity(&definition, &fields, progress, uses));
    pairs.extend(expires_in_ms.map(|left_ms| ("expires_in_ms", Item::Count(left_ms))));
    Item::Map(pairs).write(reply);
    Ok(())
}

fn sizes(figure: impl Fn(Figure) -> usize, shape_bytes: usize) -> Pairs {
    use Figure::{Documents, Ids, Inverted, Keys, Occurrences, Offsets, Postings, Table, Terms, Vectors};
    let megabytes = |parts: &[Figure]| {
        Item::Number(parts.iter().map(|part| figure(*part) as f64).sum::<f64>() / f64::from(1 << 20))
    };
    let ratio = |one, other| figure(one) as f64 / figure(other).max(1) as f64;
    vec![
        ("num_docs", Item::Count(figure(Documents))),
        ("max_doc_id", Item::Count(figure(Ids))),
        ("num_terms", Item::Count(figure(Terms))),
        ("num_records", Item::Count(figure(Postings))),
        ("inverted_sz_mb", megabytes(&[Inverted])),
        ("vector_index_sz_mb", megabytes(&[Vectors])),
        ("total_inverted_index_blocks", Item::Count(0)),
        ("offset_vectors_sz_mb", megabytes(&[Offsets])),
        ("doc_table_size_mb", megabytes(&[Table])),
        ("sortable_values_size_mb", Item::Number(0.0)),
        ("key_table_size_mb", megabytes(&[Keys])),
        ("tag_overhead_sz_mb", Item::Number(0.0)),
        ("text_overhead_sz_mb", Item::Number(0.0)),
        ("total_index_memory_sz_mb", megabytes(&[Inverted, Vectors, Offsets, Table, Keys])),
        ("geoshapes_sz_mb", Item::Number(shape_bytes as f64 / f64::from(1 << 20))),
        ("records_per_doc_avg", Item::Number(ratio(Postings, Documents))),
        ("bytes_per_record_avg", Item::Number(ratio(Inverted, Postings))),
        ("offsets_per_term_avg", Item::Number(ratio(Occurrences, Postings))),
        ("offset_bits_per_record_avg", Item::Number(8.0 * ratio(Offsets, Occurrences))),
    ]
}

fn activity(definition: &Definition, fields: &[FieldState], progress: f64, uses: [usize; DIALECT_COUNT]) -> Pairs {
    let dialects = ["dialect_1", "dialect_2", "dialect_3", "dialect_4"].into_iter().zip(uses);
    let collector = [
        "bytes_collected",
        "total_ms_run",
        "total_cycles",
        "average_cycle_time_ms",
        "last_run_time_ms",
        "gc_numeric_trees_missed",
        "gc_blocks_denied",
    ];
    let mut pairs = vec![
        ("hash_indexing_failures", Item::Count(fields.iter().map(|field| field.failure_count).sum())),
        ("indexing", Item::Count(usize::from(progress < 1.0))),
        ("percent_indexed", Item::Number(progress)),
        ("number_of_uses", Item::Count(uses.iter().sum())),
        ("cleaning", Item::Count(0)),
        ("gc_stats", Item::Map(collector.into_iter().map(|name| (name, Item::Number(0.0))).collect())),
    ];
    if let StopWords::Listed(words) = &definition.stop_words {
        pairs.push(("stopwords_list", Item::List(words.iter().map(|word| Item::Bulk(word[..].into())).collect())));
    }
    let mut all_errors = errors(fields);
    all_errors.push(("background indexing status", Item::word("OK")));
    let statistics = definition.fields.iter().zip(fields).map(|(field, state)| {
        let mut pairs = vec![
            ("identifier", Item::word(&field.location.text)),
            ("attribute", Item::word(&field.name)),
            ("Index Errors", Item::Map(errors(std::slice::from_ref(state)))),
        ];
        if let FieldKind::Vector { .. } = field.kind {
            pairs.extend(
                [
                    ("memory", state.bytes),
                    ("marked_deleted", state.removed_count),
                    ("flat_buffer_size", state.waiting_count),
                ]
                .map(|(name, count)| (name, Item::Count(count))),
            );
        }
        Item::Map(pairs)
    });
    pairs.extend([
        ("dialect_stats", Item::Map(dialects.map(|(name, count)| (name, Item::Count(count.min(1)))).collect())),
        ("Index Errors", Item::Map(all_errors)),
        ("field statistics", Item::List(statistics.collect())),
    ]);
    pairs
}

fn errors(fields: &[FieldState]) -> Pairs {
    let last = fields.iter().filter_map(|field| field.last_failure.clone()).max();
    let (_, text, key) = last.unwrap_or_else(|| (0, b"N/A"[..].into(), b"N/A"[..].into()));
    vec![
        ("indexing failures", Item::Count(fields.iter().map(|field| field.failure_count).sum())),
        ("last indexing error", Item::word(text)),
        ("last indexing error key", Item::Bulk(key)),
    ]
}

impl Item {
    fn word(text: impl AsRef<[u8]>) -> Self {
        Self::Word(text.as_ref().to_vec())
    }

    fn write(&self, reply: &mut Reply) {
        let write_pairs = |pairs: &Pairs, reply: &mut Reply| {
            for (name, item) in pairs {
                reply.simple(name);
                item.write(reply);
            }
        };
        match self {
            Self::Word(text) if text.iter().any(|byte| b"\r\n".contains(byte)) => reply.bulk(text),
            Self::Word(text) => reply.simple(text),
            Self::Bulk(bytes) => reply.bulk(bytes),
            Self::Count(count) => reply.count(*count),
            Self::Number(number) => reply.double(format_double(*number)),
            Self::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                reply.map(pairs.len());
                write_pairs(pairs, reply);
            }
            Self::Flagged(pairs, flags) => {
                if reply.protocol() == resp::Protocol::Resp2 {
                    reply.array(2 * pairs.len() + flags.len());
                    write_pairs(pairs, reply);
                } else {
                    reply.map(pairs.len() + 1);
                    write_pairs(pairs, reply);
                    reply.simple("flags");
                    reply.array(flags.len());
                }
                flags.iter().for_each(|flag| reply.simple(flag));
            }
        }
    }
}
