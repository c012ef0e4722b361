//! Copies the scripts of SCRIPT LOAD from the source of a slot migration to its target. So a master that gets its first
//! slots knows the scripts that clients have loaded before.
//!
//! The target proposes ordinary SCRIPT LOAD commands. A failure does not stop the migration, because clients load a
//! script again after `-NOSCRIPT`.
//!
//! ```text
//! chunk:  u32 length | script | u32 length | script ...
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use raft::{Clock, GroupId};
use shard::{Data, SCRIPTS_FORMAT};

use crate::control_plane::ControlPlane;
use crate::peer::messages::Answer;
use crate::peer::request::extra_time_for;

/// The size of a chunk, unless one script is longer.
const CHUNK_BYTES: usize = 256 << 10;
/// How long the scripts of a chunk may take to be applied.
const APPLIED_WITHIN: Duration = Duration::from_secs(1);

/// Takes the scripts of the next chunk from `scripts`, and encodes them. `None` if no script is left.
pub(crate) fn next_chunk(scripts: &mut Vec<Bytes>) -> Option<Bytes> {
    let mut chunk = Vec::new();
    while chunk.len() < CHUNK_BYTES
        && let Some(script) = scripts.pop()
    {
        chunk.put_u32(u32::try_from(script.len()).expect("SCRIPT LOAD accepts 64 MiB in all"));
        chunk.put_slice(&script);
    }
    (!chunk.is_empty()).then(|| chunk.into())
}

fn decode(mut chunk: Bytes) -> Option<BTreeSet<Bytes>> {
    let mut scripts = BTreeSet::new();
    while !chunk.is_empty() {
        let length = usize::try_from(chunk.try_get_u32().ok()?).ok().filter(|length| *length <= chunk.len())?;
        scripts.insert(chunk.split_to(length));
    }
    Some(scripts)
}

/// Loads the scripts of a chunk into a shard, if this node leads the shard.
pub(crate) async fn load_scripts(node: &ControlPlane, group: GroupId, chunk: Bytes) -> Answer {
    let is_ready =
        |replica: &std::sync::Arc<shard::Replica>| replica.leads() && replica.shard.formats.allows(SCRIPTS_FORMAT);
    let Some(replica) = node.replica_of(group).filter(is_ready) else { return Answer::NotNow };
    let within = APPLIED_WITHIN + extra_time_for(chunk.len());
    let Some(mut missing) = decode(chunk) else {
        return Answer::Refused("scripts that this version cannot read".to_owned());
    };
    match replica.shard.data.read_within(within).await {
        Some(data) => data.scripts.table.loaded().for_each(|script| drop(missing.take(script))),
        None => return Answer::NotNow,
    }
    if missing.is_empty() {
        return Answer::Accepted(None);
    }
    if !replica.shard.batches.propose_scripts(missing.iter().map(|script| &script[..]), node.clock.monotonic_ns()) {
        return Answer::NotNow;
    }
    let has_all =
        |data: &Data| data.scripts.table.loaded().filter(|script| missing.contains(*script)).count() == missing.len();
    match tokio::time::timeout(within, replica.shard.until(has_all)).await {
        Ok(()) => Answer::Accepted(None),
        Err(_) => Answer::Refused("the scripts were not loaded in time, or its cache is full".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_travel_in_chunks() {
        let (small, large) = (Bytes::from_static(b"return 1"), Bytes::from(vec![b' '; CHUNK_BYTES]));
        let mut scripts = vec![small.clone(), Bytes::new(), large.clone()];
        let chunk = next_chunk(&mut scripts).unwrap();
        assert_eq!((decode(chunk.slice(..9)), decode(chunk)), (None, Some([large].into())));
        assert_eq!(next_chunk(&mut scripts).and_then(decode), Some([small, Bytes::new()].into()));
        assert_eq!(next_chunk(&mut scripts), None);
    }
}
