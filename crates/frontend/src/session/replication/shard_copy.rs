//! SHARDCOPY: a client copies whole shards out of the node, as `cairn-admin backup` does.
//!
//! The subcommands are:
//!
//! - `LIST` replies with the version, "cluster" or "server", the users as an aclfile, and one array for each shard.
//!   That array holds the shard's id, its slots, and the addresses of the nodes that have the shard.
//! - `SNAPSHOT shard` opens the shard's snapshot. It replies with the hash key (as two strings), the clock in ms, the
//!   term and the index. If there is no snapshot, the reply has only the hash key.
//! - `CHUNK` replies with the next bytes of the snapshot that this client has opened, or with null at the end.
//! - `LOG shard index` replies with `end` (an index), `covered` (a time in ms), and the entries starting at `index`.
//!   Each entry has a term, a time in ms and a payload. If the reply has all entries before `end`, ask for `end` next.
//! - `COUNT shard` replies with a log index, the number of open slots, and pairs of a database and its key count. The
//!   keys were counted at that index or at a later one.
//! - `DIGEST shard` replies with a log index, the version of the digest, and the digest of the data at that index, all
//!   as strings. If the digest takes longer than a second, the reply is null: ask again.
//! - `STARTED` replies with the time in ms at which this process has started. Any node answers.
//! - `HISTORY` replies with the time in ms since which this node has had the same users, and the time at which it
//!   has discarded its own data to join another server, or 0. The id and the generation of each group that the cluster
//!   has recovered follow, as far as it remembers them. Any node answers.
//! - `SCRIPTS` replies with the scripts that SCRIPT LOAD has loaded.
//! - `INDEXES` replies with the commands that create the search indexes, each encoded as a RESP array.
//! - `MODULES` replies with the loaded modules, each as `StoredModule` encodes it.
//! - `DONE time` reports that a backup is complete up to this time in ms. Any node takes it.
//!
//! Only the leader of a shard answers. So in a reply to LOG, every write that was acknowledged before the time
//! `covered` has an index below `end`. The client asks for the next snapshot chunk or log range only after it has
//! stored the previous one, so the node buffers nothing for a slow client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use commands::ShardCopyCommand;
use raft::{Clock, StoredSnapshot};
use resp::{Arguments, ErrorLine, Reply};
use shard::{DIGEST_VERSION, PendingDigest, Replica, entry_time_ms, snapshot_time_ms};
use slot::SlotSet;

use crate::client::registry::Client;
use crate::functions::current_functions;
use crate::service::Service;
use crate::session::{Deferred, Next};

/// The most bytes of entries in a reply. A single longer entry is still returned.
const LOG_BYTES_MAX: usize = 1 << 20;
/// How long DIGEST waits for the result.
const DIGEST_WAIT: Duration = Duration::from_secs(1);

const NOT_LEADING: &str = "NOTLEADING this node does not lead that shard";
const NO_SNAPSHOT: &str = "ERR no snapshot is open: SHARDCOPY SNAPSHOT opens one";

/// A session's state for SHARDCOPY.
#[derive(Default)]
pub(crate) struct ShardCopy {
    snapshot: Option<Box<OpenSnapshot>>,
    /// The digest that the client waits for, with the id of its shard.
    digest: Option<Box<(Vec<u8>, PendingDigest)>>,
}

/// A snapshot that a client copies.
struct OpenSnapshot {
    snapshot: StoredSnapshot,
    /// The snapshot's first chunk, which was already read.
    first: Option<Vec<u8>>,
}

/// Begins a SHARDCOPY subcommand. All but HELP are deferred, because they have to await something.
pub(crate) fn begin(command: ShardCopyCommand, arguments: Arguments<'_>, reply: &mut Reply) -> Next {
    if command == ShardCopyCommand::Help {
        commands::write_help("SHARDCOPY", reply);
        return Next::Command;
    }
    Next::Deferred(Deferred::ShardCopy(command, arguments.iter().skip(2).map(<[u8]>::to_vec).collect()))
}

