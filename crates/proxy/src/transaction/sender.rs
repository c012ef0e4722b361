//! Sends the steps of a transaction to the leaders of their shards, and classifies the replies.

use std::time::Duration;

use bytes::Bytes;
use platform::tasks::{self, LocalFuture};
use shard::{Marker, TransitClaim};
use tokio::sync::watch;
use topology::ShardId;

use super::step::{Step, UNSUPPORTED};
use super::{NO_MEMORY_IN_PROXY, Stop, TOO_MANY_REPLY_BYTES};
use crate::connections::BackendLinks;
use crate::context::ClientContext;
use crate::encoded::line;
use crate::message::Run;
use crate::node::ProxyNode;
use crate::patience::Patience;
use crate::queue::error;
use crate::request::{End, Outcome, ReplyAllowance, ShardCall};
use crate::request_ids::{Dialect, Lease};

/// The reply of a backend whose version does not know the step command.
const UNKNOWN_COMMAND: &[u8] = b"-ERR unknown command";

/// The reply to a step, or why there is none.
pub(crate) type Answer = Result<Bytes, Stop>;

/// Sends steps over the backend connections of one client.
pub(crate) struct StepSender<'a> {
    pub(crate) node: &'a ProxyNode,
    pub(crate) links: &'a mut BackendLinks,
    /// The client's user. Each step sets its own shard.
    pub(crate) client_context: &'a ClientContext,
    pub(crate) address: &'a str,
    /// How long a step waits for a leader that does not answer.
    pub(crate) timeout: Duration,
    pub(crate) replies: Option<TransitClaim>,
}

impl<'a> StepSender<'a> {
    /// Sends one step to each of these shards at the same time. Returns the answers in the same order.
    pub(crate) async fn send_all(
        &mut self,
        steps: impl IntoIterator<Item = (ShardId, Step)>,
    ) -> Vec<(ShardId, Answer)> {
        self.send_commands(steps.into_iter().map(|(shard, step)| (shard, step.to_command())).collect()).await
    }

    pub(super) async fn send(&mut self, shard: ShardId, step: Step) -> Answer {
        self.send_all([(shard, step)]).await.pop().expect("each step has an answer").1
    }

    /// Like [`Self::send_all`], for any commands that may be repeated. If the replies are too large together, each
    /// answer is a refusal.
    pub(super) async fn send_commands(&mut self, commands: Vec<(ShardId, Bytes)>) -> Vec<(ShardId, Answer)> {
        let patience = Patience::new(self.timeout);
        let allowance = ReplyAllowance::new(self.node, shard::COMMAND_BYTES_MAX);
        let (mut answers, mut running) = (Vec::new(), Vec::<LocalFuture<'_, (usize, Outcome)>>::new());
        for (at, (shard, command)) in commands.into_iter().enumerate() {
            let call = self.call(shard, command, &patience);
            let call = call.map(|call| ShardCall { allowance: Some(&allowance), ..call });
            answers.push((shard, call.map(|call| running.push(Box::pin(async move { (at, call.run().await) })))));
        }
        let mut answers: Vec<_> =
            answers.into_iter().map(|(shard, sent)| (shard, sent.map(|()| Bytes::new()))).collect();
        while !running.is_empty() {
            let (at, outcome) = tasks::next(&mut running).await;
            answers[at].1 = self.answer(answers[at].0, &outcome, Stop::Unavailable(None));
        }
        drop(running);
        if allowance.is_used_up() {
            let why = if allowance.claim.borrow().is_refused() { NO_MEMORY_IN_PROXY } else { TOO_MANY_REPLY_BYTES };
            answers.iter_mut().for_each(|(_, answer)| *answer = Err(Stop::refused(why)));
        }
        allowance.claim.into_inner().keep_larger(&mut self.replies);
        answers
    }

    /// Sends COMMIT as the request of `lease`. If the answer is lost, recovers it from the shard's reply table.
    pub(super) async fn send_commit(&mut self, shard: ShardId, step: Step, lease: &mut Lease<'_>) -> Answer {
        let patience = Patience::new(self.timeout);
        let call = self.call(shard, step.to_command(), &patience)?;
        if call.dialect < Dialect::RequestIds {
            return Err(Stop::Unsupported);
        }
        let outcome = ShardCall { writes: true, ..call }.run_as(Some(lease)).await;
        self.answer(shard, &outcome, Stop::Uncertain)
    }

    /// Sends steps that may wait forever. Returns the first answer, and ends the waits on the other shards.
    pub(super) async fn send_until_first(&mut self, steps: Vec<(ShardId, Step)>) -> Answer {
        let (patience, (_never, ending)) = (Patience::new(self.timeout), watch::channel(None));
        let mut running = Vec::<LocalFuture<'_, (ShardId, Outcome)>>::new();
        for (shard, step) in &steps {
            let call = ShardCall { ending: Some(ending.clone()), ..self.call(*shard, step.to_command(), &patience)? };
            running.push(Box::pin(async move { (*shard, call.run().await) }));
        }
        let (first, outcome) = tasks::next(&mut running).await;
        steps.iter().filter(|(shard, _)| *shard != first).for_each(|(shard, _)| self.links.end(*shard));
        self.answer(first, &outcome, Stop::Unavailable(None))
    }

    fn call<'p>(&mut self, shard: ShardId, commands: Bytes, patience: &'p Patience) -> Result<ShardCall<'p>, Stop>
    where
        'a: 'p,
    {
        let leader = self.node.control.leader_of(shard).ok_or(Stop::Unavailable(None))?;
        let dialect = self.node.request_ids.dialect(shard, leader);
        if dialect == Dialect::ErrorTexts {
            return Err(Stop::Unsupported);
        }
        let (number, address) = (self.links.link(shard, leader).number, self.address.to_owned());
        let client_context = ClientContext { shard, ..self.client_context.clone() };
        let run = Run {
            number,
            client_context,
            must_exist: false,
            knows_writers: true,
            replies: 1,
            wait_ms: 0,
            address,
            commands,
        };
        let (node, writes, has_unstored_effect) = (self.node, false, false);
        let (ending, allowance) = (None, None);
        Ok(ShardCall {
            node,
            client: self.links.client,
            target: leader,
            dialect,
            run,
            writes,
            has_unstored_effect,
            patience,
            ending,
            pops: false,
            allowance,
        })
    }

