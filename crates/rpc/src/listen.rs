//! The listening side: accepts connections, authenticates them, and then serves gRPC on them.
//!
//! ```text
//! accept ──> TLS, if the dialer begins with it ──> handshake ──> tonic ──> Exchange
//! ```
//! At most `unauthenticated_max` handshakes run at once, each for at most `handshake_timeout`. At that limit, a new
//! connection aborts the oldest handshake. A peer that fails the handshake is told the reason. An authenticated
//! connection holds one of `connections_max` permits, or of `proxy_connections_max` for a proxy-only node.
//!
//! An unauthenticated connection costs only its handshake future (with one frame of at most 1 KiB), kernel memory and
//! the TLS state. No code outside the handshake sees its bytes.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, unfold};
use futures_util::{Stream, StreamExt};
use hyper::rt::Executor as _;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use raft::{Class, NodeId, PeerService};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::access::{Access, Wire};
use crate::config::GRPC_BYTES_MAX;
use crate::dial::{CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES_MAX, KEEPALIVE, STREAM_WINDOW_BYTES};
use crate::exchange::{Exchange, ServedRequest, Stage};
use crate::frame::{Assembly, FrameKind, Packer};
use crate::generated::Message;
use crate::generated::peer_server::{Peer, PeerServer};
use crate::handshake::{self, HandshakeError, PeerIdentity};
use crate::links::{Context, PeerLinks};
use crate::tasks::ConnectionTasks;

/// How long to wait after `accept` failed, usually because there are no more file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The first byte of a connection that begins with TLS. A plaintext handshake begins with 0.
const TLS_HANDSHAKE: u8 = 22;

/// [`PeerService::serve`] as a trait object.
type DynService = Arc<dyn Fn(NodeId, Class, Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;

/// The permits for authenticated connections.
#[derive(Clone)]
struct Permits {
    members: Arc<Semaphore>,
    proxies: Arc<Semaphore>,
}

impl PeerLinks {
    /// Serves peers on this listener until `stop` is ready, then finishes the accepted requests within
    /// [`Limits::stop_grace`](crate::Limits::stop_grace). If a link breaks, its requests are dropped. Dropping this
    /// future stops at once.
    pub fn serve<'a>(
        &'a self,
        listener: TcpListener,
        service: impl PeerService,
        stop: impl Future<Output = ()> + Send + 'a,
    ) -> BoxFuture<'a, ()> {
        let service: DynService = Arc::new(move |from, class, request| {
            let service = service.clone();
            Box::pin(async move { service.serve(from, class, request).await })
        });
        self.serve_erased(listener, service, Box::pin(stop))
    }

    /// Neither generic nor `async`, so that the server is compiled in this crate only.
    fn serve_erased<'a>(
        &'a self,
        listener: TcpListener,
        service: DynService,
        stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(self.listen(listener, service, stop))
    }

    async fn listen(&self, listener: TcpListener, service: DynService, stop: BoxFuture<'_, ()>) {
        let stage = watch::Sender::new(Stage::Open);
        let admit = |connection: AuthenticatedConnection| {
            let context = Arc::clone(self.context());
            let service = GrpcService {
                service: Arc::clone(&service),
                context,
                from: connection.node,
                stopped: stage.subscribe(),
            };
            ConnectionTasks.execute(serve_connection(connection, service));
        };
        tokio::select! {
            () = self.accept(listener, &admit) => unreachable!("accepting does not end"),
            () = stop => {}
        }
        // The listening socket is closed by now. Both stages have a timeout, because a peer that does not read could
        // otherwise keep this node from stopping.
        for next in [Stage::Stopping, Stage::Ended] {
            stage.send_replace(next);
            let _ = timeout(self.context().config.limits.stop_grace, stage.closed()).await;
        }
    }

    /// Accepts and authenticates connections forever. The handshakes run in this future, not in tasks of their own.
    async fn accept(&self, listener: TcpListener, admit: &(impl Fn(AuthenticatedConnection) + Sync)) {
        let limits = &self.context().config.limits;
        let permits = Permits {
            members: Arc::new(Semaphore::new(limits.connections_max)),
            proxies: Arc::new(Semaphore::new(limits.proxy_connections_max)),
        };
        let mut handshakes = FuturesUnordered::new();
        let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        for id in 0.. {
            let (stream, from) = loop {
                tokio::select! {
                    accepted = listener.accept() => match accepted {
                        Ok((stream, from)) => break (stream, from),
                        Err(error) => {
                            tracing::warn!("peer port: cannot accept connections: {error}");
                            tokio::time::sleep(ACCEPT_PAUSE).await;
                        }
                    },
                    Some((id, _)) = handshakes.next() => drop(running.remove(&id)),
                }
            };
            if running.len() >= limits.unauthenticated_max
                && let Some((_, oldest)) = running.pop_first()
            {
                oldest.abort();
            }
            let (authenticating, handle) = abortable(self.authenticate(stream, from, permits.clone(), admit));
            running.insert(id, handle);
            handshakes.push(async move { (id, authenticating.await) });
        }
    }

    async fn authenticate(
        &self,
        stream: TcpStream,
        from: SocketAddr,
        permits: Permits,
        admit: &(impl Fn(AuthenticatedConnection) + Sync),
    ) {
        let (context, from) = (self.context(), from.ip());
        if let Err(error) = stream.set_nodelay(true) {
            return context.notices.refused(from, &error.to_string());
        }
        let (wire, proved) =
            match timeout(context.config.limits.handshake_timeout, handshake_with(stream, from, context)).await {
                Ok(Ok(met)) => met,
                Ok(Err(error)) => return context.notices.refused(from, &error.to_string()),
                Err(_) => return context.notices.refused(from, "no handshake within its deadline"),
            };
        let permits = if proved.node.is_proxy_only() { permits.proxies } else { permits.members };
        let Ok(permit) = permits.try_acquire_owned() else {
            return context.notices.refused(from, "too many peer connections");
        };
        context.clocks.sample(proved.node, proved.wall_ms, (context.config.wall_ms)());
        context.notices.accepted(from);
        self.retry_now(proved.node);
        let admission = Admission::new(Arc::clone(context), proved);
        let access = context.config.access.clone();
        admit(AuthenticatedConnection { wire, access, node: proved.node, _permit: permit, _admission: admission });
    }
}

