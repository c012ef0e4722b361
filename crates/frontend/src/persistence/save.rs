//! SAVE, BGSAVE and the directive `save`: write the data of the node's shard as an RDB file.
//!
//! The data is durable without the RDB file, because the log has every write. The RDB file serves to move data to other
//! servers, and for tools and conventional Redis backups.
//!
//! A connection, or the task of the directive `save`, freezes the data, which copies nothing. A separate thread then
//! encodes the data in chunks, writes them to a new file, syncs the file, and gives the file its final name. One file
//! is written at a time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use platform::{CreateFile, NewFile};
use raft::Clock;
use rdb::{FileContents, FileOptions, FileWriter};
use tokio::sync::oneshot;

use crate::persistence::field_ttls;
use crate::persistence::save_status::RunningSave;
use crate::service::Service;

/// The size of the chunks in which the RDB file is encoded and written.
const CHUNK_BYTES: usize = 1 << 20;
/// How often the node checks whether a save point of `save` is reached.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How long after a failed save the save points may trigger the next one. // redis: server.h CONFIG_BGSAVE_RETRY_DELAY
const RETRY_AFTER_MS: u64 = 5000;

const CANCELLED: &str = "the background save was cancelled";

impl Service {
    /// Writes the RDB file, and waits until it is complete.
    ///
    /// # Errors
    /// If the file was not written. The old file is still there.
    pub(crate) async fn save_file(&self) -> io::Result<()> {
        let begun = self.persistence.saving.begin(self.clock.wall_ms())?;
        self.write_file(begun).await
    }

    /// As [`Self::save_file`], for a save that is already marked as running.
    pub(crate) async fn write_file(&self, begun: RunningSave) -> io::Result<()> {
        let replica = self.control.home();
        let contents = {
            let data = replica.shard.data.read().await;
            FileContents::of(&data.keyspace, &data.scripts.functions.payload)
        };
        let (revision, settings) = (contents.revision(), self.config.current());
        let options = self.file_options(&settings);
        if contents.has_field_ttls() {
            field_ttls::log_limits(&settings.files.dump, options.field_ttls);
        }
        let (create, name, clock) =
            (Arc::clone(&self.persistence.saving.create), settings.files.dump.clone(), self.clock.clone());
        let free_bytes_min = replica.shard.next_snapshots_bytes();
        let target = self.persistence.saving.stream_target(name.clone(), settings.files.has_redis_field_ttls);
        let (done, written) = oneshot::channel();
        let view = self.stats.memory.open_view();
        let started = self.persistence.saving.threads.submit(Box::new(move || {
            Box::pin(async move {
                let writer = target.writer(contents, &options);
                target.report_file(&writer);
                let outcome = write(&*create, &name, writer, free_bytes_min, &begun.is_cancelled);
                begun.end(clock.wall_ms(), outcome.is_ok().then_some(revision));
                // The caller may have stopped waiting.
                drop((view, done.send(outcome)));
            })
        }));
        let outcome = match started {
            Ok(()) => written.await.unwrap_or_else(|_| Err(io::Error::other("the node is stopping"))),
            Err(not_started) => Err(not_started),
        };
        let outcome =
            outcome.map_err(|why| io::Error::other(format!("{} was not written: {why}", settings.files.dump)));
        match &outcome {
            Ok(keys) => tracing::info!(keys, "DB saved on disk: {}", settings.files.dump),
            Err(why) => tracing::warn!("{why}"),
        }
        outcome.map(drop)
    }

    /// Writes the data of any replica as an RDB file with this name. It does not count as a save.
    pub(crate) async fn save_copy(
        &self,
        replica: &shard::Replica,
        name: String,
        create: Arc<CreateFile>,
    ) -> io::Result<()> {
        let contents = {
            let data = replica.shard.data.read().await;
            FileContents::of(&data.keyspace, &data.scripts.functions.payload)
        };
        let (settings, saving) = (self.config.current(), &self.persistence.saving);
        let options = self.file_options(&settings);
        let target = saving.stream_target(name.clone(), settings.files.has_redis_field_ttls);
        let free_bytes_min = replica.shard.next_snapshots_bytes();
        let (done, written) = oneshot::channel();
        let view = self.stats.memory.open_view();
        saving.threads.submit(Box::new(move || {
            let writer = target.writer(contents, &options);
            let outcome = write(&*create, &name, writer, free_bytes_min, &AtomicBool::new(false));
            drop(view);
            Box::pin(async { drop(done.send(outcome)) })
        }))?;
        written.await.unwrap_or_else(|_| Err(io::Error::other("the node is stopping"))).map(drop)
    }

