//! Parses the INFO of a watched server.

use raft::GroupId;

/// A server's address for clients.
pub(crate) type Address = (String, u16);

/// The default of `replica-priority`. A master's INFO has no priority field.
const DEFAULT_PRIORITY: u32 = 100;

/// The fields of INFO that a Sentinel uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InfoFields {
    pub(crate) run_id: String,
    /// `master_replid`, which identifies the data set. It stays the same when another server becomes the master.
    pub(crate) data_id: String,
    pub(crate) term: u64,
    /// Also set for a superseded master, whose data is still its own although it calls itself a replica.
    pub(crate) is_master: bool,
    pub(crate) is_superseded_master: bool,
    pub(crate) is_cairn: bool,
    /// The master that the server follows.
    pub(crate) master: Address,
    pub(crate) follows: bool,
    pub(crate) offset: u64,
    pub(crate) replicas: Vec<Address>,
    priority: Option<u32>,
    /// The server has `replica-announced no`.
    pub(crate) is_unlisted: bool,
    /// Whether the server is a voter of its shard.
    pub(crate) votes: bool,
    /// How many voters its shard has.
    pub(crate) voter_count: usize,
    /// How many members of its shard have no vote.
    pub(crate) learner_count: usize,
    /// The server has `initial-members`, so its shard takes no vote from a Sentinel.
    pub(crate) has_initial_members: bool,
    /// The server's shard still has its first members. False if the server does not say.
    pub(crate) has_first_members: bool,
    /// An operator has made the server continue without its shard.
    pub(crate) has_left_shard: bool,
    /// The server has not loaded its data, so its `master_replid` says nothing yet.
    pub(crate) is_loading: bool,
    /// On the master: how many voters do not answer.
    pub(crate) silent_voter_count: usize,
    /// How many voters other than the master the server does not reach.
    pub(crate) unreached_follower_count: usize,
    /// The server cannot write, or its data differs.
    pub(crate) would_hand_over: bool,
    /// `min-replicas-to-write`.
    pub(crate) min_replicas: usize,
}

impl InfoFields {
    pub(crate) fn parse(info: &str) -> Self {
        let mut fields = Self::default();
        for (name, value) in info.lines().filter_map(|line| line.split_once(':')) {
            let number = || value.parse().unwrap_or_default();
            match name {
                "run_id" => value.clone_into(&mut fields.run_id),
                "master_replid" => value.clone_into(&mut fields.data_id),
                "raft_term" => fields.term = number(),
                "role" => fields.is_master = value == "master",
                "cairn_superseded_master" => (fields.is_master, fields.is_superseded_master) = (true, true),
                "server_name" => fields.is_cairn = value == "cairn",
                "master_host" => value.clone_into(&mut fields.master.0),
                "master_port" => fields.master.1 = value.parse().unwrap_or_default(),
                "master_link_status" => fields.follows = value == "up",
                "master_repl_offset" => fields.offset = number(),
                "slave_priority" => fields.priority = value.parse().ok(),
                "replica_announced" => fields.is_unlisted = value == "0",
                "raft_role" => fields.votes = value != "learner",
                "raft_initial_members" => fields.has_initial_members = value != "0",
                "raft_membership_index" => fields.has_first_members = value == "0",
                "cairn_master_data_until" => fields.has_left_shard = true,
                "loading" => fields.is_loading = value != "0",
                "raft_learners" => fields.learner_count = value.parse().unwrap_or_default(),
                "raft_voters" => fields.voter_count = value.parse().unwrap_or_default(),
                "raft_unreached_followers" => fields.unreached_follower_count = value.parse().unwrap_or_default(),
                "cairn_min_replicas_to_write" => fields.min_replicas = value.parse().unwrap_or_default(),
                "cairn_would_hand_over" => fields.would_hand_over = value == "1",
                // Count only the words that are addresses. The list also has the word `voter` before the address of
                // each Sentinel's voter process.
                "raft_silent_voters" => {
                    fields.silent_voter_count = value.split(' ').filter(|word| word.contains(':')).count();
                }
                _ if name.starts_with("slave") && name[5..].bytes().all(|digit| digit.is_ascii_digit()) => {
                    fields.replicas.extend(replica(value));
                }
                _ => {}
            }
        }
        fields
    }

    /// The Raft group of a Cairn server.
    pub(crate) fn group(&self) -> Option<GroupId> {
        group_of(&self.data_id).filter(|_| self.is_cairn)
    }

    /// `replica-priority`.
    pub(crate) fn priority(&self) -> u32 {
        self.priority.unwrap_or(DEFAULT_PRIORITY)
    }
}

/// Parses the `master_replid` of a Cairn server, which begins with the id of its group.
pub(crate) fn group_of(data_id: &str) -> Option<GroupId> {
    u128::from_str_radix(data_id.get(..32)?, 16).ok().map(GroupId)
}

/// Parses a replica's address from a `slaveN` field of INFO: `ip=127.0.0.1,port=6380,...`.
fn replica(line: &str) -> Option<Address> {
    let field = |name: &str| line.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    Some((field("ip")?.to_owned(), field("port")?.parse().ok()?))
}
