//! Handles incoming peer messages: passes Raft messages to their group, and answers the requests that messages.rs
//! defines.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use raft::{Class, Clock, GroupId, Member, NodeId, PeerService, ReplicaId};

use crate::check::answer_check;
use crate::control_plane::ControlPlane;
use crate::failover::promotion::request_promotion;
use crate::failover::{profile_exchange, sentinels};
use crate::identity::single_process;
use crate::migration::precheck::answer_migration_check;
use crate::migration::requests::import_keys;
use crate::migration::scripts::load_scripts;
use crate::peer::announced;
use crate::peer::messages::{Answer, FailedNodes, Identity, MARK, Request};
use crate::propagation::feed::keep_feed_alive_for_peer;
use crate::propagation::functions::functions_version;
use crate::propagation::missed_changes;
use crate::propagation::modules::oldest_modules_version;
use crate::propagation::settings::propose_settings_of_peer;
use crate::propagation::shared_settings::coordinator;
use crate::propagation::topology_changes::propose_for_peer;
use crate::propagation::users::propose_users_of_peer;
use crate::proxy_only::answer;
use crate::proxy_only::answer::oldest_users_version;
use crate::pubsub::broadcast;
use crate::quarantine::{decision, outdated_sole_voter, witness};
use crate::reconciler::{self, answer_probe};
use crate::recovery::requests::{answer_has_entry, answer_recoveries};
use crate::replicas::health;
use crate::single_shard::voter_set::chooses_voters;
use crate::single_shard::{join, second_master};
use crate::survivors::requests as survivors;
use crate::upgrade::negotiation;
use crate::zone_readers;

/// Answers the requests of other nodes. Cheap to clone; lives on the raft thread.
pub struct Peers {
    node: Arc<ControlPlane>,
}

impl Clone for Peers {
    fn clone(&self) -> Self {
        Self { node: Arc::clone(&self.node) }
    }
}

/// The remaining work for a request, after the steps that must happen in arrival order.
enum Work {
    Answered(Bytes),
    Boxed(Pin<Box<dyn Future<Output = Bytes> + Send>>),
    ReadIndex(Arc<ControlPlane>, GroupId),
    Store(Arc<ControlPlane>, GroupId, u64),
    ReplicaLog(Arc<ControlPlane>, GroupId, ReplicaId),
    Truncated(Arc<ControlPlane>, GroupId, ReplicaId),
    Joiner(Arc<ControlPlane>, Request),
    TransferLeader(Arc<ControlPlane>, GroupId, ReplicaId),
    Import(Arc<ControlPlane>, GroupId, Bytes),
    LoadScripts(Arc<ControlPlane>, GroupId, Bytes),
    MigrationCheck(Arc<ControlPlane>, Request),
    Address(Arc<ControlPlane>, Request),
}

/// Answers a read index request. The leader has applied every acknowledged write, so once it has confirmed its
/// leadership, the answer is its applied index. For the metadata group the answer is the topology version.
async fn read_index(node: &ControlPlane, group: GroupId) -> Answer {
    if let Some(meta) = node.meta_of(group) {
        return meta.confirmed_version().await.map_or(Answer::NotNow, Answer::Index);
    }
    let Some(replica) = node.replica_of(group).filter(|replica| replica.group().is_some_and(|of| of.id() == group))
    else {
        return Answer::Refused("the group is not open here".to_owned());
    };
    let Some(group) = replica.group() else { return Answer::Refused("the group is not open yet".to_owned()) };
    match group.read_barrier().await {
        Ok(()) => Answer::Index(replica.shard.applied.index()),
        Err(why) => Answer::Refused(why.to_string()),
    }
}

async fn read_point(node: Arc<ControlPlane>, group: GroupId, follower: ReplicaId, advances_clock: bool) -> Bytes {
    let replica = node.replica_of(group).filter(|replica| replica.group().is_some_and(|of| of.id() == group));
    let Some(replica) = replica else { return Answer::NotNow.encode() };
    let point = replica.grant_read_point(follower, advances_clock, node.clock.monotonic_ns(), node.time_ms()).await;
    point.map_or(Answer::NotNow, Answer::ReadPoint).encode()
}

