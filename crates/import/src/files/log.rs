//! Parses the commands of an append-only file.
//!
//! ```text
//! command command ...            each an RESP array; lines that begin with # are comments with times
//! MULTI command ... EXEC         runs as a whole, or not at all if the file ends within it
//! ```

use resp::{ArgumentRanges, Arguments, Decoded, Limits, RequestDecoder};

use crate::batch::Batch;
use crate::files::absolute::absolute;
use crate::files::inexact;
use crate::files::normal::normal;
use crate::files::unsupported::{LoggedCommand, Unsupported};
use crate::indexes::Indexes;
use crate::report::Report;

/// Reads the commands of one file, or of a replication stream.
#[derive(Default)]
pub struct LogCommands {
    decoder: RequestDecoder,
    database: u8,
    transaction: Option<Transaction>,
    /// How unsupported commands are handled. Set only for a file; the consumer of a replication stream checks
    /// [`Report::unknown`] and [`Report::indexes`] itself.
    unsupported: Option<Unsupported>,
    /// See [`Self::stopping_at_index_changes`].
    stops_at_index_changes: bool,
}

/// A transaction that is being read.
struct Transaction {
    /// The offset of the MULTI, and the database that was selected there.
    begins: (u64, u8),
    commands: Batch,
    /// The search indexes after the transaction, if it changes them.
    indexes: Option<Indexes>,
}

/// The commands in append-only files and replication streams that change no data.
const WITHOUT_DATA: [&[u8]; 6] = [b"cluster", b"ping", b"replconf", b"publish", b"spublish", b"script"];

/// A parse error: its offset within the bytes, and its message.
pub type Damage = (usize, String);

const LIMITS: Limits =
    Limits { bulk_max_bytes: 512 << 20, args_max: i32::MAX as usize, inline_max_bytes: 64 << 10, authenticated: true };

impl LogCommands {
    /// Creates a parser for which `database` is initially selected.
    pub fn new(database: u8) -> Self {
        Self { database, ..Self::default() }
    }

    /// Makes [`Self::take`] stop until the caller has taken a change of the search indexes. A caller that stores the
    /// indexes before its offset then gets at most one change again. Several may not be repeatable: the first may drop
    /// an index by an alias that the second moves.
    #[must_use]
    pub fn stopping_at_index_changes(self) -> Self {
        Self { stops_at_index_changes: true, ..self }
    }

    /// Creates a parser for an append-only file.
    pub(crate) fn of_file(unsupported: Unsupported) -> Self {
        Self { unsupported: Some(unsupported), ..Self::default() }
    }

    /// Parses the complete commands at the start of these bytes, until the batch reaches its size limit. Returns how
    /// many bytes were consumed. The caller passes the rest again, followed by more bytes. `offset`: the position of
    /// the bytes in the file.
    ///
    /// # Errors
    /// The offset of the first bytes that are not a command, and the reason.
    pub fn take(
        &mut self,
        bytes: &[u8],
        offset: u64,
        batch: &mut Batch,
        bytes_max: usize,
        now_ms: u64,
        report: &mut Report,
    ) -> Result<usize, Damage> {
        let mut at = 0;
        while batch.bytes() < bytes_max && !(self.stops_at_index_changes && report.indexes.is_changed) {
            match bytes.get(at) {
                None => break,
                Some(b'#') => match bytes[at..].iter().position(|byte| *byte == b'\n') {
                    Some(end) => at += end + 1,
                    None if bytes.len() - at > LIMITS.inline_max_bytes => {
                        return Err((at, "a comment without an end".to_owned()));
                    }
                    None => break,
                },
                Some(b'*') => match self.decoder.decode(&bytes[at..], &LIMITS) {
                    Err(why) => return Err((at, format!("this is no command: {why}"))),
                    Ok(Decoded::Incomplete { .. }) => break,
                    Ok(Decoded::Nothing { consumed }) => at += consumed,
                    Ok(Decoded::Command { consumed }) => {
                        let decoder = std::mem::take(&mut self.decoder);
                        let arguments = decoder.arguments(&bytes[at..]);
                        self.command(arguments, offset + at as u64, batch, now_ms, report).map_err(|why| (at, why))?;
                        self.decoder = decoder;
                        at += consumed;
                    }
                },
                Some(_) => return Err((at, "this is no command: one begins with *".to_owned())),
            }
        }
        Ok(at)
    }

