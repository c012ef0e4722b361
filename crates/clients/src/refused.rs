//! What users were refused: ACL LOG, and the counts in INFO.

use std::sync::Arc;

use acl::{AclLog, Asker, Denied, LogReason, Reason, User};
use config::Config;
use parking_lot::Mutex;
use resp::Reply;

use crate::clients::{Client, Clients};

/// See the module.
pub(crate) struct Refused {
    log: Mutex<AclLog>,
    clients: Arc<Clients>,
    config: Config,
}

/// Who was refused something.
#[derive(Clone, Copy)]
pub(crate) struct By<'a> {
    pub(crate) client: &'a Client,
    /// The name of the user; of a failed login the name that was given.
    pub(crate) user: &'a [u8],
    pub(crate) asker: Asker,
}

impl Refused {
    /// The newest entries of ACL LOG.
    pub(crate) fn newest(&self, count: usize) -> Vec<acl::LoggedRefusal> {
        self.log.lock().newest(count)
    }

    pub(crate) fn new(clients: &Arc<Clients>, config: &Config) -> Self {
        Self { log: Mutex::default(), clients: Arc::clone(clients), config: config.clone() }
    }

    /// Notes a refusal. `object` is the name of what was refused.
    pub(crate) fn note(&self, by: By<'_>, reason: LogReason, object: &[u8], now_ms: u64) {
        let entries_max = usize::try_from(self.config.current().acllog_max_len).unwrap_or(usize::MAX);
        let By { client, user, asker } = by;
        let client = client.log_line(now_ms);
        self.log.lock().record(&Denied { reason, asker, object, user, client: &client }, now_ms, entries_max);
    }

    /// Notes what the script of a client was refused.
    pub(crate) fn note_script(&self, client: u64, user: &User, reason: Reason, object: &[u8]) {
        let Some(client) = self.clients.get(client) else { return };
        // The script was called at that time.
        let now_ms = client.summary.lock().last_active_ms;
        let by = By { client: &client, user: user.name(), asker: Asker::Script };
        self.note(by, LogReason::Call(reason), object, now_ms);
    }

    /// Runs ACL LOG.
    pub(crate) fn answer(&self, argument: Option<&[u8]>, now_ms: u64, reply: &mut Reply) {
        self.log.lock().answer(argument, now_ms, reply);
    }

    /// How often each kind of access was refused, by the names that INFO has for them.
    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        self.log.lock().counts().collect()
    }
}
