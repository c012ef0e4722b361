//! Gives a script the same command names as a client has after `rename-command`. Its host gets the original names.

use commands::Renames;
use resp::{ArgumentRanges, Arguments, Reply};
use scripting::{Halt, Host, LogLevel};

use super::rules::UNKNOWN_COMMAND;

/// Translates the calls of a script for its host.
pub(crate) struct RenamingHost<'a> {
    host: &'a mut dyn Host,
    renames: &'a Renames,
    is_dry_run: bool,
    /// A dry run was halted, because the script has called a command that is renamed.
    pub(crate) has_halted: bool,
}

impl<'a> RenamingHost<'a> {
    /// After a dry run, every replica runs the script with the original names. So such a run halts at any name that
    /// `rename-command` has changed.
    pub(crate) fn new(host: &'a mut dyn Host, renames: &'a Renames, is_dry_run: bool) -> Self {
        Self { host, renames, is_dry_run, has_halted: false }
    }
}

/// Calls `with` for the command under another name.
pub(super) fn with_name<T>(name: &[u8], command: Arguments<'_>, with: impl FnOnce(Arguments<'_>) -> T) -> T {
    if name == command.name() {
        return with(command);
    }
    let mut raw = Vec::new();
    resp::write_command(&mut raw, [name].into_iter().chain(command.iter().skip(1)).collect::<Vec<_>>());
    with(resp::parse_stored(&raw, &mut ArgumentRanges::default()).expect("just written"))
}

impl Host for RenamingHost<'_> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        match self.renames.original_name(command.name()) {
            original if self.is_dry_run && original != Some(command.name()) => {
                self.has_halted = true;
                Err(Halt::OverBudget)
            }
            Some(original) => with_name(original, command, |command| self.host.call(command, reply)),
            None => {
                reply.error(UNKNOWN_COMMAND);
                Ok(())
            }
        }
    }

    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool> {
        let name = if self.is_dry_run { command.name() } else { self.renames.original_name(command.name())? };
        with_name(name, command, |command| self.host.may_run(command))
    }

    fn record_random_use(&mut self) {
        self.host.record_random_use();
    }

    fn pauses(&self) -> bool {
        self.host.pauses()
    }

    fn pause(&mut self) -> Result<(), Halt> {
        self.host.pause()
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        self.host.log(level, message);
    }
}
