//! JSON documents that gain members. The history records them as sets, and the checker is that of `set`.

use super::set::{Set, maybe_key_to_read};
use super::{Workload, current_key};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::Operation;

/// The workload `json`.
pub(crate) struct Json;

impl Workload for Json {
    fn name(&self) -> &'static str {
        "json"
    }

    fn needs_cairn(&self) -> bool {
        true
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let (key, value) = (current_key(client, tag), client.unique_value());
        if let Some(read) = maybe_key_to_read(client, tag) {
            self.read_last(client, &read);
            return;
        }
        client.run_as(&key, &["SADD", &value], &["JSON.MERGE", &key, "$", &format!(r#"{{"{value}":[true]}}"#)]);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        client.run_as(key, &["SMEMBERS"], &["JSON.OBJKEYS", key]).is_reply()
    }

    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked {
        Set.check(history, clocks)
    }
}
