//! Runs a script or a function on the proxy, as a part of an attempt. Each of its commands goes to the shard of its keys.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::{Flags, Handler, ScriptCall, ScriptName, ScriptRun};
use raft::Clock;
use resp::{ArgumentRanges, ErrorLine, parse_stored};
use shard::{
    Caller, Functions, Halt, NO_SCRIPT, Operation, ProxiedCall, ResolvedScript, ScriptFailure, ScriptHash,
    ScriptRequest, ScriptResult, SuspendedScript, Suspension, show_hash,
};
use tokio::time::Instant;
use topology::ShardId;

use super::Stop;
use super::attempt::Attempt;
use super::command::{Command, encode};
use super::moves::bulks_of;
use super::script_cache::CacheChanges;
use super::sender::bulk_of;
use super::step::Step;
use super::strategy::{execute_on_data, only_shard};
use crate::plan::any_slot;
use crate::predictor::CallPath;
use crate::queue::error;
use crate::transaction_state::SCRIPTS_MAX;

/// How long a script may compute between two commands. The other clients of its I/O thread wait meanwhile.
const COMPUTE_MAX_NS: u64 = 5_000_000_000;
/// The least memory of a script's first attempt.
const SHARE_BYTES_MIN: usize = 2 << 20;
/// After computing for this long, a script lets the other clients of its thread run.
const SLICE_NS: u64 = 1_000_000;
/// A script may see keys of different moments, and loop for that reason. So its attempt is validated this often.
const VALIDATE_EVERY: Duration = Duration::from_millis(500);

const COMPUTES_TOO_LONG: &str =
    "ERR a script across shards may compute for 5 seconds between two commands at most: nothing was changed";
const OUT_OF_MEMORY: &str = "ERR the script was undone: it needs more memory than a script may use";

/// What the attempts of a transaction know about its scripts.
pub(super) struct Scripts {
    /// The client whose commands run now.
    pub(super) client: u64,
    /// The user who runs the scripts, if that user is restricted.
    pub(super) caller: Caller,
    /// The bodies that a shard has cached.
    bodies: BTreeMap<ScriptHash, Bytes>,
    /// The functions, once a shard has confirmed their version.
    functions: Option<Functions>,
    /// A script has needed more than its share of the memory for scripts.
    is_large: bool,
    /// Of the current attempt.
    pub(super) cache_changes: CacheChanges,
}

/// A script, or the error reply.
type Found = Result<ResolvedScript, ErrorLine>;

impl Scripts {
    pub(super) fn new(client: u64, caller: Caller) -> Self {
        Self {
            client,
            caller,
            bodies: BTreeMap::new(),
            functions: None,
            is_large: false,
            cache_changes: CacheChanges::default(),
        }
    }

    async fn find(
        &mut self,
        attempt: &mut Attempt<'_, '_>,
        run: ScriptRun,
        call: ScriptCall<'_>,
    ) -> Result<Found, Stop> {
        let home = match call.keys().next() {
            Some(key) => attempt.shard_of(key)?,
            None => attempt.shard_map.shard_of(any_slot(&attempt.shard_map)).ok_or(Stop::Unavailable(None))?,
        };
        if !control::loaded_modules(&attempt.sender.node.control).manifests().is_empty() {
            // Any script may call a module.
            self.fetch_functions(attempt, home).await?;
        }
        let (hash, sent) = match run.by {
            ScriptName::Function => {
                return Ok(ResolvedScript::function(&self.fetch_functions(attempt, home).await?.libraries, call.name));
            }
            ScriptName::Module => {
                return Ok(ResolvedScript::module_command(&self.fetch_functions(attempt, home).await?.modules, call));
            }
            ScriptName::Body => (Some(commands::script_hash(call.name)), Some(call.name)),
            ScriptName::Hash => (shard::parse_hash(call.name), None),
        };
        let Some(hash) = hash else { return Ok(Err(NO_SCRIPT.into())) };
        if let Some(body) = self.cache_changes.loaded(&hash) {
            return Ok(ResolvedScript::script(hash, body.clone()));
        }
        let body = match self.bodies.get(&hash) {
            _ if sent.is_none() && self.cache_changes.is_flushed() => Err(NO_SCRIPT.into()),
            Some(body) => Ok(body.clone()),
            None => find_body(attempt, home, hash, sent).await?,
        };
        self.bodies.extend(body.iter().map(|body| (hash, body.clone())));
        Ok(body.and_then(|body| ResolvedScript::script(hash, body)))
    }

