//! Parses the operators and the text clauses of a query, by precedence climbing.
//!
//! | dialect | from the loosest to the tightest |
//! | --- | --- |
//! | 1 | `~`, `-`, `@field:`, intersection, union, a run of words |
//! | 2 | union, intersection, `~` and `-` and `@field:` |
//!
//! A stop word gives no node. An operator whose operand has no node gives none either.

use module_api::{Error, Outcome};

use super::scanner::{Scanner, Text, TextKind, Token};
use super::{Clause, Grammar, Node, Pattern, PatternKind, Query};
use crate::analysis::{Language, Phrase, StopWords, chinese_words, escape, is_split, lowercase, tokens, unescape};
use crate::definition::FieldMask;
use crate::error::{over_limit, shown, syntax, unsupported};

const QUERY_BYTES_MAX: usize = 8 << 20;
const DEPTH_MAX: usize = 100;
/// The most words, tags and other clauses in a query.
const TERMS_MAX: usize = 100_000;
const FUZZY_DISTANCE_MAX: usize = 3;

pub(super) const NEEDS_INDEXEMPTY: &str =
    "SEARCH_SYNTAX Use `INDEXEMPTY` in field creation in order to index and query for empty strings";

/// How tightly a token binds to what precedes it. An operand takes the tokens that bind more tightly than its operator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Binding {
    Loosest,
    Tilde,
    /// A phrase in dialect 1, and `|` in dialect 2.
    Quote,
    Minus,
    Word,
    Field,
    And,
    /// `|` in dialect 1.
    Or,
}

pub(super) struct Parser<'a> {
    pub(super) grammar: Grammar<'a>,
    pub(super) scanner: Scanner<'a>,
    /// The TEXT fields to which words apply here.
    pub(super) fields: FieldMask,
    depth: usize,
    term_count: usize,
}

pub(crate) fn parse<'a>(text: &'a [u8], grammar: Grammar<'a>) -> Outcome<Query> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(over_limit("A query is limited to 8 MiB"));
    }
    let scanner = Scanner::new(text, grammar.dialect == 1);
    let mut parser = Parser { grammar, scanner, fields: grammar.fields, depth: 0, term_count: 0 };
    let filter = if scanner.token == Token::End { None } else { parser.expression(Binding::Loosest)? };
    let nearest = (parser.scanner.token == Token::Arrow).then(|| parser.nearest()).transpose()?;
    if parser.scanner.token != Token::End {
        return Err(parser.unexpected());
    }
    Ok(Query { filter: filter.unwrap_or_else(|| Clause::Nothing.into()), nearest })
}

impl<'a> Parser<'a> {
    pub(super) fn is_dialect_1(&self) -> bool {
        self.grammar.dialect == 1
    }

    pub(super) fn unexpected(&self) -> Error {
        syntax(format!("Syntax error at offset {} near {}", self.scanner.offset, shown(self.scanner.near)))
    }

    pub(super) fn needs_dialect_2(&self) -> Outcome {
        match self.is_dialect_1() {
            true => Err(Error::new(format!("{}: this syntax needs DIALECT 2", self.unexpected()))),
            false => Ok(()),
        }
    }

    pub(super) fn expect(&mut self, symbol: u8) -> Outcome {
        self.scanner.take(symbol).then_some(()).ok_or_else(|| self.unexpected())
    }

    pub(super) fn count_terms(&mut self, count: usize) -> Outcome {
        self.term_count += count;
        if self.term_count > TERMS_MAX {
            Err(over_limit(format!("A query is limited to {TERMS_MAX} terms")))
        } else {
            Ok(())
        }
    }

