//! The Sentinel adapter: answers the command SENTINEL and computes Sentinel events, both from a snapshot of the state
//! of some masters.
//!
//! The snapshot is a value ([`SentinelState`]). A node builds it from what it knows of its shards, and a Sentinel
//! process from the replies of the servers that it watches. Redis's Sentinels elect a new master, but in Cairn the
//! shard's voters do. So this adapter only reports the result.
//!
//! - `run` answers a command from a snapshot. It writes the reply, or returns a `SentinelRequest` for the caller to
//!   execute.
//! - `events` compares two snapshots, and returns events such as `+switch-master` and `+sdown`.

mod events;
mod info;
mod quorum;
mod replies;

use commands::Arity;
use resp::{Arguments, Reply};

pub use events::{Event, events};
pub use info::{Process, write_info};
pub use quorum::Votes;

/// The first word of the message `unreached,HOST:PORT,SENTINEL_ID` on the hello channel: that Sentinel cannot reach that
/// replica. Other Sentinels ignore the message, because a hello message has eight words.
pub const UNREACHED: &str = "unreached";
/// The first word of the message `changed-secret,,SENTINEL_ID`: the voter of that Sentinel would restart with another secret.
pub const CHANGED_SECRET: &str = "changed-secret";
/// The first word of the message `stray,HOST:PORT,SENTINEL_ID`: the Sentinel at that address publishes no hello messages
/// on this master any more, but still answers clients.
pub const STRAY: &str = "stray";
/// The first word of the message `second-master,HOST:PORT,SENTINEL_ID`: the server there is a master too, with other data.
pub const SECOND_MASTER: &str = "second-master";
/// The first word of the message `other-data,,SENTINEL_ID`: the receiver is a master, but lacks the data set that this
/// Sentinel knows.
pub const OTHER_DATA: &str = "other-data";
/// The first word of the message `former-data,,SENTINEL_ID`: that Sentinel keeps the copy of a data set that the servers
/// have lost or replaced.
pub const FORMER_DATA: &str = "former-data";
/// The first word of the message `bad-configuration,,SENTINEL_ID`: that Sentinel could not start again with its file.
pub const BAD_CONFIGURATION: &str = "bad-configuration";
/// The first word of the message `failing-disk,,SENTINEL_ID`: the disk of that Sentinel hangs or cannot be written.
pub const FAILING_DISK: &str = "failing-disk";
/// The first words of all reports of faults.
pub const REPORTS: [&str; 8] =
    [BAD_CONFIGURATION, FAILING_DISK, UNREACHED, CHANGED_SECRET, STRAY, SECOND_MASTER, OTHER_DATA, FORMER_DATA];

/// The last known state of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance {
    /// The host at which clients reach the server.
    pub host: String,
    /// The server's client port.
    pub port: u16,
    /// The server's run id: 40 hex digits; empty if the server has never answered.
    pub run_id: String,
    /// For how many ms the server has not answered.
    pub silent_ms: u64,
    /// Whether the server has been silent for so long that it counts as down.
    pub is_down: bool,
    /// Whether a replica or a Sentinel cannot be reached now. Clients skip it, although it is not down yet.
    pub is_disconnected: bool,
    /// How many ms ago the server last answered INFO, or a Sentinel last sent its hello message.
    pub last_info_ms: u64,
    /// For how many ms the server has had its role.
    pub in_role_ms: u64,
    /// The server's last reply to INFO; empty if that is not cached.
    pub info: String,
}

/// A replica of a master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// The replica's address and last known state.
    pub at: Instance,
    /// Whether the replica is in contact with its master.
    pub follows: bool,
    /// The address of the master that the replica reports; empty if it knows none.
    pub master: (String, u16),
    /// The replica's replication offset.
    pub offset: u64,
    /// A lower number is preferred in a failover; 0: it is never promoted.
    pub priority: u32,
    /// Whether SENTINEL REPLICAS lists it.
    pub is_announced: bool,
}

/// Another Sentinel that watches the same master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerSentinel {
    /// The other Sentinel's address and last known state.
    pub at: Instance,
}

