//! The process that runs the local node. The node itself outlives the process: see `local_node.rs`.

use std::sync::Arc;

use config::Settings;
use topology::Endpoint;

use crate::identity::process_lease::ProcessLease;
use crate::lifecycle::Lifecycle;

/// What identifies this process, where other nodes reach it, and whether it serves.
pub(crate) struct LocalProcess {
    /// A random number that identifies this process. It is used to detect a second process with the same node id,
    /// started from a copy of the node's `dir`.
    pub(crate) run: u64,
    /// Whether this process may act as its node.
    pub(crate) lease: Arc<ProcessLease>,
    pub(crate) lifecycle: Lifecycle,
    /// The index of this node in `initial-members`; `None` without that directive.
    pub(crate) member_index: Option<usize>,
    /// The IP address at which other nodes reach this machine. It is used if `bind` names no specific address.
    pub(crate) ip: Option<String>,
}

impl LocalProcess {
    pub(crate) fn new(run: u64, lease: ProcessLease, member_index: Option<usize>, ip: Option<String>) -> Self {
        Self { run, lease: Arc::new(lease), lifecycle: Lifecycle::default(), member_index, ip }
    }

    /// Builds this process's endpoint (its IP address and ports) from the configuration.
    pub(crate) fn endpoint(&self, settings: &Settings) -> Endpoint {
        let bound = settings.bind.iter().map(|address| address.host.as_str()).find(|host| !host.contains('*'));
        let ip = match settings.cluster_announce_ip.as_str() {
            "" => bound.or(self.ip.as_deref()).unwrap_or("127.0.0.1"),
            announced => announced,
        };
        let or = |announced: u16, configured: u16| if announced == 0 { configured } else { announced };
        Endpoint {
            ip: ip.to_owned(),
            port: or(settings.cluster_announce_port, settings.port),
            tls_port: or(settings.cluster_announce_tls_port, settings.tls_port),
            peer_port: or(settings.cluster_announce_bus_port, settings.peer_port().unwrap_or(0)),
            hostname: settings.cluster_announce_hostname.clone(),
            nodename: settings.cluster_announce_human_nodename.clone(),
            availability_zone: settings.availability_zone.clone(),
        }
    }
}
