//! Keys with a TTL. Each key is written once, with `SET ... PX`, and then read.
//!
//! A key must exist until its expiry time and be gone after it. Once a client has seen that it is gone, it never comes
//! back. While a clock is wrong, a key may expire late, or as early as docs/monitoring.md allows.

use std::time::Duration;

use super::{Workload, lasting_key};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::Operation;

/// The TTLs. The last one is shorter than the longest clock jump.
const LIVES_MS: [&str; 6] = ["200", "500", "1000", "3000", "20000", "600000"];
/// Servers count in milliseconds, and may read the clock shortly before a command arrives.
const SLACK: Duration = Duration::from_millis(100);
/// How early a key may expire while a clock is ahead.
const EARLY_MAX: Duration = Duration::from_secs(5);
/// How many of its last keys a client reads.
const KEYS_READ: usize = 3;

/// The workload `expiry`: keys must expire on time and stay gone.
pub(crate) struct Expiry;

impl Workload for Expiry {
    fn name(&self) -> &'static str {
        "expiry"
    }

    fn reads_backups(&self) -> bool {
        false
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        for key in client.last_keys("SET", KEYS_READ) {
            client.run(&key, &["GET"]);
        }
        let value = client.unique_value();
        let (key, life_ms) = (format!("{}:{value}", lasting_key(client, tag)), *client.random.choose(&LIVES_MS));
        client.run(&key, &["SET", &value, "PX", life_ms]);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        client.run(key, &["GET"]).is_reply()
    }

    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked {
        Checked::each_key(history, |operations, checked| check(operations, clocks, checked))
    }
}

fn check(operations: &[&Operation], clocks: &WrongClocks, checked: &mut Checked) {
    let (&set, reads) = operations.split_first().expect("a key has operations");
    let life = Duration::from_millis(set.argument(3).cast_unsigned());
    // The first operation that shows that the key has existed, and the first read after it that misses it.
    let (mut there, mut gone) = (set.is_acknowledged().then_some(set), None::<&Operation>);
    for &read in reads {
        let Some(reply) = read.reply() else { continue };
        let wrong_for = clocks.between(set.sent, read.done);
        if reply.is_null() {
            let Some(there) = there.filter(|there| there.done < read.sent) else { continue };
            gone = gone.or(Some(read));
            // The time of a shard stands still while the clock of its leader is behind, and then catches up.
            let allowed = wrong_for.map_or(SLACK, |wrong_for| SLACK + EARLY_MAX + wrong_for);
            if read.done + allowed < set.sent + life {
                checked.add("expired-early", "The key is gone before its deadline.".to_owned(), &[set, there, read]);
            }
            continue;
        }
        let since = *there.get_or_insert(read);
        if set.is_refused() {
            checked.add("refused-write", "The key is there, but was refused.".to_owned(), &[set, read]);
        } else if *reply != set.command[1] {
            checked.add("never-written", "Nobody has written this value.".to_owned(), &[set, read]);
        } else if let Some(gone) = gone.filter(|gone| gone.done < read.sent) {
            checked.add("came-back", "The key was gone, and is there again.".to_owned(), &[set, gone, read]);
        } else if wrong_for.is_none() && read.sent > since.done + life + SLACK {
            checked.add("expired-late", "The key is there after its deadline.".to_owned(), &[set, read]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;
    use crate::history::from_lines;

    const SET: &str = "0 10 SET 7 PX 20000 -> OK";

    #[test]
    fn a_key_goes_at_its_deadline_and_for_good() {
        assert!(kinds(&Expiry, &[SET, "19990 20000 GET -> 7", "20005 20020 GET -> null"]).is_empty());
        assert_eq!(kinds(&Expiry, &[SET, "19000 19001 GET -> null"]), ["expired-early"]);
        assert_eq!(kinds(&Expiry, &[SET, "21000 21001 GET -> 7"]), ["expired-late"]);
        assert_eq!(kinds(&Expiry, &[SET, "20000 20001 GET -> null", "20002 20003 GET -> 7"]), ["came-back"]);
        assert_eq!(kinds(&Expiry, &[SET, "20 21 GET -> 8"]), ["never-written"]);
    }

    #[test]
    fn a_write_without_a_reply_may_come_late() {
        let reads = ["900 901 GET -> null", "2000 2001 GET -> 7"];
        assert!(kinds(&Expiry, &["0 10 SET 7 PX 200 -> unknown", reads[0], reads[1]]).is_empty());
        assert_eq!(kinds(&Expiry, &["0 10 SET 7 PX 200 -> refused", reads[0], reads[1]]), ["refused-write"]);
    }

    #[test]
    fn a_wrong_clock_excuses_only_a_few_seconds() {
        let clocks = WrongClocks(vec![Duration::from_secs(1)..Duration::from_secs(3)]);
        let kinds = |read| Expiry.check(&from_lines(&[SET, read]).iter().collect::<Vec<_>>(), &clocks).kinds;
        assert!(kinds("16000 16001 GET -> null").is_empty());
        assert!(kinds("24000 24001 GET -> 7").is_empty());
        assert_eq!(kinds("2000 2001 GET -> null"), ["expired-early"]);
    }
}
