//! Tests [`Appends`] alone: a channel of requests replaces openraft, and a list of requests to answer replaces the
//! follower.

use std::assert_matches;

use bytes::Bytes;
use futures_util::FutureExt;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{advance, pause};

use super::*;
use crate::bindings::entry::{Body, Entry};
use crate::bindings::log::Log;
use crate::bindings::types::raft_log_id;
use crate::erased::DynLogStore;
use crate::ids::{GroupId, LogId};
use crate::memory::MemoryLogStore;

type Request = AppendEntriesRequest<Types>;
type Asked = (Option<u64>, usize, oneshot::Sender<Answer>);

fn id(index: u64) -> RaftLogId {
    raft_log_id(LogId { term: 1, index })
}

/// A request of openraft with the entries after `previous` up to `last`.
fn request(previous: u64, last: u64) -> Request {
    let entries = (previous + 1..=last).map(|index| Entry {
        id: id(index),
        body: Body(Bytes::from_static(b"x")),
        is_stub: false,
    });
    let leader_commit = Some(id(previous));
    let vote = crate::bindings::types::RaftVote::new_committed(1, 1);
    AppendEntriesRequest { vote, prev_log_id: Some(id(previous)), entries: entries.collect(), leader_commit }
}

struct Bench {
    log: Arc<LogState>,
    commit: Arc<FollowerCommit>,
    requests: mpsc::Sender<Request>,
    asked: mpsc::Receiver<Asked>,
    answers: Pin<Box<dyn Stream<Item = Answer> + Send>>,
}

impl Bench {
    async fn new() -> Self {
        pause();
        let log = Log::open(DynLogStore::new(MemoryLogStore::new()), GroupId(1), 1 << 20).await.unwrap();
        let log = log.state().clone();
        let (requests, mut queue) = mpsc::channel(8);
        let input = futures_util::stream::poll_fn(move |context| queue.poll_recv(context));
        let (ask, asked) = mpsc::channel(64);
        let send = move |request: &Request| {
            let (answer, answered) = oneshot::channel();
            let question = (request.last_log_id().map(|last| last.index()), request.entries.len(), answer);
            assert!(ask.try_send(question).is_ok(), "few are asked");
            async move { answered.await.unwrap() }
        };
        let commit = Arc::<FollowerCommit>::default();
        let answers = Box::pin(Appends::new(input, log.clone(), commit.clone(), send));
        Self { log, commit, requests, asked, answers }
    }

    /// Simulates a new request from openraft.
    fn wants(&self, request: Request) {
        if let Some(last) = request.entries.last() {
            self.log.set_last(LogId { term: 1, index: last.id.index() });
        }
        assert!(self.requests.try_send(request).is_ok(), "few are wanted");
    }

    /// Collects the answers that are ready now.
    fn heard(&mut self) -> Vec<Option<u64>> {
        let mut heard = Vec::new();
        while let Some(answer) = self.answers.next().now_or_never() {
            let answer = answer.expect("the stream goes on").unwrap();
            heard.push(answer.unwrap_or(None).map(|id| id.index()));
        }
        heard
    }

    /// The requests that the follower received since the last call: the last index and the number of entries of each.
    fn asked(&mut self) -> Vec<Asked> {
        std::iter::from_fn(|| self.asked.try_recv().ok()).collect()
    }

    /// Checks that exactly one request was sent, and returns the sender for its answer.
    fn one(&mut self, last: u64, entries: usize) -> oneshot::Sender<Answer> {
        assert!(self.heard().is_empty());
        let mut asked = self.asked();
        assert_eq!(asked.len(), 1);
        let (found, count, answer) = asked.remove(0);
        assert_eq!((found, count), (Some(last), entries));
        answer
    }
}

fn accept(answer: oneshot::Sender<Answer>, index: u64) {
    assert!(answer.send(Ok(Ok(Some(id(index))))).is_ok(), "the answer is waited for");
}

#[tokio::test]
async fn a_notice_waits_for_the_entry_behind_it() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    accept(bench.one(5, 1), 5);
    assert_eq!(bench.heard(), [Some(5)]);
    // A commit is followed by a new entry. When it is next polled, openraft has a single request for both.
    advance(NOTICE_DELAY / 2).await;
    assert!(bench.heard().is_empty() && bench.asked().is_empty());
    bench.wants(request(5, 6));
    accept(bench.one(6, 1), 6);
    assert_eq!(bench.heard(), [Some(6)]);
}

#[tokio::test]
async fn a_notice_goes_alone_after_a_while() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    accept(bench.one(5, 1), 5);
    assert_eq!(bench.heard(), [Some(5)]);
    bench.wants(request(5, 5));
    assert!(bench.heard().is_empty() && bench.asked().is_empty());
    advance(NOTICE_DELAY + Duration::from_millis(1)).await;
    accept(bench.one(5, 0), 5);
    assert_eq!(bench.heard(), [Some(5)]);
}

#[tokio::test]
async fn only_the_notice_that_a_client_needs_goes_at_once() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    accept(bench.one(5, 1), 5);
    assert_eq!(bench.heard(), [Some(5)]);
    bench.wants(request(5, 5));
    bench.commit.want(4);
    assert!(bench.heard().is_empty() && bench.asked().is_empty(), "the entry has carried that index");
    bench.commit.want(5);
    accept(bench.one(5, 0), 5);
    assert_eq!(bench.heard(), [Some(5)]);
    bench.wants(request(5, 6));
    accept(bench.one(6, 1), 6);
    assert_eq!(bench.heard(), [Some(6)]);
    bench.wants(request(6, 6));
    assert!(bench.heard().is_empty() && bench.asked().is_empty());
}

#[tokio::test]
async fn a_notice_waits_for_the_answers_under_way() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    let entry = bench.one(5, 1);
    bench.wants(request(5, 5));
    assert!(bench.heard().is_empty());
    advance(NOTICE_DELAY * 3).await;
    assert!(bench.heard().is_empty() && bench.asked().is_empty());
    accept(entry, 5);
    assert_eq!(bench.heard(), [Some(5)]);
    assert_eq!(bench.asked().len(), 1);
}

/// Requests that are ready together are sent together. The answer to the entry does not acknowledge the notice that was
/// sent after it.
#[tokio::test]
async fn an_answer_does_not_count_for_a_notice_behind_it() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    bench.wants(request(5, 5));
    assert!(bench.heard().is_empty());
    let mut asked = bench.asked();
    assert_eq!(asked.len(), 2);
    let (_, _, notice) = asked.pop().unwrap();
    let (_, _, entry) = asked.pop().unwrap();
    accept(entry, 5);
    assert!(bench.heard().is_empty());
    accept(notice, 5);
    assert_eq!(bench.heard(), [Some(5)]);
}

#[tokio::test]
async fn the_stream_ends_at_the_first_failure() {
    let mut bench = Bench::new().await;
    bench.wants(request(4, 5));
    let first = bench.one(5, 1);
    bench.wants(request(5, 6));
    let _second = bench.one(6, 1);
    let conflict = openraft::raft::AppendError::Conflict { log_id: id(4), hint: None };
    assert!(first.send(Ok(Err(conflict))).is_ok());
    assert_matches!(bench.answers.next().await, Some(Ok(Err(_))));
    assert!(bench.answers.next().await.is_none());
}
