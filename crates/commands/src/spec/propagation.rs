//! How replicas of Redis get the changes of a command. `feed.rs` encodes them, and says when a row may change.

use keyspace::Semantics;

/// How a command is propagated.
#[derive(Clone, Copy)]
pub(crate) enum Propagation {
    /// The command is not propagated.
    Nothing,
    /// As it is. It must have the same effect on every server with the same data, and Redis 6.2 must know it.
    Verbatim,
    /// Verbatim, even if no key has changed.
    Always,
    /// Verbatim, but cut off after this many arguments.
    First(usize),
    /// Under this other command name, and cut off after this many arguments.
    Renamed(&'static str, usize),
    /// As the absolute expiry times of the changed keys.
    Expiry,
    /// As this pop, with one key and a count. The pair has a word that may follow the keys, and the pop for that case.
    Popped(&'static str, Option<(&'static str, &'static str)>),
    /// With the arguments that a module has changed.
    Rewritten(module_api::Rewrite),
    /// As an SREM of the members that the reply lists.
    Members,
    Fields(ChangedFields),
    Stream(StreamChange),
    /// As the value of each key that has changed.
    Value,
}

impl Propagation {
    /// What applies under these semantics. Under V2, the options of stream commands reach the replicas.
    pub(crate) fn under(self, semantics: Semantics) -> Self {
        match self {
            Self::First(_) | Self::Stream(StreamChange::CreateGroup) if semantics >= Semantics::V2 => Self::Verbatim,
            _ => self,
        }
    }
}

/// How a hash command names its fields.
#[derive(Clone, Copy)]
pub(crate) enum ChangedFields {
    /// The single field after the key, which has a new value.
    One,
    /// `FIELDS count field ...`: the fields have new expiry times, or were deleted.
    Timed,
    /// `FIELDS count field value ...`: the fields have new values.
    Set,
}

/// What a command does to a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamChange {
    CreateGroup,
    Add,
    Trim,
    ReadGroup,
    Claim,
    AutoClaim,
}
