//! Checks that the parts of a query add up to one result, although the shards were read at different moments.
//!
//! | between two reads | the parts show | remedy |
//! | --- | --- | --- |
//! | a slot has migrated | other slots than all, each once | the query runs again |
//! | an index or an alias has changed | different definitions | the query runs again |
//! | a transaction across shards has changed an index or a time series | a transaction that is younger than the query | the query runs as a transaction |

use std::time::Duration;

use bytes::Bytes;
use commands::PartHead;
use control::ShardMap;
use resp::{ArgumentRanges, parse_stored};
use slot::{Slot, SlotSet};
use tokio::time::Instant;

use super::Forwarder;
use super::coordinate::Coordinated;
use crate::encoded::each;
use crate::merge::Merge;
use crate::plan::Plan;
use crate::queue::{QueuedForward, error};
use crate::transaction::Work;

impl Forwarder {
    /// Checks the only queued command, which is a query. `began` is when the first of its current parts was sent.
    /// Returns whether its replies were dropped.
    pub(super) async fn check_query(&mut self, began: &mut Instant) -> bool {
        let query = &mut self.forward_queue.items[0];
        if query.restart_if_incomplete(self.node.control.shard_map().as_ref()) {
            *began = Instant::now();
            return true;
        }
        if query.may_have_half_a_transaction(began.elapsed()) {
            let part = Bytes::copy_from_slice(&query.plan.parts[0].raw);
            let replies = match self.coordinate(Work::Command(part)).await {
                Coordinated::Reply(parts) if parts.starts_with(b"*") => {
                    let start = parts.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
                    each(&parts[start..]).map(|part| Some(parts.slice_ref(part))).collect()
                }
                Coordinated::Reply(why)
                | Coordinated::Refused(why)
                | Coordinated::Unavailable(why)
                | Coordinated::Uncertain(why) => vec![Some(why)],
                Coordinated::Unsupported => {
                    vec![Some(error("TRYAGAIN a transaction has changed what the query reads"))]
                }
            };
            let query = &mut self.forward_queue.items[0];
            query.replies = replies;
            // A transaction locks keys, but not the definitions.
            if query.heads().is_some_and(|heads| !have_one_definition(&heads)) {
                (query.replies, *began) = (vec![None; query.plan.parts.len()], Instant::now());
                return true;
            }
        }
        false
    }
}

impl QueuedForward {
    /// The heads of all parts. `None` if a reply is missing, or is an error.
    fn heads(&self) -> Option<Vec<PartHead>> {
        self.replies.iter().map(|reply| PartHead::of(reply.as_ref()?)).collect()
    }

    /// Drops the replies if they do not add up, or if the shards have changed. Returns whether it has.
    fn restart_if_incomplete(&mut self, shard_map: Option<&ShardMap>) -> bool {
        let Merge::Query(raw) = &self.plan.merge else { return false };
        if self.is_answered()
            && self.heads().is_none_or(|heads| have_one_definition(&heads) && cover_all_slots(&heads, shard_map))
        {
            return false;
        }
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(raw, &mut ranges).expect("it was written as a command");
        match shard_map.map(|map| Plan::of_query(arguments, map)).filter(|plan| *plan != self.plan) {
            Some(plan) => self.plan = plan,
            None if !self.is_answered() => return false,
            None => (),
        }
        self.replies = vec![None; self.plan.parts.len()];
        true
    }

    fn may_have_half_a_transaction(&self, elapsed: Duration) -> bool {
        // The margin is for clocks that run at different rates.
        let is_young = |head: &PartHead| head.transaction_age.is_some_and(|age| age <= elapsed + elapsed / 4);
        self.heads().is_some_and(|heads| heads.len() > 1 && heads.iter().any(is_young))
    }
}

fn have_one_definition(heads: &[PartHead]) -> bool {
    heads.iter().all(|head| head.definition == heads[0].definition)
}

/// Whether the parts cover each assigned slot exactly once.
fn cover_all_slots(heads: &[PartHead], shard_map: Option<&ShardMap>) -> bool {
    let mut covered = SlotSet::new();
    for head in heads {
        if covered.overlaps(&head.slots) {
            return false;
        }
        covered.union_with(&head.slots);
    }
    covered == SlotSet::all()
        || shard_map.is_some_and(|map| Slot::all().all(|slot| covered.contains(slot) || map.shard_of(slot).is_none()))
}
