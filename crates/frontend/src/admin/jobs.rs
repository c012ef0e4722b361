//! Backups and imports that this node does for an operator, each in a process of its own.
//!
//! In a cluster the topology has a record of each job, and the node obeys these records: it stops a job whose record is
//! cancelled. If the node of a job fails, the leader of the metadata group restarts the job. A restarted import needs
//! the password of its source, which is never stored on disk. So all nodes keep the request in memory until the import
//! is over.

use std::cell::RefCell;
use std::io;

use admin_api::{ImportRequest, JobLogin, Question};
use config::{ImportFrom, ServerUrl, Settings};
use raft::Clock;
use resp::ErrorLine;
use topology::{Change, Mark, MigrationId, NodeId, Operation, OperationKind, OperationState, Topology};

use super::{ANSWER_WITHIN, CallResult, OVER, ask, changes, refused};
use crate::replication::roles::master_address;
use crate::service::Service;

/// How many jobs a node remembers.
const JOBS_MAX: usize = 32;

/// Starts job processes and checks the installed server binary, for the admin API.
pub trait Launcher {
    /// Starts a job. `master`: the address of the server that takes writes, if that is not this server.
    fn start(&self, spec: &JobSpec, master: Option<String>) -> io::Result<Box<dyn Job>>;
    /// Whether the configuration has a login that this node accepts, or none is needed.
    fn can_log_in(&self) -> bool;
    /// Whether another server binary has been installed since the start.
    fn is_replaced(&self) -> bool;
    /// Checks that the installed binary runs on this machine, and accepts the configuration.
    fn check(&self) -> io::Result<()>;
}

/// The process of a job. Dropping this value ends the process.
pub trait Job {
    /// Returns the job's last progress message and, once the job has ended, whether it succeeded.
    fn poll(&mut self) -> (String, Option<bool>);
}

/// What a job has to do.
pub enum JobSpec {
    /// Write a backup to `backup-dir`; with this login, if that of the configuration does not work.
    Backup(Option<JobLogin>),
    /// Copy the keys of another server.
    Import {
        /// The source server's address and credentials.
        source: ServerUrl,
        /// Whether the import replaces existing keys.
        replaces: bool,
    },
}

impl JobSpec {
    /// Builds the spec for `import`, or for a backup if `import` is `None`.
    pub(super) fn of(import: Option<&ImportRequest>, settings: &Settings) -> CallResult<Self> {
        match import.map(|request| (ImportFrom::parse(request.source.as_bytes()), request.replace)) {
            None if settings.backup_dir.is_empty() => {
                Err("ERR This node has no backup-dir: set that, or name a directory on your machine".into())
            }
            None => Ok(Self::Backup(None)),
            Some((Ok(ImportFrom::Server(source)), replaces)) => Ok(Self::Import { source, replaces }),
            Some((Err(why), _)) => Err(ErrorLine::err(why)),
            Some(_) => Err("ERR The source is written as redis://USER:PASSWORD@HOST:PORT".into()),
        }
    }
}

/// A job of this node.
struct LocalJob {
    record: Operation,
    /// `None` before the job has started, and when it is over.
    process: Option<Box<dyn Job>>,
    /// The temporary login that all nodes must accept while the process runs.
    login: Option<JobLogin>,
}

/// The backups and imports of this node, both running and recently finished.
pub(super) struct Jobs {
    pub(super) launcher: Box<dyn Launcher>,
    all: RefCell<Vec<LocalJob>>,
    /// The import requests that this node may have to restart, by job id, the newest last.
    imports: RefCell<Vec<(String, ImportRequest)>>,
}

impl Jobs {
    pub(super) fn new(launcher: Box<dyn Launcher>) -> Self {
        Self { launcher, all: RefCell::default(), imports: RefCell::default() }
    }

    /// Begins a job, and returns its id.
    pub(super) async fn begin(&self, node: &Service, spec: JobSpec) -> CallResult<String> {
        let kind = if matches!(spec, JobSpec::Backup(_)) { OperationKind::Backup } else { OperationKind::Import };
        if let Some(other) = self.all.borrow().iter().find(|job| job.record.kind == kind && !job.record.is_over()) {
            return Err(refused(topology::Refusal::OperationRuns(other.record.id)));
        }
        let (id, me, at_ms) =
            (control::new_migration_id(&node.control), NodeId(node.control.id().0), node.clock.wall_ms());
        let (state, note) = (OperationState::Running, String::new());
        // Add the job BEFORE the topology has its record: otherwise the node would take it for a job of an earlier
        // process.
        self.add(Operation { id, kind, node: me, work: 0, note, state, began_ms: at_ms, changed_ms: at_ms });
        if node.control.cluster().is_some() {
            let begun =
                changes::change(node, vec![Change::BeginOperation { id, kind, node: me, force: false, at_ms }], false)
                    .await;
            begun.inspect_err(|_| self.all.borrow_mut().retain(|job| job.record.id != id))?;
        }
        self.start(node, id, Ok(spec)).await;
        Ok(id.to_string())
    }

    pub(super) fn store_import(&self, id: String, request: ImportRequest) {
        let mut imports = self.imports.borrow_mut();
        if imports.len() >= JOBS_MAX {
            imports.remove(0);
        }
        imports.push((id, request));
    }

