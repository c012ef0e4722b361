//! Plans a proxy client's command: on which shards its parts run, and how their replies are merged.
//!
//! A *part* is the share of a command that runs on one shard.
//!
//! - A command whose keys are all on one shard, such as GET, has one part, which runs on that shard.
//! - A command whose keys are on several shards has one part, which the coordinator runs as a transaction. So do
//!   DBSIZE, KEYS and FLUSHALL.
//! - If commands are *split*, MGET, MSET, DEL and the like have one part for each slot instead, and DBSIZE and KEYS one
//!   for each shard. WATCH is always split.
//! - SCAN has one part. The part goes through the slots in order, and ends where the slots of another shard begin.
//!
//! The slots of one part may have migrated to different shards meanwhile. The backend then does not run the part, and
//! the proxy plans it again.

mod scan;

use std::collections::BTreeMap;

use commands::{AcrossShards, Flags, Handler, ReplyMerge, Spec, sorts_by_keys_elsewhere};
use control::ShardMap;
use resp::Arguments;
use slot::Slot;
use topology::ShardId;

use crate::merge::Merge;

/// The share of a client's command that runs on one shard, such as an MGET of the keys in one slot.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// The part's commands, as RESP arrays.
    pub raw: Vec<u8>,
    /// Where it runs.
    pub to: Destination,
    /// How many replies the part gets.
    pub replies: u32,
}

/// Which shard runs a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The shard that owns this slot.
    Slot(Slot),
    /// This shard, whatever its slots are.
    Shard(ShardId),
    /// Any number of shards, in a transaction that this node coordinates.
    Coordinator,
}

impl Destination {
    /// The shard, if there is a single one and it is known.
    pub(crate) fn shard(self, shard_map: Option<&ShardMap>) -> Option<ShardId> {
        match self {
            Self::Slot(slot) => shard_map?.shard_of(slot),
            Self::Shard(shard) => Some(shard),
            Self::Coordinator => None,
        }
    }
}

/// The parts of one command, and how their replies are merged.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    /// The commands for the shards.
    pub parts: Vec<Part>,
    /// How their replies become one.
    pub merge: Merge,
}

impl Plan {
    /// Plans a command that is not split: it runs on `to`, and its reply is passed on unchanged.
    pub fn whole(raw: &[u8], to: Destination) -> Self {
        Self { parts: vec![Part { raw: raw.to_vec(), to, replies: 1 }], merge: Merge::First }
    }

    /// Plans a query, which has a part on each shard.
    pub fn of_query(arguments: Arguments<'_>, shard_map: &ShardMap) -> Self {
        let (part, merge) = (commands::query_part(arguments), Merge::Query(arguments.raw().to_vec()));
        match shard_map.shards().is_empty() {
            true => Self { merge, ..Self::whole(&part, anywhere(shard_map)) },
            false => Self::on_all(&part, shard_map, merge),
        }
    }

    /// Runs the same command on every shard.
    pub fn on_all(raw: &[u8], shard_map: &ShardMap, merge: Merge) -> Self {
        let part = |shard| Part { raw: raw.to_vec(), to: Destination::Shard(shard), replies: 1 };
        Self { parts: shard_map.shards().into_iter().map(part).collect(), merge }
    }
}

/// Plans a command about data. With `splits`, a command that can be split is not a transaction.
pub fn plan(spec: &Spec, arguments: Arguments<'_>, shard_map: &ShardMap, splits: bool) -> Plan {
    if let ShardMap::Single(shard) = shard_map {
        return Plan::whole(arguments.raw(), Destination::Shard(*shard));
    }
    let is_coordinated = match (spec.handler, spec.across_shards) {
        // The reply comes from one shard.
        (_, AcrossShards::All(ReplyMerge::Random | ReplyMerge::Page)) => false,
        (Handler::Write(_), AcrossShards::All(_)) => true,
        (Handler::Read(_), AcrossShards::All(_)) => !splits,
        _ => sorts_by_keys_elsewhere(spec, arguments).is_some(),
    };
    // WATCH and DEBUG have no form as a transaction.
    let splits = splits || matches!(spec.handler, Handler::Session(_)) || spec.flags.contains(Flags::DEBUG);
    let planned = (!is_coordinated).then(|| plan_on_shards(spec, arguments, shard_map, splits)).flatten();
    planned.unwrap_or_else(|| Plan::whole(arguments.raw(), Destination::Coordinator))
}

