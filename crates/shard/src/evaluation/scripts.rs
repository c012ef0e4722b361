//! Evaluates a script, a function or the command of a loaded module.
//!
//! A script that fails with an error keeps its writes, as in Redis. A script that is halted leaves none: it was killed,
//! has outgrown its memory, or has called a module that failed. The other commands of its transaction still run.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use commands::{Flags, Handler, NodeCommand, Renames, ScriptCall, ScriptName, ScriptRun, Spec};
use keyspace::Semantics;
use resp::{Arguments, ErrorLine, Reply};
use scripting::{Dialect, Engine, Halt, Host, LogLevel, Run};

use super::Evaluation;
use super::compat::DryRun;
use super::items::Stop;
use crate::compat::local_reads::{LOCAL_READ_IN_MODULE, WRITE_AFTER_LOCAL_READ, is_local_read};
use crate::entry::effects::Effect;
use crate::entry::{ALL_DATABASES, CommandHead, Shortage, TRANSACTIONS_FORMAT};
use crate::fence::Fence;
use crate::limits::memory::Admission;
use crate::refusals::{NODE_OOM, OOM};
use crate::scripts::call_log::LoggedCall;
use crate::scripts::running::RunningScript;
use crate::scripts::{
    self, Caller, RenamingHost, ResolvedScript, RuledHost, ScriptRules, ScriptScope, run_module_command,
};
use crate::transaction::{LOCKED, Obstacle};

const RENAMED_IN_DRY_RUN: &str = "ERR the script was undone: it calls a renamed or disabled command, and the shard uses the format of an earlier version";

impl<'a> Evaluation<'a> {
    /// Returns a command without the ACL rules that may follow its arguments, and the restricted user whose rules they are.
    pub(super) fn split_caller(
        &mut self,
        head: CommandHead,
        arguments: Arguments<'_>,
    ) -> Result<(Bytes, Caller), Stop> {
        let client = (!self.is_dry_run()).then_some(self.client.route.client);
        if !head.has_rules {
            return Ok((self.staged.slice_ref(arguments.raw()), Caller { user: None, client }));
        }
        let found = scripts::take_caller(&mut self.callers, arguments);
        let (user, own) = found.ok_or_else(|| Stop::Refused(scripts::NO_RULES.into()))?;
        let mut raw = Vec::new();
        resp::write_command(&mut raw, arguments.between(0..own));
        Ok((raw.into(), Caller { user: Some(user), client }))
    }

