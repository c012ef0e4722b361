//! Receives the RDB file of a full sync, and decides whether a source can afford to send one.

use crate::remote::info::InfoFields;
use crate::remote::link::{Failure, Link};

/// The length of the mark that ends a diskless transfer.
const MARK_BYTES: usize = 40;

/// The rest of an RDB file that a master is sending.
pub(crate) enum Transfer {
    /// This many bytes are left.
    Sized(u64),
    /// A diskless transfer, which ends with `mark`. The bytes in `held` may be the beginning of the mark.
    Marked { mark: Vec<u8>, held: Vec<u8> },
}

impl Transfer {
    /// Reads the line that precedes the file.
    pub(crate) fn begin(link: &mut Link) -> Result<Self, String> {
        let line = link.line()?;
        if let Some(mark) = line.strip_prefix("$EOF:").filter(|mark| mark.len() == MARK_BYTES) {
            return Ok(Self::Marked { mark: mark.into(), held: Vec::new() });
        }
        let length = line.strip_prefix('$').and_then(|length| length.parse().ok());
        length.map(Self::Sized).ok_or_else(|| format!("{} sends no data: {line}", link.address()))
    }

    /// Reads the next bytes of the file; `None` at its end.
    pub(crate) fn read(&mut self, link: &mut Link) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::Sized(0) => Ok(None),
            Self::Sized(left) => link.bytes(*left).inspect(|bytes| *left -= bytes.len() as u64).map(Some),
            Self::Marked { mark, held } => {
                let mut bytes = std::mem::take(held);
                bytes.extend(link.bytes(u64::MAX)?);
                // The master sends nothing after the mark until the replica has acknowledged the file.
                *held = bytes.split_off(bytes.len().saturating_sub(MARK_BYTES));
                if held == mark {
                    *self = Self::Sized(0);
                }
                Ok(Some(bytes))
            }
        }
    }
}

/// Fails if a full sync could make the source refuse its clients' writes. Without `repl-diskless-sync` the source
/// writes a `dump.rdb` first, and answers `-MISCONF` if that fails.
pub(crate) fn check_harmless(link: &mut Link) -> Result<(), String> {
    let info = InfoFields::ask(link, "default")?;
    let has_saved =
        info.number("rdb_last_bgsave_time_sec").is_some() && info.field("rdb_last_bgsave_status") == Some("ok");
    if has_saved || info.field("cairn_version").is_some() {
        return Ok(());
    }
    let mut setting = |name: &str| match link.call(&[b"CONFIG", b"GET", name.as_bytes()]) {
        Ok(reply) => Ok(link.texts(&reply)?.into_iter().nth(1)),
        Err(Failure::Refused(_)) => Ok(None),
        Err(Failure::Lost(why)) => Err(why),
    };
    let is_harmless = setting("repl-diskless-sync")?.is_some_and(|value| value == b"yes")
        || setting("save")?.is_some_and(|value| value.is_empty())
        || setting("stop-writes-on-bgsave-error")?.is_some_and(|value| value == b"no");
    is_harmless.then_some(()).ok_or_else(|| {
        format!(
            "{} might refuse writes if it could not save a dump.rdb for PSYNC: let a BGSAVE succeed there, or set \
             repl-diskless-sync yes and allow CONFIG GET",
            link.address()
        )
    })
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io::{self, Read, Write};

    use super::*;

    /// A connection that delivers its bytes in pieces of one size.
    struct Pieces(VecDeque<u8>, u64);

    impl Read for Pieces {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            Read::take(&mut self.0, self.1).read(buffer)
        }
    }

    impl Write for Pieces {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_file_arrives_whole_however_its_mark_is_split() {
        let mark = "0123456789".repeat(4);
        let file = format!("REDIS{}.", &mark[..39]);
        for sent in [format!("\n\n$EOF:{mark}\r\n{file}{mark}"), format!("${}\r\n{file}*1", file.len())] {
            for size in 1..150 {
                let sent = sent.clone();
                let mut link =
                    Link::open(&move |_| Ok(Box::new(Pieces(sent.bytes().collect(), size))), "", "", b"").unwrap();
                let mut transfer = Transfer::begin(&mut link).unwrap();
                let received: Vec<u8> = std::iter::from_fn(|| transfer.read(&mut link).unwrap()).flatten().collect();
                assert_eq!(received, file.as_bytes(), "{size}");
            }
        }
    }
}
