//! What a node reports about itself for the admin API.

use std::sync::Arc;

use admin_api::{
    Cluster, Histogram, Incident, Node, Process, RecentActivity, Replica, Setting, SettingList, Shard, Warning,
};
use control::LocalCopy;
use raft::Clock;
use shard::ReplicaHost as _;

use super::readiness::failed_slots;
use super::{health, shown};
use crate::replication::good_replicas::GoodReplicas;
use crate::service::Service;

/// The activity report shows at most this many slow commands, and at most this many ACL refusals.
pub(super) const INCIDENTS_MAX: usize = 10;

/// Builds this node's report about itself and its replicas.
pub(super) fn report(node: &Service, needs_restart: bool) -> Cluster {
    let (replicas, totals) = (node.control.replicas(), node.stats.totals());
    let lacks_replicas = |replica: &Arc<shard::Replica>| {
        replica.shard.applied.serves_any() && node.good_replicas(replica) == GoodReplicas::TooFew
    };
    let warning = |config::Warning { directive, text, advice }| Warning {
        directive: directive.to_owned(),
        text,
        advice: advice.to_owned(),
        nodes: Vec::new(),
    };
    let settings = node.config.current();
    let next_start = health::NextStart::of(node);
    let must_run = next_start.is_harmful || health::of_former_secret(node).is_some();
    let process = Process {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        run_id: node.process.run_id.clone(),
        uptime_seconds: node.process.uptime_seconds(node.clock.wall_ms()),
        needs_restart,
        is_loading: !node.is_serving(),
        memory_bytes: node.memory_usage().used_bytes(),
        cold_bytes: node.resident_and_cold_bytes().1,
        cold_hits: node.stats.tiering.cold_hit_count.load(std::sync::atomic::Ordering::Relaxed),
        cold_loads: node.stats.tiering.stats().read_count,
        cold_load_microseconds: node.stats.tiering.stats().read_ns / 1000,
        clients: node.clients.len() as u64,
        commands: node.stats.commands(),
        command_microseconds: commands::counted_rows()
            .zip(totals)
            .filter(|(spec, _)| spec.has_keys())
            .map(|(_, total)| total.microseconds())
            .sum(),
        disk_free_bytes: node.control.disk_space().map_or(0, |disk| disk.free_bytes),
        is_disk_full: replicas.iter().any(|replica| replica.shard.limits.disk.refuses_writes()),
        is_disk_stalled: health::disk_fault(node) == Some(raft::DiskFault::Stalled),
        damaged_replicas: u32::try_from(node.control.quarantined().len()).unwrap_or(u32::MAX),
        has_too_few_replicas: replicas.iter().any(lacks_replicas),
        latency: Some(latency(node)),
        http_port: settings.http_port.into(),
        has_tls_http: settings.tls.http,
        warnings: settings
            .warnings()
            .into_iter()
            .map(warning)
            .chain(health::warnings(node))
            .chain(next_start.warning)
            .collect(),
        problems: health::problems(node).into_iter().chain(next_start.problem).collect(),
        unreached_nodes: unreached_nodes(node),
        failed_slots: u32::try_from(failed_slots(node)).expect("slots are few"),
        client_settings: client_settings(node),
        topology_format: node.control.formats().topology.into(),
    };
    Cluster {
        nodes: vec![Node { process: Some(process), ..Node::default() }],
        shards: control::local_copies(&node.control)
            .into_iter()
            .map(|copy| of_copy(node, &replicas, copy, must_run))
            .collect(),
        ..Cluster::default()
    }
}

/// The directives that must be equal on all nodes, or else a failover changes what clients may do.
fn client_settings(node: &Service) -> Vec<Setting> {
    let settings = node.config.current();
    let hash = |secret: &[u8]| (keyspace::murmur64(secret, 0) as u16).to_string();
    let databases = if settings.cluster_enabled { "cluster-databases" } else { "databases" };
    let mut all = vec![
        (databases, settings.database_count().min(keyspace::DATABASE_COUNT as u32).to_string()),
        ("rename-command", hash(&settings.renames.to_bytes())),
    ];
    all.extend(node.config.users().uses_requirepass().then(|| ("requirepass", hash(&settings.requirepass))));
    all.extend((node.config.shared_users_version() == 0).then(|| ("users", hash(&settings.users.file()))));
    let has_named_master = settings.sentinel_port != 0 && !settings.cluster_enabled;
    all.extend(has_named_master.then(|| ("sentinel-master-name", settings.sentinel_master_name.clone())));
    all.into_iter().map(|(name, value)| Setting { name: name.to_owned(), value, nodes: Vec::new() }).collect()
}

/// The nodes that do not answer this one, or to which it could not connect again.
fn unreached_nodes(node: &Service) -> Vec<String> {
    let links = node.control.links();
    let irreplaceable = links.iter().filter(|link| link.is_irreplaceable).map(|link| link.node);
    let unlinked = node.control.cluster().map(control::Cluster::unlinked_nodes).unwrap_or_default();
    let unlinked =
        unlinked.into_iter().map(|id| raft::NodeId(id.0)).filter(|id| links.iter().all(|link| link.node != *id));
    node.control.unreached_nodes().into_iter().chain(irreplaceable).chain(unlinked).map(|id| id.to_string()).collect()
}

fn latency(node: &Service) -> Histogram {
    let distribution = node.stats.client_latency();
    let (bounds_us, cumulative_counts) = distribution.cumulative.into_iter().unzip();
    Histogram { bounds_us, cumulative_counts, count: distribution.count }
}

