//! Notices that another program has truncated sled's file.
//!
//! sled shortens that file too, and its next write hides a truncation, because it extends the file at the old offset.
//! So the thread `sled` looks between its jobs and while it waits, for signs that sled does not leave:
//!
//! | the file | sled itself |
//! | --- | --- |
//! | has shrunk to the middle of a segment | removes whole segments |
//! | has shrunk while nothing was written | frees segments when it writes |
//! | has grown, and has zeros at its former end | begins each segment with a header, and leaves no gap |
//!
//! A sign is no proof, so it only starts a trial (trial.rs). A trial each time that the file shrinks would cost too much.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant, SystemTime};

use crate::keys::SEGMENT_BYTES;

/// sled frees no segment after this long without a write. It writes by itself every 500 ms, while it has work.
const QUIET_AFTER: Duration = Duration::from_millis(1500);
/// How many bytes are read at the end of the file. A segment's header has as many.
const SAMPLE_BYTES: usize = 20;

/// Compares sled's file with the last look at it.
pub(crate) struct TruncationWatch {
    /// `None` if the next look has nothing to compare with.
    length: Option<u64>,
    /// Whether the last bytes were other than zeros, with which sled pads a segment.
    has_tail: bool,
    modified: Option<SystemTime>,
    /// When sled last had a job, or wrote by itself.
    active_at: Instant,
}

impl TruncationWatch {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { length: None, has_tail: false, modified: None, active_at: now }
    }

    /// Records that sled has done a job of this size. A large one may have removed segments and written them again.
    pub(crate) const fn record_job(&mut self, bytes: usize, now: Instant) {
        self.active_at = now;
        if bytes >= SEGMENT_BYTES {
            self.length = None;
        }
    }

    /// Whether the file shows a sign of a truncation since the last call.
    pub(crate) fn has_sign(&mut self, file: &File, now: Instant) -> io::Result<bool> {
        let metadata = file.metadata()?;
        let was_quiet = now - self.active_at >= QUIET_AFTER;
        if self.modified.replace(metadata.modified()?) != self.modified {
            self.active_at = now;
        }
        let length = metadata.len();
        let before = self.length.replace(length);
        if before == Some(length) {
            return Ok(false);
        }
        let had_tail = std::mem::replace(&mut self.has_tail, has_data_before(file, length)?);
        let Some(before) = before else { return Ok(false) };
        Ok(match length < before {
            true => was_quiet || !is_boundary(length),
            false if is_boundary(before) => !has_data_before(file, before + SAMPLE_BYTES as u64)?,
            false => had_tail && !has_data_before(file, before)?,
        })
    }
}

const fn is_boundary(offset: u64) -> bool {
    offset.is_multiple_of(SEGMENT_BYTES as u64)
}

fn has_data_before(file: &File, end: u64) -> io::Result<bool> {
    let mut sample = [0; SAMPLE_BYTES];
    let count = file.read_at(&mut sample, end.saturating_sub(SAMPLE_BYTES as u64))?;
    Ok(sample[..count].iter().any(|byte| *byte != 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reserve::now;
    use crate::tests::TestDir;

    const SEGMENT: u64 = SEGMENT_BYTES as u64;
    const END: u64 = 2 * SEGMENT + 1000;

    /// Looks at a file of [`END`] bytes after each step. A step may shorten the file, and then write at an offset.
    fn signs(pause: Duration, steps: &[(Option<u64>, Option<u64>)]) -> Vec<bool> {
        let dir = TestDir::new();
        std::fs::create_dir_all(dir.data()).unwrap();
        let file = File::create_new(dir.data().join("db")).unwrap();
        file.write_all_at(&vec![1; usize::try_from(END).unwrap()], 0).unwrap();
        let began = now();
        let mut watch = TruncationWatch::new(began);
        assert!(!watch.has_sign(&file, began).unwrap());
        let step = |(length, offset): &(Option<u64>, Option<u64>)| {
            length.iter().for_each(|length| file.set_len(*length).unwrap());
            offset.iter().for_each(|offset| file.write_all_at(&[1; 100], *offset).unwrap());
            watch.has_sign(&file, began + pause).unwrap()
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn sled_may_append_and_remove_whole_segments() {
        let steps = [(None, Some(END)), (Some(SEGMENT), None), (None, Some(SEGMENT))];
        assert_eq!(signs(Duration::ZERO, &steps), [false; 3]);
    }

    #[test]
    fn a_truncation_shows_before_and_after_the_next_write() {
        assert_eq!(signs(Duration::ZERO, &[(Some(END - 1), None)]), [true]);
        assert_eq!(signs(QUIET_AFTER, &[(Some(SEGMENT), None)]), [true]);
        assert_eq!(signs(Duration::ZERO, &[(Some(SEGMENT), None), (None, Some(END))]), [false, true]);
        assert_eq!(signs(Duration::ZERO, &[(Some(SEGMENT), Some(END))]), [true]);
    }
}
