//! What the commands of modules share within one script or command.

use resp::ErrorLine;
use wasm_modules::{FUEL_MAX, Modules};

/// The state of modules during one execution of a script.
#[derive(Clone)]
pub(crate) struct ModuleCalls {
    pub(super) modules: Modules,
    /// How many commands of modules are running.
    pub(super) depth: usize,
    pub(super) fuel: u64,
    pub(super) seeds_drawn: u64,
    /// The client's reply after [`scripting::Halt::ModuleFailed`].
    pub(super) failure: Option<ErrorLine>,
}

impl ModuleCalls {
    pub(super) const fn new(modules: Modules) -> Self {
        Self { modules, depth: 0, fuel: FUEL_MAX, seeds_drawn: 0, failure: None }
    }
}
