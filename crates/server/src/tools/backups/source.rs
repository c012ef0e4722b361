//! The source of a backup: a server or a cluster. Requests go to the current leader of each shard.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;

use anyhow::anyhow;
use backup::{KeyCounts, ShardDigest};
use import::{Endpoint, Environment as _, Failure, Link};
use raft::Clock as _;

use super::listing::{History, Shard, ShardListing, read_history, read_listed};
use super::short_id;
use crate::process::clock::SystemClock;
use crate::tools::terminal::Terminal;

/// After this time without a leader, the operator is told what the backup waits for.
const REPORT_AFTER_NS: u64 = 2_000_000_000;
/// The pause before all nodes are asked again.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// A part of the error with which a former master refuses all requests, until an operator decides about its data.
const SUPERSEDED: &str = ", and this server has other data";

/// What an error reply to SHARDCOPY means for the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refusal {
    /// Another node, or the same node a little later, may answer.
    Transient,
    /// The requested entries are not in the log any more, or the log ends before what was copied.
    Outdated,
    /// The server does not know the command.
    UnknownCommand,
    Other,
}

impl Refusal {
    /// Reads the error reply of a server, which may have any version.
    fn of(error: &str) -> Self {
        match error.split_once(' ') {
            Some(("NOTLEADING" | "LOADING" | "MASTERDOWN" | "CLUSTERDOWN", _)) => Self::Transient,
            Some(("LOGGAP", _)) => Self::Outdated,
            Some(("ERR", message)) if message.starts_with("the log of this shard ends before") => Self::Outdated,
            _ if error.contains("unknown command") => Self::UnknownCommand,
            _ => Self::Other,
        }
    }
}

/// The connections to the nodes that are copied.
pub(super) struct Source<'a> {
    endpoint: Endpoint,
    /// How long a shard may be without a leader that answers.
    timeout_seconds: u32,
    pub(super) terminal: &'a Terminal,
    /// The connection to each node, with a unique connection number.
    links: BTreeMap<String, (Link, u64)>,
    opened_count: u64,
    /// The last copied log position of each shard, by shard id.
    tails: BTreeMap<String, Tail>,
    /// The address of each shard's last known leader.
    leaders: BTreeMap<String, String>,
    /// The shards in the last listing.
    listed: Vec<Shard>,
    /// The address that has answered with that listing. It may differ from the one that the node announces.
    listed_by: String,
    /// The last node that has listed a password for `default`.
    protected_node: Option<String>,
    /// The ids of the shards whose leader has timed out. Requests do not wait for these again.
    leaderless: BTreeSet<String>,
    /// When the server of `--from` was first found to have unrelated data, by the monotonic clock.
    displaced_since_ns: Option<u64>,
    /// The latest [`History::discarded_ms`] of the nodes that have answered, which begin with that of `--from`.
    pub(super) discarded_ms: u64,
}

/// The last copied position in a shard's log. A node that was started on an older copy of its directory has other
/// entries at the same indexes. So each new connection must prove that its node has the last copied entry.
#[derive(Clone, Copy)]
struct Tail {
    /// The number of the connection over which the last entries were copied.
    link: u64,
    /// Whether the copy begins with a snapshot.
    has_snapshot: bool,
    /// The index, term and timestamp of the last copied entry that has a timestamp.
    entry: Option<[u64; 3]>,
    /// The term of the last copied entry.
    term: u64,
    /// Whether the node on that connection has been asked when it started.
    knows_start: bool,
}

/// A snapshot that a shard's leader has opened for copying.
pub(super) struct OpenSnapshot {
    pub(super) hash_key: [u64; 2],
    /// The snapshot's timestamp, term and index; `None` if the shard has no snapshot yet.
    pub(super) place: Option<[u64; 3]>,
    /// The address of the node that has the snapshot open.
    at: String,
}

/// A batch of consecutive entries from a shard's log: one reply to `SHARDCOPY LOG`.
pub(super) struct LogBatch {
    /// The index after the last committed entry.
    pub(super) end: u64,
    /// Every write that was acknowledged before this time has an index below `end`.
    pub(super) covered_ms: u64,
    pub(super) records: Vec<backup::Record>,
    /// When the leader's process started, if this is the first batch over its connection and the leader tells.
    pub(super) started_ms: Option<u64>,
}