/// A master, with its replicas and its Sentinels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Master {
    /// The name by which clients ask for it.
    pub name: String,
    /// The current master, or the last one if there is none now.
    pub at: Instance,
    /// Whether no server can serve the master's clients now (`o_down`).
    pub is_lost: bool,
    /// Whether a failover is in progress.
    pub is_changing: bool,
    /// Clients do not get the address, because another server may answer there, or be the master, by now.
    pub is_withheld: bool,
    /// The config epoch, which increases whenever another server becomes the master.
    pub epoch: u64,
    /// The replicas, in the order of their addresses.
    pub replicas: Vec<Replica>,
    /// The other Sentinels, in the order of their ids.
    pub sentinels: Vec<PeerSentinel>,
    /// The voter counts of the master's shard; `None` if the master is not known to be a Cairn server.
    pub votes: Option<Votes>,
    /// The directives about this master.
    pub rules: MasterSettings,
}

/// The directives about a master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterSettings {
    /// How many Sentinels have to agree that the master is down. This value is only displayed: the shard's voters
    /// decide.
    pub quorum: usize,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `failover-timeout`. This value is only displayed.
    pub failover_timeout_ms: u64,
    /// `parallel-syncs`. This value is only displayed.
    pub parallel_syncs: u64,
}

impl Default for MasterSettings {
    /// The defaults of a newly monitored master. // redis: sentinel.c
    fn default() -> Self {
        Self { quorum: 2, down_after_ms: 30_000, failover_timeout_ms: 180_000, parallel_syncs: 1 }
    }
}

/// Everything that a Sentinel knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelState {
    /// The Sentinel's id: 40 hex digits.
    pub id: String,
    /// The highest epoch that the Sentinel has seen.
    pub epoch: u64,
    /// The masters, in the order of their names.
    pub masters: Vec<Master>,
}

impl SentinelState {
    /// The master with this name.
    pub fn master(&self, name: &[u8]) -> Option<&Master> {
        self.masters.iter().find(|master| master.name.as_bytes() == name)
    }
}

/// A request that the caller has to execute, because it changes the Sentinel's state or needs its settings. The adapter
/// has not written a reply yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SentinelRequest {
    /// Promote a replica of the master with this name.
    Failover(String),
    /// Watch another master.
    Monitor {
        /// The master's name.
        name: String,
        /// The master's host, as the client gave it.
        host: String,
        /// The master's port.
        port: u16,
        /// The quorum.
        quorum: usize,
    },
    /// Do not watch this master any more.
    Remove(String),
    /// Forget the replicas and Sentinels of the masters whose names match this pattern, and discover them again.
    Reset(Vec<u8>),
    /// Change the directives of a master: pairs of names and values.
    Set(String, Vec<(String, String)>),
    /// SENTINEL CONFIG GET with the names that are asked for.
    ShowSettings(Vec<String>),
    /// SENTINEL CONFIG SET with pairs of names and values.
    ChangeSettings(Vec<(String, String)>),
    /// Write the configuration file.
    Flush,
}

const NO_MASTER: &str = "ERR No such master with that name";
/// The periods that SENTINEL DEBUG shows, with Cairn's real values where Cairn has such a period. The order is that of
/// Redis. // redis: sentinel.c sentinelSetDebugConfigParameters
const TIMES: [(&str, &str); 4] =
    [("INFO-PERIOD", "1000"), ("PING-PERIOD", "100"), ("PUBLISH-PERIOD", "2000"), ("DEFAULT-DOWN-AFTER", "30000")];

/// The subcommands with their arity, which counts `SENTINEL` too. The names with `primary` are Valkey's.
const SUBCOMMANDS: &[(&str, Arity, &str)] = &[
    ("ckquorum", Arity::Exactly(3), "CKQUORUM <master-name>"),
    ("config", Arity::AtLeast(3), "CONFIG GET <param> | CONFIG SET <param> <value>"),
    ("debug", Arity::AtLeast(2), "DEBUG"),
    ("failover", Arity::Exactly(3), "FAILOVER <master-name>"),
    ("flushconfig", Arity::Exactly(2), "FLUSHCONFIG"),
    ("get-master-addr-by-name", Arity::Exactly(3), "GET-MASTER-ADDR-BY-NAME <master-name>"),
    ("get-primary-addr-by-name", Arity::Exactly(3), "GET-PRIMARY-ADDR-BY-NAME <master-name>"),
    ("help", Arity::Exactly(2), "HELP"),
    ("info-cache", Arity::AtLeast(3), "INFO-CACHE <master-name>"),
    ("is-master-down-by-addr", Arity::Exactly(6), "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>"),
    ("is-primary-down-by-addr", Arity::Exactly(6), "IS-PRIMARY-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>"),
    ("master", Arity::Exactly(3), "MASTER <master-name>"),
    ("masters", Arity::Exactly(2), "MASTERS"),
    ("monitor", Arity::Exactly(6), "MONITOR <name> <ip> <port> <quorum>"),
    ("myid", Arity::Exactly(2), "MYID"),
    ("pending-scripts", Arity::Exactly(2), "PENDING-SCRIPTS"),
    ("primaries", Arity::Exactly(2), "PRIMARIES"),
    ("primary", Arity::Exactly(3), "PRIMARY <master-name>"),
    ("remove", Arity::Exactly(3), "REMOVE <master-name>"),
    ("replicas", Arity::Exactly(3), "REPLICAS <master-name>"),
    ("reset", Arity::Exactly(3), "RESET <pattern>"),
    ("sentinels", Arity::Exactly(3), "SENTINELS <master-name>"),
    ("set", Arity::AtLeast(5), "SET <master-name> <option> <value> [<option> <value> ...]"),
    ("simulate-failure", Arity::AtLeast(2), "SIMULATE-FAILURE"),
    ("slaves", Arity::Exactly(3), "SLAVES <master-name>"),
];

