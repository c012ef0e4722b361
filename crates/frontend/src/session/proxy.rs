//! The session of a proxy client. Such a client connects to `proxy-port`, and uses a cluster or replicated servers like
//! a single server.
//!
//! The session keeps the login, the name, the subscriptions and the queue of MULTI, like every session. It plans each
//! command on data, and the connection forwards the command to the leaders of its shards, together with the commands
//! around it. Commands for a shard that this node leads are forwarded too, so there is only one path.
//!
//! `route_proxy` decides what happens with each command:
//!
//! - A command on data is planned and added to `Exchange::forward_queue`, which is sent as a batch.
//! - A blocking command is forwarded alone. The connection watches its client meanwhile.
//! - A command inside MULTI is queued here. EXEC sends the whole transaction.
//! - WATCH is forwarded. The proxy keeps the state of the keys until EXEC.
//! - Other commands run here, and do not reveal the cluster.

pub(crate) mod backend;
mod refusals;
mod statistics;
mod transaction;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use adapters::DOWN;
use commands::{Flags, Handler, NodeCommand, ScriptCommand, ScriptName, ScriptRun, SessionCommand, Spec};
use control::ShardMap;
use proxy::connections::BackendLinks;
use proxy::context::{ClientContext, RequestContext};
use proxy::forward::Forwarder;
use proxy::merge::Merge;
use proxy::plan::{self, Destination, Part, Plan};
use proxy::queue::{Effect, ForwardQueue};
use resp::{ArgumentRanges, Arguments, Protocol, parse_stored};
use shard::{NODE_OOM, WAITERS_OOM, WaiterClaim};
use slot::Slot;
use topology::ShardId;

use super::{BlockingCommand, Exchange, Next, Session, proxy_only};
use crate::client::registry::Client;
use crate::proxy_host::ForwardingClient;
use crate::service::Service;
use backend::BackendSession;

const ALL_KEYS_IN_TRANSACTION: &str =
    "CROSSSLOT SAVE and BGSAVE cannot be part of a transaction while there are several shards";

/// A session's proxy state. The session belongs to a proxy client, to a backend connection, or to an ordinary client,
/// which needs none of it.
pub(crate) struct ProxyState {
    is_proxy_client: bool,
    /// The backend connections to the leaders. An ordinary client of a cluster gets them with its first query.
    pub(super) links: Option<Box<BackendLinks>>,
    /// An earlier part of the client's current pipeline has waited for `proxy-timeout` in vain. The rest does not wait
    /// again for a shard without a leader.
    pub(crate) has_waited: bool,
    /// The value of `proxy-split-commands`.
    pub(crate) splits: bool,
    /// For a backend connection, once it has a client context.
    pub(super) backend_session: Option<BackendSession>,
}

impl ProxyState {
    pub(super) fn new(node: &Arc<Service>, client: &Client) -> Self {
        let port = hostport::port(&client.local_address);
        let proxy_port = node.config.current().proxy_port;
        let is_proxy_client = proxy_port != 0 && client.backend_context.is_none() && port == Some(proxy_port);
        let links = (is_proxy_client && node.control.has_peers() || node.control.upstream().is_some())
            .then(|| Box::new(BackendLinks::new(&node.proxy, client.id)));
        Self { is_proxy_client: links.is_some(), links, has_waited: false, splits: false, backend_session: None }
    }

    pub(super) fn forget_watch(&mut self) {
        self.links.iter_mut().for_each(|links| links.forget_watch());
    }

    /// Whether the client is a proxy client, which does not see the cluster.
    pub(crate) fn is_proxy_client(&self) -> bool {
        self.is_proxy_client
    }