async fn store(node: &ControlPlane, group: GroupId, index: u64) -> Answer {
    let replica = node.replica_of(group).filter(|replica| replica.group().is_some_and(|of| of.id() == group));
    let stored = match &replica {
        Some(replica) => replica.sync_log(index).await,
        None => None,
    };
    stored
        .map_or_else(|| Answer::Refused("the group is not open here, or its log has failed".to_owned()), Answer::Index)
}

impl PeerService for Peers {
    fn serve(&self, from: NodeId, class: Class, message: Bytes) -> impl Future<Output = Bytes> + Send {
        // Steps that must happen in arrival order happen here, before the first await.
        let work = if second_master::refuses(&self.node, class, &message) {
            Work::Answered(Bytes::new())
        } else if class == Class::Publish && from.is_proxy_only() {
            Work::Boxed(answer::pubsub(&self.node, from, message))
        } else if class == Class::Publish {
            Work::Boxed(broadcast::serve(&self.node.network.broadcast, from, &message))
        } else if class == Class::Commands {
            Work::Boxed(Arc::clone(&self.node.network.backend).answer(from, message))
        } else if message.first() != Some(&MARK) {
            // A group that is not open yet gives no answer, and the peer tries again.
            let group = raft::group_of(&message).unwrap_or(GroupId(0));
            let meta = self.node.meta_of(group);
            let replica = if meta.is_none() { self.node.replica_of(group) } else { None };
            match (meta.as_ref().and_then(|meta| meta.group()), replica.as_ref().and_then(|replica| replica.group())) {
                // Another process may be running as this node.
                _ if !self.node.process.lease.is_valid() => Work::Answered(Bytes::new()),
                (Some(group), _) | (None, Some(group)) => Work::Boxed(group.serve(class, message)),
                (None, None) => Work::Answered(Bytes::new()),
            }
        } else {
            match Request::decode(&message) {
                Some(Request::ReadIndex(group)) => Work::ReadIndex(Arc::clone(&self.node), group),
                Some(Request::ReadPoint { group, replica, advances_clock }) => {
                    Work::Boxed(Box::pin(read_point(Arc::clone(&self.node), group, replica, advances_clock)))
                }
                Some(Request::ReadableShards) => Work::Boxed(zone_readers::poll::answer(Arc::clone(&self.node))),
                Some(Request::ProbeNodes(ids)) => Work::Boxed(Box::pin(answer_probe(Arc::clone(&self.node), ids))),
                Some(Request::HasEntry { group, entry }) => {
                    Work::Boxed(Box::pin(answer_has_entry(Arc::clone(&self.node), group, entry)))
                }
                Some(Request::Store { group, index }) => Work::Store(Arc::clone(&self.node), group, index),
                Some(Request::ReplicaLog { group, replica }) => {
                    Work::ReplicaLog(Arc::clone(&self.node), group, replica)
                }
                Some(Request::Truncated { group, replica }) => Work::Truncated(Arc::clone(&self.node), group, replica),
                Some(Request::TransferLeader { group, to }) => Work::TransferLeader(Arc::clone(&self.node), group, to),
                Some(Request::Admin(question)) => match self.node.network.backend.answer_admin_request(question) {
                    Some(answering) => Work::Boxed(Box::pin(async { Answer::Admin(answering.await).encode() })),
                    None => Work::Answered(Answer::NotNow.encode()),
                },
                Some(Request::Watch(poll)) => Work::Boxed(answer::watch(Arc::clone(&self.node), from, poll)),
                Some(Request::Configure(call)) => Work::Boxed(coordinator::answer(Arc::clone(&self.node), call)),
                Some(Request::LoadScripts(group, chunk)) => Work::LoadScripts(Arc::clone(&self.node), group, chunk),
                Some(Request::Import(group, keys)) => Work::Import(Arc::clone(&self.node), group, keys),
                Some(request @ (Request::SlotBytes(..) | Request::CheckCapacity(..))) => {
                    Work::MigrationCheck(Arc::clone(&self.node), request)
                }
                Some(request @ (Request::Hello | Request::InviteToJoin(_) | Request::Admit(..))) => {
                    Work::Joiner(Arc::clone(&self.node), request)
                }
                Some(request @ (Request::NodeAddress(..) | Request::AddressOf(..))) => {
                    Work::Address(Arc::clone(&self.node), request)
                }
                request => Work::Answered(self.answer(from, request).encode()),
            }
        };
        async move {
            match work {
                Work::Answered(answer) => answer,
                Work::Boxed(serving) => serving.await,
                Work::TransferLeader(node, group, to) => reconciler::answer_transfer(node, group, to).await.encode(),
                Work::Import(node, group, keys) => import_keys(&node, group, &keys).await.encode(),
                Work::LoadScripts(node, group, chunk) => load_scripts(&node, group, chunk).await.encode(),
                Work::MigrationCheck(node, request) => answer_migration_check(&node, &request).await.encode(),
                Work::Address(node, request) => single_process::answer(node, request).await.encode(),
                Work::Joiner(node, request) => reconciler::answer_joiner(node, request).await.encode(),
                Work::ReadIndex(node, group) => read_index(&node, group).await.encode(),
                Work::Store(node, group, index) => store(&node, group, index).await.encode(),
                Work::ReplicaLog(node, group, replica) => decision::answer(&node, group, replica).await.encode(),
                Work::Truncated(node, group, replica) => decision::on_truncated(&node, group, replica).await.encode(),
            }
        }
    }
}