    fn add(&self, record: Operation) {
        let mut all = self.all.borrow_mut();
        if let Some(oldest) = all.iter().position(|job| job.record.is_over()).filter(|_| all.len() >= JOBS_MAX) {
            all.remove(oldest);
        }
        all.push(LocalJob { record, process: None, login: None });
    }

    async fn start(&self, node: &Service, id: MigrationId, mut spec: CallResult<JobSpec>) {
        let needs_login = matches!(spec, Ok(JobSpec::Backup(_))) && !self.launcher.can_log_in();
        let login = needs_login.then(|| draw_login(node));
        if let Some(login) = &login {
            admit(node, login.clone()).await;
            spec = Ok(JobSpec::Backup(Some(login.clone())));
        }
        let master = master_address(node).filter(|_| node.control.cluster().is_none());
        if let Some(job) = self.all.borrow_mut().iter_mut().find(|job| job.record.id == id && !job.record.is_over()) {
            job.login = login;
            match spec.and_then(|spec| self.launcher.start(&spec, master).map_err(ErrorLine::err)) {
                Ok(process) => job.process = Some(process),
                Err(why) => (job.record.state, job.record.note) = (OperationState::Failed, why.message().to_owned()),
            }
        }
    }

    pub(super) fn cancel(&self, id: &str) -> CallResult<()> {
        let mut all = self.all.borrow_mut();
        let job = all.iter_mut().find(|job| job.record.id.to_string() == id && !job.record.is_over()).ok_or(OVER)?;
        (job.record.state, job.process) = (OperationState::Cancelled, None);
        Ok(())
    }

    /// Lists the jobs in the admin API's format, for a server without a cluster.
    pub(super) fn shown(&self) -> Vec<admin_api::Operation> {
        let shown = |LocalJob { record, .. }: &LocalJob| admin_api::Operation {
            id: record.id.to_string(),
            kind: record.kind.name().to_owned(),
            state: record.state.name().to_owned(),
            note: record.note.clone(),
            began_ms: record.began_ms,
            ..admin_api::Operation::default()
        };
        self.all.borrow().iter().map(shown).collect()
    }

    /// Checks the processes of the jobs, and reconciles the jobs with their records in the topology.
    pub(super) async fn reconcile(&self, node: &Service) {
        for job in self.all.borrow_mut().iter_mut() {
            let Some((note, ended)) = job.process.as_mut().map(|process| process.poll()) else { continue };
            job.record.note = note;
            if let Some(has_succeeded) = ended {
                job.record.state = if has_succeeded { OperationState::Done } else { OperationState::Failed };
                job.process = None;
            }
        }
        let login = self.all.borrow().iter().filter(|job| job.process.is_some()).find_map(|job| job.login.clone());
        if let Some(login) = login {
            admit(node, login).await;
        }
        let Some(topology) = node.control.cluster().and_then(|cluster| cluster.topology()) else { return };
        for known in topology.operations().iter().filter(|known| known.kind.is_job()) {
            if let Some(change) = self.follow(node, &topology, known).await {
                // Ignore a failure: the next call of `reconcile` retries.
                let _ = control::change_topology(&node.control, vec![change]).await;
            }
        }
    }

    /// Starts, stops or takes over a job, as its record in the topology requires. Returns the change to propose for
    /// that record.
    async fn follow(&self, node: &Service, topology: &Topology, known: &Operation) -> Option<Change> {
        let (me, now_ms) = (NodeId(node.control.id().0), node.clock.wall_ms());
        if known.is_over() {
            self.imports.borrow_mut().retain(|(id, _)| *id != known.id.to_string());
        }
        if known.is_over() || known.node != me {
            self.all.borrow_mut().retain(|job| job.record.id != known.id);
            let routing_snapshot = node.routing_table.routing_snapshot();
            let has_failed = routing_snapshot
                .adapter
                .as_ref()?
                .view()
                .node(known.node)
                .is_some_and(|worker| worker.mark == Mark::Failed);
            let is_orphan = !known.is_over() && (has_failed || topology.node(known.node).is_none());
            let takes_over = is_orphan && node.control.cluster()?.meta()?.status().leads();
            return takes_over
                .then(|| Operation { node: me, ..known.clone() }.update(OperationState::Running, "", now_ms));
        }
        if node.is_serving() && self.all.borrow().iter().all(|job| job.record.id != known.id) {
            self.add(known.clone());
            let import = self.imports.borrow().iter().find(|(id, _)| *id == known.id.to_string()).cloned();
            let spec = match (known.kind, import) {
                (OperationKind::Backup, _) => JobSpec::of(None, &node.config.current()),
                (_, Some((_, request))) => JobSpec::of(Some(&request), &node.config.current()),
                (_, None) => Err("ERR the node that was copying has stopped: begin again with --replace".into()),
            };
            self.start(node, known.id, spec).await;
        }
        let all = self.all.borrow();
        let local = &all.iter().find(|job| job.record.id == known.id)?.record;
        Some(known.update(local.state, &local.note, now_ms))
            .filter(|update| *update != known.update(known.state, &known.note, now_ms))
    }
}

fn draw_login(node: &Service) -> JobLogin {
    let word = || format!("{:016x}", node.control.random.next_u64());
    JobLogin { user: format!("backup-{}", word()), password: [word(), word(), word(), word()].concat() }
}

/// Sends a backup's login to all nodes. If a node misses it, the backup reports that node's refusal.
async fn admit(node: &Service, login: JobLogin) {
    ask::<()>(node, |_| true, &Question::AdmitJob(login), ANSWER_WITHIN).await;
}
