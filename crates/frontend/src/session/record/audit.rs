//! The audit lines of a session: its logins, and the commands that are audited.
//!
//! `audit_before` prepares the line before a command runs. One of three functions adds the result, once the reply is
//! known:
//!
//! - `after_command`, if the command has run on this connection;
//! - `staged_replies`, if the command was staged, so that its reply arrives together with others;
//! - `deferred_reply`, if the command was deferred and the connection has finished it.
//!
//! `queued_command` audits a command that ran in EXEC.
//!
//! Most denials are recorded by the check that decides them. But a shard may deny a query while it runs, and only the
//! reply tells. So the replies of such commands take the same path, even while the audit log is off.
//!
//! The audit log contains the names of commands, keys, directives and users, but never a value or a secret.

mod replies;

use std::cell::RefCell;
use std::sync::Arc;

use acl::Asker;
use commands::{AclCommand, ClusterCommand, Flags, Handler, NodeCommand, Spec};
use config::Settings;
use raft::Clock;
use resp::{ArgumentRanges, Arguments, parse_stored};

use crate::auth::acl_log::{DeniedCall, RefusedClient};
use crate::auth::audit::{Line, names_of_keys};
use crate::client::registry::Client;
use crate::error_reply::ErrorKind;
use crate::service::Service;
use crate::session::auth::login::Login;
use crate::session::transaction::Transaction;
use crate::session::{Exchange, Next, Session};
use replies::{ErrorSource, Replies, error_source, result, with_result};

/// The session's state for the audit log.
#[derive(Default)]
pub(crate) struct AuditState {
    /// The cached settings with their version, because each command needs the settings.
    settings: RefCell<Option<(u64, Arc<Settings>)>>,
    /// The audited staged commands, each with the position of its reply among the outstanding replies.
    staged: Vec<(usize, AwaitedAudit)>,
    /// The deferred command that the connection is finishing.
    unfinished: Option<Call>,
    /// The client has got a NOAUTH error. Only the first one is logged.
    had_to_log_in: bool,
    /// The audit log has a `connect` line for this client, so it also gets a `disconnect` line.
    has_begun: bool,
}

/// A command whose reply is to be recorded.
struct Call {
    spec: &'static Spec,
    /// The audit line, which still lacks its result; `None` if the command is recorded only when it is denied.
    line: Option<Line>,
}

/// A [`Call`] that is about to run.
pub(crate) struct PendingAudit {
    call: Call,
    /// How many commands waited for their replies before this one.
    outstanding: usize,
    /// The position in the reply buffer at which the command's reply begins.
    mark: resp::Mark,
}

/// An audited command or transaction that waits for its reply.
enum AwaitedAudit {
    Command(Call),
    /// The complete line of a held command, which keeps its place behind the earlier lines.
    Held(Line),
    /// The audited commands of a transaction, each with the position of its reply in the reply to EXEC. Their audit
    /// lines are formatted later, because the lines may be much longer than the commands.
    Transaction(Vec<(usize, &'static Spec, Vec<u8>)>),
}

/// The category of a command in the audit log. The category `Command` is logged only if `audit-log-commands` selects
/// the command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Users,
    Config,
    Cluster,
    Flush,
    Shutdown,
    Admin,
    Command,
}

impl Topic {
    fn of(spec: &Spec) -> Self {
        use AclCommand::{DeleteUser, Load, Save, SetUser};
        use NodeCommand::{Acl, Admin, ConfigResetStat, ConfigRewrite, ConfigSet, Failover, ReplicaOf, Shutdown};
        match spec.handler {
            Handler::Node(Acl(SetUser | DeleteUser | Load | Save)) => Self::Users,
            Handler::Node(ConfigSet | ConfigRewrite | ConfigResetStat) => Self::Config,
            Handler::Node(Failover | ReplicaOf) => Self::Cluster,
            Handler::Node(Shutdown) => Self::Shutdown,
            Handler::Node(Admin(call)) if !call.only_reads() => Self::Admin,
            Handler::Cluster(ClusterCommand::Replicas | ClusterCommand::CountFailureReports) => Self::Command,
            Handler::Cluster(_) if spec.flags.contains(Flags::ADMIN) => Self::Cluster,
            _ if spec.flushes() => Self::Flush,
            _ => Self::Command,
        }
    }

    const fn event(self) -> &'static str {
        match self {
            Self::Users => "users",
            Self::Config => "config",
            Self::Cluster => "cluster",
            Self::Flush => "flush",
            Self::Shutdown => "shutdown",
            Self::Admin => "admin",
            Self::Command => "command",
        }
    }
}

