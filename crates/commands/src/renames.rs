//! `rename-command`: the names by which clients call commands.
//!
//! ```text
//! rename-command CONFIG b840fc     only `b840fc GET ...` reads the configuration; CONFIG is unknown
//! rename-command FLUSHALL ""       nobody can call it
//! ```
//! Only client sessions and scripts know the new names. Transactions, the Raft log and other nodes get the original name of a
//! command, so nodes with different configuration files agree.

use std::collections::{BTreeMap, BTreeSet};

use resp::{ArgumentRanges, Arguments};

use crate::{CommandError, Flags, Spec};

/// The mapping from the names that clients use to the original command names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renames {
    /// New names, in lower case, each with the original name.
    new_names: BTreeMap<Vec<u8>, &'static str>,
    /// The commands that can no longer be called by their original names.
    hidden: BTreeSet<&'static str>,
    /// On a proxy-only node: a script would have other names on a member.
    differs_for_scripts: bool,
}

/// A buffer for a command that is rewritten with its original name.
#[derive(Default)]
pub struct Renamed {
    raw: Vec<u8>,
    ranges: ArgumentRanges,
}

impl Renames {
    /// Carries out one `rename-command`. Later ones see the effect of earlier ones.
    ///
    /// # Errors
    /// If `from` names no command, or `to` names one. The text is Redis's.
    pub fn rename(&mut self, from: &[u8], to: &[u8]) -> Result<(), String> {
        let Some(spec) = self.called(from) else {
            return Err("No such command in rename-command".to_owned());
        };
        if !to.is_empty() && self.called(to).is_some() {
            return Err("Target command name already exists".to_owned());
        }
        self.new_names.remove(&from.to_ascii_lowercase());
        self.hidden.insert(spec.name);
        if spec.name.as_bytes().eq_ignore_ascii_case(to) {
            self.hidden.remove(spec.name);
        } else if !to.is_empty() {
            self.new_names.insert(to.to_ascii_lowercase(), spec.name);
        }
        Ok(())
    }

    /// An encoding that is equal for equal mappings.
    pub fn to_bytes(&self) -> Vec<u8> {
        let renamed = self.new_names.iter().flat_map(|(new, original)| [&new[..], original.as_bytes()]);
        self.hidden.iter().map(|name| name.as_bytes()).chain(renamed).collect::<Vec<_>>().join(&0)
    }

    /// Each renamed command with its new name, which is empty if the command is disabled.
    pub fn changes(&self) -> impl Iterator<Item = (&'static str, &[u8])> {
        let new_name = |original| self.new_names.iter().find(|(_, of)| **of == original).map(|(new, _)| &new[..]);
        self.hidden.iter().map(move |original| (*original, new_name(*original).unwrap_or_default()))
    }

    /// For a proxy-only node with these names: adds the [`Self::changes`] of the members. If both rename a command, the
    /// proxy's name applies, unless the members disable the command.
    #[must_use]
    pub fn with_changes_of_members(&self, of_members: &BTreeMap<&str, Vec<u8>>) -> Self {
        let mut all = self.clone();
        for (original, new) in of_members {
            let Some(spec) = crate::lookup(original.as_bytes()) else { continue };
            let is_new = all.hidden.insert(spec.name);
            if new.is_empty() {
                all.new_names.retain(|_, of| *of != spec.name);
            } else if is_new {
                all.new_names.entry(new.clone()).or_insert(spec.name);
            }
        }
        let differs = |(original, new): (&str, &[u8])| {
            of_members.get(original).is_none_or(|theirs| theirs != new) && is_for_scripts(original)
        };
        let differs_for_scripts = all.changes().any(differs);
        Self { differs_for_scripts, ..all }
    }

    /// Whether a proxy-only node must run its clients' scripts itself, so that its own names apply to them.
    pub const fn differs_for_scripts(&self) -> bool {
        self.differs_for_scripts
    }

