//! Decides whether a command may run now, has to wait, or is rejected; and replies to a rejected command.

use commands::{CommandError, Flags, Handler, SessionCommand, Spec};
use raft::Clock;
use resp::Arguments;
use shard::exec_abort;

use super::http::{is_http, warn_of_http};
use super::startup::{
    master_elsewhere, needs_cluster, reaches_other_nodes, wait_for_join, waits_for_modules, waits_for_start,
};
use crate::client::registry::Client;
use crate::service::Service;
use crate::session::auth::login::Login;
use crate::session::auth::permissions::may_join_shard;
use crate::session::command_kind::{is_exec, is_on_data};
use crate::session::proxy::backend::NOT_HERE;
use crate::session::pubsub::{may_unsubscribe, subscriber_refusal};
use crate::session::rejection::{Rejection, Stop};
use crate::session::{Exchange, Next, ReadAccess, Session, proxy_only};

impl Session {
    /// Checks a command before it is routed. The order decides which error a client gets.
    pub(super) fn admit(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &Exchange,
    ) -> Result<(), Stop> {
        if self.routing.began_before_serving()
            && waits_for_start(&self.node, &self.client, &mut self.routing, &self.proxy, spec, arguments)
        {
            return Err(Stop::Wait(Next::Start));
        }
        let is_proxy_only = self.node.control.upstream().is_some();
        if is_proxy_only && self.routing.began_before_serving() {
            proxy_only::check_connected(&self.node, spec)?;
            // The users and the settings may have arrived since the connection last looked.
            if self.context.renames != self.node.config.current().renames {
                return Err(Stop::Wait(Next::Start));
            }
            self.context.set_open_databases(self.node.config.current().database_count());
        }
        // Ask BEFORE the user is renewed, because the shared users arrive first.
        let is_joining = self.node.control.is_joining();
        if self.login.is_early() && !self.renew_user() {
            return Err(Stop::Wait(Next::Abort));
        }
        check_authenticated(&self.login, spec)?;
        self.check_enabled(spec)?;
        match self.node.control.superseded_by() {
            Some(rival) => self.check_superseded(spec, rival)?,
            None => self.check_loaded(spec, arguments)?,
        }
        if is_joining && needs_cluster(&self.node, &self.client, &self.proxy, spec, arguments) {
            return Err(wait_for_join(&self.node, &mut self.routing));
        }
        if self.node.control.is_removed() && reaches_other_nodes(&self.node, &self.client, &self.proxy, spec, arguments)
        {
            return Err(Rejection::Removed.into());
        }
        if !may_join_shard(&self.login, spec, arguments) {
            self.user_refusal(spec, arguments, exchange.must_wait()).map_or(Ok(()), Err)?;
        }
        if is_proxy_only {
            proxy_only::check_available(spec, arguments, self.multi.is_open())?;
        }
        subscriber_refusal(&self.subscriptions, spec, exchange.reply.protocol()).map_or(Ok(()), Err)?;
        if self.subscriptions.is_any() && may_unsubscribe(spec) && self.subscriptions.must_catch_up() {
            return Err(Stop::Wait(Next::Messages));
        }
        if self.is_paused(spec, arguments, reading) {
            self.proxy.resend_after_pause();
            return Err(Stop::Wait(Next::PauseEnd));
        }
        if self.proxy.is_proxy_client() {
            return Ok(self.check_coverage(spec)?);
        }
        if self.awaits_election(spec) {
            return Err(Stop::Wait(Next::Start));
        }
        self.routing.redirection(&self.node, &self.replica, spec).map_or(Ok(()), |redirect| Err(redirect.into()))
    }

    /// Without a cluster: whether a write waits for an election. Sentinels name the winner a moment before it is ready.
    #[inline]
    fn awaits_election(&self, spec: &Spec) -> bool {
        self.replica.shard.role.is_electing(|| self.node.clock.wall_ms())
            && (spec.changes_data() || spec.may_write_by_script() || is_exec(spec))
            && self.node.control.cluster().is_none()
            && !self.client.is_backend()
    }

    /// On the proxy port: rejects a read of all keys while only some slots have a master. The other keys may be on
    /// masters that have not met this one yet.
    fn check_coverage(&self, spec: &Spec) -> Result<(), Rejection> {
        if spec.has_keys() || spec.is_logged() || !spec.fans_out() {
            return Ok(());
        }
        let snapshot = self.node.routing_table.routing_snapshot();
        let required = snapshot.adapter.as_ref().filter(|adapter| adapter.settings().full_coverage);
        match required.map(|adapter| adapter.view().coverage().assigned) {
            Some(assigned) if (1..usize::from(slot::SLOT_COUNT)).contains(&assigned) => Err(Rejection::Uncovered),
            _ => Ok(()),
        }
    }