impl Call {
    /// Records the command with the result of its reply.
    fn finish(self, node: &Service, client: &Client, login: &Login, asker: Asker, reply: &[u8]) {
        if may_be_denied(login, self.spec) && ErrorKind::of(reply) == Some(ErrorKind::NoPermission) {
            let by = RefusedClient { client, user: login.user().name(), asker };
            node.auth.acl_log.record_denial(by, &DeniedCall::while_running(self.spec), node.clock.wall_ms());
        } else if let Some(line) = self.line {
            node.auth.audit.add(with_result(line, result(reply, error_source(self.spec))));
        }
    }
}

/// Whether a command that the user's rules have admitted may still be denied for the keys that it finds.
fn may_be_denied(login: &Login, spec: &Spec) -> bool {
    !login.user().is_unrestricted()
        && (spec.is_query() || matches!(spec.handler, Handler::Node(NodeCommand::IndexChange)))
}

impl AuditState {
    /// Writes the audit line of a command that has run, or keeps the line until the command has its reply.
    pub(crate) fn after_command(
        &mut self,
        node: &Service,
        client: &Client,
        login: &Login,
        pending: PendingAudit,
        next: &Next,
        exchange: &Exchange,
    ) {
        if next.is_repeated() {
            return;
        }
        let PendingAudit { call, outstanding, mark } = pending;
        let reply = exchange.reply.since(mark);
        match (next, call) {
            (Next::Deferred(_), call) => self.unfinished = Some(call),
            (_, call) if exchange.outstanding() > outstanding => {
                self.staged.push((outstanding, AwaitedAudit::Command(call)));
            }
            (_, Call { line: Some(line), .. }) if outstanding > 0 => {
                self.staged.push((outstanding, AwaitedAudit::Held(with_result(line, ("ok", b"")))));
            }
            (_, call) => call.finish(node, client, login, Asker::Client, reply),
        }
    }

    /// Audits the first command that was refused with NOAUTH. An unknown command is not logged, because its name may be
    /// the secret new name of a renamed command.
    pub(crate) fn missing_login(
        &mut self,
        node: &Service,
        client: &Client,
        spec: Option<&Spec>,
        arguments: Arguments<'_>,
    ) {
        if node.auth.audit.is_on()
            && !std::mem::replace(&mut self.had_to_log_in, true)
            && let Some(spec) = spec
        {
            let line = client_line(node, client, "refused").text("command", spec.name.to_ascii_lowercase());
            let line = line.list("keys", names_of_keys(spec, arguments));
            node.auth.audit.add(line.text("result", "denied").text("error", "NOAUTH"));
        }
    }

    /// Audits a new connection. `certificate` is the name in the client's certificate.
    pub(crate) fn connect(&mut self, node: &Service, client: &Client, certificate: &str) {
        if !certificate.is_empty() {
            let is_first = client.certificate.set(certificate.to_owned()).is_ok();
            debug_assert!(is_first, "a client has one connection");
        }
        if node.auth.audit.is_on() && !client.is_backend() {
            self.has_begun = true;
            let line = client_line(node, client, "connect").text("server", &client.local_address);
            node.auth.audit.add(line.text("result", "ok"));
        }
    }

    /// Audits the end of the connection. A deferred command that has no reply yet is logged with the result `gone`.
    pub(crate) fn disconnect(&mut self, node: &Service, client: &Client, login: &Login) {
        if let Some(line) = self.unfinished.take().and_then(|call| call.line) {
            node.auth.audit.add(with_result(line, ("gone", b"")));
        }
        if self.has_begun {
            node.auth.audit.add(user_line(node, client, login, "disconnect"));
        }
    }

    /// Audits the staged commands, now that their replies have arrived together and in order.
    pub(crate) fn staged_replies(&mut self, node: &Service, client: &Client, login: &Login, replies: &[u8]) {
        if self.staged.is_empty() {
            return;
        }
        let mut replies = Replies::new(replies);
        for (number, awaiting) in std::mem::take(&mut self.staged) {
            let reply = replies.from(number);
            match awaiting {
                AwaitedAudit::Command(call) => call.finish(node, client, login, Asker::Client, reply),
                AwaitedAudit::Held(line) => node.auth.audit.add(line),
                AwaitedAudit::Transaction(commands) => self.transaction(node, client, login, &commands, reply),
            }
        }
    }

