//! The values of all directives as Rust types, which the rest of the server reads.
//!
//! The settings are plain data. Each value has passed the checks of its directive. [`Settings::check`] contains the
//! rules that involve several directives. Units are part of the field names.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use acl::{PubSubDefault, Users};
use keyspace::EventClasses;
use shard::ShardSettings;

use super::params::params;
use crate::directives::allowed::Allowed;
use crate::directives::audit::{self, Audit};
use crate::directives::data_files::DataFiles;
use crate::directives::feed::FeedSettings;
use crate::directives::hold_formats::HoldFormats;
use crate::directives::listeners::{self, Listener};
use crate::directives::percentiles::Percentile;
use crate::directives::ports;
use crate::directives::replication::{PipelineOrder, ReplicationSettings};
use crate::directives::tls::{self, Tls};

/// The upper limit of the default number of I/O threads.
const DEFAULT_IO_THREADS_MAX: usize = 8;

/// Added to the client port to get the peer port, as Redis does for its cluster bus.
pub const PEER_PORT_OFFSET: u16 = 10_000;

/// The values of all directives of one process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The values of ignored directives, by name. Only CONFIG GET shows them.
    pub kept: BTreeMap<&'static str, Vec<u8>>,
    /// `rename-command`. It is only read at start, and CONFIG does not show it.
    pub renames: std::sync::Arc<commands::Renames>,
    /// Addresses to listen on, in the order given.
    pub bind: Vec<BindAddress>,
    /// `bind-source-addr`, as it was written. Use [`Settings::source_address`] to read it.
    pub bind_source_addr: Vec<u8>,
    /// TCP port for clients; 0: no TCP.
    pub port: u16,
    /// TCP port for peers; 0: `port` + 10000, which is the only choice for now. Use [`Settings::peer_port`] to read it.
    pub cluster_port: u16,
    /// TCP port for clients with TLS; 0: none.
    pub tls_port: u16,
    /// The TLS certificates, and which connections use TLS.
    pub tls: Tls,
    /// Where the admin API writes backups; empty: nowhere.
    pub backup_dir: String,
    /// The object store that gets copies of the backups; empty: none.
    pub backup_store: String,
    /// TCP port for the admin API; 0: none.
    pub admin_port: u16,
    /// TCP port for metrics; 0: none.
    pub http_port: u16,
    /// TCP port of the proxy, for clients that are not cluster-aware; 0: none.
    pub proxy_port: u16,
    /// How long a proxy client waits for a shard without a leader.
    pub proxy_timeout_ms: u64,
    /// `search-timeout`; 0 for no limit.
    pub search_timeout_ms: u64,
    /// Whether the proxy runs MGET, MSET and the like on each shard separately, and not as transactions.
    pub proxy_split_commands: bool,
    /// `proxy-pipeline-order`.
    pub proxy_pipeline_order: PipelineOrder,
    /// `proxy-reads own-zone`.
    pub proxy_reads_in_zone: bool,
    /// Whether a connection is closed instead of getting an error that says that its shard is unavailable.
    pub disconnect_when_unavailable: bool,
    /// The client addresses at which a proxy-only node looks for its cluster; empty: this node holds data.
    pub proxy_for: Vec<Member>,
    /// TCP port for Sentinel clients; 0: none.
    pub sentinel_port: u16,
    /// The master's name for Sentinel clients, outside cluster mode.
    pub sentinel_master_name: String,
    /// The path of a Unix socket for clients; empty: none.
    pub unixsocket: String,
    /// The permissions of the Unix socket, as for chmod; 0: the process's umask decides.
    pub unixsocketperm: u32,
    /// How many connections may wait in the kernel until they are accepted.
    pub tcp_backlog: u32,
    /// Idle seconds before the kernel sends TCP keepalive probes to a client; 0: never.
    pub tcp_keepalive_seconds: u32,
    /// The number of databases that SELECT accepts, numbered from 0.
    pub databases: u32,
    /// The number of databases in cluster mode.
    pub cluster_databases: u32,
    /// Seconds after which an idle client is closed; 0: never.
    pub timeout_seconds: u32,
    /// How many ms other clients wait for a running script before they get an error; 0: until the script finishes.
    pub busy_reply_threshold_ms: u64,
    /// How many keys are sampled for each eviction.
    pub maxmemory_samples: u32,
    /// How much effort a leader spends on choosing keys to evict before writes continue, on a scale from 0 to 100.
    pub maxmemory_eviction_tenacity: u32,
    /// Commands that run for at least this many microseconds are recorded in the slow log; negative: none.
    pub slowlog_log_slower_than_us: i64,
    /// How many commands the slow log keeps.
    pub slowlog_max_len: u32,
    /// Requests of at least this many bytes are recorded in the command log; negative: none.
    pub commandlog_request_from_bytes: i64,
    /// How many large requests the command log retains.
    pub commandlog_request_max_len: u64,
    /// Commands whose reply has at least this many bytes are recorded in the command log; negative: none.
    pub commandlog_reply_from_bytes: i64,
    /// How many commands with large replies the command log retains.
    pub commandlog_reply_max_len: u64,
    /// How many arguments of a command a slow log entry retains.
    pub slowlog_entry_max_argc: u32,
    /// How many bytes of each argument a slow log entry retains.
    pub slowlog_entry_max_string_bytes: u64,
    /// Commands that run for at least this many ms are latency spikes; 0: none.
    pub latency_monitor_threshold_ms: u32,
    /// Whether the node keeps a latency histogram for each command.
    pub latency_tracking: bool,
    /// The latency percentiles that INFO shows.
    pub latency_tracking_percentiles: Vec<Percentile>,
    /// Which keyspace notifications are published.
    pub notify_keyspace_events: EventClasses,
    /// The maximum number of keys in the client tracking table; 0: no limit.
    pub tracking_table_max_keys: u64,
    /// How many clients are served at once. Further clients get an error and are closed.
    pub maxclients: u32,
    /// Without a password, serve loopback clients only.
    pub protected_mode: bool,
    /// Who may use DEBUG.
    pub enable_debug_command: Allowed,
    /// Who may load and unload modules.
    pub enable_module_command: Allowed,
    /// The path and the arguments of each `loadmodule` line. CONFIG does not show them.
    pub modules: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    /// Who may change protected directives.
    pub enable_protected_configs: Allowed,
    /// The audit log.
    pub audit: Audit,
    /// The password of the default user; empty: none needed.
    pub requirepass: Vec<u8>,
    /// The users from `user` lines or from the `aclfile`. They apply until an ACL command changes the users.
    pub users: Users,
    /// Identifies the lines that define these users.
    pub user_lines: crate::LineFingerprints,
    /// The file with users; empty: none. Use [`Settings::users_file`] to read it.
    pub aclfile: String,
    /// Which channels a new user may use.
    pub acl_pubsub_default: PubSubDefault,
    /// How many refusals ACL LOG keeps.
    pub acllog_max_len: u64,
    /// Whether a node that is cut off from its cluster refuses all clients.
    pub acl_strict: bool,
    /// The secret that peers share if there is no `cluster_secret`. Use [`Settings::peer_secret`] to read it.
    pub masterauth: Vec<u8>,
    /// The secret that peers share.
    pub cluster_secret: Vec<u8>,
    /// A previous peer secret that is still accepted; empty: none.
    pub cluster_secret_old: Vec<u8>,
    /// The data directory. The server makes the path absolute before the node starts.
    pub dir: String,
    /// The file that gets the process id; empty: none.
    pub pidfile: String,
    /// The file that gets the log lines; empty: standard output.
    pub logfile: String,
    /// The minimum level of the lines that are logged.
    pub loglevel: LogLevel,
    /// Must be `false`: the server runs only in the foreground, under a supervisor.
    pub daemonize: bool,
    /// Which supervisor is notified when the server is ready.
    pub supervised: Supervised,
    /// Threads that serve connections; 0: chosen by [`Settings::io_threads_on`].
    pub io_threads: u32,
    /// The number of threads that apply log entries. The server always uses one, whatever the value.
    pub apply_threads: u32,
    /// The longest string in a command, in bytes.
    pub proto_max_bulk_len_bytes: u64,
    /// The maximum unprocessed input of one client, in bytes.
    pub client_query_buffer_limit_bytes: u64,
    /// The maximum unsent output of one client, by client class.
    pub client_output_buffer_limit: OutputLimits,
    /// The memory limit for all clients together.
    pub maxmemory_clients: ClientsMemory,
    /// Whether `appendfsync` applies at start, and whether WAITAOF is allowed. The Raft log is always written.
    pub appendonly: bool,
    /// Whether `appendfsync` is not `always`. [`super::Config`] and [`super::load()`] keep this up to date.
    pub relaxed_durability: bool,
    /// Only shown by CONFIG GET.
    pub aof_use_rdb_preamble: bool,
    /// Only shown by CONFIG GET.
    pub list_compress_depth: u32,
    /// When to write the RDB file: pairs of seconds and changes.
    pub save: Vec<(u64, u64)>,
    /// The RDB and AOF files that the server writes, or loads at its first start.
    pub files: DataFiles,
    /// The change feed.
    pub feed: FeedSettings,
    /// The replication directives: how many replicas this node needs as a master, and its priority and announced
    /// address as a replica.
    pub replication: ReplicationSettings,
    /// Whether the node belongs to a cluster.
    pub cluster_enabled: bool,
    /// After how many milliseconds without contact a node is shown as failing.
    pub cluster_node_timeout_ms: u64,
    /// Whether the cluster serves nothing while any slot is unassigned.
    pub cluster_require_full_coverage: bool,
    /// Whether reads are served while the cluster is down.
    pub cluster_allow_reads_when_down: bool,
    /// How many voters a shard with slots gets if this node bootstraps a cluster. The number is odd.
    pub cluster_replication_factor: u8,
    /// The IP address announced to clients and peers; empty: the first address of `bind`.
    pub cluster_announce_ip: String,
    /// The announced client port; 0: `port`.
    pub cluster_announce_port: u16,
    /// The announced TLS port; 0: `tls_port`.
    pub cluster_announce_tls_port: u16,
    /// The announced peer port; 0: the real one.
    pub cluster_announce_bus_port: u16,
    /// The announced host name; empty: none.
    pub cluster_announce_hostname: String,
    /// The node's name in logs; empty: none.
    pub cluster_announce_human_nodename: String,
    /// The availability zone that the node is in; empty: none is named.
    pub availability_zone: String,
    /// The availability zone in which the leaders should be; empty: any.
    pub leader_zone: String,
    /// The version of Redis that the server reports.
    pub redis_version: String,
    /// The machine that the node runs on; empty: none is named.
    pub cairn_host: String,
    /// `cluster-config-file`. This field and the next five have no effect; CONFIG GET only shows them.
    pub cluster_config_file: String,
    /// `cluster-migration-barrier`.
    pub cluster_migration_barrier: u64,
    /// `cluster-allow-replica-migration`.
    pub cluster_allow_replica_migration: bool,
    /// `cluster-replica-validity-factor`.
    pub cluster_replica_validity_factor: u64,
    /// `cluster-allow-pubsubshard-when-down`.
    pub cluster_allow_pubsubshard_when_down: bool,
    /// `cluster-link-sendbuf-limit`.
    pub cluster_link_sendbuf_limit_bytes: u64,
    /// The endpoint in redirections: an address, a host name, or the host that the client already uses.
    pub cluster_preferred_endpoint_type: EndpointType,
    /// After how many milliseconds a dead voter is replaced in a cluster.
    pub cluster_voter_replace_after_ms: u64,
    /// How many bytes per second a slot migration copies; 0: no limit.
    pub cluster_move_bytes_per_second: u64,
    /// The share of its time, from 1 to 100 percent, that a busy master spends on slot migration.
    pub cluster_move_busy_percent: u32,
    /// The earlier release that must be able to read all that the cluster writes.
    pub hold_formats: HoldFormats,
    /// The range from which the randomized election timeout is drawn.
    pub election_timeout_ms: ElectionTimeout,
    /// How long a leader keeps log entries for a replica that lacks them.
    pub log_retention_seconds: u64,
    /// `replica-check-seconds`
    pub replica_check_seconds: u64,
    /// `maxmemory-resident`
    pub resident_bytes_max: u64,
    /// `cold-load-timeout`
    pub cold_load_timeout_ms: u64,
    /// The client addresses of all voters that form the shard, including this node; empty: this node is the only one.
    pub initial_members: Vec<Member>,
    /// How many replicas each master gets if `initial_members` form a cluster.
    pub cluster_replicas: u8,
    /// Additional client listeners, besides `port`.
    pub listeners: Vec<Listener>,
    /// The Redis or Valkey server to replicate from at start.
    pub replicaof: Option<Member>,
    /// The directive says `no one`, which ends a replication that the command has begun.
    pub replicates_no_one: bool,
    /// The settings that are replicated through the shard's log. On a running node this is a copy of the applied
    /// values. At start it contains the values from the files and flags.
    pub shard: ShardSettings,
}

