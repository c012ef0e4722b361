//! The list-append workload: pipelines of transactions that append to lists and read them (`oracle/appends.rs`).

use rand::RngExt;
use resp::Value;

use super::{Port, TransactionClient, misfit, multi, numbers, outcome_of, read_list};
use crate::client::{Command, command};
use crate::oracle::{Access, ListTransaction, Outcome, Span};
use crate::response::Response;
use crate::router::Router;

/// The arguments are pairs of a key and a value to append. An empty value reads the list. Returns all replies.
const SCRIPT: &str = "local r = {} for i = 1, #ARGV, 2 do r[#r + 1] = ARGV[i + 1] == '' \
    and redis.call('LRANGE', ARGV[i], 0, -1) or redis.call('RPUSH', ARGV[i], ARGV[i + 1]) end return r";
/// The clients take new lists after this many transactions, so that the reads stay short.
const TRANSACTIONS_PER_GENERATION: usize = 200;

type Accesses = Vec<(String, Access)>;

/// How a transaction is sent.
#[derive(Clone, Copy)]
enum Form {
    /// One command.
    Plain,
    /// MULTI. A command on other keys may follow the accesses.
    Multi,
    Script,
    /// MULTI with the first access as a command, and the others in a script.
    ScriptInMulti,
}

impl<R: Router> TransactionClient<R> {
    /// Sends some transactions in one write.
    pub(super) async fn use_lists(&mut self) -> Result<(), String> {
        let (mut commands, mut sent) = (Vec::new(), Vec::new());
        for _ in 0..[1, 1, 2, 5][self.random.random_range(0..4)] {
            let form = match self.random.random_range(0..if self.port == Port::Proxy { 8 } else { 16 }) {
                0..3 => Form::Multi,
                3 | 4 => Form::Script,
                5 => Form::ScriptInMulti,
                _ => Form::Plain,
            };
            let accesses = self.draw_accesses(form);
            commands.extend(self.encode(form, &accesses));
            sent.push((form, accesses, commands.len() - 1));
        }
        let response = self.send(&commands).await;
        sent.into_iter().try_for_each(|(form, accesses, position)| self.record(form, accesses, &response, position))
    }

    /// Reads all lists in one transaction.
    pub(super) async fn read_all_lists(&mut self) -> Result<(), String> {
        let keys = self.shared.oracle.borrow().appends.keys();
        let start = self.shared.oracle.borrow_mut().event();
        let replies = self.until_acknowledged(keys.iter().map(|key| read_list(key)).collect()).await;
        let mut accesses: Accesses = keys.into_iter().map(|key| (key, Access::Read(None))).collect();
        enter_replies(&mut accesses, &replies)?;
        let mut oracle = self.shared.oracle.borrow_mut();
        let span = Span { start, end: oracle.event() };
        oracle.appends.record(ListTransaction { client: self.number, span, outcome: Outcome::Done, accesses });
        Ok(())
    }

    fn draw_accesses(&mut self, form: Form) -> Accesses {
        let generation = self.shared.oracle.borrow().appends.count() / TRANSACTIONS_PER_GENERATION;
        let (keys, only_reads) = (self.keys(&format!("list{generation}")), self.one_in(4));
        let count = if matches!(form, Form::Plain) { 1 } else { self.random.random_range(2..=4) };
        let draw = |_| {
            let reads = only_reads || self.one_in(3);
            let access = if reads { Access::Read(None) } else { Access::Append(self.unique_value(), None) };
            (keys[self.random.random_range(0..keys.len())].clone(), access)
        };
        (0..count).map(draw).collect()
    }

    fn encode(&mut self, form: Form, accesses: &[(String, Access)]) -> Vec<Command> {
        match form {
            Form::Plain => vec![plain(&accesses[0])],
            Form::Multi => multi(accesses.iter().map(plain).chain(self.draw_other_command())),
            Form::Script => vec![self.as_script(accesses)],
            Form::ScriptInMulti => multi([plain(&accesses[0]), self.as_script(&accesses[1..])]),
        }
    }

    /// Sometimes draws a command that needs all keys, or one on a key with a short TTL.
    fn draw_other_command(&mut self) -> Option<Command> {
        let key = self.any_tag().key("short");
        match self.random.random_range(0..24) {
            0 => Some(command(["DBSIZE"])),
            1..5 => Some(command(["SET", &key, "1", "PX", &self.random.random_range(1..200).to_string()])),
            5..8 => Some(command(["INCR", &key])),
            _ => None,
        }
    }

    fn as_script(&mut self, accesses: &[(String, Access)]) -> Command {
        let value = |access: &Access| match access {
            Access::Append(value, _) => value.to_string(),
            Access::Read(_) => String::new(),
        };
        let keys: Vec<String> = accesses.iter().map(|(key, _)| key.clone()).collect();
        let arguments: Vec<String> = accesses.iter().flat_map(|(key, access)| [key.clone(), value(access)]).collect();
        let only_reads = accesses.iter().all(|(_, access)| matches!(access, Access::Read(_)));
        let name = if only_reads && self.one_in(2) { "EVAL_RO" } else { "EVAL" };
        self.script(name, SCRIPT, &keys, &arguments)
    }

    fn record(&self, form: Form, mut accesses: Accesses, response: &Response, position: usize) -> Result<(), String> {
        let outcome = outcome_of(response, position, false)?;
        if let Some(reply) = response.ok_reply(position) {
            let replies = match (form, reply.as_array()) {
                (Form::Plain, _) => vec![reply.clone()],
                (Form::Multi | Form::Script, Some(replies)) => replies.to_vec(),
                (Form::ScriptInMulti, Some([first, Value::Array(rest)])) => {
                    [std::slice::from_ref(first), rest].concat()
                }
                _ => return Err(misfit(reply)),
            };
            enter_replies(&mut accesses, &replies)?;
        }
        let transaction = ListTransaction { client: self.number, span: response.span, outcome, accesses };
        self.shared.oracle.borrow_mut().appends.record(transaction);
        Ok(())
    }
}

fn plain((key, access): &(String, Access)) -> Command {
    match access {
        Access::Append(value, _) => command(["RPUSH", key, &value.to_string()]),
        Access::Read(_) => read_list(key),
    }
}

/// Stores each reply in its access.
fn enter_replies(accesses: &mut Accesses, replies: &[Value]) -> Result<(), String> {
    if replies.len() < accesses.len() {
        return Err(format!("{accesses:?} got only the replies {replies:?}"));
    }
    for ((_, access), reply) in accesses.iter_mut().zip(replies) {
        match access {
            Access::Read(read) => *read = Some(numbers(reply)?),
            Access::Append(_, length) => {
                let replied = reply.as_integer().and_then(|length| usize::try_from(length).ok());
                *length = Some(replied.ok_or_else(|| misfit(reply))?);
            }
        }
    }
    Ok(())
}
