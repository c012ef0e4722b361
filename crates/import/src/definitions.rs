//! What a server has beside its keys: libraries of functions, loaded scripts, and users.

use std::collections::{BTreeMap, BTreeSet};

use acl::{PubSubDefault, Users};
use resp::Value;

use crate::info::InfoFields;
use crate::link::{Failure, Link};
use crate::replay::name_of;
use crate::target::Target;

const DEFAULT_USER: &[u8] = b"default";

/// What a copy does about the users of a running source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserCopy {
    /// It fails unless it can copy them.
    Required,
    /// It lists them as not copied if the source or the target refuses.
    IfPossible,
    /// It does not read them.
    Skipped,
}

/// The functions, scripts and users of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    /// The code of each library, by its name.
    libraries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Whether the libraries are known, so that those in files do not count.
    has_all_libraries: bool,
    scripts: BTreeSet<Vec<u8>>,
    /// The rules of each user, by name.
    users: BTreeMap<Vec<u8>, Vec<u8>>,
    /// What is not copied, and why.
    pub(crate) left_out: Vec<String>,
}

impl Definitions {
    /// Adds a script that SCRIPT LOAD has loaded.
    pub fn add_script(&mut self, body: &[u8]) {
        self.scripts.insert(body.to_vec());
    }

    /// Adds the users of an ACL file.
    ///
    /// # Errors
    /// If a line defines no user.
    pub fn add_users(&mut self, file: &[u8]) -> Result<(), String> {
        for line in file.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let mut words = line.splitn(3, |byte| *byte == b' ');
            let (Some(b"user"), Some(name), Some(rules)) = (words.next(), words.next(), words.next()) else {
                return Err("the list of users has a line that defines no user".to_owned());
            };
            self.users.insert(name.to_vec(), rules.to_vec());
        }
        Ok(())
    }

    /// Takes the libraries of this reply to FUNCTION DUMP, and no others. An empty payload has none.
    ///
    /// # Errors
    /// If the payload is damaged.
    pub fn set_libraries(&mut self, payload: &[u8]) -> Result<(), String> {
        let codes = if payload.is_empty() { Ok(Vec::new()) } else { rdb::restore_libraries(payload) };
        let codes = codes.map_err(|_| "the libraries of functions are damaged")?;
        self.libraries = codes.into_iter().map(|code| (name_of(&code).to_vec(), code)).collect();
        self.has_all_libraries = true;
        Ok(())
    }

    /// Adds a library. Fails if another one has its name.
    pub(crate) fn add_library(&mut self, code: &[u8]) -> Result<(), String> {
        if self.has_all_libraries {
            return Ok(());
        }
        match self.libraries.insert(name_of(code).to_vec(), code.to_vec()) {
            Some(other) if other != code => Err(format!(
                "the shards of the source have different code for the library {}",
                name_of(code).escape_ascii()
            )),
            _ => Ok(()),
        }
    }

    /// How many libraries, scripts and users there are.
    pub fn counts(&self) -> [usize; 3] {
        [self.libraries.len(), self.scripts.len(), self.users.len()]
    }

    /// A warning if the target's clients will need another password.
    pub(crate) fn default_user_warning(&self) -> Option<String> {
        let warning = "the user default gets the password and the rules that it had in the backup";
        self.users.contains_key(DEFAULT_USER).then(|| warning.to_owned())
    }

    /// Whether there are libraries or scripts.
    pub(crate) fn has_code(&self) -> bool {
        !self.libraries.is_empty() || !self.scripts.is_empty()
    }

    /// Reads the definitions of every master of a running source, because each master of Redis has its own.
    /// `known_scripts` are the scripts in the source's RDB files.
    pub(crate) fn read(masters: &mut [Link], known_scripts: &[Vec<u8>], users: UserCopy) -> Result<Self, String> {
        let (mut all, mut unread_scripts) = (Self::default(), 0);
        all.scripts.extend(known_scripts.iter().cloned());
        for link in masters.iter_mut() {
            let info = InfoFields::ask(link, "default")?;
            if !info.is_before(7) && info.number("number_of_libraries") != Some(0) {
                all.read_libraries(link)?;
            }
            let cached = info.number("number_of_cached_scripts").unwrap_or(0);
            if cached > known_scripts.len() as u64
                && !(info.field("cairn_version").is_some() && all.read_scripts(link)?)
            {
                unread_scripts = unread_scripts.max(cached);
            }
        }
        // Only a source with the search module knows this command.
        if let Some(Ok(Value::Array(indexes))) = masters.first_mut().map(|link| link.call(&[b"FT._LIST"])) {
            let names = indexes.iter().filter_map(Value::as_bytes);
            all.left_out.extend(names.map(|name| format!("the search index {}: Cairn has none", name.escape_ascii())));
        }
        if unread_scripts > 0 {
            all.left_out.push(format!(
                "{unread_scripts} cached scripts, which the source cannot list: clients load them again after NOSCRIPT"
            ));
        }
        match users {
            UserCopy::Skipped => all.left_out.push("the users, because of --skip-users".to_owned()),
            _ => {
                let read = masters.iter_mut().try_for_each(|link| all.read_users(link));
                all.tolerate(read, users)?;
            }
        }
        Ok(all)
    }

    fn read_libraries(&mut self, link: &mut Link) -> Result<(), String> {
        let reply = link.ask(&[b"FUNCTION", b"DUMP"]).map_err(|why| format!("the functions cannot be read: {why}"))?;
        let codes = reply.as_bytes().and_then(|payload| rdb::restore_libraries(payload).ok());
        let codes = codes.ok_or_else(|| format!("{}: the reply to FUNCTION DUMP cannot be read", link.address()))?;
        codes.iter().try_for_each(|code| self.add_library(code))
    }

    /// Returns whether the server has listed its scripts.
    fn read_scripts(&mut self, link: &mut Link) -> Result<bool, String> {
        match link.call(&[b"SHARDCOPY", b"SCRIPTS"]) {
            Ok(reply) => self.scripts.extend(texts(&reply, link)?),
            Err(Failure::Refused(_)) => return Ok(false),
            Err(Failure::Lost(why)) => return Err(why),
        }
        Ok(true)
    }

    fn read_users(&mut self, link: &mut Link) -> Result<(), String> {
        if InfoFields::ask(link, "server")?.is_before(6) {
            return Ok(());
        }
        for (name, rules) in list_users(link)? {
            if self.users.insert(name.clone(), rules.clone()).is_some_and(|other| other != rules) {
                return Err(format!(
                    "the masters of the source have different rules for the user {}",
                    name.escape_ascii()
                ));
            }
        }
        Ok(())
    }

    /// Turns an error about users into a refusal, or gives up the users.
    fn tolerate(&mut self, outcome: Result<(), String>, users: UserCopy) -> Result<(), String> {
        let Err(why) = outcome else { return Ok(()) };
        if users == UserCopy::Required {
            return Err(format!(
                "the users cannot be copied: {}. --skip-users copies the rest",
                why.trim_end_matches('.')
            ));
        }
        self.users.clear();
        self.left_out.push(format!("the users: {why}"));
        Ok(())
    }

    /// Keeps only the users that the target is to get, and checks that Cairn knows their rules. Changes nothing there.
    /// `replaces`: whether users of the target get the rules of the source.
    pub(crate) fn plan_users(
        &mut self,
        target: &mut Target<'_>,
        replaces: bool,
        users: UserCopy,
    ) -> Result<(), String> {
        // A source without a password must not open a target that has one.
        let is_open =
            |rules: &[u8]| rules.starts_with(b"on ") && rules.split(|byte| *byte == b' ').any(|rule| rule == b"nopass");
        self.users.retain(|name, rules| name != DEFAULT_USER || !is_open(rules));
        if self.users.is_empty() {
            return Ok(());
        }
        let planned = list_users(target.any_link()?).and_then(|existing| {
            for (name, rules) in std::mem::take(&mut self.users) {
                let (shown, words) = (name.escape_ascii(), rules.split(|byte| *byte == b' '));
                if name == DEFAULT_USER && !replaces {
                    self.left_out.push("the user default: the target keeps its own password and rules".to_owned());
                    continue;
                }
                let user =
                    Users::default().changed(&name, [&b"reset"[..]].into_iter().chain(words), PubSubDefault::default());
                let user = match user.map_err(|why| format!("the user {shown}: Cairn refuses its rules: {why}")) {
                    Err(why) if users == UserCopy::IfPossible => {
                        self.left_out.push(why);
                        continue;
                    }
                    user => user?,
                };
                let mut normalized = Self::default();
                normalized.add_users(&Users::new([user]).file())?;
                match existing.get(&name) {
                    Some(own) if !replaces && *own != rules && Some(own) != normalized.users.get(&name) => {
                        self.left_out.push(format!(
                            "the user {shown}: the target has other rules for that name, and keeps them"
                        ));
                    }
                    _ => drop(self.users.insert(name, rules)),
                }
            }
            Ok(())
        });
        self.tolerate(planned, users)
    }

    /// Loads the libraries and scripts on all masters of the target. Deletes the libraries that only `earlier` has.
    /// `replaces`: whether a library of the target gives way to one with its name.
    pub(crate) fn write_code(&self, target: &mut Target<'_>, earlier: &Self, replaces: bool) -> Result<(), String> {
        let address = target.endpoint.address.clone();
        for name in earlier.libraries.keys().filter(|name| !self.libraries.contains_key(*name)) {
            match target.run_everywhere(&[b"FUNCTION", b"DELETE", name]) {
                // The masters of a Cairn cluster share their libraries.
                Err(Failure::Refused(why)) if why.contains("not found") => (),
                deleted => deleted
                    .map_err(|why| format!("{address} does not delete the library {}: {why}", name.escape_ascii()))?,
            }
        }
        for (name, code) in self.libraries.iter().filter(|(name, code)| earlier.libraries.get(*name) != Some(code)) {
            let words: &[&[u8]] =
                if replaces { &[b"FUNCTION", b"LOAD", b"REPLACE", code] } else { &[b"FUNCTION", b"LOAD", code] };
            match target.run_everywhere(words) {
                Err(Failure::Refused(why)) if why.starts_with("ERR Library") && why.ends_with("already exists") => (),
                loaded => {
                    loaded.map_err(|why| format!("{address} refuses the library {}: {why}", name.escape_ascii()))?
                }
            }
        }
        for body in self.scripts.difference(&earlier.scripts) {
            let loaded = target.run_everywhere(&[b"SCRIPT", b"LOAD", body]);
            loaded.map_err(|why| format!("{address} refuses a script: {why}"))?;
        }
        Ok(())
    }

    /// Creates the users on all masters of the target. The copy may lose its login by that, so this comes last.
    pub(crate) fn write_users(&self, target: &mut Target<'_>) -> Result<(), String> {
        let (address, user) = (target.endpoint.address.clone(), target.endpoint.user.clone());
        let own = if user.is_empty() { DEFAULT_USER } else { user.as_bytes() };
        let mut users: Vec<_> = self.users.iter().collect();
        users.sort_by_key(|(name, _)| *name == own);
        for (name, rules) in users {
            let words = [&b"ACL"[..], b"SETUSER", name, b"reset"].into_iter().chain(rules.split(|byte| *byte == b' '));
            let words: Vec<&[u8]> = words.collect();
            // The masters of a Cairn cluster share their users, and the first one may close the other connections.
            let set = match name == own {
                true => target.any_link()?.call(&words).map(drop),
                false => target.run_everywhere(&words),
            };
            set.map_err(|why| format!("{address} refuses the user {}: {why}", name.escape_ascii()))?;
        }
        Ok(())
    }
}

/// The rules of each user of a server.
fn list_users(link: &mut Link) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, String> {
    let (reply, mut listed) = (link.ask(&[b"ACL", b"LIST"])?, Definitions::default());
    listed.add_users(&texts(&reply, link)?.join(&b'\n'))?;
    Ok(listed.users)
}

fn texts(reply: &Value, from: &Link) -> Result<Vec<Vec<u8>>, String> {
    let texts = reply.as_array().and_then(|items| items.iter().map(|item| Some(item.as_bytes()?.to_vec())).collect());
    texts.ok_or_else(|| format!("{}: a list of texts was expected", from.address()))
}
