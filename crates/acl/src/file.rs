//! Parses user definitions from an ACL file, or from the `user` lines of a configuration file.
//!
//! ```text
//! # the shop
//! user ann on >secret ~cache:* +@read
//! ```
//!
//! Each user takes one line, and blank lines are allowed. A comment is always a whole line, as in Redis 8.8, because
//! within a rule `#` begins a password hash.
//!
//! No user is applied unless the whole file is valid. The caller reads the file. This module accepts a byte order mark
//! and the line endings of any system.

use std::collections::BTreeMap;
use std::fmt;

use crate::command_rules::UnknownNames;
use crate::error::{Fault, RuleError};
use crate::text::{shown, words};
use crate::user::{ParseOptions, PubSubDefault, User};
use crate::users::{SetUserError, Users, check_name};

/// At most this many errors of a file are reported.
const ERRORS_SHOWN_MAX: usize = 20;

/// The users that were defined so far.
#[derive(Debug)]
pub struct Definitions {
    default: PubSubDefault,
    defined: BTreeMap<Vec<u8>, User>,
}

/// Why the definition of a user is invalid. The error text quotes a rule only if the rule contains no password.
#[derive(Debug, PartialEq, Eq)]
pub struct DefinitionError {
    name: String,
    fault: DefinitionFault,
}

#[derive(Debug, PartialEq, Eq)]
enum DefinitionFault {
    Name(SetUserError),
    Duplicate,
    /// The invalid rules; there is at least one.
    Rules(Vec<RuleError>),
}

/// The errors of an ACL file. They are displayed as one line: the error of ACL LOAD without its error code.
#[derive(Debug, PartialEq, Eq)]
pub struct FileErrors(Vec<String>);

/// A line of an ACL file that is neither blank nor a comment.
pub struct FileLine<'a> {
    /// The line number, counted from 1.
    number: usize,
    text: &'a [u8],
    /// The user that the line defines; `None` if the line does not begin with `user` and a name.
    pub user: Option<UserLine<'a>>,
}

/// The words of a line that defines a user. They have not been validated yet.
pub struct UserLine<'a> {
    /// The user's name.
    pub name: &'a [u8],
    /// The words after the name.
    pub rules: Vec<&'a [u8]>,
}

/// The lines of an ACL file, without blank lines and comments.
pub fn user_lines(text: &[u8]) -> impl Iterator<Item = FileLine<'_>> {
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    let end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    let is_skipped = |part: &&[u8]| words(part).next().is_none_or(|first| first.starts_with(b"#"));
    (1..).zip(text.split(move |&byte| byte == end)).filter_map(move |(number, text)| {
        // A comment also ends at a lone CR. Otherwise, in a file with mixed line endings, it could swallow the next
        // user.
        let mut words = text.split(|&byte| byte == b'\r').skip_while(is_skipped).flat_map(words);
        let user = match (words.next()?, words.next()) {
            (b"user", Some(name)) => Some(UserLine { name, rules: words.collect() }),
            _ => None,
        };
        Some(FileLine { number, text, user })
    })
}

impl Definitions {
    /// Starts without users. `default` is the value of `acl-pubsub-default`.
    pub fn new(default: PubSubDefault) -> Self {
        Self { default, defined: BTreeMap::new() }
    }

    /// Adds the user of a `user` line.
    ///
    /// # Errors
    /// If the name or a rule is wrong, or if the user was defined before.
    pub fn add<'a>(&mut self, name: &[u8], rules: impl IntoIterator<Item = &'a [u8]>) -> Result<(), DefinitionError> {
        let fail = |fault| DefinitionError { name: shown(name).into_owned(), fault };
        check_name(name).map_err(|error| fail(DefinitionFault::Name(error)))?;
        if self.defined.contains_key(name) {
            return Err(fail(DefinitionFault::Duplicate));
        }
        let user = User::new(name, self.default)
            .with_or_errors(rules, ParseOptions { default: self.default, unknown: UnknownNames::InFile });
        self.defined.insert(name.to_vec(), user.map_err(|errors| fail(DefinitionFault::Rules(errors)))?);
        Ok(())
    }

    /// Returns the defined users. If `default` was not defined, it is added with no password and all permissions.
    pub fn finish(self) -> Users {
        Users::new(self.defined.into_values())
    }
}

