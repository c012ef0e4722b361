//! This node's replica of the metadata group: the topology, replicated by Raft, and how changes get into it.
//!
//! ```text
//! entry     u8 version, that of the topology or the batch in it | u8 kind | ...
//!   kind 0  bootstrap: the encoded initial topology; only the first such entry applies
//!   kind 1  change: u64 id, big-endian | a batch of changes, made together
//! snapshot  u32 count, ids of the newest changes u64 each, big-endian | the encoded topology
//! ```
//!
//! To make a change, a node proposes the change repeatedly until the node itself has applied it. Each change has an id,
//! so it takes effect only once. When a caller gets the result, this node's view already contains the change. Applying
//! is cheap and runs on the raft thread.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{CommittedEntry, Group, GroupId, LogId, LogStore, ProposalOwner, Rejection, SnapshotReader, Status};
use shard::is_in_touch;
use tokio::sync::{Notify, oneshot, watch};
use topology::{Change, FIRST_FORMAT, NEWEST_FORMAT, Outcome, Refusal, Topology};

use crate::peer::addresses::PeerTransport;
use crate::peer::messages::{Answer, Identity, Request};
use crate::peer::request::{ask, extra_time_for};

const BOOTSTRAP: u8 = 0;
const CHANGE: u8 = 1;

/// How many change ids are remembered, so that a retried change is not applied twice.
const APPLIED_IDS_MAX: usize = 4096;
/// The maximum size of a snapshot chunk, and of one read from the log.
const CHUNK_BYTES: usize = 1 << 19;
/// How long a proposal may take to be applied here before it is proposed again.
const AGAIN_AFTER: Duration = Duration::from_millis(400);
/// The pause before the next attempt if the proposal was not accepted, for example because nobody leads.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// How long a change is retried. Longer than an election takes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of one command's topology changes: the outcome of each change, or the reason why none was made.
pub type Decision = Result<Vec<Outcome>, Refusal>;

/// The error for a topology change that was not applied in time. The change may still be applied later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undecided;

/// This node's replica of the metadata group. It exists as long as the node belongs to this cluster.
pub struct Meta {
    pub(crate) identity: Identity,
    group: OnceLock<Group>,
    shared: Arc<Shared>,
    status: watch::Sender<Status>,
}

/// What the state machine shares with the rest of the node.
struct Shared {
    topology: watch::Sender<Option<Arc<Topology>>>,
    waiting: Mutex<BTreeMap<u64, oneshot::Sender<Vec<Decision>>>>,
    changed: Arc<Notify>,
    /// Topologies of earlier generations of the metadata group are not published.
    generation_min: u64,
}

impl Meta {
    /// Creates a replica whose group is not open yet. `changed` is notified of every new topology.
    pub(crate) fn new(identity: Identity, changed: Arc<Notify>) -> Self {
        Self::of_generation(identity, changed, 0, None)
    }

    /// Creates an empty replica of a recovered group. It shows `last` until it has replayed the log up to that recovery.
    pub(crate) fn of_generation(
        identity: Identity,
        changed: Arc<Notify>,
        generation_min: u64,
        last: Option<Arc<Topology>>,
    ) -> Self {
        let shared = Shared { topology: watch::Sender::new(last), waiting: Mutex::default(), changed, generation_min };
        Self {
            identity,
            group: OnceLock::new(),
            shared: Arc::new(shared),
            status: watch::Sender::new(Status::default()),
        }
    }

    /// Creates the state machine to pass to [`Group::open`].
    pub(crate) fn machine(&self) -> MetaMachine {
        MetaMachine { shared: Arc::clone(&self.shared), state: MetaState::default() }
    }

    /// Sets the group, once it is open.
    pub(crate) fn opened(&self, group: Group) {
        assert!(self.group.set(group).is_ok(), "a replica opens its group once");
    }

    pub(crate) fn group(&self) -> Option<&Group> {
        self.group.get()
    }

    /// The id of the metadata group, which is also the id of the cluster.
    pub fn id(&self) -> GroupId {
        self.identity.group
    }

    /// The Raft status of the metadata group.
    pub fn status(&self) -> Status {
        self.status.borrow().clone()
    }

