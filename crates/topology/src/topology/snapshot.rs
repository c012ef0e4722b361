//! Encodes the whole state for a snapshot of the metadata group.
//!
//! ```text
//! format u8 | cluster u128 | version u64 | shape version u64 | current epoch u64
//! factor u8 | replace after ms u64 | phase u8 (0 active, 1 joining, 2 retired) and, unless active, cluster u128
//! nodes u32,  each: id 20 bytes | endpoint | home u128 | joined from u128
//! shards u32, each: id u128 | config epoch u64 | slots | slots version u64
//!                   closing u32, each: number u64 | slots
//!                   kept slots | led u8 and, if led: term u64 | node
//!                   replicas u32, each replica | confirmed at u64
//! meta replicas u32, each replica | confirmed at u64
//! forgotten u32, each: node | joined from u128, the oldest first
//! functions version u64 | bytes u32 | payload               format >= 2
//! users version u64 | bytes u32 | payload                   format >= 3
//! migrations u32, each, the finished ones first:            format >= 3
//!                   id 20 bytes | number u64 | slots | source | target | manual u8 | phase u8 | phase version u64
//!                   settled u8 u8 | began ms u64 | changed ms u64 | reason
//! operations u32, each:                                     format >= 3
//!                   id 20 bytes | kind u8 | node | work u64 | note | state u8 | began ms u64 | changed ms u64
//! hosts u32, each: node | host                              format >= 3
//! recoveries u32, each: group | generation u64 | version u64    format >= 4
//! ```
//!
//! Slots, endpoints, replicas, and the source and target of a migration are encoded as in change/codec.rs. The format
//! is the oldest one that can express the state. It stays 1 as long as there never were any functions, users,
//! migrations, operations, hosts or recoveries, so that Cairn 0.1.0 can read it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::migrations::Migrations;
use super::{Forgotten, Functions, Phase, Recovery, Topology, Users};
use crate::change::{
    put_endpoint, put_replica, put_side, read_endpoint, read_replica, read_side, read_state, state_number,
};
use crate::codec::{
    FIRST_FORMAT, Reader, WITH_FUNCTIONS, WITH_RECOVERIES, WITH_USERS_AND_MIGRATIONS, Writer, has_more_than_libraries,
    split_format,
};
use crate::{
    Closing, DecodeError, Group, Leader, MigrationPhase, Node, NodeId, Operation, OperationKind, Shard, ShardId,
    SlotMigration,
};

impl Topology {
    /// The format in which the state is encoded: the oldest one that can express it.
    pub fn format(&self) -> u8 {
        let has_host = || self.nodes.values().any(|node| !node.host.is_empty());
        let has_work = !self.migrations.is_new() || !self.operations.is_empty();
        if !self.recoveries.is_empty() || has_more_than_libraries(&self.functions.payload) {
            WITH_RECOVERIES
        } else if has_work || self.users.version > 0 || has_host() {
            WITH_USERS_AND_MIGRATIONS
        } else if self.functions.version > 0 {
            WITH_FUNCTIONS
        } else {
            FIRST_FORMAT
        }
    }

