//! The members of the cluster: nodes, and the replicas that they hold.

use crate::{ClusterId, NodeId, ReplicaId, ShardId};

/// The addresses and names of a node. Each string has at most [`Endpoint::TEXT_BYTES_MAX`] bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The address for clients and other nodes (the announced or the bound one); empty while it is not known.
    pub ip: String,
    /// The port for clients without TLS; 0 if there is none.
    pub port: u16,
    /// The TLS port for clients; 0 if there is none.
    pub tls_port: u16,
    /// The port for other nodes. Clients see it as the port of the cluster bus.
    pub peer_port: u16,
    /// The host name for clients; empty if none is announced.
    pub hostname: String,
    /// A human-readable name, used in logs; empty if there is none.
    pub nodename: String,
    /// The availability zone, for clients that prefer near nodes; empty if it is not set.
    pub availability_zone: String,
}

impl Endpoint {
    /// The maximum length of each string field, in bytes.
    pub const TEXT_BYTES_MAX: usize = 255;

    /// The port by which clients know the node: the port without TLS, or the TLS port if there is no other.
    pub const fn client_port(&self) -> u16 {
        if self.port == 0 { self.tls_port } else { self.port }
    }

    /// Whether all strings are within [`Self::TEXT_BYTES_MAX`].
    pub(crate) fn is_bounded(&self) -> bool {
        [&self.ip, &self.hostname, &self.nodename, &self.availability_zone]
            .iter()
            .all(|text| text.len() <= Self::TEXT_BYTES_MAX)
    }
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's addresses and names.
    pub endpoint: Endpoint,
    /// The node's home shard: the shard that clients see the node as belonging to.
    pub home: ShardId,
    /// The id of the single-node cluster that this node formed before it joined. For this cluster's first node, it is
    /// this cluster's own id.
    pub joined_from: ClusterId,
    /// The name of the machine that the node runs on, at most [`Endpoint::TEXT_BYTES_MAX`] bytes; empty if it is not
    /// configured.
    pub host: String,
}

impl Node {
    /// Whether all strings are within [`Endpoint::TEXT_BYTES_MAX`].
    pub(crate) fn is_bounded(&self) -> bool {
        self.endpoint.is_bounded() && self.host.len() <= Endpoint::TEXT_BYTES_MAX
    }
}

/// The current or desired role of a replica in its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Not a member.
    Absent,
    /// Replicates without voting.
    Learner,
    /// Votes.
    Voter,
}

/// One node's copy of a Raft group. The group's leader confirms the replica's current role (`is`), and changes the
/// membership until that equals the desired role (`wanted`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The replica's id. Raft identifies voters by this id, and not by their node.
    pub id: ReplicaId,
    /// The node that hosts the replica. After CLUSTER FORGET the node is no longer in the topology, but its replica may
    /// still have to be removed.
    pub node: NodeId,
    /// Whether the replica is hidden from clients, because its node has another home shard.
    pub hidden: bool,
    /// The replica's current Raft role, as last confirmed by the group's leader.
    pub is: Standing,
    /// The replica's desired Raft role. A replica is removed from the topology when both `is` and `wanted` are
    /// [`Standing::Absent`].
    pub wanted: Standing,
}

impl Replica {
    /// Whether the replica votes, and is not about to lose its vote.
    pub fn stays_voter(&self) -> bool {
        (self.is, self.wanted) == (Standing::Voter, Standing::Voter)
    }
}
