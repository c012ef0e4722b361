//! The command-line tool `cairn-admin`.
//!
//! This file takes the parsed command line (`arguments`) and calls a node through `connection`. These submodules do the
//! rest:
//!
//! - `show` formats the results as tables or JSON.
//! - `progress` follows an operation until it ends.
//! - `upgrade` restarts one node after the other, and `grow` adds shards and replicas.
//! - `local` runs a job that copies data (`jobs`) on this machine, and `meter` shows the job's progress.

mod arguments;
mod check;
mod connection;
mod grow;
mod jobs;
mod local;
mod log;
mod meter;
mod minority;
mod modules;
mod progress;
mod recover;
mod show;
mod tls_files;
mod upgrade;

use std::error::Error as _;
use std::io::{self, Write as _};
use std::process::ExitCode;

use admin_api::{
    CancelRequest, Cluster, ClusterRequest, Empty, ImportRequest, JoinRequest, MoveSlotsRequest, NodeRequest, Outcome,
    ReplaceRequest, SetRequest, SettingsRequest, UserRequest,
};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};
use serde::Serialize;
use tonic::{Code, Status};

use arguments::{Arguments, Change, Options, Query, Task};
use connection::Client;
pub use jobs::{
    Access, BackupArguments, ExistingKeys, ImportArguments, Job, JobContext, ListArguments, RecoverArguments,
    RestoreArguments, VerifyArguments,
};
pub use log::{LogCommand, LogShowArguments, LogSkipArguments, StoppedNodeArguments};
pub use meter::Meter;
pub use modules::{BuildArguments, ModuleCommand};
pub use tls_files::TlsFiles;

/// The exit codes other than 0 and clap's 2. The help text lists them.
const FAILED: u8 = 1;
const NO_ANSWER: u8 = 3;
const NOT_ALLOWED: u8 = 4;
const AT_RISK: u8 = 5;
const OUTAGE: u8 = 6;

type CliResult<T = ()> = Result<T, Status>;

/// Runs a job on this machine. Returns the lines of its result, or why it has failed.
pub type RunJob = fn(Job, JobContext) -> Result<Vec<String>, String>;

/// Parses and executes the command line of `cairn-admin`.
pub fn run(run_job: RunJob) -> ExitCode {
    let arguments = Arguments::try_parse().unwrap_or_else(|error| exit_without_passwords(&error));
    if let Some(flag) = arguments.unused_flag() {
        Arguments::command().error(ErrorKind::ArgumentConflict, format!("{flag} has no effect on this command")).exit();
    }
    let Arguments { options, task } = arguments;
    let is_json = options.json;
    let job = Job::of(&task, options.dry_run);
    let (names_no_port, is_recovery) = (job.is_some(), matches!(task, Task::Change(Change::Recover(_))));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.map_err(Status::from).and_then(|runtime| {
        let mut operator =
            runtime.block_on(async { connection::client(&options) }).map(|client| Operator { client, options })?;
        let Some(job) = job else { return runtime.block_on(Box::pin(operator.perform(task))) };
        let context = runtime.block_on(operator.context(&job))?;
        // Run the job outside the runtime, because a job blocks and starts its own runtimes.
        let is_header = matches!(job, Job::Module(ModuleCommand::Header));
        let is_listing = matches!(job, Job::Log(LogCommand::Show(_)));
        let lines = run_job(job, context).map_err(Status::aborted)?;
        if is_header {
            print_lines(&lines.concat())
        } else if is_listing {
            operator.print(&lines[..], |lines| lines.join("\n"))
        } else {
            operator.report(lines)
        }
        Ok(0)
    });
    ExitCode::from(done.unwrap_or_else(|why| {
        let message = pki::in_plain_words(why.message());
        if is_json {
            print_lines(&serde_json::json!({ "error": message }).to_string());
        }
        let hint = match why.code() {
            Code::Unauthenticated => "\nLog in with --user and CAIRNADMIN_PASSWORD.",
            // An error that has a `source()` is a transport error, and not a reply from a node.
            _ if why.source().is_some() && names_no_port => {
                "\nName a client port with --from or --into, or an admin-port with --host."
            }
            _ if why.source().is_some() => {
                "\n--host must name an admin-port. With tls-admin it needs --cacert, and perhaps --cert."
            }
            Code::Unavailable if is_recovery => {
                "\nIf the node has just started, try again. Otherwise stop it, and recover it with --config or --dir."
            }
            _ => "",
        };
        let _ = writeln!(io::stderr(), "cairn-admin: {message}{hint}");
        match why.code() {
            _ if why.source().is_some() => NO_ANSWER,
            Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded => NO_ANSWER,
            Code::Unauthenticated | Code::PermissionDenied => NOT_ALLOWED,
            _ => FAILED,
        }
    }))
}

/// Prints clap's help or error without passwords, and exits. Clap's error repeats the wrong argument, which may be a
/// URL with a password.
fn exit_without_passwords(error: &clap::Error) -> ! {
    if !error.use_stderr() {
        error.exit();
    }
    let mut text = error.render().to_string();
    for argument in std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()) {
        if let Some((login, _)) = argument.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')) {
            text = text.replace(&format!("{login}@"), "");
        }
    }
    let _ = write!(io::stderr(), "{text}");
    std::process::exit(error.exit_code())
}

