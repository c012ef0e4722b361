//! Bootstraps a single-voter Raft group from the snapshot and log of another group, and writes it to a node's data
//! directory.

use std::io;

use anyhow::Context as _;
use bytes::Bytes;
use node::LocalReplica;
use node::Random as _;
use node::config::{PEER_PORT_OFFSET, Settings};
use raft::{
    Clock as _, GroupId, LogChange, LogId, LogStore as _, Member, NodeId, RebuiltLog, ReplicaId, StoredEntry,
    StoredMembers,
};
use storage::{Identity, Store};

use crate::initial_members;
use crate::platform::SystemRandom;
use crate::process::clock::SystemClock;

/// How many bytes of log entries are written at once.
const BATCH_BYTES: usize = 1 << 20;

/// The new Raft group, while its log is being written.
pub(super) struct NewGroup {
    held: LocalReplica,
    log: RebuiltLog<Store>,
    entries: Vec<StoredEntry>,
    bytes: usize,
    /// The end of the log so far, and the time of its last write.
    last: Option<LogId>,
    clock_ms: u64,
    /// Set if the group takes the place of the one that the node had: the peer addresses of the members that a recovery
    /// gives up.
    given_up: Option<Vec<String>>,
}

impl NewGroup {
    /// Begins a Raft group whose keyspace uses `hash_key` as its hash seed. `me` holds the node's addresses; its
    /// replica gets a new id.
    pub(super) fn begin(store: &Store, me: Member, hash_key: [u64; 2]) -> Self {
        let [high, low] = [(); 2].map(|()| u128::from(SystemRandom.next_u64()));
        Self::with_id(store, GroupId(high << 64 | low), me, hash_key)
    }

    fn with_id(store: &Store, group: GroupId, me: Member, hash_key: [u64; 2]) -> Self {
        let held = LocalReplica { group, replica: ReplicaId(SystemRandom.next_u64()), hash_key };
        let log = RebuiltLog::new(store.clone(), group, Member { replica: held.replica, ..me });
        Self { held, log, entries: Vec::new(), bytes: 0, last: None, clock_ms: 0, given_up: None }
    }

    /// Begins the group that will take the place of `former`, with that replica's addresses and hash seed. If
    /// `is_final`, the other members of the former group stop serving when they reach this node. Otherwise they do so
    /// only if their group was down.
    pub(super) async fn succeeding(
        store: &Store,
        former: &LocalReplica,
        settings: &Settings,
        identity: &Identity,
        is_final: bool,
    ) -> anyhow::Result<Self> {
        let members = StoredMembers::read(store, former.group).await?;
        let known = members.members().find(|member| member.replica == former.replica).cloned();
        let me = known.map_or_else(|| own_member(settings, identity.node()), Ok)?;
        let random = SystemRandom.next_u64();
        let group = match is_final {
            true => former.group.successor(random),
            false => former.group.promoted(SystemClock.wall_ms(), random as u32),
        };
        let others =
            members.members().filter(|member| is_final && member.replica != former.replica && !member.is_vote_only);
        let given_up = Some(others.map(|member| member.peer_address.clone()).take(u8::MAX.into()).collect());
        Ok(Self { given_up, ..Self::with_id(store, group, me, former.hash_key) })
    }

    /// Writes the snapshot with which the log begins.
    pub(super) async fn snapshot<R: raft::SnapshotReader>(&mut self, last: LogId, chunks: R) -> io::Result<()> {
        self.last = Some(last);
        self.log.snapshot(last, chunks).await
    }

    /// Adds the next entry.
    pub(super) async fn push(&mut self, id: LogId, payload: Bytes) -> io::Result<()> {
        self.last = Some(id);
        self.clock_ms = node::entry_time_ms(&payload).unwrap_or(self.clock_ms);
        self.bytes += payload.len();
        self.entries.push(StoredEntry { id, bytes: payload });
        if self.bytes >= BATCH_BYTES { self.write().await } else { Ok(()) }
    }

    async fn write(&mut self) -> io::Result<()> {
        self.bytes = 0;
        match std::mem::take(&mut self.entries) {
            entries if entries.is_empty() => Ok(()),
            entries => self.log.append(entries).await,
        }
    }

    /// Marks the fork for backups, and makes the new Raft group the only one in the node's replica manifest. Until then
    /// the manifest is unchanged.
    pub(super) async fn finish(mut self, identity: &Identity) -> anyhow::Result<()> {
        if let Some(last) = self.last {
            let fork = node::fork_entry(SystemClock.wall_ms().max(self.clock_ms));
            self.push(LogId { term: last.term + 1, index: last.index + 1 }, fork.into()).await?;
        }
        self.write().await?;
        self.log.finish().await?;
        let record = match self.given_up {
            Some(given_up) => self.held.record_after(&identity.record(), given_up),
            None => self.held.record(),
        };
        identity.set(identity.node(), &record).context("writing the record of the node")
    }

    /// As [`Self::finish`], and deletes the log of `former`.
    pub(super) async fn replace(self, store: &Store, former: &LocalReplica, identity: &Identity) -> anyhow::Result<()> {
        self.finish(identity).await?;
        // Delete the old log AFTER the replica manifest names the new Raft group: until then the old log is the node's
        // data.
        Ok(store.submit_and_wait(former.group, LogChange::Forget).await?)
    }
}

/// Builds this node's Raft member record, with the addresses from its configuration.
pub(super) fn own_member(settings: &Settings, node: NodeId) -> anyhow::Result<Member> {
    let replica = ReplicaId(0);
    if settings.initial_members.is_empty() {
        let client_address = format!("127.0.0.1:{}", settings.client_port());
        return Ok(Member { replica, node, peer_address: String::new(), client_address, is_vote_only: false });
    }
    let own = &settings.initial_members[initial_members::local_index(settings)?];
    let peer_address = hostport::join_bare(&own.host, u32::from(own.port) + u32::from(PEER_PORT_OFFSET));
    Ok(Member {
        replica,
        node,
        peer_address,
        client_address: hostport::join_bare(&own.host, own.port),
        is_vote_only: false,
    })
}
