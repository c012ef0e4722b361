//! Rules about the commands of loaded modules.
//!
//! These commands come and go, so they have no bit in a command set. Each call is checked against the rules instead, and
//! the last rule that matches decides. Stored rules therefore mean the same whichever modules a node knows.

use commands::{Spec, may_be_of_loaded_module};
use resp::Arguments;

/// Precedes a category in a rule that applies only to the commands of loaded modules.
const ONLY_LOADED: &[u8] = b"@loaded";

/// Splits the name in a rule into the command and the rest, which is empty or `|argument`.
fn split(name: &[u8]) -> (&[u8], &[u8]) {
    name.split_at(name.iter().position(|byte| *byte == b'|').unwrap_or(name.len()))
}

/// Whether a file may have a rule with this name before the module is known.
pub(crate) fn is_acceptable_in_file(name: &[u8]) -> bool {
    may_be_of_loaded_module(split(name).0)
}

/// If a rule names the command of a loaded module, returns the name to store. A name that a file could not have gets
/// the module's name as its prefix, so that ACL SAVE writes a file that loads.
pub(crate) fn stored_name(name: &[u8]) -> Option<Vec<u8>> {
    let (command, rest) = split(name);
    let spec = commands::counted_rows().find(|spec| is_named(spec, command))?;
    let prefix = if may_be_of_loaded_module(spec.name.as_bytes()) {
        String::new()
    } else {
        format!("{}.", spec.loaded?.definition.module)
    };
    Some([prefix.as_bytes(), spec.name.as_bytes(), rest].concat().to_ascii_lowercase())
}

/// Whether a name is `command` or `module.command`.
fn is_named(spec: &Spec, name: &[u8]) -> bool {
    let Some(module) = spec.loaded.map(|loaded| loaded.definition.module.as_bytes()) else { return false };
    let is_command = |name: &[u8]| name.eq_ignore_ascii_case(spec.name.as_bytes());
    match name.split_at_checked(module.len()) {
        Some((prefix, [b'.', rest @ ..])) if prefix.eq_ignore_ascii_case(module) && is_command(rest) => true,
        _ => is_command(name),
    }
}

/// Whether the rule with this name is about a call of a loaded module's command.
pub(crate) fn matches(name: &[u8], spec: &Spec, arguments: Arguments<'_>) -> bool {
    match split(name.strip_prefix(ONLY_LOADED).unwrap_or(name)) {
        (category @ [b'@', ..], _) => spec.categories().iter().any(|own| own.as_bytes() == category),
        (command, []) => is_named(spec, command),
        (command, [_, first @ ..]) => {
            is_named(spec, command) && arguments.get(1).is_some_and(|given| given.eq_ignore_ascii_case(first))
        }
    }
}

/// The name of a rule that has the same effect on the commands of loaded modules, and none on built-in commands.
pub(crate) fn only_for_loaded(name: &[u8]) -> Option<Vec<u8>> {
    match name {
        [b'@', ..] if !name.starts_with(ONLY_LOADED) => Some([ONLY_LOADED, name].concat()),
        _ => commands::lookup(split(name).0).is_none().then(|| name.to_vec()),
    }
}
