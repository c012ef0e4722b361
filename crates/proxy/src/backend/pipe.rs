//! The backend's end of the pipe to a backend connection: writes commands into the pipe and reads their replies.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use resp::ReplyEnds;
use shard::TransitClaim;
use tokio::io::{AsyncReadExt, AsyncWrite, DuplexStream};
use topology::ShardId;

use super::Busy;
use super::pacing::Pacing;
use crate::compat::without_markers;
use crate::host::BackendClient;
use crate::message::{Progress, Run};

/// The most bytes of replies in one answer to the proxy.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// One read takes about this many bytes.
const READ_BYTES: usize = 16 << 10;
/// From this length on, the buffer for replies grows by a quarter.
const DOUBLED_BYTES_MAX: usize = 1 << 20;

/// The pipe to one backend connection, with the commands and replies that are in transit.
pub(super) struct BackendPipe {
    pub(super) client: Arc<dyn BackendClient>,
    pipe: DuplexStream,
    /// Whether long commands or replies have made the buffers of the pipe grow. They never shrink.
    pub(super) has_grown: bool,
    /// Commands that are not written yet.
    input: Bytes,
    output: Vec<u8>,
    /// Once all replies have arrived: the reply bytes that have not been sent to the proxy yet.
    rest: Bytes,
    ends: ReplyEnds,
    /// How many replies are still to come.
    awaited: u32,
    /// These fields are copies from the context of the current request.
    shard: ShardId,
    wants_markers: bool,
    lifetime_ms: Option<u32>,
}

/// An answer that counts against the node's memory until it is sent.
struct CountedAnswer {
    answer: Bytes,
    _claim: TransitClaim,
}

impl AsRef<[u8]> for CountedAnswer {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

impl Drop for BackendPipe {
    fn drop(&mut self) {
        self.client.context().roll_call.close();
    }
}

impl BackendPipe {
    pub(super) fn new(pipe: DuplexStream, client: Arc<dyn BackendClient>) -> Self {
        let (input, output, rest) = (Bytes::new(), Vec::new(), Bytes::new());
        let (ends, shard) = (ReplyEnds::default(), ShardId(0));
        Self {
            client,
            pipe,
            has_grown: false,
            input,
            output,
            rest,
            ends,
            awaited: 0,
            shard,
            wants_markers: false,
            lifetime_ms: None,
        }
    }

    /// Whether the proxy lacks replies to the current request.
    pub(super) fn is_unfinished(&self) -> bool {
        self.awaited > 0 || !self.rest.is_empty()
    }

    /// Takes the replies that have arrived, in the form that the proxy understands.
    fn take_output(&mut self) -> Vec<u8> {
        let output = std::mem::take(&mut self.output);
        self.has_grown |= output.len() > READ_BYTES;
        if self.wants_markers { output } else { without_markers(&output) }
    }

    /// Gives the connection its next commands. Call it only when all earlier commands have their replies.
    pub(super) fn begin(&mut self, run: Run) {
        let (shard, request) = (run.client_context.shard, &run.client_context.request);
        (self.shard, self.wants_markers, self.lifetime_ms) = (shard, request.wants_markers, request.lifetime_ms);
        self.client.context().set(run.client_context);
        self.has_grown |= run.commands.len() > READ_BYTES;
        (self.input, self.awaited) = (run.commands, run.replies);
        (self.output, self.ends) = (Vec::new(), ReplyEnds::default());
    }

    /// Collects replies until all have arrived, `wait_ms` has passed, or there is a roll call. Returns the answer for
    /// the proxy.
    pub(super) async fn collect_replies(mut self: Box<Self>, busy: Busy<'_>, wait_ms: u32) -> Bytes {
        let (ending, pacing) = (Arc::clone(&busy.ending), &busy.backend.pacing);
        let client = Arc::clone(&self.client);
        let roll_call = &client.context().roll_call;
        roll_call.record_poll();
        let moved = tokio::select! {
            biased;
            moved = tokio::time::timeout(Duration::from_millis(wait_ms.into()), self.transfer(pacing)) => moved.ok(),
            () = ending.notified() => return Progress::Closed.with(b""),
            () = roll_call.until_asked() => None,
        };
        match moved {
            Some(Ok(())) => roll_call.close(),
            // The connection closed before it saw the commands, perhaps because the node is stopping.
            Some(Err(_)) if !self.client.context().is_taken() => {
                return Progress::refused(self.wants_markers).with(b"");
            }
            Some(Err(_)) => return Progress::Closed.with(&self.take_output()),
            None => {
                let leader = busy.backend.leader(self.shard).filter(|_| self.wants_markers);
                let working = leader.and_then(|leader| leader.working(self.client.id(), self.lifetime_ms));
                busy.backend.put_back(self, busy);
                return working.unwrap_or_else(|| Progress::More.with(b""));
            }
        }
        // The proxy client's next message may leave from another node.
        if let Some(control) = self.client.take_published().then(|| busy.backend.control()).flatten() {
            Box::pin(control.broadcast().outboxes.flush()).await;
        }
        if !self.output.is_empty() {
            self.rest = self.take_output().into();
        }
        let piece = self.rest.split_to(self.rest.len().min(ANSWER_BYTES_MAX));
        let copy = || if self.rest.is_empty() { self.last_answer(&piece) } else { Progress::More.with(&piece) };
        let answer = pacing.run(piece.len(), copy).await;
        busy.backend.put_back(self, busy);
        answer
    }

    fn last_answer(&mut self, piece: &[u8]) -> Bytes {
        // An empty rest still holds the buffer of all replies.
        self.rest = Bytes::new();
        let answer = Progress::Done.with(piece);
        match self.client.context().replies.lock().take() {
            Some(claim) => Bytes::from_owner(CountedAnswer { answer, _claim: claim }),
            None => answer,
        }
    }

    /// Makes room for the next read. The node counts the replies but not the spare capacity, so a large buffer does not
    /// double. Without the memory, it drops the replies, whose outcome the proxy then takes as unknown.
    fn grow_output(&mut self) -> io::Result<()> {
        let length = self.output.len();
        let reserved = match length < DOUBLED_BYTES_MAX {
            true => self.output.try_reserve(READ_BYTES),
            false => self.output.try_reserve_exact(length / 4),
        };
        reserved.map_err(|_| {
            self.output = Vec::new();
            io::ErrorKind::OutOfMemory.into()
        })
    }

    /// Writes and reads, whichever is possible, until all replies have arrived. If the future is dropped early, a later
    /// call continues.
    async fn transfer(&mut self, pacing: &Pacing) -> io::Result<()> {
        loop {
            while self.awaited > 0 && self.ends.next(&self.output).is_some() {
                self.awaited -= 1;
            }
            if self.awaited == 0 {
                return Ok(());
            }
            if self.output.capacity() - self.output.len() < READ_BYTES {
                pacing.run(self.output.len(), || self.grow_output()).await?;
            }
            let Self { pipe, input, output, .. } = self;
            let bytes = poll_fn(|context| {
                while !input.is_empty() {
                    match Pin::new(&mut *pipe).poll_write(context, input) {
                        // An empty rest would still hold the buffer of all commands.
                        Poll::Ready(Ok(written)) if written == input.len() => *input = Bytes::new(),
                        Poll::Ready(Ok(written)) => input.advance(written),
                        Poll::Ready(Err(why)) => return Poll::Ready(Err(why)),
                        Poll::Pending => break,
                    }
                }
                pin!(pipe.read_buf(output)).poll(context)
            });
            if bytes.await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
