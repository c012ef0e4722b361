//! Answers the polls of proxy-only nodes, on a member.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use platform::tasks;
use raft::{GroupId, Member, NodeId, PeerAddress};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use topology::{Leader, ShardId};

use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::messages::Answer;
use crate::peer::network::PendingAnswer;
use crate::peer::queries::ask_read_index;
use crate::propagation::modules::versioned_modules;
use crate::propagation::read_barrier::topology_read_barrier;
use crate::proxy_only::messages::{Access, POLL_WAIT, PubSubRequest, RELAYED, Report, Stamp, Watch, Watched};
use crate::proxy_only::table::{RouteTable, ranges_of};
use crate::pubsub::requests::DECLINED;

/// How often the feed drops confirmed messages and expired leases.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

const STARTING: &str = "it is still starting";
const NOT_FORMED: &str = "its cluster is not formed yet";
const VOTE_ONLY: &str = "it only votes: name a server that has clients";
const NO_MAJORITY: &str = "it reaches no majority, so it cannot tell whether it has the newest users";
const TOO_MANY: &str = "it serves too many proxy-only nodes";
const UNREADABLE: &str = "it cannot read the request of this proxy: upgrade the members first";

/// How many proxy-only nodes get their routes and users from this node.
pub fn proxy_only_count(node: &ControlPlane) -> usize {
    node.network.downstream.users_versions(false).len()
}

/// The oldest version of the ACL users on this node and on the proxy-only nodes that poll it.
pub(crate) fn oldest_users_version(node: &ControlPlane) -> u64 {
    let of_proxies = node.network.downstream.users_versions(node.config.current().acl_strict);
    of_proxies.into_iter().fold(node.config.durable_users_version(), u64::min)
}

/// Answers a [`Watch`].
pub(crate) fn watch(node: Arc<ControlPlane>, proxy: NodeId, request: Bytes) -> PendingAnswer {
    Box::pin(async move {
        let reported = match Watch::decode(&request) {
            Some(watch) => report(&node, proxy, watch).await,
            None => Err(UNREADABLE.into()),
        };
        Answer::Report(reported.map_or_else(|why| Watched::Declined(why.to_string()), Watched::Report).encode())
            .encode()
    })
}

/// Waits until this node has news for the proxy, or for [`POLL_WAIT`]. An error says why the poll is declined.
async fn report(node: &ControlPlane, proxy: NodeId, watch: Watch) -> Result<Report, NotDone> {
    let cluster = check_cluster(node, watch.cluster)?;
    if watch.cluster.is_none() && !confirm_state(node).await {
        return Err(NO_MAJORITY.into());
    }
    let _poll = node.network.downstream.open_poll(proxy, &watch).ok_or(TOO_MANY)?;
    let (mut routes, mut access) = (node.watch_leaders(), node.network.downstream.access_changes.subscribe());
    let newer_modules = || Some(versioned_modules(node)).filter(|(version, _)| *version > watch.modules_version);
    if watch.seen == Some(stamp(node)) && newer_modules().is_none() {
        tokio::select! {
            biased;
            _ = routes.changed() => (),
            _ = access.changed() => (),
            () = sleep(POLL_WAIT) => (),
        }
    }
    // The node may have been reset meanwhile, or have joined another cluster.
    if check_cluster(node, watch.cluster)? != cluster {
        return Err(STARTING.into());
    }
    // Read the stamp BEFORE the state, so that a change in between is reported again.
    let stamp = stamp(node);
    let table = cached_table(node, stamp.routes).ok_or(STARTING)?;
    if watch.cluster.is_none() && !table.is_formed() {
        return Err(NOT_FORMED.into());
    }
    Ok(Report {
        node: node.id(),
        cluster,
        is_in_touch: if table.is_cluster { !node.is_cut_off() } else { node.home().is_in_touch() },
        stamp,
        table: watch.seen.is_none_or(|seen| seen.routes != stamp.routes).then_some(table),
        modules: newer_modules(),
        access: watch
            .seen
            .is_none_or(|seen| seen.access != stamp.access)
            .then(|| Arc::new(local_access(node, cluster))),
    })
}

