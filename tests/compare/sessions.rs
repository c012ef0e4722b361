//! Seeded sessions on several connections, in lock step with Valkey: transactions, blocking, subscriptions, tracking
//! and refused commands. `CAIRN_TEST_SEED=n` sets the first seed, and `CAIRN_TEST_SESSIONS=n` their number.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::cluster::proxy_only;
use crate::harness::nodes::{FREE_PORT, Nodes};
use crate::harness::tools::Valkey;
use crate::harness::trio::Trio;
use crate::harness::{Client, Dice, Server, Value, wait_for, wire};

const SESSIONS: u64 = 6;
const STEPS: usize = 150;
const CONNECTIONS: usize = 3;
/// How long Cairn may take for what Valkey has sent already.
const WITHIN: Duration = Duration::from_secs(20);

const KEYS: [&str; 6] = ["a", "b", "c", "la", "lb", "lc"];
const USER: &str = "ACL SETUSER limited reset on nopass ~a ~b ~la &* +@all -incr";
/// `$s` is a key of a string, `$l` of a list, and `$c` a channel. The letters `a`, `b` and `c` are on three shards.
const LINES: &[&str] = &[
    "MULTI",
    "EXEC",
    "DISCARD",
    "WATCH $s",
    "WATCH $s $l",
    "UNWATCH",
    "SELECT 0",
    "SELECT 1",
    "SELECT 99",
    "HELLO 2",
    "HELLO 3",
    "HELLO 3",
    "HELLO 4",
    "RESET",
    "AUTH limited any",
    "AUTH nobody any",
    "PING",
    "ECHO text",
    "CLIENT SETNAME name",
    "CLIENT GETNAME",
    "GET $s",
    "GET $s",
    "MGET $s $s",
    "LRANGE $l 0 -1",
    "EXISTS $s $l",
    "DBSIZE",
    "SET $s 1",
    "INCR $s",
    "INCR $l",
    "MSET $s 2 $s 3",
    "DEL $s $l",
    "RENAME $s $s",
    "MOVE $s 1",
    "FLUSHDB",
    "SWAPDB 0 1",
    "RPUSH $l x",
    "RPUSH $l y z",
    "LPOP $l",
    "LMOVE $l $l LEFT RIGHT",
    "BLPOP $l 0",
    "BLPOP $l $l 0",
    "BLMOVE $l $l LEFT RIGHT 0",
    "EVAL return(redis.call('incr',KEYS[1])) 1 $s",
    "EVAL return{redis.call('get',KEYS[1]),redis.call('get',KEYS[2])} 2 $s $s",
    "EVAL return(redis.call('publish',ARGV[1],'script')) 0 $c",
    "EVALSHA 0000000000000000000000000000000000000000 0",
    "SUBSCRIBE $c",
    "UNSUBSCRIBE $c",
    "UNSUBSCRIBE $c",
    "PSUBSCRIBE $c*",
    "PUNSUBSCRIBE $c*",
    "SSUBSCRIBE $c",
    "SUNSUBSCRIBE $c",
    "PUBLISH $c text",
    "SPUBLISH $c text",
    "PUBSUB NUMSUB $c",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON NOLOOP",
    "CLIENT TRACKING ON BCAST",
    "CLIENT TRACKING OFF",
    "CLIENT GETREDIR",
    "UNKNOWN word",
    "GET",
    "EXEC word",
    "SET $s 1 NX XX",
];

/// One end of a connection, with what has arrived unasked.
struct End {
    client: Client,
    messages: VecDeque<Value>,
    invalidated: BTreeSet<String>,
}

impl End {
    fn new(client: Client) -> Self {
        client.set_timeout(WITHIN);
        Self { client, messages: VecDeque::new(), invalidated: BTreeSet::new() }
    }

