//! The compiled libraries of one VM and, in dialect V3, their variables.

use crate::compile::compile;
use crate::libraries::Library;
use crate::sandbox::Sandbox;
use crate::translate::Origin;
use mlua::{Function, LuaString, Result, Table};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Has the most recently used version of each library, by the library's name.
#[derive(Default)]
pub(crate) struct LibraryCache(BTreeMap<String, CachedLibrary>);

pub(crate) struct CachedLibrary {
    library: Arc<Library>,
    pub(crate) code: Function,
    /// The functions that one run of the code has registered, by name. Their upvalues are the library's variables.
    pub(crate) callbacks: BTreeMap<String, Function>,
}

impl LibraryCache {
    /// Compiles a library, unless the cache has the same code.
    pub(crate) fn compiled(&mut self, sandbox: &Sandbox, library: &Arc<Library>) -> Result<&mut CachedLibrary> {
        match self.0.get_mut(&library.name) {
            Some(cached) if Arc::ptr_eq(&cached.library, library) => {}
            Some(cached) if cached.library.code == library.code => cached.library = Arc::clone(library),
            _ => {
                let Sandbox { lua, syntax, function_globals, .. } = sandbox;
                let code = compile(lua, *syntax, Origin::Library, &library.code, "=user_function", function_globals)?;
                let cached = CachedLibrary { library: Arc::clone(library), code, callbacks: BTreeMap::new() };
                self.0.insert(library.name.clone(), cached);
            }
        }
        Ok(self.0.get_mut(&library.name).expect("it was found or inserted"))
    }

    /// Whether the functions of a library are registered.
    pub(crate) fn has_callbacks(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|cached| !cached.callbacks.is_empty())
    }

    /// Drops the variables of one library, or of all. Returns whether there were any.
    pub(crate) fn forget_variables(&mut self, name: Option<&str>) -> bool {
        let mut had_variables = false;
        for cached in self.0.values_mut() {
            if cached.holds_variables() && name.is_none_or(|name| name == cached.library.name) {
                cached.callbacks.clear();
                had_variables = true;
            }
        }
        had_variables
    }

    /// Evicts what can be built again without a visible effect.
    pub(crate) fn shrink(&mut self) {
        self.0.retain(|_, cached| cached.holds_variables());
    }
}

impl CachedLibrary {
    /// Keeps the functions that [`Sandbox::load_library`] has returned.
    pub(crate) fn keep(&mut self, registered: &Table) -> Result<()> {
        let callbacks = registered.sequence_values::<Table>().map(|registration| {
            let registration = registration?;
            Ok((registration.get::<LuaString>("function_name")?.to_string_lossy(), registration.get("callback")?))
        });
        self.callbacks = callbacks.collect::<Result<_>>()?;
        Ok(())
    }

    fn holds_variables(&self) -> bool {
        self.library.has_variables && !self.callbacks.is_empty()
    }
}