/// `cluster-preferred-endpoint-type`: the kind of endpoint in redirections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointType {
    /// The address.
    #[default]
    Ip,
    /// The host name, or `?` if the node announces none.
    Hostname,
    /// The host that the client already uses.
    Unknown,
}

impl EndpointType {
    /// The directive's words, in the order of the variants.
    pub(super) const WORDS: &'static [&'static str] = &["ip", "hostname", "unknown-endpoint"];
    pub(super) const ALL: [Self; 3] = [Self::Ip, Self::Hostname, Self::Unknown];
}

/// One address of `bind`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindAddress {
    /// An IP address, a host name, `*` (every IPv4 address) or `::*` (every IPv6 address).
    pub host: String,
    /// Whether the server starts even if the machine lacks this address. Written with a leading `-`.
    pub optional: bool,
}

/// A node, identified by its client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// An IP address (without brackets) or a host name.
    pub host: String,
    /// Its client port.
    pub port: u16,
}

impl Member {
    /// Whether the address can only be on this machine.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hostport::join(&self.host, self.port))
    }
}

/// The limits of the randomized election timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ElectionTimeout {
    /// The minimum timeout, in milliseconds.
    pub min_ms: u64,
    /// The maximum timeout, in milliseconds. It is greater than `min_ms`.
    pub max_ms: u64,
}

