//! Converts requests and answers to and from the messages of `peer.proto`.

use bytes::Bytes;
use config::SharedValue;
use prost::Message as _;
use raft::{GroupId, LogId, NodeId};
use shard::{CheckProgress, CheckQuery, CheckReply, KeyDigest, ReadPoint, VoterReport, WriteQuota};

use super::{Answer, Request};
use crate::failover::profile::Candidacy;
use crate::generated::check_request::Query;
use crate::generated::{self as proto, Empty, NodeIds, Numbers};
use crate::survivors::state::Survivor;

const RELEASED: &str = "compat.rs encodes the messages of released versions";

fn bytes_of(group: GroupId) -> Vec<u8> {
    group.0.to_be_bytes().to_vec()
}

fn ids_of(groups: Vec<Vec<u8>>) -> Option<Vec<GroupId>> {
    groups.into_iter().map(id_of).collect()
}

fn id_of(group: Vec<u8>) -> Option<GroupId> {
    Some(GroupId(u128::from_be_bytes(group.try_into().ok()?)))
}

fn ids_of_nodes(nodes: Vec<NodeId>) -> NodeIds {
    NodeIds { all: nodes.into_iter().map(|node| node.0.to_vec()).collect() }
}

fn nodes_of(ids: NodeIds) -> Option<Vec<NodeId>> {
    ids.all.into_iter().map(|id| id.try_into().ok().map(NodeId)).collect()
}

impl Request {
    pub(super) fn to_proto(&self) -> Vec<u8> {
        use proto::request::Kind;
        let kind = match self.clone() {
            Self::Health(group) => Kind::Health(bytes_of(group)),
            Self::FreeMemory => Kind::FreeMemory(Empty {}),
            Self::Candidacy => Kind::Candidacy(Empty {}),
            Self::ReadableShards => Kind::ReadableShards(Empty {}),
            Self::ReadPoint { group, replica, advances_clock } => {
                Kind::ReadPoint(proto::ReadPointRequest { group: bytes_of(group), replica: replica.0, advances_clock })
            }
            Self::SecondMaster { group, sender, leads } => {
                Kind::SecondMaster(proto::SecondMasterRequest { group: bytes_of(group), sender, leads })
            }
            Self::SeekMember(survivor) => Kind::SeekMember(proto::SeekMemberRequest {
                cluster: survivor.cluster.map(bytes_of),
                client_address: survivor.client_address,
                peer_address: survivor.peer_address,
                is_cut_off: survivor.is_cut_off,
                member_hostname: survivor.member_hostname,
            }),
            Self::HasEntry { group, entry: LogId { term, index } } => {
                Kind::HasEntry(proto::HasEntryRequest { group: bytes_of(group), term, index })
            }
            Self::MayBootstrap => Kind::MayBootstrap(Empty {}),
            Self::ProbeNodes(nodes) => Kind::ProbeNodes(ids_of_nodes(nodes)),
            Self::Membership { group, index } => {
                Kind::Membership(proto::MembershipRequest { group: bytes_of(group), index })
            }
            Self::MissedChanges { group, users_version } => {
                Kind::MissedChanges(proto::MissedChangesRequest { group: bytes_of(group), users_version })
            }
            Self::Check { group, id, version, query } => {
                let query = Some(match query {
                    CheckQuery::Digest => Query::Digest(Empty {}),
                    CheckQuery::Buckets => Query::Buckets(Empty {}),
                    CheckQuery::Keys(buckets) => {
                        Query::Keys(Numbers { all: buckets.into_iter().map(u64::from).collect() })
                    }
                });
                Kind::Check(proto::CheckRequest { group: bytes_of(group), id, version: version.into(), query })
            }
            _ => unreachable!("{RELEASED}"),
        };
        proto::Request { kind: Some(kind) }.encode_to_vec()
    }

