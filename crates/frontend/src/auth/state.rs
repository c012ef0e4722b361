//! The node-wide state of authentication and access control.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use config::Config;
use control::ControlPlane;
use raft::Clock;
use shard::ReplicaHost;

use crate::acknowledged_changes::UserChanges;
use crate::auth::acl_log::AclRefusals;
use crate::auth::audit::AuditTrail;
use crate::auth::job_logins::JobLogins;
use crate::auth::login_throttle::LoginThrottle;
use crate::auth::unauthenticated::UnauthenticatedConnections;

/// How long a node with `acl-strict` continues to serve after it has noticed that it is cut off. This is longer than an
/// election takes.
const CUT_OFF_NS: u64 = 1_000_000_000;

/// What all sessions share to limit and record what clients may do. The users themselves are in [`Config`].
pub(crate) struct AuthState {
    /// Connections that have not logged in.
    pub(crate) unauthenticated: UnauthenticatedConnections,
    /// Delays the replies to failed logins.
    pub(crate) login_throttle: LoginThrottle,
    pub(crate) job_logins: JobLogins,
    /// ACL LOG.
    pub(crate) acl_log: Arc<AclRefusals>,
    pub(crate) audit: Arc<AuditTrail>,
    /// The changes of users that this node has acknowledged to its clients.
    pub(crate) user_changes: Arc<UserChanges>,
    /// Held by the change of users that shares the edits in the node's files.
    pub(crate) sharing_edits: tokio::sync::Mutex<()>,
    /// When a check first found the node cut off from its cluster, by the monotonic clock; 0 if it is not cut off.
    cut_off_since_ns: AtomicU64,
}

impl AuthState {
    pub(crate) fn new(config: &Config, acl_log: Arc<AclRefusals>, audit: Arc<AuditTrail>) -> Self {
        Self {
            user_changes: UserChanges::new(config),
            sharing_edits: tokio::sync::Mutex::default(),
            unauthenticated: UnauthenticatedConnections::default(),
            login_throttle: LoginThrottle::default(),
            job_logins: JobLogins::default(),
            acl_log,
            audit,
            cut_off_since_ns: AtomicU64::new(0),
        }
    }

    /// Whether the node has been cut off from its cluster for longer than an election takes. Then it may not know the
    /// newest users.
    pub(crate) fn is_cut_off_for_long(&self, control: &ControlPlane) -> bool {
        if !control.is_cut_off() {
            self.cut_off_since_ns.store(0, Ordering::Relaxed);
            return false;
        }
        let now_ns = control.clock().monotonic_ns().max(1);
        let known = self.cut_off_since_ns.compare_exchange(0, now_ns, Ordering::Relaxed, Ordering::Relaxed);
        known.is_err_and(|since_ns| now_ns.saturating_sub(since_ns) > CUT_OFF_NS)
    }
}
