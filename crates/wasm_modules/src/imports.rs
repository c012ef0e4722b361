//! The host interface: the functions that a module imports. `include/host.h` declares them.
//!
//! | function | what it does |
//! | --- | --- |
//! | `read(into)` | copies the input to the module: the arguments of its command, or the reply to its last call |
//! | `call(words, count, protocol)` | runs a command, whose words are pairs of a pointer and a length. Returns the length of the reply |
//! | `reply(kind, number, bytes, length)` | adds an item to the reply to the client |
//! | `log(level, bytes, length)` | logs a line |
//! | `fail(bytes, length)` | ends the command, for this cause |
//! | `seed()` | returns a seed for random numbers |
//! | `format_double(number, into)`, `parse_double(bytes, length, into)` | convert as the server's commands do |
//!
//! A function cannot borrow the [`crate::Host`]. So it leaves a [`Request`] and suspends the module, and `instance.rs`
//! answers.

use std::fmt;

use resp::Protocol;
use wasmi::{Caller, Engine, Error, Linker, Memory};

use crate::limiter::Limiter;
use crate::limits::{CALL_FUEL, IMPORT_FUEL, LINE_BYTES_MAX, LOG_LINES_MAX, MEMORY_BYTES_MAX, MESSAGE_BYTES_MAX};
use crate::reply::PendingReply;
use crate::run::LogLevel;

/// The module name of all imports. Its digit is the version of the interface.
pub(crate) const MODULE: &str = "cairn1";

pub(crate) const BAD_POINTER: &str = "it uses an invalid pointer, or its stack has overflowed";
pub(crate) const OUT_OF_FUEL: &str = "it takes more steps than a command may";

/// What the host functions of one instance share.
#[derive(Default)]
pub(crate) struct HostState {
    pub(crate) limiter: Limiter,
    pub(crate) memory: Option<Memory>,
    /// What `read` copies.
    pub(crate) input: Vec<u8>,
    /// The RESP array of a call, or a log line.
    pub(crate) output: Vec<u8>,
    pub(crate) reply: PendingReply,
    /// The fuel that is left, besides that in the store.
    pub(crate) spare_fuel: u64,
    pub(crate) log_lines: usize,
}

/// Why a host function has suspended the module.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Call(Protocol),
    Log(LogLevel),
    Seed,
    Fail(String),
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{self:?}")
    }
}

impl wasmi::errors::HostError for Request {}

impl HostState {
    /// Charges for the work of the host.
    pub(crate) fn spend(&mut self, fuel: u64) -> Result<(), &'static str> {
        let left = self.spare_fuel.checked_sub(fuel);
        self.spare_fuel = left.unwrap_or(0);
        left.map(drop).ok_or(OUT_OF_FUEL)
    }
}

pub(crate) fn linker(engine: &Engine) -> Linker<HostState> {
    let mut linker = Linker::new(engine);
    let defined = (|| {
        linker.func_wrap(MODULE, "read", read)?.func_wrap(MODULE, "call", call)?;
        linker.func_wrap(MODULE, "reply", reply)?.func_wrap(MODULE, "log", log)?;
        linker.func_wrap(MODULE, "fail", fail)?.func_wrap(MODULE, "seed", seed)?;
        linker
            .func_wrap(MODULE, "format_double", format_double)?
            .func_wrap(MODULE, "parse_double", parse_double)
            .map(drop)
    })();
    defined.expect("each name is defined once");
    linker
}

type Guest<'a> = Caller<'a, HostState>;

fn failure(cause: impl Into<String>) -> Error {
    Error::host(Request::Fail(cause.into()))
}

/// Charges for a host function that handles this many bytes. Returns the module's memory.
fn enter<'a>(guest: &'a mut Guest<'_>, bytes: u64) -> Result<(&'a mut [u8], &'a mut HostState), Error> {
    guest.data_mut().spend(IMPORT_FUEL + bytes.min(MEMORY_BYTES_MAX as u64)).map_err(failure)?;
    let memory = guest.data().memory.expect("no code runs before the instance is complete");
    Ok(memory.data_and_store_mut(guest))
}

fn bytes_at(memory: &[u8], start: u32, length: u32) -> Result<&[u8], Error> {
    memory.get(start as usize..).and_then(|rest| rest.get(..length as usize)).ok_or_else(|| failure(BAD_POINTER))
}

