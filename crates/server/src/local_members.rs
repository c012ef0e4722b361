//! Tells a server that starts empty whether another server on this machine knows a member at its port. Only then does a
//! server without a secret hold its commands, or delay its bootstrap, until the others have found it.
//!
//! Each server binds one abstract Unix socket for the port of each other member. Nothing is sent there. These names have
//! the scope of the loopback interface, and vanish with their process.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use node::Node;

/// How often a server binds the names of new members, and those that a stopped server has released.
const RENEW_EVERY: Duration = Duration::from_millis(200);

/// Whether another server has announced a member at this port.
pub(crate) fn is_expected(port: u16) -> bool {
    name_of(port).and_then(|name| UnixDatagram::unbound()?.connect_addr(&name)).is_ok()
}

/// Announces the ports of the node's other members, for as long as it runs.
pub(crate) async fn announce(node: &Node) {
    let mut bound = BTreeMap::new();
    loop {
        let ports = node.local_member_ports();
        bound.retain(|port, _| ports.contains(port));
        for port in ports {
            // Binding fails while another member announces the port.
            if !bound.contains_key(&port)
                && let Ok(socket) = name_of(port).and_then(|name| UnixDatagram::bind_addr(&name))
            {
                bound.insert(port, socket);
            }
        }
        tokio::time::sleep(RENEW_EVERY).await;
    }
}

#[cfg(target_os = "linux")]
fn name_of(port: u16) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt as _;
    SocketAddr::from_abstract_name(format!("cairn-member-{port}"))
}

#[cfg(not(target_os = "linux"))]
fn name_of(_port: u16) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}
