//! The handshake before HTTP/2: both sides prove that they know the shared secret, and compare their settings.
//!
//! Below, `dialer` and `listener` mark the four frames in the order in which they are sent. The other lines define
//! their parts. The number after a field is its width in bytes.
//!
//! ```text
//! frame     length 2 (at most 1024) | body                          (numbers big-endian)
//! dialer    "cairnpeer" | version 1 | dialer's nonce 32
//! listener  1 | version 1 | listener's nonce 32                     or a refusal
//! dialer    settings | proof 32
//! listener  1 | settings | proof 32                                 or a refusal
//! settings  node 20 | feature level 4 | election timeout, ms: shortest 8, longest 8 | wall clock, ms 8
//! refusal   0 | reason, UTF-8, at most 512
//! proof     HMAC-SHA256(secret, role | dialer's nonce | listener's nonce | dialer's settings | listener's settings
//!           | channel 32, only if the connection is encrypted)
//! ```
//! Each proof contains the role of its sender, so it cannot be reflected back to that sender. It covers both nonces, so
//! it cannot be replayed. The dialer proves first, so an unauthenticated peer gets nothing from the listener that would
//! help to guess the secret. The dialer's proof does not cover the listener's settings, which the dialer has not seen
//! yet. A listener buffers one frame of at most 1 KiB at a time.
//!
//! During a rotation of the secret, a listener accepts several secrets, and answers with the one that the dialer knows.
//!
//! The handshake does not compare cluster ids, because the target of CLUSTER MEET belongs to another cluster.
//! Misdirected requests are still detected: every Raft message names its group and replica, whose ids are random, and
//! every other request names its receiver. If the connection is not encrypted, the network must protect the traffic
//! after the handshake.

use std::net::IpAddr;
use std::{fmt, io};

use hmac::{Hmac, KeyInit, Mac};
use raft::NodeId;
use rand::TryRng;
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::access::{AccessRules, admits};
use crate::config::RpcConfig;
use crate::frame::VERSION;

/// The longest body of a handshake frame.
pub(crate) const FRAME_BYTES_MAX: usize = 1024;
const REASON_BYTES_MAX: usize = 512;
const MAGIC: &[u8; 9] = b"cairnpeer";
const NONCE_BYTES: usize = 32;
const PROOF_BYTES: usize = 32;
const SETTINGS_BYTES: usize = 48;
const DIALER: &[u8] = b"cairn peer handshake 1: dialer";
const LISTENER: &[u8] = b"cairn peer handshake 1: listener";

type Nonce = [u8; NONCE_BYTES];

/// Why the handshake failed. The caller closes the connection, and logs the text unless it is the same as before.
#[derive(Debug)]
pub(crate) enum HandshakeError {
    /// The connection failed or ended.
    Broken(io::Error),
    /// This side refuses the other one. If the other side was waiting for an answer, it got this text.
    Refused(String),
    /// The other side refuses this one and says why. The refusing side may be unauthenticated.
    RefusedByPeer(String),
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(error) => write!(f, "connection broke in the handshake: {error}"),
            Self::Refused(why) => f.write_str(why),
            Self::RefusedByPeer(why) => write!(f, "refused by the peer: {why}"),
        }
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // TLS reports `InvalidData` if one side rejects the other's certificate. That lasts until the configuration
            // changes, so it is a refusal.
            io::ErrorKind::InvalidData => Self::Refused(error.to_string()),
            _ => Self::Broken(error),
        }
    }
}

/// The peer that a handshake has authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerIdentity {
    /// The id that the peer claims. The peer has proved that it knows the secret.
    pub(crate) node: NodeId,
    /// The peer's wall clock in ms when it sent its settings.
    pub(crate) wall_ms: u64,
    /// The [`fingerprint`] of the secret that the peer has proved.
    pub(crate) secret: [u8; 32],
}

/// Identifies a secret within this process.
pub(crate) fn fingerprint(secret: &[u8]) -> [u8; 32] {
    <Sha256 as sha2::Digest>::digest(secret).into()
}

