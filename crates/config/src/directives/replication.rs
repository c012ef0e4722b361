//! The directives about masters and replicas: how many replicas a master needs, whether a replica may be promoted, how
//! it is shown to clients, and what clients get while there is no master.

use crate::params::{DirectiveScope, Param, ParamKind, listed_address};
use crate::table::{INT_MAX, integer};

/// The values of the replication directives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicationSettings {
    /// `masteruser`; empty: the default user.
    pub master_user: Vec<u8>,
    /// `replica-priority`: a lower number is preferred in a failover; 0: never promoted.
    pub priority: u32,
    /// `cluster-replica-no-failover`: in a cluster, only a manual failover promotes this node.
    pub no_failover: bool,
    /// `replica-announce-ip`, as it was written. Use [`ReplicationSettings::announced_host`] to read it.
    pub announce_ip: Vec<u8>,
    /// `replica-announce-port`; 0: the real port.
    pub announce_port: u16,
    /// `replica-announced`: whether Sentinels list this replica.
    pub announced: bool,
    /// `min-replicas-to-write`. Use [`ReplicationSettings::min_replicas`] to read it.
    pub min_replicas_to_write: u32,
    /// `min-replicas-max-lag`: a good replica has answered within this many whole seconds.
    pub max_lag_seconds: u64,
    /// `replica-reads linearizable`.
    pub has_linearizable_reads: bool,
    /// `raft-max-inflight-entries`.
    pub in_flight_max: u32,
}

impl ReplicationSettings {
    /// How many good replicas a master needs to accept writes. `None` if either directive turns the check off.
    pub fn min_replicas(&self) -> Option<usize> {
        (self.min_replicas_to_write > 0 && self.max_lag_seconds > 0).then_some(self.min_replicas_to_write as usize)
    }

    /// The address or host name of `replica-announce-ip`. `None` if the value is empty, or contains characters that are
    /// invalid in an address. As in Redis, the directive accepts any text, but invalid text must not appear in INFO.
    pub fn announced_host(&self) -> Option<&str> {
        std::str::from_utf8(&self.announce_ip).ok().filter(|host| !host.is_empty() && listed_address(host).is_ok())
    }
}

pub(crate) const MASTER_USER: Param = Param::new(
    "masteruser",
    DirectiveScope::Node,
    ParamKind::Bytes { get: |s| &s.replication.master_user, set: |s, v| s.replication.master_user = v },
    "",
    "The user that this node authenticates as, with the password masterauth: at the master that it replicates, and at \
     other nodes when it takes a backup. Empty means the user 'default'.",
)
.alias("primaryuser");

pub(crate) const SOURCE_ADDRESS: Param = Param::new(
    "bind-source-addr",
    DirectiveScope::Node,
    ParamKind::Bytes { get: |s| &s.bind_source_addr, set: |s, v| s.bind_source_addr = v },
    "",
    "The IP address from which the node connects to other nodes and servers, usually one of bind; empty lets the system choose.",
);

pub(crate) const PROXY_TIMEOUT: Param = Param::new(
    "proxy-timeout",
    DirectiveScope::Node,
    integer(100, 3_600_000, |s| s.proxy_timeout_ms as i64, |s, v| s.proxy_timeout_ms = v as u64),
    "10000",
    "How many milliseconds a client of proxy-port waits for a shard without a master before it gets an error.",
);

pub(crate) const PROXY_SPLIT_COMMANDS: Param = Param::new(
    "proxy-split-commands",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.proxy_split_commands, set: |s, v| s.proxy_split_commands = v },
    "no",
    "On proxy-port, run MGET, MSET, DEL, UNLINK, EXISTS, TOUCH, DBSIZE and KEYS on each shard separately. That is faster, but not atomic.",
);

/// Which commands of a proxy client wait for its earlier commands on other shards. The variants are in the order of the
/// directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PipelineOrder {
    /// None.
    Shard,
    /// Those that may wake another client. They wait for writes only.
    #[default]
    Queues,
    /// All.
    Strict,
}

pub(crate) const PROXY_PIPELINE_ORDER: Param = Param::new(
    "proxy-pipeline-order",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: &["shard", "queues", "strict"],
        get: |s| s.proxy_pipeline_order as usize,
        set: |s, v| s.proxy_pipeline_order = [PipelineOrder::Shard, PipelineOrder::Queues, PipelineOrder::Strict][v],
    },
    "queues",
    "Which commands of a pipeline on proxy-port wait for earlier ones on other shards: none, those that may wake another client, or all.",
);

