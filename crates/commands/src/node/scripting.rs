//! The command table rows of the script and function commands, and the arguments of a script call. The `shard` crate
//! runs the scripts, because a script that writes is part of a log entry.

use std::ops::Range;

use resp::Arguments;
use sha1::{Digest as _, Sha1};

use crate::args::Args;
use crate::error::CommandError;
use crate::spec::{Arity::*, Flags, KeySpecFlags, Keys, ReplyMerge, Spec};

/// A command about scripts or functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptCommand {
    /// `EVAL script numkeys [key ...] [arg ...]`, and the commands that are called in the same way.
    Run(ScriptRun),
    /// `SCRIPT LOAD script`
    Load,
    /// `SCRIPT FLUSH [ASYNC | SYNC]`
    Flush,
    /// `SCRIPT EXISTS sha1 [sha1 ...]`
    Exists,
    /// `SCRIPT SHOW sha1`
    Show,
    /// `SCRIPT KILL`
    Kill,
    /// `SCRIPT DEBUG YES | SYNC | NO`
    Debug,
    /// `SCRIPT HELP`
    Help,
    /// `FUNCTION LOAD [REPLACE] function-code`
    FunctionLoad,
    /// `FUNCTION DELETE library-name`
    FunctionDelete,
    /// `FUNCTION FLUSH [ASYNC | SYNC]`
    FunctionFlush,
    /// `FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]`
    FunctionRestore,
    /// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`
    FunctionList,
    /// `FUNCTION DUMP`
    FunctionDump,
    /// `FUNCTION STATS`
    FunctionStats,
    /// `FUNCTION KILL`
    FunctionKill,
    /// `FUNCTION HELP`
    FunctionHelp,
}

/// How a command such as EVAL or FCALL identifies its script, and whether the script may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScriptRun {
    /// Whether the first argument is the script's body, its SHA-1, or a function name.
    pub by: ScriptName,
    /// Whether the script may only read.
    pub is_read_only: bool,
}

/// How the first argument of EVAL, EVALSHA or FCALL identifies the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptName {
    /// The script itself.
    Body,
    /// The SHA-1 of a script, as 40 hexadecimal digits.
    Hash,
    /// The name of a function of a library.
    Function,
    /// No argument names the code: the command is that of a loaded module.
    Module,
}

impl ScriptCommand {
    const fn run(by: ScriptName, is_read_only: bool) -> Self {
        Self::Run(ScriptRun { by, is_read_only })
    }

    /// Whether the command runs a script.
    pub const fn is_run(self) -> bool {
        matches!(self, Self::Run(_))
    }

    /// Whether the command goes through the shard's log: it runs a script that may write, or it changes the script
    /// cache.
    pub const fn is_logged(self) -> bool {
        matches!(self, Self::Run(ScriptRun { is_read_only: false, .. }) | Self::Load | Self::Flush)
    }
}

/// The arguments of a command that runs a script.
#[derive(Clone, Copy)]
pub struct ScriptCall<'a> {
    /// The script, its hash, or the name of a function or of a module's command.
    pub name: &'a [u8],
    /// The whole command.
    pub arguments: Arguments<'a>,
    /// The position of the first key, the position after the keys, and the step.
    keys: (usize, usize, usize),
}

/// The position of the first key.
const FIRST_KEY: usize = 3;

impl<'a> ScriptCall<'a> {
    /// Parses the arguments of a call. The caller has checked the arity.
    pub fn parse(spec: &Spec, arguments: Arguments<'a>) -> Result<Self, CommandError> {
        if spec.loaded.is_some() {
            let keys = spec.keys(arguments).map_or((0, 0, 1), |keys| (keys.next, keys.end, keys.step));
            return Ok(Self { name: arguments.name(), arguments, keys });
        }
        let mut args = Args::new(arguments, 1);
        let (name, count) = (args.bytes()?, args.integer());
        let is_function = arguments.name().get(..5).is_some_and(|name| name.eq_ignore_ascii_case(b"fcall"));
        let count = count.map_err(|why| if is_function { CommandError::BadKeyCount } else { why })?;
        let key_count = usize::try_from(count).map_err(|_| CommandError::NegativeKeyCount)?;
        if key_count > args.remaining() {
            return Err(CommandError::TooFewKeys);
        }
        Ok(Self { name, arguments, keys: (FIRST_KEY, FIRST_KEY + key_count, 1) })
    }

