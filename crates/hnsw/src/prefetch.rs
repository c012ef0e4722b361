//! Loads vectors into the processor's cache. Safe Rust has no prefetch instruction, so this reads them.

const CACHE_LINE_BYTES: usize = 64;
/// The processor's own prefetcher loads the rest of a longer vector.
const PREFETCHED_BYTES_MAX: usize = 2048;

/// Reads a byte of each cache line of some vectors of equal length, so that the waits for memory overlap.
///
/// It reads the first line of each vector, then the second of each, and so on. That is much faster than reading one
/// vector after the other.
#[inline]
pub fn prefetch<'a>(vectors: impl Iterator<Item = &'a [u8]> + Clone) {
    let len = vectors.clone().next().map_or(0, <[u8]>::len).min(PREFETCHED_BYTES_MAX);
    let mut bits = 0;
    for offset in (0..len).step_by(CACHE_LINE_BYTES) {
        bits = vectors.clone().fold(bits, |bits, bytes| bits ^ bytes[offset]);
    }
    // A vector need not begin at the start of a line, so its end may lie in one more.
    if let Some(last) = len.checked_sub(1) {
        std::hint::black_box(vectors.fold(bits, |bits, bytes| bits ^ bytes[last]));
    }
}
