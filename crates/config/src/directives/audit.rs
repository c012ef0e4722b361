//! The audit log: its directives, and the rules that select the commands to log.
//!
//! ```text
//! @write ~payments:*                  writes to keys that begin with payments:
//! @write -set ~a* (@read ~secret:*)   writes except SET to keys a*, and reads of keys secret:*
//!                 ^^^^^^^^^^^^^^^^^   a second rule
//! ```
//! A rule without commands applies to all commands, and a rule without patterns applies to any key. If a command has
//! several keys, one matching key is enough.

use commands::{Handler, NodeCommand, ScriptCommand, Spec};
use resp::Arguments;

use crate::params::{DirectiveScope, Param, ParamKind};
use crate::settings::Settings;

/// The settings of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Where the log is written: a file, `stdout` or `syslog`; empty: the log is off.
    pub file: String,
    /// The file is rotated at this size; 0: never.
    pub file_bytes_max: u64,
    /// How many rotated files are kept.
    pub full_files_max: u32,
    /// Which commands are logged in addition to those that are always logged.
    pub rules: AuditRules,
}

impl Audit {
    /// The path of the log, if it is written to a file.
    pub fn path(&self) -> Option<&str> {
        Some(self.file.as_str()).filter(|name| !matches!(*name, "" | "stdout" | "syslog"))
    }
}

/// The rules that select commands for the audit log, by name, category and key pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditRules {
    written: String,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// Whether the rule selects each command, indexed by the command's row number in the command table.
    commands: Vec<bool>,
    /// The words that have added (true) or removed commands. They decide about the commands of loaded modules.
    words: Vec<(bool, String)>,
    /// Key patterns; empty: the rule matches any key, and commands without keys.
    keys: Vec<Vec<u8>>,
}

pub(crate) const FILE: Param = Param::new(
    "audit-log-file",
    DirectiveScope::Node,
    ParamKind::Text { get: |s| &s.audit.file, set: |s, v| s.audit.file = v },
    "",
    "Where the audit log goes: a file, stdout or syslog; empty for none.",
)
.protected();

pub(crate) const COMMANDS: Param = Param::new(
    "audit-log-commands",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "@category command ~pattern ...",
        get: |s| vec![s.audit.rules.written.clone()],
        set: |s, words| AuditRules::parse(words).map(|rules| s.audit.rules = rules),
    },
    "",
    "Commands to audit in addition to logins, denials and administrative changes. For example, '@write ~payments:*' \
     logs every write to a matching key.",
);

pub(crate) const FILE_SIZE: Param = Param::new(
    "audit-log-max-size",
    DirectiveScope::Node,
    ParamKind::Memory {
        min: 0,
        max: i64::MAX as u64,
        get: |s| s.audit.file_bytes_max,
        set: |s, v| s.audit.file_bytes_max = v,
    },
    "100mb",
    "Size at which the audit log is rotated to FILE.1; 0 for never.",
);

pub(crate) const FILE_COUNT: Param = Param::new(
    "audit-log-max-files",
    DirectiveScope::Node,
    ParamKind::Integer {
        min: 0,
        max: 1000,
        get: |s| s.audit.full_files_max.into(),
        set: |s, v| s.audit.full_files_max = v as u32,
    },
    "10",
    "Number of rotated audit log files to keep.",
);

impl AuditRules {
    fn parse(words: &[&str]) -> Result<Self, String> {
        let words: Vec<&str> = words.iter().copied().filter(|word| !word.is_empty()).collect();
        let written = words.join(" ");
        if let Some(word) = words.iter().find(|word| word.contains(['"', '\'', '\\', '#'])) {
            return Err(format!(
                "'{word}': quotes, backslashes and # cannot be part of a pattern: write ? in their place"
            ));
        }
        let (mut rules, mut first, mut rest) = (Vec::new(), String::new(), &written[..]);
        while let Some((before, behind)) = rest.split_once('(') {
            let Some((inner, after)) = behind.split_once(')').filter(|(inner, _)| !inner.contains('(')) else {
                return Err("a parenthesis is not closed".to_owned());
            };
            first.push_str(before);
            rules.extend(Rule::parse(inner)?);
            rest = after;
        }
        if rest.contains(')') {
            return Err("a parenthesis is closed that was not opened".to_owned());
        }
        first.push_str(rest);
        rules.extend(Rule::parse(&first)?);
        Ok(Self { written, rules })
    }

    /// Whether there are any rules.
    pub const fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Whether the rules select this command, with these arguments, for logging.
    pub fn choose(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let number = commands::row_number(spec).number;
        let is_meant =
            |rule: &&Rule| rule.commands.get(number).copied().unwrap_or_else(|| is_chosen(&rule.words, spec));
        self.rules.iter().filter(is_meant).any(|rule| rule.keys.is_empty() || rule.matches_key(spec, arguments))
    }
}

