//! Splits an expression into tokens.
//!
//! As in Redis, a sign directly before a digit belongs to the number, so `@a -1` is a syntax error. Redis skips
//! punctuation that it does not know, and thereby reads `.5` as 5. Here that is a syntax error too.

use module_api::{Error, Outcome};

use super::operator::Operator;
use crate::Value;

/// How many bytes of a token an error message quotes.
const QUOTED_BYTES_MAX: usize = 64;

#[derive(Clone, PartialEq)]
pub(super) enum Token<'a> {
    Literal(Value),
    Property(String),
    Symbol(&'a str),
    Operator(Operator),
    Not,
    Open,
    Close,
    Comma,
    End,
}

/// A cursor over the tokens of an expression.
pub(super) struct Lexer<'a> {
    text: &'a [u8],
    /// The token at the cursor.
    pub(super) token: Token<'a>,
    /// Where that token starts and ends. At the end of the text these stay on the last token.
    start: usize,
    end: usize,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a [u8]) -> Outcome<Self> {
        let mut lexer = Self { text, token: Token::End, start: 0, end: 0 };
        lexer.advance()?;
        Ok(lexer)
    }

    /// Moves to the next token.
    pub(super) fn advance(&mut self) -> Outcome {
        let blanks = run_length(&self.text[self.end..], |byte| byte == b' ' || byte.is_ascii_control());
        let rest = &self.text[self.end + blanks..];
        if rest.is_empty() {
            self.token = Token::End;
            return Ok(());
        }
        self.start = self.end + blanks;
        let scanned = scan(rest);
        self.end = self.start + scanned.as_ref().map_or(1, |(_, length)| *length);
        self.token = scanned.ok_or_else(|| self.syntax_error())?.0;
        Ok(())
    }

    /// Moves on if the cursor is at `token`.
    pub(super) fn skip(&mut self, token: &Token<'_>) -> Outcome<bool> {
        if self.token == *token { self.advance().map(|()| true) } else { Ok(false) }
    }

    /// The error for an unexpected token at the cursor.
    pub(super) fn syntax_error(&self) -> Error {
        let token = String::from_utf8_lossy(&self.text[self.start..self.end.min(self.start + QUOTED_BYTES_MAX)]);
        Error::new(format!("Syntax error at offset {} near '{}'", self.start, token.trim_start_matches('@')))
    }
}

/// The token at the start of `text`, and its length.
fn scan(text: &[u8]) -> Option<(Token<'_>, usize)> {
    if let Some(length) = number_length(text) {
        let number = str::from_utf8(&text[..length]).ok()?.parse().ok()?;
        let exact = Value::parse_number(&text[..length]).filter(|value| matches!(value, Value::BigInteger(_)));
        return Some((Token::Literal(exact.unwrap_or(Value::Number(number))), length));
    }
    if let Some((spelling, operator)) = Operator::SPELLINGS.iter().find(|(it, _)| text.starts_with(it.as_bytes())) {
        return Some((Token::Operator(*operator), spelling.len()));
    }
    match *text.first()? {
        b'!' => Some((Token::Not, 1)),
        b'(' => Some((Token::Open, 1)),
        b')' => Some((Token::Close, 1)),
        b',' => Some((Token::Comma, 1)),
        b'@' => {
            let (name, length) = unescape(&text[1..], |byte| is_word(byte) || !byte.is_ascii());
            Some((Token::Property(String::from_utf8(name).ok().filter(|name| !name.is_empty())?), 1 + length))
        }
        quote @ (b'"' | b'\'') => {
            let (content, length) = unescape(&text[1..], |byte| byte != quote);
            (1 + length < text.len()).then(|| (Token::Literal(Value::text(content)), length + 2))
        }
        first if first.is_ascii_alphabetic() => {
            let word = str::from_utf8(&text[..run_length(text, is_word)]).ok()?;
            Some((if word == "NULL" { Token::Literal(Value::Null) } else { Token::Symbol(word) }, word.len()))
        }
        _ => None,
    }
}

/// The length of the number at the start of `text`, if there is one.
fn number_length(text: &[u8]) -> Option<usize> {
    let after_sign = |at: usize| at + usize::from(matches!(text.get(at), Some(b'+' | b'-')));
    let after_digits =
        |at: usize| Some(at + run_length(text.get(at..)?, |it| it.is_ascii_digit())).filter(|end| *end > at);
    let start = after_sign(0);
    if text[start..].starts_with(b"inf") && run_length(&text[start..], is_word) == 3 {
        return Some(start + 3);
    }
    let mut end = after_digits(start)?;
    if text.get(end) == Some(&b'.') {
        end = after_digits(end + 1).unwrap_or(end);
    }
    if matches!(text.get(end), Some(b'e' | b'E')) {
        end = after_digits(after_sign(end + 1)).unwrap_or(end);
    }
    Some(end)
}

/// Reads bytes that `is_allowed` accepts or that a backslash escapes. Returns them and the length that was read.
fn unescape(text: &[u8], is_allowed: impl Fn(u8) -> bool) -> (Vec<u8>, usize) {
    let (mut content, mut rest) = (Vec::new(), text);
    loop {
        let (byte, length) = match *rest {
            [b'\\', byte, ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => (byte, 2),
            [byte, ..] if is_allowed(byte) => (byte, 1),
            _ => return (content, text.len() - rest.len()),
        };
        content.push(byte);
        rest = &rest[length..];
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn run_length(text: &[u8], belongs: impl Fn(u8) -> bool) -> usize {
    text.iter().take_while(|byte| belongs(**byte)).count()
}
