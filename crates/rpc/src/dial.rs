//! The task that drives one outgoing peer link: it connects, reads answers, and reconnects after a failure.
//!
//! ```text
//!        ┌── long-lived link broke: requests wait ──┐
//!        v                                          |
//!   connecting ── ok ──> connected ── broke ────────┤
//!     ^   |                                         | broke at once
//!     |   └── failed ──> down: requests fail <──────┘
//!     └── backoff over, or the peer has connected ─┘
//! ```

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use raft::{Class, NodeId};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

use crate::access::{Encryption, Wire, admits};
use crate::config::GRPC_BYTES_MAX;
use crate::frame::Assembly;
use crate::generated::Message;
use crate::generated::peer_client::PeerClient;
use crate::handshake::{self, HandshakeError, PeerIdentity, Proof};
use crate::link::Link;
use crate::links::Context;
use crate::source::connect_from;
use crate::tasks::ConnectionTasks;

/// After this time without traffic HTTP/2 sends a ping. If no answer comes in the same time, the connection is closed.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(1);
/// How many bytes an authenticated peer may send on one stream before this node has read them.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The receive window of a whole connection, which has only one stream.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// The largest HTTP/2 frame. A connection has only one stream, so a large frame delays no other stream.
pub(crate) const HTTP2_FRAME_BYTES_MAX: u32 = 256 << 10;

/// An open gRPC stream to a peer. `_channel` owns the connection, so it must live as long as the stream is read.
struct OpenStream {
    _channel: Channel,
    answers: Streaming<Message>,
    node: NodeId,
    is_encrypted: bool,
}

/// Why there is no connection.
struct Failure {
    /// True if one side refuses the other, which lasts until a setting changes. Other failures may be temporary.
    refused: bool,
    why: String,
}

impl Failure {
    #[expect(clippy::needless_pass_by_value, reason = "the shape that map_err takes")]
    fn passing(why: impl ToString) -> Self {
        Self { refused: false, why: why.to_string() }
    }
}

impl From<HandshakeError> for Failure {
    fn from(error: HandshakeError) -> Self {
        Self { refused: !matches!(error, HandshakeError::Broken(_)), why: error.to_string() }
    }
}

/// Connects a peer link and reconnects it after failures, until it is closed or has been idle for `idle_max`.
pub(crate) async fn drive(link: Arc<Link>, context: Arc<Context>) {
    let limits = &context.config.limits;
    let mut backoff = limits.backoff_min;
    let mut logged = String::new();
    loop {
        let attempt = timeout(limits.connect_timeout, connect(&link, &context));
        let Some(attempt) = link.run_with_sweeps(attempt).await else { break };
        let failure = match attempt.unwrap_or_else(|_| Err(Failure::passing("no answer within the connect deadline"))) {
            Ok(connected) => {
                link.connected(connected.node, connected.is_encrypted, (context.config.wall_ms)());
                let since = Instant::now();
                let forbidden = context.config.access.forbids(connected.is_encrypted);
                let reading = async {
                    tokio::select! {
                        why = read_answers(&link, &context, connected, &mut logged) => why,
                        () = forbidden => "reconnecting with TLS".to_owned(),
                        never = try_reconnecting(&link, &context) => match never {},
                    }
                };
                let Some(why) = link.run_with_sweeps(reading).await else { break };
                link.disconnected();
                if since.elapsed() >= limits.backoff_max {
                    // The connection was open for some time, so reconnect at once, and let requests wait for the new
                    // connection.
                    backoff = limits.backoff_min;
                    log_failure(&link, &mut logged, &Failure::passing(why));
                    continue;
                }
                Failure::passing(why)
            }
            Err(failure) => failure,
        };
        link.down(&failure.why);
        log_failure(&link, &mut logged, &failure);
        let pause = async {
            tokio::select! {
                () = tokio::time::sleep(backoff) => {}
                () = link.retry_wanted() => {}
            }
        };
        if link.run_with_sweeps(pause).await.is_none() {
            break;
        }
        backoff = (backoff * 2).min(limits.backoff_max);
    }
    link.end();
}