fn record_backup(node: &Service, time: &[u8], reply: &mut Reply) -> Result<(), ErrorLine> {
    let time_ms: Option<u64> = std::str::from_utf8(time).ok().and_then(|time| time.parse().ok());
    let time_ms = time_ms.ok_or("ERR value is not an integer or out of range")?;
    node.stats.backup_ms.fetch_max(time_ms.min(node.clock.wall_ms()), Ordering::Relaxed);
    reply.ok();
    Ok(())
}

impl ShardCopy {
    /// Finishes a deferred SHARDCOPY subcommand.
    pub(crate) async fn finish(
        &mut self,
        node: &Service,
        client: &Client,
        command: ShardCopyCommand,
        words: &[Vec<u8>],
        reply: &mut Reply,
    ) {
        let mark = reply.mark();
        let done = match command {
            ShardCopyCommand::List => list_shards(node, client, reply),
            ShardCopyCommand::Snapshot => self.open_snapshot(node, words, reply).await,
            ShardCopyCommand::Chunk => self.next_chunk(reply).await,
            ShardCopyCommand::Log => copy_log(node, words, reply).await,
            ShardCopyCommand::Count => count_keys(node, words, reply).await,
            ShardCopyCommand::Digest => self.digest(node, &words[0], reply).await,
            ShardCopyCommand::Started => {
                reply.integer(i64::try_from(node.process.started_ms).unwrap_or(i64::MAX));
                Ok(())
            }
            ShardCopyCommand::History => {
                list_history(node, reply);
                Ok(())
            }
            ShardCopyCommand::Scripts => {
                list_scripts(node, reply).await;
                Ok(())
            }
            ShardCopyCommand::Indexes => list_definitions(node, |all| all.indexes.commands(), reply),
            ShardCopyCommand::Modules => list_definitions(node, |all| all.modules.encode(), reply),
            ShardCopyCommand::Done => record_backup(node, &words[0], reply),
            ShardCopyCommand::Help => unreachable!("it is answered at once"),
        };
        if let Err(why) = done {
            reply.rollback(mark);
            reply.error(why);
        }
    }

    async fn open_snapshot(&mut self, node: &Service, words: &[Vec<u8>], reply: &mut Reply) -> Result<(), ErrorLine> {
        self.snapshot = None;
        let replica = led_replica(node, &words[0])?;
        let key = replica.shard.data.read().await.settings().hash_key;
        let newest = replica.group().ok_or(NOT_LEADING)?.stored_snapshot().map_err(ErrorLine::err)?;
        let Some(mut snapshot) = newest else {
            reply.array(2);
            key.iter().for_each(|word| reply.bulk(word.to_string()));
            return Ok(());
        };
        let first = snapshot.read().await.map_err(ErrorLine::err)?;
        // If the snapshot's clock cannot be read, use the current time as an upper bound.
        let clock_ms = first.as_deref().and_then(snapshot_time_ms).unwrap_or_else(|| node.clock.wall_ms());
        reply.array(5);
        key.iter().for_each(|word| reply.bulk(word.to_string()));
        for number in [clock_ms, snapshot.last.term, snapshot.last.index] {
            reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
        }
        self.snapshot = Some(Box::new(OpenSnapshot { snapshot, first: first.map(|first| first.to_vec()) }));
        Ok(())
    }

    async fn digest(&mut self, node: &Service, shard: &[u8], reply: &mut Reply) -> Result<(), ErrorLine> {
        let mut pending = match self.digest.take().filter(|pending| pending.0 == shard) {
            Some(pending) => pending,
            None => Box::new((shard.to_vec(), led_replica(node, shard)?.machine.begin_digest().await)),
        };
        let Ok(ended) = tokio::time::timeout(DIGEST_WAIT, &mut pending.1).await else {
            self.digest = Some(pending);
            reply.null();
            return Ok(());
        };
        let state = ended.map_err(|_| NOT_LEADING)?.map_err(ErrorLine::err)?;
        reply.array(3);
        [state.index, DIGEST_VERSION.into(), state.digest].iter().for_each(|number| reply.bulk(number.to_string()));
        Ok(())
    }

