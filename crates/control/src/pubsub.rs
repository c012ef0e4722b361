//! Pub/Sub between nodes: which nodes have subscribers, and how messages reach them. Pub/Sub messages do not go through
//! a Raft log.

pub(crate) mod broadcast;
pub(crate) mod flush;
pub(crate) mod interest;
pub(crate) mod outbox;
pub(crate) mod packed;
pub(crate) mod requests;
pub(crate) mod streams;
