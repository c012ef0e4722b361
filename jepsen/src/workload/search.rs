//! Groups of JSON documents on all shards. A query for a group must find every acknowledged document, once. The history
//! records a group as a set, and the checker is that of `set`.

use serde_json::json;

use super::set::{Set, maybe_key_to_read};
use super::{Workload, current_key, spread_key};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, Outcome, elements};

const CREATE: &str = "FT.CREATE documents ON JSON PREFIX 1 search: SCHEMA $.group AS group TAG";

/// The workload `search`.
pub(crate) struct Search;

impl Workload for Search {
    fn name(&self) -> &'static str {
        "search"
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
        let (document, sent) = (spread_key(&key, value.parse().expect("it is a number")), client.now());
        let answer = client.ask(&document, &["JSON.SET", &document, "$", &json!({"group": group(&key)}).to_string()]);
        client.record(&key, &["SADD", &value], sent, &answer);
    }

    fn read_last(&self, client: &mut Client, key: &str) -> bool {
        let (query, sent) = (format!("@group:{{{}}}", group(key)), client.now());
        let mut answer = client.ask(key, &["FT.SEARCH", "documents", &query, "NOCONTENT", "LIMIT", "0", "10000"]);
        if let Outcome::Reply(found) = &mut answer.outcome {
            // The count comes first, and the name of a document ends with its value.
            *found = elements(found)
                .iter()
                .skip(1)
                .map(|name| name.as_str().and_then(|name| name.rsplit(':').next()))
                .collect();
        }
        client.record(key, &["SMEMBERS"], sent, &answer);
        if matches!(&answer.outcome, Outcome::Refused(why) if why.contains("Index not found")) {
            client.ask(key, &CREATE.split(' ').collect::<Vec<_>>());
        }
        answer.is_reply()
    }

    fn check(&self, history: &[&Operation], clocks: &WrongClocks) -> Checked {
        Set.check(history, clocks)
    }
}

/// A tag that needs no escapes in a query.
fn group(key: &str) -> String {
    key.replace([':', '{', '}'], "")
}
