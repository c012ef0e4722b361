//! Sends the content of files to a running server, or to the masters of a running cluster.
//!
//! ```text
//! RDB       read once to the end, so that a damaged file changes nothing; then again, and its keys are sent
//! a log     its commands run in this process (replay.rs), and the keys that they leave behind are sent
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;

use commands::lookup;
use keyspace::FrozenKey;
use resp::{ArgumentRanges, Value};
use slot::{SLOT_COUNT, Slot};

use crate::batch::{Batch, Command};
use crate::link::{Connect, Failure, Link};
use crate::places::Found;
use crate::replay::Replay;
use crate::report::Report;
use crate::source::{Source, SourceOptions};

/// How many bytes of commands are read before they are sent.
const BATCH_BYTES: usize = 1 << 20;
/// How many bytes are sent to a server before its replies are read. Their replies fit into the buffers of a connection.
const SENT_BYTES: usize = 128 << 10;
/// How often a command is sent again because its slot is moving.
const TRIES_MAX: usize = 100;

/// Where keys go, and how.
pub struct Target<'a> {
    /// The address of a server, or of any node of a cluster: `host:port`.
    pub address: String,
    /// The name to log in with; empty for the default user.
    pub user: String,
    /// The password; empty for none.
    pub password: Vec<u8>,
    /// Whether keys that exist there are replaced. Without this, the first one ends the import.
    pub replaces: bool,
    /// If set, only the keys of these slots are sent, and all of them to `address`.
    pub slots: Option<RangeInclusive<u16>>,
    /// Connects to a server.
    pub connect: &'a Connect<'a>,
}

/// How far an import is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// So many bytes of so many were looked through.
    Checked(u64, u64),
    /// So many bytes of so many were sent; of a log, so many keys.
    Sent(u64, u64),
}

/// Sends the keys of these files. `progress` is called often.
///
/// # Errors
/// What went wrong, and how to go on.
pub fn send(
    found: &Found,
    target: &Target<'_>,
    options: SourceOptions,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, String> {
    let options = SourceOptions { replaces: target.replaces, ..options };
    let mut source = Source::new(found, options);
    let (mut batch, mut replay) = (Batch::default(), Replay::default());
    while source.read(&mut batch, BATCH_BYTES).map_err(|error| error.to_string())? {
        run(&mut batch, found.is_log.then_some(&mut replay), &mut source, options.now_ms)?;
        progress(Progress::Checked(source.read_bytes(), source.total_bytes()));
    }
    run(&mut batch, found.is_log.then_some(&mut replay), &mut source, options.now_ms)?;
    let mut report = std::mem::take(&mut source.report);
    let mut sender = Sender::open(target)?;
    if !found.is_log {
        sender.refuse_databases(report.keys.keys().copied())?;
        let mut source = Source::new(found, options);
        let mut is_more = true;
        while is_more {
            is_more = source.read(&mut batch, BATCH_BYTES).map_err(|error| error.to_string())?;
            sender.send(&batch)?;
            batch.clear();
            progress(Progress::Sent(source.read_bytes(), source.total_bytes()));
        }
        return Ok(report);
    }
    let (frozen, functions) = replay.finish();
    report.keys.clear();
    for key in frozen.keys() {
        let database = u8::try_from(key.database).expect("there are sixteen databases");
        match key.deadline_ms {
            Some(deadline_ms) if deadline_ms <= options.now_ms => report.expired += 1,
            _ => *report.keys.entry(database).or_default() += 1,
        }
    }
    sender.refuse_databases(report.keys.keys().copied())?;
    sender.send(&functions)?;
    let (mut sent, total) = (0, report.key_count());
    for key in frozen.keys().filter(|key| key.deadline_ms.is_none_or(|deadline_ms| deadline_ms > options.now_ms)) {
        push_frozen(&mut batch, &key, target.replaces);
        sent += 1;
        if batch.bytes() >= BATCH_BYTES {
            sender.send(&batch)?;
            batch.clear();
            progress(Progress::Sent(sent, total));
        }
    }
    sender.send(&batch)?;
    Ok(report)
}

/// Runs the commands of a log. Those of an RDB file are only read.
fn run(batch: &mut Batch, replay: Option<&mut Replay>, source: &mut Source, now_ms: u64) -> Result<(), String> {
    if let Some(replay) = replay {
        for command in batch.iter() {
            replay
                .run(command, now_ms)
                .map_err(|why| format!("{}, at byte {}: {why}", source.file().display(), command.offset))?;
        }
    }
    batch.clear();
    Ok(())
}

fn push_frozen(batch: &mut Batch, key: &FrozenKey<'_>, replaces: bool) {
    let database = u8::try_from(key.database).expect("there are sixteen databases");
    let deadline = key.deadline_ms.unwrap_or(0).to_string();
    let payload = rdb::dump_with_producers(&key.to_value(), 0);
    let mut words: Vec<&[u8]> = vec![b"RESTORE", key.key, deadline.as_bytes(), &payload, b"ABSTTL"];
    if replaces {
        words.push(b"REPLACE");
    }
    batch.push(database, 0, words);
}

/// The connections to the target.
pub(crate) struct Sender<'a> {
    target: &'a Target<'a>,
    /// In a cluster, the address of each slot's master.
    routes: Option<Vec<String>>,
    links: BTreeMap<String, Link>,
}