    /// Rejects the commands that are disabled for this client regardless of its ACL rules.
    fn check_enabled(&self, spec: &Spec) -> Result<(), Rejection> {
        if spec.flags.contains(Flags::DEBUG) && !may_debug(&self.node, &self.client) {
            return Err(Rejection::DebugForbidden);
        }
        if let Handler::Node(commands::NodeCommand::ModuleChange) = spec.handler
            && !may_change_modules(&self.node, &self.client)
        {
            return Err(Rejection::ModulesForbidden);
        }
        if self.record.monitor.is_monitor() && (spec.uses_data() || spec.may_write_by_script()) {
            return Err(Rejection::MonitorUsesKeys);
        }
        Ok(())
    }

    /// On a server that another master has superseded: rejects the commands on data. If the data is loaded, an
    /// operator can still save it.
    #[cold]
    fn check_superseded(&self, spec: &Spec, rival: control::Rival) -> Result<(), Rejection> {
        let is_available = spec.flags.contains(Flags::LOADING)
            || matches!(spec.handler, Handler::Node(commands::NodeCommand::ReplicaOf))
            || self.node.is_serving_from(&self.replica);
        if is_available && !is_on_data(spec) { Ok(()) } else { Err(Rejection::Superseded(Box::new(rival))) }
    }

    /// While the data is not loaded: rejects a command, or redirects it if its slot has another master.
    fn check_loaded(&self, spec: &Spec, arguments: Arguments<'_>) -> Result<(), Rejection> {
        // Allow CLUSTER RESET while loading: a node that its cluster forgot while it was down never finishes loading,
        // and needs RESET to recover.
        let is_reset = matches!(spec.handler, Handler::Cluster(commands::ClusterCommand::Reset));
        if spec.flags.contains(Flags::LOADING) || is_reset || self.node.is_serving_from(&self.replica) {
            return Ok(());
        }
        if self.node.control.is_quarantined() {
            return Err(Rejection::Quarantined);
        }
        Err(master_elsewhere(&self.client, &self.routing, &self.proxy, spec, arguments)
            .map_or(Rejection::Loading, Rejection::Moved))
    }

    /// Rejects a command that is unknown or has the wrong number of arguments.
    #[cold]
    pub(super) fn reject_invalid(
        &mut self,
        error: CommandError,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        if !exchange.must_wait() && is_http(arguments.name()) {
            warn_of_http(&self.node, &self.client);
            return Next::Abort;
        }
        // A node that is still loading may not know its modules yet.
        if matches!(error, CommandError::UnknownCommand { .. }) && !self.node.is_serving_from(&self.replica) {
            let waits = waits_for_modules(&self.node, &self.client, &mut self.routing, &self.proxy);
            let stop = if waits { Stop::Wait(Next::Start) } else { Rejection::Loading.into() };
            return self.stop(stop, None, arguments, exchange);
        }
        let spec = match &error {
            CommandError::WrongArity(name) => commands::lookup(name.as_bytes()),
            _ => None,
        };
        self.stop(Rejection::Invalid(error).into(), spec, arguments, exchange)
    }

    /// Handles a command that a dispatch step has stopped: the command either waits or is rejected. A rejected command
    /// gets its error, fails an open transaction, and is recorded.
    pub(crate) fn stop(
        &mut self,
        stop: Stop,
        spec: Option<&'static Spec>,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        let rejection = match stop {
            Stop::Wait(next) => return next,
            Stop::Reject(_) if exchange.must_wait() => return Next::Replies,
            Stop::Reject(rejection) => rejection,
        };
        let is_exec = arguments.name().eq_ignore_ascii_case(b"exec");
        if self.client.is_backend() && rejection.is_of_this_node() {
            return self.reply_with_marker(NOT_HERE, is_exec, exchange);
        }
        self.multi.fail();
        exchange.commands += 1;
        let (mark, error) = (exchange.reply.mark(), rejection.to_string());
        if is_exec {
            // redis: in server.c, rejectCommand ends the transaction when EXEC is refused.
            self.multi.end();
            self.proxy.forget_watch();
            exchange.reply.error(exec_abort(error.as_bytes()));
        } else {
            exchange.reply.error(error);
        }
        self.profile.set_last_command(spec);
        self.record.stats.count_refusal(&self.node, spec, exchange.reply.since(mark));
        if matches!(rejection, Rejection::NotAuthenticated) {
            self.record.audit.missing_login(&self.node, &self.client, spec, arguments);
        }
        Next::Command
    }
}

fn check_authenticated(login: &Login, spec: &Spec) -> Result<(), Rejection> {
    if login.is_cut_off() && !matches!(spec.handler, Handler::Session(SessionCommand::Quit)) {
        // A login with a revoked password would outlast the cut.
        Err(Rejection::CutOff)
    } else if login.is_authenticated() || spec.flags.contains(Flags::NO_AUTH) {
        Ok(())
    } else {
        Err(Rejection::NotAuthenticated)
    }
}

/// Whether this client may use DEBUG.
pub(super) fn may_debug(node: &Service, client: &Client) -> bool {
    node.config.current().enable_debug_command.to(client.is_local())
}

/// Whether this client may load and unload modules. The proxy has checked the client of a backend connection, and a
/// proxy-only node refuses with an error of its own.
fn may_change_modules(node: &Service, client: &Client) -> bool {
    client.is_backend()
        || node.config.current().enable_module_command.to(client.is_local())
        || node.control.upstream().is_some()
}
