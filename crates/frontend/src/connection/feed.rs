//! The connection of a change feed consumer: a replica of Redis or Valkey, or a tool that uses the replication
//! protocol.
//!
//! The consumer starts with one of two commands:
//!
//! - `PSYNC id offset` gets `+CONTINUE` and the change stream starting at that offset. If the consumer cannot resume
//!   there, it gets `+FULLRESYNC`, an RDB file, and then the changes made after that file.
//! - `SYNC` gets an RDB file, and then the change stream.
//!
//! The stream comes from the shard's backlog, which tracks the offset of each consumer. The backlog cuts off a consumer
//! that is too slow, and the connection then closes. The consumer reports its offset with `REPLCONF ACK`, and gets no
//! replies.

use std::future::{Future, pending};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use platform::{DynStream, tasks};
use psync::{Delimiter, MARK_BYTES, PsyncReply};
use raft::Clock;
use rdb::{FieldTtls, FileContents, FileOptions};
use shard::{CutOff, FeedConsumer, FeedCopy, Replica};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::Connection;
use super::socket_io::Transferred;
use crate::persistence::field_ttls;
use crate::persistence::stream_state::StreamKeyTarget;
use crate::replication::feed_consumers::ConsumerEntry;
use crate::replication::full_sync::FullCopy;
use crate::session::{Next, RdbFilter, SyncRequest, acknowledged};

/// How often the connection checks a consumer's limits, and sends a keepalive while the consumer waits.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How long a new leader may take to apply the changes that a consumer already has.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(5);
/// How often the connection checks whether the feed has begun.
const FEED_START_POLL_EVERY: Duration = Duration::from_millis(5);

/// Why a client has stopped consuming the feed.
enum FeedEnd {
    /// The feed never began. The client gets this error, and may continue with other commands.
    Refused(String),
    /// The connection has to close.
    Closed(String),
    /// The connection has to close, because the consumer would miss data. The operator has to act.
    Incomplete(&'static str),
}

impl From<std::io::Error> for FeedEnd {
    fn from(why: std::io::Error) -> Self {
        Self::Closed(why.to_string())
    }
}

impl From<CutOff> for FeedEnd {
    fn from(cut: CutOff) -> Self {
        Self::Closed(match cut {
            CutOff::FieldTtl => return Self::Incomplete(field_ttls::UNSUPPORTED),
            CutOff::TooSlow => {
                "it is too slow: see client-output-buffer-limit replica and repl-backlog-size".to_owned()
            }
            CutOff::Ended => "the feed has ended: the shard's data or slots have changed as a whole".to_owned(),
        })
    }
}

/// The state of the stream to one consumer.
struct FeedStream {
    replica: Arc<Replica>,
    feed: FeedConsumer,
    reader: Arc<ConsumerEntry>,
    /// The format in which the consumer stores TTLs of hash fields; `None` if it must not get any.
    field_ttls: Option<FieldTtls>,
    /// The consumer sends REPLCONF ACK, so `repl-timeout` applies to it.
    acknowledges: bool,
    heard: Instant,
    checked_at: Instant,
    /// When the consumer exceeded the soft limit of `client-output-buffer-limit`; `None` while it is below.
    over_since: Option<Instant>,
}

/// How the stream begins: with a partial or a full resynchronization.
enum SyncKind {
    Partial(FeedConsumer),
    Copy(Box<FeedCopy>, OwnedSemaphorePermit),
}

impl Connection {
    /// Serves a feed consumer until its connection ends. Returns whether the client may continue with other commands.
    pub(super) async fn feed(&mut self, call: &SyncRequest, stream: &mut DynStream) -> bool {
        self.await_replies().await;
        if self.flush(stream).await.is_err() {
            return false;
        }
        self.session.audit_deferred_reply(&[]);
        self.session.count_finished(&[]);
        if let Some((id, _)) = call.has.as_ref().filter(|_| call.is_failover)
            && let Err(why) = self.io.node.take_over(id, call.announced.field_ttls(&self.settings).is_some()).await
        {
            self.exchange.reply.error(why);
            return true;
        }
        self.session.replication.announced.set_reading_feed(&self.session.client, true);
        let line = self.session.line();
        let home = self.io.node.control.home();
        let outcome = match call.announced.wants_only_file {
            _ if home.shard.checks.is_fenced() && !home.leads() => {
                Err(FeedEnd::Refused("this replica differs from its master".to_owned()))
            }
            true => self.send_only_file(call, stream).await,
            false => self.serve_consumer(call, stream).await,
        };
        match outcome {
            Err(FeedEnd::Refused(why)) => {
                tracing::warn!("a replica gets no change feed: {why}: {line}");
                self.session.replication.announced.set_reading_feed(&self.session.client, false);
                self.exchange.reply.error(format!("NOMASTERLINK {why}"));
                true
            }
            Err(FeedEnd::Closed(why)) => {
                tracing::info!("a consumer of the change feed has disconnected: {why}: {line}");
                self.outgoing.clear();
                false
            }
            Err(FeedEnd::Incomplete(why)) => {
                tracing::warn!("a replica is disconnected: {why}: {line}");
                self.outgoing.clear();
                false
            }
            Ok(()) => false,
        }
    }