/// `maxmemory-clients`: the memory limit for all clients together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsMemory {
    /// This many bytes; 0: chosen to suit the machine.
    Bytes(u64),
    /// This percentage of `maxmemory`.
    Percent(u8),
}

impl Default for ClientsMemory {
    fn default() -> Self {
        Self::Bytes(0)
    }
}

/// How much unsent output a client may have before it is closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// The client is closed at once above this many bytes; 0: no limit.
    pub hard_bytes: u64,
    /// The client is closed if it stays above this many bytes for `soft_seconds`; 0: no limit.
    pub soft_bytes: u64,
    /// How long the output may stay above `soft_bytes`.
    pub soft_seconds: u64,
}

/// The output limits of the three classes of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimits {
    /// Ordinary clients, including MONITOR clients.
    pub normal: OutputLimit,
    /// Only shown by CONFIG GET, because replicas are peers and not clients.
    pub replica: OutputLimit,
    /// Clients with subscriptions.
    pub pubsub: OutputLimit,
}

/// How much is logged. The variants are in the order of the directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogLevel {
    /// Everything.
    Debug,
    /// Rarely useful detail.
    Verbose,
    /// What an operator wants to see.
    #[default]
    Notice,
    /// What an operator has to see.
    Warning,
    /// No lines at all.
    Nothing,
}

