//! Sockets: listening, accepting, and connecting to other servers.

pub(crate) mod acceptor;
pub(crate) mod connector;
#[cfg(target_os = "linux")]
mod hangups;
pub(crate) mod listen;
pub(crate) mod source_address;
pub(crate) mod stream;
pub(crate) mod unix_socket;