    /// Sends only the RDB file, for `redis-cli --rdb`. This needs no feed.
    async fn send_only_file(&mut self, call: &SyncRequest, stream: &mut DynStream) -> Result<(), FeedEnd> {
        let node = Arc::clone(&self.io.node);
        let permit = self.copy_permit(stream).await?;
        let replica = node.control.home();
        let contents = loop {
            if let Some(data) = replica.shard.data.read_within(FEED_START_POLL_EVERY).await {
                let contents = || FileContents::of(&data.keyspace, &data.scripts.functions.payload);
                break [contents(), contents()];
            }
            self.with_keepalive(tokio::time::sleep(FEED_START_POLL_EVERY), stream).await?;
        };
        self.send_file(call, contents, None, None, stream).await?;
        drop(permit);
        // Send nothing more, and wait until the client closes: it would mistake any further byte for part of the RDB
        // file.
        let until = Instant::now() + Duration::from_secs(self.settings.feed.timeout_seconds);
        while Instant::now() < until {
            self.step(pending(), stream).await?;
            self.take_acknowledgements()?;
        }
        Ok(())
    }

    async fn serve_consumer(&mut self, call: &SyncRequest, stream: &mut DynStream) -> Result<(), FeedEnd> {
        let node = Arc::clone(&self.io.node);
        let replica = node.control.home();
        let host = hostport::host(&self.session.client.address);
        let host = if call.announced.host.is_empty() { host.to_owned() } else { call.announced.host.clone() };
        let port = if call.announced.port.is_empty() { "0".to_owned() } else { call.announced.port.clone() };
        let shown = node.replication.consumers.add((host, port), &replica.shard.changes.backlog, node.clock.wall_ms());
        let field_ttls = call.announced.field_ttls(&self.settings);
        let begin = self.begin_sync(call, field_ttls, &replica, stream).await?;
        let (feed, copy) = match begin {
            SyncKind::Partial(feed) => (feed, None),
            SyncKind::Copy(copy, permit) => {
                let FeedCopy { contents, id, offset, reader } = *copy;
                (reader, Some((contents, id, offset, permit)))
            }
        };
        let now = Instant::now();
        let (reader, acknowledges) = (Arc::clone(&shown.consumer), call.has.is_some());
        let mut feed_stream = FeedStream {
            replica,
            feed,
            reader,
            field_ttls,
            acknowledges,
            heard: now,
            checked_at: now,
            over_since: None,
        };
        feed_stream.feed.limit(self.settings.client_output_buffer_limit.replica.hard_bytes);
        match copy {
            None => {
                let line = PsyncReply::Partial {
                    id: call.announced.has_capa_psync2.then(|| feed_stream.feed.id().to_owned()),
                };
                node.replication.consumers.resumed.fetch_add(1, Ordering::Relaxed);
                tracing::info!("a consumer of the change feed resumes at its offset: {}", self.session.line());
                self.send(line.encode(), Some(&mut feed_stream), stream).await?;
            }
            Some((contents, id, offset, permit)) => {
                node.replication.consumers.full.fetch_add(1, Ordering::Relaxed);
                tracing::info!("a consumer of the change feed gets a full copy: {}", self.session.line());
                if call.has.is_some() {
                    let line = PsyncReply::Full { id: id.clone(), offset };
                    self.send(line.encode(), Some(&mut feed_stream), stream).await?;
                }
                feed_stream.reader.set_state("send_bulk");
                self.send_file(call, contents, Some((id, offset)), Some(&mut feed_stream), stream).await?;
                drop(permit);
                if call.announced.has_capa_eof {
                    // Some consumers detect the RDB file's EOF marker only at the end of a socket read, so the change
                    // stream must not follow yet.
                    self.wait_for_ack(&mut feed_stream, stream).await?;
                }
            }
        }
        feed_stream.reader.set_state("online");
        let target = self.stream_target("the change feed", call);
        self.send_changes(&mut feed_stream, &target, stream).await
    }

