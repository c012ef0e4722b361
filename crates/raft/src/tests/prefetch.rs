//! openraft collects the entries that it is about to apply. They take little memory, however many and long they are.

use bytes::Bytes;
use futures_util::TryStreamExt;
use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::bindings::entry::Entry;
use crate::bindings::log::Log;
use crate::bindings::types::raft_log_id;
use crate::erased::DynLogStore;
use crate::ids::{GroupId, LogId};
use crate::log_store::{LogChange, LogStore, StoredEntry};
use crate::memory::MemoryLogStore;

#[tokio::test]
async fn prefetched_entries_are_bounded_and_apply_gets_them_whole() {
    for (count, length, held_bytes_max) in [(100, 1 << 20, 0), (4000, 10_000, 17 << 20)] {
        let id = |index| LogId { term: 1, index };
        let stored = |index| StoredEntry { id: id(index), bytes: Bytes::from(vec![(index % 200) as u8; length]) };
        let store = MemoryLogStore::new();
        store.submit(GroupId(1), LogChange::Append((0..count).map(stored).collect()), Box::new(|done| done.unwrap()));
        let mut log = Log::open(DynLogStore::new(store), GroupId(1), 1 << 20).await.unwrap();
        log.save_committed(Some(raft_log_id(id(count - 1)))).await.unwrap();

        let prefetched: Vec<Entry> = log.entries_stream(0..count).await.try_collect().await.unwrap();
        assert_eq!(prefetched.len() as u64, count);
        assert!(prefetched.iter().map(|entry| entry.body.0.len()).sum::<usize>() <= held_bytes_max);
        let mut ahead = Vec::new().into_iter();
        for (index, entry) in (0..).zip(prefetched) {
            let whole = if entry.is_stub { log.complete(&entry, &mut ahead).await.unwrap() } else { entry };
            assert!(whole.to_stored() == stored(index), "entry {index}");
        }
    }
}
