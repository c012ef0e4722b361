//! Checks that transactions of RPUSH and LRANGE are atomic and strictly serializable (the list-append test of Elle).
//!
//! Each appended value is unique, and the run ends with a read of all lists. So the longest read of a list gives the
//! order of its versions, and version `n` is the list with `n` elements. The transactions are the nodes of a graph:
//!
//! | edge | from | to |
//! | --- | --- | --- |
//! | ww, wr | the writer of a version | a transaction that appends to that version, or reads it |
//! | rw | the reader of a version | the writer of the next version |
//! | real time | a transaction | each transaction that was sent after its reply |
//! | pipeline | a transaction | a later one of the same pipeline that uses one of its slots |
//!
//! The history is strictly serializable if this graph has no cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use slot::Slot;

use super::{Outcome, Span};

/// One command of a transaction, with its reply if the transaction was acknowledged.
#[derive(Clone, Debug)]
pub(crate) enum Access {
    /// RPUSH of a value, and the new length.
    Append(u64, Option<usize>),
    /// LRANGE of the whole list.
    Read(Option<Vec<u64>>),
}

/// A transaction that a client has sent.
#[derive(Clone, Debug)]
pub(crate) struct ListTransaction {
    pub(crate) client: usize,
    /// The transactions of one pipeline have the same span.
    pub(crate) span: Span,
    pub(crate) outcome: Outcome,
    pub(crate) accesses: Vec<(String, Access)>,
}

/// The history of the list-append workload.
#[derive(Default)]
pub(crate) struct Appends {
    transactions: Vec<ListTransaction>,
}

/// The versions of all lists.
struct Versions<'a> {
    lists: BTreeMap<&'a str, &'a [u64]>,
    /// For each value that was sent: its transaction and its list.
    writers: BTreeMap<u64, (usize, &'a str)>,
}

/// For each node, its predecessors with the kind of the edge.
type Graph = Vec<Vec<(usize, &'static str)>>;

impl Appends {
    /// Records a transaction. Those of a pipeline must be recorded together, in their order.
    pub(crate) fn record(&mut self, transaction: ListTransaction) {
        self.transactions.push(transaction);
    }

    /// How many transactions were recorded.
    pub(crate) fn count(&self) -> usize {
        self.transactions.len()
    }

    /// The keys of all lists.
    pub(crate) fn keys(&self) -> BTreeSet<String> {
        self.accesses().map(|(_, key, _)| key.to_owned()).collect()
    }

    pub(crate) fn completed_count(&self) -> usize {
        self.acknowledged().count()
    }

    pub(crate) fn verify(&self) -> Result<(), String> {
        let versions = self.versions()?;
        let mut graph: Graph = vec![Vec::new(); self.transactions.len()];
        for (number, transaction) in self.transactions.iter().enumerate() {
            let added = versions.add_dependencies(number, transaction, &mut graph);
            added.map_err(|why| format!("{why}: {transaction}"))?;
        }
        self.add_pipeline_order(&mut graph);
        self.add_real_time_order(&mut graph);
        let Some(cycle) = find_cycle(&graph) else { return Ok(()) };
        let describe = |(node, edge): (usize, &str)| Some(format!("\n  {} -{edge}->", self.transactions.get(node)?));
        let steps: String = cycle.into_iter().filter_map(describe).collect();
        Err(format!("the transactions are not strictly serializable, because these form a cycle:{steps}"))
    }

    fn acknowledged(&self) -> impl Iterator<Item = (usize, &ListTransaction)> {
        self.transactions.iter().enumerate().filter(|(_, transaction)| transaction.outcome == Outcome::Done)
    }

    fn accesses(&self) -> impl Iterator<Item = (usize, &str, &Access)> {
        self.transactions.iter().enumerate().flat_map(|(number, transaction)| {
            transaction.accesses.iter().map(move |(key, access)| (number, key.as_str(), access))
        })
    }

    /// Checks that the reads of each list are prefixes of each other, and that each value was sent, and appended once.
    fn versions(&self) -> Result<Versions<'_>, String> {
        let mut versions = Versions { lists: BTreeMap::new(), writers: BTreeMap::new() };
        for (number, key, access) in self.accesses() {
            let longest = versions.lists.entry(key).or_default();
            match access {
                Access::Append(value, _) => drop(versions.writers.insert(*value, (number, key))),
                Access::Read(Some(read)) if read.starts_with(longest) => *longest = read,
                Access::Read(Some(read)) if !longest.starts_with(read) => {
                    return Err(format!("{key} was read as {longest:?} and as {read:?}"));
                }
                Access::Read(_) => (),
            }
        }
        let mut seen = BTreeSet::new();
        for (key, list) in &versions.lists {
            for value in *list {
                if !seen.insert(value) || versions.writers.get(value).is_none_or(|(_, sent_to)| sent_to != key) {
                    return Err(format!("{value} is in {key} more often than it was sent: {list:?}"));
                }
            }
        }
        Ok(versions)
    }

    fn add_pipeline_order(&self, graph: &mut Graph) {
        let slots = |transaction: &ListTransaction| -> BTreeSet<Slot> {
            transaction.accesses.iter().map(|(key, _)| Slot::of_key(key.as_bytes())).collect()
        };
        let acknowledged: Vec<_> = self.acknowledged().collect();
        for pipeline in acknowledged.chunk_by(|(_, one), (_, other)| one.span == other.span) {
            for (position, (number, later)) in pipeline.iter().enumerate() {
                let earlier = pipeline[..position].iter().filter(|(_, other)| !slots(other).is_disjoint(&slots(later)));
                graph[*number].extend(earlier.map(|(earlier, _)| (*earlier, "pipeline")));
            }
        }
    }

    /// Adds a chain with one node for each reply, so that the number of edges stays linear.
    fn add_real_time_order(&self, graph: &mut Graph) {
        let mut replies: Vec<_> = self.acknowledged().map(|(number, done)| (done.span.end, number)).collect();
        replies.sort_unstable();
        let first_reply = graph.len();
        for (position, (_, number)) in replies.iter().enumerate() {
            let previous = position.checked_sub(1).map(|previous| first_reply + previous);
            graph.push(previous.into_iter().chain([*number]).map(|node| (node, "real time")).collect());
        }
        for (number, transaction) in self.transactions.iter().enumerate() {
            let last_before = replies.partition_point(|(end, _)| *end < transaction.span.start).checked_sub(1);
            graph[number].extend(last_before.map(|position| (first_reply + position, "real time")));
        }
    }
}

