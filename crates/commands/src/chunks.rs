//! How many chunks of a list or stream a call may visit. Each of them may be cold.

use resp::Arguments;

use crate::{Flags, Spec, popped_count_max, pops};

/// About how many chunks a call visits at most, if its keys are lists or streams; `usize::MAX` if it may visit all.
pub fn chunk_count_max(spec: &Spec, arguments: Arguments<'_>) -> usize {
    match spec.is_write() {
        true if pops(spec) => popped_count_max(spec, arguments),
        true => (spec.chunks)(arguments),
        false if spec.flags.contains(Flags::FAST) => 0,
        false => usize::MAX,
    }
}
