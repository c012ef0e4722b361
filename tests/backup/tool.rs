//! Runs the commands of `cairn-admin` that copy data.

use std::process::Command;

use crate::harness::Directory;

/// `cairn-admin` in a working directory of its own.
pub(crate) struct Tool(pub(crate) Directory);

impl Tool {
    pub(crate) fn new() -> Self {
        Self(Directory::new())
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-admin"));
        command.args(line.split(' ')).current_dir(self.0.path());
        command
    }

    #[track_caller]
    pub(crate) fn check(command: &mut Command, succeeds: bool, texts: &[&str]) -> String {
        let output = command.output().expect("it starts");
        let said = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        assert!(
            output.status.success() == succeeds && texts.iter().all(|text| said.contains(text)),
            "{command:?}\n{said}"
        );
        said
    }

    /// Runs a command that must succeed, and print these texts.
    #[track_caller]
    pub(crate) fn does(&self, line: &str, texts: &[&str]) -> String {
        Self::check(&mut self.command(line), true, texts)
    }

    /// Runs a command that must fail, and print these texts.
    #[track_caller]
    pub(crate) fn fails(&self, line: &str, texts: &[&str]) -> String {
        Self::check(&mut self.command(line), false, texts)
    }
}
