//! Takes a CONFIG command through its steps on all members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::SharedValue;
use raft::{Class, GroupId, PeerAddress, Transport, TransportError};
use tokio::time::{Instant, sleep};

use super::member::{self, APPLIED_WITHIN};
use super::messages::{self, Call, ConfigCommand, Done, Step};
use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::{Answer, Request};
use crate::peer::network::PendingAnswer;
use crate::peer::request::ANSWER_WITHIN;
use crate::propagation::shared_settings::member::{is_member_of, other_serving_members};
use crate::proxy_only::answer::{check_cluster, confirm_state};

/// How long a step is repeated while a member is silent or a shard has no leader.
const STEP_WITHIN: Duration = Duration::from_secs(4);
/// How long a proxy-only node waits for the coordinator. The coordinator gives up earlier.
const COORDINATED_WITHIN: Duration = Duration::from_secs(25);
/// The pause before a step is repeated.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

const UNCHANGED: &str = "Nothing has changed";
const IN_PART: &str = "Other nodes may have applied the command: repeat it";

/// Why a step is not complete.
enum Incomplete {
    /// A member has refused it.
    Refused(String),
    /// A member or a shard has not confirmed it yet.
    Unconfirmed(String),
}

/// Runs a CONFIG command on all members. For CONFIG SET, `pairs` has the shared directives and their values, and the
/// command also reaches all shards and proxy-only nodes.
///
/// # Errors
/// If a node or a shard did not take the command. The error names it.
pub async fn configure_all(
    node: &ControlPlane,
    command: ConfigCommand,
    pairs: Vec<(String, String)>,
) -> Result<(), NotDone> {
    let cluster = match node.upstream() {
        Some(upstream) => upstream.cluster().ok_or_else(|| "it is connecting".to_owned()),
        None => check_cluster(node, None).map_err(|why| why.to_string()),
    };
    let cluster = cluster.map_err(|why| format!("this node cannot reach the others: {why}. {UNCHANGED}"))?;
    let values = pairs.into_iter().map(|(name, value)| SharedValue { name, value, version: 0 }).collect();
    let call = Call { cluster, step: Step::Coordinate, command, values };
    if node.upstream().is_some() { hand_to_member(node, &call).await } else { coordinate(node, call).await }
}

/// Answers an encoded [`Call`] of another node.
pub(crate) fn answer(node: Arc<ControlPlane>, call: Bytes) -> PendingAnswer {
    Box::pin(async move {
        let answer = match Call::decode(&call) {
            Some(call) if call.step == Step::Coordinate && is_member_of(&node, call.cluster) => {
                messages::answer(&coordinate(&node, call).await.map(|()| Done::default()))
            }
            Some(call) => member::answer(&node, &call).await,
            None => Answer::Refused("a message that this version does not know".to_owned()),
        };
        answer.encode()
    })
}

/// Checks a command on all members, and then applies it.
async fn coordinate(node: &ControlPlane, mut call: Call) -> Result<(), NotDone> {
    let plan = member::plan(node, &call.values)?;
    let canonical: BTreeMap<_, _> = plan.values().iter().cloned().collect();
    call.values =
        canonical.into_iter().map(|(name, value)| SharedValue { name: name.to_owned(), value, version: 0 }).collect();
    if call.command == ConfigCommand::Rewrite && node.config.file().is_none() {
        return Err(member::refused(&config::ConfigError::NoFile));
    }
    let until = Instant::now() + STEP_WITHIN;
    while !confirm_state(node).await {
        if Instant::now() >= until {
            return Err(format!("CONFIG applies to all nodes, and this node reaches no majority. {UNCHANGED}").into());
        }
        sleep(AGAIN_AFTER).await;
    }
    call.step = Step::Check;
    let known = complete(node, &call).await.map_err(|why| format!("{why}. {UNCHANGED}"))?;
    // The time orders this change after those that only unreachable members know.
    let counter = node.time_ms().max((known >> SharedValue::NODE_BITS) + 1);
    let [high, low, ..] = node.id().0;
    let version = counter << SharedValue::NODE_BITS | u64::from(u16::from_be_bytes([high, low]));
    call.values.iter_mut().for_each(|shared| shared.version = version);
    call.step = Step::Apply;
    complete(node, &call).await.map(drop).map_err(|why| format!("{why}. {IN_PART}").into())
}

/// Repeats a step until it is complete. Returns the highest version that a member knows.
async fn complete(node: &ControlPlane, call: &Call) -> Result<u64, NotDone> {
    let until = Instant::now() + STEP_WITHIN;
    loop {
        match attempt(node, call).await {
            Ok(version) => return Ok(version),
            Err(Incomplete::Unconfirmed(_)) if Instant::now() < until => sleep(AGAIN_AFTER).await,
            Err(Incomplete::Refused(why) | Incomplete::Unconfirmed(why)) => return Err(why.into()),
        }
    }
}

