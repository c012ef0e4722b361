//! Chooses the node for a command, in the way of the client's [`Access`].

use std::net::SocketAddr;

use super::{Answer, Client, NO_CONNECTION, Place};
use crate::access::Access;
use crate::history::{Outcome, elements, numbers};
use crate::view::{Role, slot_of};

/// The maximum number of times that one command is sent on to another node.
const REDIRECTIONS_MAX: usize = 4;

impl Client {
    /// Calls `send` with the node that last served the slot, and again with the next node if the command did not run
    /// there. A proxy client changes its node only if that node is down.
    pub(super) fn route(&mut self, key: &str, send: impl Fn(&mut Self, SocketAddr) -> Answer) -> Answer {
        let (slot, access) = (slot_of(key), self.port_access());
        let route = (slot, Role::Master, access);
        let first = match self.routes.remove(&route) {
            Some(known) => known,
            None if access != Access::Sentinel => access.address(self.any_node()),
            None => {
                let node = self.any_node();
                let Some(master) = self.ask_sentinel(node, slot) else {
                    return Answer {
                        outcome: Outcome::Refused("no master from a Sentinel".to_owned()),
                        node,
                        session: 0,
                    };
                };
                master
            }
        };
        let mut answer = send(self, first);
        for _ in 0..REDIRECTIONS_MAX {
            let Outcome::Refused(why) = &answer.outcome else { break };
            let next = match (access, why.strip_prefix("MOVED: ")) {
                (Access::Sentinel, _) => None,
                (Access::Cluster | Access::Tls, Some(to)) => to.rsplit(' ').next().and_then(|to| to.parse().ok()),
                _ => {
                    (why.starts_with(NO_CONNECTION) && why.contains("refused")).then(|| access.address(self.any_node()))
                }
            };
            let Some(next) = next else { break };
            answer = send(self, next);
        }
        if answer.is_reply() {
            self.routes.insert(route, answer.node);
        }
        answer
    }

    /// The access whose port the client uses. A restored server has only its normal port.
    pub(super) fn port_access(&self) -> Access {
        if self.place == Place::Backup { Access::Cluster } else { self.access }
    }

    /// Asks a node's Sentinel port for the master of a slot. The name of that master is the id of its shard.
    fn ask_sentinel(&mut self, node: SocketAddr, slot: u16) -> Option<SocketAddr> {
        let shards = self.ask_node(node, Role::Master, &["CLUSTER", "SHARDS"]);
        let name = elements(shards.outcome.reply()?).iter().find_map(|shard| {
            let field = |name| elements(shard).chunks(2).find(|pair| pair[0] == name)?.get(1);
            let has_slot = numbers(field("slots")?).chunks(2).any(|range| (range[0]..=range[1]).contains(&slot.into()));
            field("id")?.as_str().filter(|_| has_slot)
        })?;
        let master =
            self.ask_node(Access::Sentinel.address(node), Role::Master, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]);
        let [host, port] = elements(master.outcome.reply()?) else { return None };
        Some(SocketAddr::new(host.as_str()?.parse().ok()?, port.as_str()?.parse().ok()?))
    }

    /// A node to ask when the owner of a key is unknown. A client that shares a machine with a node prefers that node.
    fn any_node(&mut self) -> SocketAddr {
        match self.place {
            Place::Beside(node) if self.random.below(2) == 0 => self.nodes[node],
            _ => *self.random.choose(&self.nodes),
        }
    }
}
