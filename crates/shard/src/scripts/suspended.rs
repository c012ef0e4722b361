//! Runs a script on a proxy, for a transaction across shards. The script is suspended at each command on data, until
//! the shard of the command's keys has replied.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use commands::{Handler, NodeCommand, Renames, ScriptCall, ScriptRun, Spec};
use resp::{ArgumentRanges, Arguments, ErrorLine, Protocol, Reply};
use scripting::{Coroutine, Dialect, Engine, Halt, Host, Libraries, LogLevel, Requester, Run, Suspension};
use wasm_modules::Modules;

use super::call_log::{CallLog, LoggedCall};
use super::callers::Caller;
use super::engine::MEMORY_BYTES_MAX;
use super::module_commands::{RuledHost, run_module_command};
use super::read::log;
use super::renaming::RenamingHost;
use super::rules::{ResolvedScript, ScriptRules, code_of, show_hash};
use crate::fence::Fence;
use crate::pubsub::message::PubSubMessage;
use crate::pubsub::subscribers::NodeSubscribers;
use crate::stats::Stats;

/// The parameters of a script that runs on a proxy.
pub struct ProxiedCall {
    /// The RESP array of the command that runs the script.
    pub raw: Bytes,
    /// The row of that command.
    pub spec: &'static Spec,
    /// The kind of that command.
    pub run: ScriptRun,
    /// The script.
    pub found: ResolvedScript,
    /// The libraries, for a function.
    pub libraries: Libraries,
    /// The loaded modules.
    pub modules: Modules,
    /// The selected database.
    pub database: u8,
    /// How many databases the script may use.
    pub databases: u8,
    /// The protocol of the script's reply.
    pub protocol: Protocol,
    /// The time in ms since 1970.
    pub now_ms: u64,
    /// The node's names of commands.
    pub renames: Arc<Renames>,
    /// Runs INFO.
    pub stats: Arc<Stats>,
    /// How much memory the VM may use.
    pub memory_bytes_max: usize,
    /// The seed for the script's random choices.
    pub seed: u64,
    /// Who runs the script.
    pub caller: Caller,
    /// The Pub/Sub subscriber counts.
    pub subscribers: Arc<NodeSubscribers>,
    /// Polled periodically to learn whether the script has to stop.
    pub watch: Rc<dyn Fn() -> Option<Halt>>,
    /// Whether the script has computed for so long that it must let the other tasks of its thread run.
    pub is_slice_over: Box<dyn Fn() -> bool>,
}

/// A command of a script that needs a shard: a command on data, or TIME.
pub struct ScriptRequest {
    /// The command's row.
    pub spec: &'static Spec,
    /// The RESP array of the command.
    pub raw: Bytes,
    /// The database that the script has selected.
    pub database: u8,
    /// The protocol in which the script wants the reply.
    pub protocol: Protocol,
}

/// A script that has run to its end.
pub struct ScriptResult {
    /// The script's reply.
    pub reply: Vec<u8>,
    /// The Pub/Sub messages that the script has published.
    pub published: Vec<PubSubMessage>,
    /// The commands that the script has called.
    pub calls: CallLog,
    rules: Option<ScriptRules>,
}

impl ScriptResult {
    /// Writes ACL LOG and the audit log. Call it once the result is final.
    pub fn report(&mut self, stats: &Stats) {
        self.rules.iter_mut().for_each(|rules| rules.report(stats));
    }
}

/// Why a script has not run to its end. Its transaction must not commit.
pub enum ScriptFailure {
    /// The script has exceeded a limit.
    Halted(Halt),
    /// The command of a module has failed, with this reply.
    Module(ErrorLine),
}

/// A script that is running on a proxy.
pub struct SuspendedScript(Coroutine<Option<ScriptRequest>, Bytes, Result<ScriptResult, ScriptFailure>>);

impl SuspendedScript {
    /// The size of the stack that each script has.
    pub const STACK_BYTES: usize = scripting::COROUTINE_STACK_BYTES;

    /// Prepares a script. It begins at the first [`Self::resume`].
    ///
    /// # Errors
    /// If there is no memory for its stack.
    pub fn new(call: ProxiedCall) -> io::Result<Self> {
        Coroutine::new(MEMORY_BYTES_MAX, move |engine, requester| run(&call, engine, requester)).map(Self)
    }

    /// Runs the script until its next request, or its end. `reply` answers the last request. A request of `None`
    /// only asks for a pause, and takes any reply.
    pub fn resume(
        &mut self,
        reply: Option<Bytes>,
    ) -> Suspension<Option<ScriptRequest>, Result<ScriptResult, ScriptFailure>> {
        self.0.resume(reply)
    }
}

