//! The configuration of a node's peer links.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::{Class, Clock, NodeId};

use crate::access::Access;
use crate::frame::MESSAGE_BYTES_MAX;
use crate::traffic::Counters;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// The largest gRPC message: one of our messages in its protobuf envelope.
pub(crate) const GRPC_BYTES_MAX: usize = MESSAGE_BYTES_MAX + KIB;

/// The configuration that all peer links of a node share.
#[derive(Clone)]
pub struct RpcConfig {
    /// The id of this node. Peers trust the id once this node has authenticated.
    node: Arc<Mutex<NodeId>>,
    /// The rules by which peers authenticate.
    pub access: Access,
    /// `election-timeout-ms`, shortest and longest. Leases depend on it, so peers with other values are refused.
    pub election_timeout_ms: (u64, u64),
    /// The version of the log entry and message formats that this binary uses. Peers with another version are refused.
    pub feature_level: u32,
    /// The timeouts and size limits.
    pub limits: Limits,
    /// Returns the source address for outgoing connections; `None` lets the system choose.
    pub source_address: fn() -> Option<IpAddr>,
    /// Counts the traffic.
    pub(crate) counters: Arc<Counters>,
    /// Milliseconds since 1970 by this node's wall clock.
    pub(crate) wall_ms: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl RpcConfig {
    /// Creates a configuration with the default limits. `secret` is the secret that all nodes of a cluster share; if it
    /// is empty, only peers on loopback are accepted. `clock` is the wall clock that peers compare with their own.
    pub fn new(
        node: NodeId,
        secret: impl Into<Vec<u8>>,
        election_timeout_ms: (u64, u64),
        feature_level: u32,
        clock: impl Clock,
    ) -> Self {
        let wall_ms = Arc::new(move || clock.wall_ms());
        let (node, counters) = (Arc::new(Mutex::new(node)), Arc::default());
        let access = Access::new(secret.into());
        let limits = Limits::default();
        Self { node, access, election_timeout_ms, feature_level, limits, source_address: || None, counters, wall_ms }
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        *self.node.lock()
    }

    /// Changes the id of this node, in all clones of this configuration.
    pub(crate) fn rename(&self, node: NodeId) {
        *self.node.lock() = node;
    }
}

impl fmt::Debug for RpcConfig {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcConfig")
            .field("node", &self.node())
            .field("election_timeout_ms", &self.election_timeout_ms)
            .field("feature_level", &self.feature_level)
            .finish_non_exhaustive()
    }
}

/// The limits of a node's peer links.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The timeout for connecting, the handshake and opening the stream together. Short, because callers wait during
    /// the first attempt.
    pub connect_timeout: Duration,
    /// The listener's timeout for a complete handshake.
    pub handshake_timeout: Duration,
    /// The initial delay before a broken peer connection is opened again. Each failure doubles the delay.
    pub backoff_min: Duration,
    /// The longest delay before a broken peer connection is opened again.
    pub backoff_max: Duration,
    /// A peer connection without requests for this long is closed.
    pub idle_max: Duration,
    /// How often a member tests whether it could open its connections to other members again.
    pub trial_every: Duration,
    /// How long the listener continues to serve accepted requests after it was told to stop. Then it drops the rest.
    pub stop_grace: Duration,
    /// The most peers to which this node keeps outgoing connections.
    pub peers_max: usize,
    /// The most connections that are still in their handshake. One more connection closes the oldest of them.
    pub unauthenticated_max: usize,
    /// The most connections of authenticated peers. Further connections are refused.
    pub connections_max: usize,
    /// The most connections of proxy-only nodes, each of which opens up to three. They do not count towards
    /// `connections_max`, so they cannot lock members out.
    pub proxy_connections_max: usize,
    /// The largest request or answer, in bytes. Must be less than 1 GiB and the same on all nodes. A larger request
    /// fails at once.
    pub message_bytes_max: usize,
    /// The limits for requests of [`Class::Control`].
    pub control: ClassLimits,
    /// The limits for requests of [`Class::Log`].
    pub log: ClassLimits,
    /// The limits for requests of [`Class::Snapshot`].
    pub snapshot: ClassLimits,
    /// The limits for requests of [`Class::Publish`].
    pub publish: ClassLimits,
    /// The limits for requests of [`Class::Commands`], which forward the commands of proxy clients. Each client waits
    /// for one answer at a time, possibly for a long time.
    pub commands: ClassLimits,
}

/// The limits for one message class. They apply to each peer connection separately.
#[derive(Clone, Copy, Debug)]
pub struct ClassLimits {
    /// The most unanswered requests, queued or sent. On the listening side, the most requests that are being served.
    pub requests_max: usize,
    /// The most bytes of queued requests; a single larger request is accepted if the queue is empty. On the listening
    /// side, the most bytes of requests that are being served.
    pub bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(5),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(500),
            idle_max: Duration::from_secs(60),
            trial_every: Duration::from_secs(10),
            stop_grace: Duration::from_secs(1),
            peers_max: 1024,
            unauthenticated_max: 256,
            connections_max: 4096,
            proxy_connections_max: 4096,
            message_bytes_max: 64 * MIB,
            control: ClassLimits { requests_max: 4096, bytes_max: 8 * MIB },
            log: ClassLimits { requests_max: 4096, bytes_max: 32 * MIB },
            snapshot: ClassLimits { requests_max: 64, bytes_max: 16 * MIB },
            publish: ClassLimits { requests_max: 64, bytes_max: 16 * MIB },
            commands: ClassLimits { requests_max: 65_536, bytes_max: 64 * MIB },
        }
    }
}

impl Limits {
    /// Returns the limits for one message class.
    pub(crate) fn of(&self, class: Class) -> ClassLimits {
        match class {
            Class::Control => self.control,
            Class::Log => self.log,
            Class::Snapshot => self.snapshot,
            Class::Publish => self.publish,
            Class::Commands => self.commands,
        }
    }
}