impl Peers {
    /// Creates the peer service of this node.
    pub fn new(node: Arc<ControlPlane>) -> Self {
        Self { node }
    }

    fn functions_version(&self, group: GroupId) -> Answer {
        functions_version(&self.node, group).map_or(Answer::NotNow, Answer::Index)
    }

    fn identity(&self) -> Answer {
        Answer::Node { node: self.node.id(), group: self.node.local.identity().map(|identity| identity.group) }
    }

    fn answer(&self, from: NodeId, request: Option<Request>) -> Answer {
        let node = &self.node;
        match request {
            None => Answer::Refused("a message that this version does not know".to_owned()),
            Some(Request::UsersVersion) => Answer::Index(oldest_users_version(node)),
            Some(Request::Users(group, users)) => propose_users_of_peer(node, group, &users),
            Some(Request::FunctionsVersion(group)) => self.functions_version(group),
            Some(Request::ModulesVersion) => Answer::Index(oldest_modules_version(node)),
            Some(Request::FeedConsumed(group, id)) => keep_feed_alive_for_peer(node, group, &id),
            Some(Request::Settings(group, lines)) => propose_settings_of_peer(node, group, &lines),
            Some(Request::Acknowledged { group, voters }) => witness::told(node, group, voters),
            Some(Request::LastAcknowledged { group, replica }) => witness::last_acknowledged(node, group, replica),
            Some(Request::Formats) => Answer::Formats(negotiation::local_formats(node)),
            Some(Request::Listeners) => Answer::Listeners(announced::local(&node.config.current())),
            Some(Request::Profile) => profile_exchange::answer(node),
            Some(Request::Health(group)) => health::answer(node, group),
            Some(Request::Check { group, id, version: shard::DIGEST_VERSION, query }) => {
                answer_check(node, group, id, &query)
            }
            Some(Request::Check { .. }) => Answer::Refused("its version computes other digests".to_owned()),
            Some(Request::MissedChanges { group, users_version: known }) => missed_changes::answer(node, group, known),
            Some(Request::FreeMemory) => health::free_memory(node),
            Some(Request::Candidacy) => Answer::Candidacy(sentinels::own_candidacy(node)),
            Some(Request::SecondMaster { group, sender, .. }) if node.cluster().is_some() => {
                reconciler::answer_other_history(node, from, group, sender)
            }
            Some(Request::SecondMaster { group, sender, leads }) => second_master::answer(node, group, sender, leads),
            Some(Request::SeekMember(survivor)) => survivors::answer(node, from, survivor),
            Some(Request::MayBootstrap) => survivors::answer_bootstrap(node),
            Some(Request::Membership { group, index }) => outdated_sole_voter::answer(node, group, index),
            Some(Request::Promote(group)) => self.promote(group),
            Some(Request::Process) => Answer::Process { node: node.id(), run: node.process.run },
            Some(Request::Probe) => self.identity(),
            Some(Request::Bootstrap(invitation)) => self.form(&invitation),
            Some(Request::Follow(member)) => join::admit(node, member),
            Some(Request::Join { member }) if chooses_voters(node) => join::admit(node, member),
            Some(Request::Join { member }) => self.join(member),
            Some(Request::Change(group, payload)) => self.change(from, group, payload),
            // A removed node may lead a recovery that the cluster knows nothing of. Its terms outrank all others.
            Some(Request::Leads { .. } | Request::Failed(_)) if self.has_forgotten(from) => Answer::Accepted(None),
            Some(Request::Leads { group, term, node: leader }) => self.record_leader(group, term, leader),
            Some(Request::Failed(report)) => self.record_failed(&report),
            Some(Request::Offsets(group)) => self.offsets(group),
            Some(Request::Stopping(id)) => self.record_stopping(id, true),
            Some(Request::Running(id)) => self.record_stopping(id, false),
            Some(Request::IsMember(group, replica)) => reconciler::is_member(node, group, replica),
            Some(Request::Knows(cluster, id)) => self.knows(cluster, id),
            Some(Request::Recoveries(cluster, asker)) => answer_recoveries(node, cluster, asker),
            Some(
                Request::ReadIndex(_)
                | Request::ReadPoint { .. }
                | Request::ReadableShards
                | Request::ProbeNodes(_)
                | Request::HasEntry { .. }
                | Request::Store { .. }
                | Request::ReplicaLog { .. }
                | Request::Truncated { .. }
                | Request::Hello
                | Request::InviteToJoin(_)
                | Request::Admit(..)
                | Request::NodeAddress(..)
                | Request::AddressOf(..)
                | Request::Import(..)
                | Request::LoadScripts(..)
                | Request::Configure(_)
                | Request::SlotBytes(..)
                | Request::CheckCapacity(..)
                | Request::Admin(_)
                | Request::Watch(_)
                | Request::TransferLeader { .. },
            ) => unreachable!("`serve` answers these requests asynchronously"),
        }
    }

