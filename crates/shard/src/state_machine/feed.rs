//! Propagates the changes of applied entries to the change feed ([`crate::feed`]).

use std::sync::Arc;

use commands::{Change, FeedEncoder, FeedMark, Spec};
use keyspace::{Context, Effects, Expired, Semantics, TouchedKey};
use rdb::FileContents;
use resp::{Arguments, Protocol, Reply};
use tokio::sync::oneshot;

use super::corrections::Corrections;
use super::{Applied, Job, StateMachine, Turn};
use crate::entry::{EntryError, Reader};
use crate::feed::backlog::FeedConsumer;
use crate::feed::{Feed, FeedChange};
use crate::scripts::Functions;
use crate::shard::Shard;
use crate::shard::reply_limit::SHORT_REPLY_BYTES;

/// The changes that apply has collected for the change feed during the current [`Turn`].
#[derive(Default)]
pub(super) struct Propagation {
    told: FeedEncoder,
    /// The keys that the running command has changed, and the keys that it found expired.
    touched: Vec<TouchedKey>,
    expired: Vec<Expired>,
    /// Whether the current command or transaction has flushed a database.
    has_flushed: bool,
    corrections: Corrections,
}

impl Propagation {
    pub(super) fn mark(&self) -> FeedMark {
        self.told.mark()
    }

    /// Drops what was added to the feed since `mark`, because those changes were undone.
    pub(super) fn roll_back(&mut self, mark: FeedMark) {
        self.told.roll_back(mark);
        self.forget();
    }

    /// Clears the changed and expired keys that were recorded for propagation.
    pub(super) fn forget(&mut self) {
        self.touched.clear();
        self.expired.clear();
    }
}

impl Turn<'_> {
    /// Runs a command on the data, and propagates its changes.
    pub(super) fn run_write(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
        self.shard.limits.longest_element.record_arguments(spec, arguments);
        if self.data.feed.is_none() {
            return commands::run_write(spec, &mut self.data.keyspace, arguments, context, reply);
        }
        // The feed must be equal on all replicas, whatever their limits for this reply are.
        let room = if FeedEncoder::needs_reply(spec, context.semantics) { usize::MAX } else { SHORT_REPLY_BYTES };
        reply.with_room(room, |reply| self.run_and_propagate(spec, arguments, context, reply));
    }

    fn run_and_propagate(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
        let mark = reply.mark();
        commands::run_write(spec, &mut self.data.keyspace, arguments, context, reply);
        self.handle_effects();
        let Propagation { told, touched, expired, has_flushed, corrections } = &mut self.propagation;
        *has_flushed |= spec.flushes() && !reply.since(mark).starts_with(b"-");
        let change = Change { spec, arguments, context, reply: reply.since(mark), touched, expired };
        told.propagate(&self.data.keyspace, &change);
        corrections.record(&change);
        self.propagation.forget();
    }

    /// Creates a reply buffer for commands without a client. It keeps nothing, but [`Self::run_write`] can make room in it
    /// for a reply that the change feed needs.
    pub(super) fn unread_reply(&self) -> Reply {
        let mut reply =
            if self.data.feed.is_some() { Reply::new(Protocol::Resp2) } else { Reply::discarding(Protocol::Resp2) };
        reply.set_limit(0);
        reply
    }

    pub(super) fn record_for_feed(&mut self, effects: &Effects) {
        if self.data.feed.is_some() {
            self.propagation.touched.extend_from_slice(&effects.touched);
            self.propagation.expired.extend_from_slice(&effects.expired);
        }
    }

    /// Starts an entry's output in the change feed, or ends the feed if it has been idle for too long. Called after the
    /// entry's expired keys were removed.
    pub(super) fn begin_feed_entry(&mut self) {
        let clock_ms = self.data.clock_ms();
        if self.data.feed.as_ref().is_some_and(|feed| feed.is_over(clock_ms)) {
            self.end_feed();
        }
        self.propagation.told.begin_entry();
        self.end_feed_item();
    }

    /// Completes the feed output of one command or transaction. Feed consumers see all of its changes, or none.
    pub(super) fn end_feed_item(&mut self) {
        if self.data.feed.is_none() {
            return;
        }
        let Propagation { told, touched, expired, has_flushed, .. } = &mut self.propagation;
        if !touched.is_empty() {
            let mut context = Context::of_entry(0, self.data.clock_ms(), 0);
            // Removed keys are propagated in the same way under all semantics. V1 guarantees the same bytes as older
            // versions.
            context.semantics = Semantics::V1;
            told.propagate_removed(&self.data.keyspace, &context, touched, expired);
        }
        told.end();
        // As in Redis, a consumer drops all search indexes at any flush. Here they remain until an entry drops them.
        if std::mem::take(has_flushed) {
            propagate_indexes(told, &self.data.scripts.functions.indexes.commands());
        }
        self.propagation.forget();
    }

    /// Completes the feed output of an entry with this format.
    pub(super) fn end_feed_entry(&mut self, format: u8) {
        // An import entry leaves its item open, and the end of the turn would drop an open item.
        self.end_feed_item();
        let Propagation { told, corrections, .. } = &mut self.propagation;
        corrections.send(
            &self.data.keyspace,
            (format >= crate::entry::CORRECTIONS_FORMAT).then_some(told),
            &self.shard.stats.node,
        );
    }

    /// Ends the feed, because the data no longer matches what its consumers have.
    pub(super) fn end_feed(&mut self) {
        if self.data.feed.take().is_some() {
            self.propagation = Propagation::default();
            self.shard.changes.backlog.restart(None);
        }
    }

    /// Propagates the changes of the function libraries and the search indexes. Consumers that do not support them log an
    /// error and continue.
    pub(super) fn propagate_functions(&mut self, earlier: &Functions) {
        if self.data.feed.is_none() {
            return;
        }
        let functions = &self.data.scripts.functions;
        let (libraries, commands) = (functions.dump_libraries(), functions.indexes.commands_since(&earlier.indexes));
        let changes_modules = functions.modules != earlier.modules;
        if commands.is_empty() && !changes_modules || libraries != earlier.dump_libraries() {
            self.propagation.told.functions(if functions.payload.is_empty() { &[] } else { &libraries });
        }
        propagate_indexes(&mut self.propagation.told, &commands);
    }

    /// Appends the collected changes to the replication backlog. `index` is the last log entry that they cover. Called
    /// at the end of a [`Turn`].
    pub(super) fn finish_feed(&mut self, index: u64) {
        let (bytes, field_expiry_ms) = (self.propagation.told.take(), self.propagation.told.take_field_expiry_ms());
        let stream_state = self.propagation.told.take_stream_state();
        if let Some(feed) = self.data.feed.as_mut().filter(|_| !bytes.is_empty()) {
            feed.offset += bytes.len() as u64;
            self.shard.changes.backlog.append(bytes, index, field_expiry_ms, stream_state);
        }
    }
}

