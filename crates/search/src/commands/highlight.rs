//! HIGHLIGHT marks the words of a query in the TEXT fields of a result. SUMMARIZE keeps only fragments around them.

use std::collections::BTreeSet;
use std::ops::Range;

use aggregation::Value;
use module_api::{Args, Outcome};

use super::options::LIST_MAX;
use crate::analysis::{StopWords, tokens};
use crate::arguments::OptionValues;
use crate::definition::{FieldKind, KeyType};
use crate::error::{bad_query, over_limit, shown};
use crate::execution::Searcher;
use crate::index::text::{TermId, phonetic_term, stem_term};

/// The longest tag or separator.
const MARK_BYTES_MAX: usize = 256;
/// Matches that are at most this many words apart are in one fragment.
const FRAGMENT_GAP: usize = 8;

/// The options HIGHLIGHT and SUMMARIZE. Each has its FIELDS; none stand for all.
#[derive(Default)]
pub(super) struct Markup<'a> {
    tags: Option<(Vec<&'a [u8]>, Tags<'a>)>,
    summary: Option<(Vec<&'a [u8]>, Summary<'a>)>,
}

#[derive(Clone, Copy)]
struct Summary<'a> {
    fragment_count: usize,
    /// About how many words a fragment has.
    word_count: usize,
    separator: &'a [u8],
}

pub(super) struct Highlighter<'a> {
    markup: &'a Markup<'a>,
    searcher: Searcher<'a>,
    terms: BTreeSet<TermId>,
}

/// What goes before and after a word.
type Tags<'a> = [&'a [u8]; 2];
/// A word of a text, and whether the query has it.
type Word = (Range<usize>, bool);

impl<'a> Markup<'a> {
    pub(super) fn parse_highlight(&mut self, args: &mut Args<'a>) -> Outcome {
        let fields = parse_fields(args)?;
        let tags = if args.keyword("TAGS") {
            [mark_of(args, "TAGS")?, mark_of(args, "TAGS")?]
        } else {
            [&b"<b>"[..], b"</b>"]
        };
        self.tags = Some((fields, tags));
        Ok(())
    }

    pub(super) fn parse_summary(&mut self, args: &mut Args<'a>) -> Outcome {
        let (fields, mut summary) =
            (parse_fields(args)?, Summary { fragment_count: 3, word_count: 20, separator: b"... " });
        loop {
            match () {
                () if args.keyword("FRAGS") => summary.fragment_count = args.count_of("FRAGS", 0..=LIST_MAX)?,
                () if args.keyword("LEN") => summary.word_count = args.count_of("LEN", 0..=LIST_MAX)?,
                () if args.keyword("SEPARATOR") => summary.separator = mark_of(args, "SEPARATOR")?,
                () => break,
            }
        }
        self.summary = Some((fields, summary));
        Ok(())
    }

    /// `None` if neither option was given.
    pub(super) fn highlighter(
        &'a self,
        searcher: Searcher<'a>,
        terms: impl FnOnce() -> BTreeSet<TermId>,
    ) -> Outcome<Option<Highlighter<'a>>> {
        let definition = &searcher.index.definition;
        let mut named =
            self.tags.iter().flat_map(|tags| &tags.0).chain(self.summary.iter().flat_map(|summary| &summary.0));
        if self.tags.is_none() && self.summary.is_none() {
            Ok(None)
        } else if definition.key_type == KeyType::Json {
            Err(bad_query("HIGHLIGHT/SUMMARIZE is not supported with JSON indexes"))
        } else if let Some(option) = ["NOOFFSETS", "NOHL"].iter().find(|option| definition.options.contains(option)) {
            Err(bad_query(format!("Cannot use HIGHLIGHT/SUMMARIZE because {option} was specified at index level")))
        } else if let Some(name) = named.find(|name| definition.field(name).is_none()) {
            Err(bad_query(format!("Property `{}` is not in schema", shown(name))))
        } else {
            Ok(Some(Highlighter { markup: self, searcher, terms: terms() }))
        }
    }
}

fn parse_fields<'a>(args: &mut Args<'a>) -> Outcome<Vec<&'a [u8]>> {
    if args.keyword("FIELDS") { args.list_of("FIELDS", 1024) } else { Ok(Vec::new()) }
}

