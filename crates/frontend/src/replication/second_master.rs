//! Lets a server reach a second master at the address of a silent member (`single_shard/second_master.rs` in the crate
//! `control`). A server that has lost its directory may have no open peer port, so it gets SHARDJOIN LISTEN on its
//! client port.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use control::SoughtServer;
use platform::tasks::{self, LocalFuture};
use tokio::time::{sleep, timeout};

use crate::replication::source_link::{SourceLink, is_refusal};
use crate::service::Service;

/// How often a server looks for silent members, and the pause between two attempts to reach one. An empty server holds
/// its commands for one second, which must exceed this time and the 300 ms after which a member is silent.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// The pause after a server has refused the login or SHARDJOIN, because it logs each refusal.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// How long the link to a peer port that has just opened may still back off.
const LINKED_WITHIN: Duration = Duration::from_millis(600);
/// How long a server may take to open its peer port and to answer there.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Runs for as long as the node does. Each member has its own attempts, so that one which hangs delays no other.
pub(crate) async fn watch(node: &Service) {
    let mut attempts: Vec<LocalFuture<'_, SoughtServer>> = Vec::new();
    let mut sought = BTreeSet::new();
    while node.control.cluster().is_none() {
        for member in control::sought_servers(&node.control).into_iter().filter(|member| sought.insert(member.clone()))
        {
            attempts.push(Box::pin(async move {
                let pause = timeout(ANSWER_WITHIN, notify(node, &member)).await;
                sleep(pause.unwrap_or_default()).await;
                member
            }));
        }
        if let Ok(member) = timeout(CHECK_EVERY, tasks::next(&mut attempts)).await {
            sought.remove(&member);
        }
    }
}

/// Returns the pause before the next attempt.
async fn notify(node: &Service, member: &SoughtServer) -> Duration {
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

async fn open_peer_port(node: &Service, member: &SoughtServer) -> io::Result<()> {
    let mut link =
        SourceLink::open_to_member(node.process.connect, &member.client_address, &node.config.current()).await?;
    link.call(&[b"SHARDJOIN", b"LISTEN"]).await?;
    Ok(())
}
