//! Applies the items that belong to a request of a proxy. [`crate::exactly_once`] has the rules.

use resp::Reply;

use super::{Applied, Turn};
use crate::entry::Reader;
use crate::exactly_once::RequestTag;
use crate::exactly_once::marker::Marker;
use crate::shard::reply_limit::SHORT_REPLY_BYTES;

/// Calls `run` for the next command or transaction if its request is open, and stores the reply.
pub(super) fn run_once<'a>(
    turn: &mut Turn<'a>,
    tag: RequestTag,
    reader: &mut Reader<'_>,
    reply: &mut Reply,
    run: impl FnOnce(&mut Turn<'a>, &mut Reader<'_>, &mut Reply) -> Applied,
) -> Applied {
    let (table, now_ms) = (&turn.shard.reply_table, turn.data.clock_ms());
    if !table.lock().admit(tag.id, tag.index, now_ms) {
        Marker::NotRun(b"").write(reply);
        return reader.skip_item();
    }
    // A replica without the client still needs the reply, in the client's protocol.
    let mut own = Reply::new(tag.protocol);
    let reply = if turn.client.is_some() {
        reply
    } else {
        own.set_limit(table.lock().room(tag.id).max(SHORT_REPLY_BYTES));
        &mut own
    };
    debug_assert!(reply.room() >= SHORT_REPLY_BYTES, "all replicas must recognize a marker or a null");
    let (mark, was_backend) = (reply.mark(), std::mem::replace(&mut turn.is_backend, true));
    run(turn, reader, reply)?;
    turn.is_backend = was_backend;
    match reply.since(mark) {
        // The command is deferred, and will come again with the same index.
        _ if turn.conflicts.obstacle.is_some() => (),
        refusal if Marker::of(refusal).is_some() => table.lock().close(tag.id, now_ms),
        // The command has had no effect, and its client may continue to wait.
        nothing if tag.may_block && (commands::is_null(nothing) || nothing.starts_with(b"-")) => (),
        _ if reply.has_overflowed() => table.lock().record_without_reply(tag.id),
        reply => table.lock().record(tag.id, reply),
    }
    Ok(())
}
