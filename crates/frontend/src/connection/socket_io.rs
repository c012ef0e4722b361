//! How a connection reads from its client and writes to it.
//!
//! Replies are written at once, as far as the socket accepts them. The rest is written whenever the connection waits
//! for the client, for whatever reason. Meanwhile the connection continues to read: a client may send all its commands
//! before it reads a reply. Pub/Sub messages are written in the same way, between two replies.
//!
//! `flush` writes as much as the socket accepts now. `transfer` takes one step: it writes or reads, whichever is
//! possible first. The following functions wait for something, and repeat that step meanwhile:
//!
//! - `read` waits until there is more input, or the client was idle for too long. It also writes Pub/Sub messages that
//!   arrive.
//! - `read_some` does the same without the idle timeout, for waiting commands that have a timeout of their own.
//! - `transfer_until` waits for some other event, such as the end of CLIENT PAUSE.
//! - `throttle` waits until the client has read most of its replies, or has stopped reading them.
//! - `write_rest` waits until the client has read all replies.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use config::OutputLimit;
use platform::DynStream;
use raft::Clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use super::blocked::ShownAsBlocked;
use super::output_buffer::write_some;
use super::{Connection, INPUT_BYTES_IDLE, INPUT_BYTES_READ, OUTPUT_BYTES_FLUSH};
use crate::client::registry::{InputBufferSize, UnsentOutput};
use crate::error_reply::first_unavailable;
use crate::session::{publish_buffers, publish_input};

/// The most input that is held for a client that has not authenticated. Together with the next read and the scratch
/// memory for one inline command, that is less than 64 KiB.
const UNAUTHENTICATED_BYTES_MAX: usize = 32 * 1024;
/// The most output that an unauthenticated client may leave unread.
const UNAUTHENTICATED_OUTPUT_BYTES_MAX: usize = 16 * 1024;
/// The largest capacity that an empty output buffer keeps.
const OUTPUT_BYTES_IDLE: usize = 64 * 1024;
/// `client-output-buffer-limit` ignores this many bytes of output, because Redis keeps as much in a fixed per-client
/// buffer (PROTO_REPLY_CHUNK_BYTES).
pub(super) const OUTPUT_BYTES_UNCOUNTED: usize = 16 * 1024;

/// Once a client has this much unprocessed input, the connection runs its commands even if the client does not read its
/// replies. Such a client may read nothing until it has sent everything.
const INPUT_BYTES_AHEAD: usize = 512 * 1024;
/// Once a client has read no replies for this long, the connection runs its commands anyway. Such a client may be
/// waiting for the effect of its own commands.
const NOT_READING_AFTER: Duration = Duration::from_secs(1);

/// A connection reports its memory use only when it has changed by at least this many bytes.
const HELD_BYTES_STEP: usize = 1024;

/// What one step of [`Connection::transfer`] did.
pub(super) enum Transferred {
    /// The step read this many bytes; 0 if the client has closed its side.
    In(usize),
    /// The step wrote this many bytes.
    Out(usize),
}

