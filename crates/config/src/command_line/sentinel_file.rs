//! The command line and the file of a Sentinel:
//!
//! ```text
//! cairn-server FILE --sentinel [--directive value ...]      also as cairn-sentinel FILE
//! cairn-server --vote-in HOST:PORT --for PID [--directive value ...]     a voter process, started by a Sentinel
//! ```
//! The file has the format of Redis Sentinel. Lines that do not begin with `sentinel` are ordinary directives.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use crate::directives::sentinel::master_name;
use crate::files;
use crate::files::Files;
use crate::load::{Invocation, LoadError, Loaded, Loader, Origin};
use crate::params;
use crate::settings::{Member, Settings};
use crate::words;

/// redis: REDIS_SENTINEL_PORT
const PORT: u16 = 26_379;
/// The maximum number of masters, and of known servers per master.
const MASTERS_MAX: usize = 1000;
const KNOWN_MAX: usize = 64;
const SCRIPT: &str = "is not run: programs that subscribe to +switch-master hear the same";

/// The parsed command line and file of `--sentinel`.
#[derive(Debug)]
pub struct SentinelCommand {
    /// The ordinary directives. Here `port` is the port for Sentinel clients.
    pub loaded: Loaded,
    /// The parsed `sentinel` lines.
    pub sentinel: Sentinel,
}

/// The parsed command line of `--vote-in`, which runs a vote-only process.
#[derive(Debug)]
pub struct VoterCommand {
    /// The peer address at which the process asks to become a voter.
    pub peer: String,
    /// The pid of the parent process. The voter exits when its parent exits.
    pub parent: u32,
    /// The directives.
    pub settings: Settings,
}

/// The `sentinel` lines of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sentinel {
    /// `myid`; empty if there is none.
    pub id: String,
    /// The masters to watch.
    pub masters: Vec<WatchedMaster>,
    /// The `sentinel` lines that are not about a master, as names and values. A rewrite leaves them unchanged.
    pub settings: Vec<(String, String)>,
    /// For the log: what each line means in Cairn.
    pub notes: Vec<String>,
    /// For the log: the lines that have no effect although an operator may rely on them.
    pub warnings: Vec<String>,
}

/// A master that a Sentinel watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedMaster {
    /// The master's name.
    pub name: String,
    /// The master's address, as of the time when the file was written.
    pub at: Member,
    /// Only reported; it has no effect.
    pub quorum: usize,
    /// After how many ms of silence the master is shown as down.
    pub down_after_ms: u64,
    /// Only reported; it has no effect.
    pub failover_timeout_ms: u64,
    /// Only reported; it has no effect.
    pub parallel_syncs: u64,
    /// The user to log in as; empty: the default one.
    pub user: String,
    /// The password; empty: none.
    pub password: String,
    /// The master's last known replicas.
    pub replicas: Vec<Member>,
    /// `rename-command`: each command, with the name that it has on the master and its replicas.
    pub renames: Vec<(String, String)>,
    /// Further lines about the master as names and values. A rewrite leaves them unchanged.
    pub others: Vec<(String, String)>,
}

impl WatchedMaster {
    /// Creates a master with Redis's default settings.
    pub fn new(name: String, at: Member, quorum: usize) -> Self {
        Self {
            name,
            at,
            quorum,
            down_after_ms: 30_000,
            failover_timeout_ms: 180_000,
            parallel_syncs: 1,
            user: String::new(),
            password: String::new(),
            replicas: Vec::new(),
            renames: Vec::new(),
            others: Vec::new(),
        }
    }

