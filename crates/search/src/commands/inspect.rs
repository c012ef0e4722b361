//! The commands that list names or words, and FT.EXPLAIN. The part of each is a sequence of texts.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records};
use resp::Reply;

use super::options::QueryOptions;
use super::part::{PartReader, PartWriter};
use super::search::Request;
use super::view::{catalog, find, with_searcher};
use crate::error::no_index;
use crate::execution::DOCUMENT_STEPS;
use crate::index::ValueIndex;
use crate::query::explain;

pub(super) const LIST: Query = Query { collect: collect_names, write: write_names };
pub(super) const TAG_VALUES: Query = Query { collect: collect_tags, write: write_set };
pub(super) const ALIASES: Query = Query { collect: collect_aliases, write: write_set };
pub(super) const DICTIONARY: Query = Query { collect: collect_words, write: write_set };
pub(super) const SYNONYMS: Query = Query { collect: collect_synonyms, write: write_synonyms };
pub(super) const EXPLAIN: Query = Query { collect: collect_lines, write: write_text };
pub(super) const EXPLAIN_CLI: Query = Query { collect: collect_lines, write: write_lines };

fn collect_names(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, records: &mut Records<'_>) -> Outcome {
    args.end()?;
    let mut part = PartWriter::default();
    catalog(keyspace).names().for_each(|name| part.text(name));
    records.push(part.into_record())
}

fn write_names(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let names: BTreeSet<_> = texts(records)?.into_iter().collect();
    reply.set(names.len());
    names.iter().for_each(|name| reply.simple(name));
    Ok(())
}

fn collect_tags(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (name, field) = (args.bytes()?, args.bytes()?);
    args.end()?;
    let part = with_searcher((keyspace, context, records), name, &QueryOptions::default(), |searcher, _| {
        let (at, _) = searcher.index.definition.field(field).ok_or("SEARCH_ATTR_BAD No such field")?;
        searcher.check_complete(|first| at >= first)?;
        let ValueIndex::Tag(index) = &searcher.index.fields[at].values else {
            return Err("SEARCH_ATTR_BAD Not a tag field".into());
        };
        let mut part = PartWriter::default();
        for (tag, postings) in index.tags.iter() {
            let hidden_count = postings.bitmap().iter().take_while(|id| !searcher.sees(*id)).count();
            searcher.budget.spend((2 + hidden_count) * DOCUMENT_STEPS)?;
            if (hidden_count as u64) < postings.len() {
                part.text(tag);
                part.check_size(searcher.budget)?;
            }
        }
        Ok(part)
    })?;
    records.push(part.into_record())
}

fn write_set(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let texts: BTreeSet<_> = texts(records)?.into_iter().collect();
    reply.set(texts.len());
    texts.iter().for_each(|text| reply.bulk(text));
    Ok(())
}

fn collect_aliases(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (name, mut part) = (args.bytes()?, PartWriter::default());
    args.end()?;
    // As in Redis, an alias does not stand for its index here.
    if find((keyspace, context, records), name)?.index.definition.name != name {
        return Err(no_index(name));
    }
    catalog(keyspace).aliases(name).for_each(|alias| part.text(alias));
    records.push(part.into_record())
}

fn collect_words(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, records: &mut Records<'_>) -> Outcome {
    let (name, mut part) = (args.bytes()?, PartWriter::default());
    args.end()?;
    for word in catalog(keyspace).dictionaries.get(name).into_iter().flatten() {
        part.text(word);
    }
    records.host.check(part.size() as u64, None)?;
    records.push(part.into_record())
}

/// The part has pairs of a word and one of its groups.
fn collect_synonyms(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (name, mut part) = (args.bytes()?, PartWriter::default());
    args.end()?;
    let synonyms = catalog(keyspace).synonyms(&find((keyspace, context, records), name)?.index.definition.name);
    for (word, groups) in synonyms.iter().flat_map(|synonyms| synonyms.groups_of.iter()) {
        for group in groups {
            part.text(word);
            part.text(group);
            records.host.check(part.size() as u64, None)?;
            Records::check_size(part.size())?;
        }
    }
    records.push(part.into_record())
}

fn write_synonyms(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let texts = texts(records.iter().take(1))?;
    let words = || texts.as_chunks::<2>().0.chunk_by(|one, next| one[0] == next[0]);
    reply.map(words().count());
    for pairs in words() {
        reply.bulk(&pairs[0][0]);
        reply.array(pairs.len());
        pairs.iter().for_each(|[_, group]| reply.bulk(group));
    }
    Ok(())
}

fn collect_lines(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (request, mut part) = (Request::parse(args)?, PartWriter::default());
    let definition = &find((keyspace, context, records), request.index)?.index.definition;
    request.options.take_defaults(catalog(keyspace));
    let lines =
        explain(&request.query(definition)?, definition, request.options.expanders(definition, catalog(keyspace)));
    lines.iter().for_each(|line| part.text(line));
    records.push(part.into_record())
}

fn write_text(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let lines = texts(records.iter().take(1))?;
    reply.bulk_parts(lines.iter().flat_map(|line| [line, &b"\n"[..]]));
    Ok(())
}

fn write_lines(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let lines = texts(records.iter().take(1))?;
    reply.array(lines.len() + 1);
    lines.iter().for_each(|line| reply.simple(line));
    reply.simple("");
    Ok(())
}

fn texts<'a>(records: impl IntoIterator<Item = &'a Record>) -> Outcome<Vec<Arc<[u8]>>> {
    let mut texts = Vec::new();
    for mut part in records.into_iter().map(PartReader::new) {
        while !part.is_empty() {
            texts.push(part.text()?);
        }
    }
    Ok(texts)
}
