//! Explains in plain words why a TLS handshake has failed.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Replaces the text of a rustls error by one that names the reason and the directive to check. Other errors are
/// returned unchanged.
pub(super) fn explained(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()).map(reason);
    match cause {
        Some(reason) => io::Error::new(io::ErrorKind::InvalidData, pki::in_plain_words(&reason)),
        // rustls has a text of its own for this, with a link to its manual.
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            io::Error::new(error.kind(), pki::in_plain_words(&error.to_string()))
        }
        None => error,
    }
}

/// A TLS stream whose read errors are explained. With TLS 1.3, a client learns only at its first read that its
/// certificate is refused.
pub(super) struct Explained<S>(pub(super) S);

impl<S: AsyncRead + Unpin> AsyncRead for Explained<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer).map_err(explained)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Explained<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

fn reason(error: &Error) -> String {
    let reason = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "the other side does not speak TLS here",
        Error::NoCertificatesPresented => "the other side shows no certificate",
        Error::InvalidCertificate(why) => {
            return format!("the certificate of the other side is refused: {}", fault(why));
        }
        Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA => "the other side does not know the authority that has signed tls-cert-file",
            AlertDescription::CertificateExpired => {
                "to the other side, the certificate in tls-cert-file has expired or is not valid yet"
            }
            AlertDescription::CertificateRequired => "the other side wants a certificate",
            AlertDescription::ProtocolVersion => "the two sides have no version of TLS in common",
            AlertDescription::HandshakeFailure => "the two sides have no cipher in common",
            _ => return format!("the other side refuses TLS: {error}"),
        },
        Error::PeerIncompatible(_) => return format!("the two sides have no version or cipher in common: {error}"),
        _ => return format!("TLS failed: {error}"),
    };
    reason.to_owned()
}

fn fault(why: &CertificateError) -> String {
    let text = match why {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => "it is not valid yet",
        CertificateError::UnknownIssuer => "no authority in tls-ca-cert-file or tls-ca-cert-dir has signed it",
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its key usage or extended key usage does not allow this"
        }
        CertificateError::BadSignature => {
            "a signature is wrong: its issuer may have the name of an authority, but another key"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its signature algorithm is not supported: sign it again with -sha256, and with an RSA, ECDSA or Ed25519 key; \
             RSA-PSS also needs -sigopt rsa_pss_saltlen:digest"
        }
        CertificateError::Revoked => "it is in tls-crl-file",
        CertificateError::Other(other) if other.0.is::<pki::AuthorityFault>() => return other.0.to_string(),
        other => return Error::InvalidCertificate(other.clone()).to_string(),
    };
    text.to_owned()
}
