//! Snapshots: writing, purging the log, sending, and loading at a start.

use std::assert_matches;
use std::time::Duration;

use tokio::time;

use super::cluster::{Cluster, GROUP, simulate};
use super::state_machine::{Outcome, PART, SLOW};
use crate::bindings::types::{RaftVote, StoredMembership};
use crate::log_store::{LogChange, LogStore, SnapshotMeta, SnapshotWriter, StoredEntry};
use crate::member::encode_stored;
use crate::protocol::codec::encode_vote;
use crate::{GroupError, LogId};

/// Keeps so little of the log in memory that most entries are only in the store.
fn short_tail(config: &mut crate::GroupConfig) {
    config.tail_bytes_max = 2000;
}

#[test]
fn a_snapshot_and_the_log_behind_it_come_back_at_start() {
    simulate(async {
        let mut cluster = Cluster::configured(3, 41, short_tail).await;
        cluster.form().await;
        for _ in 0..100 {
            cluster.write().await;
        }
        let leader = cluster.leader().await;
        let taken = cluster.group(leader).take_snapshot().await.unwrap();
        assert_eq!(cluster.group(leader).take_snapshot().await, Ok(taken), "nothing new: nothing written");
        cluster.wait_for("a purge", |cluster| cluster.status(leader).purged.is_some()).await;
        assert_eq!(cluster.status(leader).snapshot, Some(taken));
        let last = cluster.write().await;
        cluster.replicated(last).await;
        let before = cluster.applied_proposals(leader);
        time::sleep(Duration::from_millis(500)).await;
        cluster.crash(leader).await;
        cluster.start(leader).await;
        assert_eq!(cluster.applied_proposals(leader), before);
        assert_eq!(cluster.replicas[leader].memory.lock().installs, 1);
        let id = cluster.write().await;
        cluster.replicated(id).await;
    });
}

#[test]
fn a_replica_that_is_far_behind_gets_a_snapshot() {
    simulate(async {
        let mut cluster = Cluster::configured(3, 42, short_tail).await;
        cluster.form().await;
        let (leader, away) = (cluster.leader().await, cluster.follower().await);
        cluster.isolate(away);
        for _ in 0..20 {
            let term = cluster.status(leader).term;
            let proposal = cluster.propose_in(leader, term, &[7; 100_000]);
            assert_matches!(cluster.outcome(proposal).await, Outcome::Applied(_));
        }
        let taken = cluster.group(leader).take_snapshot().await.unwrap();
        cluster.wait_for("a purge", |cluster| cluster.status(leader).purged.is_some()).await;
        cluster.group(leader).withhold_snapshot(true);
        cluster.heal();
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.replicas[away].memory.lock().installs, 0);
        cluster.group(leader).withhold_snapshot(false);
        let id = cluster.write().await;
        cluster.replicated(id).await;
        assert_eq!(cluster.replicas[away].memory.lock().installs, 1);
        assert_eq!(cluster.replicas[away].store.newest_snapshot(GROUP).unwrap().unwrap().0.last, taken);
        // The replica can also start again from the snapshot that it received.
        time::sleep(Duration::from_millis(500)).await;
        cluster.crash(away).await;
        cluster.start(away).await;
        let id = cluster.write().await;
        cluster.replicated(id).await;
    });
}

#[test]
fn a_follower_that_was_away_briefly_gets_the_log() {
    simulate(async {
        let retaining = |config: &mut crate::GroupConfig| {
            config.tail_bytes_max = 200;
            config.retention_time = Duration::from_secs(120);
            config.retention_bytes = 1 << 20;
        };
        let mut cluster = Cluster::configured(3, 44, retaining).await;
        cluster.form().await;
        for (away_seconds, installs) in [(60, 0), (130, 1)] {
            let (leader, away) = (cluster.leader().await, cluster.follower().await);
            cluster.isolate(away);
            for _ in 0..30 {
                cluster.write().await;
            }
            cluster.group(leader).take_snapshot().await.unwrap();
            time::sleep(Duration::from_secs(away_seconds)).await;
            cluster.heal();
            let id = cluster.write().await;
            cluster.replicated(id).await;
            assert_eq!(cluster.replicas[away].memory.lock().installs, installs);
            cluster
                .wait_for("a purge", |cluster| cluster.status(leader).purged == cluster.status(leader).snapshot)
                .await;
        }
    });
}

#[test]
fn a_long_log_is_purged_without_a_request() {
    simulate(async {
        let shorter = |config: &mut crate::GroupConfig| {
            config.tail_bytes_max = 2000;
            config.snapshot_log_bytes = 20_000;
        };
        let mut cluster = Cluster::configured(3, 43, shorter).await;
        cluster.form().await;
        let leader = cluster.leader().await;
        let term = cluster.status(leader).term;
        for _ in 0..60 {
            let proposal = cluster.propose_in(leader, term, &[7; 1000]);
            cluster.outcome(proposal).await;
        }
        cluster
            .wait_for("snapshots on all replicas", |cluster| {
                (0..3)
                    .all(|number| cluster.status(number).snapshot.is_some() && cluster.status(number).purged.is_some())
            })
            .await;
        assert!(cluster.status(leader).log_bytes < 61_000);
    });
}

