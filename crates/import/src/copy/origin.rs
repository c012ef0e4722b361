//! The running server or cluster that is copied. Every error reply fails the copy; it is never treated as an empty
//! result.

use std::collections::BTreeMap;

use resp::Value;

use super::failover::FailoverWatch;
use super::source_memory::SourceMemory;
use crate::error::CopyError;
use crate::key_command::show_key;
use crate::remote::info::{DatabaseSize, InfoFields};
use crate::remote::layout::{Endpoint, Layout};
use crate::remote::link::{Failure, Link, page_of};

/// The COUNT argument of SCAN.
const SCAN_COUNT: &[u8] = b"500";

/// The connections to the masters of the source.
pub(super) struct Origin<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) layout: Layout,
    /// One connection per master, in the order of `layout.masters`.
    pub(super) masters: Vec<Link>,
    /// The memory of each master at the last [`Self::check_whole`].
    pub(super) memory: Vec<SourceMemory>,
    /// The `run_id` of each master, which changes at a restart.
    run_ids: Vec<Option<String>>,
    /// Whether the source supports PEXPIRETIME, which came with Redis 7. PTTL gives the expiry time only approximately.
    pub(super) has_exact_expiry: bool,
    /// Unused for a cluster, whose layout shows a failover.
    pub(super) failover: FailoverWatch,
}

/// A key's serialized value and expiry time, as read from the source.
pub(super) struct DumpedValue {
    /// The reply to DUMP.
    pub(super) payload: Vec<u8>,
    /// The expiry time, in ms since 1970.
    pub(super) expiry_ms: Option<u64>,
}

