//! The server or cluster that is copied: asks the leader of each shard, whoever that is at the moment.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use import::{Failure, Link};
use node::config::Settings;
use raft::Clock as _;

use crate::clock::SystemClock;
use crate::connector::{Connector, login};

/// How long a server may take to answer before another one is asked.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How long a shard may be without a leader.
const LEADER_WITHIN_NS: u64 = 60_000_000_000;
/// The pause before all nodes are asked again.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// The beginnings of errors after which another node, or the same one a little later, may answer.
const ELSEWHERE: [&str; 4] = ["NOTLEADING ", "LOADING ", "MASTERDOWN ", "CLUSTERDOWN "];
/// The beginning of the error for entries that are not in the log any more.
const GAP: &str = "LOGGAP ";

/// See the module.
pub(super) struct Source {
    connector: Connector,
    /// The address on the command line.
    first: String,
    user: String,
    password: Vec<u8>,
    links: BTreeMap<String, Link>,
    /// Where each shard was led last.
    leaders: BTreeMap<String, String>,
}

/// A shard, as the source lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) id: String,
    pub(super) slots: String,
    /// Where its nodes are.
    addresses: Vec<String>,
}

/// What a source lists.
pub(super) struct Listed {
    pub(super) version: String,
    pub(super) is_cluster: bool,
    /// As an aclfile.
    pub(super) users: Vec<u8>,
    pub(super) shards: Vec<Shard>,
}

/// The snapshot that a leader has opened.
pub(super) struct OpenSnapshot {
    pub(super) hash_key: [u64; 2],
    /// Its clock, term and index; `None` if there is none yet.
    pub(super) place: Option<[u64; 3]>,
    /// Who has it.
    at: String,
}

/// A piece of a shard's log.
pub(super) struct Piece {
    /// The index after the last committed entry.
    pub(super) end: u64,
    /// What was acknowledged before this moment is before `end`.
    pub(super) covered_ms: u64,
    pub(super) records: Vec<backup::Record>,
}

/// Why a shard cannot be copied on from where it is.
#[derive(Debug)]
pub(super) enum Stopped {
    /// The log does not go back that far any more: begin again with a newer snapshot.
    Gap(String),
    /// Nobody leads it, or the connection is lost.
    Lost(String),
    /// It makes no sense to go on.
    Failed(anyhow::Error),
}

