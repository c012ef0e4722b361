//! Takes a backup while other faults hit. After the run, `restore.rs` compares the backup with the history.

use std::fs::File;

use super::{Area, Effect, Fault, Struck, Victim};
use crate::clock::wait_for;
use crate::cluster::Cluster;
use crate::problem::{Outcome, Problem};
use crate::programs::command;

/// The fault `backup`: runs `cairn-admin backup`.
pub(crate) struct Backup;

impl Fault for Backup {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn area(&self) -> Area {
        Area::Operation
    }

    fn lasts_ms(&self) -> (u64, u64) {
        (500, 2000)
    }

    fn check(&self, cluster: &Cluster) -> Outcome {
        cluster.expect_cairn()?;
        cluster.network.expect_processes()?;
        if cluster.admin().is_file() {
            Ok(())
        } else {
            Err(Problem("it takes cairn-admin beside the server".to_owned()))
        }
    }

    fn strike(&self, cluster: &mut Cluster, mut victim: Victim) -> Outcome<Struck> {
        let name = format!("{:x}", victim.random.below(u64::MAX));
        let (directory, log) = (cluster.directory.join("backups").join(name), cluster.directory.join("backups.log"));
        let open_log =
            || File::options().create(true).append(true).open(&log).map_err(|error| Problem::at(&log, &error));
        // A small backup is quick. With this delay, the other faults of the round begin before it, or during it.
        let delayed = format!("sleep 0.{}; exec \"$@\"", victim.random.below(10));
        let mut backup = command("sh");
        backup.args(["-c", &delayed, "sh"]).arg(cluster.admin()).arg("backup").arg(&directory);
        backup
            .args(["--from", &cluster.network.address(victim.replica).to_string()])
            .stdout(open_log()?)
            .stderr(open_log()?);
        let mut backup = backup.spawn().map_err(|error| Problem::with("a backup", &error))?;
        Ok(Struck::new(format!("a backup is taken through node {}", victim.replica), move |cluster| {
            if !wait_for(cluster.timeout, || backup.try_wait().is_ok_and(|status| status.is_some())) {
                drop(backup.kill().and_then(|()| backup.wait()));
                return Err(Problem(format!("a backup has not ended after {} s", cluster.timeout.as_secs())));
            }
            let is_complete = backup.wait().is_ok_and(|status| status.success());
            Ok(Effect { backup: is_complete.then_some(directory), ..Effect::new(is_complete, "it reported success") })
        }))
    }
}
