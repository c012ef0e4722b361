//! Forwards the commands of a proxy client to the leaders of their shards, and waits for the replies.
//!
//! Forwarding works in rounds. Each round groups the unanswered command parts by shard, and sends one request to each
//! leader, all at the same time. When the requests have ended (`request.rs`), a part has one of three outcomes:
//!
//! - The part got a reply, which is stored.
//! - The part has not run. It waits for the next round, which starts when a leader changes, or a moment later.
//! - Not even the shard's reply table has given the outcome. A write then gets -UNCERTAIN and is never sent again. A
//!   read goes into the next round.
//!
//! At the end, the client gets the replies in the order of its commands. If no round makes progress for
//! `proxy-timeout`, the remaining commands get an error.
//!
//! The commands for one shard keep their order: once a command has not run, no later command of its request runs. A
//! transaction across shards is a round of its own, after all earlier commands. A script may turn out to be one, so the
//! later commands for other shards wait for it. MULTI shares a round only with commands for its own shard.
//! [`order`] decides which other commands wait for a later round. [`zone_reads`] sends some requests to followers.

mod coordinate;
mod grouping;
mod order;
mod query;
mod zone_reads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use adapters::DOWN;
use bytes::{Bytes, BytesMut};
use commands::{Handler, SessionCommand};
use config::PipelineOrder;
use platform::tasks::{self, LocalFuture};
use raft::Clock;
use resp::Reply;
use shard::{Caller, MASTERDOWN, Marker, NOREPLICAS, REPLY_DROPPED, Stats, TransitClaim, UNCERTAIN};
use tokio::time::Instant;
use topology::{NodeId, ShardId};

use self::coordinate::Coordinated;
use self::order::{Combining, Schedule};
use crate::connections::BackendLinks;
use crate::context::ClientContext;
use crate::encoded::{each, is_error, line};
use crate::host::ProxyClient;
use crate::message::{Run, decode_preconditions};
use crate::node::ProxyNode;
use crate::patience::Patience;
use crate::permission;
use crate::plan::{Destination, Part};
use crate::queue::{Effect, ForwardQueue, QueuedForward, error, null_array};
use crate::request::{End, Outcome, ReplyAllowance, ShardCall, UnblockReceiver};
use crate::request_ids::Dialect;
use crate::transaction::Work;

/// For the audit log: the result of the commands that remain when a client is closed.
pub const NOT_SENT: &str = "ERR an earlier reply exceeds the limits of the client";

const SELECT_IN_TRANSACTION: &str =
    "ERR SELECT inside a transaction on proxy-port needs a newer version on the master: upgrade all nodes first";

/// How long INFO and SLOWLOG wait for a shard, so that monitoring goes on in an outage.
const INFO_TIMEOUT: Duration = Duration::from_secs(2);

/// Forwards one batch of a proxy client's commands, and retries those that have not run.
pub struct Forwarder {
    /// The proxy of this node.
    pub node: Arc<ProxyNode>,
    /// The client that gets the replies.
    pub client: Box<dyn ProxyClient>,
    /// Its backend connections, which its session takes back afterwards.
    pub links: Box<BackendLinks>,
    /// The commands.
    pub forward_queue: ForwardQueue,
    /// The client's user, database and protocol. Each request sets its own shard.
    pub client_context: ClientContext,
    /// Set for a blocking command. Receives the reason if CLIENT UNBLOCK ends the wait.
    pub ending: Option<UnblockReceiver>,
    /// The blocking command takes elements, so it must not run for a client that has left.
    pub pops: bool,
    /// The blocking command is on its way again, and may have waited already.
    pub is_resent: bool,
    /// The value of `proxy-timeout`.
    pub timeout: Duration,
    /// The value of `proxy-pipeline-order`.
    pub order: PipelineOrder,
    /// Reads may go to a follower in this node's zone.
    pub reads_in_zone: bool,
    /// An earlier batch of the client's pipeline has failed, so this one does not wait for a leader again.
    pub has_waited: bool,
    /// A command has got an error of the proxy, and not the reply of a leader.
    pub has_failed: bool,
    /// If set, forwarding stops once the replies exceed this size, or once a leader has dropped one.
    pub reply_bytes_max: Option<usize>,
    /// A reply was too large, so the client has to be closed.
    pub has_dropped_reply: bool,
    /// The value of `proxy-split-commands`.
    pub splits: bool,
    /// The client has CLIENT TRACKING on, in any mode.
    pub is_tracking: bool,
    /// The user of the client's scripts, if that user is restricted.
    pub caller: Caller,
}