    /// Whether the client is a proxy client, and the cluster has data outside of this node's home shard. A copy of the
    /// home shard would then lack data that the client sees.
    pub(crate) fn is_proxy_of_other_shards(&self, node: &Service) -> bool {
        let control = &node.control;
        let Some(cluster) = control.cluster().filter(|_| self.is_proxy_client()) else { return false };
        let local = control.home().group().map(|group| ShardId(group.id().0));
        cluster
            .topology()
            .is_none_or(|topology| topology.shards().iter().any(|(id, shard)| !shard.is_vacant() && Some(*id) != local))
    }

    /// Records the slots of a WATCH's keys.
    fn begin_watch(&mut self, arguments: Arguments<'_>) {
        let Some(links) = &mut self.links else { return };
        links.watch.get_or_insert_default().slots.extend(arguments.iter().skip(1).map(Slot::of_key));
    }

    pub(crate) fn end_forwarding(&mut self, forwarder: Forwarder) {
        self.links = Some(forwarder.links);
    }
}

impl Session {
    /// Routes a command of a proxy client. `None`: the command runs here.
    pub(super) fn route_proxy(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        if let Some(why) = self.proxy.refusal(&self.node, &self.context, &self.multi, spec, arguments) {
            return Some(self.multi.refuse(why.to_owned(), false, exchange));
        }
        if !self.prepare_notifications(spec, arguments) {
            return Some(Next::Start);
        }
        if self.multi.queues(spec) {
            self.profile.set_last_command(Some(spec));
            return Some(self.queue_in_multi(spec, arguments, exchange));
        }
        match spec.handler {
            Handler::Session(SessionCommand::Exec) => self.forward_transaction(exchange),
            // The command fails, and the keys stay watched.
            Handler::Session(SessionCommand::Discard) if !self.multi.is_open() => None,
            Handler::Session(SessionCommand::Unwatch | SessionCommand::Discard | SessionCommand::Reset) => {
                self.proxy.forget_watch();
                None
            }
            Handler::Node(NodeCommand::Info | NodeCommand::Observe(_)) => {
                self.forward_statistics(spec, arguments, exchange)
            }
            Handler::Node(NodeCommand::Wait | NodeCommand::WaitAof) => {
                Some(self.forward_wait(spec, arguments, exchange))
            }
            Handler::Node(NodeCommand::Save | NodeCommand::BackgroundSave | NodeCommand::LastSave) => {
                self.proxy.is_proxy_of_other_shards(&self.node).then(|| self.forward_command(spec, arguments, exchange))
            }
            _ if spec.is_query() => Some(self.forward_query(spec, arguments, exchange)),
            Handler::Session(SessionCommand::Watch) | Handler::Read(_) | Handler::Write(_) => {
                Some(self.forward_command(spec, arguments, exchange))
            }
            // No shard knows the scripts that this proxy runs itself.
            Handler::Script(ScriptCommand::Kill | ScriptCommand::FunctionKill)
                if !self.node.proxy.slow_scripts().is_empty() =>
            {
                None
            }
            Handler::Script(command) if runs_on_shards(command, self.node.control.cluster().is_some()) => {
                Some(self.forward_command(spec, arguments, exchange))
            }
            _ => proxy_only::forwards(&self.node, spec).then(|| self.forward_command(spec, arguments, exchange)),
        }
    }

