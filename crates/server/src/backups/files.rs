//! Restores each shard as a file of Redis. `cairn-server --import` sends such files to a server or to a cluster with any
//! number of shards.

use std::fs::{self, File, OpenOptions};
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use backup::{Backup, ShardCopy};
use bytes::Bytes;
use node::{OsThreads, Owned, Replay};
use raft::LogId;

use super::restoring::{Entries, snapshot_of};
use super::tell;
use crate::clock::SystemClock;

/// The bytes of entries that are run at once.
const BATCH_BYTES: usize = 1 << 20;

/// What was written of a shard.
struct Written {
    name: String,
    keys: u64,
    owned: Owned,
}

/// The name of the file of a shard, counted from 0.
pub(super) fn name(number: usize) -> String {
    format!("shard-{}.rdb", number + 1)
}

/// Writes the files into a folder, which must be empty or new. Returns how to use them.
pub(super) fn write(backup: &Backup, to_ms: Option<u64>, folder: &Path) -> anyhow::Result<String> {
    fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    if fs::read_dir(folder)?.next().is_some() {
        bail!("{} is not empty: name another directory", folder.display());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")?;
    let write_one = |number: usize, shard: &ShardCopy, others: Option<&[Owned]>| {
        let name = name(number);
        tell(&format!("writing {name}"));
        let path = folder.join(&name);
        let work = write_shard(backup, shard, to_ms, &path, others);
        let (owned, keys) = runtime.block_on(work).with_context(|| format!("restoring {name}"))?;
        anyhow::Ok(Written { name, keys, owned })
    };
    let shards = &backup.manifest.shards;
    let mut written = Vec::new();
    for (number, shard) in shards.iter().enumerate() {
        written.push(write_one(number, shard, None)?);
    }
    // A slot that was moving is known to two shards: those are written again, now that both are known.
    let owned: Vec<Owned> = written.iter().map(|shard| shard.owned.clone()).collect();
    for (number, shard) in shards.iter().enumerate() {
        if !owned[number].closed.is_empty() || !owned[number].arrived.is_empty() {
            let others: Vec<Owned> =
                owned.iter().enumerate().filter(|(at, _)| *at != number).map(|(_, owned)| owned.clone()).collect();
            written[number] = write_one(number, shard, Some(&others))?;
        }
    }
    let mut text = String::new();
    for Written { name, keys, .. } in &written {
        text.push_str(&format!("{keys} keys: cairn-server --import {} --to HOST:PORT\n", folder.join(name).display()));
    }
    if let Some(users) = backup.users(to_ms) {
        let copy = folder.join("users.acl");
        fs::copy(&users, &copy).with_context(|| format!("copying {}", users.display()))?;
        text.push_str(&format!("users: start a node with --aclfile {}, and send it ACL LOAD\n", copy.display()));
    }
    Ok(text)
}

/// Writes the file of one shard. With `others`, it has only the keys that belong to none of them. Returns what the shard's
/// log says of its slots, and how many keys were written.
async fn write_shard(
    backup: &Backup,
    shard: &ShardCopy,
    to_ms: Option<u64>,
    path: &Path,
    others: Option<&[Owned]>,
) -> anyhow::Result<(Owned, u64)> {
    let threads = OsThreads::new(1, |_| ());
    let mut replay = Replay::begin(shard.hash_key, backup.manifest.is_cluster, SystemClock, &threads)?;
    if let Some((last, chunks)) = snapshot_of(backup, shard)? {
        replay.install(last, chunks).await?;
    }
    let (mut entries, mut batch, mut bytes) = (Entries::open(backup, shard, to_ms)?, Vec::<(LogId, Bytes)>::new(), 0);
    while let Some((id, payload)) = entries.next()? {
        bytes += payload.len();
        batch.push((id, payload));
        if bytes >= BATCH_BYTES {
            bytes = 0;
            replay.apply(std::mem::take(&mut batch)).await?;
        }
    }
    replay.apply(batch).await?;
    let owned = replay.owned();
    if let Some(others) = others {
        replay.keep(&owned.beside(others));
    }
    let file: File = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    let mut file = BufWriter::new(file);
    let keys = replay.write(&mut file, vec![("redis-ver", env!("CARGO_PKG_VERSION").to_owned())])?;
    file.flush()?;
    file.into_inner().map_err(|error| anyhow!(error.to_string()))?.sync_all()?;
    Ok((owned, keys))
}
