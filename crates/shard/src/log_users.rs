//! Reads the ACL users from the snapshot and the log of a replica that is not open.

use std::io;

use bytes::Bytes;
use raft::{GroupId, LogStore};
use resp::ArgumentRanges;

use crate::entry::{EntryKind, Reader};
use crate::snapshot::read_head;
use crate::state::users::SharedUsers;

const READ_BYTES: usize = 4 << 20;

/// The newest users in their stored form, whether they are committed or not. `None` if no command has changed them.
///
/// # Errors
/// If the snapshot or the log cannot be read.
pub async fn logged_users(store: &impl LogStore, group: GroupId) -> io::Result<Option<Bytes>> {
    let (mut users, mut next) = match store.newest_snapshot(group)? {
        Some((meta, chunks)) => (read_head(chunks).await?.settings.users, meta.last.index + 1),
        None => (SharedUsers::default(), 0),
    };
    let end = store.load(group)?.last.map_or(0, |last| last.index + 1);
    while next < end {
        let entries = store.read(group, next, end, READ_BYTES).await?;
        if entries.is_empty() {
            return Err(io::Error::other(format!("entry {next} is missing in the log of shard {group}")));
        }
        next += entries.len() as u64;
        for logged in entries.iter().filter_map(|entry| users_in(&entry.bytes)) {
            if logged.version > users.version {
                users = logged;
            }
        }
    }
    Ok((users.version > 0).then_some(users.payload))
}

fn users_in(payload: &[u8]) -> Option<SharedUsers> {
    let mut ranges = ArgumentRanges::default();
    let (header, mut reader) = Reader::open(payload, &mut ranges).ok()?;
    (header.kind == EntryKind::Users).then(|| SharedUsers::parse(reader.array().ok()?))?
}
