//! The client's login: its user, and how the session follows changes of that user.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use acl::{User, Users};
use commands::{Handler, ScriptCommand, Spec};
use raft::Clock;
use resp::{ArgumentRanges, parse_stored};
use shard::{Caller, CallerRules, Replica, SCRIPTS_FORMAT, USERS_FORMAT};

use crate::client::credential::Credential;
use crate::client::registry::Client;
use crate::pubsub::Subscriptions;
use crate::service::Service;
use crate::session::{Deferred, Next, Session};

/// Who the client is, and whether it may send commands.
pub(crate) struct Login {
    identity: Identity,
    /// With `acl-strict`: the node is cut off from its cluster, and refuses commands.
    is_cut_off: bool,
    /// Set if the client has connected in that state: the version of the users that have logged it in.
    unconfirmed_version: Option<u64>,
    /// Set after a failed login: how long its reply is delayed.
    failure_delay: Option<Duration>,
}

impl Login {
    /// Creates the login state of a new connection.
    pub(crate) fn new(node: &Service, client: &Client) -> Self {
        let is_cut_off = control::is_stopped_by_acl_strict(&node.control);
        let identity = Identity::first(node, client);
        Self { unconfirmed_version: is_cut_off.then_some(identity.version), identity, is_cut_off, failure_delay: None }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Checks whether `acl-strict` stops the node. Returns false if the connection has to close, because the client may
    /// have got in without a password, or by its certificate, under users that had been replaced.
    pub(crate) fn renew_contact(&mut self, node: &Service, is_strict: bool) -> bool {
        self.is_cut_off = is_strict && control::is_stopped_by_acl_strict(&node.control);
        self.unconfirmed_version
            .take_if(|_| !self.is_cut_off)
            .is_none_or(|version| version == node.config.users_version())
    }

    /// Computes the delay for a failed login, so that guessing passwords is slow.
    pub(super) fn record_failure(&mut self, node: &Service) {
        self.failure_delay = Some(node.auth.login_throttle.delay(node.clock.monotonic_ns()));
    }

    /// Delays the reply to a failed login. Only this connection waits.
    pub(crate) fn delay_failure(&mut self, next: Next) -> Next {
        match (self.failure_delay.take(), next) {
            (Some(delay), Next::Command) => Next::Deferred(Deferred::FailedLogin(delay)),
            (_, next) => next,
        }
    }

    /// The user of this session.
    pub(crate) fn user(&self) -> &Arc<User> {
        &self.identity.user
    }

    /// Whether the client has logged in, or needs no login.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.identity.is_authenticated
    }

    /// Reloads the client's user if the ACL users have changed. Returns false if the user was deleted, or has lost the
    /// permission for one of the client's subscriptions. The connection then has to close.
    pub(crate) fn renew_user(&mut self, node: &Service, client: &Client, subscriptions: &Subscriptions) -> bool {
        self.identity.version == node.config.users_version() || self.look_up_user(node, client, subscriptions)
    }

    #[cold]
    fn look_up_user(&mut self, node: &Service, client: &Client, subscriptions: &Subscriptions) -> bool {
        let (version, users) = users_now(node);
        let name = self.identity.user.name();
        let Some(user) = users.find(name) else {
            return name == User::INTERNAL_NAME || node.auth.job_logins.find(name, node.clock.monotonic_ns()).is_some();
        };
        if !subscriptions.all(|to, name| user.may_subscribe(to, name)) {
            return false;
        }
        if let Some(caught_up) = node.config.users_at_catch_up(self.identity.version).filter(|_| self.is_early()) {
            let summary = client.summary.lock();
            if summary.is_refused_by(&caught_up) {
                return false;
            }
            if let Some(Credential::None) = summary.early_credential {
                self.identity.is_authenticated = caught_up.needs_no_login();
            }
        }
        client.summary.lock().user = Some(Arc::clone(user));
        (self.identity.user, self.identity.version, self.identity.rules) = (Arc::clone(user), version, OnceCell::new());
        true
    }

    /// Switches the session to this user. `early_credential` is set if the node's users are provisional.
    pub(crate) fn become_user(
        &mut self,
        client: &Client,
        user: &Arc<User>,
        version: u64,
        early_credential: Option<Credential>,
    ) {
        self.identity = Identity::publish(client, user, version, early_credential);
    }

