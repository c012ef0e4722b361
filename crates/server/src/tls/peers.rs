//! Connections between nodes: who may connect, and how they are encrypted.
//!
//! Operators change the secret and enable TLS on one node after the other. So a node accepts its previous secret for
//! some time, and accepts TLS connections as soon as it has certificates. `tls-cluster yes` refuses connections without
//! TLS.

use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use node::config::Settings;
use raft::Clock as _;
use rpc::{Access, AccessRules, Encrypted, Encrypting, Encryption};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::reasons::{Explained, explained};
use super::revocable::Revocable;
use super::{Tls, lock, server_name};
use crate::process::clock::SystemClock;

/// How long the previous peer secret is accepted after a change.
const OLD_SECRET_FOR: Duration = Duration::from_secs(3600);
/// The label for exporting keying material, so that the exported keys serve no other purpose.
const CHANNEL: &[u8] = b"EXPERIMENTAL cairn peer channel";

/// What peers must prove to this node.
#[derive(Default)]
pub(super) struct PeerRules {
    /// The handle through which the peer transport gets its access rules. Set once the transport exists.
    access: OnceLock<Access>,
    /// The previous secret, and when it expires, by the monotonic clock.
    earlier: Mutex<Option<(Vec<u8>, u64)>>,
}

impl PeerRules {
    /// Accepts a replaced secret for one more hour.
    pub(super) fn retain_old_secret(&self, secret: Vec<u8>, now_ns: u64) {
        let until = now_ns.saturating_add(u64::try_from(OLD_SECRET_FOR.as_nanos()).unwrap_or(u64::MAX));
        *lock(&self.earlier) = Some((secret, until));
    }

    /// Forgets the previous secret if it has expired. Returns whether this call removed it.
    fn forget_if_due(&self, now_ns: u64) -> bool {
        lock(&self.earlier).take_if(|(_, until)| *until <= now_ns).is_some()
    }

    fn secrets(&self, settings: &Settings) -> Vec<Vec<u8>> {
        let mut secrets = vec![settings.peer_secret().to_vec()];
        let old = Some(settings.cluster_secret_old.clone()).filter(|secret| !secret.is_empty());
        let earlier = lock(&self.earlier).as_ref().map(|(secret, _)| secret.clone());
        for secret in old.into_iter().chain(earlier) {
            if !secrets.contains(&secret) {
                secrets.push(secret);
            }
        }
        secrets
    }
}

impl Tls {
    /// Connects the peer transport to this TLS state, which then decides who may connect as a peer. Call it only once.
    pub(crate) fn guard_peers(&self, access: &Access) {
        let is_first = self.shared.peers.access.set(access.clone()).is_ok();
        assert!(is_first, "a process has one node");
        self.renew_peers();
    }

    /// Passes the current secrets and encryption rules to the peer transport.
    pub(super) fn renew_peers(&self) {
        let Some(access) = self.shared.peers.access.get() else { return };
        let settings = self.shared.config.current();
        let has_authority = self.material().is_some_and(|material| material.peers.is_some());
        access.set(AccessRules {
            secrets: self.shared.peers.secrets(&settings),
            encryption: has_authority.then(|| Arc::new(self.clone()) as Arc<dyn Encryption>),
            needs_encryption: settings.encrypts_peers(),
        });
    }

    /// Stops accepting the previous secret once it has expired.
    pub(super) fn forget_secrets(&self) {
        if self.shared.peers.forget_if_due(SystemClock.monotonic_ns()) {
            tracing::info!("the earlier cluster-secret is not accepted any more");
            self.renew_peers();
        }
    }
}

impl Encryption for Tls {
    fn dial(&self, stream: TcpStream, host: &str) -> Encrypting {
        Box::pin(self.clone().encrypt(stream, Some(server_name(host))))
    }

    fn accept(&self, stream: TcpStream) -> Encrypting {
        Box::pin(self.clone().encrypt(stream, None))
    }
}

impl Tls {
    /// Runs the handshake with another node. `dialed` is its name if this node has opened the connection.
    async fn encrypt(self, stream: TcpStream, dialed: Option<ServerName<'static>>) -> io::Result<Encrypted> {
        let version = self.material_version();
        let material = self.material();
        let peers = material.as_ref().and_then(|material| material.peers.as_ref()).ok_or(io::ErrorKind::NotFound)?;
        let (channel, stream) = if let Some(name) = dialed {
            let stream = TlsConnector::from(Arc::clone(&peers.dial)).connect(name, stream).await.map_err(explained)?;
            (stream.get_ref().1.export_keying_material([0; 32], CHANNEL, None), TlsStream::from(stream))
        } else {
            let stream = TlsAcceptor::from(Arc::clone(&peers.accept)).accept(stream).await.map_err(explained)?;
            (stream.get_ref().1.export_keying_material([0; 32], CHANNEL, None), TlsStream::from(stream))
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let stream = Box::new(Revocable::new(Explained(stream), self, chain, version));
        Ok(Encrypted { stream, channel: channel.map_err(io::Error::other)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_secret_counts_for_an_hour() {
        let mut settings = Settings::defaults();
        settings.masterauth = b"first".to_vec();
        let rules = PeerRules::default();
        assert_eq!(rules.secrets(&settings), [b"first"]);
        settings.cluster_secret = b"new".to_vec();
        settings.cluster_secret_old = b"other".to_vec();
        rules.retain_old_secret(b"first".to_vec(), 5);
        assert_eq!(rules.secrets(&settings), [&b"new"[..], b"other", b"first"]);
        let hour_ns = 3_600_000_000_000;
        assert!(!rules.forget_if_due(4 + hour_ns));
        assert!(rules.forget_if_due(5 + hour_ns) && !rules.forget_if_due(6 + hour_ns));
        assert_eq!(rules.secrets(&settings), [&b"new"[..], b"other"]);
    }
}
