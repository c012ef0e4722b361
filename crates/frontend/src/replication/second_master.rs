//! Lets a server reach a second master at the address of a silent member (`single_shard/second_master.rs` in the crate
//! `control`). A server that has lost its directory has no open peer port, so it first gets SHARDJOIN LISTEN on its
//! client port.

use std::io;
use std::time::Duration;

use raft::{Group, Member};
use tokio::time::{sleep, timeout};

use crate::replication::source_link::{Login, SourceLink};
use crate::service::Service;

/// How often a master looks for silent members.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause between two attempts while nothing listens at a member's address. Until the next one, clients can write to
/// a server that starts there.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// After this time without a message, a replica looks at the address of its master.
const LEADER_SILENT_MS: u64 = 300;
/// How long a server may take to open its peer port and to answer there.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Runs for as long as the node does.
pub(crate) async fn watch(node: &Service) {
    while node.control.cluster().is_none() {
        let mut status = node.control.home().watch_status();
        let led = node.control.home().leads();
        let mut pause = if led { CHECK_EVERY } else { RETRY_AFTER };
        for member in silent_servers(node) {
            match timeout(ANSWER_WITHIN, notify(node, &member)).await {
                Ok(false) => pause = RETRY_AFTER,
                _ if !led => pause = CHECK_EVERY,
                _ => (),
            }
        }
        drop(timeout(pause, status.wait_for(|status| !led && status.leads() && status.ready)).await);
        sleep(RETRY_AFTER / 10).await;
    }
}

/// The servers that do not answer. A replica expects only its master to answer.
fn silent_servers(node: &Service) -> Vec<Member> {
    let home = node.control.home();
    let is_silent_leader = |group: &&Group| group.silent_ms().is_none_or(|ms| ms >= LEADER_SILENT_MS);
    let Some(group) = home.group().filter(|group| home.leads() || is_silent_leader(group)) else { return Vec::new() };
    if !node.control.has_peers() || group.me().is_vote_only {
        return Vec::new();
    }
    let status = home.status();
    let is_silent = |member: &Member| match &status.leader {
        _ if member.replica == group.me().replica => false,
        _ if status.leads() => !home.hears(member.replica),
        Some(leader) => leader.replica == member.replica,
        None => status.voters.contains_key(&member.replica),
    };
    let members = status.voters.values().chain(status.learners.values());
    members.filter(|member| !member.is_vote_only && is_silent(member)).cloned().collect()
}

/// Returns false if the attempt is worth repeating at once.
async fn notify(node: &Service, member: &Member) -> bool {
    if control::notify_second_master(&node.control, member).await {
        return true;
    }
    let mut link = match log_in(node, member).await {
        Ok(link) => link,
        Err(why) => return why.kind() != io::ErrorKind::ConnectionRefused,
    };
    if let Err(why) = link.call(&[b"SHARDJOIN", b"LISTEN"]).await {
        return !matches!(why, resp_client::Error::Refused(line) if line.starts_with("LOADING"));
    }
    // The link to that port may still back off.
    while !control::notify_second_master(&node.control, member).await {
        sleep(RETRY_AFTER / 10).await;
    }
    true
}

/// Tries `masterauth`, and then this server's own `requirepass`. The first may be only the secret of peers, or may have
/// missed a change of the password.
async fn log_in(node: &Service, member: &Member) -> io::Result<SourceLink> {
    let settings = node.config.current();
    let open = |login| async move {
        SourceLink::open(node.process.connect, node.control.client_address(member), &login).await
    };
    let first = open(Login::of(&settings)).await;
    let may_lack_login = match &first {
        Ok(_) => settings.masterauth.is_empty(),
        Err(why) => why.kind() != io::ErrorKind::ConnectionRefused,
    };
    if !may_lack_login || settings.requirepass.is_empty() {
        return first;
    }
    open(Login { user: String::new(), password: settings.requirepass.clone() }).await.or(first)
}
