//! In a cluster: finds the replica for a command that was admitted, and remembers how long the command has waited for a
//! leader.

pub(crate) mod open_slots;

use std::sync::Arc;
use std::time::Duration;

use adapters::{CROSS_SLOT, DOWN, TRY_AGAIN};
use commands::{Handler, Spec};
use config::Settings;
use raft::Clock;
use resp::Arguments;
use shard::{AWAIT_MAX_NS, HOLD_MAX_NS, READONLY, Replica, ServingState};
use slot::Slot;

use super::command_kind::{self, is_about_data};
use super::limits::min_replicas::check_min_replicas_of;
use super::rejection::Rejection;
use super::transaction::MultiState;
use super::{Deferred, Exchange, Next, ReadAccess, Session};
use crate::client::registry::Client;
use crate::routing::cross_slot;
use crate::routing::fan_out::{FanOut, SEVERAL_SHARDS};
use crate::routing::router::{self, Routed};
use crate::routing::table::RoutingSnapshot;
use crate::service::Service;
use open_slots::Stage;

/// How long a command waits for a leader of its shard. An election takes less time.
const LEADER_TIMEOUT_NS: u64 = HOLD_MAX_NS;
/// As [`LEADER_TIMEOUT_NS`], while a hidden replica leads and transfers its leadership to a visible one.
const HIDDEN_LEADER_TIMEOUT_NS: u64 = AWAIT_MAX_NS;

/// What a session needs to route its commands.
#[derive(Default)]
pub(crate) struct Routing {
    routing_snapshot: Arc<RoutingSnapshot>,
    version: u64,
    /// The cached settings with their version, because each command needs the settings.
    settings: Option<(u64, Arc<Settings>)>,
    /// The client has sent READONLY, so a follower may answer its reads.
    is_read_only: bool,
    /// CLIENT CAPA REDIRECT: a replica without a cluster redirects the client to the master.
    accepts_redirects: bool,
    /// The client connected while the node was starting.
    began_before_serving: bool,
    /// When a command of a proxy client first waited for the node to start, by the monotonic clock.
    start_awaited_since_ns: Option<u64>,
    /// The client has sent ASKING, which applies to the next command or transaction.
    is_asking: bool,
    /// When the next command began to wait for a leader, by the monotonic clock.
    waits_since_ns: Option<u64>,
    /// How long the next command may wait for a leader.
    timeout_ns: u64,
    /// The next command's wait for a leader has timed out.
    has_timed_out: bool,
    /// The command waits because its slot is passing to another shard, which takes only a moment.
    waits_for_slot: bool,
    /// When the fence first refused a read, by the monotonic clock; `None` once the fence has admitted a read.
    fenced_since_ns: Option<u64>,
}

impl Routing {
    pub(super) fn new(began_before_serving: bool) -> Self {
        Self { began_before_serving, ..Self::default() }
    }

    pub(super) fn began_before_serving(&self) -> bool {
        self.began_before_serving
    }

