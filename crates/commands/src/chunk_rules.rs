//! The rules by which a row of the command table bounds the chunks that a write visits.

use resp::Arguments;

/// The rule of a row for [`crate::chunk_count_max`].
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