/// Returns the id of this node's cluster, if the node can serve a proxy that expects this one.
pub(crate) fn check_cluster(node: &ControlPlane, expected: Option<GroupId>) -> Result<GroupId, NotDone> {
    let own = match node.cluster() {
        Some(cluster) => cluster.routes().view().map(|view| GroupId(view.cluster().0)),
        None if node.home().group().is_some_and(|group| group.me().is_vote_only) => return Err(VOTE_ONLY.into()),
        None => node.single_shard().and_then(|shard| shard.group.get().copied()),
    };
    match (own.filter(|_| node.is_loaded()), expected) {
        (None, _) => Err(STARTING.into()),
        (Some(own), Some(expected)) if own != expected => Err(format!(
            "it belongs to another cluster, {own}, and this proxy serves {expected}: restart the proxy if that is meant"
        )
        .into()),
        (Some(own), _) => Ok(own),
    }
}

/// Waits until this node has all changes that were acknowledged so far. A node that is still catching up may not know
/// that there are users at all.
pub async fn confirm_state(node: &ControlPlane) -> bool {
    if node.cluster().is_some() {
        return topology_read_barrier(node, POLL_WAIT).await;
    }
    let home = node.home();
    let confirming = home.confirm_reading(async |leader: &Member, group| ask_read_index(node, leader, group).await);
    timeout(POLL_WAIT, confirming).await.unwrap_or(false)
}

/// Each number is a sum of counters that only rise. The random number of the process makes it differ after a restart.
pub(crate) fn stamp(node: &ControlPlane) -> Stamp {
    let membership = if node.cluster().is_some() { 0 } else { node.home().status().membership_index };
    let routes = *node.watch_leaders().borrow() + membership;
    let access = node.config.version() + node.config.users_version() + node.config.shared_users_version();
    Stamp { routes: routes.wrapping_add(node.process.run), access: access.wrapping_add(node.process.run) }
}

fn cached_table(node: &ControlPlane, stamp: u64) -> Option<Arc<RouteTable>> {
    let cached = node.network.downstream.table.lock().clone().filter(|(of, _)| *of == stamp);
    let table = cached.map(|(_, table)| table).or_else(|| local_table(node).map(Arc::new))?;
    *node.network.downstream.table.lock() = Some((stamp, Arc::clone(&table)));
    Some(table)
}

fn local_table(node: &ControlPlane) -> Option<RouteTable> {
    let addresses = node.transport()?.addresses();
    let Some(cluster) = node.cluster() else {
        let (shard, status) = (ShardId(node.single_shard()?.group.get()?.0), node.home().status());
        let leader = |leader: &Member| (shard, Leader { term: status.term, node: topology::NodeId(leader.node.0) });
        let shown = status.voters.values().chain(status.learners.values()).filter(|member| !member.is_vote_only);
        let newest = |member: &Member| Some(PeerAddress { node: member.node, address: addresses.newest(member.node)? });
        // While a replica is being replaced, its node is a member twice.
        let members: BTreeSet<_> = shown.filter_map(newest).collect();
        return Some(RouteTable {
            version: status.membership_index,
            is_cluster: false,
            ranges: ranges_of(|_| Some(shard)),
            leaders: status.leader.iter().map(leader).collect(),
            members: members.into_iter().collect(),
        });
    };
    let (routes, topology) = (cluster.routes(), cluster.topology()?);
    let view = routes.view()?;
    Some(RouteTable {
        version: view.version(),
        is_cluster: true,
        ranges: ranges_of(|slot| view.route(slot).map(|route| route.shard)),
        leaders: topology.shards().keys().filter_map(|shard| Some((*shard, view.leader(*shard)?))).collect(),
        members: addresses.all(),
    })
}

