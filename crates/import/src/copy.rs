//! Copies the keys of a running server, or of all masters of a running cluster, while programs go on writing to it.
//!
//! Where the source allows PSYNC, its stream says what changes (`copy/streamed.rs`). Otherwise:
//!
//! ```text
//! pass 1     SCAN, DUMP and PEXPIRETIME of every key, RESTORE at the target
//! pass 2...  the same, but only what differs from the pass before is sent: keys that are gone are deleted
//! ```
//!
//! A pass that finds no difference is the last one. So the copy is complete as soon as nobody writes to the source any more.
//! It needs none of the commands that managed services refuse to their users: no PSYNC, no CONFIG, no MIGRATE.

mod streamed;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyspace::DATABASE_COUNT;
use resp::Value;

use crate::batch::Batch;
use crate::link::{Connect, Failure, Link};
use crate::report::Report;
use crate::send::{Sender, Target, advice, routes};

/// How many keys a step of SCAN looks at.
const SCAN_COUNT: &[u8] = b"500";
/// So many bytes of values are collected before they are sent.
const BATCH_BYTES: usize = 1 << 20;
/// How many values are asked for at a time. Each may be long.
const VALUES_AT_ONCE: usize = 32;

/// The pause after a pass without changes, if the copy goes on.
const PASS_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Where keys come from.
pub struct Origin<'a> {
    /// The address of a server, or of any node of a cluster: `host:port`.
    pub address: String,
    /// The name to log in with; empty for the default user.
    pub user: String,
    /// The password; empty for none.
    pub password: Vec<u8>,
    /// Connects to a server.
    pub connect: &'a Connect<'a>,
    /// Waits for a time.
    pub pause: &'a dyn Fn(Duration),
    /// Whether the copy goes on when nothing changes any more.
    pub follows: bool,
}

impl Origin<'_> {
    fn open(&self, address: &str) -> Result<Link, String> {
        Link::open(self.connect, address, &self.user, &self.password).map_err(|why| why.to_string())
    }
}

/// How far a copy is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyProgress {
    /// It goes over all keys.
    Pass(Pass),
    /// The source's stream cannot be read, for this reason. Passes do the rest.
    NoStream(String),
    /// All keys were sent, and changes follow as they are made.
    Following,
    /// The target has everything, and nothing changes.
    Level,
}

/// What a pass has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// Its number, from 1 on.
    pub number: u64,
    /// How many keys the source had so far.
    pub keys: u64,
    /// How many of them were sent, or deleted at the target, because they differ from the pass before.
    pub changed: u64,
    /// Whether it has seen all keys.
    pub is_over: bool,
}

/// What the target has of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Copied {
    /// `None` if it is not known.
    checksum: Option<u64>,
    deadline_ms: Option<u64>,
    /// The pass that saw it last.
    pass: u64,
}

/// The database and the name of a key.
type Name = (u8, Vec<u8>);

/// Copies until nothing changes any more. `progress` is called often.
///
/// # Errors
/// What went wrong, and how to go on.
pub fn copy(
    origin: &Origin<'_>,
    target: &Target<'_>,
    now_ms: &dyn Fn() -> u64,
    progress: &mut dyn FnMut(CopyProgress),
) -> Result<Report, String> {
    let mut links = masters(origin)?;
    let mut sender = Sender::open(target)?;
    let mut databases = Vec::new();
    for link in &mut links {
        databases.push(databases_of(link)?);
    }
    sender.refuse_databases(databases.iter().flatten().copied())?;
    let mut copier = Copier {
        sender,
        copied: BTreeMap::new(),
        pass: Pass::default(),
        replaces: target.replaces,
        knows_deadlines: true,
        now_ms,
    };
    copier.functions(&mut links[0])?;
    let mut report = Report::default();
    let mut is_done = copier.stream(origin, &mut links, &mut report, progress)?;
    while !is_done {
        copier.pass_over(&mut links, progress)?;
        if copier.pass.changed == 0 {
            progress(CopyProgress::Level);
            is_done = !origin.follows;
            if origin.follows {
                (origin.pause)(PASS_AGAIN_AFTER);
            }
        }
    }
    report.keys.clear();
    copier.copied.keys().for_each(|(database, _)| *report.keys.entry(*database).or_default() += 1);
    Ok(report)
}

