//! Celery, RQ and Dramatiq on the proxy port of a node that stays up, while the master is killed again and again.
//! `tests/python/queues/main.py` runs their workers, and checks that each job runs once.

use super::{counter, faults, roles};
use crate::harness::nodes::FREE_PORT;
use crate::harness::server::Process;
use crate::harness::tools::{end_working, python_script};
use crate::harness::trio::Trio;
use crate::harness::{Directory, wait_for};

const LIBRARIES: [&str; 3] = ["celery", "rq", "dramatiq"];
const KILLS: usize = 20;

/// How many jobs each library finishes between two kills, at least.
const JOBS_BETWEEN: usize = 10;

#[test]
#[ignore = "long: `cargo xtask verify` runs it"]
fn task_queues_lose_no_job_and_no_worker_in_twenty_kills() {
    let (mut trio, directory) = (Trio::start(&["--proxy-port", FREE_PORT]), Directory::new());
    let [_, entry, _] = roles(&trio);
    let port = trio.nodes[entry].proxy_port().to_string();
    let start = |library: &str| {
        let mut command = python_script("queues/main.py");
        command.args([library, &port]).arg(directory.join(&format!("{library}.runs")));
        Process::start(command, &directory.join(library))
    };
    let mut programs = LIBRARIES.map(start);
    for _ in 0..KILLS {
        wait_for("three voters", || trio.all_vote().then_some(()));
        if trio.leader() == entry {
            faults::hand_over(&trio, entry, trio.others(entry)[0]);
        }
        await_jobs(&mut programs, &directory);
        let master = trio.leader();
        assert_ne!(master, entry);
        trio.nodes[master].kill();
        await_jobs(&mut programs, &directory);
        trio.nodes[master].restart();
    }
    end_working(programs.into());
    assert!(counter(&trio.nodes[entry], "proxy_recovered_requests") > 0, "no kill has hit a write");
    assert_eq!(counter(&trio.nodes[entry], "proxy_uncertain_replies"), 0);
    for library in LIBRARIES {
        eprint!("{}", std::fs::read_to_string(directory.join(library)).expect("its output"));
    }
}

/// Waits until each library has run more jobs.
fn await_jobs(programs: &mut [Process], directory: &Directory) {
    let runs = |library: &str| {
        std::fs::read_to_string(directory.join(&format!("{library}.runs"))).map_or(0, |runs| runs.lines().count())
    };
    let goals = LIBRARIES.map(|library| runs(library) + JOBS_BETWEEN);
    for ((program, library), goal) in programs.iter_mut().zip(LIBRARIES).zip(goals) {
        wait_for(&format!("jobs of {library}"), || {
            assert!(program.ended().is_none(), "{library} has ended");
            (runs(library) >= goal).then_some(())
        });
    }
}
