//! SENTINEL CKQUORUM: whether another server would take over if the master failed now.
//!
//! The voters of the shard elect the master. So a quorum of Sentinels alone does not make the reply `OK`.

use resp::Reply;

use super::Master;

/// The voter counts of a master's shard, which decide whether a failover is possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Votes {
    /// How many voters the shard has.
    pub total: usize,
    /// How many voters answer, not counting the master.
    pub remaining: usize,
    /// Whether one of the answering voters can be promoted.
    pub has_candidate: bool,
    /// Whether one of those would have fewer replicas than its `min-replicas-to-write`.
    pub lacks_replicas: bool,
}

impl Master {
    /// Why no other server would take over if this master failed now; `None` if one would.
    pub fn failover_obstacle(&self) -> Option<String> {
        Some(match self.votes {
            _ if self.is_lost => "The voters of the shard are no majority, so nobody can be the master".to_owned(),
            None => {
                "The master has not answered, or is not a server of Cairn: this Sentinel cannot replace it".to_owned()
            }
            Some(Votes { total: 1, .. }) => {
                "The master is the only voter of its shard. A failover needs a replica and a third \
                 vote: a Sentinel gets it if its auth-pass or its cluster-secret is the masterauth of the servers"
                    .to_owned()
            }
            Some(Votes { total, remaining, .. }) if remaining * 2 <= total => {
                format!("Without the master, the shard has {remaining} of its {total} voters, which is no majority")
            }
            Some(Votes { has_candidate: false, .. }) => {
                "No replica that votes can be promoted: each is silent, has replica-priority 0, cannot write, or differs \
                 from the master"
                    .to_owned()
            }
            Some(_) => return None,
        })
    }
}

/// Writes the reply to SENTINEL CKQUORUM.
pub(super) fn check(master: &Master, reply: &mut Reply) {
    const TOO_FEW: &str = "Not enough available Sentinels to reach the specified quorum for this master";
    const NO_WRITES: &str = ", but the new master would refuse writes: it would have too few replicas for its \
        min-replicas-to-write";
    let usable = 1 + master.sentinels.iter().filter(|other| !other.at.is_down && !other.at.is_disconnected).count();
    let too_few = (usable < master.rules.quorum && !master.is_lost).then(|| TOO_FEW.to_owned());
    match too_few.or_else(|| master.failover_obstacle()) {
        None => {
            // The reply stays `OK`, as in Redis: the failover happens, and health checks wait for that word.
            let remark = if master.votes.is_some_and(|votes| votes.lacks_replicas) { NO_WRITES } else { "" };
            reply.simple(format!(
                "OK {usable} usable Sentinels. Quorum and failover authorization can be reached{remark}"
            ));
        }
        Some(why) => reply.error(format!("NOQUORUM {usable} usable Sentinels. {why}")),
    }
}
