//! Checks passwords and the user's permissions, and records refusals.

use acl::{Asker, LogReason, PasswordHash, Refusal};
use commands::{Flags, Handler, NodeCommand, Spec};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, Reply};

use super::login::{Login, users_now};
use crate::auth::acl_log::{DeniedCall, RefusedClient};
use crate::client::credential::Credential;
use crate::session::Session;
use crate::session::record::audit::audit_login;
use crate::session::rejection::Rejection;
use crate::session::transaction::MultiState;
use crate::session::transaction::queue::stored;

fn runs_script(spec: &Spec) -> bool {
    matches!(spec.handler, Handler::Script(command) if command.is_run())
}

pub(crate) const WRONGPASS: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl Session {
    /// Logs the client in, if name and password are right. `command` is the name of the command, as it was sent.
    pub(crate) fn log_in(&mut self, user: &[u8], password: &[u8], command: &[u8]) -> bool {
        // Ask BEFORE the users are read, which may be replaced meanwhile.
        let early = self.node.control.has_provisional_users().then(|| Credential::Password(PasswordHash::of(password)));
        let (version, users) = users_now(&self.node);
        let of_job = || self.node.auth.job_logins.find(user, self.node.clock.monotonic_ns());
        let found = users.log_in(user, password).cloned().or_else(|| of_job().filter(|job| job.accepts(password)));
        match &found {
            Some(user) => self.login.become_user(&self.client, user, version, early),
            None => self.record_failed_login(user, LogReason::Login, command, asker_of(&self.multi)),
        }
        audit_login(&self.node, &self.client, user, "password", found.is_some());
        if found.is_none() {
            self.login.record_failure(&self.node);
        }
        found.is_some()
    }

    /// Logs the client in by its TLS certificate, without a password. `names` are the user names in the certificate;
    /// the first one that exists and is enabled is used.
    pub(crate) fn log_in_certified(&mut self, names: &[String]) {
        let early = self.node.control.has_provisional_users().then_some(Credential::Certificate);
        let (version, users) = users_now(&self.node);
        match (users.log_in_certified(names), names.last()) {
            (Some(user), _) => {
                self.login.become_user(&self.client, user, version, early);
                audit_login(&self.node, &self.client, user.name(), "certificate", true);
            }
            (None, Some(name)) => {
                self.record_failed_login(name.as_bytes(), LogReason::Certificate, b"tls-cert", Asker::Client);
                audit_login(&self.node, &self.client, name.as_bytes(), "certificate", false);
            }
            (None, None) => (),
        }
    }

    fn record_failed_login(&self, user: &[u8], reason: LogReason, object: &[u8], asker: Asker) {
        self.publish_summary();
        let by = RefusedClient { client: &self.client, user, asker };
        self.node.auth.acl_log.record(by, reason, object, self.node.clock.wall_ms());
    }

    /// Checks the user's permission for a command, and returns the rejection if there is one. If `is_repeated` is set,
    /// the refusal is not recorded, because the command will be checked again before the client gets the
    /// error.
    #[inline]
    pub(crate) fn user_refusal(&self, spec: &Spec, arguments: Arguments<'_>, is_repeated: bool) -> Option<Rejection> {
        // The proxy has checked a backend connection's commands before it forwarded them. But a blocking command is
        // sent again after a failover or a slot migration, perhaps long after that check. And a script runs with this
        // node's rules: if they deny a declared key, the script must not begin.
        let needs_check = || (spec.waits.is_some() || runs_script(spec)) && !self.multi.is_open();
        let is_checked = || self.client.is_backend() && !needs_check();
        match self.login.user().is_unrestricted() || is_checked() {
            true => None,
            false => self.refusal_by_rules(spec, arguments, is_repeated),
        }
    }

    fn refusal_by_rules(&self, spec: &Spec, arguments: Arguments<'_>, is_repeated: bool) -> Option<Rejection> {
        let (user, is_queued) = (self.login.user(), self.multi.queues(spec));
        let (database, asker) = (self.context.database(), asker_of(&self.multi));
        let (refusal, error) = match user.check(spec, arguments, database) {
            // As in Valkey, the command gets the error that it is not allowed inside MULTI, instead of a permission
            // error.
            _ if is_queued && spec.flags.contains(Flags::NO_MULTI) => return None,
            // The BY and GET patterns of a queued SORT are checked later, by EXEC.
            Ok(()) if is_queued => return None,
            Ok(()) => (Refusal::UNNAMED_KEY, user.sort_refusal(spec, arguments, database)?.to_owned()),
            Err(refusal) => (refusal, refusal.error(user, spec, asker)),
        };
        if !is_repeated {
            self.record_denial(refusal, spec, arguments, asker);
        }
        Some(Rejection::NoPermission(error))
    }

    fn record_denial(&self, refusal: Refusal, spec: &Spec, arguments: Arguments<'_>, asker: Asker) {
        self.publish_summary();
        let by = RefusedClient { client: &self.client, user: self.login.user().name(), asker };
        self.node.auth.acl_log.record_denial(by, &DeniedCall::new(refusal, spec, arguments), self.node.clock.wall_ms());
    }

    /// Why the user may no longer run a command that was allowed when it was queued; `None` if it is still allowed.
    pub(crate) fn exec_refusal(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Option<String> {
        let user = self.login.user();
        let (refusal, error) = match user.check(spec, arguments, database) {
            Ok(()) => (Refusal::UNNAMED_KEY, user.sort_refusal(spec, arguments, database)?.to_owned()),
            Err(refusal) => (refusal, refusal.error(user, spec, Asker::Exec)),
        };
        self.record_denial(refusal, spec, arguments, Asker::Exec);
        Some(error)
    }

    /// Limits a query to the keys that the user may read, which no check of the arguments can do. `None` if the user may
    /// read all keys.
    pub(crate) fn restricted_query(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Option<Vec<u8>> {
        let user = self.login.user();
        // The proxy has limited the query of a backend connection.
        (!self.client.is_backend() && !user.may_read_all_keys(spec, arguments, database))
            .then(|| commands::restrict_query(arguments, &user.readable_keys(spec, arguments, database)))
    }

    /// For EXEC on a backend connection: why this node's rules do not let a queued script begin.
    pub(crate) fn forwarded_script_refusal(&self) -> Option<String> {
        let is_restricted = self.client.is_backend() && !self.login.user().is_unrestricted();
        let transaction = self.multi.queued().filter(|transaction| is_restricted && transaction.runs_scripts())?;
        let (mut refusal, mut ranges) = (None, ArgumentRanges::default());
        transaction.each_about_data(self.context.database(), self.context.open_databases(), |queued, database| {
            if refusal.is_none() && runs_script(queued.spec) {
                refusal = self.exec_refusal(queued.spec, stored(transaction.raw(queued), &mut ranges), database);
            }
        });
        refusal
    }

    pub(crate) fn auth(&mut self, arguments: Arguments<'_>, reply: &mut Reply) {
        if arguments.len() > 3 {
            return reply.error("ERR syntax error");
        }
        let (user, password) = match (arguments.get(1), arguments.get(2)) {
            (Some(user), Some(password)) => (user, password),
            (password, _) => {
                if self.node.config.users().default_user().needs_no_password() {
                    return reply.error(
                        "ERR AUTH <password> called without any password configured for the default user. Are you sure \
                         your configuration is correct?",
                    );
                }
                (&b"default"[..], password.unwrap_or_default())
            }
        };
        if self.log_in(user, password, arguments.name()) { reply.ok() } else { reply.error(WRONGPASS) }
    }
}

fn asker_of(multi: &MultiState) -> Asker {
    if multi.is_open() || multi.is_running() { Asker::Queue } else { Asker::Client }
}

/// Whether the command is SHARDJOIN and the user has the permissions of a replica (PSYNC) or of a Sentinel (SLAVEOF). A
/// Redis ACL file cannot name SHARDJOIN, so these permissions imply it, unless the user's rules have `-shardjoin`. That
/// is safe because SHARDJOIN only opens the peer port, which requires the peers' secret.
pub(crate) fn may_join_shard(login: &Login, spec: &Spec, arguments: Arguments<'_>) -> bool {
    matches!(spec.handler, Handler::Node(NodeCommand::ShardJoin))
        && login.user().may_call_any(&["PSYNC", "SLAVEOF", "REPLICAOF"], arguments)
        && !login.user().has_rule(|rule| rule == b"-shardjoin")
}
