//! Executes the commands of an attempt: sends each command to the shard of its keys, or divides it among several.

use bytes::Bytes;
use commands::{Handler, ScriptCommand, SessionCommand, Spec};
use keyspace::{Context, Keyspace, Settings};
use resp::{ArgumentRanges, Arguments, Reply, parse_stored};
use shard::{Operation, ScriptResult};
use topology::ShardId;

use super::attempt::Attempt;
use super::coordinator::Work;
use super::script::{self, Scripts};
use super::{Stop, moves, split, streams, values};
use crate::proxy::plan::{self, Destination};
use crate::proxy::queue::error;

/// An attempt, with what its scripts need.
pub(super) struct Executor<'t, 'a> {
    pub(super) attempt: Attempt<'t, 'a>,
    pub(super) scripts: &'t mut Scripts,
    /// The results of the scripts that have run.
    pub(super) results: Vec<ScriptResult>,
}

/// A parsed command on data.
#[derive(Clone, Copy)]
pub(super) struct Command<'a> {
    pub(super) operation: &'a Operation,
    pub(super) spec: &'static Spec,
    pub(super) arguments: Arguments<'a>,
}

/// How a command whose keys are on several shards runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    /// Each shard runs the command on its own keys.
    Split,
    /// As `Split`, if a trial succeeds on every shard.
    SplitIfAllSucceed,
    /// The command runs on one key after the other, until one has an element.
    FirstPop,
    /// A pop from one list, and a push to another.
    ListMove,
    SetMove,
    StreamRead,
    /// The command runs on the proxy, on copies of its keys' whole values.
    WholeValues,
}

impl Strategy {
    pub(super) fn of(spec: &Spec) -> Self {
        match spec.name {
            "MGET" | "MSET" | "DEL" | "UNLINK" | "EXISTS" | "TOUCH" => Self::Split,
            "MSETNX" | "MSETEX" => Self::SplitIfAllSucceed,
            "LMPOP" | "BLMPOP" | "BLPOP" | "BRPOP" | "ZMPOP" | "BZMPOP" | "BZPOPMIN" | "BZPOPMAX" => Self::FirstPop,
            "LMOVE" | "BLMOVE" | "LMOVEM" | "BLMOVEM" | "RPOPLPUSH" | "BRPOPLPUSH" => Self::ListMove,
            "SMOVE" => Self::SetMove,
            "XREAD" | "XREADGROUP" => Self::StreamRead,
            _ => Self::WholeValues,
        }
    }
}

impl<'a> Command<'a> {
    /// The command's keys, each with its position.
    pub(super) fn keys(self) -> impl Iterator<Item = (usize, &'a [u8])> {
        let positions = self.spec.keys(self.arguments).filter(|_| self.spec.has_keys()).into_iter().flatten();
        positions.filter_map(move |position| Some((position, self.arguments.get(position)?)))
    }

    pub(super) fn word(self, position: usize) -> &'a [u8] {
        self.arguments.get(position).unwrap_or_default()
    }

    /// Builds another command with the same database and protocol.
    pub(super) fn derive<'w>(self, words: impl IntoIterator<Item = &'w [u8]>) -> Operation {
        let mut raw = Vec::new();
        resp::write_command(&mut raw, Vec::from_iter(words));
        Operation { raw: raw.into(), ..self.operation.clone() }
    }

    /// Runs the command on a keyspace of this node.
    pub(super) fn run_on(self, keyspace: &mut Keyspace, now_ms: u64) -> Bytes {
        let mut context = Context::of_entry(usize::from(self.operation.database), now_ms, 0);
        context.is_in_script = self.operation.is_in_script;
        let mut reply = Reply::new(self.operation.protocol);
        commands::run_write(self.spec, keyspace, self.arguments, &context, &mut reply);
        reply.into_bytes().into()
    }

    /// The reply if no key exists. It is the error if the arguments are invalid.
    pub(super) fn reply_without_keys(self, attempt: &Attempt<'_, '_>) -> Bytes {
        self.run_on(&mut scratch_keyspace(attempt), attempt.sender.node.control.time_ms())
    }
}

/// Creates an empty keyspace on this node.
pub(super) fn scratch_keyspace(attempt: &Attempt<'_, '_>) -> Keyspace {
    let random = &attempt.sender.node.control.random;
    Keyspace::new(Settings::new([random.next_u64(), random.next_u64()]))
}

pub(super) fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

/// Encodes a reply.
pub(super) fn encode(operation: &Operation, write: impl FnOnce(&mut Reply)) -> Bytes {
    let mut reply = Reply::new(operation.protocol);
    write(&mut reply);
    reply.into_bytes().into()
}

