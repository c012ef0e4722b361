//! The identifiers that peers use: nodes, groups, replicas, and entries of a log.

use std::fmt;

/// A node: one process and its data directory. 160 bits, drawn at random once, printed as 40 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub [u8; 20]);

/// A Raft group: the replicas of one shard. 128 random bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u128);

/// The id of a replica: the copy of one shard on one node. Raft's voters are replicas, not nodes: each time a node
/// joins a group, its replica gets a new id. So a node whose disk was wiped cannot vote a second time under its old id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

/// Identifies an entry: the term of the leader that wrote it, and its index (from 0).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The term of the leader that wrote the entry.
    pub term: u64,
    /// The position of the entry in the log.
    pub index: u64,
}

/// The bits in which the id of a promoted replica's group differs from a successor.
const PROMOTED_MASK: u128 = 0x9e37_79b9_7f4a_7c15 << 64;

impl GroupId {
    /// The id of the group that continues this one after an operator has given up its other voters. The first 64 bits
    /// stay, the next 16 count the recoveries, and the rest come from `random`, because two survivors may both continue.
    #[must_use]
    pub const fn successor(self, random: u64) -> Self {
        let generation = self.generation().wrapping_add(1) as u128;
        Self(self.0 >> 64 << 64 | generation << 48 | (random >> 16) as u128)
    }

    /// The id of the group that a replica begins when it is promoted without its master. It differs from a successor
    /// in its first 64 bits, because this group may continue too. The time in seconds takes 32 of the random bits.
    #[must_use]
    pub const fn promoted(self, now_ms: u64, random: u32) -> Self {
        Self(self.successor((now_ms / 1000) << 32 | random as u64).0 ^ PROMOTED_MASK)
    }

    /// When a replica of `earlier` was promoted to this group, in ms since 1970; `None` if none was. A recovery since
    /// then counts as later than any time.
    pub fn promoted_from_at_ms(self, earlier: Self) -> Option<u64> {
        let count = Self(self.0 ^ PROMOTED_MASK).recoveries_since(earlier)?;
        Some(if count == 1 { u64::from((self.0 >> 16) as u32) * 1000 } else { u64::MAX })
    }

    /// Whether this group goes back to a recovery of `earlier`, or to the promotion of one of its replicas.
    pub fn continues(self, earlier: Self) -> bool {
        self.recoveries_since(earlier).is_some() || self.promoted_from_at_ms(earlier).is_some()
    }

    /// How many recoveries lead from `earlier` to this group; `None` if none do.
    pub fn recoveries_since(self, earlier: Self) -> Option<u16> {
        let count = self.generation().wrapping_sub(earlier.generation());
        (self.shares_origin(earlier) && (1..1 << 15).contains(&count)).then_some(count)
    }

    /// Whether the two groups go back to one group by recoveries.
    pub const fn shares_origin(self, other: Self) -> bool {
        self.0 >> 64 == other.0 >> 64
    }

    const fn generation(self) -> u16 {
        (self.0 >> 48) as u16
    }
}

/// The last bytes of the id of a proxy-only node.
const PROXY_SUFFIX: [u8; 8] = *b"\0\0\0proxy";

impl NodeId {
    /// Builds the id of a proxy-only node from random numbers. Such a node draws a new id at each start.
    pub fn of_proxy([first, second]: [u64; 2]) -> Self {
        let mut id = [0; 20];
        id[..8].copy_from_slice(&first.to_be_bytes());
        id[8..12].copy_from_slice(&second.to_be_bytes()[..4]);
        id[12..].copy_from_slice(&PROXY_SUFFIX);
        Self(id)
    }

    /// Whether this is the id of a proxy-only node, which is a member of no group.
    pub fn is_proxy_only(self) -> bool {
        self.0.ends_with(&PROXY_SUFFIX)
    }

    /// Parses 40 hex digits, upper or lower case; `None` for anything else.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() != 40 || !text.is_ascii() {
            return None;
        }
        let mut bytes = [0; 20];
        for (at, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(at * 2..at * 2 + 2)?, 16).ok()?;
        }
        Some(Self(bytes))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.term, self.index)
    }
}
