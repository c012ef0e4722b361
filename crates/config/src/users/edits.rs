//! Finds the ACL users that an operator has changed in a node's files since the node last read or wrote those files.
//!
//! The file [`USER_RECORD`] in `dir` has the line [`HEAD`], two lines with hashes of `requirepass` (that of the last start,
//! and a later one from the file that was in force), and the users that the files had. A node without the record, such as
//! a new or upgraded one, has no edits. A restored one has the line [`RESTORED`] instead: it keeps the users of the backup,
//! unless they would open a server that its files protect.

use std::path::{Path, PathBuf};

use acl::Users;

use crate::{Config, Settings, records};

/// The name of the file in `dir` that records the users of the configuration.
const USER_RECORD: &str = "configured-users";
const HEAD: &[u8] = b"# Cairn configured users 1\n";
const REQUIREPASS: &[u8] = b"# requirepass: ";
const RESTORED: &[u8] = b"# Cairn configured users 1: restored\n";

fn requirepass_line(password: &[u8]) -> Vec<u8> {
    [REQUIREPASS, &Users::new([]).with_requirepass(password).default_user().line(), b"\n"].concat()
}

/// Records that the users in `dir` come from a backup.
pub(crate) fn record_restored_users(dir: &Path) -> std::io::Result<()> {
    records::write(&dir.join(USER_RECORD), RESTORED)
}

/// What this process has done with the record.
#[derive(Default, PartialEq)]
pub(super) enum Record {
    /// The process keeps none, because it has no data directory.
    #[default]
    Unused,
    /// It is that of the previous process.
    Inherited,
    Written,
}

impl Config {
    fn record_path(&self) -> PathBuf {
        Path::new(&self.current().dir).join(USER_RECORD)
    }

    /// Whether the process was started without any source of users, as for maintenance. That deletes no user.
    fn has_no_user_files(&self) -> bool {
        let settings = self.current();
        self.file().is_none() && settings.aclfile.is_empty() && settings.users.defined().next().is_none()
    }

    /// At a start: lets the edited users take precedence over the shared ones, until [`Self::drop_user_edits`].
    pub fn use_user_edits(&self) {
        *self.shared.users.record.lock() = Record::Inherited;
        let settings = self.current();
        let names = self.edited_names(&settings);
        // `requirepass` needs no edit, unless the backup has overridden it with `nopass`.
        let has_default_password = match settings.requirepass.is_empty() {
            true => !settings.users.needs_no_login(),
            false => self.users().needs_no_login(),
        };
        if has_default_password && records::read(&self.record_path()).is_some_and(|record| record == RESTORED) {
            // The users of the backup may be unknown until the node has loaded its data.
            let names = vec![settings.users.default_user().name().to_vec()];
            let edits = Edits { users: settings.users.clone(), names, password: None, known: None, only_closes: true };
            return self.shared.users.rebuild(&settings.requirepass, |present| present.edits = Some(edits));
        }
        let has_new_line = names.iter().any(|name| name == settings.users.default_user().name());
        let password = self.edited_requirepass(&settings).filter(|_| !has_new_line);
        if names.is_empty() && password.is_none() {
            return self.record_initial_users();
        }
        let users = names.iter().map(|name| String::from_utf8_lossy(name)).collect::<Vec<_>>().join(" ");
        if !users.is_empty() {
            tracing::info!(users, "these users have changed in the files of this node, and now apply on all nodes");
        }
        let saved = self.shared.users.present.read().saved.clone();
        // Saved users without a version stand in for a damaged copy.
        let known = saved.map_or_else(|| Some((0, self.read_record()?)), |saved| (saved.0 > 0).then_some(saved));
        let edits = Edits { users: settings.users.clone(), names, password, known, only_closes: false };
        self.shared.users.rebuild(&settings.requirepass, |present| present.edits = Some(edits));
    }

