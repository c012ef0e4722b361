//! A copy from servers that allow PSYNC: their files first, then again and again the keys that their streams name.

use std::time::Duration;

use super::{BATCH_BYTES, Copied, Copier, CopyProgress, Origin, Pass, VALUES_AT_ONCE};
use crate::batch::Batch;
use crate::changes::{Changed, Changes};
use crate::link::Link;
use crate::reader::ReaderOptions;
use crate::report::Report;

/// The pause after a round without changes.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// After so many such rounds in a row, nobody seems to write any more.
const QUIET_ROUNDS: u32 = 20;

impl Copier<'_> {
    /// Copies until the source is quiet. Returns false if its streams cannot be read: then passes have to do the rest.
    pub(super) fn stream(
        &mut self,
        origin: &Origin<'_>,
        links: &mut [Link],
        report: &mut Report,
        progress: &mut dyn FnMut(CopyProgress),
    ) -> Result<bool, String> {
        let mut streams: Vec<Changes> = Vec::new();
        for link in links.iter_mut() {
            match offset_of(link).and_then(|_| Changes::open(origin.open(link.address())?)) {
                Ok(mut stream) => {
                    self.full_copy(&mut stream, &mut streams, report, progress)?;
                    streams.push(stream);
                }
                Err(why) => {
                    progress(CopyProgress::NoStream(why));
                    return Ok(false);
                }
            }
        }
        self.replaces = true;
        progress(CopyProgress::Following);
        let mut quiet = 0;
        while quiet < QUIET_ROUNDS || origin.follows {
            let (mut is_quiet, mut needs_pass) = (true, false);
            for (link, stream) in links.iter_mut().zip(&mut streams) {
                let changed = match read(origin, link, stream, (self.now_ms)()) {
                    Ok(changed) => changed,
                    Err(why) => {
                        progress(CopyProgress::NoStream(why));
                        return Ok(false);
                    }
                };
                is_quiet &= changed == Changed::default();
                needs_pass |= changed.everything;
                self.copy_changed(link, changed)?;
            }
            if needs_pass {
                self.pass_over(links, progress)?;
            }
            quiet = if is_quiet { quiet.saturating_add(1) } else { 0 };
            if quiet == QUIET_ROUNDS {
                progress(CopyProgress::Level);
            }
            if is_quiet {
                (origin.pause)(LOOK_EVERY);
            }
        }
        Ok(true)
    }

    fn full_copy(
        &mut self,
        stream: &mut Changes,
        others: &mut [Changes],
        report: &mut Report,
        progress: &mut dyn FnMut(CopyProgress),
    ) -> Result<(), String> {
        let options = ReaderOptions {
            now_ms: (self.now_ms)(),
            replaces: self.replaces,
            is_log: false,
            keeps_due: false,
            skips_unsupported: false,
        };
        stream.read_copy(options, report, |batch| {
            self.sender.send(batch)?;
            let mut sent = Changed::default();
            sent.note(batch);
            let unknown = Copied { checksum: None, deadline_ms: None, pass: 0 };
            self.copied.extend(sent.keys.into_iter().map(|name| (name, unknown)));
            // A link that has broken is resumed when its stream is read.
            others.iter_mut().for_each(|other| drop(other.keep_alive()));
            let keys = self.copied.len() as u64;
            progress(CopyProgress::Pass(Pass { number: 1, keys, changed: keys, is_over: false }));
            Ok(())
        })
    }

    fn copy_changed(&mut self, link: &mut Link, changed: Changed) -> Result<(), String> {
        if changed.functions {
            self.functions(link)?;
        }
        let (names, mut batch) = (Vec::from_iter(changed.keys), Batch::default());
        for of_database in names.chunk_by(|one, other| one.0 == other.0) {
            let database = of_database[0].0;
            link.ask(&[b"SELECT", database.to_string().as_bytes()])?;
            for names in of_database.chunks(VALUES_AT_ONCE) {
                let keys: Vec<_> = names.iter().map(|(_, key)| key.clone()).collect();
                self.keys(link, database, &keys, &mut batch)?;
                if batch.bytes() >= BATCH_BYTES {
                    self.sender.send(&batch)?;
                    batch.clear();
                }
            }
        }
        self.sender.send(&batch)
    }
}

/// What has changed at a server since the last call.
fn read(origin: &Origin<'_>, link: &mut Link, stream: &mut Changes, now_ms: u64) -> Result<Changed, String> {
    let (end, mut changed) = (offset_of(link)?, Changed::default());
    if stream.read_until(end, now_ms, &mut changed).is_err() {
        stream.resume(origin.open(link.address())?)?;
        stream.read_until(end, now_ms, &mut changed)?;
    }
    Ok(changed)
}

/// How long the stream of a server is.
fn offset_of(link: &mut Link) -> Result<u64, String> {
    let info = link.ask(&[b"INFO", b"replication"])?;
    let offset = info_field(&info, "cairn_feed_offset").or_else(|| info_field(&info, "master_repl_offset"));
    offset.ok_or_else(|| format!("{} does not say how long its stream is", link.address()))
}

fn info_field(info: &resp::Value, name: &str) -> Option<u64> {
    let text = std::str::from_utf8(info.as_bytes()?).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
}
