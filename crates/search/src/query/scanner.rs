//! Splits the text of a query into tokens.

use crate::analysis::{is_word_byte, word_length};

/// The punctuation that has a meaning. Other punctuation separates words, as a space does.
const SYMBOLS: &[u8] = b"|(){}[]:;-~*%\"@";
const COMPARISONS: [&str; 6] = ["==", "!=", ">=", "<=", ">", "<"];

/// The texts still have their escapes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    End,
    Symbol(u8),
    /// `=>`.
    Arrow,
    /// `@name`.
    Field(&'a [u8]),
    Text(Text<'a>),
    /// `w'pattern'`.
    Wildcard(&'a [u8]),
}

/// A text, and whether a `*` touches it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Text<'a> {
    pub(super) kind: TextKind,
    pub(super) bytes: &'a [u8],
    pub(super) star_before: bool,
    pub(super) star_after: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextKind {
    /// A word or a number.
    Word,
    Quoted,
    /// `$name`.
    Parameter,
}

impl Text<'_> {
    pub(super) fn has_star(self) -> bool {
        self.star_before || self.star_after
    }
}

#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    is_dialect_1: bool,
    /// The next token, and where it starts.
    pub(super) token: Token<'a>,
    pub(super) offset: usize,
    /// Where the previous token ends, and where the next one does.
    previous_end: usize,
    end: usize,
    /// The last word up to the next token, for errors.
    pub(super) near: &'a [u8],
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8], is_dialect_1: bool) -> Self {
        let mut scanner = Self { text, is_dialect_1, token: Token::End, offset: 0, previous_end: 0, end: 0, near: b"" };
        scanner.advance();
        scanner
    }

    /// Takes the next token.
    pub(super) fn advance(&mut self) -> Token<'a> {
        self.previous_end = self.end;
        let found = (self.end..self.text.len()).find_map(|at| Some((at, self.token_at(at)?)));
        let (offset, (token, length)) = found.unwrap_or((self.text.len(), (Token::End, 0)));
        (self.offset, self.end) = (offset, offset + length);
        if let Token::Field(bytes) | Token::Text(Text { bytes, .. }) = token {
            self.near = bytes;
        }
        std::mem::replace(&mut self.token, token)
    }

    /// Takes the next token if it is this symbol.
    pub(super) fn take(&mut self, symbol: u8) -> bool {
        self.token == Token::Symbol(symbol) && self.advance() != Token::End
    }

    /// The token after the next one.
    pub(super) fn second(mut self) -> Token<'a> {
        self.advance();
        self.token
    }

    /// The comparison operator between the previous token and the next one. Elsewhere its bytes are separators.
    pub(super) fn comparison(&self) -> Option<&'static str> {
        let between = self.text[self.previous_end..self.offset].trim_ascii();
        let between = between.strip_suffix(b"+").unwrap_or(between).trim_ascii();
        COMPARISONS.into_iter().find(|operator| operator.as_bytes() == between)
    }

    fn token_at(&self, at: usize) -> Option<(Token<'a>, usize)> {
        match &self.text[at..] {
            [b'=', b'>', ..] => Some((Token::Arrow, 2)),
            [b'@', name @ ..] if let length @ 1.. = word_length(name) => {
                Some((Token::Field(&name[..length]), 1 + length))
            }
            [b'w', rest @ ..] if let Some(pattern) = quoted(rest).filter(|_| !self.is_dialect_1) => {
                Some((Token::Wildcard(pattern), 3 + pattern.len()))
            }
            rest => self.text_at(at).or_else(|| SYMBOLS.contains(&rest[0]).then_some((Token::Symbol(rest[0]), 1))),
        }
    }

    fn text_at(&self, at: usize) -> Option<(Token<'a>, usize)> {
        let star_before = self.text[at] == b'*';
        let start = at + usize::from(star_before);
        let rest = &self.text[start..];
        let is_apostrophe = || self.is_dialect_1 || start > 0 && is_word_byte(self.text[start - 1]);
        let (kind, bytes, length) = match rest {
            [b'$', name @ ..] if let length @ 1.. = word_length(name) => {
                (TextKind::Parameter, &name[..length], 1 + length)
            }
            [b'\'', ..] if is_apostrophe() => return None,
            [b'"' | b'\'', ..] => quoted(rest).map(|text| (TextKind::Quoted, text, text.len() + 2))?,
            _ => {
                let length = Some(word_length(rest).max(number_length(rest))).filter(|length| *length > 0)?;
                (TextKind::Word, &rest[..length], length)
            }
        };
        let star_after = rest.get(length) == Some(&b'*');
        let length = usize::from(star_before) + length + usize::from(star_after);
        Some((Token::Text(Text { kind, bytes, star_before, star_after }), length))
    }
}

/// The content of the quotes at the start of a text.
fn quoted(text: &[u8]) -> Option<&[u8]> {
    let (quote, rest) = text.split_first().filter(|(quote, _)| b"\"'".contains(quote))?;
    let mut at = 0;
    while rest.get(at)? != quote {
        at += if rest[at] == b'\\' { 2 } else { 1 };
    }
    Some(&rest[..at])
}

/// The length of the number at the start of a text; 0 if there is none.
fn number_length(text: &[u8]) -> usize {
    let digits = |from: usize| text.iter().skip(from).take_while(|byte| byte.is_ascii_digit()).count();
    let sign = |from: usize| usize::from(matches!(text.get(from), Some(b'+' | b'-')));
    let start = sign(0);
    if start > 0 && word_length(&text[start..]) == 3 && text[start..start + 3].eq_ignore_ascii_case(b"inf") {
        return start + 3;
    }
    let mut at = start + digits(start);
    if text.get(at) == Some(&b'.') && digits(at + 1) > 0 {
        at += 1 + digits(at + 1);
    }
    if at == start {
        return 0;
    }
    let exponent = at + 1 + sign(at + 1);
    if matches!(text.get(at), Some(b'e' | b'E')) && digits(exponent) > 0 { exponent + digits(exponent) } else { at }
}
