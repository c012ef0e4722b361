//! The users of a source: which of them the target gets, and how they are created there.

use std::collections::BTreeMap;

use acl::{PubSubDefault, UserLine, Users};

use crate::error::CopyError;
use crate::remote::info::InfoFields;
use crate::remote::link::Link;
use crate::remote::target::Target;

const DEFAULT_USER: &[u8] = b"default";

/// What a copy does about the users of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserCopy {
    /// The copy fails unless it can copy the users.
    Required,
    /// The copy tries to copy the users. If the source or the target refuses, it continues and reports them as not
    /// copied.
    IfPossible,
    /// The copy does not read the users.
    Skipped,
    /// As `Required`. The target's users also get the rules of the source, and those that the source lacks are deleted.
    Mirrored,
}

/// The rules of each user, by name, as the server has written them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UserRules(BTreeMap<Vec<u8>, Vec<Vec<u8>>>);

impl UserRules {
    /// Adds the users of an ACL file.
    pub(crate) fn add_file(&mut self, file: &[u8]) -> Result<(), CopyError> {
        for line in acl::user_lines(file) {
            let UserLine { name, rules } = line.user.ok_or("the list of users has a line that defines no user")?;
            self.0.insert(name.to_vec(), rules.into_iter().map(<[u8]>::to_vec).collect());
        }
        Ok(())
    }

    /// Adds the users of a running server. Fails if another master has other rules for one of them.
    pub(crate) fn add_server(&mut self, link: &mut Link) -> Result<(), CopyError> {
        let server = InfoFields::ask(link, "server")?;
        if server.is_before(6) {
            return Ok(());
        }
        for (name, rules) in Self::list(link)?.of_version(server.field("redis_version")).0 {
            if self.0.insert(name.clone(), rules.clone()).is_some_and(|other| other != rules) {
                return Err(format!(
                    "the masters of the source have different rules for the user {}",
                    name.escape_ascii()
                )
                .into());
            }
        }
        Ok(())
    }

    fn list(link: &mut Link) -> Result<Self, CopyError> {
        let (reply, mut listed) = (link.ask(&[b"ACL", b"LIST"])?, Self::default());
        listed.add_file(&link.texts(&reply)?.join(&b'\n'))?;
        Ok(listed)
    }