/// Describes a group as its replica on this node knows it. `replicas` are the open replicas of shards.
/// `must_run` means that a restart of this node would stop writes.
fn of_copy(node: &Service, replicas: &[Arc<shard::Replica>], copy: LocalCopy, must_run: bool) -> Shard {
    let open = replicas.iter().find(|replica| replica.group().is_some_and(|group| group.id() == copy.group));
    let meta = node.control.cluster().and_then(control::Cluster::meta).filter(|meta| meta.id() == copy.group);
    let stall = open.and_then(|replica| replica.shard.stall(node.clock.monotonic_ns())).unwrap_or_default();
    let group = node.control.groups().into_iter().find(|group| group.id() == copy.group);
    let local = Replica {
        is_in_touch: open
            .is_some_and(|replica| replica.is_in_touch() && !group.as_ref().is_some_and(awaits_first_commit))
            || meta.is_some_and(|meta| !meta.is_cut_off()),
        applied_index: open.map_or(0, |replica| replica.shard.applied.index()),
        has_copy: copy.last.is_some(),
        last_term: copy.last.map_or(0, |last| last.term),
        last_index: copy.last.map_or(0, |last| last.index),
        last_write_ms: open.map_or(0, |replica| replica.shard.applied.clock_ms()),
        is_quarantined: copy.is_quarantined,
        is_withdrawn: copy.is_withdrawn,
        log_error: copy.error.or_else(|| health::lost_files(node)).unwrap_or_default(),
        memory_bytes: open.map_or(0, |replica| replica.shard.limits.memory.used_bytes()),
        memory_limit_bytes: open.map_or(0, |replica| replica.shard.limits.memory.limit_bytes()),
        stalled_seconds: stall.seconds,
        stalled_command: stall.command,
        stalled_client: stall.client,
        is_impaired: group.as_ref().is_some_and(|group| health::is_impaired(group, open)),
        lacks_vote: group.as_ref().is_some_and(lacks_vote),
        silent_nodes: open.map(|replica| silent_nodes(replica)).unwrap_or_default(),
        is_unpromotable: open
            .and_then(|replica| replica.group())
            .is_some_and(|group| group.me().is_vote_only || !node.control.may_serve(group.id(), group.me())),
        needed_nodes: open
            .and_then(|replica| health::needed_nodes(node, replica))
            .iter()
            .flat_map(|(nodes, _)| nodes)
            .chain(&health::needed_by_sentinels(node))
            .chain(&must_run.then(|| node.control.id()))
            .map(ToString::to_string)
            .collect(),
        is_disputed: open.is_some_and(|replica| replica.shard.checks.is_disputed()),
        differs: open.is_some_and(|replica| replica.shard.checks.differs()),
        checked_ms: open.and_then(|replica| replica.shard.checks.record()).map_or(0, |record| record.time_ms),
        ..Replica::default()
    };
    let keys = open.map_or(0, |replica| replica.shard.applied.summary().key_count() as u64);
    Shard { id: copy.group.to_string(), keys, replicas: vec![local], ..Shard::default() }
}

/// Whether this replica was elected, but cannot serve yet. That lasts if its followers get heartbeats and no entries.
fn awaits_first_commit(group: &raft::Group) -> bool {
    let status = group.status();
    let status = status.borrow();
    status.leads() && !status.ready
}

fn lacks_vote(group: &raft::Group) -> bool {
    let status = group.status();
    let status = status.borrow();
    status.is_joint() || !status.voters.contains_key(&group.me().replica)
}

/// On the leader: the nodes of which no voter answers.
fn silent_nodes(replica: &shard::Replica) -> Vec<String> {
    let (status, heard) = (replica.status(), replica.heard());
    let is_silent = |voter: &&raft::Member| {
        replica.leads() && !replica.hears(voter.replica) && heard.iter().all(|(member, _)| member.node != voter.node)
    };
    status.voters.values().filter(is_silent).map(|voter| voter.node.to_string()).collect()
}

/// Collects the newest entries of SLOWLOG and ACL LOG.
pub(super) fn activity(node: &Service) -> RecentActivity {
    let slow = node.stats.slow.newest(INCIDENTS_MAX).into_iter().map(|command| Incident {
        time_ms: command.time * 1000,
        node: String::new(),
        who: shown(format!("{} {}", command.client_address, command.client_name).trim().as_bytes()),
        what: shown(&command.arguments.join(&b' ')),
        amount: command.amount,
    });
    let refusals = node.auth.acl_log.newest(INCIDENTS_MAX).into_iter().map(|refusal| Incident {
        time_ms: refusal.updated_ms,
        node: String::new(),
        who: shown(&refusal.user),
        what: format!("{}: {}", refusal.reason, shown(&refusal.object)),
        amount: refusal.count,
    });
    RecentActivity { slow_commands: slow.collect(), refusals: refusals.collect(), gaps: Vec::new() }
}

/// Lists the directives that match `pattern` with their values. Secrets are redacted.
pub(super) fn settings(node: &Service, pattern: &str) -> SettingList {
    let topology = node.control.cluster().and_then(|cluster| cluster.topology());
    let setting = |(name, value): (String, Vec<u8>)| {
        let value = match (&*name, &topology) {
            (REPLICATION_FACTOR, Some(topology)) => topology.replication_factor().to_string(),
            (REPLACE_AFTER, Some(topology)) => topology.voter_replace_after_ms().to_string(),
            _ if config::is_secret(name.as_bytes()) && !value.is_empty() => commands::REDACTED.to_owned(),
            _ => String::from_utf8_lossy(&value).into_owned(),
        };
        Setting { name, value, nodes: Vec::new() }
    };
    SettingList { settings: node.config.get(&[pattern.as_bytes()]).into_iter().map(setting).collect() }
}

/// The directives whose values the topology stores, once the node has a topology.
pub(super) const REPLICATION_FACTOR: &str = "cluster-replication-factor";
pub(super) const REPLACE_AFTER: &str = "cluster-voter-replace-after-ms";
