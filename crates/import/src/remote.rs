//! Talks to running servers: connections, the slot layout of a cluster, and writes to the target.

pub(crate) mod info;
pub(crate) mod layout;
pub(crate) mod leftovers;
pub(crate) mod link;
pub(crate) mod target;
pub(crate) mod writer;
