//! The bank workload: transfers in every kind of transaction, and reads of all balances (`oracle/ledger.rs`).

use rand::RngExt;
use resp::Value;

use super::{TransactionClient, all_numbers, misfit, multi, outcome_of, read_list, with_words};
use crate::client::{Command, command};
use crate::oracle::{Outcome, Transfer};
use crate::router::Router;

const ACCOUNT: &str = "account";
/// The arguments are pairs of an account and an amount to add. The script reads and writes in separate commands.
const ADD: &str = "for i = 1, #ARGV, 2 do \
    redis.call('SET', ARGV[i], (redis.call('GET', ARGV[i]) or 0) + ARGV[i + 1]) end return 1";
/// The arguments are two accounts, the amount, a ledger and the id of the transfer.
const TRANSFER: &str = "local a, b = redis.call('GET', ARGV[1]) or 0, redis.call('GET', ARGV[2]) or 0 \
    redis.call('MSET', ARGV[1], a - ARGV[3], ARGV[2], b + ARGV[3]) return redis.call('RPUSH', ARGV[4], ARGV[5])";
/// Returns the values of the keys in its arguments.
const READ: &str = "local r = {} for i, key in ipairs(ARGV) do r[i] = redis.call('GET', key) end return r";

impl<R: Router> TransactionClient<R> {
    pub(super) async fn use_bank(&mut self) -> Result<(), String> {
        if self.tags.len() == self.shared.tags.len() && self.one_in(3) {
            return self.read_total().await;
        }
        let accounts = self.two_keys(ACCOUNT);
        self.transfer(accounts).await
    }

    /// Transfers money between two accounts with different hash tags, which depend only on `round`.
    pub(super) async fn transfer_in_round(&mut self, round: usize) -> Result<(), String> {
        let accounts = self.keys(ACCOUNT);
        self.transfer([round, round + 2].map(|index| accounts[index % accounts.len()].clone())).await
    }

    async fn transfer(&mut self, [from, to]: [String; 2]) -> Result<(), String> {
        let transfer = Transfer { id: self.unique_value(), from, to, amount: self.random.random_range(1..1000) };
        let outcome = if self.one_in(4) {
            self.transfer_after_watch(&transfer).await?
        } else {
            let commands = self.encode_transfer(&transfer);
            outcome_of(&self.send(&commands).await, commands.len() - 1, false)?
        };
        self.shared.oracle.borrow_mut().ledger.record(transfer, outcome);
        Ok(())
    }

    /// Reads the balances and the ledgers in one transaction, and compares them with the transfers that were sent.
    pub(super) async fn audit_bank(&mut self) -> Result<(), String> {
        let accounts = self.keys(ACCOUNT);
        let mut reads = vec![with_words(command(["MGET"]), &accounts)];
        reads.extend(accounts.iter().map(|account| read_list(&ledger_of(account))));
        let replies = self.until_acknowledged(reads).await;
        let balances = accounts.into_iter().zip(balances(&replies[0])?).collect();
        self.shared.oracle.borrow().ledger.audit(&all_numbers(&replies[1..])?, balances)
    }

    async fn read_total(&mut self) -> Result<(), String> {
        let accounts = self.keys(ACCOUNT);
        let commands = match self.random.random_range(0..5) {
            0 => multi(accounts.iter().map(|account| command(["GET", account]))),
            1 => vec![self.script("EVAL", READ, &accounts, &accounts)],
            2 => vec![self.script("EVAL_RO", READ, &accounts, &accounts)],
            _ => vec![with_words(command(["MGET"]), &accounts)],
        };
        let response = self.send(&commands).await;
        let Some(reply) = response.ok_reply(commands.len() - 1) else { return Ok(()) };
        self.shared.oracle.borrow_mut().ledger.check_total(&balances(reply)?)
    }

    fn encode_transfer(&mut self, transfer: &Transfer) -> Vec<Command> {
        let Transfer { id, from, to, amount } = transfer.clone();
        let (amount, ledger) = (amount.to_string(), ledger_of(&from));
        let debit = command(["DECRBY", &from, &amount]);
        match self.random.random_range(0..4) {
            0 => multi([debit, command(["INCRBY", &to, &amount]), enter(transfer)]),
            1 => {
                let arguments = [to, amount];
                multi([debit, self.script("EVAL", ADD, &arguments[..1], &arguments), enter(transfer)])
            }
            _ => {
                let keys = [from.clone(), to.clone(), ledger.clone()];
                vec![self.script("EVAL", TRANSFER, &keys, &[from, to, amount, ledger, id.to_string()])]
            }
        }
    }

    /// Reads both balances after WATCH, and overwrites them.
    async fn transfer_after_watch(&mut self, transfer: &Transfer) -> Result<Outcome, String> {
        let Transfer { from, to, amount, .. } = transfer;
        let watched = self.send(&[command(["WATCH", from, to]), command(["MGET", from, to])]).await;
        if !self.router.is_connected() {
            return Ok(Outcome::Refused);
        }
        let Some(reply) = watched.ok_reply(1).filter(|_| watched.ok_reply(0).is_some()) else {
            self.send_again(&[command(["UNWATCH"])]).await;
            return Ok(Outcome::Refused);
        };
        let [of_from, of_to] = balances(reply)?[..] else { return Err(misfit(reply)) };
        let write = command(["MSET", from, &(of_from - amount).to_string(), to, &(of_to + amount).to_string()]);
        let commands = multi([write, enter(transfer)]);
        outcome_of(&self.send_again(&commands).await, commands.len() - 1, true)
    }
}

/// The key of the list with the transfers from this account.
fn ledger_of(account: &str) -> String {
    format!("{account}:ledger")
}

fn enter(transfer: &Transfer) -> Command {
    command(["RPUSH", &ledger_of(&transfer.from), &transfer.id.to_string()])
}

/// Parses an array of balances. A missing account has 0.
fn balances(reply: &Value) -> Result<Vec<i64>, String> {
    let balance = |value: &Value| match value.as_bytes() {
        Some(text) => std::str::from_utf8(text).ok()?.parse().ok(),
        None => value.is_null().then_some(0),
    };
    reply.as_array().and_then(|values| values.iter().map(balance).collect()).ok_or_else(|| misfit(reply))
}
