//! The simulated network between hosts: latency, lost messages, and cuts in one or both directions.
//!
//! A request waits in a queue that is ordered by arrival time, and then enters the inbox of the receiving host. That
//! host's raft thread passes it to `PeerService::serve`. The answer returns to the caller through a queue too.
//!
//! Messages of one class from one host to another arrive in the order in which they were sent, or not at all. A message
//! still arrives if its sender loses power after sending it. A restarted host receives no answers to the requests of
//! its previous incarnation. The one exception to the order is [`ProxyFault::DelayRequests`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node::Peers;
use parking_lot::Mutex;
use raft::{Class, Clock, GroupId, NodeId, PeerAddress, PeerService, Pieces, Transport, TransportError};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{Notify, oneshot};
use tokio::time::{self, Instant};

use crate::clock::SimClock;
use crate::host::{CLIENT_PORT, ip};
use crate::tasks;
use crate::trace::{Topic, Trace};

/// The most messages in flight in the whole network. Exceeding it means that some queue of a node is unbounded.
const IN_FLIGHT_MAX: usize = 100_000;

/// A connection that has lost a message is reported as broken after this time. If the network is cut, it takes up to
/// twice as long. This models a keepalive that each side expects from the other every second.
const BROKEN_AFTER: Duration = Duration::from_secs(1);

/// The network's latency and loss rate while no fault is injected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Links {
    /// The longest latency in one direction; the shortest is 1 ms.
    pub(crate) latency_ms_max: u64,
    /// How many of a million messages are lost.
    pub(crate) lost_ppm: u32,
}

/// A fault that hits only the messages between proxies and their backends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProxyFault {
    LoseRequests,
    /// Requests arrive and run, but their answers are lost.
    LoseAnswers,
    /// The sender sees its connection break, but the request still arrives this many ms later. Requests on a new
    /// connection overtake it.
    DelayRequests(u64),
}

/// The simulated network of one run. Clones share it.
#[derive(Clone)]
pub(crate) struct Net(Arc<Shared>);

struct Shared {
    inner: Mutex<Inner>,
    queued: Notify,
    trace: Trace,
}

struct Inner {
    random: SmallRng,
    links: Links,
    /// The peer address of each host.
    addresses: Vec<String>,
    /// The directions that are cut: from, to.
    cut: BTreeSet<(usize, usize)>,
    /// Raft groups whose messages are dropped: only those to the given host, or all of them for `None`.
    silenced: Vec<(GroupId, Option<usize>)>,
    /// The faults of the proxy's messages: the host that sends or receives them, the fault, and when it ends.
    proxy_faults: Vec<(usize, ProxyFault, Instant)>,
    /// For each host, how many of the proxy's messages from or to it were lost or delayed.
    lost_proxy_messages: Vec<u64>,
    /// The clock of each host that was ever on.
    clocks: BTreeMap<usize, SimClock>,
    /// The inbox of each host; `None` while the host is off.
    inboxes: Vec<Option<Arc<Inbox>>>,
    /// The current incarnation of each host. Messages of earlier incarnations are ignored.
    incarnations: Vec<u64>,
    in_flight: BTreeMap<(Instant, u64), Message>,
    sent: u64,
    sent_bytes: usize,
    last_arrival: BTreeMap<(usize, usize, Class), Instant>,
}

enum Message {
    Request { from: usize, to: usize, arrived: ArrivedRequest },
    Answer { from: usize, to: usize, class: Class, answer: Bytes, reply_to: oneshot::Sender<Bytes> },
}

/// A request that has arrived.
pub(crate) struct ArrivedRequest {
    from: usize,
    node: NodeId,
    class: Class,
    message: Bytes,
    reply_to: oneshot::Sender<Bytes>,
}

/// The requests that have arrived at a host and were not served yet.
#[derive(Default)]
pub(crate) struct Inbox {
    queue: Mutex<VecDeque<ArrivedRequest>>,
    filled: Notify,
}

