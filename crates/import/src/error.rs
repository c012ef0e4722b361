//! Why a copy has stopped, and why a file was not imported.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// The hint at the end of every error about unsupported data.
pub(crate) const SKIP_HINT: &str = "To load the rest without it, use --skip-unsupported (cairn-admin import) or the \
                                  directive import-skip-unsupported yes";

/// Why a copy has stopped. Its text is for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyError {
    /// A server has answered a command with an error.
    Refused {
        /// The server.
        address: String,
        /// The name of the command.
        command: String,
        /// The error reply.
        reply: String,
    },
    /// A connection is lost.
    Lost(String),
    /// The operator has pressed Ctrl-C.
    Interrupted,
    /// The copy cannot succeed, for this reason.
    Failed(String),
}

impl CopyError {
    /// Whether the user lacks a permission.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Refused { reply, .. } if reply.starts_with("NOPERM"))
    }
}

impl From<String> for CopyError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

impl From<&str> for CopyError {
    fn from(why: &str) -> Self {
        Self::Failed(why.to_owned())
    }
}

impl fmt::Display for CopyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused { address, command, reply } => write!(f, "{address} refuses {command}: {reply}"),
            Self::Interrupted => f.write_str("interrupted by Ctrl-C or SIGTERM"),
            Self::Lost(why) | Self::Failed(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for CopyError {}

/// An error that stops the reading of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportError {
    /// The file.
    pub file: PathBuf,
    /// The offset in the file, if the error has one.
    pub offset: Option<u64>,
    /// What is wrong.
    pub why: String,
}

impl ImportError {
    /// Builds an error about the whole file.
    pub(crate) fn of_file(file: &Path, why: impl Into<String>) -> Self {
        Self { file: file.to_owned(), offset: None, why: why.into() }
    }

    /// Builds the error for a file that cannot be read.
    pub(crate) fn of_io(file: &Path, error: &io::Error) -> Self {
        Self::of_file(file, format!("it cannot be read: {error}"))
    }

    /// Builds an error at an offset in the file.
    pub fn at(file: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self { file: file.to_owned(), offset: Some(offset), why: why.into() }
    }
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(offset) = self.offset {
            write!(f, ", at byte {offset}")?;
        }
        write!(f, ": {}", self.why)
    }
}

impl std::error::Error for ImportError {}
