//! The search indexes of a source, as its RDB file and its later commands define them.
//!
//! An index is either loaded whole, or refused with a reason. The commands follow the rules of Redis's replication
//! stream: one whose change is already made, or whose index is gone, does nothing. So commands may arrive twice.

use std::collections::BTreeMap;

use resp::{ArgumentRanges, Arguments};
use search::Catalog;

use crate::error::SKIP_HINT;

const DAMAGED: &str = "the definition of a search index is damaged";

/// The search indexes of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Indexes {
    catalog: Catalog,
    /// The reason for each index that Cairn cannot load, by name.
    refused: BTreeMap<Vec<u8>, String>,
    /// Whether the catalog may have changed since [`Self::take_change`].
    pub(crate) is_changed: bool,
}

impl Indexes {
    /// Starts with these indexes.
    pub fn new(catalog: Catalog) -> Self {
        Self { catalog, ..Self::default() }
    }

    /// The indexes that Cairn can load.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the catalog if it may have changed since the last call.
    pub fn take_change(&mut self) -> Option<Catalog> {
        std::mem::take(&mut self.is_changed).then(|| self.catalog.clone())
    }

    /// Fails if an index was refused, unless such indexes are skipped.
    ///
    /// # Errors
    /// The text names the index and the reason.
    pub fn check(&self, skips_unsupported: bool) -> Result<(), String> {
        let first = self.left_out().next().filter(|_| !skips_unsupported);
        first.map_or(Ok(()), |line| Err(format!("cannot load {line}. {SKIP_HINT}")))
    }

    /// Returns a line for each refused index, and forgets these indexes.
    pub fn take_left_out(&mut self) -> Vec<String> {
        let lines = self.left_out().collect();
        self.refused.clear();
        lines
    }

    /// A line for each refused index.
    pub(crate) fn left_out(&self) -> impl Iterator<Item = String> {
        self.refused.iter().map(|(name, why)| format!("the search index {}: {why}", name.escape_ascii()))
    }

    /// Whether [`Self::apply`] takes the command with this name.
    pub(crate) fn are_changed_by(name: &[u8]) -> bool {
        Catalog::is_changed_by(name)
    }

    /// Drops all indexes. Redis does that when any database is flushed.
    pub(crate) fn clear(&mut self) {
        *self = Self { is_changed: self.is_changed || !self.catalog.is_empty(), ..Self::default() };
    }

    /// Like [`Self::apply`], for RESP arrays that may be damaged.
    pub(crate) fn apply_stored(&mut self, commands: &[Vec<u8>]) -> Result<(), String> {
        let mut ranges = ArgumentRanges::default();
        commands.iter().try_for_each(|raw| {
            let command = resp::parse_stored(raw, &mut ranges).ok();
            self.apply(command.filter(|command| Self::are_changed_by(command.name())).ok_or(DAMAGED)?)
        })
    }

    /// Applies a command. If Cairn does not support it, its index is refused.
    pub(crate) fn apply(&mut self, command: Arguments<'_>) -> Result<(), String> {
        let (name, subject) = (command.name(), command.get(1).ok_or(DAMAGED)?);
        let is = |names: &[&str]| names.iter().any(|known| is_named(name, known));
        if Catalog::deletes_documents(command) {
            return Err(format!("{} does not list the keys that it deletes", name.escape_ascii()));
        }
        self.is_changed = true;
        let index = self.catalog.resolve(subject).map(<[u8]>::to_vec);
        let mut words: Vec<&[u8]> = command.iter().collect();
        if is(&["FT.CREATE", "FT._CREATEIFNX"]) {
            words[0] = b"FT._CREATEIFNX";
            if !self.refused.contains_key(subject) {
                self.change(subject, words);
            }
        } else if is(&["FT.ALTER", "FT._ALTERIFNX"]) {
            words[0] = b"FT._ALTERIFNX";
            index.inspect(|index| self.change(index, words));
        } else if is(&["FT.SYNUPDATE"]) {
            index.inspect(|index| self.change(index, words));
        } else if is(&["FT.DICTADD", "FT.DICTDEL", "FT.CONFIG"]) {
            self.catalog = self.catalog.changed(command).map_err(|why| why.to_string())?;
        } else if is(&["FT.ALIASADD", "FT._ALIASADDIFNX", "FT.ALIASUPDATE"]) {
            let target = command.get(2).ok_or(DAMAGED)?;
            if self.catalog.resolve(target) == Some(target) {
                self.change(target, vec![b"FT.ALIASUPDATE", subject, target]);
            } else {
                self.delete_alias(subject);
            }
        } else if is(&["FT.ALIASDEL", "FT._ALIASDELIFX"]) {
            self.delete_alias(subject);
        } else {
            self.refused.remove(subject);
            index.inspect(|index| self.catalog.forget(index));
        }
        Ok(())
    }

    fn change(&mut self, index: &[u8], words: Vec<&[u8]>) {
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        resp::write_command(&mut raw, words);
        match self.catalog.changed(resp::parse_stored(&raw, &mut ranges).expect("just written")) {
            Ok(changed) => self.catalog = changed,
            Err(why) => self.refuse(index, why.to_string().trim_start_matches("ERR ")),
        }
    }

    fn delete_alias(&mut self, alias: &[u8]) {
        if self.catalog.resolve(alias) != Some(alias) {
            self.catalog.forget(alias);
        }
    }

    /// Leaves out the temporary indexes. In a running target they would expire on their own, and delete its keys too.
    pub(crate) fn leave_out_temporary(&mut self) {
        for index in self.catalog.clone().temporary_names() {
            self.refuse(index, "it is TEMPORARY, and would delete keys of the target");
        }
    }

    /// Refuses an index of the source, unless its definition was read.
    pub(crate) fn refuse_if_unread(&mut self, index: &[u8], why: &str) {
        if self.catalog.resolve(index).is_none() && !self.refused.contains_key(index) {
            self.refuse(index, why);
        }
    }

    fn refuse(&mut self, index: &[u8], why: &str) {
        if self.catalog.resolve(index) == Some(index) {
            self.catalog.forget(index);
        }
        self.refused.insert(index.to_vec(), why.to_owned());
    }

    /// Adds the indexes of another shard of the source. Fails if the shards define a name differently.
    pub(crate) fn add_shard(&mut self, other: &Self) -> Result<(), String> {
        if let Some(name) = self.catalog.conflicts(&other.catalog).next() {
            let name = name.escape_ascii();
            return Err(format!("the shards of the source have different definitions of the search index {name}"));
        }
        self.catalog = self.catalog.with(&other.catalog);
        for (name, why) in self.refused.clone().iter().chain(&other.refused) {
            self.refuse(name, why);
        }
        Ok(())
    }
}

/// Whether a command has this name. Redis 8 puts an underscore before the names in its replication stream.
fn is_named(name: &[u8], known: &str) -> bool {
    name.strip_prefix(b"_").unwrap_or(name).eq_ignore_ascii_case(known.as_bytes())
}

#[cfg(test)]
mod tests;
