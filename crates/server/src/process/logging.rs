//! Writes the events of `tracing` as log lines, to standard output or to a file.
//!
//! ```text
//! 4711 21 Nov 2026 22:36:04.820 * Ready to accept connections
//! |    |                        | message, then key=value of the event's fields
//! |    |                        how important: # warning, * notice, - verbose, . debug
//! |    the wall clock, UTC
//! process id
//! ```
//! `loglevel` applies to Cairn's own crates. Libraries log only errors; at `verbose` also warnings, and at `debug`
//! their debug events too. A change by CONFIG SET takes effect at once.
//!
//! An event is one line. Control characters in it are escaped, so text from clients and scripts cannot forge another
//! line.
//!
//! A log file can be rotated in every usual way: by copying and truncating it, or by moving it, with or without SIGHUP.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use chrono::{DateTime, Utc};
use node::config::{Config, LogLevel};
use raft::Clock as _;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, Layer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use crate::process::clock::SystemClock;
use crate::process::log_queue::LogQueue;

/// The crates to which `loglevel` applies.
const OWN: &[&str] = &[
    "server",
    "cairn_server",
    "node",
    "frontend",
    "proxy",
    "control",
    "sentinel",
    "config",
    "shard",
    "raft",
    "storage",
    "rpc",
    "commands",
    "keyspace",
];
/// The `tracing` target of the startup banner. Its lines are logged at every `loglevel` except `nothing`.
pub(crate) const BANNER: &str = "banner";

/// The log of this process.
pub(crate) struct Log {
    /// The log file; `None` if the log goes to standard output.
    file: Option<Arc<LogFile>>,
}

impl Log {
    /// Starts the log. Call this once, before any other thread starts.
    pub(crate) fn start(config: &Config) -> anyhow::Result<Self> {
        let settings = config.current();
        let file = if settings.logfile.is_empty() { None } else { Some(LogFile::open(Path::new(&settings.logfile))?) };
        let file = file.map(Arc::new);
        let output: Box<dyn io::Write + Send> = match file.clone() {
            None => Box::new(io::stdout()),
            Some(file) => Box::new(LogWriter(file)),
        };
        let writer = LogQueue::start(output).context(super::thread_limit::TOO_LOW)?;
        let (level, handle) = reload::Layer::new(filter(settings.loglevel));
        let lines = Layer::new().with_ansi(false).with_writer(writer).event_format(Line { pid: std::process::id() });
        Registry::default().with(level).with(lines).try_init().context("starting the log")?;
        config.watch(move |settings| {
            // This fails only when the subscriber is gone, and then nothing is logged any more.
            let _ = handle.reload(filter(settings.loglevel));
        });
        Ok(Self { file })
    }

    /// Reopens the `logfile` after SIGHUP, because log rotation may have moved it.
    pub(crate) fn reopen(&self) {
        let Some(file) = &self.file else { return };
        let opened = file.reopen(&mut file.lock());
        match opened {
            Ok(()) => tracing::info!("SIGHUP: the log file was reopened"),
            Err(error) => tracing::error!("SIGHUP: {error:#}; the log continues in the old file"),
        }
    }
}

/// The file of `logfile`.
struct LogFile {
    path: PathBuf,
    open: Mutex<OpenFile>,
}

struct OpenFile {
    file: File,
    /// Device and inode of the open file, to detect that the path now refers to another file.
    identity: (u64, u64),
}

impl OpenFile {
    /// Opens the file for appending, so that it can be copied and truncated while it is written (logrotate's
    /// copytruncate).
    fn open(path: &Path) -> io::Result<Self> {
        let file =
            super::umask::create_shared(path, 0o666, || OpenOptions::new().create(true).append(true).open(path))?;
        let identity = identity(&file.metadata()?);
        Ok(Self { file, identity })
    }
}