impl Users {
    /// Parses an ACL file. The file's name is only used in errors.
    ///
    /// # Errors
    /// If any line of the file is invalid.
    pub fn parse_file(file: &str, text: &[u8], default: PubSubDefault) -> Result<Self, FileErrors> {
        if text.contains(&0) {
            return Err(FileErrors(vec![format!("{file} holds zero bytes: save it as UTF-8.")]));
        }
        let (mut definitions, mut errors) = (Definitions::new(default), Vec::new());
        for FileLine { number, text: line, user } in user_lines(text) {
            let earlier = errors.len();
            match user {
                Some(UserLine { name, rules }) => {
                    let added = definitions.add(name, rules);
                    errors.extend(added.err().into_iter().flat_map(|error| error.in_file(file, number)));
                }
                None => {
                    errors.push(format!("{file}:{number} should start with user keyword followed by the username."))
                }
            }
            // A no-break space often comes with a line that is copied from a web page, and it looks like a normal
            // space.
            if errors.len() > earlier && line.windows(2).any(|bytes| bytes == "\u{a0}".as_bytes()) {
                errors.push(format!("{file}:{number} has a no-break space, which separates no words."));
            }
        }
        if errors.is_empty() { Ok(definitions.finish()) } else { Err(FileErrors(errors)) }
    }
}

impl DefinitionError {
    /// The error messages for a line of an ACL file.
    fn in_file(&self, file: &str, line: usize) -> Vec<String> {
        let name = &self.name;
        match &self.fault {
            DefinitionFault::Name(_) => vec![format!("{file}:{line}: username '{name}' contains invalid characters.")],
            DefinitionFault::Duplicate => vec![format!("WARNING: Duplicate user '{name}' found on line {line}.")],
            DefinitionFault::Rules(errors) => {
                reportable(errors).map(|error| format!("{file}:{line}: {}.", without_secrets(error))).collect()
            }
        }
    }
}

/// Selects the errors of a line that are reported: all unknown names, and the first error of any other kind. That first
/// error may have caused the later ones.
fn reportable(errors: &[RuleError]) -> impl Iterator<Item = &RuleError> {
    let first = errors.iter().position(|error| error.fault != Fault::UnknownName);
    let is_reportable =
        move |(position, error): &(usize, &RuleError)| error.fault == Fault::UnknownName || Some(*position) == first;
    errors.iter().enumerate().filter(is_reportable).map(|(_, error)| error)
}

/// Formats an error. The text quotes the rule, unless the rule could be a password whose `>` is missing.
fn without_secrets(error: &RuleError) -> String {
    match error.fault {
        Fault::UnknownName => {
            format!("Error in applying operation '{}': {}", shown(&error.rule), error.fault.text())
        }
        fault => fault.text().to_owned(),
    }
}

/// Formats the error for a `user` line of a configuration file.
impl fmt::Display for DefinitionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Error in user declaration '{}': ", self.name)?;
        match &self.fault {
            DefinitionFault::Name(_) => f.write_str("Usernames can't be empty, and can't contain spaces"),
            DefinitionFault::Duplicate => {
                f.write_str("Duplicate user found. A user can only be defined once in config files")
            }
            DefinitionFault::Rules(errors) => {
                f.write_str(&reportable(errors).map(without_secrets).collect::<Vec<_>>().join(". "))
            }
        }
    }
}

impl std::error::Error for DefinitionError {}

impl fmt::Display for FileErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for error in self.0.iter().take(ERRORS_SHOWN_MAX) {
            write!(f, "{error} ")?;
        }
        if let Some(more @ 1..) = self.0.len().checked_sub(ERRORS_SHOWN_MAX) {
            write!(f, "And {more} more errors. ")?;
        }
        f.write_str("WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
    }
}

impl std::error::Error for FileErrors {}
