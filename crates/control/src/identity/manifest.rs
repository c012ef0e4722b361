//! The replica manifest: the durable list of a node's replicas, stored in its `dir`. It lists the replicas of shards
//! and, in a cluster, the replica of the metadata group.
//!
//! ```text
//! u8 0xfe | u8 version, 2 to 4
//! u8 1 and the identity in the metadata group, or u8 0     in a cluster
//! u8 1, cluster u128, replica u64, address; or u8 0        a cluster that the node is joining
//! u16 count | identities, each with a u64 version          replicas of shards, the oldest first
//! u8 vote only | host | u8 count, each address | u8 1 and group u128, or u8 0          peering
//! u16 count | each: shard u128, version u64, two texts of slots                        logged slots
//! u8 1, group u128, address; or u8 0                                                   superseded
//! ```
//!
//! Only version 4 has the last two lines, and a flag before its optional peering line. It is written only during a
//! recovery, and on a superseded server.
//! Version 2 lacks the peering line of this layout, and is still written for a node without peering. Version 1 had a
//! single identity, and is read as the manifest of a node outside of a cluster.

use raft::{GroupId, ReplicaId};
use topology::{Fence, LoggedSlots, ShardId};

use crate::peer::messages::{Identity, MARK, Reader, Writer};

const VERSION: u8 = 2;
/// The manifest version that includes the `peering` field.
const WITH_PEERING: u8 = 3;
/// The manifest version that includes the fields `logged_slots` and `superseded`.
const WITH_LOGGED_SLOTS: u8 = 4;
/// The most replicas in a manifest. A node holds few; a higher count means damage.
const REPLICAS_MAX: usize = 1024;

/// The durable list of a node's replicas. It also records an unfinished cluster join, and the node's [`Peering`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaManifest {
    /// The replica of the metadata group.
    pub(crate) meta: Option<Identity>,
    /// The cluster that this node has asked to join. Set until the node knows the answer.
    pub(crate) joining: Option<Joining>,
    /// The replicas of shards.
    pub(crate) shards: Vec<ManifestEntry>,
    /// Outside of a cluster: set if the node has peers that it found without `initial-members`.
    pub(crate) peering: Option<Peering>,
    /// The slots of the surviving replicas, from a recovery of the metadata group on this node until the topology
    /// records that recovery.
    pub(crate) logged_slots: Vec<LoggedSlots>,
    /// A superseded group, and the client address of the server that has stopped it. This server has bootstrapped the
    /// group at the address of another shard's member, or it has `initial-members` and the shard has continued without it.
    pub(crate) superseded: Option<(GroupId, String)>,
}

/// The stored state of a node that found its peers without `initial-members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peering {
    /// The host at which the peers reach this node.
    pub host: String,
    /// Whether this node only votes, and serves no clients.
    pub is_vote_only: bool,
    /// The peer addresses at which this node asks for admission. After a recovery: those of the former members.
    pub join_addresses: Vec<String>,
    /// The group whose data this node has abandoned in order to join another shard. Set until that group's log is
    /// deleted. If the manifest still lists the group's replica, another server has superseded the group, and the log
    /// stays until an operator decides.
    pub abandoned: Option<GroupId>,
}

/// The manifest's entry for one replica of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ManifestEntry {
    pub(crate) identity: Identity,
    /// In a cluster: the version of the topology that placed the replica on this node. An older topology does not list
    /// the replica, which must not be taken as a removal.
    pub(crate) since: u64,
}

impl From<Identity> for ManifestEntry {
    /// Creates the entry for a replica that was bootstrapped on this node.
    fn from(identity: Identity) -> Self {
        Self { identity, since: 0 }
    }
}

/// A cluster that this node is joining.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joining {
    /// Its metadata group.
    pub(crate) cluster: GroupId,
    /// The id of this node's future replica of the metadata group. It stays the same if the node has to ask again.
    pub(crate) replica: ReplicaId,
    /// The peer address of one of its nodes.
    pub(crate) address: String,
}

