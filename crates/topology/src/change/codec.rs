//! Encodes changes for an entry of the metadata group's log.
//!
//! ```text
//! batch:    format u8 | commands u32, each: changes u32, each change
//! change:   kind u8 | its fields in order
//! slots:    ranges u32, each: first u16 | last u16, ascending, none touching another
//! endpoint: ip | port u16 | tls port u16 | peer port u16 | hostname | nodename | zone      text: bytes u32 | UTF-8
//! ```
//!
//! Each value has exactly one encoding; other bytes are rejected. A batch is written in the oldest format that can
//! express all its changes. That is format 4 for a recovery or search indexes, format 3 if any change is about users,
//! migrations or hosts, and format 2 if any is about functions. Otherwise it is format 1, which Cairn 0.1.0 reads.

use std::fmt;

use super::{Change, Joiner, Setting};
use crate::codec::{
    FIRST_FORMAT, Reader, WITH_FUNCTIONS, WITH_RECOVERIES, WITH_USERS_AND_MIGRATIONS, Writer, has_more_than_libraries,
    split_format,
};
use crate::{
    Endpoint, MigrationResult, MigrationSide, NewMigration, OperationKind, OperationState, Replica, ReplicaId, Standing,
};

/// A change with a higher kind number needs the format `WITH_FUNCTIONS`.
const LAST_KIND_WITHOUT_FUNCTIONS: u8 = 21;
/// A change with a higher kind number needs the format `WITH_USERS_AND_MIGRATIONS`.
const LAST_KIND_WITHOUT_USERS: u8 = 23;
/// A change with a higher kind number needs the format `WITH_RECOVERIES`.
const LAST_KIND_WITHOUT_RECOVERIES: u8 = 40;

/// The bytes are not a valid batch of changes, or have an unknown format. A node that finds such an entry in its log
/// must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// Written by a newer version, with this format number.
    Newer(u8),
    /// Damaged, or not written by Cairn.
    Damaged,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Newer(format) => write!(f, "the topology has format {format}, which this version does not know"),
            Self::Damaged => f.write_str("the bytes of the topology are damaged"),
        }
    }
}

impl std::error::Error for DecodeError {}

/// The format in which [`encode_batch`] writes these commands: the oldest one that can express all their changes.
pub fn batch_format<C: AsRef<[Change]>>(commands: &[C]) -> u8 {
    let newest = commands.iter().flat_map(AsRef::as_ref).map(kind).max();
    let defines_indexes =
        |change: &Change| matches!(change, Change::SetFunctions { payload, .. } if has_more_than_libraries(payload));
    match newest {
        _ if commands.iter().flat_map(AsRef::as_ref).any(defines_indexes) => WITH_RECOVERIES,
        Some(newest) if newest > LAST_KIND_WITHOUT_RECOVERIES => WITH_RECOVERIES,
        Some(newest) if newest > LAST_KIND_WITHOUT_USERS => WITH_USERS_AND_MIGRATIONS,
        Some(newest) if newest > LAST_KIND_WITHOUT_FUNCTIONS => WITH_FUNCTIONS,
        _ => FIRST_FORMAT,
    }
}

/// Encodes several commands as one log entry. Each command is a list of changes that are applied atomically.
pub fn encode_batch<C: AsRef<[Change]>>(commands: &[C]) -> Vec<u8> {
    let mut out = Writer::default();
    out.u8(batch_format(commands));
    out.count(commands.len());
    for command in commands {
        out.count(command.as_ref().len());
        command.as_ref().iter().for_each(|change| put(&mut out, change));
    }
    out.0
}

/// Decodes what [`encode_batch`] has encoded.
///
/// # Errors
///
/// [`DecodeError`] if the bytes are damaged or have a newer format.
pub fn decode_batch(bytes: &[u8]) -> Result<Vec<Vec<Change>>, DecodeError> {
    let (format, mut reader) = split_format(bytes)?;
    let commands = reader.list(4, |reader| reader.list(1, read));
    commands.filter(|commands| reader.end().is_some() && batch_format(commands) == format).ok_or(DecodeError::Damaged)
}

