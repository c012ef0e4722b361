//! Reads the search indexes of a running server, and creates indexes in the target.
//!
//! Cairn returns its definitions with SHARDCOPY INDEXES. Redis has no such command, and its FT.INFO omits options. So
//! its definitions come from the beginning of the RDB file that it sends to a replica.

use search::Catalog;

use crate::changes::ReplicationStream;
use crate::error::CopyError;
use crate::indexes::Indexes;
use crate::remote::layout::Endpoint;
use crate::remote::link::{Failure, Link};
use crate::remote::target::Target;
use crate::remote::writer::ExistingKeyPolicy;

/// Reads the indexes of one master of the source. If the master does not say whether it has any, adds a line to
/// `left_out`.
pub(crate) fn read(link: &mut Link, endpoint: &Endpoint, left_out: &mut Vec<String>) -> Result<Indexes, CopyError> {
    let listed = list(link);
    if listed.as_ref().is_ok_and(Vec::is_empty) {
        return Ok(Indexes::default());
    }
    match (read_catalog(link), listed) {
        (Ok(catalog), _) => Ok(Indexes::new(catalog)),
        (Err(Failure::Lost(why)), _) | (_, Err(Failure::Lost(why))) => Err(CopyError::Lost(why)),
        (_, Err(Failure::Refused(why))) => {
            left_out.push(format!("search indexes, if there are any: {} refuses FT._LIST: {why}", link.address()));
            Ok(Indexes::default())
        }
        (_, Ok(names)) => read_from_file(endpoint.open(link.address()).map_err(|why| why.to_string())?, &names),
    }
}

/// Reads the indexes from a server's RDB file. Refuses those among `names` that cannot be read.
fn read_from_file(link: Link, names: &[Vec<u8>]) -> Result<Indexes, CopyError> {
    let (mut indexes, why) = match ReplicationStream::open(link) {
        Ok(stream) => (stream.read_only_indexes()?, "its RDB file has no definition in a known format".to_owned()),
        Err(why) => (Indexes::default(), format!("its definition cannot be read, because {why}")),
    };
    names.iter().for_each(|name| indexes.refuse_if_unread(name, why.trim_end_matches('.')));
    Ok(indexes)
}

/// Lists the names of a server's indexes.
fn list(link: &mut Link) -> Result<Vec<Vec<u8>>, Failure> {
    match link.call(&[b"FT._LIST"]) {
        // Only a server with the search module knows this command.
        Err(Failure::Refused(why)) if why.to_ascii_lowercase().contains("unknown command") => Ok(Vec::new()),
        reply => link.texts(&reply?).map_err(Failure::from),
    }
}

fn read_catalog(link: &mut Link) -> Result<Catalog, Failure> {
    let reply = link.call(&[b"SHARDCOPY", b"INDEXES"])?;
    let loaded = Catalog::load(&link.texts(&reply)?);
    loaded.map_err(|why| Failure::Lost(format!("the search indexes of {} cannot be read: {why}", link.address())))
}

/// Returns the commands that give the target the indexes in `source`. Changes nothing. `earlier` is what this copy has
/// created before; it may be altered or dropped. Adds a line to `left_out` for each conflict that the target wins.
pub(crate) fn plan(
    target: &mut Target<'_>,
    (source, earlier): (&Catalog, &Catalog),
    existing: ExistingKeyPolicy,
    left_out: &mut Vec<String>,
) -> Result<Vec<Vec<u8>>, CopyError> {
    if source == earlier {
        return Ok(Vec::new());
    }
    let link = target.any_link()?;
    let (read, address) = (read_catalog(link), link.address().to_owned());
    let present = match read {
        Ok(present) => present,
        Err(Failure::Refused(_)) if list(link).is_ok_and(|names| names.iter().eq(earlier.names())) => earlier.clone(),
        Err(why) => {
            return Err(format!("the search indexes of {address} cannot be compared with the source's: {why}").into());
        }
    };
    let mut kept = present.clone();
    kept.forget_changes(earlier, source);
    let names = kept.conflicts(source).map(<[u8]>::escape_ascii);
    let of_names =
        names.map(|name| format!("the search index or alias {name}: {address} has another definition of it"));
    let of_dialect = kept.has_dialect_conflict(source).then(|| format!("DEFAULT_DIALECT: {address} has another one"));
    for conflict in of_names.chain(of_dialect) {
        match existing {
            ExistingKeyPolicy::Refuse => return Err(format!("cannot copy {conflict}. --replace replaces it").into()),
            ExistingKeyPolicy::Keep => left_out.push(conflict),
            ExistingKeyPolicy::Replace => (),
        }
    }
    let wanted = if existing == ExistingKeyPolicy::Keep { kept.with_new(source) } else { kept.with(source) };
    Ok(wanted.commands_since(&present))
}

/// Runs the result of [`plan`]. The masters of a cluster share their indexes, so one of them gets the commands.
pub(crate) fn write(target: &mut Target<'_>, commands: &[Vec<u8>]) -> Result<(), CopyError> {
    let mut ranges = resp::ArgumentRanges::default();
    commands.iter().try_for_each(|raw| {
        let words: Vec<&[u8]> = resp::parse_stored(raw, &mut ranges).expect("a catalog wrote it").iter().collect();
        target.run_once(&words).map_err(|why| {
            let (address, command) = (&target.endpoint.address, words[..2].join(&b' '));
            format!("{address} refuses {}: {why}", command.escape_ascii()).into()
        })
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::{self, Read, Write};

    use super::*;

    /// A mock server that ignores its input, sends these bytes, and closes.
    struct Canned(&'static [u8]);

    impl Read for Canned {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(buffer)
        }
    }

    impl Write for Canned {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn only_an_unknown_command_means_that_there_are_no_indexes() {
        let indexes = |reply: &'static str| {
            let connect = move |_: &str| Ok(Box::new(Canned(reply.as_bytes())) as Box<dyn crate::Stream>);
            list(&mut Link::open(&connect, "source", "", b"").unwrap())
        };
        assert_eq!(indexes("-ERR unknown command 'FT._LIST', with args beginning with: \r\n"), Ok(Vec::new()));
        assert_eq!(indexes("*1\r\n+books\r\n").unwrap(), [b"books"]);
        assert_eq!(indexes("-NOPERM no\r\n"), Err(Failure::Refused("NOPERM no".to_owned())));
        assert_matches!([indexes(""), indexes(":1\r\n")], [Err(Failure::Lost(_)), Err(Failure::Lost(_))]);
    }
}