    /// The script's KEYS.
    pub fn keys(self) -> impl ExactSizeIterator<Item = &'a [u8]> {
        let (first, end, step) = self.keys;
        self.between(first..end).step_by(step)
    }

    /// The script's ARGV.
    pub fn values(self) -> impl ExactSizeIterator<Item = &'a [u8]> {
        self.between(self.keys.1..self.arguments.len())
    }

    fn between(self, positions: Range<usize>) -> impl ExactSizeIterator<Item = &'a [u8]> {
        positions.map(move |position| {
            self.arguments.get(position).expect("the number of keys was compared with the arguments")
        })
    }
}

/// Computes the SHA-1 that identifies a script in EVALSHA.
pub fn script_hash(body: &[u8]) -> [u8; 20] {
    Sha1::digest(body).into()
}

const KEYS: Keys = Keys::Counted { count: 2, also: None };
const RUN: Flags = Flags::NOSCRIPT.with(Flags::STALE).with(Flags::SKIP_MONITOR).with(Flags::NO_MANDATORY_KEYS);
const ANY: &[KeySpecFlags] = &[KeySpecFlags::RW.with(KeySpecFlags::ACCESS).with(KeySpecFlags::UPDATE)];
const READ: &[KeySpecFlags] = &[KeySpecFlags::RO.with(KeySpecFlags::ACCESS)];
const TABLE: Flags = Flags::NOSCRIPT.with(Flags::STALE);
const ALWAYS: Flags = Flags::LOADING.with(Flags::STALE);
const KILLS: Flags = Flags::NOSCRIPT.with(Flags::ALLOW_BUSY);
const CHANGES: Flags = Flags::NOSCRIPT.with(Flags::WRITES);
const ADDS: Flags = CHANGES.with(Flags::DENYOOM);

const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];
const ONE_SHARD: &[&str] = &["request_policy:all_shards", "response_policy:one_succeeded"];
const ALL_KNOW: &[&str] = &["request_policy:all_shards", "response_policy:agg_logical_and"];
const ANYWHERE: &[&str] = &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"];

const fn run(name: &'static str, by: ScriptName, is_read_only: bool, summary: &'static str) -> Spec {
    let uses = if is_read_only { READ } else { ANY };
    Spec::script(name, AtLeast(3), ScriptCommand::run(by, is_read_only), summary).with_keys(KEYS).flags(RUN).uses(uses)
}

