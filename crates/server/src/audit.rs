//! Writes the audit log on a dedicated thread, so that no client waits for a disk.
//!
//! ```text
//! AuditTrail ──> Writer ──┬──> File     audit-log-file /path: rotated by size, reopened after SIGHUP
//!                         ├──> Stdout   audit-log-file stdout
//!                         └──> Syslog   audit-log-file syslog
//! ```
//! Lines that cannot be written are retained and retried every second. The server log reports the problem and its
//! remedy once, and later the recovery. Meanwhile the `AuditTrail` buffers further lines up to its limit, and counts
//! the lines that it drops.

mod file;
mod syslog;

use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use node::config::{Audit, Config};
use node::{AuditLine, AuditTrail};
use raft::Clock as _;

use crate::process::clock::SystemClock;
use file::File;
use syslog::Syslog;

/// The pause before a failed write is retried.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long a stopping server waits for the last audit lines to be written.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(2);

/// The audit log of this process. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AuditLog {
    shared: Arc<Shared>,
}

struct Shared {
    trail: Arc<AuditTrail>,
    /// The current audit directives.
    settings: Mutex<Audit>,
    /// Set by SIGHUP: the file may have been moved.
    is_moved: AtomicBool,
    is_stopping: AtomicBool,
    /// Receives a message when the writer thread has ended.
    ended: Mutex<Receiver<()>>,
}

/// The destination of the audit log. Each destination writes whole lines, and returns how many bytes it wrote before an
/// error.
enum Target {
    File(File),
    Stdout(std::fs::File),
    Syslog(Syslog),
}

