//! The session of a backend connection. It runs the commands of a proxy client, whose own session is on the node that
//! accepted the client. That session checks the commands, audits them and shows them to monitors.
//!
//! Where a normal session would wait for a leader or redirect its client, this one **stops** the request: it writes a
//! [`Marker`] for the command, and for all later commands of the request.

use std::sync::Arc;

use bytes::Bytes;
use commands::{AcrossShards, Args, Handler, ReplyMerge, Spec};
use proxy::message::encode_preconditions;
use proxy::transaction::step::{Step, UNSUPPORTED};
use resp::{Arguments, ReplyEnds};
use shard::{Field, Marker, NODE_OOM, Replica, Transit, TransitClaim};
use slot::Slot;
use topology::ShardId;

use super::ProxyState;
use crate::client::registry::Client;
use crate::service::Service;
use crate::session::routing::switch_unless_current;
use crate::session::{Deferred, Exchange, Next, Session, command_kind};

const UNKNOWN_USER: Marker<'static> = Marker::NotRun(b"NOPERM the master does not know the user yet");
/// The marker for a command that has not run because this replica does not serve it now.
pub(crate) const NOT_HERE: Marker<'static> = Marker::NotRun(b"");
/// The marker for a command that has not run only because of an earlier command.
pub(crate) const RESEND: Marker<'static> = Marker::Resend(b"");

/// Once the replies to a request are larger than this, the proxy must send the further commands as a new request. The
/// backend holds all replies to a request at once.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// The state of a backend connection's session for the current request.
pub(crate) struct BackendSession {
    /// The session's commands run on this shard or not at all.
    shard: ShardId,
    /// The marker for the next command, once the request has stopped.
    stop: Option<Marker<'static>>,
    /// The proxy understands all markers.
    wants_markers: bool,
    /// The request only reads, and may run on a follower.
    is_for_follower: bool,
    /// How many commands will still come before the request's last write.
    commands_before_last_write: u32,
    /// The size of the replies so far.
    reply_bytes: usize,
}

impl BackendSession {
    const fn has_large_replies(&self) -> bool {
        self.reply_bytes as u64 > TransitClaim::SMALL_BYTES
    }
}

impl ProxyState {
    /// For a backend session: makes the next command and all later ones fail with a marker.
    pub(crate) fn stop_request(&mut self) {
        self.backend_session.iter_mut().for_each(|backend| backend.stop = backend.stop.or(Some(NOT_HERE)));
    }

    /// For a backend session: makes the proxy send a paused command again when the pause ends. Only the proxy knows
    /// whether its client is still logged in then.
    pub(crate) fn resend_after_pause(&mut self) {
        if let Some(backend) = self.backend_session.as_mut().filter(|backend| backend.wants_markers) {
            backend.stop.get_or_insert(RESEND);
        }
    }

    /// For a backend session: counts the bytes of these replies, and stops the request if one of them is a marker for a
    /// command without a result.
    pub(crate) fn inspect_replies(&mut self, node: &Service, client: &Client, replies: &[u8]) {
        let Some(backend) = &mut self.backend_session else { return };
        backend.reply_bytes += replies.len();
        if let Some(context) = client.backend_context.as_ref().filter(|_| backend.has_large_replies()) {
            let new_claim = || TransitClaim::new(&node.stats.memory, Transit::Collected);
            context.replies.lock().get_or_insert_with(new_claim).grow_to(backend.reply_bytes);
        }
        let (mut ends, mut start) = (ReplyEnds::default(), 0);
        while let Some(end) = ends.next(replies) {
            if !matches!(Marker::of(&replies[start..end]), None | Some(Marker::Watched(_))) {
                backend.stop = Some(RESEND);
                return;
            }
            start = end;
        }
    }

    /// Whether this is a backend session whose proxy understands all markers.
    pub(crate) fn wants_markers(&self) -> bool {
        self.backend_session.as_ref().is_some_and(|backend| backend.wants_markers)
    }