/// Why the copy of a shard cannot continue from its current position.
#[derive(Debug)]
pub(super) enum CopyError {
    /// The needed entries are no longer in the log, or the cluster's shards have changed: start over.
    Outdated(String),
    /// A connection is lost: ask again.
    Lost(String),
    /// No leader has answered within the timeout.
    NoLeader(String),
    /// The server of `--from` is superseded, or has unrelated data now: do not retry.
    WrongSource(String),
    /// A fatal error: do not retry.
    Failed(anyhow::Error),
}

impl CopyError {
    pub(super) fn into_error(self) -> anyhow::Error {
        match self {
            Self::Outdated(why) | Self::Lost(why) | Self::NoLeader(why) | Self::WrongSource(why) => anyhow!(why),
            Self::Failed(error) => error,
        }
    }
}

impl<'a> Source<'a> {
    pub(super) fn new(endpoint: Endpoint, timeout_seconds: u32, terminal: &'a Terminal) -> Self {
        Self {
            endpoint,
            timeout_seconds,
            terminal,
            links: BTreeMap::new(),
            opened_count: 0,
            tails: BTreeMap::new(),
            leaders: BTreeMap::new(),
            listed: Vec::new(),
            listed_by: String::new(),
            protected_node: None,
            leaderless: BTreeSet::new(),
            displaced_since_ns: None,
            discarded_ms: 0,
        }
    }

    /// Lists the shards. Asks the known leaders first, then the node that the operator named, and then all others.
    ///
    /// A server with unrelated data may have the address of a node. Its listing counts only if all nodes were replaced.
    pub(super) fn list(&mut self) -> Result<ShardListing, CopyError> {
        let members = distinct(self.listed.iter().flat_map(|shard| &shard.addresses));
        let mut lost = String::new();
        let mut superseded = None;
        let mut unrelated = Vec::new();
        for address in distinct(self.leaders.values().chain([&self.endpoint.address]).chain(&members)) {
            match self.call(&address, &[b"SHARDCOPY", b"LIST"]) {
                Ok(listed) => {
                    let listed = read_listed(&listed).ok_or_else(|| unknown_reply(&address))?;
                    let was_single = members.len() <= 1 && address == self.listed_by;
                    if self.listed.is_empty() || was_single || listed.continues(&self.listed) {
                        return self.adopt(&address, listed);
                    }
                    unrelated.push((address, listed));
                }
                Err(Failure::Refused(why)) if Refusal::of(&why) == Refusal::UnknownCommand => {
                    return Err(CopyError::Failed(anyhow!("{address} is no Cairn server of this version: {why}")));
                }
                Err(Failure::Refused(why)) if Refusal::of(&why) != Refusal::Transient => {
                    return Err(CopyError::Failed(anyhow!("{address}: {why}")));
                }
                Err(Failure::Refused(why)) if why.contains(SUPERSEDED) && address == self.endpoint.address => {
                    superseded = Some(format!("{address}: {why}. Name the master with --from"));
                }
                Err(failure) => lost = failure.to_string(),
            }
        }
        let is_replaced = |member: &String| unrelated.iter().any(|(address, _)| address == member);
        let are_all_replaced = members.iter().all(is_replaced);
        let named = unrelated.iter().position(|(address, _)| *address == self.endpoint.address);
        match (superseded, named.map(|at| unrelated.swap_remove(at))) {
            (Some(why), _) => Err(CopyError::WrongSource(why)),
            (None, Some((address, listed))) if are_all_replaced => self.adopt(&address, listed),
            (None, Some((address, _))) => Err(self.displaced(&address)),
            (None, None) => Err(CopyError::Lost(lost)),
        }
    }

    /// Whether the leader of some shard answers now.
    pub(super) fn has_any_leader(&mut self) -> bool {
        self.listed.clone().iter().any(|shard| {
            let words = [b"SHARDCOPY", &b"COUNT"[..], shard.id.as_bytes()];
            let addresses = distinct([&self.endpoint.address].into_iter().chain(&shard.addresses));
            addresses.iter().any(|address| self.call(address, &words).is_ok())
        })
    }

