//! How operators reach a node: gRPC, the console, and the command line `cairn-admin`.
//!
//! ```text
//! cli ──> admin-port ──> grpc ─┐
//! browser ─> http-port ─> http ┴─> caller ──> ADMIN DRAIN {...}, as a client of the node
//! ```
//! This crate makes no decisions. Each call becomes a command, so the same logins, ACL rules and audit log apply as for
//! all clients.

mod caller;
pub mod cli;
/// The client and the server of `proto/admin.proto`.
#[rustfmt::skip]
#[allow(clippy::all, clippy::pedantic, clippy::nursery, unused_qualifications, reason = "generated from proto/")]
#[path = "generated/cairn.admin.v1.rs"]
pub mod generated;
pub mod grpc;
pub mod http;

use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};

/// An operator's connection. It is a trait object, so that hyper's servers are compiled in this crate only.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// What the admin ports need from the node, for one operator connection.
pub trait Host: Send + Sync + 'static {
    /// Opens a client connection with the operator's address and certificate. The error says why the node refuses it.
    fn connect(&self) -> Result<DuplexStream, &'static str>;
    /// Why protected mode refuses the operator's connection, if it does.
    fn protected_mode_refusal(&self) -> Option<&'static str>;
    /// Whether clients have to log in.
    fn needs_login(&self) -> bool;
    /// Whether the data is loaded.
    fn is_serving(&self) -> bool;
    /// Checks that clients of the node get some data. The error says what the node waits for.
    fn check_ready(&self) -> Result<(), String>;
    /// Checks that the node is ready, and that no majority depends on one node. The error says what is missing.
    fn check_redundant(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + '_>>;
    /// Tells the port that this connection has sent a request, so that it is not the first to be closed for another.
    fn mark_active(&self);
    /// Renders the metrics in the Prometheus text format.
    fn metrics(&self) -> String;
}

/// The size limit for a request's body, and for its headers.
const REQUEST_BYTES_MAX: usize = 64 * 1024;
