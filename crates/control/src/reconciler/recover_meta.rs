//! On the node that an operator has chosen: continues the metadata group from the local copy.

use std::io;

use platform::tasks;
use raft::{LogStore, ReplicaId, force_sole_voter};
use topology::{LoggedSlots, WITH_RECOVERIES, first_term, generation_of};

use super::Reconciler;
use super::groups::open_meta;
use super::members::member_at;
use super::superseded_meta::close_meta;
use crate::not_done::NotDone;
use crate::peer::messages::Identity;
use crate::peer::request::ANSWER_WITHIN;
use crate::propagation::read_barrier::topology_read_barrier;

/// Starts the task that carries out the operator's requests on the raft thread.
pub(super) fn start(reconciler: &Reconciler) {
    let reconciler = reconciler.clone();
    let waiting = reconciler.cluster().recovery.waiting_meta_requests.lock().take();
    let mut requests = waiting.expect("only one task recovers the metadata group");
    tasks::spawn(async move {
        while let Some((slots, request)) = requests.recv().await {
            let _alone = reconciler.cluster().moving.lock().await;
            let done = match check(&reconciler).await {
                Ok(identity) => force(&reconciler, identity, slots).await.map_err(|why| {
                    reconciler.node.fail(why.to_string());
                    why.to_string().into()
                }),
                Err(why) => Err(why),
            };
            // The operator may have given up.
            let _ = request.send(done);
        }
    });
}

/// Checks that this node can continue the metadata group. Returns the identity of its replica.
async fn check(reconciler: &Reconciler) -> Result<Identity, NotDone> {
    let (node, cluster) = (&reconciler.node, reconciler.cluster());
    let meta = cluster.meta().filter(|meta| meta.topology().is_some_and(|topology| cluster.is_current(&topology)));
    let meta = meta.ok_or("The node does not know its cluster yet")?;
    // A follower may still hear a leader that has lost its majority, so only a read barrier proves a working group.
    if !meta.is_cut_off() && topology_read_barrier(node, ANSWER_WITHIN).await {
        return Err("The metadata group has a leader again".into());
    }
    node.network
        .formats
        .check_topology(&[], node.config.current().hold_formats.is_first(), WITH_RECOVERIES)
        .map_err(|why| why.to_string())?;
    Ok(meta.identity.clone())
}

/// Reopens the replica as the only voter of the next generation. Returns that generation.
async fn force(reconciler: &Reconciler, former: Identity, slots: Vec<LoggedSlots>) -> io::Result<u64> {
    let (node, store, group) = (&reconciler.node, &reconciler.log_store, former.group);
    close_meta(reconciler).await;
    let generation = generation_of(store.load(group)?.term().unwrap_or(0)) + 1;
    let identity = Identity { replica: ReplicaId(node.random.next_u64()), initial_voters: Vec::new(), ..former };
    let me = member_at(identity.replica, node.id(), &node.endpoint());
    force_sole_voter(store, group, &me, first_term(generation)).await?;
    // Store the slots WITH the new id: from then on, the replica completes the recovery even after a crash.
    node.local.change_manifest(|manifest| {
        manifest.meta = Some(identity.clone());
        manifest.logged_slots = slots;
    })?;
    tracing::warn!(
        generation,
        "an operator has recovered the metadata group on this node: its last changes may be MISSING"
    );
    open_meta(reconciler, identity, None, None).await?;
    Ok(generation)
}
