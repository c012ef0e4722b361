//! SAVE, BGSAVE and BGREWRITEAOF.

use std::io;
use std::sync::Arc;

use platform::tasks;
use raft::Clock;
use resp::{Arguments, Reply};
use shard::Replica;

use crate::persistence::save_status::RunningSave;
use crate::service::Service;
use crate::session::{Deferred, Next};

/// The error for a save on a hidden replica that leads, because a node saves only its home replica. A retry helps: a
/// hidden leader soon transfers its leadership.
pub(super) const HIDDEN_LEADER: &str = "TRYAGAIN a shard was not saved, because it is changing its master";

/// Takes a Raft snapshot, which shortens the log, and then writes the RDB file `dbfilename`.
pub(crate) async fn save(node: &Service, replica: &Replica, begun: RunningSave) -> io::Result<()> {
    if let Err(why) = take_snapshot(replica).await {
        begun.end(node.clock.wall_ms(), None);
        return Err(why);
    }
    node.write_file(begun).await
}

/// Takes a Raft snapshot of the currently applied state.
async fn take_snapshot(replica: &Replica) -> io::Result<()> {
    let group = replica.group().ok_or_else(|| io::Error::other("the data is not there yet"))?;
    group.take_snapshot().await.map(drop).map_err(io::Error::other)
}

/// Runs BGSAVE.
pub(super) fn background_save(
    node: &Arc<Service>,
    replica: &Arc<Replica>,
    arguments: Arguments<'_>,
    reply: &mut Reply,
) {
    let is = |word: &[u8]| arguments.get(1).is_some_and(|option| option.eq_ignore_ascii_case(word));
    if arguments.len() > 2 || arguments.len() == 2 && !is(b"schedule") && !is(b"cancel") {
        return reply.error("ERR syntax error");
    }
    let saving = &node.persistence.saving;
    if is(b"cancel") {
        return match saving.cancel() {
            true => reply.simple("Background saving cancelled"),
            false => reply.error("ERR Background saving is currently not in progress or scheduled"),
        };
    }
    if node.has_wrong_data() {
        return reply.error(shard::DIFFERS);
    }
    let begun = match saving.begin(node.clock.wall_ms()) {
        Ok(begun) => begun,
        Err(why) => return reply.error(format!("ERR {why}")),
    };
    let (node, replica) = (Arc::clone(node), Arc::clone(replica));
    drop(tasks::spawn(async move {
        if let Err(why) = save(&node, &replica, begun).await {
            tracing::error!(%why, "BGSAVE has failed");
        }
    }));
    reply.simple("Background saving started");
}

/// Runs BGREWRITEAOF: takes a Raft snapshot, which shortens the log. If a snapshot is already running, another one
/// follows it.
pub(super) fn snapshot_in_background(replica: &Arc<Replica>, reply: &mut Reply) {
    let replica = Arc::clone(replica);
    // Mark the snapshot as running BEFORE the reply: tools call INFO next, and take `aof_rewrite_in_progress:0` to
    // mean that it has finished.
    let in_progress = replica.shard.snapshots.begin();
    drop(tasks::spawn(async move {
        if let Err(why) = take_snapshot(&replica).await {
            tracing::error!(%why, "no snapshot was taken");
        }
        drop(in_progress);
    }));
    reply.simple("Background append only file rewriting started");
}

/// Begins SAVE. The connection finishes it as a deferred command.
pub(crate) fn begin_save(node: &Service, reply: &mut Reply) -> Next {
    if node.has_wrong_data() {
        reply.error(shard::DIFFERS);
        return Next::Command;
    }
    match node.persistence.saving.begin(node.clock.wall_ms()) {
        Ok(begun) => Next::Deferred(Deferred::Save(begun)),
        Err(why) => {
            reply.error(format!("ERR {why}"));
            Next::Command
        }
    }
}
