//! The client-side state that must exist before the node has any replica.

use std::sync::Arc;

use acl::{Reason, User};
use config::{Config, is_secret};
use control::{Subscribers, TopologyObserver};
use platform::DynClock;
use proxy::backend::Backend;
use raft::Clock;
use shard::{CheckBlocked, HUNG_UP, Inbox, Revoked, ScriptAudit, Stats, StatsHooks};

use crate::auth::acl_log::AclRefusals;
use crate::auth::audit::AuditTrail;
use crate::auth::script_audit::ScriptLines;
use crate::client::registry::Clients;
use crate::info::memory::{MemoryProbe, ProcessMemory};
use crate::notifier::Notifier;
use crate::peers::Responder;
use crate::pubsub::SubscriberIndex;
use crate::routing::table::RoutingTable;
use crate::session::configure_stats;
use crate::tracking::Tracking;

/// The client-side state of a node that is starting. The node's replicas get handles to parts of it.
pub struct Setup {
    pub(crate) config: Config,
    pub(crate) inboxes: Arc<[Inbox]>,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) stats: Arc<Stats>,
    pub(crate) acl_log: Arc<AclRefusals>,
    pub(crate) routing_table: Arc<RoutingTable>,
    pub(crate) memory: Arc<ProcessMemory>,
    pub(crate) audit: Arc<AuditTrail>,
    pub(crate) backend: Arc<Backend>,
    pub(crate) responder: Arc<Responder>,
}

impl Setup {
    /// Prepares for this many I/O threads.
    pub fn new(
        config: &Config,
        io_threads: usize,
        memory: MemoryProbe,
        audit: Arc<AuditTrail>,
        clock: &DynClock,
    ) -> Self {
        let clients = Arc::new(Clients::default());
        let acl_log = Arc::new(AclRefusals::new(&clients, config, &audit));
        let stats = Arc::new(Stats::new(stats_hooks(&clients, &acl_log, &audit, config, clock)));
        configure_stats(&stats, config);
        stats.memory.set_probe(memory.sample);
        let subscriber_index = Arc::new(SubscriberIndex::new(io_threads));
        let tracking = Arc::new(Tracking::new(Arc::clone(&clients), Arc::clone(&subscriber_index)));
        stats.memory.measure().into_iter().for_each(|sample| tracking.limit_memory(sample.limit_bytes));
        let notifier = Notifier::new(config, &subscriber_index, &tracking, &stats.memory);
        Self {
            config: config.clone(),
            inboxes: (0..io_threads).map(|_| Inbox::default()).collect(),
            routing_table: Arc::new(RoutingTable::new(config.clone(), Arc::clone(&clients), Arc::clone(&notifier))),
            responder: Arc::new(Responder::new(Arc::clone(&notifier))),
            notifier,
            clients,
            stats,
            acl_log,
            memory: Arc::new(ProcessMemory::new(memory)),
            audit,
            backend: Arc::default(),
        }
    }

    /// Where shards send replies: one inbox for each I/O thread.
    pub fn inboxes(&self) -> Arc<[Inbox]> {
        Arc::clone(&self.inboxes)
    }

    /// The statistics of commands.
    pub fn stats(&self) -> Arc<Stats> {
        Arc::clone(&self.stats)
    }

    /// The observer that must be notified when the view of the cluster changes.
    pub fn observer(&self) -> Arc<dyn TopologyObserver> {
        Arc::clone(&self.routing_table) as Arc<dyn TopologyObserver>
    }

    /// The receiver of Pub/Sub messages and requests from other nodes.
    pub fn subscribers(&self) -> Arc<dyn Subscribers> {
        Arc::clone(&self.responder) as Arc<dyn Subscribers>
    }

    /// The backend that runs the commands of other nodes' proxy clients.
    pub fn backend(&self) -> Arc<dyn control::Backend> {
        Arc::clone(&self.backend) as Arc<dyn control::Backend>
    }

    /// Returns a callback that records the data size of all replicas, in bytes. The caller must invoke it periodically.
    pub fn record_data_bytes(&self) -> Box<dyn Fn(u64) + Send + Sync> {
        let memory = Arc::clone(&self.memory);
        Box::new(move |bytes| {
            memory.record_data_bytes(bytes);
        })
    }
}

/// Builds the callbacks that the statistics need: to look up a client's name, to tell which directives are secret, and
/// to record the commands of scripts in ACL LOG and the audit log.
fn stats_hooks(
    clients: &Arc<Clients>,
    acl_log: &Arc<AclRefusals>,
    audit: &Arc<AuditTrail>,
    config: &Config,
    clock: &DynClock,
) -> StatsHooks {
    let (audit, config, clock, callers) = (Arc::clone(audit), config.clone(), clock.clone(), Arc::clone(clients));
    let audit_script = move |client| {
        let lines = || ScriptLines::new(Arc::clone(&audit), config.current(), callers.get(client), clock.wall_ms());
        audit.is_on().then(|| -> Box<dyn ScriptAudit> { Box::new(lines()) })
    };
    let check_blocked = Some(check_blocked(Arc::clone(clients), Arc::clone(acl_log)));
    let backends = Arc::clone(clients);
    let ask_presence = move |client, present| {
        if let Some(context) = backends.get(client).as_ref().and_then(|client| client.backend_context.as_ref()) {
            context.roll_call.ask(present);
        }
    };
    let (clients, acl_log) = (Arc::clone(clients), Arc::clone(acl_log));
    let denied = move |client: u64, user: &User, reason: Reason, object: &[u8]| {
        acl_log.record_script_refusal(client, user, reason, object);
    };
    StatsHooks {
        client: Box::new(move |id| clients.address_and_name(id)),
        is_secret,
        denied: Box::new(denied),
        audit_script: Box::new(audit_script),
        check_blocked,
        ask_presence: Box::new(ask_presence),
    }
}

/// Builds the check that a blocked client passes before its command pops an element.
fn check_blocked(clients: Arc<Clients>, acl_log: Arc<AclRefusals>) -> Arc<CheckBlocked> {
    Arc::new(move |client, database, spec, arguments| match clients.get(client)?.is_gone() {
        true => Some(Revoked::unlogged(HUNG_UP)),
        false => acl_log.revoked(client, database, spec, arguments),
    })
}
