//! The list of modules. Outside a module's own crate, only this list names the module, `rdb` the arrays, and
//! the crates that keep search indexes `search`.

use keyspace::ModuleType;
use module_api::{DataType, Family, Module, Packaging};

/// All modules. Add a line here for a new one.
pub static MODULES: &[&Module] =
    &[&json::MODULE, &probabilistic::MODULE, &timeseries::MODULE, &array::MODULE, &vector_set::MODULE, &search::MODULE];

/// The names and versions that MODULE LIST and INFO show.
pub fn listed() -> impl Iterator<Item = (&'static str, u32)> {
    MODULES.iter().filter_map(|module| match module.packaging {
        Packaging::Module { version, .. } => Some((module.name, version)),
        Packaging::Core => None,
    })
}

/// Whether a file name is that of Redis's library for one of the modules.
pub fn is_library(file: &[u8]) -> bool {
    MODULES.iter().any(|of| matches!(of.packaging, Packaging::Module { library, .. } if library.as_bytes() == file))
}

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
