//! Chooses the VM for a script, a function or a library.
//!
//! Each [`Dialect`] has a VM of its own, with its own compiled scripts and libraries. A VM is created at its first use.

use crate::libraries::Library;
use crate::run::{Code, Dialect, Halt, Host, Run};
use crate::vm::Vm;
use resp::{ErrorLine, Reply};

const AMBIGUOUS_NAMES: &str = "ERR Error registering functions: the names or flags of the functions depend on the \
                               version of the server; write them without escapes and computed numbers";

/// Runs scripts in a sandbox, one after the other. It is not `Send`: each thread makes its own.
pub struct Engine {
    /// One VM for each dialect, indexed by the dialect.
    vms: [Option<Vm>; 2],
    memory_bytes_max: usize,
}

impl Engine {
    /// Creates an engine whose VMs may use this much memory, compiled scripts included. An empty VM needs about 400 KiB.
    pub const fn new(memory_bytes_max: usize) -> Self {
        Self { vms: [None, None], memory_bytes_max }
    }

    /// Runs a script to its end, and writes its reply or its error to `reply`.
    ///
    /// # Errors
    ///
    /// If the script was halted. Then no reply was written.
    pub fn run(&mut self, run: &Run<'_>, host: &mut dyn Host, reply: &mut Reply) -> Result<(), Halt> {
        let only_dialect = match run.code {
            Code::Function { libraries, name } => libraries.find(name).and_then(|(library, _)| library.only_dialect),
            Code::Script { .. } => None,
        };
        self.vm(only_dialect.unwrap_or(run.dialect)).run(run, host, reply)
    }

    /// Compiles a script for SCRIPT LOAD.
    ///
    /// # Errors
    ///
    /// If the script is not Lua 5.1.
    pub fn check(&mut self, hash: &str, body: &[u8]) -> Result<(), ErrorLine> {
        self.vm(Dialect::V2).check(hash, body)
    }

    /// Runs the code of a new library for FUNCTION LOAD. [`Self::restore_library`] later returns the same result for
    /// this code.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library does not load in [`Dialect::V2`].
    pub fn load_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        let new = self.vm(Dialect::V2).load_library(code)?;
        let library = reconcile(self.load_as_fresh(Dialect::V1, code).ok(), new);
        if library.only_dialect == Some(Dialect::V1) {
            return Err(AMBIGUOUS_NAMES.into());
        }
        Ok(library)
    }

    /// Loads a library from a snapshot, a log entry or a dump. Any release may have accepted the library, so both
    /// dialects are tried.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library loads in no dialect.
    pub fn restore_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        match (self.load_as_fresh(Dialect::V1, code), self.load_as_fresh(Dialect::V2, code)) {
            (old, Ok(new)) => Ok(reconcile(old.ok(), new)),
            (Ok(old), Err(_)) => Ok(Library { only_dialect: Some(Dialect::V1), ..old }),
            (Err(_), Err(error)) => Err(error),
        }
    }

    /// Whether nothing has run in this engine yet. Only then may [`Halt::OutOfMemory`] count as a script's final
    /// outcome, because the memory use of a used VM depends on what ran in it before.
    pub fn is_fresh(&self) -> bool {
        self.vms.iter().flatten().all(Vm::is_fresh)
    }

    /// How much memory the VMs use now.
    pub fn used_bytes(&self) -> usize {
        self.vms.iter().flatten().map(Vm::used_bytes).sum()
    }

    /// Loads a library with the result that a fresh VM gives. A used VM has less memory, so its failure is not final.
    fn load_as_fresh(&mut self, dialect: Dialect, code: &[u8]) -> Result<Library, ErrorLine> {
        if !self.vm(dialect).is_fresh() {
            if let Ok(library) = self.vm(dialect).load_library(code) {
                return Ok(library);
            }
            self.vms[dialect as usize] = None;
        }
        self.vm(dialect).load_library(code)
    }

    fn vm(&mut self, dialect: Dialect) -> &mut Vm {
        self.vms[dialect as usize].get_or_insert_with(|| Vm::new(dialect, self.memory_bytes_max))
    }
}

/// Combines the results of loading the same code in dialects V1 (`old`) and V2 (`new`). If they disagree, V1 wins,
/// because old log entries may call the library.
fn reconcile(old: Option<Library>, new: Library) -> Library {
    let signatures = |library: &Library| -> Vec<_> {
        library.functions.iter().map(|function| (function.name.clone(), function.flags)).collect()
    };
    match old {
        None => Library { only_dialect: Some(Dialect::V2), ..new },
        Some(old) if signatures(&old) == signatures(&new) => new,
        Some(old) => Library { only_dialect: Some(Dialect::V1), ..old },
    }
}