    fn record_leader(&self, group: GroupId, term: u64, leader: NodeId) -> Answer {
        if let Some(cluster) = self.node.cluster() {
            cluster.announced(topology::ShardId(group.0), term, topology::NodeId(leader.0));
        }
        Answer::Accepted(None)
    }

    fn record_failed(&self, report: &FailedNodes) -> Answer {
        self.node.cluster().into_iter().for_each(|cluster| cluster.record_failed(report));
        Answer::Accepted(None)
    }

    /// Accepts the invitation to a new group, unless this node has another replica.
    fn form(&self, invitation: &Identity) -> Answer {
        match self.node.local.identity() {
            Some(known) if known.group == invitation.group && known.replica == invitation.replica => {
                Answer::Accepted(None)
            }
            Some(known) => Answer::Refused(format!("it belongs to group {} already", known.group)),
            None => match self.node.local.save_identity(invitation) {
                Ok(()) => Answer::Accepted(None),
                Err(why) => Answer::Refused(why.to_string()),
            },
        }
    }

    fn record_stopping(&self, node: NodeId, is_stopping: bool) -> Answer {
        match (self.node.cluster(), topology::NodeId(node.0)) {
            (Some(cluster), node) if is_stopping => cluster.record_stopping(node, self.node.clock.monotonic_ns()),
            (Some(cluster), node) => cluster.record_running(node),
            (None, _) => (),
        }
        Answer::Accepted(None)
    }