    fn file_options(&self, settings: &config::Settings) -> FileOptions {
        FileOptions {
            compresses: settings.files.is_compressed,
            has_checksum: settings.files.has_checksum,
            field_ttls: field_ttls::of_files(settings),
            about: self.rdb_aux_fields(),
        }
    }

    /// The auxiliary fields of the RDB file, which describe the server that wrote it.
    pub(crate) fn rdb_aux_fields(&self) -> Vec<(&'static str, String)> {
        let seconds = self.clock.wall_ms() / 1000;
        vec![
            ("redis-ver", self.config.current().redis_version.clone()),
            ("redis-bits", usize::BITS.to_string()),
            ("ctime", seconds.to_string()),
            ("used-mem", self.memory_usage().used_bytes().to_string()),
            ("aof-base", "0".to_owned()),
        ]
    }

    /// When the newest RDB file was completed, in Unix seconds. If none was written yet, this is the start time of the
    /// process.
    pub(crate) fn last_save_seconds(&self) -> u64 {
        self.persistence.saving.state().saved_ms.max(self.process.started_ms) / 1000
    }

    /// How many changes were made since the newest RDB file was saved.
    pub(crate) fn changes_since_save(&self) -> u64 {
        let revision = self.control.home().shard.applied.revision();
        revision.saturating_sub(self.persistence.saving.state().saved_revision)
    }

    /// Writes the RDB file whenever a save point of the directive `save` is reached. Runs as long as the node does.
    pub(crate) async fn follow_save_points(self: Arc<Self>) {
        if !self.control.becomes_ready().await {
            return;
        }
        loop {
            let changed = self.persistence.saving.points_changed.notified();
            let points = self.config.current().save.clone();
            if points.is_empty() {
                changed.await;
                continue;
            }
            drop(tokio::time::timeout(POLL_EVERY, changed).await);
            if self.is_save_due(&points) {
                // `save_file` logs its own failure.
                drop(self.save_file().await);
            }
        }
    }

    /// Whether a save point is reached and a save may start now. // redis: server.c serverCron
    fn is_save_due(&self, points: &[(u64, u64)]) -> bool {
        let (state, now_ms, changes) =
            (self.persistence.saving.state(), self.clock.wall_ms(), self.changes_since_save());
        let seconds = (now_ms / 1000).saturating_sub(self.last_save_seconds());
        let may_try = state.failed_ms.is_none_or(|failed_ms| now_ms.saturating_sub(failed_ms) > RETRY_AFTER_MS);
        let is_due = |point: &(u64, u64)| changes >= point.1.max(1) && seconds > point.0;
        state.running_since_ms().is_none() && may_try && self.has_data_to_save() && points.iter().any(is_due)
    }

    pub(crate) fn has_data_to_save(&self) -> bool {
        self.is_serving() && !self.has_wrong_data()
    }

    /// Whether a check has fenced the replica that a save would write. A backup job must not copy that data.
    pub(crate) fn has_wrong_data(&self) -> bool {
        let home = self.control.home();
        home.shard.checks.is_fenced() && !home.leads()
    }
}

/// Writes an RDB file, and returns its number of keys. Fails rather than leave less than `free_bytes_min` of disk
/// space.
fn write(
    create: &CreateFile,
    name: &str,
    mut writer: FileWriter,
    free_bytes_min: u64,
    is_cancelled: &AtomicBool,
) -> io::Result<u64> {
    let mut file: Box<dyn NewFile> = create(name)?;
    while let Some(chunk) = writer.next_chunk(CHUNK_BYTES) {
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other(CANCELLED));
        }
        file.write_all(&chunk)?;
    }
    file.keep(free_bytes_min)?;
    Ok(writer.key_count())
}