    async fn next_chunk(&mut self, reply: &mut Reply) -> Result<(), ErrorLine> {
        let copied = self.snapshot.as_mut().ok_or(NO_SNAPSHOT)?;
        if let Some(first) = copied.first.take() {
            reply.bulk(first);
            return Ok(());
        }
        match copied.snapshot.read().await.map_err(ErrorLine::err)? {
            Some(chunk) => reply.bulk(chunk),
            None => {
                self.snapshot = None;
                reply.null();
            }
        }
        Ok(())
    }
}

/// Formats slot ranges as `CLUSTER NODES` does, but with commas between the ranges.
fn shown(slots: &SlotSet) -> String {
    slots.to_string().replace(' ', ",")
}

fn list_shards(node: &Service, client: &Client, reply: &mut Reply) -> Result<(), ErrorLine> {
    let shards = copied_shards(node, client).ok_or("LOADING this node does not know the shards yet")?;
    reply.array(3 + shards.len());
    reply.bulk(env!("CARGO_PKG_VERSION"));
    reply.bulk(if node.control.cluster().is_some() { "cluster" } else { "server" });
    reply.bulk(node.config.users().file());
    for (id, slots, addresses) in shards {
        reply.array(2 + addresses.len());
        reply.bulk(format!("{id:032x}"));
        reply.bulk(slots);
        addresses.iter().for_each(|address| reply.bulk(address));
    }
    Ok(())
}

fn list_history(node: &Service, reply: &mut Reply) {
    let topology = node.control.cluster().and_then(control::Cluster::topology);
    let recoveries = topology.iter().flat_map(|topology| {
        let id = |group: topology::Group| group.shard().map_or_else(|| topology.cluster().0, |shard| shard.0);
        topology.recoveries().map(move |(group, recovery)| (id(group), recovery.generation))
    });
    let recoveries: Vec<(u128, u64)> = recoveries.collect();
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    reply.array(2 + 2 * recoveries.len());
    reply.integer(number(node.stats.users_changed_ms.load(Ordering::Relaxed).max(node.process.started_ms)));
    reply.integer(number(node.stats.discarded_ms.load(Ordering::Relaxed)));
    for (id, generation) in recoveries {
        reply.bulk(format!("{id:032x}"));
        reply.integer(number(generation));
    }
}

/// Lists each shard with its id, its slots, and the client addresses of the nodes that have it. The addresses never use
/// `proxy-port`, even for a proxy client.
fn copied_shards(service: &Service, client: &Client) -> Option<Vec<(u128, String, Vec<String>)>> {
    let control = &service.control;
    let Some(cluster) = control.cluster() else {
        let home = control.home();
        let group = home.group()?;
        let raft::Status { voters, learners, .. } = home.status();
        // The only voter may have had another port when it was recorded, as after `restore --dir`.
        let address = |voter| match control.client_address(voter) {
            recorded if voters.len() == 1 && home.leads() => {
                hostport::with_port(&recorded, service.config.current().client_port())
            }
            recorded => recorded,
        };
        // A learner may be promoted.
        let of_learners = learners.values().map(|learner| control.client_address(learner));
        let addresses = voters.values().map(address).chain(of_learners).collect();
        return Some(vec![(group.id().0, shown(&SlotSet::all()), addresses)]);
    };
    let topology = cluster.topology()?;
    // A client of a listener is told the addresses of that listener.
    let routing_snapshot = service.routing_table.snapshot_for(client);
    let address = |node: topology::NodeId| {
        let shown = routing_snapshot
            .adapter
            .as_ref()
            .and_then(|adapter| adapter.view().node(node))
            .map(|shown| &shown.endpoint);
        let endpoint = shown.or_else(|| Some(&topology.node(node)?.endpoint))?;
        // Fall back to the node's other port: `proxy-port` may use a transport (TLS or plain) that no normal port uses.
        let is_tls = matches!(client.transport, adapters::Transport::Tls) && endpoint.tls_port != 0;
        let port = if is_tls || endpoint.port == 0 { endpoint.tls_port } else { endpoint.port };
        Some(hostport::join_bare(&endpoint.ip, port))
    };
    let with_data = topology.shards().iter().filter(|(_, shard)| !shard.is_vacant());
    let copied = with_data.map(|(id, shard)| {
        let addresses = shard.replicas.iter().filter_map(|replica| address(replica.node)).collect();
        (id.0, shown(&shard.slots), addresses)
    });
    Some(copied.collect())
}