    /// The functions and modules of the shard `home`. The shard sends them only if this node has another version.
    async fn fetch_functions(&mut self, attempt: &mut Attempt<'_, '_>, home: ShardId) -> Result<&Functions, Stop> {
        if self.functions.is_none() {
            let cache = &attempt.sender.node.transactions.functions;
            let mut known = cache.lock().clone();
            let reply = attempt.sender.send(home, Step::Functions(known.as_ref().map(|known| known.version))).await?;
            if let [version, payload] = &bulks_of(&reply)[..] {
                let version = keyspace::parse_integer(version).unwrap_or_default().cast_unsigned();
                let compiled = known.unwrap_or_default();
                known = Some(
                    Functions::load(version, payload.clone(), &compiled).map_err(|why| Stop::Refused(error(why)))?,
                );
                cache.lock().clone_from(&known);
            }
            self.functions = known;
        }
        self.functions.as_ref().ok_or(Stop::Unavailable(None))
    }
}

/// Finds the body of a script, and makes sure that the shard `home` has cached it. `sent` is the body of an EVAL.
async fn find_body(
    attempt: &mut Attempt<'_, '_>,
    home: ShardId,
    hash: ScriptHash,
    sent: Option<&[u8]>,
) -> Result<Result<Bytes, ErrorLine>, Stop> {
    let lookup = Step::FindScript { hash: show_hash(&hash).into(), wants_body: sent.is_none() };
    let sent = sent.map(Bytes::copy_from_slice);
    if let Some(cached) = bulk_of(&attempt.sender.send(home, lookup.clone()).await?) {
        return Ok(Ok(sent.unwrap_or(cached)));
    }
    let body = match sent {
        Some(body) => {
            let memory_bytes_max = attempt.sender.node.control.home().shard.script_memory_bytes();
            shard::check_script(&body, memory_bytes_max).map(|()| body)
        }
        None => {
            let others = attempt.shard_map.shards().into_iter().filter(|shard| *shard != home);
            let answers = attempt.sender.send_all(others.map(|shard| (shard, lookup.clone()))).await;
            // If a shard does not answer, NOSCRIPT still helps: the client then sends the body.
            answers.iter().find_map(|(_, answer)| bulk_of(answer.as_ref().ok()?)).ok_or_else(|| NO_SCRIPT.into())
        }
    };
    if let Ok(body) = &body {
        attempt.sender.send(home, Step::CacheScript(body.clone())).await?;
    }
    Ok(body)
}

