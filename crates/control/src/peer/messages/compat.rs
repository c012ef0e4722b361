//! Encodes and decodes the requests and answers that version 0.3.0 knows. All later ones share the kind [`PROTO`], and
//! are declared in `peer.proto` (`proto.rs`).
//!
//! ```text
//! u8 0xfe | u8 version, 1 | u8 kind | fields
//! ```

use bytes::Bytes;
use config::Member as Address;
use raft::{GroupId, Member, NodeId, ReplicaId};

use super::fields::{Reader, Writer};
use super::{Answer, FailedNodes, Identity, LogState, ReplicaLog, Request};
use crate::failover::profile::Profile;
use crate::peer::announced::Announced;
use crate::recovery::state::Recoveries;
use crate::upgrade::formats::{Formats, NodeFormats};

pub(super) const VERSION: u8 = 1;
const PROTO: u8 = 100;
/// The refusal that stands for [`Answer::Removed`]. Nodes up to version 0.3.0 read it as an ordinary refusal.
const WAS_REMOVED: &str = "it was removed from the cluster";

impl Request {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        match self {
            Self::Probe => out.u8(0),
            Self::Bootstrap(identity) => {
                out.u8(1);
                out.identity(identity);
            }
            Self::Join { member } => out.with_member(2, member),
            Self::ReadIndex(group) => out.about(3, *group),
            Self::Change(group, payload) => out.about_bytes(4, *group, payload),
            Self::Leads { group, term, node } => {
                out.about_number(5, *group, *term);
                out.bytes(&node.0);
            }
            Self::Hello => out.u8(6),
            Self::Admit(group, payload) => out.about_bytes(7, *group, payload),
            Self::TransferLeader { group, to } => out.about_number(9, *group, to.0),
            Self::Knows(cluster, node) => out.about_bytes(10, *cluster, &node.0),
            Self::IsMember(group, replica) => out.about_number(12, *group, replica.0),
            Self::Failed(report) => out.failed(report),
            Self::InviteToJoin(address) => out.with_text(8, address),
            Self::Offsets(group) => out.about(14, *group),
            Self::ReplicaLog { group, replica } => out.about_number(15, *group, replica.0),
            Self::Truncated { group, replica } => out.about_number(19, *group, replica.0),
            Self::Stopping(node) => out.about_node(16, *node),
            Self::Running(node) => out.about_node(17, *node),
            Self::Store { group, index } => out.about_number(18, *group, *index),
            Self::Admin(question) => out.with_bytes(80, question),
            Self::Watch(poll) => out.with_bytes(90, poll),
            Self::Configure(call) => out.with_bytes(41, call),
            Self::LoadScripts(group, scripts) => out.about_bytes(53, *group, scripts),
            Self::Recoveries(cluster, node) => out.about_bytes(27, *cluster, &node.0),
            Self::Formats => out.u8(20),
            Self::Process => out.u8(21),
            Self::Listeners => out.u8(25),
            Self::AddressOf(cluster, node) => out.about_bytes(22, *cluster, &node.0),
            Self::Acknowledged { group, voters } => out.acknowledged(*group, voters),
            Self::LastAcknowledged { group, replica } => out.about_number(24, *group, replica.0),
            Self::FunctionsVersion(group) => out.about(26, *group),
            Self::Settings(group, lines) => out.about_bytes(40, *group, lines),
            Self::Import(group, keys) => out.about_bytes(50, *group, keys),
            Self::SlotBytes(group, slots) => out.about_text(51, *group, slots),
            Self::CheckCapacity(group, bytes) => out.about_number(52, *group, *bytes),
            Self::FeedConsumed(group, id) => out.about_bytes(60, *group, id),
            Self::ModulesVersion => out.u8(46),
            Self::UsersVersion => out.u8(44),
            Self::Users(group, users) => out.about_bytes(45, *group, users),
            Self::Follow(member) => out.with_member(70, member),
            Self::Profile => out.u8(71),
            Self::Health(_)
            | Self::FreeMemory
            | Self::Candidacy
            | Self::ReadPoint { .. }
            | Self::ReadableShards
            | Self::SecondMaster { .. }
            | Self::Membership { .. }
            | Self::SeekMember(_)
            | Self::MayBootstrap
            | Self::ProbeNodes(_)
            | Self::HasEntry { .. }
            | Self::MissedChanges { .. }
            | Self::Check { .. } => out.with_bytes(PROTO, &self.to_proto()),
            Self::Promote(group) => out.about(72, *group),
            Self::NodeAddress(cluster, node, address) => {
                out.about_bytes(13, *cluster, &node.0);
                out.text(address);
            }
        }
        out.into_bytes().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut read = Reader::open(bytes)?;
        let request = match read.u8()? {
            0 => Self::Probe,
            1 => Self::Bootstrap(read.identity()?),
            2 => Self::Join { member: read.member()? },
            3 => Self::ReadIndex(read.group()?),
            4 => Self::Change(read.group()?, read.rest()),
            5 => Self::Leads { group: read.group()?, term: read.u64()?, node: NodeId(read.array()?) },
            6 => Self::Hello,
            7 => Self::Admit(read.group()?, read.rest()),
            8 => Self::InviteToJoin(read.text()?),
            9 => Self::TransferLeader { group: read.group()?, to: ReplicaId(read.u64()?) },
            10 => Self::Knows(read.group()?, NodeId(read.array()?)),
            14 => Self::Offsets(read.group()?),
            15 => Self::ReplicaLog { group: read.group()?, replica: ReplicaId(read.u64()?) },
            16 => Self::Stopping(NodeId(read.array()?)),
            17 => Self::Running(NodeId(read.array()?)),
            18 => Self::Store { group: read.group()?, index: read.u64()? },
            19 => Self::Truncated { group: read.group()?, replica: ReplicaId(read.u64()?) },
            20 => Self::Formats,
            21 => Self::Process,
            25 => Self::Listeners,
            22 => Self::AddressOf(read.group()?, NodeId(read.array()?)),
            23 => {
                let (group, count) = (read.group()?, read.u8()?);
                let voter = |_| Some((ReplicaId(read.u64()?), read.log_id()?));
                Self::Acknowledged { group, voters: (0..count).map(voter).collect::<Option<_>>()? }
            }
            24 => Self::LastAcknowledged { group: read.group()?, replica: ReplicaId(read.u64()?) },
            26 => Self::FunctionsVersion(read.group()?),
            27 => Self::Recoveries(read.group()?, NodeId(read.array()?)),
            40 => Self::Settings(read.group()?, read.rest()),
            41 => Self::Configure(read.rest()),
            53 => Self::LoadScripts(read.group()?, read.rest()),
            80 => Self::Admin(read.rest()),
            90 => Self::Watch(read.rest()),
            50 => Self::Import(read.group()?, read.rest()),
            51 => Self::SlotBytes(read.group()?, read.text()?),
            52 => Self::CheckCapacity(read.group()?, read.u64()?),
            60 => Self::FeedConsumed(read.group()?, read.rest()),
            44 => Self::UsersVersion,
            45 => Self::Users(read.group()?, read.rest()),
            46 => Self::ModulesVersion,
            70 => Self::Follow(read.member()?),
            71 => Self::Profile,
            72 => Self::Promote(read.group()?),
            PROTO => Self::from_proto(read.rest())?,
            13 => Self::NodeAddress(read.group()?, NodeId(read.array()?), read.text()?),
            12 => Self::IsMember(read.group()?, ReplicaId(read.u64()?)),
            11 => {
                let (cluster, term, count) = (read.group()?, read.u64()?, read.u16()?);
                let failed = (0..count).map(|_| read.array().map(topology::NodeId)).collect::<Option<_>>()?;
                Self::Failed(FailedNodes { cluster, term, failed })
            }
            _ => return None,
        };
        read.is_at_end().then_some(request)
    }
}

