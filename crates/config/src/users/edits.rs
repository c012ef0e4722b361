//! Decides between an operator's edit of a user in the files of a node, and a change of that user by a command or by the
//! restart of another node: for each user, the later one wins.
//!
//! No clock is involved, because the time of a file does not tell when one line was edited. Whenever a user changes,
//! the node reads its files and adds the user's line to its [`Record`], before it confirms the change. So a line that the
//! record lacks is later than the last change that the node has seen, and the next start applies it. A change that the
//! node has missed counts as later than the edit.
//!
//! A node without a record, such as a new or upgraded one, has no edits. A restored one has the line [`RESTORED`] instead:
//! it keeps the users of the backup, unless they would open a server that its files protect.

use std::path::{Path, PathBuf};

use acl::Users;

use super::record::{LineFingerprints, REQUIREPASS, Record};
use crate::{Config, Settings, files, records};

/// The name of the file in `dir` that has the [`Record`].
const USER_RECORD: &str = "configured-users";
const RESTORED: &[u8] = b"# Cairn configured users 1: restored\n";
const DEFAULT: &[u8] = b"default";

/// Records that the users in `dir` come from a backup.
pub(crate) fn record_restored_users(dir: &Path) -> std::io::Result<()> {
    records::write(&dir.join(USER_RECORD), RESTORED)
}

/// The record of a running process.
pub(super) struct Recorder {
    record: Record,
    /// The shared users whose changes the record includes.
    users: Users,
    /// The edits of this start that the shared users may lack. The file keeps their `previous` lines, so that a start
    /// after a crash finds these edits again.
    unshared: Vec<Vec<u8>>,
    previous: LineFingerprints,
    /// The file keeps the line [`RESTORED`].
    is_restored: bool,
}

impl Recorder {
    fn encode(&self) -> Vec<u8> {
        let mut record = self.record.clone();
        self.unshared.iter().for_each(|name| record.seen.copy(name, &self.previous));
        if self.is_restored { RESTORED.to_vec() } else { record.encode() }
    }
}

fn lines_of(settings: &Settings) -> LineFingerprints {
    let mut lines = settings.user_lines.clone();
    if !settings.requirepass.is_empty() {
        lines.insert(REQUIREPASS, &settings.requirepass);
    }
    lines
}

/// Whether `users` are as this line of the files would make them.
fn is_in_force(name: &[u8], files: &Settings, users: &Users) -> bool {
    let password = &files.requirepass;
    match name {
        REQUIREPASS => password.is_empty() || users.clone().with_edited_requirepass(password) == *users,
        _ => files.users.with_requirepass(password).find(name) == users.with_requirepass(password).find(name),
    }
}

