//! The VM of one dialect, and how scripts, functions and libraries run in it.

use crate::calls::{Buffers, Calls};
use crate::compile::compile;
use crate::errors::{NO_MEMORY, describe, is_out_of_memory, lacks_stack_memory};
use crate::header::{NAME_RULE, ScriptFlags, is_name, library_name};
use crate::json;
use crate::libraries::{Function, Library};
use crate::library_cache::LibraryCache;
use crate::reply_writer::{FieldNames, ReplyWriter};
use crate::run::{Code, Dialect, Halt, Host, Run};
use crate::sandbox::Sandbox;
use crate::state::RunState;
use crate::translate::Origin;
use mlua::{LuaString, MultiValue, Table, Value};
use resp::{ErrorLine, Reply};
use std::collections::BTreeMap;
use std::rc::Rc;

/// How many compiled scripts are cached. Above this limit, the scripts that were not used since the last cleanup are
/// evicted.
const SCRIPTS_MAX: usize = 1000;
/// How many VM steps FUNCTION LOAD may take. Valkey limits it to half a second instead.
const LOAD_STEPS_MAX: u64 = 10_000_000;
/// The longest reply of a script, unless the VM's memory limit is lower. The reply needs its own limit, because it can
/// contain one table many times.
const REPLY_BYTES_MAX: usize = 512 << 20;
/// If the VM uses more memory than this before a script runs, garbage is collected first.
const IDLE_BYTES_MAX: usize = 64 << 20;

/// A sandboxed VM that runs scripts one after the other.
pub(crate) struct Vm {
    sandbox: Sandbox,
    state: Rc<RunState>,
    names: FieldNames,
    buffers: Buffers,
    scripts: BTreeMap<String, Script>,
    libraries: LibraryCache,
    /// In dialect V3, the memory that the last cleanup could not free: above all, the variables of libraries.
    retained_bytes: usize,
    memory_bytes_max: usize,
    is_fresh: bool,
}

/// A compiled script, and whether it was used since the last cleanup.
struct Script {
    function: mlua::Function,
    used: bool,
}

/// Why a script does not compile, or a library does not load.
pub(crate) enum LoadError {
    OutOfMemory,
    /// The source is wrong. Holds Valkey's error.
    Invalid(ErrorLine),
}

impl LoadError {
    /// Valkey's error, or this one for a lack of memory.
    pub(crate) fn or(self, out_of_memory: &'static str) -> ErrorLine {
        match self {
            Self::OutOfMemory => out_of_memory.into(),
            Self::Invalid(error) => error,
        }
    }
}

impl From<ErrorLine> for LoadError {
    fn from(error: ErrorLine) -> Self {
        Self::Invalid(error)
    }
}

/// What the `run` function of the Luau bridge returns: whether the script succeeded, its result or error text, and the
/// position of the error.
type Outcome = (bool, Value, Option<LuaString>);

impl Vm {
    /// Creates a VM that may use this much memory, compiled scripts included. An empty one needs about 300 KiB.
    pub(crate) fn new(dialect: Dialect, syntax: Dialect, memory_bytes_max: usize) -> Self {
        let state = Rc::new(RunState::new(dialect, syntax));
        let sandbox = Sandbox::new(&state).expect("the bridge runs in a new VM");
        let names = FieldNames::new(&sandbox.lua).expect("a new VM has memory for a few strings");
        Self {
            sandbox,
            state,
            names,
            buffers: Buffers::new(),
            scripts: BTreeMap::new(),
            libraries: LibraryCache::default(),
            retained_bytes: 0,
            memory_bytes_max,
            is_fresh: true,
        }
    }

