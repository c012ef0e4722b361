//! Copies from masters that allow PSYNC: first their RDB files, then repeatedly the keys that change in their
//! replication streams.
//!
//! Writing to the target may take an hour, and the source must not pay for that with memory. So its RDB file first goes
//! into a temporary file, which lets its forked child exit. Its stream is then read while the keys are written.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::time::Duration;

use super::failover::abort_failover_to_copy;
use super::keys::{KeyCopier, Pass};
use super::origin::Origin;
use crate::batch::Batch;
use crate::changes::{DirtyKeys, ReplicationStream};
use crate::error::CopyError;
use crate::files::reader::{ReadStatus, Reader, ReaderOptions};
use crate::indexes::Indexes;
use crate::key_command::created;
use crate::remote::info::InfoFields;
use crate::remote::link::Link;
use crate::remote::writer::ExistingKeyPolicy;

/// At most this many bytes of an RDB file, or of commands, are handled at once.
const BATCH_BYTES: usize = 1 << 20;
/// How many changed keys are copied at once.
const KEYS_AT_ONCE: usize = 1000;
/// How often the streams are read while keys are copied.
const READ_EVERY_MS: u64 = 100;
/// How often, and at which interval, a master is asked whether it has finished a transfer.
const ONLINE_POLLS_MAX: u32 = 1500;
const ONLINE_POLL_EVERY: Duration = Duration::from_millis(20);

/// The replication streams of all masters.
#[derive(Default)]
pub(super) struct Streams {
    /// Each stream with the changes that are not copied yet, in the order of the source's layout.
    all: Vec<(ReplicationStream, DirtyKeys)>,
    /// When the streams were last read.
    read_ms: u64,
    /// Why a stream cannot continue. All streams are closed then.
    lost: Option<CopyError>,
}

impl Streams {
    /// Starts PSYNC with each master, and copies its RDB file. `None` if a master refuses or its transfer fails; then
    /// SCAN passes copy the rest.
    pub(super) fn start(origin: &mut Origin<'_>, keys: &mut KeyCopier<'_>) -> Result<Option<Self>, CopyError> {
        let mut streams = Self::default();
        for master in 0..origin.masters.len() {
            let downloaded = streams.download(origin, master, keys);
            keys.check_interrupt()?;
            match downloaded {
                Ok((stream, file)) => streams.copy_file(origin, stream, &file, keys)?,
                Err(why) => streams.lost = Some(why),
            }
            if let Some(why) = &streams.lost {
                return Ok(fall_back(keys, &why.to_string()));
            }
        }
        Ok(Some(streams))
    }

    fn download(
        &mut self,
        origin: &mut Origin<'_>,
        master: usize,
        keys: &KeyCopier<'_>,
    ) -> Result<(ReplicationStream, File), CopyError> {
        offset_of(origin.revive(master)?)?;
        let mut file = keys.environment.temporary_file().map_err(file_error)?;
        let mut stream = ReplicationStream::open(reconnect(origin, master)?)?;
        stream.read_file(|bytes| {
            file.write_all(bytes).map_err(file_error)?;
            self.read_if_due(origin, keys.environment.now_ms());
            self.lost.clone().map_or(Ok(()), Err)?;
            keys.advance("receiving an RDB file", keys.copied.len() as u64)
        })?;
        // A master ignores the acknowledgement that starts the stream until its child has exited.
        for _ in 0..ONLINE_POLLS_MAX {
            if !InfoFields::ask(origin.revive(master)?, "replication")?.has_replica_in("wait_bgsave") {
                break;
            }
            keys.environment.pause(ONLINE_POLL_EVERY);
        }
        file.rewind().map_err(file_error)?;
        Ok((stream, file))
    }

    /// Writes the keys of a master's RDB file to the target, and adds its stream.
    fn copy_file(
        &mut self,
        origin: &mut Origin<'_>,
        stream: ReplicationStream,
        mut file: &File,
        keys: &mut KeyCopier<'_>,
    ) -> Result<(), CopyError> {
        let mut reader = Reader::new(ReaderOptions {
            now_ms: keys.environment.now_ms(),
            replaces: keys.writer.existing == ExistingKeyPolicy::Replace,
            is_log: false,
            keeps_expired: false,
            skips_unsupported: keys.skips_unsupported,
        });
        let address = stream.address().to_owned();
        let mut waiting = Some(stream);
        let mut batch = Batch::default();
        let mut buffer = vec![0; BATCH_BYTES];
        loop {
            let status = reader.read(&mut batch, BATCH_BYTES, &mut keys.files);
            let status = status.map_err(|(offset, why)| format!("the data of {address}, at byte {offset}: {why}"))?;
            if matches!(status, ReadStatus::Bytes) {
                match file.read(&mut buffer).map_err(file_error)? {
                    0 => reader.close(),
                    length => reader.push(&buffer[..length]),
                }
                continue;
            }
            let is_last = matches!(status, ReadStatus::Nothing);
            if let Some(mut stream) = waiting.take_if(|_| is_last || !created(&batch).is_empty()) {
                stream.continue_after(&mut keys.files);
                self.all.push((stream, DirtyKeys::default()));
            }
            self.read_if_due(origin, keys.environment.now_ms());
            keys.send_commands(&batch, is_last)?;
            batch.clear();
            if is_last {
                return Ok(());
            }
        }
    }