fn listed<'a>(names: impl IntoIterator<Item = &'a Vec<u8>>) -> Option<String> {
    let names: Vec<_> = names.into_iter().map(|name| String::from_utf8_lossy(name)).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

fn warn_of_dropped_edits<'a>(names: impl IntoIterator<Item = &'a Vec<u8>>, reason: &str) {
    if let Some(users) = listed(names) {
        tracing::warn!(users, "{reason}, so their edits are NOT applied: use ACL SETUSER, or edit their lines again");
    }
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

    /// The names of the lines in `files` that differ from the record: first the edits, then the overtaken ones.
    fn edited_names(&self, record: &Record, files: &Settings) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let lines = lines_of(files);
        let has_password = !files.requirepass.is_empty();
        // Leaving something out does not open the server to everybody.
        let is_meant = |name: &Vec<u8>| match &name[..] {
            REQUIREPASS => has_password,
            _ if self.has_no_user_files() => false,
            DEFAULT => has_password || files.users.defined().any(|user| user.name() == DEFAULT),
            _ => true,
        };
        record.changed_names(&lines).into_iter().filter(is_meant).partition(|name| !record.is_overtaken(name, &lines))
    }

    /// At a start: lets the edited users take precedence over the shared ones, until [`Self::drop_user_edits`].
    pub fn use_user_edits(&self) {
        let settings = self.current();
        let text = self.shared.records.read(&self.record_path()).unwrap_or_default();
        let lines = lines_of(&settings);
        let previous = Record::decode(&text).unwrap_or_else(|| Record::new(lines.clone()));
        let saved = self.shared.users.present.read().saved.clone();
        let users = saved.as_ref().map_or(&settings.users, |(_, users)| users).clone();
        let (mut names, mut overtaken) = self.edited_names(&previous, &settings);
        overtaken.retain(|name| !is_in_force(name, &settings, &users));
        warn_of_dropped_edits(&overtaken, "these users have changed after the files were edited or last readable");
        let unshared = names.clone();
        // The line of `default` has the last word on its password.
        if names.iter().any(|name| name == DEFAULT) || !self.shared.users.ignores(&settings.requirepass) {
            names.retain(|name| name != REQUIREPASS);
        }
        if let Some(users) = listed(&names) {
            tracing::info!(users, "these users have changed in the files of this node, and now apply on all nodes");
        }
        // `requirepass` needs no edit, unless the backup has overridden it with `nopass`.
        let has_default_password = match settings.requirepass.is_empty() {
            true => !settings.users.needs_no_login(),
            false => self.users().needs_no_login(),
        };
        let is_restored = has_default_password && text == RESTORED;
        if is_restored {
            // The users of the backup may be unknown until the node has loaded its data.
            names = vec![DEFAULT.to_vec()];
        }
        let mut record = Record::new(lines.clone());
        if self.has_no_user_files() {
            record = previous.clone();
            if !settings.requirepass.is_empty() {
                record.see(REQUIREPASS, &lines);
            }
        }
        let moves_password =
            names.iter().any(|name| name == DEFAULT) && lines.has(REQUIREPASS) && !previous.seen.has(REQUIREPASS);
        let recorder = Recorder { record, users, unshared, previous: previous.seen, is_restored };
        *self.shared.users.recorder.lock() = Some(recorder);
        if names.is_empty() {
            return self.record_initial_users();
        }
        let known = match saved {
            _ if is_restored => None,
            // Saved users without a version stand in for a damaged copy.
            Some((0, _)) => None,
            Some((version, users)) => Some((version, Some(users))),
            None => Some((0, None)),
        };
        let edits = Edits { files: Settings::clone(&settings), names, known, only_closes: is_restored, moves_password };
        self.shared.users.rebuild(&settings.requirepass, |present| present.edits = Some(edits));
    }

    /// The users after a start with `next`, if edits in the files would change them.
    pub fn pending_users(&self, next: &Settings) -> Option<Users> {
        let (names, _) = self.edited_names(&self.shared.users.recorder.lock().as_ref()?.record, next);
        let current = self.users();
        Some(current.with_users_of(&next.users, &names).with_requirepass(&self.current().requirepass))
            .filter(|edited| !edited.differing_names(&current).is_empty())
    }

    /// Whether some edits of the start still take precedence.
    pub fn has_user_edits(&self) -> bool {
        self.shared.users.present.read().edits.is_some()
    }

    /// The users on which a change builds: the shared ones with the edits. Also returns whether the edits alter them.
    pub fn users_with_edits(&self, has_peers: bool) -> (Users, bool) {
        let requirepass = &self.current().requirepass;
        let present = self.shared.users.present.read();
        let shared = present.shared.with_requirepass(requirepass);
        let on_this_node = |users: Users| present.with_passwords_of_line(&users).unwrap_or(users);
        let Some(edits) = &present.edits else { return (on_this_node(shared), false) };
        let version = present.source.map_or(0, |(_, version)| version);
        let edited = edits.apply(&shared, version).with_requirepass(requirepass);
        let edited = match has_peers {
            // The other nodes run without a `requirepass` until they restart, and must not keep the old password.
            true if edits.moves_password => edited.with_shared_password(),
            true => edited.with_shared_removal_of_password(&shared),
            false => edited,
        };
        let is_altered = edited != shared;
        (on_this_node(edited), is_altered)
    }

    /// Lets the shared users apply alone, once they include the edits.
    pub fn drop_user_edits(&self) {
        self.shared.users.rebuild(&self.current().requirepass, |present| {
            let Some(edits) = present.edits.take() else { return };
            let version = present.source.map_or(0, |(_, version)| version);
            let overtaken = edits.names.iter().filter(|name| edits.is_overtaken(name, &present.shared, version));
            warn_of_dropped_edits(overtaken, "these users may have changed while this node was down");
        });
    }

    /// Records the lines that the files had at the start. Call it once the node has no edits, and has saved its users.
    pub fn record_initial_users(&self) {
        self.change_record(|recorder| {
            recorder.unshared.clear();
            recorder.is_restored = false;
        });
    }

    /// Records that the node has written these lines of users, so that they are no edits.
    pub(crate) fn record_written_users(&self, written: LineFingerprints) {
        self.change_record(|recorder| {
            recorder.record.replace_users(written);
            recorder.unshared.retain(|name| name == REQUIREPASS);
        });
    }

    /// Records that the node has written its `requirepass`. The value of this start stays recorded too, because a flag
    /// may set it again.
    pub(crate) fn record_written_requirepass(&self, written: &Settings) {
        // The `aclfile` may still have the previous password, which only an edit overrides.
        if !written.aclfile.is_empty() && self.shared_users_version() == 0 && self.users().uses_requirepass() {
            return;
        }
        self.change_record(|recorder| recorder.record.overtake(REQUIREPASS, Some(&lines_of(written))));
    }

    /// Keeps the next start from undoing the changes of the shared users since the last call. `read` returns the
    /// settings of that start, or `None` if the files cannot be read.
    pub fn record_changed_users(&self, read: impl FnOnce() -> Option<Settings>) {
        let now = self.shared.users.present.read().shared.clone();
        let mut guard = self.shared.users.recorder.lock();
        let Some(recorder) = guard.as_mut().filter(|recorder| recorder.users != now) else { return };
        let before = std::mem::replace(&mut recorder.users, now.clone());
        let mut names = now.changed_names(&before);
        if names.is_empty() || self.has_no_user_files() {
            return;
        }
        if names.iter().any(|name| name == DEFAULT) {
            names.push(REQUIREPASS.to_vec());
        }
        let unchanged = recorder.encode();
        let record = &mut recorder.record;
        // A start needs an edit until the saved users include it, unless the change has replaced it.
        recorder.unshared.retain(|name| !names.contains(name) || is_in_force(name, &self.shared.initial, &now));
        if let Some(files) = read() {
            let lines = lines_of(&files);
            let edited = record.changed_names(&lines);
            names.extend(record.unread_names().cloned());
            // A new `requirepass` takes effect only at a start, even if `default` follows the directive.
            let waits_for_start = before.uses_requirepass() && files.requirepass != self.current().requirepass;
            let (seen, overtaken): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| {
                let was_in_force = is_in_force(name, &files, &before) && !(name == REQUIREPASS && waits_for_start);
                edited.binary_search(name).is_err() || was_in_force || is_in_force(name, &files, &now)
            });
            let news = overtaken.iter().filter(|name| !record.is_overtaken(name, &lines));
            warn_of_dropped_edits(news, "these users have changed after the files were edited");
            seen.iter().for_each(|name| record.see(name, &lines));
            overtaken.iter().for_each(|name| record.overtake(name, Some(&lines)));
        } else {
            names.iter().for_each(|name| record.overtake(name, None));
        }
        if recorder.encode() != unchanged {
            self.write_record(recorder);
        }
    }

    /// The settings of this start, with the users that the `aclfile` has at present. `None` if it cannot be read.
    pub fn with_reread_users(&self) -> Option<Settings> {
        let mut settings = Settings::clone(&self.shared.initial);
        if !settings.aclfile.is_empty() {
            (settings.users, settings.user_lines) = super::read_file(&self.current(), &files::Disk).ok()?;
        }
        Some(settings)
    }

    /// Does nothing in a process without a data directory.
    fn change_record(&self, change: impl FnOnce(&mut Recorder)) {
        let Some(recorder) = &mut *self.shared.users.recorder.lock() else { return };
        change(recorder);
        self.write_record(recorder);
    }

    fn write_record(&self, recorder: &Recorder) {
        let (path, text) = (self.record_path(), recorder.encode());
        if let Err(why) = self.shared.records.write(&path, &text) {
            tracing::warn!("{} is outdated, so the next start may undo changes of users: {why}", path.display());
        }
    }
}