impl<'a> Sender<'a> {
    pub(crate) fn open(target: &'a Target<'a>) -> Result<Self, String> {
        let mut sender = Self { target, routes: None, links: BTreeMap::new() };
        if target.slots.is_none() {
            sender.find_masters()?;
        }
        Ok(sender)
    }

    fn link(&mut self, address: &str) -> Result<&mut Link, String> {
        if !self.links.contains_key(address) {
            let Target { connect, user, password, .. } = self.target;
            let link = Link::open(connect, address, user, password).map_err(|why| why.to_string())?;
            self.links.insert(address.to_owned(), link);
        }
        Ok(self.links.get_mut(address).expect("just opened"))
    }

    /// Asks the target which servers have the slots.
    fn find_masters(&mut self) -> Result<(), String> {
        let address = self.target.address.clone();
        match self.link(&address)?.ask(&[b"CLUSTER", b"SLOTS"]) {
            Ok(slots) => {
                let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
                self.routes = Some(routes(&slots, host).ok_or_else(|| {
                    format!(
                        "{address} belongs to a cluster in which some slots have no master: finish the cluster first"
                    )
                })?);
                Ok(())
            }
            Err(why) if why.contains("cluster support disabled") => Ok(()),
            Err(why) => Err(format!("{address}: CLUSTER SLOTS: {why}")),
        }
    }

    /// A cluster may have only database 0.
    pub(crate) fn refuse_databases(&mut self, databases: impl Iterator<Item = u8>) -> Result<(), String> {
        let address = self.target.address.clone();
        for database in databases.collect::<BTreeSet<_>>() {
            let selected = self.link(&address)?.ask(&[b"SELECT", database.to_string().as_bytes()]);
            selected.map_err(|why| {
                format!(
                    "nothing was sent: there are keys in database {database}, and {address} does not have that ({why})"
                )
            })?;
        }
        self.link(&address)?.ask(&[b"SELECT", b"0"]).map(drop)
    }

    /// Sends commands, and checks their replies.
    pub(crate) fn send(&mut self, batch: &Batch) -> Result<(), String> {
        let commands: Vec<Command<'_>> = batch.iter().collect();
        for (at, command) in commands.iter().enumerate() {
            for address in self.addresses_of(command) {
                let link = self.link(&address)?;
                link.push(command.database, at as u64, command.raw);
                if link.waiting_bytes() >= SENT_BYTES {
                    self.flush(&address, &commands)?;
                }
            }
        }
        let addresses: Vec<String> = self.links.keys().cloned().collect();
        // To all first, so that they work at the same time.
        for link in self.links.values_mut() {
            let address = link.address().to_owned();
            link.flush().map_err(|error| lost(&address, &error))?;
        }
        addresses.iter().try_for_each(|address| self.flush(address, &commands))
    }

    /// The servers that a command is for: the master of its key's slot, or all masters.
    fn addresses_of(&self, command: &Command<'_>) -> Vec<String> {
        if let Some(slots) = &self.target.slots
            && slot_of(command).is_some_and(|slot| !slots.contains(&slot.number()))
        {
            return Vec::new();
        }
        let Some(routes) = &self.routes else { return vec![self.target.address.clone()] };
        match slot_of(command) {
            Some(slot) => vec![routes[slot.index()].clone()],
            None => routes.iter().collect::<BTreeSet<_>>().into_iter().cloned().collect(),
        }
    }

