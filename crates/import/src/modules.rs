//! The loaded modules in a copy. A key of a module's type can be copied if the target has the module, or if the source is
//! Cairn and brings the module along.

use std::collections::BTreeMap;

use commands::{ModuleManifest, ModuleTable, RedisGaps, StoredModule};

/// The modules of a source, and those that its target has already.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadedModules {
    of_source: BTreeMap<String, StoredModule>,
    of_target: ModuleTable,
    /// The modules of both.
    table: ModuleTable,
}

impl LoadedModules {
    /// Begins with the modules of the target.
    pub fn new(of_target: ModuleTable) -> Self {
        Self { of_source: BTreeMap::new(), table: of_target.clone(), of_target }
    }

    /// Adds a module of the source. If shards differ, the module that was loaded last wins.
    pub(crate) fn add(&mut self, module: StoredModule) {
        if self.of_source.get(&module.manifest.name).is_none_or(|known| known.loaded_at_ms < module.loaded_at_ms) {
            self.of_source.insert(module.manifest.name.clone(), module);
            let of_source = self.of_source().map(|module| &module.manifest);
            self.table = ModuleTable::new(self.of_target.manifests().iter().chain(of_source).cloned().collect());
        }
    }

    /// The modules of the source.
    pub fn of_source(&self) -> impl Iterator<Item = &StoredModule> {
        self.of_source.values()
    }

    /// The name of a module that only the source has.
    pub fn missing_at_target(&self) -> Option<&String> {
        let is_present = |name: &String| {
            self.of_target.manifests().iter().any(|ModuleManifest { name: present, .. }| present == name)
        };
        self.of_source.keys().find(|name| !is_present(name))
    }

    /// The commands and types that the target has after the copy.
    pub(crate) fn table(&self) -> &ModuleTable {
        &self.table
    }
}

/// Decodes a module from a file, a backup or a server.
pub(crate) fn decode(encoded: &[u8]) -> Result<StoredModule, String> {
    StoredModule::decode(encoded).ok_or_else(|| "a stored module is damaged".to_owned())
}

/// The gaps of the module whose value a payload has.
pub(crate) fn gaps_of(payload: &[u8]) -> RedisGaps {
    let Some(name) = rdb::module_type_name(payload) else { return RedisGaps::NONE };
    let module = commands::MODULES.iter().find(|module| module.types.iter().any(|of| of.module_type.name == name));
    module.map_or(RedisGaps::NONE, |module| module.redis_gaps)
}