    /// The users after a start with `next`, if edits in the files would change them.
    pub fn pending_users(&self, next: &Settings) -> Option<Users> {
        let current = self.users();
        let edited = current.with_users_of(&next.users, &self.edited_names(next));
        Some(edited.with_requirepass(&self.current().requirepass))
            .filter(|edited| !edited.differing_names(&current).is_empty())
    }

    /// A new `requirepass` that would have no effect by itself. Removing the directive is no edit.
    fn edited_requirepass(&self, settings: &Settings) -> Option<Vec<u8>> {
        let record = records::read(&self.record_path())?;
        let lines = record.split_inclusive(|byte| *byte == b'\n');
        let recorded: Vec<_> = lines.filter(|line| line.starts_with(REQUIREPASS)).collect();
        let password = &settings.requirepass;
        let is_new = !password.is_empty() && !recorded.is_empty() && !recorded.contains(&&*requirepass_line(password));
        (is_new && self.shared.users.ignores(password)).then(|| password.clone())
    }

    /// Records that the `requirepass` in the file is no edit.
    pub(crate) fn record_file_requirepass(&self, password: &[u8]) {
        *self.shared.users.file_requirepass.lock() = password.to_vec();
        let record = self.shared.users.record.lock();
        self.read_record().filter(|_| *record != Record::Unused).inspect(|users| self.write_record(users));
    }

    fn edited_names(&self, settings: &Settings) -> Vec<Vec<u8>> {
        let Some(recorded) = self.read_record().filter(|_| !self.has_no_user_files()) else { return Vec::new() };
        let mut names = settings.users.differing_names(&recorded);
        // A deleted line does not open the server to everybody.
        let default = settings.users.default_user().name();
        if settings.requirepass.is_empty() && settings.users.defined().all(|user| user.name() != default) {
            names.retain(|name| name != default);
        }
        names
    }

    /// Whether some edits of the start still take precedence.
    pub fn has_user_edits(&self) -> bool {
        self.shared.users.present.read().edits.is_some()
    }

    /// The users on which a change builds: the shared ones with the edits. Also returns whether the edits alter them.
    pub fn users_with_edits(&self) -> (Users, bool) {
        let requirepass = &self.current().requirepass;
        let present = self.shared.users.present.read();
        let shared = present.shared.with_requirepass(requirepass);
        let Some(edits) = &present.edits else { return (shared, false) };
        let version = present.source.map_or(0, |(_, version)| version);
        let edited = edits.apply(&shared, version).with_requirepass(requirepass);
        let is_altered = edited != shared;
        (edited, is_altered)
    }

    /// Lets the shared users apply alone, once they include the edits.
    pub fn drop_user_edits(&self) {
        self.shared.users.rebuild(&self.current().requirepass, |present| {
            let Some(edits) = present.edits.take() else { return };
            let version = present.source.map_or(0, |(_, version)| version);
            let overtaken = edits.names.iter().filter(|name| edits.is_overtaken(name, &present.shared, version));
            let users = overtaken.map(|name| String::from_utf8_lossy(name)).collect::<Vec<_>>().join(" ");
            if !users.is_empty() {
                tracing::warn!(
                    users,
                    "commands may have changed these users since, so their edits are NOT applied: use ACL SETUSER"
                );
            }
        });
    }

    /// Records the users that the files had at the start, unless a command has read or written the files since. Call it
    /// once the node has no edits.
    pub fn record_initial_users(&self) {
        let mut record = self.shared.users.record.lock();
        let kept = self.read_record().filter(|_| self.has_no_user_files());
        if *record == Record::Inherited && (kept.is_none() || !self.shared.initial.requirepass.is_empty()) {
            *record = Record::Written;
            self.write_record(kept.as_ref().unwrap_or(&self.current().users));
        }
    }

    /// Records that the files have these users, and that they are no edits.
    pub fn record_file_users(&self, users: &Users) {
        let mut record = self.shared.users.record.lock();
        if *record != Record::Unused {
            *record = Record::Written;
            self.write_record(users);
        }
    }

