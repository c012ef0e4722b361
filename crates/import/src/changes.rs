//! Reads from a server like a replica: first a full copy of the keys, then the replication stream, which shows which
//! keys change.
//!
//! The commands of the stream are not forwarded to the target. A cluster would refuse commands with keys in several
//! slots, and after a failover of the target it would be unknown whether a command has run. So the stream is only used
//! to find the keys that must be copied again, and to follow the definitions of search indexes.

use std::collections::BTreeSet;

use psync::PsyncReply;
use rdb::{FileItem, FileReader};
use resp::ArgumentRanges;

use crate::batch::Batch;
use crate::error::CopyError;
use crate::files::log::LogCommands;
use crate::full_sync::{Transfer, check_harmless};
use crate::indexes::Indexes;
use crate::remote::info::InfoFields;
use crate::remote::link::{Failure, Link};
use crate::report::Report;

const DELETIONS: [&[u8]; 3] = [b"DEL", b"UNLINK", b"HDEL"];

/// What has changed at the source, and so has to be copied again.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct DirtyKeys {
    /// The changed keys, each with its database.
    pub(crate) keys: BTreeSet<(u8, Vec<u8>)>,
    pub(crate) functions: bool,
    /// Whether the stream had a command other than a deletion. Expiry and eviction arrive as deletions, so only this
    /// flag shows that an application writes.
    pub(crate) has_writes: bool,
    /// Whether any key may have changed, because a command's keys could not be determined.
    pub(crate) everything: bool,
}

impl DirtyKeys {
    /// Records what these commands change.
    pub(crate) fn record(&mut self, batch: &Batch) {
        let mut ranges = ArgumentRanges::default();
        for command in batch.iter() {
            let arguments = resp::parse_stored(command.raw, &mut ranges).expect("it was written by a batch");
            self.has_writes |= !DELETIONS.iter().any(|name| arguments.name().eq_ignore_ascii_case(name));
            if arguments.name().eq_ignore_ascii_case(b"function") {
                self.functions = true;
                continue;
            }
            // Old servers replicate scripts verbatim, and a script may write keys that it does not declare.
            let spec =
                commands::resolve(arguments).ok().filter(|spec| spec.has_keys() && !spec.name.starts_with("EVAL"));
            let Some((spec, places)) = spec.and_then(|spec| Some((spec, spec.keys(arguments)?))) else {
                self.everything = true;
                continue;
            };
            let databases = [Some(command.database), commands::target_database(spec, arguments)];
            for key in places.into_iter().filter_map(|position| arguments.get(position)) {
                self.keys.extend(databases.iter().flatten().map(|database| (*database, key.to_vec())));
            }
        }
    }
}

/// The replication stream of one server.
pub(crate) struct ReplicationStream {
    link: Link,
    id: String,
    /// The replication offset up to which the stream is parsed.
    offset: u64,
    unread: Vec<u8>,
    commands: LogCommands,
    /// What the stream has besides its commands for keys.
    report: Report,
}

impl ReplicationStream {
    /// Requests a full resynchronization with PSYNC. If the server refuses, the error contains its reply.
    pub(crate) fn open(mut link: Link) -> Result<Self, CopyError> {
        check_harmless(&mut link)?;
        introduce(&mut link)?;
        link.send_command(&[b"PSYNC", b"?", b"-1"])?;
        let line = link.line()?;
        let Some(PsyncReply::Full { id, offset }) = PsyncReply::parse(&line) else {
            return Err(format!("{} refuses PSYNC: {}", link.address(), line.trim_start_matches('-')).into());
        };
        Ok(Self { link, id, offset, unread: Vec::new(), commands: LogCommands::default(), report: Report::default() })
    }

    /// The server's address.
    pub(crate) fn address(&self) -> &str {
        self.link.address()
    }

    /// The server's search indexes, as far as the stream was read.
    pub(crate) fn indexes(&self) -> &Indexes {
        &self.report.indexes
    }

    /// Reads the search indexes, which precede the keys in the RDB file, and closes the connection.
    pub(crate) fn read_only_indexes(mut self) -> Result<Indexes, CopyError> {
        let mut transfer = Transfer::begin(&mut self.link)?;
        let address = self.link.address().to_owned();
        let (mut reader, mut indexes) = (FileReader::new(), Indexes::default());
        loop {
            match reader.next_item().map_err(|why| format!("the data of {address}, {why}"))? {
                Some(FileItem::Indexes(commands)) => indexes.apply_stored(commands)?,
                Some(FileItem::Key(_) | FileItem::End) => return Ok(indexes),
                Some(_) => (),
                None => match transfer.read(&mut self.link)? {
                    Some(bytes) => reader.push(&bytes),
                    None => reader.close(),
                },
            }
        }
    }

    /// Passes the RDB file of the full resynchronization to `take`.
    pub(crate) fn read_file(&mut self, mut take: impl FnMut(&[u8]) -> Result<(), CopyError>) -> Result<(), CopyError> {
        let mut transfer = Transfer::begin(&mut self.link)?;
        while let Some(bytes) = transfer.read(&mut self.link)? {
            take(&bytes)?;
        }
        Ok(())
    }