    /// Whether the client connected or logged in while the node's users were provisional.
    pub(crate) fn is_early(&self) -> bool {
        self.identity.is_early
    }

    /// Switches the session to the user with this name, whom another session has authenticated. Returns false if this
    /// node does not know the user.
    pub(crate) fn become_named(&mut self, node: &Service, client: &Client, name: &[u8]) -> bool {
        if self.identity.is_authenticated && self.identity.user.name() == name {
            return true;
        }
        let (version, users) = users_now(node);
        let found =
            if name == User::INTERNAL_NAME { Some(Arc::new(User::internal())) } else { users.find(name).cloned() };
        self.identity.is_authenticated = true;
        found.iter().for_each(|user| self.become_user(client, user, version, None));
        found.is_some()
    }

    /// Resets the session to the user `default`, as on a new connection.
    pub(crate) fn log_out(&mut self, node: &Service, client: &Client) {
        self.identity = Identity::first(node, client);
    }

    /// The caller of the client's scripts. Only a run that `counts` is recorded.
    pub(crate) fn caller(&self, client: &Client, counts: bool) -> Caller {
        let user = &self.identity.user;
        Caller { user: (!user.is_unrestricted()).then(|| Arc::clone(user)), client: counts.then_some(client.id) }
    }

    /// Appends the user's ACL rules to the command, for its log entry. Returns `None` unless the user is restricted and
    /// the command runs a script. The caller must not hold the shard's data lock.
    pub(crate) fn with_rules(&self, replica: &Replica, spec: &Spec, raw: &[u8]) -> Option<Vec<u8>> {
        let user = &self.identity.user;
        if user.is_unrestricted() || !matches!(spec.handler, Handler::Script(ScriptCommand::Run(_))) {
            return None;
        }
        let rules = self.identity.rules.get_or_init(|| CallerRules::of(user));
        let is_known = replica.shard.data.try_read().is_some_and(|data| data.scripts.callers.keeps(&rules.hash));
        let (mut out, mut ranges) = (Vec::new(), ArgumentRanges::default());
        rules.append_to(parse_stored(raw, &mut ranges).expect("it was a command that decoded"), is_known, &mut out);
        Some(out)
    }

    /// The log entry format that this user's scripts need.
    pub(crate) fn scripts_format(&self) -> u8 {
        if self.identity.user.is_unrestricted() { SCRIPTS_FORMAT } else { USERS_FORMAT }
    }
}

/// The user of a session.
struct Identity {
    /// The user, as it was in version `version` of the node's user list.
    user: Arc<User>,
    version: u64,
    /// Whether the client has logged in, or needs no login.
    is_authenticated: bool,
    /// See [`Login::is_early`].
    is_early: bool,
    /// The user's ACL rules, encoded for the log. They are encoded when the client runs its first script.
    rules: OnceCell<CallerRules>,
}

impl Identity {
    /// The identity with which every connection begins: the user `default`.
    fn first(node: &Service, client: &Client) -> Self {
        // Ask BEFORE the users are read. The proxy vouches for the client of a backend connection.
        let is_early = node.control.has_provisional_users() && !client.is_backend();
        let (version, users) = users_now(node);
        let identity = Self::publish(client, users.default_user(), version, is_early.then_some(Credential::None));
        Self { is_authenticated: users.needs_no_login(), ..identity }
    }

    /// Creates the identity of a client that has logged in, and shows it to other threads.
    fn publish(client: &Client, user: &Arc<User>, version: u64, early_credential: Option<Credential>) -> Self {
        let is_early = early_credential.is_some();
        let mut summary = client.summary.lock();
        summary.user = Some(Arc::clone(user));
        summary.early_credential = early_credential;
        Self { user: Arc::clone(user), version, is_authenticated: true, is_early, rules: OnceCell::new() }
    }
}

impl Session {
    /// Reloads the client's user if the ACL users have changed. Returns false if the user was deleted, or has lost the
    /// permission for one of the client's subscriptions. The connection then has to close.
    pub(crate) fn renew_user(&mut self) -> bool {
        self.login.renew_user(&self.node, &self.client, &self.subscriptions)
    }
}

/// The current users with their version. The version may be older than the users, but never newer.
pub(super) fn users_now(node: &Service) -> (u64, Arc<Users>) {
    // Read the version BEFORE the users, so that a change in between is noticed the next time.
    let version = node.config.users_version();
    (version, node.config.users())
}