impl LogLevel {
    /// The directive's words.
    pub(super) const WORDS: &[&str] = &["debug", "verbose", "notice", "warning", "nothing"];
    /// The variants, in the order of `WORDS`.
    pub(super) const ALL: [Self; 5] = [Self::Debug, Self::Verbose, Self::Notice, Self::Warning, Self::Nothing];
}

/// Which supervisor is notified when the server is ready. The variants are in the order of the directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Supervised {
    /// No supervisor is notified.
    #[default]
    No,
    /// systemd is notified through the socket in `NOTIFY_SOCKET`.
    Systemd,
    /// systemd is notified if `NOTIFY_SOCKET` is set.
    Auto,
    /// Not supported: [`Settings::check`] refuses this value.
    Upstart,
}

impl Supervised {
    /// The directive's words.
    pub(super) const WORDS: &[&str] = &["no", "systemd", "auto", "upstart"];
    /// The variants, in the order of `WORDS`.
    pub(super) const ALL: [Self; 4] = [Self::No, Self::Systemd, Self::Auto, Self::Upstart];
}

impl Settings {
    /// The defaults of all directives.
    pub fn defaults() -> Self {
        let mut settings = Self::default();
        for param in params() {
            param.set_text(&mut settings, param.default).expect("a table test parses every default");
        }
        settings
    }