fn run(
    asked: &ProxiedCall,
    engine: &mut Engine,
    requester: &Requester<'_, Option<ScriptRequest>, Bytes>,
) -> Result<ScriptResult, ScriptFailure> {
    let (mut ranges, mut reply) = (ArgumentRanges::default(), Reply::new(asked.protocol));
    let arguments = resp::parse_stored(&asked.raw, &mut ranges).expect("it was a command that decoded");
    let call = ScriptCall::parse(asked.spec, arguments).expect("it was parsed to find the script");
    let rules = match ScriptRules::new(asked.run, &asked.found, &Fence::All, call, asked.database, &asked.modules) {
        Ok(rules) => rules.limited_to(asked.databases).of_caller(asked.caller.clone(), &asked.stats),
        Err(why) => {
            reply.error(why);
            return Ok(ScriptResult {
                reply: reply.into_bytes(),
                published: Vec::new(),
                calls: CallLog::default(),
                rules: None,
            });
        }
    };
    let mut host = ProxyHost { requester, asked, rules, calls: CallLog::default() };
    let outcome = match asked.found.module_command {
        Some(spec) => run_module_command(&mut host, spec, arguments, &mut reply),
        None => run_lua(engine, call, &mut host, &mut reply),
    };
    outcome.map_err(|halt| match halt {
        Halt::ModuleFailed => ScriptFailure::Module(host.rules.take_failure()),
        halt => ScriptFailure::Halted(halt),
    })?;
    let ProxyHost { mut rules, calls, .. } = host;
    Ok(ScriptResult { reply: reply.into_bytes(), published: rules.take_published(), calls, rules: Some(rules) })
}

fn run_lua(engine: &mut Engine, call: ScriptCall<'_>, host: &mut ProxyHost<'_>, reply: &mut Reply) -> Result<(), Halt> {
    let asked = host.asked;
    let hash = asked.found.script.as_ref().map(|(hash, _)| show_hash(hash)).unwrap_or_default();
    let (keys, values): (Vec<_>, Vec<_>) = (call.keys().collect(), call.values().collect());
    let run = Run {
        code: code_of(&asked.found, &hash, &asked.libraries, call),
        keys: &keys,
        arguments: &values,
        now_ms: asked.now_ms,
        dialect: Dialect::V3,
        keeps_variables: false,
        is_dry_run: false,
        memory_bytes_max: asked.memory_bytes_max,
        seed: asked.seed,
        steps_max: u64::MAX,
        watch: Some(Rc::clone(&asked.watch)),
    };
    let outcome = engine.run(&run, &mut RenamingHost::new(host, &asked.renames, false), reply);
    if outcome == Err(Halt::OutOfMemory) {
        *engine = Engine::new(MEMORY_BYTES_MAX);
    }
    outcome
}

struct ProxyHost<'a> {
    requester: &'a Requester<'a, Option<ScriptRequest>, Bytes>,
    asked: &'a ProxiedCall,
    rules: ScriptRules,
    calls: CallLog,
}

impl ProxyHost<'_> {
    fn maybe_pause(&self) -> Result<(), Halt> {
        if (self.asked.is_slice_over)() { self.requester.ask(None).map(drop).ok_or(Halt::Killed) } else { Ok(()) }
    }
}

impl RuledHost for ProxyHost<'_> {
    fn rules(&mut self) -> &mut ScriptRules {
        &mut self.rules
    }

    fn poll(&self) -> Option<Halt> {
        (self.asked.watch)().or_else(|| self.maybe_pause().err())
    }

    fn seed(&self) -> u64 {
        self.asked.seed
    }

    fn original_name<'a>(&mut self, name: &'a [u8]) -> Result<Option<&'a [u8]>, Halt> {
        Ok(self.asked.renames.original_name(name))
    }
}

impl Host for ProxyHost<'_> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        let Some(spec) = self.rules.check(&Fence::All, command, reply)? else { return Ok(()) };
        let database = self.rules.database;
        let mark = reply.mark();
        match spec.handler {
            _ if spec.loaded.is_some() => run_module_command(self, spec, command, reply)?,
            Handler::Read(_) | Handler::Write(_) | Handler::Node(NodeCommand::Time) => {
                let raw = Bytes::copy_from_slice(command.raw());
                let request = ScriptRequest { spec, raw, database, protocol: reply.protocol() };
                reply.raw(&self.requester.ask(Some(request)).ok_or(Halt::Killed)?);
            }
            Handler::Node(NodeCommand::Info) => self.asked.stats.write_info(command, reply),
            _ => self
                .asked
                .subscribers
                .read(true, |counts| self.rules.run_node_command(spec, command, 0, Some(counts), reply)),
        }
        let error = Some(reply.since(mark)).filter(|reply| reply.starts_with(b"-")).unwrap_or_default();
        self.calls.push(&LoggedCall { spec, arguments: command, database, nanoseconds: None, error });
        Ok(())
    }

    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool> {
        self.rules.may_run(command)
    }

    fn pauses(&self) -> bool {
        true
    }

    fn pause(&mut self) -> Result<(), Halt> {
        self.maybe_pause()
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        log(level, message);
    }
}
