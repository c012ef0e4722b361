//! Parses a JSONPath by recursive descent. Spaces may stand between any two tokens.
//!
//! ```text
//! path       "$" segment*
//! segment    "." (name | "*") | "."? "[" bracket "]" | ".." (name | "*" | "[" bracket "]")
//! bracket    (integer | integer? ":" integer? (":" integer?)? | string | "*" | "?" any),+
//! any        all ("||" all)*
//! all        test ("&&" test)*
//! test       "!"? ("(" any ")" | ("match" | "search") "(" term "," term ")" | term)
//!            | term operator term | (term | array) relation (term | array)
//! array      "[" (literal | array),* "]"
//! term       ("@" | "$") (name | "*")? segment* | literal | ("length" | "count" | "value") "(" term ")"
//! literal    decimal | string | "true" | "false" | "null"
//! name       letters, digits and -_`~+#%$^/:
//! string     in single or double quotes, with the escapes of JSON
//! ```
//!
//! [`Dialect::Frozen`] lacks mixed brackets, steps below 1, `!`, functions, relations, exponents, names beyond ASCII,
//! white space other than spaces, and escapes other than those of the quote and the backslash.

use module_api::{Error, Outcome};

use super::string::unescape;
use super::syntax::{Condition, Dialect, Function, Operator, Relation, Selector, Term};
use crate::limits::{FILTER_DEPTH_MAX, PATH_BYTES_MAX};
use crate::value::{Kind, Node, Number, Value};

/// An operator comes before those that are its prefix.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("=~", Operator::Matches),
];

const RELATIONS: [(&str, Relation); 5] = [
    ("in", Relation::In),
    ("nin", Relation::NotIn),
    ("subsetof", Relation::SubsetOf),
    ("anyof", Relation::AnyOf),
    ("noneof", Relation::NoneOf),
];

const FUNCTIONS: [(&str, Function); 3] =
    [("length(", Function::Length), ("count(", Function::Count), ("value(", Function::Value)];

pub(super) fn parse(text: &str, dialect: Dialect) -> Outcome<Vec<Selector>> {
    if text.len() > PATH_BYTES_MAX {
        return Err("ERR the path is longer than 1 MiB".into());
    }
    let mut parser = Parser { text, rest: text, depth: 0, dialect };
    parser.expect("$")?;
    let selectors = parser.segments(Vec::new())?;
    if parser.rest.is_empty() { Ok(selectors) } else { Err(parser.error("'.', '[' or the end of the path")) }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// How many filters and parentheses are open.
    depth: usize,
    dialect: Dialect,
}

impl<'a> Parser<'a> {
    fn error(&self, expected: &str) -> Error {
        Error::new(format!("Error occurred at position {}, expected {expected}", self.text.len() - self.rest.len()))
    }

    fn is_extended(&self) -> bool {
        self.dialect != Dialect::Frozen
    }

    fn skip_spaces(&mut self) {
        self.rest =
            self.rest.trim_start_matches(if self.is_extended() { &[' ', '\t', '\n', '\r'][..] } else { &[' '] });
    }