    /// Describes this consumer as a `StreamKeyTarget`, which decides how much state of stream keys it is sent. `what`
    /// names the RDB file or the feed in log lines.
    fn stream_target(&self, what: &str, call: &SyncRequest) -> StreamKeyTarget {
        let name = format!("{what} for {}", self.session.client.address);
        self.io.node.persistence.saving.stream_target(name, call.announced.keeps_stream_state(&self.settings))
    }

    /// Chooses between a partial and a full resynchronization. Starts the change feed if the shard has none.
    async fn begin_sync(
        &mut self,
        call: &SyncRequest,
        field_ttls: Option<FieldTtls>,
        replica: &Arc<Replica>,
        stream: &mut DynStream,
    ) -> Result<SyncKind, FeedEnd> {
        let (node, until) = (Arc::clone(&self.io.node), Instant::now() + CATCH_UP_WITHIN);
        // A feed that is getting another id may still be resumed afterwards.
        while !control::trusts_feed(&node.control, replica) && Instant::now() < until {
            drop(self.with_keepalive(control::keep_feed_alive(&node.control, replica), stream).await?);
            self.with_keepalive(tokio::time::sleep(FEED_START_POLL_EVERY), stream).await?;
        }
        if let Some((id, lacks)) = &call.has
            && let Some(offset) = lacks.checked_sub(1).and_then(|offset| u64::try_from(offset).ok())
            && control::trusts_feed(&node.control, replica)
        {
            loop {
                if let Some(feed) = FeedConsumer::resume(&replica.shard.changes.backlog, id, offset, field_ttls) {
                    return Ok(SyncKind::Partial(feed));
                }
                let state = replica.shard.changes.backlog.state();
                // A new leader, or a follower, may lack the last changes for a moment.
                let is_ahead = state.id.as_deref() == Some(id) && offset > state.end;
                if !is_ahead || Instant::now() >= until {
                    break;
                }
                self.with_keepalive(tokio::time::sleep(FEED_START_POLL_EVERY), stream).await?;
            }
            node.replication.consumers.refused.fetch_add(u64::from(id != "?"), Ordering::Relaxed);
        }
        let permit = self.copy_permit(stream).await?;
        let until = Instant::now() + CATCH_UP_WITHIN;
        loop {
            if control::trusts_feed(&node.control, replica)
                && let Some(copy) = self.with_keepalive(replica.machine.copy_for_consumer(), stream).await?
            {
                if field_ttls.is_none() && copy.contents[0].has_field_ttls() {
                    return Err(FeedEnd::Refused(field_ttls::UNSUPPORTED.to_owned()));
                }
                return Ok(SyncKind::Copy(Box::new(copy), permit));
            }
            let asked = self.with_keepalive(control::keep_feed_alive(&node.control, replica), stream).await?;
            if Instant::now() >= until {
                return Err(FeedEnd::Refused(
                    asked.map_or_else(|why| why.to_string(), |()| "the change feed did not begin".to_owned()),
                ));
            }
            self.with_keepalive(tokio::time::sleep(FEED_START_POLL_EVERY), stream).await?;
        }
    }

    /// Waits for a permit to send an RDB file. The permits limit the number of concurrent full resynchronizations.
    async fn copy_permit(&mut self, stream: &mut DynStream) -> Result<OwnedSemaphorePermit, FeedEnd> {
        let permit = Arc::clone(&self.io.node.replication.consumers.copies).acquire_owned();
        Ok(self.with_keepalive(permit, stream).await?.expect("nobody closes the semaphore"))
    }