    /// Makes a node's listing the current one, and completes it.
    fn adopt(&mut self, address: &str, mut listed: ShardListing) -> Result<ShardListing, CopyError> {
        self.prefer_password(address, &mut listed);
        // Ask AFTER the listing, so that the listed users are not newer than their time.
        listed.history = self.ask_history(address)?;
        let discarded_ms = listed.history.as_ref().map_or(0, |history| history.discarded_ms);
        self.discarded_ms = self.discarded_ms.max(discarded_ms);
        self.displaced_since_ns = None;
        address.clone_into(&mut self.listed_by);
        self.listed.clone_from(&listed.shards);
        self.leaders.retain(|id, _| listed.shards.iter().any(|shard| shard.id == *id));
        Ok(listed)
    }

    /// Each node has its own `requirepass`. While an earlier node still has one, its users replace those without.
    fn prefer_password(&mut self, address: &str, listed: &mut ShardListing) {
        if listed.has_password() {
            self.protected_node = Some(address.to_owned());
        } else if let Some(other) = self.protected_node.take().filter(|other| other != address)
            && let Ok(reply) = self.call(&other, &[b"SHARDCOPY", b"LIST"])
            && let Some(theirs) = read_listed(&reply).filter(ShardListing::has_password)
            && theirs.continues(&listed.shards)
        {
            listed.users = theirs.users;
            self.protected_node = Some(other);
        }
    }

    /// The error while the named server has unrelated data and no other node answers. It is fatal after the timeout.
    fn displaced(&mut self, address: &str) -> CopyError {
        let now_ns = SystemClock.monotonic_ns();
        let why = format!("{address} is another server or cluster now, and no node with the copied data answers");
        if now_ns - *self.displaced_since_ns.get_or_insert(now_ns) < u64::from(self.timeout_seconds) * 1_000_000_000 {
            return CopyError::Lost(why);
        }
        CopyError::WrongSource(format!("{why}. Name the right server with --from"))
    }

    fn ask_history(&mut self, address: &str) -> Result<Option<History>, CopyError> {
        match self.call(address, &[b"SHARDCOPY", b"HISTORY"]) {
            Ok(value) => read_history(&value).map(Some).ok_or_else(|| unknown_reply(address)),
            Err(Failure::Refused(why)) if Refusal::of(&why) != Refusal::Transient => Ok(None),
            Err(why) => Err(CopyError::Lost(why.to_string())),
        }
    }

    /// Asks the leader of a shard to count its keys and the slots that it serves. `None` if the leader's version cannot
    /// count, or the user lacks permission.
    pub(super) fn count(&mut self, shard: &Shard) -> Result<Option<(KeyCounts, u64)>, CopyError> {
        let (at, value) = match self.ask_leader(shard, &[b"SHARDCOPY", b"COUNT", shard.id.as_bytes()]) {
            Err(CopyError::Failed(why)) if !self.terminal.is_interrupted() => {
                self.terminal
                    .print_status(&format!("the keys of shard {} are not counted: {why}", short_id(&shard.id)));
                return Ok(None);
            }
            answered => answered?,
        };
        let counts = value.as_array().and_then(|items| {
            let numbers: Vec<u64> =
                items.iter().map(|item| u64::try_from(item.as_integer()?).ok()).collect::<Option<_>>()?;
            let [after, slots, pairs @ ..] = &numbers[..] else { return None };
            let keys = pairs.chunks(2).map(|pair| Some((u8::try_from(pair[0]).ok()?, *pair.get(1)?)));
            Some((KeyCounts { after: *after, keys: keys.collect::<Option<_>>()? }, *slots))
        });
        counts.map(Some).ok_or_else(|| unknown_reply(&at))
    }

