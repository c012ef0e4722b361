//! What the source of a backup says about its shards, its users and its history.

use node::config::Users;
use raft::GroupId;

/// A shard, as the source lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) id: String,
    pub(super) slots: String,
    /// The addresses of the shard's nodes.
    pub(super) addresses: Vec<String>,
}

/// The source's reply to `SHARDCOPY LIST`.
pub(super) struct ShardListing {
    pub(super) version: String,
    pub(super) is_cluster: bool,
    /// The users, in the format of an aclfile.
    pub(super) users: Vec<u8>,
    pub(super) shards: Vec<Shard>,
    /// `None` if the node refuses to tell, as Cairn 0.3.0 does.
    pub(super) history: Option<History>,
}

impl ShardListing {
    /// Whether the user `default` needs a password.
    pub(super) fn has_password(&self) -> bool {
        Users::stored(&self.users).is_ok_and(|users| !users.default_user().needs_no_password())
    }

    /// Whether this has one of the earlier shards, or a shard that a recovery or a promotion has made of one.
    pub(super) fn continues(&self, earlier: &[Shard]) -> bool {
        let groups = |shards: &[Shard]| -> Vec<GroupId> {
            shards.iter().filter_map(|shard| u128::from_str_radix(&shard.id, 16).ok()).map(GroupId).collect()
        };
        let earlier = groups(earlier);
        groups(&self.shards).into_iter().any(|group| earlier.iter().any(|old| group == *old || group.continues(*old)))
    }
}

/// The source's reply to `SHARDCOPY HISTORY`.
pub(super) struct History {
    /// Since when the users have not changed.
    pub(super) users_since_ms: u64,
    /// When the node has discarded its own data to join another server; 0 if it never has.
    pub(super) discarded_ms: u64,
    /// The id and the generation of each recovered group.
    pub(super) recoveries: Vec<(String, u64)>,
}

pub(super) fn read_listed(value: &import::Value) -> Option<ShardListing> {
    let text = |value: &import::Value| String::from_utf8(value.as_bytes()?.to_vec()).ok();
    let (head, shards) = value.as_array()?.split_at_checked(3)?;
    let shard = |value: &import::Value| {
        let words: Vec<String> = value.as_array()?.iter().map(text).collect::<Option<_>>()?;
        let [id, slots, addresses @ ..] = &words[..] else { return None };
        is_id(id).then(|| Shard { id: id.clone(), slots: slots.clone(), addresses: addresses.to_vec() })
    };
    let shards = shards.iter().map(shard).collect::<Option<_>>()?;
    let users = head[2].as_bytes()?.to_vec();
    Some(ShardListing {
        version: text(&head[0])?,
        is_cluster: text(&head[1])? == "cluster",
        users,
        shards,
        history: None,
    })
}

pub(super) fn read_history(value: &import::Value) -> Option<History> {
    let number = |value: &import::Value| u64::try_from(value.as_integer()?).ok();
    let recovery = |pair: &[import::Value]| {
        let id = std::str::from_utf8(pair[0].as_bytes()?).ok().filter(|id| is_id(id))?;
        Some((id.to_owned(), number(pair.get(1)?)?))
    };
    let [since, discarded, pairs @ ..] = value.as_array()? else { return None };
    let recoveries = pairs.chunks(2).map(recovery).collect::<Option<_>>()?;
    Some(History { users_since_ms: number(since)?, discarded_ms: number(discarded)?, recoveries })
}

/// Validates the id of a group, because it becomes the name of a file.
fn is_id(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}
