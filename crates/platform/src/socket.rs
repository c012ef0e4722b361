//! Connections of clients, and connections to the client port of other servers.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};

/// An accepted connection that is being passed to its I/O thread.
pub trait Socket: Send + 'static {
    /// Registers the socket with the runtime of the calling I/O thread, and performs the TLS handshake if there is one.
    fn open(self: Box<Self>) -> Opening;
    /// Whether the client uses TLS. Redirections then name the TLS ports.
    fn is_encrypted(&self) -> bool {
        false
    }
    /// Whether the client is the admin API, which must work while the disk hangs.
    fn is_admin(&self) -> bool {
        false
    }
}

/// The byte stream of an open connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + 'static {
    /// The user names in the client's certificate. The client is logged in as the first user that exists.
    fn certified_users(&self) -> &[String] {
        &[]
    }
    /// The name in the client's certificate; empty if the client has sent none.
    fn certificate_name(&self) -> &str {
        ""
    }
    /// The address of this end; `None` unless the connection uses TCP.
    fn local_ip(&self) -> Option<IpAddr> {
        None
    }
    /// Lets other threads ask whether the client has closed its end. `None` if only a read shows that.
    fn hangup_probe(&self) -> Option<HangupProbe> {
        None
    }
}

/// Returns whether a client has closed its end, also if no read has found that yet. It does not block.
pub type HangupProbe = Box<dyn Fn() -> bool + Send + Sync>;

/// Any [`Stream`].
pub type DynStream = Box<dyn Stream>;

/// A connection that is being opened.
pub type Opening = Pin<Box<dyn Future<Output = io::Result<DynStream>>>>;

/// Connects to the client port of another server (`host:port`). Called on the thread that will own the stream.
pub type Connect = fn(String) -> Opening;

/// Returns the INFO fields about the TLS certificates of this process.
pub type Certificates = fn() -> Vec<(&'static str, String)>;

/// The last of those fields: `ok`; `err` if the files would not load at a start; `untrusted` if the CAs no longer accept
/// the certificate that the node shows to its peers.
pub const TLS_FILES_STATUS: &str = "cairn_tls_files_status";

impl Socket for DuplexStream {
    fn open(self: Box<Self>) -> Opening {
        Box::pin(std::future::ready(Ok(self as DynStream)))
    }
}

impl Stream for DuplexStream {}
