//! Checks which commands a script may call, and runs those that do not access data. The rules are the same whether the
//! script runs in a log entry or as a read.

use acl::{Asker, Reason, Refusal};
use bytes::Bytes;
use commands::{
    Access, ClusterCommand, Flags, Handler, NodeCommand, PubSubCommand, ScriptCall, ScriptName, ScriptRun,
    SessionCommand, Spec,
};
use keyspace::Semantics;
use resp::{Arguments, ErrorLine, Reply};
use scripting::{Code, Halt, Header, Libraries, ScriptFlags};
use slot::Slot;
use wasm_modules::Modules;

use super::callers::Caller;
use super::module_calls::ModuleCalls;
use super::{ScriptHash, Scripts};
use crate::entry::ALL_DATABASES;
use crate::fence::Fence;
use crate::pubsub::message::PubSubMessage;
use crate::pubsub::subscribers::CountSubscribers;
use crate::refusals::NO_SWAPDB;
use crate::stats::{ScriptAudit, Stats};

/// The reply if the script is not in the cache.
pub const NO_SCRIPT: &str = "NOSCRIPT No matching script.";
pub(crate) const NOT_LOCAL: &str = "ERR Attempted to access a non local key in a cluster node";
pub(super) const UNKNOWN_COMMAND: &str = "ERR Unknown command called from script";
const NO_FUNCTION: &str = "ERR Function not found";
const NO_SUCH_DATABASE: &str = "ERR DB index is out of range";
const NOT_FROM_SCRIPTS: &str = "ERR This Valkey command is not allowed from script";
const NO_CLUSTER: &str = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
/// The most bytes that one script may publish. The messages are buffered until the script has ended.
const PUBLISHED_BYTES_MAX: usize = 64 << 20;
/// The most ACL refusals that are recorded for one script.
const DENIED_MAX: usize = 1000;
const QUERY_NEEDS_ALL_KEYS: &str =
    "NOPERM a script may run a query by label or a search only for a user who may read all keys";
const TOO_MUCH: &str = "ERR a script publishes 64mb at most";
const TOO_MANY_SUBSCRIPTIONS: &str = "ERR a script that writes cannot count subscribers: the node has more than 2.5 million channels, or 32mb of patterns";
const READ_ONLY_SCRIPT: &str = "ERR Write commands are not allowed from read-only scripts.";
const READ_ONLY_MODULE: &str =
    "ERR the command of a module writes, but it has the flag readonly, or a read-only script calls it";
const WRITES: &str = "ERR Can not execute a script with write flag using *_ro command.";

/// A script or function that was resolved and is ready to run.
#[derive(Clone)]
pub struct ResolvedScript {
    /// The hash and the text of a script; `None` for a function or a module's command.
    pub script: Option<(ScriptHash, Bytes)>,
    /// The row of a module's command.
    pub module_command: Option<&'static Spec>,
    /// The flags from the script's `#!` line, or the flags of the function.
    pub flags: ScriptFlags,
    /// Whether the script declares flags. A script without a `#!` line follows older rules.
    pub has_flags: bool,
}

impl ResolvedScript {
    /// Resolves the script of a call from its arguments and the shard's scripts.
    ///
    /// # Errors
    /// If the script is unknown, or its first line is invalid.
    pub fn of_call(run: ScriptRun, call: ScriptCall<'_>, scripts: &Scripts) -> Result<Self, ErrorLine> {
        let (hash, known) = match run.by {
            ScriptName::Function => return Self::function(&scripts.functions.libraries, call.name),
            ScriptName::Module => return Self::module_command(&scripts.functions.modules, call),
            ScriptName::Body => {
                let hash = commands::script_hash(call.name);
                let known = scripts.table.get(&hash).cloned();
                (hash, known.or_else(|| Some(Bytes::copy_from_slice(call.name))))
            }
            ScriptName::Hash => {
                let hash = parse_hash(call.name).ok_or(NO_SCRIPT)?;
                (hash, scripts.table.get(&hash).cloned())
            }
        };
        Self::script(hash, known.ok_or(NO_SCRIPT)?)
    }

