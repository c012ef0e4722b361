//! Applies the entries of a check, and changes one replica on purpose.

use keyspace::DATABASE_COUNT;
use tokio::sync::oneshot;

use super::turn::Turn;
use super::{Applied, Job, StateMachine};
use crate::check::digest::{Digester, FrozenCheck, PendingDigest};
use crate::check::record::{BEGIN, CheckRecord};
use crate::entry::{EntryError, EntryKind, Reader};
use crate::shard::Shard;
use crate::state::data::Data;
use crate::state::settings::ShardSettings;

/// A string that only one replica stores.
pub struct LocalWrite {
    /// The key's database.
    pub database: usize,
    /// The key.
    pub key: Vec<u8>,
    /// Its new value.
    pub value: Vec<u8>,
}

impl LocalWrite {
    /// Keeps the shard's revision, so that later entries run as on the other replicas.
    pub(super) fn run(&self, shard: &Shard) {
        let mut data = shard.data.blocking().write();
        let revision = data.revision();
        data.restore_string(self.database, &self.key, &self.value, false, None, revision);
    }
}

impl StateMachine {
    /// Runs DEBUG SET-LOCAL.
    pub async fn write_locally(&self, write: LocalWrite) {
        let (done, written) = oneshot::channel();
        self.ask(Job::WriteLocally(write, done), written).await;
    }

    /// Begins to digest the current data of this replica alone, for a backup.
    pub async fn begin_digest(&self) -> PendingDigest {
        let (done, digested) = oneshot::channel();
        // If the apply thread is gone, the receiver reports that.
        drop(self.jobs.send(Job::Digest(done)).await);
        digested
    }
}

/// Freezes what a digest covers. `index` is the last entry that was applied.
pub(super) fn freeze(data: &Data, settings: &ShardSettings, index: u64) -> FrozenCheck {
    let key_count = (0..DATABASE_COUNT).map(|database| data.key_count(database)).sum();
    let others = [data.scripts.functions.payload.clone(), settings.users.payload.clone()];
    FrozenCheck { id: index, keys: data.freeze_all(), key_count, others }
}

pub(super) fn apply_check_entry(
    turn: &mut Turn<'_>,
    reader: &mut Reader<'_>,
    settings: &ShardSettings,
    digester: &Digester,
) -> Applied {
    let Turn { shard, data, index, reporting, .. } = turn;
    let words = reader.array()?;
    if words.name() == BEGIN.as_bytes() {
        digester.begin(&shard.checks, freeze(data, settings, *index));
    } else {
        let record =
            CheckRecord::parse(words).ok_or(EntryError::Malformed("a check that this version does not know"))?;
        shard.checks.end(record);
        if shard.checks.is_suspect() {
            // Clients may have cached the values that differ.
            reporting.all_changed();
        }
    }
    Ok(())
}

/// The record in a log entry, if that entry ends a check.
pub fn entry_check(payload: &[u8]) -> Option<CheckRecord> {
    let mut ranges = resp::ArgumentRanges::default();
    let (_, mut reader) =
        Reader::open(payload, &mut ranges).ok().filter(|(header, _)| header.kind == EntryKind::Check)?;
    CheckRecord::parse(reader.array().ok()?)
}
