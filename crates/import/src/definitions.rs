//! The state of a server other than its keys: function libraries, modules, search indexes, loaded scripts, and users.

use std::collections::{BTreeMap, BTreeSet};

use commands::StoredModule;

use crate::error::CopyError;
use crate::files::replay::name_of;
use crate::indexes::Indexes;
use crate::remote::info::InfoFields;
use crate::remote::link::{Failure, Link};
use crate::remote::target::Target;
use crate::users::{UserCopy, UserRules};
use crate::{module_transfer, modules};

/// The functions, search indexes, scripts and users of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    /// The code of each function library, by library name.
    libraries: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) indexes: Indexes,
    pub(crate) modules: Vec<StoredModule>,
    /// Whether all libraries, modules and indexes are known. If so, those in files are ignored.
    is_stored: bool,
    scripts: BTreeSet<Vec<u8>>,
    users: UserRules,
    /// The users that only the target has, if the copy deletes them.
    deleted_users: Vec<Vec<u8>>,
    /// Messages that say what is not copied, and why.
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
    pub fn add_users(&mut self, file: &[u8]) -> Result<(), CopyError> {
        self.users.add_file(file)
    }

    /// Leaves the user `default` to the caller. Returns the arguments of ACL SETUSER for it, unless it lets everybody do
    /// everything.
    pub fn take_default_user(&mut self) -> Option<Vec<Vec<u8>>> {
        self.users.take_default()
    }

    /// Replaces the function libraries, the modules and the search indexes by those that a shard stores ([`rdb::Definitions`]).
    ///
    /// # Errors
    /// If the payload is damaged.
    pub fn set_stored(&mut self, payload: &[u8]) -> Result<(), CopyError> {
        let stored = rdb::Definitions::restore(payload).map_err(|_| "the functions or search indexes are damaged")?;
        self.indexes = Indexes::new(search::Catalog::load(&stored.indexes).map_err(|why| why.to_string())?);
        self.libraries = stored.libraries.into_iter().map(|code| (name_of(&code).to_vec(), code)).collect();
        self.modules = stored.modules.iter().map(|module| modules::decode(module)).collect::<Result<_, _>>()?;
        self.is_stored = true;
        Ok(())
    }

    /// The commands that create the search indexes, as RESP arrays.
    pub fn index_commands(&self) -> Vec<Vec<u8>> {
        self.indexes.catalog().commands()
    }

    /// Adds the search indexes of one shard. Fails if another shard defines one of them differently.
    pub(crate) fn add_indexes(&mut self, indexes: &Indexes) -> Result<(), CopyError> {
        if self.is_stored { Ok(()) } else { Ok(self.indexes.add_shard(indexes)?) }
    }

    /// Adds the modules in files.
    pub(crate) fn add_modules<'a>(&mut self, modules: impl Iterator<Item = &'a StoredModule>) {
        if !self.is_stored {
            self.modules.extend(modules.cloned());
        }
    }

    /// What is not copied, and why.
    pub(crate) fn not_copied(&self) -> Vec<String> {
        self.indexes.left_out().chain(self.left_out.iter().cloned()).collect()
    }

    /// Adds a function library. Fails if a library with the same name has different code.
    pub(crate) fn add_library(&mut self, code: &[u8]) -> Result<(), CopyError> {
        if self.is_stored {
            return Ok(());
        }
        match self.libraries.insert(name_of(code).to_vec(), code.to_vec()) {
            Some(other) if other != code => Err(format!(
                "the shards of the source have different code for the library {}",
                name_of(code).escape_ascii()
            )
            .into()),
            _ => Ok(()),
        }
    }

    /// How many libraries, scripts, users, search indexes and modules there are.
    pub fn counts(&self) -> [usize; 5] {
        [
            self.libraries.len(),
            self.scripts.len(),
            self.users.count(),
            self.indexes.catalog().names().len(),
            self.modules.len(),
        ]
    }

    /// Returns a warning if the copy replaces the user `default`, because the target's clients may then need another
    /// password.
    pub(crate) fn default_user_warning(&self) -> Option<String> {
        let warning = "the user default gets the password and the rules that it had in the backup";
        self.users.has_default().then(|| warning.to_owned())
    }

    /// Whether there are libraries or scripts.
    pub(crate) fn has_code(&self) -> bool {
        !self.libraries.is_empty() || !self.scripts.is_empty()
    }

    /// Reads the definitions of every master of a running source, because each master of Redis has its own.
    /// `known_scripts` are the scripts in the source's RDB files. The caller adds the search indexes.
    pub(crate) fn read(masters: &mut [Link], known_scripts: &[Vec<u8>], users: UserCopy) -> Result<Self, CopyError> {
        let (mut all, mut unread_scripts) = (Self::default(), 0);
        all.scripts.extend(known_scripts.iter().cloned());
        for link in masters.iter_mut() {
            let info = InfoFields::ask(link, "default")?;
            if !info.is_before(7) && info.number("number_of_libraries") != Some(0) {
                all.read_libraries(link)?;
            }
            if all.modules.is_empty() {
                all.modules = module_transfer::read_source(link, &info)?;
            }
            let cached = info.number("number_of_cached_scripts").unwrap_or(0);
            if cached > known_scripts.len() as u64
                && !(info.field("cairn_version").is_some() && all.read_scripts(link)?)
            {
                unread_scripts = unread_scripts.max(cached);
            }
        }
        if unread_scripts > 0 {
            all.left_out.push(format!(
                "{unread_scripts} cached scripts, which the source cannot list: clients load them again after NOSCRIPT"
            ));
        }
        match users {
            UserCopy::Skipped => all.left_out.push("the users, because of --skip-users".to_owned()),
            _ => {
                let read = masters.iter_mut().try_for_each(|link| all.users.add_server(link));
                all.tolerate(read, users)?;
            }
        }
        Ok(all)
    }

    fn read_libraries(&mut self, link: &mut Link) -> Result<(), CopyError> {
        let reply = link.ask(&[b"FUNCTION", b"DUMP"]).map_err(|why| format!("the functions cannot be read: {why}"))?;
        let codes = reply.as_bytes().and_then(|payload| rdb::restore_libraries(payload).ok());
        let codes = codes.ok_or_else(|| format!("{}: the reply to FUNCTION DUMP cannot be read", link.address()))?;
        codes.iter().try_for_each(|code| self.add_library(code))
    }

    /// Reads a server's loaded scripts with SHARDCOPY SCRIPTS. Returns false if the server refuses that command.
    fn read_scripts(&mut self, link: &mut Link) -> Result<bool, CopyError> {
        match link.call(&[b"SHARDCOPY", b"SCRIPTS"]) {
            Ok(reply) => self.scripts.extend(link.texts(&reply)?),
            Err(Failure::Refused(_)) => return Ok(false),
            Err(Failure::Lost(why)) => return Err(CopyError::Lost(why)),
        }
        Ok(true)
    }

    /// Handles an error in copying the users. If the users are required, the copy fails. Otherwise it continues without
    /// users.
    fn tolerate(&mut self, outcome: Result<(), CopyError>, users: UserCopy) -> Result<(), CopyError> {
        let Err(why) = outcome else { return Ok(()) };
        if users != UserCopy::IfPossible {
            return Err(format!(
                "the users cannot be copied: {}. --skip-users copies the rest",
                why.to_string().trim_end_matches('.')
            )
            .into());
        }
        self.users = UserRules::default();
        self.left_out.push(format!("the users: {why}"));
        Ok(())
    }

    /// Retains only the users that the target will get, and checks that Cairn knows their rules. Does not change the
    /// target. `replaces`: whether existing users of the target get the rules of the source.
    pub(crate) fn plan_users(
        &mut self,
        target: &mut Target<'_>,
        replaces: bool,
        users: UserCopy,
    ) -> Result<(), CopyError> {
        let is_mirror = users == UserCopy::Mirrored;
        if is_mirror {
            self.deleted_users = self.users.surplus(target)?;
        }
        let planned = self.users.plan(target, replaces || is_mirror, users, &mut self.left_out);
        self.tolerate(planned, users)
    }

    /// Returns a warning that names the users that only the target has. Call it BEFORE [`Self::plan_users`].
    pub(crate) fn warn_of_surplus_users(&self, target: &mut Target<'_>, users: UserCopy) -> Option<String> {
        let surplus =
            match (self.users.count() > 0 || users == UserCopy::Mirrored).then(|| self.users.surplus(target))? {
                Ok(surplus) => Some(surplus).filter(|surplus| !surplus.is_empty())?,
                Err(why) => return Some(format!("the target may have users that the source lacks: {why}")),
            };
        let names = surplus.join(&b' ').escape_ascii().to_string();
        Some(match users {
            UserCopy::Mirrored => format!("--mirror-users deletes these users of the target: {names}"),
            _ => format!(
                "the source lacks these users, who can still log in to the target: {names}. ACL DELUSER removes them, \
                 and so does --mirror-users"
            ),
        })
    }

    /// Loads the function libraries and scripts on all masters of the target. `earlier` is what was loaded before;
    /// libraries that only it has are deleted. `replaces`: whether a library of the target is replaced by one with the
    /// same name.
    pub(crate) fn write_code(&self, target: &mut Target<'_>, earlier: &Self, replaces: bool) -> Result<(), CopyError> {
        let address = target.endpoint.address.clone();
        for name in earlier.libraries.keys().filter(|name| !self.libraries.contains_key(*name)) {
            match target.run_everywhere(&[b"FUNCTION", b"DELETE", name]) {
                // The masters of a Cairn cluster share their libraries, so the first master has already deleted this
                // one.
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

    /// Deletes and creates users on all masters of the target. This may invalidate the copy's own login, so it is the
    /// last step.
    pub(crate) fn write_users(&self, target: &mut Target<'_>) -> Result<(), CopyError> {
        for name in &self.deleted_users {
            let deleted = target.run_everywhere(&[b"ACL", b"DELUSER", name]);
            deleted.map_err(|why| format!("the target does not delete the user {}: {why}", name.escape_ascii()))?;
        }
        self.users.write(target)
    }
}
