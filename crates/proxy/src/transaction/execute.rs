//! Executes the work of an attempt: one command, the commands of a MULTI, or the members of a group.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use commands::{Flags, Handler, ScriptCommand, SessionCommand};
use raft::Clock;
use resp::{ArgumentRanges, parse_stored};
use shard::{CrossShardKeys, Operation, ScriptResult};
use topology::ShardId;

use super::attempt::Attempt;
use super::command::{Command, encode};
use super::script::{self, Scripts};
use super::strategy::{execute_on_data, only_shard};
use super::{Stop, TOO_MANY_REPLY_BYTES, Work, hash_tags, script_cache, streams, waiters};
use crate::encoded::each_command;
use crate::group::{Handovers, Member};

/// A group takes no further member after this time, or with replies of this size.
const GROUP_TIME_MAX: Duration = Duration::from_millis(50);
const GROUP_REPLY_BYTES_MAX: usize = 1 << 20;
/// How much of a key the search for hot keys examines.
const KEY_BYTES_MAX: usize = 256;

/// What an attempt has run. It is reported once the attempt has taken effect.
#[derive(Default)]
pub(crate) struct Executed {
    pub(crate) commands: Vec<ClientCommand>,
    /// The client and the result of each script.
    pub(crate) scripts: Vec<(u64, ScriptResult)>,
    /// While hot keys are tracked: the keys of each client that has used several shards.
    pub(crate) crossings: Vec<CrossShardKeys>,
}

/// A command of a client, for the statistics.
pub(crate) struct ClientCommand {
    pub(crate) client: u64,
    pub(crate) raw: Bytes,
    pub(crate) reply: Bytes,
    /// How long it has run, with its round trips. Commands that are sent together share the time.
    pub(crate) nanoseconds: u64,
}

/// An attempt, with what its scripts need.
pub(super) struct Executor<'t, 'a> {
    pub(super) attempt: Attempt<'t, 'a>,
    pub(super) scripts: &'t mut Scripts,
    pub(super) executed: Executed,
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
        let sent = |raw: &Bytes| Operation { raw: raw.clone(), ..template.clone() };
        let result = match work {
            Work::Multi(raw, _) => self.run_for_client(&sent(raw), true).await?,
            Work::Command(raw) => self.run_for_client(&sent(raw), false).await?,
            Work::Group(members) => (self.run_group(members).await?, None),
        };
        self.attempt.flush().await?;
        Ok(result)
    }

    async fn run_for_client(&mut self, sent: &Operation, is_multi: bool) -> Result<(Bytes, Option<Bytes>), Stop> {
        self.attempt.sampled_keys = self.attempt.sender.node.stats.hot_keys.is_active().then(BTreeSet::new);
        let result = if is_multi {
            (self.run_multi(sent.raw.clone(), sent.clone()).await?, None)
        } else {
            let fixed = streams::with_last_ids(&mut self.attempt, sent).await?;
            (self.execute(fixed.as_ref().unwrap_or(sent)).await?, fixed.map(|fixed| fixed.raw))
        };
        let sampled = self.attempt.sampled_keys.take().unwrap_or_default();
        let keys: Vec<&[u8]> = sampled.iter().map(|key| &key[..key.len().min(KEY_BYTES_MAX)]).collect();
        let shards = sampled.iter().map(|key| self.attempt.shard_of(key)).collect::<Result<BTreeSet<_>, _>>()?;
        if shards.len() > 1 {
            self.executed.crossings.push(hash_tags::describe(&keys));
        }
        Ok(result)
    }

    /// Runs the first members of a group, and returns the sequence of their replies.
    async fn run_group(&mut self, members: &[Member]) -> Result<Bytes, Stop> {
        let mut replies = Vec::new();
        let mut needs_memory = false;
        self.attempt.handovers = Some(Handovers::default());
        for member in members {
            self.scripts.client = member.client;
            self.scripts.caller = member.caller.clone();
            // One member's exemption from `maxmemory` does not extend to the others.
            self.attempt.checks_memory = true;
            self.attempt.adds_data = false;
            replies.extend_from_slice(&self.run_for_client(&member.operation, member.is_multi).await?.0);
            needs_memory |= self.attempt.checks_memory && self.attempt.adds_data;
            self.attempt.handovers.iter_mut().for_each(Handovers::end_member);
            if self.attempt.run_time() > GROUP_TIME_MAX || replies.len() > GROUP_REPLY_BYTES_MAX {
                break;
            }
        }
        self.attempt.checks_memory = needs_memory;
        self.attempt.adds_data = needs_memory;
        let contested = self.attempt.handovers.take().unwrap_or_default().contested;
        let waited = waiters::waited_keys(self.attempt.sender, Vec::from_iter(contested), Duration::ZERO).await?;
        if waited.is_empty() { Ok(replies.into()) } else { Err(Stop::BlockedClient) }
    }

    /// Runs commands that each stay on one shard.
    async fn run_together(&mut self, operations: Vec<(ShardId, Operation)>) -> Result<Vec<Bytes>, Stop> {
        let raws: Vec<Bytes> = operations.iter().map(|(_, operation)| operation.raw.clone()).collect();
        let began_ns = self.now_ns();
        let replies = self.attempt.run(operations).await?;
        let nanoseconds = self.now_ns().saturating_sub(began_ns) / raws.len().max(1) as u64;
        raws.into_iter().zip(&replies).for_each(|(raw, reply)| self.record(raw, reply.clone(), nanoseconds));
        Ok(replies)
    }

    fn now_ns(&self) -> u64 {
        self.attempt.sender.node.clock.monotonic_ns()
    }

    fn record(&mut self, raw: Bytes, reply: Bytes, nanoseconds: u64) {
        self.executed.commands.push(ClientCommand { client: self.scripts.client, raw, reply, nanoseconds });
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
                Handler::Session(SessionCommand::Exec) => {
                    self.record(operation.raw.clone(), Bytes::new(), 0);
                    continue;
                }
                Handler::Session(_) => continue,
                Handler::Script(command) if !command.is_run() => {
                    replies.extend(self.run_together(std::mem::take(&mut pending)).await?);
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
                replies.extend(self.run_together(std::mem::take(&mut pending)).await?);
                replies.push(self.execute(&operation).await?);
                reply_bytes += replies[counted..].iter().map(Bytes::len).sum::<usize>();
                if reply_bytes > shard::COMMAND_BYTES_MAX {
                    return Err(Stop::refused(TOO_MANY_REPLY_BYTES));
                }
            }
        }
        replies.extend(self.run_together(pending).await?);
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
        let command = Command { operation, spec, arguments };
        let began_ns = self.now_ns();
        let reply = match spec.handler {
            Handler::Script(ScriptCommand::Run(run)) => {
                script::run(&mut self.attempt, self.scripts, &mut self.executed.scripts, run, command).await?
            }
            Handler::Script(_) => return script_cache::run_everywhere(&mut self.attempt, &operation.raw).await,
            _ => execute_on_data(&mut self.attempt, command).await?,
        };
        self.record(operation.raw.clone(), reply.clone(), self.now_ns().saturating_sub(began_ns));
        Ok(reply)
    }
}
