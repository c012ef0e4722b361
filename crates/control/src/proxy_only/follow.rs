//! Runs a proxy-only node: polls members for routes and users, and applies their reports.
//!
//! The node starts with the addresses of `proxy-for`, its **seeds**. The first report names the cluster and lists its
//! members. The node then serves clients, and polls the members. It never gives up: a name may resolve later, and an
//! operator may correct the secret.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::PEER_PORT_OFFSET;
use platform::tasks;
use raft::{Class, PeerAddress, Transport, TransportError};

use crate::control_plane::ControlPlane;
use crate::peer::addresses::{PeerTransport, any_node_at};
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ANSWER_WITHIN;
use crate::propagation::users_lease;
use crate::proxy_only::messages::{POLL_WAIT, PROXY_LEASE, Report, Watch, Watched};
use crate::proxy_only::pubsub::{self, Fetchers};
use crate::proxy_only::sources::{POLLERS, Source, Sources};
use crate::proxy_only::upstream::Upstream;
use raft::Clock as _;

/// The pause before a poller asks another node.
const PAUSE: Duration = Duration::from_millis(200);
/// The most addresses whose last problem is remembered, so that the log shows it only once.
const LOGGED_MAX: usize = 1024;

const TOO_OLD: &str = "it runs an older release that does not know proxy-only nodes: upgrade the members first";
const UNREADABLE: &str = "its answer cannot be read, so it may run a newer release: upgrade this proxy";

/// Why a poller stops asking a node.
enum Ended {
    /// The node has answered, but another one is a better source.
    MovesOn,
    /// The node cannot be reached, for this reason.
    Unreachable(String),
    /// The node cannot serve this proxy, for this reason.
    Unusable(String),
}

/// What the pollers share.
struct Follower {
    node: Arc<ControlPlane>,
    upstream: Arc<Upstream>,
    transport: PeerTransport,
    sources: RefCell<Sources>,
    fetchers: RefCell<Fetchers>,
    /// The last problem that was logged for each address.
    logged: RefCell<BTreeMap<String, String>>,
}

/// Starts the tasks of a proxy-only node.
pub(crate) fn start(node: &Arc<ControlPlane>, upstream: &Arc<Upstream>, transport: &PeerTransport) {
    let seed = |seed: &config::Member| any_node_at(&hostport::join(&seed.host, seed.port + PEER_PORT_OFFSET));
    let seeds = node.config.current().proxy_for.iter().map(seed).collect();
    let turn = node.random.next_u64() as u16;
    let follower = Rc::new(Follower {
        node: Arc::clone(node),
        upstream: Arc::clone(upstream),
        transport: transport.clone(),
        sources: RefCell::new(Sources::new(seeds, turn)),
        fetchers: RefCell::new(Fetchers::new(Arc::clone(node.broadcast()), transport.clone())),
        logged: RefCell::default(),
    });
    for poller in 0..POLLERS {
        tasks::spawn(Rc::clone(&follower).poll_forever(poller));
    }
    tasks::spawn(pubsub::relay(Arc::clone(node.broadcast()), Arc::clone(upstream), transport.clone(), turn));
}