    /// Resolves a script from its body.
    ///
    /// # Errors
    /// If the first line of the script is invalid.
    pub fn script(hash: ScriptHash, body: Bytes) -> Result<Self, ErrorLine> {
        let header = Header::parse(&body)?;
        Ok(Self {
            script: Some((hash, body)),
            module_command: None,
            flags: header.flags,
            has_flags: header.has_shebang,
        })
    }

    /// Resolves a function in the shard's libraries.
    ///
    /// # Errors
    /// If there is no function with this name.
    pub fn function(libraries: &Libraries, name: &[u8]) -> Result<Self, ErrorLine> {
        let (_, function) = libraries.function(name).ok_or(NO_FUNCTION)?;
        Ok(Self { script: None, module_command: None, flags: function.flags, has_flags: true })
    }

    /// Resolves the command of a loaded module.
    ///
    /// # Errors
    /// If no module has the command.
    pub fn module_command(modules: &Modules, call: ScriptCall<'_>) -> Result<Self, ErrorLine> {
        let spec = modules.lookup(call.name).ok_or_else(|| commands::unknown_command(call.arguments))?;
        let command = &spec.loaded.expect("the row is from a module").definition;
        let flags = ScriptFlags {
            no_writes: command.access == Access::ReadOnly,
            allow_oom: !spec.flags.contains(Flags::DENYOOM),
            no_cluster: !command.is_for_clusters,
            allow_cross_slot_keys: true,
            ..ScriptFlags::default()
        };
        Ok(Self { script: None, module_command: Some(spec), flags, has_flags: command.access != Access::Any })
    }

    /// Whether the script certainly writes nothing.
    pub fn only_reads(&self, run: ScriptRun) -> bool {
        run.is_read_only || self.flags.no_writes
    }
}

/// Parses a SHA-1 that a client sent; `None` if the text is not one.
pub fn parse_hash(text: &[u8]) -> Option<ScriptHash> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let (pairs, []) = text.as_chunks::<2>() else { return None };
    let mut hash = ScriptHash::default();
    if pairs.len() != hash.len() {
        return None;
    }
    for (byte, [high, low]) in hash.iter_mut().zip(pairs) {
        *byte = digit(*high)? << 4 | digit(*low)?;
    }
    Some(hash)
}

/// A hash as clients see it: 40 lower-case digits.
pub fn show_hash(hash: &ScriptHash) -> String {
    hash.iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}

/// Selects the code for the VM: the script's body, or the named function. `shown` is the script's hash as [`show_hash`]
/// writes it.
pub(crate) fn code_of<'a>(
    found: &'a ResolvedScript,
    shown: &'a str,
    libraries: &'a Libraries,
    call: ScriptCall<'a>,
) -> Code<'a> {
    match &found.script {
        Some((_, body)) => Code::Script { hash: shown, body },
        None => Code::Function { libraries, name: call.name },
    }
}

/// The restrictions and the state of one execution of a script.
pub(crate) struct ScriptRules {
    caller: Caller,
    /// Set while the audit log is on.
    audit: Option<Box<dyn ScriptAudit>>,
    /// The ACL refusals of `caller`. They are reported when the script has ended.
    denied: Vec<(Reason, Vec<u8>)>,
    is_read_only: bool,
    /// The script's commands may use keys of different slots, if this shard serves them.
    crosses_slots: bool,
    /// The slot of the keys that the script has used so far.
    slot: Option<Slot>,
    /// The database that is selected.
    pub(crate) database: u8,
    /// How many databases the script may use.
    databases: u8,
    semantics: Semantics,
    /// The Pub/Sub messages of the script. They are sent when the script has ended.
    published: Vec<PubSubMessage>,
    published_bytes: usize,
    pub(super) module_calls: ModuleCalls,
}

/// What the command of a module changes in the rules of its caller.
#[derive(Clone, Copy)]
pub(super) struct CallerState {
    is_read_only: bool,
    database: u8,
}

