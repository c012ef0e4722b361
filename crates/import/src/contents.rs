//! Presents the keys in RDB and append-only files as commands that can be iterated several times (in passes).
//!
//! An RDB file is read from disk in each pass. An append-only file is replayed once in this process
//! (`files/replay.rs`), and each pass iterates over the resulting keys.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::Frozen;
use slot::{SLOT_COUNT, Slot, SlotSet};

use crate::batch::Batch;
use crate::definitions::Definitions;
use crate::environment::Environment;
use crate::error::CopyError;
use crate::files::discovery::FileSet;
use crate::files::replay::Replay;
use crate::files::source::{Source, SourceOptions};
use crate::key_command::{Effect, KeyName, created, effect, show_key};
use crate::modules::LoadedModules;
use crate::report::{Report, uncount};
use crate::staging::Stager;

/// How many bytes of commands a pass handles at once.
const BATCH_BYTES: usize = 1 << 20;
/// The threshold for the warning about a missing file. A slot range without keys is suspicious if, with keys spread
/// evenly, more than this many of its slots would have keys. The chance of a false alarm is about 1 in 10^10.
const USED_SLOTS_EXPECTED: usize = 32;

/// Files that were read to the end and found intact.
pub(crate) struct Contents<'a> {
    parts: Vec<Part<'a>>,
    options: SourceOptions,
    /// The slots to import. Keys in other slots are left out.
    slots: SlotSet,
    environment: &'a dyn Environment,
    /// How many keys each database has.
    pub(crate) counts: BTreeMap<u8, u64>,
    /// The slots in which each file has keys.
    used_slots: Vec<SlotSet>,
    /// The keys whose values come in several commands.
    large: BTreeSet<KeyName>,
    /// The keys that are skipped because a later chunk of their value is damaged.
    dropped: BTreeSet<KeyName>,
    /// The counts for all files, over all slots.
    pub(crate) report: Report,
}

enum Part<'a> {
    Dump(&'a FileSet),
    Replayed(Box<Frozen>),
}

impl<'a> Contents<'a> {
    /// Reads the files, and adds their functions, modules, scripts and search indexes to `definitions`.
    pub(crate) fn read(
        files: &'a [FileSet],
        options: SourceOptions,
        slots: SlotSet,
        modules: LoadedModules,
        definitions: &mut Definitions,
        environment: &'a dyn Environment,
    ) -> Result<Self, CopyError> {
        let (counts, large, dropped) = Default::default();
        let report = Report { modules, expired_keys: options.replaces.then(Vec::new), ..Report::default() };
        let mut contents = Self {
            parts: Vec::new(),
            used_slots: Vec::new(),
            options,
            slots,
            environment,
            counts,
            large,
            dropped,
            report,
        };
        for found in files {
            contents.used_slots.push(SlotSet::new());
            let mut source = Source::new(found, options);
            source.report = std::mem::take(&mut contents.report);
            let (mut batch, mut replay, mut is_more) = (Batch::default(), found.is_log.then(Replay::default), true);
            while is_more {
                is_more = source.read(&mut batch, BATCH_BYTES).map_err(|error| error.to_string())?;
                replay.iter_mut().for_each(|replay| replay.set_loaded_types(source.report.modules.table().types()));
                match &mut replay {
                    Some(replay) => batch.iter().try_for_each(|command| {
                        let run = replay.run(command, options.now_ms);
                        run.map_err(|why| format!("{}, at byte {}: {why}", source.file().display(), command.offset))
                    })?,
                    None => contents.build_inventory(&batch, definitions)?,
                }
                batch.clear();
                environment.advance(
                    &format!("reading {}", found.name.display()),
                    source.read_bytes(),
                    source.total_bytes(),
                )?;
            }
            contents.report = std::mem::take(&mut source.report);
            definitions.add_indexes(&std::mem::take(&mut contents.report.indexes))?;
            let part = replay.map_or(Ok(Part::Dump(found)), |replay| contents.finish_log(replay, definitions))?;
            contents.parts.push(part);
        }
        contents.report.scripts.iter().for_each(|body| definitions.add_script(body));
        definitions.add_modules(contents.report.modules.of_source());
        contents.refuse_duplicates()?;
        Ok(contents)
    }

    fn build_inventory(&mut self, batch: &Batch, definitions: &mut Definitions) -> Result<(), CopyError> {
        batch.iter().try_for_each(|command| {
            command.with_arguments(|arguments| {
                match effect(arguments) {
                    Effect::Creates(key) => self.count(command.database, key),
                    Effect::Extends(key) => drop(self.large.insert((command.database, key.to_vec()))),
                    Effect::Drops(key) => {
                        self.dropped.insert((command.database, key.to_vec()));
                        if self.is_in_slots(key) {
                            uncount(&mut self.counts, command.database);
                        }
                    }
                    Effect::Library(code) => definitions.add_library(code)?,
                }
                Ok(())
            })
        })
    }

