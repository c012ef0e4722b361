//! When each Sentinel has last published its hello message on this server, and which faults it reports.

use std::collections::{BTreeMap, BTreeSet};

use adapters::sentinel::{REPORTS, STRAY};
use parking_lot::Mutex;

/// A Sentinel publishes every two seconds. After this long it counts as dead or hung.
const SILENT_NS: u64 = 10_000_000_000;
/// After this long it counts as removed.
const FORGOTTEN_NS: u64 = 3_600_000_000_000;
/// A report of a fault ends if it is not repeated within this time.
const REPORT_NS: u64 = 5_000_000_000;
const SENTINELS_MAX: usize = 64;
/// How many names one Sentinel may have for this server.
const NAMES_MAX: usize = 16;
/// The length of a Sentinel's id.
const ID_BYTES: usize = 40;
/// The longest host name, with a port.
const ADDRESS_BYTES_MAX: usize = 261;

/// What this server knows of the Sentinels that watch it.
#[derive(Default)]
pub(crate) struct SentinelHellos {
    /// What each Sentinel has last published, by its id.
    by_id: Mutex<BTreeMap<[u8; ID_BYTES], Heard>>,
    /// When a Sentinel has last sent CLIENT SETNAME. Only that tells a replica of Sentinels, because hello messages go
    /// to the master.
    named_ns: Mutex<Option<u64>>,
}

#[derive(Default)]
struct Heard {
    at_ns: u64,
    /// The address that the Sentinel announces.
    address: String,
    /// When it has last used each master name, by the hash of that name.
    names: BTreeMap<u64, u64>,
    /// For each of [`REPORTS`]: the address in its last message, and the time of that.
    reports: BTreeMap<&'static str, (String, u64)>,
}

impl Heard {
    fn record_name(&mut self, name: &[u8], now_ns: u64) {
        self.names.retain(|_, at_ns| now_ns.saturating_sub(*at_ns) < SILENT_NS);
        if self.names.len() >= NAMES_MAX {
            self.names.pop_first();
        }
        self.names.insert(keyspace::murmur64(name, 0), now_ns);
    }
}

impl SentinelHellos {
    /// Records a message of the hello channel, whose third word is the id of its sender. The fifth word of a hello
    /// is the master name.
    pub(crate) fn record(&self, message: &[u8], now_ns: u64) {
        let mut words = message.split(|byte| *byte == b',');
        let [Some(first), Some(second), Some(id)] = [(); 3].map(|()| words.next()) else { return };
        let Ok(id) = id.try_into() else { return };
        if first.len().max(second.len()) > ADDRESS_BYTES_MAX {
            return;
        }
        let [first, second] = [first, second].map(|word| word.escape_ascii().to_string());
        let mut all = self.by_id.lock();
        if all.len() >= SENTINELS_MAX {
            all.retain(|_, heard| now_ns.saturating_sub(heard.at_ns) < SILENT_NS);
        }
        if all.len() < SENTINELS_MAX || all.contains_key(&id) {
            let heard = all.entry(id).or_default();
            heard.at_ns = now_ns;
            match REPORTS.into_iter().find(|kind| *kind == first) {
                // A report without an address is about its sender.
                Some(kind) if second.is_empty() => drop(heard.reports.insert(kind, (heard.address.clone(), now_ns))),
                Some(kind) => drop(heard.reports.insert(kind, (second, now_ns))),
                None => {
                    heard.address = hostport::join(&first, second);
                    heard.record_name(words.nth(1).unwrap_or_default(), now_ns);
                }
            }
        }
    }

    /// Records a CLIENT SETNAME, if it has the form that Sentinels use.
    pub(crate) fn record_client_name(&self, name: &[u8], now_ns: u64) {
        if name.starts_with(b"sentinel-") && name.ends_with(b"-cmd") {
            *self.named_ns.lock() = Some(now_ns);
        }
    }

    /// How many Sentinels are alive; `None` if no Sentinel watches this server.
    pub(crate) fn alive_count(&self, now_ns: u64) -> Option<usize> {
        let all = self.by_id.lock();
        let within = |ns| all.values().filter(|heard| now_ns.saturating_sub(heard.at_ns) < ns).count();
        let is_named = self.named_ns.lock().is_some_and(|at_ns| now_ns.saturating_sub(at_ns) < FORGOTTEN_NS);
        (is_named || within(FORGOTTEN_NS) > 0).then(|| within(SILENT_NS))
    }