/// Prints lines to standard output. The pipe may already be closed (`| head`).
fn print_lines(text: &str) {
    let _ = writeln!(io::stdout(), "{}", text.trim_end());
}

struct Operator {
    client: Client,
    options: Options,
}

impl Operator {
    /// Runs a task. Returns the exit code.
    async fn perform(&mut self, task: Task) -> CliResult<u8> {
        match task {
            Task::Query(query) => return self.query(query).await,
            Task::Change(change) => return self.change(change).await,
            Task::Completions { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Arguments::command(), "cairn-admin", &mut script);
                print_lines(&String::from_utf8_lossy(&script));
            }
            Task::Man { directory: Some(directory) } => clap_mangen::generate_to(Arguments::command(), directory)?,
            Task::Man { directory: None } => clap_mangen::Man::new(Arguments::command()).render(&mut io::stdout())?,
        }
        Ok(0)
    }

    async fn cluster(&mut self) -> CliResult<Cluster> {
        Ok(self.client.status(Empty {}).await?.into_inner())
    }

    /// Prints a result, as JSON or as text.
    fn print<T: Serialize + ?Sized>(&self, result: &T, text: impl FnOnce(&T) -> String) {
        print_lines(&if self.options.json { serde_json::json!(result).to_string() } else { text(result) });
    }

    /// Prints a status message. With `--json` it goes to standard error, because standard output holds only the result.
    fn print_status(&self, text: &str) {
        if self.options.json { drop(writeln!(io::stderr(), "{text}")) } else { print_lines(text) }
    }

    /// Runs a read-only command. Returns the exit code.
    async fn query(&mut self, query: Query) -> CliResult<u8> {
        let mut client = self.client.clone();
        let mut cluster = async || client.status(Empty {}).await.map(tonic::Response::into_inner);
        match query {
            Query::Status => {
                let cluster = cluster().await?;
                let cluster = self.find_majority(&cluster).await?.unwrap_or(cluster);
                self.print(&cluster, show::status);
                return Ok(cluster.problems.first().map_or(0, |worst| if worst.is_outage { OUTAGE } else { AT_RISK }));
            }
            Query::OkToStop { node } => return self.ok_to_stop(&cluster().await?, node.as_deref()),
            Query::Check => return self.check().await,
            Query::Nodes => self.print(&cluster().await?.nodes[..], show::nodes),
            Query::Shards => self.print(&cluster().await?.shards[..], show::shards),
            Query::Operations => {
                let cluster = cluster().await?;
                self.print(&cluster.operations[..], show::operations);
                cluster.check_current().map_err(Status::unavailable)?;
            }
            Query::Follow { operation } => {
                let cluster = cluster().await?;
                let unknown =
                    |why| cluster.check_current().map_or_else(Status::unavailable, |()| Status::not_found(why));
                let operations = vec![cluster.operation(&operation).map_err(unknown)?.id.clone()];
                self.finish(Outcome { operations, ..Outcome::default() }).await?;
            }
            Query::Events { follow: false } => {
                admin_api::events(None, &cluster().await?).iter().for_each(|event| self.print(event, show::event))
            }
            Query::Events { follow: true } => {
                let mut events = client.events(Empty {}).await?.into_inner();
                while let Some(event) = events.message().await? {
                    self.print(&event, show::event);
                }
            }
            Query::History => {
                let now_ms = cluster().await?.time_ms;
                let timeline = client.history(admin_api::HistoryRequest::default()).await?.into_inner();
                timeline.events.iter().for_each(|event| self.print(event, |event| show::past_event(event, now_ms)));
            }
            Query::Activity => self.print(client.activity(Empty {}).await?.get_ref(), show::activity),
            Query::HotKeys(search) => self.print(client.hot_keys(search.request()).await?.get_ref(), show::hot_keys),
            Query::BigKeys(search) => self.print(client.big_keys(search.request()).await?.get_ref(), show::big_keys),
            Query::Users => self.print(&client.users(Empty {}).await?.get_ref().users, |users| users.join("\n")),
            Query::Settings { pattern } => {
                self.print(&client.settings(SettingsRequest { pattern }).await?.get_ref().settings[..], show::settings)
            }
        }
        Ok(0)
    }

    /// Says whether a node may stop; by default the node that has answered. Returns the exit code.
    fn ok_to_stop(&self, cluster: &Cluster, name: Option<&str>) -> CliResult<u8> {
        let node = match name {
            Some(name) => cluster.node(name).map_err(Status::not_found)?,
            // A failed node may have the same address.
            None => (cluster.nodes.iter().find(|node| node.answers && node.address == cluster.answered_by))
                .ok_or_else(|| Status::unavailable(format!("{} is too busy to report", cluster.answered_by)))?,
        };
        let reasons = admin_api::reasons_not_to_stop(cluster, node);
        let result = serde_json::json!({ "node": node.address, "ok": reasons.is_empty(), "reasons": reasons });
        self.print(&result, |_| match &reasons[..] {
            [] => format!("OK: {} may stop{}", node.address, show::notes_on(node)),
            _ => format!("NO: {} must keep running\n- {}", node.address, reasons.join("\n- ")),
        });
        Ok(if reasons.is_empty() { 0 } else { AT_RISK })
    }

    /// Goes on to the next host while the node that is about to leave answers.
    async fn connect_to_other_than(&mut self, node: &str) -> CliResult {
        for _ in 0..self.options.host.len() {
            let cluster = self.cluster().await?;
            if !cluster.node(node).is_ok_and(|leaving| leaving.answers && leaving.address == cluster.answered_by) {
                return Ok(());
            }
            self.options.host.rotate_left(1);
            self.client = connection::client(&self.options)?;
        }
        Err(Status::failed_precondition("A node that is leaving cannot report the result: ask another one with --host"))
    }

    /// Makes a change. Returns the exit code.
    async fn change(&mut self, change: Change) -> CliResult<u8> {
        if let Change::Remove { node } | Change::Replace { node, .. } = &change {
            self.connect_to_other_than(node).await?;
        }
        let (client, Options { dry_run, force, .. }) = (&mut self.client, self.options.clone());
        let about = |node| NodeRequest { dry_run, node, force, ..NodeRequest::default() };
        let outcome = match change {
            Change::Join { address, replica_of } => {
                client.join(JoinRequest { dry_run, address, replica_of: replica_of.unwrap_or_default() }).await
            }
            Change::Drain { node } => client.drain(about(node)).await,
            Change::Remove { node } => client.remove(about(node)).await,
            Change::Replace { node, by } => client.replace(ReplaceRequest { dry_run, node, by }).await,
            Change::Resync { node } => return self.resync(about(node)).await.map(|()| 0),
            Change::Failover(failover) => {
                let (node, role) = failover.node_and_role();
                client.failover(NodeRequest { role: role.to_owned(), ..about(node) }).await
            }
            Change::Recover(RecoverArguments { node, allow_empty, .. }) => {
                return self.recover(NodeRequest { allow_empty, ..about(node.unwrap_or_default()) }).await;
            }
            Change::Move { slots, to } => client.move_slots(MoveSlotsRequest { dry_run, slots, to }).await,
            Change::Rebalance => client.rebalance(ClusterRequest { dry_run }).await,
            Change::Cancel { operation } => client.cancel(CancelRequest { dry_run, operation }).await,
            Change::SetUser { name, rules } => client.set_user(UserRequest { dry_run, name, rules }).await,
            Change::DeleteUser { name } => client.delete_user(UserRequest { dry_run, name, rules: Vec::new() }).await,
            Change::Set { name, value, save } => client.set(SetRequest { dry_run, name, value, save }).await,
            Change::Grow(grow) => return self.grow(&grow).await.map(|()| 0),
            Change::Upgrade(upgrade) => return self.upgrade(&upgrade).await.map(|()| 0),
            Change::Backup(BackupArguments { directory: None, further, .. }) if further.is_empty() => {
                client.backup(ClusterRequest { dry_run }).await
            }
            Change::Import(mut import) if import.runs_on_node() => {
                client
                    .import(ImportRequest {
                        dry_run,
                        source: import.sources.remove(0),
                        replace: import.existing.replace,
                    })
                    .await
            }
            other => return self.run_server(other).await.map(|()| 0),
        };
        self.finish_with_code(outcome?.into_inner()).await
    }

    async fn finish_with_code(&mut self, outcome: Outcome) -> CliResult<u8> {
        let code = if outcome.skipped_nodes.is_empty() { 0 } else { AT_RISK };
        self.finish(outcome).await.map(|()| code)
    }

    /// Prints the steps of a call's outcome, and waits for the operations that the call has started.
    async fn announce_and_follow(&mut self, outcome: &Outcome) -> CliResult {
        outcome.steps.iter().for_each(|step| self.announce(step));
        if !self.options.no_wait {
            for id in &outcome.operations {
                self.follow(id).await?;
            }
        }
        Ok(())
    }

    async fn finish(&mut self, outcome: Outcome) -> CliResult {
        self.announce_and_follow(&outcome).await?;
        self.conclude(&outcome);
        Ok(())
    }

    fn announce(&self, step: &str) {
        self.print_status(&format!("{}{step}", if self.options.dry_run { "would " } else { "" }));
    }

    fn conclude(&self, outcome: &Outcome) {
        self.print(outcome, |outcome| match &outcome.operations[..] {
            [] if outcome.steps.is_empty() => "There is nothing to do.".to_owned(),
            _ if self.options.dry_run => "Nothing was changed.".to_owned(),
            _ if !outcome.skipped_nodes.is_empty() => {
                format!("NOT done on {}: repeat the command when it answers.", outcome.skipped_nodes.join(" and "))
            }
            running @ [_, ..] if self.options.no_wait => {
                let hint = |id: &String| {
                    format!("The operation continues: `cairn-admin follow {}`\n", admin_api::short_id(id))
                };
                running.iter().map(hint).collect()
            }
            _ => "Done.".to_owned(),
        });
    }
}
