//! Formats an audit event as one line of JSON. The names in it may contain any bytes.
//!
//! ```text
//! {"time":"2026-12-21T18:01:12.345Z","event":"command","command":"set","keys":["a\\xff"],"result":"ok"}
//! ```
//! JSON holds text, but keys are arbitrary bytes. So a backslash in a name is doubled, and a byte that is not valid
//! UTF-8 is written as `\xff`, which is unambiguous. (In the line itself, JSON doubles each of these backslashes once
//! more.)

use std::io::Write as _;

use chrono::{DateTime, SecondsFormat, Utc};

/// How many bytes of a name are shown.
const NAME_BYTES_MAX: usize = 256;
/// Once a line is longer than this, the remaining items of a list are only counted.
const LISTING_BYTES_MAX: usize = 512;

/// An audit line under construction.
pub struct Line(Vec<u8>);

impl Line {
    /// Begins the line for `event`. `now_ms` is the wall-clock time of the event.
    pub fn new(now_ms: u64, event: &str) -> Self {
        let time = i64::try_from(now_ms).ok().and_then(DateTime::from_timestamp_millis);
        let time = time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Millis, true);
        let mut line = Self(Vec::with_capacity(256));
        line.put(format_args!(r#"{{"time":"{time}""#));
        line.text("event", event)
    }

    /// Adds a text field of arbitrary bytes. A long value is truncated.
    pub fn text(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.put(format_args!(r#","{name}":"#));
        self.put_text(value.as_ref());
        self
    }

    /// Adds a text field, unless `value` is empty.
    pub fn text_unless_empty(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        if value.as_ref().is_empty() { self } else { self.text(name, value) }
    }

    /// Adds a number.
    pub fn number(mut self, name: &str, value: u64) -> Self {
        self.put(format_args!(r#","{name}":{value}"#));
        self
    }

    /// Adds a list of texts, unless it is empty. A long list is truncated, and the field `more` counts the omitted
    /// items.
    pub fn list<'a>(mut self, name: &str, values: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut values = values.into_iter();
        let Some(first) = values.next() else { return self };
        self.put(format_args!(r#","{name}":["#));
        self.put_text(first);
        let mut left = 0;
        for value in values {
            if left > 0 || self.0.len() > LISTING_BYTES_MAX {
                left += 1;
                continue;
            }
            self.0.push(b',');
            self.put_text(value);
        }
        self.0.push(b']');
        if left > 0 { self.number("more", left) } else { self }
    }

    /// Closes the JSON object, and returns the line with its newline.
    pub fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(b"}\n");
        self.0
    }

    fn put(&mut self, text: std::fmt::Arguments<'_>) {
        self.0.write_fmt(text).expect("writing to memory does not fail");
    }

    fn put_text(&mut self, text: &[u8]) {
        let is_middle = |at: usize| text.get(at).is_some_and(|byte| byte & 0xc0 == 0x80);
        // Do not cut in the middle of a UTF-8 character.
        let end = (0..4).map(|back| NAME_BYTES_MAX - back).find(|&at| !is_middle(at)).unwrap_or(NAME_BYTES_MAX);
        let (shown, more) = text.split_at_checked(end).unwrap_or((text, &[]));
        self.0.push(b'"');
        for chunk in shown.utf8_chunks() {
            chunk.valid().chars().for_each(|char| self.put_char(char));
            chunk.invalid().iter().for_each(|byte| self.put(format_args!(r"\\x{byte:02x}")));
        }
        if !more.is_empty() {
            self.put(format_args!("... ({} more bytes)", more.len()));
        }
        self.0.push(b'"');
    }

    fn put_char(&mut self, char: char) {
        match char {
            '"' => self.0.extend_from_slice(br#"\""#),
            // A backslash is doubled in the name, and once more for JSON.
            '\\' => self.0.extend_from_slice(br"\\\\"),
            char if char.is_control() || is_layout_control(char) => {
                self.put(format_args!("\\u{:04x}", u32::from(char)))
            }
            char => self.0.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Whether a character changes how the following text is displayed: it starts a new line, or changes the writing
/// direction.
const fn is_layout_control(char: char) -> bool {
    matches!(char, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn parsed(line: Line) -> Value {
        let line = line.end();
        assert_eq!(line.iter().position(|&byte| byte == b'\n'), Some(line.len() - 1));
        serde_json::from_slice(&line).unwrap()
    }

    /// Unescapes the `\xNN` sequences and doubled backslashes of a name in an audit line.
    fn bytes(text: &str) -> Vec<u8> {
        let (mut out, mut rest) = (Vec::new(), text.as_bytes());
        while let [first, behind @ ..] = rest {
            rest = match rest {
                [b'\\', b'x', digits @ ..] => {
                    out.push(u8::from_str_radix(std::str::from_utf8(&digits[..2]).unwrap(), 16).unwrap());
                    &digits[2..]
                }
                [b'\\', b'\\', behind @ ..] => {
                    out.push(b'\\');
                    behind
                }
                _ => {
                    out.push(*first);
                    behind
                }
            };
        }
        out
    }

    proptest! {
        #[test]
        fn any_bytes_come_back(name in prop::collection::vec(any::<u8>(), 0..NAME_BYTES_MAX)) {
            let value = parsed(Line::new(0, "x").text("name", &name));
            prop_assert_eq!(bytes(value["name"].as_str().unwrap()), name);
        }

        #[test]
        fn so_does_any_text(name in "\\PC{0,60}") {
            let value = parsed(Line::new(0, "x").list("names", [name.as_bytes()]));
            prop_assert_eq!(bytes(value["names"][0].as_str().unwrap()), name.as_bytes());
        }
    }

    #[test]
    fn what_controls_a_terminal_is_escaped() {
        let line = Line::new(0, "x").text("name", "\u{1b}[2J\u{9b}\u{202e}\r\n").end();
        let line = String::from_utf8(line).unwrap();
        assert!(line.contains(r"\u001b[2J\u009b\u202e\u000d\u000a"), "{line}");
    }

    #[test]
    fn names_and_lists_that_are_too_long_are_shortened() {
        let name = "ü".repeat(NAME_BYTES_MAX);
        let value = parsed(Line::new(0, "x").text("name", format!("a{name}")));
        let text = value["name"].as_str().unwrap();
        assert!(text.starts_with("aüü") && text.ends_with("ü... (258 more bytes)"), "{text}");
        let names = vec![name.as_bytes(); 100];
        let line = Line::new(0, "x").list("keys", names).end();
        assert!(line.len() < LISTING_BYTES_MAX + 2 * NAME_BYTES_MAX + 100, "{}", line.len());
        let value: Value = serde_json::from_slice(&line).unwrap();
        let shown = value["keys"].as_array().unwrap().len() as u64;
        assert_eq!(value["more"], 100 - shown);
        assert_eq!(parsed(Line::new(0, "x").list("keys", [])).get("keys"), None);
    }

    #[test]
    fn times_are_those_of_the_calendar() {
        assert_eq!(parsed(Line::new(1_795_300_564_820, "x"))["time"], "2026-11-21T22:36:04.820Z");
        assert_eq!(parsed(Line::new(951_868_799_999, "x"))["time"], "2000-02-29T23:59:59.999Z");
    }
}
