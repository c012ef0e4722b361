//! Parses a JSONPath by recursive descent. Spaces may stand between any two tokens.
//!
//! ```text
//! path       "$" segment*
//! segment    "." (name | "*") | "."? "[" bracket "]" | ".." (name | "*" | "[" bracket "]")
//! bracket    integer,+ | integer? ":" integer? (":" step?)? | string,+ | "*" | "?" any
//! any        all ("||" all)*
//! all        test ("&&" test)*
//! test       "(" any ")" | term (operator term)? | (term | array) relation (term | array)
//! array      "[" (literal | array),* "]"
//! term       ("@" | "$") (name | "*")? segment* | literal
//! literal    decimal | string | "true" | "false" | "null"
//! name       ASCII letters, digits and -_`~+#%$^/:
//! string     in single or double quotes; a backslash escapes only that quote and itself
//! ```

use module_api::{Error, Outcome};

use super::syntax::{Condition, Dialect, Operator, Relation, Selector, Term};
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

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches(' ');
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
        let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_`~+#%$^/:".contains(byte);
        let name = self.take(self.rest.bytes().take_while(is_of_name).count());
        (!name.is_empty()).then(|| Selector::Keys(vec![name.to_owned()]))
    }

    fn bracket(&mut self) -> Outcome<Selector> {
        if self.token("*") {
            return Ok(Selector::Children);
        }
        if self.token("?") {
            return self.any().map(Selector::Filter);
        }
        if let Some(first) = self.string()? {
            let mut keys = vec![first];
            while self.token(",") {
                keys.push(self.string()?.ok_or_else(|| self.error("a string"))?);
            }
            return Ok(Selector::Keys(keys));
        }
        let first = self.index();
        if self.token(":") {
            let (start, end) = (first.unwrap_or(0), self.index().unwrap_or(i64::MAX));
            let step = if self.token(":") { self.index().unwrap_or(1) } else { 1 };
            let step = usize::try_from(step).ok().filter(|step| *step > 0);
            return Ok(Selector::Slice { start, end, step: step.ok_or_else(|| self.error("a positive step"))? });
        }
        let mut indexes = vec![first.ok_or_else(|| self.error("an index, a slice, a string, '*' or '?'"))?];
        while self.token(",") {
            indexes.push(self.index().ok_or_else(|| self.error("an index"))?);
        }
        Ok(Selector::Indexes { indexes, clamps: self.dialect != Dialect::Current })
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
        let text = self.take(whole + Some(digits.count()).filter(|count| *count > 0).map_or(0, |count| 1 + count));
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
            if !self.rest.starts_with([quote, '\\']) {
                return Err(self.error("a quote or a backslash after the backslash"));
            }
            string.push_str(self.take(1));
        }
    }

    fn any(&mut self) -> Outcome<Condition> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(self.error("at most 32 levels of filters and parentheses"));
        }
        self.depth += 1;
        let any = self.list("||", |parser| parser.list("&&", Self::test).map(Condition::All))?;
        self.depth -= 1;
        Ok(Condition::Any(any))
    }

    fn list(&mut self, separator: &str, item: impl Fn(&mut Self) -> Outcome<Condition>) -> Outcome<Vec<Condition>> {
        let mut items = vec![item(self)?];
        while self.token(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn test(&mut self) -> Outcome<Condition> {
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
            None => Condition::Exists(left),
        })
    }

    /// The relation that comes next, if a list follows it. Otherwise its word may be the name of a member.
    fn next_relation(&self) -> Option<(&'static str, Relation)> {
        let rest = self.rest.trim_start_matches(' ');
        let is_next = |word| rest.strip_prefix(word).is_some_and(|list| list.trim_start().starts_with(['[', '@', '$']));
        RELATIONS.into_iter().find(|(word, _)| self.dialect != Dialect::Frozen && is_next(*word))
    }

    fn term_or_array(&mut self) -> Outcome<Term> {
        if self.dialect != Dialect::Frozen && self.token("[") { self.array().map(Term::Literal) } else { self.term() }
    }

    /// Takes an array literal after its `[`.
    fn array(&mut self) -> Outcome<Node> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(self.error("at most 32 levels of filters and arrays"));
        }
        self.depth += 1;
        let mut elements = Vec::new();
        while !self.token("]") {
            if !elements.is_empty() {
                self.expect(",")?;
            }
            elements.push(if self.token("[") { self.array()? } else { self.literal("a literal")? });
        }
        self.depth -= 1;
        let mut array = Node::empty(Kind::Array);
        array.edit_items(|array| elements.iter().enumerate().for_each(|(index, element)| array.insert(index, element)));
        Ok(array)
    }

    fn term(&mut self) -> Outcome<Term> {
        let is_relative = self.token("@");
        if is_relative || self.token("$") {
            let is_alone = self.rest.starts_with(' ') && self.next_relation().is_some();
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
