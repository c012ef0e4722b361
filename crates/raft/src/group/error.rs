//! The errors of a group, and their texts.

use std::io;

use openraft::ConfigError;
use openraft::errors::{Fatal, RaftError};

use crate::bindings::types::Types;
use crate::member::Member;

/// Why an operation on the Raft group, such as a membership change, failed or has an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupError {
    /// This replica is not the leader. Contains the leader, if one is known. Nothing was changed.
    NotLeader(Option<Member>),
    /// Another membership change is still in progress. Nothing was changed.
    InProgress,
    /// The change is not possible; the text says why. Nothing was changed.
    Refused(String),
    /// The change was started and may or may not take effect.
    Unknown,
    /// The group has stopped; the text says why.
    Stopped(String),
}

impl std::fmt::Display for GroupError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotLeader(_) => f.write_str("this replica does not lead"),
            Self::InProgress => f.write_str("another change is under way"),
            Self::Refused(why) => f.write_str(why),
            Self::Unknown => f.write_str("it may or may not take effect"),
            Self::Stopped(why) => write!(f, "the group stopped: {why}"),
        }
    }
}

impl std::error::Error for GroupError {}

pub(super) fn stopped(fatal: &Fatal<Types>) -> GroupError {
    GroupError::Stopped(describe_fatal(fatal))
}

pub(super) fn not_opened(error: &RaftError<Types, ConfigError>) -> io::Error {
    match error {
        RaftError::Fatal(fatal) => io::Error::other(describe_fatal(fatal)),
        RaftError::APIError(invalid) => io::Error::new(io::ErrorKind::InvalidInput, invalid.to_string()),
    }
}

/// The text of the error that has stopped a group. openraft puts debug output in front of the errors of our storage,
/// and has no other way to reach them.
pub(super) fn describe_fatal(fatal: &Fatal<Types>) -> String {
    let text = fatal.to_string();
    let io_error = format!("{}: ", std::any::type_name::<io::Error>());
    text.split_once(&io_error).map_or(text.as_str(), |(_, ours)| ours).to_owned()
}

pub(super) fn refused(why: &str) -> GroupError {
    GroupError::Refused(why.to_owned())
}
