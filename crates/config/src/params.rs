//! A row of the directive table: the directive's name, its scope (node, shard or cluster), and how its value is parsed
//! and printed.
//!
//! The [`ParamKind`] of a row holds functions that read and write its field, so the compiler checks that a row for
//! integers writes an integer. Errors use the words of Redis where Redis has such an error.

use keyspace::parse_memory;

use super::settings::Settings;
use super::table::PARAMS;
use super::words;
use crate::directives::ignored::IGNORED;

/// A host name must be shorter than this.
const HOSTNAME_BYTES_MAX: usize = 256;

/// One directive.
pub struct Param {
    /// The name, in lower case.
    pub name: &'static str,
    /// An older name for the same directive; empty if there is none.
    pub alias: &'static str,
    /// Whether the value belongs to the node, the shard or the cluster.
    pub scope: DirectiveScope,
    /// How the value is written, and which field holds it.
    pub kind: ParamKind,
    /// The default, as it would be written in a file.
    pub default: &'static str,
    /// Whether CONFIG SET may change it.
    pub mutable: Mutable,
    /// Restricts CONFIG SET: the only value that it accepts, and the error for other values. A file may still set other
    /// values. Two empty strings mean no restriction.
    pub live_only: (&'static str, &'static str),
    /// Why the directive has no effect; empty if it has one. Logged once at start if a file or a flag sets it.
    pub no_effect: &'static str,
    /// For an ignored directive: a non-default value that stock configuration files contain. This value is not logged
    /// as having no effect.
    pub stock_value: Option<&'static str>,
    /// Whether repeated lines in a file accumulate instead of replacing each other.
    pub is_cumulative: bool,
    /// Whether the value must not be shown in logs.
    pub secret: bool,
    /// Whether CONFIG GET omits the directive unless its full name is given.
    pub hidden: bool,
    /// An additional validation of the value's text.
    pub check: fn(&str) -> Result<(), &'static str>,
    /// What the directive does, for `--help` and the sample file.
    pub doc: &'static str,
}

/// Whether CONFIG SET may change a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutable {
    /// CONFIG SET may change the directive.
    Yes,
    /// The directive is only read at startup.
    No,
    /// Only clients that `enable-protected-configs` permits may change the directive, because a change could harm the
    /// machine.
    Protected,
}

impl Mutable {
    /// Returns Redis's error text if this client may not change the directive.
    pub(super) fn refusal(self, may_change_protected: bool) -> Option<&'static str> {
        match self {
            Self::Yes => None,
            Self::Protected if may_change_protected => None,
            Self::No => Some("can't set immutable config"),
            Self::Protected => Some("can't set protected config"),
        }
    }
}

/// The scope of a directive: which processes must have the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectiveScope {
    /// Only this process.
    Node,
    /// All replicas of a shard. The value is part of the shard's state, and an entry of its log changes it.
    Shard,
    /// The whole cluster. The value is part of the topology.
    Cluster,
}

/// How a value is written, and functions that read and write its field.
pub enum ParamKind {
    /// `yes` or `no`.
    Flag {
        /// Reads the field.
        get: fn(&Settings) -> bool,
        /// Writes the field.
        set: fn(&mut Settings, bool),
    },
    /// A decimal number.
    Integer {
        /// The smallest value.
        min: i64,
        /// The largest value.
        max: i64,
        /// Reads the field.
        get: fn(&Settings) -> i64,
        /// Writes the field; the value is in the range.
        set: fn(&mut Settings, i64),
    },
    /// A number of bytes, with the units k, kb, m, mb, g, gb.
    Memory {
        /// The smallest value.
        min: u64,
        /// The largest value.
        max: u64,
        /// Reads the field.
        get: fn(&Settings) -> u64,
        /// Writes the field; the value is in the range.
        set: fn(&mut Settings, u64),
    },
    /// One word from a fixed list.
    Choice {
        /// The allowed words.
        words: &'static [&'static str],
        /// Reads the field as an index into `words`.
        get: fn(&Settings) -> usize,
        /// Writes the field from an index into `words`.
        set: fn(&mut Settings, usize),
    },
    /// One string, taken as it is.
    Text {
        /// Reads the field.
        get: fn(&Settings) -> &str,
        /// Writes the field.
        set: fn(&mut Settings, String),
    },
    /// One string of any bytes.
    Bytes {
        /// Reads the field.
        get: fn(&Settings) -> &[u8],
        /// Writes the field.
        set: fn(&mut Settings, Vec<u8>),
    },
    /// Several words with their own syntax.
    Words {
        /// How the words are written, for the sample file and `--help`.
        usage: &'static str,
        /// Returns the field as lines of words that need no quotes. Some directives need more than one line.
        get: fn(&Settings) -> Vec<String>,
        /// Parses the words and writes the field. After an error nothing has changed.
        set: fn(&mut Settings, &[&str]) -> Result<(), String>,
    },
    /// A value that is checked and shown but never used.
    Ignored(Form),
}

