//! What apply does for the change feed: see [`crate::feed`].

use std::sync::Arc;

use commands::{Change, Spec, Told, ToldMark};
use keyspace::{Context, Effects, Expired, Semantics, TouchedKey};
use raft::Clock;
use rdb::FileContents;
use resp::{Arguments, Protocol, Reply};
use tokio::sync::oneshot;

use super::{Applied, Job, Machine, Turn};
use crate::backlog::FeedReader;
use crate::entry::{EntryError, Reader};
use crate::feed::Feed;
use crate::shard::Shard;

/// What a turn tells the readers of the feed.
#[derive(Default)]
pub(super) struct Telling {
    told: Told,
    /// What the running command has changed, and found expired.
    touched: Vec<TouchedKey>,
    expired: Vec<Expired>,
}

impl Telling {
    pub(super) fn mark(&self) -> ToldMark {
        self.told.mark()
    }

    /// Drops what was added to the feed since `mark`, because those changes were undone.
    pub(super) fn roll_back(&mut self, mark: ToldMark) {
        self.told.roll_back(mark);
        self.forget();
    }

    /// Forgets changes that are not told.
    pub(super) fn forget(&mut self) {
        self.touched.clear();
        self.expired.clear();
    }
}

impl<C: Clock> Turn<'_, C> {
    /// Runs a command on the data, and tells what it has changed.
    pub(super) fn run_write(&mut self, spec: &Spec, arguments: Arguments<'_>, context: &Context, reply: &mut Reply) {
        let mark = reply.mark();
        commands::run_write(spec, &mut self.data.keyspace, arguments, context, reply);
        if self.data.feed.is_none() {
            return;
        }
        self.handle_effects();
        let Telling { told, touched, expired } = &mut self.telling;
        let change = Change { spec, arguments, context, reply: reply.since(mark), touched, expired };
        told.tell(&self.data.keyspace, &change);
        self.telling.forget();
    }

    /// A reply buffer for commands without a client. With a feed the replies are kept, because the changes of some
    /// commands are read from them.
    pub(super) fn unread_reply(&self) -> Reply {
        if self.data.feed.is_some() { Reply::new(Protocol::Resp2) } else { Reply::discarding(Protocol::Resp2) }
    }

    pub(super) fn note_for_feed(&mut self, effects: &Effects) {
        if self.data.feed.is_some() {
            self.telling.touched.extend_from_slice(&effects.touched);
            self.telling.expired.extend_from_slice(&effects.expired);
        }
    }

    /// Called when the due keys of an entry were removed.
    pub(super) fn begin_feed_entry(&mut self) {
        let clock_ms = self.data.clock_ms();
        if self.data.feed.as_ref().is_some_and(|feed| feed.is_over(clock_ms)) {
            self.end_feed();
        }
        self.telling.told.begin_entry();
        self.end_feed_item();
    }

    /// Called after each item. Readers of the feed see all of the item's changes, or none.
    pub(super) fn end_feed_item(&mut self) {
        if self.data.feed.is_none() {
            return;
        }
        let Telling { told, touched, expired } = &mut self.telling;
        if !touched.is_empty() {
            let mut context = Context::of_entry(0, self.data.clock_ms(), 0);
            // Removed keys are told alike under all semantics. V1 keeps the bytes of older versions in any case.
            context.semantics = Semantics::V1;
            told.tell_removed(&self.data.keyspace, &context, touched, expired);
        }
        told.end();
        self.telling.forget();
    }

    /// Ends the feed, because the data is not what its readers have.
    pub(super) fn end_feed(&mut self) {
        if self.data.feed.take().is_some() {
            self.telling = Telling::default();
            self.shard.backlog.restart(None);
        }
    }

    /// Called after an entry with functions. Readers that do not support functions log an error and continue.
    pub(super) fn tell_functions(&mut self, is_news: bool) {
        if is_news && self.data.feed.is_some() {
            self.telling.told.functions(&self.data.scripts.functions.payload);
        }
    }

    /// Called at the end of the turn: readers get what entries up to this index have changed.
    pub(super) fn finish_feed(&mut self, index: u64) {
        let (bytes, field_expiry_ms) = (self.telling.told.take(), self.telling.told.take_field_expiry_ms());
        let stream_state = self.telling.told.take_stream_state();
        if let Some(feed) = self.data.feed.as_mut().filter(|_| !bytes.is_empty()) {
            feed.offset += bytes.len() as u64;
            self.shard.backlog.append(bytes, index, field_expiry_ms, stream_state);
        }
    }
}

/// Applies an entry that says that somebody reads.
pub(super) fn go_on<C: Clock>(turn: &mut Turn<'_, C>, reader: &mut Reader<'_>) -> Applied {
    let clock_ms = turn.data.clock_ms();
    let next = Feed::going_on(turn.data.feed.as_ref(), reader.array()?, clock_ms);
    let next = next.ok_or(EntryError::Malformed("a change feed that this version does not know"))?;
    if turn.data.feed.as_ref().is_none_or(|feed| feed.id != next.id) {
        turn.telling = Telling::default();
        turn.shard.backlog.restart(Some(&next));
    }
    turn.data.feed = Some(next);
    turn.telling.told.ping();
    // From now on the keyspace has to note changed keys.
    turn.renew_interest();
    Ok(())
}

/// All data at one moment, and a reader that gets what comes after it.
pub struct FeedCopy {
    /// Two copies of the data: to learn the length of the file in advance, the caller must encode it twice.
    pub contents: [FileContents; 2],
    /// The id of the feed.
    pub id: String,
    /// The length of the stream at that moment.
    pub offset: u64,
    /// Reads what comes next.
    pub reader: FeedReader,
}

impl FeedCopy {
    /// Called between two entries. `None`: the shard has no feed.
    pub(super) fn take(shard: &Arc<Shard>) -> Option<Self> {
        let data = shard.data.read();
        let Feed { id, offset, .. } = data.feed.clone()?;
        let contents = || FileContents::of(&data.keyspace, &data.scripts.functions.payload);
        Some(Self { contents: [contents(), contents()], id, offset, reader: FeedReader::at_end(&shard.backlog) })
    }
}

impl Machine {
    /// Takes a full copy for a reader of the change feed. `None`: the shard has no feed.
    pub async fn copy_for_reader(&self) -> Option<FeedCopy> {
        let (done, copied) = oneshot::channel();
        self.ask(Job::Copy(done), copied).await.flatten()
    }
}
