//! The VM of one dialect, and how scripts, functions and libraries run in it.

use crate::calls::{Buffers, Calls};
use crate::compile::compile;
use crate::errors::{describe, is_out_of_memory};
use crate::header::{Header, NAME_RULE, ScriptFlags, is_name, library_name};
use crate::json;
use crate::libraries::{Function, Library};
use crate::reply_writer::{FieldNames, ReplyWriter};
use crate::run::{Code, Dialect, Halt, Host, Run};
use crate::sandbox::Sandbox;
use crate::state::RunState;
use crate::translate::Origin;
use mlua::{LuaString, MultiValue, Table, Value};
use resp::{ErrorLine, Reply};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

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
    /// The compiled code of each library, by the library's name. Only the most recently used version of a library is
    /// cached.
    libraries: BTreeMap<String, (Arc<Library>, mlua::Function)>,
    memory_bytes_max: usize,
    is_fresh: bool,
}

/// A compiled script, and whether it was used since the last cleanup.
struct Script {
    function: mlua::Function,
    used: bool,
}

/// What the `run` function of the Luau bridge returns: whether the script succeeded, its result or error text, and the
/// position of the error.
type Outcome = (bool, Value, Option<LuaString>);

impl Vm {
    /// Creates a VM that may use this much memory, compiled scripts included. An empty one needs about 300 KiB.
    pub(crate) fn new(dialect: Dialect, memory_bytes_max: usize) -> Self {
        let state = Rc::new(RunState::new(dialect));
        let sandbox = Sandbox::new(&state).expect("the bridge runs in a new VM");
        let names = FieldNames::new(&sandbox.lua).expect("a new VM has memory for a few strings");
        Self {
            sandbox,
            state,
            names,
            buffers: Buffers::new(),
            scripts: BTreeMap::new(),
            libraries: BTreeMap::new(),
            memory_bytes_max,
            is_fresh: true,
        }
    }

    /// Runs a script to its end, and writes its reply or its error to `reply`.
    pub(crate) fn run(&mut self, run: &Run<'_>, host: &mut dyn Host, reply: &mut Reply) -> Result<(), Halt> {
        let memory_bytes_max = self.free_memory();
        json::reset(&self.sandbox.lua);
        let outcome = self.execute(run, memory_bytes_max, host);
        self.sandbox.limit_memory(0);
        let protocol = self.state.protocol.get();
        let halt = self.state.meter.end();
        self.buffers.shrink();
        if self.state.has_used_random.take() {
            host.record_random_use();
        }
        if let Some(halt) = halt {
            return Err(halt);
        }
        match outcome {
            Ok((true, result, _)) => {
                let length_max = reply.len() + self.memory_bytes_max.min(REPLY_BYTES_MAX);
                ReplyWriter { names: &self.names, reply, script_protocol: protocol, length_max }.write(&result);
            }
            Ok((false, text, location)) => reply.error(error_line(&text, location.as_ref())),
            Err(error) if is_out_of_memory(&error) => return Err(Halt::OutOfMemory),
            Err(error) => reply.error(error_of(&error)),
        }
        Ok(())
    }