pub(crate) const PROXY_READS: Param = Param::new(
    "proxy-reads",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: &["leader", "own-zone"],
        get: |s| s.proxy_reads_in_zone.into(),
        set: |s, v| s.proxy_reads_in_zone = v == 1,
    },
    "leader",
    "With own-zone, the proxy reads keys on a replica in its availability-zone if the master is in another one. The \
     reads still see every acknowledged write.",
);

pub(crate) const REPLICA_READS: Param = Param::new(
    "replica-reads",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: &["stale", "linearizable"],
        get: |s| s.replication.has_linearizable_reads.into(),
        set: |s, v| s.replication.has_linearizable_reads = v == 1,
    },
    "stale",
    "With linearizable, a replica answers a read with every write that was acknowledged before it, or with -MASTERDOWN. \
     The read waits one round trip to the master.",
);

pub(crate) const IN_FLIGHT_MAX: Param = Param::new(
    "raft-max-inflight-entries",
    DirectiveScope::Node,
    integer(4, 128, |s| s.replication.in_flight_max.into(), |s, v| s.replication.in_flight_max = v as u32),
    "4",
    "How many log entries of about 64 KiB a master sends before the first is committed. Raise it if the nodes are in \
     different regions.",
);

pub(crate) const DISCONNECT: Param = Param::new(
    "disconnect-when-unavailable",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.disconnect_when_unavailable, set: |s, v| s.disconnect_when_unavailable = v },
    "no",
    "On any port, close a client's connection instead of replying UNCERTAIN, CLUSTERDOWN, NOREPLICAS or MASTERDOWN. \
     Many frameworks survive a lost connection but not these errors.",
);

pub(crate) const MIN_REPLICAS: Param = Param::new(
    "min-replicas-to-write",
    DirectiveScope::Node,
    integer(
        0,
        INT_MAX,
        |s| s.replication.min_replicas_to_write.into(),
        |s, v| s.replication.min_replicas_to_write = v as u32,
    ),
    "0",
    "A master with fewer good replicas refuses writes with -NOREPLICAS; 0 turns the check off.",
)
.alias("min-slaves-to-write");

pub(crate) const MAX_LAG: Param = Param::new(
    "min-replicas-max-lag",
    DirectiveScope::Node,
    integer(0, INT_MAX, |s| s.replication.max_lag_seconds as i64, |s, v| s.replication.max_lag_seconds = v as u64),
    "10",
    "Maximum seconds since a connected replica last answered for it to count as good for min-replicas-to-write; 0 \
     turns the check off.",
)
.alias("min-slaves-max-lag");

pub(crate) const PRIORITY: Param = Param::new(
    "replica-priority",
    DirectiveScope::Node,
    integer(0, INT_MAX, |s| s.replication.priority.into(), |s, v| s.replication.priority = v as u32),
    "100",
    "Which replica a failover promotes: a lower number is preferred, and a replica with 0 is never promoted.",
)
.alias("slave-priority");

pub(crate) const NO_FAILOVER: Param = Param::new(
    "cluster-replica-no-failover",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.replication.no_failover, set: |s, v| s.replication.no_failover = v },
    "no",
    "With yes, this replica of a cluster does not take over when its master fails. CLUSTER FAILOVER still promotes it.",
)
.alias("cluster-slave-no-failover");

pub(crate) const ANNOUNCE_IP: Param = Param::new(
    "replica-announce-ip",
    DirectiveScope::Node,
    ParamKind::Bytes { get: |s| &s.replication.announce_ip, set: |s, v| s.replication.announce_ip = v },
    "",
    "The address or host name under which its master and the Sentinels list this replica, as needed behind NAT; empty is the \
     real address.",
)
.alias("slave-announce-ip");

pub(crate) const ANNOUNCE_PORT: Param = Param::new(
    "replica-announce-port",
    DirectiveScope::Node,
    integer(0, 65_535, |s| s.replication.announce_port.into(), |s, v| s.replication.announce_port = v as u16),
    "0",
    "The port under which its master and the Sentinels list this replica; 0 is the real port.",
)
.alias("slave-announce-port");

pub(crate) const ANNOUNCED: Param = Param::new(
    "replica-announced",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.replication.announced, set: |s, v| s.replication.announced = v },
    "yes",
    "With no, SENTINEL REPLICAS leaves this replica out. It can still be promoted, unless replica-priority is 0.",
);
