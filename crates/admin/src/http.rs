//! `http-port`: the web console, and the pages for monitoring.
//!
//! - `GET /metrics` returns the numbers of INFO for Prometheus. It needs no login and shows no names of keys or users.
//! - `GET /healthz` returns 200 while the process works.
//! - `GET /readyz` returns 200 while clients of the node get some data, and 503 otherwise.
//! - `GET /startupz` returns 200 if the node is ready and no majority depends on one node, and 503 otherwise.
//! - `GET /` returns the console, which consists of static files and contains no data.
//! - `POST /api/<call>`, such as `/api/status`, runs a call of the console and returns JSON. The login is in the
//!   `authorization` header; there are no cookies.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tonic::Code;

use crate::caller::Caller;
use crate::{Host, REQUEST_BYTES_MAX, Stream};

/// The time limit for receiving a request's headers, and again for its body.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The calls that the console makes. This port is often open to more machines than `admin-port`, so it offers no other
/// calls.
const CALLS: [&str; 11] = [
    "status",
    "history",
    "activity",
    "hotkeys",
    "bigkeys",
    "failover",
    "drain",
    "rebalance",
    "cancel",
    "recover",
    "replace",
];
/// The console's scripts, by path.
const SCRIPTS: [(&str, &str); 6] = [
    ("/api.js", include_str!("../console/api.js")),
    ("/charts.js", include_str!("../console/charts.js")),
    ("/console.js", include_str!("../console/console.js")),
    ("/dom.js", include_str!("../console/dom.js")),
    ("/health.js", include_str!("../console/health.js")),
    ("/tables.js", include_str!("../console/tables.js")),
];
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

/// The content type and the body of a response, or an error status with its message.
type Answer = Result<(&'static str, Bytes), (StatusCode, String)>;

/// Serves one connection until it ends.
pub fn serve(stream: Box<dyn Stream>, host: Box<dyn Host>) -> LocalBoxFuture<'static, ()> {
    Box::pin(serve_connection(stream, host))
}

async fn serve_connection(stream: Box<dyn Stream>, host: Box<dyn Host>) {
    let caller = &Caller::new(host);
    let respond = hyper::service::service_fn(|request| async move {
        let (status, (kind, content)) = match answer(request, caller).await {
            Ok(page) => (StatusCode::OK, page),
            Err((status, why)) => (status, (TEXT, format!("{why}\n").into())),
        };
        let response = hyper::Response::builder()
            .status(status)
            .header("content-type", kind)
            .header("content-security-policy", POLICY)
            .header("x-content-type-options", "nosniff")
            .header("cache-control", "no-store")
            // An unauthenticated connection is closed after one response.
            .header("connection", if caller.is_logged_in() { "keep-alive" } else { "close" });
        Ok::<_, Infallible>(response.body(Full::new(content)).expect("the headers are constants"))
    });
    let mut options = http1::Builder::new();
    options
        .timer(TokioTimer::new())
        .header_read_timeout(TIMEOUT)
        .max_buf_size(REQUEST_BYTES_MAX)
        .title_case_headers(true);
    // A client that sends too slowly or disconnects gets no response.
    let _ = options.serve_connection(TokioIo::new(stream), respond).await;
}

async fn answer(request: Request<Incoming>, caller: &Caller) -> Answer {
    caller.host.mark_active();
    if let Some(why) = caller.host.protected_mode_refusal() {
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    let name = CALLS.into_iter().find(|name| request.uri().path().strip_prefix("/api/") == Some(name));
    match (request.method(), name) {
        (&Method::GET | &Method::HEAD, _) => page(request.uri().path(), &*caller.host).await,
        (&Method::POST, Some(name)) => call(name, request, caller).await,
        _ => Err((StatusCode::BAD_REQUEST, "only GET and HEAD are allowed here".to_owned())),
    }
}

async fn page(path: &str, host: &dyn Host) -> Answer {
    let probe = |checked: Result<(), String>| {
        checked.map(|()| (TEXT, "ok\n".into())).map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
    };
    if let Some(&(_, script)) = SCRIPTS.iter().find(|(name, _)| *name == path) {
        return Ok(("text/javascript; charset=utf-8", script.into()));
    }
    Ok(match path {
        "/" => ("text/html; charset=utf-8", include_str!("../console/index.html").into()),
        "/console.css" => ("text/css; charset=utf-8", include_str!("../console/console.css").into()),
        "/metrics" => ("text/plain; version=0.0.4; charset=utf-8", host.metrics().into()),
        "/healthz" => probe(Ok(()))?,
        "/readyz" => probe(host.check_ready())?,
        "/startupz" => probe(host.check_redundant().await)?,
        _ => return Err((StatusCode::NOT_FOUND, "there are /, /metrics, /healthz, /readyz and /startupz".to_owned())),
    })
}

async fn call(name: &str, request: Request<Incoming>, caller: &Caller) -> Answer {
    let (head, body) = request.into_parts();
    let header = |name: &str| head.headers.get(name).map_or(&[][..], |value| value.as_bytes());
    // CSRF protection: a page of another site cannot send this content type.
    if !header("content-type").starts_with(JSON.as_bytes()) {
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("The content type must be {JSON}")));
    }
    // With DNS rebinding, a page of another site could send that content type after all. So a node without a password
    // checks the `host` header.
    if !caller.host.needs_login() && !is_address(header("host")) {
        return Err((
            StatusCode::FORBIDDEN,
            "This node has no password: open it by its IP address or as localhost".to_owned(),
        ));
    }
    let Ok(Ok(body)) = tokio::time::timeout(TIMEOUT, Limited::new(body, REQUEST_BYTES_MAX).collect()).await else {
        return Err((StatusCode::BAD_REQUEST, "The request is too long, or too slow".to_owned()));
    };
    let answer = caller.call(header("authorization"), name, &body.to_bytes()).await.map_err(|why| {
        let status = match why.code() {
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::FailedPrecondition => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, why.message().to_owned())
    })?;
    Ok((JSON, answer.into()))
}

/// Whether the `host` header is an IP address or localhost, which a third party's DNS cannot control.
fn is_address(host: &[u8]) -> bool {
    let is_fixed = |name: &str| name == "localhost" || hostport::without_brackets(name).parse::<IpAddr>().is_ok();
    Authority::try_from(host).is_ok_and(|authority| is_fixed(authority.host()))
}
