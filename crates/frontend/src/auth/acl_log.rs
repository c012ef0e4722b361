//! The commands and logins that ACL rules have refused: ACL LOG, the counts in INFO, and the audit line of a denied
//! call.

use std::sync::Arc;

use acl::{AclLog, Asker, Denied, LogReason, Reason, Refusal, User};
use commands::Spec;
use config::Config;
use parking_lot::Mutex;
use resp::{Arguments, Reply};
use shard::Revoked;

use crate::auth::audit::{AuditTrail, names_of_keys};
use crate::client::registry::{Client, Clients};

/// The node's ACL LOG, and the permission check for blocked clients.
pub(crate) struct AclRefusals {
    log: Mutex<AclLog>,
    clients: Arc<Clients>,
    config: Config,
    audit: Arc<AuditTrail>,
}

/// The client and the user of a refused command or login.
#[derive(Clone, Copy)]
pub(crate) struct RefusedClient<'a> {
    pub(crate) client: &'a Client,
    /// The name of the user. For a failed login, this is the name that the client sent.
    pub(crate) user: &'a [u8],
    pub(crate) asker: Asker,
}

/// A call that a user's rules have denied.
pub(crate) struct DeniedCall {
    reason: Reason,
    /// The name of the denied command, key or channel.
    object: Vec<u8>,
    command: String,
    keys: Vec<Vec<u8>>,
}

impl DeniedCall {
    pub(crate) fn new(refusal: Refusal, spec: &Spec, arguments: Arguments<'_>) -> Self {
        Self {
            reason: refusal.reason,
            object: refusal.object(spec, arguments),
            command: spec.name.to_ascii_lowercase(),
            keys: names_of_keys(spec, arguments).map(<[u8]>::to_vec).collect(),
        }
    }

    /// A call without key arguments that has met a forbidden key while it ran.
    pub(crate) fn while_running(spec: &Spec) -> Self {
        let command = spec.name.to_ascii_lowercase();
        Self { reason: Reason::Key, object: command.clone().into_bytes(), command, keys: Vec::new() }
    }
}

impl AclRefusals {
    /// The newest entries of ACL LOG.
    pub(crate) fn newest(&self, count: usize) -> Vec<acl::LoggedRefusal> {
        self.log.lock().newest(count)
    }

    pub(crate) fn new(clients: &Arc<Clients>, config: &Config, audit: &Arc<AuditTrail>) -> Self {
        Self { log: Mutex::default(), clients: Arc::clone(clients), config: config.clone(), audit: Arc::clone(audit) }
    }

    /// Records a refusal in ACL LOG. `object` is the name of the refused command, key or channel.
    pub(crate) fn record(&self, by: RefusedClient<'_>, reason: LogReason, object: &[u8], now_ms: u64) {
        let entries_max = usize::try_from(self.config.current().acllog_max_len).unwrap_or(usize::MAX);
        let RefusedClient { client, user, asker } = by;
        let client = client.log_line(now_ms);
        self.log.lock().record(&Denied { reason, asker, object, user, client: &client }, now_ms, entries_max);
    }

    /// Records a denied call in ACL LOG and in the audit log.
    pub(crate) fn record_denial(&self, by: RefusedClient<'_>, call: &DeniedCall, now_ms: u64) {
        self.record(by, LogReason::Call(call.reason), &call.object, now_ms);
        if self.audit.is_on() {
            let line = by.client.audit_line(now_ms, "refused").text("user", by.user).text("command", &call.command);
            let line = line.list("keys", call.keys.iter().map(Vec::as_slice));
            self.audit.add(line.text("result", "denied").text("error", "NOPERM"));
        }
    }

    /// Records a refusal of a command in a client's script. `script_audit.rs` writes its audit line.
    pub(crate) fn record_script_refusal(&self, client: u64, user: &User, reason: Reason, object: &[u8]) {
        let Some(client) = self.clients.get(client) else { return };
        // Use the time of the client's last activity, which is when it called the script.
        let now_ms = client.summary.lock().last_active_ms;
        let by = RefusedClient { client: &client, user: user.name(), asker: Asker::Script };
        self.record(by, LogReason::Call(reason), object, now_ms);
    }

    /// Checks whether a blocked client has lost the permission for its command. The check uses the node's newest users,
    /// because a session refreshes its own user only between commands.
    pub(crate) fn revoked(
        self: &Arc<Self>,
        client: u64,
        database: u8,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> Option<Revoked> {
        let (client, users) = (self.clients.get(client)?, self.config.users());
        let Some(user) = users.find(client.summary.lock().user_name()) else {
            // The user was deleted, so the connection is about to close.
            return Some(Revoked::unlogged("NOPERM the user was deleted"));
        };
        let refusal = user.check(spec, arguments, usize::from(database)).err()?;
        let error = refusal.error(user, spec, Asker::Client);
        let (acl_log, user, call) = (Arc::clone(self), Arc::clone(user), DeniedCall::new(refusal, spec, arguments));
        let log = move |now_ms| {
            let by = RefusedClient { client: &client, user: user.name(), asker: Asker::Client };
            acl_log.record_denial(by, &call, now_ms);
        };
        Some(Revoked { error, log: Box::new(log) })
    }

    /// Whether the client's user has been replaced since its session last loaded it.
    pub(crate) fn has_outdated_user(&self, client: &Client) -> bool {
        let (users, known) = (self.config.users(), client.summary.lock().user.clone());
        known.is_some_and(|known| users.find(known.name()).is_some_and(|user| !Arc::ptr_eq(user, &known)))
    }

    /// Runs ACL LOG.
    pub(crate) fn answer(&self, argument: Option<&[u8]>, now_ms: u64, reply: &mut Reply) {
        self.log.lock().answer(argument, now_ms, reply);
    }

    /// Returns the number of refusals of each kind, with the name of its INFO field.
    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        self.log.lock().counts().collect()
    }
}
