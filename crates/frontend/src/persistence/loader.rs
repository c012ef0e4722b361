//! Loads data into the node's shard by proposing it to the shard's log. The data comes from RDB or AOF files, or from
//! another server.

use std::sync::Arc;

use control::ControlPlane;
use keyspace::DATABASE_COUNT;
use resp::{ArgumentRanges, ErrorLine};
use shard::{
    Catalog, Functions, ImportStopped, Importer, Libraries, ReplicaHost as _, RestorePolicy, SEMANTICS_FORMAT, Stage,
};

const OLD_SEMANTICS: &str = "ERR XDELEX, XACKDEL and XIDMPRECORD of Redis 8 need a newer version on some node of the shard, or hold-formats is set";
const OLD_SEARCH: &str = "search indexes need a newer version on some node of the shard, or hold-formats is set";

/// Runs the commands that create the data. Clients do not see the data before [`Self::finish`] or `follow`.
pub struct Loader {
    control: Arc<ControlPlane>,
    importer: Importer,
    functions: Functions,
    are_functions_changed: bool,
    /// Set if the commands come from a replication stream, where FUNCTION commands may arrive twice. The functions are
    /// stored before the stream offset is, so the source may resend them after a broken link.
    may_repeat: bool,
}

impl Loader {
    /// Deletes the shard's current data and begins a load. `source` names where the data comes from.
    ///
    /// # Errors
    /// If the shard cannot begin an import now.
    pub async fn begin(control: Arc<ControlPlane>, source: String) -> Result<Self, ImportStopped> {
        Self::begin_at(Stage::Copying, control, source).await
    }

    /// Begins to load a full copy from another server, and keeps the shard's current data meanwhile. [`Self::follow`]
    /// replaces the data with the copy; [`Self::finish`] drops the copy.
    pub(crate) async fn begin_staged_copy(control: Arc<ControlPlane>, source: String) -> Result<Self, ImportStopped> {
        let has_functions = control.home().shard.applied.functions_version() > 0;
        Ok(Self { are_functions_changed: has_functions, ..Self::begin_at(Stage::AsyncLoading, control, source).await? })
    }

    async fn begin_at(stage: Stage, control: Arc<ControlPlane>, source: String) -> Result<Self, ImportStopped> {
        let home = control.home();
        control::agree_on_formats(&control, &home).await;
        let (clock, id) = (control.clock().clone(), control.random().next_u64());
        let importer = Importer::begin(home, clock, id, source, stage).await?;
        Ok(Self { control, importer, functions: Functions::default(), are_functions_changed: false, may_repeat: false })
    }

    /// Continues the shard's import, if it has one.
    pub(crate) async fn resume(control: Arc<ControlPlane>) -> Option<Self> {
        let home = control.home();
        let functions = home.shard.applied.functions();
        let importer = Importer::resume(home, control.clock().clone(), control.random().next_u64()).await?;
        Some(Self { control, importer, functions, are_functions_changed: false, may_repeat: true })
    }

    /// Queues a command for the next proposal. `position` is a number by which the caller identifies the command.
    ///
    /// # Errors
    /// If the command is a FUNCTION command and fails, or if it would have another result here than at the source.
    pub fn run(&mut self, database: u8, raw: &[u8], position: u64) -> Result<(), ErrorLine> {
        match change_libraries(&self.functions.libraries, raw, self.may_repeat) {
            Some(libraries) => {
                self.functions = self.functions.changed(libraries?);
                self.are_functions_changed = true;
            }
            None if commands::replays_wrongly_with_v1(raw)
                && !self.control.home().shard.formats.allows(SEMANTICS_FORMAT) =>
            {
                return Err(OLD_SEMANTICS.into());
            }
            None => self.importer.push(database, raw, position),
        }
        Ok(())
    }

    /// The search indexes that the loaded data has.
    pub(crate) fn indexes(&self) -> &Catalog {
        &self.functions.indexes
    }