    /// The command that clients call by this name.
    fn called(&self, name: &[u8]) -> Option<&'static Spec> {
        crate::lookup(self.original_name(name)?).filter(|spec| spec.container_name().is_none())
    }

    /// Maps the name that a client used to the command's original name. `None` if `name` was renamed away or disabled.
    /// Other names are returned unchanged.
    pub fn original_name<'a>(&self, name: &'a [u8]) -> Option<&'a [u8]> {
        if self.hidden.is_empty() {
            return Some(name);
        }
        let lower = name.to_ascii_lowercase();
        if let Some(original) = self.new_names.get(&lower) {
            return Some(original.as_bytes());
        }
        let is_hidden = self.hidden.iter().any(|original| original.as_bytes().eq_ignore_ascii_case(name));
        (!is_hidden).then_some(name)
    }

    /// Resolves a client's command. Returns its arguments with the original command name, and its entry in the command
    /// table. `other` looks up a command that is not built in.
    pub fn resolve<'a>(
        &self,
        arguments: Arguments<'a>,
        buffer: &'a mut Renamed,
        other: impl FnOnce() -> Option<&'static Spec>,
    ) -> (Arguments<'a>, Result<&'static Spec, CommandError>) {
        if self.hidden.is_empty() {
            return (arguments, crate::resolve_with(arguments, other));
        }
        let Some(original) = self.original_name(arguments.name()) else {
            return (arguments, Err(crate::unknown_command(arguments)));
        };
        let mut words: Vec<&[u8]> = arguments.iter().collect();
        words[0] = original;
        if original.eq_ignore_ascii_case(b"COMMAND") {
            self.rename_described(&mut words);
        }
        resp::write_command(&mut buffer.raw, &words);
        let renamed = resp::parse_stored(&buffer.raw, &mut buffer.ranges).expect("it was written in the line above");
        let found = crate::resolve_with(renamed, other).map_err(|error| match error {
            // The error's hint to HELP must use the new name too.
            CommandError::UnknownSubcommand { name, .. } => {
                let container = String::from_utf8_lossy(arguments.name()).to_ascii_uppercase();
                CommandError::UnknownSubcommand { container, name }
            }
            error => error,
        });
        (renamed, found)
    }

    /// Maps the command names in the arguments of COMMAND INFO, DOCS and GETKEYS to the original names, because clients
    /// use the new names there too.
    fn rename_described(&self, words: &mut [&[u8]]) {
        let is = |name: &[u8]| words.get(1).is_some_and(|word| word.eq_ignore_ascii_case(name));
        let count = if is(b"INFO") || is(b"DOCS") {
            words.len()
        } else if is(b"GETKEYS") || is(b"GETKEYSANDFLAGS") {
            3
        } else {
            0
        };
        for word in words.iter_mut().take(count).skip(2) {
            *word = self.original_name(word).unwrap_or_default();
        }
    }
}

/// Whether a script may call this command, or a subcommand other than HELP.
fn is_for_scripts(name: &str) -> bool {
    let is_callable = |row: &Spec| !row.flags.contains(Flags::NOSCRIPT) && !row.name.ends_with("|HELP");
    let mut subcommands = crate::rows().filter(|row| row.container_name() == Some(name)).peekable();
    match subcommands.peek() {
        Some(_) => subcommands.any(is_callable),
        None => crate::lookup(name.as_bytes()).is_some_and(is_callable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(renames: &Renames, line: &str) -> (Vec<u8>, Result<&'static str, String>) {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (mut raw, mut ranges, mut buffer) = (Vec::new(), ArgumentRanges::new(), Renamed::default());
        resp::write_command(&mut raw, &words);
        let (arguments, found) = renames.resolve(resp::parse_stored(&raw, &mut ranges).unwrap(), &mut buffer, || None);
        (arguments.name().to_vec(), found.map(|spec| spec.name).map_err(|error| error.to_string()))
    }

    #[test]
    fn the_new_name_alone_calls_a_command() {
        let mut renames = Renames::default();
        renames.rename(b"config", b"Hidden").unwrap();
        renames.rename(b"FLUSHALL", b"").unwrap();
        assert_eq!(resolve(&renames, "hidden GET port"), (b"CONFIG".to_vec(), Ok("CONFIG|GET")));
        assert_eq!(resolve(&renames, "get a"), (b"get".to_vec(), Ok("GET")));
        for (line, expected_error) in [
            ("CONFIG GET port", "ERR unknown command 'CONFIG', with args beginning with: 'GET' 'port' "),
            ("flushall", "ERR unknown command 'flushall', with args beginning with: "),
            ("hidden foo", "ERR unknown subcommand 'foo'. Try HIDDEN HELP."),
            ("hidden GET", "ERR wrong number of arguments for 'config|get' command"),
        ] {
            assert_eq!(resolve(&renames, line).1, Err(expected_error.to_owned()), "{line}");
        }
    }

    #[test]
    fn a_proxy_cannot_enable_what_the_members_disable() {
        let mut own = Renames::default();
        own.rename(b"KEYS", b"mine").unwrap();
        own.rename(b"CONFIG", b"").unwrap();
        let all = own.with_changes_of_members(&[("KEYS", Vec::new()), ("GET", b"fetch".to_vec())].into());
        assert_eq!(all.changes().collect::<Vec<_>>(), [("CONFIG", &b""[..]), ("GET", b"fetch"), ("KEYS", b"")]);
        assert!(!all.differs_for_scripts(), "no script may call CONFIG");
        assert!(own.with_changes_of_members(&BTreeMap::new()).differs_for_scripts());
    }

    #[test]
    fn names_can_be_swapped_and_given_back() {
        let mut renames = Renames::default();
        assert_eq!(renames.rename(b"GET", b"SET"), Err("Target command name already exists".to_owned()));
        assert_eq!(renames.rename(b"GTE", b"x"), Err("No such command in rename-command".to_owned()));
        assert_eq!(renames.rename(b"CONFIG|GET", b"x"), Err("No such command in rename-command".to_owned()));
        for (from, to) in [("GET", "old"), ("SET", "GET"), ("OLD", "SET")] {
            renames.rename(from.as_bytes(), to.as_bytes()).unwrap();
        }
        assert_eq!(resolve(&renames, "set a"), (b"GET".to_vec(), Ok("GET")));
        assert_eq!(resolve(&renames, "get a b"), (b"SET".to_vec(), Ok("SET")));
        for (from, to) in [("GET", "old"), ("SET", "GET"), ("OLD", "SET")] {
            renames.rename(from.as_bytes(), to.as_bytes()).unwrap();
        }
        assert_eq!(renames, Renames::default());
    }
}
