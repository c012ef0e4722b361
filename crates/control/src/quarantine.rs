//! Quarantine of replicas that may have lost acknowledged entries, through a power cut or because their directory is an
//! older copy. These modules detect such a replica, and decide when it may vote again.

pub(crate) mod acknowledged;
pub(crate) mod decision;
pub(crate) mod outdated_sole_voter;
pub(crate) mod stale_directory;
pub(crate) mod state;
pub(crate) mod witness;
