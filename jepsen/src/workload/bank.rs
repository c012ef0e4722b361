//! A bank: clients move money between four accounts, by a script or by `WATCH` and `EXEC`.
//!
//! Accounts begin at 0 and have an overdraft limit. In every read they must add up to 0, and none may be below the
//! limit.

use super::{Workload, lasting_key, member_key};
use crate::check::{Checked, WrongClocks};
use crate::client::Client;
use crate::history::{Operation, number, numbers};

const ACCOUNTS: u64 = 4;
/// The lowest balance.
const LIMIT: i64 = -100;
const AMOUNT_MAX: u64 = 60;

const TRANSFER: &str = "if (redis.call('GET', KEYS[1]) or 0) - ARGV[1] < tonumber(ARGV[2]) then return false end \
                        redis.call('DECRBY', KEYS[1], ARGV[1]) \
                        return redis.call('INCRBY', KEYS[2], ARGV[1])";

/// The workload `bank`: transfers that must preserve the total.
pub(crate) struct Bank;

impl Workload for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    fn turn(&self, client: &mut Client, tag: &str) {
        let bank = lasting_key(client, tag);
        let from = client.random.below(ACCOUNTS);
        let to = (from + client.random.between(1, ACCOUNTS - 1)) % ACCOUNTS;
        let amount = client.random.between(1, AMOUNT_MAX).cast_signed();
        let shown = ["TRANSFER", &from.to_string(), &to.to_string(), &amount.to_string()];
        let (from, to) = (member_key(client, &bank, from as usize), member_key(client, &bank, to as usize));
        match client.random.below(3) {
            0 => {
                self.read_last(client, &bank);
            }
            1 => {
                client.run_as(&bank, &shown, &["EVAL", TRANSFER, "2", &from, &to, shown[3], &LIMIT.to_string()]);
            }
            _ => {
                let watching = client.ask(&bank, &["WATCH", &from, &to]);
                let read = client.ask(&bank, &["MGET", &from, &to]);
                let balance = |at: usize| read.outcome.reply().and_then(|both| number(&both[at])).unwrap_or(0);
                let (left, right) = (balance(0) - amount, balance(1).saturating_add(amount));
                if !read.follows(&watching) || left < LIMIT {
                    client.close(&watching);
                    return;
                }
                let (sent, left, right) = (client.now(), left.to_string(), right.to_string());
                let answer = client.exec_watched(&read, &[vec!["SET", &from, &left], vec!["SET", &to, &right]]);
                client.record(&bank, &shown, sent, &answer);
            }
        }
    }

    fn read_last(&self, client: &mut Client, bank: &str) -> bool {
        let accounts: Vec<String> = (0..ACCOUNTS).map(|account| member_key(client, bank, account as usize)).collect();
        let command: Vec<&str> = std::iter::once("MGET").chain(accounts.iter().map(String::as_str)).collect();
        client.run_as(bank, &["MGET"], &command).is_reply()
    }

    fn check(&self, history: &[&Operation], _: &WrongClocks) -> Checked {
        let mut checked = Checked::default();
        for &read in history.iter().filter(|operation| operation.is("MGET")) {
            let Some(balances) = read.reply().map(numbers) else { continue };
            let total: i128 = balances.iter().copied().map(i128::from).sum();
            if total != 0 {
                checked.add("wrong-total", format!("The accounts add up to {total}, not to 0."), &[read]);
            }
            if balances.iter().any(|&balance| balance < LIMIT) {
                checked.add("overdrawn", format!("An account is below {LIMIT}."), &[read]);
            }
        }
        checked
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds;
    use super::*;

    #[test]
    fn money_neither_appears_nor_exceeds_the_limit() {
        assert!(kinds(&Bank, &["0 1 MGET -> [-100, 60, null, 40]", "2 3 MGET -> unknown"]).is_empty());
        assert_eq!(kinds(&Bank, &["0 1 MGET -> [-100, 60, null, null]"]), ["wrong-total"]);
        assert_eq!(kinds(&Bank, &["0 1 MGET -> [-101, 61, null, 40]"]), ["overdrawn"]);
    }
}