#[rustfmt::skip]
pub(crate) const COMMANDS: &[Spec] = &[
    run("EVAL",       ScriptName::Body,     false, "Runs a script."),
    run("EVALSHA",    ScriptName::Hash,     false, "Runs a script that the server knows, by its SHA-1."),
    run("EVAL_RO",    ScriptName::Body,     true,  "Runs a script that only reads."),
    run("EVALSHA_RO", ScriptName::Hash,     true,  "Runs a script that the server knows and that only reads."),
    run("FCALL",      ScriptName::Function, false, "Calls a function."),
    run("FCALL_RO",   ScriptName::Function, true,  "Calls a function that only reads."),

    Spec::container("SCRIPT", "About scripts."),
    Spec::script("SCRIPT|LOAD",   Exactly(3), ScriptCommand::Load,   "Makes a script known, and returns its SHA-1.").flags(TABLE).tips(ALL_NODES).on_all_shards(ReplyMerge::Last),
    Spec::script("SCRIPT|FLUSH",  AtLeast(2), ScriptCommand::Flush,  "Forgets all scripts.").flags(TABLE).tips(ALL_NODES).on_all_shards(ReplyMerge::Last),
    // The proxy's EVALSHA finds a script that any shard has cached.
    Spec::script("SCRIPT|EXISTS", AtLeast(3), ScriptCommand::Exists, "Tells which scripts the server knows.").flags(TABLE).tips(ALL_KNOW).on_all_shards(ReplyMerge::Greatest),
    Spec::script("SCRIPT|SHOW",   Exactly(3), ScriptCommand::Show,   "Returns a script by its SHA-1.").flags(TABLE).on_all_shards(ReplyMerge::AnySuccess),
    Spec::script("SCRIPT|KILL",   Exactly(2), ScriptCommand::Kill,   "Ends the running script, and undoes its writes.").flags(KILLS).tips(ONE_SHARD).on_all_shards(ReplyMerge::AnySuccess),
    Spec::script("SCRIPT|DEBUG",  AtLeast(3), ScriptCommand::Debug,  "Sets how the next scripts are debugged.").flags(Flags::NOSCRIPT),
    Spec::script("SCRIPT|HELP",   Exactly(2), ScriptCommand::Help,   "Lists the subcommands.").flags(ALWAYS),

    Spec::container("FUNCTION", "About functions."),
    Spec::script("FUNCTION|LOAD",    AtLeast(3), ScriptCommand::FunctionLoad,    "Adds a library of functions.").flags(ADDS).tips(ALL_SHARDS),
    Spec::script("FUNCTION|DELETE",  Exactly(3), ScriptCommand::FunctionDelete,  "Deletes a library and its functions.").flags(CHANGES).tips(ALL_SHARDS),
    Spec::script("FUNCTION|FLUSH",   AtLeast(2), ScriptCommand::FunctionFlush,   "Deletes all libraries.").flags(CHANGES).tips(ALL_SHARDS),
    Spec::script("FUNCTION|RESTORE", AtLeast(3), ScriptCommand::FunctionRestore, "Adds the libraries of a dump.").flags(ADDS).tips(ALL_SHARDS),
    Spec::script("FUNCTION|LIST",    AtLeast(2), ScriptCommand::FunctionList,    "Lists the libraries.").flags(Flags::NOSCRIPT).tips(&["nondeterministic_output_order"]),
    Spec::script("FUNCTION|DUMP",    Exactly(2), ScriptCommand::FunctionDump,    "Returns all libraries as bytes for RESTORE.").flags(Flags::NOSCRIPT),
    Spec::script("FUNCTION|STATS",   Exactly(2), ScriptCommand::FunctionStats,   "Returns what is running, and counts of libraries and functions.").flags(KILLS).tips(ANYWHERE),
    Spec::script("FUNCTION|KILL",    Exactly(2), ScriptCommand::FunctionKill,    "Ends the running function, and undoes its writes.").flags(KILLS).tips(ONE_SHARD).on_all_shards(ReplyMerge::AnySuccess),
    Spec::script("FUNCTION|HELP",    Exactly(2), ScriptCommand::FunctionHelp,    "Lists the subcommands.").flags(ALWAYS),
];

#[cfg(test)]
mod tests {
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;

    fn call(line: &str) -> Result<(usize, usize), String> {
        let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
        write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
        let call = ScriptCall::parse(&COMMANDS[0], parse_stored(&bytes, &mut ranges).expect("a command"));
        call.map(|call| (call.keys().len(), call.values().len())).map_err(|error| error.to_string())
    }

    #[test]
    fn keys_are_counted_and_the_rest_are_values() {
        assert_eq!(call("EVAL x 2 a b c"), Ok((2, 1)));
        assert_eq!(call("EVAL x 0"), Ok((0, 0)));
        assert_eq!(call("EVAL x 1"), Err("ERR Number of keys can't be greater than number of args".into()));
        assert_eq!(call("EVAL x -1 a"), Err("ERR Number of keys can't be negative".into()));
        assert_eq!(call("EVAL x y a"), Err("ERR value is not an integer or out of range".into()));
    }
}