/// The command parts that go to one shard in a round.
struct ShardParts {
    shard: ShardId,
    /// The node that gets them: the shard's leader, unless `is_for_follower`.
    node: NodeId,
    is_for_follower: bool,
    /// Each pair holds the command's index in the `ForwardQueue`, and the part's index in that command's plan.
    parts: Vec<(usize, usize)>,
}

/// What a round has achieved.
#[derive(Default)]
struct Round {
    /// A command got its reply, or is to be sent in another form.
    has_progressed: bool,
    /// A command has not run, and sending it again at once would not help.
    must_wait: bool,
    /// A leader has got a request, or may have.
    has_sent: bool,
    /// A script needs several shards. The later commands of its request have not run only for that reason.
    has_found_transaction: bool,
    /// The error for such a command, if the backend has named a cause other than the lack of a leader.
    cause: Option<Bytes>,
}

impl Round {
    fn not_run(&mut self, cause: &[u8]) {
        self.must_wait = true;
        self.cause = self.cause.take().or_else(|| (!cause.is_empty()).then(|| error(cause)));
    }
}

impl Forwarder {
    /// Forwards all commands, and writes their replies. `seed` is for the choice of RANDOMKEY.
    pub async fn run(&mut self, seed: u64, reply: &mut Reply) {
        let began_ns = self.node.clock.monotonic_ns();
        if !self.links.group_commits.is_empty() {
            Box::pin(self.maybe_repeat_group_commits()).await;
        }
        let needs_shards = self.forward_queue.items.iter().any(|item| !item.is_for_monitoring());
        let patience = &Patience::new(if needs_shards { self.timeout } else { self.timeout.min(INFO_TIMEOUT) });
        let mut query_began = Instant::now();
        let mut held_before = None;
        let mut combining = Combining::default();
        if self.has_waited || !self.needs_schedule() {
            combining.stop();
        }
        loop {
            let begun = Instant::now();
            let mut round = match self.forward_queue.items.iter().position(|item| !item.is_answered()) {
                Some(next) if let Some(positions) = self.find_combinable(next, &mut combining) => {
                    Box::pin(self.combine(positions, &mut combining)).await;
                    Round { has_progressed: true, ..Round::default() }
                }
                Some(next) if self.forward_queue.items[next].awaits_coordinator() => {
                    Box::pin(self.transact(next)).await
                }
                _ => self.round(patience).await,
            };
            if matches!(&self.forward_queue.items[..], [query] if query.spec.is_query()) {
                round.has_progressed &= !Box::pin(self.check_query(&mut query_began)).await;
            }
            self.forward_queue.maybe_refuse_reads(self.reply_bytes_max);
            if self.is_over_limit(&mut held_before) {
                self.has_dropped_reply = true;
                self.give_up(Some(&error(NOT_SENT)));
                break;
            }
            if self.forward_queue.is_answered() {
                break;
            }
            if round.has_progressed {
                patience.restart();
            }
            if patience.is_over() || self.has_waited && round.must_wait && !round.has_progressed {
                self.give_up(round.cause.as_ref());
                break;
            }
            if round.must_wait && !round.has_found_transaction || !round.has_progressed {
                patience.pause(self.node.control.watch_leaders()).await;
            }
            self.plan_again(&round, begun.elapsed());
            self.refuse_revoked();
        }
        held_before.into_iter().for_each(|bytes| self.client.record_held_bytes(bytes));
        if self.has_dropped_reply && self.client.is_evicted() {
            return;
        }
        self.write_replies(began_ns, seed, reply);
    }