    /// How long the client has waited for the node to start. The first call begins the wait.
    pub(super) fn waited_for_start(&mut self, now_ns: u64) -> Duration {
        Duration::from_nanos(now_ns.saturating_sub(*self.start_awaited_since_ns.get_or_insert(now_ns)))
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Sets the mode that READONLY and READWRITE switch.
    pub(super) fn set_read_only(&mut self, is_read_only: bool) {
        self.is_read_only = is_read_only;
    }

    /// Records ASKING for the next command.
    pub(super) fn set_asking(&mut self) {
        self.is_asking = true;
    }

    /// Records CLIENT CAPA REDIRECT.
    pub(super) fn enable_redirects(&mut self, client: &Client) {
        self.accepts_redirects = true;
        client.summary.lock().accepts_redirects = true;
    }

    /// Builds the REDIRECT error that sends a client from a replica to the master. This applies only without a cluster,
    /// and only to a client that has sent CLIENT CAPA REDIRECT.
    pub(super) fn redirection(&self, node: &Service, replica: &Replica, spec: &Spec) -> Option<Rejection> {
        if !self.accepts_redirects || replica.leads() || node.control.cluster().is_some() {
            return None;
        }
        if !spec.uses_data() || self.is_read_only && !spec.changes_data() {
            return None;
        }
        crate::replication::roles::master_address(node).map(Rejection::Redirect)
    }

    /// The session's snapshot of the routing table.
    pub(super) fn snapshot(&self) -> &Arc<RoutingSnapshot> {
        &self.routing_snapshot
    }

    /// The version of the view in the session's routing snapshot.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// How much longer the next command may wait for a leader.
    pub(crate) fn leader_timeout_left(&mut self, now_ns: u64) -> Duration {
        let since_ns = *self.waits_since_ns.get_or_insert(now_ns);
        let timeout_ns = self.timeout_ns.max(LEADER_TIMEOUT_NS);
        Duration::from_nanos(timeout_ns.saturating_sub(now_ns.saturating_sub(since_ns)))
    }

    /// Ends the wait for a leader: the next command fails if its shard still has none.
    pub(crate) fn stop_waiting_for_leader(&mut self) {
        self.has_timed_out = true;
    }

    /// Whether the next command waits only because its slot is passing to another shard.
    pub(crate) fn waits_for_slot(&self) -> bool {
        self.waits_for_slot
    }

    /// Makes a command wait while its slot is passing to another shard, because neither shard may run it then. A write
    /// to all keys of the node waits while any of the node's slots is held in this way.
    fn hold(&mut self, routed: Routed, slot: Option<Slot>, spec: &Spec) -> Routed {
        let is_held = match (&routed, slot) {
            (Routed::Here(replica), Some(slot)) => replica.shard.held_slots.holds(slot),
            // The other node may have just handed the slot off to this node.
            (Routed::Moved(_) | Routed::Refused(_), Some(slot)) => {
                let mut replicas = self.snapshot().replicas();
                replicas.any(|replica| replica.leads() && replica.shard.held_slots.awaits(slot))
            }
            (Routed::Home, None) if matches!(spec.handler, Handler::Write(_)) && spec.fans_out() => {
                self.snapshot().replicas().any(|replica| replica.leads() && replica.shard.held_slots.is_any())
            }
            _ => false,
        };
        self.waits_for_slot = is_held;
        if is_held { Routed::NoLeader { hidden: false } } else { routed }
    }

    /// Decides whether a read waits when the view routes it here but the fence refuses it. Either the fence or the view
    /// lags, and will soon catch up.
    pub(super) fn waits_for_fence(&mut self, node: &Service, client: &Client) -> bool {
        let now_ns = node.clock.monotonic_ns();
        let since_ns = *self.fenced_since_ns.get_or_insert(now_ns);
        let is_in_time = client.is_backend() || now_ns.saturating_sub(since_ns) < LEADER_TIMEOUT_NS;
        let waits = self.may_reroute(node, client) && is_in_time;
        if !waits {
            self.fenced_since_ns = None;
        }
        self.waits_for_slot = waits;
        waits
    }

    /// Records that the fence has admitted a read, which resets the timer of `waits_for_fence`.
    pub(super) fn record_admitted(&mut self) {
        self.fenced_since_ns = None;
    }

    /// Whether the current replica has stopped leading since the command was routed to it.
    pub(super) fn must_reroute(
        &self,
        node: &Service,
        client: &Client,
        replica: &Replica,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> bool {
        let has_route = || client.is_backend() || matches!(commands::slot_of(spec, arguments), Ok(Some(_)));
        !replica.leads() && self.may_reroute(node, client) && has_route()
    }

    /// Whether the next command may be routed again once the view changes. For a backend connection, the proxy does
    /// that.
    pub(super) fn may_reroute(&self, node: &Service, client: &Client) -> bool {
        client.is_backend() || node.control.cluster().is_some() && !self.has_timed_out
    }

    /// Routes a command without keys. A write waits while the node's only shard has no leader. A read waits while
    /// clients take the node for a master although its replica does not lead, and so may lack acknowledged writes.
    fn route_home(&self, multi: &MultiState, spec: &Spec, is_exec: bool) -> Routed {
        let writes = match multi.queued() {
            Some(transaction) => is_exec && transaction.writes(),
            None => matches!(spec.handler, Handler::Write(_)),
        };
        if !writes {
            let reads = multi.queued().map_or_else(|| is_about_data(spec), |queued| is_exec && queued.is_about_data());
            let waits = reads && !self.is_read_only && self.snapshot().is_shown_as_master_without_leading();
            return if waits { Routed::NoLeader { hidden: false } } else { Routed::Home };
        }
        match self.snapshot().served().as_slice() {
            [only] if only.shard.role.serving_state() == ServingState::Leaderless => Routed::NoLeader { hidden: false },
            [only] if only.shard.role.serving_state() == ServingState::Awaiting => Routed::NoLeader { hidden: true },
            _ => Routed::Home,
        }
    }

    /// Routes a transaction with commands about all keys of the node. A transaction runs on one shard, so the node must
    /// serve only that shard.
    fn restrict_to_one_shard(&self, multi: &MultiState, routed: Routed, spec: &'static Spec, is_exec: bool) -> Routed {
        let Some(transaction) = multi.queued() else { return routed };
        let (spans, is_about_data) = match is_exec {
            true if transaction.has_failed() => (false, false),
            true => (transaction.is_about_all_keys(), transaction.is_about_data()),
            false => (spec.fans_out(), false),
        };
        let is_bound = spans || is_about_data && matches!(routed, Routed::Home);
        if !is_bound {
            return routed;
        }
        let mut served = self.snapshot().served();
        let only = if served.len() == 1 { served.pop() } else { None };
        let writes = matches!(spec.handler, Handler::Write(_));
        match (routed, only) {
            (Routed::Home, Some(only)) if is_exec => Routed::Here(only),
            // Reply READONLY, as for a write outside a transaction.
            (Routed::Home, Some(only)) if writes && only.shard.role.serving_state() == ServingState::Following => {
                Routed::Refused(READONLY.to_owned())
            }
            (Routed::Home, only) if only.is_some() || !spans => Routed::Home,
            (Routed::Here(replica), Some(only)) if Arc::ptr_eq(&replica, &only) => Routed::Here(replica),
            (Routed::Home | Routed::Here(_), _) => Routed::Refused(SEVERAL_SHARDS.to_owned()),
            (other, _) => other,
        }
    }

    fn route_slot(&self, client: &Client, multi: &MultiState, slot: Slot, spec: &Spec, is_exec: bool) -> Routed {
        let reads = match multi.queued() {
            Some(transaction) if is_exec => !transaction.writes(),
            _ => !spec.changes_data(),
        };
        let Some((_, settings)) = &self.settings else { return Routed::NoLeader { hidden: false } };
        let is_about_channels = spec.is_about_channels();
        let stale = reads && (self.is_read_only || is_about_channels);
        router::route(&self.routing_snapshot, slot, client.transport, settings, reads, stale, is_about_channels)
    }

    /// Determines the slot by which a transaction is routed. Fails with CROSSSLOT unless the same shard serves the
    /// watched keys.
    fn slot_with_watches(&self, multi: &MultiState, slot: Option<Slot>) -> Result<Option<Slot>, &'static str> {
        let mut watched = multi.watched().iter().map(|watched| Slot::of_key(&watched.key));
        match slot {
            None => Ok(watched.next()),
            Some(slot) if watched.all(|other| self.routing_snapshot.are_in_same_shard(slot, other)) => Ok(Some(slot)),
            Some(_) => Err(CROSS_SLOT),
        }
    }
}

impl Session {
    /// Switches to the newest view of the cluster. Called once per call of `advance`; cheap if nothing has changed.
    pub(crate) fn renew_routes(&mut self) {
        let Some(cluster) = self.node.control.cluster() else { return };
        let config_version = self.node.config.version();
        if self.routing.settings.as_ref().is_none_or(|(known, _)| *known != config_version) {
            self.routing.settings = Some((config_version, self.node.config.current()));
        }
        let version = cluster.version();
        if version == self.routing.version {
            return;
        }
        self.routing.routing_snapshot = self.node.routing_table.snapshot_for(&self.client);
        self.routing.version = version;
        let is_here = |replica: &Arc<Replica>| self.routing.routing_snapshot.holds(replica);
        if !is_here(&self.replica) {
            self.replica = self.node.control.home();
        }
    }

