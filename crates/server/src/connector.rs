//! Connections to other servers whose calls block, for programs that do one thing at a time.

use std::future::Future;
use std::io::{self, Read, Write};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use import::Stream;
use node::Socket as _;
use node::config::{Config, Settings, param};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

use crate::stream::{self, Socket};
use crate::tls::Tls;

/// The name and the password with which the directives say to log in.
pub(crate) fn login(settings: &Settings) -> (String, Vec<u8>) {
    (param("masteruser").map(|row| row.text(settings)).unwrap_or_default(), settings.masterauth.clone())
}

/// Connects to servers.
pub(crate) struct Connector {
    runtime: Rc<Runtime>,
    timeout: Option<Duration>,
}

impl Connector {
    /// The directives say whether to use TLS, and how. `timeout`: how long a server may take to connect, and for each piece
    /// of a reply.
    pub(crate) fn start(settings: Settings, timeout: Option<Duration>) -> anyhow::Result<Self> {
        Tls::start(&Config::new(settings, None, false))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self { runtime: Rc::new(runtime.context("starting a runtime")?), timeout })
    }

    /// Connects to a server: `host:port`.
    pub(crate) fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let stream = wait(&self.runtime, self.timeout, Socket::connect(address.to_owned()))?;
        Ok(Box::new(Blocking { runtime: Rc::clone(&self.runtime), timeout: self.timeout, stream }))
    }

    /// Waits for this time.
    pub(crate) fn pause(&self, time: Duration) {
        // A timer is made within its runtime.
        self.runtime.block_on(async { tokio::time::sleep(time).await });
    }
}

fn wait<T>(runtime: &Runtime, timeout: Option<Duration>, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let Some(timeout) = timeout else { return runtime.block_on(work) };
    let silent = |_| Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", timeout.as_secs())));
    runtime.block_on(async { tokio::time::timeout(timeout, work).await.unwrap_or_else(silent) })
}

/// A connection whose calls block.
struct Blocking {
    runtime: Rc<Runtime>,
    timeout: Option<Duration>,
    stream: stream::Stream,
}

impl Read for Blocking {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        wait(&self.runtime, self.timeout, self.stream.read(buffer))
    }
}

impl Write for Blocking {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(&self.runtime, self.timeout, self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        wait(&self.runtime, self.timeout, self.stream.flush())
    }
}
