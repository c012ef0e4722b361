//! Reads replies and commands that are encoded as RESP, without decoding their values.

use bytes::Bytes;
use resp::{ArgumentRanges, ReplyEnds, parse_stored};

/// Splits consecutive encoded replies.
pub(crate) fn each(replies: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut ends, mut start) = (ReplyEnds::default(), 0);
    std::iter::from_fn(move || {
        let end = ends.next(replies)?;
        Some(&replies[std::mem::replace(&mut start, end)..end])
    })
}

/// Parses a RESP header line that has the type byte `mark` and a number. Returns the number and the bytes after the
/// line.
pub(crate) fn line(reply: &[u8], mark: u8) -> Option<(i64, &[u8])> {
    let rest = reply.strip_prefix(&[mark])?;
    let end = rest.windows(2).position(|pair| pair == b"\r\n")?;
    let number = std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?;
    Some((number, &rest[end + 2..]))
}

pub(crate) fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

/// Splits consecutive RESP arrays.
pub(crate) fn each_command(mut raw: Bytes) -> impl Iterator<Item = Bytes> {
    let mut ranges = ArgumentRanges::default();
    std::iter::from_fn(move || {
        let length = parse_stored(&raw, &mut ranges).ok()?.raw().len();
        Some(raw.split_to(length))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_and_nonsense_is_not() {
        assert_eq!(line(b":12\r\n", b':'), Some((12, &b""[..])));
        assert_eq!(line(b"*2\r\n:1\r\n", b'*'), Some((2, &b":1\r\n"[..])));
        assert_eq!(line(b":12", b':'), None);
        assert_eq!(line(b"$1\r\nk\r\n", b'*'), None);
    }
}
