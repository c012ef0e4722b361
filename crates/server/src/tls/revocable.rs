//! A link to another node that ends when that node's certificate is revoked. `CLIENT KILL` does not reach such links.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Tls;

/// Fails every read and write once a revocation list has a certificate of the other side.
pub(super) struct Revocable<S> {
    stream: S,
    tls: Tls,
    chain: Vec<CertificateDer<'static>>,
    /// The version of the TLS material that does not revoke the chain.
    checked_version: u64,
}

impl<S: Unpin> Revocable<S> {
    /// The handshake has verified the chain with material of at least `checked_version`.
    pub(super) fn new(stream: S, tls: Tls, chain: Vec<CertificateDer<'static>>, checked_version: u64) -> Self {
        Self { stream, tls, chain, checked_version }
    }

    fn unless_revoked(&mut self) -> io::Result<Pin<&mut S>> {
        // Read the version BEFORE the material, so that a change in between is checked the next time.
        let version = self.tls.material_version();
        if version != self.checked_version {
            if self.tls.material().is_some_and(|material| material.roots.revokes(&self.chain)) {
                let why = "the certificate of the other side is in tls-crl-file";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
            }
            self.checked_version = version;
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.unless_revoked()?.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.unless_revoked()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.unless_revoked()?.poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
