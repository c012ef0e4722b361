//! The loaded modules of a replica, for threads that do not hold its data.

use commands::ModuleTable;

use super::Shard;
use crate::scripts::Functions;

impl Shard {
    /// The version of the functions that this replica has applied, and their modules.
    pub fn modules(&self) -> (u64, ModuleTable) {
        self.modules.read().clone()
    }

    pub(crate) fn publish_modules(&self, functions: &Functions) {
        *self.modules.write() = (functions.version, functions.modules.table().clone());
    }
}
