//! The loaded modules of a shard or a cluster.

use std::sync::Arc;

use commands::{ModuleManifest, ModuleTable, Spec, StoredModule};

use crate::limits::MODULES_MAX;
use crate::module::Module;

/// An immutable set of modules, which is cheap to clone.
#[derive(Clone, Default)]
pub struct Modules {
    /// In the order of `table`.
    modules: Option<Arc<[Arc<Module>]>>,
    table: ModuleTable,
}

impl Modules {
    fn new(modules: Vec<Arc<Module>>) -> Self {
        let table = ModuleTable::new(modules.iter().map(|module| module.manifest().clone()).collect());
        Self { modules: (!modules.is_empty()).then(|| modules.into()), table }
    }

    /// Loads the result of [`Self::encode`]. The modules that `earlier` has too are shared with it.
    ///
    /// # Errors
    /// If a module is damaged.
    pub fn decode(encoded: &[Vec<u8>], earlier: &Self) -> Result<Self, String> {
        let load = |encoded: &Vec<u8>| {
            let stored = StoredModule::decode(encoded).ok_or("a stored module is damaged")?;
            match earlier.iter().find(|module| *module.stored() == stored) {
                Some(module) => Ok(Arc::clone(module)),
                None => Module::restore(stored).map(Arc::new),
            }
        };
        encoded.iter().map(load).collect::<Result<_, _>>().map(Self::new)
    }

    /// Encodes each module.
    pub fn encode(&self) -> Vec<Vec<u8>> {
        self.iter().map(|module| module.stored().encode()).collect()
    }

    /// The modules.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Module>> {
        self.modules.iter().flat_map(|modules| modules.iter())
    }

    /// The module with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Module>> {
        self.iter().find(|module| module.name() == name)
    }

    /// The commands and types of the modules.
    pub fn table(&self) -> &ModuleTable {
        &self.table
    }

    /// Looks up the row of a command. The lookup ignores case.
    pub fn lookup(&self, name: &[u8]) -> Option<&'static Spec> {
        self.table.lookup(name)
    }

    /// Finds the module of a row, and the index for [`Module::run`].
    pub fn find(&self, spec: &Spec) -> Option<(&Arc<Module>, usize)> {
        let (module, index) = self.table.position(spec)?;
        Some((&self.modules.as_ref()?[module], index))
    }

    /// Adds a module, or replaces the one with the same name.
    ///
    /// # Errors
    /// If a later version is loaded, or a name is taken.
    pub fn with(&self, module: &Arc<Module>) -> Result<Self, String> {
        let earlier = self.get(module.name()).map(|earlier| earlier.manifest().version);
        if let Some(earlier) = earlier.filter(|earlier| *earlier > module.manifest().version) {
            return Err(format!("version {earlier} of '{}' is loaded, which is newer", module.name()));
        }
        self.without(module.name()).check_names(module.manifest())?;
        let replace = |known: &Arc<Module>| Arc::clone(if known.name() == module.name() { module } else { known });
        let modules: Vec<_> = self.iter().map(replace).chain(earlier.is_none().then(|| Arc::clone(module))).collect();
        if modules.len() > MODULES_MAX {
            return Err(format!("{MODULES_MAX} modules are loaded already"));
        }
        Ok(Self::new(modules))
    }

    /// Removes a module.
    #[must_use]
    pub fn without(&self, name: &str) -> Self {
        Self::new(self.iter().filter(|module| module.name() != name).cloned().collect())
    }

    fn check_names(&self, module: &ModuleManifest) -> Result<(), String> {
        if commands::listed_modules().any(|(name, _)| name.eq_ignore_ascii_case(&module.name)) {
            return Err(format!("the module '{}' is built in", module.name));
        }
        let is_taken = |name: &str| commands::is_built_in(name.as_bytes()) || self.lookup(name.as_bytes()).is_some();
        if let Some(command) = module.commands.iter().find(|command| is_taken(&command.name)) {
            return Err(format!("the command {} exists already", command.name));
        }
        let known = self.table.types();
        match module.types.iter().find(|name| commands::is_built_in_type(name) || known.contains(name)) {
            Some(name) => Err(format!("the data type {name} exists already")),
            None => Ok(()),
        }
    }
}

impl PartialEq for Modules {
    fn eq(&self, other: &Self) -> bool {
        self.iter().map(|module| module.stored()).eq(other.iter().map(|module| module.stored()))
    }
}