    /// Takes over what the RDB file says before its first key. Call it before [`Self::read_until`].
    pub(crate) fn continue_after(&mut self, file: &mut Report) {
        // The stream from a replica continues in the database that the replica's master has selected.
        let database = file.stream_database.take().and_then(|database| u8::try_from(database).ok());
        self.commands = LogCommands::new(database.unwrap_or(0));
        self.report.indexes = std::mem::take(&mut file.indexes);
        self.report.indexes.take_change();
    }

    /// Resumes the stream over a new connection. Fails if the server's backlog no longer has the missing part.
    pub(crate) fn resume(&mut self, mut link: Link) -> Result<(), CopyError> {
        let next = self.offset + self.unread.len() as u64 + 1;
        introduce(&mut link)?;
        link.send_command(&[b"PSYNC", self.id.as_bytes(), next.to_string().as_bytes()])?;
        if !matches!(PsyncReply::parse(&link.line()?), Some(PsyncReply::Partial { .. })) {
            return Err(format!("{} no longer has the changes that were missed", link.address()).into());
        }
        self.link = link;
        Ok(())
    }

    /// Keeps the replication connection open. After a diskless transfer this also starts the stream. The offset 0
    /// acknowledges nothing, so WAIT on the source does not count this copy as a replica.
    pub(crate) fn keep_alive(&mut self) -> Result<(), CopyError> {
        self.link.send_command(&[b"REPLCONF", b"ACK", b"0"])
    }

    /// Reads the stream up to an offset that the server has reached.
    pub(crate) fn read_until(&mut self, end: u64, now_ms: u64, changed: &mut DirtyKeys) -> Result<(), CopyError> {
        self.keep_alive()?;
        if end < self.offset {
            return Err(format!("{} has begun another stream", self.link.address()).into());
        }
        let (mut batch, report) = (Batch::default(), &mut self.report);
        while let left @ 1.. = end.saturating_sub(self.offset + self.unread.len() as u64) {
            self.unread.extend(self.link.bytes(left)?);
            let taken = self.commands.take(&self.unread, self.offset, &mut batch, usize::MAX, now_ms, report);
            let taken = taken.map_err(|(_, why)| format!("the stream of {}: {why}", self.link.address()))?;
            self.unread.drain(..taken);
            self.offset += taken as u64;
            changed.everything |= !std::mem::take(&mut report.unknown).is_empty();
            changed.has_writes |= report.indexes.take_change().is_some();
            changed.record(&batch);
            batch.clear();
        }
        Ok(())
    }
}

/// Sends the REPLCONF handshake. `REPLCONF version` announces support for hash field TTLs. Valkey and Cairn need that
/// announcement; Redis refuses the option and sends the TTLs anyway. `REPLCONF capa cairn` makes Cairn send the IDMP
/// state of streams. Other servers ignore it. `REPLCONF capa eof` allows a diskless transfer.
fn introduce(link: &mut Link) -> Result<(), CopyError> {
    // Sentinel would remember a replica with the port 0 for good, and wait for it in a failover. It skips an invalid port.
    let port = has_sentinels(link)?.then_some(("listening-port", "65536"));
    for (option, value) in [("version", "9.1.0"), ("capa", "cairn"), ("capa", "eof")].into_iter().chain(port) {
        if let Err(Failure::Lost(why)) = link.call(&[b"REPLCONF", option.as_bytes(), value.as_bytes()]) {
            return Err(why.into());
        }
    }
    Ok(())
}

/// Whether Sentinels watch the server. Without the permission for PUBSUB, any channel may be theirs.
fn has_sentinels(link: &mut Link) -> Result<bool, CopyError> {
    if InfoFields::ask(link, "stats")?.number("pubsub_channels").unwrap_or(0) == 0 {
        return Ok(false);
    }
    match link.call(&[b"PUBSUB", b"CHANNELS", b"__sentinel__:hello"]) {
        Ok(channels) => Ok(!link.texts(&channels)?.is_empty()),
        Err(Failure::Refused(_)) => Ok(true),
        Err(Failure::Lost(why)) => Err(CopyError::Lost(why)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(line: &str) -> DirtyKeys {
        let (mut batch, mut changed) = (Batch::default(), DirtyKeys::default());
        batch.push(1, 0, line.split(' ').collect::<Vec<_>>());
        changed.record(&batch);
        changed
    }

    #[test]
    fn commands_say_what_to_copy_again() {
        let key = |database, name: &str| (database, name.as_bytes().to_vec());
        assert_eq!(changed("MSET a 1 b 2").keys, [key(1, "a"), key(1, "b")].into());
        assert_eq!(changed("MOVE a 3").keys, [key(1, "a"), key(3, "a")].into());
        assert!(changed("SORT a STORE b").keys.contains(&key(1, "b")));
        assert_eq!(changed("FUNCTION FLUSH"), DirtyKeys { functions: true, has_writes: true, ..DirtyKeys::default() });
        assert!(changed("HSET h f 1").has_writes && !changed("HDEL h f").has_writes);
        for line in ["FLUSHALL", "SWAPDB 0 1", "EVAL x 1 a", "TRIMSLOTS RANGES 1 0 100"] {
            assert!(changed(line).everything, "{line}");
        }
    }
}