    /// Sends what waits for a server, and reads all of its replies.
    fn flush(&mut self, address: &str, commands: &[Command<'_>]) -> Result<(), String> {
        let mut again = Vec::new();
        let link = self.link(address)?;
        link.flush().map_err(|error| lost(address, &error))?;
        loop {
            match link.next() {
                Ok(None) => break,
                Ok(Some((at, value))) => {
                    let command = &commands[usize::try_from(at).expect("it is an index")];
                    if let Some(why) = refusal(&value, command) {
                        again.push((command, why));
                    }
                }
                Err(Failure::Refused(why) | Failure::Lost(why)) => return Err(advice(&why)),
            }
        }
        again.into_iter().try_for_each(|(command, why)| self.follow(address, command, why))
    }

    /// Sends a command again to where the error says, as often as necessary.
    fn follow(&mut self, address: &str, command: &Command<'_>, mut why: String) -> Result<(), String> {
        let mut address = address.to_owned();
        for _ in 0..TRIES_MAX {
            let words: Vec<&str> = why.split(' ').collect();
            let asks = match words[..] {
                ["MOVED", slot, to] => {
                    if let (Some(routes), Ok(slot)) = (&mut self.routes, slot.parse::<usize>())
                        && let Some(route) = routes.get_mut(slot)
                    {
                        to.clone_into(route);
                    }
                    to.clone_into(&mut address);
                    false
                }
                ["ASK", _, to] => {
                    to.clone_into(&mut address);
                    true
                }
                ["TRYAGAIN", ..] => false,
                _ => break,
            };
            let link = self.link(&address)?;
            if asks {
                link.ask(&[b"ASKING"])?;
            }
            link.push(command.database, 0, command.raw);
            link.flush().map_err(|error| lost(&address, &error))?;
            match link.next() {
                Ok(Some((_, value))) => match refusal(&value, command) {
                    None => return Ok(()),
                    Some(next) => why = next,
                },
                Ok(None) => return Ok(()),
                Err(Failure::Refused(why) | Failure::Lost(why)) => return Err(advice(&why)),
            }
        }
        let name = shown_key(command);
        if why.starts_with("BUSYKEY") {
            return Err(format!("{address} has the key {name} already: --replace yes replaces such keys"));
        }
        Err(advice(&format!("{address} refuses the key {name}, at byte {} of the file: {why}", command.offset)))
    }
}

/// The error of a reply; `None` if the command has done its work.
fn refusal(value: &Value, command: &Command<'_>) -> Option<String> {
    match value {
        Value::Error(line) => Some(String::from_utf8_lossy(line).into_owned()),
        // SET NX has found the key.
        value if value.is_null() && command.raw.windows(7).any(|word| word == b"\r\nSET\r\n") => {
            Some("BUSYKEY".to_owned())
        }
        _ => None,
    }
}

fn lost(address: &str, error: &io::Error) -> String {
    let why = if error.kind() == ErrorKind::BrokenPipe { "it was closed".to_owned() } else { error.to_string() };
    advice(&format!("the connection to {address} is lost: {why}"))
}

pub(crate) fn advice(why: &str) -> String {
    format!("{why}. Some keys were sent: repeat the import with --replace yes to send all of them again")
}

fn shown_key(command: &Command<'_>) -> String {
    let mut ranges = ArgumentRanges::default();
    let arguments = resp::parse_stored(command.raw, &mut ranges).expect("it was written by a batch");
    arguments.get(1).unwrap_or_default().escape_ascii().to_string()
}

fn slot_of(command: &Command<'_>) -> Option<Slot> {
    let mut ranges = ArgumentRanges::default();
    let arguments = resp::parse_stored(command.raw, &mut ranges).expect("it was written by a batch");
    commands::slot_of(lookup(arguments.name())?, arguments).ok()?
}

/// The master of each slot in the reply to CLUSTER SLOTS. `None`: some slot has none.
pub(crate) fn routes(slots: &Value, own_host: &str) -> Option<Vec<String>> {
    let mut routes = vec![String::new(); usize::from(SLOT_COUNT)];
    for range in slots.as_array()? {
        let [first, last, master, ..] = range.as_array()? else { return None };
        let [host, port, ..] = master.as_array()? else { return None };
        let host = host.as_bytes().map(String::from_utf8_lossy).filter(|host| !host.is_empty() && host != "?");
        let address = format!("{}:{}", host.as_deref().unwrap_or(own_host), port.as_integer()?);
        let places = usize::try_from(first.as_integer()?).ok()?..=usize::try_from(last.as_integer()?).ok()?;
        routes.get_mut(places)?.fill(address);
    }
    routes.iter().all(|route| !route.is_empty()).then_some(routes)
}