    /// Makes new plans for the commands that have not run in a round that has taken this long.
    fn plan_again(&mut self, round: &Round, passed: Duration) {
        let Some(shard_map) = self.node.control.shard_map() else { return };
        self.is_resent |= round.has_sent || round.must_wait;
        for item in &mut self.forward_queue.items {
            item.plan_again(&shard_map, passed, self.client_context.protocol, self.splits);
            // The client of a pop that has waited may leave while the pop is on its way again, and a later push may
            // overtake it. A transaction sees the element first, and then checks the client.
            if self.pops
                && (round.has_sent || round.must_wait)
                && let [only] = &mut item.plan.parts[..]
            {
                only.to = Destination::Coordinator;
            }
        }
    }

    /// Gives an error to the parts that have not run, if the client may no longer run them.
    fn refuse_revoked(&mut self) {
        let (client, database) = (self.client.id(), self.client_context.database);
        if self.node.clients.login_change(client).is_none() {
            return;
        }
        for item in &mut self.forward_queue.items {
            let mut refusal = None;
            for (part, reply) in item.plan.parts.iter().zip(&mut item.replies).filter(|(_, reply)| reply.is_none()) {
                refusal = refusal.or_else(|| permission::refusal(&self.node, client, database, &part.raw));
                reply.clone_from(&refusal);
            }
        }
    }

    /// Merges the shards' replies to each command, and counts the errors among them.
    fn write_replies(&mut self, began_ns: u64, seed: u64, reply: &mut Reply) {
        reply.reserve(self.forward_queue.reply_bytes());
        self.client.with_query_host(began_ns, &mut |host| {
            for item in std::mem::take(&mut self.forward_queue.items) {
                let replies: Vec<Bytes> = item.replies.into_iter().flatten().collect();
                let mark = reply.mark();
                item.plan.merge.write_for(host, &replies, seed, reply);
                if !item.has_counted_errors {
                    count_errors(&self.node.stats, reply.since(mark), item.transaction.is_some());
                }
            }
        });
    }

    /// Whether the replies so far are too large for the client. Between rounds they count as its memory, so the node may
    /// evict it. `held_before` then gets what the client held without them.
    fn is_over_limit(&self, held_before: &mut Option<u64>) -> bool {
        let Some(max) = self.reply_bytes_max else { return false };
        let bytes = self.forward_queue.reply_bytes();
        if bytes as u64 > TransitClaim::SMALL_BYTES {
            let before = *held_before.get_or_insert_with(|| self.client.held_bytes());
            self.client.record_held_bytes(before + bytes as u64);
        }
        self.has_dropped_reply || bytes > max || self.client.is_evicted()
    }

    /// Runs the command at `position` as a transaction across shards.
    async fn transact(&mut self, position: usize) -> Round {
        let item = &mut self.forward_queue.items[position];
        let (raw, mut transaction) = (Bytes::copy_from_slice(&item.plan.parts[0].raw), item.transaction.take());
        let coordinated = match &mut transaction {
            Some(transaction) => self.coordinate(Work::Multi(raw, transaction.watch.as_mut())).await,
            None => self.coordinate(Work::Command(raw)).await,
        };
        let item = &mut self.forward_queue.items[position];
        item.transaction = transaction;
        match coordinated {
            Coordinated::Reply(reply) => (item.replies[0], item.has_counted_errors) = (Some(reply), true),
            Coordinated::Refused(reply) => item.replies[0] = Some(reply),
            Coordinated::Unavailable(reply) | Coordinated::Uncertain(reply) => {
                (item.replies[0], self.has_failed, self.has_waited) = (Some(reply), true, true)
            }
            Coordinated::Unsupported => {
                item.plan_without_transaction(self.node.control.shard_map().as_ref());
                // The round follows at once, before the command is planned as a transaction again.
                return self.round(&Patience::new(self.timeout)).await;
            }
        }
        Round { has_progressed: true, ..Round::default() }
    }

