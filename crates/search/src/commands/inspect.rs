//! FT._LIST, FT.TAGVALS, FT.EXPLAIN and FT.EXPLAINCLI. The part of each is a sequence of texts.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::{Context, Keyspace};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records};
use resp::Reply;

use super::options::QueryOptions;
use super::part::{PartReader, PartWriter};
use super::search::Request;
use super::view::{find, with_searcher};
use crate::execution::DOCUMENT_STEPS;
use crate::index::ValueIndex;
use crate::indexes::Indexes;
use crate::query::explain;

pub(super) const LIST: Query = Query { collect: collect_names, write: write_names };
pub(super) const TAG_VALUES: Query = Query { collect: collect_tags, write: write_tags };
pub(super) const EXPLAIN: Query = Query { collect: collect_lines, write: write_text };
pub(super) const EXPLAIN_CLI: Query = Query { collect: collect_lines, write: write_lines };

fn collect_names(keyspace: &Keyspace, args: &mut Args<'_>, _: &Context, records: &mut Records<'_>) -> Outcome {
    args.end()?;
    let mut part = PartWriter::default();
    keyspace.indexes::<Indexes>().iter().flat_map(|indexes| indexes.catalog.names()).for_each(|name| part.text(name));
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

fn write_tags(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let tags: BTreeSet<_> = texts(records)?.into_iter().collect();
    reply.set(tags.len());
    tags.iter().for_each(|tag| reply.bulk(tag));
    Ok(())
}

fn collect_lines(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (request, mut part) = (Request::parse(args)?, PartWriter::default());
    let definition = &find((keyspace, context, records), request.index)?.index.definition;
    let lines = explain(&request.query(definition)?, definition, request.options.language(definition));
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