    /// Adds what a server of this version allows without a rule. Redis 6.0 has no rules for channels.
    fn of_version(mut self, version: Option<&str>) -> Self {
        if version.is_some_and(|version| version.starts_with("6.0.")) {
            self.0.values_mut().for_each(|rules| rules.push(b"&*".to_vec()));
        }
        self
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn has_default(&self) -> bool {
        self.0.contains_key(DEFAULT_USER)
    }

    /// Removes the user `default`. Returns the arguments of ACL SETUSER for it, unless it lets everybody do everything.
    pub(crate) fn take_default(&mut self) -> Option<Vec<Vec<u8>>> {
        let rules = self.0.remove(DEFAULT_USER)?;
        let has = |wanted: &&[u8]| rules.iter().any(|rule| rule == wanted);
        let is_open = [&b"on"[..], b"nopass", b"&*"].iter().all(has) && !is_restricted(&rules);
        (!is_open).then(|| [DEFAULT_USER].into_iter().chain(from_scratch(&rules)).map(<[u8]>::to_vec).collect())
    }

    /// Retains only the users that the target will get, and checks that Cairn knows their rules. Does not change the
    /// target. `replaces`: whether existing users of the target get the rules of the source. Lists the other users in
    /// `left_out`.
    pub(crate) fn plan(
        &mut self,
        target: &mut Target<'_>,
        replaces: bool,
        copy: UserCopy,
        left_out: &mut Vec<String>,
    ) -> Result<(), CopyError> {
        // A source without a password must not remove the password of the target.
        let is_open =
            |rules: &[Vec<u8>]| [&b"on"[..], b"nopass"].iter().all(|flag| rules.iter().any(|rule| rule == flag));
        if self.0.get(DEFAULT_USER).is_some_and(|rules| is_open(rules) && is_restricted(rules)) {
            left_out.push(
                "the restrictions of the user default, which has no password: the target keeps its own rules"
                    .to_owned(),
            );
        }
        self.0.retain(|name, rules| name != DEFAULT_USER || !is_open(rules));
        if self.0.is_empty() {
            return Ok(());
        }
        let existing = Self::list(target.any_link()?)?;
        for (name, rules) in std::mem::take(&mut self.0) {
            let shown = name.escape_ascii();
            if name == DEFAULT_USER && !replaces {
                left_out.push("the user default: the target keeps its own password and rules".to_owned());
                continue;
            }
            // Otherwise the operator would be locked out, unless they still know the password of the source.
            if replaces && name == login(target) && !target.endpoint.password.is_empty() {
                left_out.push(format!(
                    "the user {shown}: it is the login at the target, which keeps its password and rules"
                ));
                continue;
            }
            let user = Users::default().changed(&name, from_scratch(&rules), PubSubDefault::default());
            let user = match user.map_err(|why| format!("the user {shown}: Cairn refuses its rules: {why}")) {
                Err(why) if copy == UserCopy::IfPossible => {
                    left_out.push(why);
                    continue;
                }
                user => user?,
            };
            let mut normalized = Self::default();
            normalized.add_file(&user.line())?;
            match existing.0.get(&name) {
                Some(own) if !replaces && *own != rules && Some(own) != normalized.0.get(&name) => {
                    left_out
                        .push(format!("the user {shown}: the target has other rules for that name, and keeps them"));
                }
                _ => drop(self.0.insert(name, rules)),
            }
        }
        Ok(())
    }

    /// The users that only the target has, apart from `default` and the copy's own login. They may have been deleted in
    /// the source. Call it BEFORE [`Self::plan`].
    pub(crate) fn surplus(&self, target: &mut Target<'_>) -> Result<Vec<Vec<u8>>, CopyError> {
        let own = login(target);
        let is_surplus = |name: &Vec<u8>| !self.0.contains_key(name) && *name != own && name != DEFAULT_USER;
        Ok(Self::list(target.any_link()?)?.0.into_keys().filter(is_surplus).collect())
    }

    /// Creates the users on all masters of the target. This may invalidate the copy's own login, so the copy's user
    /// comes last.
    pub(crate) fn write(&self, target: &mut Target<'_>) -> Result<(), CopyError> {
        let (address, own) = (target.endpoint.address.clone(), &*login(target));
        let mut users: Vec<_> = self.0.iter().collect();
        users.sort_by_key(|(name, _)| *name == own);
        for (name, rules) in users {
            let words: Vec<&[u8]> = [&b"ACL"[..], b"SETUSER", name].into_iter().chain(from_scratch(rules)).collect();
            // Send the copy's own user to only one master. The masters of a Cairn cluster share their users, so this
            // change may close the connections to the other masters.
            let set = match name == own {
                true => target.any_link()?.call(&words).map(drop),
                false => target.run_everywhere(&words),
            };
            set.map_err(|why| format!("{address} refuses the user {}: {why}", name.escape_ascii()))?;
        }
        Ok(())
    }
}

/// The name of the user that the copy is at the target.
fn login(target: &Target<'_>) -> Vec<u8> {
    let user = &target.endpoint.user;
    if user.is_empty() { DEFAULT_USER } else { user.as_bytes() }.to_vec()
}

/// Whether the rules, as a server lists them, deny a command or a key.
fn is_restricted(rules: &[Vec<u8>]) -> bool {
    let has = |wanted: &[u8]| rules.iter().any(|rule| rule == wanted);
    !has(b"+@all") || !has(b"~*") || rules.iter().any(|rule| rule.starts_with(b"-"))
}

/// The arguments of ACL SETUSER that give a user these rules and no others.
fn from_scratch(rules: &[Vec<u8>]) -> impl Iterator<Item = &[u8]> {
    std::iter::once(&b"reset"[..]).chain(rules.iter().map(Vec::as_slice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_of_redis_6_0_keeps_all_channels() {
        let copied = |version| {
            let mut users = UserRules::default();
            users.add_file(b"user app on nopass ~* +@all").unwrap();
            let rules = &users.of_version(Some(version)).0[&b"app"[..]];
            let user = Users::default().changed(b"app", from_scratch(rules), PubSubDefault::default()).unwrap();
            String::from_utf8(user.line()).unwrap()
        };
        assert!(copied("6.0.20").contains(" &* "), "{}", copied("6.0.20"));
        assert!(!copied("6.2.6").contains("&*"));
    }
}