    pub(super) fn from_proto(bytes: Bytes) -> Option<Self> {
        use proto::request::Kind;
        Some(match proto::Request::decode(bytes).ok()?.kind? {
            Kind::Health(group) => Self::Health(id_of(group)?),
            Kind::FreeMemory(_) => Self::FreeMemory,
            Kind::Candidacy(_) => Self::Candidacy,
            Kind::ReadableShards(_) => Self::ReadableShards,
            Kind::ReadPoint(proto::ReadPointRequest { group, replica, advances_clock }) => {
                Self::ReadPoint { group: id_of(group)?, replica: raft::ReplicaId(replica), advances_clock }
            }
            Kind::SecondMaster(proto::SecondMasterRequest { group, sender, leads }) => {
                Self::SecondMaster { group: id_of(group)?, sender, leads }
            }
            Kind::SeekMember(request) => Self::SeekMember(Survivor {
                cluster: match request.cluster {
                    Some(cluster) => Some(id_of(cluster)?),
                    None => None,
                },
                client_address: request.client_address,
                peer_address: request.peer_address,
                is_cut_off: request.is_cut_off,
                member_hostname: request.member_hostname,
            }),
            Kind::HasEntry(proto::HasEntryRequest { group, term, index }) => {
                Self::HasEntry { group: id_of(group)?, entry: LogId { term, index } }
            }
            Kind::MayBootstrap(_) => Self::MayBootstrap,
            Kind::ProbeNodes(ids) => Self::ProbeNodes(nodes_of(ids)?),
            Kind::Membership(proto::MembershipRequest { group, index }) => {
                Self::Membership { group: id_of(group)?, index }
            }
            Kind::MissedChanges(proto::MissedChangesRequest { group, users_version }) => {
                Self::MissedChanges { group: id_of(group)?, users_version }
            }
            Kind::Check(proto::CheckRequest { group, id, version, query }) => {
                let query = match query? {
                    Query::Digest(_) => CheckQuery::Digest,
                    Query::Buckets(_) => CheckQuery::Buckets,
                    Query::Keys(Numbers { all }) => {
                        CheckQuery::Keys(all.into_iter().map(u16::try_from).collect::<Result<_, _>>().ok()?)
                    }
                };
                Self::Check { group: id_of(group)?, id, version: version.try_into().ok()?, query }
            }
        })
    }
}

impl Answer {
    pub(super) fn to_proto(&self) -> Vec<u8> {
        use proto::answer::Kind;
        let kind = match self.clone() {
            Self::Health {
                capacity_bytes,
                data_bytes,
                load_bytes_max,
                quota,
                report: VoterReport { is_fit, unreached_count },
            } => Kind::Health(proto::Health {
                capacity_bytes,
                data_bytes,
                is_fit,
                unreached_count: unreached_count.into(),
                load_bytes_max,
                quota: quota.map(|WriteQuota { bytes, is_behind }| proto::WriteQuota { bytes, is_behind }),
            }),
            Self::MissedChanges { users, settings } => {
                let setting = |SharedValue { name, value, version }| proto::SharedValue { name, value, version };
                Kind::MissedChanges(proto::MissedChanges {
                    users: users.map(|(version, stored)| proto::Users { version, stored }),
                    settings: settings.into_iter().map(setting).collect(),
                })
            }
            Self::Candidacy(Candidacy { min_replicas, unfit_groups, preferred_groups }) => {
                Kind::Candidacy(proto::Candidacy {
                    min_replicas,
                    unfit_groups: unfit_groups.into_iter().map(bytes_of).collect(),
                    preferred_groups: preferred_groups.into_iter().map(bytes_of).collect(),
                })
            }
            Self::ReadableShards { zone, groups } => {
                Kind::ReadableShards(proto::ReadableShards { zone, groups: groups.into_iter().map(bytes_of).collect() })
            }
            Self::ReadPoint(ReadPoint { index, term, time_ms }) => {
                Kind::ReadPoint(proto::ReadPoint { index, term, time_ms })
            }
            Self::ReachedNodes(nodes) => Kind::ReachedNodes(ids_of_nodes(nodes)),
            Self::SecondMaster { address, serves } => Kind::SecondMaster(proto::SecondMaster { address, serves }),
            Self::Check(CheckReply::Running(CheckProgress { done_keys, total_keys, steps })) => {
                Kind::CheckRunning(proto::CheckProgress { done_keys, total_keys, steps })
            }
            Self::Check(CheckReply::Abandoned(why)) => Kind::CheckAbandoned(why),
            Self::Check(CheckReply::Digest(digest, damage, origin)) => {
                Kind::Digest(proto::Digest { digest, damage, origin: origin.map(|origin| origin.0) })
            }
            Self::Check(CheckReply::Buckets(digests)) => Kind::BucketDigests(Numbers { all: digests.to_vec() }),
            Self::Check(CheckReply::Keys(keys)) => {
                let key =
                    |KeyDigest { database, name, digest }| proto::KeyDigest { database: database.into(), name, digest };
                Kind::KeyDigests(proto::KeyDigests { all: keys.into_iter().map(key).collect() })
            }
            _ => unreachable!("{RELEASED}"),
        };
        proto::Answer { kind: Some(kind) }.encode_to_vec()
    }

