//! Proposes the entries of an import, one after the other. [`crate::import`] describes the entries.
//!
//! While one entry is written and applied, the next one is filled.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use raft::{Clock, DynClock};

use crate::batch::Batch;
use crate::entry::{self, CommandHead, IMPORT_FORMAT};
use crate::import::{Import, Stage};
use crate::replica::Replica;
use crate::scripts::Functions;
use crate::state::data::Data;

/// After this time an entry is assumed lost, and is proposed again. A large entry gets more time.
const PROPOSE_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// The extra timeout for each MiB of an entry.
const PER_MIB: Duration = Duration::from_millis(500);
/// The most attempts to propose an entry.
const TRIES_MAX: u32 = 6;
/// An entry above this size is never proposed again, so that no second copy of it is kept in memory.
const COPY_BYTES_MAX: usize = 32 << 20;
/// How often to check whether this replica still leads.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Why an import cannot continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportStopped {
    /// This replica no longer leads, or cannot commit.
    NotLeading,
    /// Some member of the group cannot read import entries, or `hold-formats` is set.
    Formats,
    /// A command has failed. Holds the index that the caller gave it, and the error.
    Refused(u64, String),
}

impl fmt::Display for ImportStopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeading => f.write_str("this node does not lead its shard any more, or has lost the majority"),
            Self::Formats => {
                f.write_str("hold-formats is yes, or some node runs an older version that cannot read imported data")
            }
            Self::Refused(_, why) => f.write_str(why),
        }
    }
}

/// Collects the commands of an import into entries, and proposes them on the leader.
pub struct Importer {
    replica: Arc<Replica>,
    clock: DynClock,
    /// The state of the import after the last proposed entry.
    last: Import,
    /// The entry that was proposed and is not known to be applied.
    proposed: Option<Proposed>,
    /// The commands of the next entry.
    commands: Vec<u8>,
    /// The caller's index for each command in `commands`, used to report which one failed.
    indexes: Vec<u64>,
}

/// An entry in flight.
struct Proposed {
    /// The entry's commands, in case it has to be proposed again.
    commands: Option<Vec<u8>>,
    indexes: Vec<u64>,
    bytes: usize,
}

impl Importer {
    /// Begins an import at the given stage. `id` is a random number that identifies this importer.
    ///
    /// # Errors
    /// If the import cannot begin now.
    pub async fn begin(
        replica: Arc<Replica>,
        clock: DynClock,
        id: u64,
        source: String,
        stage: Stage,
    ) -> Result<Self, ImportStopped> {
        if !replica.shard.formats.allows(IMPORT_FORMAT) {
            return Err(ImportStopped::Formats);
        }
        let last = Import { id, after: id, number: 0, source, stage };
        let mut importer = Self { replica, clock, last, proposed: None, commands: Vec::new(), indexes: Vec::new() };
        importer.propose();
        importer.applied().await?;
        Ok(importer)
    }

    /// The stage after the last proposed entry.
    pub fn stage(&self) -> &Stage {
        &self.last.stage
    }

    /// Adds a command to the next entry. `index` identifies the command to the caller if it fails.
    pub fn push(&mut self, database: u8, raw: &[u8], index: u64) {
        entry::put_command(&mut self.commands, CommandHead::of(database), raw);
        self.indexes.push(index);
    }

    /// Resumes the shard's unfinished import; `None` if there is none. `id` is a random number.
    pub async fn resume(replica: Arc<Replica>, clock: DynClock, id: u64) -> Option<Self> {
        let present = replica.shard.data.read().await.import.clone()?;
        let last = Import { id, after: present.id, ..present };
        Some(Self { replica, clock, last, proposed: None, commands: Vec::new(), indexes: Vec::new() })
    }

    /// Waits until the previous entry is applied, and proposes the next one. `stage` is the import's stage after the
    /// new entry.
    ///
    /// # Errors
    /// If the previous entry was not applied, or one of its commands has failed. Nothing is proposed then.
    pub async fn propose_next(&mut self, stage: Stage) -> Result<(), ImportStopped> {
        self.applied().await?;
        (self.last.number, self.last.stage) = (self.last.number + 1, stage);
        self.propose();
        Ok(())
    }