fn mark_of<'a>(args: &mut Args<'a>, option: &str) -> Outcome<&'a [u8]> {
    let too_long = || over_limit(format!("{option} is limited to {MARK_BYTES_MAX} bytes"));
    Some(args.word_of(option)?).filter(|mark| mark.len() <= MARK_BYTES_MAX).ok_or_else(too_long)
}

impl Highlighter<'_> {
    /// The value of a field with its markup. `None` if the field gets none.
    pub(super) fn mark(&self, name: &[u8], value: &Value) -> Option<Value> {
        let (index, Value::Text(text)) = (self.searcher.index, value) else { return None };
        let mut fields = index.definition.fields.iter().filter(|field| matches!(field.kind, FieldKind::Text { .. }));
        let field = fields.find(|field| field.name.as_bytes() == name || field.location.text.as_bytes() == name)?;
        let applies = |names: &[&[u8]]| names.is_empty() || names.contains(&field.name.as_bytes());
        let tags = self.markup.tags.as_ref().filter(|(names, _)| applies(names)).map(|(_, tags)| *tags);
        let summary = self.markup.summary.as_ref().filter(|(names, _)| applies(names)).map(|(_, summary)| *summary);
        if tags.is_none() && summary.is_none() {
            return None;
        }
        let is_term = |term: &[u8]| index.text.ids.get(term).is_some_and(|id| self.terms.contains(id));
        let language = self.searcher.expanders.language.filter(|_| field.is_stemmed);
        let is_match = |word: &[u8]| {
            is_term(word)
                || language
                    .and_then(|language| language.indexed_stem(word))
                    .is_some_and(|stem| is_term(&stem_term(&stem)))
                || field.is_phonetic && phonetic_term(word).is_some_and(|sound| is_term(&sound))
        };
        let mut words: Vec<Word> = Vec::new();
        for token in tokens(text, StopWords::NONE, self.searcher.language) {
            match words.last_mut().filter(|_| token.pair.as_deref().is_some_and(is_term)) {
                // The characters of a Chinese word share their tags.
                Some(before) => *before = (before.0.start..token.range.end, true),
                None => words.push((token.range, is_match(&token.word))),
            }
        }
        let tags = tags.unwrap_or([b"", b""]);
        Some(Value::text(match summary {
            Some(summary) => summary.of(text, &words, tags),
            None => tagged(text, 0..text.len(), &words, tags),
        }))
    }
}

impl Summary<'_> {
    fn of(self, text: &[u8], words: &[Word], tags: Tags<'_>) -> Vec<u8> {
        let matches: Vec<usize> = (0..words.len()).filter(|at| words[*at].1).collect();
        let mut fragments: Vec<&[usize]> = matches.chunk_by(|one, next| next - one <= FRAGMENT_GAP).collect();
        fragments.sort_by_key(|fragment| std::cmp::Reverse(fragment.len()));
        fragments.truncate(self.fragment_count);
        fragments.sort_unstable();
        if matches.is_empty() {
            let last = words.iter().take(self.word_count * self.fragment_count).next_back();
            return text[..last.map_or(0, |(range, _)| range.end)].to_vec();
        }
        let (mut summary, mut used) = (Vec::new(), 0);
        for (at, fragment) in fragments.iter().enumerate() {
            let (first, last) = (fragment[0], fragment[fragment.len() - 1]);
            let context = self.word_count.saturating_sub(last + 1 - first - fragment.len()) / 2;
            let limit = fragments.get(at + 1).map_or(words.len(), |next| next[0]);
            let shown = &words[first.saturating_sub(context).max(used)..(last + 1 + context).min(limit)];
            used = (last + 1 + context).min(limit);
            summary.extend(tagged(text, shown[0].0.start..shown[shown.len() - 1].0.end, shown, tags));
            summary.extend(self.separator);
        }
        summary
    }
}

/// A range of a text, with tags around each of its words that match.
fn tagged(text: &[u8], range: Range<usize>, words: &[Word], [open, close]: Tags<'_>) -> Vec<u8> {
    let (mut marked, mut at) = (Vec::new(), range.start);
    for (word, _) in words.iter().filter(|(_, is_match)| *is_match) {
        [&text[at..word.start], open, &text[word.clone()], close].into_iter().for_each(|piece| marked.extend(piece));
        at = word.end;
    }
    marked.extend(&text[at..range.end]);
    marked
}