fn put(out: &mut Writer, change: &Change) {
    out.u8(kind(change));
    match change {
        Change::AddSlots { node, slots } | Change::DelSlots { node, slots } => {
            out.node(*node);
            out.slots(slots);
        }
        Change::FlushSlots { node } | Change::BumpEpoch { node } | Change::Forget { node } => out.node(*node),
        Change::SlotsClosed { shard, number, kept } => {
            out.shard(*shard);
            out.u64(*number);
            out.slots(kept);
        }
        Change::KeysGone { shard, slots } => {
            out.shard(*shard);
            out.slots(slots);
        }
        Change::SetConfigEpoch { node, epoch } => {
            out.node(*node);
            out.u64(*epoch);
        }
        Change::NodeChanged { node, endpoint } => {
            out.node(*node);
            put_endpoint(out, endpoint);
        }
        Change::LeaderChanged { shard, term, node } => {
            out.shard(*shard);
            out.u64(*term);
            out.node(*node);
        }
        Change::Replicate { .. }
        | Change::Place { .. }
        | Change::Want { .. }
        | Change::Renew { .. }
        | Change::MembershipDone { .. } => put_of_replicas(out, change),
        Change::Joining { cluster } | Change::UndoJoining { cluster } | Change::Joined { cluster } => {
            out.cluster(*cluster);
        }
        Change::Join(joiner) => put_joiner(out, joiner),
        Change::Set(Setting::ReplicationFactor(factor)) => out.u8(*factor),
        Change::Set(Setting::VoterReplaceAfterMs(ms)) => out.u64(*ms),
        _ => put_newer_change(out, change),
    }
}

fn put_of_replicas(out: &mut Writer, change: &Change) {
    match change {
        Change::Replicate { node, shard, replica } => {
            out.node(*node);
            out.shard(*shard);
            out.replica(*replica);
        }
        Change::Place { shard, node, replica, hidden, wanted } => {
            out.shard(*shard);
            out.node(*node);
            out.replica(*replica);
            out.bool(*hidden);
            put_standing(out, *wanted);
        }
        Change::Want { group, replica, wanted } => {
            out.group(*group);
            out.replica(*replica);
            put_standing(out, *wanted);
        }
        Change::Renew { shard, old, replica } => {
            out.shard(*shard);
            out.replica(*old);
            out.replica(*replica);
        }
        Change::MembershipDone { group, at, voters, learners } => {
            out.group(*group);
            out.u64(*at);
            [voters, learners].iter().for_each(|ids| put_replicas(out, ids));
        }
        _ => unreachable!("only the changes of replicas come here"),
    }
}

fn put_replicas(out: &mut Writer, ids: &[ReplicaId]) {
    out.count(ids.len());
    ids.iter().for_each(|&id| out.replica(id));
}

pub(crate) const fn state_number(state: OperationState) -> u8 {
    match state {
        OperationState::Running => 0,
        OperationState::Done => 1,
        OperationState::Left => 2,
        OperationState::Cancelled => 3,
        OperationState::Failed => 4,
    }
}

pub(crate) fn read_state(reader: &mut Reader<'_>) -> Option<OperationState> {
    Some(match reader.u8()? {
        0 => OperationState::Running,
        1 => OperationState::Done,
        2 => OperationState::Left,
        3 => OperationState::Cancelled,
        4 => OperationState::Failed,
        _ => return None,
    })
}