    /// Runs a script to its end, and writes its reply or its error to `reply`.
    pub(crate) fn run(&mut self, run: &Run<'_>, host: &mut dyn Host, reply: &mut Reply) -> Result<(), Halt> {
        let is_v3 = self.state.dialect == Dialect::V3;
        let is_limited = is_v3 || run.is_dry_run;
        self.state.is_limited.set(is_limited);
        // To mlua, 0 means no limit.
        let limit_bytes = self.memory_bytes_max.min(if is_limited { run.memory_bytes_max.max(1) } else { usize::MAX });
        let memory_bytes_max = self.free_memory(limit_bytes);
        self.state.compiler_bytes_max.set(is_limited.then_some(run.memory_bytes_max));
        json::reset(&self.sandbox.lua);
        let outcome = self.execute(run, memory_bytes_max, host);
        self.sandbox.limit_memory(0);
        self.state.is_limited.set(is_v3);
        self.state.pausing_host.take();
        self.buffers.shrink();
        if self.state.has_used_random.take() {
            host.record_random_use();
        }
        let meter = &self.state.meter;
        match outcome {
            _ if meter.is_halted() => {}
            Ok((true, result, _)) => {
                let length_max = reply.len() + limit_bytes.min(REPLY_BYTES_MAX);
                let script_protocol = self.state.protocol.get();
                let meter = is_v3.then_some(meter);
                ReplyWriter { names: &self.names, reply, script_protocol, length_max, meter, too_deep_count: 0 }
                    .write(&result);
            }
            // The bridge's error handler had no memory to run. An error of the script always has a location.
            Ok((false, Value::String(text), None)) if is_limited && self.lacked_memory(&text, memory_bytes_max) => {
                meter.halt(Halt::OutOfMemory);
            }
            Ok((false, text, location)) => reply.error(error_line(&text, location.as_ref())),
            Err(error)
                if is_out_of_memory(&error)
                    || is_limited && lacks_stack_memory(&error, memory_bytes_max.saturating_sub(self.used_bytes())) =>
            {
                meter.halt(Halt::OutOfMemory);
            }
            Err(error) => reply.error(error_of(&error)),
        }
        let Some(halt) = meter.end() else { return Ok(()) };
        if is_v3 {
            self.clean_up_after_halt(run);
        }
        if is_v3 && halt == Halt::OutOfMemory {
            // The next script may run in another VM, and needs this memory.
            let _ = self.sandbox.collector.prepare(&self.sandbox.lua, true);
        }
        Err(halt)
    }

    /// Whether an error that has bypassed the bridge's handler comes from the memory limit.
    fn lacked_memory(&self, text: &LuaString, memory_bytes_max: usize) -> bool {
        /// Luau allocates small objects in pages of up to half this size.
        const NEAR_BYTES: usize = 64 << 10;
        let is_near_limit = self.used_bytes().saturating_add(NEAR_BYTES) > memory_bytes_max;
        *text.as_bytes() == *NO_MEMORY || is_near_limit && *text.as_bytes() == *b"error in error handling"
    }

    /// Drops what a halted function may have left half done.
    fn clean_up_after_halt(&mut self, run: &Run<'_>) {
        let Code::Function { libraries, name } = run.code else { return };
        let Some((library, _)) = libraries.find(name) else { return };
        if !self.libraries.has_callbacks(&library.name) {
            // The bridge may still be collecting registrations. Loading nothing ends that.
            let _ = self.sandbox.load_library.call::<()>(());
        } else if run.keeps_variables {
            self.forget_variables(Some(&library.name));
        }
    }

    /// Drops the variables of one library, or of all.
    pub(crate) fn forget_variables(&mut self, library: Option<&str>) {
        if self.libraries.forget_variables(library) {
            self.retained_bytes = 0;
        }
    }

    /// Whether a script is compiled and cached.
    pub(crate) fn has_script(&self, hash: &str) -> bool {
        self.scripts.contains_key(hash)
    }

