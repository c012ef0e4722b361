//! Runs the scripts in entries of formats 2 to 6, and in imports. **This code is frozen**: such entries must replay to the
//! same data for ever. A group writes them only while it cannot write [`crate::EFFECTS_FORMAT`].
//!
//! A script that fails with an error keeps its writes, as in Redis. A script that is halted (over its budget, out of
//! memory, in a module that fails) is rolled back as a whole. Both happen in the same way on every replica.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use commands::{Handler, ScriptCall, ScriptCommand, ScriptName, ScriptRun, Spec};
use keyspace::{Context, Semantics};
use raft::Clock;
use resp::{Arguments, ErrorLine, Reply};
use scripting::{Dialect, Halt, Host, LogLevel, Run};

use super::conflicts::ScriptUndo;
use super::{Applied, Turn};
use crate::compat::local_reads::{LOCAL_READ_IN_MODULE, WRITE_AFTER_LOCAL_READ, is_local_read};
use crate::entry::{ALL_DATABASES, CommandHead, EntryError, Header, Shortage};
use crate::scripts::{self, ResolvedScript, RuledHost, ScriptRules, ScriptScope, run_module_command};
use crate::transaction::{LOCKED, Obstacle};

/// After this time a script is marked as slow, and other threads stop waiting for the data lock that it holds.
const SLOW_NS: u64 = 2_000_000;

const FAILED_AFTER_LOCAL_READ: &str = "ERR the command of a module has failed, and the script keeps its earlier writes";