    /// Sends the parts that have no reply yet, and stores the replies.
    async fn round(&mut self, patience: &Patience) -> Round {
        let (node, mut round) = (Arc::clone(&self.node), Round::default());
        if self.forward_queue.may_publish() && self.client.take_published() {
            // The next message may leave from another node, and must not overtake these.
            Box::pin(node.control.broadcast().outboxes.flush()).await;
        }
        let bytes_left = self.reply_bytes_max.unwrap_or(usize::MAX).saturating_sub(self.forward_queue.reply_bytes());
        let allowance = ReplyAllowance::new(&node, bytes_left);
        let mut running: Vec<LocalFuture<'_, (ShardParts, Outcome)>> = Vec::new();
        for mut parts in self.parts_by_shard(&mut round) {
            self.maybe_choose_follower(&mut parts);
            if let Some(call) = self.call(&node, &parts, patience) {
                let call = ShardCall { allowance: Some(&allowance), ..call };
                running.push(Box::pin(async move { (parts, call.run().await) }));
            }
        }
        while !running.is_empty() {
            let (parts, outcome) = tasks::next(&mut running).await;
            round.has_sent |= outcome.end != End::Resend;
            match parts.is_for_follower {
                true => self.store_follower_outcome(&parts, &outcome, &mut round),
                false => self.store_outcome(&parts, &outcome, &mut round),
            }
        }
        self.has_dropped_reply |= allowance.is_used_up();
        round
    }

    /// Groups the parts that have no reply yet. A part whose shard has no known leader waits for the next round.
    fn parts_by_shard(&self, round: &mut Round) -> Vec<ShardParts> {
        let (control, mut groups) = (&self.node.control, BTreeMap::<ShardId, Option<ShardParts>>::new());
        let shard_map = control.shard_map();
        let shard_of = |part: &Part| part.to.shard(shard_map.as_ref());
        let mut schedule = self.needs_schedule().then(|| Schedule::new(self.order, shard_map.as_ref()));
        let has_request_ids = |shard| {
            control
                .leader_of(shard)
                .is_some_and(|leader| self.node.request_ids.dialect(shard, leader) == Dialect::RequestIds)
        };
        let mut script_shard = None;
        for (position, item) in self.forward_queue.items.iter().enumerate().filter(|(_, item)| !item.is_answered()) {
            let leaves_script = |shard| item.plan.parts.iter().any(|part| shard_of(part) != shard);
            if item.awaits_coordinator() || script_shard.is_some_and(leaves_script) {
                break;
            }
            let is_multi = item.transaction.is_some();
            if schedule.as_mut().is_some_and(|schedule| schedule.add(item) > 0) {
                if item.runs_script() || is_multi { break } else { continue }
            }
            let is_alone = is_multi && !item.plan.parts.first().and_then(shard_of).is_some_and(has_request_ids);
            if is_multi && (round.must_wait || groups.keys().any(|shard| is_alone || leaves_script(Some(*shard)))) {
                break;
            }
            if item.runs_script() || is_multi {
                script_shard = item.plan.parts.first().map(shard_of);
            }
            for (at, part) in item.plan.parts.iter().enumerate().filter(|(at, _)| item.replies[*at].is_none()) {
                let shard = shard_of(part);
                let begin = |shard| {
                    control.leader_of(shard).map(|node| ShardParts {
                        shard,
                        node,
                        is_for_follower: false,
                        parts: vec![],
                    })
                };
                match shard.and_then(|shard| groups.entry(shard).or_insert_with(|| begin(shard)).as_mut()) {
                    Some(group) => group.parts.push((position, at)),
                    None => round.not_run(b""),
                }
            }
            if is_alone {
                break;
            }
        }
        groups.into_values().flatten().collect()
    }