/// Connections to the server, or to all masters of its cluster.
fn masters(origin: &Origin<'_>) -> Result<Vec<Link>, String> {
    let mut first = origin.open(&origin.address)?;
    let Ok(slots) = first.ask(&[b"CLUSTER", b"SLOTS"]) else { return Ok(vec![first]) };
    let host = origin.address.rsplit_once(':').map_or(&*origin.address, |(host, _)| host);
    let routes = routes(&slots, host)
        .ok_or_else(|| format!("{} belongs to a cluster in which some slots have no master", origin.address))?;
    routes.into_iter().collect::<BTreeSet<_>>().iter().map(|address| origin.open(address)).collect()
}

/// The databases that have keys.
fn databases_of(link: &mut Link) -> Result<Vec<u8>, String> {
    let address = link.address().to_owned();
    let Ok(info) = link.ask(&[b"INFO", b"keyspace"]) else { return Ok(vec![0]) };
    let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
    let number = |line: &str| line.strip_prefix("db")?.split(':').next()?.parse::<usize>().ok();
    let numbers = text.lines().filter_map(number);
    numbers
        .map(|number| match u8::try_from(number) {
            Ok(database) if number < DATABASE_COUNT => Ok(database),
            _ => Err(format!("{address} has keys in database {number}: there are only {DATABASE_COUNT} here")),
        })
        .collect()
}

struct Copier<'a> {
    sender: Sender<'a>,
    copied: BTreeMap<Name, Copied>,
    pass: Pass,
    replaces: bool,
    /// Whether the source has PEXPIRETIME, which Redis 7 brought.
    knows_deadlines: bool,
    now_ms: &'a dyn Fn() -> u64,
}