    /// Compiles the script if it is not cached, and runs it. Compiling costs no steps, because another replica may have
    /// the script cached.
    fn execute(&mut self, run: &Run<'_>, memory_bytes_max: usize, host: &mut dyn Host) -> mlua::Result<Outcome> {
        let lua = &self.sandbox.lua;
        let keys = lua.create_sequence_from(run.keys.iter().map(LuaString::wrap))?;
        let arguments = lua.create_sequence_from(run.arguments.iter().map(LuaString::wrap))?;
        let mut calls = Calls { host, state: &self.state, buffers: &mut self.buffers };
        let begin = || {
            self.state.begin(run);
            self.state.meter.limit_memory(lua.used_memory(), memory_bytes_max);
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
                    begin();
                    self.sandbox.run.call((calls, script))
                })
            }
            Code::Function { libraries, name } => {
                let Some((library, _)) = libraries.find(name) else {
                    return Ok((false, Value::String(lua.create_string("ERR Function not found")?), None));
                };
                let code = library_code(&self.sandbox, &mut self.libraries, library)?;
                let name = lua.create_string(name.to_ascii_lowercase())?;
                lua.scope(|scope| {
                    let calls =
                        scope.create_function_mut(|lua, arguments: MultiValue| calls.answer(lua, &arguments))?;
                    begin();
                    self.sandbox.run.call((calls, &self.sandbox.call_function, code, name, keys, arguments))
                })
            }
        }
    }

    /// Compiles a script for SCRIPT LOAD.
    pub(crate) fn check(&mut self, hash: &str, body: &[u8]) -> Result<(), ErrorLine> {
        Header::parse(body)?;
        self.free_memory();
        if !self.scripts.contains_key(hash) {
            let function = compile_script(&self.sandbox, body).map_err(|error| error_of(&error))?;
            self.scripts.insert(hash.to_owned(), Script { function, used: true });
        }
        Ok(())
    }

    /// Runs the code of a library once for FUNCTION LOAD, and returns what it registers.
    pub(crate) fn load_library(&mut self, code: &[u8]) -> Result<Library, ErrorLine> {
        let name = library_name(code)?;
        let memory_bytes_max = self.free_memory();
        self.state.reset(0, 0);
        self.state.meter.begin_with(LOAD_STEPS_MAX);
        self.state.meter.limit_memory(self.used_bytes(), memory_bytes_max);
        self.sandbox.limit_memory(memory_bytes_max);
        let Sandbox { lua, dialect, library_globals, load_library, .. } = &self.sandbox;
        let registered = compile(lua, *dialect, Origin::Registration, code, "=user_function", library_globals)
            .map_err(|error| ErrorLine::err(format!("Error compiling function: {}", describe(&error))))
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
            Some(Halt::OutOfMemory) => return Err("ERR Error registering functions: ERR not enough memory".into()),
            Some(_) => return Err("ERR Error registering functions: ERR FUNCTION LOAD timeout".into()),
            None => {}
        }
        let functions = functions(&registered?).map_err(|error| error_of(&error))?;
        Ok(Library { name, code: code.to_vec(), functions: checked(functions)?, only_dialect: None })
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
    /// agree on the outcome.
    fn free_memory(&mut self) -> usize {
        if std::mem::take(&mut self.is_fresh) {
            return self.memory_bytes_max;
        }
        let half = self.memory_bytes_max / 2;
        let is_full = self.used_bytes() > IDLE_BYTES_MAX.min(half / 2);
        if self.scripts.len() >= SCRIPTS_MAX || is_full {
            self.scripts.retain(|_, script| std::mem::take(&mut script.used));
            if self.scripts.len() >= SCRIPTS_MAX {
                self.scripts.clear();
            }
        }
        if is_full {
            self.libraries.clear();
        }
        // Only a finalizer could fail here, and scripts cannot have finalizers.
        let _ = self.sandbox.collector.prepare(&self.sandbox.lua, is_full);
        half
    }
}

fn compile_script(sandbox: &Sandbox, body: &[u8]) -> mlua::Result<mlua::Function> {
    compile(&sandbox.lua, sandbox.dialect, Origin::Script, body, "=user_script", &sandbox.script_globals)
}

/// Builds the outcome for a script that does not compile.
fn refused(lua: &mlua::Lua, error: &mlua::Error) -> mlua::Result<Outcome> {
    if is_out_of_memory(error) {
        return Err(error.clone());
    }
    Ok((false, Value::String(lua.create_string(error_of(error))?), None))
}

/// The compiled code of a library. It comes from the cache if the library has not changed.
fn library_code<'a>(
    sandbox: &Sandbox,
    cache: &'a mut BTreeMap<String, (Arc<Library>, mlua::Function)>,
    library: &Arc<Library>,
) -> mlua::Result<&'a mlua::Function> {
    if !cache.get(&library.name).is_some_and(|(known, _)| Arc::ptr_eq(known, library)) {
        let Sandbox { lua, dialect, function_globals, .. } = sandbox;
        let function = compile(lua, *dialect, Origin::Library, &library.code, "=user_function", function_globals)?;
        cache.insert(library.name.clone(), (Arc::clone(library), function));
    }
    Ok(&cache[&library.name].1)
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
