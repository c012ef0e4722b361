//! The logs of COMMANDLOG: the newest commands that ran for long, and those with a large request or a large reply.
//!
//! The slow log measures only the time in which a command runs. It excludes the time in which the command waits for the
//! Raft log or a socket.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use commands::{REDACTED, secrets};
use parking_lot::Mutex;
use resp::Arguments;

use super::{ExecutedCommand, StatsHooks};

/// One log of COMMANDLOG: the newest commands that reached its threshold.
pub struct CommandLog {
    /// The threshold in microseconds or bytes. A negative value disables the log.
    threshold: AtomicI64,
    len_max: AtomicUsize,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    next: u64,
    /// The logged commands, the newest first.
    list: VecDeque<LoggedCommand>,
}

/// A command in a log.
#[derive(Clone)]
pub struct LoggedCommand {
    /// The id of the log entry. Ids continue after a reset.
    pub id: u64,
    /// When the command ran, in seconds since 1970.
    pub time: u64,
    /// The command's duration in microseconds, or the length of its request or reply in bytes.
    pub amount: u64,
    /// The arguments, truncated and with secrets redacted.
    pub arguments: Vec<Vec<u8>>,
    /// The address of the client that sent the command.
    pub client_address: String,
    /// The client's name; empty if it has none.
    pub client_name: String,
}

/// How much of a command the logs store.
pub struct TruncationLimits {
    arguments_max: AtomicUsize,
    argument_bytes_max: AtomicUsize,
}

impl Default for CommandLog {
    /// A disabled log.
    fn default() -> Self {
        Self { threshold: AtomicI64::new(-1), len_max: AtomicUsize::new(0), entries: Mutex::default() }
    }
}

impl Default for TruncationLimits {
    // Redis: slowlog.h SLOWLOG_ENTRY_MAX_ARGC and SLOWLOG_ENTRY_MAX_STRING.
    fn default() -> Self {
        Self { arguments_max: AtomicUsize::new(32), argument_bytes_max: AtomicUsize::new(128) }
    }
}

impl CommandLog {
    /// Sets the threshold and the maximum length of the log. As in Redis, surplus commands are removed when the next
    /// one is added.
    pub fn set(&self, threshold: i64, len_max: usize) {
        self.threshold.store(threshold, Ordering::Relaxed);
        self.len_max.store(len_max, Ordering::Relaxed);
    }

    /// Whether the threshold is so low that every command must be timed.
    pub(crate) fn wants_all(&self) -> bool {
        (0..1000).contains(&self.threshold.load(Ordering::Relaxed))
    }

    /// Whether a command with this duration or size reaches the log's threshold.
    pub(crate) fn wants(&self, amount: u64) -> bool {
        let threshold = self.threshold.load(Ordering::Relaxed);
        u64::try_from(threshold).is_ok_and(|threshold| amount >= threshold) && self.len_max.load(Ordering::Relaxed) > 0
    }

    /// Adds a command. `time` is in seconds since 1970.
    pub(super) fn add(
        &self,
        time: u64,
        amount: u64,
        ran: &ExecutedCommand<'_>,
        names: &StatsHooks,
        shortening: &TruncationLimits,
    ) {
        let (client_address, client_name) = (names.client)(ran.client);
        let arguments = shortening.shorten(ran.arguments, names.is_secret);
        let mut entries = self.entries.lock();
        let id = entries.next;
        entries.next += 1;
        entries.list.push_front(LoggedCommand { id, time, amount, arguments, client_address, client_name });
        entries.list.truncate(self.len_max.load(Ordering::Relaxed));
    }

    /// The newest commands, the newest first.
    pub fn newest(&self, count: usize) -> Vec<LoggedCommand> {
        self.entries.lock().list.iter().take(count).cloned().collect()
    }

    /// How many commands the log holds.
    pub fn count(&self) -> usize {
        self.entries.lock().list.len()
    }

    /// Removes all commands from the log. The ids of new log entries do not restart.
    pub fn reset(&self) {
        self.entries.lock().list.clear();
    }
}

impl TruncationLimits {
    /// Sets how many arguments of a command are stored, and how many bytes of each.
    pub fn set(&self, arguments_max: usize, argument_bytes_max: usize) {
        self.arguments_max.store(arguments_max, Ordering::Relaxed);
        self.argument_bytes_max.store(argument_bytes_max, Ordering::Relaxed);
    }

    fn shorten(&self, arguments: Arguments<'_>, is_secret: fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let (count, count_max) = (arguments.len(), self.arguments_max.load(Ordering::Relaxed));
        // The last stored argument says how many arguments are omitted.
        let shown = if count > count_max { count_max.saturating_sub(1) } else { count };
        let bytes_max = self.argument_bytes_max.load(Ordering::Relaxed);
        let hidden = secrets(arguments, is_secret);
        let shorten = |(index, argument): (usize, &[u8])| match hidden.contains(&index) {
            true => REDACTED.into(),
            false => cut(argument, bytes_max),
        };
        let mut short: Vec<Vec<u8>> = arguments.iter().enumerate().take(shown).map(shorten).collect();
        if count > shown {
            short.push(format!("... ({} more arguments)", count - shown).into_bytes());
        }
        short
    }
}

fn cut(argument: &[u8], bytes_max: usize) -> Vec<u8> {
    let more = argument.len().saturating_sub(bytes_max);
    let mut short = argument[..argument.len() - more].to_vec();
    if more > 0 {
        short.extend_from_slice(format!("... ({more} more bytes)").as_bytes());
    }
    short
}

#[cfg(test)]
mod tests {
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;

    #[test]
    fn a_long_command_is_shortened() {
        let shortening = TruncationLimits::default();
        let shorten = |line: &str| {
            let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
            write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
            let arguments = parse_stored(&bytes, &mut ranges).unwrap();
            String::from_utf8(shortening.shorten(arguments, |_| false).join(&b' ')).unwrap()
        };
        assert_eq!(shorten("DEL a b c"), "DEL a b c");
        shortening.set(3, 4);
        assert_eq!(shorten("DEL a b"), "DEL a b");
        assert_eq!(shorten("DEL a b c"), "DEL a ... (2 more arguments)");
        assert_eq!(shorten("GET abcdefg"), "GET abcd... (3 more bytes)");
        assert_eq!(shorten("AUTH secret"), "AUTH (redacted)");
    }
}
