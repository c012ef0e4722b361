//! The nodes of a cluster: servers on one host, and ways to join them and to wait until the cluster is complete.

use std::process::Stdio;
use std::time::Duration;

use super::room::Room;
use super::server::{CAIRN, FILE, answers, free_port};
use super::{Client, Directory, Server, TIMEOUT, Value, outside_program, wait_for, wire};

/// The timeout of a polling request: a paused server accepts connections and never replies.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A placeholder in a directive for a port that no other node has.
pub(crate) const FREE_PORT: &str = "FREE-PORT";

/// The voters of a shard, if there are enough nodes and no directive sets another number.
const VOTERS: usize = 3;

const SLOT_COUNT: usize = 16_384;

/// The servers. Those that begin as masters come first.
pub(crate) struct Nodes {
    /// In the order in which they were started.
    pub(crate) list: Vec<Server>,
    /// Lines of every node's configuration file.
    directives: String,
    /// The voters of a shard, if there are enough nodes.
    voters: usize,
    /// The binary of every node.
    program: &'static str,
    /// AFTER the servers, so that it is dropped once they have stopped.
    _room: Room,
}

/// A node as another node shows it: a line of CLUSTER NODES.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) id: String,
    pub(crate) port: u16,
    pub(crate) flags: Vec<String>,
    /// The id of its master.
    pub(crate) master: Option<String>,
    pub(crate) slots: Vec<String>,
}

impl Known {
    /// Whether it is shown with this flag.
    pub(crate) fn is(&self, flag: &str) -> bool {
        self.flags.iter().any(|has| has == flag)
    }
}

impl Nodes {
    /// Starts servers, each with a configuration file of its own, that can become nodes of one cluster.
    pub(crate) fn launch(count: usize) -> Self {
        Self::launch_with(count, &[])
    }

    /// As [`Self::launch`], with further directives.
    pub(crate) fn launch_with(count: usize, directives: &[&str]) -> Self {
        Self::launch_program(CAIRN, count, directives)
    }

    fn launch_program(program: &'static str, count: usize, directives: &[&str]) -> Self {
        let factor = directives.iter().find_map(|line| line.strip_prefix("cluster-replication-factor "));
        let voters = factor.map_or(VOTERS, |factor| factor.parse().expect("a number"));
        let directives = directives.iter().map(|line| format!("{line}\n")).collect();
        Self { list: Vec::new(), directives, voters, program, _room: Room::take(count) }.launched(count)
    }

    fn launched(mut self, count: usize) -> Self {
        (0..count).for_each(|_| self.add());
        self.await_answers();
        self
    }

    /// Starts servers and makes a cluster of them, with this many replicas of each master. Returns once the cluster
    /// can lose any one node.
    pub(crate) fn create(count: usize, replicas: usize) -> Self {
        Self::create_with(count, replicas, &[])
    }

    /// As [`Self::create`], with further directives.
    pub(crate) fn create_with(count: usize, replicas: usize, directives: &[&str]) -> Self {
        Self::launch_with(count, directives).formed(replicas)
    }

    /// As [`Self::create`], with another binary.
    pub(crate) fn create_of(program: &'static str, count: usize, replicas: usize) -> Self {
        let (directives, _room) = (String::new(), Room::take(count));
        let nodes = Self { list: Vec::new(), directives, voters: VOTERS, program, _room };
        nodes.launched(count).formed(replicas)
    }

    /// As [`Self::create_with`], with another program and without replicas.
    pub(crate) fn create_masters_of(program: &'static str, count: usize, directives: &[&str]) -> Self {
        Self::launch_program(program, count, directives).formed(0)
    }

    fn formed(self, replicas: usize) -> Self {
        self.form(replicas);
        self.await_whole();
        self
    }

    /// Starts one more server, without waiting until it serves.
    pub(crate) fn add(&mut self) {
        let directory = Directory::new();
        let mut text = format!("cluster-enabled yes\n{}", self.directives);
        while text.contains(FREE_PORT) {
            text = text.replacen(FREE_PORT, &free_port().to_string(), 1);
        }
        std::fs::write(directory.join(FILE), text).expect("the test's directory is writable");
        self.list.push(Server::launch(self.program, free_port(), directory, Vec::new()));
    }

    /// Waits until every server replies. A server whose port was taken in the meantime is started on another one.
    pub(crate) fn await_answers(&mut self) {
        for at in 0..self.list.len() {
            wait_for("a node that answers", || {
                if self.list[at].process().ended().is_some() {
                    let said = self.list[at].process().output();
                    assert!(said.contains("is taken"), "a node ended:\n{said}");
                    self.add();
                    let again = self.list.pop().expect("it was added");
                    self.list[at] = again;
                }
                answers(self.list[at].port).then_some(())
            });
        }
    }