    /// Replaces the search indexes. They are proposed with the functions.
    ///
    /// # Errors
    /// If some replica of the shard could not read them.
    pub fn set_indexes(&mut self, indexes: &Catalog) -> Result<(), &'static str> {
        if indexes.commands() == self.functions.indexes.commands() {
            return Ok(());
        }
        let next = self.functions.with_indexes(indexes.clone());
        if !indexes.is_empty() && !self.control.home().shard.formats.allows(next.format()) {
            return Err(OLD_SEARCH);
        }
        self.functions = next;
        self.are_functions_changed = true;
        Ok(())
    }

    /// Proposes the added commands, once the previous ones have been applied.
    ///
    /// # Errors
    /// If one of the previous commands has failed, or the shard accepts no more entries.
    pub async fn send(&mut self) -> Result<(), ImportStopped> {
        self.importer.propose_next(self.importer.stage().clone()).await
    }

    /// Proposes the queued commands like [`Self::send`], for the phase in which the full copy is complete and the
    /// source's replication stream follows. The shard serves reads in this phase. `offset` is the stream offset after
    /// the queued commands, and `database` is the database of the next command.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub(crate) async fn follow(
        &mut self,
        replication_id: &str,
        offset: u64,
        database: u8,
    ) -> Result<(), ImportStopped> {
        self.send_functions().await?;
        self.importer
            .propose_next(Stage::Following { replication_id: replication_id.to_owned(), offset, database })
            .await
    }

    /// Records in the log that replication has halted at `offset` because of `reason`, and waits until that entry is
    /// applied.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub(crate) async fn halt(mut self, offset: u64, reason: &str) -> Result<(), ImportStopped> {
        self.importer.propose_next(Stage::halted(offset, reason)).await?;
        self.importer.applied().await
    }

    /// Waits until all proposed commands have been applied.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn applied(&mut self) -> Result<(), ImportStopped> {
        self.importer.applied().await
    }

    /// Runs the remaining commands, and ends the import. Returns how many keys each database has.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn finish(mut self) -> Result<Vec<(u8, u64)>, ImportStopped> {
        self.send_functions().await?;
        self.importer.propose_next(Stage::Ended).await?;
        self.importer.applied().await?;
        let home = self.control.home();
        // With relaxed durability the log may be in memory only.
        home.sync_log(home.shard.applied.index()).await;
        let data = home.shard.data.read().await;
        let count = |database| (u8::try_from(database).unwrap_or(u8::MAX), data.key_count(database) as u64);
        Ok((0..DATABASE_COUNT).map(count).collect())
    }

    async fn send_functions(&mut self) -> Result<(), ImportStopped> {
        if std::mem::take(&mut self.are_functions_changed) {
            // A load replaces the libraries and the indexes, but the modules stay.
            let modules = self.control.home().shard.applied.functions().modules;
            self.functions = self.functions.with_modules(modules);
            self.importer.set_functions(&mut self.functions).await?;
        }
        Ok(())
    }
}

/// Applies the FUNCTION command `raw`, a RESP array, to `libraries` and returns the result. Returns `None` for any
/// other command. If `may_repeat` is set, the libraries may already have the command's effect.
fn change_libraries(libraries: &Libraries, raw: &[u8], may_repeat: bool) -> Option<Result<Libraries, ErrorLine>> {
    const NAME: &[u8] = b"$8\r\nFUNCTION\r\n";
    let name_at = raw.iter().position(|byte| *byte == b'\n')? + 1;
    if !raw.get(name_at..name_at + NAME.len())?.eq_ignore_ascii_case(NAME) {
        return None;
    }
    let mut ranges = ArgumentRanges::default();
    let arguments = resp::parse_stored(raw, &mut ranges).expect("the caller has parsed the command before");
    let word = |position| arguments.get(position).unwrap_or_default();
    let says = |position, option: &str| word(position).eq_ignore_ascii_case(option.as_bytes());
    Some(match word(1).to_ascii_uppercase().as_slice() {
        b"LOAD" => shard::restore_library(word(arguments.len() - 1))
            .and_then(|library| libraries.with(library, may_repeat || arguments.len() > 3 && says(2, "replace"))),
        b"DELETE" => match libraries.without(&String::from_utf8_lossy(word(2))) {
            Err(_) if may_repeat => Ok(libraries.clone()),
            outcome => outcome,
        },
        b"FLUSH" => Ok(Libraries::default()),
        b"RESTORE" => {
            let policy = match () {
                () if says(3, "flush") => RestorePolicy::Flush,
                () if may_repeat || says(3, "replace") => RestorePolicy::Replace,
                () => RestorePolicy::Append,
            };
            shard::restore_libraries(word(2), u64::MAX).and_then(|restored| libraries.restored(restored, policy))
        }
        _ => Err("ERR this FUNCTION command changes nothing".into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_change_as_the_commands_say() {
        let code = "#!lua name=a\nredis.register_function('f', function() return 1 end)";
        let mut libraries = Libraries::default();
        for (words, count) in [
            (&["FUNCTION", "LOAD", code][..], 1),
            (&["function", "load", "REPLACE", code], 1),
            (&["FUNCTION", "DELETE", "a"], 0),
            (&["FUNCTION", "LOAD", code], 1),
            (&["FUNCTION", "FLUSH", "ASYNC"], 0),
        ] {
            let mut raw = Vec::new();
            resp::write_command(&mut raw, words);
            for is_repeated in [false, true] {
                let changed = change_libraries(&libraries, &raw, is_repeated).expect("it is about functions");
                libraries = changed.expect("it is right");
                assert_eq!(libraries.iter().len(), count, "{words:?}");
            }
        }
        let mut raw = Vec::new();
        resp::write_command(&mut raw, ["SET", "FUNCTION", "1"]);
        assert!(change_libraries(&libraries, &raw, false).is_none());
    }
}
