//! Refuses or skips the unsupported content of an append-only file: unknown commands, and RESTORE payloads that Cairn
//! cannot load.
//!
//! A skipped key still exists at the source, so later commands may use it. Such a command cannot run here. It is
//! dropped, and the keys that it writes are skipped too. So every key is either loaded with its correct value, or
//! listed in the report.

use commands::{KeySpecFlags, Spec};
use keyspace::Settings;
use rdb::PayloadError;
use resp::Arguments;

use crate::batch::Batch;
use crate::error::SKIP_HINT;
use crate::report::{Report, SkippedKey};

/// The reason reported for a key that is skipped because its value depends on another skipped key.
const DERIVED: &str = "a command has computed it from a key that was left out";

/// What happens to the unsupported commands of a file.
#[derive(Clone, Copy)]
pub(crate) struct Unsupported {
    /// Whether unsupported commands are skipped, together with their keys. If not, the first one is an error.
    pub(crate) skips: bool,
}

/// One command of the append-only file, with the batch and the report that receive its result.
pub(crate) struct LoggedCommand<'a> {
    pub(crate) arguments: Arguments<'a>,
    pub(crate) database: u8,
    pub(crate) offset: u64,
    pub(crate) batch: &'a mut Batch,
    pub(crate) report: &'a mut Report,
}

impl Unsupported {
    /// Handles a command that Cairn does not know. Its first argument is treated as its key.
    pub(crate) fn unknown(self, command: &mut LoggedCommand<'_>) -> Result<(), String> {
        let name = String::from_utf8_lossy(command.arguments.name()).to_ascii_uppercase();
        // The commands of the search module name an index, not a key.
        match command.arguments.get(1).filter(|_| !name.trim_start_matches('_').starts_with("FT.")) {
            Some(key) => self.skip(command, key, format!("the command {} is not supported", name.escape_debug())),
            None if self.skips => Ok(()),
            None => Err(format!("cannot load the command {}: it is not supported. {SKIP_HINT}", name.escape_debug())),
        }
    }

    /// Decides whether a command that Cairn knows may run. It may not if its RESTORE payload cannot be loaded, or if it
    /// depends on a skipped key.
    pub(crate) fn admits(self, spec: &Spec, command: &mut LoggedCommand<'_>) -> Result<bool, String> {
        let arguments = command.arguments;
        if spec.name.starts_with("RESTORE")
            && let (Some(key), Some(reason)) =
                (arguments.get(1), arguments.get(3).and_then(|payload| unloadable(payload, command.report)))
        {
            return self.skip(command, key, reason).map(|()| false);
        }
        Ok(command.report.absent.is_empty() || command.follow_skipped(spec))
    }

    fn skip(self, command: &mut LoggedCommand<'_>, key: &[u8], reason: String) -> Result<(), String> {
        if !self.skips {
            return Err(SkippedKey::new(command.database, key, reason).refusal());
        }
        command.leave_out(command.database, key, reason);
        Ok(())
    }
}

/// Why RESTORE would refuse a payload.
fn unloadable(payload: &[u8], report: &Report) -> Option<String> {
    rdb::unsupported_type(payload, &report.modules.table().types()).or_else(|| {
        Some(match rdb::restore(payload, &Settings::new([0; 2]), 0).err()? {
            PayloadError::Footer => "the version or the checksum of its payload is wrong".to_owned(),
            PayloadError::Value(damage) => damage.to_string(),
        })
    })
}

impl LoggedCommand<'_> {
    /// Reports a key as skipped, and removes what earlier commands have stored there.
    fn leave_out(&mut self, database: u8, key: &[u8], reason: String) {
        if self.report.absent.insert((database, key.to_vec())) {
            self.report.skip(SkippedKey::new(database, key, reason));
            self.batch.push(database, self.offset, [b"DEL", key]);
        }
    }

    /// Records that the source has deleted or overwritten a key, so it no longer counts as skipped. Returns why the key
    /// was skipped, if it was.
    fn forget(&mut self, database: u8, key: &[u8]) -> Option<String> {
        let was_skipped = self.report.absent.remove(&(database, key.to_vec()));
        was_skipped.then(|| self.report.unskip(database, key).unwrap_or_else(|| "it is not supported".to_owned()))
    }

    /// Updates the set of skipped keys for the effects of a command. Returns whether the command may run.
    fn follow_skipped(&mut self, spec: &Spec) -> bool {
        let (arguments, database) = (self.arguments, self.database);
        if matches!(spec.name, "FLUSHALL" | "FLUSHDB" | "SWAPDB") {
            self.follow_databases(spec);
            return true;
        }
        let target = commands::target_database(spec, arguments).unwrap_or(database);
        let places = spec.keys(arguments).into_iter().flatten().enumerate();
        // The second key of COPY may be in another database.
        let keys: Vec<_> = places
            .filter_map(|(index, position)| {
                Some((if index == 1 { target } else { database }, arguments.get(position)?, index))
            })
            .map(|(database, key, index)| (database, key, spec.key_use(index, arguments)))
            .collect();
        let needs_value = |key_use: KeySpecFlags| !replaces(spec, arguments, key_use);
        let is_skipped = |database: u8, key: &[u8]| self.report.absent.contains(&(database, key.to_vec()));
        if !keys.iter().any(|&(database, key, key_use)| needs_value(key_use) && is_skipped(database, key)) {
            keys.iter().for_each(|&(database, key, _)| drop(self.forget(database, key)));
            return true;
        }
        if let ("RENAME" | "RENAMENX" | "MOVE", Some(&(_, from, _)), Some(&(_, to, _))) =
            (spec.name, keys.first(), keys.last())
            && let Some(reason) = self.forget(database, from)
        {
            self.leave_out(target, to, reason);
            return false;
        }
        for (database, key, _) in keys.into_iter().filter(|(_, _, key_use)| !key_use.contains(KeySpecFlags::RO)) {
            self.leave_out(database, key, DERIVED.to_owned());
        }
        false
    }

    fn follow_databases(&mut self, spec: &Spec) {
        let swapped = commands::swapped_databases(spec, self.arguments);
        let is_affected = |database: u8| match spec.name {
            "FLUSHALL" => true,
            "FLUSHDB" => database == self.database,
            _ => swapped.is_some_and(|both| both.contains(&database)),
        };
        let keys: Vec<_> = self.report.absent.iter().filter(|key| is_affected(key.0)).cloned().collect();
        let reasons: Vec<_> = keys.iter().filter_map(|(database, key)| self.forget(*database, key)).collect();
        let Some([first, second]) = swapped else { return };
        for ((database, key), reason) in keys.into_iter().zip(reasons) {
            let database = if database == first { second } else { first };
            self.report.skip(SkippedKey::new(database, &key, reason));
            self.report.absent.insert((database, key));
        }
    }
}

/// Whether a command removes or overwrites a key, whatever its value and its expiry are.
fn replaces(spec: &Spec, arguments: Arguments<'_>, key_use: KeySpecFlags) -> bool {
    match spec.name {
        // With any option other than PXAT, SET depends on the old value.
        "SET" => arguments.len() == 3 || arguments.len() == 5 && arguments.get(3) == Some(b"PXAT"),
        "MSETEX" => false,
        _ => key_use == KeySpecFlags::REMOVE || key_use == KeySpecFlags::OVERWRITE,
    }
}
