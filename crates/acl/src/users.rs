//! All users, by name. The user `default` always exists, and every connection starts as that user.
//!
//! Until a rule gives `default` a password, each node uses its own `requirepass` directive as that password.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use resp::Reply;

use crate::error::RuleError;
use crate::text::has_blanks;
use crate::user::{ParseOptions, PubSubDefault, User};

/// The name of the user that every connection starts as.
const DEFAULT: &[u8] = b"default";

/// The first line of the stored form if [`Users::uses_requirepass`] is true.
const REQUIREPASS: &[u8] = b"requirepass\n";

/// All ACL users by name, always including `default`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users {
    all: BTreeMap<Vec<u8>, Arc<User>>,
    uses_requirepass: bool,
}

/// Why ACL SETUSER changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetUserError {
    /// The name is empty.
    NoName,
    /// The name has blanks or zero bytes.
    Name,
    /// A rule is wrong.
    Rule(RuleError),
}

/// The error when ACL DELUSER tries to remove the user `default`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CannotRemoveDefaultUser;

impl Users {
    /// Creates the list from these users. If `default` is not among them, it is added with no password and all
    /// permissions.
    pub fn new(users: impl IntoIterator<Item = User>) -> Self {
        let all = std::iter::once(User::unrestricted_default()).chain(users);
        let all: BTreeMap<_, _> = all.map(|user| (user.name().to_vec(), Arc::new(user))).collect();
        let mut users = Self { all, uses_requirepass: false };
        users.uses_requirepass = users.default_user().needs_no_password();
        users
    }

    /// Parses the text that [`Users::to_stored`] has written, perhaps in another version.
    ///
    /// # Errors
    /// If a line is not in the stored form.
    pub fn stored(text: &[u8]) -> Result<Self, RuleError> {
        let (uses_requirepass, lines) = text.strip_prefix(REQUIREPASS).map_or((false, text), |lines| (true, lines));
        let lines = lines.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
        let users = Self::new(lines.map(User::stored).collect::<Result<Vec<_>, _>>()?);
        Ok(Self { uses_requirepass, ..users })
    }

    /// Serializes the users for storage and for sending to other nodes.
    pub fn to_stored(&self) -> Vec<u8> {
        if !self.uses_requirepass {
            return self.file();
        }
        // Leave out the password, because `requirepass` belongs to this node only.
        [REQUIREPASS, &self.with_default(self.default_user().without_password()).file()].concat()
    }

    /// Whether the password of `default` is each node's `requirepass`. That holds until a rule changes the user's
    /// password.
    pub fn uses_requirepass(&self) -> bool {
        self.uses_requirepass
    }

    /// Returns the users that apply on a node with this `requirepass`, which may be empty.
    #[must_use]
    pub fn with_requirepass(&self, password: &[u8]) -> Self {
        let default = self.default_user();
        match password {
            _ if !self.uses_requirepass => self.clone(),
            b"" => self.with_default(default.without_password()),
            password => self.with_default(default.with_password(password)),
        }
    }

    /// Reconciles the users of a configuration file with its `requirepass`. Valkey writes that password a second time,
    /// as a rule for the user `default`. If it is that user's only password, `default` continues to follow
    /// `requirepass`.
    #[must_use]
    pub fn reconcile_requirepass(self, password: &[u8]) -> Self {
        let uses_requirepass = self.uses_requirepass || self.default_user().has_only(password);
        Self { uses_requirepass, ..self }
    }

    /// Makes this the only password of `default`, unless that user has it already or follows `requirepass`.
    #[must_use]
    pub fn with_edited_requirepass(self, password: &[u8]) -> Self {
        let default = self.default_user();
        match self.uses_requirepass || !default.needs_no_password() && default.accepts(password) {
            true => self,
            false => self.with_default(default.with_password(password)),
        }
    }

    /// Makes the present password of `default` that of all nodes, whatever their `requirepass` is.
    #[must_use]
    pub fn with_shared_password(self) -> Self {
        Self { uses_requirepass: false, ..self }
    }

    /// Gives `default` the passwords of `line`, if it follows `requirepass` and needs no password. So a node that has
    /// its password in a `user` line does not open when it gets the users of nodes with `requirepass`.
    pub fn with_passwords_of_line(&self, line: &User) -> Option<Self> {
        let default = self.default_user();
        (self.uses_requirepass && default.needs_no_password())
            .then(|| self.with_default(default.with_passwords_of(line)))
    }

    /// If these users remove the password that `before` has for all nodes, makes that apply on all nodes too.
    #[must_use]
    pub fn with_shared_removal_of_password(self, before: &Self) -> Self {
        let is_removed = !before.uses_requirepass && self.default_user().needs_no_password();
        if is_removed { self.with_shared_password() } else { self }
    }

    fn with_default(&self, default: User) -> Self {
        let mut all = self.all.clone();
        all.insert(DEFAULT.to_vec(), Arc::new(default));
        Self { all, ..*self }
    }

    /// The user with this name.
    pub fn find(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.all.get(name)
    }

    /// The user that every connection starts as.
    pub fn default_user(&self) -> &Arc<User> {
        self.find(DEFAULT).expect("nobody removes it")
    }

    /// Whether new connections may work without a login, as `default`.
    pub fn needs_no_login(&self) -> bool {
        self.default_user().needs_no_password() && self.default_user().is_on()
    }

    /// Whether an enabled user may write some key.
    pub fn has_writer(&self) -> bool {
        self.iter().any(|user| user.may_write())
    }

