//! Chooses the VM for a script, a function or a library.
//!
//! Each [`Dialect`] has a VM of its own, with its own compiled scripts and libraries. A VM is created at its first use.
//! V3 has a second one for the sources that only V1 accepts. It has V1's compiler, `string` and `table`, so that those
//! sources keep their results.

use crate::header::Header;
use crate::libraries::Library;
use crate::run::{Code, Dialect, Halt, Host, Run};
use crate::translate::has_variables;
use crate::vm::{LoadError, Vm};
use resp::{ErrorLine, Reply};

/// The index of the VM that runs Luau's own syntax for [`Dialect::V3`].
const LUAU: usize = 3;

const SCRIPT_OUT_OF_MEMORY: &str = "ERR Error compiling script (new function): not enough memory";
const LIBRARY_OUT_OF_MEMORY: &str = "ERR Error registering functions: ERR not enough memory";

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
            Code::Script { hash, body } => match self.compile(hash, body, run.memory_bytes_max) {
                Ok(syntax) => syntax == Dialect::V1,
                Err(LoadError::OutOfMemory) => return Err(Halt::OutOfMemory),
                // The run reports the syntax error.
                Err(LoadError::Invalid(_)) => false,
            },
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
    /// Valkey's error if the script is neither Lua 5.1 nor Luau, or if the compiler may need more memory than this.
    pub fn check(&mut self, hash: &str, body: &[u8], compiler_bytes_max: usize) -> Result<(), ErrorLine> {
        Header::parse(body)?;
        self.compile(hash, body, compiler_bytes_max).map(drop).map_err(|error| error.or(SCRIPT_OUT_OF_MEMORY))
    }

    /// Runs the code of a new library for FUNCTION LOAD. The result is that of [`Self::restore_library`] with any
    /// larger memory limit.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library loads in no dialect, or runs out of memory in one.
    pub fn load_library(&mut self, code: &[u8], compiler_bytes_max: usize) -> Result<Library, ErrorLine> {
        let mut load = |dialect| match self.load_as_fresh(dialect, code, Some(compiler_bytes_max)) {
            Err(LoadError::OutOfMemory) => Err(ErrorLine::from(LIBRARY_OUT_OF_MEMORY)),
            loaded => Ok(loaded),
        };
        reconcile(load(Dialect::V1)?.ok(), load(Dialect::V2)?)
    }

    /// Loads a library from a snapshot, a log entry or a dump. Any release may have accepted the library, so both
    /// V1 and V2 are tried.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library loads in no dialect.
    pub fn restore_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        reconcile(self.load_as_fresh(Dialect::V1, code, None).ok(), self.load_as_fresh(Dialect::V2, code, None))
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
    fn load_as_fresh(
        &mut self,
        dialect: Dialect,
        code: &[u8],
        compiler_bytes_max: Option<usize>,
    ) -> Result<Library, LoadError> {
        if !self.vm(dialect).is_fresh() {
            if let Ok(library) = self.vm(dialect).load_library(code, compiler_bytes_max) {
                return Ok(library);
            }
            self.vms[dialect as usize] = None;
        }
        self.vm(dialect).load_library(code, compiler_bytes_max)
    }

    fn vm(&mut self, dialect: Dialect) -> &mut Vm {
        self.vms[dialect as usize].get_or_insert_with(|| Vm::new(dialect, dialect, self.memory_bytes_max))
    }

    fn luau_vm(&mut self) -> &mut Vm {
        self.vms[LUAU].get_or_insert_with(|| Vm::new(Dialect::V3, Dialect::V1, self.memory_bytes_max))
    }

    /// Compiles a script for V3, unless it is cached. Returns the dialect whose syntax it has, or the error of Lua 5.1.
    fn compile(&mut self, hash: &str, body: &[u8], bytes_max: usize) -> Result<Dialect, LoadError> {
        if self.vm(Dialect::V3).has_script(hash) {
            return Ok(Dialect::V3);
        }
        if self.vms[LUAU].as_ref().is_some_and(|vm| vm.has_script(hash)) {
            return Ok(Dialect::V1);
        }
        // A lack of memory must not decide the syntax.
        match self.vm(Dialect::V3).check(hash, body, bytes_max) {
            Err(LoadError::Invalid(error)) => match self.luau_vm().check(hash, body, bytes_max) {
                Err(LoadError::Invalid(_)) => Err(LoadError::Invalid(error)),
                checked => checked.map(|()| Dialect::V1),
            },
            checked => checked.map(|()| Dialect::V3),
        }
    }
}

/// Combines the results of loading the same code in dialects V1 (`old`) and V2 (`new`). If they disagree, V1 wins,
/// because old log entries may call the library.
fn reconcile(old: Option<Library>, new: Result<Library, LoadError>) -> Result<Library, ErrorLine> {
    let signatures = |library: &Library| -> Vec<_> {
        library.functions.iter().map(|function| (function.name.clone(), function.flags)).collect()
    };
    match (old, new.map(|new| Library { has_variables: has_variables(&new.code), ..new })) {
        (None, Ok(new)) => Ok(Library { only_dialect: Some(Dialect::V2), ..new }),
        (Some(old), Ok(new)) if signatures(&old) == signatures(&new) => Ok(new),
        (Some(old), _) => Ok(Library { only_dialect: Some(Dialect::V1), ..old }),
        (None, Err(error)) => Err(error.or(LIBRARY_OUT_OF_MEMORY)),
    }
}