/// Runs HTTP/2 on a connection until the peer closes it, or the listener stops and the stream has ended.
async fn serve_connection(connection: AuthenticatedConnection, service: GrpcService) {
    let mut stopped = service.stopped.clone();
    let peer = connection.node;
    let service =
        PeerServer::new(service).max_decoding_message_size(GRPC_BYTES_MAX).max_encoding_message_size(GRPC_BYTES_MAX);
    let serving = http2::Builder::new(ConnectionTasks)
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES_MAX)
        .max_concurrent_streams(1)
        // Longer than the interval of the slowest poll, so that a link with polls needs no ping from this side.
        .keep_alive_interval(3 * KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .serve_connection(TokioIo::new(connection), TowerToHyperService::new(service));
    let mut serving = std::pin::pin!(serving);
    // The dialer logs why a connection has broken, but it cannot tell that this side has closed it.
    tokio::select! {
        biased;
        ended = &mut serving => {
            if ended.is_err_and(|why| why.is_timeout()) {
                tracing::info!("closed a connection from node {peer}, which has not answered a ping");
            }
            return;
        }
        _ = stopped.changed() => serving.as_mut().graceful_shutdown(),
    }
    drop(serving.await);
}

/// Encrypts the connection if the dialer begins with TLS, and runs the handshake.
async fn handshake_with(
    stream: TcpStream,
    from: IpAddr,
    context: &Context,
) -> Result<(Wire, PeerIdentity), HandshakeError> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    let (mut wire, channel) = match (first == [TLS_HANDSHAKE], context.config.access.rules().encryption) {
        (false, _) => (Wire::Plain(stream), None),
        (true, Some(encryption)) => {
            let encrypted = encryption.accept(stream).await?;
            (Wire::Encrypted(encrypted.stream), Some(encrypted.channel))
        }
        (true, None) => {
            let why = "it begins with TLS, and this node has no certificate: set tls-cert-file, tls-key-file and \
                       tls-ca-cert-file";
            return Err(HandshakeError::Refused(why.to_owned()));
        }
    };
    let proved = handshake::accept(&mut wire, from, &context.config, channel.as_ref()).await?;
    Ok((wire, proved))
}