fn identity(metadata: &fs::Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

impl LogFile {
    fn open(path: &Path) -> anyhow::Result<Self> {
        let file = OpenFile::open(path);
        let open = file.with_context(|| {
            format!("cannot open the logfile {}: correct logfile, or make it writable", path.display())
        })?;
        Ok(Self { path: path.to_owned(), open: Mutex::new(open) })
    }

    fn lock(&self) -> MutexGuard<'_, OpenFile> {
        // Ignore poisoning: the log must work after a panic on another thread, because panics are logged too.
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reopen(&self, open: &mut OpenFile) -> anyhow::Result<()> {
        *open =
            OpenFile::open(&self.path).with_context(|| format!("cannot open the logfile {}", self.path.display()))?;
        Ok(())
    }
}

/// Writes a line to the log file, and first reopens the file if it was moved.
struct LogWriter(Arc<LogFile>);

impl io::Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut open = self.0.lock();
        // Many logrotate configurations move the file without telling the server. That works with Redis, which opens
        // its log for each line.
        if !fs::metadata(&self.0.path).is_ok_and(|found| identity(&found) == open.identity) {
            // If this fails, writing to the old file is better than losing the line.
            let _ = self.0.reopen(&mut open);
        }
        open.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn filter(level: LogLevel) -> Targets {
    let (own, libraries) = match level {
        LogLevel::Debug => (LevelFilter::TRACE, LevelFilter::DEBUG),
        LogLevel::Verbose => (LevelFilter::DEBUG, LevelFilter::WARN),
        // Log only the errors of libraries: openraft warns about every undelivered message, many times per second. The
        // peer connections log that problem once.
        LogLevel::Notice => (LevelFilter::INFO, LevelFilter::ERROR),
        LogLevel::Warning => (LevelFilter::WARN, LevelFilter::ERROR),
        LogLevel::Nothing => return Targets::new().with_default(LevelFilter::OFF),
    };
    Targets::new()
        .with_default(libraries)
        // It logs a failed membership change as Rust's debug output, and also returns it to a caller that retries.
        .with_target(
            "openraft::raft::api::management",
            if libraries > LevelFilter::ERROR { libraries } else { LevelFilter::OFF },
        )
        .with_targets(OWN.iter().map(|name| (*name, own)))
        .with_target(BANNER, LevelFilter::INFO)
}

/// Writes an event as one line.
struct Line {
    pid: u32,
}

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, ctx: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let level = *event.metadata().level();
        write!(out, "{} {} {} ", self.pid, utc(SystemClock.wall_ms()), mark(level))?;
        let target = event.metadata().target();
        let from = target.split("::").next().unwrap_or(target);
        if from != BANNER && !OWN.contains(&from) {
            write!(out, "{from}: ")?;
        }
        ctx.format_fields(Writer::new(&mut Escaping(out.by_ref())), event)?;
        writeln!(out)
    }
}

/// Escapes characters that a log reader could mistake for the end of a line, or a terminal for a command.
struct Escaping<W>(W);

impl<W: fmt::Write> fmt::Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|character| match character {
            '\t' => self.0.write_char(character),
            _ if character.is_control() || matches!(character, '\u{2028}' | '\u{2029}') => {
                write!(self.0, "{}", character.escape_default())
            }
            _ => self.0.write_char(character),
        })
    }
}

fn mark(level: Level) -> char {
    match level {
        Level::ERROR | Level::WARN => '#',
        Level::INFO => '*',
        Level::DEBUG => '-',
        Level::TRACE => '.',
    }
}

/// Formats milliseconds since 1970 as `21 Nov 2026 22:36:04.820`.
pub(crate) fn utc(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).format("%d %b %Y %H:%M:%S%.3f").to_string()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_log_that_was_moved_away_is_created_again() {
        let dir = std::env::temp_dir().join(format!("cairn-log-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let (path, old) = (dir.join("log"), dir.join("log.1"));
        let log = Log { file: Some(Arc::new(LogFile::open(&path).unwrap())) };
        let mut writer = LogWriter(log.file.clone().unwrap());
        writer.write_all(b"one\n").unwrap();
        fs::rename(&path, &old).unwrap();
        writer.write_all(b"two\n").unwrap();
        assert_eq!([&old, &path].map(|path| fs::read_to_string(path).unwrap()), ["one\n", "two\n"]);
        fs::rename(&path, &old).unwrap();
        log.reopen();
        assert_eq!(fs::read_to_string(&path).unwrap(), "", "the new file is there before there is anything to say");
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(utc(0), "01 Jan 1970 00:00:00.000");
        assert_eq!(utc(951_782_400_000), "29 Feb 2000 00:00:00.000");
        assert_eq!(utc(951_868_799_999), "29 Feb 2000 23:59:59.999");
        assert_eq!(utc(951_868_800_000), "01 Mar 2000 00:00:00.000");
        assert_eq!(utc(1_795_300_564_820), "21 Nov 2026 22:36:04.820");
        assert_eq!(utc(4_107_542_400_000), "01 Mar 2100 00:00:00.000");
        assert_eq!(utc(4_107_456_000_000), "28 Feb 2100 00:00:00.000");
    }

    #[test]
    fn levels_reach_their_lines() {
        let shows = |level, target: &'static str, line| filter(level).would_enable(target, &line);
        assert!(shows(LogLevel::Notice, "shard::replica", Level::INFO));
        assert!(!shows(LogLevel::Notice, "shard::replica", Level::DEBUG));
        assert!(!shows(LogLevel::Notice, "openraft::core", Level::INFO));
        assert!(!shows(LogLevel::Notice, "openraft::core", Level::WARN));
        assert!(shows(LogLevel::Debug, "raft", Level::TRACE));
        assert!(shows(LogLevel::Warning, BANNER, Level::INFO));
        assert!(!shows(LogLevel::Nothing, BANNER, Level::ERROR));
    }
}
