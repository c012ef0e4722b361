//! Executes the work of an attempt: one command, or the commands of a MULTI.

use bytes::Bytes;
use commands::{Flags, Handler, ScriptCommand, SessionCommand};
use resp::{ArgumentRanges, parse_stored};
use shard::{Operation, ScriptResult};

use super::attempt::Attempt;
use super::command::{Command, each_command, encode};
use super::script::{self, Scripts};
use super::strategy::{execute_on_data, only_shard};
use super::{Stop, TOO_MANY_REPLY_BYTES, Work, script_cache, streams};

/// An attempt, with what its scripts need.
pub(super) struct Executor<'t, 'a> {
    pub(super) attempt: Attempt<'t, 'a>,
    pub(super) scripts: &'t mut Scripts,
    /// The results of the scripts that have run.
    pub(super) results: Vec<ScriptResult>,
}

impl Executor<'_, '_> {
    /// Runs the client's work. Returns the reply, and for a blocking XREAD the command to repeat if the reply is null.
    pub(super) async fn run(
        &mut self,
        work: &Work<'_>,
        template: &Operation,
        reserves: bool,
    ) -> Result<(Bytes, Option<Bytes>), Stop> {
        if reserves {
            self.attempt.reserve().await?;
        }
        if self.attempt.used.is_all {
            self.attempt.open_all_keys().await?;
        }
        match work {
            Work::Multi(raw, _) => Ok((self.run_multi(raw.clone(), template.clone()).await?, None)),
            Work::Command(raw) => {
                let sent = Operation { raw: raw.clone(), ..template.clone() };
                let fixed = streams::with_last_ids(&mut self.attempt, &sent).await?;
                Ok((self.execute(fixed.as_ref().unwrap_or(&sent)).await?, fixed.map(|fixed| fixed.raw)))
            }
        }
    }

    /// Runs the commands from MULTI to EXEC. Consecutive commands that each stay on one shard are sent together.
    async fn run_multi(&mut self, raw: Bytes, mut template: Operation) -> Result<Bytes, Stop> {
        let (mut replies, mut pending, mut ranges) = (Vec::new(), Vec::new(), ArgumentRanges::default());
        let mut reply_bytes = 0;
        for raw in each_command(raw) {
            let operation = Operation { raw, ..template.clone() };
            let arguments = parse_stored(&operation.raw, &mut ranges).expect("just parsed");
            let spec = commands::resolve(arguments).expect("a queued command was resolved before");
            let shard = match spec.handler {
                Handler::Session(SessionCommand::Select) => {
                    let number = arguments.get(1).and_then(keyspace::parse_integer);
                    template.database = number.and_then(|number| number.try_into().ok()).expect("the proxy wrote it");
                    continue;
                }
                Handler::Session(_) => continue,
                Handler::Script(command) if !command.is_run() => {
                    replies.extend(self.attempt.run(std::mem::take(&mut pending)).await?);
                    let memory_bytes_max = self.attempt.sender.node.control.home().shard.script_memory_bytes();
                    self.scripts.cache_changes.add(replies.len(), command, arguments, memory_bytes_max);
                    // The real reply replaces this one after the commit.
                    replies.push(encode(&template, resp::Reply::ok));
                    continue;
                }
                Handler::Script(_) => None,
                _ => only_shard(&self.attempt, Command { operation: &operation, spec, arguments })?,
            };
            if let Some(shard) = shard {
                self.attempt.adds_data |= spec.flags.contains(Flags::DENYOOM);
                pending.push((shard, operation));
            } else {
                let counted = replies.len();
                replies.extend(self.attempt.run(std::mem::take(&mut pending)).await?);
                replies.push(self.execute(&operation).await?);
                reply_bytes += replies[counted..].iter().map(Bytes::len).sum::<usize>();
                if reply_bytes > shard::COMMAND_BYTES_MAX {
                    return Err(Stop::refused(TOO_MANY_REPLY_BYTES));
                }
            }
        }
        replies.extend(self.attempt.run(pending).await?);
        if replies.iter().map(Bytes::len).sum::<usize>() > shard::COMMAND_BYTES_MAX {
            return Err(Stop::refused(TOO_MANY_REPLY_BYTES));
        }
        Ok(encode(&template, |reply| {
            reply.array(replies.len());
            replies.iter().for_each(|one| reply.raw(one));
        }))
    }

    /// Runs a command on data, or a command that runs or manages scripts.
    async fn execute(&mut self, operation: &Operation) -> Result<Bytes, Stop> {
        let mut ranges = ArgumentRanges::default();
        let arguments = parse_stored(&operation.raw, &mut ranges).expect("it was a command that decoded");
        let spec = commands::resolve(arguments).expect("it was resolved before");
        match spec.handler {
            Handler::Script(ScriptCommand::Run(run)) => {
                script::run(
                    &mut self.attempt,
                    self.scripts,
                    &mut self.results,
                    run,
                    Command { operation, spec, arguments },
                )
                .await
            }
            Handler::Script(_) => script_cache::run_everywhere(&mut self.attempt, &operation.raw).await,
            _ => execute_on_data(&mut self.attempt, Command { operation, spec, arguments }).await,
        }
    }
}