    pub(super) fn from_proto(bytes: Bytes) -> Option<Self> {
        use proto::answer::Kind;
        Some(match proto::Answer::decode(bytes).ok()?.kind? {
            Kind::Health(proto::Health {
                capacity_bytes,
                data_bytes,
                is_fit,
                unreached_count,
                load_bytes_max,
                quota,
            }) => {
                let quota = quota.map(|proto::WriteQuota { bytes, is_behind }| WriteQuota { bytes, is_behind });
                let report = VoterReport { is_fit, unreached_count: unreached_count.try_into().ok()? };
                Self::Health { capacity_bytes, data_bytes, load_bytes_max, quota, report }
            }
            Kind::Candidacy(proto::Candidacy { min_replicas, unfit_groups, preferred_groups }) => {
                Self::Candidacy(Candidacy {
                    min_replicas,
                    unfit_groups: ids_of(unfit_groups)?,
                    preferred_groups: ids_of(preferred_groups)?,
                })
            }
            Kind::ReadableShards(proto::ReadableShards { zone, groups }) => {
                Self::ReadableShards { zone, groups: ids_of(groups)? }
            }
            Kind::ReadPoint(proto::ReadPoint { index, term, time_ms }) => {
                Self::ReadPoint(ReadPoint { index, term, time_ms })
            }
            Kind::ReachedNodes(ids) => Self::ReachedNodes(nodes_of(ids)?),
            Kind::SecondMaster(proto::SecondMaster { address, serves }) => Self::SecondMaster { address, serves },
            Kind::MissedChanges(proto::MissedChanges { users, settings }) => {
                let setting = |proto::SharedValue { name, value, version }| SharedValue { name, value, version };
                Self::MissedChanges {
                    users: users.map(|users| (users.version, users.stored)),
                    settings: settings.into_iter().map(setting).collect(),
                }
            }
            Kind::CheckRunning(proto::CheckProgress { done_keys, total_keys, steps }) => {
                Self::Check(CheckReply::Running(CheckProgress { done_keys, total_keys, steps }))
            }
            Kind::CheckAbandoned(why) => Self::Check(CheckReply::Abandoned(why)),
            Kind::Digest(proto::Digest { digest, damage, origin }) => {
                Self::Check(CheckReply::Digest(digest, damage, origin.map(raft::ReplicaId)))
            }
            Kind::BucketDigests(Numbers { all }) => Self::Check(CheckReply::Buckets(all.into())),
            Kind::KeyDigests(keys) => {
                let key = |proto::KeyDigest { database, name, digest }| {
                    Some(KeyDigest { database: database.try_into().ok()?, name, digest })
                };
                Self::Check(CheckReply::Keys(keys.all.into_iter().map(key).collect::<Option<_>>()?))
            }
        })
    }
}