    /// Encodes the state. Equal states have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(self.format());
        out.cluster(self.cluster);
        out.u64(self.version);
        out.u64(self.shape_version);
        out.u64(self.current_epoch);
        out.u8(self.replication_factor);
        out.u64(self.voter_replace_after_ms);
        match self.phase {
            Phase::Active => out.u8(0),
            Phase::Joining(cluster) => {
                out.u8(1);
                out.cluster(cluster);
            }
            Phase::Retired(cluster) => {
                out.u8(2);
                out.cluster(cluster);
            }
        }
        out.count(self.nodes.len());
        for (&id, node) in &self.nodes {
            put_node(&mut out, id, node);
        }
        out.count(self.shards.len());
        for (&id, shard) in &self.shards {
            put_shard(&mut out, id, shard);
        }
        out.count(self.meta.len());
        self.meta.iter().for_each(|replica| put_replica(&mut out, replica));
        out.u64(self.meta_confirmed_at);
        out.count(self.forgotten.len());
        for forgotten in &self.forgotten {
            out.node(forgotten.node);
            out.cluster(forgotten.joined_from);
        }
        if self.format() >= WITH_FUNCTIONS {
            out.u64(self.functions.version);
            out.bytes(&self.functions.payload);
        }
        if self.format() >= WITH_USERS_AND_MIGRATIONS {
            out.u64(self.users.version);
            out.bytes(&self.users.payload);
            let Migrations { past, present } = &self.migrations;
            out.count(past.len() + present.len());
            past.iter().chain(present).for_each(|known| put_migration(&mut out, known));
            out.count(self.operations.len());
            self.operations.iter().for_each(|known| put_operation(&mut out, known));
            let hosts = || self.nodes.iter().filter(|(_, node)| !node.host.is_empty());
            out.count(hosts().count());
            for (&id, node) in hosts() {
                out.node(id);
                out.text(&node.host);
            }
        }
        if self.format() >= WITH_RECOVERIES {
            out.count(self.recoveries.len());
            self.recoveries.iter().for_each(|(group, recovery)| put_recovery(&mut out, *group, *recovery));
        }
        out.0
    }

    /// Decodes what [`Topology::encode`] has encoded.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are damaged, have a newer format, or describe a state that violates the invariants.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (format, mut reader) = split_format(bytes)?;
        let topology = read(&mut reader, format).filter(|topology| reader.end().is_some() && topology.check().is_ok());
        topology.filter(|topology| topology.encode() == bytes).ok_or(DecodeError::Damaged)
    }
}

fn read(reader: &mut Reader<'_>, format: u8) -> Option<Topology> {
    let mut topology = Topology {
        cluster: reader.cluster()?,
        version: reader.u64()?,
        shape_version: reader.u64()?,
        current_epoch: reader.u64()?,
        replication_factor: reader.u8()?,
        voter_replace_after_ms: reader.u64()?,
        phase: match reader.u8()? {
            0 => Phase::Active,
            1 => Phase::Joining(reader.cluster()?),
            2 => Phase::Retired(reader.cluster()?),
            _ => return None,
        },
        nodes: reader.list(20, read_node)?.into_iter().collect(),
        shards: reader.list(16, read_shard)?.into_iter().collect(),
        meta: reader.list(1, read_replica)?,
        meta_confirmed_at: reader.u64()?,
        forgotten: VecDeque::from(
            reader.list(20, |reader| Some(Forgotten { node: reader.node()?, joined_from: reader.cluster()? }))?,
        ),
        functions: if format >= WITH_FUNCTIONS {
            Functions { version: reader.u64()?, payload: reader.bytes()?.into() }
        } else {
            Functions::default()
        },
        users: if format >= WITH_USERS_AND_MIGRATIONS {
            Users { version: reader.u64()?, payload: reader.bytes()?.into() }
        } else {
            Users::default()
        },
        migrations: if format >= WITH_USERS_AND_MIGRATIONS {
            let all = reader.list(20, |reader| read_migration(reader).map(Arc::new))?;
            let (past, present) = all.into_iter().partition(|known| known.settled == [true; 2]);
            Migrations { present, past }
        } else {
            Migrations::default()
        },
        operations: if format >= WITH_USERS_AND_MIGRATIONS {
            reader.list(20, |reader| read_operation(reader).map(Arc::new))?
        } else {
            Vec::new()
        },
        recoveries: BTreeMap::new(),
    };
    if format >= WITH_USERS_AND_MIGRATIONS {
        for (id, host) in reader.list(24, |reader| Some((reader.node()?, reader.text()?)))? {
            topology.nodes.get_mut(&id)?.host = host;
        }
    }
    if format >= WITH_RECOVERIES {
        topology.recoveries = reader.list(17, read_recovery)?.into_iter().collect();
    }
    Some(topology)
}

fn put_recovery(out: &mut Writer, group: Group, recovery: Recovery) {
    out.group(group);
    out.u64(recovery.generation);
    out.u64(recovery.version);
}

fn read_recovery(reader: &mut Reader<'_>) -> Option<(Group, Recovery)> {
    Some((reader.group()?, Recovery { generation: reader.u64()?, version: reader.u64()? }))
}