    /// Routes a command. Returns what the connection has to do first, or `None` if the command can run on the current
    /// replica now.
    pub(super) fn route_command(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let is_exec = command_kind::is_exec(spec);
        if let Some(why) = cross_slot::in_cluster(spec, arguments, self.context.open_databases()) {
            return Some(self.multi.refuse(why.to_owned(), is_exec, exchange));
        }
        let slot = match (self.multi.queued(), is_exec) {
            (Some(transaction), true) if transaction.has_failed() => Ok(None),
            (Some(transaction), true) => {
                transaction.slot().and_then(|slot| self.routing.slot_with_watches(&self.multi, slot))
            }
            _ => commands::slot_of(spec, arguments),
        };
        let routed = match slot {
            Ok(Some(slot)) => self.routing.route_slot(&self.client, &self.multi, slot, spec, is_exec),
            Ok(None) => self.routing.route_home(&self.multi, spec, is_exec),
            Err(why) => Routed::Refused(why.to_owned()),
        };
        let routed = self.routing.restrict_to_one_shard(&self.multi, routed, spec, is_exec);
        let slot = slot.ok().flatten();
        let next = match self.routing.hold(routed, slot, spec) {
            Routed::Home if !is_about_data(spec) || self.multi.is_open() => None,
            Routed::Home => self.route_to_all(spec, arguments, exchange),
            Routed::Here(_) if self.multi.is_open() && !is_exec => None,
            Routed::Here(replica) => switch_unless_current(&self.replica, replica).or_else(|| {
                let slot = slot.filter(|slot| control::is_migrating(&self.node.control, *slot))?;
                self.ask_target(slot, spec, arguments, reading, exchange)
            }),
            Routed::NoLeader { .. } if self.routing.has_timed_out => {
                Some(self.multi.refuse(DOWN.to_owned(), is_exec, exchange))
            }
            Routed::NoLeader { hidden } => {
                self.routing.timeout_ns = if hidden { HIDDEN_LEADER_TIMEOUT_NS } else { LEADER_TIMEOUT_NS };
                Some(Next::Leader)
            }
            Routed::Moved(to) => {
                let slot = slot.expect("only a command with a slot is redirected");
                Some(self.redirect(to, slot, spec, arguments, exchange))
            }
            Routed::Refused(why) => Some(self.multi.refuse(why, is_exec, exchange)),
        };
        if !matches!(next, Some(Next::Leader | Next::Replies | Next::OpenSlot(_))) {
            (self.routing.waits_since_ns, self.routing.timeout_ns, self.routing.has_timed_out) = (None, 0, false);
            self.routing.is_asking = self.routing.is_asking && self.multi.stays_open_after(spec);
        }
        if next.is_none()
            && !is_exec
            && let Some(slot) = slot
        {
            self.multi.record_slot(slot);
        }
        next
    }