/// Encodes the kinds of changes that were added after Cairn 0.1.0.
fn put_newer_change(out: &mut Writer, change: &Change) {
    match change {
        Change::SetFunctions { version, payload } | Change::SetUsers { version, payload } => {
            out.u64(*version);
            out.bytes(payload);
        }
        Change::BeginOperation { id, kind, node, force, at_ms } => {
            out.migration_id(*id);
            out.u8(*kind as u8);
            out.node(*node);
            out.bool(*force);
            out.u64(*at_ms);
        }
        Change::UpdateOperation { id, state, node, note, at_ms } => {
            out.migration_id(*id);
            out.u8(state_number(*state));
            out.node(*node);
            out.text(note);
            out.u64(*at_ms);
        }
        Change::BeginMigration(new) | Change::HandOffSlots(new) => {
            out.migration_id(new.id);
            out.slots(&new.slots);
            [new.source, new.target].iter().for_each(|end| put_side(out, *end));
            out.bool(new.manual);
            out.u64(new.at_ms);
        }
        Change::StartMigration(id) => out.migration_id(*id),
        Change::EndMigration { id, ending, at_ms } => {
            out.migration_id(*id);
            put_ending(out, ending);
            out.u64(*at_ms);
        }
        Change::MigrationsSettled { shard, numbers } => {
            out.shard(*shard);
            out.count(numbers.len());
            numbers.iter().for_each(|&number| out.u64(number));
        }
        Change::SetHost { node, host } => {
            out.node(*node);
            out.text(host);
        }
        Change::Recover { group, generation, node, replica } => {
            out.group(*group);
            out.u64(*generation);
            out.node(*node);
            out.replica(*replica);
        }
        _ => unreachable!("the other changes are encoded above"),
    }
}

/// Returns the number that identifies a kind of change in the log. A number is never reused for another kind. A `Join`
/// whose joiner has function libraries gets a number of its own, because Cairn 0.1.0 can only read a `Join` without
/// them.
const fn kind(change: &Change) -> u8 {
    match change {
        Change::AddSlots { .. } => 1,
        Change::DelSlots { .. } => 2,
        Change::FlushSlots { .. } => 3,
        Change::SlotsClosed { .. } => 4,
        Change::KeysGone { .. } => 5,
        Change::SetConfigEpoch { .. } => 6,
        Change::BumpEpoch { .. } => 7,
        Change::NodeChanged { .. } => 8,
        Change::LeaderChanged { .. } => 9,
        Change::Replicate { .. } => 10,
        Change::Place { .. } => 11,
        Change::Want { .. } => 12,
        Change::MembershipDone { .. } => 13,
        Change::Joining { .. } => 14,
        Change::UndoJoining { .. } => 15,
        Change::Joined { .. } => 16,
        Change::Join(joiner) if joiner.functions_version > 0 => 23,
        Change::Join(_) => 17,
        Change::Forget { .. } => 18,
        Change::Set(Setting::ReplicationFactor(_)) => 19,
        Change::Set(Setting::VoterReplaceAfterMs(_)) => 20,
        Change::Renew { .. } => 21,
        Change::SetFunctions { .. } => 22,
        Change::BeginMigration(_) => 28,
        Change::HandOffSlots(_) => 26,
        Change::StartMigration(_) => 27,
        Change::EndMigration { .. } => 29,
        Change::MigrationsSettled { .. } => 30,
        Change::SetUsers { .. } => 24,
        Change::BeginOperation { .. } => 31,
        Change::UpdateOperation { .. } => 32,
        Change::SetHost { .. } => 40,
        Change::Recover { .. } => 41,
    }
}

