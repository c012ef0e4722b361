//! Reads the records of the journal at a start.

use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::record::{HEAD_BYTES, decode_head, record_at};
use super::{TURN_BITS, list, path_of};
use crate::Error;

/// Calls `apply` for each record with a number `> held`, in order, and returns the number of the last record. `held`
/// and the start number `start` come from sled, whose directory is `raft`. The first such record must have the number
/// `held + 1` and belong to that start. Otherwise sled has lost data that it had synced.
pub(crate) fn replay(
    dir: &Path,
    raft: &Path,
    held: u64,
    start: u64,
    mut apply: impl FnMut(u64, &[u8], &Path) -> Result<(), Error>,
) -> Result<u64, Error> {
    let (mut earlier, later): (Vec<_>, Vec<_>) = heads(dir)?.into_iter().partition(|head| head.number <= held);
    // sled holds the first record of each `earlier` segment. Only the newest of them can also have later records.
    let begun = take_newest(&mut earlier)?;
    let mut last = held;
    for turn in begun.map(Ok).into_iter().chain(later.into_iter().map(|head| Turn::read(head.path))) {
        let turn = turn?;
        // Sync BEFORE sled gets a pointer into the segment: the previous process may have been killed before its sync.
        File::open(&turn.path)
            .and_then(|file| file.sync_data())
            .map_err(|source| Error::from_io(&turn.path, source))?;
        if turn.generation >> TURN_BITS == start
            && let Some(number) = turn.torn_record()
        {
            tracing::warn!(
                "{} ends at record {number}, whose checksum is wrong: it is dropped as a write that a crash has interrupted",
                turn.path.display()
            );
        }
        for (number, changes) in turn.records {
            if number <= last {
                continue;
            }
            let name = turn.path.display();
            if turn.generation >> TURN_BITS != start {
                let why = format!("it is older than {name} and lacks its record {number}");
                return Err(Error::damaged(raft, why));
            }
            if number != last + 1 {
                let why = format!("with the journal it ends at record {last}, but {name} continues with {number}");
                return Err(Error::damaged(raft, why));
            }
            apply(number, &turn.bytes[changes], &turn.path)?;
            last = number;
        }
    }
    Ok(last)
}

/// Fails if a valid record follows the invalid one at which the journal ends. Only a power cut leaves such a hole, so the
/// caller must know that there was none. `last` is the result of [`replay`].
pub(crate) fn refuse_hole(dir: &Path, last: u64, start: u64) -> Result<(), Error> {
    let Some(turn) = take_newest(&mut heads(dir)?)? else { return Ok(()) };
    let is_end = |number: &u64| *number == last + 1 && turn.generation >> TURN_BITS == start;
    match turn.torn_record().filter(is_end).filter(|number| turn.number_after_torn() == Some(number + 1)) {
        Some(number) => Err(Error::damaged(&turn.path, format!("the checksum of record {number} is wrong"))),
        None => Ok(()),
    }
}

/// Calls `take` with the number and the changes of each record of the last two turns, in order.
pub(crate) fn each_recent(dir: &Path, mut take: impl FnMut(u64, &[u8])) -> Result<(), Error> {
    let mut heads = heads(dir)?;
    let Some(newest) = take_newest(&mut heads)? else { return Ok(()) };
    // The previous segment may have been overwritten, or shrunk to a part of its records.
    let is_previous = |turn: &Turn| turn.records.last().is_some_and(|(last, _)| last + 1 == newest.records[0].0);
    let previous = take_newest(&mut heads)?.filter(is_previous);
    for turn in previous.into_iter().chain([newest]) {
        turn.records.into_iter().for_each(|(number, changes)| take(number, &turn.bytes[changes]));
    }
    Ok(())
}

/// What the first bytes of a segment say about its first record. No checksum has confirmed that.
struct Head {
    path: PathBuf,
    generation: u64,
    number: u64,
}

/// Reads the heads of all segments that were ever written, and returns the oldest first.
fn heads(dir: &Path) -> Result<Vec<Head>, Error> {
    let mut heads = Vec::new();
    for (segment, _) in list(dir)? {
        let (path, mut bytes) = (path_of(dir, segment), [0; HEAD_BYTES]);
        match File::open(&path).and_then(|mut file| file.read_exact(&mut bytes)) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(Error::from_io(&path, error)),
            _ => (),
        }
        let (generation, number, _) = decode_head(&bytes);
        heads.extend((number > 0).then_some(Head { path, generation, number }));
    }
    heads.sort_by_key(|head| head.generation);
    without_copies(heads)
}

/// Keeps one segment of each generation: the one with the most records. Any other is an older copy that another program
/// has put there, and would hide the records that were written since.
fn without_copies(heads: Vec<Head>) -> Result<Vec<Head>, Error> {
    let record_count = |head: &Head| Turn::read(head.path.clone()).map(|turn| turn.records.len());
    let mut kept: Vec<Head> = Vec::with_capacity(heads.len());
    for head in heads {
        match kept.last_mut().filter(|last| (last.generation, last.number) == (head.generation, head.number)) {
            Some(last) if record_count(&head)? > record_count(last)? => *last = head,
            Some(_) => (),
            None => kept.push(head),
        }
    }
    Ok(kept)
}

/// Removes segments from the end of `heads` until one has a valid record, and returns that one.
fn take_newest(heads: &mut Vec<Head>) -> Result<Option<Turn>, Error> {
    while let Some(head) = heads.pop() {
        let turn = Turn::read(head.path)?;
        if !turn.records.is_empty() {
            return Ok(Some(turn));
        }
    }
    Ok(None)
}

/// The records of one segment.
struct Turn {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The generation of the records; 0 if there is none.
    generation: u64,
    /// The number of each record, and the range of its changes in `bytes`.
    records: Vec<(u64, Range<usize>)>,
    /// The end of the last record in `bytes`.
    end: usize,
}

impl Turn {
    fn read(path: PathBuf) -> Result<Self, Error> {
        let bytes = fs::read(&path).map_err(|source| Error::from_io(&path, source))?;
        let mut turn = Self { path, bytes, generation: 0, records: Vec::new(), end: 0 };
        let mut at = 0;
        while let Some(record) = record_at(&turn.bytes, at) {
            let follows = turn.records.last().is_none_or(|(last, _)| *last + 1 == record.number);
            if !follows || !(turn.records.is_empty() || turn.generation == record.generation) {
                break;
            }
            (at, turn.generation) = (record.end, record.generation);
            turn.records.push((record.number, record.changes));
        }
        turn.end = at;
        Ok(turn)
    }

    /// The number of the valid record of this turn that follows the first invalid one, if there is one.
    fn number_after_torn(&self) -> Option<u64> {
        let (.., length) = decode_head(self.bytes.get(self.end..)?.first_chunk::<HEAD_BYTES>()?);
        let next = record_at(&self.bytes, (self.end + HEAD_BYTES).checked_add(usize::try_from(length).ok()?)?)?;
        (next.generation == self.generation).then_some(next.number)
    }

    /// The number of an invalid record that continues the valid ones, if there is one.
    fn torn_record(&self) -> Option<u64> {
        let (generation, number, _) = decode_head(self.bytes.get(self.end..)?.first_chunk::<HEAD_BYTES>()?);
        (generation == self.generation && number == self.records.last()?.0 + 1).then_some(number)
    }
}