    /// The source address for outgoing connections; `None` if `bind-source-addr` is not an IP address.
    pub fn source_address(&self) -> Option<IpAddr> {
        std::str::from_utf8(&self.bind_source_addr).ok()?.parse().ok()
    }

    /// How many databases the clients of the normal port may use, numbered from 0.
    pub fn database_count(&self) -> u32 {
        if self.cluster_enabled { self.cluster_databases } else { self.databases }
    }

    /// Whether this node is a proxy only, without data or a vote.
    pub fn is_proxy_only(&self) -> bool {
        !self.proxy_for.is_empty()
    }

    /// Whether this node has peers.
    pub fn has_peers(&self) -> bool {
        !self.initial_members.is_empty() || self.cluster_enabled
    }

    /// The port by which clients know this node: `port`, or `tls-port` if `port` is 0.
    pub fn client_port(&self) -> u16 {
        if self.port == 0 { self.tls_port } else { self.port }
    }

    /// The client port that a master and Sentinels are told: `replica-announce-port`, if that is set.
    pub fn replica_port(&self) -> u16 {
        if self.replication.announce_port == 0 { self.client_port() } else { self.replication.announce_port }
    }

    /// The peer port. Only a node with `initial-members` or `cluster-enabled` has one.
    pub fn peer_port(&self) -> Option<u16> {
        match (self.has_peers(), self.cluster_port, self.client_port()) {
            (false, _, _) | (true, 0, 0) => None,
            (true, 0, port) => port.checked_add(PEER_PORT_OFFSET),
            (true, cluster_port, _) => Some(cluster_port),
        }
    }

    /// The peer port that a server without `initial-members` opens when it gains peers at run time: see `control`'s
    /// single_shard/join.rs.
    pub fn on_demand_peer_port(&self) -> Option<u16> {
        match (self.cluster_port, self.client_port()) {
            (0, 0) => None,
            (0, port) => port.checked_add(PEER_PORT_OFFSET),
            (port, _) => Some(port),
        }
    }

    /// How long a node must be silent to count as failing. It is at least the election timeout, because even a healthy
    /// node is silent between two heartbeats.
    pub fn node_timeout_ms(&self) -> u64 {
        self.cluster_node_timeout_ms.max(self.election_timeout_ms.min_ms)
    }