/// The values that an ignored directive accepts.
pub enum Form {
    /// A decimal number.
    Integer {
        /// The smallest value.
        min: i64,
        /// The largest value.
        max: i64,
    },
    /// A number of bytes, with the units k, kb, m, mb, g, gb.
    Memory,
    /// One word from this list.
    Choice(&'static [&'static str]),
    /// One string, taken as it is.
    Text,
    /// Exactly this many numbers.
    Numbers(usize),
    /// Only the default. Holds the error for other values.
    Only(&'static str),
}

impl Form {
    /// Checks the words and returns the value as CONFIG GET shows it.
    fn read(&self, words: &[&[u8]], default: &str) -> Result<Vec<u8>, String> {
        let text = words.join(&b' ');
        if matches!(self, Self::Text) && words.len() == 1 {
            return Ok(text);
        }
        let text = utf8(&text)?;
        match self {
            Self::Numbers(count) => {
                let numbers = text.split(' ').filter(|word| integer(word, i64::MIN, i64::MAX).is_ok()).count();
                let fits = numbers == *count && words.len() == *count;
                fits.then(|| text.into()).ok_or_else(|| format!("argument must be {count} numbers"))
            }
            _ if words.len() != 1 => Err("wrong number of arguments".to_owned()),
            Self::Integer { min, max } => integer(text, *min, *max).map(|value| value.to_string().into()),
            Self::Memory => memory_between(text, 0, i64::MAX as u64).map(|value| value.to_string().into()),
            Self::Choice(words) => choice(text, words).map(|at| words[at].into()),
            Self::Text => Ok(text.into()),
            Self::Only(_) if text.eq_ignore_ascii_case(default) => Ok(default.into()),
            Self::Only(why) => Err((*why).to_owned()),
        }
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|_| "argument must be valid UTF-8".to_owned())
}

impl Param {
    /// Creates a directive that has an effect and that CONFIG SET can change. The builder methods below adjust the row.
    pub(super) const fn new(
        name: &'static str,
        scope: DirectiveScope,
        kind: ParamKind,
        default: &'static str,
        doc: &'static str,
    ) -> Self {
        Self {
            name,
            alias: "",
            scope,
            kind,
            default,
            mutable: Mutable::Yes,
            live_only: ("", ""),
            no_effect: "",
            stock_value: None,
            is_cumulative: false,
            secret: false,
            hidden: false,
            check: any_text,
            doc,
        }
    }

    /// Adds a validation of the value's text.
    pub(super) const fn checked(mut self, check: fn(&str) -> Result<(), &'static str>) -> Self {
        self.check = check;
        self
    }

