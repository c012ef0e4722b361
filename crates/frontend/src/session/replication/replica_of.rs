//! REPLICAOF and SLAVEOF. The effect depends on the argument, and on this node's role in its shard:
//!
//! - If the command names a member of this shard, the leader hands over to it, and a follower refuses unless that member
//!   leads. A member that does not answer may have left the shard. If it has a new shard, this server joins that one.
//! - If the command names another server, the leader begins to follow that server. A follower refuses the command.
//! - With NO ONE, the leader stops replicating from another server, and a follower becomes the leader. A follower that
//!   hears from no leader continues alone, provided that it had joined the shard by REPLICAOF.
//! - A server that another master has superseded joins the server that the command names. With NO ONE it serves its own
//!   data again.
//!
//! Redis Sentinel sends REPLICAOF inside MULTI, whenever it believes that the master has changed. Inside MULTI a server
//! never leaves its shard, because the master may only be cut off, and writes would be lost. It does not hand over either.

use std::sync::Arc;
use std::time::Duration;

use config::Member;
use raft::ReplicaId;
use resp::{Arguments, ErrorLine, Reply};
use shard::Replica;

use crate::admin::health::lost_files;
use crate::error_reply::lost_at_restart;
use crate::not_done::error_line;
use crate::service::Service;
use crate::shutdown::Restart;

/// Within this time a shard that has a majority also has a leader, and a follower notices that its leader is gone.
const LEADER_WITHIN: Duration = Duration::from_secs(4);
/// The pause between two requests for leadership.
const AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Parses the server address of REPLICAOF. Returns `None` for NO ONE.
pub(crate) fn parse_source(node: &Service, arguments: Arguments<'_>) -> Result<Option<Member>, &'static str> {
    if node.control.cluster().is_some() {
        return Err("ERR REPLICAOF not allowed in cluster mode.");
    }
    let word = |position| arguments.get(position).map(String::from_utf8_lossy).unwrap_or_default();
    let (host, port) = (word(1), word(2));
    if host.eq_ignore_ascii_case("no") && port.eq_ignore_ascii_case("one") {
        return Ok(None);
    }
    let port = port.parse().map_err(|_| "ERR Invalid master port")?;
    Ok(Some(Member { host: host.into_owned(), port }))
}

/// Runs REPLICAOF. `source` is `None` for NO ONE. `may_leave` says whether the server may leave its shard; it is false
/// inside MULTI.
pub(crate) async fn replica_of(
    node: &Arc<Service>,
    replica: &Replica,
    source: Option<Member>,
    may_leave: bool,
    reply: &mut Reply,
) {
    let is_superseded = node.control.superseded_by().is_some();
    if is_superseded && may_leave && source.is_none() && replica.group().is_some() {
        control::ignore_other_master(&node.control);
    }
    let done = match source {
        _ if is_superseded && replica.group().is_none() => leave_shard(node, source, may_leave).await.map(|()| true),
        Some(source) if let Some(member) = member_at(node, replica, &source) => {
            follow_member(node, replica, &source, member, may_leave).await.map(|()| true)
        }
        Some(_) if !replica.leads() => {
            Err("ERR This server is a replica in a shard: send REPLICAOF to its master".into())
        }
        // Refuse an unknown address inside MULTI: a Sentinel may know a member of this shard by another address.
        Some(_) if !may_leave && has_others(replica) => {
            Err("ERR A shard of several servers follows another server only by REPLICAOF outside of MULTI".into())
        }
        Some(source) if node.is_in_own_shard(&source).await => Err(ErrorLine::err(format!(
            "{source} is this server or a member of its shard: use the address that ROLE shows"
        ))),
        Some(source) if is_superseded => match node.refusal_to_admit(&source).await {
            Some(why) => Err(ErrorLine::err(format!(
                "This server keeps its data. {source}: {why}. Check the address, masteruser and masterauth"
            ))),
            None => node.replicate(source).await,
        },
        Some(source) => node.replicate(source).await,
        None => become_master(node, replica, may_leave).await.map(|()| true),
    };
    match done {
        Ok(true) => reply.ok(),
        Ok(false) => reply.simple("OK Already connected to specified master"),
        Err(why) => reply.error(why),
    }
}

/// Runs REPLICAOF on a server that has not opened its replica, because its shard has continued without it.
async fn leave_shard(node: &Service, source: Option<Member>, may_leave: bool) -> Result<(), ErrorLine> {
    if !may_leave || !node.control.is_peered() {
        return Err(ErrorLine::err(match may_leave {
            true => "This server has initial-members: stop it, and start it with an empty dir",
            false => "This server leaves its shard only by REPLICAOF outside of MULTI",
        }));
    }
    let Some(source) = source else {
        node.shutdown.request_restart(Restart::Alone);
        return Ok(());
    };
    match node.join_if_left(&source).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(ErrorLine::err(format!("{source} belongs to the same superseded shard as this server"))),
        Err(why) => Err(ErrorLine::err(format!("This server keeps its data. {source}: {why}"))),
    }
}

