//! Handles a script's calls to its [`Host`]: `redis.call`, `redis.acl_check_cmd` and `redis.log`.

use crate::cost::Work;
use crate::errors::halted;
use crate::number::NumberText;
use crate::reply_reader::{ReplyReader, Shape};
use crate::run::{Halt, Host};
use crate::state::{Request, RunState};
use mlua::{BorrowedBytes, Lua, MultiValue, Result, Value};
use resp::{ArgumentRanges, Arguments, Protocol, Reply, parse_stored, write_command};

/// Buffers larger than this are freed when a script ends.
const RETAINED_BYTES_MAX: usize = 64 * 1024;

/// The same limits as for the command of a client. No snapshot could load a longer element.
const ARGUMENT_BYTES_MAX: usize = 512 << 20;
const COMMAND_BYTES_MAX: usize = 600 << 20;

/// A reply of at least this many bytes probably has many elements.
const LONG_REPLY_BYTES: usize = 64;
/// As Lua tables, a reply takes at most this many times its length.
const REPLY_GROWTH_MAX: usize = 64;

/// The buffers for the command and the reply of a call. They are reused for the next call.
pub(crate) struct Buffers {
    command: Vec<u8>,
    ranges: ArgumentRanges,
    reply: Reply,
}

/// Handles the calls that one script execution makes to its host.
pub(crate) struct Calls<'a> {
    pub(crate) host: &'a mut dyn Host,
    pub(crate) state: &'a RunState,
    pub(crate) buffers: &'a mut Buffers,
}

/// An argument of a command.
enum Argument {
    Text(BorrowedBytes),
    Number(NumberText),
}

impl AsRef<[u8]> for Argument {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Text(text) => text,
            Self::Number(text) => text.as_ref(),
        }
    }
}

impl Buffers {
    pub(crate) const fn new() -> Self {
        Self { command: Vec::new(), ranges: ArgumentRanges::new(), reply: Reply::new(Protocol::Resp2) }
    }

    /// Frees the memory that a large command or reply has left allocated.
    pub(crate) fn shrink(&mut self) {
        if self.command.capacity() > RETAINED_BYTES_MAX {
            self.command = Vec::new();
        }
        if self.reply.capacity() > RETAINED_BYTES_MAX {
            self.reply.take();
        }
    }
}

impl Calls<'_> {
    /// Executes the script's request: a command, an ACL check or a log line. Returns the result, and its [`Shape`] as a
    /// number (nil for `Shape::Plain`).
    pub(crate) fn answer(&mut self, lua: &Lua, arguments: &MultiValue) -> Result<(Value, Value)> {
        if self.state.meter.is_halted() {
            return Err(halted(self.state.meter.halt(Halt::Killed)));
        }
        let request = self.state.request.take();
        if request == Request::Pause {
            self.host.pause().map_err(|halt| halted(self.state.meter.halt(halt)))?;
            return Ok((Value::Nil, Value::Nil));
        }
        self.state.charge([Work::HostCall, Work::Values(arguments.len())])?;
        if let Request::Log(level) = request {
            if let Some(Value::String(message)) = arguments.front() {
                let message = message.as_bytes();
                self.state.charge([Work::LogLine, Work::CopiedBytes(message.len())])?;
                self.host.log(level, &message);
            }
            return Ok((Value::Nil, Value::Nil));
        }
        let Buffers { command, ranges, reply } = &mut *self.buffers;
        match check_arguments(arguments) {
            Ok(bytes) => self.state.check_buffer(bytes)?,
            Err(text) => return shaped((Value::String(lua.create_string(text)?), Shape::Error)),
        }
        let command = write_arguments(command, ranges, arguments);
        self.state.charge([Work::CopiedBytes(command.raw().len())])?;
        if request == Request::AclCheck {
            return match self.host.may_run(command) {
                Some(allowed) => Ok((Value::Boolean(allowed), Value::Nil)),
                None => {
                    let text = "ERR Invalid command passed to server.acl_check_cmd()";
                    shaped((Value::String(lua.create_string(text)?), Shape::Error))
                }
            };
        }
        reply.clear();
        reply.set_protocol(self.state.protocol.get());
        self.host.call(command, reply).map_err(|halt| halted(self.state.meter.halt(halt)))?;
        let mut reader = ReplyReader::new(lua, reply.as_bytes());
        if reply.len() < LONG_REPLY_BYTES {
            return shaped(reader.reply()?);
        }
        // Convert the reply with the memory limit lifted, as it is between scripts, because that is faster. If the
        // reply exceeds the limit, the next allocation fails. Only a huge reply keeps a limit, with room for garbage.
        let is_huge = self.state.exceeds_memory(reply.len().saturating_mul(REPLY_GROWTH_MAX));
        let room_bytes = self.state.meter.memory_bytes_max().saturating_add(reply.len());
        lua.set_memory_limit(if is_huge { lua.used_memory().saturating_add(room_bytes) } else { 0 })?;
        let value = reader.reply();
        lua.set_memory_limit(self.state.meter.memory_bytes_max())?;
        self.state.charge([Work::Values(reader.value_count()), Work::CopiedBytes(reply.len())])?;
        shaped(value?)
    }
}

fn shaped((value, shape): (Value, Shape)) -> Result<(Value, Value)> {
    Ok((value, if shape == Shape::Plain { Value::Nil } else { Value::Integer(shape as i64) }))
}

/// Returns the total length of the strings among the arguments of a call, or the error for the script.
fn check_arguments(arguments: &MultiValue) -> std::result::Result<usize, &'static str> {
    if arguments.is_empty() {
        return Err("ERR Please specify at least one argument for this call");
    }
    let is_text = |value: &Value| matches!(value, Value::String(_) | Value::Integer(_) | Value::Number(_));
    if !arguments.iter().all(is_text) {
        return Err("ERR Command arguments must be strings or integers");
    }
    let lengths = arguments.iter().filter_map(Value::as_string).map(|text| text.as_bytes().len());
    let (longest, total) = lengths.fold((0, 0), |(longest, total), length| (length.max(longest), total + length));
    if longest > ARGUMENT_BYTES_MAX || total > COMMAND_BYTES_MAX {
        return Err("ERR an argument may have 512mb at most, and a command 600mb");
    }
    Ok(total)
}

/// Encodes the checked arguments of a call as a command.
fn write_arguments<'a>(
    bytes: &'a mut Vec<u8>,
    ranges: &'a mut ArgumentRanges,
    arguments: &MultiValue,
) -> Arguments<'a> {
    bytes.clear();
    write_command(
        bytes,
        arguments.iter().map(|value| match value {
            Value::String(text) => Argument::Text(text.as_bytes()),
            Value::Integer(number) => Argument::Number(NumberText::new(*number as f64)),
            Value::Number(number) => Argument::Number(NumberText::new(*number)),
            _ => unreachable!("only strings and numbers are left"),
        }),
    );
    parse_stored(bytes, ranges).expect("`write_command` has written it")
}
