//! Restores the backups of a run, and adds what they contain to its history.
//!
//! A backup has every write that was acknowledged before it began, and none that began after it ended. So the content of
//! a key counts as a read that lasted as long as the backup, and the checkers of the workloads judge that read.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::client::{Client, Place};
use crate::clock::Clock;
use crate::cluster::{Cluster, ending_with_this_process};
use crate::history::Operation;
use crate::plan::{CLIENTS_MAX, Plan};
use crate::problem::{Outcome, Problem};
use crate::programs::{command, run};
use crate::random::Random;
use crate::run::{Run, read_last};

/// The keys that clients have used from this long before a backup are read. Their late reads cover older keys.
const USED_BEFORE: Duration = Duration::from_secs(30);

/// A single server with the data of a backup. Dropping it kills the server, and removes its directory.
struct Restored(Child, PathBuf);

impl Restored {
    fn start(cluster: &Cluster, backup: &Path, port: u16) -> Outcome<Self> {
        let data = backup.with_extension("restored");
        run(command(cluster.admin()).arg("restore").arg(backup).arg("--dir").arg(&data))?;
        let mut server = ending_with_this_process(&cluster.program);
        server.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"]).arg(&data).stdout(Stdio::null());
        server.spawn().map(|child| Self(child, data)).map_err(|error| Problem::at(&cluster.program, &error))
    }
}

impl Drop for Restored {
    fn drop(&mut self) {
        // The server may have exited already.
        drop(self.0.kill().and_then(|()| self.0.wait()));
        drop(std::fs::remove_dir_all(&self.1));
    }
}

/// Reads each backup that has reported success. The nodes must have stopped, because the port of one is used.
pub(crate) fn read_backups(plan: &Plan, cluster: &Cluster, run: &mut Run) -> Outcome {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, cluster.network.address(0).port()));
    let workloads: Vec<_> = plan.workloads.iter().copied().filter(|workload| workload.reads_backups()).collect();
    let mut reads = Vec::new();
    for (strike, backup) in run.strikes.iter().filter_map(|strike| Some((strike, strike.effect.backup.as_ref()?))) {
        let failed = |Problem(why)| Problem::at(backup, &why);
        let _server = Restored::start(cluster, backup, address.port()).map_err(failed)?;
        let [first, end] = [strike.begun.saturating_sub(USED_BEFORE), strike.ended]
            .map(|time| run.history.partition_point(|used| used.sent < time));
        let mut client = Client::new(
            CLIENTS_MAX as usize + 1,
            Place::Backup,
            Clock::start(),
            vec![address],
            Random::new(plan.seed, 0),
        );
        read_last(&workloads, &run.history[first..end], &mut client, cluster.timeout).map_err(failed)?;
        let answered = client.into_operations().into_iter().filter(Operation::is_acknowledged);
        reads.extend(answered.map(|read| Operation { sent: strike.begun, done: strike.ended, ..read }));
    }
    run.history.extend(reads);
    run.history.sort_by_key(|operation| operation.sent);
    Ok(())
}
