//! Runs a script that only reads, outside of the log: on a thread of connections, under the lock of the data, or on a
//! copy of the data.

use std::rc::Rc;

use commands::{Handler, ScriptCall, ScriptRun, Spec};
use keyspace::{Context, Keyspace};
use resp::{Arguments, Reply};
use scripting::{Dialect, Halt, Host, LogLevel, Run};

use super::callers::Caller;
use super::rules::{Found, Rules, code_of, depends_on_node, show_hash};
use super::{Scripts, with_engine};
use crate::fence::Fence;
use crate::publication::Publication;

/// What the script reads.
#[derive(Clone, Copy)]
pub struct Shown<'a> {
    /// The data.
    pub keyspace: &'a Keyspace,
    /// The slots that the shard serves.
    pub fence: &'a Fence,
    /// The libraries.
    pub scripts: &'a Scripts,
}

/// Called with each command that reads.
pub type NoteRead = Rc<dyn Fn(&Spec, Arguments<'_>, &Context)>;

/// How a script is called as a read.
#[derive(Clone)]
pub struct ReadCall<'a> {
    /// The arguments of the command.
    pub call: ScriptCall<'a>,
    /// How it was called.
    pub run: ScriptRun,
    /// The script.
    pub found: &'a Found,
    /// The selected database.
    pub database: u8,
    /// How many databases it may use.
    pub databases: u8,
    /// The time of the log and of the node, in ms since 1970: see [`Context::of_read`].
    pub times_ms: (u64, u64),
    /// The source of random choices.
    pub seed: u64,
    /// What a command that writes is told. `None`: it ends the run, because the leader can run the script in an entry.
    pub refusal: Option<&'static str>,
    /// The user who runs it, if restricted.
    pub caller: Option<Caller>,
    /// Its commands do not count as accesses.
    pub no_touch: bool,
    /// Asked now and then whether the script has to stop.
    pub watch: Rc<dyn Fn() -> Option<Halt>>,
    /// Told about each of its commands that reads.
    pub note_read: Option<NoteRead>,
}

/// Runs the script and writes its reply. Returns what it has published: the caller sends it, unless the script runs
/// again in an entry.
///
/// # Errors
/// The run was given up: it wrote nothing, neither data nor a reply.
pub fn run_as_read(asked: &ReadCall<'_>, shown: Shown<'_>, reply: &mut Reply) -> Result<Vec<Publication>, Halt> {
    let rules = match Rules::new(asked.run, asked.found, shown.fence, asked.call, asked.database) {
        Ok(rules) => rules.limited_to(asked.databases).of_caller(asked.caller.clone()),
        Err(why) => {
            reply.error(why);
            return Ok(Vec::new());
        }
    };
    let hash = asked.found.script.as_ref().map(|(hash, _)| show_hash(hash)).unwrap_or_default();
    let (keys, values): (Vec<_>, Vec<_>) = (asked.call.keys().collect(), asked.call.values().collect());
    let run = Run {
        code: code_of(asked.found, &hash, &shown.scripts.functions.libraries, asked.call),
        keys: &keys,
        arguments: &values,
        now_ms: asked.times_ms.0,
        dialect: Dialect::V2,
        seed: asked.seed,
        steps_max: u64::MAX,
        watch: Some(Rc::clone(&asked.watch)),
    };
    let mut host = Reading { asked, shown, rules, calls: 0 };
    with_engine(|engine| engine.run(&run, &mut host, reply))?;
    host.rules.note_denied();
    Ok(host.rules.take_published())
}

struct Reading<'a> {
    asked: &'a ReadCall<'a>,
    shown: Shown<'a>,
    rules: Rules,
    calls: u64,
}

impl Host for Reading<'_> {
    fn call(&mut self, command: Arguments<'_>, reply: &mut Reply) -> Result<(), Halt> {
        let spec = match self.rules.check(self.shown.fence, command) {
            Ok(spec) => spec,
            Err(why) => {
                reply.error(why);
                return Ok(());
            }
        };
        if spec.changes_data() {
            reply.error(self.asked.refusal.ok_or(Halt::Writes)?);
            return Ok(());
        }
        self.calls += 1;
        let (now_ms, wall_ms) = self.asked.times_ms;
        let Handler::Read(_) = spec.handler else {
            if !self.rules.run_aside(spec, command, now_ms, reply) {
                reply.error(depends_on_node(spec));
            }
            return Ok(());
        };
        let seed = self.asked.seed ^ self.calls.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut context = Context::of_read(usize::from(self.rules.database), now_ms, wall_ms, seed);
        context.no_touch = self.asked.no_touch;
        commands::run_read(spec, self.shown.keyspace, command, &context, reply);
        self.asked.note_read.iter().for_each(|note| note(spec, command, &context));
        // The key is due by the leader's clock, but not yet by the log's: the next entry removes it for everybody.
        if context.met_deadline.get() && self.asked.refusal.is_none() { Err(Halt::Writes) } else { Ok(()) }
    }

    fn may_run(&mut self, command: Arguments<'_>) -> Option<bool> {
        self.rules.may_run(command)
    }

    fn log(&mut self, level: LogLevel, message: &[u8]) {
        log(level, message);
    }
}

/// Writes a script's line to the log of the server.
pub(crate) fn log(level: LogLevel, message: &[u8]) {
    let message = String::from_utf8_lossy(message);
    match level {
        LogLevel::Debug | LogLevel::Verbose => tracing::debug!("script: {message}"),
        LogLevel::Notice => tracing::info!("script: {message}"),
        LogLevel::Warning => tracing::warn!("script: {message}"),
    }
}
