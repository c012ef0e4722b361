//! The list of modules. It is the only place outside a module's own crate that names the module.

use keyspace::ModuleType;
use module_api::{DataType, Family, Module};

/// All modules. Add a line here for a new one.
pub static MODULES: &[&Module] = &[&json::MODULE, &probabilistic::MODULE, &timeseries::MODULE];

/// The command families of all modules, each with its module.
pub fn families() -> impl Iterator<Item = (&'static Module, &'static Family)> {
    MODULES.iter().flat_map(|module| module.families.iter().map(move |family| (*module, family)))
}

/// The data types of all modules.
pub fn data_types() -> impl Iterator<Item = &'static DataType> {
    MODULES.iter().flat_map(|module| module.types)
}

/// The type with this name, as TYPE and RDB have it.
pub fn module_type(name: &str) -> Option<&'static ModuleType> {
    data_types().map(|found| found.module_type).find(|found| found.name == name)
}