impl Follower {
    async fn poll_forever(self: Rc<Self>, poller: usize) {
        loop {
            let table = self.upstream.table();
            let chosen = self.sources.borrow_mut().choose(poller, table.as_ref().map_or(&[], |table| &table.members));
            let Some(to) = chosen else {
                // The other pollers ask all members. Their reports replace this one's, which would become stale.
                tokio::time::sleep(PAUSE).await;
                if self.sources.borrow().has_report(poller) {
                    self.update(poller, None);
                }
                continue;
            };
            match self.poll(poller, &to).await {
                Ended::MovesOn if is_seed(&to) => continue,
                Ended::MovesOn => (),
                // The transport logs why a member cannot be reached.
                Ended::Unreachable(why) if !is_seed(&to) => self.fail(poller, &to, &why, false),
                Ended::Unreachable(why) => {
                    self.fail(poller, &to, &format!("no Cairn node accepts this proxy there: {why}"), true);
                }
                Ended::Unusable(why) => self.fail(poller, &to, &why, true),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Polls one node for as long as it is a good source.
    async fn poll(&self, poller: usize, to: &PeerAddress) -> Ended {
        let (mut seen, mut table, mut access) = (None, None, None);
        loop {
            let users_version = self.sources.borrow().users_version();
            let (cluster, modules_version) = (self.upstream.cluster(), self.upstream.modules.read().0);
            let asked_ns = self.node.clock.monotonic_ns();
            let report = match self.ask(to, Watch { cluster, seen, users_version, modules_version }).await {
                Ok(report) => report,
                Err(ended) => return ended,
            };
            // Seeds in different clusters may answer the first polls at the same time.
            if *self.upstream.cluster.get_or_init(|| report.cluster) != report.cluster {
                return Ended::Unusable(format!("it belongs to another cluster, {}", report.cluster));
            }
            if let Some(modules) = report.modules.filter(|(version, _)| *version > self.upstream.modules.read().0) {
                *self.upstream.modules.write() = modules;
            }
            let has_news = report.table.is_some() || report.access.is_some();
            (seen, table, access) = (Some(report.stamp), report.table.or(table), report.access.or(access));
            let Some((table, access)) = table.clone().zip(access.clone()) else {
                return Ended::Unusable(UNREADABLE.to_owned());
            };
            self.upstream.set_clock_ahead(self.node.clock_ahead_ms().unwrap_or(0));
            if has_news {
                self.logged.borrow_mut().remove(&to.address);
                self.node.config.adopt_shared_values(report.cluster.0, &access.shared_values);
                self.update(poller, Some(Source { node: report.node, table, access }));
            }
            if report.is_in_touch {
                users_lease::extend(&self.node, asked_ns, PROXY_LEASE);
                // The report was late, perhaps after a pause. Without a stamp, the next poll is answered at once.
                let age = Duration::from_nanos(self.node.clock.monotonic_ns() - asked_ns);
                seen = seen.filter(|_| age + POLL_WAIT < PROXY_LEASE);
            }
            let Some(known) = self.upstream.table() else { continue };
            let has_better = !report.is_in_touch && known.members.len() > POLLERS;
            if has_better || !known.members.contains(to) {
                return Ended::MovesOn;
            }
        }
    }

    async fn ask(&self, to: &PeerAddress, watch: Watch) -> Result<Report, Ended> {
        let request = Request::Watch(watch.encode()).encode();
        let answer = match self.transport.request(to, Class::Control, request.into(), POLL_WAIT + ANSWER_WITHIN).await {
            Ok(answer) => Answer::decode(&answer),
            Err(TransportError::Unreachable(why)) => return Err(Ended::Unreachable(why)),
            Err(TransportError::Lost) => return Err(Ended::Unreachable("it does not answer".to_owned())),
        };
        report_in(answer)
    }

    /// Records why a poll has failed, and drops the poller's report.
    fn fail(&self, poller: usize, to: &PeerAddress, why: &str, is_logged: bool) {
        let problem = match is_seed(to) {
            true => format!("cannot use {} (the port in proxy-for + {PEER_PORT_OFFSET}): {why}", to.address),
            false => format!("cannot use the member at {}: {why}", to.address),
        };
        let mut logged = self.logged.borrow_mut();
        if logged.len() >= LOGGED_MAX {
            logged.clear();
        }
        if is_logged && logged.insert(to.address.clone(), problem.clone()).is_none_or(|last| last != problem) {
            tracing::warn!("{problem}");
        }
        drop(logged);
        *self.upstream.problem.lock() = Some(problem);
        self.update(poller, None);
    }

    /// Replaces a poller's report, and applies what follows from all reports.
    fn update(&self, poller: usize, source: Option<Source>) {
        let mut sources = self.sources.borrow_mut();
        sources.set(poller, source);
        if let Some(access) = sources.adopt_access() {
            self.node.config.adopt_member_settings(access.database_count.into(), &access.member_settings);
            self.node.config.adopt_member_users(access.users.clone());
        }
        let (count, cluster) = (sources.count(), self.upstream.cluster());
        let count_before = self.upstream.source_count.swap(count, Ordering::Relaxed);
        let Some((table, cluster)) = sources.table().zip(cluster) else {
            if count_before > 0 {
                tracing::warn!("no member of the cluster answers: the routes and the users may become stale");
            }
            return;
        };
        if count_before == 0 {
            tracing::info!("connected to the cluster {cluster}, which has {} members", table.members.len());
        }
        self.transport.addresses().follow_list(&table.members);
        self.fetchers.borrow_mut().follow(cluster, &table.members);
        self.upstream.set_table(table);
        // Serve clients only AFTER the users apply.
        if !self.node.is_loaded() {
            self.node.config.record_catch_up();
            self.node.process.lifecycle.set_loaded();
        }
    }
}

/// The report in the answer to a poll, or the reason why the node cannot serve this proxy.
fn report_in(answer: Option<Answer>) -> Result<Report, Ended> {
    let watched = match answer {
        Some(Answer::Report(bytes)) => Watched::decode(&bytes),
        Some(Answer::Refused(_)) => return Err(Ended::Unusable(TOO_OLD.to_owned())),
        _ => None,
    };
    match watched {
        Some(Watched::Report(report)) => Ok(report),
        Some(Watched::Declined(why)) => Err(Ended::Unusable(why)),
        None => Err(Ended::Unusable(UNREADABLE.to_owned())),
    }
}

fn is_seed(to: &PeerAddress) -> bool {
    *to == any_node_at(&to.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_refuses_the_poll_is_too_old() {
        let refusal = Answer::Refused("unknown request".to_owned());
        assert!(matches!(report_in(Some(refusal)), Err(Ended::Unusable(why)) if why == TOO_OLD));
        assert!(matches!(report_in(None), Err(Ended::Unusable(why)) if why == UNREADABLE));
    }
}
