//! Decides from a library's source whether a call may change state that outlives the call.
//!
//! Globals are read-only. So if the main chunk calls none of its own functions, its local variables and its tables are
//! the only such state. One pass proves that no function assigns to those variables, and follows those tables through
//! lookups, loops and declarations. It gives up, by returning `None`, if such a table is written or goes anywhere else.
//!
//! The source must have passed the translation, which checks the grammar and limits the nesting.

use super::lexer::{Lexer, Token};
use std::collections::BTreeSet;

/// The functions that the main chunk may call.
const LOADERS: [&str; 4] = ["redis.register_function", "server.register_function", "redis.log", "server.log"];
/// Functions that neither change nor return any part of their arguments.
const READERS: [&str; 6] = ["type", "table.concat", "table.getn", "table.maxn", "cjson.encode", "cmsgpack.pack"];

/// What is known about a value.
#[derive(Clone)]
enum Value {
    /// It may be a table of the main chunk, with at most this many levels of tables. 0 is any other value.
    Levels(usize),
    /// A global or one of its fields, such as `table.concat`.
    Global(String),
    /// The results of `pairs` or `ipairs` for a table of this many levels.
    Iterator(usize),
}

const PLAIN: Value = Value::Levels(0);

impl Value {
    const fn levels(&self) -> usize {
        match *self {
            Self::Levels(levels) | Self::Iterator(levels) => levels,
            Self::Global(_) => 0,
        }
    }

    /// Lets the value go where the pass does not follow it.
    fn escape(&self) -> Option<()> {
        (self.levels() == 0).then_some(())
    }
}

struct Local<'a> {
    name: &'a [u8],
    value: Value,
    is_top_level: bool,
}

/// A name or an expression in parentheses, with the fields, indexes and calls that follow it.
struct Place {
    value: Value,
    /// Whether an assignment to it leaves the proof intact.
    is_assignable: bool,
}

struct Proof<'a> {
    lexer: Lexer<'a>,
    token: Token<'a>,
    /// The variables in scope, with the innermost last.
    locals: Vec<Local<'a>>,
    is_top_level: bool,
    /// The names of the fields to which a constructor has given a followed table. `None` stands for a computed key.
    table_fields: BTreeSet<Option<&'a [u8]>>,
}

/// Whether a function of this library may leave something behind for a later call. `code` begins with its `#!` line.
pub(crate) fn has_variables(code: &[u8]) -> bool {
    let start = code.iter().position(|&byte| byte == b'\n').unwrap_or(code.len());
    let lexer = Lexer::new(&code[start..]);
    let mut proof =
        Proof { lexer, token: Token::End, locals: Vec::new(), is_top_level: true, table_fields: BTreeSet::new() };
    proof.take().and_then(|_| proof.statements()).is_none() || proof.token != Token::End
}

