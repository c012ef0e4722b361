//! The ways in which a client reaches the data, and their ports.

use std::net::SocketAddr;

/// How a client finds the node for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// As a cluster client, which follows `-MOVED`.
    Cluster,
    /// As the client of one server, on `proxy-port`.
    Proxy,
    /// By asking a `sentinel-port` for the master, and again after each error.
    Sentinel,
    /// As a cluster client on `tls-port`, with a certificate.
    Tls,
}

impl Access {
    pub(crate) const ALL: [Self; 4] = [Self::Cluster, Self::Proxy, Self::Sentinel, Self::Tls];

    /// The flag that opens the port; `None` for the port that every node has.
    pub(crate) fn flag(self) -> Option<&'static str> {
        [None, Some("--proxy-port"), Some("--sentinel-port"), Some("--tls-port")][self as usize]
    }

    /// The address for this access on the node with the normal address `node`.
    pub(crate) fn address(self, node: SocketAddr) -> SocketAddr {
        (node.ip(), node.port() + 100 * self as u16).into()
    }
}
