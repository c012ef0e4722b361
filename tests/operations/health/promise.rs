//! Seeded faults on real processes: whenever the status is OK, any node may die.

use crate::harness::Directory;
use crate::harness::namespace::Namespace;
use crate::harness::room::Room;
use crate::harness::server::{CAIRN, free_port};
use crate::harness::tools::python_script;

/// Runs `status_promise.py`, whose rounds go through seven kinds of faults in the order of the seed.
fn play_faults(setup: &str, seed: u32, rounds: u32) {
    if !Namespace::may_mount_or_skip() {
        return;
    }
    let (_room, home, namespace) = (Room::take(3), Directory::new(), Namespace::with_mounts("true"));
    let mut command = namespace.call(&python_script("status_promise.py"));
    command.arg(free_port().to_string()).args([setup, &seed.to_string(), &rounds.to_string(), CAIRN]);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/harness/faults.c")).arg(home.path());
    let output = command.args([(); 11].map(|()| free_port().to_string())).output().expect("a Python that starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_in_a_cluster() {
    play_faults("cluster", 1, 3);
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_for_replicated_servers() {
    play_faults("replicated", 2, 7);
}

#[test]
#[ignore = "needs namespaces, cc and Python"]
fn the_status_keeps_its_promise_under_sentinels() {
    play_faults("sentinel", 3, 3);
}

#[test]
#[ignore = "long"]
fn long_the_status_keeps_its_promise_for_more_seeds() {
    for (seed, setup) in (4..10).zip(["cluster", "replicated", "sentinel"].into_iter().cycle()) {
        play_faults(setup, seed, 7);
    }
}
