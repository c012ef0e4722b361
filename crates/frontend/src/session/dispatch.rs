//! Dispatches a command: runs the steps that `session.rs` lists, in their order.

mod admit;
mod databases;
mod execute;
mod http;
mod load_ahead;
mod order;
mod pause;
pub(super) mod query;
mod read;
pub(super) mod slow_read;
mod startup;
mod write;

use std::sync::Arc;

use commands::{CommandError, Handler, Renamed, Renames, Spec};
use proxy::transaction::step::STEP_COMMAND;
use resp::{ArgumentRanges, Arguments};
use tokio::time::Instant;

use super::{Exchange, Next, ReadAccess, Session};
use crate::client::registry::Client;
use crate::service::Service;

impl Session {
    /// Handles one command, and returns what the connection does next.
    pub(crate) fn dispatch(
        &mut self,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        let mark = exchange.reply.mark();
        let next = exchange.with_reply_mode(|exchange| self.run_steps(arguments, reading, exchange));
        let next = if self.client.is_backend() { self.end_backend_command(next, mark, exchange) } else { next };
        let next = self.login.delay_failure(next);
        if self.tracking.is_on() && !next.is_repeated() {
            self.tracking.forget_caching_choice(&self.multi, self.profile.last_command());
        }
        next
    }

    /// Applies `rename-command`, which a proxy-only node gets from its members while it runs. A change fails an open
    /// transaction, because one of its commands may be disabled now.
    pub(crate) fn set_renames(&mut self, renames: &Arc<Renames>) {
        if self.context.renames != *renames {
            self.multi.fail();
        }
        self.context.renames = Arc::clone(renames);
    }

    fn run_steps(&mut self, sent: Arguments<'_>, reading: &mut ReadAccess<'_>, exchange: &mut Exchange) -> Next {
        let mut renamed = Renamed::default();
        let (sent, spec) = match resolve(&self.node, &self.client, &self.context.renames, sent, &mut renamed) {
            (sent, Ok(spec)) => (sent, spec),
            (sent, Err(_)) if self.client.is_backend() && sent.name() == STEP_COMMAND => {
                return self.begin_step(sent, exchange);
            }
            (sent, Err(error)) => return self.reject_invalid(error, sent, exchange),
        };
        if let Err(stop) = self.admit(spec, sent, reading, exchange) {
            return self.stop(stop, Some(spec), sent, exchange);
        }
        let Some(follow_up) = self.take_turn(spec, exchange) else { return Next::Replies };
        let audit = self.audit_before(spec, sent, exchange);
        let mut rewritten = None;
        let arguments = self.restrict(spec, sent, &mut rewritten);
        let next = self.route(spec, arguments, reading, exchange);
        let next = next.or_else(|| self.check_limits(spec, arguments, reading, exchange));
        let next = next.unwrap_or_else(|| self.queue_or_run(spec, arguments, reading, exchange));
        let next = self.follow_up(follow_up, next, exchange);
        if let Some(audit) = audit {
            self.record.audit.after_command(&self.node, &self.client, &self.login, audit, &next, exchange);
        }
        next
    }

    /// Returns the arguments to run a command with, so that it reaches only the keys and databases that the client may use.
    #[inline]
    fn restrict<'a>(
        &self,
        spec: &Spec,
        sent: Arguments<'a>,
        rewritten: &'a mut Option<(Vec<u8>, ArgumentRanges)>,
    ) -> Arguments<'a> {
        // EXEC restricts a queued query, by the rules and the database of that moment.
        let raw = match spec.is_query() && !self.multi.is_open() {
            true => self.restricted_query(spec, sent, self.context.database()),
            false => databases::hide_unconfigured_databases(spec, sent, self.context.open_databases()),
        };
        let Some(raw) = raw else { return sent };
        let (raw, ranges) = rewritten.insert((raw, ArgumentRanges::default()));
        resp::parse_stored(raw, ranges).expect("just written")
    }

    /// Stops a command for which the shard lacks memory or replicas. `None`: the command continues.
    #[inline]
    fn check_limits(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let checked = self.ask_for_memory(spec, arguments, exchange);
        let checked = checked.and_then(|()| self.check_cold_loads(spec, arguments, reading, exchange));
        let stop = checked.and_then(|()| self.check_min_replicas(spec, exchange)).err()?;
        Some(self.stop(stop, Some(spec), arguments, exchange))
    }

    #[inline]
    fn queue_or_run(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        self.profile.set_last_command(Some(spec));
        if self.replica.shard.blocked.key_waiters.is_any() && !self.multi.queues(spec) {
            exchange.may_wake =
                self.may_wake(spec, arguments, *exchange.input_read_by.get_or_insert_with(Instant::now));
        }
        match spec.handler {
            _ if self.multi.queues(spec) => self.queue_in_multi(spec, arguments, exchange),
            Handler::Write(_) => self.stage_and_record(spec, arguments, exchange),
            _ => self.execute_and_record(spec, arguments, reading, exchange),
        }
    }

    /// Routes a command in a cluster or through the proxy. `None`: the command continues on the current replica.
    fn route(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let next = if self.client.is_backend() {
            self.route_backend(spec, exchange)?
        } else if self.proxy.is_proxy_client() {
            self.route_proxy(spec, arguments, exchange)?
        } else {
            self.node.control.cluster()?;
            if spec.is_query() && !self.multi.is_open() {
                return Some(self.forward_query(spec, arguments, exchange));
            }
            self.route_command(spec, arguments, reading, exchange)?
        };
        if let Next::Deferred(_) = next {
            self.show(spec, arguments);
        }
        Some(next)
    }
}

/// Looks a command up in the command table, and undoes `rename-command` in its arguments. Backend connections already
/// get the original name, so `rename-command` does not apply to them.
#[inline]
fn resolve<'a>(
    node: &Service,
    client: &Client,
    renames: &Renames,
    arguments: Arguments<'a>,
    renamed: &'a mut Renamed,
) -> (Arguments<'a>, Result<&'static Spec, CommandError>) {
    if client.is_backend() {
        // The shard decides whether a module is loaded, because this node's topology may be behind.
        return (arguments, commands::resolve(arguments));
    }
    renames.resolve(arguments, renamed, || control::loaded_modules(&node.control).lookup(arguments.name()))
}
