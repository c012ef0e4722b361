//! Sets that only grow. A read must have every member that was acknowledged or read before, and nothing that was
//! refused.

use super::{Workload, current_key, maybe_earlier_key};
use crate::check::once::Puts;
use crate::check::order::{Seen, going_back};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, numbers};

/// The workload `set`: no added member may be lost.
pub(crate) struct Set;

impl Workload for Set {
    fn name(&self) -> &'static str {
        "set"
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, member) = (current_key(client, tag), client.unique_value());
        match maybe_key_to_read(client, tag) {
            Some(read) => client.run(&read, &["SMEMBERS"]),
            None => client.run(&key, &["SADD", &member]),
        };
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        client.run(key, &["SMEMBERS"]).is_reply()
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        Checked::each_key(history, |operations, checked| {
            let puts = Puts::named("SADD", operations);
            let mut sizes: Vec<Seen<'_>> = Vec::new();
            for &read in operations.iter().filter(|operation| operation.is("SMEMBERS")) {
                let Some(members) = read.reply().map(numbers) else { continue };
                puts.check_all(read, &members, checked);
                sizes.push((read, members.len() as i64));
            }
            for ((earlier, _), (later, _)) in going_back(&sizes) {
                checked.add("went-back", "The set has become smaller.".to_owned(), &[earlier, later]);
            }
        })
    }
}

/// Decides whether a turn reads, and which set.
pub(super) fn maybe_key_to_read(client: &mut Client, tag: &str) -> Option<String> {
    maybe_earlier_key(client, tag).or_else(|| (client.random.below(4) == 0).then(|| current_key(client, tag)))
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    #[test]
    fn a_member_that_was_acknowledged_or_seen_stays() {
        assert!(kinds(&Set, &["0 1 SADD 1 -> unknown", "2 3 SMEMBERS -> []", "4 5 SMEMBERS -> [1]"]).is_empty());
        assert_eq!(kinds(&Set, &["0 1 SADD 1 -> unknown", "2 3 SMEMBERS -> [1]", "4 5 SMEMBERS -> []"]), ["went-back"]);
        assert_eq!(kinds(&Set, &["0 1 SADD 1 -> 1", "2 3 SMEMBERS -> []"]), ["lost"]);
    }
}
