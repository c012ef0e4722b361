//! FT.PROFILE runs a query, and then each of its clauses on its own. A shard sends one more record.
//!
//! ```text
//! part:   time of the query | clause
//! clause: type | text | time | documents | count | clause ...
//! ```

use keyspace::{Context, Keyspace, format_double};
use module_api::{Args, Outcome, Query, QueryHost, Record, Records};
use resp::{ArgumentRanges, Protocol, Reply, parse_stored, write_command};

use super::part::{PartReader, PartWriter};
use super::view::with_searcher;
use super::{aggregate, search};
use crate::error::{bad_arguments, invalid_part, unsupported};
use crate::execution::Searcher;
use crate::query::{Clause, Node, PatternKind};

pub(super) const PROFILE: Query = Query { collect, write };

/// The key of the record. It sorts after those of the query's own records.
const KEY: &[u8] = b"profile";
/// More levels than a query can have.
const DEPTH_MAX: usize = 256;

/// The profiled command.
struct Inner {
    is_search: bool,
    /// A RESP array with the arguments of that command.
    command: Vec<u8>,
}

impl Inner {
    fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let index = args.bytes()?;
        let is_search = match () {
            () if args.keyword("SEARCH") => true,
            () if args.keyword("AGGREGATE") => false,
            () if args.keyword("HYBRID") => return Err(unsupported("FT.PROFILE of FT.HYBRID")),
            () => return Err(bad_arguments("No `SEARCH` or `AGGREGATE` provided")),
        };
        args.keyword("LIMITED");
        if !args.keyword("QUERY") {
            return Err(bad_arguments("The QUERY keyword is expected"));
        }
        let mut command = Vec::new();
        write_command(&mut command, Vec::from_iter([&b"FT.PROFILE"[..], index].into_iter().chain(args.drain())));
        Ok(Self { is_search, command })
    }

    fn query(&self) -> Query {
        if self.is_search { search::SEARCH } else { aggregate::AGGREGATE }
    }

    fn with_args<T>(&self, run: impl FnOnce(&mut Args<'_>) -> T) -> T {
        run(&mut Args::new(parse_stored(&self.command, &mut ArgumentRanges::default()).expect("just written"), 1))
    }
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (inner, host) = (Inner::parse(args)?, records.host);
    let began_ms = host.elapsed_ms();
    inner.with_args(|args| (inner.query().collect)(keyspace, args, context, records))?;
    let mut part = PartWriter::default();
    part.number(host.elapsed_ms() - began_ms);
    inner.with_args(|args| {
        let shard = (keyspace, context, &*records);
        if inner.is_search {
            let request = search::Request::parse(args)?;
            with_searcher(shard, request.index, &request.options, |searcher, _| {
                measure(&request.query(&searcher.index.definition)?.filter, searcher, host, &mut part)
            })
        } else {
            let request = aggregate::Request::parse(args)?;
            if request.cursor.is_some() {
                return Err(bad_arguments("FT.PROFILE does not support cursor"));
            }
            with_searcher(shard, request.index, &request.options, |searcher, _| {
                let query = request.options.parse_query(request.text, &searcher.index.definition, Vec::new())?;
                measure(&query.filter, searcher, host, &mut part)
            })
        }
    })?;
    records.push(Record { key: KEY.to_vec(), ..part.into_record() })
}

fn measure(node: &Node, searcher: Searcher<'_>, host: &dyn QueryHost, part: &mut PartWriter) -> Outcome {
    let name = |field: &usize| searcher.index.definition.fields[*field].name.as_bytes().to_vec();
    let (kind, text) = match &node.clause {
        Clause::Nothing => ("EMPTY", Vec::new()),
        Clause::All => ("WILDCARD", Vec::new()),
        Clause::Word(word, _) => ("TEXT", word.clone()),
        Clause::Pattern(pattern, _) if matches!(pattern.kind, PatternKind::Fuzzy(_)) => ("FUZZY", pattern.text.clone()),
        Clause::Pattern(pattern, _) => ("PATTERN", pattern.text.clone()),
        Clause::Phrase(phrase, _) => ("PHRASE", phrase.terms.join(&b' ')),
        Clause::And(_) => ("INTERSECT", Vec::new()),
        Clause::Or(_) => ("UNION", Vec::new()),
        Clause::Not(_) => ("NOT", Vec::new()),
        Clause::Optional(_) => ("OPTIONAL", Vec::new()),
        Clause::Tags(field, _) => ("TAG", name(field)),
        Clause::Numeric(field, _) => ("NUMERIC", name(field)),
        Clause::Geo(field, _) => ("GEO", name(field)),
        Clause::Shape(field, ..) => ("GEO-SHAPE", name(field)),
        Clause::Missing(field) => ("MISSING", name(field)),
        Clause::VectorRange(_, query) => ("VECTOR", name(&query.field)),
        Clause::Keys(_) => ("ID-LIST", Vec::new()),
    };
    let began_ms = host.elapsed_ms();
    let count = searcher.count(node)?;
    part.text(kind);
    part.text(text);
    part.number(host.elapsed_ms() - began_ms);
    part.count(count);
    part.count(node.children().len());
    node.children().iter().try_for_each(|child| measure(child, searcher, host, part))
}

fn write(args: &mut Args<'_>, records: &[Record], host: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let (inner, is_resp3) = (Inner::parse(args)?, reply.protocol() == Protocol::Resp3);
    let (results, profiles) = records.split_at(records.partition_point(|record| record.key != KEY));
    if is_resp3 {
        reply.map(2);
        reply.simple("Results");
    } else {
        reply.array(2);
    }
    inner.with_args(|args| (inner.query().write)(args, results, host, reply))?;
    if is_resp3 {
        reply.simple("Profile");
    }
    reply.map(2);
    reply.simple("Shards");
    reply.array(profiles.len());
    for mut part in profiles.iter().map(PartReader::new) {
        reply.map(2);
        reply.simple("Total profile time");
        reply.double(format_double(part.number()?));
        reply.simple("Iterators profile");
        write_clause(&mut part, DEPTH_MAX, reply)?;
    }
    reply.simple("Coordinator");
    reply.map(0);
    Ok(())
}

fn write_clause(part: &mut PartReader<'_>, levels_left: usize, reply: &mut Reply) -> Outcome {
    let levels_left = levels_left.checked_sub(1).ok_or_else(invalid_part)?;
    let (kind, text) = (part.text()?, part.text()?);
    let (time_ms, document_count, child_count) = (part.number()?, part.count()?, part.count()?);
    reply.map(3 + usize::from(!text.is_empty()) + usize::from(child_count > 0));
    reply.simple("Type");
    reply.simple(kind);
    if !text.is_empty() {
        reply.simple("Term");
        reply.bulk(text);
    }
    reply.simple("Time");
    reply.double(format_double(time_ms));
    reply.simple("Estimated number of matches");
    reply.count(document_count);
    if child_count > 0 {
        reply.simple("Child iterators");
        reply.array(child_count);
    }
    (0..child_count).try_for_each(|_| write_clause(part, levels_left, reply))
}