fn has_others(replica: &Replica) -> bool {
    let status = replica.status();
    status.voters.len() + status.learners.len() > 1
}

/// Runs a REPLICAOF that names a member of this shard.
async fn follow_member(
    node: &Service,
    replica: &Replica,
    address: &Member,
    member: ReplicaId,
    may_leave: bool,
) -> Result<(), ErrorLine> {
    let leads = replica.leads();
    let is_self = replica.group().is_some_and(|group| group.me().replica == member);
    let is_in_touch = if leads { replica.hears(member) } else { replica.is_in_touch() };
    if !may_leave {
        return Ok(());
    }
    if is_self {
        return Err("ERR This server cannot be a replica of itself".into());
    }
    if is_in_touch || leads && !node.control.is_peered() {
        return until_member_leads(node, replica, address, member).await;
    }
    if !node.control.is_peered() {
        return Ok(());
    }
    match node.join_if_left(address).await {
        Err(why) if leads => Err(ErrorLine::err(format!("This server stays the master. {address}: {why}"))),
        // A replica continues to wait for its master.
        _ => Ok(()),
    }
}

/// Hands the leadership over to a member if this replica has it, and waits until that member leads.
async fn until_member_leads(
    node: &Service,
    replica: &Replica,
    address: &Member,
    member: ReplicaId,
) -> Result<(), ErrorLine> {
    let until = tokio::time::Instant::now() + LEADER_WITHIN;
    while replica.status().leader.is_none_or(|leader| leader.replica != member) {
        if tokio::time::Instant::now() >= until {
            return Err(ErrorLine::err(match replica.leads() {
                true => format!("This server stays the master, because {address} cannot take over now"),
                false => format!(
                    "{address} is not the master of this shard: send it REPLICAOF NO ONE, and all replicas follow it"
                ),
            }));
        }
        if replica.leads() && control::prepare_promotion(&node.control, member, true).await.is_ok() {
            replica.transfer_leadership(|other| other.replica == member).await;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
    control::until_voters_are_odd(&node.control).await;
    Ok(())
}

fn member_at(node: &Service, replica: &Replica, server: &Member) -> Option<ReplicaId> {
    let (status, address) = (replica.status(), server.to_string());
    let mut members = status.voters.values().chain(status.learners.values());
    members.find(|member| node.control.is_at(member, &address)).map(|member| member.replica)
}

async fn become_master(node: &Service, replica: &Replica, may_leave: bool) -> Result<(), ErrorLine> {
    let (control, until) = (&node.control, tokio::time::Instant::now() + LEADER_WITHIN);
    let mut refusal = "ERR The master did not hand over in time: it may still happen".into();
    while tokio::time::Instant::now() < until {
        if replica.leads() && replica.is_in_touch() {
            // Wait for an odd number of voters BEFORE replying: the operator may stop the previous master next.
            control::until_voters_are_odd(control).await;
            return node.promote_to_master().await;
        }
        if !replica.leads()
            && let Err(why) = control::take_leadership(control, &control.home()).await
        {
            refusal = error_line(why);
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
    if replica.is_in_touch() {
        return Err(refusal);
    }
    // A master that is only cut off must not leave, because the others elect a new one.
    if replica.leads() || !may_leave || !control.is_peered() || replica.status().applied.is_none() {
        return Err(
            "ERR The shard has no majority. If its other servers are lost for good, use cairn-admin recover".into()
        );
    }
    if let Some(cause) = lost_files(node) {
        return Err(ErrorLine::err(format!("This server {}", lost_at_restart(&cause))));
    }
    node.shutdown.request_restart(Restart::Alone);
    Ok(())
}