    /// The fewest live Sentinels that know one of the master's names; `None` if none is alive.
    pub(crate) fn fewest_of_one_name(&self, now_ns: u64) -> Option<usize> {
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for (name, at_ns) in self.by_id.lock().values().flat_map(|heard| &heard.names) {
            if now_ns.saturating_sub(*at_ns) < SILENT_NS {
                *counts.entry(*name).or_default() += 1;
            }
        }
        counts.into_values().min()
    }

    /// The address of a dead Sentinel with a master name that none of the live ones knows.
    pub(crate) fn last_of_a_name(&self, now_ns: u64) -> Option<String> {
        let all = self.by_id.lock();
        let within = |ns| all.values().filter(move |heard| now_ns.saturating_sub(heard.at_ns) < ns);
        let is_replaced = |dead: &Heard, name| {
            within(SILENT_NS).any(|live| live.address == dead.address || live.names.contains_key(name))
        };
        within(SILENT_NS).next()?;
        let last = within(FORGOTTEN_NS).find(|heard| !heard.names.keys().all(|name| is_replaced(heard, name)))?;
        Some(last.address.clone())
    }

    /// The addresses in the current reports of this kind, which is one of [`REPORTS`].
    pub(crate) fn reports(&self, kind: &str, now_ns: u64) -> BTreeSet<String> {
        let all = self.by_id.lock();
        // A Sentinel may have got the address of another one that was removed.
        let watches = |address: &str| {
            all.values().any(|heard| heard.address == address && now_ns.saturating_sub(heard.at_ns) < SILENT_NS)
        };
        let is_current = |(address, at_ns): &&(String, u64)| {
            now_ns.saturating_sub(*at_ns) < REPORT_NS && !(kind == STRAY && watches(address))
        };
        all.values()
            .filter_map(|heard| heard.reports.get(kind))
            .filter(is_current)
            .map(|(address, _)| address.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinels_count_for_each_master_name_that_they_use() {
        let hellos = SentinelHellos::default();
        let hello = |id: &str, name: &str| {
            hellos.record(format!("10.0.0.1,26379,{},1,{name},10.0.0.2,6379,1", id.repeat(ID_BYTES)).as_bytes(), 0);
            hellos.fewest_of_one_name(0)
        };
        let counts = [hello("a", "right"), hello("b", "right"), hello("c", "typo"), hello("b", "typo")];
        assert_eq!(counts, [Some(1), Some(2), Some(1), Some(2)]);
        assert_eq!(hellos.fewest_of_one_name(SILENT_NS), None);
    }

    #[test]
    fn a_master_name_is_missed_until_another_sentinel_takes_it_or_the_address() {
        for (port, name) in [(1, "typo"), (3, "right")] {
            let hellos = SentinelHellos::default();
            let hello = |id: &str, port: u16, name: &str, now_ns| {
                hellos.record(format!("10.0.0.1,{port},{},1,{name}", id.repeat(ID_BYTES)).as_bytes(), now_ns);
                hellos.last_of_a_name(now_ns)
            };
            assert_eq!([hello("a", 1, "right", 0), hello("b", 2, "typo", 0)], [None, None]);
            assert_eq!(hello("b", 2, "typo", SILENT_NS).as_deref(), Some("10.0.0.1:1"));
            assert_eq!(hello("c", port, name, SILENT_NS), None);
        }
    }

    #[test]
    fn a_silent_sentinel_counts_as_dead_and_later_as_removed() {
        let hellos = SentinelHellos::default();
        hellos.record(b"no,hello,message", 0);
        assert_eq!(hellos.alive_count(0), None);
        for (id, now_ns) in [("a", 0), ("b", 0), ("b", 1)] {
            hellos.record(format!("10.0.0.1,26379,{},1", id.repeat(ID_BYTES)).as_bytes(), now_ns);
        }
        let counts = [1, SILENT_NS, SILENT_NS + 1, FORGOTTEN_NS + 1].map(|now_ns| hellos.alive_count(now_ns));
        assert_eq!(counts, [Some(2), Some(1), Some(0), None]);
    }
}