    fn scope(&self) -> ScriptScope<'a> {
        let may_cross_shards = !self.is_dry_run() || self.header.version >= TRANSACTIONS_FORMAT;
        // A script that only reads has no request id. It is staged to be cached, and its keys may migrate meanwhile.
        let is_from_proxy = self.client.has_request || self.client.route.is_backend && !self.is_dry_run();
        let is_proxied = is_from_proxy && may_cross_shards && self.data.fence != Fence::All;
        ScriptScope { fence: &self.data.fence, transactions: Some(&self.data.transactions), is_proxied }
    }

    /// Runs a script and writes its reply, unless its whole item stops.
    pub(super) fn run_script(
        &mut self,
        (spec, run): (&Spec, ScriptRun),
        (mut head, arguments): (CommandHead, Arguments<'_>),
        caller: Caller,
        admission: Admission,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        // After a dry run, apply follows the shortage that the connection has staged.
        if admission == Admission::No && head.shortage == Shortage::None && !self.is_dry_run() {
            head.shortage = Shortage::Memory;
        }
        let call = ScriptCall::parse(spec, arguments).map_err(|why| Stop::Refused(why.into()));
        match call.and_then(|call| self.find_and_run(run, call, head, caller, reply)) {
            Err(Stop::Refused(error)) => reply.error(error),
            // After a dry run, only a whole item can be left out.
            Err(Stop::Halted(error)) if !self.is_dry_run() => reply.error(error),
            other => other?,
        }
        Ok(())
    }

    fn find_and_run(
        &mut self,
        run: ScriptRun,
        call: ScriptCall<'_>,
        head: CommandHead,
        caller: Caller,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        let scope = self.scope();
        let functions = &self.data.scripts.functions;
        let found =
            if self.is_dry_run() { self.use_script(run, call, head) } else { self.find_script(run, call, head) };
        let found = match found {
            // Another shard may know the script.
            Err(_) if run.by == ScriptName::Hash && scope.has_other_shards() => return Err(Stop::OtherShard),
            found => found.map_err(Stop::Refused)?,
        };
        let rules = ScriptRules::new(run, &found, scope.rules_fence(), call, head.database, &functions.modules)
            .map_err(|why| Stop::Refused(why.into()))?
            .limited_to(if scope.is_proxied { ALL_DATABASES } else { self.header.databases })
            .under(self.semantics)
            .of_caller(caller, &self.shard.stats.node);
        self.dry_run.iter_mut().for_each(DryRun::begin_script);
        // `allow-oom` overrides only a memory shortage.
        let refusal = head.shortage.refusal().filter(|why| *why != OOM || !found.flags.allow_oom);
        if refusal == Some(OOM) && !self.is_dry_run() && found.has_flags && !found.only_reads(run) {
            return Err(Stop::Refused(OOM.into()));
        }
        let is_node_full = !self.is_dry_run() && self.admission() != Admission::No;
        let refusal = refusal.map(|why| if why == OOM && is_node_full { NODE_OOM } else { why });
        let mark = self.overlay.mark();
        let reads_before = self.notices.reads.len();
        let calls_before = self.notices.calls.len();
        let noted_before = self.budget.noted_bytes;
        self.time_us += 1;
        let seed = self.next_seed(false);
        // An error of the script would let apply run it, and meet the panic too.
        let panicked = if self.is_dry_run() { Stop::Halted } else { Stop::Refused };
        let mut host = ScriptHost {
            evaluation: self,
            rules,
            seed,
            refusal,
            stop: None,
            is_writer: false,
            has_read_time: false,
            has_written: false,
            has_read_locally: false,
        };
        let result = commands::catch_panic(|| host.run(&found, run, call, reply));
        let result = result.unwrap_or_else(|| Err(panicked(commands::PANICKED.into())));
        let is_writer = result.is_ok() && host.is_writer;
        if result.is_err() {
            self.overlay.roll_back(mark);
            self.notices.reads.truncate(reads_before);
            self.notices.calls.truncate(calls_before);
            self.budget.roll_back(noted_before);
        }
        if !self.is_dry_run() && matches!(result, Ok(()) | Err(Stop::Halted(_))) {
            self.record_use(&found, call, is_writer);
        }
        result
    }

    fn find_script(
        &self,
        run: ScriptRun,
        call: ScriptCall<'_>,
        head: CommandHead,
    ) -> Result<ResolvedScript, ErrorLine> {
        let parsed = || scripts::parse_hash(call.name).ok_or(scripts::NO_SCRIPT);
        let hash = match run.by {
            ScriptName::Function | ScriptName::Module => return ResolvedScript::of_call(run, call, &self.data.scripts),
            ScriptName::Body if !head.by_hash => commands::script_hash(call.name),
            ScriptName::Body | ScriptName::Hash => parsed()?,
        };
        let body = match run.by {
            ScriptName::Hash => self.scripts.get(&hash).cloned(),
            _ if head.by_hash => self.scripts.body(&hash).cloned(),
            _ => Some(self.scripts.body(&hash).cloned().unwrap_or_else(|| Bytes::copy_from_slice(call.name))),
        };
        ResolvedScript::script(hash, body.ok_or(scripts::NO_SCRIPT)?)
    }

    /// Logs the use of the script cache. A script that is recorded as a writer skips its trial run as a read.
    fn record_use(&mut self, found: &ResolvedScript, call: ScriptCall<'_>, is_writer: bool) {
        if let Some((hash, body)) = &found.script {
            let logged: &[u8] = if self.scripts.body(hash).is_some() { b"" } else { body };
            self.scripts.use_new(*hash, body);
            self.overlay.log.push(&Effect::ScriptUsed { hash: *hash, body: logged, writes: is_writer });
        } else if is_writer
            && !(found.module_command.is_some() && found.has_flags)
            && !self.data.scripts.functions.writes(call.name)
        {
            self.overlay.log.push(&Effect::FunctionWrites(call.name));
        }
    }
}

/// Runs the commands of a script on the overlay.
struct ScriptHost<'e, 'a> {
    evaluation: &'e mut Evaluation<'a>,
    rules: ScriptRules,
    seed: u64,
    /// The error for commands that add data. It applies until the script's first write.
    refusal: Option<&'static str>,
    /// Why this host has halted the script.
    stop: Option<Stop>,
    /// The script has written, or has used randomness. A trial run has another seed, so a script that writes with
    /// probability p would write with probability p squared.
    is_writer: bool,
    has_read_time: bool,
    has_written: bool,
    /// In a dry run: the script has called a command for which [`is_local_read`] holds.
    has_read_locally: bool,
}

