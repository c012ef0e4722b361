//! Where the nodes are: each in a network namespace, all on 127.0.0.1, or each in a container.

pub(crate) mod containers;
pub(crate) mod namespaces;
pub(crate) mod relay;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use containers::Containers;
use namespaces::Namespaces;

use crate::access::Access;
use crate::problem::{Outcome, Problem};

/// The number of machines: six for the nodes of a new cluster, and one for a node that joins.
pub(crate) const HOSTS: usize = 7;
/// The port of every node that has an address of its own.
pub(crate) const PORT: u16 = 7000;
/// The peer port is this much higher than the client port.
const PEER_PORT_OFFSET: u16 = 10_000;

/// The network that connects the nodes of a run.
pub(crate) enum Network {
    Namespaces(Namespaces),
    /// All nodes are on 127.0.0.1. Holds the port of the first node.
    Loopback(u16),
    Containers(Containers),
}

impl Network {
    /// Puts all nodes on 127.0.0.1, from the port `first` on. The ports must be free.
    pub(crate) fn loopback(first: u16) -> Outcome<Self> {
        let of_clients = |port| Access::ALL.map(|access| access.address((Ipv4Addr::LOCALHOST, port).into()).port());
        for port in (first..).take(HOSTS).flat_map(|port| [port + PEER_PORT_OFFSET].into_iter().chain(of_clients(port)))
        {
            TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .map_err(|error| Problem(format!("port {port} cannot be used ({error}): choose others by --port")))?;
        }
        Ok(Self::Loopback(first))
    }

    /// The address of a node for clients.
    pub(crate) fn address(&self, node: usize) -> SocketAddr {
        match self {
            Self::Namespaces(_) => (namespaces::address(node), PORT).into(),
            Self::Loopback(first) => (Ipv4Addr::LOCALHOST, first + u16::from(small(node))).into(),
            Self::Containers(containers) => (containers.address(node), PORT).into(),
        }
    }

    /// The namespaces, or why there are none.
    pub(crate) fn namespaces(&self) -> Outcome<&Namespaces> {
        match self {
            Self::Namespaces(namespaces) => Ok(namespaces),
            Self::Loopback(_) => Err(Problem("it takes namespaces".to_owned())),
            Self::Containers(_) => Err(Problem("it takes namespaces, not containers".to_owned())),
        }
    }

    /// Fails if the nodes are not processes of this program.
    pub(crate) fn expect_processes(&self) -> Outcome {
        match self {
            Self::Namespaces(_) | Self::Loopback(_) => Ok(()),
            Self::Containers(_) => Err(Problem("it takes processes, not containers".to_owned())),
        }
    }
}

fn small(node: usize) -> u8 {
    u8::try_from(node).expect("a run has few nodes")
}