/// Opens and closes a second connection from time to time. An open link outlives a wrong certificate, secret or
/// firewall rule, which would otherwise show only when a node restarts.
async fn try_reconnecting(link: &Link, context: &Context) -> Infallible {
    /// Fewer failures in a row may come from a busy machine.
    const FAILURES_MIN: u32 = 3;
    if link.class != Class::Control || context.config.node().is_proxy_only() {
        std::future::pending::<()>().await;
    }
    let limits = &context.config.limits;
    let (mut failure_count, mut old_secret_count) = (0_u32, 0_u32);
    let mut rules = context.config.access.subscribe();
    loop {
        let pause = if failure_count + old_secret_count == 0 { limits.trial_every } else { limits.trial_every / 10 };
        // New certificates or secrets are tried at once.
        drop(timeout(pause, rules.changed()).await);
        let own_secret = rules.borrow_and_update().secrets.first().map(|secret| handshake::fingerprint(secret));
        let tried = trial(link, context).await;
        let count = |count: u32, is_again| if is_again { FAILURES_MIN.min(count + 1) } else { 0 };
        failure_count = count(failure_count, tried.is_err());
        old_secret_count = count(old_secret_count, tried.as_ref().is_ok_and(|peer| Some(peer.secret) != own_secret));
        link.record_old_secret(old_secret_count == FAILURES_MIN);
        if link.record_irreplaceable(failure_count == FAILURES_MIN)
            && let Err(Failure { why, .. }) = tried
        {
            tracing::warn!("peer {}: the open connection works, but a new one fails: {why}", link.to.address);
        }
    }
}

async fn trial(link: &Link, context: &Context) -> Result<PeerIdentity, Failure> {
    let limit = context.config.limits.handshake_timeout;
    let (wire, peer) = timeout(limit, reach(link, context)).await.map_err(|_| Failure::passing("no answer"))??;
    match timeout(limit, crate::large_packets::send(wire)).await {
        Ok(sent) => sent.map(|()| peer).map_err(Failure::passing),
        Err(_) => Err(Failure::passing("large packets do not arrive: check the MTU")),
    }
}

/// Logs why a link is down, unless the last log line gave the same reason.
fn log_failure(link: &Link, logged: &mut String, failure: &Failure) {
    let Failure { refused, why } = failure;
    if logged == why {
        return;
    }
    why.clone_into(logged);
    let Link { to, class, .. } = link;
    if *refused {
        tracing::warn!("peer {} ({class:?}): {why}", to.address);
    } else {
        tracing::info!("peer {} ({class:?}): {why}", to.address);
    }
}

/// Connects, authenticates and opens the stream. The text of the failure says why it was not possible.
async fn connect(link: &Arc<Link>, context: &Context) -> Result<OpenStream, Failure> {
    let config = &context.config;
    let (wire, proved) = reach(link, context).await?;
    let is_encrypted = matches!(wire, Wire::Encrypted(_));
    if link.to.node != NodeId([0; 20]) && link.to.node != proved.node {
        return Err(HandshakeError::Refused(format!("another node, {}, is at this address", proved.node)).into());
    }
    context.clocks.sample(proved.node, proved.wall_ms, (config.wall_ms)());

    let channel = Endpoint::from_static("http://localhost")
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES_MAX)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true)
        .executor(ConnectionTasks)
        .connect_with_connector(AuthenticatedConnector(Some(wire)))
        .await
        .map_err(Failure::passing)?;
    let mut client = PeerClient::new(channel.clone())
        .max_decoding_message_size(GRPC_BYTES_MAX)
        .max_encoding_message_size(GRPC_BYTES_MAX);
    let writer = link.writer(config);
    let opened = match link.class {
        Class::Control => client.control(writer).await,
        Class::Log => client.log(writer).await,
        Class::Snapshot => client.snapshot(writer).await,
        Class::Publish => client.publish(writer).await,
        Class::Commands => client.commands(writer).await,
    };
    let answers = opened.map_err(|status| Failure::passing(text(&status)))?.into_inner();
    Ok(OpenStream { _channel: channel, answers, node: proved.node, is_encrypted })
}