    /// Compiles the script if it is not cached, and runs it. Compiling costs no steps, because another replica may have
    /// the script cached.
    fn execute(&mut self, run: &Run<'_>, memory_bytes_max: usize, host: &mut dyn Host) -> mlua::Result<Outcome> {
        let lua = &self.sandbox.lua;
        let keys = lua.create_sequence_from(run.keys.iter().map(LuaString::wrap))?;
        let arguments = lua.create_sequence_from(run.arguments.iter().map(LuaString::wrap))?;
        let pauses = host.pauses();
        let mut calls = Calls { host, state: &self.state, buffers: &mut self.buffers };
        let begin = |calls: &mlua::Function| {
            self.state.pausing_host.replace(pauses.then(|| calls.clone()));
            self.state.begin(run);
            self.state.meter.limit_memory(lua.used_memory(), memory_bytes_max);
            if run.is_dry_run {
                self.state.meter.limit_allocations(self.memory_bytes_max);
            }
            self.sandbox.limit_memory(memory_bytes_max);
        };
        match run.code {
            Code::Script { hash, body } => {
                let script = match self.scripts.get_mut(hash) {
                    Some(script) => {
                        script.used = true;
                        script.function.clone()
                    }
                    None => match compile_script(&self.sandbox, body) {
                        Ok(function) => {
                            self.scripts.insert(hash.to_owned(), Script { function: function.clone(), used: true });
                            function
                        }
                        Err(error) => return refused(lua, &error),
                    },
                };
                self.sandbox.set_arguments(&keys, &arguments)?;
                lua.scope(|scope| {
                    let calls =
                        scope.create_function_mut(|lua, arguments: MultiValue| calls.answer(lua, &arguments))?;
                    begin(&calls);
                    self.sandbox.run.call((calls, script))
                })
            }
            Code::Function { libraries, name } => {
                let Some((library, function)) = libraries.find(name) else {
                    return Ok((false, Value::String(lua.create_string("ERR Function not found")?), None));
                };
                let cached = self.libraries.compiled(&self.sandbox, library)?;
                if self.state.dialect == Dialect::V3 && (run.keeps_variables || !library.has_variables) {
                    return lua.scope(|scope| {
                        let calls =
                            scope.create_function_mut(|lua, arguments: MultiValue| calls.answer(lua, &arguments))?;
                        begin(&calls);
                        if cached.callbacks.is_empty() {
                            match self.sandbox.load_library.call::<(bool, Value)>(&cached.code)? {
                                (true, Value::Table(registered)) => cached.keep(&registered)?,
                                (_, text) => return Ok((false, text, None)),
                            }
                        }
                        self.sandbox.run.call((calls, cached.callbacks.get(&function.name), keys, arguments))
                    });
                }
                let code = &cached.code;
                let name = lua.create_string(name.to_ascii_lowercase())?;
                lua.scope(|scope| {
                    let calls =
                        scope.create_function_mut(|lua, arguments: MultiValue| calls.answer(lua, &arguments))?;
                    begin(&calls);
                    self.sandbox.run.call((calls, &self.sandbox.call_function, code, name, keys, arguments))
                })
            }
        }
    }

    /// Compiles a script, and caches it.
    pub(crate) fn check(&mut self, hash: &str, body: &[u8], compiler_bytes_max: usize) -> Result<(), LoadError> {
        self.free_memory(self.memory_bytes_max);
        self.state.compiler_bytes_max.set(Some(compiler_bytes_max));
        if !self.scripts.contains_key(hash) {
            let function = compile_script(&self.sandbox, body).map_err(|error| {
                if is_out_of_memory(&error) { LoadError::OutOfMemory } else { error_of(&error).into() }
            })?;
            self.scripts.insert(hash.to_owned(), Script { function, used: true });
        }
        Ok(())
    }

    /// Runs the code of a library once for FUNCTION LOAD, and returns what it registers.
    pub(crate) fn load_library(
        &mut self,
        code: &[u8],
        compiler_bytes_max: Option<usize>,
    ) -> Result<Library, LoadError> {
        let name = library_name(code)?;
        self.state.compiler_bytes_max.set(compiler_bytes_max);
        let memory_bytes_max = self.free_memory(self.memory_bytes_max);
        self.state.reset(0, 0);
        self.state.meter.begin_with(LOAD_STEPS_MAX);
        self.state.meter.limit_memory(self.used_bytes(), memory_bytes_max);
        self.sandbox.limit_memory(memory_bytes_max);
        let Sandbox { lua, syntax, library_globals, load_library, .. } = &self.sandbox;
        let registered = compile(lua, *syntax, Origin::Registration, code, "=user_function", library_globals)
            .map_err(|error| {
                if is_out_of_memory(&error) {
                    self.state.meter.halt(Halt::OutOfMemory);
                }
                ErrorLine::err(format!("Error compiling function: {}", describe(&error)))
            })
            .and_then(|function| {
                let failed = |text: String| ErrorLine::err(format!("Error registering functions: {text}"));
                match load_library
                    .call::<(bool, Value)>(function)
                    .map_err(|error| failed(error_of(&error).to_string()))?
                {
                    (true, Value::Table(registered)) => Ok(registered),
                    (_, text) => Err(failed(String::from_utf8_lossy(&error_line(&text, None)).into_owned())),
                }
            });
        self.sandbox.limit_memory(0);
        match self.state.meter.end() {
            Some(Halt::OutOfMemory) => return Err(LoadError::OutOfMemory),
            Some(_) => return Err(ErrorLine::err("Error registering functions: ERR FUNCTION LOAD timeout").into()),
            None => {}
        }
        let functions = functions(&registered?).map_err(|error| error_of(&error))?;
        Ok(Library {
            name,
            code: code.to_vec(),
            functions: checked(functions)?,
            only_dialect: None,
            has_variables: true,
        })
    }

