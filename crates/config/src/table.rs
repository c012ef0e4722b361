//! The table of directives: one row each, in the order of the sample file.
//!
//! A row contains everything about a directive. To add a directive, add a field to [`Settings`] and a row here. The
//! tests of the table then check its default, its limits, and that CONFIG SET, files and CONFIG REWRITE work with it. A
//! directive that has no effect says so in its row; such rows exist only because many Redis configuration files contain
//! them.
//!
//! The `as` casts in the setters are lossless, because each value is checked against the directive's range first.

use shard::{EvictionPolicy, Fsync};

use super::params::{DirectiveScope, Param, ParamKind, listed_address, listed_hostname, node_name};
use super::settings::{EndpointType, LogLevel, Settings, Supervised};
use super::{users, words};
use crate::command_line::backups;
use crate::directives::hold_formats::HoldFormats;
use crate::directives::{
    allowed, audit, ciphers, data_files, encodings, eviction, feed, location, module_defaults, notifications,
    observability, ports, replication, search, sentinel, tls,
};

/// The largest C int, which is the maximum of many directives of Redis.
pub(super) const INT_MAX: i64 = i32::MAX as i64;
const DATABASES_MAX: i64 = keyspace::DATABASE_COUNT as i64;
const MB: u64 = 1 << 20;
const NO_MIGRATION: &str =
    "has no effect: replicas stay with their masters, and hidden replicas replace missing voters";