impl AuditLog {
    /// Starts the writer thread.
    #[expect(clippy::disallowed_methods, reason = "the server's own thread: the simulator has no audit log")]
    pub(crate) fn start(config: &Config) -> io::Result<Self> {
        let (end, ended) = sync_channel(1);
        let shared = Shared {
            trail: Arc::default(),
            settings: Mutex::new(config.current().audit.clone()),
            is_moved: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            ended: Mutex::new(ended),
        };
        let log = Self { shared: Arc::new(shared) };
        log.shared.trail.switch(!config.current().audit.file.is_empty());
        config.add_guard(|before, next, _| match next.audit.file == before.audit.file {
            true => Ok(()),
            false => Target::open(&next.audit).map(drop).map_err(|why| ("audit-log-file", why.to_string())),
        });
        let follower = log.clone();
        config.watch(move |settings| {
            let mut known = lock(&follower.shared.settings);
            if *known != settings.audit {
                known.clone_from(&settings.audit);
                follower.shared.trail.switch(!settings.audit.file.is_empty());
                follower.shared.trail.wake();
            }
        });
        let writer = Writer::new(Arc::clone(&log.shared));
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || {
            writer.run();
            // This fails only if the receiver is gone.
            let _ = end.send(());
        })?;
        log.record("start", &[("version", env!("CARGO_PKG_VERSION"))]);
        Ok(log)
    }

    /// The buffer to which the node adds its lines.
    pub(crate) fn trail(&self) -> Arc<AuditTrail> {
        Arc::clone(&self.shared.trail)
    }

    /// Adds an audit line about an event of the server process, such as its start or stop.
    pub(crate) fn record(&self, event: &str, texts: &[(&str, &str)]) {
        if self.shared.trail.is_on() {
            let line = AuditLine::new(SystemClock.wall_ms(), event).number("process", std::process::id().into());
            self.shared.trail.add(texts.iter().fold(line, |line, (name, text)| line.text(name, text)));
        }
    }

    /// [`Self::record`], for a Sentinel port.
    pub(crate) fn into_recorder(self) -> sentinel::RecordAudit {
        Box::new(move |event, texts| self.record(event, texts))
    }

    /// Asks the writer thread to reopen the file, which may have been moved.
    pub(crate) fn reopen(&self) {
        self.shared.is_moved.store(true, Ordering::Relaxed);
        self.shared.trail.wake();
    }

    /// Records the stop, and waits briefly for the writer thread to write the remaining lines.
    pub(crate) fn stop(&self, reason: &str) {
        self.record("stop", &[("reason", reason)]);
        self.shared.is_stopping.store(true, Ordering::Release);
        self.shared.trail.wake();
        if lock(&self.shared.ended).recv_timeout(LAST_LINES_TIMEOUT).is_err() {
            tracing::error!("the last lines of the audit log are not written");
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // Ignore poisoning: a panic on another thread ends the process anyway.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Target {
    fn open(settings: &Audit) -> io::Result<Self> {
        match settings.file.as_str() {
            "stdout" => Ok(Self::Stdout(std::fs::File::from(io::stdout().as_fd().try_clone_to_owned()?))),
            "syslog" => Syslog::connect().map(Self::Syslog),
            path => File::open(Path::new(path)).map(Self::File),
        }
    }

    fn write(&mut self, lines: &[u8], settings: &Audit) -> (usize, io::Result<()>) {
        match self {
            Self::File(file) => file.write(lines, settings),
            // Write each line separately, because the server log also writes to stdout.
            Self::Stdout(stdout) => each_line(lines, |line| io::Write::write_all(stdout, line)),
            Self::Syslog(syslog) => each_line(lines, |line| syslog.send(line)),
        }
    }
}

/// Writes lines one after the other, up to the first error. Returns the number of bytes written, and the error if there
/// was one.
fn each_line(lines: &[u8], mut write: impl FnMut(&[u8]) -> io::Result<()>) -> (usize, io::Result<()>) {
    let mut written = 0;
    for line in lines.split_inclusive(|&byte| byte == b'\n') {
        if let Err(why) = write(line) {
            return (written, Err(why));
        }
        written += line.len();
    }
    (written, Ok(()))
}

/// The state of the writer thread.
struct Writer {
    shared: Arc<Shared>,
    settings: Audit,
    target: Option<Target>,
    /// Lines that are not written yet.
    lines: Vec<u8>,
    /// How many bytes of `lines` are written.
    written: usize,
    /// The last logged message about an ongoing failure.
    last_logged: Option<String>,
}

impl Writer {
    fn new(shared: Arc<Shared>) -> Self {
        let settings = lock(&shared.settings).clone();
        Self { shared, settings, target: None, lines: Vec::new(), written: 0, last_logged: None }
    }

    fn run(mut self) {
        let mut spare = Vec::new();
        loop {
            let is_stopping = self.shared.is_stopping.load(Ordering::Acquire);
            self.refresh();
            let is_idle = self.written == self.lines.len();
            if is_idle {
                let must_open = self.target.is_none() && !self.settings.file.is_empty();
                let timeout = if is_stopping || must_open { Duration::ZERO } else { Duration::from_secs(3600) };
                let dropped = self.shared.trail.take(&mut spare, timeout);
                std::mem::swap(&mut self.lines, &mut spare);
                self.written = 0;
                if dropped > 0 {
                    let line = AuditLine::new(SystemClock.wall_ms(), "dropped").number("lines", dropped);
                    self.lines.extend_from_slice(&line.end());
                }
            }
            let is_done = self.write();
            if is_stopping && (!is_done || is_idle && self.lines.is_empty()) {
                return;
            }
            if !is_done {
                self.shared.trail.wait_for_wake(TRY_AGAIN_AFTER);
            }
        }
    }

    /// Applies changed directives and SIGHUP.
    fn refresh(&mut self) {
        let is_moved = self.shared.is_moved.swap(false, Ordering::Relaxed);
        let settings = lock(&self.shared.settings).clone();
        if is_moved || settings.file != self.settings.file {
            self.target = None;
            self.begin_line_again();
        }
        self.settings = settings;
    }

    /// Rewinds to the start of a partly written line. Its beginning went to the previous file, so the new file needs
    /// the whole line.
    fn begin_line_again(&mut self) {
        let written = &self.lines[..self.written];
        self.written = written.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1);
    }

    /// Writes the pending lines. Returns false if some are left.
    fn write(&mut self) -> bool {
        if self.settings.file.is_empty() {
            // The audit log is off: drop the lines that were added before the directive changed.
            self.written = self.lines.len();
            return true;
        }
        let written = self.write_to_target();
        self.shared.trail.set_failing(written.is_err());
        match written {
            Ok(()) if self.last_logged.take().is_some() => tracing::info!("the audit log is written again"),
            Ok(()) => {}
            Err(why) => {
                self.target = None;
                let text = advice(&self.settings.file, &why);
                if self.last_logged.as_ref() != Some(&text) {
                    tracing::error!("{text}. Until then its lines wait, and those beyond 8 MiB are dropped");
                    self.last_logged = Some(text);
                }
                return false;
            }
        }
        true
    }

    fn write_to_target(&mut self) -> io::Result<()> {
        let target = match &mut self.target {
            Some(target) => target,
            none => none.insert(Target::open(&self.settings)?),
        };
        let (written, outcome) = target.write(&self.lines[self.written..], &self.settings);
        self.written += written;
        outcome
    }
}

/// Builds an error message that says what is wrong with the audit log, and how to fix it.
fn advice(target: &str, why: &io::Error) -> String {
    let help = match (target, why.kind()) {
        ("syslog", _) => "start the syslog service, or set audit-log-file to a file",
        ("stdout", _) => "restart the server with a working standard output, or set audit-log-file to a file",
        (_, io::ErrorKind::NotFound) => "create its directory",
        (_, io::ErrorKind::PermissionDenied) => "let the server's user write there",
        (_, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => "free some space on its disk",
        (_, io::ErrorKind::IsADirectory) => "name a file in it",
        (_, io::ErrorKind::ReadOnlyFilesystem) => "mount its file system for writing",
        _ => "correct that, or choose another audit-log-file",
    };
    format!("the audit log cannot be written to {target}: {why}; {help}")
}