impl Turn<'_> {
    /// Prepares for the scripts of an entry. Sets how many databases they may use, and applies the time and the
    /// subscriber counts from the entry's trailer.
    pub(super) fn begin_scripts(&mut self, header: &Header, trailer: Option<&[u8]>) -> Applied {
        self.databases = header.databases;
        let Some(trailer) = trailer else { return Ok(()) };
        self.data.scripts.inputs.apply(trailer).ok_or(EntryError::Malformed("inputs of scripts that cannot be read"))
    }

    /// Runs a command of an entry that runs or manages scripts.
    pub(super) fn script_command(
        &mut self,
        (spec, command): (&Spec, ScriptCommand),
        head: CommandHead,
        arguments: Arguments<'_>,
        context: &Context,
        reply: &mut Reply,
    ) {
        match command {
            ScriptCommand::Run(run) => {
                if let Err(why) = self.run_script((spec, run), head, arguments, context, reply) {
                    reply.error(why);
                }
            }
            _ => _ = scripts::manage_cache(&mut self.data.scripts.table, command, arguments, reply),
        }
    }

    /// Runs a script, and writes its reply unless it returns an error.
    fn run_script(
        &mut self,
        (spec, run): (&Spec, ScriptRun),
        head: CommandHead,
        arguments: Arguments<'_>,
        context: &Context,
        reply: &mut Reply,
    ) -> Result<(), ErrorLine> {
        let call = ScriptCall::parse(spec, arguments)?;
        let found = match self.find_script(run, head, call) {
            // Another shard may know the script.
            Err(_) if run.by == ScriptName::Hash && self.scope().has_other_shards() && self.may_undo_item() => {
                self.conflicts.obstacle = Some(Obstacle::OtherShard);
                return Ok(());
            }
            found => found?,
        };
        let databases = if self.conflicts.is_proxied { ALL_DATABASES } else { self.databases };
        let modules = &self.data.scripts.functions.modules;
        let rules = ScriptRules::new(run, &found, self.scope().rules_fence(), call, head.database, modules)?
            .limited_to(databases)
            .under(context.semantics);
        let rules =
            rules.of_caller(scripts::Caller { user: self.caller.clone(), client: self.client }, &self.shard.stats.node);
        if context.semantics >= Semantics::V2 {
            self.data.scripts.inputs.advance_time(context.wall_ms);
        }
        if matches!(self.conflicts.script_undo, ScriptUndo::Shared { has_fresh_vms: true }) {
            scripts::renew_engine();
        }
        let outcome =
            match self.try_script(&found, call, rules.for_another_run(&self.shard.stats.node), head, context, reply) {
                // The memory that a VM needs depends on what ran in it before, so only a failure in a fresh VM is final.
                Err((Halt::OutOfMemory, _)) if !self.conflicts.script_undo.is_shared() && scripts::renew_engine() => {
                    self.try_script(&found, call, rules, head, context, reply)
                }
                outcome => outcome,
            };
        match outcome {
            Ok(()) | Err((Halt::KeyUnavailable, _)) => Ok(()),
            Err((halt, _)) if self.conflicts.script_undo.is_shared() => {
                self.conflicts.script_undo =
                    ScriptUndo::SharedAndHalted { is_out_of_memory: matches!(halt, Halt::OutOfMemory) };
                Ok(())
            }
            Err((_, error)) => Err(error),
        }
    }

    /// If a skipped command runs a script: does to the script cache and to the scripts' clock what the run would do.
    pub(super) fn pass_over_script(&mut self, spec: &Spec, head: CommandHead, words: Arguments<'_>, context: &Context) {
        if let Handler::Script(ScriptCommand::Run(run)) = spec.handler
            && let Ok(call) = ScriptCall::parse(spec, words)
            && self.find_script(run, head, call).is_ok()
            && context.semantics >= Semantics::V2
        {
            self.data.scripts.inputs.advance_time(context.wall_ms);
        }
    }

    /// The keys that the running script may use.
    fn scope(&self) -> ScriptScope<'_> {
        let (fence, transactions) = (&self.data.fence, Some(&self.data.transactions));
        ScriptScope { fence, transactions, is_proxied: self.conflicts.is_proxied }
    }

    /// Whether the item of the running script can be undone as a whole.
    fn may_undo_item(&self) -> bool {
        self.conflicts.script_undo != ScriptUndo::OwnInTransaction
    }

    /// Finds the script that a call names, and updates its LRU position in the script cache.
    fn find_script(
        &mut self,
        run: ScriptRun,
        head: CommandHead,
        call: ScriptCall<'_>,
    ) -> Result<ResolvedScript, ErrorLine> {
        let table = &mut self.data.scripts.table;
        let parsed = || scripts::parse_hash(call.name).ok_or(scripts::NO_SCRIPT);
        let (hash, body) = match run.by {
            ScriptName::Function => return ResolvedScript::function(&self.data.scripts.functions.libraries, call.name),
            ScriptName::Module => return ResolvedScript::module_command(&self.data.scripts.functions.modules, call),
            ScriptName::Body if head.by_hash => {
                let hash = parsed()?;
                (hash, table.recall(&hash).ok_or(scripts::NO_SCRIPT)?)
            }
            ScriptName::Body => {
                let hash = commands::script_hash(call.name);
                (hash, table.use_new(hash, call.name))
            }
            ScriptName::Hash => {
                let hash = parsed()?;
                (hash, table.use_known(&hash).ok_or(scripts::NO_SCRIPT)?)
            }
        };
        ResolvedScript::script(hash, body)
    }

    /// Runs a script. The error is why it was halted and undone, with the reply for its client.
    fn try_script(
        &mut self,
        found: &ResolvedScript,
        call: ScriptCall<'_>,
        rules: ScriptRules,
        head: CommandHead,
        context: &Context,
        reply: &mut Reply,
    ) -> Result<(), (Halt, ErrorLine)> {
        let watch = self.watch_script();
        let revision = self.data.revision();
        let undo = (!self.conflicts.script_undo.is_shared()).then(|| self.begin_undo());
        // `allow-oom` overrides only a memory shortage.
        let shortage = head.shortage;
        let refusal = shortage.refusal().filter(|_| shortage != Shortage::Memory || !found.flags.allow_oom);
        let mut host = ApplyHost {
            turn: self,
            rules,
            context,
            watch,
            refusal,
            calls: 0,
            has_written: false,
            has_used_random: false,
            has_read_locally: false,
        };
        let outcome = match found.module_command {
            Some(spec) => run_module_command(&mut host, spec, call.arguments, reply),
            None => host.run_lua(found, call, reply),
        };
        let mut outcome = outcome.map_err(|halt| (halt, host.error_of(halt)));
        if host.has_read_locally
            && let Err((_, error)) = &outcome
        {
            // The script has read replica-local state, so another replica may run it to the end. This replica must
            // therefore keep the earlier writes too.
            reply.error(error);
            outcome = Ok(());
        }
        let (published, has_used_random) = (host.rules.take_published(), host.has_used_random);
        if outcome.is_ok() {
            host.rules.report(&host.turn.shard.stats.node);
        }
        if self.shard.data.slow_script_since_ns.swap(0, Ordering::AcqRel) > 0 {
            self.renew_interest();
        }
        match undo {
            Some(_) if outcome.is_ok() => self.data.keyspace.keep_changes(),
            Some(undo) => self.undo(undo),
            None => (),
        }
        // Only the node that proposed the entry sends the script's Pub/Sub messages.
        if outcome.is_ok() && self.client.is_some() {
            self.published.extend(published);
        }
        // Record scripts that write, so that they skip the trial run as a read. Random scripts count too, because the
        // trial and the logged run have different seeds: a script that writes with probability p would write with
        // probability p squared.
        if (self.data.revision() != revision || has_used_random) && !(found.module_command.is_some() && found.has_flags)
        {
            match &found.script {
                Some((hash, _)) => self.data.scripts.table.record_writer(hash),
                None => self.data.scripts.functions.record_writer(call.name),
            }
        }
        outcome
    }
}