/// The peer address of a host.
fn peer_address(host: usize) -> String {
    format!("{}:{}", ip(host), CLIENT_PORT + 10_000)
}

impl Net {
    /// Creates the network for `hosts` hosts, which are all off.
    pub(crate) fn new(hosts: usize, seed: u64, links: Links, trace: Trace) -> Self {
        let inner = Inner {
            random: SmallRng::seed_from_u64(seed),
            links,
            addresses: (0..hosts).map(peer_address).collect(),
            cut: BTreeSet::new(),
            silenced: Vec::new(),
            proxy_faults: Vec::new(),
            lost_proxy_messages: vec![0; hosts],
            clocks: BTreeMap::new(),
            inboxes: vec![None; hosts],
            incarnations: vec![0; hosts],
            in_flight: BTreeMap::new(),
            sent: 0,
            sent_bytes: 0,
            last_arrival: BTreeMap::new(),
        };
        Self(Arc::new(Shared { inner: Mutex::new(inner), queued: Notify::new(), trace }))
    }

    /// Connects a host that starts. Returns the transport for this incarnation, and the host's inbox.
    pub(crate) fn up(&self, host: usize, node: NodeId, clock: SimClock) -> (SimTransport, Arc<Inbox>) {
        let inbox = Arc::new(Inbox::default());
        let mut inner = self.0.inner.lock();
        inner.incarnations[host] += 1;
        inner.clocks.insert(host, clock);
        inner.inboxes[host] = Some(Arc::clone(&inbox));
        (SimTransport { net: self.clone(), host, node, incarnation: inner.incarnations[host] }, inbox)
    }

    /// Disconnects a host: no message leaves it or arrives any more.
    pub(crate) fn down(&self, host: usize) {
        let mut inner = self.0.inner.lock();
        inner.incarnations[host] += 1;
        inner.inboxes[host] = None;
    }

