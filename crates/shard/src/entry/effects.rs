//! The format of *effects*: what the items of an evaluated batch have done ([`crate::evaluation`]).
//!
//! The effects of a batch form one sequence, and each item says how many of them are its own. A long sequence is cut into
//! *parts*. Each part but the last is an entry of its own, and the last part ends the entry with the items.
//!
//! ```text
//! trailer:  u32 number of earlier parts | effect ...
//! effect:   u8 0, or 1 if a script has called the command | u8 database | u64 seed | RESP array
//!           u8 2 | u8 1 if the script writes | SHA-1 | u32 length | the script, unless the cache has it
//!           u8 3 | u32 length | the name of a function that writes
//!           u8 4 | u64 the latest time that a script has seen, in µs
//! ```

use resp::Arguments;

use super::{EntryError, Reader, put_counted};

const COMMAND: u8 = 0;
const COMMAND_OF_SCRIPT: u8 = 1;
const SCRIPT_USED: u8 = 2;
const FUNCTION_WRITES: u8 = 3;
const SCRIPT_TIME: u8 = 4;

/// One change of a shard's state.
#[derive(Clone, Copy)]
pub(crate) enum Effect<'a> {
    /// A command that may change keys, SCRIPT LOAD or SCRIPT FLUSH.
    Command(LoggedCommand<'a>),
    /// A use of the script cache. `body` is empty if the cache has the script.
    ScriptUsed { hash: [u8; 20], body: &'a [u8], writes: bool },
    /// The function or the module's command with this name has written for the first time.
    FunctionWrites(&'a [u8]),
    /// A script has seen this time, in µs since 1970. Later scripts see a later time, also on the next leader.
    ScriptTime(u64),
}

/// A command with all that its result depends on, apart from the data and the time.
#[derive(Clone, Copy)]
pub(crate) struct LoggedCommand<'a> {
    pub(crate) arguments: Arguments<'a>,
    pub(crate) database: u8,
    pub(crate) seed: u64,
    pub(crate) is_in_script: bool,
}

impl LoggedCommand<'_> {
    /// The context in which the command runs, at evaluation and at apply.
    pub(crate) fn context(&self, now_ms: u64) -> keyspace::Context {
        let mut context = keyspace::Context::of_entry(usize::from(self.database), now_ms, self.seed);
        context.is_in_script = self.is_in_script;
        context
    }

    pub(crate) fn resolve(&self) -> Result<&'static commands::Spec, EntryError> {
        commands::resolve_with(self.arguments, || commands::internal_row(self.arguments))
            .map_err(|_| EntryError::Malformed("a write that this version does not know"))
    }
}

impl Effect<'_> {
    /// An upper bound for the length of the encoded effect.
    pub(crate) fn bytes_max(&self) -> usize {
        32 + match self {
            Self::Command(command) => command.arguments.raw().len(),
            Self::ScriptUsed { body: bytes, .. } | Self::FunctionWrites(bytes) => bytes.len(),
            Self::ScriptTime(_) => 0,
        }
    }

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        match *self {
            Self::Command(LoggedCommand { arguments, database, seed, is_in_script }) => {
                bytes.extend_from_slice(&[if is_in_script { COMMAND_OF_SCRIPT } else { COMMAND }, database]);
                bytes.extend_from_slice(&seed.to_le_bytes());
                bytes.extend_from_slice(arguments.raw());
            }
            Self::ScriptUsed { hash, body, writes } => {
                bytes.extend_from_slice(&[SCRIPT_USED, u8::from(writes)]);
                bytes.extend_from_slice(&hash);
                put_counted(bytes, body);
            }
            Self::FunctionWrites(name) => {
                bytes.push(FUNCTION_WRITES);
                put_counted(bytes, name);
            }
            Self::ScriptTime(time_us) => {
                bytes.push(SCRIPT_TIME);
                bytes.extend_from_slice(&time_us.to_le_bytes());
            }
        }
    }
}

/// Appends a part as the trailer of a sealed entry.
pub(crate) fn put_part(entry: &mut Vec<u8>, earlier_parts: u32, effects: &[u8]) {
    super::put_trailer(entry, &[&earlier_parts.to_le_bytes(), effects]);
}

impl<'a> Reader<'a> {
    /// Takes the trailer as a part. Returns the number of earlier parts, and the encoded effects.
    pub(crate) fn take_part(&mut self) -> Result<(u32, &'a [u8]), EntryError> {
        let split = self.trailer.take().and_then(<[u8]>::split_first_chunk);
        let (earlier_parts, effects) = split.ok_or(EntryError::Malformed("its effects are missing"))?;
        Ok((u32::from_le_bytes(*earlier_parts), effects))
    }

    /// Reads the next effect of a part.
    pub(crate) fn effect(&mut self) -> Result<Effect<'_>, EntryError> {
        Ok(match self.take()? {
            [kind @ (COMMAND | COMMAND_OF_SCRIPT)] => {
                let [database @ ..super::ALL_DATABASES] = self.take()? else {
                    return Err(EntryError::Malformed("a write in a database that does not exist"));
                };
                let seed = u64::from_le_bytes(self.take()?);
                let is_in_script = kind == COMMAND_OF_SCRIPT;
                Effect::Command(LoggedCommand { arguments: self.array()?, database, seed, is_in_script })
            }
            [SCRIPT_USED] => {
                let writes = self.take()? == [1];
                Effect::ScriptUsed { writes, hash: self.take()?, body: self.take_counted()? }
            }
            [FUNCTION_WRITES] => Effect::FunctionWrites(self.take_counted()?),
            [SCRIPT_TIME] => Effect::ScriptTime(u64::from_le_bytes(self.take()?)),
            _ => return Err(EntryError::Malformed("an effect of an unknown kind")),
        })
    }
}
