//! Tokens that clients push into queues, move between them, and pop. No token is doubled. A token may be lost only to a
//! pop with an unknown outcome.

use std::collections::{BTreeMap, BTreeSet};

use super::Outcome;

/// The tokens that clients have pushed and popped.
#[derive(Default)]
pub(crate) struct Tokens {
    pushed: BTreeMap<u64, Outcome>,
    popped: Vec<u64>,
    unknown_pops: usize,
}

impl Tokens {
    pub(crate) fn pushed(&mut self, token: u64, outcome: Outcome) {
        self.pushed.insert(token, outcome);
    }

    pub(crate) fn popped(&mut self, token: u64) {
        self.popped.push(token);
    }

    /// Records a pop with an unknown outcome.
    pub(crate) fn popped_perhaps(&mut self) {
        self.unknown_pops += 1;
    }

    /// Checks the last read of the run, which has the tokens of all queues.
    pub(crate) fn audit(&self, remaining: &[u64]) -> Result<(), String> {
        let mut found = BTreeSet::new();
        for token in self.popped.iter().chain(remaining) {
            if !found.insert(token) || self.pushed.get(token).is_none_or(|outcome| *outcome == Outcome::Refused) {
                return Err(format!("token {token} exists more often than it was pushed"));
            }
        }
        let is_lost = |(token, outcome): &(&u64, &Outcome)| **outcome == Outcome::Done && !found.contains(token);
        let lost: Vec<_> = self.pushed.iter().filter(is_lost).map(|(token, _)| token).collect();
        if lost.len() > self.unknown_pops {
            return Err(format!(
                "the tokens {lost:?} are gone, after {} pops with unknown outcomes",
                self.unknown_pops
            ));
        }
        Ok(())
    }

    pub(crate) fn completed_count(&self) -> usize {
        self.popped.len() + self.pushed.values().filter(|outcome| **outcome == Outcome::Done).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_token_is_doubled_or_lost() {
        let mut tokens = Tokens::default();
        [1, 2].into_iter().for_each(|token| tokens.pushed(token, Outcome::Done));
        tokens.popped(1);
        assert!(tokens.audit(&[2]).is_ok() && tokens.audit(&[1, 2]).is_err() && tokens.audit(&[]).is_err());
        tokens.popped_perhaps();
        assert!(tokens.audit(&[]).is_ok());
    }
}