    /// Whether this is a backend session whose reads may run on a follower, and must be linearizable there.
    pub(crate) fn is_for_follower(&self) -> bool {
        self.backend_session.as_ref().is_some_and(|backend| backend.is_for_follower)
    }

    /// Whether this is a backend session whose proxy runs a script across shards if it needs another shard.
    pub(crate) fn may_coordinate(&self, node: &Service) -> bool {
        self.wants_markers() && node.control.cluster().is_some()
    }

    /// For a SCAN of a backend session in a cluster: the slot of its cursor. Such a SCAN is never staged, because apply
    /// does not check that the shard serves this slot.
    pub(crate) fn scanned_slot(&self, node: &Service, spec: &Spec, arguments: Arguments<'_>) -> Option<Slot> {
        self.backend_session.as_ref().filter(|_| {
            spec.across_shards == AcrossShards::All(ReplyMerge::Page) && node.control.cluster().is_some()
        })?;
        Args::new(arguments, 1).cursor().ok().map(keyspace::scan_slot)
    }

    /// Whether the next read must go into the log, because it lies between two writes of a request with an id. If its
    /// reply were lost, it could not run again.
    pub(crate) fn logs_read(&self, exchange: &Exchange) -> bool {
        self.backend_session.as_ref().is_some_and(|backend| backend.commands_before_last_write > 0)
            && exchange.staged.stores_replies()
    }
}

impl Session {
    /// For a backend session: applies the client context that came with the latest commands.
    pub(crate) fn apply_client_context(&mut self, exchange: &mut Exchange) {
        let Some(client_context) =
            self.client.backend_context.as_ref().and_then(|backend_context| backend_context.take_if_changed())
        else {
            return;
        };
        let request = client_context.request;
        self.context.set_database(usize::from(client_context.database));
        self.context.set_no_touch(client_context.no_touch);
        exchange.reply.set_protocol(client_context.protocol);
        exchange.staged.begin_request(request.id, client_context.protocol);
        self.multi.add_watched(request.watched);
        let is_known = self.login.become_named(&self.node, &self.client, &client_context.user);
        self.proxy.backend_session = Some(BackendSession {
            shard: client_context.shard,
            stop: (!is_known).then_some(UNKNOWN_USER),
            wants_markers: request.wants_markers,
            is_for_follower: request.is_for_follower,
            commands_before_last_write: request.commands_before_last_write,
            reply_bytes: 0,
        });
    }

    /// For a backend session: routes a command to the local replica of its shard if that replica leads or the request
    /// is for a follower. Otherwise stops the request.
    pub(crate) fn route_backend(&mut self, spec: &Spec, exchange: &mut Exchange) -> Option<Next> {
        let backend = self.proxy.backend_session.as_ref()?;
        let is_current = self.replica.group().is_some_and(|group| group.id().0 == backend.shard.0);
        let is_exec = command_kind::is_exec(spec);
        let is_write = is_exec || matches!(spec.handler, Handler::Write(_));
        let may_stop = backend.wants_markers && !self.multi.is_open();
        let is_congested = may_stop && spec.uses_data() && self.node.stats.memory.is_congested();
        let waits = self.limits.proxy_traffic.take_waits();
        // Proxy clients get `keymiss` events only from leaders.
        let may_follow = backend.is_for_follower && !self.node.notifier.reports_misses();
        let marker = match backend.stop {
            Some(marker) => marker,
            None if may_stop && backend.reply_bytes > REPLY_BYTES_MAX => RESEND,
            None if is_congested && backend.has_large_replies() => RESEND,
            None if is_congested => match self.limits.proxy_traffic.wait_for_others(waits, exchange) {
                Some(wait) => return Some(wait),
                None => Marker::NotRun(NODE_OOM.as_bytes()),
            },
            None if is_write && exchange.staged.needs_new_request() => RESEND,
            None if is_current && self.replica.leads() => return None,
            None => match self.node.control.replica_of_shard(backend.shard).filter(|replica| {
                replica.leads() || may_follow && replica.group().is_some_and(|group| group.id().0 == backend.shard.0)
            }) {
                Some(replica) => return switch_unless_current(&self.replica, replica),
                None => NOT_HERE,
            },
        };
        Some(self.reply_with_marker(marker, is_exec, exchange))
    }