/// Plans a command without a transaction; `None` if that is not possible.
pub(crate) fn plan_on_shards(
    spec: &Spec,
    arguments: Arguments<'_>,
    shard_map: &ShardMap,
    splits: bool,
) -> Option<Plan> {
    let keys = commands::routing_keys(spec, arguments).into_iter().flatten();
    let slots: Vec<(usize, Slot)> =
        keys.filter_map(|position| Some((position, Slot::of_key(arguments.get(position)?)))).collect();
    let Some(&(_, first)) = slots.first() else { return Some(without_keys(spec, arguments, shard_map)) };
    if slots.iter().all(|(_, slot)| *slot == first) {
        return Some(Plan::whole(arguments.raw(), Destination::Slot(first)));
    }
    let shard = |slot| shard_map.shard_of(slot);
    if slots.iter().all(|(_, slot)| shard(*slot) == shard(first)) {
        return Some(Plan::whole(arguments.raw(), Destination::Slot(first)));
    }
    splits.then(|| split(spec, arguments, &slots)).flatten()
}

/// Splits a multi-key command into one part for each slot. Returns `None` if the command cannot be split.
fn split(spec: &Spec, arguments: Arguments<'_>, slots: &[(usize, Slot)]) -> Option<Plan> {
    let AcrossShards::Split(merge) = spec.across_shards else { return None };
    // The commands of modules are always atomic.
    let keys =
        commands::routing_keys(spec, arguments).filter(|keys| keys.are_groups_whole() && spec.origin.is_none())?;
    let mut by_slot: BTreeMap<Slot, Vec<usize>> = BTreeMap::new();
    slots.iter().for_each(|(position, slot)| by_slot.entry(*slot).or_default().push(*position));
    let merge = Merge::of_split(merge, &keys, by_slot.values());
    let mut parts = Vec::with_capacity(by_slot.len());
    for (slot, positions) in by_slot {
        let mut raw = Vec::new();
        let words = positions.iter().flat_map(|position| arguments.between(*position..position + keys.step));
        let words: Vec<&[u8]> =
            arguments.between(0..keys.next).chain(words).chain(arguments.between(keys.end..arguments.len())).collect();
        resp::write_command(&mut raw, words);
        parts.push(Part { raw, to: Destination::Slot(slot), replies: 1 });
    }
    Some(Plan { parts, merge })
}

/// Plans a command that has no keys among its arguments.
pub fn without_keys(spec: &Spec, arguments: Arguments<'_>, shard_map: &ShardMap) -> Plan {
    let raw = arguments.raw();
    match spec.across_shards {
        // No slot is assigned yet, so the command waits until a shard has slots.
        _ if shard_map.shards().is_empty() => Plan::whole(raw, anywhere(shard_map)),
        AcrossShards::All(ReplyMerge::Random) => {
            let mut both = Vec::new();
            resp::write_command(&mut both, [&b"DBSIZE"[..]]);
            both.extend_from_slice(raw);
            let mut plan = Plan::on_all(&both, shard_map, Merge::Random);
            plan.parts.iter_mut().for_each(|part| part.replies = 2);
            plan
        }
        AcrossShards::All(ReplyMerge::Page) => {
            scan::plan(arguments, shard_map).unwrap_or_else(|| Plan::whole(raw, anywhere(shard_map)))
        }
        AcrossShards::All(merge) => Plan::on_all(raw, shard_map, merge.into()),
        _ => Plan::whole(raw, anywhere(shard_map)),
    }
}

/// Chooses the destination of a command that any shard can run. It is always the same shard, so that this shard has the
/// cached scripts.
pub(crate) fn anywhere(shard_map: &ShardMap) -> Destination {
    Destination::Slot(any_slot(shard_map))
}

/// The slot of [`anywhere`].
pub(crate) fn any_slot(shard_map: &ShardMap) -> Slot {
    Slot::all().find(|slot| shard_map.shard_of(*slot).is_some()).unwrap_or_else(|| Slot::of_key(b""))
}

#[cfg(test)]
mod tests {
    use keyspace::scan_from;
    use resp::{ArgumentRanges, parse_stored};
    use topology::{Change, ClusterId, Endpoint, InitialNode, NodeId, Overlay, ReplicaId, Topology, View};

    use super::*;