    /// Asks the leader of a shard for the digest of its data. `None` if the leader refuses, as earlier versions do.
    pub(super) fn digest(&mut self, shard: &Shard) -> Result<Poll<Option<ShardDigest>>, CopyError> {
        let (at, value) = match self.ask_leader(shard, &[b"SHARDCOPY", b"DIGEST", shard.id.as_bytes()]) {
            Err(CopyError::Failed(why)) if !self.terminal.is_interrupted() => {
                self.terminal.print_status(&format!("shard {} is copied without a digest: {why}", short_id(&shard.id)));
                return Ok(Poll::Ready(None));
            }
            answered => answered?,
        };
        let Some(items) = value.as_array() else { return Ok(Poll::Pending) };
        let number = |item: &import::Value| std::str::from_utf8(item.as_bytes()?).ok()?.parse().ok();
        match items.iter().map(number).collect::<Option<Vec<u64>>>().as_deref() {
            Some(&[index, version, digest]) => Ok(Poll::Ready(Some(ShardDigest { index, version, digest }))),
            _ => Err(unknown_reply(&at)),
        }
    }

    /// Asks the leader of a shard to open its newest snapshot.
    pub(super) fn open_snapshot(&mut self, shard: &Shard) -> Result<OpenSnapshot, CopyError> {
        let (at, value) = self.ask_leader(shard, &[b"SHARDCOPY", b"SNAPSHOT", shard.id.as_bytes()])?;
        let head = value.as_array().and_then(|items| {
            let key = |place: usize| std::str::from_utf8(items.get(place)?.as_bytes()?).ok()?.parse().ok();
            let number = |place: usize| u64::try_from(items.get(place)?.as_integer()?).ok();
            let place = if items.len() > 2 { Some([number(2)?, number(3)?, number(4)?]) } else { None };
            Some(([key(0)?, key(1)?], place))
        });
        let (hash_key, place) = head.ok_or_else(|| unknown_reply(&at))?;
        self.tails.insert(
            shard.id.clone(),
            Tail { link: self.links[&at].1, has_snapshot: place.is_some(), entry: None, term: 0, knows_start: false },
        );
        Ok(OpenSnapshot { hash_key, place, at })
    }

    /// The next chunk of an open snapshot; `None` at the end.
    pub(super) fn chunk(&mut self, snapshot: &OpenSnapshot) -> Result<Option<Vec<u8>>, CopyError> {
        let value = self.call(&snapshot.at, &[b"SHARDCOPY", b"CHUNK"]).map_err(|failure| match failure {
            // The connection on which the snapshot was open is gone, or the node is no longer the leader.
            Failure::Lost(why) => CopyError::Lost(why),
            Failure::Refused(why) if Refusal::of(&why) == Refusal::Transient => CopyError::Lost(why),
            Failure::Refused(why) => CopyError::Failed(anyhow!("{}: {why}", snapshot.at)),
        })?;
        Ok(value.as_bytes().map(<[u8]>::to_vec))
    }

    /// Reads a batch of a shard's log entries, starting at index `from`. Fails unless they continue what was copied
    /// since [`Self::open_snapshot`].
    pub(super) fn log(&mut self, shard: &Shard, from: u64) -> Result<LogBatch, CopyError> {
        let (link, mut piece) = self.read_log(shard, from)?;
        let mut tail = Tail { link, ..self.tails[&shard.id] };
        if link != self.tails[&shard.id].link && !self.has_tail(shard, tail, from)? {
            let why = format!("the log of shard {} may not continue what was copied", short_id(&shard.id));
            return Err(CopyError::Outdated(why));
        }
        if link != self.tails[&shard.id].link || !tail.knows_start {
            piece.started_ms = self.ask_start(shard)?;
            tail.knows_start = true;
        }
        tail.term = piece.records.last().map_or(tail.term, |record| record.term);
        let timed = (from..).zip(&piece.records).filter(|(_, record)| record.time_ms > 0).last();
        tail.entry = timed.map(|(index, record)| [index, record.term, record.time_ms]).or(tail.entry);
        self.tails.insert(shard.id.clone(), tail);
        Ok(piece)
    }