    /// The search indexes of each master.
    pub(super) fn indexes(&self) -> impl Iterator<Item = &Indexes> {
        self.all.iter().map(|(stream, _)| stream.indexes())
    }

    /// Keeps the masters from closing their streams, except as in [`Self::close_if_awaited`]. A stream that has broken
    /// is resumed when it is read.
    pub(super) fn tend(&mut self, origin: &mut Origin<'_>) {
        self.close_if_awaited(origin);
        self.all.iter_mut().for_each(|(stream, _)| drop(stream.keep_alive()));
    }

    /// Closes the streams if a master waits until its replicas have acknowledged its offset, which a copy never does.
    /// It waits so in a FAILOVER, and before the last save of a shutdown, when a service manager may kill it.
    fn close_if_awaited(&mut self, origin: &mut Origin<'_>) {
        // The next master may be sending its file. The next read notices a broken link.
        let stopping = origin.masters.iter_mut().take(self.all.len() + 1).find_map(|link| {
            match InfoFields::ask(link, "server").ok()?.field("shutdown_in_milliseconds") {
                Some(_) => Some(format!("{} shuts down", link.address())),
                None => abort_failover_to_copy(link),
            }
        });
        if stopping.is_some() {
            self.lost = stopping.map(CopyError::Lost);
            self.all.clear();
        }
    }

    /// Copies the keys that have changed. Returns true if the source was idle, meaning that its streams had nothing but
    /// deletions; `None` if a stream is lost.
    pub(super) fn copy_changes(
        &mut self,
        origin: &mut Origin<'_>,
        keys: &mut KeyCopier<'_>,
    ) -> Result<Option<bool>, CopyError> {
        let (mut is_quiet, mut needs_pass) = (true, false);
        self.read_all(origin, keys.environment.now_ms());
        let changes: Vec<DirtyKeys> = self.all.iter_mut().map(|(_, changed)| std::mem::take(changed)).collect();
        for (master, changed) in changes.into_iter().enumerate() {
            needs_pass |= changed.everything;
            is_quiet &= !changed.has_writes;
            let names = Vec::from_iter(changed.keys);
            for names in names.chunk_by(|one, other| one.0 == other.0).flat_map(|names| names.chunks(KEYS_AT_ONCE)) {
                let of_database: Vec<Vec<u8>> = names.iter().map(|(_, key)| key.clone()).collect();
                keys.copy(origin, master, names[0].0, &of_database)?;
                self.read_if_due(origin, keys.environment.now_ms());
            }
        }
        if let Some(why) = &self.lost {
            return Ok(fall_back(keys, &why.to_string()));
        }
        // These changes have arrived meanwhile, and the next round copies them.
        is_quiet &= self.all.iter().all(|(_, changed)| !changed.has_writes && !changed.everything);
        if needs_pass {
            keys.pass(origin, Pass::Repeated, &mut |origin| self.tend(origin))?;
        }
        Ok(Some(is_quiet && !needs_pass))
    }

    fn read_if_due(&mut self, origin: &mut Origin<'_>, now_ms: u64) {
        if now_ms.abs_diff(self.read_ms) >= READ_EVERY_MS {
            self.read_all(origin, now_ms);
        }
    }

    /// Reads each stream up to its master's offset, and records what has changed.
    fn read_all(&mut self, origin: &mut Origin<'_>, now_ms: u64) {
        self.close_if_awaited(origin);
        let read = |(master, (stream, changed)): (usize, &mut (ReplicationStream, DirtyKeys))| {
            let end = offset_of(&mut origin.masters[master]).or_else(|_| offset_of(origin.revive(master)?))?;
            stream.read_until(end, now_ms, changed).or_else(|_| {
                stream.resume(reconnect(origin, master)?)?;
                stream.read_until(end, now_ms, changed)
            })
        };
        self.read_ms = now_ms;
        self.lost = self.lost.take().or_else(|| self.all.iter_mut().enumerate().try_for_each(read).err());
        if self.lost.is_some() {
            self.all.clear();
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is the argument of map_err")]
fn file_error(error: io::Error) -> String {
    format!("TMPDIR cannot hold the source's RDB file: {error}")
}

/// Tells the operator why the copy cannot use replication streams.
fn fall_back<T>(keys: &KeyCopier<'_>, why: &str) -> Option<T> {
    keys.environment.print_status(&format!("{}. The keys are read with SCAN and DUMP", why.trim_end_matches('.')));
    None
}

fn reconnect(origin: &Origin<'_>, master: usize) -> Result<Link, CopyError> {
    origin.endpoint.open(&origin.layout.masters[master]).map_err(CopyError::from)
}

/// The current replication offset of a server.
fn offset_of(link: &mut Link) -> Result<u64, CopyError> {
    let info = InfoFields::ask(link, "replication")?;
    let offset = info.number("cairn_feed_offset").or_else(|| info.number("master_repl_offset"));
    offset.ok_or_else(|| format!("{} does not say how long its stream is", link.address()).into())
}