/// Has all members take a step at the same time.
async fn attempt(node: &ControlPlane, call: &Call) -> Result<u64, Incomplete> {
    let timeout = if call.step == Step::Apply { 2 * APPLIED_WITHIN + ANSWER_WITHIN } else { ANSWER_WITHIN };
    let (request, others) = (Request::Configure(call.encode()).encode(), other_serving_members(node));
    let send = |to: &PeerAddress| {
        let transport = node.transport().filter(|_| !node.has_failed(to.node))?;
        Some(transport.request(to, Class::Control, request.clone().into(), timeout))
    };
    let sent: Vec<_> = others.iter().map(send).collect();
    let mut all = vec![read("this node", call, Some(member::answer(node, call).await))?];
    for (to, answer) in others.iter().zip(sent) {
        let name = format!("the node {} with the peer address {}", node.name_of(to.node), to.address);
        let answer = match answer {
            Some(answer) => match answer.await {
                Ok(bytes) => Answer::decode(&bytes),
                Err(TransportError::Unreachable(_)) => Some(Answer::NotNow),
                Err(TransportError::Lost) => None,
            },
            None => Some(Answer::NotNow),
        };
        all.push(read(&name, call, answer)?);
    }
    let confirmed: BTreeSet<GroupId> = all.iter().flat_map(|done| done.shards.iter().copied()).collect();
    let needs_shards = !member::of_shard(&call.values).is_empty();
    match shards(node, call.cluster).into_iter().find(|shard| needs_shards && !confirmed.contains(shard)) {
        Some(shard) => {
            let shard = topology::ShardId(shard.0);
            Err(Incomplete::Unconfirmed(format!("the shard {shard} has no master that takes the settings")))
        }
        None => Ok(all.iter().map(|done| done.version).max().unwrap_or(0)),
    }
}

/// Reads the answer of the member with this name. [`Answer::NotNow`] stands for a member that is down.
fn read(name: &str, call: &Call, answer: Option<Answer>) -> Result<Done, Incomplete> {
    match answer {
        Some(Answer::Configured(bytes)) => {
            let outcome = messages::outcome(&bytes).unwrap_or_else(|| Err("its answer cannot be read".into()));
            outcome.map_err(|why| Incomplete::Refused(format!("on {name}: {why}")))
        }
        // Nothing rewrites the file of a member when it returns.
        Some(Answer::NotNow) if call.command == ConfigCommand::Rewrite => {
            Err(Incomplete::Refused(format!("{name} is down, so its file cannot be rewritten")))
        }
        Some(Answer::NotNow) => Ok(Done::default()),
        Some(_) => Err(Incomplete::Refused(format!(
            "{name} runs an older release: upgrade it, or send the command to the normal port of each node"
        ))),
        None => Err(Incomplete::Unconfirmed(format!("{name} does not answer"))),
    }
}

/// The shards that have slots.
fn shards(node: &ControlPlane, cluster: GroupId) -> Vec<GroupId> {
    let Some(topology) = node.cluster().map(|cluster| cluster.topology()) else { return vec![cluster] };
    let shards = topology.iter().flat_map(|topology| topology.shards());
    shards.filter(|(_, shard)| !shard.is_vacant()).map(|(id, _)| GroupId(id.0)).collect()
}

/// On a proxy-only node: has a member coordinate the command.
async fn hand_to_member(node: &ControlPlane, call: &Call) -> Result<(), NotDone> {
    let table = node.upstream().and_then(|upstream| upstream.table());
    let mut members = table.as_ref().map(|table| table.members.clone()).unwrap_or_default();
    // Ask the leaders first, because they were in contact with a majority.
    members.sort_by_key(|member| !table.as_ref().is_some_and(|table| table.is_leader(member.node)));
    let request = Request::Configure(call.encode()).encode();
    for to in &members {
        let Some(transport) = node.transport() else { break };
        let answer = match transport.request(to, Class::Control, request.clone().into(), COORDINATED_WITHIN).await {
            Ok(bytes) => Answer::decode(&bytes),
            Err(TransportError::Unreachable(_)) => continue,
            Err(TransportError::Lost) => None,
        };
        let outcome = match answer {
            Some(Answer::Configured(bytes)) => messages::outcome(&bytes),
            Some(_) => continue,
            None => None,
        };
        let silent = || Err(format!("the node with the peer address {} does not answer. {IN_PART}", to.address).into());
        return outcome.unwrap_or_else(silent).map(drop);
    }
    Err(format!("CONFIG applies to all nodes, and this proxy reaches no member that takes it. {UNCHANGED}").into())
}