    /// Runs `parse` one level deeper in a filter.
    fn nested<T>(&mut self, levels: &str, parse: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(self.error(&format!("at most {FILTER_DEPTH_MAX} levels of filters and {levels}")));
        }
        self.depth += 1;
        let parsed = parse(self)?;
        self.depth -= 1;
        Ok(parsed)
    }

    /// Takes `token` if it is next.
    fn token(&mut self, token: &str) -> bool {
        self.skip_spaces();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Outcome {
        if self.token(token) { Ok(()) } else { Err(self.error(&format!("'{token}'"))) }
    }

    /// Takes the next `length` bytes.
    fn take(&mut self, length: usize) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(length);
        taken
    }

    fn segments(&mut self, mut selectors: Vec<Selector>) -> Outcome<Vec<Selector>> {
        loop {
            let is_descent = self.token("..");
            let has_dot = is_descent || self.token(".");
            selectors.extend(is_descent.then_some(Selector::Descendants));
            if self.token("[") {
                selectors.push(self.bracket()?);
                self.expect("]")?;
            } else if has_dot {
                selectors.push(self.name().ok_or_else(|| self.error("a name, '*' or '['"))?);
            } else {
                return Ok(selectors);
            }
        }
    }

    /// Takes a name or `*`.
    fn name(&mut self) -> Option<Selector> {
        if self.token("*") {
            return Some(Selector::Children);
        }
        let is_of_name = |byte: &u8| {
            byte.is_ascii_alphanumeric() || b"-_`~+#%$^/:".contains(byte) || !byte.is_ascii() && self.is_extended()
        };
        let name = self.take(self.rest.bytes().take_while(is_of_name).count());
        (!name.is_empty()).then(|| Selector::Keys(vec![name.to_owned()]))
    }

    fn bracket(&mut self) -> Outcome<Selector> {
        let mut union = Vec::new();
        let mut last = self.selector()?;
        while (self.is_extended() || matches!(last, Selector::Keys(_) | Selector::Indexes { .. })) && self.token(",") {
            let next = match last {
                _ if self.is_extended() => self.selector()?,
                Selector::Keys(_) => Selector::Keys(vec![self.string()?.ok_or_else(|| self.error("a string"))?]),
                _ => self.index().map(|index| self.at(index)).ok_or_else(|| self.error("an index"))?,
            };
            match (&mut last, next) {
                (Selector::Keys(keys), Selector::Keys(more)) => keys.extend(more),
                (Selector::Indexes { indexes, .. }, Selector::Indexes { indexes: more, .. }) => indexes.extend(more),
                (_, next) => union.push(std::mem::replace(&mut last, next)),
            }
        }
        Ok(if union.is_empty() { last } else { Selector::Union(union.into_iter().chain([last]).collect()) })
    }

    fn selector(&mut self) -> Outcome<Selector> {
        if self.token("*") {
            return Ok(Selector::Children);
        }
        if self.token("?") {
            return Ok(Selector::Filter { condition: self.any()?, rounds: self.dialect != Dialect::Current });
        }
        if let Some(key) = self.string()? {
            return Ok(Selector::Keys(vec![key]));
        }
        let start = self.index();
        if !self.token(":") {
            return start
                .map(|index| self.at(index))
                .ok_or_else(|| self.error("an index, a slice, a string, '*' or '?'"));
        }
        let end = self.index();
        let signed_step = if self.token(":") { self.index().unwrap_or(1) } else { 1 };
        let step = usize::try_from(signed_step.unsigned_abs()).unwrap_or(usize::MAX);
        match signed_step {
            1.. => Ok(Selector::Slice { start: start.unwrap_or(0), end: end.unwrap_or(i64::MAX), step }),
            _ if !self.is_extended() => Err(self.error("a positive step")),
            0 => Ok(Selector::Union(Vec::new())),
            _ => Ok(Selector::Backwards { start: start.unwrap_or(-1), end: end.unwrap_or(i64::MIN), step }),
        }
    }

    fn at(&self, index: i64) -> Selector {
        Selector::Indexes { indexes: vec![index], clamps: self.dialect != Dialect::Current }
    }

    /// The length of the integer that comes next, without leading zeros; 0 if there is none.
    fn integer_length(&mut self) -> usize {
        self.skip_spaces();
        let digits = self.rest.strip_prefix('-').unwrap_or(self.rest);
        let count = if digits.starts_with('0') { 1 } else { digits.bytes().take_while(u8::is_ascii_digit).count() };
        if count == 0 { 0 } else { self.rest.len() - digits.len() + count }
    }

    /// Takes an integer. One that does not fit is beyond every array.
    fn index(&mut self) -> Option<i64> {
        let length = self.integer_length();
        let text = Some(self.take(length)).filter(|text| !text.is_empty())?;
        Some(text.parse().unwrap_or_else(|_| if text.starts_with('-') { i64::MIN } else { i64::MAX }))
    }

    fn decimal(&mut self) -> Option<Number> {
        let whole = Some(self.integer_length()).filter(|length| *length > 0)?;
        let digits = self.rest[whole..].strip_prefix('.').unwrap_or_default().bytes().take_while(u8::is_ascii_digit);
        let mantissa = whole + Some(digits.count()).filter(|count| *count > 0).map_or(0, |count| 1 + count);
        let text = self.take(mantissa + if self.is_extended() { exponent_length(&self.rest[mantissa..]) } else { 0 });
        let float = || text.parse::<f64>().map(|number| Number::Float(number.clamp(f64::MIN, f64::MAX)));
        let unsigned = text.parse().ok().filter(|_| self.dialect == Dialect::Current).map(Number::of_unsigned);
        unsigned.or_else(|| text.parse().map(Number::Integer).or_else(|_| float()).ok())
    }

    fn string(&mut self) -> Outcome<Option<String>> {
        let Some(quote) = ['\'', '"'].into_iter().find(|quote| self.token(quote.encode_utf8(&mut [0; 1]))) else {
            return Ok(None);
        };
        let mut string = String::new();
        loop {
            let plain = self.rest.find([quote, '\\']).ok_or_else(|| self.error("the end of the string"))?;
            string.push_str(self.take(plain));
            if self.take(1) != "\\" {
                return Ok(Some(string));
            }
            if self.rest.starts_with([quote, '\\']) {
                string.push_str(self.take(1));
            } else if self.is_extended() {
                let character;
                (character, self.rest) =
                    unescape(self.rest).ok_or_else(|| self.error("an escape of JSON after the backslash"))?;
                string.push(character);
            } else {
                return Err(self.error("a quote or a backslash after the backslash"));
            }
        }
    }

    fn any(&mut self) -> Outcome<Condition> {
        let all = |parser: &mut Self| parser.list("&&", Self::negatable_test).map(Condition::All);
        self.nested("parentheses", |parser| parser.list("||", all)).map(Condition::Any)
    }

    fn list(&mut self, separator: &str, item: impl Fn(&mut Self) -> Outcome<Condition>) -> Outcome<Vec<Condition>> {
        let mut items = vec![item(self)?];
        while self.token(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn negatable_test(&mut self) -> Outcome<Condition> {
        let is_negated = self.is_extended() && self.token("!");
        match self.test()? {
            Condition::Compare(..) | Condition::Relate(..) if is_negated => {
                Err(self.error("parentheses around a comparison after '!'"))
            }
            test => Ok(if is_negated { Condition::Not(test.into()) } else { test }),
        }
    }

    fn test(&mut self) -> Outcome<Condition> {
        if let Some(name) = ["match(", "search("].into_iter().find(|name| self.is_extended() && self.token(name)) {
            let text = self.single_term()?;
            self.expect(",")?;
            let pattern = self.single_term()?;
            return self.expect(")").map(|()| Condition::Search { text, pattern, is_whole: name == "match(" });
        }
        if self.token("(") {
            let inner = self.any()?;
            return self.expect(")").map(|()| inner);
        }
        let left = self.term_or_array()?;
        if let Some((word, relation)) = self.next_relation() {
            self.expect(word)?;
            return Ok(Condition::Relate(left, relation, self.term_or_array()?));
        }
        if matches!(&left, Term::Literal(node) if node.value().items().is_some()) {
            return Err(self.error("in, nin, subsetof, anyof or noneof after an array"));
        }
        Ok(match OPERATORS.into_iter().find(|(token, _)| self.token(token)) {
            Some((_, operator)) => Condition::Compare(left, operator, self.term()?),
            None if matches!(left, Term::Call(..)) => return Err(self.error("a comparison after the function")),
            None => Condition::Exists(left),
        })
    }

    /// The relation that comes next, if a list follows it. Otherwise its word may be the name of a member.
    fn next_relation(&self) -> Option<(&'static str, Relation)> {
        let rest = self.rest.trim_ascii_start();
        let is_next = |word| rest.strip_prefix(word).is_some_and(|list| list.trim_start().starts_with(['[', '@', '$']));
        RELATIONS.into_iter().find(|(word, _)| self.is_extended() && is_next(*word))
    }

    fn term_or_array(&mut self) -> Outcome<Term> {
        if self.is_extended() && self.token("[") { self.array().map(Term::Literal) } else { self.term() }
    }

    /// Takes an array literal after its `[`.
    fn array(&mut self) -> Outcome<Node> {
        let mut elements = Vec::new();
        self.nested("arrays", |parser| {
            while !parser.token("]") {
                if !elements.is_empty() {
                    parser.expect(",")?;
                }
                elements.push(if parser.token("[") { parser.array()? } else { parser.literal("a literal")? });
            }
            Ok(())
        })?;
        let mut array = Node::empty(Kind::Array);
        array.edit_items(|array| elements.iter().enumerate().for_each(|(index, element)| array.insert(index, element)));
        Ok(array)
    }

    /// Takes an argument that must have at most one value.
    fn single_term(&mut self) -> Outcome<Term> {
        Some(self.term()?).filter(Term::is_single).ok_or_else(|| self.error("a path that names one value"))
    }

    /// Takes the argument of a function after its `(`.
    fn call(&mut self, function: Function) -> Outcome<Term> {
        let argument = if function == Function::Length { self.single_term()? } else { self.term()? };
        if function != Function::Length && !matches!(argument, Term::Relative(_) | Term::Absolute(_)) {
            return Err(self.error("a path as the argument"));
        }
        self.expect(")").map(|()| Term::Call(function, argument.into()))
    }

    fn term(&mut self) -> Outcome<Term> {
        if let Some((_, function)) = FUNCTIONS.into_iter().find(|(name, _)| self.is_extended() && self.token(name)) {
            return self.nested("functions", |parser| parser.call(function));
        }
        let is_relative = self.token("@");
        if is_relative || self.token("$") {
            let is_alone = self.rest.starts_with([' ', '\t', '\n', '\r']) && self.next_relation().is_some();
            let first = if is_alone { Vec::new() } else { self.name().into_iter().collect() };
            return self.segments(first).map(if is_relative { Term::Relative } else { Term::Absolute });
        }
        self.literal("a path or a literal").map(Term::Literal)
    }

    fn literal(&mut self, expected: &str) -> Outcome<Node> {
        if let Some(string) = self.string()? {
            return Ok(Node::of(Value::String(string.as_bytes())));
        }
        let words = [("true", Value::Bool(true)), ("false", Value::Bool(false)), ("null", Value::Null)];
        let word = words.into_iter().find(|(word, _)| self.token(word)).map(|(_, value)| value);
        let literal = word.or_else(|| self.decimal().map(Value::Number));
        literal.map(Node::of).ok_or_else(|| self.error(expected))
    }
}

/// The length of an exponent such as `e-3` at the start of a text; 0 if there is none.
fn exponent_length(text: &str) -> usize {
    let Some(signed) = text.strip_prefix(['e', 'E']) else { return 0 };
    let digits = signed.strip_prefix(['+', '-']).unwrap_or(signed);
    match digits.bytes().take_while(u8::is_ascii_digit).count() {
        0 => 0,
        count => text.len() - digits.len() + count,
    }
}
