//! The users that apply on this node, and the directives about them.
//!
//! At first the users come from the `user` lines of the configuration, or from the `aclfile`. Once an ACL command has
//! changed the users, the shared users apply instead. They are stored in the cluster, or in the shard of a standalone
//! server. In both cases `requirepass` is the password of `default` on this node, until a rule gives that user a
//! password. A start applies the lines that were edited after the last change of their users (`edits`).
//!
//! Frequent callers should cache the result of [`Config::users`] until [`Config::users_version`] changes.

mod edits;
mod record;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use acl::{Definitions, PubSubDefault, User, Users};
use parking_lot::{Mutex, RwLock};

pub(crate) use self::edits::record_restored_users;
use self::edits::{Edits, Recorder};
pub use self::record::LineFingerprints;
use super::files::{self, Files};
use super::params::{DirectiveScope, Param, ParamKind};
use super::settings::Settings;
use super::table::{integer, text};
use super::{Config, words};

/// The saved version of a process that saves no users. No version has to wait for it.
const NEVER_SAVED: u64 = u64::MAX;

const WORDS: &[&str] = &["resetchannels", "allchannels"];
const DEFAULTS: [PubSubDefault; 2] = [PubSubDefault::ResetChannels, PubSubDefault::AllChannels];

pub(super) const FILE: Param = text(
    "aclfile",
    |s| &s.aclfile,
    |s, v| s.aclfile = v,
    "A file with ACL users, one per line; a relative path is resolved in dir. Empty for none.",
)
.fixed();

pub(super) const PUBSUB_DEFAULT: Param = Param::new(
    "acl-pubsub-default",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: WORDS,
        get: |s| DEFAULTS.iter().position(|default| *default == s.acl_pubsub_default).unwrap_or(0),
        set: |s, v| s.acl_pubsub_default = DEFAULTS[v],
    },
    "resetchannels",
    "The Pub/Sub permission of a new user: no channels (resetchannels) or all (allchannels).",
);

pub(super) const LOG_COUNT: Param = Param::new(
    "acllog-max-len",
    DirectiveScope::Node,
    integer(0, i64::MAX, |s| s.acllog_max_len as i64, |s, v| s.acllog_max_len = v as u64),
    "128",
    "Maximum number of ACL LOG entries.",
);

pub(super) const STRICT: Param = Param::new(
    "acl-strict",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.acl_strict, set: |s, v| s.acl_strict = v },
    "no",
    "With yes, a node stops serving clients while it is cut off from the majority, because its ACL users may \
     be stale.",
);

pub(super) const BOTH: &str = "users are defined by 'user' lines or in an aclfile, not both: leave out one of them";

/// The `user` lines of files, in order: the words and the origin of each line.
pub(super) struct UserLines<O>(Vec<(Vec<Vec<u8>>, O)>);

impl<O> Default for UserLines<O> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<O> UserLines<O> {
    pub(super) fn add(&mut self, words: &[&[u8]], origin: O) {
        self.0.push((words.iter().map(|word| word.to_vec()).collect(), origin));
    }

    /// Builds the users from these lines. An error comes with the origin of its line.
    pub(super) fn define(self, default: PubSubDefault) -> Result<(Users, LineFingerprints), (O, String)> {
        let mut definitions = Definitions::new(default);
        let mut lines = LineFingerprints::default();
        for (words, origin) in self.0 {
            let (name, rules) = words.split_first().map_or((&[][..], &[][..]), |(name, rules)| (name, rules));
            if let Err(error) = definitions.add(name, rules.iter().map(Vec::as_slice)) {
                return Err((origin, error.to_string()));
            }
            lines.insert(name, &rules.join(&b' '));
        }
        Ok((definitions.finish(), lines))
    }

    /// The origin of the first line.
    pub(super) fn first(self) -> Option<O> {
        self.0.into_iter().next().map(|(_, origin)| origin)
    }
}

/// Reads and parses the users in the `aclfile`.
pub(super) fn read_file(settings: &Settings, files: &dyn Files) -> Result<(Users, LineFingerprints), String> {
    let path = settings.users_file().ok_or("aclfile is not set")?;
    let bytes =
        files.read(&path).map_err(|error| format!("Error loading ACLs, opening file '{}': {error}", path.display()))?;
    let text = files::to_utf8(bytes).map_err(|why| format!("{}: {why}", path.display()))?;
    let users = Users::parse_file(&path.to_string_lossy(), &text, settings.acl_pubsub_default);
    Ok((users.map_err(|errors| errors.to_string())?, LineFingerprints::of_file(&text)))
}