/// Runs a SENTINEL command. Either writes the reply, or returns a request that the caller has to execute and reply to.
pub fn run(watched: &SentinelState, arguments: Arguments<'_>, reply: &mut Reply) -> Option<SentinelRequest> {
    let Some(given) = arguments.get(1) else {
        reply.error("ERR wrong number of arguments for 'sentinel' command");
        return None;
    };
    let name = String::from_utf8_lossy(given).to_ascii_lowercase();
    let Some((name, arity, _)) = SUBCOMMANDS.iter().find(|(known, ..)| *known == name) else {
        let given = String::from_utf8_lossy(given);
        reply.error(format!("ERR unknown subcommand '{given}'. Try SENTINEL HELP."));
        return None;
    };
    if !arity.accepts(arguments.len()) {
        reply.error(format!("ERR wrong number of arguments for 'sentinel|{name}' command"));
        return None;
    }
    match request(name, watched, arguments) {
        Some(Ok(request)) => return Some(request),
        Some(Err(why)) => reply.error(why),
        None => answer(name, watched, arguments, reply),
    }
    None
}

fn word(arguments: Arguments<'_>, at: usize) -> String {
    String::from_utf8_lossy(arguments.get(at).unwrap_or_default()).into_owned()
}

/// Collects the arguments starting at index `from` as name-value pairs. // redis: sentinel.c sentinelSetCommand
fn pairs(arguments: Arguments<'_>, from: usize) -> Vec<(String, String)> {
    (from..arguments.len()).step_by(2).map(|at| (word(arguments, at), word(arguments, at + 1))).collect()
}

/// Parses a subcommand that the caller has to execute, and returns the request or an error reply. `None` for the
/// read-only subcommands.
fn request(name: &str, watched: &SentinelState, arguments: Arguments<'_>) -> Option<Result<SentinelRequest, String>> {
    let asked = arguments.get(2).unwrap_or_default();
    let known = |request: fn(String) -> SentinelRequest| match watched.master(asked) {
        Some(master) => Ok(request(master.name.clone())),
        None => Err(NO_MASTER.to_owned()),
    };
    Some(match name {
        "failover" => match watched.master(asked) {
            Some(master) if master.is_changing => Err("INPROG Failover already in progress".to_owned()),
            Some(master) if master.replicas.iter().all(|replica| replica.at.is_down || replica.priority == 0) => {
                Err("NOGOODSLAVE No suitable replica to promote".to_owned())
            }
            _ => known(SentinelRequest::Failover),
        },
        "remove" => known(SentinelRequest::Remove),
        "reset" => Ok(SentinelRequest::Reset(asked.to_vec())),
        "flushconfig" => Ok(SentinelRequest::Flush),
        "set" => known(|name| SentinelRequest::Set(name, Vec::new())).and_then(|request| match request {
            SentinelRequest::Set(name, _) if arguments.len() % 2 == 1 => {
                Ok(SentinelRequest::Set(name, pairs(arguments, 3)))
            }
            _ => Err(format!(
                "ERR Unknown option or number of arguments for SENTINEL SET '{}'",
                word(arguments, arguments.len() - 1)
            )),
        }),
        "monitor" => monitor(watched, arguments),
        "config" => {
            let (is_get, is_set) = (asked.eq_ignore_ascii_case(b"get"), asked.eq_ignore_ascii_case(b"set"));
            if is_get && arguments.len() > 3 {
                Ok(SentinelRequest::ShowSettings((3..arguments.len()).map(|at| word(arguments, at)).collect()))
            } else if is_set && arguments.len() > 4 && arguments.len() % 2 == 1 {
                Ok(SentinelRequest::ChangeSettings(pairs(arguments, 3)))
            } else {
                Err("ERR Only SENTINEL CONFIG GET <option> / SET <option> <value> are supported.".to_owned())
            }
        }
        _ => return None,
    })
}

