//! A lock with a TTL and fencing tokens.
//!
//! ```text
//! LOCK owner       takes the lock if it is free, and replies with the next token
//! WRITE token      writes to a resource in another slot, which refuses a token that is lower than one it has seen
//! UNLOCK owner     frees the lock if this owner still has it
//! ```
//!
//! Tokens must be unique and increasing. While the clocks are right, no client may get the lock while another holds it.
//! Some holders wait until their lock has expired; the resource must refuse them once it has seen the next holder.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Workload, lasting_key};
use crate::check::order::{Seen, going_back};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, number};

/// How long the lock lasts.
const LASTS: Duration = Duration::from_millis(600);
/// Servers count in milliseconds, and may read the clock shortly before a command arrives.
const SLACK: Duration = Duration::from_millis(100);
/// One in this many holders writes after its lock has expired.
const LATE_HOLDERS: u64 = 10;

const LOCK: &str = "if not redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return false end \
                    return redis.call('INCR', KEYS[2])";
const WRITE: &str = "if tonumber(redis.call('GET', KEYS[1]) or 0) > tonumber(ARGV[1]) then return false end \
                     return redis.call('SET', KEYS[1], ARGV[1])";
const UNLOCK: &str = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return false end return redis.call('DEL', KEYS[1])";

/// The workload `lock`: mutual exclusion with fencing tokens.
pub(crate) struct Lock;

impl Workload for Lock {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn reads_backups(&self) -> bool {
        false
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, owner) = (lasting_key(client, tag), client.unique_value());
        let Some(token) = lock(client, &key, &owner).flatten() else { return };
        if client.random.below(LATE_HOLDERS) == 0 {
            client.wait(LASTS * 2);
        }
        let resource = format!("lock:resource-of-{tag}:{{{}}}", if tag == "a" { "b" } else { "a" });
        let (sent, token) = (client.now(), token.to_string());
        let answer = client.ask(&resource, &["EVAL", WRITE, "1", &resource, &token]);
        client.record(&key, &["WRITE", &token], sent, &answer);
        client.run_as(&key, &["UNLOCK", &owner], &["EVAL", UNLOCK, "1", &key, &owner]);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        let owner = client.unique_value();
        lock(client, key, &owner).is_some()
    }

    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked {
        Checked::each_key(history, |operations, checked| check(operations, clocks, checked))
    }
}

/// `None` without a reply, and otherwise the token if the lock was free.
fn lock(client: &mut Client, key: &str, owner: &str) -> Option<Option<i64>> {
    let command = ["EVAL", LOCK, "2", key, &format!("{key}:token"), owner, &LASTS.as_millis().to_string()];
    client.run_as(key, &["LOCK", owner], &command).outcome.reply().map(number)
}

fn check(operations: &[&Operation], clocks: &WrongClocks, checked: &mut Checked) {
    let named = |name: &'static str| operations.iter().copied().filter(move |operation| operation.is(name));
    let mut grants: Vec<Seen<'_>> = named("LOCK").filter_map(|lock| Some((lock, number(lock.reply()?)?))).collect();
    for ((earlier, _), (later, _)) in going_back(&grants) {
        checked.add("went-back", "A later holder got a lower token.".to_owned(), &[earlier, later]);
    }
    let unlocks: BTreeMap<i64, Duration> =
        named("UNLOCK").filter(|unlock| !unlock.is_refused()).map(|unlock| (unlock.argument(1), unlock.sent)).collect();
    grants.sort_by_key(|&(_, token)| token);
    for (&(first, token), &(second, next_token)) in grants.iter().zip(grants.iter().skip(1)) {
        let deadline = first.sent + LASTS - SLACK;
        let held_until = unlocks.get(&first.argument(1)).map_or(deadline, |&unlock| unlock.min(deadline));
        if token == next_token {
            checked.add("twice", format!("Two holders got the token {token}."), &[first, second]);
        } else if (first.sent..held_until).contains(&second.done) && clocks.between(first.sent, deadline).is_none() {
            checked.add("two-holders", "2 got the lock while 1 had it.".to_owned(), &[first, second]);
        }
    }
    let accepted = named("WRITE").filter(|write| write.reply().is_some_and(|reply| !reply.is_null()));
    let accepted: Vec<Seen<'_>> = accepted.map(|write| (write, write.argument(1))).collect();
    for ((earlier, _), (later, _)) in going_back(&accepted) {
        checked.add("not-fenced", "The resource took a lower token after a higher one.".to_owned(), &[earlier, later]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    #[test]
    fn the_lock_is_free_after_an_unlock_or_its_deadline() {
        assert!(kinds(&Lock, &["0 1 LOCK 7 -> 1", "2 3 UNLOCK 7 -> unknown", "4 5 LOCK 8 -> 2"]).is_empty());
        assert!(kinds(&Lock, &["0 1 LOCK 7 -> 1", "4 5 LOCK 8 -> null", "600 601 LOCK 9 -> 2"]).is_empty());
        assert_eq!(kinds(&Lock, &["0 1 LOCK 7 -> 1", "2 3 UNLOCK 7 -> refused", "4 5 LOCK 8 -> 2"]), ["two-holders"]);
    }

    #[test]
    fn tokens_rise_and_fence() {
        assert_eq!(kinds(&Lock, &["0 1 LOCK 7 -> 1", "700 701 LOCK 8 -> 1"]), ["twice"]);
        assert_eq!(kinds(&Lock, &["0 1 LOCK 7 -> 2", "700 701 LOCK 8 -> 1"]), ["went-back"]);
        assert!(kinds(&Lock, &["0 1 WRITE 2 -> OK", "2 3 WRITE 1 -> null"]).is_empty());
        assert_eq!(kinds(&Lock, &["0 1 WRITE 2 -> OK", "2 3 WRITE 1 -> OK"]), ["not-fenced"]);
    }
}
