//! What a client has presented to log in.

use acl::{PasswordHash, Users};

/// It is recorded only while the node's users are provisional, and checked again once the node has caught up.
#[derive(Clone)]
pub(crate) enum Credential {
    /// The client has not logged in, which is enough while `default` needs no password.
    None,
    Password(PasswordHash),
    Certificate,
}

impl Credential {
    /// Whether these users would accept the login under this name.
    pub(crate) fn is_accepted(&self, users: &Users, name: &[u8]) -> bool {
        match self {
            Self::None => users.needs_no_login(),
            Self::Password(hash) => users.find(name).is_some_and(|user| user.accepts_hash(hash)),
            Self::Certificate => users.find(name).is_some_and(|user| user.is_on()),
        }
    }
}
