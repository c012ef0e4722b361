//! Records when each host could reach a majority of every Raft group. The state of the hosts and links decides that, and
//! not whether the nodes have found a leader.
//!
//! A host is *connected* while at most one other host is away, and all links between the rest work. Every group has
//! at least three voters, so each then has a majority. A host is away if it is off or isolated, or if its disk was
//! wiped and it is not a voter again yet.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use raft::NodeId;
use tokio::time::{self, Instant};

use crate::host::Host;
use crate::hosts::{Hosts, SharedHosts};
use crate::tasks;

/// How often the hosts and links are sampled.
const SAMPLE_EVERY: Duration = Duration::from_millis(20);

/// For each host, the periods in which it was connected.
pub(super) struct Outages {
    connected: Vec<Vec<(Instant, Instant)>>,
    start: Instant,
}

impl Outages {
    /// Samples the first `host_count` hosts until the run ends.
    pub(super) fn watch(hosts: SharedHosts, host_count: usize) -> Rc<RefCell<Self>> {
        let outages = Rc::new(RefCell::new(Self { connected: vec![Vec::new(); host_count], start: Instant::now() }));
        let first_ids: Vec<NodeId> = hosts.borrow().all[..host_count].iter().map(Host::id).collect();
        let sampled = Rc::clone(&outages);
        drop(tasks::spawn(async move {
            loop {
                let before = Instant::now();
                time::sleep(SAMPLE_EVERY).await;
                for host in connected_hosts(&hosts.borrow(), &first_ids) {
                    sampled.borrow_mut().extend(host, before, Instant::now());
                }
            }
        }));
        outages
    }

    fn extend(&mut self, host: usize, from: Instant, to: Instant) {
        match self.connected[host].last_mut() {
            Some((_, end)) if *end == from => *end = to,
            _ => self.connected[host].push((from, to)),
        }
    }

    /// How long the hosts have been sampled.
    pub(super) fn recorded_for(&self) -> Duration {
        self.start.elapsed()
    }

    /// The longest time between `from` and `to` for which `host` was connected without interruption.
    pub(super) fn longest_connected(&self, host: usize, from: Instant, to: Instant) -> Duration {
        let overlap = |&(start, end): &(Instant, Instant)| end.min(to).saturating_duration_since(start.max(from));
        self.connected[host].iter().map(overlap).max().unwrap_or_default()
    }
}

/// `first_ids` has the id that each host's node had before any disk was wiped.
fn connected_hosts(hosts: &Hosts, first_ids: &[NodeId]) -> Vec<usize> {
    let (net, host_count) = (&hosts.net, first_ids.len());
    let can_vote = |host: usize| {
        let (id, node) = (hosts.all[host].id(), hosts.all[host].node());
        node.is_some_and(|node| id == first_ids[host] || node.status().voters.values().any(|voter| voter.node == id))
    };
    let is_isolated =
        |host| (0..host_count).all(|other| other == host || net.is_cut(host, other) && net.is_cut(other, host));
    let is_present = |host: &usize| can_vote(*host) && !is_isolated(*host);
    let present: Vec<usize> = (0..host_count).filter(is_present).collect();
    let reaches_all = |&from: &usize| !net.disturbs_proxy(from) && present.iter().all(|&to| !net.is_cut(from, to));
    if present.len() + 1 >= host_count && present.iter().all(reaches_all) { present } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interruption_ends_a_period() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut outages = Outages { connected: vec![Vec::new()], start };
        [(0, 2), (2, 5), (6, 10)].into_iter().for_each(|(from, to)| outages.extend(0, at(from), at(to)));
        assert_eq!(outages.longest_connected(0, at(0), at(10)), Duration::from_secs(5));
        assert_eq!(outages.longest_connected(0, at(3), at(9)), Duration::from_secs(3));
        assert_eq!(outages.longest_connected(0, at(11), at(12)), Duration::ZERO);
    }
}
