//! The cursor with which a module's handler consumes its arguments.

use std::ops::RangeInclusive;

use keyspace::{parse_double, parse_integer};
use resp::Arguments;

use crate::{Error, Outcome};

/// A cursor over the arguments that follow a command's name. As in Redis's modules, a missing or a surplus argument is
/// an error of the arity, not of the syntax.
#[derive(Clone)]
pub struct Args<'a> {
    arguments: Arguments<'a>,
    at: usize,
}

impl<'a> Args<'a> {
    /// Creates a cursor at position `at`: 1 to start after a command's name, 2 to start after a subcommand's name.
    pub fn new(arguments: Arguments<'a>, at: usize) -> Self {
        Self { arguments, at }
    }

    /// How many arguments are left.
    pub fn remaining(&self) -> usize {
        self.arguments.len().saturating_sub(self.at)
    }

    /// Whether no argument is left.
    pub fn is_empty(&self) -> bool {
        self.remaining() == 0
    }

    /// The next argument, which stays.
    pub fn peek(&self) -> Option<&'a [u8]> {
        self.arguments.get(self.at)
    }

    /// Takes the next argument as raw bytes.
    pub fn bytes(&mut self) -> Outcome<&'a [u8]> {
        let bytes = self.arguments.get(self.at).ok_or_else(|| self.wrong_arity())?;
        self.at += 1;
        Ok(bytes)
    }

    /// Takes the next argument, which must be UTF-8.
    pub fn text(&mut self) -> Outcome<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| "Couldn't parse as UTF-8 string".into())
    }

    /// Takes a 64-bit integer.
    pub fn integer(&mut self) -> Outcome<i64> {
        self.integer_or("Couldn't parse as integer")
    }

    /// Takes a 64-bit integer, or fails with `error`.
    pub fn integer_or(&mut self, error: &'static str) -> Outcome<i64> {
        Ok(parse_integer(self.bytes()?).ok_or(error)?)
    }

    /// Takes an integer in a range, or fails with `error`.
    pub fn integer_in(&mut self, range: RangeInclusive<i64>, error: &'static str) -> Outcome<i64> {
        Ok(parse_integer(self.bytes()?).filter(|number| range.contains(number)).ok_or(error)?)
    }

    /// Takes a float that is not NaN, or fails with `error`.
    pub fn double_or(&mut self, error: &'static str) -> Outcome<f64> {
        Ok(parse_double(self.bytes()?).ok_or(error)?)
    }

    /// Takes one remaining argument after the other.
    pub fn rest(&mut self) -> impl Iterator<Item = &'a [u8]> {
        (0..self.remaining()).map_while(|_| self.bytes().ok())
    }

    /// Takes the next argument if it equals `keyword`, ignoring case.
    pub fn keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.arguments.get(self.at).is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()));
        self.at += usize::from(is_next);
        is_next
    }

    /// Fails if arguments are left.
    pub fn end(&self) -> Outcome {
        if self.is_empty() { Ok(()) } else { Err(self.wrong_arity()) }
    }

    /// The error for a wrong number of arguments.
    pub fn wrong_arity(&self) -> Error {
        let name = String::from_utf8_lossy(self.arguments.name()).to_ascii_lowercase();
        Error::err(format!("wrong number of arguments for '{name}' command"))
    }
}