    /// How many threads serve connections on a machine with this many cores.
    ///
    /// Reads scale with these threads, but each of them has to be woken for the replies to each log entry. The default
    /// leaves half of the cores to Raft, apply and the log. Two cores get two threads, for many subscribers.
    pub fn io_threads_on(&self, cores: usize) -> usize {
        match self.io_threads {
            0 => (cores / 2).clamp(2, DEFAULT_IO_THREADS_MAX).min(cores),
            configured => configured as usize,
        }
    }

    /// How many connections stay on one I/O thread. With few cores, a second thread would halve the size of entries and compete
    /// with the log and apply.
    pub const fn packed_connections_on(&self, cores: usize) -> usize {
        if self.io_threads == 0 && cores < 4 { 64 } else { 0 }
    }

    /// Checks the rules that involve several directives. An error names the directive to change, and why.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        if self.dir.is_empty() {
            return Err(("dir", "a directory is needed".to_owned()));
        }
        self.check_not_yet()?;
        self.check_members()?;
        listeners::check(self)?;
        tls::check(self)?;
        ports::check(self)?;
        ports::check_proxy_for(self)?;
        audit::check(self)?;
        if self.shard.maxmemory_policy.is_lrm() && self.hold_formats != HoldFormats::No {
            return Err(("maxmemory-policy", "the version that hold-formats names has no LRM policies".to_owned()));
        }
        if self.cluster_replication_factor.is_multiple_of(2) {
            return Err(("cluster-replication-factor", "argument must be odd".to_owned()));
        }
        if !self.has_peers() {
            return Ok(());
        }
        if self.client_port() == 0 {
            return Err(("port", "a node with peers needs a client port: it is known by it".to_owned()));
        }
        let Some(peer_port) = self.client_port().checked_add(PEER_PORT_OFFSET) else {
            return Err((
                "port",
                format!("peers are served on port + {PEER_PORT_OFFSET}, which must not exceed 65535"),
            ));
        };
        if ![0, peer_port].contains(&self.cluster_port) {
            let reason =
                format!("peers connect to each other on port + {PEER_PORT_OFFSET}: leave it at 0 in this version");
            return Err(("cluster-port", reason));
        }
        Ok(())
    }

    /// Lines for the log that the operator should read at start.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.cluster_enabled && !self.initial_members.is_empty() && self.initial_members.len().is_multiple_of(2) {
            notes.push(format!(
                "initial-members lists {} voters: an even number survives no more losses than one voter less",
                self.initial_members.len()
            ));
        }
        notes
    }

    /// Refuses values that this version does not support, so that nobody relies on them being ignored.
    fn check_not_yet(&self) -> Result<(), (&'static str, String)> {
        if self.daemonize {
            let reason = "the server runs in the foreground only: start it from a supervisor, or leave it at no";
            return Err(("daemonize", reason.to_owned()));
        }
        if self.supervised == Supervised::Upstart {
            return Err(("supervised", "upstart is not supported: leave it at no, or take systemd".to_owned()));
        }
        if self.replicaof.is_some() && self.has_peers() {
            let reason =
                "replicaof is for a server without others: with initial-members or cluster-enabled, leave it out";
            return Err(("replicaof", reason.to_owned()));
        }
        Ok(())
    }

    fn check_members(&self) -> Result<(), (&'static str, String)> {
        for (at, member) in self.initial_members.iter().enumerate() {
            if self.initial_members[..at].contains(member) {
                return Err(("initial-members", format!("{member} is listed twice")));
            }
            if self.peer_secret().is_empty() && !self.encrypts_peers() && !member.is_loopback() {
                let reason = format!(
                    "{member} is not on loopback: peers on other machines need a shared secret in cluster-secret or masterauth, or \
                     tls-cluster"
                );
                return Err(("initial-members", reason));
            }
        }
        Ok(())
    }
}