impl<'a> Proof<'a> {
    const fn word(&self) -> &'static str {
        if let Token::Word(word) = self.token { word } else { "" }
    }

    fn take(&mut self) -> Option<Token<'a>> {
        Some(std::mem::replace(&mut self.token, self.lexer.next().ok()?))
    }

    fn accept(&mut self, word: &str) -> bool {
        self.word() == word && self.take().is_some()
    }

    fn expect(&mut self, word: &str) -> Option<()> {
        self.accept(word).then_some(())
    }

    fn name(&mut self) -> Option<&'a [u8]> {
        if let Token::Name(name) = self.take()? { Some(name) } else { None }
    }

    /// Reads items that are separated by commas.
    fn list<T>(&mut self, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.accept(",") {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn declare(&mut self, names: Vec<&'a [u8]>, values: Vec<Value>) {
        let is_top_level = self.is_top_level;
        let values = values.into_iter().chain(std::iter::repeat(PLAIN));
        self.locals.extend(names.into_iter().zip(values).map(|(name, value)| Local { name, value, is_top_level }));
    }

    fn is_at_block_end(&self) -> bool {
        self.token == Token::End || matches!(self.word(), "else" | "elseif" | "end" | "until")
    }

    fn statements(&mut self) -> Option<()> {
        while !self.is_at_block_end() {
            self.statement()?;
        }
        Some(())
    }

    /// Reads a block that begins with these variables, and what closes it.
    fn block(&mut self, names: Vec<&'a [u8]>, values: Vec<Value>) -> Option<()> {
        let outer_count = self.locals.len();
        self.declare(names, values);
        loop {
            self.statements()?;
            let closing = self.word();
            self.take()?;
            if closing == "until" {
                self.expression()?;
            }
            self.locals.truncate(outer_count);
            match closing {
                "elseif" => self.expression().and_then(|_| self.expect("then"))?,
                "else" => {}
                _ => return Some(()),
            }
        }
    }

    fn statement(&mut self) -> Option<()> {
        let word = self.word();
        if matches!(word, "" | "(") {
            let places = self.list(Self::suffixed)?;
            if !self.accept("=") {
                return Some(());
            }
            places.iter().all(|place| place.is_assignable).then_some(())?;
            return self.escaping_expressions();
        }
        self.take()?;
        match word {
            "if" | "while" => self.expression().map(drop),
            "then" | "do" | "repeat" => self.block(Vec::new(), Vec::new()),
            "for" => self.for_loop(),
            "function" => self.named_function(),
            "local" => self.local(),
            "return" if !self.is_at_block_end() && self.word() != ";" => self.escaping_expressions(),
            "return" | "break" | ";" => Some(()),
            _ => None,
        }
    }

    fn for_loop(&mut self) -> Option<()> {
        let names = self.list(Self::name)?;
        let mut values = Vec::new();
        if self.accept("=") {
            self.list(Self::expression)?;
        } else if self.is_top_level {
            // The loop calls its iterator.
            return None;
        } else {
            self.expect("in")?;
            match self.list(Self::operation)?.as_slice() {
                [Value::Iterator(levels)] => values = vec![PLAIN, Value::Levels(levels.saturating_sub(1))],
                others => others.iter().try_for_each(Value::escape)?,
            }
        }
        self.expect("do")?;
        self.block(names, values)
    }

    fn named_function(&mut self) -> Option<()> {
        let mut place = self.variable()?;
        while self.accept(".") {
            place = self.field(&place.value)?;
        }
        let mut parameters: Vec<&[u8]> = Vec::new();
        if self.accept(":") {
            place = self.field(&place.value)?;
            parameters.push(b"self");
        }
        place.is_assignable.then_some(())?;
        self.function_body(parameters)
    }

    fn local(&mut self) -> Option<()> {
        let is_function = self.accept("function");
        let names = self.list(Self::name)?;
        let values = if self.accept("=") { self.list(Self::expression)? } else { Vec::new() };
        self.declare(names, values);
        if is_function { self.function_body(Vec::new()) } else { Some(()) }
    }

    fn function_body(&mut self, mut parameters: Vec<&'a [u8]>) -> Option<()> {
        self.expect("(")?;
        while !self.accept(")") {
            parameters.push(if self.accept("...") { b"arg" } else { self.name()? });
            self.accept(",");
        }
        let was_top_level = std::mem::replace(&mut self.is_top_level, false);
        self.block(parameters, Vec::new())?;
        self.is_top_level = was_top_level;
        Some(())
    }

    fn escaping_expressions(&mut self) -> Option<()> {
        self.list(Self::expression)?.iter().try_for_each(Value::escape)
    }

    /// Reads an expression outside of the head of a loop. There, `pairs` would hand out its table.
    fn expression(&mut self) -> Option<Value> {
        self.operation().filter(|value| !matches!(value, Value::Iterator(1..)))
    }

    /// Ignores priorities: an operand escapes if an operator next to it may pass it to a metamethod.
    fn operation(&mut self) -> Option<Value> {
        let mut before = "";
        let mut levels = 0;
        loop {
            let operand = self.operand()?;
            let after = self.word();
            if calls_metamethod(before) || calls_metamethod(after) {
                operand.escape()?;
            } else if !is_equality(before) && !is_equality(after) && after != "and" {
                levels = operand.levels().max(levels);
            }
            if !(calls_metamethod(after) || is_equality(after) || matches!(after, "and" | "or")) {
                return Some(if before.is_empty() { operand } else { Value::Levels(levels) });
            }
            self.take()?;
            before = after;
        }
    }

    fn operand(&mut self) -> Option<Value> {
        if matches!(self.token, Token::Name(_) | Token::Word("(")) {
            return Some(self.suffixed()?.value);
        }
        match self.take()? {
            Token::Word("{") => return self.constructor(),
            Token::Word("function") => self.function_body(Vec::new())?,
            Token::Word("not" | "#" | "-") => {
                let operand = self.operand()?;
                if self.word() == "^" {
                    operand.escape()?;
                }
            }
            Token::Number(..) | Token::Text(..) | Token::Word("nil" | "true" | "false" | "...") => {}
            _ => return None,
        }
        Some(PLAIN)
    }

    /// A table that a function makes is followed only if it contains a followed one.
    fn constructor(&mut self) -> Option<Value> {
        let mut levels = 0;
        while !self.accept("}") {
            let mut name = None;
            if self.accept("[") {
                self.key()?;
            } else if matches!(self.token, Token::Name(_)) && self.lexer.clone().next().ok()? == Token::Word("=") {
                name = Some(self.name()?);
            }
            let has_key = self.accept("=");
            let item = self.expression()?;
            if has_key && item.levels() > 0 {
                self.table_fields.insert(name);
            }
            levels = item.levels().max(levels);
            if !self.accept(",") {
                self.accept(";");
            }
        }
        Some(Value::Levels(levels + usize::from(self.is_top_level || levels > 0)))
    }

    fn key(&mut self) -> Option<()> {
        self.expression()?.escape()?;
        self.expect("]")
    }

    fn variable(&mut self) -> Option<Place> {
        let name = self.name()?;
        let Some(local) = self.locals.iter().rfind(|local| local.name == name) else {
            return Some(Place { value: Value::Global(String::from_utf8_lossy(name).into()), is_assignable: true });
        };
        // Calls through an alias are trusted, so it must keep its value.
        let is_alias = matches!(local.value, Value::Global(_));
        Some(Place { value: local.value.clone(), is_assignable: local.is_top_level == self.is_top_level && !is_alias })
    }

    fn element(&self, table: &Value) -> Place {
        let levels = table.levels();
        Place { value: Value::Levels(levels.saturating_sub(1)), is_assignable: self.is_top_level || levels == 0 }
    }

    fn field(&mut self, table: &Value) -> Option<Place> {
        let name = self.name()?;
        let mut place = self.element(table);
        match table {
            Value::Global(path) if !path.contains('.') => {
                place.value = Value::Global(format!("{path}.{}", String::from_utf8_lossy(name)));
            }
            _ if self.table_fields.contains(&Some(name)) || self.table_fields.contains(&None) => {}
            _ => place.value = PLAIN,
        }
        Some(place)
    }

    fn suffixed(&mut self) -> Option<Place> {
        let result = |value| Place { value, is_assignable: false };
        let mut place = if self.accept("(") {
            let value = self.expression()?;
            self.expect(")")?;
            result(value)
        } else {
            self.variable()?
        };
        loop {
            place = if self.accept(".") {
                self.field(&place.value)?
            } else if self.accept("[") {
                self.key()?;
                self.element(&place.value)
            } else if self.accept(":") {
                place.value.escape()?;
                self.name()?;
                result(self.call(&PLAIN)?)
            } else if matches!(self.token, Token::Word("(" | "{") | Token::Text(..)) {
                result(self.call(&place.value)?)
            } else {
                return Some(place);
            };
        }
    }

    /// Reads the arguments of a call, and returns its result.
    fn call(&mut self, function: &Value) -> Option<Value> {
        let mut levels = 0;
        if !self.accept("(") {
            levels = self.operand()?.levels();
        } else if !self.accept(")") {
            levels = self.list(Self::expression)?.iter().map(Value::levels).max()?;
            self.expect(")")?;
        }
        match if let Value::Global(path) = function { path.as_str() } else { "" } {
            path if self.is_top_level => LOADERS.contains(&path).then_some(PLAIN),
            "pairs" | "ipairs" => Some(Value::Iterator(levels)),
            "unpack" | "next" | "rawget" => (levels <= 1).then_some(PLAIN),
            path => (levels == 0 || READERS.contains(&path)).then_some(PLAIN),
        }
    }
}

fn calls_metamethod(operator: &str) -> bool {
    matches!(operator, "+" | "-" | "*" | "/" | "%" | "^" | ".." | "<" | "<=" | ">" | ">=")
}

/// `__eq` needs a metatable on both sides, and a followed table has none.
fn is_equality(operator: &str) -> bool {
    matches!(operator, "==" | "~=")
}
