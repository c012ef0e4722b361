//! Task queues and Django on the proxy port of a node that stays up, while masters are killed again and again.
//! `tests/python/queues/main.py` runs their workers, and checks that each job runs once.

use std::path::Path;

use super::{counter, faults, roles};
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::server::Process;
use crate::harness::tools::{end_working, python_script};
use crate::harness::trio::Trio;
use crate::harness::{Directory, Server, Value, outside_program, skip, wait_for};

/// How many jobs each library finishes between two faults, at least.
const JOBS_BETWEEN: usize = 3;
/// The same in a long test.
const JOBS_BETWEEN_LONG: usize = 10;
/// A kill does not always hit a write. A test adds up to this many kills until one has.
const EXTRA_KILLS_MAX: usize = 20;

#[test]
#[ignore = "needs Python"]
fn task_queues_lose_no_job_and_no_worker_in_three_kills() {
    run_on_three_servers(3, JOBS_BETWEEN);
}

#[test]
#[ignore = "long"]
fn long_task_queues_lose_no_job_and_no_worker_in_twenty_kills() {
    run_on_three_servers(20, JOBS_BETWEEN_LONG);
}

fn run_on_three_servers(kills: usize, jobs_between: usize) {
    let mut trio = Trio::start(&["--proxy-port", FREE_PORT]);
    let [_, entry, _] = roles(&trio);
    // The pause keeps the fast libraries from starving RQ.
    let mut libraries =
        Libraries::start(vec!["celery", "rq", "dramatiq"], &trio.nodes[entry], "0.04", "", jobs_between);
    for done in 0..kills + EXTRA_KILLS_MAX {
        if done >= kills && has_recovered_a_write(&trio.nodes[entry]) {
            break;
        }
        wait_for("three voters", || trio.all_vote().then_some(()));
        if trio.leader() == entry {
            faults::hand_over(&trio, entry, trio.others(entry)[0]);
        }
        libraries.await_jobs();
        let master = trio.leader();
        assert_ne!(master, entry);
        libraries.survive_kill(&mut trio.nodes[master]);
    }
    libraries.finish(&trio.nodes[entry]);
}

#[test]
#[ignore = "needs Python and Sidekiq"]
fn libraries_without_hash_tags_run_on_three_shards_across_kills_and_a_rebalance() {
    run_on_three_shards(1, JOBS_BETWEEN);
}

#[test]
#[ignore = "long"]
fn long_libraries_without_hash_tags_run_on_three_shards_across_kills_and_a_rebalance() {
    run_on_three_shards(3, JOBS_BETWEEN_LONG);
}

fn run_on_three_shards(kills_per_phase: usize, jobs_between: usize) {
    let mut names = vec!["celery", "rq", "dramatiq", "bullmq", "django_cache", "channels"];
    if outside_program("sidekiq").arg("--version").output().is_ok() {
        names.push("sidekiq");
    } else {
        skip("debian-package", "ruby-sidekiq is not installed");
    }
    let mut nodes = Nodes::create_with(6, 1, &[&format!("proxy-port {FREE_PORT}")]);
    // The scripts of one queue conflict with each other. On a busy machine they can wait for longer than
    // redis-py's default timeout of five seconds, even without a fault.
    let mut libraries = Libraries::start(names, &nodes.list[0], "0.4", "socket_timeout=40", jobs_between);
    kill_other_masters(&mut nodes, &mut libraries, kills_per_phase);

    // The entry node's shard gives up most of its slots, so that the next kills hit nearly all keys.
    let target = other_masters(&nodes)[0];
    assert!(!nodes.client(target).run("CLUSTER MIGRATION IMPORT 0 4999").is_error(""));
    await_operations(&nodes);
    kill_other_masters(&mut nodes, &mut libraries, kills_per_phase);

    // The source of the rebalance dies as soon as it has begun. The key "b" is in one of the slots that migrated.
    let source = nodes.master_of(0, "b");
    assert_ne!(source, 0);
    assert!(nodes.client(0).run("ADMIN REBALANCE").text().contains("operations"));
    libraries.survive_kill(&mut nodes.list[source]);
    await_operations(&nodes);
    kill_other_masters(&mut nodes, &mut libraries, kills_per_phase);
    for _ in 0..EXTRA_KILLS_MAX {
        if has_recovered_a_write(&nodes.list[0]) {
            break;
        }
        kill_other_masters(&mut nodes, &mut libraries, 1);
    }

    assert!(counter(&nodes.list[0], "proxy_transactions") > 0, "no request has spanned shards");
    libraries.finish(&nodes.list[0]);
}

