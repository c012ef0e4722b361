//! The scripts and functions of a shard. They are replicated state: entries change them, and snapshots contain them.
//!
//! A script that writes runs once, on the leader, and the log gets its writes (`evaluation.rs`). Unless a script is known
//! to write, the leader tries it as a read first (`scripts/read.rs`), which needs no entry. Entries of formats 2 to 6 hold
//! the scripts themselves, and every replica runs those (`state_machine/compat.rs`). The VM is in the crate
//! `scripting`, which sees neither keys nor replicas.
//!
//! The command of a loaded module runs as a script does (`scripts/module_commands.rs`).

pub(crate) mod call_log;
mod callers;
mod engine;
mod inputs;
mod module_calls;
mod module_commands;
mod read;
mod renaming;
mod rules;
pub(crate) mod running;
mod scope;
pub(crate) mod suspended;
mod table;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use commands::{ModuleTable, ScriptCommand, StoredModule};
use resp::{Arguments, ErrorLine, Reply};
use scripting::{Dialect, Libraries, Library, Manifests};
use search::Catalog;
use wasm_modules::Modules;

use crate::entry::{CORRECTIONS_FORMAT, SCRIPTS_FORMAT, SEMANTICS_FORMAT};

pub use callers::{Caller, CallerRules};
pub(crate) use callers::{NO_RULES, take_caller};
pub(crate) use engine::{MEMORY_BYTES_MAX, OUT_OF_MEMORY, renew_engine, with_engine};
pub use engine::{check_script, load_library, restore_libraries, restore_library};
pub(crate) use inputs::ScriptInputs;
pub use module_commands::log_module_line;
pub(crate) use module_commands::{RuledHost, run_module_command};
pub(crate) use read::log;
pub use read::{ReadCall, ReadCallback, ReadOutcome, ReadStop, ScriptView, run_as_read};
pub(crate) use renaming::RenamingHost;
pub use rules::{NO_SCRIPT, ResolvedScript, parse_hash, show_hash};
pub(crate) use rules::{NOT_LOCAL, ScriptRules, code_of};
pub use scope::ScriptScope;
pub use table::{ScriptHash, ScriptTable};

/// How many VM steps a script may take in a log entry: more than half a minute's work.
pub(crate) const LOGGED_STEPS_MAX: u64 = 3_000_000_000;
pub(crate) const OVER_BUDGET: &str = "ERR the script was undone: it took more steps than a script may";

/// A shard's script cache and function libraries, and the other state that scripts in entries need.
#[derive(Clone, Default)]
pub struct Scripts {
    /// The script cache, by SHA-1.
    pub table: ScriptTable,
    /// The libraries of functions.
    pub functions: Functions,
    /// The cached ACL rules of restricted users who run scripts, in the form of [`crate::CallerRules`].
    pub callers: ScriptTable,
    /// The replicated time and Pub/Sub subscriber counts that scripts see when they run in a log entry.
    pub(crate) inputs: ScriptInputs,
    /// Which keys the search indexes with SKIPINITIALSCAN leave out.
    pub(crate) skipped_scans: search::SkippedScans,
}