    /// Whether this replica has no contact with a leader of the metadata group. Then this node's topology may be stale.
    pub fn is_cut_off(&self) -> bool {
        let status = self.status.borrow();
        status.leader.is_none() || status.leads() && !status.ready || !self.group.get().is_some_and(is_in_touch)
    }

    pub(crate) fn observe(&self, status: &Status) {
        self.status.send_replace(status.clone());
        self.shared.changed.notify_one();
    }

    /// Whether this node leads the metadata group.
    pub(crate) fn leads(&self) -> bool {
        let status = self.status.borrow();
        status.leads() && status.ready
    }

    /// The topology as this node knows it. `None` until the first entry is applied.
    pub(crate) fn topology(&self) -> Option<Arc<Topology>> {
        self.shared.topology.borrow().clone()
    }

    /// Subscribes to changes of the topology.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Arc<Topology>>> {
        self.shared.topology.subscribe()
    }

    /// Waits until the topology satisfies `holds`, and returns that topology.
    pub(crate) async fn wait_for(&self, holds: impl Fn(&Topology) -> bool) -> Arc<Topology> {
        let mut topology = self.shared.topology.subscribe();
        let matching = topology.wait_for(|known| known.as_ref().is_some_and(|known| holds(known))).await;
        let matching = matching.expect("the sender is in this value").clone();
        matching.expect("it was checked above")
    }

    /// Proposes the first topology, on the node that bootstraps the cluster. Repeating it has no effect.
    pub(crate) fn bootstrap(&self, first: &Topology, term: u64) {
        let mut payload = vec![first.format(), BOOTSTRAP];
        payload.extend_from_slice(&first.encode());
        if let Some(group) = self.group.get() {
            group.propose(payload.into(), MetaOwner(None), term);
        }
    }

    /// Proposes a change on behalf of another node, which learns the outcome by applying the log. Returns false if this
    /// node does not lead.
    pub(crate) fn propose_for_peer(&self, payload: Bytes) -> bool {
        let is_change = matches!(payload[..], [FIRST_FORMAT..=NEWEST_FORMAT, CHANGE, ..]);
        let (Some(group), true) = (self.group.get(), is_change && self.leads()) else { return false };
        let term = self.status.borrow().term;
        group.propose(payload, MetaOwner(None), term);
        true
    }

    /// Proposes topology changes to the current leader of the metadata group, and returns once they are applied on this
    /// node. Each element of `commands` is a list of changes that is applied atomically.
    ///
    /// # Errors
    /// [`Undecided`] if the changes are not applied in time. They may still be applied later.
    pub(crate) async fn change(
        &self,
        id: u64,
        commands: &[Vec<Change>],
        transport: &PeerTransport,
    ) -> Result<Vec<Decision>, Undecided> {
        let payload = Bytes::from(encode_change(id, commands));
        let timeout = CHANGE_TIMEOUT + extra_time_for(payload.len());
        let (sender, decided) = oneshot::channel();
        self.shared.waiting.lock().insert(id, sender);
        let proposing = async {
            loop {
                self.propose(payload.clone(), transport).await;
            }
        };
        let outcome = tokio::select! {
            biased;
            decided = decided => decided.map_err(|_| Undecided),
            () = proposing => unreachable!("the loop never returns"),
            () = tokio::time::sleep(timeout) => Err(Undecided),
        };
        self.shared.waiting.lock().remove(&id);
        outcome
    }

    /// Makes one attempt to propose `payload`, then sleeps to give it time to be applied.
    async fn propose(&self, payload: Bytes, transport: &PeerTransport) {
        let (leads, term, leader) = {
            let status = self.status.borrow();
            (status.leads(), status.term, status.leader.clone())
        };
        let again_after = AGAIN_AFTER + extra_time_for(payload.len());
        let accepted = match (leads, leader, self.group.get()) {
            (true, _, Some(group)) => {
                let (sender, refused) = oneshot::channel();
                group.propose(payload, MetaOwner(Some(sender)), term);
                // A dropped sender means that the proposal was not refused.
                tokio::time::timeout(again_after, refused).await.is_ok_and(|refused| refused.is_err())
            }
            (false, Some(leader), _) => {
                let request = Request::Change(self.identity.group, payload);
                let answer = ask(transport, &leader.address(), &request).await;
                matches!(answer, Some(Answer::Accepted(_)))
            }
            _ => false,
        };
        tokio::time::sleep(if accepted { again_after } else { RETRY_AFTER }).await;
    }

    /// Transfers leadership to the voter with the most up-to-date log, if this replica leads and there is another
    /// voter.
    pub(crate) async fn transfer_leadership_to_any(&self) {
        let (Some(group), status) = (self.group.get(), self.status()) else { return };
        if let Some(successor) = status.most_up_to_date(|_| true).filter(|_| status.leads()) {
            // If this fails, the others notice that nobody leads and elect a leader.
            drop(group.transfer_leader(successor).await);
        }
    }

    /// Stops the group on this node.
    pub(crate) async fn stop(&self) {
        if let Some(group) = self.group.get() {
            group.stop().await;
        }
    }
}

