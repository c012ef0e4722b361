//! Gives the node its spill file, and restarts the server if that file cannot be read.
//!
//! A command cannot go on without its value, and must not fail on one replica only. The file is only a cache, so a
//! restart loses nothing: the replicas load themselves from their snapshots and their logs.
//!
//! While the file cannot be written, values stay in memory. A command that adds no data, such as HDEL, still loads
//! more of them. So once the memory is used up, apply waits for the disk, as the log does.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::anyhow;
use node::config::Config;
use node::{Replay, SpillStats, SpillStore, SpilledBytes};
use storage::{SpillFile, SpilledValue};

use crate::process::{allocator, memory_limit, restart};

const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The configuration that a restart keeps; a tool has none. A reference in each cold value would cost memory.
static CONFIG: OnceLock<Config> = OnceLock::new();
/// The file in the data directory.
static FILE: OnceLock<Arc<SpillFile>> = OnceLock::new();

struct Store {
    file: Arc<SpillFile>,
    was_in_use: bool,
    is_failing: AtomicBool,
}

struct Stored(SpilledValue);

/// Opens the store in a data directory that this process has locked.
pub(crate) fn open(config: &Config) -> Arc<dyn SpillStore> {
    let (file, was_in_use) = SpillFile::open(Path::new(&config.current().dir));
    CONFIG.get_or_init(|| config.clone());
    FILE.get_or_init(|| Arc::clone(&file));
    Arc::new(Store { file, was_in_use, is_failing: AtomicBool::new(false) })
}

/// Frees what the node has not needed of the previous process's file. Warns if values are cold although no limit is set.
pub(crate) fn after_loading(config: &Config) {
    let Some(file) = FILE.get() else { return };
    if let Err(why) = file.release_unused() {
        tracing::warn!("{} cannot be deleted: {why}", file.path().display());
    }
    if file.write_count() > 0 && config.current().resident_bytes_max == 0 {
        tracing::warn!(
            "a part of the data stays on the disk until it is used: set maxmemory-resident, or if all data fits into \
             the memory, delete {} before the next start",
            file.path().display()
        );
    }
}

/// Lets a tool rebuild a shard that is larger than its memory. It keeps a quarter of that memory for the data.
pub(crate) fn limit_memory(replay: &Replay) {
    let path = std::env::temp_dir().join(format!("cairn-spill-{}", std::process::id()));
    // Without the file the replay only needs more memory.
    if let Some((file, allowed_bytes)) = SpillFile::temporary(path).ok().zip(allocator::job_bytes()) {
        let store = Store { file, was_in_use: false, is_failing: AtomicBool::new(false) };
        replay.spill_beyond(allowed_bytes / 4, Arc::new(store));
    }
}

impl SpillStore for Store {
    fn write(&self, bytes: &[u8]) -> Option<Box<dyn SpilledBytes>> {
        Some(Box::new(Stored(self.file.write(bytes)?)))
    }

    fn flush(&self) -> bool {
        let (flushed, path) = (flush_or_wait(&self.file), self.file.path().display());
        match (&flushed, self.is_failing.swap(flushed.is_err(), Relaxed)) {
            (Err(why), false) => tracing::error!("{path} cannot be written, so the data cannot grow: {why}"),
            (Ok(()), true) => tracing::info!("{path} can be written again"),
            _ => (),
        }
        flushed.is_ok()
    }

    fn compact(&self) -> bool {
        self.file.compact().unwrap_or_else(|why| start_again(&self.file, &why))
    }

    fn was_in_use(&self) -> bool {
        self.was_in_use
    }

    fn stats(&self) -> SpillStats {
        let (read_count, read_ns) = self.file.reads();
        SpillStats { file_bytes: self.file.length_bytes(), write_count: self.file.write_count(), read_count, read_ns }
    }
}

impl SpilledBytes for Stored {
    fn read(&self) -> Vec<u8> {
        node::check_load_timeout();
        self.0.read().unwrap_or_else(|why| start_again(self.0.file(), &why))
    }

    fn read_in_sequence(&self) -> Vec<u8> {
        self.0.read_neighbours_ahead();
        self.read()
    }

    fn read_ahead(&self) {
        self.0.read_ahead();
    }

    fn write_beside(&self, bytes: &[u8]) -> Option<Box<dyn SpilledBytes>> {
        // The apply thread flushes again after its job, and reports a failure.
        flush_or_wait(self.0.file()).ok()?;
        Some(Box::new(Self(self.0.file().write(bytes)?)))
    }
}

/// Flushes the file. If that fails on a server without spare memory, this tries again until one of the two has changed.
#[expect(clippy::disallowed_methods, reason = "the apply thread must not go on")]
fn flush_or_wait(file: &SpillFile) -> io::Result<()> {
    let lacks_memory =
        || CONFIG.get().is_some() && memory_limit::sample(0).is_some_and(|sample| sample.spare_bytes() < 0);
    let mut has_warned = false;
    loop {
        match file.flush() {
            Err(why) if lacks_memory() => {
                if !std::mem::replace(&mut has_warned, true) {
                    let path = file.path().display();
                    tracing::error!("{path} cannot be written, and the memory is full: writes wait for space: {why}");
                }
                std::thread::sleep(RETRY_AFTER);
            }
            flushed => return flushed,
        }
    }
}

/// Replaces the process, or ends it. Other threads that get here meanwhile wait for that.
fn start_again(file: &SpillFile, why: &io::Error) -> ! {
    static FIRST: OnceLock<Infallible> = OnceLock::new();
    match *FIRST.get_or_init(|| replace_process(file, why)) {}
}

fn replace_process(file: &SpillFile, why: &io::Error) -> Infallible {
    let failure = format!("{} cannot be read: {why}", file.path().display());
    let error = CONFIG.get().map_or_else(
        || anyhow!("{failure}"),
        |config| {
            tracing::error!("{failure}. The server restarts, and loads its data from its snapshots and its log");
            // The blocks of this file may be bad. If it stays, the next start overwrites it.
            _ = SpillFile::clear(Path::new(&config.current().dir));
            restart::start(&config.run_time_changes())
        },
    );
    // Print directly, because the process ends before a queued log line is written.
    eprintln!("{error}");
    std::process::exit(1)
}
