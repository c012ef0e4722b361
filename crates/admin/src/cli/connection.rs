//! The connection to a node. After the connection breaks, the next call connects to the first node that responds.
//! A call that a node refuses because of `maxclients` goes to the next node. So does a request for the status, if the
//! node is loading or does not answer it.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, InterceptedService, Service, StdError, http};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};

use super::CliResult;
use super::arguments::Options;
use crate::generated::admin_client::AdminClient;

/// How long a node may take to accept a connection, or to answer a ping.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The next host is tried if a node has accepted the connection, and stays silent for this long.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// The next host is asked for the status after this time. A working node answers sooner, even if others are down.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Client = AdminClient<InterceptedService<Nodes, Login>>;

/// Creates a client that connects lazily, at its first call.
pub(super) fn client(options: &Options) -> CliResult<Client> {
    let tls = options.cacert.is_some().then(|| tls(options)).transpose()?;
    let endpoint = Endpoint::from_static("http://cairn").http2_keep_alive_interval(TIMEOUT).keep_alive_timeout(TIMEOUT);
    let channel = |first| {
        let mut hosts = options.host.clone();
        hosts.rotate_left(first);
        endpoint.connect_with_connector_lazy(Dialer { hosts, tls: tls.clone() })
    };
    let nodes = Nodes { channels: (0..options.host.len().max(1)).map(channel).collect(), current: Arc::default() };
    let header = (options.user.is_some() || options.password.is_some()).then(|| {
        let both = [&options.user, &options.password].map(|part| part.as_deref().unwrap_or_default()).join(":");
        format!("Basic {}", BASE64_STANDARD.encode(both)).parse().expect("base64 is ASCII")
    });
    Ok(AdminClient::with_interceptor(nodes, Login(header)))
}

fn tls(options: &Options) -> CliResult<TlsConnector> {
    let mut config = options.tls_files().client_config().map_err(|why| Status::invalid_argument(why.to_string()))?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

/// Adds the `authorization` header to each call.
#[derive(Clone)]
pub(super) struct Login(Option<AsciiMetadataValue>);

impl Interceptor for Login {
    fn call(&mut self, mut request: Request<()>) -> CliResult<Request<()>> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// Sends each call to a node that has room for another client. The status also skips a node that is loading, or
/// was removed.
#[derive(Clone)]
pub(super) struct Nodes {
    /// For each host: a channel that tries this host first. There is at least one.
    channels: Arc<[Channel]>,
    /// The index of the channel in use.
    current: Arc<AtomicUsize>,
}

impl Service<http::Request<Body>> for Nodes {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { channels, current } = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            let is_status = head.uri.path().ends_with("/Status");
            let mut untried_count = channels.len();
            loop {
                let index = current.load(Ordering::Relaxed);
                let mut channel = channels[index].clone();
                poll_fn(|context| channel.poll_ready(context)).await?;
                let request = http::Request::from_parts(head.clone(), Body::new(Full::new(body.clone())));
                untried_count -= 1;
                let within = if is_status && untried_count > 0 { STATUS_TIMEOUT } else { Duration::MAX };
                if let Ok(response) = timeout(within, channel.call(request)).await {
                    let response = response?;
                    // A node reports exhaustion only before it runs the call, so a change is safe to repeat.
                    let code = Status::from_header_map(response.headers()).map(|status| status.code());
                    let lacks_status = is_status && matches!(code, Some(Code::Unavailable | Code::FailedPrecondition));
                    if !(code == Some(Code::ResourceExhausted) || lacks_status) || untried_count == 0 {
                        return Ok(response);
                    }
                }
                current.store((index + 1) % channels.len(), Ordering::Relaxed);
            }
        })
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Clone)]
struct Dialer {
    hosts: Vec<String>,
    tls: Option<TlsConnector>,
}

impl Dialer {
    /// Also returns whether the node has shown that it runs. The system accepts connections for a frozen process too.
    async fn dial(&self, address: &str) -> io::Result<(Box<dyn Stream>, bool)> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            // An HTTP/2 server sends its settings unasked.
            let has_spoken = async || matches!(timeout(GREETING_TIMEOUT, stream.peek(&mut [0])).await, Ok(Ok(1)));
            let is_running = self.hosts.len() == 1 || has_spoken().await;
            return Ok((Box::new(stream), is_running));
        };
        let name = ServerName::try_from(hostport::host(address).to_owned()).map_err(io::Error::other)?;
        Ok((Box::new(tls.connect(name, stream).await?), true))
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            let (mut failures, mut silent) = (Vec::new(), None);
            for address in &dialer.hosts {
                match timeout(TIMEOUT, dialer.dial(address)).await.unwrap_or_else(|late| Err(late.into())) {
                    Ok((stream, true)) => return Ok(TokioIo::new(stream)),
                    Ok((stream, false)) => silent = silent.or(Some(stream)),
                    Err(why) => failures.push(pki::in_plain_words(&format!("{address}: {why}"))),
                }
            }
            // A proxy or a TLS port waits for the client to speak first.
            silent
                .map(TokioIo::new)
                .ok_or_else(|| io::Error::other(format!("No node answers ({})", failures.join("; "))))
        })
    }
}
