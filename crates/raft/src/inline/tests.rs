#![expect(clippy::disallowed_methods, reason = "these tests are about real threads")]

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::sync::mpsc;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A Raft thread with one movable task, which runs the futures that it is sent.
struct Fixture {
    steps: mpsc::Sender<BoxFuture<'static, ()>>,
    ran_on: Receiver<ThreadId>,
    raft: ThreadId,
    thread: &'static RaftThread,
}

fn serve(mut steps: mpsc::Receiver<BoxFuture<'static, ()>>, ran_on: SyncSender<ThreadId>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().on_thread_park(before_sleep).on_thread_unpark(after_sleep).build().unwrap();
    become_raft_thread(runtime.handle().clone());
    runtime.block_on(movable(Box::pin(async move {
        while let Some(step) = steps.recv().await {
            step.await;
            ran_on.send(thread::current().id()).unwrap();
        }
    })));
}

impl Fixture {
    fn asleep() -> Self {
        let (steps, received) = mpsc::channel::<BoxFuture<'static, ()>>(4);
        let (report, ran_on) = sync_channel(4);
        let (found, thread) = sync_channel(1);
        steps.try_send(Box::pin(async move { found.send(RAFT_THREAD.get().unwrap()).unwrap() })).unwrap();
        thread::spawn(move || serve(received, report));
        let fixture = Self { steps, raft: ran_on.recv().unwrap(), ran_on, thread: thread.recv().unwrap() };
        drop(fixture.thread.lock.lock());
        fixture
    }

    /// Returns the thread on which the step has ended.
    fn run(&self, blocking: Blocking, step: impl Future<Output = ()> + Send + 'static) -> ThreadId {
        run(blocking, || self.steps.try_send(Box::pin(step)).unwrap());
        self.ran_on.recv_timeout(TIMEOUT).unwrap()
    }
}

#[test]
fn the_caller_runs_a_task_only_with_the_lock() {
    let fixture = Fixture::asleep();
    assert_eq!(fixture.run(Blocking::Forbidden, async { assert!(holds_raft_lock()) }), thread::current().id());
    assert!(!holds_raft_lock());
    let busy = fixture.thread.lock.lock();
    run(Blocking::Forbidden, || fixture.steps.try_send(Box::pin(async {})).unwrap());
    assert!(fixture.ran_on.try_recv().is_err());
    drop(busy);
    assert_eq!(fixture.ran_on.recv_timeout(TIMEOUT), Ok(fixture.raft));
}

#[test]
fn the_raft_thread_continues_after_a_timer_a_request_or_too_many_polls() {
    let timer = async { tokio::time::sleep(Duration::from_millis(200)).await };
    let endless = poll_fn(|context| {
        context.waker().wake_by_ref();
        if RAFT_THREAD.get().is_some() { Poll::Ready(()) } else { Poll::Pending }
    });
    let steps: [BoxFuture<'static, ()>; 3] =
        [Box::pin(timer), Box::pin(poll_fn(poll_on_raft_thread)), Box::pin(endless)];
    for step in steps {
        let fixture = Fixture::asleep();
        assert_eq!(fixture.run(Blocking::Forbidden, step), fixture.raft);
    }
}

#[test]
fn the_raft_thread_works_while_a_deferred_job_blocks() {
    let fixture = Fixture::asleep();
    fixture.run(Blocking::Forbidden, async { assert!(!defer_blocking(|| ())) });
    let steps = fixture.steps.clone();
    let job = move || {
        let (done, is_done) = sync_channel(1);
        steps.try_send(Box::pin(async move { done.send(()).unwrap() })).unwrap();
        is_done.recv_timeout(TIMEOUT).unwrap();
    };
    fixture.run(Blocking::Allowed, async { assert!(defer_blocking(job) && !defer_blocking(|| ())) });
    assert_eq!(fixture.ran_on.recv_timeout(TIMEOUT), Ok(fixture.raft));
}
