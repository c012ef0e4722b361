//! An accepted connection, over TCP with or without TLS, or over the Unix socket of `unixsocket`.

use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use node::{DynStream, Opening};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};

use crate::tls::{self, TlsConnection};

/// An accepted connection that is not registered with a Tokio runtime yet.
#[derive(Debug)]
pub(crate) enum Socket {
    /// A TCP connection from a client with this address.
    Tcp(std::net::TcpStream, SocketAddr),
    /// A TLS connection from a client with this address. If an error text is set, it is sent after the handshake and
    /// the connection closes.
    Tls(std::net::TcpStream, SocketAddr, Option<&'static str>),
    /// A connection through the Unix socket with this path.
    Unix(std::os::unix::net::UnixStream, String),
    /// An in-process pipe from the node itself: for an operator, or for a backend connection of a proxy client.
    Pipe(DuplexStream, Box<ClientIdentity>),
}

/// The identity from the TLS certificate of the client on whose behalf an in-process pipe was opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientIdentity {
    /// The users that the certificate names.
    pub(crate) users: Vec<String>,
    /// The name in the certificate.
    pub(crate) name: String,
}

/// A connection that is registered with a Tokio runtime.
pub(crate) enum Stream {
    Tcp(tokio::net::TcpStream),
    Tls(Box<TlsConnection>),
    Unix(tokio::net::UnixStream),
    Pipe(DuplexStream, Box<ClientIdentity>),
}

impl Socket {
    /// Registers the socket with the runtime of this thread, and performs the TLS handshake if there is one.
    pub(crate) async fn into_stream(self) -> io::Result<Stream> {
        match self {
            Self::Tcp(stream, _) => register(stream).map(Stream::Tcp),
            Self::Tls(stream, _, refusal) => tls::accept(register(stream)?, refusal).await.map(Stream::Tls),
            Self::Unix(stream, _) => {
                stream.set_nonblocking(true)?;
                tokio::net::UnixStream::from_std(stream).map(Stream::Unix)
            }
            Self::Pipe(end, certified) => Ok(Stream::Pipe(end, certified)),
        }
    }

    /// The addresses of client and server, as CLIENT LIST shows them. For a Unix socket both are its path with port 0.
    pub(crate) fn addresses(&self) -> (String, String) {
        match self {
            Self::Tcp(stream, client) | Self::Tls(stream, client, _) => {
                (client.to_string(), stream.local_addr().map_or_else(|_| String::new(), |own| own.to_string()))
            }
            Self::Unix(_, path) => (format!("{path}:0"), format!("{path}:0")),
            Self::Pipe(..) => Default::default(),
        }
    }
}

/// Writes as much as possible without blocking. A TLS socket or a pipe accepts nothing before it becomes a `Stream`.
impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream, _) => stream.write(bytes),
            Self::Tls(..) | Self::Pipe(..) => Err(io::ErrorKind::WouldBlock.into()),
            Self::Unix(stream, _) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl node::Socket for Socket {
    fn open(self: Box<Self>) -> Opening {
        Box::pin(async { Ok(Box::new(self.into_stream().await?) as DynStream) })
    }

    fn is_admin(&self) -> bool {
        matches!(self, Self::Pipe(..))
    }

    fn is_encrypted(&self) -> bool {
        matches!(self, Self::Tls(..))
    }
}

impl node::Stream for Stream {
    fn certified_users(&self) -> &[String] {
        match self {
            Self::Tls(stream) => stream.names(),
            Self::Pipe(_, certified) => &certified.users,
            Self::Tcp(_) | Self::Unix(_) => &[],
        }
    }

    fn certificate_name(&self) -> &str {
        match self {
            Self::Tls(stream) => stream.certificate(),
            Self::Pipe(_, certified) => &certified.name,
            Self::Tcp(_) | Self::Unix(_) => "",
        }
    }

    fn local_ip(&self) -> Option<std::net::IpAddr> {
        let tcp = match self {
            Self::Tcp(stream) => stream,
            Self::Tls(stream) => stream.tcp(),
            Self::Pipe(..) | Self::Unix(_) => return None,
        };
        Some(tcp.local_addr().ok()?.ip().to_canonical())
    }

    #[cfg(target_os = "linux")]
    fn hangup_probe(&self) -> Option<node::HangupProbe> {
        match self {
            Self::Tcp(stream) => super::hangups::probe(stream),
            Self::Tls(stream) => super::hangups::probe(stream.tcp()),
            Self::Unix(stream) => super::hangups::probe(stream),
            Self::Pipe(..) => None,
        }
    }
}

/// Connects to the client port of another server, with TLS if outgoing connections are encrypted.
pub(crate) fn connect(address: String) -> Opening {
    open(address, tls::encrypts_outgoing())
}

/// Connects without TLS in any case. Send no secret over it.
pub(crate) fn connect_plain(address: String) -> Opening {
    open(address, false)
}

fn open(address: String, uses_tls: bool) -> Opening {
    Box::pin(async move {
        let tcp = rpc::connect_from(crate::net::source_address::current(), &address).await?;
        tcp.set_nodelay(true)?;
        let stream = match uses_tls {
            true => Stream::Tls(tls::connect(&address, tcp).await?),
            false => Stream::Tcp(tcp),
        };
        Ok(Box::new(stream) as DynStream)
    })
}

fn register(stream: std::net::TcpStream) -> io::Result<tokio::net::TcpStream> {
    stream.set_nonblocking(true)?;
    stream.set_nodelay(true)?;
    tokio::net::TcpStream::from_std(stream)
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Unix(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Pipe(end, _) => Pin::new(end).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Pipe(end, _) => Pin::new(end).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Unix(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Pipe(end, _) => Pin::new(end).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            // These streams have no buffer to flush.
            Self::Tcp(_) | Self::Unix(_) | Self::Pipe(..) => Poll::Ready(Ok(())),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Pipe(end, _) => Pin::new(end).poll_shutdown(cx),
        }
    }
}