impl Rule {
    /// Parses one rule; `None` if the text has no words.
    fn parse(text: &str) -> Result<Option<Self>, String> {
        let (mut words, mut keys) = (Vec::new(), Vec::new());
        for word in text.split_ascii_whitespace() {
            if let Some(pattern) = word.strip_prefix('~') {
                keys.push(pattern.as_bytes().to_vec());
                continue;
            }
            let (adds, name) = match word.split_at_checked(1) {
                Some(("-", name)) => (false, name),
                Some(("+", name)) => (true, name),
                _ => (true, word),
            };
            if !commands::rows().any(|row| is_named(row, name)) && !commands::may_be_of_loaded_module(name.as_bytes()) {
                return Err(format!(
                    "'{word}' is no command, no category of ACL CAT with its @, and no pattern of keys with its ~"
                ));
            }
            words.push((adds, name.to_owned()));
        }
        if words.is_empty() && keys.is_empty() {
            return Ok(None);
        }
        let commands = commands::rows().map(|row| is_chosen(&words, row)).collect();
        Ok(Some(Self { commands, words, keys }))
    }

    fn matches_key(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let is_match = |key: &[u8]| self.keys.iter().any(|pattern| keyspace::matches_glob(pattern, key, false));
        let may_use_any_value = spec.is_query()
            || matches!(spec.handler, Handler::Node(NodeCommand::IndexChange))
            || !commands::sort_patterns(spec, arguments).is_empty();
        may_use_any_value
            || spec.keys(arguments).into_iter().flatten().filter_map(|index| arguments.get(index)).any(is_match)
    }
}

/// Whether these words select a command. The last word that names the command decides.
fn is_chosen(words: &[(bool, String)], row: &Spec) -> bool {
    // A rule that begins with an exclusion starts from all commands.
    let starts_from_all = words.first().is_none_or(|(adds, _)| !adds);
    let last = words.iter().rfind(|(_, name)| is_named(row, name));
    !row.flags.contains(commands::Flags::INTERNAL) && last.map_or(starts_from_all, |(adds, _)| *adds)
}

/// Whether a word names a command: by its own name, its container's name, or one of its categories.
fn is_named(row: &Spec, name: &str) -> bool {
    if name.eq_ignore_ascii_case("@all") {
        return true;
    }
    if !name.starts_with('@') {
        let container = row.container_name().is_some_and(|container| container.eq_ignore_ascii_case(name));
        return container || row.name.eq_ignore_ascii_case(name);
    }
    let Some(category) = commands::categories().find(|category| category.eq_ignore_ascii_case(name)) else {
        return false;
    };
    // A script may do anything with its keys, so it also matches `@read`, and `@write` if it may write.
    let is_script = matches!(row.handler, Handler::Script(ScriptCommand::Run(_)));
    row.categories().contains(&category)
        || is_script && (category == "@read" || category == "@write" && row.may_write_by_script())
}

/// Checks that the directives of the audit log are consistent.
pub(crate) fn check(settings: &Settings) -> Result<(), (&'static str, String)> {
    if settings.audit.file.ends_with('/') {
        return Err((FILE.name, format!("{} is a directory: name a file in it", settings.audit.file)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;

    fn parse(text: &str) -> Result<AuditRules, String> {
        AuditRules::parse(&text.split(' ').collect::<Vec<_>>())
    }

    fn chosen(rules: &str, call: &str) -> bool {
        let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
        write_command(&mut bytes, call.split(' ').collect::<Vec<_>>());
        let arguments = parse_stored(&bytes, &mut ranges).unwrap();
        parse(rules).unwrap().choose(commands::resolve(arguments).unwrap(), arguments)
    }

    #[test]
    fn rules_choose_calls() {
        for (rules, call, expected) in [
            ("", "SET a 1", false),
            ("@all", "PING", true),
            ("@write", "SET a 1", true),
            ("@write", "GET a", false),
            ("@write -set", "SET a 1", false),
            ("-get", "GET a", false),
            ("-get", "SET a 1", true),
            ("~pay:*", "GET pay:1", true),
            ("~pay:*", "GET other", false),
            ("~pay:*", "SORT ids", false),
            ("~pay:*", "SORT ids GET pay:*", true),
            ("~pay:*", "FT.SEARCH index *", true),
            ("~pay:*", "FT.DROPINDEX index DD", true),
            ("~pay:*", "KEYS pay:*", false),
            ("@write ~pay:*", "MSET other 1 pay:1 2", true),
            ("@write ~pay:*", "MGET other pay:1", false),
            ("@write ~pay:* (@read ~secret:*)", "GET secret:1", true),
            ("@write ~pay:* (@read ~secret:*)", "SET secret:1 1", false),
            ("@write ~pay:*", "EVAL x 1 pay:1", true),
            ("@write ~pay:*", "EVAL_RO x 1 pay:1", false),
            ("CONFIG", "CONFIG GET x", true),
            ("config|set", "CONFIG GET x", false),
        ] {
            assert_eq!(chosen(rules, call), expected, "{rules}: {call}");
        }
    }

    #[test]
    fn a_wrong_word_is_named() {
        for (rules, expected_error) in [
            ("@writ ~a", "'@writ' is no command"),
            ("gte", "'gte' is no command"),
            ("payments:*", "'payments:*' is no command"),
            ("@write (~a", "not closed"),
            ("@write ~a)", "not opened"),
            ("~a\"b", "write ? in their place"),
        ] {
            assert!(parse(rules).unwrap_err().contains(expected_error), "{rules}");
        }
        assert!(!parse("").unwrap().has_rules());
    }
}
