//! Redis data files (RDB and AOF) in the data directory: chooses and loads them at the first start, and writes RDB
//! files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use import::{Batch, FileNames, FileSet, LoadedModules, Report, Source, SourceOptions};
use node::config::Settings;
use node::{CreateFile, ImportStopped, NewFile, Node, NodeThread, OsThreads, ThreadMain, Threads};
use raft::Clock;
use storage::Store;
use tokio::sync::oneshot;
use wasm_modules::Module;

use crate::process::clock::SystemClock;

/// How many bytes of loaded commands go into one Raft log entry.
const ENTRY_BYTES: usize = 2 << 20;
/// How often the free space on the disk is checked while a file is written.
const CHECK_EVERY_BYTES: u64 = 8 << 20;
/// How often an RDB file is synced while it is written. Otherwise syncs of the Raft log would wait for the whole file.
const SYNC_EVERY_BYTES: u64 = 1 << 20;
/// How often the progress of loading is logged.
const LOG_EVERY_NS: u64 = 10_000_000_000;

/// Loads the Redis data files in `dir` if this node is standalone and has no data of its own, and then admits clients.
/// An error says what is wrong with the files; then nothing was loaded, and the next start tries again.
pub(crate) async fn load(node: &Node, settings: &Settings, sets_appendonly: bool) -> anyhow::Result<()> {
    let is_unfinished = node.has_incomplete_data();
    if node.follows() || node.has_data() && !is_unfinished {
        node.finish_loading(0, 0);
        return Ok(());
    }
    if settings.has_peers() || node.is_peered() {
        if let Ok((Some(found), _) | (None, Some(found))) = import::find(&names(settings)) {
            let name = found.name.display();
            tracing::warn!(
                "{name} was NOT loaded, because this node does not stand alone: to load it, send it to the running nodes with \
                 cairn-admin import {name} --into HOST:PORT"
            );
        }
        node.finish_loading(0, 0);
        return Ok(());
    }
    let found = choose(settings, sets_appendonly)?;
    let (done, outcome) = oneshot::channel();
    let (node, options) = (node.clone(), options(settings));
    let work: ThreadMain = Box::new(move || {
        Box::pin(async move {
            let loaded = match found {
                Some(found) => load_files(&node, &found, options).await,
                None if is_unfinished => empty(&node).await,
                None => {
                    node.finish_loading(0, 0);
                    Ok(())
                }
            };
            // Ignore a send error: the receiver is gone if the process is stopping.
            drop(done.send(loaded));
        })
    });
    OsThreads::new(1, |_| ()).start(NodeThread::Load, work)?;
    outcome.await.context("the thread that loads files has ended")?
}

/// Chooses the files to load. As in Redis, that is the append-only file with `appendonly yes`, and otherwise the RDB
/// file.
fn choose(settings: &Settings, sets_appendonly: bool) -> anyhow::Result<Option<FileSet>> {
    let (dump, log) = import::find(&names(settings))?;
    Ok(match (dump, log) {
        (Some(dump), Some(log)) if !sets_appendonly => bail!(
            "both {} and {} are there, and may differ: start with --appendonly yes to load the latter, which is an append-only file, \
             or with --appendonly no to load the former",
            dump.name.display(),
            log.name.display()
        ),
        (Some(dump), log) if log.is_none() || !settings.appendonly => Some(dump),
        (_, log) => log,
    })
}

fn names(settings: &Settings) -> FileNames {
    FileNames {
        directory: PathBuf::from(&settings.dir),
        dump: settings.files.dump.clone(),
        log_directory: settings.files.log_directory.clone(),
        log: settings.files.log.clone(),
    }
}

fn options(settings: &Settings) -> SourceOptions {
    let (may_be_truncated, skips_unsupported) = (settings.files.log_may_be_truncated, settings.files.skips_unsupported);
    SourceOptions { now_ms: SystemClock.wall_ms(), replaces: true, may_be_truncated, skips_unsupported }
}

/// Removes the keys of an interrupted earlier load, whose files no longer exist.
async fn empty(node: &Node) -> anyhow::Result<()> {
    tracing::warn!("the files that the last start began to load are gone: this server starts without keys");
    let loader = node.load("nothing".to_owned()).await.map_err(|why| anyhow!("{why}"))?;
    loader.finish().await.map_err(|why| anyhow!("{why}"))?;
    node.finish_loading(0, 0);
    Ok(())
}

