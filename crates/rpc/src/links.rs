//! All links of a node, which together implement [`raft::Transport`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{Class, NodeId, PeerAddress, PeerLink, Pieces, Traffic, Transport, TransportError};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::clocks::{ClockOffset, Clocks};
use crate::config::RpcConfig;
use crate::dial;
use crate::handshake::{PeerIdentity, fingerprint};
use crate::link::{Answer, Link, RequestRejected};
use crate::notices::RefusalLog;
use crate::tasks::spawn_link;
use crate::traffic::class_index;

/// The connections of one node to its peers. The first request to a peer in a message class opens a connection (a link)
/// for that class. Cheap to clone; dropping the last clone closes all links.
#[derive(Clone)]
pub struct PeerLinks {
    shared: Arc<Shared>,
}

struct Shared {
    context: Arc<Context>,
    runtime: Handle,
    links: Mutex<Links>,
}

/// The state that the dialing and the listening side share.
pub(crate) struct Context {
    pub(crate) config: Arc<RpcConfig>,
    pub(crate) clocks: Clocks,
    pub(crate) notices: RefusalLog,
    /// The incoming connections of authenticated peers, by sequence number. Each value is the peer and the time
    /// when it connected, in ms since 1970.
    pub(crate) admitted: Mutex<BTreeMap<u64, (PeerIdentity, u64)>>,
}

impl Context {
    /// Records the wall clock that a message from `node` carried, as a clock offset sample. Only messages of
    /// [`Class::Control`] are used, because queueing delays the others.
    pub(crate) fn heard(&self, node: NodeId, class: Class, wall_ms: u64) {
        if class == Class::Control {
            self.clocks.sample(node, wall_ms, (self.config.wall_ms)());
        }
    }
}

#[derive(Default)]
struct Links {
    /// True after the links were closed; no new link may be opened.
    closed: bool,
    /// The links to each peer, indexed by [`class_index`].
    open: BTreeMap<PeerAddress, [Option<LinkTask>; 5]>,
}

/// A link and its task.
struct LinkTask {
    link: Arc<Link>,
    task: JoinHandle<()>,
}

impl PeerLinks {
    /// Creates the links. Their tasks run on the current runtime, so call this on the raft thread. Requests may come
    /// from any thread.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn new(config: RpcConfig) -> Self {
        let context = Context {
            config: Arc::new(config),
            clocks: Clocks::new(),
            notices: RefusalLog::default(),
            admitted: Mutex::default(),
        };
        let shared =
            Shared { context: Arc::new(context), runtime: Handle::current(), links: Mutex::new(Links::default()) };
        Self { shared: Arc::new(shared) }
    }

    /// How far the wall clocks of the peers that were heard from recently differ from this node's.
    pub fn clock_offsets(&self) -> Vec<ClockOffset> {
        self.shared.context.clocks.offsets()
    }

    /// Refuses new requests, waits up to `grace` for the answers to earlier ones, and closes all links.
    pub async fn close(&self, grace: Duration) {
        let mut closing = self.shared.close();
        let all = async {
            for owned in &mut closing {
                // An error means that the task panicked, so it has exited too.
                let _ = (&mut owned.task).await;
            }
        };
        if tokio::time::timeout(grace, all).await.is_err() {
            closing.iter().for_each(LinkTask::end);
        }
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.shared.context
    }

    /// Makes the broken links to a node reconnect at once. Called when that node has connected to this one, which shows
    /// that it is reachable.
    pub(crate) fn retry_now(&self, node: NodeId) {
        let links = self.shared.links.lock();
        let to_node = links.open.iter().filter(|(to, _)| to.node == node);
        to_node.flat_map(|(_, classes)| classes).flatten().for_each(|owned| owned.link.retry_now());
    }

    fn send(&self, to: &PeerAddress, class: Class, message: &Pieces, timeout: Duration) -> Result<Answer, String> {
        // Try twice, because the first link may just have closed as idle. A new link cannot be idle yet.
        for _ in 0..2 {
            let link = self.shared.link(to, class)?;
            match link.request(message.clone(), timeout) {
                Ok(answer) => return Ok(answer),
                Err(RequestRejected::Unreachable(why)) => return Err(why),
                Err(RequestRejected::Ended) => {}
            }
        }
        Err("the link is closing".to_owned())
    }
}