    /// Plans a command and queues it. The connection forwards it to the leaders of its shards.
    fn forward_command(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) -> Next {
        let may_block = spec.waits.and_then(|_| commands::wait_of(spec, arguments)).is_some();
        if exchange.forward_queue.is_full() || may_block && exchange.must_wait() {
            return Next::Replies;
        }
        let claim =
            if may_block { WaiterClaim::new(&self.node.stats.memory, arguments) } else { Some(WaiterClaim::default()) };
        let Some(claim) = claim else { return self.multi.refuse(WAITERS_OOM.to_owned(), false, exchange) };
        match self.ask_to_forward(arguments.raw().len(), exchange) {
            Ok(()) => (),
            Err(Some(wait)) => return wait,
            Err(None) => return self.multi.refuse(NODE_OOM.to_owned(), false, exchange),
        }
        let (mut log_form, mut ranges) = (Vec::new(), ArgumentRanges::default());
        let sent = if spec.flags.contains(Flags::OF_SESSION) {
            self.context.fieldsets.put_log_form(arguments, &mut log_form);
            parse_stored(&log_form, &mut ranges).expect("just written")
        } else {
            arguments
        };
        let Some(shard_map) = self.shard_map() else {
            return self.multi.refuse(DOWN.to_owned(), false, exchange);
        };
        let plan = match self.runs_script_on_proxy(spec, sent.raw()) {
            true => Plan::whole(sent.raw(), Destination::Coordinator),
            false => plan::plan(spec, sent, &shard_map, self.proxy.splits),
        };
        if let Handler::Session(SessionCommand::Watch) = spec.handler {
            self.proxy.begin_watch(arguments);
        }
        exchange.commands += 1;
        self.profile.set_last_command(Some(spec));
        exchange.forward_queue.push(spec, plan, effect_of(spec, &shard_map));
        if self.tracking.tracks_reads() {
            exchange.forward_queue.tracks_reads = true;
            self.track_keys(spec, arguments);
        }
        if may_block {
            return BlockingCommand::forwarded(spec, claim);
        }
        self.show(spec, arguments);
        Next::Command
    }

    /// Sends a query to all shards, also for a client of a cluster's normal port. The query is forwarded alone, because
    /// it may have to run again, and must not see the client's later writes.
    pub(super) fn forward_query(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        if exchange.must_wait() {
            return Next::Replies;
        }
        let Some(shard_map) = self.shard_map() else { return self.multi.refuse(DOWN.to_owned(), false, exchange) };
        self.proxy.links.get_or_insert_with(|| Box::new(BackendLinks::new(&self.node.proxy, self.client.id)));
        exchange.commands += 1;
        self.profile.set_last_command(Some(spec));
        exchange.forward_queue.push(spec, Plan::of_query(arguments, &shard_map), Effect::None);
        BlockingCommand::forwarded(spec, WaiterClaim::default())
    }

    /// Whether a command runs a script that goes to the coordinator whatever its declared keys are. Only the coordinator
    /// sees the undeclared keys that a tracking client reads or writes, and knows the command names of a proxy-only node.
    fn runs_script_on_proxy(&self, spec: &Spec, raw: &[u8]) -> bool {
        let has_spanned = || self.proxy.links.as_ref().is_some_and(|links| links.spanning_scripts.contains(raw));
        matches!(spec.handler, Handler::Script(ScriptCommand::Run(_)))
            && (self.tracking.remembers_keys() || self.context.renames.differs_for_scripts() || has_spanned())
    }

    /// The shards as the session knows them.
    pub(crate) fn shard_map(&self) -> Option<ShardMap> {
        self.routing.snapshot().view().cloned().map(ShardMap::Cluster).or_else(|| self.node.control.shard_map())
    }

    /// For CLIENT TRACKING: tracks the keys of a read on this node, which learns of every change.
    /// Call it BEFORE the read is forwarded, so that no later change is missed.
    fn track_keys(&self, spec: &Spec, arguments: Arguments<'_>) {
        let positions = spec.keys(arguments).filter(|_| !spec.is_write()).into_iter().flatten();
        self.node.notifier.tracking.remember(self.client.id, positions.filter_map(|position| arguments.get(position)));
    }

    /// Queues WAIT or WAITAOF.
    fn forward_wait(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) -> Next {
        if exchange.must_wait() {
            return Next::Replies;
        }
        exchange.commands += 1;
        self.profile.set_last_command(Some(spec));
        exchange.forward_queue.push(spec, self.plan_wait(arguments.raw()), Effect::None);
        BlockingCommand::forwarded(spec, WaiterClaim::default())
    }

