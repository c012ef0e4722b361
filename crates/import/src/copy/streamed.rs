//! Copies from masters that allow PSYNC: first their RDB files, then repeatedly the keys that change in their
//! replication streams.

use super::keys::{Depth, KeyCopier};
use super::origin::Origin;
use crate::changes::{DirtyKeys, ReplicationStream};
use crate::files::reader::ReaderOptions;
use crate::indexes::Indexes;
use crate::remote::info::InfoFields;
use crate::remote::link::Link;
use crate::remote::writer::ExistingKeyPolicy;
use crate::report::Report;

/// The replication streams of all masters, in the order of the source's layout.
pub(super) struct Streams(Vec<ReplicationStream>);

impl Streams {
    /// Starts PSYNC with each master, and copies its RDB file. `None` if a master refuses; then SCAN passes copy the
    /// rest.
    pub(super) fn start(origin: &mut Origin<'_>, keys: &mut KeyCopier<'_>) -> Result<Option<Self>, String> {
        let mut streams = Self(Vec::new());
        for master in 0..origin.masters.len() {
            let opened = offset_of(&mut origin.masters[master])
                .and_then(|_| ReplicationStream::open(reconnect(origin, master)?));
            let mut stream = match opened {
                Ok(stream) => stream,
                Err(why) => return Ok(fall_back(keys, &why)),
            };
            let options = ReaderOptions {
                now_ms: keys.environment.now_ms(),
                replaces: keys.writer.existing == ExistingKeyPolicy::Replace,
                is_log: false,
                keeps_expired: false,
                skips_unsupported: keys.skips_unsupported,
            };
            let mut report: Report = std::mem::take(&mut keys.files);
            stream.read_copy(options, &mut report, |batch| {
                streams.keep_alive();
                keys.send_commands(batch)
            })?;
            keys.files = report;
            streams.0.push(stream);
        }
        Ok(Some(streams))
    }

    /// The search indexes of each master.
    pub(super) fn indexes(&self) -> impl Iterator<Item = &Indexes> {
        self.0.iter().map(ReplicationStream::indexes)
    }

    /// Keeps the masters from closing their streams. A stream that has broken is resumed when it is read.
    pub(super) fn keep_alive(&mut self) {
        self.0.iter_mut().for_each(|stream| drop(stream.keep_alive()));
    }

    /// Copies the keys that have changed. Returns true if the source was idle, meaning that its streams had nothing but
    /// deletions; `None` if a stream is lost.
    pub(super) fn copy_changes(
        &mut self,
        origin: &mut Origin<'_>,
        keys: &mut KeyCopier<'_>,
    ) -> Result<Option<bool>, String> {
        let (mut is_quiet, mut needs_pass) = (true, false);
        for master in 0..self.0.len() {
            let changed = match self.read(origin, master, keys.environment.now_ms()) {
                Ok(changed) => changed,
                Err(why) => return Ok(fall_back(keys, &why)),
            };
            needs_pass |= changed.everything;
            is_quiet &= !changed.has_writes;
            let names = Vec::from_iter(changed.keys);
            for names in names.chunk_by(|one, other| one.0 == other.0) {
                let of_database: Vec<Vec<u8>> = names.iter().map(|(_, key)| key.clone()).collect();
                keys.copy(origin, master, names[0].0, &of_database)?;
            }
        }
        if needs_pass {
            keys.pass(origin, Depth::Values, &mut || self.keep_alive())?;
        }
        Ok(Some(is_quiet && !needs_pass))
    }

    /// Reads a master's replication stream, and returns what has changed since the last call.
    fn read(&mut self, origin: &mut Origin<'_>, master: usize, now_ms: u64) -> Result<DirtyKeys, String> {
        let (stream, end, mut changed) =
            (&mut self.0[master], offset_of(&mut origin.masters[master])?, DirtyKeys::default());
        if stream.read_until(end, now_ms, &mut changed).is_err() {
            stream.resume(reconnect(origin, master)?)?;
            stream.read_until(end, now_ms, &mut changed)?;
        }
        Ok(changed)
    }
}

/// Tells the operator why the copy cannot use replication streams.
fn fall_back<T>(keys: &KeyCopier<'_>, why: &str) -> Option<T> {
    keys.environment.print_status(&format!("{}. The keys are read with SCAN and DUMP", why.trim_end_matches('.')));
    None
}

fn reconnect(origin: &Origin<'_>, master: usize) -> Result<Link, String> {
    origin.endpoint.open(&origin.layout.masters[master]).map_err(|why| why.to_string())
}

/// The current replication offset of a server.
fn offset_of(link: &mut Link) -> Result<u64, String> {
    let info = InfoFields::ask(link, "replication")?;
    let offset = info.number("cairn_feed_offset").or_else(|| info.number("master_repl_offset"));
    offset.ok_or_else(|| format!("{} does not say how long its stream is", link.address()))
}