/// The settings that each side sends about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Settings {
    node: NodeId,
    feature_level: u32,
    election_timeout_ms: (u64, u64),
    wall_ms: u64,
}

/// The key material for the HMAC with which one side authenticates itself.
#[derive(Clone, Copy)]
pub(crate) struct Proof<'a> {
    /// The secret that the sender proves to know.
    pub(crate) secret: &'a [u8],
    /// The channel binding, which proves that the sender is an end of this encrypted connection.
    pub(crate) channel: Option<&'a [u8; 32]>,
}

/// Runs the dialer's side of the handshake. The caller sets the timeout.
pub(crate) async fn dial<S>(
    stream: &mut S,
    config: &RpcConfig,
    proof: Proof<'_>,
) -> Result<PeerIdentity, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let local_nonce = nonce()?;
    let mut hello = [0; MAGIC.len() + 1 + NONCE_BYTES];
    hello[..MAGIC.len()].copy_from_slice(MAGIC);
    hello[MAGIC.len()] = VERSION;
    hello[MAGIC.len() + 1..].copy_from_slice(&local_nonce);
    write_frame(stream, &[&hello]).await?;

    let mut buffer = [0; FRAME_BYTES_MAX];
    let [version, peer_nonce @ ..] = granted::<{ 1 + NONCE_BYTES }>(read_frame(stream, &mut buffer).await?)?;
    check_version(version).map_err(HandshakeError::Refused)?;

    let local_settings = Settings::of(config).encode();
    let local_proof = mac(proof, DIALER, &[&local_nonce, &peer_nonce, &local_settings]).finalize().into_bytes();
    write_frame(stream, &[&local_settings, &local_proof]).await?;

    let answer = granted::<{ SETTINGS_BYTES + PROOF_BYTES }>(read_frame(stream, &mut buffer).await?)?;
    let (peer_settings, peer_proof) = split_settings(&answer);
    let expected = mac(proof, LISTENER, &[&local_nonce, &peer_nonce, &local_settings, peer_settings]);
    expected.verify_slice(peer_proof).map_err(|_| HandshakeError::Refused(WRONG_SECRET.to_owned()))?;
    let peer = Settings::decode(peer_settings);
    peer.check(config).map_err(HandshakeError::Refused)?;
    Ok(PeerIdentity { node: peer.node, wall_ms: peer.wall_ms, secret: fingerprint(proof.secret) })
}

/// Runs the listener's side of the handshake. `channel` is set if the connection is encrypted. The caller sets the
/// timeout.
pub(crate) async fn accept<S>(
    stream: &mut S,
    from: IpAddr,
    config: &RpcConfig,
    channel: Option<&[u8; 32]>,
) -> Result<PeerIdentity, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    match verify_dialer(stream, from, config, channel).await {
        Err(HandshakeError::Refused(why)) => {
            // Ignore a write error: the refusal's text only helps the operator of a misconfigured node.
            let _ = write_frame(stream, &[&[0], why.as_bytes()]).await;
            Err(HandshakeError::Refused(why))
        }
        judged => judged,
    }
}

/// Runs the listener's side of the handshake on an unencrypted stream, and returns the authenticated node. For the fuzz
/// targets, which have no sockets.
///
/// # Errors
/// If the other side does not authenticate.
pub async fn greet<S>(stream: &mut S, from: IpAddr, config: &RpcConfig) -> Result<NodeId, String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    accept(stream, from, config, None).await.map(|proved| proved.node).map_err(|why| why.to_string())
}