    /// Makes a cluster with the same steps and slot ranges as `redis-cli --cluster create`.
    pub(crate) fn form(&self, replicas: usize) {
        let count = self.list.len();
        let masters = count / (replicas + 1);
        let first_slot = |master: usize| (master * SLOT_COUNT + masters / 2) / masters;
        for at in 0..masters {
            let add_slots = format!("CLUSTER ADDSLOTSRANGE {} {}", first_slot(at), first_slot(at + 1) - 1);
            assert_eq!(self.client(at).run(&add_slots), Value::ok());
        }
        for at in 1..count {
            assert_eq!(self.client(at).run(&format!("CLUSTER MEET 127.0.0.1 {}", self.list[0].port)), Value::ok());
        }
        self.await_shown("all nodes", count, |node| !node.is("handshake"));
        self.await_shown("all masters", masters, |node| !node.slots.is_empty());
        for at in masters..count {
            let replicate = format!("CLUSTER REPLICATE {}", self.id((at - 1) % masters));
            wait_for("a new replica", || (self.client(at).run(&replicate) == Value::ok()).then_some(()));
        }
        self.await_shown("all replicas", count - masters, |node| node.master.is_some());
    }

    /// Waits until every node shows `count` nodes that meet the condition.
    fn await_shown(&self, what: &str, count: usize, condition: fn(&Known) -> bool) {
        for at in 0..self.list.len() {
            wait_for(what, || (self.try_known(at)?.into_iter().filter(condition).count() == count).then_some(()));
        }
    }

    /// A connection to the node at this index.
    pub(crate) fn client(&self, at: usize) -> Client {
        self.list[at].client()
    }

    /// The `proxy-port` of the node at this index.
    pub(crate) fn proxy_port(&self, at: usize) -> u16 {
        self.list[at].proxy_port()
    }

    /// The cluster as the node at this index shows it.
    pub(crate) fn known(&self, at: usize) -> Vec<Known> {
        wait_for(&format!("node {at} to show its cluster"), || self.try_known(at))
    }

    fn try_known(&self, at: usize) -> Option<Vec<Known>> {
        parse(&self.ask(at, "CLUSTER NODES")?)
    }

    /// The reply of the node at this index. `None`: it did not reply in time.
    pub(crate) fn ask(&self, at: usize, line: &str) -> Option<Value> {
        let mut client = Client::try_connect(wire::local(self.list[at].port), ANSWER_WITHIN).ok()?;
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        client.try_call(&words).ok()
    }

    /// The index of the node with this client port.
    pub(crate) fn place(&self, port: u16) -> usize {
        self.find(port).expect("a port of these")
    }

    /// As [`Self::place`]. `None`: the port belongs to a node that has moved, and is still shown for a while.
    fn find(&self, port: u16) -> Option<usize> {
        self.list.iter().position(|node| node.port == port)
    }

    /// The node id of the node at this index.
    pub(crate) fn id(&self, at: usize) -> String {
        self.client(at).run("CLUSTER MYID").text()
    }

    /// The indexes of the masters with slots, as the node at this index shows them.
    pub(crate) fn masters(&self, seen_from: usize) -> Vec<usize> {
        let known = self.known(seen_from);
        let leads = known.iter().filter(|node| node.is("master") && !node.is("fail") && !node.slots.is_empty());
        leads.map(|node| self.place(node.port)).collect()
    }

