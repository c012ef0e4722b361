//! Encodes integers, ids, strings and slot sets. Integers are big-endian, each length precedes its content, and there
//! is no padding.
//!
//! Decoding never panics. A read returns `None` if there are too few bytes, or if the bytes are not the canonical
//! encoding of the value. No memory is allocated for a length prefix until its bytes are known to be there.

use slot::{Slot, SlotRange, SlotSet};

use crate::{ClusterId, DecodeError, Group, MigrationId, NodeId, ReplicaId, ShardId};

/// The first format of topologies and changes, which Cairn 0.1.0 reads.
pub const FIRST_FORMAT: u8 = 1;
/// The format that adds function libraries.
pub(crate) const WITH_FUNCTIONS: u8 = 2;
/// The format that adds ACL users, slot migrations, and the host names of nodes.
pub(crate) const WITH_USERS_AND_MIGRATIONS: u8 = 3;
/// The format that adds the recovery of groups, search indexes and modules.
pub const WITH_RECOVERIES: u8 = 4;
/// The newest format that this version reads.
pub const NEWEST_FORMAT: u8 = WITH_RECOVERIES;

/// Whether the payload of the functions also has modules or search indexes. `rdb::Definitions` puts them first.
pub(crate) fn has_more_than_libraries(payload: &[u8]) -> bool {
    const MODULE: u8 = 247;
    const INDEX: u8 = 250;
    matches!(payload.first(), Some(&(MODULE | INDEX)))
}

/// Reads the format byte at the start of an encoded topology or batch of changes. Returns the format and a reader of
/// the rest.
pub(crate) fn split_format(bytes: &[u8]) -> Result<(u8, Reader<'_>), DecodeError> {
    match bytes.split_first() {
        Some((&format @ FIRST_FORMAT..=NEWEST_FORMAT, rest)) => Ok((format, Reader(rest))),
        Some((&format, _)) if format > NEWEST_FORMAT => Err(DecodeError::Newer(format)),
        _ => Err(DecodeError::Damaged),
    }
}

/// Encodes values by appending them.
#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    pub(crate) fn bool(&mut self, value: bool) {
        self.0.push(u8::from(value));
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn count(&mut self, count: usize) {
        let count = u32::try_from(count).expect("what the topology holds is bounded");
        self.0.extend_from_slice(&count.to_be_bytes());
    }

    pub(crate) fn node(&mut self, node: NodeId) {
        self.0.extend_from_slice(&node.0);
    }

    pub(crate) fn migration_id(&mut self, id: MigrationId) {
        self.0.extend_from_slice(&id.0);
    }

    pub(crate) fn shard(&mut self, shard: ShardId) {
        self.0.extend_from_slice(&shard.0.to_be_bytes());
    }

    pub(crate) fn cluster(&mut self, cluster: ClusterId) {
        self.0.extend_from_slice(&cluster.0.to_be_bytes());
    }

    pub(crate) fn replica(&mut self, replica: ReplicaId) {
        self.u64(replica.0);
    }

    /// Writes a flag byte that says whether the group is a shard. If it is, the shard's id follows.
    pub(crate) fn group(&mut self, group: Group) {
        self.bool(group != Group::Meta);
        if let Group::Shard(shard) = group {
            self.shard(shard);
        }
    }

    pub(crate) fn text(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    /// Writes a slot set as its contiguous ranges, in ascending order: the number of ranges, then the first and the
    /// last slot of each.
    pub(crate) fn slots(&mut self, slots: &SlotSet) {
        self.count(slots.ranges().count());
        for range in slots.ranges() {
            self.u16(range.first().number());
            self.u16(range.last().number());
        }
    }
}

/// Decodes values from the front of a byte slice.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn bool(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads the length of a list whose elements have at least `least_bytes` each. Returns `None` if too few bytes
    /// remain for such a list.
    pub(crate) fn count(&mut self, least_bytes: usize) -> Option<usize> {
        let count = usize::try_from(self.array().map(u32::from_be_bytes)?).ok()?;
        (count.checked_mul(least_bytes)? <= self.0.len()).then_some(count)
    }

    pub(crate) fn node(&mut self) -> Option<NodeId> {
        self.array().map(NodeId)
    }

    pub(crate) fn migration_id(&mut self) -> Option<MigrationId> {
        self.array().map(MigrationId)
    }

    pub(crate) fn shard(&mut self) -> Option<ShardId> {
        self.array().map(u128::from_be_bytes).map(ShardId)
    }

    pub(crate) fn cluster(&mut self) -> Option<ClusterId> {
        self.array().map(u128::from_be_bytes).map(ClusterId)
    }

    pub(crate) fn replica(&mut self) -> Option<ReplicaId> {
        self.u64().map(ReplicaId)
    }

    pub(crate) fn group(&mut self) -> Option<Group> {
        if self.bool()? { self.shard().map(Group::Shard) } else { Some(Group::Meta) }
    }

    /// Reads a string of any length. An oversized string is refused only when the change is applied, because every log
    /// entry must be decodable.
    pub(crate) fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok()
    }

    /// Reads a byte string of any length. An oversized value is refused only when the change is applied, as in
    /// [`Self::text`].
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.count(1)?;
        self.take(length)
    }

    pub(crate) fn slots(&mut self) -> Option<SlotSet> {
        let count = self.count(4)?;
        let mut slots = SlotSet::new();
        // The lowest slot at which the next range may begin. Adjacent ranges are written as one.
        let mut least = 0;
        for _ in 0..count {
            let range = SlotRange::new(Slot::new(self.u16()?)?, Slot::new(self.u16()?)?)?;
            if range.first().number() < least {
                return None;
            }
            least = range.last().number() + 2;
            slots.insert_range(range);
        }
        Some(slots)
    }

    /// Reads a list of values. Each is decoded by `read` and is at least `least_bytes` long.
    pub(crate) fn list<T>(&mut self, least_bytes: usize, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.count(least_bytes)?;
        (0..count).map(|_| read(self)).collect()
    }

    /// `Some` if no bytes are left.
    pub(crate) fn end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }
}