    /// Asks the leader that has just answered when it started. `None` if it refuses, as Cairn 0.3.0 does.
    fn ask_start(&mut self, shard: &Shard) -> Result<Option<u64>, CopyError> {
        let at = self.leaders[&shard.id].clone();
        match self.call(&at, &[b"SHARDCOPY", b"STARTED"]) {
            Ok(value) => {
                value.as_integer().and_then(|ms| u64::try_from(ms).ok()).map(Some).ok_or_else(|| unknown_reply(&at))
            }
            Err(Failure::Refused(why)) if Refusal::of(&why) != Refusal::Transient => Ok(None),
            Err(why) => Err(CopyError::Outdated(why.to_string())),
        }
    }

    /// Whether the node on the connection `tail.link` has the same entries before the index `next` as the copy.
    fn has_tail(&mut self, shard: &Shard, tail: Tail, next: u64) -> Result<bool, CopyError> {
        let mut index = match tail.entry {
            Some([index, ..]) => index,
            None if tail.has_snapshot => return Ok(false),
            None => 0,
        };
        while index < next {
            let (link, shown) = self.read_log(shard, index)?;
            if link != tail.link || shown.records.is_empty() {
                return Ok(false);
            }
            for (at, record) in (index..next).zip(&shown.records) {
                let is_same = match tail.entry.filter(|[timed, ..]| *timed == at) {
                    Some([_, term, time_ms]) => [record.term, record.time_ms] == [term, time_ms],
                    // The copy ends with Raft's own entries, in whose place another history may have writes.
                    None => record.time_ms == 0 && (at + 1 < next || record.term == tail.term),
                };
                if !is_same {
                    return Ok(false);
                }
            }
            index += shown.records.len() as u64;
        }
        Ok(true)
    }

    /// Reads a batch of log entries from the shard's leader. Also returns the number of the connection that it came
    /// from.
    fn read_log(&mut self, shard: &Shard, from: u64) -> Result<(u64, LogBatch), CopyError> {
        let from = from.to_string();
        let (at, value) = self.ask_leader(shard, &[b"SHARDCOPY", b"LOG", shard.id.as_bytes(), from.as_bytes()])?;
        let piece = value.as_array().and_then(|items| {
            let (head, entries) = items.split_at_checked(2)?;
            let number = |value: &import::Value| u64::try_from(value.as_integer()?).ok();
            let record = |entry: &[import::Value]| {
                let [term, time, payload] = entry else { return None };
                let payload = payload.as_bytes()?.to_vec();
                Some(backup::Record { term: number(term)?, time_ms: number(time)?, payload })
            };
            let records = entries.chunks(3).map(record).collect::<Option<_>>()?;
            Some(LogBatch { end: number(&head[0])?, covered_ms: number(&head[1])?, records, started_ms: None })
        });
        Ok((self.links[&at].1, piece.ok_or_else(|| unknown_reply(&at))?))
    }

    /// Asks the nodes of a shard until the leader answers. Returns the leader's address and its reply.
    fn ask_leader(&mut self, shard: &Shard, words: &[&[u8]]) -> Result<(String, import::Value), CopyError> {
        let begun_ns = SystemClock.monotonic_ns();
        let has_timed_out = self.leaderless.remove(&shard.id);
        let mut has_reported = has_timed_out;
        let mut reasons = BTreeMap::new();
        loop {
            // The addresses that the nodes announce may be unreachable from this machine, so try the configured address
            // too.
            let current = self.listed.iter().find(|listed| listed.id == shard.id).unwrap_or(shard);
            let likely = self.leaders.get(&shard.id).into_iter().chain([&self.endpoint.address]);
            for address in distinct(likely.chain(&current.addresses)) {
                let reason = match self.call(&address, words) {
                    Ok(value) => {
                        self.leaders.insert(shard.id.clone(), address.clone());
                        return Ok((address, value));
                    }
                    Err(Failure::Refused(error)) if Refusal::of(&error) == Refusal::Outdated => {
                        return Err(CopyError::Outdated(error));
                    }
                    Err(Failure::Refused(error)) if Refusal::of(&error) == Refusal::Transient => {
                        format!("{address}: {error}")
                    }
                    Err(Failure::Refused(error)) => return Err(CopyError::Failed(anyhow!("{address}: {error}"))),
                    Err(Failure::Lost(error)) => error,
                };
                reasons.insert(address, reason);
                if !has_reported && SystemClock.monotonic_ns() - begun_ns >= REPORT_AFTER_NS {
                    has_reported = true;
                    self.terminal.print_status(&format!(
                        "waiting up to {} s for the leader of {}",
                        self.timeout_seconds,
                        show(shard, &reasons)
                    ));
                }
            }
            self.leaders.remove(&shard.id);
            self.terminal.check_interrupt().map_err(|why| CopyError::Failed(anyhow!(why)))?;
            if has_reported {
                self.check_listed(shard)?;
            }
            if has_timed_out || SystemClock.monotonic_ns() - begun_ns >= u64::from(self.timeout_seconds) * 1_000_000_000
            {
                self.leaderless.insert(shard.id.clone());
                return Err(CopyError::NoLeader(format!(
                    "no leader answers for {}. Either the shard has no majority (see cairn-admin status), or this machine cannot \
                     reach the addresses that the nodes announce: then name the port of a listener, or run the backup beside a node",
                    show(shard, &reasons)
                )));
            }
            self.terminal.pause(ASK_EVERY);
        }
    }