    /// Cuts the direction from one host to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        self.0.inner.lock().cut.insert((from, to));
    }

    /// Repairs the direction from one host to another.
    pub(crate) fn repair(&self, from: usize, to: usize) {
        self.0.inner.lock().cut.remove(&(from, to));
    }

    /// Whether the direction from one host to another is cut.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.0.inner.lock().cut.contains(&(from, to))
    }

    /// Starts to drop the messages of a Raft group: only those to host `at`, or all of them for `None`.
    pub(crate) fn silence(&self, group: GroupId, at: Option<usize>) {
        self.0.inner.lock().silenced.push((group, at));
    }

    /// Delivers the messages of all groups again.
    pub(crate) fn end_silence(&self) {
        self.0.inner.lock().silenced.clear();
    }

    /// Lets a fault hit the proxy's messages from and to a host, for this time.
    pub(crate) fn disturb_proxy(&self, host: usize, fault: ProxyFault, length: Duration) {
        self.0.inner.lock().proxy_faults.push((host, fault, Instant::now() + length));
    }

    /// Whether a fault hits the proxy's messages from and to this host.
    pub(crate) fn disturbs_proxy(&self, host: usize) -> bool {
        self.0.inner.lock().proxy_faults.iter().any(|&(at, _, end)| at == host && Instant::now() < end)
    }

    /// How many of the proxy's messages from or to this host were lost or delayed so far.
    pub(crate) fn lost_proxy_messages(&self, host: usize) -> u64 {
        self.0.inner.lock().lost_proxy_messages[host]
    }

    /// Repairs all cuts, and delivers the messages of all Raft groups again.
    pub(crate) fn heal(&self) {
        let mut inner = self.0.inner.lock();
        inner.cut.clear();
        inner.proxy_faults.clear();
        inner.silenced.clear();
    }

    /// How many requests and answers were sent so far, and their bytes.
    pub(crate) fn traffic(&self) -> (u64, usize) {
        let inner = self.0.inner.lock();
        (inner.sent, inner.sent_bytes)
    }

    /// Turns off the random loss of messages.
    pub(crate) fn lose_nothing(&self) {
        self.0.inner.lock().links.lost_ppm = 0;
    }

    /// Delivers messages forever.
    pub(crate) async fn run(self) {
        loop {
            let next = self.0.inner.lock().in_flight.first_key_value().map(|(&(at, _), _)| at);
            match next {
                Some(at) if at <= Instant::now() => self.arrive(),
                Some(at) => tokio::select! {
                    biased;
                    () = time::sleep_until(at) => (),
                    () = self.0.queued.notified() => (),
                },
                None => self.0.queued.notified().await,
            }
        }
    }

    /// Delivers the next message.
    fn arrive(&self) {
        let mut inner = self.0.inner.lock();
        let Some((_, message)) = inner.in_flight.pop_first() else { return };
        let (from, to, class) = message.route();
        let proxy_fault = inner.proxy_fault(&message);
        let lost_ppm = inner.links.lost_ppm;
        let is_silenced = match &message {
            Message::Request { arrived, .. } => {
                let of = raft::group_of(&arrived.message);
                let is_meant =
                    |(group, at): &(GroupId, Option<usize>)| of == Some(*group) && at.is_none_or(|host| host == to);
                inner.silenced.iter().any(is_meant)
            }
            Message::Answer { .. } => false,
        };
        let is_cut = inner.cut.contains(&(from, to)) || is_silenced;
        let lost = is_cut || proxy_fault.is_some() || inner.random.random_range(0..1_000_000) < lost_ppm;
        if class == Class::Commands && (lost || inner.inboxes[to].is_none()) {
            [from, to].into_iter().for_each(|host| inner.lost_proxy_messages[host] += 1);
        }
        if let (Some(ProxyFault::DelayRequests(ms)), Message::Request { arrived, .. }) = (proxy_fault, &message) {
            // Nobody waits for the answer to the late copy.
            let late = ArrivedRequest { message: arrived.message.clone(), reply_to: oneshot::channel().0, ..*arrived };
            inner.enqueue(Instant::now() + Duration::from_millis(ms), Message::Request { from, to, arrived: late });
        }
        let inbox = inner.inboxes[to].clone();
        drop(inner);
        let fate = if lost { "lost" } else { "arrived" };
        match message {
            Message::Request { arrived, .. } => {
                self.0.trace.record(Topic::Net, from * 10 + to, fate, &arrived.message);
                if let Some(inbox) = inbox.filter(|_| !lost) {
                    inbox.queue.lock().push_back(arrived);
                    inbox.filled.notify_one();
                }
            }
            Message::Answer { answer, reply_to, .. } => {
                self.0.trace.record(Topic::Net, from * 10 + to, fate, &answer);
                if !lost {
                    // The caller may not be waiting any more.
                    let _ = reply_to.send(answer);
                }
            }
        }
    }

    fn send(&self, from: usize, to: usize, class: Option<Class>, message: Message) {
        let mut inner = self.0.inner.lock();
        assert!(inner.in_flight.len() < IN_FLIGHT_MAX, "messages without end: a queue of the node has no bound");
        let latency_ms_max = inner.links.latency_ms_max;
        let latency_ms = inner.random.random_range(1..=latency_ms_max);
        let mut at = Instant::now() + Duration::from_millis(latency_ms);
        if let Some(class) = class {
            let last = inner.last_arrival.entry((from, to, class)).or_insert(at);
            at = at.max(*last);
            *last = at;
        }
        inner.enqueue(at, message);
        drop(inner);
        self.0.queued.notify_one();
    }
}

impl Inner {
    fn enqueue(&mut self, at: Instant, message: Message) {
        self.sent += 1;
        self.sent_bytes += match &message {
            Message::Request { arrived, .. } => arrived.message.len(),
            Message::Answer { answer, .. } => answer.len(),
        };
        self.in_flight.insert((at, self.sent), message);
    }

