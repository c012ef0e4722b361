//! The newest function libraries, search indexes and modules that the node knows.

use resp::ErrorLine;
use shard::{Functions, Replica};

use crate::service::Service;

/// Returns the current function libraries of the cluster, or of the only shard.
///
/// # Errors
/// If the libraries of the topology cannot be loaded.
pub(crate) fn current_functions(node: &Service, replica: &Replica) -> Result<Functions, ErrorLine> {
    let local = replica.shard.applied.functions();
    match control::current_functions(&node.control) {
        Some(newest) if newest.version > local.version => {
            Functions::load(newest.version, newest.payload.to_vec().into(), &local).map(|newest| newest.after(&local))
        }
        _ => Ok(local),
    }
}
