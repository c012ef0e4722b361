//! The functions and loaded modules of a replica, for threads that do not hold its data.

use commands::ModuleTable;

use super::Shard;
use crate::scripts::Functions;

impl Shard {
    /// The version of the functions that this replica has applied, and their modules.
    pub fn modules(&self) -> (u64, ModuleTable) {
        let functions = self.functions.read();
        (functions.version, functions.modules.table().clone())
    }

    /// The function libraries, search indexes and modules that this replica has applied.
    pub fn functions(&self) -> Functions {
        self.functions.read().clone()
    }

    /// The version of [`Self::functions`].
    pub fn functions_version(&self) -> u64 {
        self.functions.read().version
    }

    pub(crate) fn publish_modules(&self, functions: &Functions) {
        self.functions.write().clone_from(functions);
    }
}