impl Answer {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        match self {
            Self::Node { node, group } => {
                out.u8(0);
                out.bytes(&node.0);
                out.u8(u8::from(group.is_some()));
                out.bytes(&group.map_or(0, |group| group.0).to_be_bytes());
            }
            Self::Accepted(identity) => {
                out.u8(1);
                out.u8(u8::from(identity.is_some()));
                identity.iter().for_each(|identity| out.identity(identity));
            }
            Self::AskAt(address) => out.with_text(2, address),
            Self::Admin(answer) => out.with_bytes(12, answer),
            Self::Report(report) => out.with_bytes(20, report),
            Self::Configured(outcome) => out.with_bytes(41, outcome),
            Self::Profile(profile) => out.profile(profile),
            Self::Recoveries(known) => out.recoveries(known),
            Self::Health { .. }
            | Self::Candidacy(_)
            | Self::ReadPoint(_)
            | Self::ReadableShards { .. }
            | Self::Check(_)
            | Self::ReachedNodes(_)
            | Self::SecondMaster { .. }
            | Self::MissedChanges { .. } => out.with_bytes(PROTO, &self.to_proto()),
            Self::NotNow => out.with_text(2, ""),
            Self::Removed => out.with_text(3, WAS_REMOVED),
            Self::Refused(why) => out.with_text(3, why),
            Self::LacksCapacity(why) => out.with_text(13, why),
            Self::Index(index) => {
                out.u8(4);
                out.u64(*index);
            }
            Self::Offsets(offsets) => out.offsets(offsets),
            Self::Cluster { node, cluster, nodes, joining } => {
                out.u8(5);
                out.bytes(&node.0);
                out.group(*cluster);
                out.u64(*nodes);
                out.u8(u8::from(*joining));
            }
            Self::ReplicaLog { node, held, is_empty } => {
                out.u8(7);
                out.bytes(&node.0);
                out.u8(u8::from(*is_empty));
                out.u8(u8::from(held.is_some()));
                held.iter().for_each(|held| out.replica_log(held));
            }
            Self::Formats(NodeFormats { reads, holds }) => {
                out.u8(8);
                reads.versions().iter().for_each(|&version| out.u8(version));
                out.u8(u8::from(*holds));
            }
            Self::Process { node, run } => {
                out.u8(9);
                out.bytes(&node.0);
                out.u64(*run);
            }
            Self::Listeners(announced) => out.announced(announced),
            Self::Acknowledged(upto) => {
                out.u8(10);
                out.u8(u8::from(upto.is_some()));
                upto.iter().for_each(|upto| out.log_id(*upto));
            }
        }
        out.into_bytes().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut read = Reader::open(bytes)?;
        let answer = match read.u8()? {
            0 => {
                let (node, has_group) = (NodeId(read.array()?), read.u8()? == 1);
                let group = read.group()?;
                Self::Node { node, group: has_group.then_some(group) }
            }
            1 if read.u8()? == 1 => Self::Accepted(Some(read.identity()?)),
            1 => Self::Accepted(None),
            2 => match read.text()? {
                address if address.is_empty() => Self::NotNow,
                address => Self::AskAt(address),
            },
            3 => match read.text()? {
                why if why == WAS_REMOVED => Self::Removed,
                why => Self::Refused(why),
            },
            13 => Self::LacksCapacity(read.text()?),
            4 => Self::Index(read.u64()?),
            5 => {
                let (node, cluster) = (NodeId(read.array()?), read.group()?);
                Self::Cluster { node, cluster, nodes: read.u64()?, joining: read.flag()? }
            }
            6 => {
                let count = read.u16()?;
                let offset = |_| Some((NodeId(read.array()?), read.u64()?));
                Self::Offsets((0..count).map(offset).collect::<Option<_>>()?)
            }
            7 => {
                let (node, is_empty) = (NodeId(read.array()?), read.flag()?);
                Self::ReplicaLog { node, held: if read.flag()? { Some(read.replica_log()?) } else { None }, is_empty }
            }
            8 => Self::Formats(NodeFormats { reads: Formats::of(read.array()?), holds: read.flag()? }),
            9 => Self::Process { node: NodeId(read.array()?), run: read.u64()? },
            11 => {
                let count = read.u8()?;
                let address = |read: &mut Reader<'_>| Some(Address { host: read.text()?, port: read.u16()? });
                Self::Listeners((0..count).map(|_| Some((read.text()?, address(&mut read)?))).collect::<Option<_>>()?)
            }
            12 => Self::Admin(read.rest()),
            20 => Self::Report(read.rest()),
            41 => Self::Configured(read.rest()),
            15 => Self::Recoveries(read.recoveries()?),
            PROTO => Self::from_proto(read.rest())?,
            14 => Self::Profile(read.profile()?),
            10 => Self::Acknowledged(if read.flag()? { Some(read.log_id()?) } else { None }),
            _ => return None,
        };
        read.is_at_end().then_some(answer)
    }
}

