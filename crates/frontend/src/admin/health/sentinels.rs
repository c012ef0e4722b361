//! The problems that follow from the hello messages and the reports of Sentinels.

use std::collections::BTreeSet;

use adapters::sentinel::{
    BAD_CONFIGURATION, CHANGED_SECRET, FAILING_DISK, FORMER_DATA, OTHER_DATA, SECOND_MASTER, STRAY, UNREACHED,
};
use admin_api::Problem;
use commands::Subscribed;
use raft::{Clock as _, Member, NodeId};

use super::problem;
use crate::replication::sentinel::SENTINEL_HELLO;
use crate::service::Service;

/// The problems of the Sentinels themselves.
pub(super) fn problems(node: &Service) -> impl Iterator<Item = Problem> {
    [of_former_data(node), of_sentinels(node).or_else(|| of_sentinel_secret(node)), of_stray_sentinel(node)]
        .into_iter()
        .flatten()
        .chain(reports(node, BAD_CONFIGURATION).into_iter().filter_map(|sentinel| of_configuration(node, &sentinel)))
        .chain(reports(node, FAILING_DISK).into_iter().filter_map(|sentinel| of_disk(node, &sentinel)))
}

/// Sentinels also see a second master at which the servers cannot log in, or whose replicas are down.
pub(super) fn of_second_master(node: &Service) -> Option<Problem> {
    let (text, advice) = match report(node, SECOND_MASTER) {
        Some(address) => (
            format!("and {address} are both masters, with different data"),
            format!(
                "if {address} has keys that you need, save them with BGSAVE and move the file out of its dir. Then send it REPLICAOF with the address NODE"
            ),
        ),
        None => (
            report(node, OTHER_DATA).map(|_| "lacks the data of the master that its Sentinels know".to_owned())?,
            "let no client write to it, and start the other servers. If it has the right data, send the Sentinels \
             SENTINEL REMOVE and SENTINEL MONITOR"
                .to_owned(),
        ),
    };
    node.control.home().leads().then(|| problem("leader", text, &advice))
}

/// On the master: a dead Sentinel that was the last one to know one of the master's names.
pub(super) fn last_of_a_name(node: &Service) -> Option<String> {
    node.replication.sentinel_hellos.last_of_a_name(node.clock.monotonic_ns()).filter(|_| node.control.home().leads())
}

fn report(node: &Service, kind: &str) -> Option<String> {
    reports(node, kind).pop_first()
}

fn reports(node: &Service, kind: &str) -> BTreeSet<String> {
    node.replication.sentinel_hellos.reports(kind, node.clock.monotonic_ns())
}

fn of_sentinels(node: &Service) -> Option<Problem> {
    let count = too_few_sentinels(node);
    let (text, advice) = match count {
        Some(0) => (
            "has no Sentinel left, so its clients find no master".into(),
            "start two Sentinels; if they run, their logs say why they cannot log in, as with a wrong auth-pass",
        ),
        Some(_) => (
            "has only one Sentinel, without which its clients find no master".into(),
            "start another Sentinel, and give all of them the same master name",
        ),
        None => {
            let text = format!("has a Sentinel that cannot reach the replica {}", unreached_by_sentinel(node)?);
            let advice =
                "clients would not find that replica after a failover. The logs of the Sentinels name the cause";
            return Some(problem("member", text, advice));
        }
    };
    Some(Problem { is_outage: count == Some(0), allows_restart: true, ..problem("member", text, advice) })
}

fn of_former_data(node: &Service) -> Option<Problem> {
    let sentinel = report(node, FORMER_DATA)?;
    let text = format!("has LOST or replaced its former data, of which the Sentinel {sentinel} keeps a copy");
    let advice = "if you need that data, save it with the command in that Sentinel's log, and restore it. Then delete \
                  the directory that the log names";
    node.control.home().leads().then(|| Problem { allows_restart: true, ..problem("member", text, advice) })
}

fn of_configuration(node: &Service, sentinel: &str) -> Option<Problem> {
    let text = format!(
        "has the Sentinel {sentinel}, which could not start again with its file, or would lose this master or its login"
    );
    let advice = "undo the last change of that file, or restart the Sentinel if it is meant; `cairn-server --check-config FILE --sentinel` explains an error";
    node.control.home().leads().then(|| Problem { allows_restart: true, ..problem("member", text, advice) })
}