    /// Sends the RDB file, either prefixed with its length or followed by an EOF marker.
    async fn send_file(
        &mut self,
        call: &SyncRequest,
        contents: [FileContents; 2],
        position: Option<(String, u64)>,
        mut feed_stream: Option<&mut FeedStream>,
        stream: &mut DynStream,
    ) -> Result<(), FeedEnd> {
        let node = Arc::clone(&self.io.node);
        let contents = match call.announced.wants {
            None => contents,
            Some(filter) => {
                let has_functions = filter == RdbFilter::Functions;
                contents.map(|all| all.without_keys(has_functions))
            }
        };
        let format = feed_stream.as_ref().map_or_else(|| call.announced.field_ttls(&self.settings), |to| to.field_ttls);
        // Dropping loses nothing here: if any hash field has a TTL, `begin_sync` has already refused a consumer that
        // has no format for field TTLs.
        let field_ttls = format.unwrap_or(FieldTtls::Dropped);
        if contents[0].has_field_ttls() && (feed_stream.is_none() || field_ttls == FieldTtls::Dropped) {
            field_ttls::log_limits(&format!("the copy for {}", self.session.client.address), field_ttls);
        }
        let mut about = node.rdb_aux_fields();
        if let Some((id, offset)) = position {
            about.extend([("repl-stream-db", "0".to_owned()), ("repl-id", id), ("repl-offset", offset.to_string())]);
        }
        let options = FileOptions {
            compresses: self.settings.files.is_compressed,
            has_checksum: self.settings.files.has_checksum,
            field_ttls,
            about,
        };
        let uses_eof_mark = call.announced.has_capa_eof;
        let target = self.stream_target("the copy", call);
        let copy = node
            .encode_copy(contents, options, target, !uses_eof_mark)
            .map_err(|why| FeedEnd::Closed(why.to_string()))?;
        let FullCopy { length, mut chunks } = copy;
        let mark: String = (0..3).map(|_| format!("{:016x}", node.control.random.next_u64())).collect();
        let mark = &mark[..MARK_BYTES];
        let head = if uses_eof_mark {
            Delimiter::Mark(mark.into())
        } else {
            let length = self.with_keepalive(length, stream).await?;
            Delimiter::Length(length.map_err(|_| FeedEnd::Closed("the file cannot be written".to_owned()))?)
        };
        self.send(head.encode(), feed_stream.as_deref_mut(), stream).await?;
        let aborted = || FeedEnd::Closed("the node has no memory to keep the data for the file".to_owned());
        while let Some(chunk) = chunks.recv().await.ok_or_else(aborted)? {
            self.send(chunk, feed_stream.as_deref_mut(), stream).await?;
        }
        if uses_eof_mark {
            self.send(mark.as_bytes().to_vec(), feed_stream, stream).await?;
        }
        Ok(())
    }

    /// Waits until the consumer acknowledges that it has loaded the file.
    async fn wait_for_ack(&mut self, feed_stream: &mut FeedStream, stream: &mut DynStream) -> Result<(), FeedEnd> {
        loop {
            if let Some(offset) = self.take_acknowledgements()? {
                feed_stream.reader.has(offset, self.io.node.clock.wall_ms());
                return Ok(());
            }
            // The consumer sends empty lines while it loads.
            if self.step(pending(), stream).await? {
                feed_stream.heard = Instant::now();
            }
            self.check_consumer(feed_stream)?;
        }
    }

    /// Sends the change stream to the consumer until the connection ends.
    async fn send_changes(
        &mut self,
        feed_stream: &mut FeedStream,
        target: &StreamKeyTarget,
        stream: &mut DynStream,
    ) -> Result<(), FeedEnd> {
        let (shard, mut has_lost) = (Arc::clone(&feed_stream.replica.shard), false);
        loop {
            let advanced = shard.changes.backlog.advanced.notified();
            tokio::pin!(advanced);
            advanced.as_mut().enable();
            if self.outgoing.is_empty() {
                let mut bytes = Vec::new();
                let lost = feed_stream.feed.read(&mut bytes, feed_stream.field_ttls, target.keeps_state)?;
                if let Some(key) = lost.filter(|_| !has_lost) {
                    has_lost = true;
                    target.report_loss(&key);
                }
                if !bytes.is_empty() {
                    self.outgoing.add(bytes, 0);
                }
            }
            let has_all = self.outgoing.is_empty();
            let news = async {
                if has_all {
                    advanced.await;
                } else {
                    pending::<()>().await;
                }
            };
            if self.step(news, stream).await? {
                feed_stream.heard = Instant::now();
            }
            if let Some(offset) = self.take_acknowledgements()? {
                feed_stream.reader.has(offset, self.io.node.clock.wall_ms());
            }
            self.check_consumer(feed_stream)?;
        }
    }

