//! The calls Join, Remove and Replace for replicated servers. A new server joins as it does by REPLICAOF, and the
//! leader chooses the voters (`single_shard/voter_set.rs` in the crate `control`).

use std::io;
use std::time::Duration;

use admin_api::{Cluster, JoinRequest, Node, NodeRequest, Outcome, Question, ReplaceRequest};
use resp::ErrorLine;
use tokio::time::{Instant, sleep, timeout};

use super::status::cluster_status;
use super::{CallResult, DONE_WITHIN, request_node, step};
use crate::replication::source_link::{Login, SourceLink};
use crate::service::Service;

/// How long a call waits for a step. A large copy takes longer, and the operator repeats the call.
const STEP_WITHIN: Duration = Duration::from_secs(20);
const POLL_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn join(node: &Service, request: JoinRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    super::dispute::refuse_dispute(&cluster)?;
    let text = add(node, &cluster, &request.address, request.dry_run).await?;
    Ok(step(text))
}

pub(super) async fn remove(node: &Service, request: NodeRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    if cluster.node(&request.node).is_err() {
        let question = Question::ForgetFormerMember { address: request.node.clone(), dry_run: request.dry_run };
        for member in cluster.nodes.iter().filter(|member| member.answers) {
            // A Sentinel's vote and an earlier version refuse the question. The name is then reported as unknown.
            if matches!(request_node(node, member, &question).await, Ok(true)) {
                return Ok(step(format!("forget {}, which a recovery has removed", request.node)));
            }
        }
    }
    let leaving = stopped_node(&cluster, &request.node)?;
    let others = cluster.nodes.iter().filter(|other| other.answers).count();
    if others < 3 && !request.force {
        return Err(ErrorLine::err(format!(
            "Only {others} other nodes answer, so the shard could not fail over: start or add a node first, or use --force. \
             Of two remaining servers, the master would be the only voter, unless both are in initial-members"
        )));
    }
    forget(node, leaving, request.dry_run).await.map(step)
}

pub(super) async fn replace(node: &Service, request: ReplaceRequest) -> CallResult {
    let cluster = cluster_status(node).await?;
    let leaving = stopped_node(&cluster, &request.node)?;
    // The new server is a member already if the call is repeated.
    let answering = || cluster.nodes.iter().filter(|other| other.answers);
    if answering().any(|other| other.address == request.by) && answering().count() < 3 {
        return Err(ErrorLine::err(format!(
            "{} is a member already, so fewer than three would remain: name a new server, or use `remove --force`",
            request.by
        )));
    }
    let added = add(node, &cluster, &request.by, request.dry_run).await?;
    let removed = forget(node, leaving, request.dry_run).await?;
    Ok(Outcome { steps: vec![added, removed], ..Outcome::default() })
}

/// A server that runs would join again at once, as a Redis replica does.
fn stopped_node<'a>(cluster: &'a Cluster, name: &str) -> CallResult<&'a Node> {
    let named = cluster.node(name).map_err(ErrorLine::err)?;
    master(cluster)?;
    match named.answers {
        true => Err(ErrorLine::err(format!(
            "{} still runs: stop it first, once `cairn-admin ok-to-stop` agrees",
            named.address
        ))),
        false => Ok(named),
    }
}

fn master(cluster: &Cluster) -> CallResult<&Node> {
    let leader = cluster.shards.first().map(|shard| &*shard.leader).unwrap_or_default();
    let found = cluster.nodes.iter().find(|node| node.answers && node.address == leader && node.role == "master");
    found.ok_or_else(|| "ERR The shard has no master: `cairn-admin status` says what to do".into())
}

/// Makes the server at this address a member, and waits until it has the data.
async fn add(node: &Service, cluster: &Cluster, address: &str, dry_run: bool) -> CallResult<String> {
    let master = &master(cluster)?.address;
    let is_member = cluster.nodes.iter().any(|known| known.answers && known.address == address);
    if cluster.mode == "standalone" && is_member {
        return Err(ErrorLine::err(format!(
            "{address} has answered itself, and is alone: name a member of the shard with --host"
        )));
    }
    if cluster.mode == "standalone" {
        // A lone server does not know at which address others reach it.
        return Err(ErrorLine::err(format!(
            "This server is alone: send {address} REPLICAOF with this server's address"
        )));
    }
    if !is_member {
        let sent = timeout(DONE_WITHIN, send_replicaof(node, address, master, dry_run)).await;
        sent.unwrap_or_else(|late| Err(late.into())).map_err(|why| {
            ErrorLine::err(format!("{address} cannot join: {why}. Start it with an empty dir and this server's masterauth, without initial-members"))
        })?;
    }
    let until = Instant::now() + STEP_WITHIN;
    let is_new = |copy: &admin_api::Replica| copy.address == address || !is_member && cluster.node(&copy.node).is_err();
    let has_data = |now: Cluster| {
        now.shards.iter().flat_map(|shard| &shard.replicas).any(|copy| is_new(copy) && copy.is_up_to_date())
    };
    while !dry_run && !has_data(cluster_status(node).await?) {
        if Instant::now() >= until {
            return Err(ErrorLine::new(format!(
                "UNCERTAIN {address} has no full copy yet: see its log, and repeat the call"
            )));
        }
        sleep(POLL_EVERY).await;
    }
    Ok(format!("add {address} as a replica of {master}"))
}

async fn send_replicaof(node: &Service, address: &str, master: &str, dry_run: bool) -> io::Result<()> {
    let mut link =
        SourceLink::open(node.process.connect, address.to_owned(), &Login::of(&node.config.current())).await?;
    let lines = link.info(&[b"INFO", b"keyspace", b"raft"]).await?;
    if lines.iter().any(|line| line.starts_with("db")) {
        return Err(io::Error::other("it has keys, which it would lose"));
    }
    if !lines.iter().any(|line| line == "raft_voters:1") {
        return Err(io::Error::other("it is no lone server of Cairn"));
    }
    if dry_run {
        return Ok(());
    }
    let port = hostport::port(master).unwrap_or_default().to_string();
    match link.call(&[b"REPLICAOF", hostport::host(master).as_bytes(), port.as_bytes()]).await {
        Err(refusal @ resp_client::Error::Refused(_)) => Err(refusal.into()),
        // The server restarts to join, perhaps before it has replied.
        _ => Ok(()),
    }
}

/// Has the master remove a member, and waits until it is gone.
async fn forget(node: &Service, leaving: &Node, dry_run: bool) -> CallResult<String> {
    let (until, question) = (Instant::now() + STEP_WITHIN, Question::RemoveServer(leaving.id.clone()));
    while !dry_run && !request_node::<bool>(node, master(&cluster_status(node).await?)?, &question).await? {
        if Instant::now() >= until {
            // A learner may have to take over the vote of the leaving server, and cannot while it is down.
            let silent = cluster_status(node).await?.nodes.into_iter().find(|one| !one.answers && one.id != leaving.id);
            let advice =
                silent.map_or_else(|| "repeat the call".into(), |one| format!("start or remove {} first", one.address));
            return Err(ErrorLine::new(format!("UNCERTAIN {} is still a member: {advice}", leaving.address)));
        }
        sleep(POLL_EVERY).await;
    }
    Ok(format!("remove {}", leaving.address))
}
