//! The inputs of a module's command, and the [`Host`] that runs the commands that it calls.

use resp::{Arguments, Reply};

/// One execution of a module's command.
pub struct Run<'a> {
    /// The command, as the client sent it.
    pub arguments: Arguments<'a>,
    /// The selected database.
    pub database: u8,
    /// The fuel that the command may spend. The run subtracts what it has spent.
    pub fuel: &'a mut u64,
}

/// The host has ended the command, and knows why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Halted;

/// Why a command has no reply. The caller must undo its writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The host has ended the command.
    Halted,
    /// The module has a bug, or has exceeded a limit. Holds the cause, as a clause such as "it divides by zero".
    Failed(String),
}

impl Stop {
    pub(crate) fn failed(cause: impl Into<String>) -> Self {
        Self::Failed(cause.into())
    }
}

impl From<Halted> for Stop {
    fn from(_: Halted) -> Self {
        Self::Halted
    }
}

/// The severity of a log line. The variants are named like the values of the `loglevel` directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the directive")]
pub enum LogLevel {
    Debug,
    Verbose,
    Notice,
    Warning,
}

/// What a module can reach outside of its memory.
pub trait Host {
    /// Runs a command. Appends exactly one reply, which may be an error, in the protocol that `reply` is set to.
    ///
    /// # Errors
    /// If the module's command must end.
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halted>;

    /// Is called periodically while the module computes.
    ///
    /// # Errors
    /// If the module's command must end.
    fn poll(&mut self) -> Result<(), Halted>;

    /// A seed for the module's random numbers.
    fn seed(&mut self) -> u64;

    /// Writes a line to the server's log.
    fn log(&mut self, level: LogLevel, message: &[u8]);
}
