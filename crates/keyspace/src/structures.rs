//! The general data structures from which databases and values are built.

pub(crate) mod big;
pub(crate) mod block;
pub(crate) mod fenwick;
pub(crate) mod ordered;
pub(crate) mod queue;