    /// Plans WAIT or WAITAOF: asks all shards that the client has used, because the client may have written there. The
    /// reply has the lowest counts.
    fn plan_wait(&self, raw: &[u8]) -> Plan {
        let shards = self.shard_map().map(|shard_map| shard_map.shards()).unwrap_or_default();
        let has_used = |shard: &ShardId| self.proxy.links.as_ref().is_some_and(|links| links.has_used(*shard));
        let mut used: Vec<ShardId> = shards.iter().copied().filter(has_used).collect();
        if used.is_empty() {
            used.extend(shards.first());
        }
        let part = |shard| Part { raw: raw.to_vec(), to: Destination::Shard(shard), replies: 1 };
        Plan { parts: used.into_iter().map(part).collect(), merge: Merge::Least }
    }

    /// Creates the forwarder that sends `forward_queue` for this client. The forwarder owns the client's
    /// [`BackendLinks`] until [`ProxyState::end_forwarding`].
    pub(crate) fn begin_forwarding(&mut self, forward_queue: ForwardQueue, protocol: Protocol) -> Forwarder {
        let client_context = ClientContext {
            shard: ShardId(0),
            user: self.login.user().name().to_vec(),
            database: self.context.database_byte(),
            protocol,
            no_touch: self.context.is_no_touch(),
            request: RequestContext::default(),
        };
        let settings = self.node.config.current();
        Forwarder {
            node: Arc::clone(&self.node.proxy),
            client: Box::new(ForwardingClient {
                node: Arc::clone(&self.node),
                client: Arc::clone(&self.client),
                pubsub: Rc::clone(self.subscriptions.pubsub()),
                tally: Arc::clone(&self.record.stats.tally),
            }),
            links: self.proxy.links.take().expect("only proxy clients forward commands, one batch at a time"),
            forward_queue,
            client_context,
            ending: None,
            pops: false,
            is_resent: false,
            timeout: Duration::from_millis(settings.proxy_timeout_ms),
            order: settings.proxy_pipeline_order,
            // Only the leader orders the replies of a tracking client and its invalidations.
            reads_in_zone: settings.proxy_reads_in_zone
                && !settings.availability_zone.is_empty()
                && !self.tracking.is_on(),
            has_waited: self.proxy.has_waited,
            has_failed: false,
            reply_bytes_max: None,
            has_dropped_reply: false,
            splits: self.proxy.splits,
            is_tracking: self.tracking.is_on(),
            caller: self.login.caller(&self.client, true),
        }
    }
}

/// What a forwarded command may do besides replying.
fn effect_of(spec: &Spec, shard_map: &ShardMap) -> Effect {
    match spec.handler {
        _ if super::command_kind::changes_functions(spec) => Effect::Unstored,
        Handler::Node(NodeCommand::Acl(_)) => Effect::Unstored,
        Handler::Script(ScriptCommand::Load | ScriptCommand::Flush) | Handler::Write(_) => Effect::Stored,
        _ if spec.may_write_by_script() => Effect::Stored,
        // FCALL_RO may use the variables of its library. In a cluster it needs a request id for that.
        Handler::Script(ScriptCommand::Run(ScriptRun { by: ScriptName::Function, .. }))
            if matches!(shard_map, ShardMap::Cluster(_)) =>
        {
            Effect::Stored
        }
        _ if spec.changes_data() => Effect::Unstored,
        _ => Effect::None,
    }
}

/// Whether a script or function command must be forwarded to the shards. In a cluster, each node knows the functions.
fn runs_on_shards(command: ScriptCommand, in_cluster: bool) -> bool {
    use ScriptCommand::{Debug, Exists, Flush, FunctionHelp, FunctionKill, Help, Kill, Load, Run, Show};
    match command {
        Run(_) | Load | Flush | Exists | Show | Kill | FunctionKill => true,
        Debug | Help | FunctionHelp => false,
        _ => !in_cluster,
    }
}
