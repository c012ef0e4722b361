//! Elements that disappear: members that SPOP takes from sets, list elements that blocked clients pop, and keys with a
//! TTL.
//!
//! If an element has gone but no client received it, a pop without a reply must have taken it. Each such pop can
//! explain one element, and only if it was running at that time. A client that got an empty reply has taken nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::unseen::{Window, find_unmatched};
use super::{Outcome, Span};

/// The history of elements that disappear: popped set members, popped list elements, and keys with a TTL.
#[derive(Default)]
pub(crate) struct Sets {
    added: BTreeMap<u64, AddedElement>,
    /// Elements that were certainly added, whatever the reply said. Their transaction also pushed them to the list
    /// `marks`, and they were found there.
    marked: BTreeSet<u64>,
    popped: BTreeMap<u64, Span>,
    /// The pops that got no reply, each of which may have taken an element. Each window lasts from sending the pop
    /// until it can no longer take effect.
    pops_unknown: Vec<Window>,
    /// For each read of the whole collection: the elements that it saw, and when it was sent and answered.
    full_reads: Vec<(BTreeSet<u64>, Window)>,
    /// The elements that were left at the end.
    left: Option<BTreeSet<u64>>,
    /// Clocks jumped in this run, so expiry times cannot be compared with virtual time.
    clocks_jump: bool,
    /// Keys that are written once with a TTL: when each was written, and what reads saw.
    expiring: BTreeMap<u64, ExpiringKey>,
    wrong: Option<String>,
}

/// The tolerance for expiry checks, in ms: the largest clock difference between two leaders without clock jumps, plus a
/// tick and a round of messages.
const CLOCKS_APART_MS: u64 = 700;

struct AddedElement {
    span: Span,
    outcome: Outcome,
    /// When the add was sent and answered, in ms of virtual time.
    ms: Window,
}

struct ExpiringKey {
    write: Span,
    outcome: Outcome,
    /// The earliest and the latest possible expiry time, in ms of virtual time. The earliest counts the TTL from when
    /// the write was sent, the latest from its reply.
    expires_at_ms: (u64, u64),
    /// The time spans of the linearizable reads that found the key. `gone` has those that did not.
    there: Vec<Span>,
    gone: Vec<Span>,
}

impl Sets {
    /// Records that a unique element was added. `ms` says when the command was sent and answered.
    pub(crate) fn added(&mut self, member: u64, span: Span, outcome: Outcome, ms: Window) {
        self.added.insert(member, AddedElement { span, outcome, ms });
    }

    /// Records the elements found in the list `marks`. One transaction both adds an element to the collection and
    /// pushes it to `marks`, so an element in `marks` proves that the add took effect.
    pub(crate) fn marked(&mut self, members: impl Iterator<Item = u64>) {
        self.marked.extend(members);
    }

    /// Records all elements that a linearizable read saw. `ms` says when the read was sent and answered.
    pub(crate) fn record_read(&mut self, members: BTreeSet<u64>, ms: Window) {
        self.full_reads.push((members, ms));
    }

    /// Records that a client received this element from a pop.
    pub(crate) fn popped(&mut self, member: u64, span: Span) {
        if self.popped.insert(member, span).is_some() {
            self.wrong.get_or_insert_with(|| format!("the member {member} was popped twice"));
        }
    }

    /// Records a pop without a reply, and when it may have taken an element.
    pub(crate) fn popped_perhaps(&mut self, ms: Window) {
        self.pops_unknown.push(ms);
    }

    /// Records the elements that are left at the end of the run.
    pub(crate) fn left(&mut self, members: BTreeSet<u64>) {
        self.left = Some(members);
    }

    /// Records that wall clocks jump in this run.
    pub(crate) fn clocks_jump(&mut self) {
        self.clocks_jump = true;
    }

    /// Records a key that was written with a TTL. `expires_at_ms` is the earliest and the latest possible expiry time.
    pub(crate) fn wrote_expiring(&mut self, key: u64, write: Span, outcome: Outcome, expires_at_ms: (u64, u64)) {
        self.expiring.insert(key, ExpiringKey { write, outcome, expires_at_ms, there: Vec::new(), gone: Vec::new() });
    }