/// Encodes an entry with the changes of these commands.
pub(crate) fn encode_change(id: u64, commands: &[Vec<Change>]) -> Vec<u8> {
    let mut payload = vec![topology::batch_format(commands), CHANGE];
    payload.extend_from_slice(&id.to_be_bytes());
    payload.extend_from_slice(&topology::encode_batch(commands));
    payload
}

/// Decodes the commands of an entry that [`encode_change`] has encoded. Returns `None` for any other entry.
pub(crate) fn decode_change(payload: &[u8]) -> Option<Vec<Vec<Change>>> {
    let [format, CHANGE, rest @ ..] = payload else { return None };
    let commands = topology::decode_batch(rest.get(size_of::<u64>()..)?).ok()?;
    (topology::batch_format(&commands) == *format).then_some(commands)
}

/// The [`ProposalOwner`] for this node's proposals to the metadata group. It signals a rejection at once, and ignores a
/// commit.
pub(crate) struct MetaOwner(Option<oneshot::Sender<()>>);

impl ProposalOwner for MetaOwner {
    fn committed(&mut self, _: LogId) {}

    fn rejected(mut self, _: Rejection) {
        if let Some(sender) = self.0.take() {
            let _ = sender.send(());
        }
    }
}

/// The state machine of the metadata group.
pub(crate) struct MetaMachine {
    shared: Arc<Shared>,
    state: MetaState,
}

#[derive(Default)]
struct MetaState {
    topology: Option<Topology>,
    /// The ids of the most recently applied changes, oldest first.
    applied_ids: VecDeque<u64>,
}

impl MetaState {
    /// Applies an entry. Returns the decision on the entry's change; `None` if the entry has no change, or the change
    /// was applied before.
    fn apply(&mut self, payload: &[u8]) -> Result<Option<(u64, Vec<Decision>)>, &'static str> {
        match payload {
            [FIRST_FORMAT..=NEWEST_FORMAT, BOOTSTRAP, first @ ..] => {
                if self.topology.is_none() {
                    self.topology = Some(Topology::decode(first).map_err(|_| "a topology that cannot be read")?);
                }
                Ok(None)
            }
            [FIRST_FORMAT..=NEWEST_FORMAT, CHANGE, rest @ ..] => {
                let (id, batch) = rest.split_first_chunk().ok_or("a change that is cut off")?;
                let id = u64::from_be_bytes(*id);
                let commands = topology::decode_batch(batch).map_err(|_| "a change that cannot be read")?;
                // A change before the first topology is ignored.
                let Some(topology) = self.topology.as_mut().filter(|_| !self.applied_ids.contains(&id)) else {
                    return Ok(None);
                };
                if self.applied_ids.len() == APPLIED_IDS_MAX {
                    self.applied_ids.pop_front();
                }
                self.applied_ids.push_back(id);
                Ok(Some((id, topology.apply_batch(&commands))))
            }
            [FIRST_FORMAT..=NEWEST_FORMAT, ..] => Err("an entry of an unknown kind"),
            _ => Err("an entry of a newer version: start a newer cairn-server"),
        }
    }

    fn encode(&self) -> Bytes {
        let count = u32::try_from(self.applied_ids.len()).expect("they are bounded");
        let mut out = count.to_be_bytes().to_vec();
        self.applied_ids.iter().for_each(|id| out.extend_from_slice(&id.to_be_bytes()));
        if let Some(topology) = &self.topology {
            out.extend_from_slice(&topology.encode());
        }
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (count, rest) = bytes.split_first_chunk()?;
        bytes = rest;
        let mut applied_ids = VecDeque::new();
        for _ in 0..u32::from_be_bytes(*count) {
            let (id, rest) = bytes.split_first_chunk()?;
            applied_ids.push_back(u64::from_be_bytes(*id));
            bytes = rest;
        }
        let topology = if bytes.is_empty() { None } else { Some(Topology::decode(bytes).ok()?) };
        Some(Self { topology, applied_ids })
    }
}

