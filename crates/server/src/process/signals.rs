//! Handles signals. The first SIGTERM or SIGINT starts a clean shutdown, and the second ends the process at once.
//! SIGHUP reopens the log files and reloads the certificates.

use std::future::poll_fn;
use std::task::Poll;

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::audit::AuditLog;
use crate::process::logging::Log;
use crate::tls::Tls;

/// Receives the signals that were sent to this process since the value was created.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// A closing terminal also sends SIGHUP. Without this handler, that would stop the server.
    hangup: Signal,
    log: Log,
    tls: Tls,
    audit: AuditLog,
}

impl Signals {
    /// Starts to receive the signals, on the current runtime.
    pub(crate) fn new(log: Log, tls: Tls, audit: AuditLog) -> anyhow::Result<Self> {
        let on = |kind| signal(kind).context("installing a signal handler");
        // With a handler, a write beyond `ulimit -f` fails with an error instead of ending the process in silence.
        // tokio keeps the handler for the life of the process.
        drop(on(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?);
        Ok(Self {
            terminate: on(SignalKind::terminate())?,
            interrupt: on(SignalKind::interrupt())?,
            hangup: on(SignalKind::hangup())?,
            log,
            tls,
            audit,
        })
    }

    /// Waits for a signal that asks the server to stop, and returns its name. Dropping the future loses no signal.
    pub(crate) async fn stop(&mut self) -> &'static str {
        poll_fn(|cx| {
            if self.terminate.poll_recv(cx).is_ready() {
                return Poll::Ready("SIGTERM");
            }
            if self.interrupt.poll_recv(cx).is_ready() {
                return Poll::Ready("SIGINT");
            }
            while self.hangup.poll_recv(cx).is_ready() {
                self.log.reopen();
                self.audit.reopen();
                self.tls.reload("SIGHUP");
            }
            Poll::Pending
        })
        .await
    }
}