/// Turns the watch channel into a stream of the listener's later shutdown stages. The stream ends when the sender is
/// dropped.
fn stages(stopped: watch::Receiver<Stage>) -> Pin<Box<dyn Stream<Item = Stage> + Send>> {
    Box::pin(unfold(stopped, async |mut stopped| {
        stopped.changed().await.ok()?;
        let stage = *stopped.borrow_and_update();
        Some((stage, stopped))
    }))
}

/// The gRPC service, implemented with a [`PeerService`].
struct GrpcService {
    service: DynService,
    context: Arc<Context>,
    /// The node that the handshake has authenticated.
    from: NodeId,
    stopped: watch::Receiver<Stage>,
}

impl GrpcService {
    fn exchange(&self, request: Request<Streaming<Message>>, class: Class) -> Response<BoxStream<Message>> {
        let from = self.from;
        let service = self.service.clone();
        let serve = move |id, request: Bytes| {
            let request_bytes = request.len();
            let answer = service(from, class, request);
            async move { ServedRequest { id, request_bytes, answer: answer.await } }
        };
        let exchange = Exchange {
            inbound: Some(request.into_inner()),
            arrived: None,
            serve,
            serving: FuturesUnordered::new(),
            serving_bytes: 0,
            bounds: self.context.config.limits.of(class),
            packer: Packer::new(FrameKind::Answer),
            assembly: Assembly::new(self.context.config.limits.message_bytes_max),
            from,
            class,
            context: Arc::clone(&self.context),
            stages: stages(self.stopped.clone()),
        };
        Response::new(Box::pin(exchange))
    }
}

#[tonic::async_trait]
impl Peer for GrpcService {
    type ControlStream = BoxStream<Message>;
    type LogStream = BoxStream<Message>;
    type SnapshotStream = BoxStream<Message>;
    type PublishStream = BoxStream<Message>;
    type CommandsStream = BoxStream<Message>;

    async fn control(&self, request: Request<Streaming<Message>>) -> Result<Response<BoxStream<Message>>, Status> {
        Ok(self.exchange(request, Class::Control))
    }

    async fn log(&self, request: Request<Streaming<Message>>) -> Result<Response<BoxStream<Message>>, Status> {
        Ok(self.exchange(request, Class::Log))
    }

    async fn snapshot(&self, request: Request<Streaming<Message>>) -> Result<Response<BoxStream<Message>>, Status> {
        Ok(self.exchange(request, Class::Snapshot))
    }

    async fn publish(&self, request: Request<Streaming<Message>>) -> Result<Response<BoxStream<Message>>, Status> {
        Ok(self.exchange(request, Class::Publish))
    }

    async fn commands(&self, request: Request<Streaming<Message>>) -> Result<Response<BoxStream<Message>>, Status> {
        Ok(self.exchange(request, Class::Commands))
    }
}

/// An authenticated connection.
struct AuthenticatedConnection {
    wire: Wire,
    access: Access,
    node: NodeId,
    _permit: OwnedSemaphorePermit,
    _admission: Admission,
}

/// A guard that lists an incoming connection in `Context::admitted` until it is dropped.
struct Admission {
    context: Arc<Context>,
    number: u64,
}

impl Admission {
    fn new(context: Arc<Context>, peer: PeerIdentity) -> Self {
        let mut admitted = context.admitted.lock();
        let number = admitted.last_key_value().map_or(0, |(last, _)| last + 1);
        admitted
            .values_mut()
            .filter(|(known, _)| known.node == peer.node)
            .for_each(|(known, _)| known.secret = peer.secret);
        admitted.insert(number, (peer, (context.config.wall_ms)()));
        drop(admitted);
        Self { context, number }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.context.admitted.lock().remove(&self.number);
    }
}

impl AsyncRead for AuthenticatedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut TaskContext<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.access.allows(&self.wire) {
            // The rules now require encryption. Report the end of the stream, as if the dialer had closed the
            // connection, so that the dialer reconnects with TLS.
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.wire).poll_read(context, buffer)
    }
}

impl AsyncWrite for AuthenticatedConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut TaskContext<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}
