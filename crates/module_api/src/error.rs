//! The error of a module's command.

use std::borrow::Cow;
use std::fmt;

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

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
