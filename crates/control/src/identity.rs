//! The identity of a node: its id, its replicas and its process. Also checks that no other process or node claims that
//! identity.

pub(crate) mod duplicates;
pub(crate) mod local_node;
pub(crate) mod local_process;
pub(crate) mod local_replicas;
pub(crate) mod manifest;
pub(crate) mod process_lease;
pub(crate) mod single_process;
