//! A bank with a ledger. Each transfer writes its id into the ledger, in the transaction that changes the balances.
//!
//! All accounts begin at 0, so the balances always sum up to 0. At the end the ledger has each acknowledged transfer
//! once and no refused one, and the balances are those that follow from the ledger.

use std::collections::{BTreeMap, BTreeSet};

use super::Outcome;

/// A transfer between two accounts.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) id: u64,
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: i64,
}

/// The transfers that clients have sent.
#[derive(Default)]
pub(crate) struct Ledger {
    transfers: Vec<(Transfer, Outcome)>,
    reads: usize,
}

impl Ledger {
    pub(crate) fn record(&mut self, transfer: Transfer, outcome: Outcome) {
        self.transfers.push((transfer, outcome));
    }

    /// Checks one atomic read of all balances.
    pub(crate) fn check_total(&mut self, balances: &[i64]) -> Result<(), String> {
        self.reads += 1;
        match balances.iter().sum::<i64>() {
            0 => Ok(()),
            total => Err(format!("the balances {balances:?} sum up to {total}, not 0")),
        }
    }

    /// Checks the last read of the run, which has the ids in the ledger and the balance of each account.
    pub(crate) fn audit(&self, ids: &[u64], mut balances: BTreeMap<String, i64>) -> Result<(), String> {
        let mut entered = BTreeSet::new();
        if let Some(id) = ids.iter().find(|id| !entered.insert(**id)) {
            return Err(format!("transfer {id} is in the ledger twice"));
        }
        for (transfer, outcome) in &self.transfers {
            match (outcome, entered.contains(&transfer.id)) {
                (Outcome::Done, false) => return Err(format!("the acknowledged {transfer:?} is not in the ledger")),
                (Outcome::Refused, true) => return Err(format!("the refused {transfer:?} is in the ledger")),
                (_, false) => (),
                (_, true) => {
                    *balances.entry(transfer.from.clone()).or_default() += transfer.amount;
                    *balances.entry(transfer.to.clone()).or_default() -= transfer.amount;
                }
            }
        }
        balances.retain(|_, difference| *difference != 0);
        if balances.is_empty() { Ok(()) } else { Err(format!("the balances differ from the ledger by {balances:?}")) }
    }

    pub(crate) fn completed_count(&self) -> usize {
        self.reads + self.transfers.iter().filter(|(_, outcome)| *outcome == Outcome::Done).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ledger_agrees_with_the_replies_and_the_balances() {
        let is_right = |outcome, ids: &[u64], [from, to]: [i64; 2]| {
            let mut ledger = Ledger::default();
            ledger.record(Transfer { id: 1, from: "a".to_owned(), to: "b".to_owned(), amount: 5 }, outcome);
            ledger.audit(ids, [("a".to_owned(), from), ("b".to_owned(), to)].into()).is_ok()
        };
        assert!(is_right(Outcome::Done, &[1], [-5, 5]) && is_right(Outcome::Unknown, &[], [0, 0]));
        assert!(!is_right(Outcome::Done, &[], [0, 0]) && !is_right(Outcome::Refused, &[1], [-5, 5]));
        assert!(!is_right(Outcome::Done, &[1, 1], [-5, 5]) && !is_right(Outcome::Unknown, &[1], [-5, 0]));
    }
}
