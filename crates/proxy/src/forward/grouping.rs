//! Lets a client's transaction commit in a [group](crate::group) with others on the same keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use adapters::DOWN;
use bytes::Bytes;
use commands::{Handler, NodeCommand};
use shard::Operation;
use tokio::time::Instant;

use super::Forwarder;
use super::coordinate::report;
use crate::encoded::each;
use crate::group::{GroupCommit, GroupKind, Head, Member, Turn, Waiter};
use crate::queue::{QueuedForward, error};
use crate::transaction::coordinator::Coordinator;
use crate::transaction::sender::StepSender;
use crate::transaction::step::Step;
use crate::transaction::{Stop, Work};

impl Forwarder {
    /// The client's work as a member of a group; `None` if it must run alone. Tracking and WATCH belong to one client.
    pub(super) fn as_member(&self, work: &Work<'_>) -> Option<(GroupKind, Member)> {
        let (raw, is_multi) = match work {
            _ if self.ending.is_some() || self.has_waited || self.is_tracking => return None,
            Work::Command(raw) => (raw.clone(), false),
            Work::Multi(raw, None) => (raw.clone(), true),
            Work::Multi(_, Some(_)) | Work::Group(_) => return None,
        };
        let context = &self.client_context;
        let (database, protocol) = (context.database, context.protocol);
        let operation = Operation { database, protocol, is_in_script: false, is_trial: false, event: None, raw };
        let member = Member::new(self.client.id(), &self.caller, operation, is_multi)?;
        let shards = member.shards(&self.node.control.shard_map()?)?;
        let io_thread = self.client.io_thread();
        Some((GroupKind { io_thread, user: context.user.clone(), no_touch: context.no_touch, shards }, member))
    }

    /// Runs `work`, of which `member` is a copy, when its turn has come.
    pub(super) async fn run_in_line(&mut self, kind: GroupKind, member: Member, work: Work<'_>) -> Result<Bytes, Stop> {
        let mut turn = self.node.transactions.lines.enter(kind, &member).await;
        loop {
            match turn {
                Turn::Head(head) => {
                    let waiters = head.take_waiters();
                    if waiters.is_empty() {
                        return self.run_alone(work, Some(head)).await;
                    }
                    turn = self.run_group(head, member.clone(), waiters).await;
                }
                Turn::Committed(reply, commit) => {
                    self.links.record_group_commit(commit.written.as_ref());
                    if commit.has_published {
                        self.client.record_publish();
                    }
                    self.node.transactions.grouped.fetch_add(1, Ordering::Relaxed);
                    return Ok(reply);
                }
                Turn::Refused(reply) => return Err(Stop::Refused(reply)),
                Turn::Uncertain => return Err(Stop::Uncertain),
                Turn::Unavailable => return Err(Stop::Unavailable(None)),
                Turn::Alone => return self.run_alone(work, None).await,
            }
        }
    }

    /// Runs a group, and tells the waiters their outcomes. Returns that of the client itself.
    async fn run_group(&mut self, head: Head, own: Member, mut waiters: Vec<Waiter>) -> Turn {
        let members: Vec<Member> =
            [own].into_iter().chain(waiters.iter().map(|waiter| waiter.member.clone())).collect();
        let (node, client_context, address) = (&*self.node, &self.client_context, self.client.address());
        let sender =
            StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout, replies: None };
        let mut coordinator = Coordinator::new(sender, self.client.id(), self.caller.clone());
        // Each member waits for a leader by itself.
        coordinator.has_waited = true;
        let began = Instant::now();
        let turns: Vec<Turn> = match coordinator.run(&mut Work::Group(&members)).await {
            Ok(replies) => {
                let has_published = report(node, &*self.client, std::mem::take(&mut coordinator.executed)).await;
                let commit = Arc::new(GroupCommit { written: coordinator.written.take(), has_published });
                each(&replies).map(|reply| Turn::Committed(replies.slice_ref(reply), Arc::clone(&commit))).collect()
            }
            Err(stop) => {
                let is_overdue = began.elapsed() >= self.timeout;
                let turn = |member: &Member| match &stop {
                    Stop::Uncertain => Turn::Uncertain,
                    Stop::Killed(client, reply) if *client == member.client => Turn::Refused(reply.clone()),
                    Stop::Unavailable(_) if is_overdue => Turn::Unavailable,
                    _ => Turn::Alone,
                };
                members.iter().map(turn).collect()
            }
        };
        let mut turns = turns.into_iter();
        let own = turns.next().expect("the first member always runs");
        head.put_back(waiters.drain(turns.len()..));
        drop(head);
        coordinator.await_woken().await;
        waiters.into_iter().zip(turns).for_each(|(waiter, turn)| waiter.tell(turn));
        own
    }

    /// Prepares WAIT and WAITAOF, which count the writes of the client's own backend connections. A group has written on
    /// those of its head. So the client repeats the group's FINISH, which has no effect but comes later in each log.
    pub(super) async fn maybe_repeat_group_commits(&mut self) {
        let is_wait =
            |item: &QueuedForward| matches!(item.spec.handler, Handler::Node(NodeCommand::Wait | NodeCommand::WaitAof));
        if !self.forward_queue.items.iter().any(is_wait) {
            return;
        }
        let shards = self.node.control.shard_map().map(|shard_map| shard_map.shards()).unwrap_or_default();
        let commits = self.links.group_commits.iter().filter(|(shard, _)| shards.contains(shard));
        let steps: Vec<_> =
            commits.map(|(&shard, &id)| (shard, Step::Finish { id, is_committed: true, after_ms: 0 })).collect();
        let (node, client_context, address) = (&*self.node, &self.client_context, self.client.address());
        let mut sender =
            StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout, replies: None };
        if sender.send_all(steps).await.iter().all(|(_, answer)| answer.is_ok()) {
            return self.links.group_commits.clear();
        }
        self.has_failed = true;
        for item in self.forward_queue.items.iter_mut().filter(|item| is_wait(item)) {
            item.replies.fill(Some(error(DOWN)));
        }
    }
}
