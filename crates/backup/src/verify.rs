//! Reads all of a backup, and compares it with its manifest.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use sha2::{Digest as _, Sha256};

use crate::manifest::{FileChecksum, hex};
use crate::{Backup, Error, ShardCopy};

const BLOCK_BYTES: u64 = 1 << 20;

/// Reads every file of a backup up to its valid length, and verifies the checksums. `progress` is called with the
/// number of bytes read so far.
///
/// # Errors
/// If a file is damaged or missing; the error names the first such file.
pub fn verify(backup: &Backup, progress: &mut dyn FnMut(u64)) -> Result<(), Error> {
    let mut read_bytes = 0;
    for file in &backup.manifest.files {
        check_file(&backup.path.join(&file.path), file, &mut |count| {
            read_bytes += count;
            progress(read_bytes);
        })?;
    }
    backup.manifest.shards.iter().try_for_each(|shard| check_shard(backup, shard))
}

/// Adds the next bytes of a file to `digest`. Returns their number, which is below `length_bytes` if the file ends.
pub(crate) fn hash_up_to(
    file: &File,
    length_bytes: u64,
    digest: &mut Sha256,
    on_read: &mut dyn FnMut(u64),
) -> io::Result<u64> {
    let (mut rest, mut block) = (file.take(length_bytes), Vec::new());
    while rest.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        digest.update(&block);
        on_read(block.len() as u64);
        block.clear();
    }
    Ok(length_bytes - rest.limit())
}

fn check_file(path: &Path, sum: &FileChecksum, on_read: &mut dyn FnMut(u64)) -> Result<(), Error> {
    let (file, mut digest) = (File::open(path).map_err(Error::io(path))?, Sha256::new());
    let left = sum.length_bytes - hash_up_to(&file, sum.length_bytes, &mut digest, on_read).map_err(Error::io(path))?;
    if left > 0 {
        return Err(Error::damaged(path, format!("the last {left} of its {} bytes are missing", sum.length_bytes)));
    }
    if hex(&digest.finalize()) == sum.sha256 {
        Ok(())
    } else {
        Err(Error::damaged(path, "its checksum does not match"))
    }
}

fn check_shard(backup: &Backup, shard: &ShardCopy) -> Result<(), Error> {
    let missing =
        |file: &str| Error::damaged(&backup.path.join(&shard.id), format!("the manifest has no {file} for it"));
    if shard.snapshot.is_some() && backup.manifest.file(&format!("{}/snapshot", shard.id)).is_none() {
        return Err(missing("snapshot"));
    }
    let (mut log, mut next) = (backup.log(shard)?, shard.first());
    while log.read()?.is_some() {
        next += 1;
    }
    if next == shard.next { Ok(()) } else { Err(missing("complete log")) }
}
