//! Reads the records of the journal at a start.

use std::ops::Range;
use std::path::{Path, PathBuf};

use super::record::record_at;
use super::{TURN_BITS, paths};
use crate::{Error, files};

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
    let mut last = held;
    for turn in turns(dir)? {
        for (number, body) in turn.records {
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
            apply(number, &turn.bytes[body], &turn.path)?;
            last = number;
        }
    }
    Ok(last)
}

/// Calls `take` with the changes of every record, in order.
pub(crate) fn each(dir: &Path, mut take: impl FnMut(&[u8])) -> Result<(), Error> {
    for turn in turns(dir)? {
        turn.records.into_iter().for_each(|(_, body)| take(&turn.bytes[body]));
    }
    Ok(())
}

/// Calls `take` with the number of every record, in order.
pub(crate) fn each_number(dir: &Path, mut take: impl FnMut(u64)) -> Result<(), Error> {
    turns(dir)?.iter().flat_map(|turn| &turn.records).for_each(|(number, _)| take(*number));
    Ok(())
}

/// Reads both journal files, and returns the one with the older records first.
fn turns(dir: &Path) -> Result<[Turn; 2], Error> {
    let read = |path: PathBuf| match files::read_if_present(&path)? {
        Some(bytes) => Ok(Turn::read(path, bytes)),
        None => Err(Error::Missing { dir: dir.parent().unwrap_or(dir).to_path_buf(), missing: path }),
    };
    let [first, second] = paths(dir);
    let mut turns = [read(first)?, read(second)?];
    turns.sort_by_key(|turn| turn.generation);
    Ok(turns)
}

/// The records of one file.
struct Turn {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The generation of the file's records; 0 if the file has no record.
    generation: u64,
    /// The number of each record, and the range of its changes in `bytes`.
    records: Vec<(u64, Range<usize>)>,
}

impl Turn {
    fn read(path: PathBuf, bytes: Vec<u8>) -> Self {
        let mut turn = Self { path, bytes, generation: 0, records: Vec::new() };
        let mut at = 0;
        while let Some((generation, number, body)) = record_at(&turn.bytes, at) {
            let follows = turn.records.last().is_none_or(|(last, _)| *last + 1 == number);
            if !follows || !(turn.records.is_empty() || turn.generation == generation) {
                break;
            }
            at = body.end;
            turn.generation = generation;
            turn.records.push((number, body));
        }
        turn
    }
}