    /// Builds a view of three masters with a third of the slots each.
    fn view() -> ShardMap {
        let single = |digit: u8| {
            let (cluster, shard) = (ClusterId(digit.into()), ShardId(digit.into()));
            let (meta_replica, replica) = (ReplicaId(u64::from(digit) * 10), ReplicaId(u64::from(digit) * 10 + 1));
            let endpoint =
                Endpoint { ip: "127.0.0.1".to_owned(), port: 7000 + u16::from(digit), ..Endpoint::default() };
            Topology::single(InitialNode { cluster, node: NodeId([digit; 20]), endpoint, meta_replica, shard, replica })
        };
        let mut cluster = single(1);
        for (digit, slots) in [(1, "0-5460"), (2, "5461-10922"), (3, "10923-16383")] {
            if digit > 1 {
                let mut joining = single(digit);
                joining.apply(&Change::Joining { cluster: cluster.cluster() }).unwrap();
                cluster.apply(&joining.join_change(ReplicaId(100 + u64::from(digit))).unwrap()).unwrap();
            }
            cluster.apply(&Change::AddSlots { node: NodeId([digit; 20]), slots: slots.parse().unwrap() }).unwrap();
        }
        ShardMap::Cluster(View::new(&cluster, &Overlay::default()).into())
    }

    /// Plans the command in `line`. Returns its parts, each with its shard, and how their replies are merged.
    fn planned(line: &str, splits: bool) -> (Vec<String>, Merge) {
        let (mut raw, mut ranges, view) = (Vec::new(), ArgumentRanges::default(), view());
        resp::write_command(&mut raw, line.split(' ').collect::<Vec<_>>());
        let arguments = parse_stored(&raw, &mut ranges).unwrap();
        let Plan { parts, merge } = plan(commands::resolve(arguments).unwrap(), arguments, &view, splits);
        let show = |part: &Part| {
            let mut ranges = ArgumentRanges::default();
            let words = parse_stored(&part.raw, &mut ranges).unwrap();
            let words: Vec<_> = words.iter().map(String::from_utf8_lossy).collect();
            let shard = match part.to {
                Destination::Slot(slot) => view.shard_of(slot).unwrap(),
                Destination::Shard(shard) => shard,
                Destination::Coordinator => return format!("all: {}", words.join(" ")),
            };
            format!("{}: {}", shard.0, words.join(" "))
        };
        (parts.iter().map(show).collect(), merge)
    }

    // foo is in slot 12182, bar in 5061, hello in 866.
    #[test]
    fn commands_go_to_the_shards_of_their_keys() {
        let whole =
            |line: &str, expected: &str| assert_eq!(planned(line, false), (vec![expected.to_owned()], Merge::First));
        whole("GET foo", "3: GET foo");
        whole("SINTER bar hello", "1: SINTER bar hello");
        whole("MSETNX bar 1 hello 2", "1: MSETNX bar 1 hello 2");
        whole("EVAL return 0", "1: EVAL return 0");
        for line in [
            "SINTER foo bar",
            "RENAME foo bar",
            "MSETNX foo 1 bar 2",
            "EVAL x 2 foo bar",
            "MGET foo bar",
            "DBSIZE",
            "SORT foo BY w_*",
        ] {
            whole(line, &format!("all: {line}"));
        }
    }

    #[test]
    fn some_commands_are_split() {
        let parts = |line: &str| planned(line, true);
        let positions = Merge::Positions(vec![vec![2], vec![1], vec![0, 3]]);
        let split = ["1: MGET hello", "1: MGET bar", "3: MGET foo foo"].map(str::to_owned).to_vec();
        assert_eq!(parts("MGET foo bar hello foo"), (split, positions));
        let split = ["1: MSET bar 2", "3: MSET foo 1"].map(str::to_owned).to_vec();
        assert_eq!(parts("MSET foo 1 bar 2"), (split, Merge::Last));
        assert_eq!(parts("DBSIZE"), (["1: DBSIZE", "2: DBSIZE", "3: DBSIZE"].map(str::to_owned).to_vec(), Merge::Sum));
    }

    #[test]
    fn a_scan_ends_at_the_slots_of_the_next_shard() {
        let bound = |slot| Merge::Page { bound: Slot::new(slot) };
        assert_eq!(planned("SCAN 0 COUNT 5", false), (vec!["1: SCAN 0 COUNT 5".to_owned()], bound(5461)));
        let next = scan_from(Slot::new(10923).unwrap());
        assert_eq!(
            planned(&format!("SCAN {next}"), false),
            (vec![format!("3: SCAN {next}")], Merge::Page { bound: None })
        );
    }
}