impl Versions<'_> {
    /// The transaction that has written this version of a list.
    fn writer(&self, key: &str, version: usize) -> Option<usize> {
        Some(self.writers[self.lists[key].get(version.checked_sub(1)?)?].0)
    }

    /// The version of a list that ends with this value.
    fn version_of(&self, key: &str, value: u64) -> Option<usize> {
        self.lists[key].iter().position(|other| *other == value).map(|position| position + 1)
    }

    /// Checks that a transaction has taken effect as its replies say. Adds its ww, wr and rw edges.
    fn add_dependencies(&self, number: usize, transaction: &ListTransaction, graph: &mut Graph) -> Result<(), String> {
        let is_applied = |(key, access): &(String, Access)| match access {
            Access::Append(value, _) => self.version_of(key, *value).is_some(),
            Access::Read(_) => false,
        };
        match (transaction.outcome, transaction.accesses.iter().any(is_applied)) {
            (Outcome::Refused, true) => return Err("a refused transaction has taken effect".to_owned()),
            (Outcome::Refused | Outcome::Unknown, false) => return Ok(()),
            (Outcome::Done | Outcome::Unknown, _) => (),
        }
        let mut own_versions = BTreeMap::new();
        for (key, access) in &transaction.accesses {
            let (before, after, edge) = match access {
                Access::Read(None) => continue,
                Access::Read(Some(read)) => (read.len(), read.len(), "wr"),
                Access::Append(value, length) => {
                    let version = self.version_of(key, *value).ok_or_else(|| format!("{key} has lost {value}"))?;
                    if length.is_some_and(|length| length != version) {
                        return Err(format!("{value} is element {version} of {key}, and RPUSH has said otherwise"));
                    }
                    (version - 1, version, "ww")
                }
            };
            if own_versions.insert(key, after).is_some_and(|own| own != before) {
                return Err(format!("{key} has changed within a transaction"));
            }
            let other_writer = |version| self.writer(key, version).filter(|writer| *writer != number);
            graph[number].extend(other_writer(before).map(|writer| (writer, edge)));
            if let Some(next) = other_writer(after + 1).filter(|_| before == after) {
                graph[next].push((number, "rw"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for ListTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, span: Span { start, end }, outcome, accesses } = self;
        write!(f, "client {client}, events {start} to {end}, {outcome:?}: {accesses:?}")
    }
}

/// Finds a cycle by a depth-first search. Returns its nodes in order, each with the edge that leaves it.
fn find_cycle(graph: &Graph) -> Option<Vec<(usize, &'static str)>> {
    let (mut next_edges, mut is_on_path) = (vec![0; graph.len()], vec![false; graph.len()]);
    for root in 0..graph.len() {
        let mut path = vec![(root, "")];
        while let Some(&(node, _)) = path.last() {
            let edge = graph[node].get(next_edges[node]).copied();
            (next_edges[node], is_on_path[node]) = (next_edges[node] + 1, edge.is_some());
            match edge {
                Some(edge @ (from, _)) if is_on_path[from] => {
                    let others = path.into_iter().rev().take_while(|(other, _)| *other != from);
                    return Some(std::iter::once(edge).chain(others).collect());
                }
                Some(edge) => path.push(edge),
                None => drop(path.pop()),
            }
        }
    }
    None
}

#[cfg(test)]
mod tests;