    /// Waits until the node at this index shows a master for the slot of a key; returns the index of that master.
    pub(crate) fn master_of(&self, seen_from: usize, key: &str) -> usize {
        let slot = self.client(seen_from).run(&format!("CLUSTER KEYSLOT {key}")).text();
        let slot: u16 = slot.parse().expect("a slot is a number");
        let has = |range: &String| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            (first.parse().expect("a slot")..=last.parse::<u16>().expect("a slot")).contains(&slot)
        };
        wait_for("a slot that somebody is shown to serve", || {
            let known = self.known(seen_from);
            known.iter().find(|node| node.slots.iter().any(has)).and_then(|node| self.find(node.port))
        })
    }

    /// The index of a replica of the master at this index, as the master shows it.
    pub(crate) fn replica_of(&self, master: usize) -> usize {
        let (id, known) = (self.id(master), self.known(master));
        self.place(known.iter().find(|node| node.master.as_ref() == Some(&id)).expect("it has a replica").port)
    }

    /// Whether exactly the nodes at these indexes vote in the metadata group, and one of them leads it.
    pub(crate) fn votes_in_meta(&self, places: &[usize]) -> bool {
        let roles: Vec<String> = (0..self.list.len()).map(|at| self.meta_role(at)).collect();
        let votes = |role: &String| role == "leader" || role == "follower";
        roles.iter().enumerate().all(|(at, role)| votes(role) == places.contains(&at))
            && roles.iter().filter(|role| *role == "leader").count() == 1
    }

    /// The index of the node that leads the metadata group, if it is one of these.
    pub(crate) fn meta_leader(&self, among: &[usize]) -> Option<usize> {
        among.iter().copied().find(|&at| self.meta_role(at) == "leader")
    }

    fn meta_role(&self, at: usize) -> String {
        let info = self.ask(at, "INFO raft").map(|info| info.text()).unwrap_or_default();
        let role = info.lines().find_map(|line| line.strip_prefix("cairn_meta_role:").map(str::to_owned));
        role.unwrap_or_default()
    }

    /// Waits until all nodes show the same healthy cluster, and every shard has all of its voters. Then the cluster can
    /// lose any one node.
    pub(crate) fn await_whole(&self) {
        let all: Vec<usize> = (0..self.list.len()).collect();
        self.await_whole_of(&all);
    }

    /// As [`Self::await_whole`], for the nodes at these indexes.
    pub(crate) fn await_whole_of(&self, places: &[usize]) {
        let mut why = String::new();
        let found = super::wait_within(TIMEOUT, || match self.whole(places) {
            Ok(()) => Some(()),
            Err(not) => {
                why = not;
                None
            }
        });
        assert!(found.is_some(), "waited {TIMEOUT:?} in vain for a whole cluster: {why}");
    }

    fn whole(&self, places: &[usize]) -> Result<(), String> {
        let voters_wanted = self.voters.min(places.len());
        let mut seen = None;
        for &at in places {
            let not = |what: &str| Err(format!("node {at} ({}): {what}", self.list[at].port));
            let Some(info) = self.ask(at, "CLUSTER INFO") else { return not("no answer") };
            if !info.text().contains("cluster_state:ok") {
                return not("its cluster is not in order");
            }
            let Some(mut known) = self.try_known(at) else { return not("it shows no cluster") };
            known.iter_mut().for_each(|node| node.flags.retain(|flag| flag != "myself"));
            if known.iter().any(|node| node.is("fail") || node.is("fail?")) || known.len() != places.len() {
                return not(&format!("it shows {known:?}"));
            }
            let leads = known.iter().any(|node| node.port == self.list[at].port && !node.slots.is_empty());
            if leads {
                let info = self.ask(at, "INFO raft").map(|info| info.text()).unwrap_or_default();
                if !info.contains(&format!("raft_voters:{voters_wanted}")) {
                    return not(&format!("its shard has not {voters_wanted} voters:\n{info}"));
                }
                if places.len() >= self.voters && !info.contains("cairn_underreplicated_shards:0") {
                    return not(&format!("a shard misses a voter:\n{info}"));
                }
            }
            if *seen.get_or_insert_with(|| known.clone()) != known {
                return not("it shows another cluster than the first");
            }
        }
        Ok(())
    }
}

/// Parses a reply to CLUSTER NODES.
pub(crate) fn parse(nodes: &Value) -> Option<Vec<Known>> {
    let text = nodes.text();
    let line = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        let (ip_and_port, _) = fields.get(1)?.split_once('@')?;
        Some(Known {
            id: fields[0].to_owned(),
            port: ip_and_port.rsplit_once(':')?.1.parse().ok()?,
            flags: fields.get(2)?.split(',').map(str::to_owned).collect(),
            master: fields.get(3).filter(|id| **id != "-").map(|id| (*id).to_owned()),
            slots: fields.iter().skip(8).map(|slots| (*slots).to_owned()).collect(),
        })
    };
    matches!(nodes, Value::Bulk(_)).then(|| text.lines().map(line).collect())?
}

/// The address of a node in the form that redis-cli takes.
pub(crate) fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Runs `redis-cli --cluster`; returns whether it succeeded, and its output.
pub(crate) fn redis_cli_cluster(arguments: &[impl AsRef<std::ffi::OsStr>]) -> (bool, String) {
    let mut command = outside_program("redis-cli");
    command.arg("--cluster").args(arguments).stdin(Stdio::null());
    let output = command.output().expect("redis-cli: run `cargo xtask test` once, it sets up what the tests need");
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}