/// Runs EVAL, EVALSHA, FCALL, one of their read-only forms, or the command of a module. Adds its client and its
/// outcome to `results`.
pub(super) async fn run(
    attempt: &mut Attempt<'_, '_>,
    scripts: &mut Scripts,
    results: &mut Vec<(u64, ScriptResult)>,
    run: ScriptRun,
    Command { operation, spec, arguments }: Command<'_>,
) -> Result<Bytes, Stop> {
    let call = match ScriptCall::parse(spec, arguments) {
        Ok(call) => call,
        Err(why) => return Ok(error(why.to_string())),
    };
    call.keys().try_for_each(|key| attempt.record_key(key))?;
    let found = match scripts.find(attempt, run, call).await? {
        Ok(found) => found,
        Err(why) => return Ok(error(why)),
    };
    let (libraries, modules) =
        scripts.functions.as_ref().map(|all| (all.libraries.clone(), all.modules.clone())).unwrap_or_default();
    let node = attempt.sender.node;
    let permit_count = permit_count(node.control.home().shard.script_memory_bytes());
    let _permits = node.transactions.scripts.acquire_many(permit_count).await.expect("the semaphore is never closed");
    let _large = if scripts.is_large { Some(node.large_script.acquire().await) } else { None };
    if scripts.is_large {
        node.stats.memory.measure();
    }
    let all_bytes = node.control.home().shard.script_memory_bytes();
    let memory_bytes_max = if scripts.is_large { all_bytes } else { (all_bytes / SCRIPTS_MAX).max(SHARE_BYTES_MIN) };
    attempt.checks_memory &= !found.flags.allow_oom;
    let name = found.script.as_ref().map_or(call.name, |(hash, _)| hash);
    let path = CallPath::new(&attempt.sender.client_context.user, name);
    let running =
        CommandRelay { call, path, has_written: found.has_flags, has_opened_keys: false, validated: Instant::now() };
    let time = Rc::new(ComputeTime { clock: node.clock.clone(), resumed_ns: Cell::new(0), earlier_ns: Cell::new(0) });
    let (watched_time, slice_time) = (Rc::clone(&time), Rc::clone(&time));
    let shown = shard::RunningScript::new(spec, &operation.raw, scripts.client, node.clock.monotonic_ns());
    let listed = node.scripts.begin(shown, usize::MAX).expect("the permit is the limit");
    let watched = Arc::clone(&listed.script);
    let script = SuspendedScript::new(ProxiedCall {
        raw: operation.raw.clone(),
        spec,
        run,
        found,
        libraries,
        modules,
        database: operation.database,
        databases: u8::try_from(node.config.current().databases).unwrap_or(u8::MAX).min(keyspace::DATABASE_COUNT as u8),
        protocol: operation.protocol,
        now_ms: node.control.time_ms(),
        seed: node.control.random.next_u64(),
        caller: scripts.caller.clone(),
        subscribers: node.clients.subscribers(),
        renames: Arc::clone(&node.config.current().renames),
        stats: Arc::clone(&node.stats),
        memory_bytes_max,
        watch: Rc::new(move || (watched.is_killed() || watched_time.total_ns() > COMPUTE_MAX_NS).then_some(Halt::Slow)),
        is_slice_over: Box::new(move || slice_time.slice_ns() > SLICE_NS),
    });
    let script = script.map_err(|_| Stop::refused(OUT_OF_MEMORY))?;
    let result = running.drive(attempt, script, &listed.script, &time).await;
    if listed.script.end() {
        return Err(Stop::Killed(scripts.client, error(shard::RunningScript::killed_error(listed.script.is_function))));
    }
    let mut result = match result {
        Err(Stop::NeedsMemory) if std::mem::replace(&mut scripts.is_large, true) => Err(Stop::refused(OUT_OF_MEMORY)),
        result => result,
    }?;
    let reply = std::mem::take(&mut result.reply);
    results.push((scripts.client, result));
    Ok(reply.into())
}

/// How many of the [`SCRIPTS_MAX`] permits a script takes, so that all stacks fit into half of the memory for scripts.
fn permit_count(all_bytes: usize) -> u32 {
    let count = (2 * SCRIPTS_MAX * SuspendedScript::STACK_BYTES).div_ceil(all_bytes.max(1));
    count.min(SCRIPTS_MAX) as u32
}

/// How long a script has computed since its last command.
struct ComputeTime {
    clock: platform::DynClock,
    resumed_ns: Cell<u64>,
    /// The time of the slices before the current one.
    earlier_ns: Cell<u64>,
}

impl ComputeTime {
    fn slice_ns(&self) -> u64 {
        self.clock.monotonic_ns().saturating_sub(self.resumed_ns.get())
    }