    /// Audits those commands of a transaction that went into the Raft log, with their results from the reply to EXEC.
    fn transaction(
        &self,
        node: &Service,
        client: &Client,
        login: &Login,
        commands: &[(usize, &'static Spec, Vec<u8>)],
        reply: &[u8],
    ) {
        let (mut elements, mut ranges) = (Replies::in_array(reply), ArgumentRanges::default());
        for (number, spec, raw) in commands {
            let arguments = parse_stored(raw, &mut ranges).expect("a queued command was decoded before");
            let Some(call) = self.call(node, client, login, spec, arguments) else { continue };
            if let Some(elements) = &mut elements {
                call.finish(node, client, login, Asker::Exec, elements.from(*number));
            } else if let Some(line) = call.line {
                // Without an error, a watched key had changed.
                let is_error = reply.starts_with(b"-");
                let outcome = if is_error { result(reply, ErrorSource::Server) } else { ("not run", &b""[..]) };
                node.auth.audit.add(with_result(line, outcome));
            }
        }
    }

    /// Audits the deferred command that the connection has finished.
    pub(crate) fn deferred_reply(&mut self, node: &Service, client: &Client, login: &Login, reply: &[u8]) {
        if let Some(call) = self.unfinished.take() {
            call.finish(node, client, login, Asker::Client, reply);
        }
    }

    /// Audits a command that EXEC has run.
    pub(crate) fn queued_command(
        &self,
        node: &Service,
        client: &Client,
        login: &Login,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reply: &[u8],
    ) {
        if let Some(call) = self.call(node, client, login, spec, arguments) {
            call.finish(node, client, login, Asker::Exec, reply);
        }
    }

    /// Remembers a transaction's audited commands on data, until EXEC has its reply. `number` is the
    /// position of EXEC's reply among the outstanding replies.
    pub(crate) fn defer_transaction(
        &mut self,
        node: &Service,
        client: &Client,
        login: &Login,
        transaction: &Transaction,
        number: usize,
    ) {
        let is_on = node.auth.audit.is_on();
        if client.is_backend() || !is_on && login.user().is_unrestricted() {
            return;
        }
        let mut ranges = ArgumentRanges::default();
        let mut has_line = |spec: &Spec, raw: &[u8]| {
            let arguments = parse_stored(raw, &mut ranges).expect("a queued command was decoded before");
            Topic::of(spec) != Topic::Command || self.is_audited(node, spec, arguments)
        };
        let commands = transaction.proposed().enumerate();
        let commands = commands.filter(|(_, (spec, raw))| may_be_denied(login, spec) || is_on && has_line(spec, raw));
        let commands: Vec<_> = commands.map(|(element, (spec, raw))| (element, spec, raw.to_vec())).collect();
        if !commands.is_empty() {
            self.staged.push((number, AwaitedAudit::Transaction(commands)));
        }
    }

    /// Returns `None` if nothing about this command is recorded, whatever its reply is.
    #[inline]
    fn call(
        &self,
        node: &Service,
        client: &Client,
        login: &Login,
        spec: &'static Spec,
        arguments: Arguments<'_>,
    ) -> Option<Call> {
        if client.is_backend() {
            return None;
        }
        let line = if node.auth.audit.is_on() { self.line_for(node, client, login, spec, arguments) } else { None };
        (line.is_some() || may_be_denied(login, spec)).then_some(Call { spec, line })
    }

    /// Builds the audit line of a command, without its result. Returns `None` if the command is not audited.
    fn line_for(
        &self,
        node: &Service,
        client: &Client,
        login: &Login,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> Option<Line> {
        let topic = Topic::of(spec);
        if topic == Topic::Command && !self.is_audited(node, spec, arguments) {
            return None;
        }
        let line = user_line(node, client, login, topic.event()).text("command", spec.name.to_ascii_lowercase());
        let words = |from| arguments.iter().skip(from);
        Some(match topic {
            // Log only known directives: an unknown name may be a misplaced value.
            Topic::Config => {
                let known = words(2).step_by(2).filter_map(|name| config::param(std::str::from_utf8(name).ok()?));
                line.list("names", known.map(|param| param.name.as_bytes()))
            }
            Topic::Users if matches!(spec.handler, Handler::Node(NodeCommand::Acl(AclCommand::SetUser))) => {
                line.list("names", words(2).take(1))
            }
            Topic::Users => line.list("names", words(2)),
            Topic::Cluster if spec.container_name().is_some() => line.list("arguments", words(2)),
            Topic::Cluster | Topic::Flush | Topic::Shutdown => line.list("arguments", words(1)),
            Topic::Admin => {
                let fields = admin_fields(arguments.get(2).unwrap_or_default());
                line.list("arguments", fields.iter().map(String::as_bytes))
            }
            Topic::Command => line.list("keys", names_of_keys(spec, arguments)),
        })
    }

    /// Whether `audit-log-commands` selects this call.
    fn is_audited(&self, node: &Service, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let version = node.config.version();
        let mut known = self.settings.borrow_mut();
        if known.as_ref().is_none_or(|(known, _)| *known != version) {
            *known = Some((version, node.config.current()));
        }
        known.as_ref().is_some_and(|(_, settings)| settings.audit.rules.choose(spec, arguments))
    }
}

impl Session {
    /// Prepares the record of a command that is about to run. Returns `None` if it needs none.
    pub(crate) fn audit_before(
        &self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &Exchange,
    ) -> Option<PendingAudit> {
        // Queued commands are audited when EXEC runs them.
        if self.multi.queues(spec) {
            return None;
        }
        let call = self.record.audit.call(&self.node, &self.client, &self.login, spec, arguments)?;
        Some(PendingAudit { call, outstanding: exchange.outstanding(), mark: exchange.reply.mark() })
    }

    /// Audits a new connection. `certificate` is the name in the client's certificate.
    pub(crate) fn audit_connect(&mut self, certificate: &str) {
        self.record.audit.connect(&self.node, &self.client, certificate)
    }

    /// Audits the end of the connection. A deferred command that has no reply yet is logged with the result `gone`.
    pub(crate) fn audit_disconnect(&mut self) {
        self.record.audit.disconnect(&self.node, &self.client, &self.login)
    }

    /// Audits the staged commands, now that their replies have arrived together and in order.
    pub(crate) fn audit_staged_replies(&mut self, replies: &[u8]) {
        self.record.audit.staged_replies(&self.node, &self.client, &self.login, replies)
    }

    /// Audits the deferred command that the connection has finished.
    pub(crate) fn audit_deferred_reply(&mut self, reply: &[u8]) {
        self.record.audit.deferred_reply(&self.node, &self.client, &self.login, reply)
    }

    /// Audits a command that EXEC has run.
    pub(crate) fn audit_queued_command(&self, spec: &'static Spec, arguments: Arguments<'_>, reply: &[u8]) {
        self.record.audit.queued_command(&self.node, &self.client, &self.login, spec, arguments, reply)
    }
}

/// Formats the fields of an admin API request for the audit log. Omits the fields that may contain a password.
fn admin_fields(request: &[u8]) -> Vec<String> {
    const HARMLESS: [&str; 12] = [
        "dry_run",
        "node",
        "force",
        "address",
        "replica_of",
        "by",
        "slots",
        "to",
        "replace",
        "operation",
        "name",
        "save",
    ];
    let fields: serde_json::Map<_, _> = serde_json::from_slice(request).unwrap_or_default();
    let shown = fields.iter().filter(|(name, value)| HARMLESS.contains(&name.as_str()) && **value != false);
    shown.map(|(name, value)| format!("{name}={}", value.to_string().trim_matches('"'))).collect()
}

/// Audits a login by `password` or `certificate`. An unknown user name is left out, because it may be a misplaced
/// password.
pub(crate) fn audit_login(node: &Service, client: &Client, user: &[u8], by: &str, is_right: bool) {
    if node.auth.audit.is_on() {
        let is_known = node.config.users().find(user).is_some();
        let line = client_line(node, client, "login").text_unless_empty("user", if is_known { user } else { b"" });
        node.auth.audit.add(line.text("by", by).text("result", if is_right { "ok" } else { "denied" }));
    }
}

/// Audits a failed handshake with a client.
pub(crate) fn audit_failed_connect(node: &Service, client: &Client, why: &std::io::Error) {
    if node.auth.audit.is_on() {
        let line = client_line(node, client, "connect").text("server", &client.local_address);
        node.auth.audit.add(line.text("result", "denied").text("reason", why.to_string()));
    }
}

/// Begins an audit line that identifies the client and, if it is logged in, its user.
fn user_line(node: &Service, client: &Client, login: &Login, event: &str) -> Line {
    let line = client_line(node, client, event);
    if login.is_authenticated() { line.text("user", login.user().name()) } else { line }
}

fn client_line(node: &Service, client: &Client, event: &str) -> Line {
    client.audit_line(node.clock.wall_ms(), event)
}
