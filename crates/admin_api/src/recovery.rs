//! Chooses how the groups of a cluster continue when they have lost their majority for good.

use crate::{Cluster, Replica, Shard};

/// How one group continues.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Continuation<'a> {
    /// A shard, or the metadata group.
    pub group: &'a Shard,
    /// The best surviving copy; `None` if no node that answers has one.
    pub copy: Option<&'a Replica>,
}

impl Shard {
    /// Whether `cairn-admin log skip` has changed a replica, which now waits for a recovery.
    pub fn has_withdrawn_replica(&self) -> bool {
        self.replicas.iter().any(|replica| replica.is_withdrawn)
    }
}

impl Cluster {
    /// Whether the node with this id has answered.
    pub fn answers(&self, id: &str) -> bool {
        self.nodes.iter().any(|node| node.id == id && node.answers)
    }

    /// The shards, followed by the metadata group.
    pub fn groups(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().chain(&self.metadata)
    }

    /// The addresses of a group's voters that do not answer.
    pub fn silent_voters<'a>(&self, group: &'a Shard) -> Vec<&'a str> {
        let silent = group.replicas.iter().filter(|replica| replica.votes && !self.answers(&replica.node));
        silent.map(|voter| &*voter.address).collect()
    }

    /// Whether a group cannot elect a leader unless a silent voter returns, or because voters are withdrawn. A
    /// quarantined voter waits for the silent ones, too.
    pub fn has_lost_majority(&self, group: &Shard) -> bool {
        let voters = || group.replicas.iter().filter(|replica| replica.votes);
        let usable = voters().filter(|voter| self.answers(&voter.node) && !voter.is_quarantined).count();
        (!self.silent_voters(group).is_empty() || group.has_withdrawn_replica()) && 2 * usable <= voters().count()
    }

    /// The copy from which a replicated server continues, unless the operator names another one.
    pub fn best_survivor<'a>(&self, lost: &'a Shard) -> Option<&'a Replica> {
        let left = lost.replicas.iter().filter(|replica| self.answers(&replica.node) && !replica.is_hidden);
        left.max_by_key(|copy| (!copy.differs, copy.last_term, copy.last_index, copy.votes, copy.applied_index))
    }

    /// How a group continues; `None` if it needs no recovery.
    pub fn continuation<'a>(&self, group: &'a Shard) -> Option<Continuation<'a>> {
        // The list of voters may be outdated, but a leader that hears its majority is not.
        if !group.leader.is_empty() || !self.has_lost_majority(group) {
            return None;
        }
        // RAFT: the log with the latest last entry has every committed entry that any of the others has.
        let copies = group.replicas.iter().filter(|replica| replica.has_copy);
        // The last index of a withdrawn replica stands for its skips, and for no entry.
        let copy = copies
            .max_by_key(|copy| (copy.last_term, copy.last_index, !copy.is_withdrawn, !copy.differs, !copy.is_hidden));
        Some(Continuation { group, copy })
    }

    /// The shard with this id prefix.
    ///
    /// # Errors
    /// If no shard matches.
    pub fn shard(&self, name: &str) -> Result<&Shard, String> {
        let found = self.shards.iter().find(|shard| crate::is_named(&shard.id, name));
        found.ok_or_else(|| format!("Unknown shard '{name}': `cairn-admin shards` lists them"))
    }
}

impl Continuation<'_> {
    /// Checks that every node that answers has reported its log, so that `copy` is the best one.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn check_logs(&self) -> Result<(), String> {
        let unreadable = self.group.replicas.iter().find(|replica| !replica.log_error.is_empty());
        unreadable.map_or(Ok(()), |Replica { address, log_error, .. }| {
            let name = self.group.name();
            Err(format!(
                "{address} may have the best copy of {name}, but cannot read it: {log_error}. Stop that node to recover without it"
            ))
        })
    }

    /// The shard's slots, as an option of `cairn-admin` takes them.
    pub fn slots(&self) -> String {
        self.group.slots.replace(' ', ",")
    }

    /// Says which copy continues, and what may be lost. `now_ms` is the time of the cluster status.
    pub fn describe(&self, now_ms: u64) -> String {
        let (name, slots) = (self.group.name(), self.slots());
        let Some(copy) = self.copy else {
            return format!(
                "restart {name} EMPTY: no copy is left, so all keys of the slots {slots} are LOST. To get them from a \
                 backup: `cairn-admin restore DIR --slots {slots} --skip-users`"
            );
        };
        let mut end = format!("its log ends at index {} of term {}", copy.last_index, copy.last_term);
        if copy.is_withdrawn {
            end += ", without the skipped items";
        } else if self.group.has_withdrawn_replica() {
            end += ", WITH the items that another node has skipped";
        }
        if copy.differs {
            end += ", and a check has found that it DIFFERS from its master";
        } else if copy.is_disputed {
            end += ", and a check has found that another copy DIFFERS from it, so it may be the wrong one";
        }
        if copy.last_write_ms > 0 {
            end += &format!(", written {} s ago", now_ms.saturating_sub(copy.last_write_ms) / 1000);
        }
        let lost = match self.group.is_metadata {
            true => "changes of nodes, slots, users and functions may be MISSING".to_owned(),
            false => format!(
                "writes to the slots {slots} may be MISSING, and so are ALL keys of a slot that has migrated to the \
                 shard since"
            ),
        };
        format!("continue {name} from the copy on {}: {end}. Later {lost}", copy.address)
    }
}