/// The callback for one page of SCAN. Its arguments are the source, the index of the master, the database and the keys.
pub(super) type OnPage<'a, 'o> = dyn FnMut(&mut Origin<'o>, usize, u8, &[Vec<u8>]) -> Result<(), CopyError> + 'a;

impl<'o> Origin<'o> {
    /// Connects to the server, or to all masters of its cluster.
    pub(super) fn open(endpoint: &'o Endpoint) -> Result<Self, CopyError> {
        let layout = endpoint.layout()?;
        let open = |address: &String| connect(endpoint, address, layout.is_cluster);
        let (masters, run_ids) = layout.masters.iter().map(open).collect::<Result<_, CopyError>>()?;
        let memory = vec![SourceMemory::default(); layout.masters.len()];
        let mut origin = Self {
            endpoint,
            layout,
            masters,
            memory,
            run_ids,
            has_exact_expiry: true,
            failover: FailoverWatch::default(),
        };
        origin.check_current()?;
        Ok(origin)
    }

    /// Returns the connection to a master. Opens it again if the master's `timeout` has closed it.
    pub(super) fn revive(&mut self, master: usize) -> Result<&mut Link, CopyError> {
        if let Err(Failure::Lost(why)) = self.masters[master].call(&[b"INFO", b"server"]) {
            // A server that has restarted may have lost its keys, and the copy would then delete them in the target.
            let reopened = connect(self.endpoint, &self.layout.masters[master], self.layout.is_cluster).ok();
            let same = reopened.filter(|(_, run_id)| run_id.is_some() && *run_id == self.run_ids[master]);
            self.masters[master] = same.ok_or(why)?.0;
        }
        Ok(&mut self.masters[master])
    }

    /// Reads from a database of a master. Tries once more, in case the connection was closed while the target was slow.
    fn read<T>(
        &mut self,
        master: usize,
        database: u8,
        ask: impl Fn(&mut Link) -> Result<T, CopyError>,
    ) -> Result<T, CopyError> {
        let attempt = |link: &mut Link| link.select(database).and_then(|()| ask(link));
        let read = attempt(&mut self.masters[master]).or_else(|_| attempt(self.revive(master)?))?;
        // A replica takes over the data of a master that has restarted empty. Check that AFTER the read, and BEFORE the
        // target loses what may be the last copy.
        if self.failover.is_replica() {
            self.failover
                .observe(&self.endpoint.address, &InfoFields::ask(&mut self.masters[master], "replication")?)?;
        }
        Ok(read)
    }

    /// Calls [`Self::revive`] for each master.
    pub(super) fn revive_all(&mut self) -> Result<&mut [Link], CopyError> {
        (0..self.masters.len()).try_for_each(|master| self.revive(master).map(drop))?;
        Ok(&mut self.masters)
    }

    /// Fails unless the connected masters still hold all of the source's data. That is no longer so after a failover,
    /// or during resharding.
    pub(super) fn check_whole(&mut self) -> Result<(), CopyError> {
        let seed = &self.endpoint.address;
        let changed = || format!("the cluster of {seed} has had a failover or a resharding during the copy");
        if self.endpoint.layout()? != self.layout {
            return Err(changed().into());
        }
        self.revive_all()?;
        for (link, memory) in self.masters.iter_mut().zip(&mut self.memory) {
            let (info, address) = (InfoFields::ask(link, "default")?, link.address().to_owned());
            memory.observe(&info);
            if info.field("loading") == Some("1") {
                return Err(format!("{address} is still loading its data").into());
            }
            if !self.layout.is_cluster {
                return self.failover.observe(&address, &info);
            }
            if info.field("master_link_status") == Some("down") {
                return Err(changed().into());
            }
            let nodes = link.ask(&[b"CLUSTER", b"NODES"])?;
            let nodes = String::from_utf8_lossy(nodes.as_bytes().unwrap_or_default());
            if let Some(open) = nodes.split_whitespace().find(|word| word.contains("->-") || word.contains("-<-")) {
                return Err(format!(
                    "{address} is migrating a slot, {open}: let the resharding end, or run redis-cli --cluster fix"
                )
                .into());
            }
        }
        Ok(())
    }

    /// As [`Self::check_whole`], and also looks for a promoted replica, which may take seconds. Returns warnings.
    pub(super) fn check_current(&mut self) -> Result<Vec<String>, CopyError> {
        self.check_whole()?;
        if self.layout.is_cluster {
            return Ok(Vec::new());
        }
        self.failover.check_replicas(self.endpoint, &InfoFields::ask(&mut self.masters[0], "default")?)
    }

    /// Returns the key counts of each database, summed over all masters.
    pub(super) fn sizes(&mut self) -> Result<BTreeMap<u8, DatabaseSize>, CopyError> {
        let mut sizes: BTreeMap<u8, DatabaseSize> = BTreeMap::new();
        for link in self.revive_all()? {
            for (database, size) in InfoFields::ask(link, "keyspace")?.databases()? {
                let sum = sizes.entry(database).or_default();
                (sum.keys, sum.volatile) = (sum.keys + size.keys, sum.volatile + size.volatile);
            }
        }
        Ok(sizes)
    }

    /// Scans the names of all keys. A key may be returned twice.
    pub(super) fn scan(&mut self, on_page: &mut OnPage<'_, 'o>) -> Result<(), CopyError> {
        for master in 0..self.masters.len() {
            // Always scan database 0, because a proxy may count only the keys of its own node.
            let listed = InfoFields::ask(self.revive(master)?, "keyspace")?.databases()?;
            for database in [0].into_iter().chain(listed.into_keys().filter(|database| *database > 0)) {
                let mut cursor = b"0".to_vec();
                loop {
                    let page = page_of(
                        &self.read(master, database, |link| link.ask(&[b"SCAN", &cursor, b"COUNT", SCAN_COUNT]))?,
                    );
                    let link = &self.masters[master];
                    let (next, keys) =
                        page.ok_or_else(|| format!("{}: the reply to SCAN cannot be read", link.address()))?;
                    on_page(self, master, database, &keys)?;
                    if next == b"0" {
                        break;
                    }
                    cursor = next;
                }
            }
        }
        Ok(())
    }

    /// Reads the values and expiry times of these keys; `None` for a key that no longer exists.
    pub(super) fn dump(
        &mut self,
        master: usize,
        database: u8,
        keys: &[Vec<u8>],
        now_ms: u64,
    ) -> Result<Vec<Option<DumpedValue>>, CopyError> {
        let mut expiries = Vec::new();
        if self.has_exact_expiry {
            expiries = self.read(master, database, |link| link.ask_for_each(&[b"PEXPIRETIME"], keys))?;
            self.has_exact_expiry = expiries.iter().all(|reply| reply.as_integer().is_some());
        }
        if !self.has_exact_expiry {
            expiries = self.read(master, database, |link| link.ask_for_each(&[b"PTTL"], keys))?;
        }
        // Read the values AFTER the expiry times, so that a key that is overwritten in between is detected as changed
        // later.
        let values = self.read(master, database, |link| link.ask_for_each(&[b"DUMP"], keys))?;
        let link = &self.masters[master];
        let since_ms = if self.has_exact_expiry { 0 } else { now_ms };
        let dumped = |(key, replies): (&Vec<u8>, (Value, Value))| match replies {
            (Value::Integer(ms), Value::Bulk(payload)) => {
                Ok(Some(DumpedValue { payload, expiry_ms: u64::try_from(ms).ok().map(|ms| since_ms + ms) }))
            }
            (Value::Integer(_), Value::Null) => Ok(None),
            (Value::Integer(_), refusal) | (refusal, _) => {
                let why = String::from_utf8_lossy(refusal.as_bytes().unwrap_or_default());
                Err(format!("{} does not give the key {}: {why}", link.address(), show_key(database, key)).into())
            }
        };
        keys.iter().zip(expiries.into_iter().zip(values)).map(dumped).collect()
    }

    /// Asks how much memory these keys take; `None` where the source does not tell.
    pub(super) fn memory_usage(
        &mut self,
        master: usize,
        database: u8,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<usize>>, CopyError> {
        let replies = self.read(master, database, |link| link.ask_for_each(&[b"MEMORY", b"USAGE"], keys))?;
        Ok(replies.iter().map(|reply| usize::try_from(reply.as_integer()?).ok()).collect())
    }

    /// Whether the value of a key fits into the source's spare memory.
    pub(super) fn has_memory_to_dump(&mut self, master: usize, database: u8, key: &[u8]) -> Result<bool, CopyError> {
        let memory = self.memory[master];
        Ok(memory.reply_bytes_max.is_none()
            || self.memory_usage(master, database, &[key.to_vec()])?[0].is_none_or(|bytes| memory.fits(bytes)))
    }

    /// Warns if the source has evicted keys.
    pub(super) fn eviction_warning(&self) -> Option<String> {
        let count: u64 = self.memory.iter().map(|memory| memory.evicted_count).sum();
        (count > 0)
            .then(|| format!("the source has evicted {count} keys during the copy, so the target lacks them too"))
    }

    /// Asks for the types of these keys; `None` where the source does not report the type.
    pub(super) fn types(
        &mut self,
        master: usize,
        database: u8,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<String>>, CopyError> {
        let name = |reply| if let Value::Simple(name) = reply { Some(name.escape_ascii().to_string()) } else { None };
        Ok(self.read(master, database, |link| link.ask_for_each(&[b"TYPE"], keys))?.into_iter().map(name).collect())
    }
}

/// Connects to a master. Also returns its `run_id`.
fn connect(endpoint: &Endpoint, address: &str, is_cluster: bool) -> Result<(Link, Option<String>), CopyError> {
    let mut link = endpoint.open(address).map_err(|why| why.to_string())?;
    if is_cluster {
        link.open_proxy_databases()?;
    }
    // Reading every key must not change what the source evicts. Servers before Redis 7.2 refuse this.
    if let Err(Failure::Lost(why)) = link.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]) {
        return Err(why.into());
    }
    let run_id = InfoFields::ask(&mut link, "default")?.field("run_id").map(str::to_owned);
    Ok((link, run_id))
}