fn propagate_indexes(told: &mut FeedEncoder, commands: &[Vec<u8>]) {
    let mut ranges = resp::ArgumentRanges::default();
    for raw in commands {
        told.index_change(resp::parse_stored(raw, &mut ranges).expect("it was written as a command"));
    }
}

/// Applies a feed entry, which records that the feed has a consumer.
pub(super) fn apply_feed_entry(turn: &mut Turn<'_>, reader: &mut Reader<'_>) -> Applied {
    let clock_ms = turn.data.clock_ms();
    let words = reader.array()?;
    let next = Feed::after_entry(turn.data.feed.as_ref(), words, clock_ms);
    let next = next.ok_or(EntryError::Malformed("a change feed that this version does not know"))?;
    match (&turn.data.feed, FeedChange::parse(words)) {
        (Some(feed), _) if feed.id == next.id => (),
        (Some(_), Some(FeedChange::Fork(offset))) => turn.shard.changes.backlog.fork(&next.id, offset),
        _ => {
            turn.propagation = Propagation::default();
            turn.shard.changes.backlog.restart(Some(&next));
        }
    }
    turn.data.feed = Some(next);
    turn.propagation.told.ping();
    // Now that there is a feed, the keyspace has to track changed keys.
    turn.renew_interest();
    Ok(())
}

/// The start of a full sync: a copy of the data at one moment, and a feed consumer that gets the later changes.
pub struct FeedCopy {
    /// Two identical copies of the data. The caller must encode the RDB file twice, because it needs the file's length
    /// in advance.
    pub contents: [FileContents; 2],
    /// The id of the feed.
    pub id: String,
    /// The replication offset at which the copy was taken.
    pub offset: u64,
    /// Reads the changes after the copy.
    pub reader: FeedConsumer,
}

impl FeedCopy {
    /// Takes the copy. Called between two entries. `None` if the shard has no feed, or this replica is fenced.
    pub(super) fn take(shard: &Arc<Shard>) -> Option<Self> {
        let data = shard.data.blocking().read();
        let Feed { id, offset, .. } = data.feed.clone().filter(|_| !shard.checks.is_fenced())?;
        let contents = || FileContents::of(&data.keyspace, &data.scripts.functions.payload);
        Some(Self {
            contents: [contents(), contents()],
            id,
            offset,
            reader: FeedConsumer::at_end(&shard.changes.backlog),
        })
    }
}

impl StateMachine {
    /// Takes a full copy for a consumer of the change feed. `None` if the shard has no feed.
    pub async fn copy_for_consumer(&self) -> Option<FeedCopy> {
        let (done, copied) = oneshot::channel();
        self.ask(Job::Copy(done), copied).await.flatten()
    }
}
