//! Runs a query on one shard.
//!
//! The first attempt holds the shard's lock, like any read. A query that is not done after about a millisecond runs again
//! on a frozen view and a thread of its own, until its timeout. A query whose index is being built waits for the index.

use std::sync::Arc;

use commands::Spec;
use keyspace::{Context, Keyspace};
use raft::Clock;
use resp::{ArgumentRanges, Arguments, Reply};

use crate::query_attempt::{Attempt, Retry};
use crate::session::{Deferred, Exchange, Next, Session};

/// A query with everything that it needs to run on another thread.
pub(crate) struct SlowQuery {
    spec: &'static Spec,
    raw: Vec<u8>,
    keyspace: Keyspace,
    context: Context,
    began_ns: u64,
}

impl Session {
    /// Returns what comes next if the query has no reply yet.
    pub(super) fn try_query(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments<'_>,
        keyspace: &Keyspace,
        context: &Context,
        reply: &mut Reply,
    ) -> Option<Next> {
        let mark = reply.mark();
        let began_ns = self.awaits_index_since_ns.unwrap_or_else(|| self.node.clock.monotonic_ns());
        let attempt = Attempt::brief(&self.node, &self.client, began_ns).on(&self.replica.shard, spec);
        commands::run_query(spec, keyspace, arguments, context, &attempt, reply);
        let retry = attempt.retry.get()?;
        reply.rollback(mark);
        Some(match retry {
            Retry::Later => {
                self.awaits_index_since_ns = Some(began_ns);
                Next::Index
            }
            Retry::OnThread => {
                let (raw, keyspace, context) = (arguments.raw().to_vec(), keyspace.copy_to_read(), context.clone());
                Next::Deferred(Deferred::Query(Box::new(SlowQuery { spec, raw, keyspace, context, began_ns })))
            }
        })
    }

    /// Runs FT.CURSOR.
    pub(crate) fn cursor_command(&self, arguments: Arguments<'_>, reply: &mut Reply) {
        self.node.queries.cursors.run(arguments, self.login.user(), self.node.clock.monotonic_ns(), reply);
    }

    pub(crate) async fn finish_query(&self, query: SlowQuery, exchange: &mut Exchange) {
        let view = self.node.stats.memory.open_view();
        let turn = Arc::clone(&self.node.queries.turns).acquire_owned().await;
        let (node, client, protocol) = (Arc::clone(&self.node), Arc::clone(&self.client), exchange.reply.protocol());
        let shard = Arc::clone(&self.replica.shard);
        let work = move || {
            let (SlowQuery { spec, raw, keyspace, context, began_ns }, mut ranges) = (query, ArgumentRanges::default());
            let arguments = resp::parse_stored(&raw, &mut ranges).expect("it was a command that decoded");
            let (attempt, mut reply) =
                (Attempt::until_timeout(&node, &client, began_ns).on(&shard, spec), Reply::new(protocol));
            commands::run_query(spec, &keyspace, arguments, &context, &attempt, &mut reply);
            (reply, (turn, keyspace, view))
        };
        match self.node.queries.run_on_thread(work).await {
            Ok(Some(reply)) => exchange.reply.raw(reply.as_bytes()),
            Err(why) => exchange.reply.error(format!("ERR no thread could be started for the query: {why}")),
            Ok(None) => exchange.reply.error("ERR the node is stopping"),
        }
    }
}