    /// Replaces the shard's function libraries with `functions`, and sets `functions.version` to the new version.
    ///
    /// # Errors
    /// As [`Self::propose_next`].
    pub async fn set_functions(&mut self, functions: &mut Functions) -> Result<(), ImportStopped> {
        self.applied().await?;
        let shard = &self.replica.shard;
        functions.version = shard.data.read().await.functions_version() + 1;
        shard.batches.propose_functions(functions.version, &functions.payload, self.clock.monotonic_ns());
        let has_them = |data: &Data| (data.functions_version() >= functions.version).then_some(());
        wait(&self.replica, PROPOSE_AGAIN_AFTER, has_them).await
    }

    fn propose(&mut self) {
        let (commands, indexes) = (std::mem::take(&mut self.commands), std::mem::take(&mut self.indexes));
        let copy = (commands.len() <= COPY_BYTES_MAX).then(|| commands.clone());
        let count = indexes.len();
        self.proposed = Some(Proposed { commands: copy, indexes, bytes: commands.len() });
        self.hold(commands, count);
    }

    fn hold(&self, commands: Vec<u8>, count: usize) {
        let count = u32::try_from(count).expect("an entry is shorter than 4 GiB");
        let batch = Batch::of_import(&self.last, commands, count, self.clock.monotonic_ns());
        self.replica.shard.batches.propose(batch);
    }

    /// Waits until all proposed entries are applied.
    ///
    /// # Errors
    /// If an entry was not applied, or one of its commands has failed.
    pub async fn applied(&mut self) -> Result<(), ImportStopped> {
        let Some(proposed) = self.proposed.take() else { return Ok(()) };
        let timeout = PROPOSE_AGAIN_AFTER + PER_MIB * u32::try_from(proposed.bytes >> 20).unwrap_or(u32::MAX);
        let outcome = |data: &Data| {
            match &data.import {
                None => (self.last.stage == Stage::Ended).then_some(true),
                Some(import) if import.id == self.last.id => (import.number >= self.last.number).then_some(true),
                // This entry begins a new import, which will replace the present one. Keep waiting.
                Some(_) if self.last.number == 0 => None,
                // If another entry was applied in place of ours, ours has failed.
                Some(import) => (import.id != self.last.after || import.number >= self.last.number).then_some(false),
            }
        };
        let mut tries = 1;
        loop {
            match wait(&self.replica, timeout, outcome).await {
                Ok(true) => break,
                Ok(false) => return Err(ImportStopped::NotLeading),
                Err(_) if tries < TRIES_MAX && self.replica.leads() => (),
                Err(why) => return Err(why),
            }
            let Some(commands) = &proposed.commands else { return Err(ImportStopped::NotLeading) };
            self.hold(commands.clone(), proposed.indexes.len());
            tries += 1;
        }
        self.last.after = self.last.id;
        let entry = (self.last.id, self.last.number);
        let Some(failure) = self.replica.shard.applied.import.failure.lock().take_if(|failure| failure.entry == entry)
        else {
            return Ok(());
        };
        Err(ImportStopped::Refused(proposed.indexes[failure.index as usize], failure.error))
    }
}

/// Waits until `known` returns a value. Fails after the timeout, or if the replica no longer leads.
async fn wait<T>(replica: &Replica, timeout: Duration, known: impl Fn(&Data) -> Option<T>) -> Result<T, ImportStopped> {
    let until = tokio::time::Instant::now() + timeout;
    loop {
        let advanced = replica.shard.applied.advanced();
        tokio::pin!(advanced);
        advanced.as_mut().enable();
        if let Some(known) = known(&*replica.shard.data.read().await) {
            return Ok(known);
        }
        if !replica.leads() || tokio::time::Instant::now() >= until {
            return Err(ImportStopped::NotLeading);
        }
        // The timeout only makes the loop check leadership and the deadline again.
        drop(tokio::time::timeout(POLL_INTERVAL, advanced).await);
    }
}