impl Settings {
    /// Where the `aclfile` is.
    pub fn users_file(&self) -> Option<PathBuf> {
        (!self.aclfile.is_empty()).then(|| Path::new(&self.dir).join(&self.aclfile))
    }
}

/// Formats the users as `user` lines for a configuration file. Returns none if an `aclfile` is set.
pub(super) fn lines(settings: &Settings) -> Vec<Vec<u8>> {
    if !settings.aclfile.is_empty() {
        return Vec::new();
    }
    let is_plain = |word: &[u8]| !word.iter().any(|byte| matches!(byte, b'"' | b'\'' | b'\\' | 0..=b' ' | 127..));
    let quoted = |line: Vec<u8>| {
        let words = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
        let words = words.map(|word| if is_plain(word) { word.to_vec() } else { words::quote(word) });
        words.collect::<Vec<_>>().join(&b' ')
    };
    settings.users.defined().map(|user| quoted(user.line())).collect()
}

/// The users that currently apply on this node, with their version and their watchers.
pub(super) struct UserList {
    /// Increases with every change.
    version: AtomicU64,
    /// The last version that the process has saved for its next start; [`NEVER_SAVED`] if it saves none.
    saved_version: AtomicU64,
    /// `None` in a process without a data directory.
    recorder: Mutex<Option<Recorder>>,
    present: RwLock<ActiveUsers>,
    watchers: Mutex<Vec<Watcher>>,
}

type Watcher = Box<dyn Fn(&Arc<Users>) + Send>;

struct ActiveUsers {
    /// The id of the cluster or shard that stores the users, and their version there. `None`: the users come from
    /// files.
    source: Option<(u128, u64)>,
    /// The users before the node's `requirepass` is applied to `default`.
    shared: Users,
    /// The shared users that the previous process had. They apply in place of `shared` until the data is loaded, and
    /// `shared` has their version. A log that has just opened may not know that its last entries are committed.
    saved: Option<(u64, Users)>,
    is_loaded: bool,
    /// They take precedence over `shared` and `saved`.
    edits: Option<Edits>,
    /// The user `default` of this node's files, if its line sets the passwords. They stand in for an empty `requirepass`.
    default_line: Option<Arc<User>>,
    current: Arc<Users>,
    /// See [`Config::users_at_catch_up`].
    at_catch_up: Option<(u64, Arc<Users>)>,
}

impl ActiveUsers {
    fn with_passwords_of_line(&self, users: &Users) -> Option<Users> {
        users.with_passwords_of_line(self.default_line.as_ref()?)
    }
}

impl UserList {
    /// Creates the list from the users in these settings.
    pub(super) fn new(settings: &Settings) -> Self {
        let shared = settings.users.clone();
        let current = Arc::new(shared.with_requirepass(&settings.requirepass));
        let default_line = (!shared.uses_requirepass()).then(|| Arc::clone(shared.default_user()));
        let present = RwLock::new(ActiveUsers {
            source: None,
            shared,
            saved: None,
            is_loaded: false,
            edits: None,
            default_line,
            current,
            at_catch_up: None,
        });
        Self {
            version: AtomicU64::new(1),
            saved_version: AtomicU64::new(NEVER_SAVED),
            recorder: Mutex::default(),
            present,
            watchers: Mutex::default(),
        }
    }

