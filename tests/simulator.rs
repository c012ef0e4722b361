//! Runs the first seeds of each mode, each with different faults, and the seeds that once found a bug.

use std::collections::BTreeMap;
use std::ops::Range;

use sim::Mode;

/// Seeds that once found a bug in Cairn, each with a description of the bug.
///
/// The run of a seed changes when the simulator or Cairn changes. So a seed is replaced when another seed is known to
/// find its bug in the current code. Each patch in `mutants/` names, in its header, the seed that finds its seeded bug;
/// `cargo xtask sim --mutants` runs that seed with and without the bug.
const FOUND: [(Mode, u64, &str); 20] = [
    (Mode::Shard, 1, "a leader that had lost its majority proposed a refused batch again without a pause"),
    (Mode::Shard, 55, "a change of voters stayed half done when the leader lost power"),
    (Mode::Shard, 108, "an older snapshot that was finished later replaced a newer one"),
    (Mode::Shard, 265, "a fresh replica whose node had not heard of it held up the next one"),
    (Mode::Relaxed, 164, "WAIT counted a host twice while its lost replica was being replaced"),
    (Mode::Scripts, 0, "the steps of a script depended on the address of a table's key"),
    (Mode::Waiting, 46, "a client was told that its time was up while its pop was being replicated"),
    (Mode::Waiting, 61, "a learner that the group had lost asked only its old leader for a vote"),
    (Mode::Moves, 27, "a late announcement opened a slot again after SETSLOT STABLE"),
    (Mode::Moves, 124, "CLUSTER NODES did not show an open slot while the meta group had no leader"),
    (Mode::Proxy, 90, "a proxy client got -LOADING from a node that had just restarted"),
    (Mode::Proxy, 177, "a former leader asked for no votes, because it had once cut off the other members"),
    (Mode::Cluster, 0, "a node that lost power while it joined a cluster did not continue"),
    (Mode::Cluster, 10, "followers of a hidden leader sent clients to it"),
    (Mode::Cluster, 57, "two of six nodes that met one at once stayed alone"),
    (Mode::Cluster, 86, "a voter that the topology did not know yet was shown to clients"),
    (Mode::Cluster, 114, "a MEET of a node that was joining another cluster was lost"),
    (Mode::Cluster, 129, "a node that was back still counted as stopping"),
    (Mode::Cluster, 179, "a node that led a shard did not hear that it was forgotten"),
    (Mode::Cluster, 290, "clients were sent to the previous leader, because nobody knew the new one"),
];

/// Runs the first `count` seeds of a mode, and all other seeds of the mode that once found a bug.
fn hold(mode: Mode, count: u64) {
    hold_within(mode, 0..count, 0..u64::MAX);
}

/// Runs the seeds in `first`, and those in `range` that once found a bug.
fn hold_within(mode: Mode, first: Range<u64>, range: Range<u64>) {
    let mut seeds: BTreeMap<u64, String> = first.map(|seed| (seed, "one of the first".to_owned())).collect();
    let found = FOUND.iter().filter(|(of, seed, _)| *of == mode && range.contains(seed));
    seeds.extend(found.map(|&(_, seed, fault)| (seed, fault.to_owned())));
    let mut completed_count = 0;
    for (seed, why) in seeds {
        let report = sim::run(mode, seed, None);
        assert_eq!(report.failure, None, "{mode:?}, seed {seed} ({why})\n{}", report.plan);
        completed_count += report.completed_count;
    }
    // A transaction across shards takes several round trips, and waits whenever one of its shards has no leader.
    let completed_min = if mode == Mode::Transactions { 500 } else { 5000 };
    assert!(completed_count > completed_min, "clients got only {completed_count} answers: such runs prove little");
}

/// The short form for `cargo test`.
#[test]
fn one_seed_of_a_shard_holds_with_blocked_clients_and_with_scripts() {
    for mode in [Mode::Shard, Mode::Waiting, Mode::Scripts] {
        hold_one(mode);
    }
}

/// The short form for `cargo test`.
#[test]
fn one_seed_of_a_cluster_holds() {
    hold_one(Mode::Cluster);
}

fn hold_one(mode: Mode) {
    let report = sim::run(mode, 1, None);
    assert_eq!(report.failure, None, "{mode:?}, seed 1\n{}", report.plan);
    assert!(report.completed_count > 0, "clients got no answer");
}

#[test]
#[ignore = "slow"]
fn a_shard_holds() {
    hold(Mode::Shard, 12);
}

