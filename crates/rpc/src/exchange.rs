//! The listening side of one gRPC stream. It reads requests and sends answers when HTTP/2 polls it, without a task of
//! its own.
//!
//! ```text
//!  inbound messages ──> frames ──> serve() in order of arrival ──> serving (polled concurrently, bounded)
//!                                                                     └─> packer ──> one message with all
//!                                                                                    that is ready
//! ```
//! HTTP/2 polls this stream when it can send. The stream reads further requests only while the requests in progress are
//! within the limits of their message class. So HTTP/2's flow control slows down a peer that sends faster than this
//! node serves.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};
use raft::{Class, NodeId};
use tonic::{Status, Streaming};

use crate::config::ClassLimits;
use crate::frame::{Assembly, FrameKind, Frames, Malformed, Packer};
use crate::generated::Message;
use crate::links;

/// A request that has been answered.
pub(crate) struct ServedRequest {
    /// The request's id.
    pub(crate) id: u64,
    /// The length of the request, which counts towards `ClassLimits::bytes_max` while the request is served.
    pub(crate) request_bytes: usize,
    /// The answer.
    pub(crate) answer: Bytes,
}

/// Serves the requests of one gRPC stream. `serve` is called in the order in which the requests arrived. The futures
/// that it returns are first polled in the same order. This holds because `FuturesUnordered` polls new futures in the
/// order in which they were added, and all of them are polled before more requests are read.
pub(crate) struct Exchange<Serve, Serving> {
    /// The incoming messages; `None` after the peer has ended its half of the stream, or when this node stops.
    pub(crate) inbound: Option<Streaming<Message>>,
    /// The frames of the last message that are not served yet.
    pub(crate) arrived: Option<Frames>,
    pub(crate) serve: Serve,
    pub(crate) serving: FuturesUnordered<Serving>,
    pub(crate) serving_bytes: usize,
    pub(crate) bounds: ClassLimits,
    pub(crate) packer: Packer,
    /// Reassembles a large request that arrives in several frames.
    pub(crate) assembly: Assembly,
    pub(crate) from: NodeId,
    pub(crate) class: Class,
    pub(crate) context: Arc<links::Context>,
    /// Yields each new shutdown stage of this node's listener.
    pub(crate) stages: Pin<Box<dyn Stream<Item = Stage> + Send>>,
}

/// The shutdown stages of the peer listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The listener serves requests.
    Open,
    /// The listener reads no more requests, but answers those that are in progress.
    Stopping,
    /// The listener drops the requests that are still in progress.
    Ended,
}

impl<Serve, Serving> Exchange<Serve, Serving>
where
    Serve: FnMut(u64, Bytes) -> Serving,
    Serving: Future<Output = ServedRequest>,
{
    /// Adds the answers that are ready to the next outgoing message. Returns true if that message is full.
    fn collect(&mut self, context: &mut Context<'_>) -> bool {
        while self.packer.takes(0) {
            let Poll::Ready(Some(served)) = self.serving.poll_next_unpin(context) else { return false };
            self.serving_bytes -= served.request_bytes;
            if served.answer.len() > self.context.config.limits.message_bytes_max {
                // An oversized answer would make the peer close the link. Without an answer only this request fails, at
                // its timeout.
                tracing::error!("an answer of {} bytes to {} is too large", served.answer.len(), self.from);
                continue;
            }
            self.packer.push(served.id, served.answer.into());
        }
        true
    }

    /// Starts to serve the requests that have arrived, within the limits. Returns false if there was none.
    fn start_serving(&mut self, context: &mut Context<'_>) -> Result<bool, Status> {
        let mut progress = false;
        loop {
            if let Some(arrived) = &mut self.arrived {
                while self.serving.len() < self.bounds.requests_max && self.serving_bytes < self.bounds.bytes_max {
                    let Some((id, payload)) = arrived.next(&mut self.assembly).map_err(refuse)? else {
                        self.arrived = None;
                        break;
                    };
                    self.serving_bytes += payload.len();
                    self.serving.push((self.serve)(id, payload));
                    progress = true;
                }
                if self.arrived.is_some() || progress {
                    return Ok(progress);
                }
            }
            let Some(inbound) = &mut self.inbound else { return Ok(false) };
            match inbound.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(message))) => {
                    self.context.config.counters.received(self.class, &message);
                    let (wall_ms, frames) = Frames::open(message, FrameKind::Request).map_err(refuse)?;
                    self.context.heard(self.from, self.class, wall_ms);
                    self.arrived = Some(frames);
                }
                Poll::Ready(Some(Err(status))) => return Err(status),
                Poll::Ready(None) => {
                    self.inbound = None;
                    return Ok(false);
                }
                Poll::Pending => return Ok(false),
            }
        }
    }
}

/// No field needs pinning, because the futures are boxed.
impl<Serve, Serving> Unpin for Exchange<Serve, Serving> {}

impl<Serve, Serving> Stream for Exchange<Serve, Serving>
where
    Serve: FnMut(u64, Bytes) -> Serving,
    Serving: Future<Output = ServedRequest>,
{
    type Item = Result<Message, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.class != Class::Log {
            // Other requests than appends may start tasks that cannot leave their thread.
            std::task::ready!(raft::inline::poll_on_raft_thread(context));
        }
        while let Poll::Ready(stage) = this.stages.poll_next_unpin(context) {
            match stage {
                Some(Stage::Open) => {}
                // Requests that have arrived but are not being served yet are dropped.
                Some(Stage::Stopping) => (this.inbound, this.arrived) = (None, None),
                Some(Stage::Ended) | None => return Poll::Ready(None),
            }
        }
        loop {
            let full = this.collect(context);
            if full || !this.start_serving(context)? {
                break;
            }
        }
        if let Some(message) = this.packer.take(|| (this.context.config.wall_ms)()) {
            this.context.config.counters.sent(this.class, &message);
            return Poll::Ready(Some(Ok(message)));
        }
        let ended = this.inbound.is_none() && this.arrived.is_none() && this.serving.is_empty();
        if ended { Poll::Ready(None) } else { Poll::Pending }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err takes")]
fn refuse(malformed: Malformed) -> Status {
    Status::invalid_argument(malformed.to_string())
}