    /// Takes a text without stars. A parameter gives its value.
    pub(super) fn value(&mut self) -> Outcome<&'a [u8]> {
        match self.scanner.token {
            Token::Text(text) if !text.has_star() => self.take_text(text),
            _ => Err(self.unexpected()),
        }
    }

    /// Takes the next token, which is this text.
    pub(super) fn take_text(&mut self, text: Text<'a>) -> Outcome<&'a [u8]> {
        let bytes = if text.kind == TextKind::Parameter { self.parameter(text.bytes)? } else { text.bytes };
        self.scanner.advance();
        // A long value must not be multiplied without a limit.
        self.count_terms(bytes.len() / 1024)?;
        Ok(bytes)
    }

    pub(super) fn parameter(&self, name: &[u8]) -> Outcome<&'a [u8]> {
        self.needs_dialect_2()?;
        let not_found = || Error::new(format!("SEARCH_PARAM_NOT_FOUND Parameter not found `{}`", shown(name)));
        self.grammar.parameters.get(name).copied().ok_or_else(not_found)
    }

    /// Parses the operand of an operator with this binding.
    pub(super) fn expression(&mut self, operator: Binding) -> Outcome<Option<Node>> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(over_limit(format!("A query is limited to {DEPTH_MAX} levels of operators and parentheses")));
        }
        let mut left = self.atom()?;
        while self.scanner.token == Token::Arrow && self.scanner.second() == Token::Symbol(b'{') {
            let mut node = left.unwrap_or_else(|| Clause::Nothing.into());
            self.attributes(&mut node)?;
            left = Some(node).filter(|node| !matches!(node.clause, Clause::Nothing));
        }
        while let Some(binding) = self.next_binding().filter(|binding| *binding > operator) {
            let is_union = self.scanner.take(b'|');
            let right = self.expression(if is_union { binding } else { Binding::And })?;
            left = combine(left, right, is_union);
        }
        self.depth -= 1;
        Ok(left)
    }

    /// `None` if the next token ends an expression.
    fn next_binding(&self) -> Option<Binding> {
        let binding = match self.scanner.token {
            Token::Symbol(b'|') => return Some(if self.is_dialect_1() { Binding::Or } else { Binding::Quote }),
            Token::Symbol(b'~') => Binding::Tilde,
            Token::Text(Text { kind: TextKind::Quoted, .. }) => Binding::Quote,
            Token::Symbol(b'-') => Binding::Minus,
            Token::Text(_) | Token::Wildcard(_) | Token::Symbol(b'(' | b'%') => Binding::Word,
            Token::Field(_) => Binding::Field,
            Token::End | Token::Arrow | Token::Symbol(_) => return None,
        };
        Some(if self.is_dialect_1() { binding } else { Binding::And })
    }

    /// Parses the operand of a prefix operator, which has this binding in dialect 1.
    pub(super) fn operand(&mut self, binding: Binding) -> Outcome<Option<Node>> {
        self.expression(if self.is_dialect_1() { binding } else { Binding::Or })
    }

    fn atom(&mut self) -> Outcome<Option<Node>> {
        self.count_terms(1)?;
        let clause = match self.scanner.token {
            Token::Field(_) => return self.field_clause(),
            Token::Text(text) if text.has_star() => {
                return self.lowercase_pattern().and_then(|one| self.pattern_clause(one));
            }
            Token::Text(text) if text.kind == TextKind::Quoted => return self.phrase(text),
            Token::Text(text) if text.bytes.eq_ignore_ascii_case(b"ismissing") && self.is_ismissing() => {
                self.missing()?
            }
            Token::Text(_) => return self.words(),
            Token::Wildcard(_) => return self.lowercase_pattern().and_then(|one| self.pattern_clause(one)),
            Token::Symbol(b'%') => return self.fuzzy().and_then(|one| self.pattern_clause(one)),
            Token::Symbol(symbol @ (b'*' | b'(' | b'-' | b'~')) => {
                self.scanner.advance();
                return match symbol {
                    b'*' => Ok(Some(Clause::All.into())),
                    b'(' => self.expression(Binding::Loosest).and_then(|inner| self.expect(b')').map(|()| inner)),
                    b'-' => Ok(self.operand(Binding::Minus)?.map(negate)),
                    _ => Ok(self.operand(Binding::Tilde)?.map(|node| Clause::Optional(node.into()).into())),
                };
            }
            _ => return Err(self.unexpected()),
        };
        Ok(Some(clause.into()))
    }

    fn is_ismissing(&self) -> bool {
        let mut ahead = self.scanner;
        ahead.advance();
        ahead.take(b'(') && matches!(ahead.token, Token::Field(_)) && ahead.second() == Token::Symbol(b')')
    }

    /// Parses one word; in dialect 1, a run of words.
    fn words(&mut self) -> Outcome<Option<Node>> {
        let mut run = self.word()?;
        while self.is_dialect_1()
            && matches!(self.scanner.token, Token::Text(text) if text.kind == TextKind::Word && !text.has_star())
        {
            self.count_terms(1)?;
            run = combine(run, self.word()?, false);
        }
        Ok(run)
    }

    fn word(&mut self) -> Outcome<Option<Node>> {
        let word = lowercase(unescape(self.value()?)).into_owned();
        if word.is_empty() {
            return self.empty_text().map(Some);
        }
        let Grammar { definition, language, stop_words, .. } = self.grammar;
        let fields = self.fields;
        let node = |word: Vec<u8>| (!stop_words.contains(&word)).then(|| Clause::Word(word, fields).into());
        if !definition.may_have_chinese(language) || !is_split(&word, Language::chinese()) {
            return Ok(node(word));
        }
        self.count_terms(tokens(&escape(&word), StopWords::NONE, Language::chinese()).count())?;
        let words = if language.is_chinese() { chinese_words(&word) } else { vec![word] };
        Ok(words.into_iter().map(node).fold(None, |all, next| combine(all, next, false)))
    }

    fn phrase(&mut self, text: Text<'a>) -> Outcome<Option<Node>> {
        if self.take_text(text)?.is_empty() {
            return self.empty_text().map(Some);
        }
        Ok(combine(self.phrase_of(text.bytes, self.grammar.language)?, self.in_chinese_keys(text.bytes)?, true))
    }

    /// The clause that finds a text in the keys which are Chinese only by their LANGUAGE_FIELD, if it needs one.
    fn in_chinese_keys(&mut self, text: &[u8]) -> Outcome<Option<Node>> {
        let may_differ = self.grammar.definition.language_field.is_some() && !self.grammar.language.is_chinese();
        let is_needed = may_differ
            && tokens(text, StopWords::NONE, Language::default())
                .any(|token| is_split(&token.word, Language::chinese()));
        if is_needed { self.phrase_of(text, Language::chinese()) } else { Ok(None) }
    }

    /// The clause for a pattern. Chinese characters match anywhere in a text, so a star beside them changes nothing.
    fn pattern_clause(&mut self, pattern: Pattern) -> Outcome<Option<Node>> {
        let is_plain = matches!(pattern.kind, PatternKind::Prefix | PatternKind::Suffix | PatternKind::Infix)
            && !pattern.text.iter().any(u8::is_ascii);
        match (is_split(&pattern.text, self.grammar.language), is_plain) {
            (true, true) => self.phrase_of(&pattern.text, self.grammar.language),
            (true, false) => Err(unsupported("such a pattern in Chinese")),
            (false, _) => {
                let in_chinese = if is_plain { self.in_chinese_keys(&pattern.text)? } else { None };
                Ok(combine(Some(Clause::Pattern(pattern, self.fields).into()), in_chinese, true))
            }
        }
    }

    fn phrase_of(&mut self, text: &[u8], language: Language) -> Outcome<Option<Node>> {
        let of = |stop_words| Phrase::of(tokens(text, stop_words, language).take(TERMS_MAX + 2), language);
        let phrase = of(self.grammar.stop_words);
        // In Chinese, the index keeps a stop word that touches another word.
        let unspaced = phrase.width.map(|_| of(StopWords::NONE)).filter(|all| *all != phrase);
        self.count_terms(unspaced.as_ref().unwrap_or(&phrase).terms.len())?;
        let node = |phrase: Phrase| (!phrase.terms.is_empty()).then(|| Clause::Phrase(phrase, self.fields).into());
        Ok(combine(node(phrase), unspaced.and_then(node), true))
    }

    fn empty_text(&self) -> Outcome<Node> {
        match self.grammar.definition.text_fields(|field| field.indexes_empty) & self.fields {
            0 => Err(NEEDS_INDEXEMPTY.into()),
            fields => Ok(Clause::Phrase(Phrase { terms: vec![Vec::new()], width: None }, fields).into()),
        }
    }

    /// Parses a text with or without stars, or a wildcard pattern.
    pub(super) fn pattern(&mut self) -> Outcome<Pattern> {
        match self.scanner.token {
            Token::Wildcard(text) => {
                let text = match text.strip_prefix(b"$") {
                    Some(name) if self.grammar.parameters.contains_key(name) => self.parameter(name)?,
                    _ => text,
                };
                self.scanner.advance();
                self.count_terms(text.len() / 1024)?;
                Ok(Pattern { kind: PatternKind::Wildcard, text: text.to_vec() })
            }
            Token::Text(text) => {
                let kind = match (text.star_before, text.star_after) {
                    (false, false) => PatternKind::Exact,
                    (false, true) => PatternKind::Prefix,
                    (true, false) => PatternKind::Suffix,
                    (true, true) => PatternKind::Infix,
                };
                Ok(Pattern { kind, text: unescape(self.take_text(text)?).into_owned() })
            }
            _ => Err(self.unexpected()),
        }
    }

    fn lowercase_pattern(&mut self) -> Outcome<Pattern> {
        self.pattern().map(|Pattern { kind, text }| Pattern { kind, text: lowercase(text).into_owned() })
    }

    fn fuzzy(&mut self) -> Outcome<Pattern> {
        let distance = (0..FUZZY_DISTANCE_MAX).take_while(|_| self.scanner.take(b'%')).count();
        let text = lowercase(unescape(self.value()?)).into_owned();
        (0..distance).try_for_each(|_| self.expect(b'%'))?;
        Ok(Pattern { kind: PatternKind::Fuzzy(distance), text })
    }
}

fn negate(node: Node) -> Node {
    match node {
        Node { clause: Clause::Not(inner), .. } => *inner,
        node => Clause::Not(node.into()).into(),
    }
}

/// Joins two nodes into a union or an intersection. As in Redis, at most one side of the same kind is extended.
fn combine(left: Option<Node>, right: Option<Node>, is_union: bool) -> Option<Node> {
    let (mut left, mut right) = match (left, right) {
        (Some(left), Some(right)) => (left, right),
        (left, right) => return left.or(right),
    };
    if let Some(children) = operands(&mut left, is_union) {
        children.push(right);
        return Some(left);
    }
    if let Some(children) = operands(&mut right, is_union) {
        children.insert(0, left);
        return Some(right);
    }
    Some(if is_union { Clause::Or(vec![left, right]) } else { Clause::And(vec![left, right]) }.into())
}

/// The children of a union or of an intersection that has no attributes.
fn operands(node: &mut Node, is_union: bool) -> Option<&mut Vec<Node>> {
    match (node.is_plain(), is_union, &mut node.clause) {
        (true, true, Clause::Or(children)) | (true, false, Clause::And(children)) => Some(children),
        _ => None,
    }
}
