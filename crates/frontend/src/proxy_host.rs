//! Implements the traits through which the crate `proxy` reaches the node's clients.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::{QueryHost, Spec};
use platform::tasks::LocalFuture;
use proxy::context::BackendContext;
use proxy::host::{BackendClient, ClientHost, LoginChange, ProxyClient};
use raft::Clock;
use resp::Arguments;
use shard::{CallLog, NodeSubscribers, PubSubMessage, Revoked, Tally, UnblockReason};

use crate::auth::acl_log::AclRefusals;
use crate::client::monitors::script_lines;
use crate::client::registry::{Client, Clients, WaitsOn, end_once};
use crate::notifier::Notifier;
use crate::pubsub::PubSub;
use crate::query_attempt::Attempt;
use crate::service::Service;

/// The sockets, the tracking, the subscriptions and the permissions of all clients.
pub(crate) struct NodeClients {
    pub(crate) clients: Arc<Clients>,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) acl_log: Arc<AclRefusals>,
}

impl ClientHost for NodeClients {
    fn track_reads(&self, client: u64, keys: &mut dyn Iterator<Item = &[u8]>) {
        self.notifier.tracking.remember(client, keys);
    }

    fn invalidate_writes(&self, client: u64, keys: &mut dyn Iterator<Item = &[u8]>) {
        self.notifier.tracking.invalidate_before_write(client, keys);
    }

    fn record_link(&self, number: u64, client: Option<u64>) {
        self.notifier.tracking.writers.record_link(number, client);
    }

    fn login_change(&self, client: u64) -> Option<LoginChange> {
        let client = self.clients.get(client)?;
        if client.is_killed() {
            return Some(LoginChange::Killed);
        }
        self.acl_log.has_outdated_user(&client).then_some(LoginChange::NewRules)
    }

    fn revoked(&self, client: u64, database: u8, spec: &Spec, arguments: Arguments<'_>) -> Option<Revoked> {
        self.acl_log.revoked(client, database, spec, arguments)
    }

    fn is_gone(&self, client: u64) -> bool {
        self.clients.get(client).is_some_and(|client| client.is_gone())
    }

    fn subscribers(&self) -> Arc<NodeSubscribers> {
        Arc::clone(&self.notifier.subscriber_index.for_scripts)
    }
}

/// A client whose commands are being forwarded, with the Pub/Sub state and the statistics of its I/O thread.
pub(crate) struct ForwardingClient {
    pub(crate) node: Arc<Service>,
    pub(crate) client: Arc<Client>,
    pub(crate) pubsub: Rc<PubSub>,
    pub(crate) tally: Arc<Tally>,
}

impl ProxyClient for ForwardingClient {
    fn id(&self) -> u64 {
        self.client.id
    }

    fn address(&self) -> &str {
        &self.client.address
    }

    fn io_thread(&self) -> u16 {
        self.pubsub.io
    }

    fn tally(&self) -> &Tally {
        &self.tally
    }

    fn show_script_calls(&self, calls: &CallLog) {
        let monitors = &self.node.notifier.monitors;
        if monitors.is_any() {
            monitors.send(&script_lines(self.node.clock.wall_us(), calls));
        }
    }

    fn record_publish(&self) {
        self.client.record_publish();
    }

    fn held_bytes(&self) -> u64 {
        self.client.held_bytes.load(Ordering::Relaxed)
    }

    fn record_held_bytes(&self, bytes: u64) {
        self.node.record_held_bytes(&self.client, bytes);
    }

    fn is_evicted(&self) -> bool {
        self.client.is_evicted()
    }

    fn take_published(&self) -> bool {
        self.client.take_published()
    }

    fn publish<'a>(&'a self, messages: &'a [PubSubMessage]) -> LocalFuture<'a, ()> {
        Box::pin(async move {
            let mut must_wait = false;
            for message in messages {
                self.client.record_publish();
                must_wait |= self.pubsub.publish(message.channel(), message.message(), message.is_sharded).must_wait;
            }
            if must_wait {
                self.node.notifier.subscriber_index.wait_for_capacity().await;
            }
        })
    }

    fn with_query_host(&self, began_ns: u64, merge: &mut dyn FnMut(&dyn QueryHost)) {
        merge(&Attempt::until_timeout(&self.node, &self.client, began_ns));
    }
}

impl BackendClient for Client {
    fn id(&self) -> u64 {
        self.id
    }

    fn context(&self) -> &BackendContext {
        self.backend_context.as_ref().expect("the backend gets only the clients of its connections")
    }

    fn unblock(&self, reason: UnblockReason) {
        let waits_on = self.blocking.waits_on.lock().clone();
        match waits_on {
            Some(WaitsOn::Key(shard)) => drop(shard.withdraw(self.id, reason)),
            Some(WaitsOn::Copies(ending)) => drop(end_once(&ending, reason)),
            None => (),
        }
    }

    fn take_published(&self) -> bool {
        Self::take_published(self)
    }
}
