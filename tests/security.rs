//! ACL users, TLS, `masterauth`, protected mode and the audit log.

mod acl;
mod audit;
mod denials;
mod guards;
mod masterauth;
mod protected_mode;
pub(crate) mod tls;
