//! The order of a pipeline across shards (`proxy-pipeline-order`).
//!
//! A command that must follow an earlier one on another shard goes into a later round, and so do the later commands for
//! its own shard. Each round costs a commit. So commands that would need many rounds are *combined* into one transaction
//! across shards. If that is refused, they run in rounds after all, and each gets its own outcome.
//!
//! A blocked client is served between two commands, which a transaction does not allow. So the proxy first asks the
//! leaders which keys have blocked clients, and a command that adds to such a key runs in a round.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use commands::{AcrossShards, Flags, Handler};
use config::PipelineOrder;
use control::ShardMap;
use resp::{ArgumentRanges, parse_stored, skip_value};
use tokio::time::Instant;
use topology::ShardId;

use super::Forwarder;
use super::coordinate::Coordinated;
use crate::merge::Merge;
use crate::queue::{Effect, QueuedForward};
use crate::transaction::sender::StepSender;
use crate::transaction::{Stop, Work, waiters};

/// A transaction across shards takes about as long as this many rounds.
const TRANSACTION_ROUNDS: usize = 4;

/// Assigns the commands of a pipeline to rounds, which count from 0.
pub(super) struct Schedule<'a> {
    order: PipelineOrder,
    shard_map: Option<&'a ShardMap>,
    shards: BTreeMap<Option<ShardId>, ShardRounds>,
}

#[derive(Default)]
struct ShardRounds {
    /// The round of the shard's last command.
    last: usize,
    /// The first round for a command that waits for this shard.
    awaited_until: usize,
}

impl<'a> Schedule<'a> {
    pub(super) const fn new(order: PipelineOrder, shard_map: Option<&'a ShardMap>) -> Self {
        Self { order, shard_map, shards: BTreeMap::new() }
    }

    /// Adds the next command that has no reply, and returns its round.
    pub(super) fn add(&mut self, item: &QueuedForward) -> usize {
        let (waits, is_awaited) = match self.order {
            PipelineOrder::Shard => return 0,
            PipelineOrder::Queues => (may_wake_client(item), item.effect != Effect::None),
            PipelineOrder::Strict => (true, true),
        };
        let own_shards = || item.plan.parts.iter().map(|part| part.to.shard(self.shard_map));
        let mut round = 0;
        for own in own_shards() {
            round = round.max(self.shards.get(&own).map_or(0, |rounds| rounds.last));
            if waits {
                let others = self.shards.iter().filter(|(shard, _)| **shard != own);
                round = others.map(|(_, rounds)| rounds.awaited_until).fold(round, usize::max);
            }
        }
        for own in own_shards() {
            let rounds = self.shards.entry(own).or_default();
            rounds.last = round;
            if is_awaited {
                rounds.awaited_until = round + 1;
            }
        }
        round
    }
}

/// How far a pipeline has been searched for commands to combine.
#[derive(Default)]
pub(super) struct Combining {
    /// The commands before this position run in rounds, unless they are combined already.
    examined_until: usize,
    /// When the leaders first named their blocked clients. Those that block later may as well have blocked after the
    /// pipeline, so workers that keep coming back do not cut it into ever more pieces.
    first_answered: Option<Instant>,
}

impl Combining {
    /// Lets the rest of the pipeline run in rounds.
    pub(super) const fn stop(&mut self) {
        self.examined_until = usize::MAX;
    }
}

fn may_wake_client(item: &QueuedForward) -> bool {
    item.runs_script() || item.effect == Effect::Unstored || commands::may_fill_queue(item.spec)
}

/// Whether a command has the same reply in a transaction, and moves no whole values there.
fn is_combinable(item: &QueuedForward) -> bool {
    let spec = item.spec;
    matches!(
        (spec.handler, &item.plan.merge, &item.replies[..]),
        (Handler::Read(_) | Handler::Write(_), Merge::First, [None])
    ) && spec.has_keys()
        && !spec.flags.contains(Flags::DEBUG)
        && (!item.awaits_coordinator() || spec.is_write() && matches!(spec.across_shards, AcrossShards::Split(_)))
}

/// The keys on which a command may serve a blocked client.
fn filled_keys(item: &QueuedForward) -> Vec<Bytes> {
    if !commands::may_serve_blocked(item.spec) {
        return Vec::new();
    }
    let mut ranges = ArgumentRanges::default();
    let arguments = parse_stored(&item.plan.parts[0].raw, &mut ranges).expect("it was written as a command");
    let keys = item.spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
    keys.map(Bytes::copy_from_slice).collect()
}