fn read(reader: &mut Reader<'_>) -> Option<Change> {
    Some(match reader.u8()? {
        1 => Change::AddSlots { node: reader.node()?, slots: reader.slots()? },
        2 => Change::DelSlots { node: reader.node()?, slots: reader.slots()? },
        3 => Change::FlushSlots { node: reader.node()? },
        4 => Change::SlotsClosed { shard: reader.shard()?, number: reader.u64()?, kept: reader.slots()? },
        5 => Change::KeysGone { shard: reader.shard()?, slots: reader.slots()? },
        6 => Change::SetConfigEpoch { node: reader.node()?, epoch: reader.u64()? },
        7 => Change::BumpEpoch { node: reader.node()? },
        8 => Change::NodeChanged { node: reader.node()?, endpoint: read_endpoint(reader)? },
        9 => Change::LeaderChanged { shard: reader.shard()?, term: reader.u64()?, node: reader.node()? },
        10 => Change::Replicate { node: reader.node()?, shard: reader.shard()?, replica: reader.replica()? },
        11 => Change::Place {
            shard: reader.shard()?,
            node: reader.node()?,
            replica: reader.replica()?,
            hidden: reader.bool()?,
            wanted: read_standing(reader)?,
        },
        12 => Change::Want { group: reader.group()?, replica: reader.replica()?, wanted: read_standing(reader)? },
        13 => Change::MembershipDone {
            group: reader.group()?,
            at: reader.u64()?,
            voters: reader.list(8, Reader::replica)?,
            learners: reader.list(8, Reader::replica)?,
        },
        14 => Change::Joining { cluster: reader.cluster()? },
        15 => Change::UndoJoining { cluster: reader.cluster()? },
        16 => Change::Joined { cluster: reader.cluster()? },
        17 => Change::Join(Box::new(read_joiner(reader)?)),
        23 => {
            let joiner = read_joiner(reader)?;
            let functions_version = reader.u64().filter(|version| *version > 0)?;
            Change::Join(Box::new(Joiner { functions_version, ..joiner }))
        }
        18 => Change::Forget { node: reader.node()? },
        19 => Change::Set(Setting::ReplicationFactor(reader.u8()?)),
        20 => Change::Set(Setting::VoterReplaceAfterMs(reader.u64()?)),
        21 => Change::Renew { shard: reader.shard()?, old: reader.replica()?, replica: reader.replica()? },
        22 => Change::SetFunctions { version: reader.u64()?, payload: reader.bytes()?.into() },
        28 => Change::BeginMigration(Box::new(read_new_migration(reader)?)),
        26 => Change::HandOffSlots(Box::new(read_new_migration(reader)?)),
        27 => Change::StartMigration(reader.migration_id()?),
        29 => Change::EndMigration { id: reader.migration_id()?, ending: read_ending(reader)?, at_ms: reader.u64()? },
        30 => Change::MigrationsSettled { shard: reader.shard()?, numbers: reader.list(8, Reader::u64)? },
        31 => {
            let (id, kind) = (reader.migration_id()?, *OperationKind::ALL.get(usize::from(reader.u8()?))?);
            Change::BeginOperation { id, kind, node: reader.node()?, force: reader.bool()?, at_ms: reader.u64()? }
        }
        32 => {
            let (id, state) = (reader.migration_id()?, read_state(reader)?);
            Change::UpdateOperation { id, state, node: reader.node()?, note: reader.text()?, at_ms: reader.u64()? }
        }
        24 => Change::SetUsers { version: reader.u64()?, payload: reader.bytes()?.into() },
        40 => Change::SetHost { node: reader.node()?, host: reader.text()? },
        41 => {
            let (group, generation) = (reader.group()?, reader.u64()?);
            Change::Recover { group, generation, node: reader.node()?, replica: reader.replica()? }
        }
        _ => return None,
    })
}

fn read_new_migration(reader: &mut Reader<'_>) -> Option<NewMigration> {
    Some(NewMigration {
        id: reader.migration_id()?,
        slots: reader.slots()?,
        source: read_side(reader)?,
        target: read_side(reader)?,
        manual: reader.bool()?,
        at_ms: reader.u64()?,
    })
}

fn put_joiner(out: &mut Writer, joiner: &Joiner) {
    out.cluster(joiner.cluster);
    out.u64(joiner.version);
    out.u64(joiner.current_epoch);
    out.node(joiner.node);
    put_endpoint(out, &joiner.endpoint);
    out.replica(joiner.meta_replica);
    out.shard(joiner.shard);
    out.replica(joiner.replica);
    out.u64(joiner.config_epoch);
    out.u64(joiner.term);
    out.slots(&joiner.slots);
    out.slots(&joiner.kept);
    if joiner.functions_version > 0 {
        out.u64(joiner.functions_version);
    }
}

