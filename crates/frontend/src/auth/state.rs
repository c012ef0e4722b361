//! The node-wide state of authentication and access control.

use std::sync::Arc;

use config::Config;

use crate::acknowledged_changes::UserChanges;
use crate::auth::acl_log::AclRefusals;
use crate::auth::audit::AuditTrail;
use crate::auth::job_logins::JobLogins;
use crate::auth::login_throttle::LoginThrottle;
use crate::auth::unauthenticated::UnauthenticatedConnections;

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
        }
    }
}