impl Source {
    pub(super) fn new(first: &str, settings: Settings) -> anyhow::Result<Self> {
        let (user, password) = login(&settings);
        let connector = Connector::start(settings, Some(ANSWER_WITHIN))?;
        let (links, leaders) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self { connector, first: first.to_owned(), user, password, links, leaders })
    }

    /// Waits for this time.
    pub(super) fn pause(&self, time: Duration) {
        self.connector.pause(time);
    }

    /// Asks the first node for the shards; if it does not answer, those that are known to lead some.
    pub(super) fn list(&mut self) -> anyhow::Result<Listed> {
        let known: Vec<String> = self.leaders.values().cloned().collect();
        let mut why = None;
        for address in std::iter::once(self.first.clone()).chain(known) {
            match self.call(&address, &[b"SHARDCOPY", b"LIST"]) {
                Ok(listed) => return read_listed(&listed).with_context(|| format!("{address} lists no shards")),
                Err(failure) => why = why.or(Some(failure)),
            }
        }
        Err(anyhow!("{}", why.expect("one was asked")))
    }

    /// Has the leader of a shard open its newest snapshot.
    pub(super) fn open_snapshot(&mut self, shard: &Shard) -> Result<OpenSnapshot, Stopped> {
        let (at, value) = self.ask_leader(shard, &[b"SHARDCOPY", b"SNAPSHOT", shard.id.as_bytes()])?;
        let head = value.as_array().and_then(|items| {
            let key = |place: usize| std::str::from_utf8(items.get(place)?.as_bytes()?).ok()?.parse().ok();
            let number = |place: usize| u64::try_from(items.get(place)?.as_integer()?).ok();
            let place = if items.len() > 2 { Some([number(2)?, number(3)?, number(4)?]) } else { None };
            Some(([key(0)?, key(1)?], place))
        });
        let (hash_key, place) = head.ok_or_else(|| strange(&at))?;
        Ok(OpenSnapshot { hash_key, place, at })
    }

    /// The next chunk of an open snapshot; `None` at the end.
    pub(super) fn chunk(&mut self, snapshot: &OpenSnapshot) -> Result<Option<Vec<u8>>, Stopped> {
        let value = self.call(&snapshot.at, &[b"SHARDCOPY", b"CHUNK"]).map_err(|failure| match failure {
            // The connection that had it open is gone, or the node does not lead any more.
            Failure::Lost(why) => Stopped::Lost(why),
            Failure::Refused(why) => Stopped::Failed(anyhow!("{}: {why}", snapshot.at)),
        })?;
        Ok(value.as_bytes().map(<[u8]>::to_vec))
    }

    /// Entries of a shard's log, from this index on.
    pub(super) fn log(&mut self, shard: &Shard, from: u64) -> Result<Piece, Stopped> {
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
            Some(Piece { end: number(&head[0])?, covered_ms: number(&head[1])?, records })
        });
        piece.ok_or_else(|| strange(&at))
    }

    /// Asks the nodes of a shard until its leader answers. Returns its address, too.
    fn ask_leader(&mut self, shard: &Shard, words: &[&[u8]]) -> Result<(String, import::Value), Stopped> {
        let until_ns = SystemClock.monotonic_ns() + LEADER_WITHIN_NS;
        loop {
            let known = self.leaders.get(&shard.id).cloned();
            // The addresses that nodes know of each other may lead nowhere from here.
            let mut asked: Vec<String> = known.into_iter().chain([self.first.clone()]).collect();
            asked.extend(shard.addresses.iter().cloned());
            let mut why = String::new();
            for address in asked {
                match self.call(&address, words) {
                    Ok(value) => {
                        self.leaders.insert(shard.id.clone(), address.clone());
                        return Ok((address, value));
                    }
                    Err(Failure::Refused(error)) if error.starts_with(GAP) => return Err(Stopped::Gap(error)),
                    Err(Failure::Refused(error)) if ELSEWHERE.iter().any(|word| error.starts_with(word)) => why = error,
                    Err(Failure::Refused(error)) => return Err(Stopped::Failed(anyhow!("{address}: {error}"))),
                    Err(Failure::Lost(error)) => why = error,
                }
            }
            if SystemClock.monotonic_ns() >= until_ns {
                return Err(Stopped::Lost(format!("nobody leads shard {}: {why}", shard.id)));
            }
            self.pause(ASK_EVERY);
        }
    }

    fn call(&mut self, address: &str, words: &[&[u8]]) -> Result<import::Value, Failure> {
        if !self.links.contains_key(address) {
            let connect = |address: &str| self.connector.connect(address);
            let link = Link::open(&connect, address, &self.user, &self.password)?;
            self.links.insert(address.to_owned(), link);
        }
        let called = self.links.get_mut(address).expect("just opened").call(words);
        if let Err(Failure::Lost(_)) = &called {
            self.links.remove(address);
        }
        called
    }
}

fn strange(address: &str) -> Stopped {
    Stopped::Failed(anyhow!("{address} answers something that this version does not know: use that of the server"))
}

fn read_listed(value: &import::Value) -> Option<Listed> {
    let text = |value: &import::Value| String::from_utf8(value.as_bytes()?.to_vec()).ok();
    let (head, shards) = value.as_array()?.split_at_checked(3)?;
    let shard = |value: &import::Value| {
        let words: Vec<String> = value.as_array()?.iter().map(text).collect::<Option<_>>()?;
        let [id, slots, addresses @ ..] = &words[..] else { return None };
        // It names a folder.
        let is_id = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then(|| Shard { id: id.clone(), slots: slots.clone(), addresses: addresses.to_vec() })
    };
    let shards = shards.iter().map(shard).collect::<Option<_>>()?;
    let users = head[2].as_bytes()?.to_vec();
    Some(Listed { version: text(&head[0])?, is_cluster: text(&head[1])? == "cluster", users, shards })
}
