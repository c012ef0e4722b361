//! Reads the loaded modules of a running Cairn, and loads modules into the target.

use commands::{ModuleTable, StoredModule};

use crate::error::CopyError;
use crate::modules::{LoadedModules, decode};
use crate::remote::info::InfoFields;
use crate::remote::link::{Failure, Link};
use crate::remote::target::Target;

fn read(link: &mut Link) -> Result<Vec<StoredModule>, Failure> {
    let reply = link.call(&[b"SHARDCOPY", b"MODULES"])?;
    link.texts(&reply)?.iter().map(|module| decode(module).map_err(Failure::Lost)).collect()
}

/// Reads the modules of a source. Those of Redis and Valkey are shared libraries, and cannot be copied.
pub(crate) fn read_source(link: &mut Link, info: &InfoFields) -> Result<Vec<StoredModule>, CopyError> {
    let is_loaded = |name| commands::listed_modules().all(|(built_in, _)| built_in != name);
    if info.field("cairn_version").is_none() || !info.module_names().any(is_loaded) {
        return Ok(Vec::new());
    }
    read(link).map_err(|why| format!("the modules of {} cannot be read: {why}", link.address()).into())
}

/// Reads the modules of the target. If the target refuses, the copy relies on none: it loads the source's modules again,
/// and names each key that would need another one.
fn read_target(link: &mut Link) -> Result<Vec<StoredModule>, CopyError> {
    match read(link) {
        Err(Failure::Refused(_)) => Ok(Vec::new()),
        modules => modules.map_err(CopyError::from),
    }
}

/// Combines the modules of the target with those of the source.
pub(crate) fn combine(target: &mut Link, of_source: &[StoredModule]) -> Result<LoadedModules, CopyError> {
    let manifests = read_target(target)?.into_iter().map(|module| module.manifest);
    let mut modules = LoadedModules::new(ModuleTable::new(manifests.collect()));
    of_source.iter().for_each(|module| modules.add(module.clone()));
    Ok(modules)
}

/// Selects the modules to load, and checks that the target permits that. Changes nothing. Adds a line to `left_out` for
/// each module of which the target keeps its own version.
pub(crate) fn plan(
    target: &mut Target<'_>,
    modules: &[StoredModule],
    keeps_existing: bool,
    left_out: &mut Vec<String>,
) -> Result<Vec<StoredModule>, CopyError> {
    let (link, mut selected) = (target.any_link()?, Vec::new());
    let present = if modules.is_empty() { Vec::new() } else { read_target(link)? };
    for module in modules {
        let name = &module.manifest.name;
        match present.iter().find(|own| own.manifest.name == *name) {
            Some(own) if own.is_same_program(module) => (),
            Some(own) if own.manifest.version > module.manifest.version || keeps_existing => {
                left_out.push(format!("the module {name}: the target keeps its version {}", own.manifest.version));
            }
            _ => {
                link.check_module_command()
                    .map_err(|why| format!("{} refuses the module {name}: {why}", link.address()))?;
                selected.push(module.clone());
            }
        }
    }
    Ok(selected)
}

/// Loads the result of [`plan`].
pub(crate) fn write(target: &mut Target<'_>, modules: &[StoredModule]) -> Result<(), CopyError> {
    modules.iter().try_for_each(|module| {
        let loaded = target.run_once(&module.upload_command());
        loaded.map_err(|why| {
            format!("{} refuses the module {}: {why}", target.endpoint.address, module.manifest.name).into()
        })
    })
}
