//! `http-port`: pages for programs that watch the node.
//!
//! ```text
//! GET /metrics   the numbers of INFO, for Prometheus
//! GET /healthz   200 while the process works
//! GET /readyz    200 while clients are served, else 503
//! ```
//! Each connection gets one response. There is nothing to log in to and nothing to change here: the pages have numbers, and
//! no names of keys or users.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use node::Node;
use node::config::Config;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::LocalSet;

use crate::acceptor::{Ports, serve_each};
use crate::platform::Production;
use crate::serve::kept_out;
use crate::stream::Stream;

/// The most connections at a time. Others wait in the kernel.
const CONNECTIONS_MAX: usize = 32;
/// The longest request.
const REQUEST_BYTES_MAX: usize = 8 * 1024;
/// How long a connection may take in all.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A response: its status, the type of its content, and the content.
type Response = (&'static str, &'static str, String);

const TEXT: &str = "text/plain; charset=utf-8";

/// Serves these pages forever.
pub(crate) async fn serve(ports: Ports, config: &Config, node: &Node<Production>) {
    let (config, node) = (config.clone(), node.clone());
    let serve = move |stream, client| {
        let (config, node) = (config.clone(), node.clone());
        // Whoever asks too slowly or goes away gets no answer.
        async move { drop(tokio::time::timeout(TIMEOUT, answer(stream, client, &config, &node)).await) }
    };
    LocalSet::new().run_until(serve_each(ports, CONNECTIONS_MAX, serve)).await;
}

async fn answer(mut stream: Stream, client: SocketAddr, config: &Config, node: &Node<Production>) -> io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|end| end == b"\r\n\r\n") && request.len() < REQUEST_BYTES_MAX {
        if stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let (status, kind, content) = match kept_out(&config.current(), node.needs_login(), client.ip()) {
        Some(why) => ("403 Forbidden", TEXT, format!("{why}\n")),
        None => page(&request, node),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\nX-Content-Type-Options: nosniff\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n",
        content.len()
    );
    stream.write_all(head.as_bytes()).await?;
    if !request.starts_with(b"HEAD ") {
        stream.write_all(content.as_bytes()).await?;
    }
    stream.shutdown().await
}

fn page(request: &[u8], node: &Node<Production>) -> Response {
    match target(request) {
        Some("/metrics") => ("200 OK", "text/plain; version=0.0.4; charset=utf-8", node.metrics()),
        Some("/healthz") => ("200 OK", TEXT, "ok\n".to_owned()),
        Some("/readyz") if node.is_serving() => ("200 OK", TEXT, "ok\n".to_owned()),
        Some("/readyz") => ("503 Service Unavailable", TEXT, "the data is being loaded\n".to_owned()),
        Some(_) => ("404 Not Found", TEXT, "there are /metrics, /healthz and /readyz\n".to_owned()),
        None => ("400 Bad Request", TEXT, "only GET and HEAD are answered\n".to_owned()),
    }
}

/// The path that a request asks for, without its query; `None` if it is no GET or HEAD.
fn target(request: &[u8]) -> Option<&str> {
    let line = request.split(|&byte| byte == b'\r').next()?;
    let (method, rest) = std::str::from_utf8(line).ok()?.split_once(' ')?;
    let (target, version) = rest.split_once(' ')?;
    let is_known = matches!(method, "GET" | "HEAD") && version.starts_with("HTTP/1.");
    target.split('?').next().filter(|_| is_known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_name_a_page() {
        for (request, path) in [
            ("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", Some("/metrics")),
            ("HEAD /healthz?verbose HTTP/1.0\r\n\r\n", Some("/healthz")),
            ("POST /metrics HTTP/1.1\r\n\r\n", None),
            ("GET /metrics\r\n\r\n", None),
            ("PING\r\n", None),
            ("", None),
        ] {
            assert_eq!(target(request.as_bytes()), path, "{request:?}");
        }
    }
}
