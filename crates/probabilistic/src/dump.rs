//! What the SCANDUMP and LOADCHUNK commands of both filters share.
//!
//! A dump is a header, and then the bytes of all tables in chunks. No chunk spans two tables. The cursor after the
//! header is 1, and the cursor after a chunk is 1 plus the number of bytes so far.

use crate::paged::Paged;

const CHUNK_BYTES_MAX: usize = 16 << 20;

/// The chunk that follows a cursor, and the next cursor; `None` at the end.
pub(crate) fn read_chunk<'a>(tables: impl Iterator<Item = &'a Paged<u8>>, cursor: i64) -> Option<(i64, Vec<u8>)> {
    let (_, table, offset) = locate(tables, cursor)?;
    let chunk = table.read(offset, CHUNK_BYTES_MAX);
    Some((cursor + i64::try_from(chunk.len()).expect("a chunk is small"), chunk))
}

/// Why a chunk belongs to no table.
pub(crate) enum Misplaced {
    BeforeStart,
    PastEnd,
    TooLong,
}

/// Finds the number of the table and the offset at which a chunk begins, from the cursor that follows the chunk.
pub(crate) fn place_chunk<'a>(
    tables: impl Iterator<Item = &'a Paged<u8>>,
    cursor: i64,
    chunk: &[u8],
) -> Result<(usize, usize), Misplaced> {
    let start = cursor.checked_sub_unsigned(chunk.len() as u64).filter(|start| *start >= 0 && cursor > 0);
    let (number, table, offset) = locate(tables, start.ok_or(Misplaced::BeforeStart)?).ok_or(Misplaced::PastEnd)?;
    if chunk.len() > table.len() - offset { Err(Misplaced::TooLong) } else { Ok((number, offset)) }
}

fn locate<'a>(tables: impl Iterator<Item = &'a Paged<u8>>, cursor: i64) -> Option<(usize, &'a Paged<u8>, usize)> {
    let mut offset = usize::try_from(cursor).ok()?.checked_sub(1)?;
    for (number, table) in tables.enumerate() {
        if offset < table.len() {
            return Some((number, table, offset));
        }
        offset -= table.len();
    }
    None
}

/// Takes a little-endian integer of `N` bytes from the front of a header.
pub(crate) fn take<const N: usize>(header: &mut &[u8]) -> Option<u64> {
    let mut bytes = [0; 8];
    bytes[..N].copy_from_slice(header.split_off(..N)?);
    Some(u64::from_le_bytes(bytes))
}

/// Appends the `N` low bytes of an integer to a header.
pub(crate) fn put<const N: usize>(header: &mut Vec<u8>, number: u64) {
    header.extend_from_slice(&number.to_le_bytes()[..N]);
}
