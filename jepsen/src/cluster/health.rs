//! Queries the nodes for their roles and for the health of the cluster.

use std::time::Duration;

use serde_json::Value;

use super::{Cluster, Software};
use crate::history;
use crate::network::HOSTS;
use crate::problem::{Outcome, Problem};
use crate::view::{Role, Shown, TAGS, View};
use crate::wire;

/// How long a node may take for a reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may take for a PING before it counts as silent.
const PING_TIMEOUT: Duration = Duration::from_millis(200);

/// The values of `INFO raft` on a node of a healthy Cairn cluster. A node need not have all of the fields.
const WHOLE: [(&str, &str); 4] = [
    ("raft_voters", "3"),
    ("cairn_underreplicated_shards", "0"),
    ("raft_doubtful_replicas", "0"),
    ("raft_silent_voters", ""),
];

impl Cluster {
    /// The reply of one node.
    pub(crate) fn ask(&self, node: usize, command: &[&str]) -> Outcome<Value> {
        self.ask_within(REPLY_TIMEOUT, node, command)
    }

    /// Passes if a node answers.
    pub(crate) fn ping(&self, node: usize) -> Outcome {
        self.ask(node, &["PING"]).map(drop)
    }

    /// Whether a node fails to reply promptly.
    pub(crate) fn is_silent(&self, node: usize) -> bool {
        self.ask_within(PING_TIMEOUT, node, &["PING"]).is_err()
    }

    /// A field of a reply such as that of `INFO`.
    pub(crate) fn field(&self, node: usize, command: &[&str], name: &str) -> Outcome<String> {
        let text = self.text(node, command)?;
        field(&text, name).map(str::to_owned).ok_or_else(|| Problem(format!("node {node} does not show {name}")))
    }

    /// How a node sees the cluster.
    pub(crate) fn view(&self, node: usize) -> Outcome<View> {
        Ok(View::read(&self.text(node, &["CLUSTER", "NODES"])?))
    }

    /// The id of a node.
    pub(crate) fn id(&self, node: usize) -> Outcome<String> {
        self.text(node, &["CLUSTER", "MYID"])
    }

    /// The number of a node that a view shows.
    pub(crate) fn number(&self, shown: &Shown) -> Outcome<usize> {
        let found = (0..HOSTS).find(|&node| self.network.address(node) == shown.address);
        found.ok_or_else(|| Problem(format!("the cluster shows a node at {}, where none was started", shown.address)))
    }

    /// The node that has this role for a slot in a view.
    pub(crate) fn find(&self, view: &View, role: Role, slot: u16) -> Outcome<usize> {
        self.number(view.find(role, slot).ok_or_else(|| Problem(format!("slot {slot} has no {}", role.name())))?)
    }

    /// Waits until all nodes are healthy, no shard lacks a replica and every master accepts writes.
    pub(crate) fn wait_until_whole(&mut self) -> Outcome {
        self.wait_until("the cluster is not whole", |cluster| {
            cluster.members.iter().try_for_each(|&node| cluster.check_node(node))?;
            let view = cluster.view(cluster.members[0])?;
            TAGS.iter().try_for_each(|&(tag, slot)| {
                // A stock Redis Cluster migrates replicas to other masters on its own.
                if cluster.software == Software::Cairn {
                    cluster.find(&view, Role::Replica, slot)?;
                }
                cluster.probe(cluster.find(&view, Role::Master, slot)?, tag)
            })
        })
    }

    /// Writes a key with this hash tag that no workload uses.
    pub(crate) fn probe(&self, node: usize, tag: &str) -> Outcome {
        self.ask(node, &["INCR", &format!("probe:{{{tag}}}")]).map(drop)
    }

    fn check_node(&self, node: usize) -> Outcome {
        let expect = |text: &str, name: &str, wanted: &str| match field(text, name) {
            Some(value) if value != wanted => Err(Problem(format!("node {node} shows {name}:{value}"))),
            _ => Ok(()),
        };
        let cluster = self.text(node, &["CLUSTER", "INFO"])?;
        expect(&cluster, "cluster_state", "ok")?;
        expect(&cluster, "cluster_known_nodes", &self.members.len().to_string())?;
        if self.software == Software::Cairn {
            let raft = self.text(node, &["INFO", "raft"])?;
            return WHOLE.iter().try_for_each(|(name, wanted)| expect(&raft, name, wanted));
        }
        let replication = self.text(node, &["INFO", "replication"])?;
        if field(&replication, "role") == Some("master") && field(&replication, "connected_slaves") == Some("0") {
            return Err(Problem(format!("node {node} has no replica")));
        }
        expect(&replication, "master_link_status", "up")
    }

    fn text(&self, node: usize, command: &[&str]) -> Outcome<String> {
        Ok(self.ask(node, command)?.as_str().unwrap_or_default().to_owned())
    }

    fn ask_within(&self, timeout: Duration, node: usize, command: &[&str]) -> Outcome<Value> {
        let what = format!("node {node}, {}", command[..command.len().min(2)].join(" "));
        let connection = wire::connect(self.network.address(node), timeout, None);
        match wire::send(&mut connection.map_err(|error| Problem::with(&what, &error))?, command).0 {
            history::Outcome::Reply(reply) => Ok(reply),
            history::Outcome::Refused(why) | history::Outcome::Unknown(why) => Err(Problem::with(&what, &why)),
        }
    }
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}
