//! The backend connections of a proxy client: one for each shard that the client has used so far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shard::TransactionId;
use topology::{NodeId, ShardId};

use crate::message::Request;
use crate::node::ProxyNode;
use crate::spanning_scripts::SpanningScripts;
use crate::watch::Watch;

/// How long the request that ends a backend connection may take to reach the backend's node. If the request is lost,
/// the backend drops the connection once it has been idle for too long.
const END_WITHIN: Duration = Duration::from_secs(5);

/// The backend connections of one proxy client, and its WATCH. Dropping this value ends all the connections.
pub struct BackendLinks {
    node: Arc<ProxyNode>,
    /// The id of the client.
    pub(crate) client: u64,
    /// The shards that the client has used, each with its connection unless that has ended.
    used: BTreeMap<ShardId, Option<BackendLink>>,
    /// The connections to followers, which exist beside those to the leaders.
    followers: Option<Box<Self>>,
    /// For each shard: the last group in which the client has written there, since its last WAIT.
    pub(crate) group_commits: BTreeMap<ShardId, TransactionId>,
    /// The client's WATCH.
    pub watch: Option<Watch>,
    /// Its scripts that have needed several shards.
    pub spanning_scripts: SpanningScripts,
}

/// The proxy's handle of a backend connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BackendLink {
    /// The node that has the backend connection.
    pub(crate) node: NodeId,
    pub(crate) number: u64,
}

impl BackendLinks {
    /// Creates the set for a client. No connection is opened yet.
    pub fn new(node: &Arc<ProxyNode>, client: u64) -> Self {
        let (used, spanning_scripts) = (BTreeMap::new(), SpanningScripts::default());
        Self {
            node: Arc::clone(node),
            client,
            used,
            followers: None,
            group_commits: BTreeMap::new(),
            watch: None,
            spanning_scripts,
        }
    }

    /// Creates a second set of connections for the same client.
    pub(crate) fn sibling(&self) -> Self {
        Self::new(&self.node, self.client)
    }

    /// The client's connections to followers, or else those to leaders.
    pub(crate) fn to(&mut self, followers: bool) -> &mut Self {
        if !followers {
            return self;
        }
        let (node, client) = (&self.node, self.client);
        self.followers.get_or_insert_with(|| Box::new(Self::new(node, client)))
    }

    /// The backend connection for `shard`, if there is one on `node`.
    pub(crate) fn existing(&self, shard: ShardId, node: NodeId) -> Option<BackendLink> {
        self.used.get(&shard).copied().flatten().filter(|link| link.node == node)
    }

    /// Returns the handle of the backend connection for `shard`, whose leader is on `node`, and creates one if needed.
    /// The backend opens a new connection only when its first commands arrive.
    pub(crate) fn link(&mut self, shard: ShardId, node: NodeId) -> BackendLink {
        if let Some(link) = self.existing(shard, node) {
            return link;
        }
        self.end(shard);
        // The backend derives the I/O thread from the connection number. Choose a number that selects the client's own
        // thread, so that no thread has to wake another if the backend is on this node.
        let (drawn, threads) = (self.node.control.random.next_u64(), self.node.io_thread_count as u64);
        let link = BackendLink { node, number: (drawn - drawn % threads).wrapping_add(self.client % threads) };
        self.used.insert(shard, Some(link));
        self.node.clients.record_link(link.number, Some(self.client));
        link
    }

    /// Whether the client has sent commands to this shard.
    pub fn has_used(&self, shard: ShardId) -> bool {
        self.used.contains_key(&shard)
    }

    /// Records the transaction and the shards of a group in which the client was a member.
    pub(crate) fn record_group_commit(&mut self, written: Option<&(TransactionId, Vec<ShardId>)>) {
        let Some((id, shards)) = written else { return };
        for &shard in shards {
            self.used.entry(shard).or_default();
            self.group_commits.insert(shard, *id);
        }
    }

    /// Ends the connection for a shard, if there is one.
    pub(crate) fn end(&mut self, shard: ShardId) {
        if let Some(BackendLink { node, number }) = self.used.get_mut(&shard).and_then(Option::take) {
            self.node.clients.record_link(number, None);
            drop(control::send_to_backend(&self.node.control, node, Request::End { number }.encode(), END_WITHIN));
            if let Some(watch) = self.watch.as_mut().filter(|watch| watch.bound == Some(shard)) {
                watch.is_lost = true;
            }
        }
    }

    /// Forgets the watched keys, for UNWATCH and the commands that imply it.
    pub fn forget_watch(&mut self) {
        if let Some(watch) = self.watch.take() {
            self.unbind(&watch);
        }
    }

    /// Ends the backend connection that keeps the keys of a WATCH, if there is one.
    pub fn unbind(&mut self, watch: &Watch) {
        watch.bound.into_iter().for_each(|shard| self.end(shard));
    }
}

impl Drop for BackendLinks {
    fn drop(&mut self) {
        while let Some(shard) = self.used.keys().next().copied() {
            self.end(shard);
            self.used.remove(&shard);
        }
    }
}
