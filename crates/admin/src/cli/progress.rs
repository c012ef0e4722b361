//! Shows the progress of an operation until it ends: as a bar on a terminal, and as plain lines in a log.

use std::time::Duration;

use admin_api::{Cluster, short_id};
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{CliResult, Operator, show};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// Waiting for an operation fails if no node responds for this long. The operation itself continues.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// A shorter wait is not announced.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(2);

fn is_denial(why: &Status) -> bool {
    matches!(why.code(), Code::Unauthenticated | Code::PermissionDenied)
}

impl Operator {
    /// Polls the cluster status until `check` accepts it, even while nodes restart. The error of `check` says what is
    /// missing.
    pub(super) async fn until<T>(
        &mut self,
        timeout: Duration,
        check: impl Fn(&Cluster) -> Result<T, String>,
    ) -> CliResult<T> {
        let end = Instant::now() + timeout;
        loop {
            tokio::time::sleep(POLL_EVERY).await;
            match self.cluster().await.and_then(|cluster| check(&cluster).map_err(Status::aborted)) {
                Err(why) if is_denial(&why) => return Err(why),
                Err(_) if Instant::now() < end => (),
                done => return done,
            }
        }
    }

    /// Like [`Operator::until`], and prints what is missing whenever that changes.
    pub(super) async fn announce_until<T>(
        &mut self,
        timeout: Duration,
        check: impl Fn(&Cluster) -> Result<T, String>,
    ) -> CliResult<T> {
        let (end, mut announced) = (Instant::now() + timeout, String::new());
        loop {
            match self.until(ANNOUNCE_AFTER.min(timeout), &check).await {
                Err(why) if is_denial(&why) || Instant::now() >= end => return Err(why),
                Err(why) if why.message() != announced => {
                    why.message().clone_into(&mut announced);
                    self.print_status(&format!("waiting: {announced}"));
                }
                Err(_) => (),
                done => return done,
            }
        }
    }

    /// Waits until the operation ends. Returns an error if the operation fails or is cancelled.
    pub(super) async fn follow(&mut self, id: &str) -> CliResult {
        let style = ProgressStyle::with_template("{spinner} {bar:24} {wide_msg}").expect("the template is valid");
        let (bar, mut last_line) = (ProgressBar::new(1).with_style(style), String::new());
        loop {
            let operation = self.until(SILENCE_MAX, |cluster| cluster.operation(id).cloned()).await?;
            let line = format!("{} ({}): {}", operation.title(), short_id(id), show::progress(&operation));
            if !operation.is_running() {
                bar.finish_and_clear();
                return (operation.state == "done")
                    .then(|| self.print_status(&line))
                    .ok_or_else(|| Status::aborted(line));
            }
            if bar.is_hidden() && line != last_line {
                self.print_status(&line);
            }
            bar.set_length(operation.total.max(1));
            bar.set_position(operation.done);
            bar.set_message(line.clone());
            last_line = line;
        }
    }
}