    /// Redirects a command to another node, unless its slot is migrating to this node and the command follows ASKING.
    fn redirect(
        &mut self,
        moved: String,
        slot: Slot,
        spec: &Spec,
        arguments: Arguments<'_>,
        exchange: &mut Exchange,
    ) -> Next {
        let is_exec = command_kind::is_exec(spec);
        match self.routing.asks_for(&self.node, slot, spec) {
            Some(_) if self.routing.has_timed_out => self.multi.refuse(TRY_AGAIN.to_owned(), is_exec, exchange),
            Some(Stage::HandedOff) => Next::Leader,
            Some(Stage::Open) => Next::OpenSlot(slot),
            None if self.routing.migrates_to_owner(&self.multi, slot, spec, arguments) && !exchange.must_wait() => {
                exchange.commands += 1;
                exchange.reply.simple("NOKEY");
                Next::Command
            }
            None => self.multi.refuse(moved, is_exec, exchange),
        }
    }

    /// Routes a command about all keys that this node serves.
    fn route_to_all(&mut self, spec: &'static Spec, arguments: Arguments<'_>, exchange: &mut Exchange) -> Option<Next> {
        let mut served = self.routing.snapshot().served();
        if served.len() > 1 {
            if exchange.must_wait() {
                return Some(Next::Replies);
            }
            if let Err(stop) = check_min_replicas_of(&self.node, &self.client, &served, spec, exchange) {
                return Some(self.stop(stop, Some(spec), arguments, exchange));
            }
            let seed = self.context.next_seed();
            if let Some(fan_out) = FanOut::new(spec, arguments, self.context.database(), served.clone(), seed) {
                exchange.commands += 1;
                return Some(Next::Deferred(Deferred::FanOut(Box::new(fan_out))));
            }
        }
        switch_unless_current(&self.replica, served.pop().unwrap_or_else(|| self.node.control.home()))
    }
}

pub(super) fn switch_unless_current(current: &Arc<Replica>, replica: Arc<Replica>) -> Option<Next> {
    (!Arc::ptr_eq(&replica, current)).then_some(Next::Replica(replica))
}