    /// Authenticates a user. Returns `None` if the name or the password is wrong, or if the user is off.
    pub fn log_in(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        let user = self.find(name);
        // Check the password for an unknown name too, so that the timing does not reveal which users exist.
        let is_right = user.unwrap_or_else(|| self.default_user()).accepts(password);
        user.filter(|_| is_right)
    }

    /// Authenticates the first enabled user among those that a client's certificate names.
    pub fn log_in_certified(&self, names: &[String]) -> Option<&Arc<User>> {
        names.iter().filter_map(|name| self.find(name.as_bytes())).find(|user| user.is_on())
    }

    /// Computes the user that ACL SETUSER would change or create, without storing it. Once the change is committed, the
    /// caller stores the result with [`Users::insert`].
    ///
    /// # Errors
    /// If the name or a rule is invalid. Then no rule is applied.
    pub fn changed<'a>(
        &self,
        name: &[u8],
        rules: impl IntoIterator<Item = &'a [u8]>,
        default: PubSubDefault,
    ) -> Result<User, SetUserError> {
        check_name(name)?;
        let new = || Arc::new(User::new(name, default));
        let user = self.find(name).cloned().unwrap_or_else(new);
        user.with(rules, ParseOptions::new(default)).map_err(SetUserError::Rule)
    }

    /// Adds a user, or replaces the user with the same name.
    pub fn insert(&mut self, user: User) {
        if user.name() == DEFAULT {
            self.uses_requirepass &= user.has_same_passwords(self.default_user());
        }
        self.all.insert(user.name().to_vec(), Arc::new(user));
    }

    /// Removes users. Returns how many of them existed.
    ///
    /// # Errors
    /// If `default` is among the names. Then no user is removed.
    pub fn remove<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>,
    ) -> Result<usize, CannotRemoveDefaultUser> {
        let names = names.into_iter();
        if names.clone().any(|name| name == DEFAULT) {
            return Err(CannotRemoveDefaultUser);
        }
        Ok(names.filter(|name| self.all.remove(*name).is_some()).count())
    }

    /// The sorted names of the users that differ in the two lists, or that only one of them has.
    pub fn differing_names(&self, other: &Self) -> Vec<Vec<u8>> {
        let names: BTreeSet<_> = self.all.keys().chain(other.all.keys()).collect();
        names.into_iter().filter(|name| self.find(name) != other.find(name)).cloned().collect()
    }

    /// Whether a user differs from the one in `before`, regardless of the value of `requirepass`.
    pub fn has_changed(&self, name: &[u8], before: &Self) -> bool {
        match name {
            DEFAULT if self.uses_requirepass != before.uses_requirepass => true,
            DEFAULT if self.uses_requirepass => {
                self.default_user().without_password() != before.default_user().without_password()
            }
            _ => self.find(name) != before.find(name),
        }
    }

    /// The sorted names for which [`Self::has_changed`] is true.
    pub fn changed_names(&self, before: &Self) -> Vec<Vec<u8>> {
        let names: BTreeSet<_> = self.all.keys().chain(before.all.keys()).collect();
        names.into_iter().filter(|name| self.has_changed(name, before)).cloned().collect()
    }

    /// Returns this list with the named users as they are in `other`. Those that `other` lacks are removed.
    #[must_use]
    pub fn with_users_of(&self, other: &Self, names: &[Vec<u8>]) -> Self {
        let mut users = self.clone();
        for name in names {
            match other.find(name) {
                Some(user) => users.all.insert(name.clone(), Arc::clone(user)),
                None => users.all.remove(name),
            };
            if name == DEFAULT {
                users.uses_requirepass = other.uses_requirepass;
            }
        }
        users
    }

    /// All users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.all.values()
    }

    /// Formats these users as the content of an ACL file.
    pub fn file(&self) -> Vec<u8> {
        self.iter().flat_map(|user| [user.line(), b"\n".to_vec()]).flatten().collect()
    }

    /// The users that a configuration file must define: all, except a `default` whose only setting is `requirepass`.
    pub fn defined(&self) -> impl Iterator<Item = &Arc<User>> {
        let is_usual = |user: &User| {
            user.name() == DEFAULT && self.uses_requirepass && user.without_password() == User::unrestricted_default()
        };
        self.iter().filter(move |user| !is_usual(user))
    }

    /// Writes the reply to ACL LIST.
    pub fn write_lines(&self, reply: &mut Reply) {
        reply.array(self.all.len());
        self.iter().for_each(|user| reply.bulk(user.line()));
    }

    /// Writes the reply to ACL USERS.
    pub fn write_names(&self, reply: &mut Reply) {
        reply.array(self.all.len());
        self.iter().for_each(|user| reply.bulk(user.name()));
    }
}

/// Checks the name of a new user.
pub(crate) fn check_name(name: &[u8]) -> Result<(), SetUserError> {
    match name {
        [] => Err(SetUserError::NoName),
        name if has_blanks(name) => Err(SetUserError::Name),
        _ => Ok(()),
    }
}

impl Default for Users {
    fn default() -> Self {
        Self::new([])
    }
}

/// The error of ACL SETUSER.
impl fmt::Display for SetUserError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoName => f.write_str("ERR Usernames can't be empty"),
            Self::Name => f.write_str("ERR Usernames can't contain spaces or null characters"),
            Self::Rule(error) => write!(f, "ERR {error}"),
        }
    }
}

impl std::error::Error for SetUserError {}

/// The error of ACL DELUSER.
impl fmt::Display for CannotRemoveDefaultUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ERR The 'default' user cannot be removed")
    }
}

impl std::error::Error for CannotRemoveDefaultUser {}