async fn verify_dialer<S>(
    stream: &mut S,
    from: IpAddr,
    config: &RpcConfig,
    channel: Option<&[u8; 32]>,
) -> Result<PeerIdentity, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let rules = config.access.rules();
    let mut buffer = [0; FRAME_BYTES_MAX];
    let hello = read_frame(stream, &mut buffer).await?;
    let Some((version, peer_nonce)) = parse_hello(hello) else {
        return Err(HandshakeError::Refused("this is the peer port of a Cairn node, not for clients".to_owned()));
    };
    let secrets = accepted(&rules, from, channel.is_some()).map_err(HandshakeError::Refused)?;
    check_version(version).map_err(HandshakeError::Refused)?;
    let local_nonce = nonce()?;
    write_frame(stream, &[&[1, VERSION], &local_nonce]).await?;

    let claim = read_frame(stream, &mut buffer).await?;
    let Ok(claim) = <&[u8; SETTINGS_BYTES + PROOF_BYTES]>::try_from(claim) else {
        return Err(HandshakeError::Refused("malformed handshake".to_owned()));
    };
    let (peer_settings, peer_proof) = split_settings(claim);
    let mut proofs = secrets.into_iter().map(|secret| Proof { secret, channel });
    let is_shown = |proof: &Proof<'_>| {
        mac(*proof, DIALER, &[&peer_nonce, &local_nonce, peer_settings]).verify_slice(peer_proof).is_ok()
    };
    let proof = proofs.find(is_shown).ok_or_else(|| HandshakeError::Refused(WRONG_SECRET.to_owned()))?;
    let peer = Settings::decode(peer_settings);
    peer.check(config).map_err(HandshakeError::Refused)?;

    let local_settings = Settings::of(config).encode();
    let local_proof = mac(proof, LISTENER, &[&peer_nonce, &local_nonce, peer_settings, &local_settings]);
    write_frame(stream, &[&[1], &local_settings, &local_proof.finalize().into_bytes()]).await?;
    Ok(PeerIdentity { node: peer.node, wall_ms: peer.wall_ms, secret: fingerprint(proof.secret) })
}

const WRONG_SECRET: &str = "the secret (cluster-secret, or masterauth) differs between the two nodes";
const NOT_ENCRYPTED: &str = "this node talks to others with TLS only (tls-cluster yes): set tls-cert-file, tls-key-file and \
                             tls-ca-cert-file on the other one, too";

/// Returns the secrets that a dialer at this address may use, or the reason why it is refused.
fn accepted(rules: &AccessRules, from: IpAddr, is_encrypted: bool) -> Result<Vec<&[u8]>, String> {
    if rules.needs_encryption && !is_encrypted {
        return Err(NOT_ENCRYPTED.to_owned());
    }
    let (mut secrets, mut why) = (Vec::new(), Ok(()));
    for secret in &rules.secrets {
        match admits(is_encrypted, secret, from) {
            Ok(()) => secrets.push(secret.as_slice()),
            refused => why = refused,
        }
    }
    if secrets.is_empty() { why.map(|()| secrets) } else { Ok(secrets) }
}

fn check_version(version: u8) -> Result<(), String> {
    if version == VERSION {
        return Ok(());
    }
    Err(format!("peer protocol {version} there, {VERSION} here: the two binaries are incompatible"))
}

impl Settings {
    fn of(config: &RpcConfig) -> Self {
        Self {
            node: config.node(),
            feature_level: config.feature_level,
            election_timeout_ms: config.election_timeout_ms,
            wall_ms: (config.wall_ms)(),
        }
    }

    /// Checks that the peer's feature level and election timeout equal ours. In the error message, "there" is the peer.
    fn check(&self, config: &RpcConfig) -> Result<(), String> {
        if self.feature_level != config.feature_level {
            let (there, here) = (self.feature_level, config.feature_level);
            return Err(format!("feature level {there} there, {here} here"));
        }
        let ((min, max), (local_min, local_max)) = (self.election_timeout_ms, config.election_timeout_ms);
        // A proxy-only node takes no part in elections.
        if (min, max) != (local_min, local_max) && !self.node.is_proxy_only() && !config.node().is_proxy_only() {
            return Err(format!(
                "election-timeout-ms {min} {max} there, {local_min} {local_max} here: it must be the same on all nodes"
            ));
        }
        Ok(())
    }

