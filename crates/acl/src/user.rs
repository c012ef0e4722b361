//! A user: name, passwords and selectors.
//!
//! ```text
//! user ann on #5e88... ~cache:* resetchannels -@all +@read (~queue:* resetchannels -@all +lpop)
//!      name    hash    the root selector: rules outside parentheses change it
//! ```

use std::fmt;

use commands::{Handler, NodeCommand, Spec, Subscribed};
use resp::{Arguments, Reply};

use crate::catalog::catalog;
use crate::check::{Reason, Refusal};
use crate::command_rules::UnknownNames;
use crate::error::{Fault, RuleError};
use crate::password::PasswordHash;
use crate::selector::Selector;
use crate::text::{joined, words};

/// The maximum length of a user's ACL line, in bytes.
const LINE_BYTES_MAX: usize = 1 << 20;

/// The directive `acl-pubsub-default`: which channels a new user or a new selector may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PubSubDefault {
    /// No channels.
    #[default]
    ResetChannels,
    /// All channels.
    AllChannels,
}

/// The options for parsing rules.
#[derive(Clone, Copy)]
pub(crate) struct ParseOptions {
    pub(crate) default: PubSubDefault,
    pub(crate) unknown: UnknownNames,
}

impl ParseOptions {
    /// The options for rules that an operator has written, as opposed to stored rules.
    pub(crate) const fn new(default: PubSubDefault) -> Self {
        Self { default, unknown: UnknownNames::Refused }
    }

    pub(crate) fn has_all_channels(self) -> bool {
        self.default == PubSubDefault::AllChannels
    }
}

/// An ACL user: a name, passwords, and the selectors that say what the user may do.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    name: Vec<u8>,
    is_on: bool,
    needs_no_password: bool,
    passwords: Vec<PasswordHash>,
    /// There is always at least one selector.
    selectors: Vec<Selector>,
    /// Whether one of the selectors allows everything.
    is_unrestricted: bool,
}

impl User {
    /// The name of [`Self::internal`].
    pub const INTERNAL_NAME: &[u8] = b"(cairn internal)";

    /// Creates a user who cannot log in and may do nothing. ACL SETUSER starts from such a user.
    pub(crate) fn new(name: &[u8], default: PubSubDefault) -> Self {
        let selectors = vec![Selector::new(default == PubSubDefault::AllChannels)];
        let (is_on, needs_no_password, passwords) = (false, false, Vec::new());
        Self { name: name.to_vec(), is_on, needs_no_password, passwords, selectors, is_unrestricted: false }
    }

    /// Creates the user `default` of a new server: it has no password and all permissions.
    pub fn unrestricted_default() -> Self {
        Self::stored(b"user default on nopass ~* &* +@all").expect("these rules are right")
    }

    /// Creates the user as whom a node runs commands of its own. No client can log in as this user, because no list of
    /// users can have a name with a space.
    pub fn internal() -> Self {
        Self { name: Self::INTERNAL_NAME.to_vec(), ..Self::unrestricted_default() }
    }

    /// Parses a line that [`User::line`] or [`User::script_line`] has written, perhaps in another version.
    ///
    /// # Errors
    /// If the text is not such a line.
    pub fn stored(line: &[u8]) -> Result<Self, RuleError> {
        let mut words = words(line);
        let (Some(b"user"), Some(name)) = (words.next(), words.next()) else {
            return Err(RuleError::new(line, Fault::Syntax));
        };
        let options = ParseOptions { default: PubSubDefault::ResetChannels, unknown: UnknownNames::Retained };
        Self::new(name, options.default).with(words, options)
    }

