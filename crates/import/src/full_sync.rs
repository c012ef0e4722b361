//! Receives the RDB file of a full sync, and decides whether a source can afford to send one.

use psync::{Delimiter, MARK_BYTES};

use crate::error::CopyError;
use crate::remote::info::InfoFields;
use crate::remote::link::{Failure, Link};

/// A full cache may evict this fraction of its memory for the backlog.
const EVICTED_DIVISOR: u64 = 100;

/// The rest of an RDB file that a master is sending.
pub(crate) struct Transfer {
    rest: Delimiter,
    /// The last bytes of a diskless transfer, which may be the beginning of the mark.
    held: Vec<u8>,
}

impl Transfer {
    /// Reads the line that precedes the file.
    pub(crate) fn begin(link: &mut Link) -> Result<Self, CopyError> {
        let line = link.line()?;
        let rest = Delimiter::parse(&line).ok_or_else(|| format!("{} sends no data: {line}", link.address()))?;
        Ok(Self { rest, held: Vec::new() })
    }

    /// Reads the next bytes of the file; `None` at its end.
    pub(crate) fn read(&mut self, link: &mut Link) -> Result<Option<Vec<u8>>, CopyError> {
        match &mut self.rest {
            Delimiter::Length(0) => Ok(None),
            Delimiter::Length(left) => link.bytes(*left).inspect(|bytes| *left -= bytes.len() as u64).map(Some),
            Delimiter::Mark(mark) => {
                let mut bytes = std::mem::take(&mut self.held);
                bytes.extend(link.bytes(u64::MAX)?);
                // The master sends nothing after the mark until the replica has acknowledged the file.
                self.held = bytes.split_off(bytes.len().saturating_sub(MARK_BYTES));
                if self.held == *mark {
                    self.rest = Delimiter::Length(0);
                }
                Ok(Some(bytes))
            }
        }
    }
}

/// Fails if PSYNC could make the source refuse its clients' writes, or evict their keys, or if it would miss
/// writes.
pub(crate) fn check_harmless(link: &mut Link) -> Result<(), CopyError> {
    let info = InfoFields::ask(link, "default")?;
    if info.field("cairn_version").is_some() {
        return Ok(());
    }
    if info.field("slave_read_only") == Some("0") {
        return Err(format!("{} is a writable replica, whose own writes are not in its stream", link.address()).into());
    }
    if !has_memory_for_backlog(&info) {
        return Err(format!(
            "{} has no room below maxmemory for the backlog that PSYNC needs: lower repl-backlog-size there",
            link.address()
        )
        .into());
    }
    check_saving(link)
}

/// The first replica makes a server fill its replication backlog, which counts towards `maxmemory`.
fn has_memory_for_backlog(info: &InfoFields) -> bool {
    let number = |name| info.number(name).unwrap_or(0);
    // A backlog that exists fills without another replica too.
    number("repl_backlog_active") > 0 || spare_bytes(info).is_none_or(|spare| number("repl_backlog_size") <= spare)
}

/// How much memory a copy may take at the source; `None` without `maxmemory`.
pub(crate) fn spare_bytes(info: &InfoFields) -> Option<u64> {
    let number = |name| info.number(name).unwrap_or(0);
    let limit = info.number("maxmemory").filter(|limit| *limit > 0)?;
    let counted = number("used_memory").saturating_sub(number("mem_not_counted_for_evict"));
    let evicts = info.field("maxmemory_policy") != Some("noeviction");
    Some(limit.saturating_sub(counted).max(if evicts { limit / EVICTED_DIVISOR } else { 0 }))
}

/// Without `repl-diskless-sync` the source writes a `dump.rdb` first, and answers `-MISCONF` if that fails. An earlier
/// save does not prove that the next one succeeds.
fn check_saving(link: &mut Link) -> Result<(), CopyError> {
    for (name, harmless) in [("repl-diskless-sync", "yes"), ("save", ""), ("stop-writes-on-bgsave-error", "no")] {
        let setting = match link.call(&[b"CONFIG", b"GET", name.as_bytes()]) {
            Ok(reply) => link.texts(&reply)?,
            Err(Failure::Refused(_)) => break,
            Err(Failure::Lost(why)) => return Err(CopyError::Lost(why)),
        };
        if setting.get(1).is_some_and(|value| value == harmless.as_bytes()) {
            return Ok(());
        }
    }
    Err(format!(
        "{} might refuse writes if it could not save a dump.rdb for PSYNC: set repl-diskless-sync yes there, and allow \
         CONFIG GET",
        link.address()
    )
    .into())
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
    fn an_earlier_save_allows_no_psync_even_for_search_indexes() {
        let info = "rdb_last_bgsave_time_sec:0\r\nrdb_last_bgsave_status:ok\r\n";
        let setting = |value: &str| format!("*2\r\n+name\r\n+{value}\r\n");
        let settings = ["no", "3600 1", "yes"].map(setting).concat();
        let sent = format!("${}\r\n{info}\r\n{settings}*1\r\n+an-index\r\n", info.len());
        let mut link = Link::open(&move |_| Ok(Box::new(Pieces(sent.bytes().collect(), 1))), "", "", b"").unwrap();
        assert!(check_harmless(&mut link).unwrap_err().to_string().contains("set repl-diskless-sync yes"));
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