impl Turn<'_> {
    /// Returns a VM hook that marks a long-running script as slow for other threads. The hook never stops the script,
    /// because each replica has its own clock and they would disagree.
    fn watch_script(&self) -> Rc<dyn Fn() -> Option<Halt>> {
        let (clock, recorded_ns) = (self.clock.clone(), Arc::clone(&self.shard.data.slow_script_since_ns));
        let since_ns = clock.monotonic_ns().max(1);
        Rc::new(move || {
            if recorded_ns.load(Ordering::Relaxed) == 0 && clock.monotonic_ns() > since_ns + SLOW_NS {
                recorded_ns.store(since_ns, Ordering::Relaxed);
            }
            None
        })
    }
}

/// The host that runs a script's commands while its entry is applied.
struct ApplyHost<'t, 'a> {
    turn: &'t mut Turn<'a>,
    rules: ScriptRules,
    context: &'t Context,
    /// See [`Turn::watch_script`].
    watch: Rc<dyn Fn() -> Option<Halt>>,
    /// The error for commands that add data. It applies until the script's first write.
    refusal: Option<&'static str>,
    calls: u64,
    has_written: bool,
    /// The script has used `math.random`.
    has_used_random: bool,
    /// The script has called a command for which [`is_local_read`] holds. Its further execution may differ between
    /// replicas, so it must not change data any more.
    has_read_locally: bool,
}

impl ApplyHost<'_, '_> {
    fn run_lua(&mut self, found: &ResolvedScript, call: ScriptCall<'_>, reply: &mut Reply) -> Result<(), Halt> {
        let hash = found.script.as_ref().map(|(hash, _)| scripts::show_hash(hash)).unwrap_or_default();
        let (keys, values): (Vec<_>, Vec<_>) = (call.keys().collect(), call.values().collect());
        // The libraries must not be borrowed from the data, which the script changes.
        let libraries = self.turn.data.scripts.functions.libraries.clone();
        let run = Run {
            code: scripts::code_of(found, &hash, &libraries, call),
            keys: &keys,
            arguments: &values,
            now_ms: self.context.now_ms,
            dialect: match self.context.semantics {
                Semantics::V1 => Dialect::V1,
                Semantics::V2 | Semantics::V3 => Dialect::V2,
            },
            seed: self.context.seed,
            steps_max: scripts::LOGGED_STEPS_MAX,
            watch: Some(Rc::clone(&self.watch)),
            keeps_variables: false,
            is_dry_run: false,
            memory_bytes_max: usize::MAX,
        };
        scripts::with_engine(|engine| engine.run(&run, self, reply))
    }

    /// The reply to a script that was halted.
    fn error_of(&mut self, halt: Halt) -> ErrorLine {
        match halt {
            Halt::ModuleFailed if self.has_read_locally && self.has_written => FAILED_AFTER_LOCAL_READ.into(),
            Halt::ModuleFailed => self.rules.take_failure(),
            _ if self.has_read_locally => ErrorLine::err(halt),
            Halt::OutOfMemory => scripts::OUT_OF_MEMORY.into(),
            _ => scripts::OVER_BUDGET.into(),
        }
    }

    fn reads_locally(&self, spec: &Spec) -> bool {
        is_local_read(spec, self.context.semantics)
    }

