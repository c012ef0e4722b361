//! Reads values from JSON.
//!
//! Incomplete tables are stored on an explicit stack, the innermost last. So no input can overflow the thread's stack.

use mlua::{Error, Lua, Result, Table, Value};

use super::options::Options;
use super::tokens::{Token, Tokens};
use crate::pack::arguments::STACK_MAX;

/// The maximum nesting depth, even if `decode_max_depth` allows more. Redis has about the same limit.
const DEPTH_MAX: usize = STACK_MAX - 2;

struct Decoder<'a> {
    lua: &'a Lua,
    tokens: Tokens<'a>,
    depth_max: usize,
    open: Vec<OpenTable>,
    value_count: usize,
}

/// A table that is not complete yet.
struct OpenTable {
    table: Table,
    destination: Destination,
}

/// Where the next value goes in its table: at an array index, or under an object key.
enum Destination {
    Index(u64),
    Under(Value),
}

/// Returns the value, and how many values the text has.
pub(super) fn decode(lua: &Lua, text: &[u8], options: Options) -> Result<(Value, usize)> {
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(Error::runtime("JSON parser does not support UTF-16 or UTF-32"));
    }
    let depth_max = DEPTH_MAX.min(options.decode_depth_max as usize);
    let tokens = Tokens::new(lua, text, options.decode_invalid_numbers);
    let mut decoder = Decoder { lua, tokens, depth_max, open: Vec::new(), value_count: 0 };
    let value = decoder.read_value()?;
    match decoder.tokens.next()? {
        Token::End => Ok((value, decoder.value_count)),
        other => Err(decoder.tokens.unexpected("the end", &other)),
    }
}

impl Decoder<'_> {
    fn read_value(&mut self) -> Result<Value> {
        let mut token = self.tokens.next()?;
        loop {
            self.value_count += 1;
            let value = match token {
                Token::Scalar(value) | Token::String(value) => value,
                Token::ArrayStart => {
                    let table = self.open_table()?;
                    token = self.tokens.next()?;
                    if !matches!(token, Token::ArrayEnd) {
                        self.open.push(OpenTable { table, destination: Destination::Index(1) });
                        continue;
                    }
                    Value::Table(table)
                }
                Token::ObjectStart => {
                    let table = self.open_table()?;
                    token = self.tokens.next()?;
                    if !matches!(token, Token::ObjectEnd) {
                        let destination = Destination::Under(self.read_key(token)?);
                        self.open.push(OpenTable { table, destination });
                        token = self.tokens.next()?;
                        continue;
                    }
                    Value::Table(table)
                }
                other => return Err(self.tokens.unexpected("value", &other)),
            };
            match self.complete(value)? {
                Next::Value(first) => token = first,
                Next::Done(value) => return Ok(value),
            }
        }
    }

    fn open_table(&self) -> Result<Table> {
        let depth = self.open.len() + 1;
        if depth > self.depth_max {
            let character = self.tokens.position();
            let reason = format!("Found too many nested data structures ({depth}) at character {character}");
            return Err(Error::RuntimeError(reason));
        }
        self.lua.create_table()
    }

    /// Takes `token` as the key of an object member, and reads the colon after it.
    fn read_key(&mut self, token: Token) -> Result<Value> {
        let Token::String(key) = token else { return Err(self.tokens.unexpected("object key string", &token)) };
        match self.tokens.next()? {
            Token::Colon => Ok(key),
            other => Err(self.tokens.unexpected("colon", &other)),
        }
    }

    /// Puts a value into the innermost open table. Each table that closes after the value is put into its parent.
    fn complete(&mut self, mut value: Value) -> Result<Next> {
        while let Some(OpenTable { table, destination }) = self.open.pop() {
            let destination = match destination {
                Destination::Index(index) => {
                    table.raw_set(index, value)?;
                    match self.tokens.next()? {
                        Token::Comma => Some(Destination::Index(index + 1)),
                        Token::ArrayEnd => None,
                        other => return Err(self.tokens.unexpected("comma or array end", &other)),
                    }
                }
                Destination::Under(key) => {
                    table.raw_set(key, value)?;
                    match self.tokens.next()? {
                        Token::Comma => {
                            let first = self.tokens.next()?;
                            Some(Destination::Under(self.read_key(first)?))
                        }
                        Token::ObjectEnd => None,
                        other => return Err(self.tokens.unexpected("comma or object end", &other)),
                    }
                }
            };
            if let Some(destination) = destination {
                self.open.push(OpenTable { table, destination });
                return self.tokens.next().map(Next::Value);
            }
            value = Value::Table(table);
        }
        Ok(Next::Done(value))
    }
}

/// What follows a complete value.
enum Next {
    /// Another value, which begins with this token.
    Value(Token),
    /// Nothing follows, because this was the outermost value.
    Done(Value),
}
