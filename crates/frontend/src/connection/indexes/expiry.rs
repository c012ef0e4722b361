//! Deletes a temporary index that has been idle, and then its documents.
//!
//! The index goes first, so no query sees a part of the documents. They are watched from before the last check of the
//! timeout, so a document that a client writes after that check survives.

use std::time::Duration;

use proxy::queue::Effect;
use proxy::watch::Watch;
use resp::Value;
use slot::Slot;

use super::{CHANGED, DELETED_KEYS, Step, elements, error, field, plan_query, value_of};
use crate::connection::Connection;

/// The most results of one FT.SEARCH.
const DOCUMENTS_MAX: usize = 1_000_000;

impl Connection {
    /// Expires a temporary index, if it has been idle on all shards. Otherwise returns how long it still has.
    pub(crate) async fn expire_index(&mut self, index: &[u8]) -> Step<Duration> {
        let left = self.time_left(index).await?;
        if !left.is_zero() {
            return Ok(left);
        }
        let watches = self.watch_documents(index).await?;
        let left = self.time_left(index).await?;
        if left.is_zero() {
            self.change_catalog(&[b"FT.DROPINDEX", index]).await?;
            self.delete_unchanged(watches).await.map_err(|why| {
                let why = String::from_utf8_lossy(&why[1..]);
                error(format!("ERR the index is gone, but some of its documents remain: {}", why.trim_end()))
            })?;
        }
        Ok(left)
    }

    async fn time_left(&mut self, index: &[u8]) -> Step<Duration> {
        let info = value_of(self.session.call_shards(&[b"FT.INFO", index], plan_query, Effect::None).await)?;
        match info.as_array().and_then(|fields| field(fields, b"expires_in_ms")) {
            Some(Value::Integer(left_ms)) => Ok(Duration::from_millis(left_ms.unsigned_abs())),
            _ => Err(error(CHANGED)),
        }
    }

    /// Watches all documents, in batches.
    async fn watch_documents(&mut self, index: &[u8]) -> Step<Vec<Watch>> {
        if self.list_documents(index, 0).await?.1 > DOCUMENTS_MAX {
            return Err(error(format!("ERR it has more than {DOCUMENTS_MAX} documents: drop it with FT.DROPINDEX")));
        }
        let (found, _) = self.list_documents(index, DOCUMENTS_MAX).await?;
        let mut keys: Vec<&[u8]> = elements(&found).collect();
        // Most batches are then on one shard.
        keys.sort_by_cached_key(|key| Slot::of_key(key));
        let mut watches = Vec::new();
        for batch in keys.chunks(DELETED_KEYS) {
            watches.push(self.session.watch_on_shards(batch).await?);
        }
        Ok(watches)
    }

    /// Returns a reply with at most `count` keys, and the number of all documents.
    async fn list_documents(&mut self, index: &[u8], count: usize) -> Step<(Value, usize)> {
        let count = count.to_string();
        let options = [&b"NOCONTENT"[..], b"_NOTOUCH", b"TIMEOUT", b"0", b"LIMIT", b"0", count.as_bytes()];
        let search = [&[b"FT.SEARCH", index, b"*"][..], &options].concat();
        let found = value_of(self.session.call_shards(&search, plan_query, Effect::None).await)?;
        let Some(&Value::Integer(total)) = found.as_array().and_then(<[Value]>::first) else {
            return Err(error(CHANGED));
        };
        Ok((found, usize::try_from(total).unwrap_or(usize::MAX)))
    }

    /// Deletes the keys that have not changed. A batch with a changed key is tried again in halves.
    async fn delete_unchanged(&mut self, mut watches: Vec<Watch>) -> Step {
        while let Some(watch) = watches.pop() {
            if value_of(self.session.delete_unless_changed(watch.clone()).await)?.as_array().is_none() {
                watches.extend(watch.halves().into_iter().flatten());
            }
        }
        Ok(())
    }
}