impl Connection {
    /// Writes the replies as far as the socket accepts them now. Does not wait for the client.
    pub(super) async fn flush(&mut self, stream: &mut DynStream) -> io::Result<()> {
        if self.session.proxy.is_proxy_client() && self.session.client.take_published() {
            // PUBLISH has counted the subscribers of other nodes, so they get the message before the client its reply.
            Box::pin(self.io.node.control.broadcast().outboxes.flush()).await;
        }
        self.session.publish_activity();
        self.exchange.drop_muted();
        if self.exchange.is_over_limit() {
            return Err(self.over_reply_limit());
        }
        if self.settings.disconnect_when_unavailable && self.withhold_unavailable_error() {
            return Err(io::Error::other("the shard is unavailable"));
        }
        self.exchange.results.clear();
        self.may_disconnect = false;
        if self.mailbox.has_messages() && control::is_stopped_by_acl_strict(&self.io.node.control) {
            return Err(self.give_up("its user may have lost the permission for its messages"));
        }
        self.mailbox.take_messages(&mut self.exchange.reply);
        // Keep the returned guards until the invalidations are written: the replies to other clients wait for the
        // guards to be dropped.
        let _keepers = self.session.take_invalidations(self.has_backlog(), &mut self.exchange.reply);
        if self.mailbox.is_over_limit() {
            return Err(self.over_output_limit());
        }
        if self.exchange.reply.is_empty() {
            return Ok(());
        }
        self.exchange.reply.swap(&mut self.output);
        // The proxy closes its own client. If its backend connection closed, it would send the reads again.
        let hard_bytes = if self.session.proxy.wants_markers() { 0 } else { self.output_limit().hard_bytes };
        if hard_bytes > 0 && counted(self.outgoing.left() + self.output.len()) >= hard_bytes {
            self.outgoing.add(std::mem::take(&mut self.output), 0);
            return Err(self.over_output_limit());
        }
        let (output, outgoing) = (&mut self.output, &mut self.outgoing);
        if outgoing.is_empty() {
            let written = poll_fn(|context| write_some(stream, context, output).into()).await?;
            self.count_written(written);
            if written == self.output.len() {
                self.output.clear();
                self.output.shrink_to(OUTPUT_BYTES_IDLE);
                self.exchange.reply.swap(&mut self.output);
                return Ok(());
            }
            self.outgoing.add(std::mem::take(&mut self.output), written);
        } else {
            outgoing.add(std::mem::take(output), 0);
            if let Poll::Ready(written) = poll_fn(|context| Poll::Ready(outgoing.poll_write(stream, context))).await {
                self.count_written(written?);
                self.is_not_reading = false;
            }
        }
        if !self.session.login.is_authenticated() && self.outgoing.left() > UNAUTHENTICATED_OUTPUT_BYTES_MAX {
            return Err(self.over_output_limit());
        }
        self.update_soft_limit();
        self.report_memory();
        // Free the replies BEFORE other connections run and build theirs.
        if self.session.client.is_evicted() { Err(self.give_up("evicted")) } else { Ok(()) }
    }

    /// For `disconnect-when-unavailable`: records the replies after offset `start` as results of commands that have
    /// run. If a command has failed, requests a flush instead.
    pub(super) fn record_outcome(&mut self, start: usize, has_failed: bool) {
        match (self.settings.disconnect_when_unavailable, has_failed) {
            (false, _) => (),
            // CLIENT REPLY has dropped the replies, and earlier ones too.
            (true, false) if self.exchange.reply.len() < start => (),
            (true, false) => self.exchange.results.push(start..self.exchange.reply.len()),
            (true, true) => self.may_disconnect = true,
        }
    }

    /// Looks for a reply which says that a shard is unavailable. If there is one, drops it and all later replies, and
    /// leaves the earlier ones to be written before the connection closes.
    #[cold]
    fn withhold_unavailable_error(&mut self) -> bool {
        // The proxy decides for its own client.
        let found = first_unavailable(self.exchange.reply.as_bytes(), &self.exchange.results);
        let Some(offset) = found.filter(|_| !self.session.client.is_backend()) else { return false };
        let mut replies = self.exchange.reply.take();
        replies.truncate(offset);
        if !replies.is_empty() {
            self.outgoing.add(replies, 0);
        }
        true
    }

    /// Reads more input. `false`: the client has closed, or the node is stopping. Also fails if the client was idle for
    /// too long. All earlier commands have their replies when this is called.
    pub(super) async fn read(&mut self, stream: &mut DynStream) -> io::Result<bool> {
        if let Some(monitor) = self.session.record.monitor.queue().cloned() {
            return Box::pin(self.read_and_monitor(&monitor, stream)).await;
        }
        loop {
            let has_timeout = self.idle_seconds() > 0 || self.login_until.is_some();
            if !self.outgoing.is_empty() || self.input_ended || has_timeout {
                return Box::pin(self.read_and_write(stream)).await;
            }
            self.reserve_input();
            self.report_memory();
            let reading = self.mailbox.unless_message(stream.read_buf(&mut self.input));
            match self.mailbox.unless_closed(reading).await {
                None => return Ok(false),
                Some(None) => self.flush_messages(stream).await?,
                Some(Some(read)) => {
                    let bytes = read?;
                    self.record_socket_read(bytes);
                    return Ok(bytes > 0);
                }
            }
        }
    }

