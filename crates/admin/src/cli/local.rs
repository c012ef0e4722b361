//! Runs a job on the operator's machine: finds the node that the job connects to, and prints the result.

use std::io;
use std::process::Command;

use admin_api::{Outcome, SettingsRequest};
use tonic::Status;

use super::arguments::{Change, Task};
use super::jobs::{Access, Job, JobContext};
use super::{CliResult, ModuleCommand, Operator};

impl Job {
    /// Returns the local job that a command line asks for; `None` if a node or `cairn-server` does the work. The dry
    /// run of an import is always a local job, because a node would check nothing.
    pub(super) fn of(task: &Task, is_dry_run: bool) -> Option<Self> {
        let Task::Change(change) = task else { return None };
        match change {
            Change::Backup(backup) if backup.directory.is_some() && backup.further.is_empty() => {
                Some(Self::Backup(backup.clone()))
            }
            Change::Module(command) => Some(Self::Module(command.clone())),
            Change::Log(command) => Some(Self::Log(command.clone())),
            Change::Backups(list) => Some(Self::List(list.clone())),
            Change::Verify(verify) => Some(Self::Verify(verify.clone())),
            Change::Restore(restore) if restore.further.is_empty() => Some(Self::Restore(restore.clone())),
            Change::Import(import) if import.further.is_empty() && (is_dry_run || !import.runs_on_node()) => {
                Some(Self::Import(import.clone()))
            }
            Change::Recover(recover) if recover.dir.is_some() || recover.config.is_some() => {
                Some(Self::Recover(recover.clone()))
            }
            _ => None,
        }
    }
}

impl Operator {
    /// Builds the job's context from the options. If the job needs a client port and the command line names none, asks
    /// the node of `--host` for one.
    pub(super) async fn context(&mut self, job: &Job) -> CliResult<JobContext> {
        let named = match job {
            Job::Backup(backup) => Some(&backup.from),
            Job::Restore(restore) if restore.is_into_running() => Some(&restore.into),
            Job::Import(import) => Some(&import.into),
            Job::Module(ModuleCommand::Load { into, .. }) => Some(into),
            Job::Module(_) | Job::Restore(_) | Job::List(_) | Job::Verify(_) | Job::Recover(_) | Job::Log(_) => None,
        };
        let url = match named {
            Some(Some(url)) => Some(url.clone()),
            Some(None) => Some(self.master_url().await?),
            None => None,
        };
        let options = &self.options;
        let access = |url| Access {
            url,
            user: options.user.clone(),
            password: options.password.clone(),
            tls: options.tls_files(),
        };
        Ok(JobContext { cairn: url.map(access), is_dry_run: options.dry_run, is_forced: options.force })
    }

    /// Asks the cluster for the client address of any master.
    async fn master(&mut self) -> CliResult<String> {
        let leaders = self.cluster().await?.shards.into_iter().map(|shard| shard.leader);
        let master = leaders.into_iter().find(|leader| !leader.is_empty());
        master.ok_or_else(|| Status::failed_precondition("No shard has a leader: see `cairn-admin status`"))
    }

    /// Builds the URL of any master. The URL uses the master's `tls-port` if it has one and the operator uses TLS.
    async fn master_url(&mut self) -> CliResult<String> {
        let master = self.master().await?;
        if self.options.cacert.is_some() {
            let settings =
                self.client.settings(SettingsRequest { pattern: "tls-port".to_owned() }).await?.into_inner().settings;
            let own = settings.iter().find(|setting| setting.nodes.is_empty() || setting.nodes.contains(&master));
            if let Some(port) = own.map(|setting| &setting.value).filter(|port| *port != "0") {
                return Ok(format!("rediss://{}", hostport::with_port(&master, port)));
            }
        }
        Ok(format!("redis://{master}"))
    }

    /// Prints what a job has done.
    pub(super) fn report(&self, steps: Vec<String>) {
        steps.iter().for_each(|step| self.print_status(step));
        self.conclude(&Outcome { steps, ..Outcome::default() });
    }

    /// Handles flags after `--`: runs `cairn-server` with these flags and the address of a master.
    pub(super) async fn run_server(&mut self, change: Change) -> CliResult {
        let (flags, further) = server_flags(&change)
            .ok_or_else(|| Status::invalid_argument("Flags behind -- need one directory or source"))?;
        let master = self.master().await?;
        // Show the flags without the credentials that a URL may contain.
        let shown: Vec<&str> = flags
            .iter()
            .map(|flag| if flag.contains(":/") { flag.rsplit('@').next().unwrap_or(flag) } else { flag })
            .collect();
        let step = format!("run cairn-server {} {master}", shown.join(" "));
        self.announce(&step);
        if !self.options.dry_run {
            let binary = std::env::current_exe()?.with_file_name("cairn-server");
            let mut command = Command::new(&binary);
            command.args(flags).arg(master).args(further);
            command.envs(self.options.user.iter().map(|user| ("CAIRN_MASTERUSER", user)));
            command.envs(self.options.password.iter().map(|password| ("CAIRN_MASTERAUTH", password)));
            if self.options.json {
                command.stdout(io::stderr());
            }
            let ended = command.status().map_err(|why| Status::not_found(format!("{}: {why}", binary.display())))?;
            if !ended.success() {
                return Err(Status::aborted(format!("cairn-server has failed ({ended})")));
            }
        }
        self.conclude(&Outcome { steps: vec![step], ..Outcome::default() });
        Ok(())
    }
}

/// Builds the flags for `cairn-server`. Returns those that come before the master's address, and those that come after
/// it.
fn server_flags(change: &Change) -> Option<(Vec<&str>, &[String])> {
    match change {
        Change::Backup(backup) => {
            Some((vec!["--backup", backup.directory.as_ref()?.to_str()?, "--from"], &backup.further))
        }
        Change::Restore(restore) if restore.directories.len() == 1 => {
            Some((vec!["--restore", restore.directories[0].to_str()?, "--into"], &restore.further))
        }
        Change::Import(import) if import.sources.len() == 1 => {
            let replace = if import.existing.replace { "yes" } else { "no" };
            Some((vec!["--import", &import.sources[0], "--replace", replace, "--to"], &import.further))
        }
        _ => None,
    }
}