/// Runs SCRIPT LOAD or SCRIPT FLUSH. Returns whether the command has succeeded.
pub(crate) fn manage_cache(
    table: &mut ScriptTable,
    command: ScriptCommand,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> bool {
    let result = match command {
        ScriptCommand::Load => {
            let body = arguments.get(2).unwrap_or_default();
            let hash = commands::script_hash(body);
            let loaded = table.load(hash, body).map(|()| reply.bulk(show_hash(&hash)));
            loaded.map_err(
                |table::TooManyScripts| "ERR SCRIPT LOAD keeps 64mb of scripts at most: SCRIPT FLUSH makes room",
            )
        }
        ScriptCommand::Flush => {
            table.flush();
            reply.ok();
            Ok(())
        }
        // The other script commands are never proposed.
        _ => Err("ERR this command is not part of the log"),
    };
    result.inspect_err(|why| reply.error(why)).is_ok()
}

/// The reply when proposed functions are not newer than the shard's, because another client has changed them.
pub const FUNCTIONS_CHANGED: &str = "TRYAGAIN the functions have changed";

/// All libraries of functions, search indexes and loaded modules. They share a version, and are replaced as a whole.
#[derive(Clone, Default)]
pub struct Functions {
    /// Increases by one with each change; 0 if there never was a library.
    pub version: u64,
    /// The libraries, the indexes and the modules, as [`rdb::Definitions`] encodes them.
    pub payload: Bytes,
    /// The loaded libraries, ready to be called.
    pub libraries: Libraries,
    /// The definitions of the search indexes.
    pub indexes: Catalog,
    /// The loaded modules.
    pub modules: Modules,
    /// The lower-case names of functions and modules' commands that have written data on this replica. The leader tries other functions as
    /// reads first, without a log entry. The names are not replicated state.
    writers: BTreeSet<Vec<u8>>,
    /// The version in which each library was last loaded, replaced or deleted, as far as this replica has seen it. Not
    /// replicated state.
    pub changed_in: BTreeMap<String, u64>,
}

/// The most libraries in [`Functions::changed_in`].
const CHANGES_MAX: usize = 1024;

impl Functions {
    /// Builds the next version of the functions, with these libraries. No shard has loaded that version yet.
    #[must_use]
    pub fn changed(&self, libraries: Libraries) -> Self {
        self.next(libraries, self.indexes.clone(), self.modules.clone())
    }

    /// Like [`Self::changed`], with these search indexes.
    #[must_use]
    pub fn with_indexes(&self, indexes: Catalog) -> Self {
        self.next(self.libraries.clone(), indexes, self.modules.clone())
    }

    /// Like [`Self::changed`], with these modules.
    #[must_use]
    pub fn with_modules(&self, modules: Modules) -> Self {
        self.next(self.libraries.clone(), self.indexes.clone(), modules)
    }

    /// Like [`Self::changed`], with no libraries and no indexes. The modules stay.
    #[must_use]
    pub fn emptied(&self) -> Self {
        self.next(Libraries::default(), Catalog::default(), self.modules.clone())
    }

    fn next(&self, libraries: Libraries, indexes: Catalog, modules: Modules) -> Self {
        let codes = libraries.iter().map(|library| library.code.to_vec()).collect();
        let payload =
            rdb::Definitions { libraries: codes, indexes: indexes.stored_commands(), modules: modules.encode() }
                .dump()
                .into();
        Self { version: self.version + 1, payload, libraries, indexes, modules, ..Self::default() }.after(self)
    }

    /// The libraries as FUNCTION DUMP returns them.
    pub fn dump_libraries(&self) -> Vec<u8> {
        rdb::dump_libraries(self.libraries.iter().map(|library| &library.code[..]))
    }

    /// Fills in `changed_in` by comparing the libraries with those of `earlier`.
    #[must_use]
    pub fn after(mut self, earlier: &Self) -> Self {
        self.changed_in = earlier.changed_in.clone();
        for Library { name, .. } in self.libraries.iter().chain(earlier.libraries.iter()) {
            let [now, before] =
                [&self.libraries, &earlier.libraries].map(|all| all.get(name).map(|library| &library.code));
            if now != before {
                self.changed_in.insert(name.clone(), self.version);
            }
        }
        if self.changed_in.len() > CHANGES_MAX {
            let mut changes: Vec<(String, u64)> = self.changed_in.into_iter().collect();
            changes.sort_by_key(|(_, version)| *version);
            self.changed_in = changes.into_iter().rev().take(CHANGES_MAX).collect();
        }
        self
    }

    /// The oldest entry format whose readers can load these libraries and indexes.
    pub fn format(&self) -> u8 {
        let needs_v2 = self.libraries.iter().any(|library| library.only_dialect == Some(Dialect::V2));
        match () {
            () if !self.indexes.is_known_to_0_3() => CORRECTIONS_FORMAT,
            () if needs_v2 => SEMANTICS_FORMAT,
            () => Self::format_of(&self.payload),
        }
    }

    /// The oldest entry format whose readers can decode a payload.
    pub fn format_of(payload: &[u8]) -> u8 {
        if rdb::Definitions::has_more_than_libraries(payload) { SEMANTICS_FORMAT } else { SCRIPTS_FORMAT }
    }

    /// Reads what the modules in a payload declare, and compiles nothing. `None` if the payload is damaged.
    pub fn modules_of(payload: &[u8]) -> Option<ModuleTable> {
        let stored = rdb::Definitions::restore(payload).ok()?.modules;
        let manifests = stored.iter().map(|module| Some(StoredModule::decode(module)?.manifest));
        manifests.collect::<Option<_>>().map(ModuleTable::new)
    }

    /// Whether this function has written before, on this replica.
    pub fn writes(&self, name: &[u8]) -> bool {
        self.writers.contains(&name.to_ascii_lowercase())
    }

    /// Records that a function has written.
    pub(crate) fn record_writer(&mut self, name: &[u8]) {
        if !self.writes(name) {
            self.writers.insert(name.to_ascii_lowercase());
        }
    }

    /// Loads a payload. The libraries, indexes and modules that `known` has too are not built again.
    ///
    /// # Errors
    /// If the payload is invalid, or a library or a module does not load.
    pub fn load(version: u64, payload: Bytes, known: &Self) -> Result<Self, ErrorLine> {
        Self::load_with(version, payload, &Manifests::default(), known)
    }

    /// Like [`Self::load`], but runs no library that has a manifest.
    pub(crate) fn load_with(
        version: u64,
        payload: Bytes,
        manifests: &Manifests,
        known: &Self,
    ) -> Result<Self, ErrorLine> {
        let definitions =
            rdb::Definitions::restore(&payload).map_err(|_| ErrorLine::err("the functions are damaged"))?;
        let libraries = known.reload_libraries(&definitions.libraries, manifests)?;
        let indexes = known.indexes.reload(&definitions.indexes).map_err(ErrorLine::err)?;
        let modules = Modules::decode(&definitions.modules, &known.modules).map_err(ErrorLine::err)?;
        Ok(Self { version, payload, libraries, indexes, modules, ..Self::default() })
    }

    /// Builds the libraries with these sources. Runs those that are new and have no manifest.
    pub(crate) fn reload_libraries(&self, codes: &[Vec<u8>], manifests: &Manifests) -> Result<Libraries, ErrorLine> {
        let by_code: BTreeMap<_, _> = self.libraries.iter().map(|library| (&library.code[..], library)).collect();
        let load = |code: &Vec<u8>| {
            let known = manifests.library(code).or_else(|| by_code.get(&code[..]).copied().cloned());
            known.map_or_else(|| restore_library(code), Ok)
        };
        let libraries = codes.iter().map(load).collect::<Result<_, _>>()?;
        Libraries::default().restored(libraries, scripting::RestorePolicy::Append)
    }
}

impl Scripts {
    /// Whether no script or function was ever stored. If so, a snapshot uses the format that has no scripts.
    pub(crate) fn is_new(&self) -> bool {
        self.table.is_empty() && self.functions.version == 0
    }

    /// Appends the scripts in their snapshot format: the script cache, then the functions as `version u64 | length u32
    /// | payload`. The other fields are not included.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.table.encode(out);
        let Functions { version, payload, .. } = &self.functions;
        out.extend_from_slice(&version.to_le_bytes());
        out.extend_from_slice(&u32::try_from(payload.len()).expect("the libraries are bounded").to_le_bytes());
        out.extend_from_slice(payload);
    }

    /// About the length of [`Self::encode`].
    pub(crate) fn stored_bytes(&self) -> usize {
        self.table.body_bytes() + self.functions.payload.len()
    }

    /// Reads what [`Self::encode`] wrote. The caller must still load the payload of the functions.
    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let table = ScriptTable::decode(rest)?;
        let version = u64::from_le_bytes(*rest.split_off(..8)?.first_chunk()?);
        let length = u32::from_le_bytes(*rest.split_off(..4)?.first_chunk()?);
        let payload = Bytes::copy_from_slice(rest.split_off(..usize::try_from(length).ok()?)?);
        Some(Self { table, functions: Functions { version, payload, ..Functions::default() }, ..Self::default() })
    }
}