#[test]
fn a_snapshot_that_does_not_fit_is_given_up_and_tried_again() {
    simulate(async {
        let shorter = |config: &mut crate::GroupConfig| {
            config.tail_bytes_max = 2000;
            config.snapshot_log_bytes = 20_000;
        };
        let mut cluster = Cluster::configured(3, 47, shorter).await;
        cluster.form().await;
        let leader = cluster.leader().await;
        let term = cluster.status(leader).term;
        cluster.replicas.iter().for_each(|replica| replica.store.set_full(true));
        for _ in 0..60 {
            let proposal = cluster.propose_in(leader, term, &[7; 1000]);
            assert_matches!(cluster.outcome(proposal).await, Outcome::Applied(_));
        }
        cluster
            .wait_for("three that gave a snapshot up", |cluster| {
                (0..3).all(|number| cluster.group(number).snapshot_attempts().failure.is_some())
            })
            .await;
        let refused = cluster.group(leader).take_snapshot().await;
        assert_matches!(refused, Err(GroupError::Refused(ref why)) if !why.is_empty());
        cluster.write().await;
        assert_eq!((cluster.status(leader).term, cluster.status(leader).snapshot), (term, None));

        cluster.replicas.iter().for_each(|replica| replica.store.set_full(false));
        time::sleep(Duration::from_secs(20)).await;
        for number in 0..3 {
            let attempts = cluster.group(number).snapshot_attempts();
            assert_eq!((attempts.failure, attempts.written_count), (None, 1), "by itself, without another write");
            assert!(attempts.abandoned_count < 5 && attempts.newest.is_some());
            assert!(cluster.status(number).purged.is_some());
        }
    });
}

#[test]
fn a_short_log_is_purged_on_request() {
    simulate(async {
        let mut cluster = Cluster::formed(1, 48).await;
        let last = cluster.write().await;
        cluster.group(0).request_snapshot_soon();
        cluster.wait_for("a snapshot", |cluster| cluster.status(0).snapshot >= Some(last)).await;
        time::sleep(Duration::from_secs(60)).await;
        assert_eq!(cluster.group(0).snapshot_attempts().written_count, 1);
    });
}

#[test]
fn a_snapshot_waits_for_the_first_entry_that_completes_a_write() {
    simulate(async {
        let mut cluster = Cluster::formed(3, 49).await;
        let leader = cluster.leader().await;
        let follower = cluster.follower().await;
        let term = cluster.status(leader).term;
        cluster.propose_in(leader, term, PART);
        time::sleep(Duration::from_secs(1)).await;
        cluster.group(follower).request_snapshot_soon();
        let group = cluster.group(leader).clone();
        let mut taking = Box::pin(group.take_snapshot());
        assert!(time::timeout(Duration::from_secs(30), &mut taking).await.is_err());
        assert_eq!(cluster.status(follower).snapshot, None);

        // The next write begins at once, and never ends.
        let [_, end, _] = [PART, b"end", PART].map(|payload| cluster.propose_in(leader, term, payload));
        let Outcome::Applied(end) = cluster.outcome(end).await else { panic!("the leader has changed") };
        assert_eq!(time::timeout(Duration::from_secs(2), taking).await, Ok(Ok(end)));
        cluster.wait_for("the follower's snapshot", |cluster| cluster.status(follower).snapshot == Some(end)).await;
        cluster.write().await;
        time::sleep(Duration::from_secs(30)).await;
        assert_eq!([leader, follower].map(|number| cluster.group(number).snapshot_attempts().written_count), [1, 1]);
    });
}

#[test]
fn a_short_log_of_slow_entries_causes_a_snapshot() {
    simulate(async {
        let mut cluster = Cluster::formed(1, 50).await;
        let term = cluster.status(0).term;
        let mut counts = Vec::new();
        for _ in 0..8 {
            cluster.propose_in(0, term, SLOW);
            time::sleep(Duration::from_secs(20)).await;
            counts.push(cluster.group(0).snapshot_attempts().written_count);
        }
        assert_eq!(counts, [0, 0, 0, 1, 1, 1, 1, 2]);
    });
}

#[test]
fn without_applied_entries_there_is_no_snapshot() {
    simulate(async {
        let cluster = Cluster::empty(1, 44).await;
        assert_matches!(cluster.group(0).take_snapshot().await, Err(GroupError::Refused(_)));
    });
}

#[test]
fn a_purged_log_without_its_snapshot_is_damage() {
    simulate(async {
        let mut cluster = Cluster::formed(1, 45).await;
        let id = cluster.write().await;
        cluster.crash(0).await;
        cluster.replicas[0].store.submit(GROUP, LogChange::Purge(id), Box::new(|result| result.unwrap()));
        let error = cluster.try_start(0).await.unwrap_err();
        assert!(error.to_string().contains("snapshot"), "{error}");
    });
}

/// The power was cut after a received snapshot was stored, but before the conflicting entries were removed.
#[test]
fn a_snapshot_wins_over_a_log_that_contradicts_it() {
    simulate(async {
        let mut cluster = Cluster::empty(1, 46).await;
        cluster.crash(0).await;
        let store = cluster.replicas[0].store.clone();
        let entry = |index| StoredEntry { id: LogId { term: 1, index }, bytes: vec![1; 9].into() };
        let changes = [
            LogChange::Append((0..100).map(entry).collect()),
            LogChange::Vote(encode_vote(&RaftVote::new_committed(1, 1))),
            LogChange::Committed(LogId { term: 1, index: 10 }),
        ];
        for change in changes {
            store.submit(GROUP, change, Box::new(|result| result.unwrap()));
        }
        let last = LogId { term: 2, index: 80 };
        let membership = encode_stored(&StoredMembership::default());
        let writer = store.create_snapshot(GROUP).await.unwrap();
        writer.finish(SnapshotMeta { last, membership, length_bytes: 0 }).await.unwrap();
        cluster.start(0).await;
        let loaded = store.load(GROUP).unwrap();
        assert_eq!((loaded.purged, loaded.last), (Some(last), Some(last)));
    });
}
