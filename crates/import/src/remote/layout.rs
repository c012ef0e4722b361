//! How a copy reaches a server or a cluster, and which master there owns which slot.

use resp::Value;
use slot::{SLOT_COUNT, Slot, SlotSet};

use crate::error::CopyError;
use crate::remote::info::InfoFields;
use crate::remote::link::{Connect, Failure, Link};

/// A running server or cluster, and the login for it.
pub struct Endpoint {
    /// The address of a server, or of any node of a cluster: `host:port`.
    pub address: String,
    /// The name to log in with; empty for the default user.
    pub user: String,
    /// The password; empty for none.
    pub password: Vec<u8>,
    /// The function that opens a connection to any node of the server or cluster.
    pub connect: Box<Connect>,
}

impl Endpoint {
    /// Connects to the node at `address`, and logs in.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses the login.
    pub fn open(&self, address: &str) -> Result<Link, Failure> {
        Link::open(&self.connect, address, &self.user, &self.password)
    }

    /// Connects, logs in, and finds the masters. Changes nothing.
    ///
    /// # Errors
    /// If connecting, logging in or finding the masters fails.
    pub fn check(&self) -> Result<(), CopyError> {
        self.layout().map(drop)
    }

    /// Asks another server for its INFO, with the same login.
    pub(crate) fn info_of(&self, address: &str) -> Result<InfoFields, CopyError> {
        InfoFields::ask(&mut self.open(address).map_err(|why| why.to_string())?, "default")
    }

    /// Asks the node at the endpoint's address for the list of masters.
    pub(crate) fn layout(&self) -> Result<Layout, CopyError> {
        Layout::discover(&mut self.open(&self.address).map_err(|why| why.to_string())?)
    }
}

/// The masters of a cluster. A single server is one master that owns all slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The addresses of the masters.
    pub(crate) masters: Vec<String>,
    /// For each slot, the index of its master.
    owners: Vec<usize>,
    pub(crate) is_cluster: bool,
}

impl Layout {
    pub(crate) fn single(address: &str) -> Self {
        Self { masters: vec![address.to_owned()], owners: vec![0; usize::from(SLOT_COUNT)], is_cluster: false }
    }

    /// Asks a node which master owns which slot. The node is treated as a standalone server only if it says that it is
    /// one.
    pub(crate) fn discover(link: &mut Link) -> Result<Self, CopyError> {
        let address = link.address().to_owned();
        let why = match link.call(&[b"CLUSTER", b"SLOTS"]) {
            Ok(slots) => return Self::parse(&slots, &address),
            Err(Failure::Lost(why)) => return Err(CopyError::Lost(why)),
            Err(Failure::Refused(why)) if why.contains("cluster support disabled") => {
                return Ok(Self::single(&address));
            }
            Err(Failure::Refused(why)) if why.starts_with("NOAUTH") => {
                return Err(format!("{address} needs a login: {why}").into());
            }
            Err(Failure::Refused(why)) => why,
        };
        let unknown = format!("{address} refuses CLUSTER SLOTS, which names the masters of a cluster: {why}");
        match InfoFields::ask(link, "default").map_err(|also| format!("{unknown}; {also}"))? {
            info if info.field("cluster_enabled").map_or_else(|| info.is_before(3), |is| is == "0") => {
                Ok(Self::single(&address))
            }
            _ => Err(unknown.into()),
        }
    }

    /// Parses a reply to CLUSTER SLOTS. `asked` is the address of the node that sent it.
    fn parse(slots: &Value, asked: &str) -> Result<Self, CopyError> {
        let malformed = || format!("{asked}: the reply to CLUSTER SLOTS cannot be read");
        let ranges = slots.as_array().ok_or_else(malformed)?.iter().map(|range| parse_range(range, asked));
        let mut ranges: Vec<_> = ranges.collect::<Option<_>>().ok_or_else(malformed)?;
        ranges.sort();
        let (mut layout, mut missing) =
            (Self { masters: Vec::new(), is_cluster: true, ..Self::single(asked) }, SlotSet::all());
        for (first, last, address) in ranges {
            let master = layout.add(&address);
            for slot in (first..=last).filter_map(Slot::new) {
                layout.owners[slot.index()] = master;
                missing.remove(slot);
            }
        }
        if !missing.is_empty() {
            return Err(
                format!("in the cluster of {asked}, the slots {missing} have no master: assign them first").into()
            );
        }
        Ok(layout)
    }

    /// The index of the master with this address. Adds the master if it is new.
    pub(crate) fn add(&mut self, address: &str) -> usize {
        self.masters.iter().position(|master| master == address).unwrap_or_else(|| {
            self.masters.push(address.to_owned());
            self.masters.len() - 1
        })
    }

    /// The index of the master that owns this slot.
    pub(crate) fn owner(&self, slot: Slot) -> usize {
        self.owners[slot.index()]
    }

    /// Assigns a slot to another master, after a MOVED redirection.
    pub(crate) fn assign(&mut self, slot: Slot, master: usize) {
        self.owners[slot.index()] = master;
    }

    /// Takes the owners of all slots from a newer layout, and keeps the index of each master. Returns whether an owner
    /// has changed.
    pub(crate) fn update(&mut self, newer: &Self) -> bool {
        let indexes: Vec<usize> = newer.masters.iter().map(|address| self.add(address)).collect();
        let owners: Vec<usize> = newer.owners.iter().map(|owner| indexes[*owner]).collect();
        std::mem::replace(&mut self.owners, owners) != self.owners
    }

    /// Lists each master that owns slots, with its first slot.
    pub(crate) fn owning(&self) -> Vec<(usize, Slot)> {
        let first = |master| Some((master, Slot::all().find(|slot| self.owner(*slot) == master)?));
        (0..self.masters.len()).filter_map(first).collect()
    }
}

fn parse_range(range: &Value, asked: &str) -> Option<(u16, u16, String)> {
    let [first, last, master, ..] = range.as_array()? else { return None };
    let [host, port, ..] = master.as_array()? else { return None };
    let number = |value: &Value| u16::try_from(value.as_integer()?).ok();
    let host = String::from_utf8_lossy(host.as_bytes().unwrap_or_default());
    Some((number(first)?, number(last)?, node_address(&host, number(port)?, asked)))
}

/// Builds a node's address from the host and port that the node at `asked` has reported. An empty host means the host
/// of `asked`.
pub(crate) fn node_address(host: &str, port: u16, asked: &str) -> String {
    match host {
        "" | "?" => hostport::with_port(asked, port),
        host => hostport::join(host, port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(ranges: &[(i64, i64, &str, i64)]) -> Value {
        let range = |&(first, last, host, port): &(i64, i64, &str, i64)| {
            let master = Value::Array(vec![Value::Bulk(host.into()), Value::Integer(port)]);
            Value::Array(vec![Value::Integer(first), Value::Integer(last), master])
        };
        Value::Array(ranges.iter().map(range).collect())
    }

    #[test]
    fn every_slot_needs_a_master() {
        let ranges = [(100, 16_383, "::1", 2), (0, 99, "", 1)];
        let layout = Layout::parse(&slots(&ranges), "seed:1").unwrap();
        assert_eq!(layout.masters, ["seed:1", "[::1]:2"]);
        assert_eq!(layout.owning(), [(0, Slot::FIRST), (1, Slot::new(100).unwrap())]);
        assert!(
            Layout::parse(&slots(&ranges[..1]), "seed:1")
                .unwrap_err()
                .to_string()
                .contains("slots 0-99 have no master")
        );
    }
}
