//! FT.AGGREGATE. The crate `aggregation` has its steps.

use std::collections::VecDeque;

use aggregation::{Pipeline, Row, Rows, Value, write_rows};
use keyspace::{Context, Keyspace};
use module_api::{Args, Budget, Cursor, Outcome, Query, QueryHost, Record, Records};
use resp::Reply;

use super::options::QueryOptions;
use super::part::{PartReader, PartWriter};
use super::rows::{Loader, MergedRows, Property, ShardRows};
use super::view::with_searcher;
use crate::arguments::{OptionValues, keyword};
use crate::definition::KeyType;
use crate::error::{bad_arguments, invalid_part, unsupported};
use crate::execution::{DOCUMENT_STEPS, Searcher};
use crate::index::Ordered;

pub(super) const AGGREGATE: Query = Query { collect, write };

const PAGE_ROWS: usize = 1000;
const CURSOR_IDLE_MS_MAX: usize = 300_000;

/// The key of a part that has rows instead of the output of a pipeline.
const NEAREST_ROWS: &[u8] = b"nearest";

pub(super) struct Request<'a> {
    pub(super) index: &'a [u8],
    pub(super) text: &'a [u8],
    pub(super) options: QueryOptions<'a>,
    pipeline: Pipeline,
    adds_scores: bool,
    /// WITHCURSOR: the rows of a page, and how long the cursor may be idle in ms.
    pub(super) cursor: Option<(usize, usize)>,
}

impl<'a> Request<'a> {
    pub(super) fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        let (index, count, text) = (args.bytes()?, args.remaining(), args.bytes()?);
        let (options, pipeline) = (QueryOptions::default(), Pipeline::default());
        let mut request = Self { index, text, options, pipeline, adds_scores: false, cursor: None };
        while let Some(word) = args.peek() {
            match keyword(word).as_str() {
                _ if request.pipeline.parse_step(args)? => (),
                _ if args.keyword("ADDSCORES") => request.adds_scores = true,
                _ if args.keyword("WITHCURSOR") => request.cursor = Some(parse_cursor(args)?),
                option @ ("RETURN" | "SUMMARIZE" | "HIGHLIGHT" | "WITHSCORES" | "WITHSORTKEYS" | "WITHPAYLOADS"
                | "NOCONTENT") => {
                    return Err(bad_arguments(format!("{option} is not supported on FT.AGGREGATE")));
                }
                _ => request.options.parse_option(args, count - args.remaining())?,
            }
        }
        Ok(request)
    }

    fn run(&self, searcher: Searcher<'_>, context: &Context) -> Outcome<Record> {
        let definition = &searcher.index.definition;
        if definition.key_type == KeyType::Json && self.options.dialect() > 2 {
            return Err(unsupported("FT.AGGREGATE on JSON with DIALECT 3 or 4"));
        }
        let query = self.options.parse_query(self.text, definition, Vec::new())?;
        let mut found = searcher.run(&query)?;
        if self.adds_scores {
            found.score(searcher, self.options.scorer)?;
        }
        let loader = Loader { searcher, context, vectors: &query.vector_queries() };
        let mut rows =
            ShardRows::new(loader, self.adds_scores.then_some(("__score", Property::Score)).into_iter().collect());
        let Some((count, vectors)) = &query.nearest else {
            searcher.budget.spend(found.hits.len() * 2 * DOCUMENT_STEPS)?;
            found.hits.sort_by_cached_key(|hit| {
                let document = searcher.index.document(hit.id);
                (document.revision, &document.key[..])
            });
            rows.hits = found.hits;
            return Ok(Record { key: Vec::new(), bytes: self.pipeline.run_on_shard(&mut rows, searcher.budget)? });
        };
        // Without rows, the pipeline only asks for its columns.
        self.pipeline.run_on_shard(&mut rows, searcher.budget)?;
        let mut part = PartWriter::default();
        part.count(*count);
        rows.write_headings(&mut part);
        for hit in found.hits {
            part.number(searcher.distance(hit.id, vectors).unwrap_or(f64::NAN));
            rows.write_row(hit, self.pipeline.loads().1, &mut part)?;
        }
        Ok(Record { key: NEAREST_ROWS.to_vec(), ..part.into_record() })
    }
}