/// A write that a majority has acknowledged survives if one voter loses what it had not synced.
#[test]
#[ignore = "slow"]
fn a_relaxed_shard_holds() {
    hold(Mode::Relaxed, 5);
}

/// With blocking pops, no element is popped twice or lost.
#[test]
#[ignore = "slow"]
fn a_shard_with_waiting_clients_holds() {
    hold(Mode::Waiting, 11);
}

/// A script has the same result on every replica.
#[test]
#[ignore = "slow"]
fn a_shard_with_scripts_holds() {
    hold(Mode::Scripts, 4);
}

/// What the leader evicts is gone on all replicas, and nothing else is.
#[test]
#[ignore = "slow"]
fn a_shard_at_its_memory_limit_holds() {
    hold(Mode::Memory, 3);
}

/// A check reports no replica that is equal, and fences one that differs.
#[test]
#[ignore = "slow"]
fn a_shard_with_checks_holds() {
    hold(Mode::Checks, 4);
}

/// With `replica-reads linearizable`, a replica answers as its leader would, or with an error.
#[test]
#[ignore = "slow"]
fn reads_on_replicas_hold() {
    hold(Mode::ReplicaReads, 12);
}

/// Keys keep their values and expiry times when their slots migrate, whichever leader dies.
#[test]
#[ignore = "slow"]
fn slot_migrations_hold() {
    hold(Mode::Moves, 4);
}

/// Through the proxy port every command runs once, and a failover or a slot migration causes no error.
#[test]
#[ignore = "slow"]
fn proxy_clients_notice_no_failover() {
    hold(Mode::Proxy, 5);
}

/// Transactions across shards are atomic and strictly serializable, and leave no lock behind.
#[test]
#[ignore = "slow"]
fn transactions_across_shards_hold() {
    // Seed 0 has a long outage, and takes longer than these three together.
    hold_within(Mode::Transactions, 1..4, 0..u64::MAX);
}

/// A cluster continues from its best surviving copies, and lost nodes never use their old replicas.
/// Seeds 3, 5 and 89 recover both sides of a partition.
#[test]
#[ignore = "slow"]
fn a_cluster_is_recovered() {
    for seed in [0, 1, 2, 3, 5, 49, 89] {
        let report = sim::run(Mode::Recovery, seed, None);
        assert_eq!(report.failure, None, "seed {seed}\n{}", report.plan);
    }
}

#[test]
#[ignore = "slow"]
fn a_cluster_survives_the_loss_of_a_zone_and_grows() {
    lose_a_zone_and_grow(12);
}

#[test]
#[ignore = "long"]
fn long_a_large_cluster_survives_the_loss_of_a_zone_and_grows() {
    lose_a_zone_and_grow(30);
}

fn lose_a_zone_and_grow(nodes: u8) {
    let report = sim::run(Mode::Large(nodes), 0, None);
    assert_eq!(report.failure, None, "{}", report.figures);
}

#[test]
#[ignore = "slow"]
fn a_cluster_holds() {
    hold_within(Mode::Cluster, 0..2, 0..100);
}

/// These seeds have a test of their own, so that they run in parallel with `a_cluster_holds`.
#[test]
#[ignore = "slow"]
fn a_cluster_holds_with_other_seeds() {
    hold_within(Mode::Cluster, 0..0, 100..u64::MAX);
}

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_trace() {
    for (mode, seed) in [(Mode::Shard, 1000), (Mode::Shard, 1001), (Mode::Cluster, 1000)] {
        let (one, other) = (sim::run(mode, seed, None), sim::run(mode, seed, None));
        assert_eq!(one.trace, other.trace, "{mode:?}, seed {seed}: run it twice with --seed and compare");
        assert_ne!(one.trace, 0);
    }
}

fn holds_with_cold_values(modes: &[Mode]) {
    for &mode in modes {
        let report = sim::run(mode, sim::FIRST_SPILLING_SEED + 1, None);
        assert_eq!(report.failure, None, "{mode:?}\n{}", report.plan);
        assert!(report.load_count > 100, "{mode:?}: only {} cold values were loaded", report.load_count);
    }
}

/// Replicas that spill all values after each command stay equal to the others.
#[test]
#[ignore = "slow"]
fn a_shard_holds_with_cold_values() {
    holds_with_cold_values(&[Mode::Shard, Mode::Waiting, Mode::Scripts, Mode::Memory, Mode::Checks]);
}

#[test]
#[ignore = "slow"]
fn a_cluster_holds_with_cold_values() {
    holds_with_cold_values(&[Mode::Moves, Mode::Transactions]);
}