    /// Records a read of a key with a TTL, and checks that the key expired neither too early nor too late.
    pub(crate) fn read_expiring(&mut self, key: u64, found: bool, span: Span, (sent_ms, replied_ms): (u64, u64)) {
        let Some(expiring) = self.expiring.get_mut(&key) else { return };
        let (earliest_ms, latest_ms) = expiring.expires_at_ms;
        let is_wrong = match found {
            true => expiring.outcome == Outcome::Done && sent_ms > latest_ms + CLOCKS_APART_MS,
            false => {
                let is_written = expiring.outcome == Outcome::Done && expiring.write.end < span.start;
                is_written && replied_ms + CLOCKS_APART_MS < earliest_ms
            }
        };
        if is_wrong && !self.clocks_jump {
            let violation = format!(
                "the key {key}, expiring at {:?} ms, was found: {found}, at {sent_ms} ms",
                expiring.expires_at_ms
            );
            self.wrong.get_or_insert(violation);
        }
        let reads = if found { &mut expiring.there } else { &mut expiring.gone };
        reads.push(span);
    }

    pub(crate) fn completed_count(&self) -> usize {
        self.popped.len()
            + self.expiring.values().map(|expiring| expiring.there.len() + expiring.gone.len()).sum::<usize>()
    }

    /// Computes the time window in which a missing element must have been popped.
    fn removal_window(&self, member: u64, added: &AddedElement) -> Window {
        let seen = self.full_reads.iter().filter(|(members, _)| members.contains(&member)).map(|(_, ms)| ms.0);
        let is_late = |ms: &Window| added.outcome == Outcome::Done && ms.0 > added.ms.1;
        let missed = self.full_reads.iter().filter(|(members, ms)| is_late(ms) && !members.contains(&member));
        (seen.fold(added.ms.0, u64::max), missed.map(|(_, ms)| ms.1).min().unwrap_or(u64::MAX))
    }

    pub(crate) fn verify(&self) -> Result<(), String> {
        if let Some(wrong) = &self.wrong {
            return Err(wrong.clone());
        }
        for (member, popped) in &self.popped {
            match self.added.get(member) {
                None => return Err(format!("the member {member} was popped and never added")),
                Some(AddedElement { outcome: Outcome::Refused, .. }) => {
                    return Err(format!("the member {member} was popped, but its addition was refused"));
                }
                Some(added) if popped.end < added.span.start => {
                    return Err(format!("the member {member} was popped before it was added"));
                }
                Some(_) => (),
            }
        }
        if let Some(left) = &self.left {
            let unseen = |member: &u64| !self.popped.contains_key(member) && !left.contains(member);
            let certain = self.added.iter().filter(|(member, added)| {
                added.outcome == Outcome::Done || added.outcome == Outcome::Unknown && self.marked.contains(member)
            });
            let (lost, windows): (Vec<u64>, Vec<Window>) = certain
                .filter(|(member, _)| unseen(member))
                .map(|(member, added)| (*member, self.removal_window(*member, added)))
                .unzip();
            if let Some(position) = find_unmatched(&windows, &self.pops_unknown) {
                let (member, pops) = (lost[position], &self.pops_unknown);
                return Err(format!(
                    "the members {lost:?} were popped unseen, in {windows:?} ms; {member} by nobody: unanswered are the pops {pops:?}"
                ));
            }
            if let Some(member) = left.iter().find(|member| self.popped.contains_key(member)) {
                return Err(format!("the member {member} was popped and is still there"));
            }
        }
        self.expiring
            .iter()
            .try_for_each(|(key, expiring)| expiring.verify().map_err(|why| format!("the key {key} {why}")))
    }
}

impl ExpiringKey {
    fn verify(&self) -> Result<(), &'static str> {
        if self.outcome == Outcome::Refused && !self.there.is_empty() {
            return Err("was read, but its write was refused");
        }
        // A key that was certainly written and then read as gone must stay gone.
        let written = match self.outcome {
            Outcome::Done => self.write.end,
            _ => self.there.iter().map(|read| read.end).min().unwrap_or(u64::MAX),
        };
        let seen_gone = self.gone.iter().filter(|read| read.start > written).map(|read| read.end).min();
        match seen_gone {
            Some(seen_gone) if self.there.iter().any(|read| read.start > seen_gone) => Err("was gone and came back"),
            _ => Ok(()),
        }
    }
}