/// Reads the topology from the stored log of a metadata group that is not open yet. Returns `None` if there is no
/// topology or the log cannot be read. Opening the group reports a read error later.
pub(crate) async fn stored_topology<L: LogStore>(store: &L, group: GroupId) -> Option<Topology> {
    let mut state = MetaState::default();
    let mut next = 0;
    if let Some((meta, mut snapshot)) = store.newest_snapshot(group).ok()? {
        let mut bytes = Vec::new();
        while let Some(chunk) = snapshot.read().await.ok()? {
            bytes.extend_from_slice(&chunk);
        }
        (state, next) = (MetaState::decode(&bytes)?, meta.last.index + 1);
    }
    let end = store.load(group).ok()?.committed.map_or(0, |id| id.index + 1);
    while next < end {
        let entries = store.read(group, next, end, CHUNK_BYTES).await.ok().filter(|entries| !entries.is_empty())?;
        next += entries.len() as u64;
        // Skip Raft's own entries, which do not start with a topology format byte.
        for entry in entries.iter().filter(|entry| matches!(entry.bytes.first(), Some(FIRST_FORMAT..=NEWEST_FORMAT))) {
            state.apply(&entry.bytes).ok()?;
        }
    }
    state.topology
}

impl MetaMachine {
    /// Publishes the new topology to the node, then answers the callers that wait for a change.
    fn publish(&self, decisions: Vec<(u64, Vec<Decision>)>) {
        let generation = self.state.topology.as_ref().map_or(0, |known| known.generation(topology::Group::Meta));
        if generation < self.shared.generation_min {
            return;
        }
        self.shared.topology.send_replace(self.state.topology.clone().map(Arc::new));
        self.shared.changed.notify_one();
        let mut waiting = self.shared.waiting.lock();
        for (id, decision) in decisions {
            if let Some(sender) = waiting.remove(&id) {
                let _ = sender.send(decision);
            }
        }
    }
}

impl raft::StateMachine for MetaMachine {
    type Owner = MetaOwner;
    type Frozen = FrozenMeta;

    async fn apply(&mut self, entries: Vec<CommittedEntry<MetaOwner>>) {
        let mut decisions = Vec::new();
        let mut is_new = false;
        for entry in entries {
            let Some(payload) = entry.payload else { continue };
            let decided = self.state.apply(&payload);
            // An unreadable entry stops the process, because a replica must not guess what the entry does.
            decisions.extend(decided.unwrap_or_else(|why| panic!("entry {} of the meta group: {why}", entry.id)));
            is_new = true;
        }
        if is_new {
            self.publish(decisions);
        }
    }

    async fn freeze(&mut self) -> FrozenMeta {
        FrozenMeta(self.state.encode())
    }

    async fn install<R: SnapshotReader>(&mut self, _: LogId, mut chunks: R) -> io::Result<()> {
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.read().await? {
            bytes.extend_from_slice(&chunk);
        }
        let unreadable = || io::Error::new(io::ErrorKind::InvalidData, "a snapshot of the meta group cannot be read");
        self.state = MetaState::decode(&bytes).ok_or_else(unreadable)?;
        self.publish(Vec::new());
        Ok(())
    }
}

/// A snapshot of the metadata group's state, encoded and handed out in chunks.
pub(crate) struct FrozenMeta(Bytes);

impl raft::Frozen for FrozenMeta {
    fn poll_chunk(&mut self, _: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        let length = self.0.len().min(CHUNK_BYTES);
        Poll::Ready(Ok((length > 0).then(|| self.0.split_to(length))))
    }
}

#[cfg(test)]
mod tests;
