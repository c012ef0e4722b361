//! Streams with a consumer group: clients add stream entries, read new ones as consumers, and acknowledge most of them.
//!
//! Every acknowledged `XADD` must be in the stream once. The group must deliver it once, and keep it pending exactly
//! until `XACK`. A delivery whose reply was lost shows as pending.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Workload, current_key};
use crate::check::once::Puts;
use crate::check::order::Seen;
use crate::check::{Checked, WrongClocks};
use crate::client::{Answer, Client};
use crate::history::{Operation, Outcome, elements, number};

const GROUP: &str = "group";
/// A COUNT greater than the length of any stream in the run.
const ALL: &str = "1000000";

/// The workload `stream-groups`: every stream entry must be delivered once.
pub(crate) struct StreamGroups;

impl Workload for StreamGroups {
    fn name(&self) -> &'static str {
        "stream-groups"
    }

    fn reads_backups(&self) -> bool {
        false
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, value) = (current_key(client, tag), client.unique_value());
        if client.random.below(2) == 0 {
            client.run_as(&key, &["XADD", &value], &["XADD", &key, "*", "value", &value]);
            return;
        }
        let read = read_group(client, &key, &["COUNT", "2", "BLOCK", "200"]);
        for (id, _) in read.outcome.reply().into_iter().flat_map(|reply| entries(&reply[0][1])) {
            if client.random.below(5) > 0 {
                client.run(&key, &["XACK", GROUP, id]);
            }
        }
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        read_group(client, key, &["COUNT", ALL]).is_reply()
            && client.run(key, &["XPENDING", GROUP, "-", "+", ALL]).is_reply()
            && client.run(key, &["XRANGE", "-", "+"]).is_reply()
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        Checked::each_key(history, check)
    }
}

/// Reads new stream entries. The first consumer of a key makes the group.
fn read_group(client: &mut Client, key: &str, options: &[&str]) -> Answer {
    let command = [&["XREADGROUP", "GROUP", GROUP, "consumer"], options, &["STREAMS", key, ">"]].concat();
    let mut sent = client.now();
    let mut answer = client.ask(key, &command);
    if matches!(&answer.outcome, Outcome::Refused(why) if why.starts_with("NOGROUP")) {
        client.ask(key, &["XGROUP", "CREATE", key, GROUP, "0", "MKSTREAM"]);
        sent = client.now();
        answer = client.ask(key, &command);
    }
    client.record(key, &["XREADGROUP"], sent, &answer);
    answer
}

/// The ids and values of a list of stream entries.
fn entries(list: &Value) -> impl Iterator<Item = (&str, i64)> {
    elements(list).iter().filter_map(|entry| Some((entry[0].as_str()?, number(&entry[1][1])?)))
}

fn check(operations: &[&Operation], checked: &mut Checked) {
    let puts = Puts::named("XADD", operations);
    let replies = |name: &'static str| {
        operations.iter().filter(move |operation| operation.is(name)).filter_map(|&found| Some((found, found.reply()?)))
    };
    let deliveries =
        replies("XREADGROUP").flat_map(|(read, reply)| entries(&reply[0][1]).map(move |entry| (read, entry)));
    let deliveries: Vec<Seen<'_>> = deliveries.map(|(read, (_, value))| (read, value)).collect();
    puts.check_found(&deliveries, checked);
    let (Some((range, stream)), Some((last, pending))) =
        (replies("XRANGE").next_back(), replies("XPENDING").next_back())
    else {
        return;
    };
    puts.check_all(range, &entries(stream).map(|(_, value)| value).collect::<Vec<i64>>(), checked);
    let pending: BTreeSet<&str> = elements(pending).iter().filter_map(|entry| entry[0].as_str()).collect();
    for (id, value) in entries(stream) {
        let Some(add) = puts.of(value).filter(|add| add.is_acknowledged()) else { continue };
        let ack = operations.iter().find(|ack| ack.is("XACK") && ack.command[2] == id && !ack.is_refused());
        match (ack, pending.contains(id)) {
            (Some(ack), true) if ack.is_acknowledged() => {
                checked.add("lost-ack", format!("{id} is pending after its XACK."), &[ack, last]);
            }
            (None, false) => {
                checked.add("not-pending", format!("{id} had no XACK, and the group has forgotten it."), &[add, last]);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    const DELIVERY: &str = r#"2 3 XREADGROUP -> [["k", [["1-0", ["value", 7]]]]]"#;
    const PENDING: &str = r#"8 9 XPENDING -> [["1-0", "consumer", 5, 1]]"#;
    const NONE_PENDING: &str = "8 9 XPENDING -> []";

    fn around(middle: &[&str]) -> Vec<&'static str> {
        let range = r#"10 11 XRANGE -> [["1-0", ["value", 7]]]"#;
        kinds(&StreamGroups, &[&[r#"0 1 XADD 7 -> "1-0""#], middle, &[range]].concat())
    }

    #[test]
    fn a_delivery_is_pending_until_it_is_acknowledged() {
        assert!(around(&[DELIVERY, "4 5 XACK group 1-0 -> 1", NONE_PENDING]).is_empty());
        assert!(around(&[DELIVERY, "4 5 XACK group 1-0 -> unknown", PENDING]).is_empty());
        assert!(around(&["2 3 XREADGROUP -> unknown", PENDING]).is_empty());
        assert_eq!(around(&[DELIVERY, "4 5 XACK group 1-0 -> 1", PENDING]), ["lost-ack"]);
        assert_eq!(around(&[DELIVERY, NONE_PENDING]), ["not-pending"]);
    }

    #[test]
    fn nothing_is_lost_or_delivered_twice() {
        assert_eq!(around(&[DELIVERY, DELIVERY, PENDING]), ["twice"]);
        assert_eq!(around(&[r#"1 2 XADD 8 -> "2-0""#, DELIVERY, PENDING]), ["lost"]);
    }
}