    /// Rebuilds the active users after one of their inputs has changed.
    fn rebuild(&self, requirepass: &[u8], change: impl FnOnce(&mut ActiveUsers)) {
        // Hold the watchers' lock for the whole change, so that watchers see the changes in order.
        let watchers = self.watchers.lock();
        let current = {
            let mut present = self.present.write();
            // Edits may hide a change of the shared users, which the process has to save all the same.
            let had_edits = present.edits.is_some();
            let source = present.source;
            change(&mut present);
            let loaded_version = present.is_loaded.then(|| present.source.map_or(0, |(_, version)| version));
            present.saved.take_if(|(version, _)| loaded_version >= Some(*version));
            let stored = present.saved.as_ref().map_or(&present.shared, |(_, saved)| saved);
            let edited = present.edits.as_ref().map(|edits| edits.apply(stored, loaded_version.unwrap_or(0)));
            let current = edited.as_ref().unwrap_or(stored).with_requirepass(requirepass);
            // CONFIG REWRITE has to keep the line, so its passwords do not count as a `requirepass`.
            let current = present.with_passwords_of_line(&current).map_or(current, Users::with_shared_password);
            if *present.current == current && !had_edits && present.source == source {
                return;
            }
            let is_changed = |user: &&Arc<User>| present.current.find(user.name()) != Some(*user);
            current.iter().filter(is_changed).for_each(|user| warn_of_foreign_rules(user));
            present.current = Arc::new(current);
            // Increment the version last: a reader that sees the new version must see at least these users.
            self.version.fetch_add(1, Ordering::Release);
            Arc::clone(&present.current)
        };
        watchers.iter().for_each(|watcher| watcher(&current));
    }

    /// Applies a change of `requirepass`.
    pub(super) fn follow(&self, settings: &Settings) {
        self.rebuild(&settings.requirepass, |_| ());
    }

    /// Whether this `requirepass` would be ignored, because ACL rules define the login of `default` and do not accept
    /// this password.
    pub(super) fn ignores(&self, requirepass: &[u8]) -> bool {
        let present = self.present.read();
        let default = present.current.default_user();
        let is_right = match default.needs_no_password() {
            true => requirepass.is_empty(),
            false => !requirepass.is_empty() && default.accepts(requirepass),
        };
        !present.current.uses_requirepass() && !is_right
    }
}

/// Logs the ACL rules of a user that have no effect, because Cairn lacks their commands.
fn warn_of_foreign_rules(user: &User) {
    let rules = user.foreign_rules();
    if !rules.is_empty() {
        let (name, rules) = (user.name().escape_ascii(), rules.join(" "));
        tracing::warn!(
            "these ACL rules of the user {name} have no effect, because Cairn lacks their commands: {rules}"
        );
    }
}

/// The error for a `requirepass` that would be ignored.
pub(super) const REQUIREPASS_OVERRIDDEN: &str =
    "the password of the user 'default' is the same for all nodes by now: change it with ACL SETUSER default";

impl Config {
    /// The users that currently apply. This takes a lock briefly.
    pub fn users(&self) -> Arc<Users> {
        Arc::clone(&self.shared.users.present.read().current)
    }

    /// A number that increases with every change of the users. Reading it is one atomic load.
    pub fn users_version(&self) -> u64 {
        self.shared.users.version.load(Ordering::Acquire)
    }

    /// The version of the current users in the cluster or shard that stores them; 0 while the users come from files.
    pub fn shared_users_version(&self) -> u64 {
        self.shared.users.present.read().source.map_or(0, |(_, version)| version)
    }

    /// Calls `watcher` after each change of the users, in order, on the thread that made the change. `watcher` must not
    /// change them and must not block. It cannot be removed.
    pub fn watch_users(&self, watcher: impl Fn(&Arc<Users>) + Send + 'static) {
        self.shared.users.watchers.lock().push(Box::new(watcher));
    }

    /// Activates the users that the cluster or shard with this id stores. Version 0 means that it stores no users, so
    /// the users from files apply.
    pub fn adopt_users(&self, id: u128, version: u64, stored: &[u8]) {
        if version == 0 || self.shared.users.present.read().source == Some((id, version)) {
            return;
        }
        match Users::stored(stored) {
            Ok(users) => self.shared.users.rebuild(&self.current().requirepass, |present| {
                (present.source, present.shared) = (Some((id, version)), users);
            }),
            // A newer Cairn release has written the users. Keeping the old users is safer than letting everybody in.
            Err(error) => tracing::error!(version, ?error, "the users cannot be read: the previous users still apply"),
        }
    }

    /// The users of the cluster or shard in their stored form, after their version; `None` while the users come from files.
    pub fn shared_users(&self) -> Option<(u64, Vec<u8>)> {
        let present = self.shared.users.present.read();
        present.source.map(|(_, version)| (version, present.shared.to_stored()))
    }