    /// Whether nothing has run in this VM yet.
    pub(crate) const fn is_fresh(&self) -> bool {
        self.is_fresh
    }

    /// How much memory the VM uses now.
    pub(crate) fn used_bytes(&self) -> usize {
        self.sandbox.lua.used_memory()
    }

    /// Frees memory before a script runs: evicts cached scripts that were not used recently, and collects garbage if
    /// there is much.
    ///
    /// Returns how much memory the script may use. A VM that has run scripts before gets only half of the limit. So a
    /// script that fits into a used VM also fits into a fresh one, whatever the garbage collector does, and replicas
    /// agree on the outcome. Dialect V3 and a dry run always get the whole limit.
    fn free_memory(&mut self, limit_bytes: usize) -> usize {
        if std::mem::take(&mut self.is_fresh) {
            return limit_bytes;
        }
        let is_v3 = self.state.dialect == Dialect::V3;
        let is_limited = self.state.is_limited.get();
        let used_bytes = self.used_bytes();
        self.retained_bytes = self.retained_bytes.min(used_bytes);
        let is_full =
            used_bytes - self.retained_bytes > IDLE_BYTES_MAX.min(limit_bytes / if is_limited { 16 } else { 4 });
        if self.scripts.len() >= SCRIPTS_MAX || is_full {
            self.scripts.retain(|_, script| std::mem::take(&mut script.used));
            if self.scripts.len() >= SCRIPTS_MAX {
                self.scripts.clear();
            }
        }
        if is_full {
            self.libraries.shrink();
        }
        // Only a finalizer could fail here, and scripts cannot have finalizers.
        let _ = self.sandbox.collector.prepare(&self.sandbox.lua, is_full);
        if is_v3 && is_full {
            self.retained_bytes = self.used_bytes();
        }
        if is_limited { limit_bytes } else { limit_bytes / 2 }
    }
}

fn compile_script(sandbox: &Sandbox, body: &[u8]) -> mlua::Result<mlua::Function> {
    compile(&sandbox.lua, sandbox.syntax, Origin::Script, body, "=user_script", &sandbox.script_globals)
}

/// Builds the outcome for a script that does not compile.
fn refused(lua: &mlua::Lua, error: &mlua::Error) -> mlua::Result<Outcome> {
    if is_out_of_memory(error) {
        return Err(error.clone());
    }
    Ok((false, Value::String(lua.create_string(error_of(error))?), None))
}

/// Collects the functions that a library has registered, in the order of registration.
fn functions(registered: &Table) -> mlua::Result<Vec<Function>> {
    let text = |text: LuaString| text.to_string_lossy();
    let mut functions = Vec::new();
    for registration in registered.sequence_values::<Table>() {
        let registration = registration?;
        let mut flags = ScriptFlags::default();
        for flag in registration.get::<Table>("flags")?.sequence_values::<LuaString>() {
            flags.set(&flag?.as_bytes());
        }
        functions.push(Function {
            name: text(registration.get("function_name")?),
            description: registration.get::<Option<LuaString>>("description")?.map(text),
            flags,
        });
    }
    Ok(functions)
}

/// Validates the names of the functions, and returns the functions sorted by name.
fn checked(mut functions: Vec<Function>) -> Result<Vec<Function>, ErrorLine> {
    if functions.is_empty() {
        return Err("ERR No functions registered".into());
    }
    if functions.iter().any(|function| !is_name(function.name.as_bytes())) {
        return Err(ErrorLine::err(format!("Function {NAME_RULE}")));
    }
    functions.sort_by(|left, right| left.name.cmp(&right.name));
    if functions.windows(2).any(|pair| pair[0].name == pair[1].name) {
        return Err("ERR Function already exists in the library".into());
    }
    Ok(functions)
}

/// Builds the error line from the error text and the position that the Luau bridge returned.
fn error_line(text: &Value, location: Option<&LuaString>) -> Vec<u8> {
    let mut line = match text {
        Value::String(text) => text.as_bytes().to_vec(),
        _ => b"ERR unknown error".to_vec(),
    };
    if let Some(location) = location {
        line.extend_from_slice(&location.as_bytes());
    }
    line
}

/// Builds the error line for a VM error that occurred outside of the script, such as a compile error.
fn error_of(error: &mlua::Error) -> ErrorLine {
    match error {
        mlua::Error::SyntaxError { message, .. } => {
            ErrorLine::err(format!("Error compiling script (new function): {message}"))
        }
        other => ErrorLine::err(describe(other)),
    }
}