    /// Keeps the next start from undoing a change of the users. Records an edited user if the edit was in force `before` or
    /// after the change, or if the change has deleted or disabled that user. `files` are the settings of the next start.
    pub fn record_applied_users(&self, files: Option<&Settings>, before: &Users) {
        let now = self.users();
        let is_password = |password: &&[u8]| {
            [before, &now].iter().any(|users| !users.needs_no_login() && users.default_user().accepts(password))
        };
        if let Some(password) = files.map(|files| &files.requirepass[..]).filter(is_password) {
            self.record_file_requirepass(password);
        }
        let Some(of_files) = files.map(|files| files.users.clone()).or_else(|| self.read_users().ok()) else { return };
        let record = self.shared.users.record.lock();
        let Some(recorded) = self.read_record().filter(|_| *record == Record::Written) else { return };
        let effective = of_files.with_requirepass(&self.current().requirepass);
        let mut names = of_files.differing_names(&recorded);
        let is_on = |users: &Users, name: &[u8]| users.find(name).is_some_and(|user| user.is_on());
        let is_revoked = |name: &[u8]| is_on(before, name) && !is_on(&now, name) && of_files.find(name).is_some();
        names.retain(|name| {
            is_revoked(name) || [before, &now].iter().any(|users| users.find(name) == effective.find(name))
        });
        self.write_record(&recorded.with_users_of(&of_files, &names));
    }

    fn read_record(&self) -> Option<Users> {
        let record = records::read(&self.record_path())?;
        let lines = record.strip_prefix(HEAD)?.split_inclusive(|byte| *byte == b'\n');
        Users::stored(&lines.filter(|line| !line.starts_with(REQUIREPASS)).collect::<Vec<_>>().concat()).ok()
    }

    fn write_record(&self, users: &Users) {
        let path = self.record_path();
        let of_start = requirepass_line(&self.shared.initial.requirepass);
        let of_file = requirepass_line(&self.shared.users.file_requirepass.lock());
        if let Err(why) = records::write(&path, &[HEAD, &of_start, &of_file, &users.file()].concat()) {
            tracing::warn!("{} is outdated, so the next start may undo changes of users: {why}", path.display());
        }
    }
}

/// The users that were added, changed or deleted in the files.
pub(super) struct Edits {
    /// All users of the files.
    users: Users,
    names: Vec<Vec<u8>>,
    /// A new `requirepass`.
    password: Option<Vec<u8>>,
    /// The shared users when the node stopped, with their version.
    known: Option<(u64, Users)>,
    /// The edits apply only if the shared user `default` needs no password.
    only_closes: bool,
}

impl Edits {
    /// Whether a command may have come after the edit of a user, while the node was down. The edit could then bring back a
    /// deleted user or a revoked password. A deletion has no such risk.
    fn is_overtaken(&self, name: &[u8], users: &Users, version: u64) -> bool {
        let Some((known_version, known)) = self.known.as_ref().filter(|(known_version, _)| version > *known_version)
        else {
            return false;
        };
        let [known, shared, edited] =
            [known, users, &self.users].map(|users| users.with_requirepass(b"").find(name).cloned());
        let may_have_come_and_gone = shared.is_none() && version - known_version > 1;
        edited.is_some() && shared != edited && (shared != known || may_have_come_and_gone)
    }

    /// Applies the edits to the shared users of this version.
    pub(super) fn apply(&self, users: &Users, version: u64) -> Users {
        if self.only_closes && !users.needs_no_login() {
            return users.clone();
        }
        let names: Vec<_> =
            self.names.iter().filter(|name| !self.is_overtaken(name, users, version)).cloned().collect();
        let edited = users.with_users_of(&self.users, &names);
        match &self.password {
            Some(password) => edited.with_edited_requirepass(password),
            None => edited,
        }
    }
}