    fn run_data(&mut self, spec: &Spec, command: Arguments<'_>, reply: &mut Reply) {
        self.calls += 1;
        let seed = self.context.seed ^ self.calls.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut context = Context::of_entry(usize::from(self.rules.database), self.context.now_ms, seed);
        (context.no_touch, context.semantics) = (self.context.no_touch, self.context.semantics);
        context.is_in_script = true;
        if self.context.is_replayed {
            (context.is_replayed, context.wall_ms) = (true, self.context.wall_ms);
        }
        self.has_read_locally |= self.reads_locally(spec);
        self.turn.count(spec, command, &context, reply, |turn, reply| match self.has_read_locally {
            // Use `run_read` here. Under `run_write` even a read may change data: PFCOUNT stores its estimate.
            true => commands::run_read(spec, &turn.data, command, &context, reply),
            false => turn.run_write(spec, command, &context, reply),
        });
        self.turn.handle_effects();
        self.turn.record_uses(spec, command, &context);
    }

    fn run_node_command(&mut self, spec: &Spec, command: Arguments<'_>, reply: &mut Reply) {
        self.turn.count(spec, command, self.context, reply, |turn, reply| {
            let inputs = &turn.data.scripts.inputs;
            let (time_us, subscribers) = match self.context.semantics {
                Semantics::V1 => (self.context.now_ms.saturating_mul(1000), None),
                Semantics::V2 | Semantics::V3 => (inputs.time_us, Some(&*inputs.subscribers as _)),
            };
            self.rules.run_node_command(spec, command, time_us, subscribers, reply);
        });
    }
}

impl RuledHost for ApplyHost<'_, '_> {
    fn rules(&mut self) -> &mut ScriptRules {
        &mut self.rules
    }

    fn poll(&self) -> Option<Halt> {
        (self.watch)()
    }

    fn seed(&self) -> u64 {
        self.context.seed
    }

    fn original_name<'a>(&mut self, name: &'a [u8]) -> Result<Option<&'a [u8]>, Halt> {
        Ok(Some(name))
    }
}

impl Host for ApplyHost<'_, '_> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        // The VM reuses its buffer, and a read on this thread may have limited it.
        reply.set_limit(usize::MAX);
        let Some(spec) = self.rules.check(self.turn.scope().rules_fence(), command, reply)? else { return Ok(()) };
        match self.turn.scope().obstacle(spec, command) {
            None => (),
            // After a replica-local read, the replicas may disagree on whether the script gets here.
            Some(obstacle) if self.turn.may_undo_item() && !self.has_read_locally => {
                self.turn.conflicts.obstacle = Some(obstacle);
                return Err(Halt::KeyUnavailable);
            }
            Some(obstacle) => {
                return self
                    .rules
                    .refuse(if obstacle == Obstacle::OtherShard { scripts::NOT_LOCAL } else { LOCKED }, reply);
            }
        }
        match spec.handler {
            Handler::Write(_) if self.has_read_locally => return self.rules.refuse(WRITE_AFTER_LOCAL_READ, reply),
            // A later failure of the module could not be undone on all replicas alike.
            Handler::Read(_) if self.has_written && self.rules.is_in_module() && self.reads_locally(spec) => {
                return self.rules.refuse(LOCAL_READ_IN_MODULE, reply);
            }
            Handler::Write(_) | Handler::Script(_)
                if let Some(why) = self.refusal
                    && !self.has_written
                    && spec.flags.contains(commands::Flags::DENYOOM) =>
            {
                return self.rules.refuse(why, reply);
            }
            Handler::Script(_) if spec.loaded.is_some() => {
                run_module_command(self, spec, command, reply)?;
                self.turn.count(spec, command, self.context, &mut Reply::new(reply.protocol()), |_, _| ());
            }
            Handler::Read(_) | Handler::Write(_) => {
                self.has_written |= spec.is_write();
                self.run_data(spec, command, reply);
            }
            _ => self.run_node_command(spec, command, reply),
        }
        if self.turn.client.is_some() {
            self.turn.reporting.script_call(spec, command, self.rules.database, self.turn.clock);
        }
        Ok(())
    }

    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool> {
        self.rules.may_run(command)
    }

    fn record_random_use(&mut self) {
        self.has_used_random = true;
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        // As in Redis, replicas write the log line too.
        scripts::log(level, message);
    }
}
