//! Applies the entries that replace the ACL users.

use crate::entry::{EntryError, Reader};
use crate::state::settings::ShardSettings;
use crate::state::users::SharedUsers;

/// Applies an entry that replaces all ACL users. Returns false if the entry's version is not newer than the shard's.
pub(super) fn replace_users(settings: &mut ShardSettings, reader: &mut Reader<'_>) -> Result<bool, EntryError> {
    let users = SharedUsers::parse(reader.array()?).ok_or(EntryError::Malformed("users without a version"))?;
    let is_news = users.version > settings.users.version;
    if is_news {
        settings.users = users;
    }
    Ok(is_news)
}