    fn finish_log(&mut self, replay: Replay, definitions: &mut Definitions) -> Result<Part<'a>, CopyError> {
        let (frozen, functions) = replay.finish();
        self.build_inventory(&functions, definitions)?;
        for key in frozen.keys() {
            if key.expires_at_ms.is_some_and(|expiry_ms| expiry_ms <= self.options.now_ms) {
                self.report.record_expired(database_number(key.database), key.key);
            } else {
                self.count(database_number(key.database), key.key);
            }
        }
        Ok(Part::Replayed(Box::new(frozen)))
    }

    fn count(&mut self, database: u8, key: &[u8]) {
        if self.is_in_slots(key) {
            *self.counts.entry(database).or_default() += 1;
            self.used_slots.last_mut().expect("a file is being read").insert(Slot::of_key(key));
        }
    }

    /// Fails if two files have the same key. Only slots that several files use are compared, so the check costs nothing
    /// for the files of a cluster's masters.
    fn refuse_duplicates(&self) -> Result<(), CopyError> {
        let (mut used, mut shared) = (SlotSet::new(), SlotSet::new());
        for slot in self.used_slots.iter().flat_map(SlotSet::iter) {
            if !used.insert(slot) {
                shared.insert(slot);
            }
        }
        if shared.is_empty() {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        self.pass("comparing the files", &mut |batch| {
            let mut names = created(batch).into_iter().filter(|(_, key)| shared.contains(Slot::of_key(key)));
            names.find_map(|name| seen.replace(name)).map_or(Ok(()), |(database, key)| {
                Err(format!(
                    "two of the files have the key {}: import one after the other, with --replace or --keep-existing",
                    show_key(database, &key)
                )
                .into())
            })
        })
    }

    /// Returns a warning if more consecutive slots are empty than chance explains, which suggests that a master's file
    /// is missing.
    pub(crate) fn empty_slots(&self) -> Option<String> {
        let mut empty = SlotSet::all();
        self.used_slots.iter().for_each(|used| empty.subtract(used));
        let (widest, used) = (empty.ranges().max_by_key(|range| range.len())?, usize::from(SLOT_COUNT) - empty.len());
        (widest.len() * used > USED_SLOTS_EXPECTED * usize::from(SLOT_COUNT)).then(|| {
            format!("no key is in the slots {widest}: if the files come from a cluster, that of a master is missing")
        })
    }

    /// The expired keys in the imported slots, if existing keys are replaced.
    pub(crate) fn expired_keys(&self) -> Vec<&KeyName> {
        self.report.expired_keys.iter().flatten().filter(|(_, key)| self.is_in_slots(key)).collect()
    }

    fn is_in_slots(&self, key: &[u8]) -> bool {
        self.slots.contains(Slot::of_key(key))
    }

    fn is_dropped(&self, database: u8, key: &[u8]) -> bool {
        !self.dropped.is_empty() && self.dropped.contains(&(database, key.to_vec()))
    }

    /// Iterates over all keys once: passes the commands that create them to `take`, batch by batch. Shows the progress
    /// under the name `stage`.
    pub(crate) fn pass(
        &self,
        stage: &str,
        take: &mut dyn FnMut(&Batch) -> Result<(), CopyError>,
    ) -> Result<(), CopyError> {
        let (mut done, total) = (0, self.counts.values().sum());
        let mut filter = |batch: &mut Batch| {
            let mut selected = Batch::default();
            for command in batch.iter() {
                command.with_arguments(|arguments| match effect(arguments) {
                    effect @ (Effect::Creates(key) | Effect::Extends(key))
                        if self.is_in_slots(key) && !self.is_dropped(command.database, key) =>
                    {
                        done += u64::from(matches!(effect, Effect::Creates(_)));
                        selected.push_raw(command.database, command.offset, command.raw);
                    }
                    _ => (),
                });
            }
            batch.clear();
            take(&selected).and_then(|()| self.environment.advance(stage, done, total))
        };
        for part in &self.parts {
            let mut batch = Batch::default();
            match part {
                Part::Dump(found) => {
                    let mut source = Source::new(found, self.options);
                    source.report.modules = self.report.modules.clone();
                    while source.read(&mut batch, BATCH_BYTES).map_err(|error| error.to_string())? {
                        filter(&mut batch)?;
                    }
                }
                Part::Replayed(frozen) => {
                    for key in frozen.keys().filter(|key| key.expires_at_ms.is_none_or(|ms| ms > self.options.now_ms)) {
                        let payload = rdb::dump_with_producers(&key.to_value(), 0);
                        let name = (database_number(key.database), key.key);
                        push_restore(&mut batch, name, key.expires_at_ms, &payload, self.options.replaces);
                        if batch.bytes() >= BATCH_BYTES {
                            filter(&mut batch)?;
                        }
                    }
                }
            }
            filter(&mut batch)?;
        }
        if done == total {
            Ok(())
        } else {
            Err(format!("the files have changed: they had {total} keys, and have {done} now").into())
        }
    }

    /// Like [`Self::pass`], but writes each large value to a staging key and then renames it.
    pub(crate) fn pass_staged(
        &self,
        stage: &str,
        take: &mut dyn FnMut(&Batch) -> Result<(), CopyError>,
    ) -> Result<(), CopyError> {
        if self.large.is_empty() {
            return self.pass(stage, take);
        }
        let mut stager = Stager::new(self.options.replaces);
        self.pass(stage, &mut |batch| take(&stager.stage(batch, |name, _| self.large.contains(name))))?;
        take(&stager.finish())
    }
}

/// Appends the command that creates a key from a payload of DUMP.
pub(crate) fn push_restore(
    batch: &mut Batch,
    (database, key): (u8, &[u8]),
    expiry_ms: Option<u64>,
    payload: &[u8],
    replaces: bool,
) {
    let expiry = expiry_ms.map_or(0, |ms| ms.max(1)).to_string();
    let words: [&[u8]; 6] = [b"RESTORE", key, expiry.as_bytes(), payload, b"ABSTTL", b"REPLACE"];
    batch.push(database, 0, &words[..if replaces { 6 } else { 5 }]);
}

fn database_number(database: usize) -> u8 {
    u8::try_from(database).expect("there are sixteen databases")
}