    /// Changes one setting, as a line of the file or SENTINEL SET does. Returns a description of what the setting means
    /// in Cairn.
    ///
    /// # Errors
    /// Why the value is refused.
    pub fn set(&mut self, option: &str, value: &str) -> Result<&'static str, String> {
        let number = || value.parse::<u64>().ok().filter(|number| *number > 0);
        let positive = || number().ok_or_else(|| format!("{option} needs a number above 0"));
        Ok(match option {
            "down-after-milliseconds" => {
                self.down_after_ms = positive()?;
                "says when it is shown as down. The voters elect another one within about a second, whatever it is"
            }
            "failover-timeout" => {
                self.failover_timeout_ms = positive()?;
                "is only shown: an election has no such time"
            }
            "parallel-syncs" => {
                self.parallel_syncs = positive()?;
                "is only shown: replicas need no copy after a failover"
            }
            "quorum" => {
                self.quorum = usize::try_from(positive()?).map_err(|why| why.to_string())?;
                "is only shown: a majority of the voters decides"
            }
            "auth-user" => {
                value.clone_into(&mut self.user);
                "is the user to log in as"
            }
            "auth-pass" => {
                value.clone_into(&mut self.password);
                "is the password of the master and its replicas, and proves that this process may vote"
            }
            "rename-command" => {
                let (from, to) = value.split_once(' ').unwrap_or((value, value));
                self.rename(from, to)
            }
            "notification-script" | "client-reconfig-script" => {
                self.store_line(option, value);
                SCRIPT
            }
            "master-reboot-down-after-period" | "config-epoch" | "leader-epoch" => {
                self.store_line(option, value);
                "has no effect: the voters track elections themselves"
            }
            _ => return Err(format!("there is no '{option}' of a master")),
        })
    }

    fn rename(&mut self, from: &str, to: &str) -> &'static str {
        self.renames.retain(|(known, _)| !known.eq_ignore_ascii_case(from));
        self.renames.push((from.to_owned(), to.to_owned()));
        "is the name under which the command is sent"
    }

    fn store_line(&mut self, option: &str, value: &str) {
        self.others.retain(|(known, _)| known != option);
        self.others.push((option.to_owned(), value.to_owned()));
    }

    /// Formats the master's `sentinel` lines for the configuration file.
    fn lines(&self) -> Vec<String> {
        let Self { name, at, quorum, .. } = self;
        let mut lines = vec![format!("sentinel monitor {name} {} {} {quorum}", at.host, at.port)];
        let mut add = |option: &str, value: String| lines.push(format!("sentinel {option} {name} {value}"));
        add("down-after-milliseconds", self.down_after_ms.to_string());
        add("failover-timeout", self.failover_timeout_ms.to_string());
        add("parallel-syncs", self.parallel_syncs.to_string());
        for (option, text) in [("auth-user", &self.user), ("auth-pass", &self.password)] {
            if !text.is_empty() {
                add(option, quoted(text));
            }
        }
        self.others.iter().for_each(|(option, value)| add(option, quoted(value)));
        self.renames.iter().for_each(|(from, to)| add("rename-command", format!("{} {}", quoted(from), quoted(to))));
        self.replicas.iter().for_each(|replica| add("known-replica", format!("{} {}", replica.host, replica.port)));
        lines
    }
}

fn quoted(text: &str) -> String {
    String::from_utf8_lossy(&words::quote(text.as_bytes())).into_owned()
}

impl Sentinel {
    /// Returns the `original` file with its `sentinel` lines replaced by the current state.
    ///
    /// # Errors
    /// If the file is not text.
    pub fn rewritten(&self, original: &[u8]) -> Result<Vec<u8>, String> {
        let original = files::to_utf8(original.to_vec())?;
        let mut new_lines = vec![format!("sentinel myid {}", self.id)];
        new_lines.extend(self.settings.iter().map(|(name, value)| format!("sentinel {name} {}", quoted(value))));
        new_lines.extend(self.masters.iter().flat_map(WatchedMaster::lines));
        let (mut text, mut new_lines) = (Vec::new(), Some(new_lines));
        for line in files::lines(&original) {
            let is_sentinel_line =
                line.trim_ascii_start().get(..9).is_some_and(|word| word.eq_ignore_ascii_case(b"sentinel "));
            if !is_sentinel_line {
                text.extend_from_slice(line);
                text.push(b'\n');
            } else if let Some(new_lines) = new_lines.take() {
                new_lines.iter().for_each(|line| text.extend_from_slice(format!("{line}\n").as_bytes()));
            }
        }
        new_lines.into_iter().flatten().for_each(|line| text.extend_from_slice(format!("{line}\n").as_bytes()));
        Ok(text)
    }