    /// Classifies the outcome of a request. `unknown` is the result if the step may or may not have run.
    fn answer(&mut self, shard: ShardId, outcome: &Outcome, unknown: Stop) -> Answer {
        if !matches!(outcome.end, End::Done | End::Resend) {
            self.links.end(shard);
        }
        let not_run = |cause: &[u8]| Stop::Unavailable((!cause.is_empty()).then(|| error(cause)));
        let Some((reply, marker)) = outcome.each().take(1) else {
            return Err(match outcome.end {
                End::NotRun(cause) => not_run(cause.as_bytes()),
                End::Resend | End::Recovered => not_run(b""),
                End::Done | End::Unknown => unknown,
            });
        };
        match marker.as_deref().and_then(Marker::of) {
            Some(Marker::NotRun(cause)) => Err(not_run(cause)),
            Some(Marker::Resend(_)) => Err(Stop::Paused),
            Some(_) => Err(unknown),
            None if commands::is_null(&reply) => Err(Stop::Conflict),
            None if reply.starts_with(UNKNOWN_COMMAND) || is_status(&reply, UNSUPPORTED) => Err(Stop::Unsupported),
            None if reply.starts_with(b"-") => Err(Stop::Refused(reply)),
            None => Ok(reply),
        }
    }
}

/// Whether a reply is this simple string.
pub(super) fn is_status(reply: &[u8], status: &str) -> bool {
    reply.strip_prefix(b"+").is_some_and(|text| text.trim_ascii_end() == status.as_bytes())
}

/// The value of a reply that is an integer and not negative.
pub(super) fn count_of(reply: &[u8]) -> Option<u64> {
    u64::try_from(line(reply, b':')?.0).ok()
}

/// The content of a reply that is a bulk string.
pub(super) fn bulk_of(reply: &Bytes) -> Option<Bytes> {
    let (length, rest) = line(reply, b'$')?;
    Some(reply.slice_ref(rest.get(..usize::try_from(length).ok()?)?))
}

/// The latest of the times that these steps have replied.
///
/// # Errors
/// The first failure among the answers.
pub(super) fn latest_time(answers: &[(ShardId, Answer)]) -> Result<u64, Stop> {
    let time_ms = |answer: &Answer| count_of(answer.as_ref().map_err(Stop::clone)?).ok_or(Stop::Unavailable(None));
    answers.iter().try_fold(0, |latest_ms, (_, answer)| Ok(time_ms(answer)?.max(latest_ms)))
}
