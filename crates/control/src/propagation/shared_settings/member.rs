//! Checks and applies a CONFIG command on one member, and keeps sending the shared values to the other members.

use std::sync::Arc;
use std::time::Duration;

use config::{ConfigError, Plan, ShardSettings, SharedValue};
use raft::{GroupId, PeerAddress};
use shard::Replica;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::messages::{self, Call, ConfigCommand, Done, Step};
use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask_all;
use crate::propagation::settings::{check_settings_format, propose_readable};
use crate::proxy_only::answer::{check_cluster, stamp};

/// How long a member waits for its replicas, and then for its proxy-only nodes.
pub(super) const APPLIED_WITHIN: Duration = Duration::from_millis(1500);
const POLL_EVERY: Duration = Duration::from_millis(2);
/// How often a member sends its values to the next of the other members.
const SEND_EVERY: Duration = Duration::from_millis(250);

/// Registers the function that runs CONFIG RESETSTAT on this node.
pub fn on_reset_stats(node: &ControlPlane, reset: impl Fn() + Send + Sync + 'static) {
    assert!(node.propagation.shared_settings.reset_stats.set(Box::new(reset)).is_ok(), "a node has one frontend");
}

/// Calls [`config::Config::replace_shared_values`], and saves the result.
pub async fn replace_shared_settings(node: &ControlPlane, plan: &Plan) {
    node.config.replace_shared_values(plan);
    maybe_save(node).await;
}

/// Saves the shared values if they have changed. A single server saves none: it starts with its file, as Redis does.
async fn maybe_save(node: &ControlPlane) {
    let Ok(cluster) = check_cluster(node, None) else { return };
    let cluster = (!node.stands_alone()).then_some(cluster.0);
    if node.config.has_unsaved_shared_values(cluster) {
        let config = node.config.clone();
        // `keep_sending` tries again if the thread is busy.
        drop(in_background(node, move || config.save_shared_values(cluster)).await);
    }
}

/// The shard settings of the configuration file, with the values that proxy clients have set since.
pub(crate) fn configured_shard_settings(node: &ControlPlane) -> Vec<(&'static str, String)> {
    let mut settings = node.resources.configured_settings.clone();
    let cluster = check_cluster(node, None).ok();
    for shared in cluster.iter().flat_map(|cluster| node.config.shared_values(cluster.0)) {
        let _ = settings.take_pairs([(shared.name.as_str(), shared.value.as_str())]);
    }
    settings.to_pairs()
}

/// Whether this node serves clients as a member of this cluster.
pub(super) fn is_member_of(node: &ControlPlane, cluster: GroupId) -> bool {
    check_cluster(node, Some(cluster)).is_ok()
}

/// The other members, without those that only vote.
pub(super) fn other_serving_members(node: &ControlPlane) -> Vec<PeerAddress> {
    let mut others = node.other_nodes();
    if node.cluster().is_none() {
        let status = node.home().status();
        let members = || status.voters.values().chain(status.learners.values());
        others.retain(|other| members().any(|member| member.node == other.node && !member.is_vote_only));
    }
    others.sort();
    others.dedup();
    others
}

/// Takes one step of a command. The answer is [`Answer::NotNow`] while this node serves no clients of that cluster.
pub(super) async fn answer(node: &ControlPlane, call: &Call) -> Answer {
    if !is_member_of(node, call.cluster) {
        return Answer::NotNow;
    }
    let shards = match (call.step, call.command) {
        (Step::CatchUp, _) => {
            catch_up(node, call);
            Ok(Vec::new())
        }
        (Step::Apply, ConfigCommand::Set) => set(node, call).await,
        (Step::Apply, ConfigCommand::ResetStat) => {
            node.propagation.shared_settings.reset_stats.get().into_iter().for_each(|reset| reset());
            Ok(Vec::new())
        }
        (Step::Apply, ConfigCommand::Rewrite) => rewrite(node).await.map(|()| Vec::new()),
        (_, ConfigCommand::Rewrite) if node.config.file().is_none() => Err(refused(&ConfigError::NoFile)),
        _ => plan(node, &call.values).map(|_| led(node).iter().filter_map(|replica| group_of(replica)).collect()),
    };
    messages::answer(&shards.map(|shards| Done { version: node.config.newest_shared_version(), shards }))
}

/// Checks values on this node.
pub(super) fn plan(node: &ControlPlane, values: &[SharedValue]) -> Result<Plan, NotDone> {
    led(node).iter().try_for_each(|replica| check_settings_format(replica, &of_shard(values)))?;
    let pairs = values.iter().map(|shared| (shared.name.as_str(), shared.value.as_str()));
    node.config.plan_shared(pairs).map_err(|why| refused(&why))
}

/// Converts an error of the configuration. The reply to the client gets its code again.
pub(super) fn refused(why: &ConfigError) -> NotDone {
    why.to_string().trim_start_matches("ERR ").into()
}

/// Sends the shared values to one member after the other, for as long as the node runs.
pub(crate) async fn keep_sending(node: Arc<ControlPlane>, transport: PeerTransport) {
    if node.config.newest_shared_version() == 0 {
        node.propagation.shared_settings.adopted.notified().await;
    }
    // Each member begins with its successor, so the members send to different nodes.
    let mut last = node.id();
    loop {
        sleep(SEND_EVERY).await;
        maybe_save(&node).await;
        let (Ok(cluster), others) = (check_cluster(&node, None), other_serving_members(&node)) else { continue };
        let values = node.config.shared_values(cluster.0);
        let next = others.iter().find(|other| other.node > last).or_else(|| others.first());
        if let Some(to) = next.filter(|_| !values.is_empty()) {
            let call = Call { cluster, step: Step::CatchUp, command: ConfigCommand::Set, values };
            drop(ask_all(&transport, std::slice::from_ref(to), &Request::Configure(call.encode()), SEND_EVERY));
            last = to.node;
        }
    }
}