    /// Sends bytes, and waits until the socket has accepted them.
    async fn send(
        &mut self,
        bytes: Vec<u8>,
        mut feed_stream: Option<&mut FeedStream>,
        stream: &mut DynStream,
    ) -> Result<(), FeedEnd> {
        if !bytes.is_empty() {
            self.outgoing.add(bytes, 0);
        }
        while !self.outgoing.is_empty() {
            let has_moved = self.step(pending(), stream).await?;
            self.take_acknowledgements()?;
            if let Some(feed_stream) = feed_stream.as_deref_mut() {
                if has_moved {
                    feed_stream.heard = Instant::now();
                }
                self.check_consumer(feed_stream)?;
            }
        }
        Ok(())
    }

    /// Awaits `work`, and meanwhile sends the client an empty line now and then as a keepalive.
    async fn with_keepalive<T>(&mut self, work: impl Future<Output = T>, stream: &mut DynStream) -> Result<T, FeedEnd> {
        let (mut work, mut keepalive_at) = (pin!(work), Instant::now());
        loop {
            tokio::select! {
                biased;
                done = &mut work => return Ok(done),
                moved = self.step(pending(), stream) => drop(moved?),
            }
            self.take_acknowledgements()?;
            if keepalive_at.elapsed() >= POLL_EVERY && self.outgoing.is_empty() {
                keepalive_at = Instant::now();
                self.outgoing.add(b"\n".to_vec(), 0);
            }
        }
    }

    /// Performs one socket write or read, unless the future `news` completes or `POLL_EVERY` passes first. Returns
    /// whether it wrote or read.
    async fn step(&mut self, news: impl Future<Output = ()>, stream: &mut DynStream) -> Result<bool, FeedEnd> {
        let mailbox = std::rc::Rc::clone(&self.mailbox);
        let moving = async {
            tokio::select! {
                biased;
                moved = self.transfer(stream) => Some(moved),
                () = news => None,
                () = tokio::time::sleep(POLL_EVERY) => None,
            }
        };
        match mailbox.unless_closed(moving).await {
            None => Err(FeedEnd::Closed("the node is stopping, or the client was killed".to_owned())),
            Some(None) => Ok(false),
            Some(Some(moved)) => match moved? {
                Transferred::In(0) => Err(FeedEnd::Closed("it has closed the connection".to_owned())),
                _ => Ok(true),
            },
        }
    }

    /// Parses the consumer's buffered commands, and returns the offset of the last REPLCONF ACK among them. The
    /// commands get no replies.
    fn take_acknowledgements(&mut self) -> Result<Option<u64>, FeedEnd> {
        let mut last = None;
        loop {
            match self.decode() {
                Ok(consumed) => {
                    last = acknowledged(self.decoder.arguments(&self.input[self.consumed..])).or(last);
                    self.consumed += consumed;
                }
                Err(Next::Input) => return Ok(last),
                Err(_) => return Err(FeedEnd::Closed("it sends something that is no command".to_owned())),
            }
        }
    }

    /// About once a second: keeps the feed alive, and disconnects a consumer that is silent or too slow.
    fn check_consumer(&mut self, feed_stream: &mut FeedStream) -> Result<(), FeedEnd> {
        let behind = feed_stream.feed.behind()?;
        if feed_stream.checked_at.elapsed() < POLL_EVERY {
            return Ok(());
        }
        feed_stream.checked_at = Instant::now();
        if self.session.proxy.is_proxy_of_other_shards(&self.io.node) {
            return Err(FeedEnd::Incomplete("it reads on proxy-port, and the cluster has other shards now"));
        }
        self.refresh_limits();
        let limit = self.settings.client_output_buffer_limit.replica;
        feed_stream.feed.limit(limit.hard_bytes);
        feed_stream.over_since =
            if limit.soft_bytes > 0 && behind > limit.soft_bytes.max(self.settings.feed.backlog_bytes) {
                feed_stream.over_since.or_else(|| Some(Instant::now()))
            } else {
                None
            };
        if feed_stream.over_since.is_some_and(|since| since.elapsed().as_secs() > limit.soft_seconds) {
            return Err(CutOff::TooSlow.into());
        }
        if feed_stream.acknowledges && feed_stream.heard.elapsed().as_secs() > self.settings.feed.timeout_seconds {
            return Err(FeedEnd::Closed("it was silent for longer than repl-timeout".to_owned()));
        }
        let (node, replica) = (Arc::clone(&self.io.node), Arc::clone(&feed_stream.replica));
        drop(tasks::spawn(async move {
            // Ignore a failure: without a leader the feed has no new changes anyway.
            drop(control::keep_feed_alive(&node.control, &replica).await);
        }));
        Ok(())
    }
}