    /// Continues a read that has filled a small buffer, up to `INPUT_BYTES_READ`, which Redis reads at once. A client may
    /// close without reading its replies. Writing them then fails, and the commands left in the socket never run.
    pub(super) fn fill_input(&mut self, stream: &mut DynStream) {
        while self.filled && self.input.capacity() < INPUT_BYTES_READ && self.try_read(stream) {}
    }

    /// Whether more of a pipeline may wait in the socket, and would fit into the same entry. All later reads of that entry
    /// are staged too, so none relies on a lease or a barrier from before its arrival.
    pub(super) fn may_read_ahead(&self) -> bool {
        let staged = &self.exchange.staged;
        self.filled && !staged.is_empty() && staged.has_capacity(2 * self.input.capacity() + self.missing_bytes)
    }

    /// Reads the input that has arrived, without waiting. Returns whether there was any. After an error, the next read
    /// finds the connection closed.
    pub(super) fn try_read(&mut self, stream: &mut DynStream) -> bool {
        self.reserve_input();
        let read = pin!(stream.read_buf(&mut self.input)).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Ok(bytes @ 1..)) = read else { return false };
        self.record_socket_read(bytes);
        true
    }

    /// Writes the Pub/Sub messages that have arrived. Refreshes the limits first, because the client may not have sent
    /// anything for a long time.
    async fn flush_messages(&mut self, stream: &mut DynStream) -> io::Result<()> {
        self.refresh_limits();
        self.flush(stream).await
    }

    /// The slow path of [`Self::read`], for a connection that has unwritten replies or a timeout.
    async fn read_and_write(&mut self, stream: &mut DynStream) -> io::Result<bool> {
        let mailbox = Rc::clone(&self.mailbox);
        loop {
            match mailbox.unless_closed(mailbox.unless_message(self.transfer_or_time_out(stream))).await {
                None => return Ok(false),
                Some(None) => self.flush_messages(stream).await?,
                Some(Some(moved)) => {
                    if let Transferred::In(bytes) = moved? {
                        return Ok(bytes > 0);
                    }
                }
            }
        }
    }

    /// Reads more input. Returns `false` if the client has closed or has exceeded its input limit. Cancel-safe: if the
    /// future is dropped, it has read nothing.
    pub(super) async fn read_some(&mut self, stream: &mut DynStream) -> io::Result<bool> {
        let mailbox = Rc::clone(&self.mailbox);
        // Pub/Sub messages must wait behind replies that are not written yet.
        let may_write = self.exchange.reply.is_empty() && !self.exchange.is_muted_once();
        let bytes = loop {
            let reading = self.read_input(stream);
            let read = if may_write { mailbox.unless_message(reading).await } else { Some(reading.await) };
            match read {
                Some(bytes) => break bytes?,
                // The flush never waits, so it cannot be cancelled halfway.
                None => self.flush_messages(stream).await?,
            }
        };
        if self.lacks_input_memory() {
            tracing::warn!("Evicting client: {} (its waiting commands exceed the free memory)", self.session.line());
            self.io.node.clients.limit.evicted.fetch_add(1, Ordering::Relaxed);
            return Err(self.give_up("the input exceeds the free memory"));
        }
        Ok(bytes > 0 && !self.is_over_query_limit())
    }

    /// Whether this result of [`Self::read_some`] says that the client has closed its side, and not that it has exceeded
    /// a limit.
    pub(super) fn is_hangup(&self, read: &io::Result<bool>) -> bool {
        match read {
            Ok(_) => self.input_ended,
            Err(why) => matches!(why.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof),
        }
    }

    /// Reads more input, and returns how many bytes that was.
    async fn read_input(&mut self, stream: &mut DynStream) -> io::Result<usize> {
        if !self.outgoing.is_empty() || self.input_ended {
            return Box::pin(self.write_until_input(stream)).await;
        }
        self.reserve_input();
        self.report_memory();
        let bytes = stream.read_buf(&mut self.input).await?;
        self.record_socket_read(bytes);
        Ok(bytes)
    }

    /// Writes pending output until the client sends something, and returns how many bytes the client sent.
    async fn write_until_input(&mut self, stream: &mut DynStream) -> io::Result<usize> {
        loop {
            if let Transferred::In(bytes) = self.transfer(stream).await? {
                return Ok(bytes);
            }
        }
    }

    /// Waits until CLIENT PAUSE ends. `false`: the connection has to close. As in Valkey, the paused commands of a
    /// client that has closed its side never run.
    pub(super) async fn wait_for_pause_end(&mut self, stream: &mut DynStream) -> bool {
        let (io, mailbox) = (Rc::clone(&self.io), Rc::clone(&self.mailbox));
        // CLIENT UNBLOCK does not end this wait.
        let command = self.session.client.summary.lock().last_command;
        let _blocked = ShownAsBlocked::new(&self.session.client, &io.node.clients, None, command);
        self.session.client.watch_for_hangup(stream);
        let over = mailbox.unless_closed(io.node.pause.over(&io.node.clock));
        self.transfer_until(over, stream).await.flatten().is_some() && !self.session.client.kill_if_hung_up()
    }

    /// Reads and writes until `other` is done. `None`: the connection has to close.
    async fn transfer_until<T>(&mut self, other: impl Future<Output = T>, stream: &mut DynStream) -> Option<T> {
        let mut other = pin!(other);
        while !self.input_ended {
            tokio::select! {
                biased;
                done = &mut other => return Some(done),
                read = self.read_some(stream) => read.ok().filter(|is_open| *is_open)?,
            };
        }
        None
    }

    /// Waits until the client has read most of its replies, so that the node buffers little even for a client that asks
    /// for much. Does not wait for a client that is not reading at the moment.
    pub(super) async fn throttle(&mut self, stream: &mut DynStream) -> io::Result<()> {
        let mailbox = Rc::clone(&self.mailbox);
        // Yield to the other connections, even if this one need not wait.
        tokio::task::yield_now().await;
        let mut until = Instant::now() + NOT_READING_AFTER;
        while self.has_backlog() && !self.is_not_reading && self.input.len() - self.consumed < INPUT_BYTES_AHEAD {
            match timeout_at(until, mailbox.unless_killed(self.transfer(stream))).await {
                Err(_) => self.is_not_reading = true,
                Ok(None) => return Err(io::ErrorKind::ConnectionAborted.into()),
                Ok(Some(moved)) => {
                    if let Transferred::Out(_) = moved? {
                        until = Instant::now() + NOT_READING_AFTER;
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the unwritten replies amount to `OUTPUT_BYTES_FLUSH` or more.
    pub(super) const fn has_backlog(&self) -> bool {
        self.outgoing.left() >= OUTPUT_BYTES_FLUSH
    }

    /// Before the connection closes: writes the remaining replies, and drops what the client still sends.
    pub(super) async fn write_rest(&mut self, stream: &mut DynStream) {
        let mailbox = Rc::clone(&self.mailbox);
        while !self.outgoing.is_empty() && !self.session.client.is_killed() {
            (self.consumed, self.missing_bytes) = (self.input.len(), 0);
            let moved = mailbox.unless_killed(self.transfer_or_time_out(stream)).await;
            // The client does not read any more.
            if !matches!(moved, Some(Ok(_))) {
                return;
            }
        }
        // TLS may still hold buffered bytes.
        let _ = mailbox.unless_killed(stream.flush()).await;
    }

    /// How long the client may be idle; 0: forever. A backend connection has no timeout here, because the backend
    /// closes idle connections itself.
    fn idle_seconds(&self) -> u64 {
        if self.session.client.is_backend() { 0 } else { self.settings.timeout_seconds.into() }
    }

    /// As [`Self::transfer`], but fails if the client is idle for too long.
    async fn transfer_or_time_out(&mut self, stream: &mut DynStream) -> io::Result<Transferred> {
        let seconds = self.idle_seconds();
        if let Some(until) = self.login_until {
            let idle_until = Instant::now().checked_add(Duration::from_secs(seconds)).filter(|_| seconds > 0);
            return self.transfer_until_login(idle_until.map_or(until, |idle| idle.min(until)), stream).await;
        }
        // A subscriber may be idle for any time.
        if seconds == 0 || self.session.subscriptions.is_any() {
            return self.transfer(stream).await;
        }
        let moved = timeout(Duration::from_secs(seconds), self.transfer(stream)).await;
        moved.unwrap_or_else(|_| Err(self.give_up("idle for too long")))
    }

    /// Writes some of the remaining replies, or reads some input. Cancel-safe: if the future is dropped, it has done
    /// neither.
    pub(super) async fn transfer(&mut self, stream: &mut DynStream) -> io::Result<Transferred> {
        self.reserve_input();
        self.report_memory();
        let (input, outgoing, input_ended) = (&mut self.input, &mut self.outgoing, self.input_ended);
        let moving = poll_fn(|context| {
            if !outgoing.is_empty() {
                let written = outgoing.poll_write(stream, context);
                if written.is_ready() || input_ended {
                    return written.map_ok(Transferred::Out);
                }
            } else if input_ended {
                return Poll::Ready(Ok(Transferred::In(0)));
            }
            pin!(stream.read_buf(input)).poll(context).map_ok(Transferred::In)
        });
        let moved = match self.soft_limit_until {
            None => moving.await,
            Some(until) => match timeout_at(until, moving).await {
                Ok(moved) => moved,
                Err(_) => return Err(self.over_output_limit()),
            },
        };
        let moved = moved?;
        match moved {
            Transferred::Out(bytes) => {
                self.count_written(bytes);
                self.is_not_reading = false;
                self.update_soft_limit();
            }
            Transferred::In(bytes) => self.record_socket_read(bytes),
        }
        Ok(moved)
    }

    /// Counts a socket read. A read of 0 bytes means that the client has closed its side.
    fn record_socket_read(&mut self, bytes: usize) {
        self.input_ended = bytes == 0;
        self.exchange.input_read_by = None;
        self.filled = self.input.len() == self.input.capacity();
        self.counts().reads.fetch_add(1, Ordering::Relaxed);
        self.counts().bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.session.client.traffic.bytes_in.add(bytes);
        publish_input(&self.session.client, self.io.node.clock.wall_ms(), self.unread());
    }

    fn count_written(&self, bytes: usize) {
        self.counts().writes.fetch_add(1, Ordering::Relaxed);
        self.counts().bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        self.session.client.traffic.bytes_out.add(bytes);
    }

    /// Starts the timer for the soft limit of `client-output-buffer-limit` if the client is over that limit, and clears
    /// it otherwise.
    fn update_soft_limit(&mut self) {
        let limit = self.output_limit();
        self.soft_limit_until = if limit.soft_bytes == 0 || counted(self.outgoing.left()) < limit.soft_bytes {
            None
        } else {
            // Redis counts whole seconds, and closes the connection once the count exceeds the limit. That is up to one
            // second later.
            let timeout = Duration::from_secs(limit.soft_seconds.saturating_add(1));
            self.soft_limit_until.or_else(|| Instant::now().checked_add(timeout))
        };
    }

    /// Whether the client's unprocessed input exceeds `client-query-buffer-limit`. Fully parsed arguments do not count,
    /// except those of commands queued for EXEC. // redis: networking.c readToQueryBuf
    pub(super) fn is_over_query_limit(&mut self) -> bool {
        let held = self.input.len() - self.consumed;
        if !self.session.login.is_authenticated() && held > UNAUTHENTICATED_BYTES_MAX {
            self.outgoing.clear();
            return true;
        }
        let counted = held - self.decoder.parsed_bytes().min(held) + self.session.multi.queued_argument_bytes();
        if counted as u64 <= self.settings.client_query_buffer_limit_bytes {
            return false;
        }
        tracing::warn!("Closing client that reached max query buffer length: {}", self.session.line());
        self.io.node.clients.over_query_limit.fetch_add(1, Ordering::Relaxed);
        self.outgoing.clear();
        true
    }

    /// The limit of the output that this client may leave unread. A monitor gets output that it has not asked for, like
    /// a subscriber. So the `pubsub` limit applies to a monitor if the `normal` class has no hard limit.
    pub(super) fn output_limit(&self) -> OutputLimit {
        if self.session.replication.announced.reads_feed() {
            // For a feed consumer, the shard's backlog enforces the limit.
            return OutputLimit::default();
        }
        let limits = &self.settings.client_output_buffer_limit;
        let is_endless = limits.normal.hard_bytes == 0 && self.session.record.monitor.queue().is_some();
        if is_endless || self.session.subscriptions.is_any() { limits.pubsub } else { limits.normal }
    }

    pub(super) fn over_output_limit(&mut self) -> io::Error {
        publish_buffers(&self.io.node, &self.session.client, self.unread(), self.unsent());
        tracing::warn!("Client {} closed for overcoming of output buffer limits.", self.session.line());
        self.io.node.clients.over_output_limit.fetch_add(1, Ordering::Relaxed);
        self.give_up("over client-output-buffer-limit")
    }

    /// Drops the remaining replies, and makes the error that closes the connection.
    pub(super) fn give_up(&mut self, why: &'static str) -> io::Error {
        self.outgoing.clear();
        io::Error::other(why)
    }

    /// Drops the processed input, and makes space for the next read.
    fn reserve_input(&mut self) {
        // Move the unprocessed input to the front only if it is no longer than the processed input. That bounds the
        // cost of copying.
        if self.input.len() - self.consumed <= self.consumed {
            self.input.drain(..self.consumed);
            self.consumed = 0;
        }
        if self.input.is_empty() && self.input.capacity() > INPUT_BYTES_READ {
            self.input.shrink_to(INPUT_BYTES_READ);
        }
        let (length, capacity) = (self.input.len(), self.input.capacity());
        // A read that filled the buffer means that more input is waiting, so read more at a time. The space for a large
        // argument grows with the bytes that have arrived, so a client cannot claim much memory just by announcing a
        // length.
        let growth = if self.missing_bytes > INPUT_BYTES_READ {
            if capacity - length < INPUT_BYTES_READ {
                self.input.reserve_exact(self.missing_bytes.min(length.max(INPUT_BYTES_READ)));
            }
            return;
        } else if std::mem::take(&mut self.filled) && capacity < INPUT_BYTES_READ {
            capacity.max(INPUT_BYTES_IDLE) * 2 - length
        } else if capacity - length < self.missing_bytes.max(1) {
            capacity.clamp(INPUT_BYTES_IDLE, INPUT_BYTES_READ)
        } else {
            return;
        };
        self.input.reserve(growth);
    }

    /// Reports the memory held for this client, if it has changed noticeably.
    fn report_memory(&mut self) {
        let buffers = self.input.capacity() + self.output.capacity() + self.exchange.reply.capacity();
        let held = size_of::<Self>() + buffers + self.decoder.held_bytes() + self.session.held_bytes();
        let held = held + self.outgoing.held_bytes();
        if held.abs_diff(self.reported_bytes) >= HELD_BYTES_STEP {
            self.reported_bytes = held;
            publish_buffers(&self.io.node, &self.session.client, self.unread(), self.unsent());
            self.io.node.record_held_bytes(&self.session.client, held as u64);
        }
    }

    fn unsent(&self) -> UnsentOutput {
        UnsentOutput { bytes: self.outgoing.left(), chunk_count: self.outgoing.chunk_count() }
    }

    fn unread(&self) -> InputBufferSize {
        let bytes = self.input.len() - self.consumed;
        InputBufferSize { bytes, free_bytes: self.input.capacity() - bytes }
    }
}

/// How many of these bytes `client-output-buffer-limit` counts.
const fn counted(bytes: usize) -> u64 {
    bytes.saturating_sub(OUTPUT_BYTES_UNCOUNTED) as u64
}