impl Identity {
    /// Encodes the identity as a manifest of version 1.
    #[cfg(test)]
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.identity(self);
        out.into_bytes()
    }

    /// Decodes a manifest of version 1; `Ok(None)` if it is empty.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<Self>, &'static str> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let read = |mut read: Reader<'_>| read.identity().filter(|_| read.is_at_end());
        let damaged =
            "the node's record of its replica cannot be read: it was written by a newer version, or is damaged";
        Reader::open(bytes).and_then(read).map(Some).ok_or(damaged)
    }
}

/// Encoders for the fields of requests and answers.
impl Writer {
    fn with_bytes(&mut self, kind: u8, bytes: &[u8]) {
        self.u8(kind);
        self.bytes(bytes);
    }

    fn new() -> Self {
        Self::versioned(VERSION)
    }

    /// Writes a message whose only field is a group id.
    fn about(&mut self, kind: u8, group: GroupId) {
        self.u8(kind);
        self.group(group);
    }

    /// Writes a message with a group id and a number.
    fn about_number(&mut self, kind: u8, group: GroupId, number: u64) {
        self.about(kind, group);
        self.u64(number);
    }

    /// Writes a message with a group id and raw bytes.
    fn about_bytes(&mut self, kind: u8, group: GroupId, bytes: &[u8]) {
        self.about(kind, group);
        self.bytes(bytes);
    }