    fn master(&mut self, name: &str) -> Result<&mut WatchedMaster, String> {
        let master = self.masters.iter_mut().find(|master| master.name == name);
        master.ok_or_else(|| format!("no such master with name '{name}': 'sentinel monitor' has to define it"))
    }

    /// Parses one line, given as its words after `sentinel`.
    fn take(&mut self, line: &[&str]) -> Result<(), String> {
        let (option, rest) = line.split_first().ok_or("wrong number of arguments")?;
        let option = option.to_ascii_lowercase();
        let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0).ok_or("the port is invalid");
        let meaning = match (option.as_str(), rest) {
            ("monitor", [name, host, port, quorum]) => {
                master_name(name)?;
                let at = Member { host: (*host).to_owned(), port: number(port)? };
                let quorum = quorum.parse().ok().filter(|quorum| *quorum > 0).ok_or("Quorum must be 1 or greater.")?;
                if self.masters.len() == MASTERS_MAX || self.masters.iter().any(|master| master.name == *name) {
                    return Err("Duplicate master name, or too many masters.".to_owned());
                }
                self.masters.push(WatchedMaster::new((*name).to_owned(), at, quorum));
                "is watched, and gets a third vote from one of its Sentinels if it has one replica"
            }
            ("myid", [id]) => {
                if id.len() != 40 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                    return Err("Malformed Sentinel id in myid option.".to_owned());
                }
                (*id).clone_into(&mut self.id);
                "is the id of this Sentinel"
            }
            ("known-replica" | "known-slave", [name, host, port]) => {
                let replica = Member { host: (*host).to_owned(), port: number(port)? };
                let known = &mut self.master(name)?.replicas;
                if known.len() < KNOWN_MAX && !known.contains(&replica) {
                    known.push(replica);
                }
                "is asked for the master, too"
            }
            // Ignore the line: the other Sentinel announces itself within two seconds anyway.
            ("known-sentinel", [name, ..]) => self.master(name).map(|_| "has no effect: Sentinels find each other")?,
            ("current-epoch", [_]) => "has no effect: the voters track elections themselves",
            ("announce-ip" | "announce-port" | "resolve-hostnames" | "announce-hostnames", [value]) => {
                self.settings.push((option.clone(), (*value).to_owned()));
                match option.as_str() {
                    "announce-hostnames" => "says whether clients are told the host names of servers",
                    "resolve-hostnames" => "with yes, clients are told IP addresses, unless announce-hostnames is yes",
                    _ => "is told to the other Sentinels",
                }
            }
            ("deny-scripts-reconfig" | "sentinel-user" | "sentinel-pass", [value]) => {
                self.settings.push((option.clone(), (*value).to_owned()));
                "has no effect: there are no scripts, and Sentinels do not log in at each other"
            }
            ("rename-command", [name, from, to]) => self.master(name)?.rename(from, to),
            (_, [name, value]) => self.master(name)?.set(&option, value)?,
            _ => return Err("Unrecognized sentinel configuration statement.".to_owned()),
        };
        let shown = if option.ends_with("pass") { format!("{option} ...") } else { line.join(" ") };
        let notes = if meaning == SCRIPT { &mut self.warnings } else { &mut self.notes };
        notes.push(format!("sentinel {shown}: {meaning}"));
        Ok(())
    }
}

/// Parses a command line with `--sentinel` or `--vote-in`; `None` for any other command line.
pub(crate) fn parse(
    args: &[&[u8]],
    variables: &[(String, Vec<u8>)],
    files: &dyn Files,
) -> Option<Result<Invocation, LoadError>> {
    if let [b"--vote-in", peer, b"--for", parent, rest @ ..] = args {
        return Some(vote(peer, parent, rest, variables, files));
    }
    args.iter().any(|arg| arg.eq_ignore_ascii_case(b"--sentinel")).then(|| sentinel(args, variables, files))
}