async fn load_files(node: &Node, found: &FileSet, options: SourceOptions) -> anyhow::Result<()> {
    let name = found.name.display();
    let mut source = Source::new(found, options);
    source.report.modules = LoadedModules::new(node.modules());
    let begun_ns = SystemClock.monotonic_ns();
    tracing::info!("loading {name}: {} bytes", source.total_bytes());
    node.loading().begin(SystemClock.wall_ms(), source.total_bytes());
    let stopped = |source: &Source, why| match why {
        ImportStopped::Refused(offset, why) => anyhow!(import::ImportError::at(source.file(), offset, why)),
        why => anyhow!("{name} was not loaded: {why}"),
    };
    let mut loader = node.load(found.name.display().to_string()).await.map_err(|why| stopped(&source, why))?;
    let (mut batch, mut is_more, mut logged_ns) = (Batch::default(), true, begun_ns);
    while is_more {
        is_more = source.read(&mut batch, ENTRY_BYTES).context("nothing was loaded")?;
        load_modules(node, &source.report.modules).await.with_context(|| format!("{name} was not loaded"))?;
        if batch.is_empty() {
            continue;
        }
        for command in batch.iter() {
            let run = loader.run(command.database, command.raw, command.offset);
            run.map_err(|why| stopped(&source, ImportStopped::Refused(command.offset, why.to_string())))?;
        }
        loader.send().await.map_err(|why| stopped(&source, why))?;
        // At the end of a file, wait until its entries are applied, so that an error is not attributed to the wrong
        // file.
        if batch.bytes() < ENTRY_BYTES {
            loader.applied().await.map_err(|why| stopped(&source, why))?;
        }
        batch.clear();
        node.loading().set_progress(source.read_bytes());
        let now_ns = SystemClock.monotonic_ns();
        if now_ns - logged_ns >= LOG_EVERY_NS {
            logged_ns = now_ns;
            tracing::info!("loading {name}: {} of {} bytes", source.read_bytes(), source.total_bytes());
        }
    }
    loader.set_indexes(source.report.indexes.catalog()).map_err(|why| anyhow!("{name} was not loaded: {why}"))?;
    let keys = loader.finish().await.map_err(|why| stopped(&source, why))?;
    let report = &source.report;
    node.finish_loading(keys.iter().map(|(_, count)| count).sum(), report.expired);
    log_loaded(&found.name, &keys, report, SystemClock.monotonic_ns() - begun_ns);
    Ok(())
}

/// Loads the modules in a file, unless the node has one with the same name.
async fn load_modules(node: &Node, modules: &LoadedModules) -> anyhow::Result<()> {
    for stored in modules.of_source() {
        let name = &stored.manifest.name;
        if node.modules().manifests().iter().all(|loaded| loaded.name != *name) {
            let module = Arc::new(Module::restore(stored.clone()).map_err(|why| anyhow!("its module {name}: {why}"))?);
            if !node.load_module(&module).await.map_err(|why| anyhow!("its module {name}: {}", why.message()))? {
                bail!("its module {name} cannot be stored: is hold-formats set?");
            }
        }
    }
    Ok(())
}

/// Logs what was loaded, and what was not.
fn log_loaded(name: &Path, keys: &[(u8, u64)], report: &Report, took_ns: u64) {
    let (name, libraries) = (name.display(), report.libraries);
    let functions = if libraries == 0 { String::new() } else { format!(", {libraries} libraries of functions") };
    let count = report.indexes.catalog().names().len();
    let indexes = if count == 0 { String::new() } else { format!(", {count} search indexes") };
    tracing::info!(
        "loaded {name} in {}.{:03} s: keys: {}{functions}{indexes}. The file is not read again: this server has its own log now",
        took_ns / 1_000_000_000,
        took_ns / 1_000_000 % 1000,
        Report::show_keys(keys.iter().copied())
    );
    for line in report.left_out() {
        tracing::warn!("not loaded from {name}: {line}");
    }
}

/// Returns a function that creates Redis data files in the data directory. Each file is written under a temporary name
/// and renamed at the end.
pub(crate) fn creator(directory: &str, store: &Store) -> Arc<CreateFile> {
    let (directory, store) = (PathBuf::from(directory), store.clone());
    Arc::new(move |name| {
        let unfinished = directory.join(format!("temp-{}.rdb", std::process::id()));
        let file = File::create(&unfinished)?;
        let (path, store) = (directory.join(name), store.clone());
        // Another user may collect the file, so it keeps the permissions of the one that it replaces.
        let _kept = path.metadata().and_then(|former| file.set_permissions(former.permissions()));
        Ok(Box::new(TempFile { file, unfinished, path, store, written_bytes: 0, synced_bytes: 0, is_renamed: false }))
    })
}

/// An RDB file that is being written under a temporary name.
struct TempFile {
    file: File,
    unfinished: PathBuf,
    path: PathBuf,
    store: Store,
    written_bytes: u64,
    synced_bytes: u64,
    is_renamed: bool,
}

impl Write for TempFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let before = self.written_bytes / CHECK_EVERY_BYTES;
        // Check the free space regularly, so that this file does not use the space that the Raft log needs.
        if (self.written_bytes == 0 || before != (self.written_bytes + bytes.len() as u64) / CHECK_EVERY_BYTES)
            && self.store.free_space()?.free_bytes < CHECK_EVERY_BYTES.min(bytes.len() as u64)
        {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "it does not fit on the disk beside the log"));
        }
        let count = self.file.write(bytes)?;
        self.written_bytes += count as u64;
        if self.written_bytes - self.synced_bytes >= SYNC_EVERY_BYTES {
            self.file.sync_data()?;
            self.synced_bytes = self.written_bytes;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl NewFile for TempFile {
    fn keep(mut self: Box<Self>, free_bytes_min: u64) -> io::Result<()> {
        self.file.sync_all()?;
        let replaced_bytes = fs::metadata(&self.path).map_or(0, |replaced| replaced.len());
        if self.store.current_free_space()?.free_bytes + replaced_bytes < free_bytes_min {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "it would leave no space for the next snapshot"));
        }
        fs::rename(&self.unfinished, &self.path)?;
        self.is_renamed = true;
        // Sync the directory, so that the new name survives a power cut.
        File::open(self.path.parent().unwrap_or_else(|| Path::new(".")))?.sync_all()
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if !self.is_renamed {
            // Ignore the error: the cause of the failure is already reported.
            let _ = fs::remove_file(&self.unfinished);
        }
    }
}