    /// Writes a message with a group id and a text.
    fn about_text(&mut self, kind: u8, group: GroupId, text: &str) {
        self.about(kind, group);
        self.text(text);
    }

    fn failed(&mut self, FailedNodes { cluster, term, failed }: &FailedNodes) {
        self.about_number(11, *cluster, *term);
        self.u16(u16::try_from(failed.len()).expect("a cluster has at most 1000 nodes"));
        failed.iter().for_each(|node| self.bytes(&node.0));
    }

    /// Writes a message whose only field is a node id.
    fn about_node(&mut self, kind: u8, node: NodeId) {
        self.u8(kind);
        self.bytes(&node.0);
    }

    fn with_text(&mut self, tag: u8, text: &str) {
        self.u8(tag);
        self.text(text);
    }

    fn with_member(&mut self, kind: u8, member: &Member) {
        self.u8(kind);
        self.member(member);
    }

    fn acknowledged(&mut self, group: GroupId, voters: &[(ReplicaId, raft::LogId)]) {
        self.about(23, group);
        self.u8(u8::try_from(voters.len()).expect("a group has few members"));
        for (replica, upto) in voters {
            self.u64(replica.0);
            self.log_id(*upto);
        }
    }

    fn offsets(&mut self, offsets: &[(NodeId, u64)]) {
        self.u8(6);
        self.u16(u16::try_from(offsets.len()).expect("a group has few members"));
        for (node, index) in offsets {
            self.bytes(&node.0);
            self.u64(*index);
        }
    }

    fn profile(&mut self, profile: &Profile) {
        self.with_text(14, &profile.host);
        self.u16(profile.port);
        self.bytes(&profile.priority.to_be_bytes());
        self.u8(u8::from(profile.is_announced));
        self.u64(profile.serving_term);
    }

    fn announced(&mut self, announced: &Announced) {
        self.u8(11);
        self.u8(u8::try_from(announced.len()).expect("a node has few listeners"));
        for (name, Address { host, port }) in announced {
            self.text(name);
            self.text(host);
            self.u16(*port);
        }
    }

    fn recoveries(&mut self, known: &Recoveries) {
        self.u8(15);
        self.u64(known.meta_generation);
        self.optional(known.meta_replica, |out, replica| out.u64(replica.0));
        self.u16(u16::try_from(known.shards.len()).expect("a cluster has at most 1000 shards"));
        for (shard, version) in &known.shards {
            self.group(*shard);
            self.u64(*version);
        }
    }

    fn replica_log(&mut self, held: &ReplicaLog) {
        self.u64(held.replica.0);
        match held.state {
            LogState::Complete { leads } => self.u8(u8::from(leads)),
            LogState::PossiblyTruncated { last: None } => self.u8(2),
            LogState::PossiblyTruncated { last: Some(last) } => {
                self.u8(3);
                self.log_id(last);
            }
        }
        self.u8(u8::from(held.counts_on_asker));
    }
}

impl<'a> Reader<'a> {
    fn open(bytes: &'a [u8]) -> Option<Self> {
        Self::versioned(bytes, VERSION)
    }

    fn profile(&mut self) -> Option<Profile> {
        let (host, port, priority) = (self.text()?, self.u16()?, u32::from_be_bytes(self.array()?));
        Some(Profile { host, port, priority, is_announced: self.flag()?, serving_term: self.u64()? })
    }

    fn recoveries(&mut self) -> Option<Recoveries> {
        let (meta_generation, meta_replica) = (self.u64()?, self.optional(|read| read.u64().map(ReplicaId))?);
        let shards = (0..self.u16()?).map(|_| Some((self.group()?, self.u64()?))).collect::<Option<_>>()?;
        Some(Recoveries { meta_generation, meta_replica, shards })
    }

    fn replica_log(&mut self) -> Option<ReplicaLog> {
        let replica = ReplicaId(self.u64()?);
        let state = match self.u8()? {
            leads @ (0 | 1) => LogState::Complete { leads: leads == 1 },
            2 => LogState::PossiblyTruncated { last: None },
            3 => LogState::PossiblyTruncated { last: Some(self.log_id()?) },
            _ => return None,
        };
        Some(ReplicaLog { replica, state, counts_on_asker: self.flag()? })
    }
}
