//! Runs a slow read, or one of cold values that were not loaded ahead, on a frozen view and a thread of its own.
//! So it delays neither the writes of its shard nor the other clients of its I/O thread.
//!
//! The reads of all these threads share the node's free memory. A read that needs more than its share runs again, alone.

use std::sync::Arc;

use commands::Spec;
use keyspace::{Context, Keyspace};
use resp::{ArgumentRanges, Arguments, ErrorLine, Protocol, Reply, parse_stored};
use shard::ViewGuard;

use crate::queries::THREADS_MAX;
use crate::session::read_access::ReadRight;
use crate::session::{Deferred, Exchange, Next, Session};

/// Below the size from which a read fails with an error, so that a longer reply overflows and runs again.
const SHARE_BYTES_MAX: usize = 512 << 20;

/// A read with everything that it needs to run on another thread.
pub(crate) struct SlowRead {
    spec: &'static Spec,
    raw: Vec<u8>,
    keyspace: Keyspace,
    /// After `keyspace`, so that it is dropped later.
    _view: ViewGuard,
    context: Context,
    right: ReadRight,
    is_scan: bool,
    /// What the client's limits leave for the reply.
    reply_bytes_max: usize,
}

impl SlowRead {
    fn arguments<'a>(&'a self, ranges: &'a mut ArgumentRanges) -> Arguments<'a> {
        parse_stored(&self.raw, ranges).expect("it was a command that decoded")
    }

    /// Returns false if the read needs more than its share of the memory for its work.
    fn run(&self, is_alone: bool, reply: &mut Reply) -> bool {
        let mut ranges = ArgumentRanges::default();
        let arguments = self.arguments(&mut ranges);
        self.context.restart();
        if is_alone {
            commands::run_read(self.spec, &self.keyspace, arguments, &self.context, reply);
            return true;
        }
        commands::try_read(self.spec, &self.keyspace, arguments, &self.context, reply)
    }
}

impl Session {
    /// Continues a read that has exceeded the limits of an I/O thread, or has met a cold value.
    /// The caller holds the lock of `keyspace`.
    #[cold]
    pub(super) fn defer_slow_read(
        &self,
        (spec, arguments): (&'static Spec, Arguments<'_>),
        keyspace: &Keyspace,
        context: Context,
        (right, is_scan): (ReadRight, bool),
        exchange: &mut Exchange,
    ) -> Next {
        if !std::mem::take(&mut exchange.has_loaded) && context.has_met_cold_value.get() {
            self.node.stats.tiering.cold_hit_count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            if let Some(load) = self.wait_for_cold_values(keyspace, (spec, arguments), exchange) {
                return load;
            }
        }
        // Track the keys BEFORE the lock is released, so that no later change is missed.
        self.tracking.record_read(&self.node, &self.client, spec, arguments, &context);
        let memory = &self.node.stats.memory;
        Next::Deferred(Deferred::Read(Box::new(SlowRead {
            spec,
            raw: arguments.raw().to_vec(),
            keyspace: keyspace.copy_to_read(),
            _view: if context.has_met_cold_value.get() { memory.open_brief_view() } else { memory.open_view() },
            context,
            right,
            is_scan,
            reply_bytes_max: exchange.reply.room(),
        })))
    }

    pub(crate) async fn finish_slow_read(&self, mut read: SlowRead, exchange: &mut Exchange) {
        let mut is_alone = false;
        let reply = loop {
            match self.run_on_thread(read, is_alone, exchange.reply.protocol()).await {
                Ok((done, Some(reply))) => {
                    read = done;
                    break reply;
                }
                Ok((unfinished, None)) => (read, is_alone) = (unfinished, true),
                Err(why) => return exchange.reply.error(why),
            }
        };
        let loaded = read.keyspace.take_loaded();
        if !loaded.is_empty() {
            self.replica.shard.keep_loaded(&loaded).await;
        }
        let mark = exchange.reply.mark();
        if reply.has_overflowed() {
            exchange.reply.overflow();
            return self.mark_dropped_reply(mark, exchange);
        }
        if exchange.reply.is_empty() {
            exchange.reply.swap(&mut reply.into_bytes());
        } else {
            exchange.reply.raw(reply.as_bytes());
        }
        let mut ranges = ArgumentRanges::default();
        let call = (read.spec, read.arguments(&mut ranges));
        // Nothing is staged, so the read fits if it needs an entry.
        self.finish_read(call, &read.context, (read.right, read.is_scan), mark, exchange);
    }

    /// Returns the read, and its reply unless it must run alone.
    async fn run_on_thread(
        &self,
        mut read: SlowRead,
        is_alone: bool,
        protocol: Protocol,
    ) -> Result<(SlowRead, Option<Reply>), ErrorLine> {
        let (turn_count, divisor) = if is_alone { (THREADS_MAX, 1) } else { (1, THREADS_MAX as usize) };
        let turns = Arc::clone(&self.node.queries.turns).acquire_many_owned(turn_count).await;
        let shard = &self.replica.shard;
        read.context.limit_memory(shard.limits.working_bytes_max() / divisor);
        let mut reply = self.node.stats.memory.new_reply(protocol);
        let share_bytes = (shard.limits.reply_bytes_max() / divisor).min(SHARE_BYTES_MAX);
        let is_limited_by_share = !is_alone && share_bytes < read.reply_bytes_max;
        reply.set_limit(if is_limited_by_share { share_bytes } else { read.reply_bytes_max });
        let work = move || {
            let is_done = read.run(is_alone, &mut reply) && !(is_limited_by_share && reply.has_overflowed());
            ((read, is_done.then_some(reply)), turns)
        };
        let no_thread = |why| ErrorLine::err(format!("no thread could be started for the command: {why}"));
        self.node.queries.run_on_thread(work).await.map_err(no_thread)?.ok_or_else(|| "ERR the node is stopping".into())
    }
}
