//! Redis data files (RDB and AOF) in the data directory: chooses and loads them at the first start, and names those
//! that a start does not load.

mod known;
mod rescue;
mod unfinished;
mod writing;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use import::{Batch, FileNames, FileSet, LoadedModules, Report, Source, SourceOptions};
use node::config::Settings;
use node::{ImportStopped, Node, NodeThread, OsThreads, ThreadMain, Threads};
use raft::Clock;
use tokio::sync::oneshot;
use wasm_modules::Module;

use crate::process::clock::SystemClock;
use crate::process::files::absolute;
use known::KnownFiles;
pub(crate) use rescue::Rescue;
pub(crate) use writing::creator;

/// How many bytes of loaded commands go into one Raft log entry.
const ENTRY_BYTES: usize = 2 << 20;
/// How often the progress of loading is logged.
const LOG_EVERY_NS: u64 = 10_000_000_000;

/// Whether the operator has set these directives, which decide what is loaded.
#[derive(Clone, Copy)]
pub(crate) struct GivenDirectives {
    pub(crate) appendonly: bool,
    pub(crate) dir: bool,
}

/// Loads the Redis data files in `dir` if this node is standalone and has no data of its own, and then admits clients.
/// An error says what is wrong with the files; then nothing was loaded, and the next start tries again.
pub(crate) async fn load(node: &Node, settings: &Settings, given: GivenDirectives) -> anyhow::Result<()> {
    let is_unfinished = node.has_incomplete_data();
    let obstacle = match () {
        () if node.follows() => Some("this server replicates from another one"),
        () if node.has_data() && !is_unfinished => Some("this server has data of its own"),
        () if !node.stands_alone() => Some("this node does not stand alone"),
        () => None,
    };
    if let Some(obstacle) = obstacle {
        warn_of_unknown(settings, obstacle);
        node.finish_loading(0, 0);
        return Ok(());
    }
    let mut found = choose(&names(settings), settings, given)?;
    if found.is_none() && !given.dir {
        // Without `dir`, Redis has its files in the working directory.
        found = choose(&names_in_working_directory(settings), settings, given)?;
    }
    if found.is_none() {
        warn_of_working_directory(settings);
    }
    let has_files = found.is_some();
    let (done, outcome) = oneshot::channel();
    let (node, options) = (node.clone(), options(settings));
    let known = KnownFiles::of(&settings.dir);
    let work: ThreadMain = Box::new(move || {
        Box::pin(async move {
            let loaded = match found {
                Some(found) => load_files(&node, &found, options, &known).await,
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
    outcome.await.context("the thread that loads files has ended")??;
    if has_files && settings.save.is_empty() {
        tracing::warn!("there is no save line, so only SAVE and BGSAVE write {}", settings.files.dump);
    }
    Ok(())
}

/// Whether `dir` has files to load.
pub(crate) fn are_present(settings: &Settings) -> bool {
    present(&names(settings)).next().is_some()
}

/// The RDB file and the append-only file, as far as they are there and can be read.
fn present(names: &FileNames) -> impl Iterator<Item = FileSet> + use<> {
    [import::find_dump(names), import::find_log(names)].into_iter().flatten().flatten()
}

/// Names the files that this server has neither loaded nor written.
fn warn_of_unknown(settings: &Settings, obstacle: &str) {
    let known = KnownFiles::of(&settings.dir);
    let is_known = |set: &FileSet| import::fingerprint(&set.files).is_ok_and(|found| known.contains(&set.name, found));
    for FileSet { name, .. } in present(&names(settings)).filter(|set| !is_known(set)) {
        let name = name.display();
        tracing::warn!(
            "{name} was NOT loaded, because {obstacle}: to add its keys, run cairn-admin import {name} --into HOST:PORT. \
             To serve only its keys, start a single server on a dir that has only this file"
        );
    }
}

/// Redis keeps its files in the working directory by default, but the default `dir` of Cairn is a folder in it.
fn warn_of_working_directory(settings: &Settings) {
    let Ok(default) = absolute(&Settings::defaults().dir) else { return };
    if default != settings.dir {
        if absolute(".").is_ok_and(|here| here == settings.dir) && storage::is_data_directory(Path::new(&default)) {
            tracing::warn!("{default} has Cairn's data, but dir is {}: to serve it, start without dir", settings.dir);
        }
        return;
    }
    if storage::is_data_directory(Path::new(".")) {
        tracing::warn!(
            "the working directory has Cairn's data, but dir is {}: to serve it, start with --dir .",
            settings.dir
        );
    }
    for FileSet { name, .. } in present(&names_in_working_directory(settings)) {
        tracing::warn!(
            "{} was NOT loaded, because dir is {}: to load it, start with --dir .",
            name.display(),
            settings.dir
        );
    }
}

/// Chooses the files to load. As in Redis, that is the append-only file with `appendonly yes`, and otherwise the RDB
/// file.
fn choose(names: &FileNames, settings: &Settings, given: GivenDirectives) -> anyhow::Result<Option<FileSet>> {
    let (dump, log) = (import::find_dump(names), import::find_log(names));
    // A file that would not be chosen anyway may be unreadable.
    Ok(match (dump, log) {
        (Ok(Some(dump)), _) if given.appendonly && !settings.appendonly => Some(dump),
        (_, Ok(Some(log))) if given.appendonly && settings.appendonly => Some(log),
        (dump, log) => match (dump?, log?) {
            (Some(dump), Some(log)) => bail!(
                "both {} and {} are there, and may differ: start with --appendonly yes to load the latter, which is an append-only file, \
             or with --appendonly no to load the former",
                dump.name.display(),
                log.name.display()
            ),
            (dump, log) => dump.or(log),
        },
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

fn names_in_working_directory(settings: &Settings) -> FileNames {
    FileNames { directory: PathBuf::from("."), ..names(settings) }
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

async fn load_files(node: &Node, found: &FileSet, options: SourceOptions, known: &KnownFiles) -> anyhow::Result<()> {
    let name = found.name.display();
    let fingerprint = import::fingerprint(&found.files);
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
    // Record the files before clients are admitted, so that a kill or a save after the first reply finds them known.
    if let Ok(fingerprint) = fingerprint {
        known.insert(&found.name, fingerprint);
    }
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
