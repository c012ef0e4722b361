//! Lets a server reach a second master at the address of a silent member (`single_shard/second_master.rs` in the crate
//! `control`). A server that has lost its directory may have no open peer port, so it gets SHARDJOIN LISTEN on its
//! client port.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use platform::tasks::{self, LocalFuture};
use raft::{Member, ReplicaId};
use tokio::time::{sleep, timeout};

use crate::replication::source_link::{SourceLink, is_refusal};
use crate::service::Service;

/// After this time without a message, a server looks at a member's address. Heartbeats come at least every 200 ms.
const SILENT_MS: u64 = 300;
/// How often a server looks for silent members, and the pause between two attempts to reach one. An empty server holds
/// its commands for one second, which must exceed [`SILENT_MS`] and this time together.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// The pause after a server has refused the login or SHARDJOIN, because it logs each refusal.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// How long the link to a peer port that has just opened may still back off.
const LINKED_WITHIN: Duration = Duration::from_millis(600);
/// How long a server may take to open its peer port and to answer there.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Runs for as long as the node does. Each member has its own attempts, so that one which hangs delays no other.
pub(crate) async fn watch(node: &Service) {
    let mut attempts: Vec<LocalFuture<'_, ReplicaId>> = Vec::new();
    let mut sought = BTreeSet::new();
    while node.control.cluster().is_none() {
        for member in silent_servers(node).into_iter().filter(|member| sought.insert(member.replica)) {
            attempts.push(Box::pin(async move {
                let pause = timeout(ANSWER_WITHIN, notify(node, &member)).await;
                sleep(pause.unwrap_or_default()).await;
                member.replica
            }));
        }
        if let Ok(replica) = timeout(CHECK_EVERY, tasks::next(&mut attempts)).await {
            sought.remove(&replica);
        }
    }
}

/// The servers that may have stopped. A replica leaves them to its master, for as long as it hears one.
fn silent_servers(node: &Service) -> Vec<Member> {
    let home = node.control.home();
    let Some(group) = home.group().filter(|group| node.control.has_peers() && !group.me().is_vote_only) else {
        return Vec::new();
    };
    let status = home.status();
    let heard_ms = group.heard_ms_ago();
    let is_long = |silent_ms: Option<u64>| silent_ms.is_none_or(|ms| ms >= SILENT_MS);
    // The vote of a Sentinel may lead, but it looks for nobody.
    let master = status.leader.as_ref().filter(|leader| !leader.is_vote_only);
    let is_silent = |member: &Member| match master {
        _ if member.replica == group.me().replica => false,
        _ if status.leads() => is_long(heard_ms.get(&member.replica).copied()),
        Some(master) => master.replica == member.replica && is_long(group.silent_ms()),
        None => status.voters.contains_key(&member.replica),
    };
    let members = status.voters.values().chain(status.learners.values());
    members.filter(|member| !member.is_vote_only && is_silent(member)).cloned().collect()
}

/// Returns the pause before the next attempt.
async fn notify(node: &Service, member: &Member) -> Duration {
    if control::notify_second_master(&node.control, member).await {
        return CHECK_EVERY;
    }
    // A server that refuses the login may have opened its peer port by itself.
    let pause = match open_peer_port(node, member).await {
        Err(why) if why.kind() == io::ErrorKind::ConnectionRefused => return CHECK_EVERY,
        Err(why) if is_refusal(&why) => PAUSE_AFTER_REFUSAL,
        _ => CHECK_EVERY,
    };
    let notified = async {
        while !control::notify_second_master(&node.control, member).await {
            sleep(CHECK_EVERY / 10).await;
        }
    };
    timeout(LINKED_WITHIN, notified).await.map_or(pause, |()| CHECK_EVERY)
}

async fn open_peer_port(node: &Service, member: &Member) -> io::Result<()> {
    let address = node.control.client_address(member);
    let mut link = SourceLink::open_to_member(node.process.connect, &address, &node.config.current()).await?;
    link.call(&[b"SHARDJOIN", b"LISTEN"]).await?;
    Ok(())
}
