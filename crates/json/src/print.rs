//! Prints values as JSON text, byte for byte as Redis does.

use keyspace::format_integer;
use module_api::Outcome;
use resp::Reply;

use crate::limits::{FORMATTED_BYTES_MAX, RESULT_TOO_LARGE};
use crate::value::{Kind, Number, Value};

/// The options `INDENT`, `NEWLINE` and `SPACE` of JSON.GET.
#[derive(Clone, Copy, Default)]
pub(crate) struct Style<'a> {
    pub(crate) indent: &'a str,
    pub(crate) newline: &'a str,
    pub(crate) space: &'a str,
}

/// The text of a value, without white space.
pub(crate) fn compact(value: Value<'_>) -> Vec<u8> {
    let mut printer = Printer::new(Style::default());
    printer.value(value);
    printer.out
}

pub(crate) struct Printer<'a> {
    out: Vec<u8>,
    style: Style<'a>,
    is_compact: bool,
    /// How many containers are open.
    depth: usize,
    /// The text with all its white space would be too long for any reply.
    is_too_long: bool,
    /// Past this length the reply discards the text, so white space is only counted.
    room: usize,
    omitted_bytes: usize,
}

impl<'a> Printer<'a> {
    pub(crate) fn new(style: Style<'a>) -> Self {
        let is_compact = [style.indent, style.newline, style.space].iter().all(|text| text.is_empty());
        Self { out: Vec::new(), style, is_compact, depth: 0, is_too_long: false, room: usize::MAX, omitted_bytes: 0 }
    }

    /// A printer whose text is the next bulk string of this reply.
    pub(crate) fn for_reply(style: Style<'a>, reply: &Reply) -> Self {
        Self { room: if reply.is_discarding() { 0 } else { reply.room() }, ..Self::new(style) }
    }

    pub(crate) fn finish(self) -> Outcome<Vec<u8>> {
        if self.is_too_long { Err(RESULT_TOO_LARGE.into()) } else { Ok(self.out) }
    }

    pub(crate) fn value(&mut self, value: Value<'_>) {
        if self.out.len() < 64 {
            self.out.reserve(value.size() * 3 / 2 + 16);
        }
        match value {
            Value::Null => self.out.extend_from_slice(b"null"),
            Value::Bool(value) => self.out.extend_from_slice(if value { b"true" } else { b"false" }),
            Value::Number(Number::Integer(number)) => self.out.extend_from_slice(&format_integer(number)),
            Value::Number(Number::Unsigned(number)) => self.out.extend_from_slice(number.to_string().as_bytes()),
            Value::Number(Number::Float(number)) => {
                self.out.extend_from_slice(ryu::Buffer::new().format_finite(number).as_bytes());
            }
            Value::String(text) => self.string(text),
            Value::Array(items) | Value::Object(items) => self.container(items.kind(), items.iter(), Self::value),
        }
    }

    /// Prints an array of values.
    pub(crate) fn array<'v>(&mut self, values: impl IntoIterator<Item = Value<'v>>) {
        self.container(Kind::Array, values.into_iter().map(|value| (&[][..], value)), Self::value);
    }

    /// Prints a container of keys and items. `print` prints one item.
    pub(crate) fn container<'k, T>(
        &mut self,
        kind: Kind,
        items: impl Iterator<Item = (&'k [u8], T)>,
        print: impl Fn(&mut Self, T),
    ) {
        let [open, close] = *if kind == Kind::Array { b"[]" } else { b"{}" };
        self.out.push(open);
        self.depth += 1;
        let mut is_empty = true;
        for (key, item) in items {
            if !std::mem::replace(&mut is_empty, false) {
                self.out.push(b',');
            }
            self.new_line();
            if kind == Kind::Object {
                self.string(key);
                self.out.push(b':');
                self.white_space(self.style.space, 1);
            }
            print(self, item);
        }
        self.depth -= 1;
        if !is_empty {
            self.new_line();
        }
        self.out.push(close);
    }

    #[inline]
    fn new_line(&mut self) {
        self.white_space(self.style.newline, 1);
        self.white_space(self.style.indent, self.depth);
    }

    #[inline]
    fn white_space(&mut self, text: &str, count: usize) {
        if self.is_compact {
            return;
        }
        self.is_too_long |= self.out.len() + self.omitted_bytes + text.len() * count > FORMATTED_BYTES_MAX;
        if self.is_too_long {
            return;
        }
        for _ in 0..count {
            if self.out.len() > self.room {
                self.omitted_bytes += text.len();
            } else {
                self.out.extend_from_slice(text.as_bytes());
            }
        }
    }

    fn string(&mut self, mut text: &[u8]) {
        let needs_escape = |byte: &u8| *byte < b' ' || *byte == b'"' || *byte == b'\\';
        self.out.push(b'"');
        // A fold without an early exit is vectorised, and most strings need no escape.
        if text.iter().fold(false, |found, byte| found | needs_escape(byte)) {
            while let Some(at) = text.iter().position(needs_escape) {
                self.out.extend_from_slice(&text[..at]);
                self.escape(text[at]);
                text = &text[at + 1..];
            }
        }
        self.out.extend_from_slice(text);
        self.out.push(b'"');
    }

    fn escape(&mut self, byte: u8) {
        let digit = |number: u8| b"0123456789abcdef"[usize::from(number)];
        match b"\"\\\x08\x0c\n\r\t".iter().position(|short| *short == byte) {
            Some(at) => self.out.extend([b'\\', b"\"\\bfnrt"[at]]),
            None => self.out.extend([b'\\', b'u', b'0', b'0', digit(byte >> 4), digit(byte & 15)]),
        }
    }
}
