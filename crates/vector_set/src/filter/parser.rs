//! Parses a filter by precedence climbing.

use keyspace::parse_double;
use module_api::{Error, Outcome};

use super::{Filter, Operator, Step, Value};

/// A search evaluates the filter for thousands of elements.
const TEXT_BYTES_MAX: usize = 64 << 10;
const DEPTH_MAX: usize = 100;

/// With their precedences. An operator comes before those that are its prefix.
#[rustfmt::skip]
const OPERATORS: [(&str, Operator, u8); 17] = [
    ("or", Operator::Or, 0), ("||", Operator::Or, 0), ("and", Operator::And, 1), ("&&", Operator::And, 1),
    ("==", Operator::Equal, 2), ("!=", Operator::NotEqual, 2), ("<=", Operator::LessOrEqual, 2), ("<", Operator::Less, 2),
    (">=", Operator::GreaterOrEqual, 2), (">", Operator::Greater, 2), ("in", Operator::In, 2),
    ("+", Operator::Add, 3), ("-", Operator::Subtract, 3), ("**", Operator::Power, 5),
    ("*", Operator::Multiply, 4), ("/", Operator::Divide, 4), ("%", Operator::Remainder, 4),
];
/// `not` binds more tightly than any other operator.
const NOT_PRECEDENCE: u8 = 6;

struct Parser<'a> {
    rest: &'a [u8],
    filter: Filter<'a>,
    is_too_deep: bool,
}

impl<'a> Filter<'a> {
    pub(crate) fn parse(text: &'a [u8]) -> Outcome<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return Err("ERR a FILTER expression has at most 64 KiB".into());
        }
        let mut parser =
            Parser { rest: text, filter: Self { steps: Vec::new(), names: Vec::new() }, is_too_deep: false };
        if parser.expression(0, 0).is_some() && parser.rest.trim_ascii_start().is_empty() {
            return Ok(parser.filter);
        }
        if parser.is_too_deep {
            return Err("ERR a FILTER expression has at most 99 levels of nesting".into());
        }
        let near = Some(parser.rest.trim_ascii_start()).filter(|rest| !rest.is_empty()).unwrap_or(text);
        Err(Error::err(format!("syntax error in FILTER expression near: {:.200}", String::from_utf8_lossy(near))))
    }
}

impl<'a> Parser<'a> {
    /// Takes operands, and the operators between them that have at least this precedence.
    fn expression(&mut self, precedence_min: u8, depth: usize) -> Option<()> {
        self.is_too_deep |= depth >= DEPTH_MAX;
        (!self.is_too_deep).then_some(())?;
        self.operand(depth)?;
        loop {
            let next = OPERATORS.iter().find(|(text, ..)| self.rest.trim_ascii_start().starts_with(text.as_bytes()));
            let Some(&(text, operator, precedence)) = next.filter(|next| next.2 >= precedence_min) else {
                return Some(());
            };
            self.take(text);
            self.expression(precedence + u8::from(operator != Operator::Power), depth + 1)?;
            self.filter.steps.push(Step::Binary(operator));
        }
    }

    fn operand(&mut self, depth: usize) -> Option<()> {
        let step = if self.take("(") {
            self.expression(0, depth + 1)?;
            return self.take(")").then_some(());
        } else if self.take("!") || self.take("not") {
            self.expression(NOT_PRECEDENCE, depth + 1)?;
            Step::Not
        } else if self.take(".") {
            let name = self.take_while(|_, byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))?;
            let names = &mut self.filter.names;
            Step::Attribute(names.iter().position(|known| *known == name).unwrap_or_else(|| {
                names.push(name);
                names.len() - 1
            }))
        } else if self.take("[") {
            let mut items = Vec::new();
            while !self.take("]") {
                items.push(self.literal()?);
                (self.take(",") || self.rest.starts_with(b"]")).then_some(())?;
            }
            Step::Literal(Value::List(items))
        } else {
            Step::Literal(self.literal()?)
        };
        self.filter.steps.push(step);
        Some(())
    }

    fn literal(&mut self) -> Option<Value<'a>> {
        for (word, value) in [("null", Value::Null), ("true", Value::Number(1.0)), ("false", Value::Number(0.0))] {
            if self.take(word) {
                return Some(value);
            }
        }
        if let [quote @ (b'"' | b'\''), rest @ ..] = self.rest {
            return self.text(*quote, rest);
        }
        let is_of_number = |previous: Option<u8>, byte: u8| match byte {
            b'-' | b'+' => previous.is_none_or(|previous| previous.eq_ignore_ascii_case(&b'e')),
            b'.' | b'e' | b'E' => previous.is_some(),
            _ => byte.is_ascii_digit(),
        };
        self.take_while(is_of_number).and_then(parse_double).map(Value::Number)
    }

    /// Takes a string. `rest` follows its opening quote.
    fn text(&mut self, quote: u8, mut rest: &'a [u8]) -> Option<Value<'a>> {
        let mut text = Vec::new();
        loop {
            match *rest.split_off_first()? {
                b'\\' => text.push(match *rest.split_off_first()? {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    byte => byte,
                }),
                byte if byte == quote => break,
                byte => text.push(byte),
            }
        }
        self.rest = rest;
        Some(Value::Text(text.into()))
    }

    /// Skips blanks, and takes this text if it is next.
    fn take(&mut self, text: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(text.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    /// Takes at least one byte. `belongs` also gets the previous byte.
    fn take_while(&mut self, belongs: impl Fn(Option<u8>, u8) -> bool) -> Option<&'a [u8]> {
        let mut previous = None;
        let count = self.rest.iter().take_while(|byte| belongs(previous.replace(**byte), **byte)).count();
        self.rest.split_off(..count).filter(|taken| !taken.is_empty())
    }
}