fn local_access(node: &ControlPlane, cluster: GroupId) -> Access {
    // Read the version BEFORE the users, so that the users have at least this version.
    let (users_version, settings) = (node.config.shared_users_version(), node.config.current());
    Access {
        users_version,
        users: config::Users::clone(&node.config.users()),
        database_count: u16::try_from(settings.databases).expect("there are 16 databases"),
        member_settings: node.config.member_settings(),
        shared_values: node.config.shared_values(cluster.0),
    }
}

/// Answers a [`PubSubRequest`]. The steps that must happen in arrival order are done before this returns the future.
pub(crate) fn pubsub(node: &Arc<ControlPlane>, proxy: NodeId, request: Bytes) -> PendingAnswer {
    match PubSubRequest::decode(request) {
        Some((cluster, request)) if check_cluster(node, Some(cluster)).is_err() => {
            let is_for_frontend = matches!(request, PubSubRequest::ForFrontend(_));
            Box::pin(std::future::ready(Bytes::from_static(if is_for_frontend { DECLINED } else { &[] })))
        }
        Some((_, PubSubRequest::ForFrontend(request))) => {
            Arc::clone(&node.broadcast().subscribers).answer(proxy, request)
        }
        Some((_, PubSubRequest::Fetch(position))) => Box::pin(fetch(Arc::clone(node), proxy, position)),
        Some((_, PubSubRequest::Relay(messages))) => {
            let broadcast = node.broadcast();
            if broadcast.outboxes.is_wanted() {
                messages.clone().for_each(|message| broadcast.outboxes.relay(proxy, Arc::new(message)));
            }
            let delivering = broadcast.deliver(proxy, messages);
            Box::pin(async move {
                delivering.await;
                Bytes::from_static(RELAYED)
            })
        }
        Some((_, PubSubRequest::Flush)) => {
            let broadcast = Arc::clone(node.broadcast());
            Box::pin(async move {
                broadcast.outboxes.flush().await;
                Bytes::new()
            })
        }
        Some((_, PubSubRequest::Leave)) => {
            node.network.downstream.feed.lock().leave(proxy);
            Box::pin(std::future::ready(Bytes::new()))
        }
        None => Box::pin(std::future::ready(Bytes::new())),
    }
}

/// Waits until the feed has messages for the proxy, or for [`POLL_WAIT`].
async fn fetch(node: Arc<ControlPlane>, proxy: NodeId, asked: Option<u64>) -> Bytes {
    let (downstream, now) = (&node.network.downstream, Instant::now());
    let mut changes = downstream.feed_changes.subscribe();
    let Some(mut position) = downstream.feed.lock().renew(proxy, asked, now) else { return Bytes::new() };
    // Make publishers fill the outboxes BEFORE the proxy acknowledges its SUBSCRIBE.
    node.broadcast().outboxes.set_has_proxies(true);
    // A proxy that starts anew learns its position at once.
    let until = if asked == Some(position) { now + POLL_WAIT } else { now };
    loop {
        let fetched = downstream.feed.lock().read(proxy, position);
        if fetched.messages.bytes() > 0 || Instant::now() >= until {
            return fetched.encode();
        }
        position = fetched.position;
        drop(timeout_at(until, changes.changed()).await);
    }
}

/// Starts the task that sweeps the feed while proxies read it.
pub(crate) fn start_sweeping(node: &Arc<ControlPlane>) {
    let node = Arc::clone(node);
    tasks::spawn(async move {
        let outboxes = &node.broadcast().outboxes;
        loop {
            outboxes.until_has_proxies().await;
            sleep(SWEEP_EVERY).await;
            let mut feed = node.network.downstream.feed.lock();
            feed.sweep(Instant::now());
            outboxes.set_has_proxies(feed.has_readers());
        }
    });
}
