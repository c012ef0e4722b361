//! Temporary logins for the backups that nodes write.
//!
//! A backup connects to the leader of every shard as a client. After ACL SETUSER no node knows a password, only its
//! hash. So the node that runs the backup draws a login, and sends it to its peers for as long as the backup runs. The
//! login may run only SHARDCOPY, and is never stored.

use std::sync::Arc;

use acl::User;
use admin_api::JobLogin;
use parking_lot::Mutex;

/// How long a login is accepted after it was last sent.
const VALID_NS: u64 = 30_000_000_000;
const LOGINS_MAX: usize = 32;

/// The users of the backups that are running, each with its expiry by the monotonic clock.
#[derive(Default)]
pub(crate) struct JobLogins(Mutex<Vec<(Arc<User>, u64)>>);

impl JobLogins {
    /// Adds or renews a login.
    pub(crate) fn admit(&self, login: &JobLogin, now_ns: u64) -> Result<(), &'static str> {
        const MALFORMED: &str = "ERR the login of a backup is malformed";
        let is_word = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_word(&login.user) || !is_word(&login.password) {
            return Err(MALFORMED);
        }
        let line = format!("user {} on >{} +shardcopy", login.user, login.password);
        let user = User::stored(line.as_bytes()).map_err(|_| MALFORMED)?;
        let mut all = self.0.lock();
        all.retain(|(other, _)| other.name() != user.name());
        all.truncate(LOGINS_MAX - 1);
        all.insert(0, (Arc::new(user), now_ns + VALID_NS));
        Ok(())
    }

    /// The user with this name, unless its login has expired.
    pub(crate) fn find(&self, name: &[u8], now_ns: u64) -> Option<Arc<User>> {
        let all = self.0.lock();
        all.iter().find(|(user, until_ns)| user.name() == name && now_ns < *until_ns).map(|(user, _)| Arc::clone(user))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_restricted_and_expires() {
        let logins = JobLogins::default();
        let login = |password: &str| JobLogin { user: "backup-1".into(), password: password.into() };
        assert!(logins.admit(&login("secret +@all"), 0).is_err());
        logins.admit(&login("secret"), 0).unwrap();
        let user = logins.find(b"backup-1", VALID_NS - 1).unwrap();
        assert!(user.accepts(b"secret") && !user.accepts(b""));
        assert!(user.line().ends_with(b"-@all +shardcopy"));
        assert!(logins.find(b"backup-1", VALID_NS).is_none() && logins.find(b"default", 0).is_none());
    }
}