impl ReplicaManifest {
    /// Finds the node's replica of `group`, which may be a shard's group or the metadata group.
    pub(crate) fn identity(&self, group: GroupId) -> Option<&Identity> {
        let all = self.shards.iter().map(|held| &held.identity).chain(&self.meta);
        all.into_iter().find(|identity| identity.group == group)
    }

    /// Encodes the manifest.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let version = match self.peering {
            _ if !self.logged_slots.is_empty() || self.superseded.is_some() => WITH_LOGGED_SLOTS,
            Some(_) => WITH_PEERING,
            None => VERSION,
        };
        let mut out = Writer::versioned(version);
        out.u8(u8::from(self.meta.is_some()));
        self.meta.iter().for_each(|identity| out.identity(identity));
        out.u8(u8::from(self.joining.is_some()));
        if let Some(joining) = &self.joining {
            out.group(joining.cluster);
            out.u64(joining.replica.0);
            out.text(&joining.address);
        }
        out.u16(u16::try_from(self.shards.len()).expect("a node holds few replicas"));
        for held in &self.shards {
            out.identity(&held.identity);
            out.u64(held.since);
        }
        if version == WITH_LOGGED_SLOTS {
            out.u8(u8::from(self.peering.is_some()));
        }
        if let Some(Peering { host, is_vote_only, join_addresses, abandoned }) = &self.peering {
            out.u8(u8::from(*is_vote_only));
            out.text(host);
            out.u8(u8::try_from(join_addresses.len()).expect("few addresses are noted"));
            join_addresses.iter().for_each(|address| out.text(address));
            out.u8(u8::from(abandoned.is_some()));
            abandoned.iter().for_each(|group| out.group(*group));
        }
        if version == WITH_LOGGED_SLOTS {
            out.u16(u16::try_from(self.logged_slots.len()).expect("a cluster has fewer replicas"));
            self.logged_slots.iter().for_each(|logged| write_logged_slots(&mut out, logged));
            out.u8(u8::from(self.superseded.is_some()));
        }
        if let Some((group, address)) = &self.superseded {
            out.group(*group);
            out.text(address);
        }
        out.into_bytes()
    }

    /// Decodes a manifest. Empty bytes mean that the node holds no replica yet.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let damaged =
            "the node's record of its replicas cannot be read: it was written by a newer version, or is damaged";
        match bytes {
            [MARK, 1, ..] => Identity::decode(bytes)
                .map(|one| Self { shards: one.into_iter().map(ManifestEntry::from).collect(), ..Self::default() }),
            &[MARK, version @ VERSION..=WITH_LOGGED_SLOTS, ..] => {
                Reader::versioned(bytes, version).and_then(|read| Self::read(read, version)).ok_or(damaged)
            }
            _ => Err(damaged),
        }
    }

    fn read(mut read: Reader<'_>, version: u8) -> Option<Self> {
        let meta = if read.flag()? { Some(read.identity()?) } else { None };
        let joining = if read.flag()? {
            let (cluster, replica) = (read.group()?, ReplicaId(read.u64()?));
            Some(Joining { cluster, replica, address: read.text()? })
        } else {
            None
        };
        let count = usize::from(read.u16()?);
        if count > REPLICAS_MAX {
            return None;
        }
        let held = |_| Some(ManifestEntry { identity: read.identity()?, since: read.u64()? });
        let shards = (0..count).map(held).collect::<Option<_>>()?;
        let has_peering = version == WITH_PEERING || version == WITH_LOGGED_SLOTS && read.flag()?;
        let peering = if has_peering { Some(read_peering(&mut read)?) } else { None };
        let logged_slots = if version == WITH_LOGGED_SLOTS { read.list(read_logged_slots)? } else { Vec::new() };
        let is_superseded = version == WITH_LOGGED_SLOTS && read.flag()?;
        let superseded = if is_superseded { Some((read.group()?, read.text()?)) } else { None };
        read.is_at_end().then_some(Self { meta, joining, shards, peering, logged_slots, superseded })
    }
}