    /// Like [`Self::shared_users`], but returns the saved users while they are newer.
    pub fn newest_users(&self) -> Option<(u64, Vec<u8>)> {
        let saved =
            self.shared.users.present.read().saved.as_ref().map(|(version, users)| (*version, users.to_stored()));
        saved.into_iter().chain(self.shared_users()).max_by_key(|(version, _)| *version)
    }

    /// Whether the process saves the users for its next start.
    pub fn saves_users(&self) -> bool {
        self.shared.users.saved_version.load(Ordering::Relaxed) != NEVER_SAVED
    }

    /// Activates what [`Self::shared_users`] has returned in the previous process or on another node, until the node has
    /// caught up. Returns false if these users cannot be read.
    pub fn use_saved_users(&self, version: u64, stored: &[u8]) -> bool {
        let Ok(users) = Users::stored(stored) else { return false };
        self.shared.users.rebuild(&self.current().requirepass, |present| present.saved = Some((version, users)));
        true
    }

    /// Records that the process has saved this [`Self::users_version`] for its next start.
    pub fn record_saved_users(&self, version: u64) {
        self.shared.users.saved_version.store(version, Ordering::Relaxed);
    }

    /// Whether the next start would begin with users that are older than this [`Self::users_version`].
    pub fn is_saving_users(&self, version: u64) -> bool {
        self.shared.users.saved_version.load(Ordering::Relaxed) < version
    }

    /// The [`Self::shared_users_version`] that this node confirms to others: 0 until its next start would have it too.
    pub fn durable_users_version(&self) -> u64 {
        // Read the shared version FIRST, so that the local version covers it.
        let version = self.shared_users_version();
        if self.is_saving_users(self.users_version()) { 0 } else { version }
    }

    /// Records that the data is loaded. The shared users replace the saved ones once they have reached their version.
    pub fn record_loaded_users(&self) {
        self.shared.users.rebuild(&self.current().requirepass, |present| present.is_loaded = true);
        self.record_catch_up();
    }

    /// Records that the node has loaded its data, joined a cluster, or caught up after a start. Counts as a change of
    /// the users, so that sessions check their earlier logins.
    pub fn record_catch_up(&self) {
        let list = &self.shared.users;
        let watchers = list.watchers.lock();
        let current = {
            let mut present = list.present.write();
            let version = list.version.fetch_add(1, Ordering::Release) + 1;
            present.at_catch_up = Some((version, Arc::clone(&present.current)));
            Arc::clone(&present.current)
        };
        watchers.iter().for_each(|watcher| watcher(&current));
    }

    /// The users at the last [`Self::record_catch_up`], if that came after this [`Self::users_version`].
    pub fn users_at_catch_up(&self, version: u64) -> Option<Arc<Users>> {
        let present = self.shared.users.present.read();
        present.at_catch_up.as_ref().filter(|(at, _)| *at > version).map(|(_, users)| Arc::clone(users))
    }

    /// Whether the users of the previous process still apply.
    pub fn has_saved_users(&self) -> bool {
        self.shared.users.present.read().saved.is_some()
    }

    /// Activates the users that the node has adopted meanwhile, or else those of its files.
    pub fn drop_saved_users(&self) {
        self.shared.users.rebuild(&self.current().requirepass, |present| present.saved = None);
    }

    /// Records that ACL LOAD has found no password of `default` in this node's files.
    pub fn forget_default_line(&self) {
        self.shared.users.rebuild(&self.current().requirepass, |present| present.default_line = None);
    }

    /// On a proxy-only node: activates the users that apply on a member.
    pub fn adopt_member_users(&self, users: Users) {
        self.shared.users.rebuild(&self.current().requirepass, |present| present.shared = users);
    }

    /// Logs the ACL rules in this node's files that have no effect. The rules of replicated users are logged when they
    /// arrive.
    pub fn warn_of_foreign_rules(&self) {
        self.current().users.iter().for_each(|user| warn_of_foreign_rules(user));
    }