fn write_at(memory: &mut [u8], start: u32, bytes: &[u8]) -> Result<(), Error> {
    let place = memory.get_mut(start as usize..).and_then(|rest| rest.get_mut(..bytes.len()));
    place.map(|place| place.copy_from_slice(bytes)).ok_or_else(|| failure(BAD_POINTER))
}

fn read(mut guest: Guest<'_>, into: u32) -> Result<(), Error> {
    let length = guest.data().input.len() as u64;
    let (memory, state) = enter(&mut guest, length)?;
    write_at(memory, into, &state.input)
}

fn call(mut guest: Guest<'_>, words: u32, count: u32, protocol: u32) -> Result<u32, Error> {
    /// What a word needs in a RESP array, at most, besides its bytes.
    const FRAMING_BYTES: u64 = 16;
    let (memory, state) = enter(&mut guest, CALL_FUEL)?;
    let (pairs, _) = bytes_at(memory, words, count.saturating_mul(8))?.as_chunks::<8>();
    let word = |&[a, b, c, d, e, f, g, h]: &[u8; 8]| {
        bytes_at(memory, u32::from_le_bytes([a, b, c, d]), u32::from_le_bytes([e, f, g, h]))
    };
    let bytes = pairs.iter().try_fold(0, |sum, pair| word(pair).map(|word| sum + word.len() as u64 + FRAMING_BYTES))?;
    if pairs.is_empty() || bytes > MESSAGE_BYTES_MAX as u64 {
        return Err(failure("it calls a command that is empty or too large"));
    }
    state.spend(bytes).map_err(failure)?;
    state.output.clear();
    resp::write_command(&mut state.output, pairs.iter().map(|pair| word(pair).unwrap_or_default()));
    Err(Error::host(Request::Call(if protocol == 3 { Protocol::Resp3 } else { Protocol::Resp2 })))
}

fn reply(mut guest: Guest<'_>, kind: u32, number: i64, bytes: u32, length: u32) -> Result<(), Error> {
    let (memory, state) = enter(&mut guest, length.into())?;
    state.reply.push(kind, number, bytes_at(memory, bytes, length)?).map_err(failure)
}

fn line_at(memory: &[u8], bytes: u32, length: u32) -> Result<&[u8], Error> {
    bytes_at(memory, bytes, length).map(|line| line[..line.len().min(LINE_BYTES_MAX)].trim_ascii_end())
}

fn log(mut guest: Guest<'_>, level: u32, bytes: u32, length: u32) -> Result<(), Error> {
    let (memory, state) = enter(&mut guest, 0)?;
    let (line, levels) = (line_at(memory, bytes, length)?, [LogLevel::Debug, LogLevel::Verbose, LogLevel::Notice]);
    state.log_lines += 1;
    if state.log_lines > LOG_LINES_MAX + 1 {
        return Ok(());
    }
    state.output.clear();
    state.output.extend(if state.log_lines <= LOG_LINES_MAX {
        line
    } else {
        b"further lines of this command are dropped"
    });
    Err(Error::host(Request::Log(levels.get(level as usize).copied().unwrap_or(LogLevel::Warning))))
}

fn fail(mut guest: Guest<'_>, bytes: u32, length: u32) -> Result<(), Error> {
    let (memory, _) = enter(&mut guest, 0)?;
    Err(failure(String::from_utf8_lossy(line_at(memory, bytes, length)?)))
}

fn seed(mut guest: Guest<'_>) -> Result<u64, Error> {
    enter(&mut guest, CALL_FUEL)?;
    Err(Error::host(Request::Seed))
}

/// Writes at most 32 bytes.
fn format_double(mut guest: Guest<'_>, number: f64, into: u32) -> Result<u32, Error> {
    let (memory, _) = enter(&mut guest, 4 * IMPORT_FUEL)?;
    let text = keyspace::format_double(number);
    write_at(memory, into, text.as_bytes())?;
    Ok(u32::try_from(text.len()).expect("a double has few digits"))
}

fn parse_double(mut guest: Guest<'_>, bytes: u32, length: u32, into: u32) -> Result<u32, Error> {
    let (memory, _) = enter(&mut guest, length.into())?;
    let Some(number) = keyspace::parse_double(bytes_at(memory, bytes, length)?) else { return Ok(0) };
    write_at(memory, into, &number.to_le_bytes()).map(|()| 1)
}