async fn copy_log(node: &Service, words: &[Vec<u8>], reply: &mut Reply) -> Result<(), ErrorLine> {
    let from: u64 = std::str::from_utf8(&words[1])
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or("ERR value is not an integer or out of range")?;
    let replica = led_replica(node, &words[0])?;
    let group = replica.group().ok_or(NOT_LEADING)?;
    // Take the time BEFORE the read barrier: after the barrier, every write that was acknowledged until this time
    // is applied.
    let covered_ms = node.clock.wall_ms();
    if replica.shard.is_past_deadline(node.clock.monotonic_ns()) {
        return Err(NOT_LEADING.into());
    }
    group.read_barrier().await.map_err(|_| NOT_LEADING)?;
    let end = replica.shard.applied.index() + 1;
    if from > end {
        return Err(ErrorLine::err(format!("the log of this shard ends before {from}")));
    }
    let entries = group.stored_entries(from, end, LOG_BYTES_MAX).await.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => ErrorLine::new(format!("LOGGAP the log does not go back to {from} any more")),
        _ => ErrorLine::err(error),
    })?;
    reply.array(2 + 3 * entries.len());
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    reply.integer(number(end));
    reply.integer(number(covered_ms));
    for entry in entries {
        reply.integer(number(entry.id.term));
        reply.integer(number(entry_time_ms(&entry.bytes).unwrap_or(0)));
        reply.bulk(entry.bytes);
    }
    Ok(())
}

async fn count_keys(node: &Service, words: &[Vec<u8>], reply: &mut Reply) -> Result<(), ErrorLine> {
    let replica = led_replica(node, &words[0])?;
    // Read the index BEFORE counting the keys. Apply publishes an index only after it has unlocked the data, so the
    // counts are at least as new as the index.
    let index = replica.shard.applied.index();
    let (slots, counts) = {
        let data = replica.shard.data.read().await;
        (data.open_slots().len() as u64, data.key_counts())
    };
    reply.array(2 + 2 * counts.len());
    let pairs = counts.into_iter().flat_map(|(database, count)| [u64::from(database), count]);
    [index, slots].into_iter().chain(pairs).for_each(|number| reply.integer(i64::try_from(number).unwrap_or(i64::MAX)));
    Ok(())
}

async fn list_scripts(node: &Service, reply: &mut Reply) {
    let mut scripts = BTreeSet::new();
    for replica in node.control.replicas() {
        scripts.extend(replica.shard.data.read().await.scripts.table.loaded().cloned());
    }
    reply.array(scripts.len());
    scripts.into_iter().for_each(|body| reply.bulk(body));
}

/// This node's replica of the shard with this id, if it leads.
fn led_replica(node: &Service, id: &[u8]) -> Result<Arc<Replica>, &'static str> {
    let id = std::str::from_utf8(id).ok().and_then(|text| u128::from_str_radix(text, 16).ok());
    let mut replicas = node.control.replicas().into_iter();
    let is_it = |replica: &Arc<Replica>| replica.leads() && replica.group().map(|group| group.id().0) == id;
    replicas.find(is_it).ok_or(NOT_LEADING)
}

fn list_definitions(
    node: &Service,
    select: fn(&shard::Functions) -> Vec<Vec<u8>>,
    reply: &mut Reply,
) -> Result<(), ErrorLine> {
    let definitions = select(&current_functions(node, &node.control.home())?);
    reply.array(definitions.len());
    definitions.into_iter().for_each(|raw| reply.bulk(raw));
    Ok(())
}