    /// The fault of the proxy's links that hits this message now, if any.
    fn proxy_fault(&self, message: &Message) -> Option<ProxyFault> {
        let (from, to, class) = message.route();
        let is_answer = matches!(message, Message::Answer { .. });
        let hits = |&&(host, fault, end): &&(usize, ProxyFault, Instant)| {
            (host == from || host == to) && Instant::now() < end && is_answer == (fault == ProxyFault::LoseAnswers)
        };
        self.proxy_faults.iter().find(hits).filter(|_| class == Class::Commands).map(|&(_, fault, _)| fault)
    }
}

impl Message {
    /// The sender, the receiver and the class.
    fn route(&self) -> (usize, usize, Class) {
        match *self {
            Self::Request { from, to, arrived: ArrivedRequest { class, .. } }
            | Self::Answer { from, to, class, .. } => (from, to, class),
        }
    }
}

impl Inbox {
    /// Passes the requests that arrive at `host` to its node, in order. Runs on the node's raft thread.
    pub(crate) async fn serve(self: Arc<Self>, host: usize, net: Net, peers: Peers) {
        let incarnation = net.0.inner.lock().incarnations[host];
        loop {
            self.filled.notified().await;
            loop {
                let Some(ArrivedRequest { from, node, class, message, reply_to }) = self.queue.lock().pop_front()
                else {
                    break;
                };
                let (net, peers) = (net.clone(), peers.clone());
                // The tasks of a `LocalSet` start in the order in which they were spawned, so the requests are queued
                // in order.
                tasks::spawn(async move {
                    let answer = peers.serve(node, class, message).await;
                    if net.0.inner.lock().incarnations[host] == incarnation {
                        net.send(host, from, None, Message::Answer { from: host, to: from, class, answer, reply_to });
                    }
                });
            }
        }
    }
}

/// The transport of one incarnation of a host.
#[derive(Clone)]
pub(crate) struct SimTransport {
    net: Net,
    host: usize,
    node: NodeId,
    incarnation: u64,
}

impl Transport for SimTransport {
    fn request(
        &self,
        to: &PeerAddress,
        class: Class,
        message: Pieces,
        deadline: Duration,
    ) -> impl Future<Output = Result<Bytes, TransportError>> + Send + use<> {
        let (reply_to, answer) = oneshot::channel();
        let from = self.host;
        let reached = {
            let inner = self.net.0.inner.lock();
            let to = inner.addresses.iter().position(|address| *address == to.address);
            to.filter(|&to| inner.incarnations[from] == self.incarnation && inner.inboxes[to].is_some())
        };
        if let Some(to) = reached {
            let message = message.into_bytes();
            let arrived = ArrivedRequest { from, node: self.node, class, message, reply_to };
            self.net.send(from, to, Some(class), Message::Request { from, to, arrived });
        }
        async move {
            if reached.is_none() {
                return Err(TransportError::Unreachable("connection refused".to_owned()));
            }
            let answered = async {
                let answer = answer.await;
                if answer.is_err() {
                    time::sleep(BROKEN_AFTER).await;
                }
                answer.map_err(|_| TransportError::Lost)
            };
            time::timeout(deadline, answered).await.unwrap_or(Err(TransportError::Lost))
        }
    }

    /// The clock offsets of the hosts that are on and whose messages arrive here.
    fn clock_offsets_ms(&self) -> Vec<i64> {
        let inner = self.net.0.inner.lock();
        let is_heard = |other: &usize| {
            *other != self.host && inner.inboxes[*other].is_some() && !inner.cut.contains(&(*other, self.host))
        };
        let wall_ms = |host: usize| i64::try_from(inner.clocks[&host].wall_ms()).expect("a run is short");
        let heard = (0..inner.inboxes.len()).filter(is_heard);
        heard.map(|other| wall_ms(other) - wall_ms(self.host)).collect()
    }
}