    /// Builds the request for these parts. Returns `None`, and stores the reply, for a transaction that cannot be sent.
    fn call<'a>(&mut self, node: &'a ProxyNode, parts: &ShardParts, patience: &'a Patience) -> Option<ShardCall<'a>> {
        let ShardParts { shard, node: leader, is_for_follower, .. } = *parts;
        let dialect = if is_for_follower { Dialect::Markers } else { node.request_ids.dialect(shard, leader) };
        let mut client_context = ClientContext { shard, ..self.client_context.clone() };
        client_context.request.is_for_follower = is_for_follower;
        let (mut must_exist, first) = (false, &mut self.forward_queue.items[parts.parts[0].0]);
        if let Some(transaction) = &first.transaction {
            let watch = transaction.watch.as_ref();
            client_context.request.watched =
                watch.and_then(|watch| watch.by_shard().remove(&shard)).unwrap_or_default();
            must_exist = watch.is_some_and(|watch| watch.bound.is_some());
            let is_older = dialect == Dialect::ErrorTexts;
            let is_lost = must_exist && self.links.existing(shard, leader).is_none()
                || is_older && !client_context.request.watched.is_empty();
            if is_lost || is_older && transaction.selects {
                let reply = if is_lost { null_array(client_context.protocol) } else { error(SELECT_IN_TRANSACTION) };
                first.replies[0] = Some(reply);
                watch.into_iter().for_each(|watch| self.links.unbind(watch));
                return None;
            }
        }
        let (mut commands, mut replies, mut effects) = (BytesMut::new(), 0, [false; 3]);
        for &(position, at) in &parts.parts {
            let QueuedForward { plan, effect, .. } = &self.forward_queue.items[position];
            if *effect == Effect::Stored {
                client_context.request.commands_before_last_write = replies;
            }
            effects[*effect as usize] = true;
            replies += plan.parts[at].replies;
            commands.extend_from_slice(&plan.parts[at].raw);
        }
        let run = Run {
            number: self.links.to(is_for_follower).link(shard, leader).number,
            client_context,
            must_exist,
            knows_writers: true,
            replies,
            wait_ms: 0,
            address: self.client.address().to_owned(),
            commands: commands.freeze(),
        };
        let [_, writes, has_unstored_effect] = effects;
        let (ending, allowance) = (self.ending.clone(), None);
        Some(ShardCall {
            node,
            client: self.links.client,
            target: leader,
            dialect,
            run,
            writes,
            has_unstored_effect,
            patience,
            ending,
            pops: self.pops,
            allowance,
        })
    }

