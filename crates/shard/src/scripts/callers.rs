//! The ACL user who runs a script. If the user is restricted, all replicas run the script with the ACL rules that the
//! user had when the script was proposed. The rules go into the log once. Later entries refer to the rules by their
//! hash, as they refer to scripts.

use std::cell::RefCell;
use std::sync::Arc;

use acl::User;
use bytes::Bytes;
use resp::Arguments;

use super::table::{ScriptHash, ScriptTable};

/// The error for a script whose caller's ACL rules are unknown. No leader proposes such a command.
pub(crate) const NO_RULES: &str = "ERR the rules of the user who runs this script are not known";

/// How many parsed users each thread caches.
const CACHED_USERS_MAX: usize = 16;

/// Who runs a script.
#[derive(Clone, Default)]
pub struct Caller {
    /// The user; `None` if everything is allowed.
    pub user: Option<Arc<User>>,
    /// The client that ACL LOG and the audit log name; `None` if the run is not recorded.
    pub client: Option<u64>,
}

/// The ACL rules of a restricted user, in the form that goes into the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallerRules {
    /// The SHA-1 of `line`.
    pub hash: ScriptHash,
    /// The rules as [`User::script_line`] returns them.
    pub line: Bytes,
}

impl CallerRules {
    /// The rules of this user.
    pub fn of(user: &User) -> Self {
        let line = Bytes::from(user.script_line());
        Self { hash: commands::script_hash(&line), line }
    }

    /// Writes `command` to `out` as a RESP array with two extra arguments: the hash and the text of the ACL rules. With
    /// `is_known`, the shard has cached the rules, so the text is left empty.
    pub fn append_to(&self, command: Arguments<'_>, is_known: bool, out: &mut Vec<u8>) {
        let line: &[u8] = if is_known { b"" } else { &self.line };
        resp::write_command(out, command.iter().chain([&self.hash[..], line]).collect::<Vec<_>>());
    }
}

/// Reads the ACL rules from the last two arguments of a logged command. Returns the calling user, and the number of
/// arguments without the rules. Returns `None` if the rules are missing or unknown.
pub(crate) fn take_caller(known: &mut ScriptTable, command: Arguments<'_>) -> Option<(Arc<User>, usize)> {
    let own = command.len().checked_sub(2).filter(|count| *count > 0)?;
    let (hash, line) = (command.get(own)?.try_into().ok()?, command.get(own + 1)?);
    let line = if line.is_empty() { known.recall(&hash)? } else { known.use_new(hash, line) };
    Some((ready(hash, &line)?, own))
}

/// Parses a line of ACL rules into a user, and caches the user for the next scripts on this thread.
fn ready(hash: ScriptHash, line: &[u8]) -> Option<Arc<User>> {
    thread_local! {
        static READY: RefCell<Vec<(ScriptHash, Arc<User>)>> = const { RefCell::new(Vec::new()) };
    }
    READY.with_borrow_mut(|ready| {
        if let Some((_, user)) = ready.iter().find(|(known, _)| *known == hash) {
            return Some(Arc::clone(user));
        }
        let user = Arc::new(User::stored(line).ok()?);
        ready.truncate(CACHED_USERS_MAX - 1);
        ready.insert(0, (hash, Arc::clone(&user)));
        Some(user)
    })
}

#[cfg(test)]
mod tests {
    use acl::{PubSubDefault, Users};
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;

    #[test]
    fn rules_travel_once_and_then_by_their_hash() {
        let user = Users::default().changed(b"ann", [&b"~a*"[..], b"+get", b"+eval", b">pw"], PubSubDefault::default());
        let user = user.unwrap();
        let rules = CallerRules::of(&user);
        let (mut raw, mut ranges) = (Vec::new(), ArgumentRanges::default());
        write_command(&mut raw, ["EVAL", "return 1", "0"]);
        let (mut table, mut other) = (ScriptTable::default(), ScriptTable::default());
        for is_known in [false, true, true] {
            assert_eq!(table.keeps(&rules.hash), is_known);
            let mut sent = Vec::new();
            rules.append_to(parse_stored(&raw, &mut ranges).unwrap(), is_known, &mut sent);
            let mut sent_ranges = ArgumentRanges::default();
            let command = parse_stored(&sent, &mut sent_ranges).unwrap();
            let (found, own) = take_caller(&mut table, command).unwrap();
            assert_eq!((found.script_line(), own), (user.script_line(), 3));
            assert_eq!(take_caller(&mut other, command).is_some(), !is_known || other.keeps(&rules.hash));
        }
        let command = parse_stored(&raw, &mut ranges).unwrap();
        assert!(take_caller(&mut table, command).is_none(), "there are no rules behind it");
    }
}
