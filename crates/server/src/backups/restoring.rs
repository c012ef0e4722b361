//! Restores a backup: as a data directory, into a running server, or as files for `--import`.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use backup::{Backup, Record, ShardCopy, Store, parse_moment, show_moment, verify};
use bytes::Bytes;
use node::config::{RestoreAs, Settings};
use raft::LogId;
use storage::Opened;

use super::founding::{Founding, own_member};
use super::{files, sending, shelf_of, tell};
use crate::platform::{self, StoreOptions};

/// The bytes of a snapshot that are read at once.
const CHUNK_BYTES: usize = 1 << 20;

/// See the module. `to` is the moment, as it was written.
pub(super) fn restore(
    directory: &Path,
    store: Option<&Store>,
    to: Option<&str>,
    result: RestoreAs,
    settings: &Settings,
    store_options: StoreOptions,
) -> anyhow::Result<String> {
    let parse =
        |text| parse_moment(text).with_context(|| format!("--to takes a moment as 2026-12-19T10:00:00Z, not '{text}'"));
    let to_ms = to.map(parse).transpose()?;
    let shelf = shelf_of(directory, store)?;
    let backup = shelf.choose(to_ms)?;
    tell(&format!("reading {}", backup.path.display()));
    store.map_or(Ok(()), |store| store.download(backup))?;
    // BEFORE anything is written: half of a backup is worse than none.
    verify(backup)?;
    let moment = show_moment(to_ms.unwrap_or(backup.manifest.reaches_ms));
    let target = match (result, &backup.manifest.shards[..]) {
        (RestoreAs::Files(folder), _) => {
            return files::write(backup, to_ms, &folder).map(|text| format!("restored {moment}\n{text}"));
        }
        (RestoreAs::Running(address), _) => {
            sending::send_to(backup, to_ms, &address, settings)?;
            return Ok(format!("restored {moment} into {address}\n"));
        }
        (RestoreAs::Master(slots), _) => {
            let (first, last) = (*slots.start(), *slots.end());
            let target = new_directory(settings, |dir| sending::fill(backup, to_ms, dir, Some(slots)))?;
            return Ok(format!(
                "restored the slots {first}-{last} of {moment} into {}: start cairn-server with this dir and cluster-enabled \
                 yes, and let the masters meet with CLUSTER MEET\n",
                target.display()
            ));
        }
        (RestoreAs::Server, _) if settings.cluster_enabled => {
            bail!("say which master this is: --shard 1/3 for the first of three")
        }
        (RestoreAs::Server, [shard]) if !backup.manifest.is_cluster => {
            new_directory(settings, |dir| found(backup, shard, to_ms, dir, settings, store_options))?
        }
        (RestoreAs::Server, _) if settings.has_peers() => {
            bail!("this is the backup of a cluster: start the servers empty, and restore it with --into HOST:PORT")
        }
        (RestoreAs::Server, _) => new_directory(settings, |dir| sending::fill(backup, to_ms, dir, None))?,
    };
    let mut text = format!(
        "restored {moment} into {}: start cairn-server with this dir\n\
         Users that ACL SETUSER has made are part of it.",
        target.display()
    );
    if let Some(users) = backup.users(to_ms) {
        text.push_str(&format!(" Those of configuration files are in {}", users.display()));
    }
    Ok(text + "\n")
}

/// Has a data directory written. It gets its name when it is complete.
fn new_directory(settings: &Settings, write: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<PathBuf> {
    let target = PathBuf::from(crate::files::absolute(&settings.dir)?);
    match fs::read_dir(&target).map(|mut entries| entries.next().is_none()) {
        Ok(false) => bail!("{} is not empty: name another dir, or move it away", target.display()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => bail!("{}: {error}", target.display()),
        _ => (),
    }
    let mut unfinished = target.clone().into_os_string();
    unfinished.push(".unfinished");
    let unfinished = PathBuf::from(unfinished);
    if unfinished.exists() {
        // What an earlier attempt has left.
        fs::remove_dir_all(&unfinished).with_context(|| format!("removing {}", unfinished.display()))?;
    }
    write(&unfinished)?;
    fs::rename(&unfinished, &target)
        .with_context(|| format!("renaming {} to {}", unfinished.display(), target.display()))?;
    Ok(target)
}

/// Makes the snapshot and the log of a shard those of a new group.
fn found(
    backup: &Backup,
    shard: &ShardCopy,
    to_ms: Option<u64>,
    dir: &Path,
    settings: &Settings,
    store_options: StoreOptions,
) -> anyhow::Result<()> {
    let Opened { identity, store, .. } =
        platform::open(dir.to_str().context("the name of dir is not UTF-8")?, store_options)?;
    let me = own_member(settings, identity.node())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")?;
    runtime.block_on(async {
        let mut founding = Founding::begin(&store, me, shard.hash_key);
        if let Some((last, chunks)) = snapshot_of(backup, shard)? {
            founding.snapshot(last, chunks).await?;
        }
        let mut entries = Entries::open(backup, shard, to_ms)?;
        while let Some((id, payload)) = entries.next()? {
            founding.push(id, payload).await?;
        }
        founding.finish(&identity).await
    })?;
    store.close();
    Ok(())
}

/// The snapshot with which the log of a shard begins, if there is one.
pub(super) fn snapshot_of(backup: &Backup, shard: &ShardCopy) -> anyhow::Result<Option<(LogId, FileChunks)>> {
    let place = shard.snapshot.map(|place| LogId { term: place.term, index: place.index });
    Ok(place.zip(backup.snapshot(shard)?.map(FileChunks)))
}

/// Reads a snapshot from a file.
pub(super) struct FileChunks(File);

impl raft::SnapshotReader for FileChunks {
    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        (&self.0).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        Ok((!chunk.is_empty()).then(|| chunk.into()))
    }
}

/// The entries of a shard up to a moment.
pub(super) struct Entries {
    log: backup::LogReader,
    next: u64,
    to_ms: u64,
}

impl Entries {
    pub(super) fn open(backup: &Backup, shard: &ShardCopy, to_ms: Option<u64>) -> anyhow::Result<Self> {
        Ok(Self { log: backup.log(shard)?, next: shard.first(), to_ms: to_ms.unwrap_or(u64::MAX) })
    }

    /// The next entry; `None` at the end, and behind the moment: the times of entries never go back.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<(LogId, Bytes)>> {
        let Some(Record { term, time_ms, payload }) = self.log.read()? else { return Ok(None) };
        let id = LogId { term, index: self.next };
        self.next += 1;
        Ok((time_ms <= self.to_ms).then(|| (id, payload.into())))
    }
}