/// Takes over the newer values, apart from the settings of a shard. Those need its log, which may not be open yet.
pub(crate) fn adopt_node_settings(node: &ControlPlane, cluster: GroupId, mut values: Vec<SharedValue>) {
    values.retain(|shared| of_shard(std::slice::from_ref(shared)).is_empty());
    if !values.is_empty() {
        adopt(node, cluster, &values);
    }
}

fn adopt(node: &ControlPlane, cluster: GroupId, values: &[SharedValue]) -> Vec<SharedValue> {
    let adopted = node.config.adopt_shared_values(cluster.0, values);
    if !adopted.is_empty() {
        node.propagation.shared_settings.adopted.notify_one();
        // `notify-keyspace-events` may have changed.
        node.replicas().iter().for_each(|replica| replica.shard.renew_interest());
    }
    adopted
}

fn catch_up(node: &ControlPlane, call: &Call) {
    let adopted = adopt(node, call.cluster, &call.values);
    // In a cluster, the node may have brought a new shard, or have proposed the settings of its file as a new leader.
    if node.cluster().is_some() {
        // Any other shard may have got a newer value on the normal port.
        let is_new = |replica: &Arc<Replica>| {
            replica.shard.applied.revision() == 0 || !node.propagation.applied_settings.was_configured(replica)
        };
        propose(node, led(node).into_iter().filter(is_new), &of_shard(&adopted));
    }
}

/// Applies CONFIG SET. Returns the shards that this node leads, and whose logs have the settings.
async fn set(node: &ControlPlane, call: &Call) -> Result<Vec<GroupId>, NotDone> {
    plan(node, &call.values)?;
    adopt(node, call.cluster, &call.values);
    // Use the newest values, because a later CONFIG SET may have overtaken this one.
    let newest = || {
        let mut values = node.config.shared_values(call.cluster.0);
        values.retain(|shared| call.values.iter().any(|named| named.name == shared.name));
        of_shard(&values)
    };
    let (mut shards, until) = (Vec::new(), Instant::now() + APPLIED_WITHIN);
    if !newest().is_empty() {
        propose(node, led(node).into_iter(), &newest());
        let has_settings = |replica: &Arc<Replica>| node.propagation.applied_settings.has(replica, &newest());
        // Wait for the followers too, because CONFIG GET shows their values. Only the leaders decide the outcome.
        wait_until(until, || node.replicas().iter().all(has_settings)).await;
        for replica in led(node) {
            let Some(group) = replica.group() else { continue };
            let leads =
                node.holds_lease(&replica) || matches!(timeout_at(until, group.read_barrier()).await, Ok(Ok(())));
            shards.extend((leads && has_settings(&replica)).then(|| group.id()));
        }
    }
    // A disk that hangs must not block CONFIG SET. The other members save the values too.
    drop(timeout_at(until, maybe_save(node)).await);
    let access = stamp(node).access;
    match wait_until(Instant::now() + APPLIED_WITHIN, || node.network.downstream.have_all_seen(access)).await {
        true => Ok(shards),
        false => Err("one of its proxy-only nodes has not confirmed the change".into()),
    }
}

async fn rewrite(node: &ControlPlane) -> Result<(), NotDone> {
    let config = node.config.clone();
    let rewritten = in_background(node, move || config.rewrite_file()).await;
    rewritten.unwrap_or_else(|why| Err(ConfigError::NotRewritten(why.to_string()))).map_err(|why| refused(&why))
}

/// Runs work that syncs a file on a background thread.
async fn in_background<T: Send + 'static>(
    node: &ControlPlane,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NotDone> {
    let (sender, done) = oneshot::channel();
    let working = async move { drop(sender.send(work())) };
    node.resources.workers.reclaim.submit(Box::new(move || Box::pin(working))).map_err(|why| why.to_string())?;
    done.await.map_err(|why| why.to_string().into())
}

/// Proposes settings to the shards that this node leads, unless they have them.
fn propose(node: &ControlPlane, replicas: impl Iterator<Item = Arc<Replica>>, pairs: &[(&'static str, String)]) {
    for replica in replicas.filter(|replica| !node.propagation.applied_settings.has(replica, pairs)) {
        propose_readable(node, &replica, pairs.to_vec());
    }
}

/// The settings of the shard among these values.
pub(super) fn of_shard(values: &[SharedValue]) -> Vec<(&'static str, String)> {
    let given = |(name, _)| Some((name, values.iter().find(|shared| shared.name == name)?.value.clone()));
    ShardSettings::default().to_pairs().into_iter().filter_map(given).collect()
}

fn led(node: &ControlPlane) -> Vec<Arc<Replica>> {
    node.replicas().into_iter().filter(|replica| replica.leads()).collect()
}

fn group_of(replica: &Replica) -> Option<GroupId> {
    replica.group().map(|group| group.id())
}

/// Waits until a condition holds. Returns false if it does not hold by `until`.
async fn wait_until(until: Instant, holds: impl Fn() -> bool) -> bool {
    while !holds() {
        if Instant::now() >= until {
            return false;
        }
        sleep(POLL_EVERY).await;
    }
    true
}
