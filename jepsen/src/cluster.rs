//! The nodes of a run: six processes or containers, which redis-cli joins into a cluster of three masters with one
//! replica each.
//!
//! This file starts and stops the nodes. `cluster/health.rs` queries them, `cluster/members.rs` adds and removes
//! them, `cluster/versions.rs` upgrades them, and `cluster/comparison.rs` compares their data.

mod comparison;
mod health;
mod members;
mod versions;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::clock::{Clock, wait_for};
use crate::network::{HOSTS, Network};
use crate::problem::{Outcome, Problem};
use crate::programs::{self, command, run};

/// The number of nodes of a new cluster.
pub(crate) const NODES: usize = 6;

/// Redis replaces a master after this time without an answer. Short, so that a short run sees it.
const REDIS_NODE_TIMEOUT_MS: &str = "1000";
/// A cluster that takes longer than this for something counts as slow.
const SLOW_AFTER: Duration = Duration::from_secs(20);
/// How many lines of a node's log a message shows.
const LOG_LINES_SHOWN: usize = 5;

/// The server software. Each kind needs other arguments and other health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Software {
    Cairn,
    /// Redis or Valkey.
    Redis,
}

/// The nodes under test. Dropping it stops them.
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) software: Software,
    /// The server, or the name of its image.
    pub(crate) program: PathBuf,
    /// The server of the previous release, and the nodes that run it.
    pub(crate) old_program: Option<PathBuf>,
    pub(crate) old_nodes: BTreeSet<usize>,
    /// Whether the other nodes start with `hold-formats`.
    pub(crate) holds_formats: bool,
    /// Where the logs and the data are.
    pub(crate) directory: PathBuf,
    /// How long the cluster may take to start or to recover.
    pub(crate) timeout: Duration,
    /// The nodes that belong to the cluster.
    pub(crate) members: Vec<usize>,
    /// The arguments and variables that faults have added for each node before the start.
    pub(crate) extras: [Extras; HOSTS],
    /// Set while the cluster is slow. Clients then back off, so that a busy machine has CPU time for the nodes.
    pub(crate) is_slow: Arc<AtomicBool>,
    /// `None` while a node does not run.
    processes: [Option<Child>; HOSTS],
}

/// Further arguments and variables of a node.
#[derive(Default)]
pub(crate) struct Extras {
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: Vec<(&'static str, PathBuf)>,
}

impl Cluster {
    /// A cluster whose nodes do not run yet.
    pub(crate) fn new(
        network: Network,
        software: Software,
        program: PathBuf,
        directory: PathBuf,
        timeout: Duration,
    ) -> Self {
        let (extras, is_slow, processes, old_nodes) = Default::default();
        Self {
            network,
            software,
            program,
            old_program: None,
            old_nodes,
            holds_formats: false,
            directory,
            timeout,
            members: (0..NODES).collect(),
            extras,
            is_slow,
            processes,
        }
    }

    /// The path of `cairn-admin`.
    pub(crate) fn admin(&self) -> PathBuf {
        self.program.with_file_name("cairn-admin")
    }

    /// Starts the nodes, forms the cluster and waits until it is healthy.
    pub(crate) fn start(&mut self) -> Outcome {
        (0..NODES).try_for_each(|node| self.spawn(node))?;
        self.wait_until("the nodes do not answer", |cluster| (0..NODES).try_for_each(|node| cluster.ping(node)))?;
        let mut create = command("timeout");
        create.arg(self.timeout.as_secs().to_string()).args(["redis-cli", "--cluster", "create"]);
        create.args((0..NODES).map(|node| self.network.address(node).to_string()));
        run(create.args(["--cluster-replicas", "1", "--cluster-yes"]))
            .map_err(|Problem(why)| Problem::with("redis-cli formed no cluster", &why))?;
        self.wait_until_whole()
    }

    /// Starts a node on the data that it has.
    pub(crate) fn spawn(&mut self, node: usize) -> Outcome {
        let log = self.log(node);
        let output = File::options().create(true).append(true).open(&log);
        let output = output.map_err(|error| Problem::at(&log, &error))?;
        let errors = output.try_clone().map_err(|error| Problem::at(&log, &error))?;
        let child = self.starter(node)?.stdout(output).stderr(errors).spawn();
        self.processes[node] = Some(child.map_err(|error| Problem::at(&self.program, &error))?);
        Ok(())
    }

    /// Sends a signal, if the node runs.
    pub(crate) fn signal(&self, node: usize, signal: Signal) -> Outcome {
        match (&self.processes[node], &self.network) {
            (None, _) => Ok(()),
            (Some(_), Network::Containers(containers)) => containers.signal(node, signal.as_raw()),
            (Some(child), _) => {
                kill_process(Pid::from_child(child), signal).map_err(|error| Problem::with("a signal", &error))
            }
        }
    }

    /// Sends a terminating signal to these nodes, and waits until they have exited. Fails if a node had already exited
    /// on its own, because a restart would hide that crash.
    pub(crate) fn end(&mut self, nodes: &[usize], signal: Signal) -> Outcome {
        self.expect_no_exit()?;
        nodes.iter().try_for_each(|&node| self.signal(node, signal))?;
        nodes.iter().filter_map(|&node| self.processes[node].as_ref()).for_each(end_tracer);
        for &node in nodes {
            if !wait_for(self.timeout, || self.take_exit(node).is_some() || self.processes[node].is_none()) {
                return Err(Problem(format!("node {node} has not ended after {} s", self.timeout.as_secs())));
            }
        }
        Ok(())
    }

    /// The exit status of a node, if it has exited since the last call.
    pub(crate) fn take_exit(&mut self, node: usize) -> Option<ExitStatus> {
        let status = self.processes[node].as_mut()?.try_wait().ok()??;
        self.processes[node] = None;
        Some(status)
    }