    /// Reads one frame. Returns it if it is a reply.
    fn read(&mut self) -> Result<Option<String>, String> {
        let (value, raw) = self.client.raw_reply().map_err(|error| format!("nothing arrives: {error}"))?;
        let elements = value.elements();
        match elements.first().map(Value::text).as_deref() {
            Some("message" | "pmessage" | "smessage") => self.messages.push_back(value),
            Some("invalidate") if elements[1] == Value::Null => self.invalidated.extend(KEYS.map(str::to_owned)),
            Some("invalidate") => self.invalidated.extend(elements[1].elements().iter().map(Value::text)),
            // The other fields of HELLO name the server and the client.
            Some("server") => return Ok(Some(format!("{:?}", &elements[4..6]))),
            _ => return Ok(Some(raw.escape_ascii().to_string())),
        }
        Ok(None)
    }

    fn reply(&mut self) -> Result<String, String> {
        loop {
            if let Some(reply) = self.read()? {
                return Ok(reply);
            }
        }
    }

    /// Reads what has arrived so far, up to the first reply.
    fn poll(&mut self) -> Result<Option<String>, String> {
        while self.client.has_input() {
            if let Some(reply) = self.read()? {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Reads frames that are no replies, until a condition holds.
    fn read_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), String> {
        while !is_done(self) {
            self.read()?.map_or(Ok(()), |reply| Err(format!("a reply without a command: {reply}")))?;
        }
        Ok(())
    }
}

/// The flags that CLIENT LIST shows for a client.
fn flags(observer: &mut Client, id: &str) -> String {
    let listed = observer.run(&format!("CLIENT LIST ID {id}")).text();
    listed.split(' ').find_map(|field| field.strip_prefix("flags=")).expect("it is connected").to_owned()
}

/// A connection to each server.
struct Connection {
    valkey: End,
    cairn: End,
    /// Its id on Valkey.
    id: String,
    is_blocked: bool,
    is_in_multi: bool,
}

impl Connection {
    /// Compares what Valkey has sent by now with what Cairn sends. `observer` is another client of Valkey.
    fn compare(&mut self, observer: &mut Client) -> Result<(), String> {
        let expected = wait_for("a reply or a blocked client", || {
            // The first round trip lets Valkey send all that the last command has caused.
            observer.run("PING");
            let is_blocked = flags(observer, &self.id).contains('b');
            let reply = self.valkey.poll().expect("Valkey answers");
            (reply.is_some() || is_blocked || !self.is_blocked).then_some(reply)
        });
        if let Some(expected) = expected {
            self.is_blocked = false;
            let found = self.cairn.reply().map_err(|why| format!("expected {expected}, but {why}"))?;
            if found != expected {
                return Err(format!("expected {expected}\nfound    {found}"));
            }
            self.is_in_multi = flags(observer, &self.id).contains('x');
            assert_eq!(self.valkey.poll(), Ok(None));
        }
        for expected in std::mem::take(&mut self.valkey.messages) {
            self.cairn.read_until(|end| !end.messages.is_empty()).map_err(|why| format!("for {expected:?}: {why}"))?;
            let found = self.cairn.messages.pop_front();
            if found.as_ref() != Some(&expected) {
                return Err(format!("expected {expected:?}\nfound    {found:?}"));
            }
        }
        // Cairn may invalidate more than Valkey does.
        for key in std::mem::take(&mut self.valkey.invalidated) {
            let has_key = |end: &End| end.invalidated.contains(&key);
            self.cairn.read_until(has_key).map_err(|why| format!("for the invalidation of {key}: {why}"))?;
            self.cairn.invalidated.remove(&key);
        }
        self.cairn.messages.front().map_or(Ok(()), |message| Err(format!("an extra message: {message:?}")))
    }

    fn send(&mut self, line: &str) {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        for end in [&mut self.valkey, &mut self.cairn] {
            end.client.send(&wire::encode(&words)).expect("it is connected");
        }
        // A client has no cache while it speaks RESP2, and so may have missed an extra invalidation.
        if line == "HELLO 3" {
            self.cairn.invalidated.extend(KEYS.map(str::to_owned));
        }
        self.is_blocked = true;
    }
}

fn draw(dice: &mut Dice, seed: u64, may_block: bool, is_in_multi: bool) -> String {
    if dice.once_in(if is_in_multi { 4 } else { 12 }) {
        return if is_in_multi { "EXEC" } else { "MULTI" }.to_owned();
    }
    let fits = |line: &&str| match is_in_multi {
        // Cairn runs the commands on data before those about the session.
        true => !["AUTH", "HELLO", "'publish'"].iter().any(|word| line.contains(word)),
        false => may_block || !line.starts_with("BL"),
    };
    let line = std::iter::repeat_with(|| dice.pick(LINES)).find(fits);
    let mut word = |word: &str| {
        let letter = dice.pick(&["a", "b", "c"]);
        // A proxy still counts the subscribers of the last session for a moment.
        word.replace("$s", letter).replace("$l", &format!("l{letter}")).replace("$c", &format!("{seed}-{letter}"))
    };
    line.expect("the iterator is endless").split(' ').map(&mut word).collect::<Vec<_>>().join(" ")
}

/// Runs one session. The error has its lines, and the difference.
fn run_session(seed: u64, valkey: &Valkey, ports: &[u16]) -> Result<(), String> {
    let mut observer = valkey.client();
    for client in [&mut observer, &mut Client::connect(ports[0])] {
        for line in ["FLUSHALL", USER] {
            wait_for(line, || (client.run(line) == Value::ok()).then_some(()));
        }
    }
    let connect = |port: &u16| {
        let mut client = valkey.client();
        let id = client.run("CLIENT ID").text();
        Connection {
            valkey: End::new(client),
            cairn: End::new(Client::connect(*port)),
            id,
            is_blocked: false,
            is_in_multi: false,
        }
    };
    let mut connections: Vec<Connection> = ports.iter().cycle().take(CONNECTIONS).map(connect).collect();
    let mut dice = Dice(seed);
    let mut history = format!("seed {seed}\n");
    for _ in 0..STEPS {
        // Clients that block at the same time on several shards are served in no certain order.
        let may_block = connections.iter().all(|connection| !connection.is_blocked);
        let free: Vec<usize> = (0..CONNECTIONS).filter(|at| !connections[*at].is_blocked).collect();
        let at = free[dice.below(free.len())];
        let line = draw(&mut dice, seed, may_block, connections[at].is_in_multi);
        history.push_str(&format!("{at}> {line}\n"));
        connections[at].send(&line);
        for at in (at..at + CONNECTIONS).map(|at| at % CONNECTIONS) {
            connections[at].compare(&mut observer).map_err(|why| format!("{history}connection {at}: {why}"))?;
        }
    }
    Ok(())
}

/// Runs the sessions, with one connection on each port in turn.
fn run_sessions(ports: &[u16]) {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first = number("CAIRN_TEST_SEED").unwrap_or(0);
    let valkey = Valkey::start(&[]);
    let seeds = first..first + number("CAIRN_TEST_SESSIONS").unwrap_or(SESSIONS);
    let differences: Vec<String> = seeds.filter_map(|seed| run_session(seed, &valkey, ports).err()).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
#[ignore = "needs Valkey"]
fn sessions_on_the_normal_port_equal_those_of_valkey() {
    let server = Server::start(&[]);
    run_sessions(&[server.port]);
}

#[test]
#[ignore = "needs Valkey"]
fn sessions_on_the_proxy_ports_of_a_cluster_equal_those_of_valkey() {
    let nodes = Nodes::create_with(3, 0, &[&format!("proxy-port {FREE_PORT}")]);
    run_sessions(&[0, 1, 2].map(|at| nodes.proxy_port(at)));
}

#[test]
#[ignore = "needs Valkey"]
fn sessions_on_a_sidecar_of_a_cluster_equal_those_of_valkey() {
    let nodes = Nodes::create(3, 0);
    let sidecar = proxy_only::start(&[nodes.list[0].port], &[]);
    run_sessions(&[sidecar.port]);
}

#[test]
#[ignore = "needs Valkey"]
fn sessions_on_a_sidecar_of_replicated_servers_equal_those_of_valkey() {
    let trio = Trio::start(&[]);
    let sidecar = proxy_only::start(&[trio.nodes[0].port], &[]);
    run_sessions(&[sidecar.port]);
}
