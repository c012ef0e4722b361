//! Why a call has failed.

use std::time::Duration;
use std::{fmt, io};

/// Only after [`Self::Refused`] may the connection be used again. The texts call the server "it".
#[derive(Debug)]
pub enum Error {
    /// The server's error reply.
    Refused(String),
    /// The server has sent nothing for this long.
    Silent(Duration),
    /// The server has not taken a command in time.
    NotReading,
    /// The server has closed the connection.
    Closed,
    /// The reply is not RESP.
    Malformed,
    /// The reply exceeds its limit.
    TooLong,
    /// The stream has failed.
    Io(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(line) => f.write_str(line),
            Self::Silent(time) => write!(f, "it was silent for {} s", time.as_secs()),
            Self::NotReading => f.write_str("it does not read"),
            Self::Closed => f.write_str("it has closed the connection"),
            Self::Malformed => f.write_str("it does not speak RESP"),
            Self::TooLong => f.write_str("its reply is too long"),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(error) => error,
            other => Self::other(other),
        }
    }
}
