//! Learns which reply each call of a script usually gets. `transaction/prediction.rs` uses the predictions.

use std::collections::BTreeMap;

use bytes::Bytes;
use commands::Spec;
use parking_lot::Mutex;

use crate::encoded::is_error;

/// A reply is predicted once a call has got it this many times in a row.
const STREAK_MIN: u32 = 4;
/// Each misprediction multiplies the streak that a call needs by this factor.
const STREAK_FACTOR: u32 = 8;
const REPLY_BYTES_MAX: usize = 128;
/// With more call sites, the predictor starts anew.
const SITES_MAX: usize = 8192;
/// A script's later calls are probably those of a loop, and are told apart only by their command.
const PATH_CALLS_MAX: u32 = 64;

/// Identifies a call of a script: a hash of the user, the script, and the names of its commands so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallSite(u64);

/// The commands that one run of a script has called.
pub(crate) struct CallPath {
    hash: u64,
    call_count: u32,
}

impl CallPath {
    /// `script` is the hash of a script, or the name of a function.
    pub(crate) fn new(user: &[u8], script: &[u8]) -> Self {
        let digest = commands::script_hash(&[user, b" ", script].concat());
        Self { hash: u64::from_be_bytes(*digest.first_chunk().expect("SHA-1 has 20 bytes")), call_count: 0 }
    }

    /// Adds a call, and returns its site.
    pub(crate) fn add(&mut self, spec: &Spec) -> CallSite {
        let row = commands::row_number(spec).number as u64;
        let site = (self.hash ^ row).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        if self.call_count < PATH_CALLS_MAX {
            self.call_count += 1;
            self.hash = site;
        }
        CallSite(site)
    }
}

/// The last replies to the calls of the scripts that a node runs across shards.
#[derive(Default)]
pub(crate) struct Predictor(Mutex<BTreeMap<CallSite, History>>);

struct History {
    reply: Vec<u8>,
    /// How many times in a row the call has got this reply.
    streak: u32,
    streak_min: u32,
}

impl Predictor {
    pub(crate) fn predict(&self, site: CallSite) -> Option<Bytes> {
        let sites = self.0.lock();
        let history = sites.get(&site).filter(|history| history.streak >= history.streak_min)?;
        Some(Bytes::copy_from_slice(&history.reply))
    }

    /// Records the real reply to a call.
    pub(crate) fn observe(&self, site: CallSite, reply: &[u8]) {
        let mut sites = self.0.lock();
        if sites.len() >= SITES_MAX {
            sites.clear();
        }
        let history = sites.entry(site).or_insert(History { reply: Vec::new(), streak: 0, streak_min: STREAK_MIN });
        if history.reply == reply {
            history.streak = history.streak.saturating_add(1);
            return;
        }
        if history.streak >= history.streak_min {
            history.streak_min = history.streak_min.saturating_mul(STREAK_FACTOR);
        }
        let is_predictable = reply.len() <= REPLY_BYTES_MAX && !is_error(reply);
        history.reply = if is_predictable { reply.to_vec() } else { Vec::new() };
        history.streak = is_predictable.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_predicted_after_a_streak_that_grows_with_each_miss() {
        let predictor = Predictor::default();
        let streak_until_predicted = |reply: &'static [u8]| {
            (1..1000).find(|_| {
                predictor.observe(CallSite(1), reply);
                predictor.predict(CallSite(1)).is_some_and(|predicted| predicted == reply)
            })
        };
        assert_eq!(streak_until_predicted(b":1\r\n"), Some(STREAK_MIN));
        assert_eq!(streak_until_predicted(b":2\r\n"), Some(STREAK_MIN * STREAK_FACTOR));
        assert_eq!(streak_until_predicted(b"-ERR no\r\n"), None);
        assert_eq!(streak_until_predicted(&[b'+'; REPLY_BYTES_MAX + 1]), None);
        assert_eq!(predictor.predict(CallSite(2)), None);
    }

    #[test]
    fn a_loop_has_few_sites() {
        let get = commands::lookup(b"GET").unwrap();
        let sites = |user: &[u8]| {
            let mut path = CallPath::new(user, b"script");
            (0..1000).map(|_| path.add(get)).collect::<std::collections::BTreeSet<_>>()
        };
        assert_eq!(sites(b"ada").len(), PATH_CALLS_MAX as usize + 1);
        assert!(sites(b"ada").is_disjoint(&sites(b"alan")));
    }
}
