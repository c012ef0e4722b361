//! Tells a server from one that runs on a copy of its directory. Both have the same shard id and the same terms, so only
//! their logs differ. The later backup gets a marker file that names the earlier one.

use crate::{Backup, Error, LogReader, Manifest, ShardCopy};

const CLONE: &str = "clone-";
/// A backup may lack a write with an earlier time than its own end, if that write took up to this long to commit.
const COMMIT_MS_MAX: u64 = 10_000;

/// Compares the log of `shard` with that in an earlier backup. Returns the name of the marker file if both servers ran
/// at the same time. After a rollback the logs differ too, but then the new writes come after the earlier backup.
///
/// # Errors
/// If a log cannot be read.
pub fn clone_file(mut log: LogReader, shard: &ShardCopy, earlier: &Backup) -> Result<Option<String>, Error> {
    let is_same =
        |copy: &&ShardCopy| copy.id == shard.id && copy.is_related_to(shard) && copy.generation() == shard.generation();
    let Some(copy) = earlier.manifest.shards.iter().find(is_same) else { return Ok(None) };
    let Manifest { begun_ms, reaches_ms, .. } = earlier.manifest;
    if shard.since_ms > reaches_ms {
        return Ok(None);
    }
    let mut other = earlier.log(copy)?;
    (copy.first()..shard.first().min(copy.next)).try_for_each(|_| other.read().map(drop))?;
    let mut common_ms = 0;
    let mut has_diverged = false;
    for index in shard.first().. {
        let Some(record) = log.read()?.filter(|record| record.time_ms < reaches_ms) else { break };
        let theirs = if (copy.first()..copy.next).contains(&index) { other.read()? } else { None };
        has_diverged |= theirs.as_ref().is_some_and(|theirs| *theirs != record);
        let is_missing = index >= copy.next && record.time_ms + COMMIT_MS_MAX < reaches_ms;
        if record.time_ms > 0 && (has_diverged || is_missing) {
            return Ok(Some(format!("{CLONE}{begun_ms}-{common_ms}")));
        }
        common_ms = common_ms.max(theirs.filter(|_| !has_diverged).map_or(0, |theirs| theirs.time_ms));
    }
    Ok(None)
}

impl Manifest {
    /// Whether this backup and an earlier one are of clones that had parted by this time.
    pub fn is_clone_of(&self, earlier: &Self, time_ms: u64) -> bool {
        self.marked_time_ms(&format!("{CLONE}{}-", earlier.begun_ms)).is_some_and(|common_ms| common_ms < time_ms)
    }
}