/// Splits consecutive RESP arrays.
fn each_command(mut raw: Bytes) -> impl Iterator<Item = Bytes> {
    let mut ranges = ArgumentRanges::default();
    std::iter::from_fn(move || {
        let length = parse_stored(&raw, &mut ranges).ok()?.raw().len();
        Some(raw.split_to(length))
    })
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
                Handler::Script(_) => None,
                _ => only_shard(&self.attempt, Command { operation: &operation, spec, arguments })?,
            };
            if let Some(shard) = shard {
                pending.push((shard, operation));
            } else {
                replies.extend(self.attempt.run(std::mem::take(&mut pending)).await?);
                replies.push(self.execute(&operation).await?);
            }
        }
        replies.extend(self.attempt.run(pending).await?);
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
            Handler::Script(ScriptCommand::Run(run)) => script::run(self, run, operation, arguments).await,
            Handler::Script(_) => self.scripts.manage(&mut self.attempt, operation).await,
            _ => execute_on_data(&mut self.attempt, Command { operation, spec, arguments }).await,
        }
    }
}

/// The shard that has all keys of a command; `None` if there are several shards, or no keys.
fn only_shard(attempt: &Attempt<'_, '_>, command: Command<'_>) -> Result<Option<ShardId>, Stop> {
    let mut only = None;
    for (_, key) in command.keys() {
        let shard = attempt.shard_of(key)?;
        if *only.get_or_insert(shard) != shard {
            return Ok(None);
        }
    }
    Ok(only.filter(|_| !commands::uses_unnamed_keys(command.spec, command.arguments)))
}

/// Runs a read or write command.
pub(super) async fn execute_on_data(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    let spec = command.spec;
    if let Some(shard) = only_shard(attempt, command)? {
        return attempt.run_one(shard, command.operation.clone()).await;
    }
    if spec.container_name() == Some("DEBUG") || spec.scans_cluster() {
        let name = spec.name.to_ascii_lowercase();
        return Ok(error(format!("ERR Command '{name}' is not available in a transaction across shards")));
    }
    if commands::uses_all_keys(spec) {
        return run_on_all_keys(attempt, command).await;
    }
    if command.keys().next().is_none() {
        return Ok(command.reply_without_keys(attempt));
    }
    match Strategy::of(spec) {
        Strategy::Split => split::run_on_each_shard(attempt, command).await,
        Strategy::SplitIfAllSucceed => split::run_if_all_succeed(attempt, command).await,
        Strategy::FirstPop => split::pop_first(attempt, command).await,
        Strategy::ListMove => moves::move_elements(attempt, command).await,
        Strategy::SetMove => moves::move_member(attempt, command).await,
        Strategy::StreamRead => streams::read(attempt, command).await,
        Strategy::WholeValues => values::run_on_copies(attempt, command).await,
    }
}

/// Runs a command about all keys, with the same parts as outside of a transaction.
async fn run_on_all_keys(attempt: &mut Attempt<'_, '_>, command: Command<'_>) -> Result<Bytes, Stop> {
    if !attempt.used.is_all {
        return Err(Stop::NeedsAllKeys);
    }
    let plan = plan::without_keys(command.spec, command.arguments, &attempt.shard_map);
    let mut operations = Vec::new();
    for part in &plan.parts {
        let shard = match part.to {
            Destination::Shard(shard) => Some(shard),
            Destination::Slot(slot) => attempt.shard_map.shard_of(slot),
            Destination::Coordinator => None,
        };
        let shard = shard.ok_or(Stop::Unavailable(None))?;
        let raws = each_command(Bytes::copy_from_slice(&part.raw));
        operations.extend(raws.map(|raw| (shard, Operation { raw, ..command.operation.clone() })));
    }
    let mut replies = attempt.run(operations).await?.into_iter();
    let of_part = |part: &plan::Part| replies.by_ref().take(part.replies as usize).collect::<Vec<_>>().concat().into();
    let replies: Vec<Bytes> = plan.parts.iter().map(of_part).collect();
    let seed = attempt.sender.node.control.random.next_u64();
    Ok(encode(command.operation, |reply| plan.merge.write(&replies, seed, reply)))
}

#[cfg(test)]
mod tests {
    use commands::Keys;

    use super::*;

    /// A new command with several keys needs a decision: whole values are always right, but may be expensive.
    #[test]
    fn every_command_with_several_keys_has_a_strategy() {
        let has_several_keys = |spec: &&Spec| spec.has_keys() && !matches!(spec.keys, Keys::One(_));
        let on_data = commands::rows().filter(|spec| matches!(spec.handler, Handler::Read(_) | Handler::Write(_)));
        let moving = on_data.filter(has_several_keys).filter(|spec| Strategy::of(spec) == Strategy::WholeValues);
        let mut names: Vec<&str> = moving.inspect(|spec| assert!(spec.waits.is_none())).map(|spec| spec.name).collect();
        names.sort_unstable();
        assert_eq!(
            names.join(" "),
            "BITOP COPY GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE LCS PFCOUNT PFMERGE RENAME RENAMENX SDIFF SDIFFCARD \
             SDIFFSTORE SINTER SINTERCARD SINTERSTORE SORT SORT_RO SUNION SUNIONCARD SUNIONSTORE ZDIFF ZDIFFSTORE ZINTER \
             ZINTERCARD ZINTERSTORE ZRANGESTORE ZUNION ZUNIONSTORE"
        );
    }
}