    fn total_ns(&self) -> u64 {
        self.earlier_ns.get() + self.slice_ns()
    }
}

/// The state of a script that answers its commands.
struct CommandRelay<'a> {
    call: ScriptCall<'a>,
    path: CallPath,
    /// As in Redis, a script without flags may add data at the memory limit, if its first write adds none.
    has_written: bool,
    has_opened_keys: bool,
    validated: Instant,
}

impl CommandRelay<'_> {
    /// Runs the script until it ends or is killed.
    async fn drive(
        mut self,
        attempt: &mut Attempt<'_, '_>,
        mut script: SuspendedScript,
        shown: &shard::RunningScript,
        time: &ComputeTime,
    ) -> Result<ScriptResult, Stop> {
        let mut reply = None;
        let mut computed_ns = 0;
        loop {
            time.resumed_ns.set(time.clock.monotonic_ns());
            // Without a reply the script halts.
            match script.resume(reply.filter(|_| !shown.is_killed())) {
                Suspension::Request(Some(request)) => {
                    time.earlier_ns.set(0);
                    // A predicted reply comes without a wait, during which the other clients could run.
                    computed_ns += time.slice_ns();
                    if computed_ns > SLICE_NS {
                        computed_ns = 0;
                        tokio::task::yield_now().await;
                    }
                    reply = Some(self.answer(attempt, request).await?);
                }
                Suspension::Request(None) => {
                    time.earlier_ns.set(time.total_ns());
                    tokio::task::yield_now().await;
                    reply = Some(Bytes::new());
                }
                Suspension::Done(Ok(result)) => return Ok(result),
                Suspension::Done(Err(failure)) => {
                    attempt.validate(false).await?;
                    return Err(match failure {
                        ScriptFailure::Module(why) => Stop::Refused(error(why)),
                        ScriptFailure::Halted(Halt::OutOfMemory) => Stop::NeedsMemory,
                        ScriptFailure::Halted(_) => Stop::refused(COMPUTES_TOO_LONG),
                    });
                }
            }
        }
    }

    async fn answer(&mut self, attempt: &mut Attempt<'_, '_>, request: ScriptRequest) -> Result<Bytes, Stop> {
        if self.validated.elapsed() >= VALIDATE_EVERY {
            attempt.validate(false).await?;
            self.validated = Instant::now();
        }
        let (ScriptRequest { spec, raw, database, protocol }, mut ranges) = (request, ArgumentRanges::default());
        let operation = &Operation { database, protocol, is_in_script: true, is_trial: false, event: None, raw };
        let arguments = parse_stored(&operation.raw, &mut ranges).expect("the VM wrote the command");
        let command = Command { operation, spec, arguments };
        if spec.is_write() && !std::mem::replace(&mut self.has_written, true) {
            attempt.checks_memory &= spec.flags.contains(Flags::DENYOOM);
        }
        let site = self.path.add(spec);
        if !matches!(spec.handler, Handler::Node(_)) {
            let Some(shard) = only_shard(attempt, command)? else { return execute_on_data(attempt, command).await };
            attempt.adds_data |= spec.flags.contains(Flags::DENYOOM);
            return attempt.run_or_predict(shard, operation.clone(), site).await;
        }
        // Read the declared keys BEFORE the clock, so that TIME is not before a time that another script has stored.
        if !std::mem::replace(&mut self.has_opened_keys, true) {
            let open = |key| Ok((attempt.shard_of(key)?, command.derive([b"EXISTS", key])));
            attempt.run(self.call.keys().map(open).collect::<Result<_, Stop>>()?).await?;
        }
        attempt.flush().await?;
        let time_us = attempt.sender.node.clock.wall_us().max(attempt.latest_time_ms() * 1000);
        Ok(encode(operation, |reply| commands::write_time(time_us, reply)))
    }
}
