//! Chooses the VM for a script, a function or a library.
//!
//! Each [`Dialect`] has a VM of its own, with its own compiled scripts and libraries. A VM is created at its first use.
//! V3 has a second one for the sources that only V1 accepts. It has V1's compiler, `string` and `table`, so that those
//! sources keep their results.

use crate::header::Header;
use crate::libraries::Library;
use crate::run::{Code, Dialect, Halt, Host, Run};
use crate::translate::has_variables;
use crate::vm::Vm;
use resp::{ErrorLine, Reply};

/// The index of the VM that runs Luau's own syntax for [`Dialect::V3`].
const LUAU: usize = 3;

/// Runs scripts in a sandbox, one after the other. It is not `Send`: each thread makes its own.
pub struct Engine {
    /// One VM for each dialect, indexed by the dialect, and [`LUAU`].
    vms: [Option<Vm>; 4],
    memory_bytes_max: usize,
}

impl Engine {
    /// Creates an engine whose VMs may use this much memory, compiled scripts included. An empty VM needs about 400 KiB.
    pub const fn new(memory_bytes_max: usize) -> Self {
        Self { vms: [None, None, None, None], memory_bytes_max }
    }

    /// Runs a script to its end, and writes its reply or its error to `reply`.
    ///
    /// # Errors
    ///
    /// If the script was halted. Then no reply was written.
    pub fn run(&mut self, run: &Run<'_>, host: &mut dyn Host, reply: &mut Reply) -> Result<(), Halt> {
        let library = match run.code {
            Code::Function { libraries, name } => libraries.function(name).map(|(library, _)| library),
            Code::Script { .. } => None,
        };
        let only_dialect = library.and_then(|library| library.only_dialect);
        if run.dialect != Dialect::V3 {
            return self.vm(only_dialect.unwrap_or(run.dialect)).run(run, host, reply);
        }
        let is_luau = match run.code {
            // The run reports a syntax error.
            Code::Script { hash, body } => self.compile(hash, body) == Ok(Dialect::V1),
            Code::Function { .. } => only_dialect == Some(Dialect::V1),
        };
        // An earlier version of the library may have had the other syntax.
        if let (Some(library), Some(other)) =
            (library, &mut self.vms[if is_luau { Dialect::V3 as usize } else { LUAU }])
        {
            other.forget_variables(Some(&library.name));
        }
        let vm = if is_luau { self.luau_vm() } else { self.vm(Dialect::V3) };
        vm.run(run, host, reply)
    }

    /// Compiles a script for SCRIPT LOAD.
    ///
    /// # Errors
    ///
    /// Valkey's error if the script is neither Lua 5.1 nor Luau.
    pub fn check(&mut self, hash: &str, body: &[u8]) -> Result<(), ErrorLine> {
        Header::parse(body)?;
        self.compile(hash, body).map(drop)
    }

    /// Runs the code of a new library for FUNCTION LOAD. Every replica must be able to load it, so this accepts exactly
    /// what [`Self::restore_library`] does.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library loads in no dialect.
    pub fn load_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        self.restore_library(code)
    }

    /// Loads a library from a snapshot, a log entry or a dump. Any release may have accepted the library, so both
    /// V1 and V2 are tried.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library loads in no dialect.
    pub fn restore_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        match (self.load_as_fresh(Dialect::V1, code), self.load_as_fresh(Dialect::V2, code)) {
            (old, Ok(new)) => Ok(reconcile(old.ok(), Library { has_variables: has_variables(code), ..new })),
            (Ok(old), Err(_)) => Ok(Library { only_dialect: Some(Dialect::V1), ..old }),
            (Err(_), Err(error)) => Err(error),
        }
    }

    /// Drops the variables of the library with this name, or of all libraries. The next call runs the library anew.
    pub fn forget_variables(&mut self, library: Option<&str>) {
        self.vms.iter_mut().flatten().for_each(|vm| vm.forget_variables(library));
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
        self.vms[dialect as usize].get_or_insert_with(|| Vm::new(dialect, dialect, self.memory_bytes_max))
    }

    fn luau_vm(&mut self) -> &mut Vm {
        self.vms[LUAU].get_or_insert_with(|| Vm::new(Dialect::V3, Dialect::V1, self.memory_bytes_max))
    }

    /// Compiles a script for V3, unless it is cached. Returns the dialect whose syntax it has, or the error of Lua 5.1.
    fn compile(&mut self, hash: &str, body: &[u8]) -> Result<Dialect, ErrorLine> {
        if self.vm(Dialect::V3).has_script(hash) {
            return Ok(Dialect::V3);
        }
        if self.vms[LUAU].as_ref().is_some_and(|vm| vm.has_script(hash)) {
            return Ok(Dialect::V1);
        }
        let Err(error) = self.vm(Dialect::V3).check(hash, body) else { return Ok(Dialect::V3) };
        if self.luau_vm().check(hash, body).is_ok() { Ok(Dialect::V1) } else { Err(error) }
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