/// Every directive.
pub const PARAMS: &[Param] = &[
    // Addresses.
    Param::new(
        "bind",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "address ...",
            get: |s| {
                let word = |a: &super::BindAddress| format!("{}{}", if a.optional { "-" } else { "" }, a.host);
                vec![s.bind.iter().map(word).collect::<Vec<_>>().join(" ")]
            },
            set: |s, w| words::bind(w).map(|bind| s.bind = bind),
        },
        "127.0.0.1",
        "Addresses to listen on for clients and peers. '*' is every IPv4 address and '::*' every IPv6 address. An \
         address with a leading '-' is skipped if the machine does not have it.",
    )
    .fixed(),
    replication::SOURCE_ADDRESS,
    Param::new(
        "port",
        DirectiveScope::Node,
        integer(0, 65_535, |s| s.port.into(), |s, v| s.port = v as u16),
        "6379",
        "TCP port for clients; 0 for none.",
    )
    .fixed(),
    text(
        "unixsocket",
        |s| &s.unixsocket,
        |s, v| s.unixsocket = v,
        "Path of a Unix socket for clients, relative to the working directory; empty for none. Removed at a clean exit.",
    )
    .fixed(),
    Param::new(
        "unixsocketperm",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "octal",
            get: |s| vec![format!("{:o}", s.unixsocketperm)],
            set: |s, w| words::permissions(w).map(|bits| s.unixsocketperm = bits),
        },
        "0",
        "Permissions of the Unix socket, in octal as for chmod; 0 uses the process's umask.",
    )
    .fixed(),
    Param::new(
        "cluster-port",
        DirectiveScope::Node,
        integer(0, 65_535, |s| s.cluster_port.into(), |s, v| s.cluster_port = v as u16),
        "0",
        "TCP port for peers (the cluster bus); 0 means port + 10000, the only value that cluster-enabled and \
         initial-members accept. The port is open with cluster-enabled or initial-members, when REPLICAOF connects two Cairn \
         servers, and at a first start with a secret or TLS for peers.",
    )
    .fixed(),
    ports::PROXY,
    replication::PROXY_TIMEOUT,
    replication::PROXY_SPLIT_COMMANDS,
    replication::PROXY_PIPELINE_ORDER,
    replication::PROXY_READS,
    replication::DISCONNECT,
    ports::PROXY_FOR,
    tls::PORT,
    tls::CERT_FILE,
    tls::KEY_FILE,
    tls::KEY_FILE_PASS,
    tls::CA_CERT_FILE,
    tls::CA_CERT_DIR,
    tls::CRL_FILE,
    tls::AUTH_CLIENTS,
    tls::AUTH_CLIENTS_USER,
    tls::PROTOCOL_VERSIONS,
    tls::CIPHERSUITE_LIST,
    ciphers::LIST,
    tls::CLIENT_CERT_FILE,
    tls::CLIENT_KEY_FILE,
    tls::CLIENT_KEY_FILE_PASS,
    tls::PREFER_SERVER_CIPHERS,
    tls::SESSION_CACHING,
    tls::CLUSTER,
    tls::REPLICATION,
    ports::PROXY_TLS,
    ports::SENTINEL_TLS,
    ports::HTTP_TLS,
    ports::ADMIN_TLS,
    ports::ADMIN,
    backups::DIRECTORY,
    backups::STORE,
    ports::HTTP,
    ports::SENTINEL,
    sentinel::MASTER_NAME,
    Param::new(
        "tcp-backlog",
        DirectiveScope::Node,
        integer(1, 65_535, |s| s.tcp_backlog.into(), |s, v| s.tcp_backlog = v as u32),
        "511",
        "Connections that may wait in the kernel to be accepted.",
    )
    .fixed(),
    Param::new(
        "tcp-keepalive",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.tcp_keepalive_seconds.into(), |s, v| s.tcp_keepalive_seconds = v as u32),
        "300",
        "Idle seconds after which the kernel sends TCP keepalive probes to a client; 0 for never. A change applies to \
         new connections.",
    ),
    // Clients.
    Param::new(
        "databases",
        DirectiveScope::Node,
        integer(1, DATABASES_MAX, |s| s.databases.into(), |s, v| s.databases = v as u32),
        "16",
        "Number of databases that clients can SELECT. In a cluster it applies to proxy-port.",
    )
    .fixed(),
    Param::new(
        "timeout",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.timeout_seconds.into(), |s, v| s.timeout_seconds = v as u32),
        "0",
        "Seconds after which an idle client is closed; 0 for never.",
    ),
    Param::new(
        "busy-reply-threshold",
        DirectiveScope::Node,
        integer(0, i64::MAX, |s| s.busy_reply_threshold_ms as i64, |s, v| s.busy_reply_threshold_ms = v as u64),
        "5000",
        "Milliseconds that other clients wait for a running script before they get -BUSY; with 0 they wait until it \
         ends.",
    )
    .alias("lua-time-limit"),
    search::TIMEOUT,
    observability::SLOW_FROM,
    observability::SLOW_COUNT,
    observability::LARGE_REQUEST_FROM,
    observability::LARGE_REQUEST_COUNT,
    observability::LARGE_REPLY_FROM,
    observability::LARGE_REPLY_COUNT,
    observability::ARGUMENT_COUNT,
    observability::ARGUMENT_BYTES,
    observability::SPIKE_FROM,
    observability::TRACKING,
    observability::PERCENTILES,
    notifications::EVENTS,
    notifications::TRACKED_KEYS,
    Param::new(
        "maxclients",
        DirectiveScope::Node,
        integer(1, u32::MAX as i64, |s| s.maxclients.into(), |s, v| s.maxclients = v as u32),
        "10000",
        "Maximum number of connected clients. Lowered at startup if the open file limit is too low.",
    ),
    Param::new(
        "protected-mode",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.protected_mode, set: |s, v| s.protected_mode = v },
        "yes",
        "Without a password, serve only clients on loopback.",
    ),
    Param::new(
        "requirepass",
        DirectiveScope::Node,
        ParamKind::Bytes { get: |s| &s.requirepass, set: |s, v| s.requirepass = v },
        "",
        "The password of the user 'default'; empty for none. Applies until ACL SETUSER gives that user a password.",
    )
    .secret(),
    allowed::DEBUG_COMMAND,
    allowed::MODULE_COMMAND,
    allowed::PROTECTED_CONFIGS,
    audit::FILE,
    audit::COMMANDS,
    audit::FILE_SIZE,
    audit::FILE_COUNT,
    users::FILE,
    users::PUBSUB_DEFAULT,
    users::LOG_COUNT,
    users::STRICT,
    Param::new(
        "proto-max-bulk-len",
        DirectiveScope::Node,
        ParamKind::Memory {
            min: MB,
            max: 512 * MB,
            get: |s| s.proto_max_bulk_len_bytes,
            set: |s, v| s.proto_max_bulk_len_bytes = v,
        },
        "512mb",
        "Maximum size of one argument of a command.",
    ),
    Param::new(
        "client-query-buffer-limit",
        DirectiveScope::Node,
        ParamKind::Memory {
            min: MB,
            max: i64::MAX as u64,
            get: |s| s.client_query_buffer_limit_bytes,
            set: |s, v| s.client_query_buffer_limit_bytes = v,
        },
        "1gb",
        "Maximum size of a client's query buffer. A client that exceeds it is disconnected.",
    ),
    Param::new(
        "client-output-buffer-limit",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "class hard soft soft-seconds ...",
            get: |s| words::output_limits_lines(&s.client_output_buffer_limit),
            set: |s, w| {
                words::output_limits(s.client_output_buffer_limit, w)
                    .map(|limits| s.client_output_buffer_limit = limits)
            },
        },
        "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60",
        "Output buffer limits for each class of client: normal, pubsub, and replica (consumers of the change feed). A \
         client is disconnected after a command that passes the hard limit, or after soft-seconds above the soft limit. 0 is no \
         limit.",
    ),
    Param::new(
        "maxmemory-clients",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "bytes|percentage%",
            get: |s| vec![words::clients_memory_line(s.maxmemory_clients)],
            set: |s, w| words::clients_memory(w).map(|memory| s.maxmemory_clients = memory),
        },
        "0",
        "Memory limit for all clients together, in bytes or as a percentage of maxmemory. At the limit the largest \
         client is disconnected. 0 means a quarter of the machine's memory.",
    ),
    // Files and logs.
    Param::new(
        "dir",
        DirectiveScope::Node,
        ParamKind::Text { get: |s| &s.dir, set: |s, v| s.dir = v },
        "./data",
        "The data directory. The node creates it if it is missing, and locks it.",
    )
    .protected(),
    Param::new(
        "pidfile",
        DirectiveScope::Node,
        ParamKind::Text { get: |s| &s.pidfile, set: |s, v| s.pidfile = v },
        "",
        "A file for the process id, relative to the working directory; empty for none. Removed at a clean exit.",
    )
    .fixed(),
    Param::new(
        "logfile",
        DirectiveScope::Node,
        ParamKind::Text { get: |s| &s.logfile, set: |s, v| s.logfile = v },
        "",
        "A file for the log, relative to the working directory; empty for standard output.",
    )
    .fixed(),
    Param::new(
        "loglevel",
        DirectiveScope::Node,
        ParamKind::Choice {
            words: LogLevel::WORDS,
            get: |s| s.loglevel as usize,
            set: |s, v| s.loglevel = LogLevel::ALL[v],
        },
        "notice",
        "The lowest severity that is logged.",
    ),
    Param::new(
        "daemonize",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.daemonize, set: |s, v| s.daemonize = v },
        "no",
        "Only 'no' is supported: the server runs in the foreground.",
    )
    .fixed(),
    Param::new(
        "supervised",
        DirectiveScope::Node,
        ParamKind::Choice {
            words: Supervised::WORDS,
            get: |s| s.supervised as usize,
            set: |s, v| s.supervised = Supervised::ALL[v],
        },
        "no",
        "With systemd, the server notifies systemd when it is ready (Type=notify). With auto, it does so only if \
         NOTIFY_SOCKET is set.",
    )
    .fixed(),
    // Threads.
    Param::new(
        "io-threads",
        DirectiveScope::Node,
        integer(0, 128, |s| s.io_threads.into(), |s, v| s.io_threads = v as u32),
        "0",
        "Number of threads that serve connections; 0 means half of the cores, from 2 to 8. With fewer than \
         four cores, 0 keeps the first 64 connections on one thread.",
    )
    .fixed(),
    Param::new(
        "apply-threads",
        DirectiveScope::Node,
        integer(0, 128, |s| s.apply_threads.into(), |s, v| s.apply_threads = v as u32),
        "0",
        "Threads that run commands on the data.",
    )
    .fixed()
    .no_effect("has no effect: each replica has its own apply thread"),
    // Raft.
    Param::new(
        "initial-members",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "host:port ...",
            get: |s| vec![s.initial_members.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")],
            set: |s, w| words::members(w).map(|members| s.initial_members = members),
        },
        "",
        "The client addresses of all initial nodes, including this one; use the same list on each. These nodes become \
         the voters of a replicated server or, with cluster-enabled, form a cluster automatically. Empty for a \
         standalone server. Once dir holds data, its log names the voters, and a start only asks these nodes whether it \
         has fallen behind. To replicate an existing single server, use replicaof on the new ones instead.",
    )
    .fixed(),
    crate::directives::listeners::LISTENER,
    Param::new(
        "replicaof",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "host port",
            get: |s| vec![s.replicaof.as_ref().map_or_else(String::new, |m| format!("{} {}", m.host, m.port))],
            set: |s, w| {
                s.replicaof = words::replicaof(w)?;
                s.replicates_no_one = s.replicaof.is_none() && w.len() == 2;
                Ok(())
            },
        },
        "",
        "The master that this server replicates, as with REPLICAOF.",
    )
    .alias("slaveof")
    .fixed(),
    Param::new(
        "masterauth",
        DirectiveScope::Node,
        ParamKind::Bytes { get: |s| &s.masterauth, set: |s, v| s.masterauth = v },
        "",
        "The password that this node sends to the master that it replicates, and to other nodes when it takes a \
         backup. Unless cluster-secret is set, it also authenticates peers, and changes as that does. Without either, \
         peers must be on loopback or use TLS.",
    )
    .alias("primaryauth")
    .secret(),
    replication::MASTER_USER,
    replication::MIN_REPLICAS,
    replication::MAX_LAG,
    replication::REPLICA_READS,
    replication::PRIORITY,
    replication::ANNOUNCE_IP,
    replication::ANNOUNCE_PORT,
    replication::ANNOUNCED,
    tls::CLUSTER_SECRET,
    tls::CLUSTER_SECRET_OLD,
    Param::new(
        "election-timeout-ms",
        DirectiveScope::Node,
        ParamKind::Words {
            usage: "shortest longest",
            get: |s| vec![format!("{} {}", s.election_timeout_ms.min_ms, s.election_timeout_ms.max_ms)],
            set: |s, w| words::election_timeout(w).map(|timeout| s.election_timeout_ms = timeout),
        },
        "250 500",
        "In milliseconds. A voter that hears no leader waits for the longest value, then for a random time between the \
         two values, and starts an election. Use the same values on all nodes.",
    )
    .fixed(),
    replication::IN_FLIGHT_MAX,
    Param::new(
        "log-retention-seconds",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.log_retention_seconds as i64, |s, v| s.log_retention_seconds = v as u64),
        "300",
        "How long a master keeps its Raft log for a replica that is away, so that the replica needs no snapshot. It \
         keeps at most 1 GB or the size of a snapshot, and less on a nearly full disk.",
    )
    .fixed(),
    Param::new(
        "replica-check-seconds",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.replica_check_seconds as i64, |s, v| s.replica_check_seconds = v as u64),
        "86400",
        "How often a master has the replicas of its shard compared, and their files read. 0 leaves that to `cairn-admin check`.",
    ),
    Param::new(
        "cluster-enabled",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.cluster_enabled, set: |s, v| s.cluster_enabled = v },
        "no",
        "Whether the node runs in cluster mode.",
    )
    .fixed(),
    Param::new(
        "cluster-node-timeout",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.cluster_node_timeout_ms as i64, |s, v| s.cluster_node_timeout_ms = v as u64),
        "15000",
        "Milliseconds without contact after which a node is shown as failing. Failover does not wait for this timeout: \
         see election-timeout-ms. A value below the shortest election timeout acts as that timeout.",
    ),
    Param::new(
        "cluster-require-full-coverage",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.cluster_require_full_coverage, set: |s, v| s.cluster_require_full_coverage = v },
        "yes",
        "With yes, the cluster stops serving while any slot has no owner.",
    ),
    Param::new(
        "cluster-allow-reads-when-down",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.cluster_allow_reads_when_down, set: |s, v| s.cluster_allow_reads_when_down = v },
        "no",
        "Whether reads are served while some slot has no owner.",
    ),
    Param::new(
        "cluster-replication-factor",
        DirectiveScope::Cluster,
        integer(1, 9, |s| s.cluster_replication_factor.into(), |s, v| s.cluster_replication_factor = v as u8),
        "3",
        "Number of voters of each shard that has slots; an odd number. Applies when this node bootstraps a cluster; \
         afterwards, change it with 'cairn-admin set'.",
    )
    .fixed(),
    Param::new(
        "cluster-replicas",
        DirectiveScope::Cluster,
        integer(0, 100, |s| s.cluster_replicas.into(), |s, v| s.cluster_replicas = v as u8),
        "0",
        "Replicas that each master gets when initial-members form a cluster.",
    )
    .fixed(),
    Param::new(
        "cluster-databases",
        DirectiveScope::Cluster,
        integer(1, DATABASES_MAX, |s| s.cluster_databases.into(), |s, v| s.cluster_databases = v as u32),
        "1",
        "Number of databases that clients can SELECT on the normal port of a cluster. Use the same value on all nodes.",
    )
    .fixed(),
    text(
        "cluster-announce-ip",
        |s| &s.cluster_announce_ip,
        |s, v| s.cluster_announce_ip = v,
        "Address that is announced to clients and peers; empty means the first address of bind.",
    )
    .checked(listed_address),
    Param::new(
        "cluster-announce-port",
        DirectiveScope::Node,
        integer(0, 65_535, |s| s.cluster_announce_port.into(), |s, v| s.cluster_announce_port = v as u16),
        "0",
        "Client port that is announced; 0 means the value of port.",
    ),
    Param::new(
        "cluster-announce-tls-port",
        DirectiveScope::Node,
        integer(0, 65_535, |s| s.cluster_announce_tls_port.into(), |s, v| s.cluster_announce_tls_port = v as u16),
        "0",
        "TLS port that is announced; 0 means the value of tls-port.",
    ),
    Param::new(
        "cluster-announce-bus-port",
        DirectiveScope::Node,
        integer(0, 65_535, |s| s.cluster_announce_bus_port.into(), |s, v| s.cluster_announce_bus_port = v as u16),
        "0",
        "Peer port that is announced; 0 means the port that the node listens on.",
    ),
    text(
        "cluster-announce-hostname",
        |s| &s.cluster_announce_hostname,
        |s, v| s.cluster_announce_hostname = v,
        "Host name that is announced; empty for none.",
    )
    .checked(listed_hostname),
    text(
        "cluster-announce-human-nodename",
        |s| &s.cluster_announce_human_nodename,
        |s, v| s.cluster_announce_human_nodename = v,
        "The node's name in logs; empty for none.",
    )
    .checked(node_name),
    observability::REDIS_VERSION,
    location::ZONE,
    location::LEADER_ZONE,
    location::HOST,
    Param::new(
        "cluster-preferred-endpoint-type",
        DirectiveScope::Node,
        ParamKind::Choice {
            words: EndpointType::WORDS,
            get: |s| s.cluster_preferred_endpoint_type as usize,
            set: |s, v| s.cluster_preferred_endpoint_type = EndpointType::ALL[v],
        },
        "ip",
        "The endpoint that clients are redirected to: the node's IP address, its host name, or the host that the \
         client already uses.",
    ),
    Param::new(
        "cluster-voter-replace-after-ms",
        DirectiveScope::Cluster,
        integer(
            1_000,
            INT_MAX,
            |s| s.cluster_voter_replace_after_ms as i64,
            |s, v| s.cluster_voter_replace_after_ms = v as u64,
        ),
        "60000",
        "Milliseconds after which a cluster replaces a dead voter. Applies when this node bootstraps a cluster; \
         afterwards, change it with 'cairn-admin set'.",
    )
    .fixed(),
    Param::new(
        "cluster-move-bytes-per-second",
        DirectiveScope::Node,
        bytes(|s| s.cluster_move_bytes_per_second, |s, v| s.cluster_move_bytes_per_second = v),
        "0",
        "Maximum bytes per second that a master sends during slot migration; 0 for no limit.",
    ),
    Param::new(
        "cluster-move-busy-percent",
        DirectiveScope::Node,
        integer(1, 100, |s| s.cluster_move_busy_percent.into(), |s, v| s.cluster_move_busy_percent = v as u32),
        "75",
        "Percentage of the time that a busy master spends copying keys during slot migration; 100 for no pauses.",
    ),
    Param::new(
        "hold-formats",
        DirectiveScope::Node,
        ParamKind::Choice {
            words: &["yes", "no", "0.3.0"],
            get: |s| s.hold_formats as usize,
            set: |s, v| s.hold_formats = HoldFormats::ALL[v],
        },
        "no",
        "With 0.3.0 on any node, the whole cluster writes only formats that Cairn 0.3.0 can read, so that an upgrade can \
         be rolled back. With yes, it writes only those of 0.1.0.",
    ),
    // Directives of Redis Cluster.
    Param::new(
        "cluster-config-file",
        DirectiveScope::Node,
        ParamKind::Text { get: |s| &s.cluster_config_file, set: |s, v| s.cluster_config_file = v },
        "nodes.conf",
        "Accepted for compatibility with Redis Cluster.",
    )
    .fixed()
    .no_effect("has no effect: a node stores its cluster state in dir"),
    Param::new(
        "cluster-migration-barrier",
        DirectiveScope::Node,
        integer(0, INT_MAX, |s| s.cluster_migration_barrier as i64, |s, v| s.cluster_migration_barrier = v as u64),
        "1",
        "Accepted for compatibility with Redis Cluster.",
    )
    .no_effect(NO_MIGRATION),
    Param::new(
        "cluster-allow-replica-migration",
        DirectiveScope::Node,
        ParamKind::Flag {
            get: |s| s.cluster_allow_replica_migration,
            set: |s, v| s.cluster_allow_replica_migration = v,
        },
        "yes",
        "Accepted for compatibility with Redis Cluster.",
    )
    .no_effect(NO_MIGRATION),
    Param::new(
        "cluster-replica-validity-factor",
        DirectiveScope::Node,
        integer(
            0,
            INT_MAX,
            |s| s.cluster_replica_validity_factor as i64,
            |s, v| s.cluster_replica_validity_factor = v as u64,
        ),
        "10",
        "Accepted for compatibility with Redis Cluster.",
    )
    .alias("cluster-slave-validity-factor")
    .no_effect("has no effect: a replica that lacks an acknowledged write is never elected"),
    replication::NO_FAILOVER,
    Param::new(
        "cluster-allow-pubsubshard-when-down",
        DirectiveScope::Node,
        ParamKind::Flag {
            get: |s| s.cluster_allow_pubsubshard_when_down,
            set: |s, v| s.cluster_allow_pubsubshard_when_down = v,
        },
        "yes",
        "Whether sharded Pub/Sub is served while some slot has no owner.",
    ),
    Param::new(
        "cluster-link-sendbuf-limit",
        DirectiveScope::Node,
        ParamKind::Memory {
            min: 0,
            max: u64::MAX >> 1,
            get: |s| s.cluster_link_sendbuf_limit_bytes,
            set: |s, v| s.cluster_link_sendbuf_limit_bytes = v,
        },
        "0",
        "Accepted for compatibility with Redis Cluster.",
    )
    .no_effect("has no effect: the send queue to a peer is always bounded"),
    // Durability.
    Param::new(
        "appendfsync",
        DirectiveScope::Shard,
        ParamKind::Choice {
            words: Fsync::WORDS,
            get: |s| s.shard.appendfsync as usize,
            set: |s, v| s.shard.appendfsync = Fsync::ALL[v],
        },
        "always",
        "When a voter acknowledges a write. With always, after the write is synced to disk. With everysec or no, once \
         it is in memory, so an acknowledged write can be lost. In a file or a flag, everysec and no apply only \
         together with 'appendonly yes' or 'relaxed-durability yes'. The value is stored in dir, and stays relaxed \
         until you set always.",
    ),
    Param::new(
        "relaxed-durability",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.relaxed_durability, set: |s, v| s.relaxed_durability = v },
        "no",
        "Shows whether acknowledged writes can be lost because appendfsync is not always. In a file, yes makes \
         appendfsync apply without 'appendonly yes'; CONFIG REWRITE writes it that way.",
    )
    .fixed(),
    Param::new(
        "appendonly",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.appendonly, set: |s, v| s.appendonly = v },
        "yes",
        "Every write goes into the Raft log with either value. But yes in a file or a flag makes appendfsync apply, so \
         together with 'appendfsync everysec' an acknowledged write can be lost. With no, the first start loads \
         dbfilename instead of a Redis append-only file, and WAITAOF refuses to count this node's log.",
    ),
    Param::new(
        "aof-use-rdb-preamble",
        DirectiveScope::Node,
        ParamKind::Flag { get: |s| s.aof_use_rdb_preamble, set: |s, v| s.aof_use_rdb_preamble = v },
        "yes",
        "Accepted for compatibility with Redis tools.",
    )
    .no_effect("has no effect: snapshots and the Raft log take the place of the AOF"),
    data_files::SAVE,
    data_files::DUMP,
    data_files::ON_SIGINT,
    data_files::ON_SIGTERM,
    data_files::COMPRESSION,
    data_files::CHECKSUM,
    data_files::FIELD_TTLS,
    data_files::LOG_DIRECTORY,
    data_files::LOG,
    data_files::CUT_OFF,
    data_files::SKIP_UNSUPPORTED,
    feed::BACKLOG_SIZE,
    feed::BACKLOG_TTL,
    feed::PING_PERIOD,
    feed::TIMEOUT,
    feed::FIELD_TTLS,
    // The shard's data.
    Param::new(
        "maxmemory",
        DirectiveScope::Shard,
        ParamKind::Memory {
            min: 0,
            max: u64::MAX,
            get: |s| s.shard.maxmemory_bytes,
            set: |s, v| s.shard.maxmemory_bytes = v,
        },
        "0",
        "Memory limit for a shard's data. Above it, keys are evicted or writes are refused; 0 for no limit.",
    ),
    Param::new(
        "maxmemory-policy",
        DirectiveScope::Shard,
        ParamKind::Choice {
            words: EvictionPolicy::WORDS,
            get: |s| s.shard.maxmemory_policy as usize,
            set: |s, v| s.shard.maxmemory_policy = EvictionPolicy::ALL[v],
        },
        "noeviction",
        "Which keys are evicted at maxmemory. An LFU policy also counts accesses, which OBJECT FREQ shows.",
    ),
    eviction::SAMPLES,
    eviction::TENACITY,
    eviction::RESIDENT,
    eviction::COLD_LOAD_TIMEOUT,
    Param::new(
        "lfu-log-factor",
        DirectiveScope::Shard,
        integer(0, INT_MAX, |s| s.shard.lfu_log_factor.into(), |s, v| s.shard.lfu_log_factor = v as u32),
        "10",
        "The logarithmic factor of the LFU counter: the higher it is, the more accesses an increment takes.",
    ),
    Param::new(
        "lfu-decay-time",
        DirectiveScope::Shard,
        integer(0, INT_MAX, |s| s.shard.lfu_decay_minutes.into(), |s, v| s.shard.lfu_decay_minutes = v as u32),
        "1",
        "Minutes after which a key's LFU counter is decremented; 0 for never.",
    ),
    encodings::HASH_MAX_LISTPACK_ENTRIES,
    encodings::HASH_MAX_LISTPACK_VALUE,
    encodings::LIST_MAX_LISTPACK_SIZE,
    encodings::LIST_COMPRESS_DEPTH,
    encodings::STREAM_NODE_MAX_BYTES,
    encodings::STREAM_NODE_MAX_ENTRIES,
    encodings::SET_MAX_INTSET_ENTRIES,
    encodings::SET_MAX_LISTPACK_ENTRIES,
    encodings::SET_MAX_LISTPACK_VALUE,
    encodings::ZSET_MAX_LISTPACK_ENTRIES,
    encodings::ZSET_MAX_LISTPACK_VALUE,
    encodings::HLL_SPARSE_MAX_BYTES,
    search::MAXMEMORY_COUNTS_INDEXES,
    module_defaults::BF_ERROR_RATE,
    module_defaults::BF_INITIAL_SIZE,
    module_defaults::BF_EXPANSION_FACTOR,
    module_defaults::CF_BUCKET_SIZE,
    module_defaults::CF_INITIAL_SIZE,
    module_defaults::CF_MAX_ITERATIONS,
    module_defaults::CF_EXPANSION_FACTOR,
    module_defaults::CF_MAX_EXPANSIONS,
    module_defaults::TS_DUPLICATE_POLICY,
    module_defaults::TS_RETENTION_POLICY,
    module_defaults::TS_ENCODING,
    module_defaults::TS_CHUNK_SIZE_BYTES,
    module_defaults::TS_IGNORE_MAX_TIME_DIFF,
    module_defaults::TS_IGNORE_MAX_VAL_DIFF,
];

pub(super) const fn text(
    name: &'static str,
    get: fn(&Settings) -> &str,
    set: fn(&mut Settings, String),
    doc: &'static str,
) -> Param {
    Param::new(name, DirectiveScope::Node, ParamKind::Text { get, set }, "", doc)
}

pub(super) const fn integer(min: i64, max: i64, get: fn(&Settings) -> i64, set: fn(&mut Settings, i64)) -> ParamKind {
    ParamKind::Integer { min, max, get, set }
}

/// Builds the kind for a non-negative integer without a specific maximum.
pub(super) const fn count(get: fn(&Settings) -> i64, set: fn(&mut Settings, i64)) -> ParamKind {
    integer(0, i64::MAX, get, set)
}

/// Builds the kind for a size in bytes without a specific maximum.
pub(super) const fn bytes(get: fn(&Settings) -> u64, set: fn(&mut Settings, u64)) -> ParamKind {
    ParamKind::Memory { min: 0, max: i64::MAX as u64, get, set }
}
