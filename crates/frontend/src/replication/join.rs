//! REPLICAOF with another Cairn server as the source: this server becomes a member of that server's shard.
//!
//! 1. This server sends SHARDJOIN. The other server opens its peer port, and replies with its peer address and this
//!    server's host.
//! 2. This server discards its data, and restarts as a member (`single_shard/join.rs` in the crate `control`).
//!
//! A Redis server does not know SHARDJOIN, so this server follows its replication stream instead.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::Member;
use control::NotDone;
use resp::{Arguments, Reply};

use crate::client::registry::Client;
use crate::not_done::error_line;
use crate::replication::source_link::{Invitation, Login, SourceLink, is_refusal};
use crate::service::Service;
use crate::shutdown::Restart;

/// How long a member may take to report which shard it belongs to.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// REPLICAOF waits this long to learn whether an address belongs to the server's own shard.
const IDENTIFIED_WITHIN: Duration = Duration::from_secs(1);

impl Service {
    /// SHARDJOIN: opens this server's peer port, and replies with its peer address and the client's host. With
    /// LISTEN it only opens the port.
    pub(crate) fn invite(&self, client: &Client, arguments: Arguments<'_>, reply: &mut Reply) {
        let only_listens = arguments.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"listen"));
        if arguments.len() > 1 + usize::from(only_listens) {
            return reply.error("ERR syntax error");
        }
        // A master has to reach a server that starts on a copy, to tell it that the copy is outdated.
        let is_available = self.is_serving_from(&self.control.home())
            || if only_listens {
                control::starts_on_copy(&self.control)
            } else {
                self.control.superseded_by().is_some()
            };
        if !is_available {
            return reply.error(crate::error_reply::LOADING);
        }
        let ip = |address: &str| hostport::host(address).parse::<IpAddr>().map(|ip| ip.to_canonical().to_string());
        let (Ok(local), Ok(theirs)) = (ip(&client.local_address), ip(&client.address)) else {
            return reply.error("ERR SHARDJOIN needs a connection over TCP");
        };
        // A member that has lost its data may wait in vain for the server of an outdated `replicaof` line.
        let has_no_source = self.replication.following.source().is_some_and(|source| source.is_unreached());
        if self.follows() && !(only_listens && has_no_source) {
            return reply.error("ERR it follows another server itself: follow that one");
        }
        if only_listens {
            control::record_sought(&self.control);
            return match control::listen_to_peers(&self.control, &local) {
                Ok(()) => reply.ok(),
                Err(why) => reply.error(error_line(why)),
            };
        }
        match control::invite_peers(&self.control, &local) {
            Ok(peer) => {
                reply.array(2);
                reply.bulk(peer);
                reply.bulk(theirs);
            }
            Err(why) => reply.error(error_line(why)),
        }
    }

    /// Whether a server of this shard answers at an address that the shard does not know, such as a host name.
    pub(crate) async fn is_in_own_shard(&self, server: &Member) -> bool {
        let home = self.control.home();
        let (status, port) = (home.status(), format!(":{}", server.port));
        let mut members = status.voters.values().chain(status.learners.values());
        let has_port = members.any(|member| self.control.client_address(member).ends_with(&port));
        let Some(own_id) = home.group().filter(|_| has_port).map(|group| format!("master_replid:{}", group.id()))
        else {
            return false;
        };
        let asking = async {
            let mut link =
                SourceLink::open(self.process.connect, server.to_string(), &Login::of(&self.config.current())).await?;
            let lines = link.info(&[b"INFO", b"server", b"replication"]).await?;
            let has_line = |start: &str| lines.iter().any(|line| line.starts_with(start));
            io::Result::Ok(has_line("server_name:cairn") && has_line(&own_id))
        };
        // The link to the source reports a server that does not answer.
        matches!(tokio::time::timeout(IDENTIFIED_WITHIN, asking).await, Ok(Ok(true)))
    }

    /// Handles REPLICAOF with a server that this shard lists as a member. That server may have left the shard since, by
    /// REPLICAOF NO ONE or by losing its data. If so, this server joins that server's new shard. Returns whether it does.
    ///
    /// # Errors
    /// If `member` does not report its shard, or this server cannot join. In both cases nothing has changed.
    pub(crate) async fn join_if_left(&self, member: &Member) -> io::Result<bool> {
        let asking = async {
            let mut link = self.connect_to_member(member).await?;
            let invitation = link.invitation().await?.ok_or_else(|| io::Error::other("it is no server of Cairn"))?;
            // The invitation may only just have opened that port, while the link to it still backs off.
            let until = tokio::time::Instant::now() + ANSWER_WITHIN / 2;
            let mut has_left = control::has_other_shard(&self.control, &invitation.peer).await;
            while has_left.is_none() && tokio::time::Instant::now() < until {
                tokio::time::sleep(PROBE_EVERY).await;
                has_left = control::has_other_shard(&self.control, &invitation.peer).await;
            }
            let has_left = has_left.ok_or_else(|| io::Error::other("its port for other servers does not answer"))?;
            io::Result::Ok(has_left.then_some(invitation))
        };
        let asked =
            tokio::time::timeout(ANSWER_WITHIN, asking).await.map_err(|_| io::Error::other("it does not answer"))?;
        let Some(invitation) = asked? else { return Ok(false) };
        tracing::warn!("{member} has another shard by now: this server gives up its data, and joins that shard");
        // Refuse writes BEFORE the data is discarded: later writes would be lost.
        let home = self.control.home();
        home.shard.follow_source(true);
        self.join_shard(invitation).await.map(|()| true).map_err(|why| {
            home.shard.follow_source(self.replication.following.source().is_some());
            io::Error::other(why.to_string())
        })
    }

    /// Why `master` will never admit this superseded server. `None` if it admits it, or may do so later.
    pub(crate) async fn refusal_to_admit(&self, master: &Member) -> Option<io::Error> {
        let asking = async { self.connect_to_member(master).await?.invitation().await };
        tokio::time::timeout(ANSWER_WITHIN, asking).await.ok()?.err().filter(is_refusal)
    }

    pub(crate) async fn connect_to_member(&self, member: &Member) -> io::Result<SourceLink> {
        SourceLink::open_to_member(self.process.connect, &member.to_string(), &self.config.current()).await
    }

    /// Joins the shard of the server that has sent this invitation, and requests the restart that this needs.
    pub(crate) async fn join_shard(&self, invitation: Invitation) -> Result<(), NotDone> {
        let Invitation { peer, host } = invitation;
        self.maybe_save_superseded().await?;
        control::leave_and_join(&self.control, peer, host).await?;
        self.shutdown.request_restart(Restart::Joined);
        Ok(())
    }

    /// Saves the data of a superseded server. It may have acknowledged writes before the others found it.
    async fn maybe_save_superseded(&self) -> io::Result<()> {
        let home = self.control.home();
        let has_writes = self.control.superseded_by().is_some() && home.shard.applied.revision() > 0;
        let Some(group) = home.group().filter(|_| has_writes) else { return Ok(()) };
        let name = format!("superseded-{}.rdb", group.id());
        let saved = self.save_copy(&home, name.clone(), Arc::clone(&self.persistence.saving.create)).await;
        saved.map_err(|why| io::Error::other(format!("this server keeps its data, because {name} failed: {why}")))?;
        tracing::warn!("the master may lack writes that this server has acknowledged. Its data is saved in {name}");
        Ok(())
    }
}