    /// Adds an older name.
    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = alias;
        self
    }

    /// Makes the directive settable only at start.
    pub(super) const fn fixed(mut self) -> Self {
        self.mutable = Mutable::No;
        self
    }

    /// Lets CONFIG SET change the directive only if `enable-protected-configs` allows that.
    pub(super) const fn protected(mut self) -> Self {
        self.mutable = Mutable::Protected;
        self
    }

    /// Restricts CONFIG SET to this value. `why` is the error for other values.
    pub(super) const fn live_only(mut self, value: &'static str, why: &'static str) -> Self {
        self.live_only = (value, why);
        self
    }

    /// Marks the directive as accepted and shown, but without effect.
    pub(super) const fn no_effect(mut self, why: &'static str) -> Self {
        self.no_effect = why;
        self
    }

    /// Records the value in Redis's stock configuration files, if it differs from the default that Valkey's files have.
    pub(super) const fn stock(mut self, value: &'static str) -> Self {
        self.stock_value = Some(value);
        self
    }

    /// Makes repeated lines in a file accumulate instead of replacing each other.
    pub(super) const fn cumulative(mut self) -> Self {
        self.is_cumulative = true;
        self
    }

    /// Hides the directive from CONFIG GET, unless its full name is given.
    pub(super) const fn hidden(mut self) -> Self {
        self.hidden = true;
        self
    }

    /// Hides the value in logs.
    pub(super) const fn secret(mut self) -> Self {
        self.secret = true;
        self
    }

    /// Whether this is the name or the alias of the directive, ignoring case.
    pub fn has_name(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name) || (!self.alias.is_empty() && self.alias.eq_ignore_ascii_case(name))
    }

    /// The value as CONFIG GET shows it.
    pub fn value(&self, settings: &Settings) -> Vec<u8> {
        self.lines(settings).join(&b' ')
    }

    /// The value as a string. A few values may contain invalid UTF-8, which is replaced.
    pub fn text(&self, settings: &Settings) -> String {
        String::from_utf8_lossy(&self.value(settings)).into_owned()
    }

    /// The default as CONFIG GET shows it.
    pub fn default_text(&self) -> String {
        let mut settings = Settings::default();
        self.set_text(&mut settings, self.default).expect("a table test parses every default");
        self.text(&settings)
    }

    /// Whether the directive has no effect, but is set to a value other than its default or `stock_value`.
    pub(super) fn is_set_without_effect(&self, settings: &Settings) -> bool {
        let is_chosen = |text: String| text != self.default_text() && Some(text.as_str()) != self.stock_value;
        !self.no_effect.is_empty() && is_chosen(self.text(settings))
    }

    /// Formats the value as lines of a configuration file, without the name and with quotes where necessary.
    pub(super) fn written(&self, settings: &Settings) -> Vec<Vec<u8>> {
        let is_one_word =
            matches!(self.kind, ParamKind::Text { .. } | ParamKind::Bytes { .. } | ParamKind::Ignored(Form::Text));
        let line = |value: Vec<u8>| if is_one_word || value.is_empty() { words::quote(&value) } else { value };
        self.lines(settings).into_iter().map(line).collect()
    }

    /// The value as one or more lines, without quotes.
    fn lines(&self, settings: &Settings) -> Vec<Vec<u8>> {
        match &self.kind {
            ParamKind::Flag { get, .. } => vec![if get(settings) { "yes" } else { "no" }.into()],
            ParamKind::Integer { get, .. } => vec![get(settings).to_string().into()],
            ParamKind::Memory { get, .. } => vec![get(settings).to_string().into()],
            ParamKind::Choice { words, get, .. } => vec![words[get(settings)].into()],
            ParamKind::Text { get, .. } => vec![get(settings).into()],
            ParamKind::Bytes { get, .. } => vec![get(settings).to_vec()],
            ParamKind::Words { get, .. } => get(settings).into_iter().map(String::into_bytes).collect(),
            ParamKind::Ignored(_) => vec![settings.kept.get(self.name).cloned().unwrap_or_else(|| self.default.into())],
        }
    }

    /// Whether the value consists of several words. In a file and in CONFIG SET, they may also stand together in one
    /// pair of quotes.
    fn takes_words(&self) -> bool {
        matches!(self.kind, ParamKind::Words { .. } | ParamKind::Ignored(Form::Numbers(_)))
    }

    /// Normalizes the words of a line: if a multi-word value was written as one quoted string, splits it at spaces.
    pub(super) fn spread<'a>(&self, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
        match words {
            [word] if self.takes_words() && !word.is_empty() => split_on_spaces(word),
            _ => words.to_vec(),
        }
    }

    /// Sets the value from one text, as CONFIG SET does. After an error nothing has changed.
    pub fn set_value(&self, settings: &mut Settings, value: &[u8]) -> Result<(), String> {
        if self.takes_words() {
            return self.set_words(settings, &split_on_spaces(value));
        }
        self.set_words(settings, &[value])
    }

    /// Like [`Self::set_value`], for a string.
    pub fn set_text(&self, settings: &mut Settings, text: &str) -> Result<(), String> {
        self.set_value(settings, text.as_bytes())
    }

    /// Sets the value from separate words, without the name.
    pub(super) fn set_words(&self, settings: &mut Settings, words: &[&[u8]]) -> Result<(), String> {
        if let ParamKind::Ignored(form) = &self.kind {
            settings.kept.insert(self.name, form.read(words, self.default)?);
            return Ok(());
        }
        if let ParamKind::Words { set, .. } = self.kind {
            return set(settings, &words.iter().map(|word| utf8(word)).collect::<Result<Vec<_>, _>>()?);
        }
        let &[value] = words else { return Err("wrong number of arguments".to_owned()) };
        if let ParamKind::Bytes { set, .. } = self.kind {
            set(settings, value.to_owned());
            return Ok(());
        }
        let word = utf8(value)?;
        match &self.kind {
            ParamKind::Flag { set, .. } => set(settings, flag(word)?),
            ParamKind::Integer { min, max, set, .. } => {
                (self.check)(word)?;
                set(settings, integer(word, *min, *max)?);
            }
            ParamKind::Memory { min, max, set, .. } => set(settings, memory_between(word, *min, *max)?),
            ParamKind::Choice { words, set, .. } => set(settings, choice(word, words)?),
            ParamKind::Text { set, .. } => {
                (self.check)(word)?;
                set(settings, word.to_owned());
            }
            ParamKind::Bytes { .. } | ParamKind::Words { .. } | ParamKind::Ignored(_) => unreachable!("returned above"),
        }
        Ok(())
    }
}

