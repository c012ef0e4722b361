//! Evaluates an entry that replaces the function libraries. The leader runs the code of each new library, and adds the
//! manifests to the entry. So a follower or a restart runs that code only if a client calls one of its functions.

use bytes::Bytes;
use resp::ArgumentRanges;
use scripting::Manifests;

use super::STAGED;
use crate::entry::{self, EFFECTS_FORMAT, Header, Reader};
use crate::scripts::Functions;

/// Returns the entry with manifests; `None` if it has no libraries that load.
pub(super) fn with_manifests(staged: &[u8], known: &Functions) -> Option<Bytes> {
    let mut ranges = ArgumentRanges::default();
    let (header, mut reader) = Reader::open(staged, &mut ranges).expect(STAGED);
    let words = reader.array().expect(STAGED);
    let payload = words.get(1)?;
    let codes = Some(rdb::Definitions::restore(payload).ok()?.libraries).filter(|codes| !codes.is_empty())?;
    let manifests = Manifests::encode(&known.reload_libraries(&codes, &Manifests::default()).ok()?);
    let mut bytes = vec![0; entry::HEADER_BYTES];
    resp::write_command(&mut bytes, [words.name(), payload, &manifests]);
    entry::seal(&mut bytes, Header { version: EFFECTS_FORMAT, ..header });
    Some(bytes.into())
}
