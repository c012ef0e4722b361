//! The configuration: one table of directives, typed settings, and the handle that a running node shares.
//!
//! The rows of [`PARAMS`] parse and check all text (files, flags, CONFIG SET) once, where it enters. The rest of the
//! server reads [`Settings`]. Only [`Disk`], CONFIG REWRITE and the records in `dir` do I/O; [`load()`] gets its
//! [`Files`] from the caller.
//!
//! Each directive has one of three scopes ([`DirectiveScope`]). *Node* values belong to this process. *Shard* values
//! are part of the shard's state, so CONFIG SET changes them with a log entry. [`Config`] holds a copy of the applied
//! values, so that CONFIG GET is right on every replica. *Cluster* values belong to the topology. So CONFIG SET takes
//! several steps:
//!
//! 1. [`Config::plan`] checks all pairs of directive and value, and changes nothing.
//! 2. The caller proposes the shard values ([`Plan::shard`]) as a log entry, and waits. Each replica applies the entry
//!    with [`ShardSettings::take_pairs`], and then calls [`Config::adopt_shard`].
//! 3. [`Config::commit`] changes the node's own values. This step cannot fail.
//!
//! The code that applies log entries never reads a [`Config`]. It reads the [`ShardSettings`] in the shard's own state.

mod atomic_file;
mod command_line;
mod directives;
mod edits;
mod files;
mod load;
mod params;
mod proxy_port;
mod records;
mod rewrite;
mod settings;
mod shared_values;
mod table;
mod users;
mod variables;
mod warnings;
mod words;

#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use users::UserList;

pub use acl::Users;
pub use atomic_file::replace;
pub use command_line::backups::{BackupCommand, BackupTask, RestoreAs, slots_of_share};
pub use command_line::help::{help, sample};
pub use command_line::import::{Import, ImportFrom, ServerUrl};
pub use command_line::sentinel_file::{Sentinel, SentinelCommand, VoterCommand, WatchedMaster, is_for_voters};
pub use directives::allowed::Allowed;
pub use directives::audit::{Audit, AuditRules};
pub use directives::data_files::DataFiles;
pub use directives::feed::ReplicaFieldTtls;
pub use directives::hold_formats::HoldFormats;
pub use directives::listeners::Listener;
pub use directives::percentiles::Percentile;
pub use directives::replication::{PipelineOrder, ReplicationSettings};
pub use directives::tls::{CertificateUser, ClientCertificate, Tls};
pub use files::{Disk, Files};
pub use load::{Invocation, LoadError, Loaded, load, load_with};
pub use params::{DirectiveScope, Form, Mutable, Param, ParamKind, is_secret, param, params};
pub use proxy_port::ProxyPlan;
pub use rewrite::rewrite;
pub use settings::{
    BindAddress, ClientsMemory, ElectionTimeout, EndpointType, LogLevel, Member, OutputLimit, OutputLimits,
    PEER_PORT_OFFSET, Settings, Supervised,
};
pub use shared_values::SharedValue;
pub use table::PARAMS;
pub use users::LineFingerprints;
pub use warnings::{UNSUPPORTED, Unsupported, Warning};

pub use shard::{EvictionPolicy, Fsync, ShardSettings};

/// Prepares a restored data directory for its first start. That start takes the directives of its own configuration, and
/// the users of the backup.
///
/// # Errors
/// If a file cannot be written.
pub fn mark_restored(dir: &Path) -> std::io::Result<()> {
    users::record_restored_users(dir)?;
    edits::clear_record(dir)
}

/// The configuration of a running node. Cheap to clone; all clones show the same settings.
#[derive(Clone)]
pub struct Config {
    shared: Arc<Shared>,
}

