//! Records what the clients saw, and checks whether a correct server could have shown it.
//!
//! Time is measured by the order of events: a simulation has one thread, so events are totally ordered. An operation
//! lasts from its command to its reply. An operation with an unknown outcome may take effect at any later time, or
//! never.

mod appends;
mod bank;
mod copies;
mod counters;
mod ledger;
mod lists;
mod registers;
mod sets;
mod tokens;
mod unseen;

pub(crate) use appends::{Access, Appends, ListTransaction};
pub(crate) use bank::{ACCOUNTS, BALANCE_FIRST, Bank};
pub(crate) use copies::{ReplicaCount, WaitChecker};
pub(crate) use counters::Counters;
pub(crate) use ledger::{Ledger, Transfer};
pub(crate) use lists::Lists;
pub(crate) use registers::Registers;
pub(crate) use sets::Sets;
pub(crate) use tokens::Tokens;

/// When an operation was sent and answered, as event numbers. `end` is [`NEVER`] if it was not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// The `end` of a [`Span`] whose operation got no reply.
pub(crate) const NEVER: u64 = u64::MAX;

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The write was acknowledged.
    Done,
    /// The write was refused and never takes effect.
    Refused,
    /// The write may or may not take effect.
    Unknown,
}

/// The history of everything that the clients saw in one simulation run.
#[derive(Default)]
pub(crate) struct Oracle {
    events: u64,
    /// A read on a replica is checked like one on a leader.
    pub(crate) has_fresh_replicas: bool,
    pub(crate) registers: Registers,
    pub(crate) lists: Lists,
    pub(crate) bank: Bank,
    pub(crate) sets: Sets,
    pub(crate) copies: WaitChecker,
    pub(crate) counters: Counters,
    /// The entries of a stream, each of which its consumer group must get once.
    pub(crate) deliveries: Sets,
    pub(crate) appends: Appends,
    pub(crate) ledger: Ledger,
    pub(crate) tokens: Tokens,
    /// The first violation that a client has found by itself.
    violation: Option<String>,
    /// How many commands failed because no node could serve them, or because their outcome is unknown.
    pub(crate) unavailable: usize,
}

impl Oracle {
    /// Returns the number of the next event.
    pub(crate) fn event(&mut self) -> u64 {
        self.events += 1;
        self.events
    }

    /// Records a violation that a client has found by itself.
    pub(crate) fn fail(&mut self, why: String) {
        self.violation.get_or_insert(why);
    }

    /// Fails if a client has found a violation.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// How many operations got a reply that can be checked.
    pub(crate) fn completed_count(&self) -> usize {
        let of_keys = self.registers.completed_count() + self.lists.completed_count();
        let of_proxy = self.counters.completed_count() + self.deliveries.completed_count();
        let of_others = self.bank.completed_count() + self.sets.completed_count() + self.copies.completed_count();
        let across_shards =
            self.appends.completed_count() + self.ledger.completed_count() + self.tokens.completed_count();
        of_keys + of_proxy + of_others + across_shards
    }

    /// Checks the whole history.
    pub(crate) fn verify(&self) -> Result<(), String> {
        self.check()?;
        self.registers.verify()?;
        self.lists.verify()?;
        self.appends.verify()?;
        self.bank.verify()?;
        self.sets.verify()?;
        self.deliveries.verify().map_err(|why| format!("the consumer group: {why}"))?;
        self.copies.verify()
    }
}