    /// Returns the names of the users in `local` that are missing or different in the active list. Includes `default`
    /// if `requirepass` is set but is not its password.
    pub fn overridden_users(&self, local: &Users) -> Vec<String> {
        let (users, settings) = (self.users(), self.current());
        let requirepass = &settings.requirepass[..];
        let local = local.with_requirepass(requirepass);
        let is_lost = |user: &&Arc<User>| users.find(user.name()) != Some(*user);
        let is_ignored = !requirepass.is_empty() && self.shared.users.ignores(requirepass);
        let default = is_ignored.then(|| local.default_user());
        let mut lost: Vec<&[u8]> = local.defined().filter(is_lost).chain(default).map(|user| user.name()).collect();
        lost.dedup();
        lost.into_iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// Reads the `aclfile` of this node, for ACL LOAD.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn read_users(&self) -> Result<Users, String> {
        read_file(&self.current(), &files::Disk).map(|(users, _)| users)
    }

    /// Writes the users into the `aclfile` of this node, for ACL SAVE. A crash leaves either the old or the new file.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save_users(&self) -> std::io::Result<()> {
        let path = self.current().users_file().ok_or(std::io::ErrorKind::NotFound)?;
        let users = self.users();
        super::atomic_file::replace(&path, &users.file())?;
        self.record_written_users(LineFingerprints::of_users(users.iter()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(requirepass: &str) -> Config {
        Config::new(Settings { requirepass: requirepass.into(), ..Settings::defaults() }, None, false)
    }

    fn stored(rules: &[&str]) -> Vec<u8> {
        let mut users = Users::default();
        let rules = rules.iter().map(|rule| rule.as_bytes());
        users.insert(users.changed(b"ann", rules, PubSubDefault::default()).unwrap());
        users.to_stored()
    }

    #[test]
    fn a_requirepass_that_nopass_overrides_counts_as_ignored() {
        let mut users = Users::default();
        for rule in [">secret", "nopass"] {
            users.insert(users.changed(b"default", [rule.as_bytes()], PubSubDefault::default()).unwrap());
        }
        let config = config("pw");
        config.adopt_users(7, 2, &users.to_stored());
        assert_eq!(config.overridden_users(&Users::default()), ["default"]);
        assert!(config.plan(&[(b"requirepass", b"new")], true).is_err());
        assert!(config.plan(&[(b"requirepass", b"")], true).is_ok());
    }

    #[test]
    fn shared_users_replace_those_of_the_node_and_not_its_password() {
        let config = config("pw");
        let (version, local) = (config.users_version(), config.users());
        config.adopt_users(7, 0, b"");
        assert_eq!((config.users_version(), config.shared_users_version()), (version, 0));
        config.adopt_users(7, 3, &stored(&["on", "nopass"]));
        assert_eq!((config.users_version(), config.shared_users_version()), (version + 1, 3));
        assert!(config.users().log_in(b"ann", b"").is_some() && config.users().log_in(b"default", b"pw").is_some());
        assert_eq!(config.overridden_users(&local), [""; 0]);
        let local_users = config.users();
        // Another cluster may have the same version.
        config.adopt_users(8, 3, &stored(&["off"]));
        assert!(config.users().log_in(b"ann", b"").is_none());
        assert_eq!(config.overridden_users(&local_users), ["ann"]);
        config.adopt_users(8, 4, b"nonsense");
        assert!(config.users().find(b"ann").is_some(), "nobody gets more rights by a mistake");
    }

    #[test]
    fn requirepass_is_refused_where_it_does_not_count() {
        let config = config("");
        let set =
            |value: &str| config.plan(&[(b"requirepass", value.as_bytes())], true).map(|plan| config.commit(&plan));
        assert!(set("one").is_ok() && config.users().log_in(b"default", b"one").is_some());
        let mut users = Users::clone(&config.users());
        users.insert(users.changed(b"default", [&b">two"[..]], PubSubDefault::default()).unwrap());
        config.adopt_users(0, 1, &users.to_stored());
        assert!(set("three").unwrap_err().to_string().contains("ACL SETUSER default"));
        assert!(set("two").is_ok(), "it is the password");
    }

    #[test]
    fn a_restarted_node_does_not_go_back_to_older_users() {
        let config = Config::defaults();
        let has = |name: &str| config.users().find(name.as_bytes()).is_some();
        assert!(config.use_saved_users(2, b"user saved on\n"));
        config.adopt_users(7, 1, b"user deleted on\n");
        config.record_loaded_users();
        assert!(has("saved") && !has("deleted"));
        config.adopt_users(7, 3, b"user new on\n");
        assert!(has("new") && !has("saved"));
    }
}
