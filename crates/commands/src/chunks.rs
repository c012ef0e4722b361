//! How many chunks of a list or stream a call may visit. Each of them may be cold.

use resp::Arguments;

use crate::{Flags, Spec, popped_count_max, pops};

/// The rule of a row for [`chunk_count_max`].
pub(crate) type ChunkRule = fn(Arguments<'_>) -> usize;

/// The rule of a write that touches one chunk, or the two ends.
pub(crate) const FEW_CHUNKS: ChunkRule = |_| 0;
pub(crate) const ALL_CHUNKS: ChunkRule = |_| usize::MAX;
pub(crate) const CHUNK_PER_ARGUMENT: ChunkRule = |arguments| arguments.len();

/// XADD and XTRIM read the chunks that they trim only for DELREF and ACKED.
pub(crate) const TRIMMED_CHUNKS: ChunkRule = |arguments| {
    /// The options of XADD end before this argument, unless one is repeated.
    const OPTIONS_END: usize = 12;
    let has = |options: [&str; 2]| {
        let mut words = arguments.between(2..arguments.len().min(OPTIONS_END));
        words.any(|word| options.iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes())))
    };
    if has(["DELREF", "ACKED"]) && has(["MAXLEN", "MINID"]) { usize::MAX } else { 0 }
};

/// About how many chunks a call visits at most, if its keys are lists or streams; `usize::MAX` if it may visit all.
pub fn chunk_count_max(spec: &Spec, arguments: Arguments<'_>) -> usize {
    match spec.is_write() {
        true if pops(spec) => popped_count_max(spec, arguments),
        true => (spec.chunks)(arguments),
        false if spec.flags.contains(Flags::FAST) => 0,
        false => usize::MAX,
    }
}
