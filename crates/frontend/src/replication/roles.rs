//! Masters and replicas on a node without a cluster, as ROLE, HELLO and INFO show them.
//!
//! A node reports itself as a master only if it leads with a valid lease, so a partitioned leader does not. The master
//! lists the replicas that answer it.

use adapters::Transport;
use raft::{Clock as _, Member};
use resp::Reply;

use crate::replication::feed_consumers::ConsumerStatus;
use crate::service::Service;

/// The replication role and offset of a node, for ROLE and INFO.
pub(crate) struct Replication {
    offset: u64,
    role: Role,
    /// `replica-priority`; 0 if replication from another server has halted, or if the replica is fenced or superseded,
    /// so that no Sentinel counts on this server.
    priority: u32,
    is_announced: bool,
    /// The server leads its own shard, but another one has superseded it. It shows itself as a replica without a master,
    /// so that load balancers send it no clients.
    is_superseded_master: bool,
}

enum Role {
    /// The node's replicas, and the consumers of its change feed.
    Master(Vec<Replica>, Vec<ConsumerStatus>),
    Slave {
        /// Where clients reach the leader; `None` if none is known.
        master: Option<String>,
        is_up: bool,
        silent_seconds: Option<u64>,
        /// Set while a full copy of another server is arriving: its size in bytes, if known, and the bytes received so
        /// far.
        copying: Option<(Option<u64>, u64)>,
    },
}

struct Replica {
    address: String,
    offset: u64,
    silent_seconds: u64,
}

/// Whether a node calls itself a master.
pub(crate) fn is_master(node: &Service) -> bool {
    leads_own_data(node) && node.control.superseded_by().is_none()
}

/// Whether a node would be a master if no other server had superseded it.
pub(super) fn leads_own_data(node: &Service) -> bool {
    let home = node.control.home();
    home.leads()
        && node.replication.following.source().is_none()
        && (node.control.cluster().is_some() || node.control.holds_lease(&home))
}

/// The leader's client address, if this node does not lead and knows the leader.
pub(crate) fn master_address(node: &Service) -> Option<String> {
    address_for(node, Transport::Plain, &master(node)?)
}

/// Where a client with this transport reaches another member, if that is known.
fn address_for(node: &Service, transport: Transport, member: &Member) -> Option<String> {
    match transport {
        Transport::Tls => control::tls_address(&node.control, member),
        _ => Some(node.control.client_address(member)),
    }
}

fn master(node: &Service) -> Option<Member> {
    let (control, status) = (&node.control, node.control.home().status());
    let is_master = |leader: &Member| !leader.is_vote_only && control.may_serve_in(leader, status.term);
    status.leader.as_ref().filter(|leader| leader.node != control.id() && is_master(leader)).cloned()
}

impl Replication {
    /// Builds the state that a proxy client sees: one master without replicas.
    pub(crate) fn for_proxy_client(node: &Service) -> Self {
        Self {
            offset: node.control.home().status().applied.map_or(0, |id| id.index),
            role: Role::Master(Vec::new(), Vec::new()),
            priority: 0,
            is_announced: true,
            is_superseded_master: false,
        }
    }

    /// Determines the node's current role and offset, for a client with this transport.
    pub(crate) fn of(node: &Service, transport: Transport) -> Self {
        let (home, status) = (node.control.home(), node.control.home().status());
        let (is_halted, settings) = (node.halt_reason().is_some(), node.config.current());
        let is_superseded = node.control.superseded_by().is_some();
        let is_unfit = is_halted || is_superseded || home.shard.checks.is_fenced();
        let priority = if is_unfit { 0 } else { settings.replication.priority };
        let is_superseded_master = is_superseded && leads_own_data(node);
        let is_announced = node.control.profile(node.control.id()).is_announced;
        if let Some(source) = node.replication.following.source() {
            let progress = source.progress();
            let silent_seconds = Some(node.clock.wall_ms().saturating_sub(progress.changed_ms) / 1000);
            let (master, is_up, copying) = (Some(source.address.to_string()), progress.is_up, progress.copying);
            let role = Role::Slave { master, is_up: is_up && !is_halted, silent_seconds, copying };
            return Self { offset: progress.offset, role, priority, is_announced, is_superseded_master };
        }
        // After taking over from its source, the node refuses writes until a log entry has ended the replication. Until
        // then it is not a master.
        let is_read_only = node.is_serving() && home.shard.follows_source();
        let role = if is_master(node) && !is_read_only {
            let replica = |(member, silent_seconds): (Member, u64)| {
                let address = address_for(node, transport, &member)?;
                Some(Replica { address, offset: home.matched_index(member.node), silent_seconds })
            };
            let consumers = node.replication.consumers.shown(node.clock.wall_ms());
            let heard = home.heard().into_iter().filter(|(member, _)| !member.is_vote_only);
            Role::Master(heard.filter_map(replica).collect(), consumers)
        } else {
            let master = master(node).and_then(|master| address_for(node, transport, &master));
            let is_up = master.is_some() && home.is_in_touch();
            Role::Slave { master, is_up, silent_seconds: home.silent_seconds(), copying: None }
        };
        Self { offset: status.applied.map_or(0, |id| id.index), role, priority, is_announced, is_superseded_master }
    }

