//! Opens the node's replica of a group and starts its tasks, or removes the replica for good.

use std::io;
use std::sync::{Arc, OnceLock};

use platform::tasks;
use raft::{Group, GroupConfig, GroupId, LogChange, LogId, LogStore, StateMachine};
use shard::{Fence, Replica};
use topology::{ShardId, Topology};

use super::Reconciler;
use super::members::member_at;
use super::meta_leader::{broadcast_commits, reconcile_meta};
use super::migration::{reconcile_migrations, settle_migrations};
use super::missed_migrations::end_missed_migrations;
use super::shard_leader::reconcile_shard;
use super::shard_status::watch;
use crate::cluster::Meta;
use crate::failover::promotion;
use crate::peer::messages::Identity;
use crate::propagation::feed;
use crate::quarantine::{outdated_sole_voter, witness};

/// Opens a replica of the metadata group and installs it as the node's current one. For `catch_up_to`, see
/// [`raft::GroupConfig`].
pub(super) async fn open_meta(
    reconciler: &Reconciler,
    identity: Identity,
    first: Option<Topology>,
    catch_up_to: Option<LogId>,
) -> io::Result<Arc<Meta>> {
    start_meta(reconciler, Meta::new(identity, Arc::clone(&reconciler.cluster().changed)), first, catch_up_to).await
}

