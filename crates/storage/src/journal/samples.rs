//! Remembers a few places of each segment with their checksums, and reads them back when the file has changed. That
//! finds an older copy that another program has written into the file, without reading all that the node writes.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::SystemTime;

use parking_lot::Mutex;

use super::blocks::BLOCK_BYTES;
use super::{PayloadReader, path_of};
use crate::Error;
use crate::keys::Pointer;

/// How many samples a segment has at most.
const SAMPLES_MAX: usize = 32;
/// How many of them outlast a verification. An append writes the last block again, so the last sample is not enough.
const SAMPLES_KEPT: usize = 2;

/// The samples of all segments. The log thread adds them, and the watchdog verifies them.
pub(crate) struct Samples {
    dir: PathBuf,
    segments: Mutex<BTreeMap<u32, Sampled>>,
}

#[derive(Clone)]
struct Sampled {
    /// The first sample of this turn. Its checksum covers the number of a record, so it identifies the turn.
    first: Pointer,
    /// In the order of their offsets, and at most one for each block.
    places: Vec<Pointer>,
    /// The mtime of the file before the last verification. `None` if samples were added since.
    verified: Option<SystemTime>,
}

impl Samples {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, segments: Mutex::default() }
    }

    /// Records bytes that were written behind all other samples of their segment.
    pub(super) fn add(&self, place: Pointer) {
        let mut segments = self.segments.lock();
        let empty = || Sampled { first: place, places: Vec::new(), verified: None };
        let Sampled { places, verified, .. } = segments.entry(place.segment).or_insert_with(empty);
        let block = |place: &Pointer| place.offset / BLOCK_BYTES as u64;
        places.pop_if(|last| block(last) == block(&place));
        if places.len() == SAMPLES_MAX {
            // Drop the sample whose neighbours are closest, so that the others stay spread out.
            let gap = |at: &usize| places[at + 1].offset - places[at - 1].offset;
            let densest = (SAMPLES_KEPT..SAMPLES_MAX - 1).min_by_key(gap).expect("the range is not empty");
            places.remove(densest);
        }
        places.push(place);
        *verified = None;
    }

    /// Records a payload that the start has just read, as the only sample of its segment.
    pub(super) fn add_verified(&self, payload: Pointer) {
        let sampled = Sampled { first: payload, places: vec![payload], verified: self.modified(payload.segment) };
        self.segments.lock().insert(payload.segment, sampled);
    }

    fn modified(&self, segment: u32) -> Option<SystemTime> {
        fs::metadata(path_of(&self.dir, segment)).and_then(|metadata| metadata.modified()).ok()
    }

    /// Drops the samples of a segment. Call it BEFORE the segment is overwritten, resized or removed.
    pub(super) fn forget(&self, segment: u32) {
        self.segments.lock().remove(&segment);
    }

    /// Reads the samples of the segments that have changed since the last call. Returns the damage, if there is any.
    pub(crate) fn verify(&self) -> Option<Error> {
        let segments = self.segments.lock().clone();
        let mut damage = None;
        for (segment, sampled) in &segments {
            damage = self.verify_segment(*segment, sampled).or(damage);
        }
        damage
    }

    fn verify_segment(&self, segment: u32, sampled: &Sampled) -> Option<Error> {
        let modified = self.modified(segment)?;
        if sampled.verified == Some(modified) {
            return None;
        }
        let is_long = sampled.first.length > BLOCK_BYTES;
        let mut reader = if is_long { PayloadReader::new(&self.dir) } else { PayloadReader::for_samples(&self.dir) };
        let read = sampled.places.iter().try_for_each(|place| reader.read(*place, |_| ()));
        let mut segments = self.segments.lock();
        // The log thread may have begun to reuse the segment meanwhile.
        let now = segments.get_mut(&segment).filter(|now| now.first == sampled.first)?;
        match read {
            Ok(()) => {
                let kept_from = sampled.places[sampled.places.len().saturating_sub(SAMPLES_KEPT)].offset;
                now.verified = (now.places.last() == sampled.places.last()).then_some(modified);
                now.places.retain(|place| place.offset >= kept_from);
                None
            }
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                segments.remove(&segment);
                Some(Error::damaged(&path_of(&self.dir, segment), "another program has written to it"))
            }
            Err(_) => None,
        }
    }
}