impl Forwarder {
    /// Whether any command may have to wait for another shard. Most pipelines have none.
    pub(super) fn needs_schedule(&self) -> bool {
        let may_wait = |item: &QueuedForward| {
            self.order == PipelineOrder::Strict || item.awaits_coordinator() || may_wake_client(item)
        };
        self.node.control.serves_cluster() && self.forward_queue.items.iter().skip(1).any(may_wait)
    }

    /// The positions of the commands from `first` on that are quicker as one transaction.
    pub(super) fn find_combinable(&self, first: usize, combining: &mut Combining) -> Option<Vec<usize>> {
        if first < combining.examined_until {
            return None;
        }
        let open = self.forward_queue.items.iter().enumerate().skip(first).filter(|(_, item)| !item.is_answered());
        let positions: Vec<usize> =
            open.map_while(|(position, item)| is_combinable(item).then_some(position)).collect();
        combining.examined_until = positions.last().unwrap_or(&first) + 1;
        self.is_worth_combining(&positions).then_some(positions)
    }

    fn is_worth_combining(&self, positions: &[usize]) -> bool {
        let items = || positions.iter().map(|position| &self.forward_queue.items[*position]);
        let shard_map = self.node.control.shard_map();
        let mut schedule = Schedule::new(self.order, shard_map.as_ref());
        let plain = items().filter(|item| !item.awaits_coordinator());
        let last_round = plain.map(|item| schedule.add(item)).max().unwrap_or(0);
        last_round >= TRANSACTION_ROUNDS || items().filter(|item| item.awaits_coordinator()).count() > 1
    }

    /// Runs these commands as one transaction, up to the first that may serve a blocked client. If that has no effect,
    /// they stay without replies.
    pub(super) async fn combine(&mut self, mut positions: Vec<usize>, combining: &mut Combining) {
        let began = Instant::now();
        let age = combining.first_answered.map_or(Duration::ZERO, |answered| began - answered);
        let Ok(serving) = self.first_to_serve(&positions, age).await else {
            self.has_waited |= began.elapsed() >= self.timeout;
            return combining.stop();
        };
        combining.first_answered.get_or_insert_with(Instant::now);
        if let Some(serving) = serving {
            positions.retain(|position| *position < serving);
            combining.examined_until = serving + 1;
        }
        if self.is_worth_combining(&positions) {
            self.run_combined(positions, combining).await;
        }
    }

    /// The first of these commands that may serve a client which has been blocked for at least `age`.
    async fn first_to_serve(&mut self, positions: &[usize], age: Duration) -> Result<Option<usize>, Stop> {
        let mut first_fills = BTreeMap::new();
        for &position in positions {
            for key in filled_keys(&self.forward_queue.items[position]) {
                first_fills.entry(key).or_insert(position);
            }
        }
        let (node, client_context, address) = (&*self.node, &self.client_context, self.client.address());
        let mut sender =
            StepSender { node, links: &mut self.links, client_context, address, timeout: self.timeout, replies: None };
        let waited = waiters::waited_keys(&mut sender, first_fills.keys().cloned().collect(), age).await?;
        Ok(waited.iter().filter_map(|key| first_fills.get(key)).copied().min())
    }

    async fn run_combined(&mut self, positions: Vec<usize>, combining: &mut Combining) {
        let items = positions.iter().map(|position| &self.forward_queue.items[*position]);
        let raw = items.map(|item| &item.plan.parts[0].raw[..]).collect::<Vec<_>>().concat();
        let coordinated = self.coordinate(Work::Multi(raw.into(), None)).await;
        let items = &mut self.forward_queue.items;
        match coordinated {
            Coordinated::Reply(array) => {
                let mut start = 1 + array.iter().position(|byte| *byte == b'\n').expect("an array has a header");
                for position in positions {
                    let end = skip_value(&array, start).expect("each command has a reply");
                    items[position].replies[0] = Some(array.slice(std::mem::replace(&mut start, end)..end));
                    items[position].has_counted_errors = true;
                }
                return;
            }
            Coordinated::Uncertain(reply) => {
                positions.into_iter().for_each(|position| items[position].replies[0] = Some(reply.clone()));
                (self.has_failed, self.has_waited) = (true, true);
            }
            Coordinated::Unavailable(_) => self.has_waited = true,
            Coordinated::Refused(_) | Coordinated::Unsupported => (),
        }
        combining.stop();
    }
}
