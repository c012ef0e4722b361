//! Reads from replicas: clients append to lists on the master, and read them on a replica after `READONLY`.
//!
//! A replica may lag. But its list must be a prefix of the master's final list, so it never shows a write that is
//! rolled back. When the faults are over, it must catch up.

use super::{Workload, current_key};
use crate::check::once::Puts;
use crate::check::order::Seen;
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, numbers};

/// The workload `replica-reads`: a replica must show a prefix of the master's data.
pub(crate) struct ReplicaReads;

impl Workload for ReplicaReads {
    fn name(&self) -> &'static str {
        "replica-reads"
    }

    fn reads_backups(&self) -> bool {
        false
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, element) = (current_key(client, tag), client.unique_value());
        if client.random.below(2) == 0 {
            client.run(&key, &["RPUSH", &element]);
        } else {
            read_replica(client, &key);
        }
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        let copy = read_replica(client, key);
        let list = client.run(key, &["LRANGE", "0", "-1"]).outcome.reply().map(numbers);
        copy.zip(list).is_some_and(|(copy, list)| copy.len() >= list.len())
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        Checked::each_key(history, check)
    }
}

fn read_replica(client: &mut Client, key: &str) -> Option<Vec<i64>> {
    let sent = client.now();
    let answer = client.ask_replica(key, &["LRANGE", key, "0", "-1"])?;
    client.record(key, &["REPLICA-LRANGE"], sent, &answer);
    answer.outcome.reply().map(numbers)
}

fn check(operations: &[&Operation], checked: &mut Checked) {
    let puts = Puts::named("RPUSH", operations);
    let lists = |name: &'static str| {
        let reads = operations.iter().filter(move |operation| operation.is(name));
        reads.filter_map(|&read| Some((read, numbers(read.reply()?))))
    };
    let Some((last, list)) = lists("LRANGE").next_back() else { return };
    puts.check_all(last, &list, checked);
    for (read, copy) in lists("REPLICA-LRANGE").filter(|(read, _)| read.done < last.sent) {
        if list.starts_with(&copy) {
            puts.check_found(&copy.iter().map(|&element| (read, element)).collect::<Vec<Seen<'_>>>(), checked);
        } else {
            checked.add("dirty-read", "A replica showed what the master does not have.".to_owned(), &[read, last]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    #[test]
    fn a_replica_may_be_behind_but_not_elsewhere() {
        let with = |copy: &str, list: &str| {
            let reads = [format!("4 5 REPLICA-LRANGE -> {copy}"), format!("6 7 LRANGE -> {list}")];
            kinds(&ReplicaReads, &["0 1 RPUSH 1 -> 1", "2 3 RPUSH 2 -> unknown", &reads[0], &reads[1]])
        };
        assert!(with("[]", "[1, 2]").is_empty());
        assert_eq!(with("[1, 2]", "[1]"), ["dirty-read"]);
        assert_eq!(with("[2]", "[1, 2]"), ["dirty-read"]);
        assert_eq!(with("[]", "[2]"), ["lost"]);
    }
}