impl ScriptRules {
    /// Creates the rules for one execution of a script.
    ///
    /// # Errors
    /// If the script's flags or keys do not allow this call on this shard.
    pub(crate) fn new(
        run: ScriptRun,
        found: &ResolvedScript,
        fence: &Fence,
        call: ScriptCall<'_>,
        database: u8,
        modules: &Modules,
    ) -> Result<Self, &'static str> {
        if found.flags.no_cluster && *fence != Fence::All {
            return Err(NO_CLUSTER);
        }
        if run.is_read_only && found.has_flags && !found.flags.no_writes {
            return Err(WRITES);
        }
        let crosses_slots = !found.has_flags || found.flags.allow_cross_slot_keys;
        let slot = call.keys().next().map(Slot::of_key);
        let (is_read_only, published) = (found.only_reads(run), Vec::new());
        let databases = ALL_DATABASES;
        Ok(Self {
            caller: Caller::default(),
            audit: None,
            denied: Vec::new(),
            is_read_only,
            crosses_slots,
            slot,
            database,
            databases,
            semantics: Semantics::V3,
            published,
            published_bytes: 0,
            module_calls: ModuleCalls::new(modules.clone()),
        })
    }

    /// Sets who runs the script.
    pub(crate) fn of_caller(self, caller: Caller, stats: &Stats) -> Self {
        Self { audit: caller.client.and_then(|client| stats.audit_script(client)), caller, ..self }
    }

    /// Copies rules that have not been used yet.
    pub(crate) fn for_another_run(&self, stats: &Stats) -> Self {
        let (caller, denied, published) = Default::default();
        let module_calls = self.module_calls.clone();
        Self { caller, audit: None, denied, published, module_calls, ..*self }.of_caller(self.caller.clone(), stats)
    }

    /// Sets how many databases the script may use.
    pub(crate) fn limited_to(self, databases: u8) -> Self {
        Self { databases, ..self }
    }

    /// Sets the semantics of the script's log entry, which decide whether the commands of modules exist.
    pub(crate) fn under(self, semantics: Semantics) -> Self {
        Self { semantics, ..self }
    }

    /// Applies the flags of a module's command, until [`Self::leave_module`].
    pub(super) fn enter_module(&mut self, spec: &Spec) -> CallerState {
        let caller = CallerState { is_read_only: self.is_read_only, database: self.database };
        self.is_read_only |= !spec.may_write_by_script();
        self.module_calls.depth += 1;
        caller
    }

    pub(super) const fn leave_module(&mut self, caller: CallerState) {
        CallerState { is_read_only: self.is_read_only, database: self.database } = caller;
        self.module_calls.depth -= 1;
    }

    pub(crate) const fn is_in_module(&self) -> bool {
        self.module_calls.depth > 0
    }

    /// Refuses a command. A script gets the error as its reply, and a module's command fails with it.
    pub(crate) fn refuse(&mut self, why: impl Into<ErrorLine>, reply: &mut Reply) -> Result<(), Halt> {
        if self.is_in_module() {
            self.module_calls.failure = Some(why.into());
            return Err(Halt::ModuleFailed);
        }
        reply.error(why.into());
        Ok(())
    }

    /// The client's reply after [`Halt::ModuleFailed`].
    pub(crate) fn take_failure(&mut self) -> ErrorLine {
        self.module_calls.failure.take().expect("a failed module has left its cause")
    }

    fn resolve(&self, command: Arguments<'_>) -> Result<&'static Spec, commands::CommandError> {
        let internal = || commands::internal_row(command).filter(|_| self.is_in_module());
        commands::resolve_under(self.semantics, command, || {
            self.module_calls.modules.lookup(command.name()).or_else(internal)
        })
    }

    /// Resolves a command that the script calls, and checks that the script may call it. If it may not, writes the reply
    /// and returns `None`.
    ///
    /// # Errors
    /// As [`Self::refuse`].
    pub(crate) fn check(
        &mut self,
        fence: &Fence,
        command: Arguments<'_>,
        reply: &mut Reply,
    ) -> Result<Option<&'static Spec>, Halt> {
        // `RedisModule_Call` knows these two errors by their first words.
        match self.resolve(command).map(|spec| self.check_resolved(fence, spec, command)) {
            Ok(Ok(spec)) => return Ok(Some(spec)),
            Ok(Err(why)) => self.refuse(why, reply)?,
            Err(commands::CommandError::WrongArity(_)) => {
                reply.error("ERR Wrong number of args calling command from script")
            }
            Err(_) => reply.error(UNKNOWN_COMMAND),
        }
        Ok(None)
    }

    fn check_resolved(
        &mut self,
        fence: &Fence,
        spec: &'static Spec,
        command: Arguments<'_>,
    ) -> Result<&'static Spec, ErrorLine> {
        if spec.flags.contains(Flags::NOSCRIPT) {
            return Err(if self.is_in_module() { not_for_modules(spec) } else { NOT_FROM_SCRIPTS.into() });
        }
        if !self.is_in_module()
            && let Err(refusal) = self.check_caller(spec, command)
        {
            self.audit.iter_mut().for_each(|audit| audit.record_refusal(spec, command));
            return Err(refusal);
        }
        let publishes = matches!(spec.handler, Handler::Session(SessionCommand::PubSub(PubSubCommand::Publish { .. })));
        if self.is_read_only && (spec.changes_data() || spec.stores_result.is_some() || publishes) {
            return Err(if self.is_in_module() { READ_ONLY_MODULE } else { READ_ONLY_SCRIPT }.into());
        }
        if *fence != Fence::All {
            self.check_slots(fence, spec, command)?;
        }
        self.check_databases(fence, spec, command)?;
        self.audit.iter_mut().for_each(|audit| audit.record_call(spec, command));
        Ok(spec)
    }

    /// Checks that the user who runs the script may call a command.
    fn check_caller(&mut self, spec: &Spec, command: Arguments<'_>) -> Result<(), ErrorLine> {
        let Some(user) = &self.caller.user else { return Ok(()) };
        let database = usize::from(self.database);
        let (refusal, error) = if let Err(refusal) = user.check(spec, command, database) {
            (refusal, ErrorLine::new(refusal.error(user, spec, Asker::Script)))
        } else if spec.is_query() && !user.may_read_all_keys(spec, command, database) {
            (Refusal::UNNAMED_KEY, QUERY_NEEDS_ALL_KEYS.into())
        } else if let Some(why) = user.sort_refusal(spec, command, database) {
            (Refusal::UNNAMED_KEY, why.into())
        } else {
            return Ok(());
        };
        if self.denied.len() < DENIED_MAX {
            self.denied.push((refusal.reason, refusal.object(spec, command)));
        }
        Err(error)
    }

    /// Writes ACL LOG and the audit log. Called once the result of the script is final.
    pub(crate) fn report(&mut self, stats: &Stats) {
        if let Caller { user: Some(user), client: Some(client) } = &self.caller {
            self.denied.drain(..).for_each(|(reason, object)| stats.denied(*client, user, reason, &object));
        }
        self.audit.take().into_iter().for_each(ScriptAudit::write);
    }

    /// Implements `redis.acl_check_cmd`: whether the script's user may call a command. The command's arguments may be
    /// incomplete. Returns `None` if there is no such command.
    pub(crate) fn may_run(&self, command: Arguments<'_>) -> Option<bool> {
        use commands::CommandError::{ModuleNeedsUpgrade, UnknownCommand, UnknownSubcommand, WrongArity};
        let spec = match self.resolve(command) {
            Ok(spec) => Some(spec),
            Err(UnknownCommand { .. } | UnknownSubcommand { .. } | ModuleNeedsUpgrade(_)) => return None,
            Err(WrongArity(name)) => commands::lookup(name.as_bytes()),
            Err(_) => None,
        };
        let asked = self.caller.user.as_ref().zip(spec);
        Some(asked.is_none_or(|(user, spec)| user.check(spec, command, usize::from(self.database)).is_ok()))
    }

    /// Refuses a command that names a database beyond the script's limit. The commands themselves assume 16 databases.
    fn check_databases(&self, fence: &Fence, spec: &Spec, command: Arguments<'_>) -> Result<(), &'static str> {
        let named = (commands::target_database(spec, command), commands::swapped_databases(spec, command));
        match named {
            (_, Some(_)) if *fence != Fence::All => Err(NO_SWAPDB),
            (Some(target), _) if target >= self.databases => Err(NO_SUCH_DATABASE),
            (_, Some(both)) if both.into_iter().any(|database| database >= self.databases) => Err(NO_SUCH_DATABASE),
            _ => Ok(()),
        }
    }

    fn check_slots(&mut self, fence: &Fence, spec: &Spec, command: Arguments<'_>) -> Result<(), ErrorLine> {
        let crosses = |_| {
            let name = spec.name.to_ascii_lowercase();
            ErrorLine::err(format!(
                "Command '{name}' in script attempted to access keys that don't hash to the same slot"
            ))
        };
        let Some(slot) = commands::slot_of(spec, command).map_err(crosses)? else { return Ok(()) };
        if !fence.serves(slot) {
            return Err(NOT_LOCAL.into());
        }
        if *self.slot.get_or_insert(slot) != slot && !self.crosses_slots {
            return Err("ERR Script attempted to access keys that do not hash to the same slot".into());
        }
        Ok(())
    }

    /// Runs a command that does not access data, or refuses it if its reply depends on the node. `subscribers` is
    /// `None` under [`keyspace::Semantics::V1`], where PUBLISH replies 0, and PUBSUB and CLUSTER KEYSLOT are refused.
    pub(crate) fn run_node_command(
        &mut self,
        spec: &Spec,
        command: Arguments<'_>,
        time_us: u64,
        subscribers: Option<&dyn CountSubscribers>,
        reply: &mut Reply,
    ) {
        use PubSubCommand::{PatternCount, Publish, SubscriberCounts as OfChannels};
        match spec.handler {
            Handler::Session(SessionCommand::PubSub(Publish { .. } | OfChannels(_) | PatternCount))
                if subscribers.is_some_and(CountSubscribers::is_overflowed) =>
            {
                reply.error(TOO_MANY_SUBSCRIPTIONS);
            }
            Handler::Session(SessionCommand::PubSub(OfChannels(kind))) if let Some(counts) = subscribers => {
                reply.array(2 * (command.len() - 2));
                for channel in command.iter().skip(2) {
                    reply.bulk(channel);
                    reply.count(counts.of_channel(kind, channel));
                }
            }
            Handler::Session(SessionCommand::PubSub(PatternCount)) if let Some(counts) = subscribers => {
                reply.count(counts.pattern_count());
            }
            Handler::Cluster(ClusterCommand::KeySlot) if subscribers.is_some() => {
                reply.count(Slot::of_key(command.get(2).unwrap_or_default()).index());
            }
            Handler::Session(SessionCommand::Ping) => match command.get(1) {
                Some(message) => reply.bulk(message),
                None => reply.simple("PONG"),
            },
            Handler::Session(SessionCommand::Echo) => reply.bulk(command.get(1).unwrap_or_default()),
            Handler::Session(SessionCommand::Select) => self.select(command, reply),
            // WAIT does not block in a script, and no replica has the script's own writes yet.
            Handler::Node(NodeCommand::Wait) => reply.integer(0),
            Handler::Session(SessionCommand::PubSub(Publish { is_sharded })) => {
                self.publish(command, is_sharded, subscribers, reply);
            }
            Handler::Node(NodeCommand::Time) => commands::write_time(time_us, reply),
            Handler::Node(
                command_about @ (NodeCommand::Command
                | NodeCommand::CommandCount
                | NodeCommand::CommandList
                | NodeCommand::CommandInfo
                | NodeCommand::CommandDocs
                | NodeCommand::CommandGetKeys
                | NodeCommand::CommandGetKeysAndFlags),
            ) => commands::describe(command_about, command, self.module_calls.modules.table(), reply),
            _ => reply.error(depends_on_node(spec)),
        }
    }

    /// Buffers a message that a script publishes, and replies with the number of its receivers.
    fn publish(
        &mut self,
        command: Arguments<'_>,
        is_sharded: bool,
        subscribers: Option<&dyn CountSubscribers>,
        reply: &mut Reply,
    ) {
        let (channel, message) = (command.get(1).unwrap_or_default(), command.get(2).unwrap_or_default());
        self.published_bytes += channel.len() + message.len() + size_of::<PubSubMessage>();
        if self.published_bytes > PUBLISHED_BYTES_MAX {
            return reply.error(TOO_MUCH);
        }
        self.published.push(PubSubMessage::new(channel, message, is_sharded));
        reply.count(subscribers.map_or(0, |counts| counts.receivers(channel, is_sharded)));
    }

    /// Takes the messages that the script has published, in order.
    pub(crate) fn take_published(&mut self) -> Vec<PubSubMessage> {
        std::mem::take(&mut self.published)
    }

    fn select(&mut self, command: Arguments<'_>, reply: &mut Reply) {
        let number = command.get(1).and_then(keyspace::parse_integer);
        let Some(number) = number else { return reply.error("ERR value is not an integer or out of range") };
        match u8::try_from(number).ok().filter(|number| *number < self.databases) {
            Some(database) => {
                self.database = database;
                reply.ok();
            }
            None => reply.error(NO_SUCH_DATABASE),
        }
    }
}

