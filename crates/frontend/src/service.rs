//! What the I/O threads share to serve clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admin_api::History;
use config::{Config, Plan};
use control::ControlPlane;
use parking_lot::Mutex;
use platform::DynClock;
use proxy::ProxyNode;
use proxy::backend::Backend;
use raft::Clock as _;
use shard::{Inbox, Replica, Stats};

use crate::auth::state::AuthState;
use crate::client::pause::Pause;
use crate::client::registry::{Client, Clients};
use crate::info::memory::Usage;
use crate::info::process::Process;
use crate::notifier::Notifier;
use crate::persistence::state::PersistenceState;
use crate::placement::Placement;
use crate::queries::NodeQueries;
use crate::replication::state::ReplicationState;
use crate::routing::table::RoutingTable;
use crate::scripts::NodeScripts;
use crate::shutdown::Shutdown;

/// The node-wide state that all I/O threads share to serve clients.
pub(crate) struct Service {
    /// The replicas on this node, and what it knows of other nodes.
    pub(crate) control: Arc<ControlPlane>,
    pub(crate) config: Config,
    pub(crate) clock: DynClock,
    pub(crate) stats: Arc<Stats>,
    pub(crate) clients: Arc<Clients>,
    /// The commands that CLIENT PAUSE or FAILOVER holds back.
    pub(crate) pause: Pause,
    pub(crate) placement: Placement,
    /// Where shards send replies: one inbox for each I/O thread.
    pub(crate) inboxes: Arc<[Inbox]>,
    /// In a cluster: the routing table, which decides what clients see and where they are redirected.
    pub(crate) routing_table: Arc<RoutingTable>,
    /// The proxy's backend. It runs the commands of proxy clients, including this node's own.
    pub(crate) backend: Arc<Backend>,
    /// Forwards the commands of proxy clients.
    pub(crate) proxy: Arc<ProxyNode>,
    /// Notifies subscribers, tracking clients and monitors of changes.
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) auth: AuthState,
    pub(crate) replication: ReplicationState,
    pub(crate) persistence: PersistenceState,
    pub(crate) scripts: NodeScripts,
    pub(crate) queries: NodeQueries,
    pub(crate) process: Process,
    pub(crate) shutdown: Shutdown,
    /// The past events and load of the cluster, for the admin API.
    pub(crate) history: Mutex<History>,
}

impl Service {
    /// Registers a callback for changes of directives. The callback refreshes the routing table, and wakes the commands
    /// that wait for `appendonly`. Also registers the callback for a CONFIG RESETSTAT that comes from another node.
    pub(crate) fn follow_settings(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        control::on_reset_stats(&self.control, move || weak.upgrade().iter().for_each(|service| service.reset_stats()));
        let weak = Arc::downgrade(self);
        self.config.watch(move |settings| {
            if let Some(service) = weak.upgrade() {
                // Renew the view at once, so that the client that changed a directive sees the effect in its next
                // reply.
                if service.routing_table.is_outdated() {
                    service.control.cluster().iter().for_each(|cluster| cluster.renew());
                }
                service.persistence.settings_changed(settings);
            }
        });
    }

    /// Whether clients have to log in before they may do anything.
    pub(crate) fn needs_login(&self) -> bool {
        !self.config.users().needs_no_login()
    }

    /// Closes the connections of deleted users and of refused early logins whenever the users change. Also wakes the I/O
    /// threads, which disconnect subscribers that have lost the permission for a channel.
    pub(crate) fn follow_users(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        let last = Mutex::new(self.config.users());
        self.config.watch_users(move |users| {
            if let Some(service) = weak.upgrade() {
                if std::mem::replace(&mut *last.lock(), Arc::clone(users)).file() != users.file() {
                    service.stats.users_changed_ms.store(service.clock.wall_ms(), Ordering::Relaxed);
                }
                let caught_up = service.config.users_at_catch_up(service.config.users_version() - 1);
                let has_lost_login = |client: &Arc<Client>| match &caught_up {
                    Some(users) => client.summary.lock().is_refused_by(users),
                    None => users.find(client.summary.lock().user_name()).is_none(),
                };
                let ended = service.clients.all().into_iter().filter(has_lost_login);
                ended.for_each(|client| client.killed.store(true, Ordering::Relaxed));
                service.shutdown.wake_io_threads();
            }
        });
    }

    /// Applies the node-local settings of a CONFIG SET.
    pub(crate) fn change_settings(&self, plan: &Plan) {
        self.config.commit(plan);
        // `notify-keyspace-events` may have changed.
        self.control.replicas().iter().for_each(|replica| replica.shard.renew_interest());
    }

    /// Runs CONFIG RESETSTAT on this node.
    pub(crate) fn reset_stats(&self) {
        self.stats.reset();
        self.clients.reset_stats();
        self.control.replicas().iter().for_each(|replica| replica.shard.reset_stats());
    }

    /// Kills a client: its connection closes the next time that it waits for anything.
    pub(crate) fn kill(&self, client: &Client) {
        client.killed.store(true, Ordering::Relaxed);
        // Wake all waiting connections AFTER the flag is set. Each connection then checks its own flag.
        self.shutdown.wake_io_threads();
    }

    /// The sessions in the reply tables of this node's replicas, and the bytes of their replies.
    pub(crate) fn reply_table_usage(&self) -> (usize, usize) {
        let usage = self.control.replicas().into_iter().map(|replica| replica.shard.reply_table_usage());
        usage.fold((0, 0), |(sessions, bytes), (more_sessions, more_bytes)| {
            (sessions + more_sessions, bytes + more_bytes)
        })
    }

    /// How many transactions across shards hold locks on this node's replicas, and the age of the oldest lock.
    pub(crate) fn transaction_locks(&self) -> (usize, Duration) {
        let locks = self
            .control
            .replicas()
            .into_iter()
            .map(|replica| replica.shard.transactions.lock_queue.lock_count_and_age());
        locks.fold((0, Duration::ZERO), |(count, oldest), (more, age)| (count + more, oldest.max(age)))
    }

    /// Measures the memory usage of the process and of its data.
    pub(crate) fn memory_usage(&self) -> Usage {
        self.process.memory_usage(&self.control)
    }

    /// Whether the data of the home replica is completely loaded.
    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving_from(&self.control.home())
    }

    /// As [`Self::is_serving`], for the replica that a client uses.
    pub(crate) fn is_serving_from(&self, replica: &Replica) -> bool {
        self.control.is_loaded()
            && !self.persistence.loading.is_on()
            && !replica.shard.applied.import.is_incomplete.load(Ordering::Relaxed)
    }
}
