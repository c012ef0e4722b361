//! TLS connections from clients and to other servers.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use node::config::CertificateUser;
use pki::Certificate;
use raft::Clock as _;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::reasons::explained;
use super::{OF_PROCESS, Tls, server_name};
use crate::process::clock::SystemClock;

/// How long a client may take for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// At most one failed handshake is logged per this interval, so that unauthenticated connections cannot fill the log.
const LOG_EVERY_NS: u64 = 1_000_000_000;

/// An encrypted connection.
pub(crate) struct TlsConnection {
    stream: TlsStream<TcpStream>,
    /// The users whom the client's certificate names.
    names: Vec<String>,
    /// The name in the client's certificate.
    certificate: String,
}

/// Runs the handshake with a client. A refused client receives the reason over the encrypted connection, which then
/// closes.
pub(crate) async fn accept(stream: TcpStream, refusal: Option<&str>) -> io::Result<Box<TlsConnection>> {
    let tls = OF_PROCESS.get().ok_or(io::ErrorKind::NotConnected)?;
    let material = tls.material().ok_or(io::ErrorKind::NotConnected)?;
    let client = stream.peer_addr()?;
    let mut rules = Arc::clone(&material.clients);
    if stream.local_addr()?.port() == tls.shared.config.current().admin_port {
        // gRPC clients require HTTP/2 in ALPN.
        Arc::make_mut(&mut rules).alpn_protocols = vec![b"h2".to_vec()];
    }
    let shaking = async {
        let stream = TlsAcceptor::from(rules).accept(stream).await?;
        let (_, session) = stream.get_ref();
        if session.handshake_kind() == Some(rustls::HandshakeKind::Resumed) {
            material.verify_again(session.peer_certificates().unwrap_or_default()).map_err(io::Error::other)?;
        }
        Ok(stream)
    };
    let shaken = match tokio::time::timeout(HANDSHAKE_TIMEOUT, shaking).await {
        Ok(shaken) => shaken.map_err(explained),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the handshake was not finished in time")),
    };
    let mut stream = match shaken {
        Ok(stream) => TlsStream::from(stream),
        Err(why) => {
            log_failure(&format!("{client}: no TLS with this client: {why}"));
            return Err(why);
        }
    };
    if let Some(refusal) = refusal {
        stream.write_all(format!("-{refusal}\r\n").as_bytes()).await?;
        stream.shutdown().await?;
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let shown =
        stream.get_ref().1.peer_certificates().and_then(<[_]>::first).and_then(|shown| Certificate::read(shown));
    let certificate = shown.as_ref().map_or_else(String::new, Certificate::name);
    let names = names(shown, tls.shared.config.current().tls.user);
    Ok(Box::new(TlsConnection { stream, names, certificate }))
}

/// Whether connections to other servers have TLS.
pub(crate) fn encrypts_outgoing() -> bool {
    OF_PROCESS.get().is_some_and(|tls| tls.shared.config.current().encrypts_outgoing())
}

/// Encrypts a connection to another server (`host:port`).
pub(crate) async fn connect(address: &str, stream: TcpStream) -> io::Result<Box<TlsConnection>> {
    let material = OF_PROCESS.get().and_then(Tls::material).ok_or(io::ErrorKind::NotConnected)?;
    let outgoing = material.outgoing.as_ref().ok_or(io::ErrorKind::NotConnected)?;
    let name = server_name(hostport::host(address));
    let stream = TlsConnector::from(Arc::clone(outgoing)).connect(name, stream).await.map_err(explained)?;
    Ok(Box::new(TlsConnection { stream: TlsStream::from(stream), names: Vec::new(), certificate: String::new() }))
}

fn log_failure(line: &str) {
    static LOGGED_NS: AtomicU64 = AtomicU64::new(0);
    let (now_ns, last_ns) = (SystemClock.monotonic_ns(), LOGGED_NS.load(Ordering::Relaxed));
    let is_due = last_ns == 0 || now_ns.saturating_sub(last_ns) >= LOG_EVERY_NS;
    if is_due && LOGGED_NS.compare_exchange(last_ns, now_ns, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
        tracing::warn!("{line}");
    }
}

/// Extracts the ACL user names from a client's certificate; empty if the client has presented none.
fn names(shown: Option<Certificate>, user: CertificateUser) -> Vec<String> {
    match (user, shown) {
        (CertificateUser::Off, _) | (_, None) => Vec::new(),
        (CertificateUser::CommonName, Some(certificate)) if certificate.common_name.is_empty() => Vec::new(),
        (CertificateUser::CommonName, Some(certificate)) => vec![certificate.common_name],
        (CertificateUser::Uri, Some(certificate)) => certificate.uris,
    }
}

impl TlsConnection {
    /// The connection that carries the encrypted bytes.
    pub(crate) fn tcp(&self) -> &TcpStream {
        self.stream.get_ref().0
    }

    /// The users that the client's certificate names, if `tls-auth-clients-user` is set.
    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// The name in the client's certificate; empty if the client has presented none.
    pub(crate) fn certificate(&self) -> &str {
        &self.certificate
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let stream = &mut self.get_mut().stream;
        if stream.get_ref().1.wants_write()
            // Flush encrypted bytes that the socket has not accepted yet. The task is woken for both reading and
            // writing.
            && let Poll::Ready(Err(why)) = Pin::new(&mut *stream).poll_flush(cx)
        {
            return Poll::Ready(Err(why));
        }
        Pin::new(stream).poll_read(cx, buffer).map_err(explained)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

impl Drop for TlsConnection {
    /// Sends the TLS `close_notify` alert, if that is possible without blocking. Without it, many clients report a
    /// truncation attack.
    fn drop(&mut self) {
        let _ = Pin::new(&mut self.stream).poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}