/// Like [`open_meta`], for a replica that the caller has created.
pub(super) async fn start_meta(
    reconciler: &Reconciler,
    meta: Meta,
    first: Option<Topology>,
    catch_up_to: Option<LogId>,
) -> io::Result<Arc<Meta>> {
    let (cluster, meta) = (reconciler.cluster(), Arc::new(meta));
    let group = open_group(reconciler, &meta.identity, meta.machine(), catch_up_to).await?;
    meta.opened(group.clone());
    *cluster.meta.write() = Some(Arc::clone(&meta));
    tasks::spawn(witness::track_acknowledgements(Arc::clone(&reconciler.node), group.clone()));
    let observed = Arc::clone(&meta);
    let node = Arc::clone(&reconciler.node);
    tasks::spawn(async move {
        let mut status = group.status();
        loop {
            let now = status.borrow_and_update().clone();
            observed.observe(&now);
            if let Some(first) = first.as_ref().filter(|_| now.leads() && observed.topology().is_none()) {
                observed.bootstrap(first, now.term);
            }
            if let Some(why) = now.stopped {
                // A stopped group is a failure only if this replica is still the node's current one. Otherwise the node
                // has stopped it on purpose.
                if node.meta_of(group.id()).is_some_and(|current| Arc::ptr_eq(&current, &observed)) {
                    node.fail(why);
                }
                return;
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    });
    let (keeping, spreading) =
        (reconcile_meta(reconciler.clone(), Arc::clone(&meta)), broadcast_commits(Arc::clone(&meta)));
    tasks::spawn(async move {
        tokio::select! {
            () = keeping => (),
            () = spreading => (),
        }
    });
    Ok(meta)
}

/// Opens a replica of a shard, and starts the tasks that belong to it.
pub(super) async fn open_replica(reconciler: &Reconciler, identity: Identity) -> io::Result<()> {
    let node = &reconciler.node;
    let (shard, group_id) = (ShardId(identity.group.0), identity.group);
    let known = Arc::new(OnceLock::from(group_id));
    let replica = node.resources.new_replica(
        Fence::closed(),
        &node.config,
        &node.clock,
        &reconciler.log_store,
        known,
        &node.propagation.applied_settings,
    )?;
    replica.shard.formats.read(node.network.formats.local().entry);
    node.resources.set_crash_marker(&replica, group_id);
    let replica = Arc::new(replica);
    let weak = Arc::downgrade(node);
    replica.shard.role.redirect_by(Box::new(move |slot, client| weak.upgrade()?.cluster()?.moved(slot, client)));
    // Register the replica BEFORE its group is opened, so that messages for the group find the replica and wait.
    reconciler.cluster().replicas.lock().insert(shard, Arc::clone(&replica));
    replica.shard.checks.heed_unapplied(&reconciler.log_store, group_id).await;
    let group = open_group(reconciler, &identity, replica.machine.clone(), None).await?;
    if reconciler.cluster().replica(shard).is_none_or(|current| !Arc::ptr_eq(&current, &replica)) {
        // The replica was removed in the meantime.
        group.stop().await;
        forget(reconciler, group_id);
        return Ok(());
    }
    replica.opened(group.clone());
    tracing::info!(group = %group_id, "holding a replica");
    tasks::spawn(shard::seal_batches(Arc::clone(node), Arc::clone(&replica), group.clone()));
    tasks::spawn(witness::track_acknowledgements(Arc::clone(node), group.clone()));
    tasks::spawn(watch(reconciler.clone(), shard, Arc::clone(&replica), group.clone()));
    tasks::spawn(feed::fork_at_cold_start(Arc::clone(node), Arc::clone(&replica), group.clone()));
    tasks::spawn(crate::check::run(Arc::clone(node), Arc::clone(&replica), group.clone()));
    tasks::spawn(promotion::leave_interim(Arc::clone(node), Arc::clone(&replica), group.clone()));
    tasks::spawn(start_reconciling(reconciler.clone(), shard, replica, group));
    reconciler.cluster().changed.notify_one();
    Ok(())
}

/// Starts the tasks that bring a shard into the state that the topology specifies, while this replica leads.
async fn start_reconciling(reconciler: Reconciler, shard: ShardId, replica: Arc<Replica>, group: Group) {
    end_missed_migrations(&reconciler, shard, &replica).await;
    tasks::spawn(reconcile_migrations(reconciler.clone(), shard, Arc::clone(&replica), group.clone()));
    tasks::spawn(settle_migrations(reconciler.clone(), shard, Arc::clone(&replica)));
    tasks::spawn(reconcile_shard(reconciler, shard, replica, group));
}

async fn open_group<M: StateMachine>(
    reconciler: &Reconciler,
    identity: &Identity,
    machine: M,
    catch_up_to: Option<LogId>,
) -> io::Result<Group> {
    let node = &reconciler.node;
    let me = member_at(identity.replica, node.id(), &node.endpoint());
    let config = GroupConfig { catch_up_to, ..node.group_config(identity.group, me) };
    let is_started = reconciler.log_store.load(identity.group)?.last.is_some();
    if is_started {
        outdated_sole_voter::maybe_skip_terms(node, &reconciler.log_store, identity).await?;
    }
    let transport = reconciler.transport.for_group(&node.process.lease);
    let group = Group::open(config, reconciler.log_store.clone(), transport, node.clock.clone(), machine).await?;
    if !is_started && !identity.initial_voters.is_empty() {
        group.initialize(identity.initial_voters.clone()).await.map_err(io::Error::other)?;
    }
    Ok(group)
}

/// Removes a replica of a shard for good, because it is no longer a member.
pub(super) async fn end_replica(reconciler: &Reconciler, shard: ShardId) -> io::Result<()> {
    // A quarantined replica is not in this map.
    let replica = reconciler.cluster().replicas.lock().remove(&shard);
    reconciler
        .node
        .local
        .change_manifest(|manifest| manifest.shards.retain(|held| held.identity.group.0 != shard.0))?;
    if let Some(replica) = replica {
        replica.shard.close();
        replica.stop().await;
    }
    forget(reconciler, GroupId(shard.0));
    reconciler.node.quarantine.end(GroupId(shard.0));
    reconciler.cluster().changed.notify_one();
    tracing::info!(group = %GroupId(shard.0), "a replica was removed");
    Ok(())
}

/// Removes all data of a group from the log store.
pub(super) fn forget(reconciler: &Reconciler, group: GroupId) {
    let done = Box::new(move |done: io::Result<()>| {
        if let Err(why) = done {
            tracing::warn!(%group, %why, "the log of a removed replica could not be deleted");
        }
    });
    reconciler.log_store.submit(group, LogChange::Forget, done);
}
