//! A session: the state of a client, and what happens with each of its commands.
//!
//! Every command takes these steps, in this order. `dispatch.rs` has them as code.
//!
//! 1. **Resolve**: look the command up in the command table, and check its arity (`dispatch.rs`).
//! 2. **Admit**: check startup, authentication, loading, permissions, pause and redirection (`dispatch/admit.rs`).
//! 3. **Take turn**: wait for the earlier commands of the pipeline, if the order matters (`dispatch/order.rs`).
//! 4. **Restrict**: limit the arguments to the keys and databases that the client may use.
//! 5. **Route**: in a cluster, find the replica, redirect the client, or forward the command through the proxy
//!    (`routing.rs`, `proxy.rs`).
//! 6. **Check limits**: wait or reject the command at `maxmemory`, or with too few good replicas (`limits/`).
//! 7. **Queue or run**: keep the command for EXEC, or stage a write for the shard's open batch (`dispatch/write.rs`).
//!    Execute a read, a script, or a command about the client or the server (`dispatch/execute.rs`, `dispatch/read.rs`).
//! 8. **Record**: update the statistics, MONITOR and the audit log (`record.rs`).
//!
//! Any step may stop the command early. The result is a [`Next`], which says what the connection does next.
//!
//! Each concern of a session, such as the login or MULTI, has its own type, which is a field of [`Session`]. The
//! methods of `Session` coordinate several of them.

mod auth;
mod blocking;
mod client;
mod command_kind;
mod context;
mod deferred;
mod diagnostics;
mod dispatch;
mod exchange;
mod exec;
mod held;
mod indexes;
mod info;
mod limits;
mod modules;
mod next;
mod proxy;
mod proxy_only;
mod pubsub;
mod read_access;
mod record;
mod rejection;
mod replication;
mod routing;
mod scripts;
mod server;
mod tracking;
mod transaction;

use std::sync::Arc;

use shard::{Replica, Tally};

use crate::client::registry::{ChangeSource, Client};
use crate::pubsub::Subscriptions;
use crate::service::Service;

use auth::login::Login;
pub(crate) use auth::users::share_user_edits;
pub(crate) use blocking::BlockingCommand;
use client::profile::Profile;
pub(crate) use client::profile::{publish_buffers, publish_input, publish_timeout};
use context::CommandContext;
pub(crate) use diagnostics::configure_stats;
pub(crate) use exchange::Exchange;
use limits::WriteLimits;
pub(crate) use limits::memory::REQUEST_BYTES_UNCHECKED;
pub(crate) use limits::shard::{is_behind_script, is_busy_for_long};
pub(crate) use next::{Deferred, Next};
use proxy::ProxyState;
pub(crate) use read_access::{Barrier, ReadAccess, ReadObstacle};
use record::Recorders;
pub(crate) use record::audit::audit_failed_connect;
pub(crate) use rejection::too_few_replicas;
use replication::ReplicationState;
pub(crate) use replication::feed::{RdbFilter, SyncRequest, acknowledged};
pub(crate) use replication::wait::{NO_APPENDONLY, write_count};
use routing::Routing;
pub(crate) use scripts::NOT_YET as SCRIPTS_NOT_YET;
use scripts::ScriptState;
pub(crate) use scripts::functions::{FunctionChange, FunctionRequest};
pub(crate) use server::cluster::ClusterWork;
pub(crate) use server::config::config_set_by_leader;
use tracking::ClientTracking;
pub(crate) use tracking::invalidate_reply;
use transaction::MultiState;

/// The state of one client, with one field for each concern.
pub(crate) struct Session {
    node: Arc<Service>,
    pub(crate) client: Arc<Client>,
    /// The replica that the client's commands run on.
    pub(crate) replica: Arc<Replica>,
    pub(crate) context: CommandContext,
    profile: Profile,
    pub(crate) login: Login,
    pub(crate) routing: Routing,
    pub(crate) proxy: ProxyState,
    pub(crate) multi: MultiState,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) tracking: ClientTracking,
    pub(crate) scripts: ScriptState,
    pub(crate) limits: WriteLimits,
    pub(crate) replication: ReplicationState,
    pub(crate) record: Recorders,
    /// Whether the client is the admin API or the console.
    pub(crate) is_admin: bool,
    /// Since when the current query waits for its index, by the monotonic clock.
    awaits_index_since_ns: Option<u64>,
}

impl Session {
    pub(crate) fn new(
        node: Arc<Service>,
        client: Arc<Client>,
        tally: Arc<Tally>,
        subscriptions: Subscriptions,
    ) -> Self {
        let began_before_serving = !node.control.is_loaded()
            || node.persistence.loading.is_on()
            || control::may_have_lost_directory(&node.control);
        let login = Login::new(&node, &client);
        let seed = node.control.random.next_u64();
        let proxy = ProxyState::new(&node, &client);
        if proxy.is_proxy_client() && (node.control.cluster().is_some() || node.control.upstream().is_some()) {
            subscriptions.set_source(ChangeSource::Masters);
        }
        Self {
            replica: node.control.home(),
            context: CommandContext::new(
                context::database_count(&node, &client, proxy.is_proxy_client()),
                Arc::clone(&node.config.current().renames),
                seed,
            ),
            proxy,
            profile: Profile::default(),
            login,
            routing: Routing::new(began_before_serving),
            multi: MultiState::default(),
            subscriptions,
            tracking: ClientTracking::default(),
            scripts: ScriptState::default(),
            limits: WriteLimits::default(),
            replication: ReplicationState::default(),
            record: Recorders::new(tally, client.id),
            is_admin: false,
            awaits_index_since_ns: None,
            node,
            client,
        }
    }
}