struct Shared {
    file: Option<PathBuf>,
    sets_durability: bool,
    /// The settings of the start.
    initial: Arc<Settings>,
    current: RwLock<Arc<Settings>>,
    version: AtomicU64,
    watchers: Mutex<Vec<Watcher>>,
    guards: Mutex<Vec<Guard>>,
    users: UserList,
    /// See [`Config::shard_edits`].
    shard_edits: Mutex<Vec<(&'static str, String)>>,
    /// See [`Config::edited_ms`].
    edited_ms: OnceLock<u64>,
    /// Held while the record of `edits.rs` changes.
    recording: Mutex<()>,
    records: records::Records,
    /// See [`Config::read_next_start_with`].
    read_next_start: OnceLock<fn(&Config) -> Option<Settings>>,
    values: shared_values::SharedValues,
    /// On a proxy-only node: the values of a member, for CONFIG GET.
    member_settings: Mutex<Vec<(String, String)>>,
}

type Watcher = Box<dyn Fn(&Settings) + Send>;

/// A check that can refuse a CONFIG SET; see [`Config::add_guard`].
type Guard = Box<dyn Fn(&Settings, &Settings, &[&str]) -> Result<(), (&'static str, String)> + Send>;

/// A CONFIG SET that is validated but not applied yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The ignored directives that get a new value.
    without_effect: Vec<&'static str>,
    node: Vec<(&'static str, Vec<u8>)>,
    shard: Vec<(&'static str, String)>,
    named_of_shard: Vec<(&'static str, String)>,
    values: Vec<(&'static str, String)>,
}

/// Why CONFIG SET or CONFIG REWRITE did nothing. Its text is the error reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// There is no such directive.
    Unknown(String),
    /// The directive exists, but refuses the value.
    Refused {
        /// The directive.
        name: String,
        /// What is wrong, in Redis's words.
        reason: String,
    },
    /// CONFIG REWRITE, but the process was started without a file.
    NoFile,
    /// CONFIG REWRITE could not write the file. Holds the error.
    NotRewritten(String),
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => write!(f, "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"),
            Self::Refused { name, reason } => {
                write!(f, "ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")
            }
            Self::NoFile => f.write_str("ERR The server is running without a config file"),
            Self::NotRewritten(why) => write!(f, "ERR Rewriting config file: {why}"),
        }
    }
}

impl std::error::Error for ConfigError {}

impl Config {
    /// Creates the shared handle for these settings, which must have passed [`Settings::check`]. `file` is where they
    /// came from; `sets_durability` is explained at [`Loaded`].
    pub fn new(settings: Settings, file: Option<PathBuf>, sets_durability: bool) -> Self {
        let users = UserList::new(&settings);
        let initial = Arc::new(settings);
        let current = RwLock::new(Arc::clone(&initial));
        let (version, watchers, guards) = (AtomicU64::new(1), Mutex::default(), Mutex::default());
        let member_settings = Mutex::default();
        Self {
            shared: Arc::new(Shared {
                file,
                sets_durability,
                initial,
                current,
                version,
                watchers,
                guards,
                users,
                shard_edits: Mutex::default(),
                edited_ms: OnceLock::new(),
                recording: Mutex::default(),
                records: records::Records::default(),
                read_next_start: OnceLock::new(),
                values: shared_values::SharedValues::default(),
                member_settings,
            }),
        }
    }

    /// Creates a configuration with all defaults and no configuration file.
    pub fn defaults() -> Self {
        Self::new(Settings::defaults(), None, false)
    }

    /// The configuration file that the process was started with.
    pub fn file(&self) -> Option<&Path> {
        self.shared.file.as_deref()
    }

    /// Whether the configuration file or the flags set the durability of writes. If not, the shard keeps its stored
    /// durability settings.
    pub fn sets_durability(&self) -> bool {
        self.shared.sets_durability
    }

    /// The passwords and secrets that CONFIG SET has changed, and that the configuration file lacks. A restart may undo
    /// them. This reads the file only if there is such a change.
    pub fn unsaved_secrets(&self) -> Vec<&'static str> {
        let current = self.current();
        let secrets = params().filter(|param| param.secret && param.name != "cluster-secret-old");
        let mut changed: Vec<_> =
            secrets.filter(|param| param.value(&current) != param.value(&self.shared.initial)).collect();
        if let Some(Ok(saved)) = self.file().filter(|_| !changed.is_empty()).map(|file| load::load_file(file, &Disk)) {
            changed.retain(|param| param.value(&current) != param.value(&saved));
        }
        changed.iter().map(|param| param.name).collect()
    }

    /// The directives of this process that CONFIG SET has changed, with their values.
    pub fn run_time_changes(&self) -> Vec<(&'static str, Vec<u8>)> {
        let (current, initial) = (self.current(), &self.shared.initial);
        let settable = params().filter(|param| param.scope == DirectiveScope::Node && param.mutable != Mutable::No);
        let changed = settable.filter(|param| param.value(&current) != param.value(initial));
        changed.map(|param| (param.name, param.value(&current))).collect()
    }

    /// Takes over the [`Self::run_time_changes`] of the process that this one replaces.
    ///
    /// # Errors
    /// If they do not fit the configuration, whose file may have changed. Nothing is taken over then.
    pub fn adopt_changes(&self, changes: &[(&'static str, Vec<u8>)]) -> Result<(), ConfigError> {
        let refused = |name: &str, reason| ConfigError::Refused { name: name.to_owned(), reason };
        let mut next = Settings::clone(&self.current());
        for (name, value) in changes {
            let param = param(name).ok_or_else(|| ConfigError::Unknown((*name).to_owned()))?;
            param.set_value(&mut next, value).map_err(|reason| refused(name, reason))?;
        }
        next.check().map_err(|(name, reason)| refused(name, reason))?;
        self.change(|settings| *settings = next);
        Ok(())
    }

    /// CONFIG REWRITE: writes the current values into the file that the process was started with (see [`rewrite()`]).
    /// The new text is written to another file, synced and renamed, so a crash leaves either the old or the new file.
    pub fn rewrite_file(&self) -> Result<(), ConfigError> {
        let file = self.file().ok_or(ConfigError::NoFile)?;
        let settings = Settings { users: Users::clone(&self.users()), ..Settings::clone(&self.current()) };
        let recording = self.shared.recording.lock();
        rewrite::rewrite_file(file, &settings).map_err(|error| ConfigError::NotRewritten(error.to_string()))?;
        self.record_rewritten_settings(&settings);
        drop(recording);
        self.override_shared_values(&settings);
        self.record_written_requirepass(&settings);
        if settings.aclfile.is_empty() {
            self.record_written_users(LineFingerprints::of_users(settings.users.defined()));
        }
        Ok(())
    }

    /// The current settings. This takes a lock briefly, so frequent callers should cache the result until
    /// [`Config::version`] changes.
    pub fn current(&self) -> Arc<Settings> {
        Arc::clone(&self.shared.current.read())
    }

    /// The settings with which the process was started.
    pub fn initial(&self) -> &Settings {
        &self.shared.initial
    }

    /// A number that increases with every change. Reading it is one atomic load. Settings that are read afterwards are
    /// at least as new.
    pub fn version(&self) -> u64 {
        self.shared.version.load(Ordering::Acquire)
    }

    /// Calls `watcher` after each change, in order, on the thread that made the change. `watcher` must not change the
    /// configuration and must not block. It cannot be removed.
    pub fn watch(&self, watcher: impl Fn(&Settings) + Send + 'static) {
        self.shared.watchers.lock().push(Box::new(watcher));
    }

    /// Registers `guard` as the last check of each CONFIG SET. A guard checks conditions outside the settings, such as
    /// files. It gets the old settings, the new settings, and the names of the directives in the command, some of which
    /// may be unchanged. Its error names a directive and the reason.
    pub fn add_guard(
        &self,
        guard: impl Fn(&Settings, &Settings, &[&str]) -> Result<(), (&'static str, String)> + Send + 'static,
    ) {
        self.shared.guards.lock().push(Box::new(guard));
    }

    /// CONFIG GET: returns the directives whose name or alias matches one of the glob patterns, in table order. If a
    /// pattern is an exact name, the reply repeats the pattern's spelling.
    pub fn get(&self, patterns: &[&[u8]]) -> Vec<(String, Vec<u8>)> {
        let settings = self.current();
        let mut found = Vec::new();
        for param in params() {
            for name in [param.name, param.alias].into_iter().filter(|name| !name.is_empty()) {
                let is_name = |pattern: &[u8]| pattern.eq_ignore_ascii_case(name.as_bytes());
                let is_match = |pattern: &[u8]| keyspace::matches_glob(pattern, name.as_bytes(), true);
                let matching = |pattern: &&&[u8]| if param.hidden { is_name(pattern) } else { is_match(pattern) };
                let Some(pattern) = patterns.iter().find(matching) else { continue };
                let literal = is_name(pattern);
                let written = if literal { String::from_utf8_lossy(pattern).into_owned() } else { name.to_owned() };
                found.push((written, param.value(&settings)));
            }
        }
        found
    }

    /// Checks a whole CONFIG SET and changes nothing. As in Redis, the first mistake decides the error, and all names
    /// are checked before all values. `is_local`: the client connects from this machine.
    pub fn plan(&self, pairs: &[(&[u8], &[u8])], is_local: bool) -> Result<Plan, ConfigError> {
        let current = self.current();
        let rows = rows_of(pairs, current.enable_protected_configs.to(is_local))?;
        let mut next = Settings::clone(&current);
        let mut plan = Plan::default();
        for (&(name, param), (_, value)) in rows.iter().zip(pairs) {
            let refused = |reason| ConfigError::Refused { name: name.to_owned(), reason };
            if let Some(why) = directives::proxy_only::refusal(param.name).filter(|_| current.is_proxy_only()) {
                return Err(refused(why));
            }
            let (only, why) = param.live_only;
            if !why.is_empty() && !value.eq_ignore_ascii_case(only.as_bytes()) {
                return Err(refused(why.to_owned()));
            }
            param.set_value(&mut next, value).map_err(refused)?;
            if param.value(&next) != param.value(&current) && param.is_set_without_effect(&next) {
                plan.without_effect.push(param.name);
            }
            if param.scope != DirectiveScope::Shard {
                plan.node.push((param.name, value.to_vec()));
            }
        }
        if next.dir != current.dir {
            let reason = "the data cannot move while the node runs: stop it, and start it with the new dir".to_owned();
            return Err(ConfigError::Refused { name: "dir".to_owned(), reason });
        }
        let (guards, names) = (self.shared.guards.lock(), plan.node.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        let checked = next.check().and_then(|()| guards.iter().try_for_each(|guard| guard(&current, &next, &names)));
        drop(guards);
        let counts = || match names.contains(&"requirepass") && self.shared.users.ignores(&next.requirepass) {
            true => Err(("requirepass", users::REQUIREPASS_OVERRIDDEN.to_owned())),
            false => Ok(()),
        };
        checked
            .and_then(|()| counts())
            .map_err(|(name, reason)| ConfigError::Refused { name: name.to_owned(), reason })?;
        // A log entry holds each value in its canonical form, whatever names and units the client used.
        let changed = params::of_shard().filter(|param| param.text(&next) != param.text(&current));
        plan.shard.extend(changed.map(|param| (param.name, param.text(&next))));
        let named = params::of_shard().filter(|param| rows.iter().any(|(_, row)| row.name == param.name));
        plan.named_of_shard.extend(named.map(|param| (param.name, param.text(&next))));
        plan.values.extend(rows.iter().map(|(_, param)| (param.name, param.text(&next))));
        Ok(plan)
    }

    /// Applies the node-scoped values of a plan. The shard-scoped values were committed earlier through the log, and
    /// arrive through [`Config::adopt_shard`].
    pub fn commit(&self, plan: &Plan) {
        let known = warnings::unsupported(&self.current());
        self.change(|settings| {
            for (name, value) in &plan.node {
                let param = param(name).expect("the plan holds names of rows");
                param.set_value(settings, value).expect("parsing does not depend on other settings");
            }
        });
        let warnings = warnings::unsupported(&self.current());
        for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
            tracing::warn!("CONFIG SET: {}", warning.line());
        }
        for name in plan.without_effect.iter().filter(|name| warnings.iter().all(|known| known.directive != **name)) {
            let why = param(name).map_or("", |param| param.no_effect);
            tracing::warn!("CONFIG SET: {name} {why}");
        }
    }

    /// Updates this copy of the shard's settings. Call it after a log entry or a snapshot has changed them.
    pub fn adopt_shard(&self, shard: &ShardSettings) {
        if self.current().shard != *shard {
            self.change(|settings| settings.shard = shard.clone());
        }
        if !self.current().cluster_enabled {
            self.adopt_users(0, shard.users.version, &shard.users.payload);
        }
    }

    /// Makes a `replicaof` directive follow the command REPLICAOF, so that CONFIG REWRITE keeps no former master.
    pub fn adopt_source(&self, source: Option<Member>) {
        if self.current().replicaof.is_some() {
            self.change(|settings| settings.replicaof = source);
        }
    }

    fn change(&self, edit: impl FnOnce(&mut Settings)) {
        // Hold the watchers' lock for the whole change, so that watchers see the changes in order.
        let watchers = self.shared.watchers.lock();
        let mut next = Settings::clone(&self.current());
        edit(&mut next);
        next.relaxed_durability = next.shard.appendfsync != Fsync::Always;
        let next = Arc::new(next);
        *self.shared.current.write() = Arc::clone(&next);
        // Increment the version AFTER storing the settings: a reader that sees the new version must see at least these
        // settings.
        self.shared.version.fetch_add(1, Ordering::Release);
        self.shared.users.follow(&next);
        for watcher in watchers.iter() {
            watcher(&next);
        }
    }
}

impl fmt::Debug for Config {
    /// Leaves out the settings, because they contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").field("version", &self.version()).finish_non_exhaustive()
    }
}

impl Plan {
    /// The shard settings that change, as directives and values. The caller must propose them as one log entry, which
    /// [`ShardSettings::take_pairs`] applies.
    pub fn shard(&self) -> &[(&'static str, String)] {
        &self.shard
    }

    /// Every setting of the shard that the client has named, even if it seems unchanged. A lagging replica has old
    /// values, so it cannot tell what has changed.
    pub fn named_of_shard(&self) -> &[(&'static str, String)] {
        &self.named_of_shard
    }

    /// Every directive that the client has named, with its new value as CONFIG GET shows it.
    pub fn values(&self) -> &[(&'static str, String)] {
        &self.values
    }
}

/// Looks up the directives that a CONFIG SET names. Each comes with the name to use in errors, which is the alias if
/// the client used the alias.
fn rows_of(
    pairs: &[(&[u8], &[u8])],
    may_change_protected: bool,
) -> Result<Vec<(&'static str, &'static Param)>, ConfigError> {
    let mut rows: Vec<(&'static str, &'static Param)> = Vec::new();
    for (written, _) in pairs {
        let written = String::from_utf8_lossy(written);
        let Some(param) = param(&written) else { return Err(ConfigError::Unknown(written.into_owned())) };
        let name = if param.name.eq_ignore_ascii_case(&written) { param.name } else { param.alias };
        let refused = |reason: &str| Err(ConfigError::Refused { name: name.to_owned(), reason: reason.to_owned() });
        if let Some(why) = param.mutable.refusal(may_change_protected) {
            return refused(why);
        }
        // As in Redis, a name and its alias may both be given, and the later one wins.
        if rows.iter().any(|(known, _)| *known == name) {
            return refused("duplicate parameter");
        }
        rows.push((name, param));
    }
    Ok(rows)
}