fn write_logged_slots(out: &mut Writer, LoggedSlots { shard, fence, arrived }: &LoggedSlots) {
    out.group(GroupId(shard.0));
    out.u64(fence.version);
    // Even the most scattered slots fit into a text.
    out.text(&fence.slots.to_string());
    out.text(&arrived.to_string());
}

fn read_logged_slots(read: &mut Reader<'_>) -> Option<LoggedSlots> {
    let shard = ShardId(read.group()?.0);
    let fence = Fence { version: read.u64()?, slots: read.text()?.parse().ok()? };
    Some(LoggedSlots { shard, fence, arrived: read.text()?.parse().ok()? })
}

fn read_peering(read: &mut Reader<'_>) -> Option<Peering> {
    let (is_vote_only, host, count) = (read.flag()?, read.text()?, read.u8()?);
    let join_addresses = (0..count).map(|_| read.text()).collect::<Option<_>>()?;
    let abandoned = if read.flag()? { Some(read.group()?) } else { None };
    Some(Peering { host, is_vote_only, join_addresses, abandoned })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(group: u128) -> Identity {
        Identity { group: GroupId(group), replica: ReplicaId(3), hash_key: [1, 2], initial_voters: Vec::new() }
    }

    #[test]
    fn a_manifest_round_trips_and_truncation_is_detected() {
        let joining = Joining { cluster: GroupId(4), replica: ReplicaId(5), address: "127.0.0.1:17000".to_owned() };
        let full = ReplicaManifest {
            meta: Some(identity(1)),
            joining: Some(joining),
            shards: vec![identity(2).into(), identity(3).into()],
            peering: None,
            logged_slots: Vec::new(),
            superseded: None,
        };
        let join_addresses = vec!["10.0.0.1:16379".to_owned()];
        let peering =
            Peering { host: "10.0.0.2".to_owned(), is_vote_only: true, join_addresses, abandoned: Some(GroupId(7)) };
        let peered = ReplicaManifest { peering: Some(peering), ..full.clone() };
        let fence = Fence { version: 8, slots: "0-9 77".parse().unwrap() };
        let logged_slots = vec![LoggedSlots { shard: ShardId(2), fence, arrived: slot::SlotSet::new() }];
        let [recovering, both] =
            [&full, &peered].map(|base| ReplicaManifest { logged_slots: logged_slots.clone(), ..base.clone() });
        assert_eq!([&full, &peered, &recovering].map(|manifest| manifest.encode()[1]), [2, 3, 4]);
        for manifest in [full, peered, recovering, both, ReplicaManifest::default()] {
            let bytes = manifest.encode();
            assert_eq!(ReplicaManifest::decode(&bytes), Ok(manifest));
            assert!((1..bytes.len()).all(|cut| ReplicaManifest::decode(&bytes[..cut]).is_err()));
        }
        assert_eq!(ReplicaManifest::decode(b""), Ok(ReplicaManifest::default()));
    }

    #[test]
    fn the_most_scattered_slots_round_trip() {
        let slots: slot::SlotSet = (0..slot::SLOT_COUNT).filter(|at| at % 3 > 0).filter_map(slot::Slot::new).collect();
        let logged =
            LoggedSlots { shard: ShardId(2), fence: Fence { version: 8, slots: slots.clone() }, arrived: slots };
        let manifest = ReplicaManifest { logged_slots: vec![logged], ..ReplicaManifest::default() };
        assert_eq!(ReplicaManifest::decode(&manifest.encode()), Ok(manifest));
    }

    #[test]
    fn the_record_of_version_one_is_read() {
        let one = identity(9);
        assert_eq!(ReplicaManifest::decode(&one.encode()).unwrap().shards, [one.into()]);
    }
}
