//! The client's login: its user, and how the session follows changes of that user.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use acl::{User, Users};
use commands::{Handler, ScriptCommand, Spec};
use raft::Clock;
use resp::{ArgumentRanges, parse_stored};
use shard::{Caller, CallerRules, Replica, SCRIPTS_FORMAT, USERS_FORMAT};

use crate::client::registry::Client;
use crate::pubsub::Subscriptions;
use crate::service::Service;
use crate::session::{Deferred, Next, Session};

/// Who the client is, and whether it may send commands.
pub(crate) struct Login {
    identity: Identity,
    /// With `acl-strict`: the node is cut off from its cluster, and refuses commands.
    is_cut_off: bool,
    /// Set after a failed login: how long its reply is delayed.
    failure_delay: Option<Duration>,
}

impl Login {
    /// Creates the login state of a new connection. `is_early` is set if the node does not know its users yet.
    pub(crate) fn new(users: &Users, version: u64, is_early: bool) -> Self {
        Self { identity: Identity::first(users, version, is_early), is_cut_off: false, failure_delay: None }
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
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
    pub(crate) fn renew_user(&mut self, node: &Service, subscriptions: &Subscriptions) -> bool {
        self.identity.version == node.config.users_version() || self.look_up_user(node, subscriptions)
    }

    #[cold]
    fn look_up_user(&mut self, node: &Service, subscriptions: &Subscriptions) -> bool {
        let (version, users) = users_now(node);
        let name = self.identity.user.name();
        let Some(user) = users.find(name) else {
            return node.auth.job_logins.find(name, node.clock.monotonic_ns()).is_some();
        };
        if !subscriptions.all(|to, name| user.may_subscribe(to, name)) {
            return false;
        }
        if self.identity.early_password.as_ref().is_some_and(|password| !user.accepts(password)) {
            return false;
        }
        self.identity.early_password.take_if(|_| node.control.is_loaded());
        if self.identity.is_early {
            self.identity.is_authenticated = users.needs_no_login();
            self.identity.is_early = !node.control.is_loaded();
        }
        (self.identity.user, self.identity.version, self.identity.rules) = (Arc::clone(user), version, OnceCell::new());
        true
    }

    /// Switches the session to this user.
    pub(crate) fn become_user(&mut self, client: &Client, user: &Arc<User>, version: u64) {
        client.summary.lock().user = user.name().to_vec();
        self.identity = Identity {
            user: Arc::clone(user),
            version,
            is_authenticated: true,
            is_early: false,
            early_password: None,
            rules: OnceCell::new(),
        };
    }

    /// Records the password of a login on a node that is still loading. Its users may be outdated, so the connection
    /// closes if the shared users refuse that password.
    pub(super) fn record_early_password(&mut self, password: &[u8]) {
        self.identity.early_password = Some(password.into());
    }

    /// Switches the session to the user with this name, whom another session has authenticated. Returns false if this
    /// node does not know the user.
    pub(crate) fn become_named(&mut self, node: &Service, client: &Client, name: &[u8]) -> bool {
        if self.identity.is_authenticated && self.identity.user.name() == name {
            return true;
        }
        let (version, users) = users_now(node);
        let found = users.find(name).cloned();
        self.identity.is_authenticated = true;
        found.iter().for_each(|user| self.become_user(client, user, version));
        found.is_some()
    }

    /// Resets the session to the user `default`, as on a new connection.
    pub(crate) fn log_out(&mut self, node: &Service, client: &Client) {
        let (version, users) = users_now(node);
        self.identity = Identity::first(&users, version, false);
        client.summary.lock().user = self.identity.user.name().to_vec();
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
    /// The node did not know its users yet when the client connected.
    is_early: bool,
    /// See [`Login::record_early_password`].
    early_password: Option<Box<[u8]>>,
    /// The user's ACL rules, encoded for the log. They are encoded when the client runs its first script.
    rules: OnceCell<CallerRules>,
}

impl Identity {
    /// The identity with which every connection begins: the user `default`.
    fn first(users: &Users, version: u64, is_early: bool) -> Self {
        let user = Arc::clone(users.default_user());
        let is_authenticated = users.needs_no_login();
        Self { user, version, is_authenticated, is_early, early_password: None, rules: OnceCell::new() }
    }
}

impl Session {
    /// Reloads the client's user if the ACL users have changed. Returns false if the user was deleted, or has lost the
    /// permission for one of the client's subscriptions. The connection then has to close.
    pub(crate) fn renew_user(&mut self) -> bool {
        self.login.renew_user(&self.node, &self.subscriptions)
    }
}

/// The current users with their version. The version may be older than the users, but never newer.
pub(super) fn users_now(node: &Service) -> (u64, Arc<Users>) {
    // Read the version BEFORE the users, so that a change in between is noticed the next time.
    let version = node.config.users_version();
    (version, node.config.users())
}
