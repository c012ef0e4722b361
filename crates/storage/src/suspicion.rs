//! Remembers a sign that another program has written to sled's file, until a trial (trial.rs) has judged the file.

use raft::IndexVerdict;

/// A trial that was skipped or has failed is retried after this many checks of the files.
const RETRY_AFTER_CHECKS: u32 = 15;

/// The signs of damage that no trial has judged.
#[derive(Default)]
pub(crate) struct Suspicion {
    /// A sign has appeared since the last trial began.
    has_new_sign: bool,
    /// Why the last trial could not judge an earlier sign.
    obstacle: Option<String>,
    /// The checks since that trial, or since its last retry.
    check_count: u32,
}

impl Suspicion {
    /// Records a sign of damage.
    pub(crate) const fn raise(&mut self) {
        self.has_new_sign = true;
    }

    /// Returns whether the trial that begins has a sign to judge. It then copies the file at any size.
    pub(crate) fn begin_trial(&mut self) -> bool {
        std::mem::take(&mut self.has_new_sign) || self.obstacle.is_some()
    }

    /// Records the verdict of a trial that had a sign to judge.
    pub(crate) fn end_trial(&mut self, verdict: &IndexVerdict) {
        self.check_count = 0;
        self.obstacle = match verdict {
            IndexVerdict::Skipped(why) | IndexVerdict::Failed(why) => Some(why.clone()),
            _ => None,
        };
    }

    /// Counts a check of the files, and returns whether it should retry the trial.
    pub(crate) fn is_retry_due(&mut self) -> bool {
        self.check_count = (self.check_count + 1) % RETRY_AFTER_CHECKS;
        self.obstacle.is_some() && self.check_count == 0
    }

    /// What keeps a sign unverified.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_lasts_until_a_later_trial_has_judged_it() {
        let mut suspicion = Suspicion::default();
        assert!(!suspicion.begin_trial());
        suspicion.raise();
        assert!(suspicion.begin_trial());
        suspicion.end_trial(&IndexVerdict::Skipped("no space".to_owned()));
        assert_eq!(suspicion.obstacle().as_deref(), Some("no space"));
        assert_eq!((1..100).find(|_| suspicion.is_retry_due()), Some(RETRY_AFTER_CHECKS));

        assert!(suspicion.begin_trial());
        suspicion.raise();
        suspicion.end_trial(&IndexVerdict::Opens);
        assert_eq!(suspicion.obstacle(), None);
        assert!(suspicion.begin_trial(), "the copy may be older than the second sign");
        assert!(!suspicion.begin_trial());
    }
}