    /// Returns a copy of the user with these rules applied. Either all rules are applied, or none.
    ///
    /// # Errors
    /// The first invalid rule.
    pub(crate) fn with<'a>(
        &self,
        rules: impl IntoIterator<Item = &'a [u8]>,
        options: ParseOptions,
    ) -> Result<Self, RuleError> {
        self.with_or_errors(rules, options).map_err(|mut errors| errors.swap_remove(0))
    }

    /// Applies rules like `with`, but returns an error for each invalid rule.
    pub(crate) fn with_or_errors<'a>(
        &self,
        rules: impl IntoIterator<Item = &'a [u8]>,
        options: ParseOptions,
    ) -> Result<Self, Vec<RuleError>> {
        let rules = joined(rules).map_err(|error| vec![error])?;
        let mut changed = self.clone();
        let mut apply = |rule: &[u8]| changed.apply(rule, options).err().map(|fault| RuleError::new(rule, fault));
        let mut errors: Vec<RuleError> = rules.iter().filter_map(|rule| apply(rule)).collect();
        changed.is_unrestricted = changed.selectors.iter().any(Selector::is_unrestricted);
        if changed.line().len() > LINE_BYTES_MAX {
            errors.push(RuleError::new(b"...", Fault::TooManyRules));
        }
        if errors.is_empty() { Ok(changed) } else { Err(errors) }
    }

    fn apply(&mut self, rule: &[u8], options: ParseOptions) -> Result<(), Fault> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
        match rule {
            b"" => {}
            _ if is("on") => self.is_on = true,
            _ if is("off") => self.is_on = false,
            // These rules have no effect, because RESTORE always checks its payload.
            _ if is("sanitize-payload") || is("skip-sanitize-payload") => {}
            _ if is("nopass") || is("resetpass") => {
                self.needs_no_password = is("nopass");
                self.passwords.clear();
            }
            _ if is("clearselectors") => self.selectors.truncate(1),
            _ if is("reset") => *self = Self::new(&self.name, options.default),
            [b'>', password @ ..] => self.add_password(PasswordHash::of(password)),
            [b'#', digits @ ..] => self.add_password(PasswordHash::parse(digits)?),
            [b'<', password @ ..] => self.remove_password(PasswordHash::of(password))?,
            [b'!', digits @ ..] => self.remove_password(PasswordHash::parse(digits)?)?,
            [b'(', rules @ .., b')'] => self.selectors.push(Selector::read(rules, options)?),
            _ => self.selectors[0].apply(rule, options.unknown)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        self.needs_no_password = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), Fault> {
        let position = self.passwords.iter().position(|known| *known == hash).ok_or(Fault::NoSuchPassword)?;
        self.passwords.remove(position);
        Ok(())
    }

    /// The user's name: any bytes except blanks and zero bytes.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether the user can log in. Turning a user off does not end the connections that are already logged in.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Whether any password is accepted. For the user `default`, this means that new connections need not log in.
    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Whether the user can log in with this password.
    pub fn accepts(&self, password: &[u8]) -> bool {
        self.accepts_hash(&PasswordHash::of(password))
    }

    /// Whether the user can log in with the password that has this hash.
    pub fn accepts_hash(&self, given: &PasswordHash) -> bool {
        // Compare with every password, so that the timing does not reveal which one matched.
        let is_right = self.passwords.iter().fold(false, |is_right, known| is_right | known.is(given));
        self.is_on && (self.needs_no_password || is_right)
    }

    /// A copy of the user that accepts any password.
    pub(crate) fn without_password(&self) -> Self {
        Self { needs_no_password: true, passwords: Vec::new(), ..self.clone() }
    }

    /// A copy of the user that has only this password.
    pub(crate) fn with_password(&self, password: &[u8]) -> Self {
        Self { needs_no_password: false, passwords: vec![PasswordHash::of(password)], ..self.clone() }
    }

    /// A copy of the user that has the passwords of `other`.
    pub(crate) fn with_passwords_of(&self, other: &Self) -> Self {
        Self { needs_no_password: other.needs_no_password, passwords: other.passwords.clone(), ..self.clone() }
    }

    /// Whether this is the user's only password.
    pub(crate) fn has_only(&self, password: &[u8]) -> bool {
        self.passwords == [PasswordHash::of(password)]
    }

    /// Whether both users log in with the same passwords.
    pub(crate) fn has_same_passwords(&self, other: &Self) -> bool {
        self.needs_no_password == other.needs_no_password && self.passwords == other.passwords
    }

    /// Whether the user may do everything.
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted
    }

    /// Checks whether the user may call a command with these arguments while this database is selected. `spec` must be
    /// the row that `resolve` returned for the arguments, so their arity is valid.
    ///
    /// # Errors
    /// What is not allowed.
    #[inline]
    pub fn check(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Result<(), Refusal> {
        if self.is_unrestricted { Ok(()) } else { self.check_selectors(spec, arguments, database) }
    }

    fn check_selectors(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Result<(), Refusal> {
        let row = catalog().row(spec);
        let mut refusal = None;
        for selector in &self.selectors {
            match selector.check(&row, arguments, database) {
                Ok(()) if self.bypasses_key_patterns(spec, arguments) => {
                    return Err(Refusal { reason: Reason::Command, position: 0 });
                }
                Ok(()) => return Ok(()),
                // If several selectors refuse, report the reason that comes last in the order of the checks.
                Err(other) => refusal = refusal.max(Some(other)),
            }
        }
        refusal.map_or(Ok(()), Err)
    }

    /// Whether the call is a SHARDCOPY that only a category allows, for a user who has no other way to all keys. The
    /// rules of a Redis user cannot name that command, so `+@all -sync -psync` must exclude it.
    fn bypasses_key_patterns(&self, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let is_named = || self.has_rule(|rule| rule.starts_with(b"+shardcopy"));
        matches!(spec.handler, Handler::Node(NodeCommand::ShardCopy(_)))
            && !(self.may_call_any(&["SYNC", "PSYNC"], arguments)
                || self.may_read_all_keys(spec, arguments, 0)
                || is_named())
    }

    /// Whether the user may call one of the named commands, which take no keys. Callers use that as the permission for
    /// a command that no ACL rule of Redis can name. `arguments` are those of that command.
    pub fn may_call_any(&self, names: &[&str], arguments: Arguments<'_>) -> bool {
        let mut specs = names.iter().filter_map(|name| commands::lookup(name.as_bytes()));
        specs.any(|spec| self.check(spec, arguments, 0).is_ok())
    }

    /// Whether the user may call a subcommand that takes no keys, such as `ACL|SETUSER`.
    pub fn may_call_subcommand(&self, name: &str, database: usize) -> bool {
        let (mut raw, mut ranges) = (Vec::new(), resp::ArgumentRanges::default());
        resp::write_command(&mut raw, name.split('|').collect::<Vec<_>>());
        let arguments = resp::parse_stored(&raw, &mut ranges).expect("just written");
        commands::lookup(name.as_bytes()).is_some_and(|spec| self.check(spec, arguments, database).is_ok())
    }

    pub(crate) fn may_write(&self) -> bool {
        self.is_on() && self.selectors.iter().any(Selector::may_write)
    }

    /// Whether one of the user's rules, in any selector, satisfies `is_wanted`.
    pub fn has_rule(&self, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        self.line().split(|byte| b" ()".contains(byte)).any(is_wanted)
    }

    /// Whether the user may call the command and also read every key. SORT needs this for BY and GET, whose keys are
    /// not known in advance.
    pub fn may_read_all_keys(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> bool {
        let allows = |selector: &Selector| {
            selector.may_read_all() && selector.check(&catalog().row(spec), arguments, database).is_ok()
        };
        self.is_unrestricted || self.selectors.iter().any(allows)
    }

    /// The patterns of the keys that the user may read with this command.
    pub fn readable_keys(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Vec<&[u8]> {
        let allows = |selector: &&Selector| selector.check(&catalog().row(spec), arguments, database).is_ok();
        self.selectors.iter().filter(allows).flat_map(Selector::readable_keys).collect()
    }

    /// Whether this is the user `before`, and has lost none of its patterns for reading keys.
    pub fn still_reads_as(&self, before: &Self) -> bool {
        let is_kept = |old: &Selector| self.selectors.iter().any(|new| new.reads_as_much_as(old));
        self.name() == before.name() && before.selectors.iter().all(is_kept)
    }

    /// Whether the user may read every key of database 0 that begins with this prefix.
    pub fn may_read_prefix(&self, spec: &Spec, arguments: Arguments<'_>, prefix: &[u8]) -> bool {
        self.readable_keys(spec, arguments, 0).into_iter().any(|pattern| covers_prefix(pattern, prefix))
    }

    /// Whether the user may run DEL on every key of database 0 that begins with this prefix.
    pub fn may_delete_prefix(&self, prefix: &[u8]) -> bool {
        let (mut raw, mut ranges) = (Vec::new(), resp::ArgumentRanges::default());
        resp::write_command(&mut raw, [b"DEL", prefix]);
        let arguments = resp::parse_stored(&raw, &mut ranges).expect("just written");
        let row = catalog().row(commands::lookup(b"DEL").expect("it has a row"));
        let allowing = self.selectors.iter().filter(|selector| selector.check(&row, arguments, 0).is_ok());
        allowing.flat_map(Selector::writable_keys).any(|pattern| covers_prefix(pattern, prefix))
    }

    /// Whether the user may subscribe to a channel or a pattern. When a user's rules change, the server disconnects the
    /// clients whose subscriptions are no longer allowed.
    pub fn may_subscribe(&self, kind: Subscribed, channel: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.may_subscribe(kind, channel))
    }

    /// The rules that have no effect, because only Redis, Valkey or one of their modules has the command or category.
    pub fn foreign_rules(&self) -> Vec<String> {
        self.selectors.iter().flat_map(Selector::foreign_rules).collect()
    }

    /// Formats the user as a line of an ACL file, which is also how ACL LIST shows it.
    pub fn line(&self) -> Vec<u8> {
        self.written(&self.selectors, &self.passwords)
    }

    /// Formats the user's ACL line for the Raft log entry of a script. The line names commands instead of categories,
    /// so [`User::stored`] parses it into a user with the same permissions in every version. The line has no passwords.
    pub fn script_line(&self) -> Vec<u8> {
        let selectors: Vec<Selector> = self.selectors.iter().map(Selector::by_name).collect();
        self.written(&selectors, &[])
    }

    fn written(&self, selectors: &[Selector], passwords: &[PasswordHash]) -> Vec<u8> {
        let switch: &[u8] = if self.is_on { b" on " } else { b" off " };
        let mut out = [b"user ", &self.name[..], switch].concat();
        if self.needs_no_password {
            out.extend_from_slice(b"nopass ");
        }
        for hash in passwords {
            out.extend_from_slice(format!("#{} ", hash.digits()).as_bytes());
        }
        for (number, selector) in selectors.iter().enumerate() {
            let (before, behind) = if number == 0 { ("", "") } else { (" (", ")") };
            out.extend_from_slice(before.as_bytes());
            selector.put_rules(&mut out);
            out.extend_from_slice(behind.as_bytes());
        }
        out
    }

    /// Writes the reply to ACL GETUSER.
    pub fn write(&self, reply: &mut Reply) {
        reply.map(7);
        reply.bulk("flags");
        reply.set(1 + usize::from(self.needs_no_password));
        reply.bulk(if self.is_on { "on" } else { "off" });
        if self.needs_no_password {
            reply.bulk("nopass");
        }
        reply.bulk("passwords");
        reply.array(self.passwords.len());
        self.passwords.iter().for_each(|hash| reply.bulk(hash.digits()));
        self.selectors[0].write(reply);
        reply.bulk("selectors");
        reply.array(self.selectors.len() - 1);
        for selector in &self.selectors[1..] {
            reply.map(4);
            selector.write(reply);
        }
    }
}

/// Shows the user's line without password hashes.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.written(&self.selectors, &[])))
    }
}

/// Whether a pattern matches every key that begins with this prefix.
fn covers_prefix(pattern: &[u8], prefix: &[u8]) -> bool {
    pattern.ends_with(b"*") && !pattern.ends_with(b"\\*") && keyspace::matches_glob(pattern, prefix, false)
}