impl ScriptHost<'_, '_> {
    fn run(
        &mut self,
        found: &ResolvedScript,
        run: ScriptRun,
        call: ScriptCall<'_>,
        reply: &mut Reply,
    ) -> Result<(), Stop> {
        let mark = reply.mark();
        let grown_before = self.evaluation.overlay.grown_bytes();
        let result = match found.module_command {
            Some(spec) => run_module_command(self, spec, call.arguments, reply),
            None => self.run_lua(found, call, reply),
        };
        let refusal = self.evaluation.budget.growth_refusal(&self.evaluation.overlay, grown_before);
        let result = result.and_then(|()| self.halt_for(refusal));
        // SCRIPT KILL may have replied OK since the script was last polled.
        let result = result.and_then(|()| if self.evaluation.watch.end() { Err(Halt::Killed) } else { Ok(()) });
        if let Err(halt) = result {
            reply.rollback(mark);
            self.evaluation.engine().undo_item();
            return Err(self.stop.take().unwrap_or_else(|| {
                Stop::Halted(match halt {
                    Halt::Killed => RunningScript::killed_error(run.by == ScriptName::Function),
                    Halt::ModuleFailed => self.rules.take_failure(),
                    Halt::OutOfMemory => scripts::OUT_OF_MEMORY.into(),
                    Halt::OverBudget => scripts::OVER_BUDGET.into(),
                    other => ErrorLine::err(other),
                })
            }));
        }
        self.rules.report(&self.evaluation.shard.stats.node);
        let Evaluation { notices, overlay, budget, time_us, .. } = &mut *self.evaluation;
        for message in self.rules.take_published() {
            budget.noted_bytes += (message.channel().len() + message.message().len()) as u64;
            notices.published.push(message);
        }
        if self.has_read_time {
            overlay.log.push(&Effect::ScriptTime(*time_us));
        }
        Ok(())
    }

    fn run_lua(&mut self, found: &ResolvedScript, call: ScriptCall<'_>, reply: &mut Reply) -> Result<(), Halt> {
        let hash = found.script.as_ref().map(|(hash, _)| scripts::show_hash(hash)).unwrap_or_default();
        let keys: Vec<_> = call.keys().collect();
        let values: Vec<_> = call.values().collect();
        let libraries = &self.evaluation.data.scripts.functions.libraries;
        let watch = Rc::clone(&self.evaluation.watch);
        let is_dry_run = self.evaluation.is_dry_run();
        let run = Run {
            code: scripts::code_of(found, &hash, libraries, call),
            keys: &keys,
            arguments: &values,
            now_ms: self.evaluation.header.now_ms,
            dialect: match self.evaluation.semantics {
                _ if !is_dry_run => Dialect::V3,
                Semantics::V1 => Dialect::V1,
                Semantics::V2 | Semantics::V3 => Dialect::V2,
            },
            seed: self.seed,
            steps_max: if is_dry_run { scripts::LOGGED_STEPS_MAX } else { u64::MAX },
            is_dry_run,
            watch: Some(Rc::new(move || watch.poll())),
            keeps_variables: !is_dry_run,
            memory_bytes_max: self.evaluation.budget.take_vm_bytes(self.evaluation.shard),
        };
        let leader = self.evaluation.engine.take().expect("scripts do not run scripts");
        if found.script.is_none() {
            libraries.function(call.name).into_iter().for_each(|(library, _)| leader.record_call(library));
        }
        let shard = self.evaluation.shard;
        let no_renames = Renames::default();
        let mut host =
            RenamingHost::new(self, shard.changes.observed.renames.get().map_or(&no_renames, Arc::as_ref), is_dry_run);
        let result = commands::catch_panic(|| leader.engine.run(&run, &mut host, reply)).unwrap_or_else(|| {
            leader.engine = Engine::new(scripts::MEMORY_BYTES_MAX);
            // The callers learn of the panic too, and replace this result.
            Err(Halt::Killed)
        });
        if host.has_halted {
            self.stop = Some(Stop::Halted(RENAMED_IN_DRY_RUN.into()));
        }
        if is_dry_run && matches!(result, Err(Halt::OutOfMemory | Halt::Killed)) {
            // The VMs of the log's dialects do not clean up after these.
            leader.engine = Engine::new(scripts::MEMORY_BYTES_MAX);
        }
        crate::stats::record_vm_bytes(leader.engine.used_bytes());
        self.evaluation.engine = Some(leader);
        result
    }

    fn run_on_data(&mut self, spec: &Spec, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        let database = self.rules.database;
        let estimate = self.evaluation.allocation_estimate(spec, command, database);
        match estimate {
            Ok(bytes) => self.check_budget(bytes)?,
            Err(why) => self.halt_for(Some(why))?,
        }
        if spec.is_write() {
            (self.is_writer, self.has_written) = (true, true);
            self.refusal = None;
        }
        self.has_read_locally |= self.reads_locally(spec);
        reply.set_limit(self.evaluation.shard.script_memory_bytes().min(scripts::MEMORY_BYTES_MAX));
        let mut refusal = None;
        self.evaluation.count(spec, command, reply, |evaluation, reply| {
            refusal = evaluation.run_on_data(spec, command, database, true, reply).err();
            if reply.has_overflowed() { Err(Halt::OutOfMemory) } else { Ok(()) }
        })?;
        self.halt_for(refusal)?;
        self.check_budget(0)
    }

