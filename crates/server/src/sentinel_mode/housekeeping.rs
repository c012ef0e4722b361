//! All of a Sentinel's work on files: it rewrites the configuration file, runs the voter processes, and probes the disk.
//!
//! The work has a thread of its own, so a Sentinel whose disk hangs still answers its clients, and reports the fault.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use adapters::sentinel::{BAD_CONFIGURATION, FAILING_DISK};
use node::config::{Config, Sentinel, WatchedMaster};
use node::{NodeThread, OsThreads, Threads as _};
use sentinel::{Invitation, Watch};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::process::clock::SystemClock;
use crate::sentinel_mode::supervisor::{ENDS_WITHIN, Voters};

/// The pause between two rounds.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// The search for faults reads and syncs files, so it runs less often.
const FAULTS_EVERY_ROUNDS: u32 = 4;
/// A round that takes this long has met a disk that hangs.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// The kinds of faults, each with the name of the master that is told of it.
type Faults = Vec<(String, &'static str)>;

/// What the Sentinel knows at the beginning of a round.
struct Round {
    lines: Sentinel,
    invitations: Vec<(String, Invitation, WatchedMaster)>,
    seeks_faults: bool,
    done: oneshot::Sender<Option<Faults>>,
}

/// The Sentinel thread's handle of the housekeeping thread.
pub(super) struct Housekeeping {
    rounds: mpsc::Sender<Round>,
    ended: oneshot::Receiver<()>,
}

impl Housekeeping {
    /// Starts the thread. `home` is this Sentinel's directory, and `file` its configuration file.
    pub(super) fn start(config: &Config, home: &Path, file: Option<PathBuf>) -> io::Result<Self> {
        let (rounds, mut queue) = mpsc::channel(1);
        let (end, ended) = oneshot::channel();
        let mut worker = Worker {
            voters: Voters::new(home, config),
            config: config.clone(),
            probed: home.join("id"),
            file,
            written: String::new(),
        };
        let work = async move {
            while let Some(round) = queue.recv().await {
                worker.run(round);
            }
            worker.voters.stop().await;
            // The receiver may have given up.
            let _ = end.send(());
        };
        OsThreads::new(1, |_| ()).start(NodeThread::Housekeeping, Box::new(|| Box::pin(work)))?;
        Ok(Self { rounds, ended })
    }

    /// Has the thread follow the watch, and gives the watch the faults to report. Never returns.
    pub(super) async fn follow(&self, watch: &Watch<SystemClock>) {
        for number in (0..FAULTS_EVERY_ROUNDS).cycle() {
            tokio::time::sleep(POLL_EVERY).await;
            let (done, mut answer) = oneshot::channel();
            let round =
                Round { lines: watch.lines(), invitations: watch.invitations(), seeks_faults: number == 0, done };
            // Without the thread there is no answer either.
            drop(self.rounds.send(round).await);
            let answer = match timeout(STALLED_AFTER, &mut answer).await {
                Ok(answer) => answer,
                Err(_) => {
                    tracing::error!("the disk does not answer: this Sentinel could neither vote nor start again");
                    watch.set_voter_faults(of_disk(&watch.lines().masters).collect());
                    answer.await
                }
            };
            if let Ok(Some(faults)) = answer {
                watch.set_voter_faults(faults);
            }
        }
    }

    /// Stops the voter processes, and waits for them unless the disk hangs.
    pub(super) async fn stop(self) {
        drop(self.rounds);
        drop(timeout(ENDS_WITHIN + POLL_EVERY, self.ended).await);
    }
}

fn of_disk(watched: &[WatchedMaster]) -> impl Iterator<Item = (String, &'static str)> {
    watched.iter().map(|master| (master.name.clone(), FAILING_DISK))
}

/// The state of the housekeeping thread.
struct Worker {
    voters: Voters,
    config: Config,
    probed: PathBuf,
    file: Option<PathBuf>,
    /// The lines that the file was last compared with.
    written: String,
}

impl Worker {
    fn run(&mut self, Round { lines, invitations, seeks_faults, done }: Round) {
        self.maybe_rewrite_config(&lines);
        self.voters.maintain(&invitations, &lines.masters);
        // The Sentinel may be stopping.
        drop(done.send(seeks_faults.then(|| self.faults(&lines.masters))));
    }

    fn faults(&self, watched: &[WatchedMaster]) -> Faults {
        let mut faults = self.voters.faults(watched);
        let lost = crate::next_start::lost_masters(&self.config, watched);
        faults.extend(lost.iter().map(|master| (master.name.clone(), BAD_CONFIGURATION)));
        if storage::probe_disk(&self.probed).is_err() {
            faults.extend(of_disk(watched));
        }
        faults
    }

    /// Writes the `sentinel` lines into the file when they have changed, as Redis's Sentinel does.
    fn maybe_rewrite_config(&mut self, lines: &Sentinel) {
        let present = format!("{lines:?}");
        let Some(file) = self.file.as_ref().filter(|_| present != self.written) else { return };
        self.written = present;
        let write = || -> Result<(), String> {
            let original = fs::read(file).map_err(|why| why.to_string())?;
            let text = lines.rewritten(&original)?;
            if text == original {
                return Ok(());
            }
            node::config::replace(file, &text).map_err(|why| why.to_string())
        };
        if let Err(why) = write() {
            tracing::warn!(
                "{} is not kept up to date, so the next start knows only the addresses that it has now: {why}",
                file.display()
            );
        }
    }
}