    /// Writes the reply to ROLE.
    pub(crate) fn write(&self, reply: &mut Reply) {
        let offset = i64::try_from(self.offset).unwrap_or(i64::MAX);
        match &self.role {
            Role::Master(replicas, consumers) => {
                reply.array(3);
                reply.bulk("master");
                reply.integer(offset);
                reply.array(replicas.len() + consumers.len());
                let local = replicas.iter().map(|replica| {
                    let (host, port) = host_and_port(&replica.address);
                    ((host, port.to_string()), replica.offset)
                });
                let consumers =
                    consumers.iter().map(|consumer| ((&*consumer.host, consumer.port.clone()), consumer.index));
                for ((host, port), offset) in local.chain(consumers) {
                    reply.array(3);
                    reply.bulk(host);
                    reply.bulk(port);
                    reply.bulk(offset.to_string());
                }
            }
            Role::Slave { master, is_up, copying, .. } => {
                let (host, port) = master.as_deref().map_or(("", 0), host_and_port);
                reply.array(5);
                reply.bulk("slave");
                reply.bulk(host);
                reply.integer(port.into());
                reply.bulk(match (is_up, copying) {
                    (true, _) => "connected",
                    (false, Some(_)) => "sync",
                    (false, None) => "connect",
                });
                reply.integer(offset);
            }
        }
    }

    /// The lines of INFO's section Replication, from `role` to the last `slaveN`.
    pub(crate) fn lines(&self) -> String {
        match &self.role {
            Role::Master(replicas, _) => {
                let line = |(number, replica): (usize, &Replica)| {
                    let (ip, port) = host_and_port(&replica.address);
                    let (offset, lag) = (replica.offset, replica.silent_seconds);
                    format!("slave{number}:ip={ip},port={port},state=online,offset={offset},lag={lag}\r\n")
                };
                let lines: String = replicas.iter().enumerate().map(line).collect();
                format!("role:master\r\nconnected_slaves:{}\r\n{lines}", replicas.len())
            }
            Role::Slave { master, is_up, silent_seconds, copying } => {
                let (host, port) = master.as_deref().map_or(("", 0), host_and_port);
                let silent = silent_seconds.map_or(-1, |seconds| i64::try_from(seconds).unwrap_or(i64::MAX));
                let (state, last_io) = if *is_up { ("up", silent) } else { ("down", -1) };
                let down = if *is_up { String::new() } else { format!("master_link_down_since_seconds:{silent}\r\n") };
                let (offset, priority, announced) = (self.offset, self.priority, u8::from(self.is_announced));
                let (is_copying, copied) = (u8::from(copying.is_some()), copying.map(copied).unwrap_or_default());
                let superseded = if self.is_superseded_master { "cairn_superseded_master:1\r\n" } else { "" };
                format!(
                    "role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{state}\r\n\
                     master_last_io_seconds_ago:{last_io}\r\nmaster_sync_in_progress:{is_copying}\r\n{copied}{down}slave_read_repl_offset:{offset}\r\n\
                     slave_repl_offset:{offset}\r\nslave_priority:{priority}\r\nslave_read_only:1\r\n\
                     replica_announced:{announced}\r\n{superseded}connected_slaves:0\r\n"
                )
            }
        }
    }
}

/// Formats INFO's `master_sync_*` lines about a running full resynchronization. // redis: server.c genRedisInfoString
fn copied((total, read): (Option<u64>, u64)) -> String {
    let left = total.map_or(-1, |total| i64::try_from(total.saturating_sub(read)).unwrap_or(i64::MAX));
    let percent = total.map_or_else(|| "0.00".to_owned(), |total| crate::persistence::progress::percent(read, total));
    format!(
        "master_sync_total_bytes:{}\r\nmaster_sync_read_bytes:{read}\r\nmaster_sync_left_bytes:{left}\r\n\
         master_sync_perc:{percent}\r\n",
        total.unwrap_or(0)
    )
}

/// Splits an address into the host and the port that replies show. As in Redis, an IPv6 host has no brackets.
fn host_and_port(address: &str) -> (&str, u16) {
    (hostport::host(address), hostport::port(address).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_host_has_no_brackets() {
        let lines = |role| {
            Replication { offset: 0, role, priority: 100, is_announced: true, is_superseded_master: false }.lines()
        };
        for address in ["[::1]:7000", "::1:7000"] {
            let replica = Replica { address: address.to_owned(), offset: 0, silent_seconds: 0 };
            assert!(lines(Role::Master(vec![replica], Vec::new())).contains("slave0:ip=::1,port=7000,"));
            let master = Some(address.to_owned());
            let replica = Role::Slave { master, is_up: true, silent_seconds: None, copying: None };
            assert!(lines(replica).contains("master_host:::1\r\nmaster_port:7000\r\n"));
        }
    }
}
