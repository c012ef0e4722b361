//! Reads whose replies differ between replicas. A script in the log must not write after one. **This code is frozen**,
//! like `state_machine/compat.rs`.

use commands::Spec;
use keyspace::Semantics;

/// Their replies depend on the memory layout, or on the reads that a replica has served.
const LOCAL_READS: [&str; 4] = ["MEMORY|USAGE", "JSON.DEBUG|MEMORY", "OBJECT|IDLETIME", "OBJECT|FREQ"];

pub(crate) const WRITE_AFTER_LOCAL_READ: &str = "ERR a script cannot write after MEMORY USAGE, OBJECT IDLETIME or OBJECT FREQ, nor after a search, because \
    their replies differ between replicas: call them outside of the script, and pass the result as an argument";
pub(crate) const LOCAL_READ_IN_MODULE: &str = "ERR a module that writes cannot call MEMORY USAGE, OBJECT IDLETIME, OBJECT FREQ or a search, because \
    their replies differ between replicas";

pub(crate) fn is_local_read(spec: &Spec, semantics: Semantics) -> bool {
    semantics >= Semantics::V2 && LOCAL_READS.contains(&spec.name) || spec.reads_index()
}
