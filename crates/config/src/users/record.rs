//! Remembers the lines about users that a node has already seen in its files. Any other line is an edit.
//!
//! A line is compared by the fingerprint of its words, so no directive and no release can make it look edited.
//! `requirepass` counts as one more line, named [`REQUIREPASS`]. The file in `dir` has this form:
//!
//! ```text
//! # Cairn configured users 2
//! seen 5e88... ann          the line at the last start, or a later one that was in force
//! overtaken 91c0... ann     an edited line that the files had when the user changed
//! overtaken none bob        the line was deleted when the user changed
//! overtaken unread cy       the files could not be read when the user changed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acl::User;

const HEAD: &[u8] = b"# Cairn configured users 2\n";
/// The name of the line with `requirepass`. No user has a name with a blank.
pub(super) const REQUIREPASS: &[u8] = b"default (requirepass)";
/// The fingerprint of a missing line.
const NONE: &str = "none";
/// Stands for every fingerprint.
const UNREAD: &str = "unread";

/// The fingerprints of the lines that define users, by the name of the user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LineFingerprints(BTreeMap<Vec<u8>, String>);

impl LineFingerprints {
    /// Of the lines of an ACL file.
    pub(super) fn of_file(text: &[u8]) -> Self {
        let lines = acl::user_lines(text).filter_map(|line| line.user);
        Self(lines.map(|line| (line.name.to_vec(), acl::fingerprint(&line.rules.join(&b' ')))).collect())
    }

    /// Of the lines that ACL SAVE or CONFIG REWRITE writes for these users.
    pub(crate) fn of_users<'a>(users: impl Iterator<Item = &'a Arc<User>>) -> Self {
        Self::of_file(&users.map(|user| user.line()).collect::<Vec<_>>().join(&b'\n'))
    }

    /// Sets the text of a line, without its name.
    pub(super) fn insert(&mut self, name: &[u8], text: &[u8]) {
        self.0.insert(name.to_vec(), acl::fingerprint(text));
    }

    /// Takes a line, or its absence, from `other`.
    pub(super) fn copy(&mut self, name: &[u8], other: &Self) {
        match other.get(name) {
            NONE => self.0.remove(name),
            fingerprint => self.0.insert(name.to_vec(), fingerprint.to_owned()),
        };
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    fn get(&self, name: &[u8]) -> &str {
        self.0.get(name).map_or(NONE, String::as_str)
    }
}

/// The lines that are no edits.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Record {
    pub(super) seen: LineFingerprints,
    overtaken: BTreeMap<Vec<u8>, String>,
}

impl Record {
    pub(super) fn new(seen: LineFingerprints) -> Self {
        Self { seen, overtaken: BTreeMap::new() }
    }

    pub(super) fn decode(text: &[u8]) -> Option<Self> {
        let mut record = Self::default();
        for line in text.strip_prefix(HEAD)?.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let mut words = line.splitn(3, |byte| *byte == b' ');
            let lines = if words.next()? == b"seen" { &mut record.seen.0 } else { &mut record.overtaken };
            let fingerprint = str::from_utf8(words.next()?).ok()?;
            lines.insert(words.next()?.to_vec(), fingerprint.to_owned());
        }
        Some(record)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut text = HEAD.to_vec();
        for (kind, lines) in [("seen", &self.seen.0), ("overtaken", &self.overtaken)] {
            for (name, fingerprint) in lines {
                text.extend([format!("{kind} {fingerprint} ").as_bytes(), name, b"\n"].concat());
            }
        }
        text
    }

    /// The names of the lines that were added, changed or deleted in `files`.
    pub(super) fn changed_names(&self, files: &LineFingerprints) -> Vec<Vec<u8>> {
        let names: BTreeSet<_> = self.seen.0.keys().chain(files.0.keys()).collect();
        names.into_iter().filter(|name| self.seen.get(name) != files.get(name)).cloned().collect()
    }

    /// Whether the user has changed after its line in `files` was written.
    pub(super) fn is_overtaken(&self, name: &[u8], files: &LineFingerprints) -> bool {
        self.overtaken.get(name).is_some_and(|line| line == UNREAD || line == files.get(name))
    }

    /// The users that have changed while the files could not be read.
    pub(super) fn unread_names(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.overtaken.iter().filter(|(_, line)| *line == UNREAD).map(|(name, _)| name)
    }

    /// Records that a line of `files` was in force.
    pub(super) fn see(&mut self, name: &[u8], files: &LineFingerprints) {
        self.seen.copy(name, files);
        self.overtaken.remove(name);
    }

    /// Records that a line is older than the last change of its user. `None`: the files cannot be read.
    pub(super) fn overtake(&mut self, name: &[u8], files: Option<&LineFingerprints>) {
        self.overtaken.insert(name.to_vec(), files.map_or(UNREAD, |files| files.get(name)).to_owned());
    }

    /// Records that the node has written the lines of all users.
    pub(super) fn replace_users(&mut self, mut written: LineFingerprints) {
        written.copy(REQUIREPASS, &self.seen);
        self.seen = written;
        self.overtaken.retain(|name, _| name == REQUIREPASS);
    }
}