fn has_recovered_a_write(entry: &Server) -> bool {
    counter(entry, "proxy_recovered_requests") > 0
}

/// Waits until all migrations and rebalances are done.
fn await_operations(nodes: &Nodes) {
    wait_for("the end of the migrations", || {
        let reply = Some(nodes.client(0).run("CLUSTER OPERATIONS")).filter(|reply| !reply.is_error("CLUSTERDOWN "))?;
        let fields: Vec<String> = reply.elements().iter().flat_map(Value::elements).map(|field| field.text()).collect();
        let has = |state: &str| fields.iter().any(|field| field == state);
        assert!(!has("failed"), "{reply:?}");
        (has("done") && !has("running")).then_some(())
    });
}

/// Waits until the cluster can lose a node and has two masters besides the first node. Returns their indexes.
fn other_masters(nodes: &Nodes) -> Vec<usize> {
    wait_for("two other masters", || {
        nodes.await_whole();
        let mut masters = nodes.masters(0);
        masters.retain(|&master| master != 0);
        (masters.len() >= 2).then_some(masters)
    })
}

/// Kills and restarts up to `count` masters besides the first node. Returns once the cluster can lose another node.
fn kill_other_masters(nodes: &mut Nodes, libraries: &mut Libraries, count: usize) {
    for master in other_masters(nodes).into_iter().take(count) {
        libraries.await_jobs();
        libraries.survive_kill(&mut nodes.list[master]);
        nodes.await_whole();
    }
}

/// One running `main.py` for each library.
struct Libraries {
    names: Vec<&'static str>,
    programs: Vec<Process>,
    directory: Directory,
    jobs_between: usize,
}

impl Libraries {
    /// Each library waits for `pause_s` seconds between two jobs. `main.py` says which ones use `url_options`.
    fn start(names: Vec<&'static str>, entry: &Server, pause_s: &str, url_options: &str, jobs_between: usize) -> Self {
        let (port, directory) = (entry.proxy_port().to_string(), Directory::new());
        // They start one after the other, because all workers booting at once would starve the servers.
        let start = |name: &&str| {
            let (mut command, runs) = (python_script("queues/main.py"), directory.join(&format!("{name}.runs")));
            command.args([*name, &port, pause_s]).arg(&runs).env("URL_OPTIONS", url_options);
            let mut program = Process::start(command, &directory.join(name));
            await_runs(&mut program, &runs, 1);
            program
        };
        Self { programs: names.iter().map(start).collect(), names, directory, jobs_between }
    }

    /// Waits until each library has run more jobs.
    fn await_jobs(&mut self) {
        let files: Vec<_> = self.names.iter().map(|name| self.directory.join(&format!("{name}.runs"))).collect();
        let goals: Vec<usize> = files.iter().map(|runs| run_count(runs) + self.jobs_between).collect();
        for ((program, runs), goal) in self.programs.iter_mut().zip(&files).zip(goals) {
            await_runs(program, runs, goal);
        }
    }

    /// Kills a master, and restarts it once each library has run jobs without it.
    fn survive_kill(&mut self, master: &mut Server) {
        master.kill();
        self.await_jobs();
        master.restart();
    }

    /// Stops the programs, which then check their jobs.
    fn finish(self, entry: &Server) {
        end_working(self.programs);
        assert!(has_recovered_a_write(entry), "no kill has hit a write");
        assert_eq!(counter(entry, "proxy_uncertain_replies"), 0);
        for name in self.names {
            eprint!("{}", std::fs::read_to_string(self.directory.join(name)).expect("its output"));
        }
    }
}

/// Waits until the file in which a program's jobs record their runs has this many lines.
fn await_runs(program: &mut Process, runs: &Path, goal: usize) {
    wait_for(&format!("jobs in {}", runs.display()), || {
        assert!(program.ended().is_none(), "{}", program.output());
        (run_count(runs) >= goal).then_some(())
    });
}

fn run_count(runs: &Path) -> usize {
    std::fs::read_to_string(runs).map_or(0, |runs| runs.lines().count())
}