fn read_joiner(reader: &mut Reader<'_>) -> Option<Joiner> {
    Some(Joiner {
        cluster: reader.cluster()?,
        version: reader.u64()?,
        current_epoch: reader.u64()?,
        node: reader.node()?,
        endpoint: read_endpoint(reader)?,
        meta_replica: reader.replica()?,
        shard: reader.shard()?,
        replica: reader.replica()?,
        config_epoch: reader.u64()?,
        term: reader.u64()?,
        slots: reader.slots()?,
        kept: reader.slots()?,
        functions_version: 0,
    })
}

/// Encodes the source or target of a migration as `shard u128 | node 20 bytes`.
pub(crate) fn put_side(out: &mut Writer, end: MigrationSide) {
    out.shard(end.shard);
    out.node(end.node);
}

pub(crate) fn read_side(reader: &mut Reader<'_>) -> Option<MigrationSide> {
    Some(MigrationSide { shard: reader.shard()?, node: reader.node()? })
}

/// Encodes how a migration ends: `0 | number u64` (moved), `1 | number u64` (interrupted) or `2 | reason` (undone).
fn put_ending(out: &mut Writer, ending: &MigrationResult) {
    match ending {
        MigrationResult::Moved(number) => {
            out.u8(0);
            out.u64(*number);
        }
        MigrationResult::Interrupted(number) => {
            out.u8(1);
            out.u64(*number);
        }
        MigrationResult::Undone(reason) => {
            out.u8(2);
            out.text(reason);
        }
    }
}

fn read_ending(reader: &mut Reader<'_>) -> Option<MigrationResult> {
    Some(match reader.u8()? {
        0 => MigrationResult::Moved(reader.u64()?),
        1 => MigrationResult::Interrupted(reader.u64()?),
        2 => MigrationResult::Undone(reader.text()?),
        _ => return None,
    })
}

pub(crate) fn put_endpoint(out: &mut Writer, endpoint: &Endpoint) {
    out.text(&endpoint.ip);
    out.u16(endpoint.port);
    out.u16(endpoint.tls_port);
    out.u16(endpoint.peer_port);
    out.text(&endpoint.hostname);
    out.text(&endpoint.nodename);
    out.text(&endpoint.availability_zone);
}

pub(crate) fn read_endpoint(reader: &mut Reader<'_>) -> Option<Endpoint> {
    Some(Endpoint {
        ip: reader.text()?,
        port: reader.u16()?,
        tls_port: reader.u16()?,
        peer_port: reader.u16()?,
        hostname: reader.text()?,
        nodename: reader.text()?,
        availability_zone: reader.text()?,
    })
}

fn put_standing(out: &mut Writer, standing: Standing) {
    out.u8(match standing {
        Standing::Absent => 0,
        Standing::Learner => 1,
        Standing::Voter => 2,
    });
}

fn read_standing(reader: &mut Reader<'_>) -> Option<Standing> {
    Some(match reader.u8()? {
        0 => Standing::Absent,
        1 => Standing::Learner,
        2 => Standing::Voter,
        _ => return None,
    })
}

/// Encodes a replica as `id u64 | node 20 bytes | hidden u8 | is u8 | wanted u8`.
pub(crate) fn put_replica(out: &mut Writer, replica: &Replica) {
    out.replica(replica.id);
    out.node(replica.node);
    out.bool(replica.hidden);
    put_standing(out, replica.is);
    put_standing(out, replica.wanted);
}

pub(crate) fn read_replica(reader: &mut Reader<'_>) -> Option<Replica> {
    Some(Replica {
        id: reader.replica()?,
        node: reader.node()?,
        hidden: reader.bool()?,
        is: read_standing(reader)?,
        wanted: read_standing(reader)?,
    })
}
