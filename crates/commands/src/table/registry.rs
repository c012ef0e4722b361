//! The rows of the commands that loaded modules add.
//!
//! Rows are `'static`, so each distinct definition is registered once per process, and stays. The registry therefore does
//! not say which commands exist now: apply asks the modules of its shard, and a session those of its node. It serves the
//! code that meets a command again after a session has accepted it, and the statistics.

use std::collections::BTreeMap;
use std::sync::RwLock;

use crate::node::scripting::{ScriptCommand, ScriptName, ScriptRun};
use crate::spec::definition::{Access, CommandDefinition, LoadedCommand, NAME_BYTES_MAX};
use crate::spec::{Arity, Flags, KeySpecFlags, Keys, Spec};

/// For each name its rows, the latest last.
static REGISTRY: RwLock<BTreeMap<&'static str, Vec<&'static Spec>>> = RwLock::new(BTreeMap::new());

const UNPOISONED: &str = "nothing panics under the lock";

/// Returns the row for a definition, and makes it the one that [`registered`] finds.
pub(crate) fn register(definition: &CommandDefinition) -> &'static Spec {
    let mut registry = REGISTRY.write().expect(UNPOISONED);
    let (name_count, mut rows) = (registry.len(), registry.remove(definition.name.as_str()).unwrap_or_default());
    let number = rows.first().and_then(|row| row.loaded).map_or(name_count, |loaded| loaded.number);
    let row = match rows.iter().position(|row| row.loaded.is_some_and(|loaded| loaded.definition == *definition)) {
        Some(position) => rows.remove(position),
        None => {
            Box::leak(Box::new(row_of(Box::leak(Box::new(LoadedCommand { definition: definition.clone(), number })))))
        }
    };
    rows.push(row);
    registry.insert(row.name, rows);
    row
}

/// The latest row with this name, of any module that this process has known.
pub fn registered(name: &[u8]) -> Option<&'static Spec> {
    REGISTRY.read().expect(UNPOISONED).get(CommandName::new(name)?.as_str())?.last().copied()
}

/// The latest row of each name, in the order of their numbers.
pub(crate) fn rows() -> Vec<&'static Spec> {
    let mut rows: Vec<_> =
        REGISTRY.read().expect(UNPOISONED).values().filter_map(|rows| rows.last().copied()).collect();
    rows.sort_by_key(|row| row.loaded.map(|loaded| loaded.number));
    rows
}

fn row_of(loaded: &'static LoadedCommand) -> Spec {
    const ANY: KeySpecFlags = KeySpecFlags::RW.with(KeySpecFlags::ACCESS).with(KeySpecFlags::UPDATE);
    const READ: KeySpecFlags = KeySpecFlags::RO.with(KeySpecFlags::ACCESS);
    let CommandDefinition { name, access, flags, keys, .. } = &loaded.definition;
    let run = ScriptRun { by: ScriptName::Module, is_read_only: *access == Access::ReadOnly };
    let range = |(first, last, step): (u16, i16, u16)| Keys::Range {
        first: first.into(),
        last: last.into(),
        step: step.into(),
    };
    let row = Spec::script(name, Arity::AtLeast(1), ScriptCommand::Run(run), "A command of a loaded module.")
        .with_keys(keys.map_or(Keys::None, range))
        .uses(if run.is_read_only { &[READ] } else { &[ANY] })
        .flags(flags.with(Flags::MODULE))
        .flags(if *access == Access::Write { Flags::WRITES } else { Flags::default() });
    Spec { loaded: Some(loaded), ..row }
}

/// The name of a command in upper case, without an allocation.
pub(crate) struct CommandName([u8; NAME_BYTES_MAX], usize);

impl CommandName {
    /// `None` if no command can have this name.
    pub(crate) fn new(name: &[u8]) -> Option<Self> {
        let mut bytes = [0; NAME_BYTES_MAX];
        let upper = bytes.get_mut(..name.len()).filter(|_| name.is_ascii())?;
        upper.copy_from_slice(name);
        upper.make_ascii_uppercase();
        Some(Self(bytes, name.len()))
    }

    /// The name.
    pub(crate) fn as_str(&self) -> &str {
        str::from_utf8(&self.0[..self.1]).expect("it is ASCII")
    }
}
