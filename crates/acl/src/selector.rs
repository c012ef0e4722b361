//! An ACL selector is a set of permissions: commands, and the keys, channels and databases that they may use.
//!
//! A call is allowed if one selector of the user allows everything that the call uses. As text, a selector is a list of
//! rules:
//!
//! ```text
//! ~cache:* %R~all:* resetchannels &news db=0,1 -@all +@read
//! ```

use commands::Subscribed;
use resp::{Arguments, Reply};

use crate::catalog::Row;
use crate::channels::Channels;
use crate::check::{Reason, Refusal};
use crate::command_rules::{CommandRules, UnknownNames};
use crate::databases::Databases;
use crate::error::Fault;
use crate::keys::{Access, Keys};
use crate::text::words;
use crate::user::ParseOptions;

/// The commands, keys, channels and databases that one set of rules allows.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Selector {
    commands: CommandRules,
    keys: Keys,
    channels: Channels,
    databases: Databases,
}

impl Selector {
    /// Creates a selector that allows no commands and no keys. It allows all channels if `has_all_channels` is set.
    pub(crate) fn new(has_all_channels: bool) -> Self {
        Self {
            commands: CommandRules::new(false),
            keys: Keys::Matching(Vec::new()),
            channels: if has_all_channels { Channels::All } else { Channels::Matching(Vec::new()) },
            databases: Databases::All,
        }
    }

    /// Parses the rules between the parentheses of a selector.
    pub(crate) fn read(rules: &[u8], options: ParseOptions) -> Result<Self, Fault> {
        let mut selector = Self::new(options.has_all_channels());
        for rule in words(rules) {
            selector.apply(rule, options.unknown)?;
            // In the user's ACL line, this parenthesis would close the selector too early, and the following rules
            // would apply to the user's first selector.
            if rule.ends_with(b")") {
                return Err(Fault::Syntax);
            }
        }
        Ok(selector)
    }

    /// Applies a rule.
    pub(crate) fn apply(&mut self, rule: &[u8], unknown: UnknownNames) -> Result<(), Fault> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
        match rule {
            _ if is("allkeys") || is("~*") => self.keys = Keys::All,
            _ if is("resetkeys") => self.keys = Keys::Matching(Vec::new()),
            _ if is("allchannels") || is("&*") => self.channels = Channels::All,
            _ if is("resetchannels") => self.channels = Channels::Matching(Vec::new()),
            _ if is("alldbs") => self.databases = Databases::All,
            _ if is("resetdbs") => self.databases = Databases::Only(Vec::new()),
            _ if is("allcommands") => self.commands = CommandRules::new(true),
            _ if is("nocommands") => self.commands = CommandRules::new(false),
            [b'~' | b'%', ..] => self.keys.add(rule)?,
            [b'&', pattern @ ..] => self.channels.add(pattern)?,
            [b'+', name @ ..] => self.commands.apply(true, name, unknown)?,
            [b'-', name @ ..] => self.commands.apply(false, name, unknown)?,
            [b'd' | b'D', b'b' | b'B', b'=', list @ ..] => self.databases = Databases::parse(list)?,
            _ => return Err(Fault::Syntax),
        }
        Ok(())
    }

    /// Whether the selector allows everything.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.commands.allow_all()
            && self.keys == Keys::All
            && self.channels == Channels::All
            && self.databases == Databases::All
    }

    /// Checks a call. The error says why the selector does not allow it.
    pub(crate) fn check(&self, row: &Row<'_>, arguments: Arguments<'_>, database: usize) -> Result<(), Refusal> {
        let refuse = |reason, position| Err(Refusal { reason, position });
        if let Some(position) = self.databases.refused(row.spec, row.databases, arguments, database) {
            return refuse(Reason::Database, position);
        }
        if !row.is_always_allowed && !self.commands.allow(row, arguments) {
            return refuse(Reason::Command, 0);
        }
        if row.has_keys
            && let Some(position) = self.keys.refused(row.spec, arguments)
        {
            return refuse(Reason::Key, position);
        }
        match self.channels.refused(row.channels, arguments) {
            Some(position) => refuse(Reason::Channel, position),
            None => Ok(()),
        }
    }

    /// Whether the selector allows some write to some key.
    pub(crate) fn may_write(&self) -> bool {
        self.keys.allows_writes() && self.commands.allow_writes()
    }

    /// Whether the selector allows reading every key.
    pub(crate) fn may_read_all(&self) -> bool {
        self.keys.allows_all(Access::READ)
    }

    /// The patterns of the keys that the selector allows reading.
    pub(crate) fn readable_keys(&self) -> Vec<&[u8]> {
        self.keys.patterns(Access::READ)
    }

    /// The patterns of the keys that the selector allows writing.
    pub(crate) fn writable_keys(&self) -> Vec<&[u8]> {
        self.keys.patterns(Access::WRITE)
    }

    /// Whether the selector has every pattern and database in which `other` allows reading.
    pub(crate) fn reads_as_much_as(&self, other: &Self) -> bool {
        let own = self.readable_keys();
        let has_keys = self.may_read_all() || other.readable_keys().iter().all(|pattern| own.contains(pattern));
        has_keys && (self.databases == Databases::All || self.databases == other.databases)
    }

    /// Whether the selector allows subscribing to a channel or a pattern.
    pub(crate) fn may_subscribe(&self, kind: Subscribed, channel: &[u8]) -> bool {
        self.channels.allows(kind, channel)
    }

    /// The rules about commands and categories that Cairn lacks.
    pub(crate) fn foreign_rules(&self) -> impl Iterator<Item = String> {
        self.commands.foreign()
    }

    /// Builds an equivalent selector whose rules name commands instead of categories, so that they mean the same in
    /// every version.
    pub(crate) fn by_name(&self) -> Self {
        Self { commands: self.commands.by_name(), ..self.clone() }
    }

    /// Appends the rules that turn a new selector into this one.
    pub(crate) fn put_rules(&self, out: &mut Vec<u8>) {
        let keys = self.keys.shown();
        out.extend_from_slice(&keys);
        if !keys.is_empty() {
            out.push(b' ');
        }
        self.channels.put_rules(out);
        self.databases.put_rule(out);
        out.extend_from_slice(&self.commands.shown());
    }

    /// Writes the selector's four field-value pairs for ACL GETUSER.
    pub(crate) fn write(&self, reply: &mut Reply) {
        for (name, value) in [
            ("commands", self.commands.shown()),
            ("keys", self.keys.shown()),
            ("channels", self.channels.shown()),
            ("databases", self.databases.shown().into_bytes()),
        ] {
            reply.bulk(name);
            reply.bulk(value);
        }
    }
}
