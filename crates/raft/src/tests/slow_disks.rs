//! Slow disks make writes slow, but cause no elections.

use std::assert_matches;
use std::time::Duration;

use tokio::time;

use super::cluster::{Cluster, simulate};
use super::state_machine::Outcome;

#[test]
fn a_majority_whose_disks_stall_changes_no_leader_and_commits_nothing() {
    simulate(async {
        let mut cluster = Cluster::formed(3, 31).await;
        let leader = cluster.leader().await;
        let term = cluster.status(leader).term;
        let followers: Vec<usize> = (0..3).filter(|&number| number != leader).collect();
        followers.iter().for_each(|&follower| cluster.replicas[follower].store.hold());
        let proposal = cluster.propose(leader);
        for _ in 0..1000 {
            time::sleep(Duration::from_millis(10)).await;
            assert!(cluster.holds_lease(leader), "heartbeats are answered");
            assert_eq!(cluster.group(leader).read_barrier().await, Ok(()));
        }
        assert_eq!(cluster.heard(proposal), [], "no majority has stored it");
        assert!((0..3).all(|number| cluster.status(number).term == term));
        cluster.replicas[followers[0]].store.release();
        assert_matches!(cluster.outcome(proposal).await, Outcome::Applied(_));
        cluster.replicas[followers[1]].store.release();
        let id = cluster.write().await;
        cluster.replicated(id).await;
        assert_eq!(id.term, term);
    });
}
