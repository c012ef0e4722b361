//! Validates and compiles the WebAssembly of a module.

use wasmi::{CompilationMode, Config, EnforcedLimits, Engine, Linker};
use wasmparser::{ExternalKind, FunctionBody, Operator, Parser, Payload, ValType};

use crate::imports::{self, HostState};
use crate::limits::{CODE_BYTES_MAX, FRAMES_MAX, LOCALS_MAX, VALUE_STACK_BYTES_MAX};

/// The advice for a file that is no module.
pub const HOW_TO_BUILD: &str = "build it from its source with: cairn-admin module build module.c -o module.wasm";

/// The first bytes of a shared library, on Linux and on macOS.
const NATIVE_MAGIC: [&[u8]; 3] = [b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe"];

/// Compiled code, from which instances are made.
pub(crate) struct Program {
    pub(crate) module: wasmi::Module,
    pub(crate) linker: Linker<HostState>,
}

/// Checks the first bytes and the length of a file.
fn check_format(code: &[u8]) -> Result<(), String> {
    if NATIVE_MAGIC.iter().any(|magic| code.starts_with(magic)) {
        Err(format!("it is a shared library, and Cairn runs only WebAssembly: {HOW_TO_BUILD}"))
    } else if !code.starts_with(b"\0asm") {
        Err(format!("it is not WebAssembly: {HOW_TO_BUILD}"))
    } else if code.len() > CODE_BYTES_MAX {
        Err(format!("it is larger than {}mb", CODE_BYTES_MAX >> 20))
    } else {
        Ok(())
    }
}

/// Checks a file as a server does, but runs none of its code.
///
/// # Errors
/// The reason why a server would refuse the file.
pub fn check_code(code: &[u8]) -> Result<(), String> {
    Program::compile(code).map(drop)
}

impl Program {
    pub(crate) fn compile(code: &[u8]) -> Result<Self, String> {
        check_format(code)?;
        // An engine never frees code, so each module has its own.
        let engine = Engine::new(&config());
        // `Module::new` validates while it translates, and its translator can panic at an invalid instruction.
        wasmi::Module::validate(&engine, code).map_err(invalid)?;
        let module = wasmi::Module::new(&engine, code).map_err(invalid)?;
        let foreign: Vec<&str> =
            module.imports().filter(|import| import.module() != imports::MODULE).map(|import| import.name()).collect();
        if !foreign.is_empty() {
            return Err(format!(
                "it needs {}, which Cairn does not offer to modules",
                foreign[..foreign.len().min(20)].join(", ")
            ));
        }
        if let Some(name) = ["memory", "cairn_load", "cairn_run"].iter().find(|name| module.get_export(name).is_none())
        {
            return Err(format!("it does not export {name}: {HOW_TO_BUILD}"));
        }
        check_state(code)?;
        Ok(Self { module, linker: imports::linker(&engine) })
    }
}

fn config() -> Config {
    let mut config = Config::default();
    // Lazy compilation charges its fuel to the first caller, so a restarted replica would count differently.
    config.compilation_mode(CompilationMode::Eager).consume_fuel(true);
    config.set_max_recursion_depth(FRAMES_MAX).set_max_stack_height(VALUE_STACK_BYTES_MAX);
    config.enforced_limits(EnforcedLimits::strict()).allow_start_fn(false).ignore_custom_sections(true);
    config.wasm_multi_memory(false).wasm_tail_call(false);
    config
}

fn invalid(error: impl std::fmt::Display) -> String {
    let error: String = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ").chars().take(200).collect();
    format!("it is not valid WebAssembly: {error}")
}

/// Refuses state that an instance cannot reset: changes of tables and segments, and globals that are not exported.
fn check_state(code: &[u8]) -> Result<(), String> {
    let mut hidden_globals = Vec::new();
    for payload in Parser::new(0).parse_all(code) {
        match payload.map_err(invalid)? {
            // The host interface has no globals, so none of the indexes is that of an import.
            Payload::GlobalSection(globals) => {
                for (index, global) in (0_u32..).zip(globals) {
                    let global_type = global.map_err(invalid)?.ty;
                    if matches!(global_type.content_type, ValType::Ref(_)) {
                        return Err("it has a global of a reference type".to_owned());
                    }
                    hidden_globals.extend(global_type.mutable.then_some(index));
                }
            }
            Payload::ExportSection(exports) => {
                for export in exports.into_iter().flatten().filter(|export| export.kind == ExternalKind::Global) {
                    hidden_globals.retain(|index| *index != export.index);
                }
            }
            Payload::CodeSectionEntry(body) => check_function(&body)?,
            _ => (),
        }
    }
    match hidden_globals.is_empty() {
        true => Ok(()),
        false => Err("it has a mutable global that is not exported: link with --export=__stack_pointer".to_owned()),
    }
}

fn check_function(body: &FunctionBody<'_>) -> Result<(), String> {
    use Operator::{DataDrop, ElemDrop, TableCopy, TableFill, TableGrow, TableInit, TableSet};
    let locals = body.get_locals_reader().map_err(invalid)?.into_iter().flatten();
    if locals.map(|(count, _)| u64::from(count)).sum::<u64>() > LOCALS_MAX {
        return Err(format!("a function has more than {LOCALS_MAX} local variables: compile with -O2"));
    }
    for operator in body.get_operators_reader().map_err(invalid)? {
        if let DataDrop { .. }
        | ElemDrop { .. }
        | TableCopy { .. }
        | TableFill { .. }
        | TableGrow { .. }
        | TableInit { .. }
        | TableSet { .. } = operator.map_err(invalid)?
        {
            return Err("it changes a table or drops a segment, which C does not need".to_owned());
        }
    }
    Ok(())
}