fn parse_cursor(args: &mut Args<'_>) -> Outcome<(usize, usize)> {
    let (mut page_rows, mut idle_ms) = (PAGE_ROWS, CURSOR_IDLE_MS_MAX);
    loop {
        if args.keyword("COUNT") {
            page_rows = args.count_of("COUNT", 1..=usize::MAX)?;
        } else if args.keyword("MAXIDLE") {
            idle_ms = args.count_of("MAXIDLE", 1..=usize::MAX)?.min(CURSOR_IDLE_MS_MAX);
        } else {
            return Ok((page_rows, idle_ms));
        }
    }
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let request = Request::parse(args)?;
    let run = |searcher: Searcher<'_>, context: &Context| request.run(searcher, context);
    let record = with_searcher((keyspace, context, records), request.index, &request.options, run)?;
    records.push(record)
}

fn write(args: &mut Args<'_>, records: &[Record], host: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let (request, check) = (Request::parse(args)?, |steps, timeout_ms| host.check(steps, timeout_ms));
    let check_memory = |bytes| host.check_memory(bytes);
    let budget = Budget::new(&check).with_memory(&check_memory);
    budget.set_timeout_ms(request.options.timeout_ms);
    let Rows { total, rows } = match records.first().ok_or_else(invalid_part)?.key == NEAREST_ROWS {
        true => run_merged(&request.pipeline, nearest_rows(records)?, &budget)?,
        false => {
            request.pipeline.merge(&records.iter().map(|record| &record.bytes[..]).collect::<Vec<_>>(), &budget)?
        }
    };
    let Some((page_rows, idle_ms)) = request.cursor else {
        write_rows(total, &rows, reply);
        return Ok(());
    };
    let mut cursor = RowCursor { bytes: rows.iter().map(row_bytes).sum(), rows: rows.into(), page_rows };
    reply.array(2);
    let id = if cursor.write_page(None, reply) { host.open_cursor(Box::new(cursor), idle_ms as u64)? } else { 0 };
    reply.integer(id);
    Ok(())
}

/// Runs a whole pipeline on the asked node.
pub(super) fn run_merged(pipeline: &Pipeline, mut rows: MergedRows, budget: &Budget<'_>) -> Outcome<Rows> {
    pipeline.merge(&[&pipeline.run_on_shard(&mut rows, budget)?], budget)
}

/// The nearest of the rows of all shards.
fn nearest_rows(records: &[Record]) -> Outcome<MergedRows> {
    let (mut merged, mut rows, mut count) = (MergedRows::default(), Vec::new(), 0);
    for mut part in records.iter().map(PartReader::new) {
        count = part.count()?;
        merged.read_headings(&mut part)?;
        while !part.is_empty() {
            rows.push((Ordered::of(part.number()?), merged.read_row(&mut part)?));
        }
    }
    rows.sort_by(|one, other| (one.0, &one.1.rank).cmp(&(other.0, &other.1.rank)));
    merged.rows = rows.into_iter().take(count).map(|(_, row)| row).collect();
    Ok(merged)
}

/// The rows that a client has not read yet.
struct RowCursor {
    rows: VecDeque<Row>,
    page_rows: usize,
    /// The memory of all rows at the start.
    bytes: usize,
}

impl Cursor for RowCursor {
    fn write_page(&mut self, count: Option<usize>, reply: &mut Reply) -> bool {
        self.page_rows = count.unwrap_or(self.page_rows);
        let page: Vec<Row> = self.rows.drain(..self.page_rows.min(self.rows.len())).collect();
        write_rows(page.len(), &page, reply);
        !self.rows.is_empty()
    }

    fn allocated_bytes(&self) -> usize {
        self.bytes
    }
}

fn row_bytes(row: &Row) -> usize {
    size_of::<Row>() + row.iter().map(|(name, value)| size_of_val(name) + value_bytes(value)).sum::<usize>()
}

fn value_bytes(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::Null | Value::Number(_) | Value::BigInteger(_) => 0,
            Value::Text(text) => text.len(),
            Value::List(values) => values.iter().map(value_bytes).sum(),
        }
}
