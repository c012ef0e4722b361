//! Runs the command of a loaded module on the host of a script: alone, or called by a script or by another module.
//!
//! A module differs from a script in three ways:
//!
//! - The ACL applies to its command and that command's keys, but not to the commands that it calls.
//! - A command that the server refuses to run here and now fails the module's command. A module need not check replies.
//! - A failure undoes all writes of the outermost script or command.

use commands::Spec;
use resp::{Arguments, ErrorLine, Reply};
use scripting::{Halt, Host};
use wasm_modules::{Halted, LogLevel, Run, Stop};

use super::renaming::with_name;
use super::rules::ScriptRules;

/// How many commands of modules may be running inside each other.
const DEPTH_MAX: usize = 8;

/// The host of a script, with what a module needs besides.
pub(crate) trait RuledHost: Host {
    fn rules(&mut self) -> &mut ScriptRules;

    /// Whether the script has to stop.
    fn poll(&self) -> Option<Halt>;

    /// The seed for the script's random choices.
    fn seed(&self) -> u64;

    /// The command that has this name after `rename-command`; `None` if it is disabled or has another name now.
    fn original_name<'a>(&mut self, name: &'a [u8]) -> Result<Option<&'a [u8]>, Halt>;
}

/// Runs a command that [`ScriptRules`] has resolved to a loaded module, and writes its reply.
pub(crate) fn run_module_command(
    host: &mut impl RuledHost,
    spec: &Spec,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) -> Result<(), Halt> {
    let rules = host.rules();
    let (module, index) = rules.module_calls.modules.find(spec).expect("the row is from these modules");
    let (module, outer) = (std::sync::Arc::clone(module), rules.enter_module(spec));
    let (fuel_before, database) = (rules.module_calls.fuel, rules.database);
    let (mut fuel, is_too_deep) = (fuel_before, rules.module_calls.depth > DEPTH_MAX);
    let mut adapter = ModuleHost { host, name: module.name(), halt: None };
    let outcome = match is_too_deep {
        true => Err(Stop::Failed("modules call each other too deeply".to_owned())),
        false => module.run(index, &mut Run { arguments, database, fuel: &mut fuel }, &mut adapter, reply),
    };
    let (halt, rules) = (adapter.halt, host.rules());
    rules.leave_module(outer);
    rules.module_calls.fuel = rules.module_calls.fuel.saturating_sub(fuel_before - fuel);
    outcome.map_err(|stop| match stop {
        Stop::Halted => halt.expect("the adapter has recorded why"),
        Stop::Failed(cause) => {
            let name = spec.name.to_ascii_lowercase();
            rules.module_calls.failure = Some(ErrorLine::err(format!("'{name}' has failed and was undone: {cause}")));
            Halt::ModuleFailed
        }
    })
}

/// Shows the host of a script to a module.
struct ModuleHost<'a, H> {
    host: &'a mut H,
    name: &'a str,
    halt: Option<Halt>,
}

impl<H> ModuleHost<'_, H> {
    fn halt_if(&mut self, halt: Option<Halt>) -> Result<(), Halted> {
        self.halt = halt;
        halt.map_or(Ok(()), |_| Err(Halted))
    }
}

impl<H: RuledHost> wasm_modules::Host for ModuleHost<'_, H> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halted> {
        let called = self.host.original_name(command.name()).and_then(|original| match original {
            Some(original) => with_name(original, command, |command| self.host.call(command, reply)),
            None => {
                let name = command.name().escape_ascii();
                self.host
                    .rules()
                    .refuse(ErrorLine::err(format!("a module calls '{name}', which is renamed or disabled")), reply)
            }
        });
        self.halt_if(called.err())
    }

    fn poll(&mut self) -> Result<(), Halted> {
        self.halt_if(self.host.poll())
    }

    fn seed(&mut self) -> u64 {
        self.host.record_random_use();
        let (seed, calls) = (self.host.seed(), &mut self.host.rules().module_calls);
        calls.seeds_drawn += 1;
        seed ^ calls.seeds_drawn.wrapping_mul(0xd1b5_4a32_d192_ed03)
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        log_module_line(self.name, level, message);
    }
}

/// Writes a module's line to the server log.
pub fn log_module_line(module: &str, level: LogLevel, message: &[u8]) {
    let message = String::from_utf8_lossy(message).replace(char::is_control, " ");
    match level {
        LogLevel::Debug | LogLevel::Verbose => tracing::debug!("<{module}> {message}"),
        LogLevel::Notice => tracing::info!("<{module}> {message}"),
        LogLevel::Warning => tracing::warn!("<{module}> {message}"),
    }
}
