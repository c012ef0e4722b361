//! The state of connected clients that lives outside their sessions: the registry, memory limits, mailboxes, CLIENT
//! PAUSE and MONITOR.

pub(crate) mod credential;
pub(crate) mod eviction;
pub(crate) mod mailbox;
pub(crate) mod monitors;
pub(crate) mod pause;
pub(crate) mod registry;
