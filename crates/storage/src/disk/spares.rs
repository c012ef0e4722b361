//! Decides how many unused segments the journal keeps.
//!
//! A log grows until its snapshot and is then purged, so it soon needs its segments again. Overwriting one is cheaper
//! than creating one. A segment is removed when the log has not needed it for a while, or when the disk needs the space.

use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use crate::files;
use crate::journal::Journal;

/// A record may pin a segment only while this many are not pinned. Two then remain, between which the journal can
/// alternate on a full disk.
pub(super) const UNPINNED_MIN: usize = 3;

/// A spare segment is removed when it was not needed for this time.
const UNUSED_FOR: Duration = Duration::from_secs(60);

/// Spare segments may take at most `1 / FREE_SHARE` of the space that is free.
const FREE_SHARE: u64 = 8;

/// The pause between two checks, and after a removal. Syncs wait while the file system frees blocks.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const REMOVE_EVERY: Duration = Duration::from_millis(10);

/// The record of how many spare segments the journal has had.
#[derive(Default)]
pub(super) struct Spares {
    /// When [`Spares::trim`] has work next; `None` if there is no spare segment.
    pub(super) due: Option<Instant>,
    /// Whether a segment may have become reusable since the last check.
    pub(super) has_changed: bool,
    period_end: Option<Instant>,
    /// The fewest spare segments at any moment of this period.
    fewest_count: usize,
    /// How many segments were spare for all of the last period, and still exist.
    unused_count: usize,
}

impl Spares {
    /// Shrinks or removes at most one segment. Returns the open file of a removed one.
    pub(super) fn trim(&mut self, journal: &mut Journal, now: Instant) -> io::Result<Option<File>> {
        let count = journal.segments.unpinned_count().saturating_sub(UNPINNED_MIN);
        (self.fewest_count, self.unused_count) = (self.fewest_count.min(count), self.unused_count.min(count));
        if !std::mem::take(&mut self.has_changed) && self.due.is_none_or(|due| now < due) {
            return Ok(None);
        }
        if self.period_end.is_none_or(|end| end <= now) {
            (self.unused_count, self.fewest_count) = (self.fewest_count, count);
            self.period_end = Some(now + UNUSED_FOR);
        }
        self.due = Some(now + REMOVE_EVERY);
        if journal.shrink_segment()? {
            return Ok(None);
        }
        let bytes = count as u64 * journal.file_bytes();
        if count > 0
            && (self.unused_count > 0 || files::free_bytes(journal.dir()).is_ok_and(|free| FREE_SHARE * bytes > free))
            && let Some(file) = journal.remove_segment()?
        {
            self.unused_count = self.unused_count.saturating_sub(1);
            self.fewest_count = self.fewest_count.saturating_sub(1);
            return Ok(Some(file));
        }
        self.due = (count > 0).then_some(now + CHECK_EVERY);
        Ok(None)
    }
}