fn put_operation(out: &mut Writer, known: &Operation) {
    out.migration_id(known.id);
    out.u8(known.kind as u8);
    out.node(known.node);
    out.u64(known.work);
    out.text(&known.note);
    out.u8(state_number(known.state));
    out.u64(known.began_ms);
    out.u64(known.changed_ms);
}

fn read_operation(reader: &mut Reader<'_>) -> Option<Operation> {
    Some(Operation {
        id: reader.migration_id()?,
        kind: *OperationKind::ALL.get(usize::from(reader.u8()?))?,
        node: reader.node()?,
        work: reader.u64()?,
        note: reader.text()?,
        state: read_state(reader)?,
        began_ms: reader.u64()?,
        changed_ms: reader.u64()?,
    })
}

fn put_migration(out: &mut Writer, known: &SlotMigration) {
    out.migration_id(known.id);
    out.u64(known.number);
    out.slots(&known.slots);
    [known.source, known.target].iter().for_each(|end| put_side(out, *end));
    out.bool(known.manual);
    out.u8(match known.phase {
        MigrationPhase::Running => 0,
        MigrationPhase::Moved => 1,
        MigrationPhase::Undone { again: false } => 2,
        MigrationPhase::Undone { again: true } => 3,
        MigrationPhase::Announced => 4,
        MigrationPhase::Gathering => 5,
    });
    out.u64(known.phase_version);
    known.settled.iter().for_each(|is_settled| out.bool(*is_settled));
    out.u64(known.began_ms);
    out.u64(known.changed_ms);
    out.text(&known.reason);
}

fn read_migration(reader: &mut Reader<'_>) -> Option<SlotMigration> {
    Some(SlotMigration {
        id: reader.migration_id()?,
        number: reader.u64()?,
        slots: reader.slots()?,
        source: read_side(reader)?,
        target: read_side(reader)?,
        manual: reader.bool()?,
        phase: match reader.u8()? {
            0 => MigrationPhase::Running,
            1 => MigrationPhase::Moved,
            2 => MigrationPhase::Undone { again: false },
            3 => MigrationPhase::Undone { again: true },
            4 => MigrationPhase::Announced,
            5 => MigrationPhase::Gathering,
            _ => return None,
        },
        phase_version: reader.u64()?,
        settled: [reader.bool()?, reader.bool()?],
        began_ms: reader.u64()?,
        changed_ms: reader.u64()?,
        reason: reader.text()?,
    })
}

fn put_node(out: &mut Writer, id: NodeId, node: &Node) {
    out.node(id);
    put_endpoint(out, &node.endpoint);
    out.shard(node.home);
    out.cluster(node.joined_from);
}

fn read_node(reader: &mut Reader<'_>) -> Option<(NodeId, Node)> {
    let id = reader.node()?;
    let endpoint = read_endpoint(reader)?;
    Some((id, Node { endpoint, home: reader.shard()?, joined_from: reader.cluster()?, host: String::new() }))
}

fn put_shard(out: &mut Writer, id: ShardId, shard: &Shard) {
    out.shard(id);
    out.u64(shard.config_epoch);
    out.slots(&shard.slots);
    out.u64(shard.slots_version);
    out.count(shard.closing.len());
    for closing in &shard.closing {
        out.u64(closing.number);
        out.slots(&closing.slots);
    }
    out.slots(&shard.kept);
    out.bool(shard.leader.is_some());
    if let Some(leader) = shard.leader {
        out.u64(leader.term);
        out.node(leader.node);
    }
    out.count(shard.replicas.len());
    shard.replicas.iter().for_each(|replica| put_replica(out, replica));
    out.u64(shard.confirmed_at);
}

fn read_shard(reader: &mut Reader<'_>) -> Option<(ShardId, Shard)> {
    let id = reader.shard()?;
    let shard = Shard {
        config_epoch: reader.u64()?,
        slots: reader.slots()?,
        slots_version: reader.u64()?,
        closing: reader.list(8, |reader| Some(Closing { number: reader.u64()?, slots: reader.slots()? }))?,
        kept: reader.slots()?,
        leader: if reader.bool()? { Some(Leader { term: reader.u64()?, node: reader.node()? }) } else { None },
        replicas: reader.list(1, read_replica)?,
        confirmed_at: reader.u64()?,
    };
    Some((id, shard))
}