/// Connects and authenticates. Tries each allowed combination of encryption and secret until the peer accepts one.
async fn reach(link: &Link, context: &Context) -> Result<(Wire, PeerIdentity), Failure> {
    let rules = context.config.access.rules();
    let (mut unused, mut refusal) = (None, None);
    for mode in rules.dial_modes() {
        let stream = match unused.take() {
            Some(stream) => stream,
            None => {
                connect_from((context.config.source_address)(), &link.to.address).await.map_err(Failure::passing)?
            }
        };
        let peer = stream.peer_addr().map_err(Failure::passing)?;
        if let Err(why) = admits(mode.is_encrypted, mode.secret, peer.ip()) {
            (unused, refusal) = (Some(stream), Some(HandshakeError::Refused(why)));
            continue;
        }
        stream.set_nodelay(true).map_err(Failure::passing)?;
        let encryption = rules.encryption.as_deref().filter(|_| mode.is_encrypted);
        match begin(stream, encryption, mode.secret, link, context).await {
            // The peer may accept another secret, or an encrypted connection.
            Err(why @ HandshakeError::RefusedByPeer(_)) => refusal = Some(why),
            begun => return Ok(begun?),
        }
    }
    let none = || HandshakeError::Refused("tls-cluster needs a certificate".to_owned());
    Err(refusal.unwrap_or_else(none).into())
}

/// Encrypts the connection if `encryption` is given, and runs the handshake.
async fn begin(
    stream: TcpStream,
    encryption: Option<&dyn Encryption>,
    secret: &[u8],
    link: &Link,
    context: &Context,
) -> Result<(Wire, PeerIdentity), HandshakeError> {
    let (mut wire, channel) = match encryption {
        None => (Wire::Plain(stream), None),
        Some(encryption) => {
            let host = hostport::host(&link.to.address);
            let encrypted = encryption.dial(stream, host).await?;
            (Wire::Encrypted(encrypted.stream), Some(encrypted.channel))
        }
    };
    let proof = Proof { secret, channel: channel.as_ref() };
    let proved = handshake::dial(&mut wire, &context.config, proof).await?;
    Ok((wire, proved))
}

/// Passes answers to their callers until the stream ends. Returns the reason for its end.
async fn read_answers(link: &Link, context: &Context, mut connected: OpenStream, logged: &mut String) -> String {
    let mut assembly = Assembly::new(context.config.limits.message_bytes_max);
    loop {
        match connected.answers.message().await {
            Ok(Some(message)) => {
                context.config.counters.received(link.class, &message);
                match link.take_answers(message, &mut assembly) {
                    Ok(wall_ms) => context.heard(connected.node, link.class, wall_ms),
                    Err(malformed) => return malformed.to_string(),
                }
            }
            Ok(None) => return "the peer closed the link".to_owned(),
            Err(status) => return text(&status),
        }
        if !logged.is_empty() {
            tracing::info!("peer {} ({:?}): connected", link.to.address, link.class);
            logged.clear();
        }
        if link.is_finished() {
            return "closed".to_owned();
        }
    }
}

fn text(status: &Status) -> String {
    format!("the link broke: {}", status.message())
}

/// The connector that tonic asks for a connection. It returns the authenticated connection once.
struct AuthenticatedConnector(Option<Wire>);

impl Service<Uri> for AuthenticatedConnector {
    type Response = TokioIo<Wire>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        // tonic calls this again after the connection has broken. That call gets an error, because [`drive`] opens the
        // next connection itself, with a new handshake.
        ready(self.0.take().map(TokioIo::new).ok_or_else(|| io::ErrorKind::NotConnected.into()))
    }
}