fn not_for_modules(spec: &Spec) -> ErrorLine {
    ErrorLine::err(format!("a module cannot call '{}'", spec.name.to_ascii_lowercase()))
}

/// Builds the error for a script that calls a command whose reply depends on the node.
fn depends_on_node(spec: &Spec) -> String {
    let name = spec.name.to_ascii_lowercase().replace('|', " ");
    format!("ERR '{name}' depends on the node and cannot be called from a script")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_script_publishes_is_kept_until_it_has_ended() {
        let (mut published, mut ranges) = (Vec::new(), resp::ArgumentRanges::default());
        let mut rules = ScriptRules {
            caller: Caller::default(),
            audit: None,
            denied: Vec::new(),
            is_read_only: false,
            crosses_slots: true,
            slot: None,
            database: 0,
            databases: ALL_DATABASES,
            semantics: Semantics::V3,
            published: Vec::new(),
            published_bytes: 0,
            module_calls: ModuleCalls::new(Modules::default()),
        };
        for (name, is_sharded) in [(&b"PUBLISH"[..], false), (b"SPUBLISH", true)] {
            let mut raw = Vec::new();
            resp::write_command(&mut raw, [name, b"channel", b"message"]);
            let command = resp::parse_stored(&raw, &mut ranges).unwrap();
            let mut reply = Reply::new(resp::Protocol::Resp2);
            let spec = rules.check(&Fence::All, command, &mut reply).unwrap().unwrap();
            rules.run_node_command(spec, command, 0, None, &mut reply);
            assert_eq!(reply.as_bytes(), b":0\r\n");
            published.push(PubSubMessage::new(b"channel", b"message", is_sharded));
        }
        assert_eq!(rules.take_published(), published);
    }

    #[test]
    fn hashes_are_read_in_any_case() {
        let text = "0123456789abcdef0123456789ABCDEF01234567";
        let hash = parse_hash(text.as_bytes()).unwrap();
        assert_eq!((hash[0], hash[7], hash[19]), (0x01, 0xef, 0x67));
        assert_eq!(show_hash(&hash), text.to_ascii_lowercase());
        for wrong in ["", "0123", "x123456789abcdef0123456789ABCDEF01234567", &format!("{text}0"), &format!("{text}00")]
        {
            assert_eq!(parse_hash(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