/// Splits a text at spaces, and drops empty words.
fn split_on_spaces(text: &[u8]) -> Vec<&[u8]> {
    text.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).collect()
}

const fn any_text(_: &str) -> Result<(), &'static str> {
    Ok(())
}

/// Checks an address that node lists such as CLUSTER NODES show. It must not contain spaces, which separate the fields
/// there.
pub(super) fn listed_address(text: &str) -> Result<(), &'static str> {
    let is_fit = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | ':' | '-' | '_' | '%');
    if text.chars().all(is_fit) { Ok(()) } else { Err("Addresses may only contain alphanumeric characters and .:-_%") }
}

/// redis: config.c isValidAnnouncedHostname
pub(super) fn listed_hostname(text: &str) -> Result<(), &'static str> {
    if text.len() >= HOSTNAME_BYTES_MAX {
        return Err("Hostnames must be less than 256 characters");
    }
    let is_fit = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    if text.chars().all(is_fit) {
        Ok(())
    } else {
        Err("Hostnames may only contain alphanumeric characters, hyphens or dots")
    }
}

/// redis: cluster_legacy.c isValidAuxChar
pub(super) fn node_name(text: &str) -> Result<(), &'static str> {
    let is_unfit = |c: char| c.is_control() || "!#$%&()*+:;<>?@[]^{|}~".contains(c);
    if text.contains(is_unfit) { Err("Announced human node name contained invalid character") } else { Ok(()) }
}

/// All rows: first the directives with an effect, then those without.
pub fn params() -> impl Iterator<Item = &'static Param> {
    PARAMS.iter().chain(IGNORED)
}

/// The row with this name or alias, ignoring case.
pub fn param(name: &str) -> Option<&'static Param> {
    params().find(|param| param.has_name(name))
}

/// Whether the value of a directive must not be shown.
pub fn is_secret(name: &[u8]) -> bool {
    std::str::from_utf8(name).is_ok_and(|name| param(name).is_some_and(|param| param.secret))
}

/// The directives that are replicated through the shard's log.
pub(super) fn of_shard() -> impl Iterator<Item = &'static Param> {
    PARAMS.iter().filter(|param| param.scope == DirectiveScope::Shard)
}

fn flag(word: &str) -> Result<bool, String> {
    match word {
        _ if word.eq_ignore_ascii_case("yes") => Ok(true),
        _ if word.eq_ignore_ascii_case("no") => Ok(false),
        _ => Err("argument must be 'yes' or 'no'".to_owned()),
    }
}

fn integer(word: &str, min: i64, max: i64) -> Result<i64, String> {
    // Like Redis, accept no plus sign and no leading zeros.
    let value = word.parse::<i64>().ok().filter(|value| value.to_string() == word);
    let value = value.ok_or("argument couldn't be parsed into an integer")?;
    if (min..=max).contains(&value) { Ok(value) } else { Err(out_of_range(min, max)) }
}

fn memory_between(word: &str, min: u64, max: u64) -> Result<u64, String> {
    let value = parse_memory(word.as_bytes()).ok_or("argument must be a memory value")?;
    if (min..=max).contains(&value) { Ok(value) } else { Err(out_of_range(min, max)) }
}

fn out_of_range(min: impl std::fmt::Display, max: impl std::fmt::Display) -> String {
    format!("argument must be between {min} and {max} inclusive")
}

fn choice(word: &str, words: &[&str]) -> Result<usize, String> {
    words
        .iter()
        .position(|known| known.eq_ignore_ascii_case(word))
        .ok_or_else(|| format!("argument(s) must be one of the following: {}", words.join(", ")))
}