fn of_disk(node: &Service, sentinel: &str) -> Option<Problem> {
    let text = format!("has the Sentinel {sentinel}, whose dir hangs, is missing or cannot be written");
    let advice = "repair its disk, and restart that Sentinel. Until then it cannot take over a vote";
    node.control.home().leads().then(|| Problem { allows_restart: true, ..problem("member", text, advice) })
}

fn of_stray_sentinel(node: &Service) -> Option<Problem> {
    let stray = report(node, STRAY)?;
    let text = format!("is not watched by the Sentinel {stray}, which may send clients to another server");
    let advice = "correct its `sentinel monitor` and `auth-pass`. If it has left on purpose, send the other Sentinels \
                  SENTINEL RESET";
    node.control.home().leads().then(|| Problem { allows_restart: true, ..problem("member", text, advice) })
}

fn of_sentinel_secret(node: &Service) -> Option<Problem> {
    let home = node.control.home();
    let has_changed = report(node, CHANGED_SECRET).is_some();
    let needs_vote = || home.status().voters.values().any(|voter| voter.is_vote_only);
    (has_changed && home.leads() && needs_vote()).then(|| {
        let text = "has a Sentinel whose auth-pass has changed, so it may not vote after its restart".to_owned();
        let advice =
            "give the Sentinels a cluster-secret, with the masterauth of the servers, or else their requirepass. \
             Then restart them one by one";
        Problem { allows_restart: true, ..problem("member", text, advice) }
    })
}

/// On the master of replicated servers: a replica that runs, but that a Sentinel cannot reach.
fn unreached_by_sentinel(node: &Service) -> Option<String> {
    let address = report(node, UNREACHED)?;
    let (home, status) = (node.control.home(), node.control.home().status());
    let is_running = |voter: &Member| node.control.is_at(voter, &address) && home.hears(voter.replica);
    (home.leads() && status.voters.values().any(is_running)).then_some(address)
}

/// On the master of replicated servers that Sentinels watch: how many of them are alive, if fewer than two.
fn too_few_sentinels(node: &Service) -> Option<usize> {
    let home = node.control.home();
    // No Sentinel connects to a voting Sentinel.
    let is_master = home.leads() && home.group().is_some_and(|group| !group.me().is_vote_only);
    if !is_master || node.control.cluster().is_some() {
        return None;
    }
    // A dead Sentinel loses its subscription at once. A hung one keeps it, but publishes nothing.
    let subscribed = node.notifier.subscriber_index.subscriber_count(Subscribed::Channel, SENTINEL_HELLO);
    let voters = home.status().voters;
    let has_vote = voters.values().any(|voter| voter.is_vote_only);
    if subscribed == 0 && !has_vote && node.config.current().sentinel_port != 0 {
        // The node's own port has replaced the Sentinels.
        return None;
    }
    let (hellos, now_ns) = (&node.replication.sentinel_hellos, node.clock.monotonic_ns());
    // A restart forgets the hello messages, but a voting Sentinel still shows that clients use Sentinels.
    let alive = hellos.alive_count(now_ns).or_else(|| has_vote.then_some(0))?;
    // A client asks for one name, so Sentinels with another one do not help it.
    let count = hellos.fewest_of_one_name(now_ns).unwrap_or(alive).min(subscribed);
    (count < 2 && voters.len() > 1).then_some(count)
}

/// On the master of replicated servers: the nodes without which the clients of Sentinels would find no master. These are
/// the voter of the last Sentinel, and the master itself if a Sentinel could not follow a failover.
pub(in crate::admin) fn needed_by_sentinels(node: &Service) -> Vec<NodeId> {
    let has_one_sentinel = too_few_sentinels(node) == Some(1);
    let voters = node.control.home().status().voters;
    let of_last = voters.values().filter(|voter| voter.is_vote_only && has_one_sentinel).map(|voter| voter.node);
    of_last.chain(unreached_by_sentinel(node).map(|_| node.control.id())).collect()
}
