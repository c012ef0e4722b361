//! Queues: clients push to a list, and wait for elements with `BLPOP`.
//!
//! Every acknowledged element must come out once, in the order of the pushes, or still be there at the end. Each pop
//! without a reply may have taken one element.

use super::{Workload, current_key};
use crate::check::once::Puts;
use crate::check::order::Seen;
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, number, numbers};

/// How long a pop waits, in seconds.
const WAIT: &str = "0.3";

/// The workload `queue`: every element must be popped once, in order.
pub(crate) struct Queue;

impl Workload for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn reads_backups(&self) -> bool {
        false
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, element) = (current_key(client, tag), client.unique_value());
        match client.random.below(2) {
            0 => client.run(&key, &["RPUSH", &element]),
            _ => client.run(&key, &["BLPOP", WAIT]),
        };
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        client.run(key, &["LRANGE", "0", "-1"]).is_reply()
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        Checked::each_key(history, check)
    }
}

fn check(operations: &[&Operation], checked: &mut Checked) {
    let puts = Puts::named("RPUSH", operations);
    let pops = operations.iter().copied().filter(|operation| operation.is("BLPOP"));
    let mut found: Vec<Seen<'_>> = pops.clone().filter_map(|pop| Some((pop, number(&pop.reply()?[1])?))).collect();
    if let Some(&last) = operations.iter().rfind(|operation| operation.is("LRANGE") && operation.is_acknowledged()) {
        found.extend(last.reply().into_iter().flat_map(numbers).map(|element| (last, element)));
        let unknown = pops.filter(|pop| !pop.is_acknowledged() && !pop.is_refused()).count();
        for (push, element) in puts.missing(&found, last).into_iter().skip(unknown) {
            let text = format!("{element} never came out, and the {unknown} pops without a reply do not explain that.");
            checked.add("lost", text, &[push, last]);
        }
    }
    puts.check_found(&found, checked);
    let passages: Vec<(&Operation, &Operation)> =
        found.iter().filter_map(|&(pop, element)| Some((puts.of(element)?, pop))).collect();
    for &(push, pop) in passages.iter().filter(|(push, _)| push.is_acknowledged()) {
        let overtaker = passages.iter().find(|(later, its_pop)| push.done < later.sent && its_pop.done < pop.sent);
        if let Some(&(later, its_pop)) = overtaker {
            checked.add(
                "out-of-order",
                "An element has overtaken an older one.".to_owned(),
                &[push, later, its_pop, pop],
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    fn after_two_pushes(rest: &[&str]) -> Vec<&'static str> {
        kinds(&Queue, &[&["0 1 RPUSH 1 -> 1", "2 3 RPUSH 2 -> 2"], rest].concat())
    }

    #[test]
    fn a_pop_without_a_reply_explains_one_missing_element() {
        assert!(after_two_pushes(&["4 5 BLPOP -> unknown", "6 7 LRANGE -> [2]"]).is_empty());
        assert_eq!(after_two_pushes(&["4 5 BLPOP -> unknown", "6 7 LRANGE -> []"]), ["lost"]);
        assert_eq!(after_two_pushes(&["4 5 BLPOP -> refused", "6 7 LRANGE -> [2]"]), ["lost"]);
    }

    #[test]
    fn elements_come_out_once_and_in_order() {
        assert!(after_two_pushes(&["4 5 BLPOP -> [0, 1]", "6 7 LRANGE -> [2]"]).is_empty());
        assert_eq!(after_two_pushes(&["4 5 BLPOP -> [0, 1]", "6 7 LRANGE -> [1, 2]"]), ["twice"]);
        assert_eq!(after_two_pushes(&["4 5 BLPOP -> [0, 2]", "6 7 LRANGE -> [1]"]), ["out-of-order"]);
    }
}