    /// The offset of the incomplete transaction, if there is one.
    pub(crate) fn open_transaction(&self) -> Option<u64> {
        self.transaction.as_ref().map(|transaction| transaction.begins.0)
    }

    /// The offset and the database from which a new parser could resume, given that this one has read up to `offset`.
    pub fn position(&self, offset: u64) -> (u64, u8) {
        self.transaction.as_ref().map_or((offset, self.database), |transaction| transaction.begins)
    }

    fn command(
        &mut self,
        arguments: Arguments<'_>,
        offset: u64,
        batch: &mut Batch,
        now_ms: u64,
        report: &mut Report,
    ) -> Result<(), String> {
        report.commands += 1;
        let name = arguments.name();
        if name.eq_ignore_ascii_case(b"select") {
            self.database = arguments.get(1).and_then(database).ok_or_else(|| no_such_database(arguments.get(1)))?;
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"multi") {
            if self.transaction.is_some() {
                return Err("MULTI within a transaction".to_owned());
            }
            let begins = (offset, self.database);
            self.transaction = Some(Transaction { begins, commands: Batch::default(), indexes: None });
            return Ok(());
        }
        if name.eq_ignore_ascii_case(b"exec") {
            let mut transaction = self.transaction.take().ok_or("EXEC without MULTI")?;
            batch.append(&mut transaction.commands);
            if let Some(indexes) = transaction.indexes {
                report.indexes = indexes;
            }
            return Ok(());
        }
        if WITHOUT_DATA.iter().any(|about| name.eq_ignore_ascii_case(about)) {
            return Ok(());
        }
        if Indexes::are_changed_by(name) {
            let skips = self.unsupported.is_none_or(|unsupported| unsupported.skips);
            let indexes = self.indexes(report);
            return indexes.apply(arguments).and_then(|()| indexes.check(skips));
        }
        if name.eq_ignore_ascii_case(b"flushall") || name.eq_ignore_ascii_case(b"flushdb") {
            self.indexes(report).clear();
        }
        let (normal, mut ranges) = (normal(arguments), ArgumentRanges::default());
        let arguments =
            normal.as_ref().map_or(arguments, |raw| resp::parse_stored(raw, &mut ranges).expect("just written"));
        let batch = self.transaction.as_mut().map_or(batch, |transaction| &mut transaction.commands);
        let mut logged = LoggedCommand { arguments, database: self.database, offset, batch, report };
        let Ok(spec) = commands::resolve_with(arguments, || logged.report.modules.table().lookup(name)) else {
            *logged.report.unknown.entry(String::from_utf8_lossy(name).to_ascii_uppercase()).or_default() += 1;
            return self.unsupported.map_or(Ok(()), |unsupported| unsupported.unknown(&mut logged));
        };
        if !self.unsupported.map_or(Ok(true), |unsupported| unsupported.admits(spec, &mut logged))? {
            return Ok(());
        }
        inexact::check_command(spec, arguments, self.database, report);
        if self.unsupported.is_some() {
            inexact::check_retried_entry(arguments, self.database, report);
        }
        match absolute(arguments, now_ms) {
            Some(words) => batch.push(self.database, offset, words),
            None => batch.push_raw(self.database, offset, arguments.raw()),
        }
        Ok(())
    }

    /// The search indexes that the next command changes. A transaction changes a copy until it ends.
    fn indexes<'a>(&'a mut self, report: &'a mut Report) -> &'a mut Indexes {
        match &mut self.transaction {
            Some(transaction) => transaction.indexes.get_or_insert_with(|| report.indexes.clone()),
            None => &mut report.indexes,
        }
    }
}

