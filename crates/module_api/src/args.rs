//! The cursor with which a handler consumes its arguments, in a module and in the core.

use std::marker::PhantomData;
use std::ops::RangeInclusive;

use keyspace::{parse_double, parse_integer};
use resp::Arguments;

use crate::{Error, Outcome};

/// Why the cursor has refused an argument.
#[derive(Clone, Copy)]
pub enum BadArgument {
    /// One is missing, or surplus.
    Count,
    /// It is no integer, or out of range.
    NotInteger,
    /// It is no float.
    NotFloat,
    /// It is no cursor of a SCAN.
    NotCursor,
}

/// The error of a handler. Redis's core and its modules have different texts for the same mistake.
pub trait ArgumentError: Clone {
    /// Builds the error of the command with this name.
    fn of_argument(why: BadArgument, command: &[u8]) -> Self;
}

impl ArgumentError for Error {
    fn of_argument(why: BadArgument, command: &[u8]) -> Self {
        match why {
            BadArgument::Count => {
                let name = String::from_utf8_lossy(command).to_ascii_lowercase();
                Self::err(format!("wrong number of arguments for '{name}' command"))
            }
            BadArgument::NotInteger | BadArgument::NotCursor => "Couldn't parse as integer".into(),
            BadArgument::NotFloat => "Couldn't parse as float".into(),
        }
    }
}

/// A cursor over the arguments that follow a command's name (and its subcommand's name).
#[derive(Clone)]
pub struct Args<'a, E = Error> {
    arguments: Arguments<'a>,
    at: usize,
    /// The position after the last argument.
    end: usize,
    error: PhantomData<fn() -> E>,
}

impl<'a, E: ArgumentError> Args<'a, E> {
    /// Creates a cursor at position `at`: 1 to start after a command's name, 2 to start after a subcommand's name.
    pub fn new(arguments: Arguments<'a>, at: usize) -> Self {
        Self { arguments, at, end: arguments.len(), error: PhantomData }
    }

    /// The subcommand's name as the client wrote it, which is the first argument after the command's name.
    pub fn subcommand(&self) -> &'a [u8] {
        self.arguments.get(1).unwrap_or_default()
    }

    /// The command's name as the client wrote it.
    pub fn name(&self) -> &'a [u8] {
        self.arguments.name()
    }

    /// How many arguments are left.
    pub fn remaining(&self) -> usize {
        self.end - self.at.min(self.end)
    }

    /// Whether no argument is left.
    pub fn is_empty(&self) -> bool {
        self.remaining() == 0
    }

    /// The next argument, without consuming it.
    pub fn peek(&self) -> Option<&'a [u8]> {
        if self.at < self.end { self.arguments.get(self.at) } else { None }
    }

    /// Takes the next argument as raw bytes.
    pub fn bytes(&mut self) -> Result<&'a [u8], E> {
        let bytes = self.peek().ok_or_else(|| self.refuse(BadArgument::Count))?;
        self.at += 1;
        Ok(bytes)
    }

    /// Takes a 64-bit integer.
    pub fn integer(&mut self) -> Result<i64, E> {
        parse_integer(self.bytes()?).ok_or_else(|| self.refuse(BadArgument::NotInteger))
    }

    /// Takes an integer that is not negative.
    pub fn unsigned(&mut self) -> Result<u64, E> {
        u64::try_from(self.integer()?).map_err(|_| self.refuse(BadArgument::NotInteger))
    }

    /// Takes the cursor of a SCAN as strtoull reads it: leading blanks and a plus sign are allowed.
    pub fn cursor(&mut self) -> Result<u64, E> {
        let text = std::str::from_utf8(self.bytes()?).map_err(|_| self.refuse(BadArgument::NotCursor))?;
        let number = text.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
        number.parse().map_err(|_| self.refuse(BadArgument::NotCursor))
    }

    /// Takes a double, such as a score or the increment of one.
    pub fn double(&mut self) -> Result<f64, E> {
        parse_double(self.bytes()?).ok_or_else(|| self.refuse(BadArgument::NotFloat))
    }

    /// Takes the next argument if it equals `keyword`, ignoring case. Pass `keyword` in upper case.
    pub fn keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.peek().is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()));
        self.at += usize::from(is_next);
        is_next
    }

    /// Takes all arguments up to and including `keyword` (given in upper case), and returns a cursor over those before
    /// it. Returns `None` and takes nothing if the keyword is missing.
    pub fn until(&mut self, keyword: &str) -> Option<Self> {
        let count = self.rest().position(|argument| argument.eq_ignore_ascii_case(keyword.as_bytes()))?;
        let front = Self { end: self.at + count, ..self.clone() };
        self.at += count + 1;
        Some(front)
    }

    /// All remaining arguments, without consuming them. Use this or [`Args::clone`] to inspect arguments before acting
    /// on them.
    pub fn rest(&self) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a, E> {
        self.arguments.between(self.at.min(self.end)..self.end)
    }

    /// Takes everything that is left.
    pub fn take_rest(&mut self) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a, E> {
        let rest = self.rest();
        self.at = self.end;
        rest
    }

    /// Fails if arguments are left. Every handler calls this (or takes the remaining arguments)
    /// before it touches the keyspace.
    pub fn end(&self) -> Result<(), E> {
        if self.is_empty() { Ok(()) } else { Err(self.refuse(BadArgument::Count)) }
    }

    fn refuse(&self, why: BadArgument) -> E {
        E::of_argument(why, self.name())
    }
}

/// Modules have their own text for most arguments.
impl<'a> Args<'a> {
    /// Takes the next argument, which must be UTF-8.
    pub fn text(&mut self) -> Outcome<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| "Couldn't parse as UTF-8 string".into())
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
    pub fn drain(&mut self) -> impl Iterator<Item = &'a [u8]> {
        (0..self.remaining()).map_while(|_| self.bytes().ok())
    }

    /// The error for a wrong number of arguments.
    pub fn wrong_arity(&self) -> Error {
        self.refuse(BadArgument::Count)
    }
}
