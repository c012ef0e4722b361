//! The authentication and encryption rules of peer connections. The rules can change at run time, one node after the
//! other.
//!
//! A *mode* is one of the node's secrets, with or without encryption. The dialer tries the modes that its rules allow
//! until the listener accepts one: first plaintext with each secret, then encryption with each secret. With
//! `needs_encryption` the dialer skips plaintext. The listener accepts the dialer's mode if its own rules allow that
//! mode.
//!
//! So a node with certificates is reachable both by peers that already encrypt and by those that do not yet. A node
//! with a new secret is reachable by peers that know the old one. A node never uses a mode that its own rules forbid,
//! whatever the peer says.

use std::future::Future;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;

/// A byte stream to another node.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// An encrypted connection whose other end has authenticated as a node.
pub struct Encrypted {
    /// The decrypted byte stream.
    pub stream: Box<dyn Duplex>,
    /// The channel binding: a value that only the two ends of this connection have. The handshake's proofs include it,
    /// so they cannot be replayed on another connection.
    pub channel: [u8; 32],
}

/// The future of a TLS handshake, which yields the encrypted connection.
pub type Encrypting = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

/// Encrypts connections, and verifies that both ends are nodes. The server implements this trait, because this crate
/// does not depend on TLS.
pub trait Encryption: Send + Sync + 'static {
    /// Encrypts an outgoing connection to `host`.
    fn dial(&self, stream: TcpStream, host: &str) -> Encrypting;
    /// Encrypts an incoming connection.
    fn accept(&self, stream: TcpStream) -> Encrypting;
}

/// The authentication and encryption rules in force at one moment.
#[derive(Clone, Default)]
pub struct AccessRules {
    /// The secret that all nodes share, followed by other secrets that are still accepted during a rotation. Without a
    /// secret, a connection must be encrypted or come from this machine.
    pub secrets: Vec<Vec<u8>>,
    /// Encrypts connections; `None` if this node has no certificate.
    pub encryption: Option<Arc<dyn Encryption>>,
    /// Refuses connections that are not encrypted.
    pub needs_encryption: bool,
}

/// The access rules of a running node. All clones share them.
#[derive(Clone)]
pub struct Access {
    shared: Arc<Shared>,
}

struct Shared {
    rules: watch::Sender<AccessRules>,
    /// A copy of `AccessRules::needs_encryption`, which busy connections read without a lock.
    needs_encryption: AtomicBool,
}

impl Access {
    pub(crate) fn new(secret: Vec<u8>) -> Self {
        let rules = AccessRules { secrets: vec![secret], ..AccessRules::default() };
        Self { shared: Arc::new(Shared { rules: watch::Sender::new(rules), needs_encryption: AtomicBool::new(false) }) }
    }

    /// Replaces the rules. If the new rules require encryption, unencrypted connections close. All other connections
    /// stay open.
    pub fn set(&self, rules: AccessRules) {
        self.shared.needs_encryption.store(rules.needs_encryption, Ordering::Relaxed);
        self.shared.rules.send_replace(rules);
    }

    pub(crate) fn rules(&self) -> AccessRules {
        self.shared.rules.borrow().clone()
    }

    /// Returns a receiver that sees each later change of the rules.
    pub(crate) fn subscribe(&self) -> watch::Receiver<AccessRules> {
        self.shared.rules.subscribe()
    }

    /// Whether the rules allow a connection to stay open.
    pub(crate) fn allows(&self, wire: &Wire) -> bool {
        !matches!(wire, Wire::Plain(_)) || !self.shared.needs_encryption.load(Ordering::Relaxed)
    }

    /// Waits until the rules require this connection to close. Never returns for an encrypted connection.
    pub(crate) async fn forbids(&self, is_encrypted: bool) {
        let mut rules = self.subscribe();
        // The wait cannot fail, because the sender lives as long as `self`.
        let _ = rules.wait_for(|rules| rules.needs_encryption && !is_encrypted).await;
    }
}

/// One way to open a connection to a peer: with or without TLS, and with which secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DialMode<'a> {
    pub(crate) is_encrypted: bool,
    pub(crate) secret: &'a [u8],
}

impl AccessRules {
    /// Lists the combinations of encryption and secret that the rules allow, in the order in which a dialer tries them.
    pub(crate) fn dial_modes(&self) -> impl Iterator<Item = DialMode<'_>> {
        let plain = (!self.needs_encryption).then_some(false);
        let encrypted = self.encryption.is_some().then_some(true);
        let secrets = || self.secrets.iter();
        plain
            .into_iter()
            .chain(encrypted)
            .flat_map(move |is_encrypted| secrets().map(move |secret| DialMode { is_encrypted, secret }))
    }
}

/// Returns an error if a connection has neither encryption nor a secret, and the peer is on another machine.
pub(crate) fn admits(is_encrypted: bool, secret: &[u8], address: IpAddr) -> Result<(), String> {
    if is_encrypted || !secret.is_empty() || address.to_canonical().is_loopback() {
        return Ok(());
    }
    Err("there is no secret, so only peers on loopback are accepted: set the same cluster-secret (or masterauth) on every \
         node, or give all of them certificates"
        .to_owned())
}

/// A connection between nodes: plain TCP or encrypted.
pub(crate) enum Wire {
    Plain(TcpStream),
    Encrypted(Box<dyn Duplex>),
}

impl Wire {
    /// The underlying byte stream.
    fn carrier(&mut self) -> Pin<&mut dyn Duplex> {
        match self {
            Self::Plain(stream) => Pin::new(stream),
            Self::Encrypted(stream) => Pin::new(&mut **stream),
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.carrier().poll_read(context, buffer)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.carrier().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.carrier().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.carrier().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.carrier().poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Nothing;

    impl Encryption for Nothing {
        fn dial(&self, _: TcpStream, _: &str) -> Encrypting {
            Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
        }

        fn accept(&self, _: TcpStream) -> Encrypting {
            Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
        }
    }

    #[test]
    fn a_dialer_tries_what_it_may_in_order() {
        let mut rules = AccessRules { secrets: vec![b"new".to_vec(), b"old".to_vec()], ..AccessRules::default() };
        let mode = |is_encrypted, secret| DialMode { is_encrypted, secret };
        assert!(rules.dial_modes().eq([mode(false, b"new"), mode(false, b"old")]));
        rules.encryption = Some(Arc::new(Nothing));
        assert!(rules.dial_modes().eq([
            mode(false, b"new"),
            mode(false, b"old"),
            mode(true, b"new"),
            mode(true, b"old")
        ]));
        rules.needs_encryption = true;
        assert!(rules.dial_modes().eq([mode(true, b"new"), mode(true, b"old")]), "never plain, whatever the peer says");
        rules.encryption = None;
        assert_eq!(rules.dial_modes().count(), 0);
    }

    #[test]
    fn without_protection_only_loopback_is_a_peer() {
        let (any, v4, v6, mapped) = ("10.1.2.3", "127.0.0.1", "::1", "::ffff:127.0.0.2");
        for (is_encrypted, secret, address, admitted) in [
            (false, "", any, false),
            (false, "", v4, true),
            (false, "", v6, true),
            (false, "", mapped, true),
            (false, "s", any, true),
            (true, "", any, true),
        ] {
            let admits = admits(is_encrypted, secret.as_bytes(), address.parse().unwrap());
            assert_eq!(admits.is_ok(), admitted, "{secret:?} {address}");
        }
    }
}