impl Copier<'_> {
    /// Goes over all keys once.
    fn pass_over(&mut self, links: &mut [Link], progress: &mut dyn FnMut(CopyProgress)) -> Result<(), String> {
        self.pass = Pass { number: self.pass.number + 1, ..Pass::default() };
        for link in links {
            for database in databases_of(link)? {
                self.database(link, database, progress)?;
            }
        }
        self.delete_gone()?;
        progress(CopyProgress::Pass(Pass { is_over: true, ..self.pass }));
        // From here on the target has what this copy has put there.
        self.replaces = true;
        Ok(())
    }

    /// Copies the functions, if the source has any and shows them.
    fn functions(&mut self, link: &mut Link) -> Result<(), String> {
        let Ok(payload) = link.ask(&[b"FUNCTION", b"DUMP"]) else { return Ok(()) };
        let payload = payload.as_bytes().unwrap_or_default();
        if rdb::restore_libraries(payload).is_ok_and(|libraries| libraries.is_empty()) {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.push(0, 0, [&b"FUNCTION"[..], b"RESTORE", payload, b"REPLACE"]);
        self.sender.send(&batch)
    }

    fn database(
        &mut self,
        link: &mut Link,
        database: u8,
        progress: &mut dyn FnMut(CopyProgress),
    ) -> Result<(), String> {
        link.ask(&[b"SELECT", database.to_string().as_bytes()])?;
        let (mut cursor, mut batch) = (b"0".to_vec(), Batch::default());
        loop {
            let page = link.ask(&[b"SCAN", &cursor, b"COUNT", SCAN_COUNT])?;
            let (next, keys) =
                page_of(&page).ok_or_else(|| format!("{}: SCAN has an unknown reply", link.address()))?;
            for keys in keys.chunks(VALUES_AT_ONCE) {
                self.keys(link, database, keys, &mut batch)?;
                if batch.bytes() >= BATCH_BYTES {
                    self.sender.send(&batch)?;
                    batch.clear();
                }
            }
            progress(CopyProgress::Pass(self.pass));
            if next == b"0" {
                return self.sender.send(&batch);
            }
            cursor = next;
        }
    }

    /// Adds the keys to the batch that differ from what the target has.
    fn keys(&mut self, link: &mut Link, database: u8, keys: &[Vec<u8>], batch: &mut Batch) -> Result<(), String> {
        let mut deadlines = self.ask_all(link, keys, if self.knows_deadlines { b"PEXPIRETIME" } else { b"PTTL" })?;
        if self.knows_deadlines && deadlines.iter().any(|reply| matches!(reply, Value::Error(_))) {
            self.knows_deadlines = false;
            deadlines = self.ask_all(link, keys, b"PTTL")?;
        }
        let now_ms = (self.now_ms)();
        // BEHIND the deadlines: a key that got another value since then is found by the next pass.
        let values = self.ask_all(link, keys, b"DUMP")?;
        for ((key, deadline), value) in keys.iter().zip(deadlines).zip(values) {
            if let Value::Error(line) = &value {
                let (name, why) = (key.escape_ascii(), String::from_utf8_lossy(line));
                return Err(advice(&format!("{} does not give the key {name}: {why}", link.address())));
            }
            let Some(payload) = value.as_bytes() else {
                if self.copied.remove(&(database, key.clone())).is_some() {
                    batch.push(database, 0, [b"DEL", &key[..]]);
                }
                continue;
            };
            let deadline_ms = match deadline.as_integer().and_then(|ms| u64::try_from(ms).ok()) {
                Some(ms) if self.knows_deadlines => Some(ms),
                Some(ttl_ms) => Some(now_ms + ttl_ms),
                None => None,
            };
            self.pass.keys += 1;
            let copied = Copied { checksum: Some(checksum(payload)), deadline_ms, pass: self.pass.number };
            let known = self.copied.insert((database, key.clone()), copied);
            // By PTTL a deadline is known only roughly.
            let same_deadline = |known: &Copied| match (known.deadline_ms, deadline_ms) {
                (Some(one), Some(other)) if !self.knows_deadlines => one.abs_diff(other) < 1000,
                (one, other) => one == other,
            };
            if known.is_some_and(|known| known.checksum == copied.checksum && same_deadline(&known)) {
                continue;
            }
            self.pass.changed += u64::from(known.is_none_or(|known| known.pass < self.pass.number));
            let deadline = deadline_ms.unwrap_or(0).to_string();
            let mut words: Vec<&[u8]> = vec![b"RESTORE", key, deadline.as_bytes(), payload, b"ABSTTL"];
            if self.replaces || known.is_some() {
                words.push(b"REPLACE");
            }
            batch.push(database, 0, words);
        }
        Ok(())
    }

    /// Sends a command for each key, and returns the replies.
    fn ask_all(&self, link: &mut Link, keys: &[Vec<u8>], command: &[u8]) -> Result<Vec<Value>, String> {
        let mut raw = Vec::new();
        for key in keys {
            raw.clear();
            resp::write_command(&mut raw, [command, key]);
            link.push_here(&raw);
        }
        link.flush().map_err(|error| advice(&format!("the connection to {} is lost: {error}", link.address())))?;
        let mut replies = Vec::with_capacity(keys.len());
        loop {
            match link.next() {
                Ok(Some((_, value))) => replies.push(value),
                Ok(None) => return Ok(replies),
                Err(Failure::Refused(why) | Failure::Lost(why)) => return Err(advice(&why)),
            }
        }
    }

    /// Deletes the keys that this pass has not seen.
    fn delete_gone(&mut self) -> Result<(), String> {
        let (now_ms, pass) = ((self.now_ms)(), self.pass.number);
        let mut batch = Batch::default();
        let gone = self.copied.iter().filter(|(_, copied)| copied.pass < pass);
        for ((database, key), copied) in gone {
            // What has expired goes by itself.
            self.pass.changed += u64::from(copied.deadline_ms.is_none_or(|deadline_ms| deadline_ms > now_ms));
            batch.push(*database, 0, [b"DEL", &key[..]]);
        }
        self.copied.retain(|_, copied| copied.pass == pass);
        self.sender.send(&batch)
    }
}

/// The cursor and the keys of a reply to SCAN.
fn page_of(page: &Value) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let [cursor, keys] = page.as_array()? else { return None };
    let keys = keys.as_array()?.iter().map(|key| Some(key.as_bytes()?.to_vec())).collect::<Option<_>>()?;
    Some((cursor.as_bytes()?.to_vec(), keys))
}

/// The checksum at the end of what DUMP returns.
fn checksum(payload: &[u8]) -> u64 {
    payload.last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