    fn promote(&self, group: GroupId) -> Answer {
        request_promotion(&self.node, group);
        Answer::Accepted(None)
    }

    fn offsets(&self, group: GroupId) -> Answer {
        let led = self.node.replica_of(group).filter(|replica| replica.leads());
        led.map_or(Answer::NotNow, |replica| Answer::Offsets(replica.offsets()))
    }

    fn change(&self, from: NodeId, group: GroupId, payload: Bytes) -> Answer {
        // A removed node checks its clients against outdated users.
        let is_removed =
            !from.is_proxy_only() && matches!(self.knows(group, from), Answer::Removed | Answer::Refused(_));
        if !is_removed && propose_for_peer(&self.node, group, payload) {
            Answer::Accepted(None)
        } else {
            Answer::NotNow
        }
    }

    fn knows(&self, cluster: GroupId, node: NodeId) -> Answer {
        // Only the leader is sure to know a node that has just joined.
        let known = self.node.meta_of(cluster).filter(|meta| meta.leads()).and_then(|meta| meta.topology());
        let is_giving_way = self.node.cluster().is_some_and(|own| own.recovery.is_giving_way.load(Ordering::Relaxed));
        let node = topology::NodeId(node.0);
        match known {
            Some(topology) if topology.has_forgotten(node) => Answer::Removed,
            Some(topology) if topology.node(node).is_none() => Answer::Refused("it is none of the cluster".to_owned()),
            Some(_) if !is_giving_way => Answer::Accepted(None),
            _ => Answer::NotNow,
        }
    }

    fn has_forgotten(&self, node: NodeId) -> bool {
        let topology = self.node.cluster().and_then(|cluster| cluster.topology());
        topology.is_some_and(|topology| topology.has_forgotten(topology::NodeId(node.0)))
    }

    /// Answers a node in `initial-members` that has no data, or that has a fresh replica which does not vote yet.
    fn join(&self, member: Member) -> Answer {
        let home = self.node.home();
        let (Some(_), Some(identity)) = (home.group(), self.node.local.identity()) else {
            return Answer::Refused("the group is not open yet".to_owned());
        };
        let status = home.status();
        if !status.leads() {
            return match status.leader {
                Some(leader) => Answer::AskAt(leader.peer_address),
                None => Answer::Refused("the group has no leader".to_owned()),
            };
        }
        let known = |member: &Member| status.voters.values().any(|voter| voter.client_address == member.client_address);
        // Also accept the nodes in `initial-members` that are not members yet. A group begins with a single voter after
        // a restore, or after it has lost its other voters for good.
        let is_listed = |member: &Member| {
            let settings = self.node.config.current();
            settings
                .initial_members
                .iter()
                .any(|listed| hostport::join_bare(&listed.host, listed.port) == member.client_address)
        };
        if !known(&member) && !is_listed(&member) {
            return Answer::Refused(format!("{} is no member of the group", member.client_address));
        }
        // The asking node has lost its data. The other voters must be a majority without it.
        let others: BTreeSet<_> = status
            .voters
            .values()
            .filter(|voter| voter.client_address != member.client_address)
            .map(|voter| voter.replica)
            .collect();
        if others.len() * 2 <= status.voters.len() {
            return Answer::Refused("the group's other voters are no majority: it would lose data".to_owned());
        }
        let fresh = Identity { replica: member.replica, initial_voters: Vec::new(), ..identity };
        if !self.node.single_shard().is_some_and(|shard| shard.queue_newcomer(member)) {
            return Answer::Refused("other nodes are being admitted".to_owned());
        }
        Answer::Accepted(Some(fresh))
    }
}