fn monitor(watched: &SentinelState, arguments: Arguments<'_>) -> Result<SentinelRequest, String> {
    let (name, host) = (word(arguments, 2), word(arguments, 3));
    let quorum = word(arguments, 5).parse::<i64>().map_err(|_| "ERR Invalid quorum")?;
    let port = word(arguments, 4).parse::<i64>().map_err(|_| "ERR Invalid port")?;
    let quorum = usize::try_from(quorum).ok().filter(|quorum| *quorum > 0);
    let quorum = quorum.ok_or("ERR Quorum must be 1 or greater.")?;
    let port = u16::try_from(port).ok().filter(|port| *port > 0).ok_or("ERR Invalid port number")?;
    if watched.master(name.as_bytes()).is_some() {
        return Err("ERR Duplicate master name.".to_owned());
    }
    Ok(SentinelRequest::Monitor { name, host, port, quorum })
}

/// Replies to the subcommands that only read the state.
fn answer(name: &str, watched: &SentinelState, arguments: Arguments<'_>, reply: &mut Reply) {
    let asked = arguments.get(2).unwrap_or_default();
    match name {
        "masters" | "primaries" => {
            reply.array(watched.masters.len());
            watched.masters.iter().for_each(|master| replies::write_master(master, reply));
        }
        "myid" => reply.bulk(&watched.id),
        "pending-scripts" => reply.array(0),
        "help" => {
            let lines = SUBCOMMANDS.iter().map(|(.., usage)| *usage);
            reply.array(1 + SUBCOMMANDS.len());
            reply.simple("SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
            lines.for_each(|line| reply.simple(line));
        }
        "debug" if arguments.len() > 2 => {
            reply.error(
                "ERR These times cannot be changed: the voters of a shard notice by themselves that its master is gone",
            );
        }
        "debug" => {
            reply.map(TIMES.len());
            for (name, ms) in TIMES {
                reply.bulk(name);
                reply.bulk(ms);
            }
        }
        "simulate-failure" => reply.error("ERR There is no failure to simulate: this Sentinel elects nobody"),
        "get-master-addr-by-name" | "get-primary-addr-by-name" => match watched.master(asked) {
            Some(master) if master.is_withheld => {
                reply.error("IDONTKNOW The master is not confirmed, and a failover may be under way: ask again")
            }
            Some(master) if !master.at.host.is_empty() => {
                reply.array(2);
                reply.bulk(&master.at.host);
                reply.bulk(master.at.port.to_string());
            }
            _ => reply.null_array(),
        },
        "is-master-down-by-addr" | "is-primary-down-by-addr" => {
            let is_it = |master: &&Master| {
                master.at.host.as_bytes() == asked && master.at.port.to_string() == word(arguments, 3)
            };
            let is_down = watched.masters.iter().find(is_it).is_some_and(|master| master.at.is_down);
            reply.array(3);
            reply.integer(i64::from(is_down));
            // This Sentinel never votes for a leader.
            reply.bulk("*");
            reply.integer(0);
        }
        "info-cache" => {
            let wanted =
                |master: &&Master| (2..arguments.len()).any(|at| arguments.get(at) == Some(master.name.as_bytes()));
            let masters: Vec<&Master> = watched.masters.iter().filter(wanted).collect();
            reply.map(masters.len());
            masters.into_iter().for_each(|master| replies::write_infos(master, reply));
        }
        _ => match watched.master(asked) {
            None => reply.error(NO_MASTER),
            Some(master) => of_master(name, master, reply),
        },
    }
}

fn of_master(name: &str, master: &Master, reply: &mut Reply) {
    match name {
        "master" | "primary" => replies::write_master(master, reply),
        "replicas" | "slaves" => {
            let announced = || master.replicas.iter().filter(|replica| replica.is_announced);
            reply.array(announced().count());
            announced().for_each(|replica| replies::write_replica(replica, &master.rules, reply));
        }
        "sentinels" => {
            reply.array(master.sentinels.len());
            master.sentinels.iter().for_each(|other| replies::write_peer_sentinel(other, &master.rules, reply));
        }
        "ckquorum" => quorum::check(master, reply),
        _ => unreachable!("every subcommand has an answer"),
    }
}

#[cfg(test)]
mod tests;