/// The lines that were added, changed or deleted in the files.
pub(super) struct Edits {
    files: Settings,
    names: Vec<Vec<u8>>,
    /// The version of the shared users when the node stopped, and these users if there were any. `None` if unknown.
    known: Option<(u64, Option<Users>)>,
    /// The edits apply only if the shared user `default` needs no password.
    only_closes: bool,
    /// The line of `default` was changed or deleted, and `requirepass` is new.
    moves_password: bool,
}

impl Edits {
    /// Whether the user may have changed while the node was down, to something other than its line.
    fn is_overtaken(&self, name: &[u8], users: &Users, version: u64) -> bool {
        let Some((known_version, known)) = self.known.as_ref().filter(|(known_version, _)| version > *known_version)
        else {
            return false;
        };
        let user = if name == REQUIREPASS { DEFAULT } else { name };
        let has_changed = known.as_ref().is_none_or(|known| users.has_changed(user, known));
        let may_have_come_and_gone = users.find(user).is_none() && version - known_version > 1;
        (has_changed || may_have_come_and_gone) && !is_in_force(name, &self.files, users)
    }

    /// Applies the edits to the shared users of this version.
    pub(super) fn apply(&self, users: &Users, version: u64) -> Users {
        if self.only_closes && !users.needs_no_login() {
            return users.clone();
        }
        let names: Vec<_> =
            self.names.iter().filter(|name| !self.is_overtaken(name, users, version)).cloned().collect();
        let edited = users.with_users_of(&self.files.users, &names);
        match names.iter().any(|name| name == REQUIREPASS) {
            true => edited.with_edited_requirepass(&self.files.requirepass),
            false => edited,
        }
    }
}
