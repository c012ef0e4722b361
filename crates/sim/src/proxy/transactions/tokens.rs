//! Single commands with keys on several shards. Tokens are pushed into queues, moved and popped (`oracle/tokens.rs`).
//! The *baton* is one key that clients rename, so exactly one of its names exists at any time.

use rand::RngExt;
use resp::Value;

use super::{TransactionClient, all_numbers, misfit, read_list, with_words};
use crate::client::{Command, command};
use crate::oracle::Outcome;
use crate::response::number;
use crate::router::Router;

/// The reply to RENAME after another client has renamed the baton.
pub(super) const NO_SUCH_KEY: &str = "ERR no such key";
const QUEUE: &str = "queue";
const BATON: &str = "baton";
/// The timeout of blocking commands, in seconds.
const BLOCK_FOR: &str = "0.15";

impl<R: Router> TransactionClient<R> {
    pub(super) async fn use_tokens(&mut self) -> Result<(), String> {
        let [one, other] = self.two_keys(QUEUE);
        let moves = match self.random.random_range(0..12) {
            0..4 => {
                let token = self.unique_value();
                let outcome = self.send(&[command(["LPUSH", &one, &token.to_string()])]).await.outcome(0);
                self.shared.oracle.borrow_mut().tokens.pushed(token, outcome);
                return Ok(());
            }
            4..7 => return self.pop(command(["BRPOP", &one, &other, BLOCK_FOR])).await,
            7 | 8 => command(["LMOVE", &one, &other, "RIGHT", "LEFT"]),
            9 => command(["BLMOVE", &one, &other, "LEFT", "LEFT", BLOCK_FOR]),
            _ => return self.pass_baton().await,
        };
        // A move changes no count, whatever its outcome.
        self.send(&[moves]).await.outcome(0);
        Ok(())
    }

    pub(super) async fn create_baton(&mut self) {
        self.until_acknowledged(vec![command(["SET", &self.keys(BATON)[0], "1"])]).await;
    }

    /// Reads all queues and all names of the baton in one transaction, and checks them.
    pub(super) async fn audit_tokens(&mut self) -> Result<(), String> {
        let mut reads = vec![with_words(command(["MGET"]), &self.keys(BATON))];
        reads.extend(self.keys(QUEUE).iter().map(|queue| read_list(queue)));
        let replies = self.until_acknowledged(reads).await;
        self.find_baton(&replies[0])?;
        self.shared.oracle.borrow().tokens.audit(&all_numbers(&replies[1..])?)
    }

    async fn pop(&mut self, pop: Command) -> Result<(), String> {
        let response = self.send(&[pop]).await;
        let tokens = &mut self.shared.oracle.borrow_mut().tokens;
        if let Some(reply) = response.ok_reply(0).filter(|reply| !reply.is_null()) {
            tokens.popped(reply.as_array().and_then(|pair| number(pair.get(1)?)).ok_or_else(|| misfit(reply))?);
        } else if response.outcome(0) == Outcome::Unknown {
            tokens.popped_perhaps();
        }
        Ok(())
    }

    async fn pass_baton(&mut self) -> Result<(), String> {
        let names = self.keys(BATON);
        let response = self.send(&[with_words(command(["MGET"]), &names)]).await;
        let Some(reply) = response.ok_reply(0) else { return Ok(()) };
        if let Some(position) = self.find_baton(reply)? {
            let target = &names[self.random.random_range(0..names.len())];
            self.send(&[command(["RENAME", &names[position], target])]).await;
        }
        Ok(())
    }

    /// Finds the baton in the reply to an MGET of its names. It may be missing only if the MGET has left out some names.
    fn find_baton(&self, reply: &Value) -> Result<Option<usize>, String> {
        let values = reply.as_array().ok_or_else(|| misfit(reply))?;
        let found: Vec<usize> = (0..values.len()).filter(|position| !values[*position].is_null()).collect();
        match found[..] {
            [position] => Ok(Some(position)),
            [] if self.tags.len() < self.shared.tags.len() => Ok(None),
            _ => Err(format!("the key that clients rename exists {} times", found.len())),
        }
    }
}
