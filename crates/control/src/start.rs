//! Runs a node: as a member of a cluster, with a single replica, or as a proxy only.

use std::io;
use std::sync::Arc;

use platform::tasks::{self, LocalFuture};
use platform::{DynLogStore, DynTransport};
use raft::{Clock as _, Status};
use tokio::sync::watch;

use crate::control_plane::ControlPlane;
use crate::failover::{profile_exchange, promotion, sentinels};
use crate::identity::single_process;
use crate::mode::Mode;
use crate::peer::addresses::PeerTransport;
use crate::peer::listener_addresses;
use crate::propagation::{feed, shared_settings, users, users_lease};
use crate::proxy_only::{answer, follow};
use crate::pubsub::streams;
use crate::quarantine::witness;
use crate::replicas::leadership::observe_status;
use crate::single_shard::state::SingleShard;
use crate::single_shard::{bootstrap, join, newcomers};
use crate::upgrade::negotiation;
use crate::{reconciler, sole_voter, zone_readers};

/// Runs the node with this transport, until it stops.
pub fn run(
    node: &Arc<ControlPlane>,
    log_store: DynLogStore,
    transport: DynTransport,
) -> LocalFuture<'_, io::Result<()>> {
    Box::pin(run_node(node, log_store, transport))
}

async fn run_node(node: &Arc<ControlPlane>, log_store: DynLogStore, transport: DynTransport) -> io::Result<()> {
    let addresses = node.cluster().map(|cluster| Arc::clone(&cluster.addresses)).unwrap_or_default();
    let transport = PeerTransport::new(transport, addresses, Arc::clone(&node.network.formats.cut_off));
    node.network.set_transport(transport.clone());
    tasks::spawn(users_lease::keep_extending(Arc::clone(node)));
    tasks::spawn(zone_readers::poll::watch(Arc::clone(node), transport.clone()));
    match &node.mode {
        Mode::Cluster(_) => {
            spawn_tasks_of_member(node, &log_store, &transport);
            reconciler::run(Arc::clone(node), log_store, transport).await
        }
        Mode::SingleShard(shard) => {
            spawn_tasks_of_member(node, &log_store, &transport);
            run_replica(node, shard, log_store, transport).await
        }
        Mode::ProxyOnly(upstream) => {
            follow::start(node, upstream, &transport);
            std::future::pending().await
        }
    }
}

fn spawn_tasks_of_member(node: &Arc<ControlPlane>, log_store: &DynLogStore, transport: &PeerTransport) {
    tasks::spawn(poll_formats_and_users(Arc::clone(node), log_store.clone()));
    tasks::spawn(profile_exchange::watch(Arc::clone(node), transport.clone()));
    if !node.config.current().listeners.is_empty() {
        tasks::spawn(listener_addresses::watch(Arc::clone(node), transport.clone()));
    }
    if node.config.current().sentinel_port != 0 {
        tasks::spawn(sentinels::watch(Arc::clone(node), transport.clone()));
    }
    tasks::spawn(witness::save_loop(Arc::clone(node)));
    tasks::spawn(streams::run(Arc::clone(node), transport.clone()));
    tasks::spawn(shared_settings::member::keep_sending(Arc::clone(node), transport.clone()));
    answer::start_sweeping(node);
}

/// Periodically asks the other nodes which formats they can read. Also asks the nodes that had outdated ACL users
/// whether they have caught up.
async fn poll_formats_and_users(node: Arc<ControlPlane>, log_store: DynLogStore) {
    for round in 0..usize::MAX {
        let pause = negotiation::poll(&node, &log_store, round).await;
        users::recheck(&node).await;
        let next_round = tokio::time::Instant::now() + node.until_next(pause);
        drop(tokio::time::timeout_at(next_round, negotiation::ask_silent(&node)).await);
    }
}

/// Runs a node outside of a cluster.
async fn run_replica(
    node: &Arc<ControlPlane>,
    shard: &SingleShard,
    log_store: DynLogStore,
    transport: PeerTransport,
) -> io::Result<()> {
    let home = node.home();
    home.shard.formats.read(node.network.formats.local().entry);
    let first = shard.take_first_peering();
    join::begin(node, &log_store, first).await?;
    // Check for a duplicate process BEFORE any group is opened or any other request is sent: a copy of a running node's
    // directory must not count as that node.
    if !node.local.load_manifest()?.shards.is_empty() {
        single_process::check_for_duplicate(node).await.map_err(io::Error::other)?;
    }
    let group = bootstrap::open_group(node, &home, log_store, transport.clone()).await?;
    home.opened(group.clone());
    tasks::spawn(guard_process(Arc::clone(node), group.status()));
    tasks::spawn(shard::seal_batches(Arc::clone(node), Arc::clone(&home), group.clone()));
    tasks::spawn(witness::track_acknowledgements(Arc::clone(node), group.clone()));
    tasks::spawn(feed::fork_at_cold_start(Arc::clone(node), Arc::clone(&home), group.clone()));
    tasks::spawn(crate::check::run(Arc::clone(node), Arc::clone(&home), group.clone()));
    tasks::spawn(promotion::leave_interim(Arc::clone(node), Arc::clone(&home), group.clone()));
    tasks::spawn(newcomers::admit_newcomers(group.clone(), shard.take_newcomers()));
    let mut status = group.status();
    loop {
        let now = status.borrow_and_update().clone();
        transport.addresses().follow_members(&now);
        if now.ready {
            shard.first_led_ns.get_or_init(|| node.clock.monotonic_ns());
        }
        observe_status(node, &home, &now, true);
        shard.set_leader(now.leader.as_ref().map(|leader| leader.node));
        sole_voter::follow(node, &now)?;
        tokio::select! {
            biased;
            changed = status.changed() => if changed.is_err() { return Ok(()) },
            () = tokio::time::sleep(promotion::CHECK_EVERY), if node.is_interim_leader(group.id()) => (),
        }
    }
}

/// Waits until the group's members are known from its log, then makes sure that no other process runs as this node.
async fn guard_process(node: Arc<ControlPlane>, mut status: watch::Receiver<Status>) {
    let Ok(known) = status.wait_for(|status| !status.voters.is_empty()).await.map(|status| status.clone()) else {
        return;
    };
    let voters = known.voters.len();
    if node.stands_alone() {
        if voters > 1 {
            node.fail(format!(
                "the directory holds one of {voters} voters of a shard, and the others cannot reach it: start it with initial-members"
            ));
        }
        return;
    }
    // The log also has this node's previous address, where another process may still be running.
    node.transport().iter().for_each(|transport| transport.addresses().follow_members(&known));
    match single_process::check_for_duplicate(&node).await {
        Ok(()) => single_process::guard(&node),
        Err(why) => node.fail(why.to_string()),
    }
}