    /// Fails if it is pointless to wait for the leader of a shard. A recovery moves a shard to other nodes or gives it
    /// another id, and so does the promotion of a replica.
    fn check_listed(&mut self, shard: &Shard) -> Result<(), CopyError> {
        match self.list() {
            Ok(listed) if listed.shards.iter().all(|listed| listed.id != shard.id) => {
                Err(CopyError::Outdated(format!("shard {} is gone or has a new id", short_id(&shard.id))))
            }
            Err(why @ CopyError::WrongSource(_)) => Err(why),
            _ => Ok(()),
        }
    }

    /// Tells the leaders that a backup is complete up to this time. Only their metrics depend on it, and earlier versions
    /// refuse it, so a failure is ignored.
    pub(super) fn report_complete(&mut self, reaches_ms: u64) {
        for address in self.leaders.values().cloned().collect::<Vec<_>>() {
            drop(self.call(&address, &[b"SHARDCOPY", b"DONE", reaches_ms.to_string().as_bytes()]));
        }
    }

    /// A warning if the server follows Redis or Valkey and has lost that link. Asks for the role with HELLO first,
    /// so that the backup of a master needs no permission for INFO.
    pub(super) fn stale_follower(&mut self) -> Option<String> {
        let [shard] = &self.listed[..] else { return None };
        let address = self.leaders.get(&shard.id)?.clone();
        let hello = self.call(&address, &[b"HELLO", b"2"]).ok()?;
        hello.as_array()?.iter().find(|field| field.as_bytes() == Some(b"replica"))?;
        let state = match self.call(&address, &[b"INFO", b"replication"]) {
            Ok(info) if String::from_utf8_lossy(info.as_bytes()?).contains("master_link_status:up") => return None,
            Ok(_) => "without a link to its master",
            Err(_) => "whose INFO cannot be read",
        };
        Some(format!("WARNING: {address} is a replica {state}, so the backup may lack writes of its master"))
    }

    fn call(&mut self, address: &str, words: &[&[u8]]) -> Result<import::Value, Failure> {
        if !self.links.contains_key(address) {
            let link = self.endpoint.open(address)?;
            self.opened_count += 1;
            self.links.insert(address.to_owned(), (link, self.opened_count));
        }
        let called = self.links.get_mut(address).expect("just opened").0.call(words);
        if let Err(Failure::Lost(_)) = &called {
            self.links.remove(address);
        }
        called
    }
}

/// Keeps the first of equal addresses.
fn distinct<'a>(addresses: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    addresses.filter(|address| seen.insert(*address)).cloned().collect()
}

/// Formats a shard and the answer of each of its nodes, for a message.
fn show(shard: &Shard, reasons: &BTreeMap<String, String>) -> String {
    let reasons: Vec<&str> = reasons.values().map(String::as_str).collect();
    format!("shard {} with the slots {} ({})", short_id(&shard.id), shard.slots, reasons.join("; "))
}

fn unknown_reply(address: &str) -> CopyError {
    CopyError::Failed(anyhow!("{address} answers something that this version does not know: use that of the server"))
}
