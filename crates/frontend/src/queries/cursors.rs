//! The cursors of FT.AGGREGATE, and FT.CURSOR. A cursor holds the rest of a result on the node that has merged it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use acl::User;
use commands::Cursor;
use keyspace::parse_integer;
use parking_lot::Mutex;
use raft::Clock;
use resp::{Arguments, Reply};
use shard::NodeMemory;

const CURSORS_MAX: usize = 4096;
/// The total size of the rows of all cursors.
const BYTES_MAX: usize = 1 << 30;
/// Up to this total size, cursors are opened without a check of the free memory.
const BYTES_UNCHECKED: usize = 4 << 20;
/// About how many copies of its rows a query holds.
const QUERY_COPIES: usize = 3;
const EXPIRE_EVERY: Duration = Duration::from_secs(30);

const TOO_MANY: &str =
    "SEARCH_LIMIT_OVER A node is limited to 4096 cursors with 1 GiB of rows: read cursors to their end, or delete them";

const NO_MEMORY: &str = "OOM The node has no memory for another cursor: read cursors to their end, or delete them";

const REVOKED: &str = "NOPERM This user has lost permissions for keys since it opened the cursor: run the query again";

struct OpenCursor {
    rows: Box<dyn Cursor>,
    /// Only this user may read the rows, and only while it may read their keys.
    user: Arc<User>,
    idle_ns: u64,
    expires_at_ns: u64,
}

/// The open cursors of a node, by id.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<BTreeMap<i64, OpenCursor>>);

impl Cursors {
    /// The id derives from `random`, so that the id of another node or of an earlier process finds no cursor.
    pub(crate) fn open(
        &self,
        rows: Box<dyn Cursor>,
        user: Arc<User>,
        idle_ms: u64,
        now_ns: u64,
        random: u64,
        memory: &NodeMemory,
    ) -> Result<i64, &'static str> {
        self.remove_expired(now_ns);
        let mut open = self.0.lock();
        let bytes: usize = open.values().map(|cursor| cursor.rows.allocated_bytes()).sum();
        if open.len() >= CURSORS_MAX || bytes + rows.allocated_bytes() > BYTES_MAX {
            return Err(TOO_MANY);
        }
        // Cursors take at most half of the free memory, and leave room for the next query.
        let total_bytes = bytes + rows.allocated_bytes();
        if total_bytes > BYTES_UNCHECKED
            && !memory.has_room_for_buffer(total_bytes + QUERY_COPIES * rows.allocated_bytes())
        {
            return Err(NO_MEMORY);
        }
        // Some clients hold the id in a double.
        let id = ((random >> 12).cast_signed() + 1..).find(|id| !open.contains_key(id)).expect("few ids are in use");
        let idle_ns = idle_ms * 1_000_000;
        open.insert(id, OpenCursor { rows, user, idle_ns, expires_at_ns: now_ns + idle_ns });
        Ok(id)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }

    /// Frees the cursors that their clients have abandoned. Never ends.
    pub(crate) async fn expire_regularly(&self, clock: &impl Clock) {
        loop {
            tokio::time::sleep(EXPIRE_EVERY).await;
            self.remove_expired(clock.monotonic_ns());
        }
    }

    fn remove_expired(&self, now_ns: u64) {
        let expired: Vec<_> = self.0.lock().extract_if(.., |_, cursor| cursor.expires_at_ns <= now_ns).collect();
        drop(expired);
    }

    /// Runs `FT.CURSOR READ|DEL index id [COUNT count]`.
    pub(crate) fn run(&self, arguments: Arguments<'_>, user: &User, now_ns: u64, reply: &mut Reply) {
        let is = |position, word: &str| {
            arguments.get(position).is_some_and(|found| found.eq_ignore_ascii_case(word.as_bytes()))
        };
        let Some(id) = arguments.get(3).and_then(parse_integer) else { return reply.error("Bad cursor ID") };
        let count = arguments.get(5).and_then(parse_integer).and_then(|count| usize::try_from(count).ok());
        let is_read = match arguments.len() {
            4 if is(1, "DEL") => false,
            4 if is(1, "READ") => true,
            6 if is(1, "READ") && is(4, "COUNT") && count.is_some_and(|count| count > 0) => true,
            _ => return reply.error("ERR syntax error: use FT.CURSOR READ index id [COUNT count], or DEL index id"),
        };
        self.remove_expired(now_ns);
        let taken = self.0.lock().extract_if(id..=id, |_, cursor| cursor.user.name() == user.name()).next();
        match (taken, is_read) {
            (Some((_, cursor)), true) if !user.still_reads_as(&cursor.user) => reply.error(REVOKED),
            (None, true) => reply.error(format!("Cursor not found, id: {id}")),
            (None, false) => reply.error("Cursor does not exist"),
            (Some(_), false) => reply.ok(),
            (Some((_, mut cursor)), true) => {
                reply.array(2);
                let has_more = cursor.rows.write_page(count, reply);
                reply.integer(if has_more { id } else { 0 });
                if has_more {
                    cursor.expires_at_ns = now_ns + cursor.idle_ns;
                    self.0.lock().insert(id, cursor);
                }
            }
        }
    }
}