    /// For a backend session: accepts a step of a transaction across shards.
    pub(crate) fn begin_step(&mut self, arguments: Arguments<'_>, exchange: &mut Exchange) -> Next {
        if exchange.must_wait() {
            return Next::Replies;
        }
        if let Some(next) = self.route_backend(commands::lookup(b"PING").expect("it has a row"), exchange) {
            return next;
        }
        match arguments.get(1).and_then(|encoded| Step::decode(Bytes::copy_from_slice(encoded))) {
            _ if !self.node.is_serving_from(&self.replica) => NOT_HERE.write(&mut exchange.reply),
            Some(step) if self.node.pause.holds(|| step.begins_to_write()) => {
                if step.begins_to_write() {
                    self.proxy.resend_after_pause();
                }
                return Next::PauseEnd;
            }
            Some(step) => return Next::Deferred(Deferred::Step(Box::new(step))),
            None => exchange.reply.simple(UNSUPPORTED),
        }
        Next::Command
    }

    /// For a backend session: answers a command with a marker instead of running it. That ends an open transaction.
    pub(crate) fn reply_with_marker(&mut self, marker: Marker<'_>, is_exec: bool, exchange: &mut Exchange) -> Next {
        if exchange.must_wait() {
            return Next::Replies;
        }
        if is_exec || self.multi.is_open() {
            self.multi.end();
        }
        marker.write(&mut exchange.reply);
        Next::Command
    }

    /// For a backend session: hands the keys of a successful WATCH to the proxy, as the reply to the command.
    pub(crate) fn reply_with_watched(&mut self, exchange: &mut Exchange) {
        let mut encoded = Vec::new();
        encode_preconditions(self.multi.watched(), &mut encoded);
        self.multi.unwatch();
        Marker::Watched(&encoded).write(&mut exchange.reply);
    }

    /// For a backend session: records what a command has led to. `mark` is where its reply begins, if it has one yet.
    pub(crate) fn end_backend_command(&mut self, next: Next, mark: resp::Mark, exchange: &mut Exchange) -> Next {
        self.mark_dropped_reply(mark, exchange);
        let next = if let Next::Leader = next { self.reply_with_marker(NOT_HERE, false, exchange) } else { next };
        if let Some(backend) = self.proxy.backend_session.as_mut().filter(|_| !next.is_repeated()) {
            backend.commands_before_last_write = backend.commands_before_last_write.saturating_sub(1);
        }
        self.record_unlogged_replies(mark, exchange);
        next
    }

    /// For a backend session: puts a marker in place of the reply at `mark`, if that has overflowed.
    pub(crate) fn mark_dropped_reply(&self, mark: resp::Mark, exchange: &mut Exchange) {
        if exchange.reply.has_overflowed() && self.client.is_backend() {
            self.client.route().drop_reply(mark, &mut exchange.reply);
            // The later commands of the request get only markers.
            exchange.reply.set_limit(usize::MAX);
        }
    }

    /// For a backend session: records that the replies since `mark` do not come from the log.
    pub(crate) fn record_unlogged_replies(&mut self, mark: resp::Mark, exchange: &mut Exchange) {
        self.proxy.inspect_replies(&self.node, &self.client, exchange.reply.since(mark));
        // The replies inside MULTI need not be stored, because the proxy needs only the reply to EXEC.
        if !exchange.reply.since(mark).is_empty() && !self.multi.is_open() {
            exchange.staged.record_unlogged_reply();
        }
    }
}

/// Whether this is a backend session whose shard is not this node's home shard.
pub(crate) fn is_backend_on_hidden_replica(node: &Service, client: &Client, replica: &Arc<Replica>) -> bool {
    client.is_backend() && !Arc::ptr_eq(replica, &node.control.home())
}
