//! FT.SPELLCHECK. A word is misspelled if no shard has it.
//!
//! ```text
//! part: documents | word ...
//! word: text | whether it is known | count | (suggestion | its documents) ...
//! ```

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use keyspace::{Context, Keyspace, format_double};
use module_api::{Args, Error, Outcome, Query, QueryHost, Record, Records};
use resp::{Protocol, Reply};

use super::options::QueryOptions;
use super::part::{PartReader, PartWriter};
use super::view::{catalog, with_searcher};
use crate::analysis::is_split;
use crate::arguments::OptionValues;
use crate::catalog::WordSet;
use crate::error::{shown, unsupported};

pub(super) const SPELL_CHECK: Query = Query { collect, write };

const DISTANCE_MAX: usize = 4;

#[derive(Default)]
struct Request<'a> {
    options: QueryOptions<'a>,
    distance: usize,
    included: Vec<&'a WordSet>,
    excluded: Vec<&'a WordSet>,
}

impl<'a> Request<'a> {
    fn parse(args: &mut Args<'a>, keyspace: &'a Keyspace) -> Outcome<Self> {
        let (count, mut request) = (args.remaining(), Self { distance: 1, ..Self::default() });
        while !args.is_empty() {
            if args.keyword("DISTANCE") {
                let invalid =
                    |_| format!("bad distance given, distance must be a natural number between 1 to {DISTANCE_MAX}");
                request.distance = args.count_of("DISTANCE", 1..=DISTANCE_MAX).map_err(invalid).map_err(Error::new)?;
            } else if args.keyword("TERMS") {
                let list = match () {
                    () if args.keyword("INCLUDE") => &mut request.included,
                    () if args.keyword("EXCLUDE") => &mut request.excluded,
                    () => return Err("bad format, exclude/include operation was not given".into()),
                };
                let name = args.word_of("TERMS")?;
                let missing = || Error::new(format!("Dict does not exist: {}", shown(name)));
                list.push(catalog(keyspace).dictionaries.get(name).ok_or_else(missing)?);
            } else {
                request.options.parse_option(args, 1 + count - args.remaining())?;
            }
        }
        Ok(request)
    }
}

fn collect(keyspace: &Keyspace, args: &mut Args<'_>, context: &Context, records: &mut Records<'_>) -> Outcome {
    let (name, text) = (args.bytes()?, args.bytes()?);
    let request = Request::parse(&mut args.clone(), keyspace)?;
    let part = with_searcher((keyspace, context, records), name, &request.options, |searcher, _| {
        searcher.check_complete(|_| true)?;
        let query = request.options.parse_query(text, &searcher.index.definition, Vec::new())?;
        let mut part = PartWriter::default();
        part.count(searcher.count_seen(&searcher.index.live)?);
        for (word, fields) in query.filter.words() {
            if is_split(word, searcher.language) {
                return Err(unsupported("spell checking of Chinese"));
            }
            let is_known = searcher.has_word(word, &request.excluded)?;
            let suggestions = match is_known {
                true => BTreeMap::new(),
                false => searcher.suggestions((word, fields), request.distance, &request.included)?,
            };
            part.text(word);
            part.count(usize::from(is_known));
            part.count(suggestions.len());
            for (suggestion, document_count) in suggestions {
                part.text(suggestion);
                part.count(document_count);
            }
            part.check_size(searcher.budget)?;
        }
        Ok(part)
    })?;
    records.push(part.into_record())
}

/// A word of the query, on all shards.
struct Word {
    text: Arc<[u8]>,
    is_known: bool,
    /// The number of documents for each suggestion.
    suggestions: BTreeMap<Arc<[u8]>, usize>,
}

fn write(_: &mut Args<'_>, records: &[Record], _: &dyn QueryHost, reply: &mut Reply) -> Outcome {
    let (mut document_count, mut words) = (0, BTreeMap::new());
    for mut part in records.iter().map(PartReader::new) {
        document_count += part.count()?;
        let mut position = 0;
        while !part.is_empty() {
            let text = part.text()?;
            let word = words.entry(position).or_insert(Word { text, is_known: false, suggestions: BTreeMap::new() });
            word.is_known |= part.count()? > 0;
            for _ in 0..part.count()? {
                let suggestion = part.text()?;
                *word.suggestions.entry(suggestion).or_default() += part.count()?;
            }
            position += 1;
        }
    }
    let misspelled = Vec::from_iter(words.into_values().filter(|word| !word.is_known));
    if reply.protocol() == Protocol::Resp3 {
        reply.map(1);
        reply.simple("results");
        reply.map(misspelled.len());
    } else {
        reply.array(misspelled.len());
    }
    misspelled.into_iter().for_each(|word| word.write(document_count, reply));
    Ok(())
}

impl Word {
    /// The score of a suggestion is the share of the documents that have it.
    fn write(self, document_count: usize, reply: &mut Reply) {
        let is_resp3 = reply.protocol() == Protocol::Resp3;
        if !is_resp3 {
            reply.array(3);
            reply.simple("TERM");
        }
        reply.bulk(&self.text);
        let mut suggestions = Vec::from_iter(self.suggestions);
        suggestions.sort_by_key(|(_, count)| Reverse(*count));
        reply.array(suggestions.len());
        for (suggestion, count) in suggestions {
            let score = format_double(count as f64 / document_count.max(1) as f64);
            if is_resp3 {
                reply.map(1);
                reply.bulk(&suggestion);
                reply.double(score);
            } else {
                reply.array(2);
                reply.double(score);
                reply.bulk(&suggestion);
            }
        }
    }
}
