//! Work with files on the operator's machine. `cairn-server` does it, as a client of the cluster.

use std::io;
use std::process::Command;

use api::Outcome;
use tonic::Status;

use super::{Done, Operator};

impl Operator {
    /// Runs `cairn-server` with these flags, then the address of a master, then the further ones.
    pub(super) async fn run_here(&mut self, flags: &[&str], further: &[String]) -> Done {
        let cluster = self.cluster().await?;
        let master = cluster.shards.iter().map(|shard| &shard.leader).find(|leader| !leader.is_empty());
        let master =
            master.ok_or_else(|| Status::failed_precondition("No shard has a leader: see `cairn-admin status`"))?;
        // Without the login that a URL may have.
        let shown: Vec<&str> = flags
            .iter()
            .map(|flag| flag.strip_prefix("redis://").and_then(|url| url.rsplit('@').next()).unwrap_or(flag))
            .collect();
        let step = format!("run cairn-server {} {master}", shown.join(" "));
        self.announce(&step);
        if !self.options.dry_run {
            let program = std::env::current_exe()?.with_file_name("cairn-server");
            let mut command = Command::new(&program);
            command.args(flags).arg(master).args(further);
            command.envs(self.options.user.iter().map(|user| ("CAIRN_MASTERUSER", user)));
            command.envs(self.options.password.iter().map(|password| ("CAIRN_MASTERAUTH", password)));
            if self.options.json {
                command.stdout(io::stderr());
            }
            let ended = command.status().map_err(|why| Status::not_found(format!("{}: {why}", program.display())))?;
            if !ended.success() {
                return Err(Status::aborted(format!("cairn-server has failed ({ended})")));
            }
        }
        self.conclude(&Outcome { steps: vec![step], operations: Vec::new() });
        Ok(())
    }
}
