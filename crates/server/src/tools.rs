//! The jobs of `cairn-admin`: import, backup, verify, restore, recover and module.

pub(crate) mod backups;
pub(crate) mod import_job;
mod module_build;
mod module_job;
pub(crate) mod run;
pub(crate) mod scratch;
pub(crate) mod terminal;