impl Transport for PeerLinks {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, TransportError>> + Send + use<> {
        let sent = self.send(to, class, &message, timeout);
        async move {
            match sent {
                // A link answers or fails each request that it accepted. So the answer's channel closes without a
                // result only if the runtime shuts down.
                Ok(answer) => answer.await.unwrap_or(Err(TransportError::Lost)),
                Err(why) => Err(TransportError::Unreachable(why)),
            }
        }
    }

    fn clock_offsets_ms(&self) -> Vec<i64> {
        self.clock_offsets().into_iter().map(|offset| offset.offset_ms).collect()
    }

    fn links(&self) -> Option<Vec<PeerLink>> {
        let outgoing: Vec<Arc<Link>> = {
            let links = self.shared.links.lock();
            links.open.values().flatten().flatten().map(|owned| Arc::clone(&owned.link)).collect()
        };
        let mut all: Vec<PeerLink> = outgoing.iter().filter_map(|link| link.peer_link()).collect();
        let admitted = self.context().admitted.lock();
        let secret = self.context().config.access.rules().secrets.first().map(|secret| fingerprint(secret));
        let incoming = |(peer, since_ms): &(PeerIdentity, u64)| PeerLink {
            node: peer.node,
            is_outgoing: false,
            since_ms: *since_ms,
            queued_bytes: 0,
            is_irreplaceable: false,
            has_old_secret: Some(peer.secret) != secret,
            needs_encryption: false,
        };
        all.extend(admitted.values().map(incoming).filter(|link| !link.node.is_proxy_only() || link.has_old_secret));
        Some(all)
    }

    fn traffic(&self) -> (Traffic, Traffic) {
        self.context().config.counters.read()
    }

    fn rename(&self, node: NodeId) {
        self.context().config.rename(node);
        // Close the links AFTER the new id is set, so that the next connections authenticate with the new id.
        let open = std::mem::take(&mut self.shared.links.lock().open);
        open.into_values().flatten().flatten().for_each(|owned| owned.end());
    }
}

impl Shared {
    /// Returns the link to a peer for one message class, and opens it if there is none.
    fn link(&self, to: &PeerAddress, class: Class) -> Result<Arc<Link>, String> {
        let mut links = self.links.lock();
        if let Some(Some(owned)) = links.open.get(to).map(|classes| &classes[class_index(class)])
            && !owned.link.has_ended()
        {
            return Ok(Arc::clone(&owned.link));
        }
        if links.closed {
            return Err("the links are closed".to_owned());
        }
        let (config, known) = (&self.context.config, links.open.contains_key(to));
        if !known && links.open.len() >= config.limits.peers_max {
            links.open.retain(|_, classes| classes.iter().flatten().any(|owned| !owned.link.has_ended()));
            if links.open.len() >= config.limits.peers_max {
                return Err("too many peers".to_owned());
            }
        }
        let link = Arc::new(Link::new(to.clone(), class, &config.limits));
        let task = spawn_link(&self.runtime, dial::drive(Arc::clone(&link), Arc::clone(&self.context)));
        let owned = LinkTask { link: Arc::clone(&link), task };
        links.open.entry(to.clone()).or_default()[class_index(class)] = Some(owned);
        Ok(link)
    }

    fn close(&self) -> Vec<LinkTask> {
        let mut links = self.links.lock();
        links.closed = true;
        let closing: Vec<_> = std::mem::take(&mut links.open).into_values().flatten().flatten().collect();
        closing.iter().for_each(|owned| owned.link.close());
        closing
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.close().iter().for_each(LinkTask::end);
    }
}

impl LinkTask {
    fn end(&self) {
        self.link.end();
        self.task.abort();
    }
}