    fn reads_locally(&self, spec: &Spec) -> bool {
        self.evaluation.is_dry_run() && is_local_read(spec, self.evaluation.semantics)
    }

    fn check_budget(&mut self, more_bytes: u64) -> Result<(), Halt> {
        let Evaluation { budget, shard, overlay, .. } = &*self.evaluation;
        self.halt_for(budget.script_refusal(shard, overlay, more_bytes))
    }

    fn halt_for(&mut self, refusal: Option<&'static str>) -> Result<(), Halt> {
        let Some(why) = refusal else { return Ok(()) };
        self.stop = Some(Stop::Halted(why.into()));
        Err(Halt::OverBudget)
    }

    fn run_node_command(&mut self, spec: &Spec, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        self.has_read_time |= matches!(spec.handler, Handler::Node(NodeCommand::Time));
        self.evaluation.count(spec, command, reply, |evaluation, reply| {
            let Evaluation { shard, client, time_us, dry_run, semantics, header, .. } = evaluation;
            if let Some(DryRun { inputs, .. }) = dry_run {
                let (time_us, counts) = match semantics {
                    Semantics::V1 => (header.now_ms.saturating_mul(1000), None),
                    Semantics::V2 | Semantics::V3 => (inputs.time_us, Some(&*inputs.subscribers as _)),
                };
                self.rules.run_node_command(spec, command, time_us, counts, reply);
            } else if let Handler::Node(NodeCommand::Info) = spec.handler {
                shard.stats.node.write_info(command, reply);
            } else {
                let subscribers = shard.changes.observed.subscribers.get().cloned().unwrap_or_default();
                subscribers.read(client.route.is_backend, |counts| {
                    self.rules.run_node_command(spec, command, *time_us, Some(counts), reply)
                });
            }
            Ok(())
        })
    }
}

impl RuledHost for ScriptHost<'_, '_> {
    fn rules(&mut self) -> &mut ScriptRules {
        &mut self.rules
    }

    fn poll(&self) -> Option<Halt> {
        self.evaluation.watch.poll()
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn original_name<'a>(&mut self, name: &'a [u8]) -> Result<Option<&'a [u8]>, Halt> {
        let original = self
            .evaluation
            .shard
            .changes
            .observed
            .renames
            .get()
            .map_or(Some(name), |renames| renames.original_name(name));
        // After a dry run, every replica runs the module with the original names.
        let is_renamed_in_dry_run = self.evaluation.is_dry_run() && original != Some(name);
        self.halt_for(is_renamed_in_dry_run.then_some(RENAMED_IN_DRY_RUN)).map(|()| original)
    }
}

impl Host for ScriptHost<'_, '_> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        // The VM counts steps, and one step may be a slow command.
        self.poll().map_or(Ok(()), Err)?;
        let scope = self.evaluation.scope();
        let Some(spec) = self.rules.check(scope.rules_fence(), command, reply)? else { return Ok(()) };
        match scope.obstacle(spec, command) {
            None => (),
            Some(Obstacle::OtherShard) if self.has_read_locally => return self.rules.refuse(scripts::NOT_LOCAL, reply),
            Some(Obstacle::Locked(_)) if self.has_read_locally => return self.rules.refuse(LOCKED, reply),
            Some(obstacle) => {
                self.stop = Some(obstacle.into());
                return Err(Halt::KeyUnavailable);
            }
        }
        match (spec.handler, self.refusal) {
            (Handler::Write(_), _) if self.has_read_locally => return self.rules.refuse(WRITE_AFTER_LOCAL_READ, reply),
            (Handler::Read(_), _) if self.has_written && self.rules.is_in_module() && self.reads_locally(spec) => {
                return self.rules.refuse(LOCAL_READ_IN_MODULE, reply);
            }
            (Handler::Write(_) | Handler::Script(_), Some(why)) if spec.flags.contains(Flags::DENYOOM) => {
                return self.rules.refuse(why, reply);
            }
            (Handler::Script(_), _) if spec.loaded.is_some() => {
                run_module_command(self, spec, command, reply)?;
                self.evaluation.count(spec, command, reply, |_, _| Ok::<_, Halt>(()))?;
            }
            (Handler::Read(_) | Handler::Write(_), _) => self.run_on_data(spec, command, reply)?,
            _ => self.run_node_command(spec, command, reply)?,
        }
        if self.evaluation.has_monitors {
            let call =
                LoggedCall { spec, arguments: command, database: self.rules.database, nanoseconds: None, error: b"" };
            self.evaluation.notices.calls.push(&call);
        }
        Ok(())
    }

    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool> {
        self.rules.may_run(command)
    }

    fn record_random_use(&mut self) {
        self.is_writer = true;
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        if !self.evaluation.is_dry_run() {
            scripts::log(level, message);
        }
    }
}