    /// The id of a node's process.
    pub(crate) fn process_id(&self, node: usize) -> Outcome<u32> {
        self.processes[node].as_ref().map(Child::id).ok_or_else(|| Problem(format!("node {node} does not run")))
    }

    /// Waits until `check` passes. Fails after the timeout, with `what` and the last error, or if a node exits on its
    /// own.
    pub(crate) fn wait_until(&mut self, what: &str, mut check: impl FnMut(&Self) -> Outcome) -> Outcome {
        let (mut running, mut last) = (Ok(()), Ok(()));
        let clock = Clock::start();
        wait_for(self.timeout, || {
            if clock.now() > SLOW_AFTER && !self.is_slow.swap(true, Ordering::Relaxed) {
                println!("{what} after {} s: clients hold back", SLOW_AFTER.as_secs());
            }
            running = self.expect_no_exit();
            last = check(self);
            running.is_err() || last.is_ok()
        });
        self.is_slow.store(false, Ordering::Relaxed);
        running?;
        last.map_err(|Problem(why)| Problem(format!("{what} after {} s: {why}", self.timeout.as_secs())))
    }

    /// The end of a node's log, on one line.
    pub(crate) fn last_words(&self, node: usize) -> String {
        let log = std::fs::read(self.log(node)).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join(" | ")
    }

    /// The directory that holds the data directory of a node, and on which a fault may mount a disk.
    pub(crate) fn disk(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{node}"))
    }

    /// The data directory of a node.
    pub(crate) fn data(&self, node: usize) -> PathBuf {
        self.disk(node).join("data")
    }

    /// Fails unless the server is Cairn.
    pub(crate) fn expect_cairn(&self) -> Outcome {
        if self.software == Software::Cairn { Ok(()) } else { Err(Problem("it takes Cairn".to_owned())) }
    }

    /// Fails unless the server is a build that reads this variable.
    pub(crate) fn expect_hook(&self, variable: &str) -> Outcome {
        self.network.expect_processes()?;
        let found = run(command("grep").args(["-q", "-F", variable]).arg(&self.program));
        found.map(drop).map_err(|_| Problem("it takes a Cairn that was built with debug assertions".to_owned()))
    }

    /// Kills all nodes that are processes.
    pub(crate) fn kill_all(&mut self) {
        // Both calls fail only if the process has already exited.
        self.processes.iter_mut().flatten().for_each(|process| drop(process.kill()));
        self.processes.iter_mut().filter_map(Option::take).for_each(|mut process| drop(process.wait()));
    }

    fn expect_no_exit(&mut self) -> Outcome {
        let Some((node, status)) = (0..HOSTS).find_map(|node| Some((node, self.take_exit(node)?))) else {
            return Ok(());
        };
        Err(Problem(format!("node {node} ended by itself, {status}: {}", self.last_words(node))))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{node}.log"))
    }

    fn starter(&self, node: usize) -> Outcome<Command> {
        let program = self.old_program.as_ref().filter(|_| self.old_nodes.contains(&node)).unwrap_or(&self.program);
        let mut command = match &self.network {
            Network::Containers(containers) => return containers.starter(node, &self.arguments(node)),
            Network::Namespaces(namespaces) => namespaces.command(node, program),
            Network::Loopback(_) => ending_with_this_process(program),
        };
        let data = self.data(node);
        std::fs::create_dir_all(&data).map_err(|error| Problem::at(&data, &error))?;
        command.args(self.arguments(node)).arg("--dir").arg(data).envs(self.extras[node].variables.iter().cloned());
        Ok(command)
    }

    fn arguments(&self, node: usize) -> Vec<String> {
        let address = self.network.address(node);
        let (host, port) = (address.ip().to_string(), address.port().to_string());
        let mut arguments = vec!["--port", &port, "--cluster-enabled", "yes"];
        match self.network {
            Network::Namespaces(_) => arguments.extend(["--bind", &host, "127.0.0.1", "--protected-mode", "no"]),
            Network::Loopback(_) => arguments.extend(["--bind", &host]),
            Network::Containers(_) => arguments.extend(["--cluster-announce-ip", &host, "--protected-mode", "no"]),
        }
        match self.software {
            // Nodes on different machines need a shared secret.
            Software::Cairn => arguments.extend(["--masterauth", "jepsen"]),
            Software::Redis => {
                arguments.extend(["--cluster-node-timeout", REDIS_NODE_TIMEOUT_MS, "--appendonly", "yes"]);
                // Otherwise the master waits 5 s for more replicas before it starts a full sync.
                arguments.extend(["--repl-diskless-sync-delay", "0"]);
            }
        }
        if self.holds_formats && !self.old_nodes.contains(&node) {
            arguments.extend(["--hold-formats", versions::PREVIOUS_RELEASE]);
        }
        arguments.into_iter().map(str::to_owned).chain(self.extras[node].arguments.iter().cloned()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
    }
}

/// Kills the strace that delays the syncs of a node. It would keep the node's threads from exiting.
fn end_tracer(node: &Child) {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap_or_default();
    let id = status.lines().find_map(|line| line.strip_prefix("TracerPid:")?.trim().parse().ok());
    if let Some(tracer) = id.and_then(Pid::from_raw) {
        // This fails only if strace has just exited.
        let _ = kill_process(tracer, Signal::KILL);
    }
}

/// A command whose process is killed when this process dies, even by SIGKILL. That needs util-linux.
pub(crate) fn ending_with_this_process(program: &Path) -> Command {
    let Ok(setpriv) = programs::find("setpriv", "util-linux") else { return command(program) };
    let mut command = command(setpriv);
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}
