//! The ACL users of a standalone server. They are state of the shard, and its log replicates them. In a cluster the
//! topology holds the users.

use std::fmt;

use bytes::Bytes;
use resp::Arguments;

/// The reply when proposed users are not newer than the shard's, because another client has changed them.
pub const USERS_CHANGED: &str = "TRYAGAIN the users have changed";

/// All users, as one payload. They are replaced as a whole.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SharedUsers {
    /// Increases by one with each change; 0 if no command has changed the users.
    pub version: u64,
    /// The users as `acl::Users::to_stored` has written them. The shard does not interpret them.
    pub payload: Bytes,
}

impl SharedUsers {
    /// Reads the array of an entry that replaces the users.
    pub(crate) fn parse(words: Arguments<'_>) -> Option<Self> {
        let version = std::str::from_utf8(words.name()).ok()?.parse().ok()?;
        Some(Self { version, payload: Bytes::copy_from_slice(words.get(1)?) })
    }
}

/// Omits the users, because they contain password hashes.
impl fmt::Debug for SharedUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedUsers({}, {} bytes)", self.version, self.payload.len())
    }
}