fn wrong(reason: &str) -> LoadError {
    LoadError::of_flag("--sentinel", reason.to_owned())
}

fn sentinel(args: &[&[u8]], variables: &[(String, Vec<u8>)], files: &dyn Files) -> Result<Invocation, LoadError> {
    let args: Vec<&[u8]> = args.iter().copied().filter(|arg| !arg.eq_ignore_ascii_case(b"--sentinel")).collect();
    let Some((file, flags)) = args.split_first().filter(|(file, _)| !file.starts_with(b"-")) else {
        return Err(wrong("a Sentinel needs a configuration file: cairn-server FILE --sentinel"));
    };
    let mut loader = Loader::new(files);
    loader.defaults(variables)?;
    loader.settings.port = PORT;
    loader.sentinel_lines = Some(Vec::new());
    let path = PathBuf::from(OsStr::from_bytes(file));
    loader.file(&path, None)?;
    loader.adding.clear();
    loader.variables(variables)?;
    loader.adding.clear();
    loader.flags(flags)?;
    let mut lines = loader.sentinel_lines.take().unwrap_or_default();
    // As in Redis, process the `monitor` lines first, wherever they are in the file.
    let is_monitor = |words: &[String]| words.first().is_some_and(|word| word.eq_ignore_ascii_case("monitor"));
    lines.sort_by_key(|(words, _)| !is_monitor(words));
    let mut sentinel = Sentinel::default();
    for (words, origin) in lines {
        let line: Vec<&str> = words.iter().map(String::as_str).collect();
        sentinel.take(&line).map_err(|reason| {
            let shown = if words[0].to_ascii_lowercase().ends_with("pass") { "..." } else { &words[1..].join(" ") };
            LoadError { origin, line: format!("sentinel {} {shown}", words[0]), reason }
        })?;
    }
    let loaded = loader.finish(Some(path))?;
    if loaded.settings.client_port() == 0 {
        return Err(wrong("a Sentinel needs a port or a tls-port: its clients have nothing else to ask"));
    }
    Ok(Invocation::Sentinel(Box::new(SentinelCommand { loaded, sentinel })))
}

fn vote(
    peer: &[u8],
    parent: &[u8],
    flags: &[&[u8]],
    variables: &[(String, Vec<u8>)],
    files: &dyn Files,
) -> Result<Invocation, LoadError> {
    let parent = std::str::from_utf8(parent).ok().and_then(|parent| parent.parse().ok());
    let parent = parent.ok_or_else(|| wrong("--for takes the id of a process"))?;
    let mut loader = Loader::new(files);
    loader.variables(variables)?;
    loader.flags(flags)?;
    let settings = loader.finish(None)?.settings;
    let peer = String::from_utf8_lossy(peer).into_owned();
    Ok(Invocation::Vote(Box::new(VoterCommand { peer, parent, settings })))
}

impl Loader<'_> {
    /// Stores a `sentinel` line for later parsing. Returns false if the server is not a Sentinel.
    pub(crate) fn defer_sentinel_line(&mut self, values: &[&[u8]], origin: &Origin) -> bool {
        let Some(lines) = &mut self.sentinel_lines else { return false };
        let words = values.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        lines.push((words, origin.clone()));
        true
    }
}

/// The `sentinel` lines, collected until all files are read: the words and the origin of each line.
pub(crate) type Lines = Vec<(Vec<String>, Origin)>;

/// Whether a directive may be passed to the vote-only process.
pub fn is_for_voters(name: &str) -> bool {
    const TOPICS: [&str; 6] = ["tls-", "loglevel", "logfile", "election-timeout", "cluster-secret", "bind-source-addr"];
    params::param(name).is_some() && TOPICS.iter().any(|topic| name.starts_with(topic)) && name != "tls-port"
}

#[cfg(test)]
mod tests;