fn database(word: &[u8]) -> Option<u8> {
    let number = keyspace::parse_integer(word).and_then(|number| u8::try_from(number).ok())?;
    (usize::from(number) < keyspace::DATABASE_COUNT).then_some(number)
}

fn no_such_database(word: Option<&[u8]>) -> String {
    let word = String::from_utf8_lossy(word.unwrap_or_default());
    format!(
        "there is no database {word} here, only 0 to {}: move its keys to another one first",
        keyspace::DATABASE_COUNT - 1
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            match line.strip_prefix('#') {
                Some(_) => bytes.extend_from_slice(format!("{line}\r\n").as_bytes()),
                None => resp::write_command(&mut bytes, line.split(' ').collect::<Vec<_>>()),
            }
        }
        bytes
    }

    /// Parses an append-only file that arrives in chunks of `step` bytes.
    fn read(bytes: &[u8], step: usize) -> Result<(Vec<String>, Report, Option<u64>, usize), Damage> {
        let (mut commands, mut batch, mut report) = (LogCommands::default(), Batch::default(), Report::default());
        let (mut at, mut end) = (0, 0);
        while end < bytes.len() {
            end = bytes.len().min(end + step);
            at += commands.take(&bytes[at..end], at as u64, &mut batch, usize::MAX, 1000, &mut report)?;
        }
        let shown = batch.iter().map(|command| {
            let mut ranges = ArgumentRanges::default();
            let words: Vec<_> =
                resp::parse_stored(command.raw, &mut ranges).unwrap().iter().map(String::from_utf8_lossy).collect();
            format!("{} {}", command.database, words.join(" "))
        });
        Ok((shown.collect(), report, commands.open_transaction(), at))
    }

    #[test]
    fn commands_come_with_their_database() {
        let lines = [
            "SET a 1",
            "#TS:1700000000",
            "select 3",
            "EXPIRE a 1",
            "MULTI",
            "INCR a",
            "INCR b",
            "EXEC",
            "FT.ADD k word",
        ];
        let bytes = log(&lines);
        for step in [1, 7, 10_000] {
            let (commands, report, open, at) = read(&bytes, step).unwrap();
            assert_eq!(commands, ["0 SET a 1", "3 PEXPIREAT a 2000", "3 INCR a", "3 INCR b"]);
            assert_eq!((report.commands, report.unknown["FT.ADD"], open, at), (8, 1, None, bytes.len()));
        }
    }

    #[test]
    fn samples_without_a_time_are_reported() {
        let lines = [
            "TS.INCRBY a 1",
            "ts.decrby a 1 timestamp *",
            "TS.INCRBY b 1 LABELS timestamp 5",
            "TS.INCRBY c 1 TIMESTAMP 5",
        ];
        let (_, report, ..) = read(&log(&lines), 100).unwrap();
        assert!(report.left_out().concat().starts_with("the times of 3 samples"), "{report:?}");
    }

    #[test]
    fn a_transaction_without_its_end_does_nothing() {
        let bytes = log(&["SET a 1", "MULTI", "INCR a"]);
        let begins = log(&["SET a 1"]).len();
        let (commands, _, open, _) = read(&bytes, 5).unwrap();
        assert_eq!((commands.len(), open), (1, Some(begins as u64)));
        let cut = &log(&["SET a 1", "INCR a"])[..begins + 9];
        assert_eq!(read(cut, 3).unwrap().3, begins, "the rest is no whole command");
    }

    #[test]
    fn what_is_no_command_is_an_error_with_its_offset() {
        let begins = log(&["SET a 1"]).len();
        for wrong in ["SET a 2\r\n", "*x\r\n", "*1\r\n+OK\r\n"] {
            let bytes = [&log(&["SET a 1"])[..], wrong.as_bytes()].concat();
            assert_eq!(read(&bytes, 10_000).unwrap_err().0, begins, "{wrong}");
        }
        assert!(read(&log(&["SELECT 16"]), 100).unwrap_err().1.contains("no database 16 here, only 0 to 15"));
        assert!(read(&log(&["EXEC"]), 100).is_err() && read(&log(&["MULTI", "MULTI"]), 100).is_err());
    }
}
