//! Transactions on keys that are about to expire. A transaction may find such a key alive or expired, but its writes must
//! apply to what it has found.

use rand::RngExt;
use resp::Value;

use super::{TransactionClient, misfit, multi, outcome_of, with_words};
use crate::client::command;
use crate::oracle::Outcome;
use crate::router::Router;

impl<R: Router> TransactionClient<R> {
    /// Sets two new keys with short TTLs. Then one transaction appends to both and removes their TTLs.
    pub(super) async fn use_expiring_keys(&mut self) -> Result<(), String> {
        let name = format!("expiring{}", self.unique_value());
        let keys = self.two_keys(&name);
        let mut set = |key: &String| command(["SET", key, "old", "PX", &self.random.random_range(1..200).to_string()]);
        let sets = [set(&keys[0]), set(&keys[1])];
        let response = self.send(&sets).await;
        if (0..sets.len()).any(|position| response.outcome(position) != Outcome::Done) {
            return Ok(());
        }
        let read = with_words(command(["MGET"]), &keys);
        let writes = keys.iter().flat_map(|key| [command(["APPEND", key, "new"]), command(["PERSIST", key])]);
        let commands = multi(writes.chain([read.clone()]));
        let response = self.send(&commands).await;
        outcome_of(&response, commands.len() - 1, false)?;
        let Some(reply) = response.ok_reply(commands.len() - 1) else { return Ok(()) };
        let written = reply.as_array().and_then(<[Value]>::last).ok_or_else(|| misfit(reply))?;
        match self.send(&[read, with_words(command(["DEL"]), &keys)]).await.ok_reply(0) {
            Some(stored) if stored != written => Err(format!(
                "a transaction has left {keys:?} as {:?}, but they are {:?}",
                texts(written),
                texts(stored)
            )),
            _ => Ok(()),
        }
    }
}

fn texts(reply: &Value) -> Vec<Option<String>> {
    let text = |value: &Value| value.as_bytes().map(|bytes| bytes.escape_ascii().to_string());
    reply.as_array().unwrap_or_default().iter().map(text).collect()
}