    /// Stores the replies to a request.
    fn store_outcome(&mut self, parts: &ShardParts, outcome: &Outcome, round: &mut Round) {
        let (mut replies, mut has_stopped) = (outcome.each(), false);
        for &(position, at) in &parts.parts {
            let item = &mut self.forward_queue.items[position];
            // The reply table has only the reply to EXEC.
            let is_exec = item.transaction.is_some() && outcome.end == End::Recovered;
            let reply = replies.take(if is_exec { 1 } else { item.plan.parts[at].replies });
            let marker = match (&reply, &outcome.end) {
                // A read must not overtake an earlier command that has not run.
                _ if has_stopped && item.effect == Effect::None => Some(Marker::Resend(b"")),
                (Some((_, marker)), _) => marker.as_deref().and_then(Marker::of),
                (None, End::NotRun(cause)) => Some(Marker::NotRun(cause.as_bytes())),
                (None, End::Resend) => Some(Marker::Resend(b"")),
                (None, End::Recovered) if item.effect != Effect::Unstored => Some(Marker::Resend(b"")),
                (None, _) => Some(Marker::Unknown),
            };
            item.replies[at] = match marker {
                None => reply.as_ref().map(|(reply, _)| reply.clone()),
                // A read that the reply table has counted must not run again, because later writes have run.
                Some(Marker::Unknown) if item.effect != Effect::None || outcome.end == End::Recovered => {
                    self.node.request_ids.uncertain.fetch_add(1, Ordering::Relaxed);
                    self.has_failed = true;
                    Some(error(UNCERTAIN))
                }
                Some(Marker::Unknown) => {
                    round.not_run(b"");
                    None
                }
                Some(Marker::NotRun(cause)) => {
                    round.not_run(cause);
                    None
                }
                Some(Marker::Resend(command)) => {
                    if !command.is_empty() {
                        (item.plan.parts[at].raw, round.has_progressed) = (command.to_vec(), true);
                    }
                    None
                }
                Some(Marker::Coordinate) => {
                    item.plan.parts[at].to = Destination::Coordinator;
                    item.transaction.iter_mut().for_each(|transaction| transaction.needs_coordinator = true);
                    self.links.spanning_scripts.insert(&item.plan.parts[at].raw);
                    (round.has_progressed, round.has_found_transaction) = (true, true);
                    None
                }
                Some(Marker::TooLarge) => {
                    self.has_dropped_reply = true;
                    Some(error(REPLY_DROPPED))
                }
                Some(Marker::Watched(keys)) => Some(add_watched(&mut self.links, parts.shard, keys)),
            };
            if parts.node.0 == self.node.control.id().0 && marker.is_none() {
                item.has_counted_errors |=
                    item.transaction.is_some() || item.replies[at].as_deref().is_some_and(is_error);
            }
            if let Some(watch) = item.transaction.as_ref().and_then(|transaction| transaction.watch.as_ref())
                && watch.bound.is_some()
                && outcome.end != End::Resend
            {
                // The backend connection has forgotten the watched keys.
                item.replies[at].get_or_insert_with(|| null_array(self.client_context.protocol));
            }
            let is_watch = matches!(item.spec.handler, Handler::Session(SessionCommand::Watch));
            if is_watch && marker.is_none() && item.replies[at].as_ref().is_some_and(|reply| reply.starts_with(b"+")) {
                self.links.watch.get_or_insert_default().bind(parts.shard);
            }
            has_stopped |= item.replies[at].is_none();
            round.has_progressed |= item.replies[at].is_some() && marker != Some(Marker::Unknown);
        }
        if round.has_found_transaction {
            self.forward_queue.coordinate_scripts(&self.links.spanning_scripts);
        }
        if !matches!(outcome.end, End::Done | End::Resend) {
            self.links.to(parts.is_for_follower).end(parts.shard);
        }
    }

    /// Gives an error to all commands that have no reply. None of them has run.
    fn give_up(&mut self, cause: Option<&Bytes>) {
        let in_cluster = self.node.control.serves_cluster();
        for item in &mut self.forward_queue.items {
            if item.is_for_monitoring() && item.replies.contains(&None) {
                item.omit_unavailable_shards(self.node.clock.wall_ms());
                continue;
            }
            self.has_failed |= item.replies.contains(&None);
            let usual = match item.effect {
                _ if in_cluster => DOWN,
                Effect::None => MASTERDOWN,
                Effect::Stored | Effect::Unstored => NOREPLICAS,
            };
            let missing = item.replies.iter_mut().filter(|reply| reply.is_none());
            missing.for_each(|reply| *reply = cause.cloned().or_else(|| Some(error(usual))));
        }
    }
}

/// Counts a reply for INFO errorstats if it is an error. The errors in the reply to EXEC count too.
fn count_errors(stats: &Stats, reply: &[u8], is_exec: bool) {
    match line(reply, b'*').filter(|_| is_exec) {
        Some((_, replies)) => each(replies).filter(|one| is_error(one)).for_each(|one| stats.error(one)),
        None if is_error(reply) => stats.error(reply),
        None => (),
    }
}

/// Records the state of the keys that a leader has reported, and returns the reply to WATCH.
fn add_watched(links: &mut BackendLinks, shard: ShardId, encoded: &[u8]) -> Bytes {
    let watch = links.watch.get_or_insert_default();
    let keys = decode_preconditions(&mut Bytes::copy_from_slice(encoded));
    watch.is_lost |= keys.is_none();
    watch.add(shard, keys.unwrap_or_default()).map_or_else(error, |()| Bytes::from_static(b"+OK\r\n"))
}
