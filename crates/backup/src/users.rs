//! The ACL users in backups. Each file `users-MS.acl` has the users from that time until the next file, or until the end
//! of its backup.
//!
//! A cluster keeps its users outside of the shards' logs. So a backup can restore keys of a time whose users it has not
//! seen, and the restore then looks for an earlier backup.

use std::path::PathBuf;

use crate::manifest::FileChecksum;
use crate::{Backup, Catalog, Error, Store, format_timestamp};

const PREFIX: &str = "users-";
const SUFFIX: &str = ".acl";

/// The name of the ACL file, within a backup, that holds the users in effect starting at `since_ms`.
pub fn users_file(since_ms: u64) -> String {
    format!("{PREFIX}{since_ms:015}{SUFFIX}")
}

/// The users that a restore takes.
pub struct UsersAt {
    /// Their file.
    pub path: PathBuf,
    /// Its content, in the format of an aclfile.
    pub content: Vec<u8>,
    /// A warning, if these may not be the users of the restored time.
    pub doubt: Option<String>,
}

impl Backup {
    /// The ACL files with their times, the oldest first.
    fn users_files(&self) -> Vec<(u64, &FileChecksum)> {
        let since_ms = |file: &FileChecksum| file.path.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok();
        let mut files: Vec<_> = self.manifest.files.iter().filter_map(|file| Some((since_ms(file)?, file))).collect();
        files.sort_by_key(|(since_ms, _)| *since_ms);
        files
    }

    fn users_file_at(&self, time_ms: u64) -> Option<&FileChecksum> {
        self.users_files().into_iter().rfind(|(since_ms, _)| *since_ms <= time_ms).map(|(_, file)| file)
    }

    fn read_users(&self, file: &FileChecksum, store: Option<&Store>) -> Result<UsersAt, Error> {
        Ok(UsersAt { path: self.path.join(&file.path), content: self.read_file(file, store)?, doubt: None })
    }
}

impl Catalog {
    /// Finds the users for a restore of `chosen`, whose files are local, to a time or to its end. Other backups are in
    /// the store if one is given. `None` if the backup has no users.
    ///
    /// # Errors
    /// If the file of `chosen` cannot be read.
    pub fn users_at(
        &self,
        chosen: &Backup,
        to_ms: Option<u64>,
        store: Option<&Store>,
    ) -> Result<Option<UsersAt>, Error> {
        let to_ms = to_ms.unwrap_or(u64::MAX);
        if let Some(file) = chosen.users_file_at(to_ms) {
            return chosen.read_users(file, None).map(Some);
        }
        let Some(&(later_ms, later)) = chosen.users_files().first() else { return Ok(None) };
        let mut related = self.live().into_iter().rev().filter(|other| other.manifest.shares_shard(&chosen.manifest));
        // An older backup that cannot be read blocks no other.
        let earlier = related.find_map(|other| {
            let file = other.users_file_at(to_ms)?;
            Some((
                other.manifest.reaches_ms,
                file,
                other.read_users(file, store).ok().filter(|users| file.matches(&users.content))?,
            ))
        });
        let (users, known_ms) = match earlier {
            Some((reaches_ms, file, users)) if reaches_ms >= to_ms || file.sha256 == later.sha256 => {
                return Ok(Some(users));
            }
            Some((reaches_ms, _, users)) => (users, reaches_ms),
            None => (chosen.read_users(later, None)?, later_ms),
        };
        let doubt = format!(
            "WARNING: no backup has seen the users of {}, so these are the users of {}. Check them with ACL LIST",
            format_timestamp(to_ms),
            format_timestamp(known_ms)
        );
        Ok(Some(UsersAt { doubt: Some(doubt), ..users }))
    }
}
