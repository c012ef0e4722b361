//! The error of a module's command.

use std::borrow::Cow;
use std::fmt;

use keyspace::DataError;

/// What a handler returns. `Ok`: its reply is written. `Err`: nothing was changed.
pub type Outcome<T = ()> = Result<T, Error>;

/// The text of an error reply. Unlike a [`resp::ErrorLine`] it need not begin with a code, because many errors of Redis's
/// modules do not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(Cow<'static, str>);

impl Error {
    /// An error with this text.
    pub fn new(text: String) -> Self {
        Self(text.into())
    }

    /// An error with the code `ERR`.
    pub fn err(message: impl fmt::Display) -> Self {
        Self::new(format!("ERR {message}"))
    }
}

impl From<&'static str> for Error {
    fn from(text: &'static str) -> Self {
        Self(text.into())
    }
}

/// The reply for [`DataError::NoMemory`].
pub const NO_MEMORY: &str = "OOM the command needs more memory than the node has free";

/// Stands for [`DataError::TooSlow`]. No client gets it, because the command runs again on another thread.
pub const TOO_SLOW: &str = "ERR the command is too slow to run here";

impl From<DataError> for Error {
    fn from(error: DataError) -> Self {
        match error {
            DataError::NoMemory => return NO_MEMORY.into(),
            DataError::TooSlow => return TOO_SLOW.into(),
            _ => (),
        }
        debug_assert_eq!(error, DataError::WrongType, "no other error comes from a key of a module");
        "WRONGTYPE Operation against a key holding the wrong kind of value".into()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
