//! The inputs of a script execution: its code, its arguments and limits, and the [`Host`] that runs its commands.

use crate::libraries::Libraries;
use resp::{Arguments, Reply};
use std::fmt;
use std::rc::Rc;

/// One execution of a script or a function.
#[derive(Clone)]
pub struct Run<'a> {
    /// The script or function to run.
    pub code: Code<'a>,
    /// `KEYS`, or the first argument of a function.
    pub keys: &'a [&'a [u8]],
    /// `ARGV`, or the second argument of a function.
    pub arguments: &'a [&'a [u8]],
    /// The time of the log entry in milliseconds since 1970. `os.clock` starts at this time.
    pub now_ms: u64,
    /// The version of the language and its libraries.
    pub dialect: Dialect,
    /// The seed of `math.random`, until the script calls `math.randomseed`. [`Dialect::V1`] ignores it.
    pub seed: u64,
    /// How many VM steps the script may take. If it takes more, it is halted with [`Halt::OverBudget`].
    pub steps_max: u64,
    /// Lowers the engine's memory limit for this run, and limits the compiler. Only [`Dialect::V3`] and dry runs heed
    /// it.
    pub memory_bytes_max: usize,
    /// The run tries a script that replicas will run. It gives their result, or halts.
    pub is_dry_run: bool,
    /// Whether a function sees the variables of its library as the last such run in this engine has left them.
    /// Otherwise it sees them as they are after loading. Only [`Dialect::V3`] heeds it.
    pub keeps_variables: bool,
    /// A callback that is polled every 256 steps (4096 in V1 and V2) and may halt the script. A run that replicas repeat
    /// has none, because its result may depend on the clock and on SCRIPT KILL.
    pub watch: Option<Rc<dyn Fn() -> Option<Halt>>>,
}

/// The version of the Lua language and libraries that scripts see. The format of a log entry selects the dialect, so an
/// entry replays to the same data in every release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The dialect for log entries of formats 2 and 3. Its results and its step counts never change.
    V1,
    /// The dialect for log entries of formats 4 to 6. Its results and its step counts never change.
    V2,
    /// The dialect for runs that no replica repeats. It accepts the sources of both others, and may change.
    V3,
}

/// The script or function to run.
#[derive(Clone, Copy)]
pub enum Code<'a> {
    /// The body of EVAL.
    Script {
        /// The SHA-1 of the body as 40 lower-case hexadecimal digits. It is the cache key of the compiled script.
        hash: &'a str,
        /// The script's source, with its `#!` line if it has one.
        body: &'a [u8],
    },
    /// A function of a library, for FCALL.
    Function {
        /// The libraries of the shard.
        libraries: &'a Libraries,
        /// The function's name, as the client spelled it.
        name: &'a [u8],
    },
}

/// Why a script was halted. `pcall` cannot catch a halt, and the script has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    /// A script that runs as a read tries to write. Only the [`Host`] raises this.
    Writes,
    /// The script took more steps than [`Run::steps_max`], or the commands that it called cost too much.
    OverBudget,
    /// The script needs more memory than the VM may have.
    OutOfMemory,
    /// SCRIPT KILL or FUNCTION KILL stopped the script.
    Killed,
    /// A script that runs as a read has used up its time slice, so it must run elsewhere.
    Slow,
    /// The script needs a key that is locked, or on another shard. Only the [`Host`] raises this.
    KeyUnavailable,
    /// The command of a loaded module has failed. Only the [`Host`] raises this, and knows the cause.
    ModuleFailed,
}

/// Runs the commands that a script calls.
pub trait Host {
    /// Runs a command for the script. Appends exactly one reply, which may be an error, in the protocol that `reply` is
    /// set to.
    ///
    /// # Errors
    ///
    /// If the script must halt. Then the reply is not read.
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt>;

    /// Whether the caller may run this command (`redis.acl_check_cmd`); `None` if there is no such command.
    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool>;

    /// Is called after a script that has used `math.random`. With another seed, that script might call other commands.
    fn record_random_use(&mut self) {}

    /// Whether the VM calls [`Self::pause`].
    fn pauses(&self) -> bool {
        false
    }

    /// Is called after each poll of [`Run::watch`], so that a host on a coroutine can let other work run.
    ///
    /// # Errors
    ///
    /// If the script must halt.
    fn pause(&mut self) -> Result<(), Halt> {
        Ok(())
    }

    /// Writes a line to the server's log (`redis.log`).
    fn log(&mut self, level: LogLevel, message: &[u8]);
}

/// The severity of a log line. The variants are named like the values of the `loglevel` directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`, 0.
    Debug,
    /// `redis.LOG_VERBOSE`, 1.
    Verbose,
    /// `redis.LOG_NOTICE`, 2.
    Notice,
    /// `redis.LOG_WARNING`, 3.
    Warning,
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Writes => "the script writes",
            Self::OverBudget => "the script is over its budget",
            Self::OutOfMemory => "the script is out of memory",
            Self::Killed => "the script was killed",
            Self::Slow => "the script is too slow to run here",
            Self::KeyUnavailable => "a key of the script is not available",
            Self::ModuleFailed => "the command of a module has failed",
        })
    }
}

impl std::error::Error for Halt {}