    fn encode(&self) -> [u8; SETTINGS_BYTES] {
        let mut bytes = [0; SETTINGS_BYTES];
        bytes[..20].copy_from_slice(&self.node.0);
        bytes[20..24].copy_from_slice(&self.feature_level.to_be_bytes());
        bytes[24..32].copy_from_slice(&self.election_timeout_ms.0.to_be_bytes());
        bytes[32..40].copy_from_slice(&self.election_timeout_ms.1.to_be_bytes());
        bytes[40..].copy_from_slice(&self.wall_ms.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8; SETTINGS_BYTES]) -> Self {
        let (node, rest) = bytes.split_first_chunk::<20>().expect("the settings hold a node id");
        let (level, rest) = rest.split_first_chunk::<4>().expect("the settings hold a feature level");
        let number = |at: usize| {
            let bytes = rest[at..].first_chunk::<8>().expect("the settings hold three numbers at the end");
            u64::from_be_bytes(*bytes)
        };
        Self {
            node: NodeId(*node),
            feature_level: u32::from_be_bytes(*level),
            election_timeout_ms: (number(0), number(8)),
            wall_ms: number(16),
        }
    }
}

fn split_settings(bytes: &[u8; SETTINGS_BYTES + PROOF_BYTES]) -> (&[u8; SETTINGS_BYTES], &[u8]) {
    bytes.split_first_chunk().expect("the array is longer than the settings")
}

fn parse_hello(body: &[u8]) -> Option<(u8, Nonce)> {
    let (&version, nonce) = body.strip_prefix(MAGIC)?.split_first()?;
    // A frame of another version has an unknown layout, so return a dummy nonce. The caller refuses that version.
    let nonce = if version == VERSION { nonce.try_into().ok()? } else { [0; NONCE_BYTES] };
    Some((version, nonce))
}

/// Decodes the listener's reply. Returns its content if the listener accepts; a refusal becomes an error with its
/// reason.
fn granted<const N: usize>(body: &[u8]) -> Result<[u8; N], HandshakeError> {
    match body.split_first() {
        Some((1, rest)) => rest.try_into().map_err(|_| HandshakeError::Refused("malformed handshake".to_owned())),
        Some((0, reason)) => {
            let reason = String::from_utf8_lossy(&reason[..reason.len().min(REASON_BYTES_MAX)]);
            // Remove control characters: the text goes to the log, and its sender is not authenticated.
            Err(HandshakeError::RefusedByPeer(reason.replace(|c: char| c.is_control(), " ")))
        }
        _ => Err(HandshakeError::Refused("this is not the peer port of a Cairn node".to_owned())),
    }
}

fn nonce() -> Result<Nonce, HandshakeError> {
    let mut nonce = [0; NONCE_BYTES];
    rand::rngs::SysRng.try_fill_bytes(&mut nonce).map_err(|error| HandshakeError::Broken(io::Error::other(error)))?;
    Ok(nonce)
}

fn mac(proof: Proof<'_>, role: &[u8], parts: &[&[u8]]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(proof.secret).expect("an HMAC takes keys of any length");
    mac.update(role);
    for part in parts.iter().copied().chain(proof.channel.map(<[u8; 32]>::as_slice)) {
        mac.update(part); // all of fixed length: no two lists of parts give the same bytes
    }
    mac
}

async fn read_frame<'a, S>(stream: &mut S, buffer: &'a mut [u8; FRAME_BYTES_MAX]) -> Result<&'a [u8], HandshakeError>
where
    S: AsyncRead + Unpin,
{
    let mut length = [0; 2];
    stream.read_exact(&mut length).await?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > FRAME_BYTES_MAX {
        return Err(HandshakeError::Refused("not a handshake: a frame of more than 1 KiB".to_owned()));
    }
    stream.read_exact(&mut buffer[..length]).await?;
    Ok(&buffer[..length])
}

async fn write_frame<S: AsyncWrite + Unpin>(stream: &mut S, parts: &[&[u8]]) -> io::Result<()> {
    let mut frame = Vec::with_capacity(2 + SETTINGS_BYTES + PROOF_BYTES + 1);
    let length: usize = parts.iter().map(|part| part.len()).sum();
    debug_assert!(length <= FRAME_BYTES_MAX, "handshake frames are small: {length}");
    frame.extend_from_slice(&u16::try_from(length).expect("handshake frames are small").to_be_bytes());
    parts.iter().for_each(|part| frame.extend_from_slice(part));
    stream.write_all(&frame).await?;
    stream.flush().await
}

#[cfg(test)]
mod tests;
