//! Transactions that append to lists and read whole lists. They must be strictly serializable.

use super::Workload;
use super::transaction::Commands;
use crate::check::{Checked, WrongClocks, list_append};
use crate::client::Client;
use crate::edn;
use crate::history::Operation;

const COMMANDS: Commands = Commands { read: "LRANGE 0 -1", write: "RPUSH ?" };

/// The workload `list-append`: transactions on lists.
pub(crate) struct ListAppend;

impl Workload for ListAppend {
    fn name(&self) -> &'static str {
        "list-append"
    }

    fn orders_across_keys(&self) -> bool {
        true
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        COMMANDS.turn(client, tag);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        COMMANDS.read_all(client, key)
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        list_append::check(history)
    }

    fn edn(&self, history: &[&Operation]) -> Vec<edn::File> {
        vec![("list-append.edn".to_owned(), edn::list_append(history))]
    }
}
