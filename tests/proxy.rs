//! Standalone clients on `proxy-port`.
//!
//! ```text
//! cluster   a cluster that looks like one server
//! ```

mod cluster;
