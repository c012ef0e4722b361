//! Which clients have read which keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::client::registry::ChangeSource;

/// The memory of a key besides its name, and of a client in a key's list.
const KEY_BYTES: usize = 96;
const ITEM_BYTES: usize = 16;

/// The tracking tables of both sources of changes.
#[derive(Debug, Default)]
pub(super) struct Readers {
    tables: [TrackingTable; 2],
    /// The tracking clients whose source is the masters, and whether they use REDIRECT.
    proxy_clients: BTreeMap<u64, bool>,
    /// Those with REDIRECT that wait for the reply to a read. They stay in the table when a key changes: the change may
    /// precede the read, and its invalidation may overtake the reply.
    reading: BTreeSet<u64>,
    /// The limit of both tables' memory.
    pub(super) bytes_max: Option<usize>,
}

impl Readers {
    pub(super) fn add_proxy_client(&mut self, client: u64, has_redirect: bool) {
        self.proxy_clients.insert(client, has_redirect);
        if !has_redirect {
            self.end_reads(client);
        }
    }

    pub(super) fn remove_proxy_client(&mut self, client: u64) {
        self.proxy_clients.remove(&client);
        self.end_reads(client);
    }

    pub(super) fn end_reads(&mut self, client: u64) {
        self.reading.remove(&client);
    }

    /// Records that a client reads these keys.
    pub(super) fn add<'a>(&mut self, client: u64, keys: impl Iterator<Item = &'a [u8]>) {
        let has_redirect = self.proxy_clients.get(&client).copied();
        let source = if has_redirect.is_some() { ChangeSource::Masters } else { ChangeSource::Replicas };
        for key in keys {
            self.tables[source as usize].add(key, client);
            if has_redirect == Some(true) {
                self.reading.insert(client);
            }
        }
    }

    /// Removes a key that has changed. Returns the clients that have read it. The client `staying` keeps its entry.
    pub(super) fn take(&mut self, source: ChangeSource, key: &[u8], staying: Option<u64>) -> Vec<u64> {
        let table = &mut self.tables[source as usize];
        let clients = table.take(key);
        let stays = |client: &&u64| self.reading.contains(client) || staying == Some(**client);
        clients.iter().filter(stays).for_each(|client| table.add(key, *client));
        clients
    }

    /// Empties a table, unless one of its clients must stay in it.
    pub(super) fn clear(&mut self, source: ChangeSource) {
        if source == ChangeSource::Replicas || self.reading.is_empty() {
            self.tables[source as usize] = TrackingTable::default();
        }
    }

    /// Evicts keys from the larger table until both together have at most `keys_max` and fit into their memory.
    /// Returns the evicted keys, each with the clients that have read it.
    pub(super) fn shrink(&mut self, keys_max: usize) -> Vec<(Box<[u8]>, Vec<u64>)> {
        let evict = || {
            let bytes = self.tables.iter().map(|table| table.key_bytes + ITEM_BYTES * table.item_count).sum::<usize>();
            (self.key_count() > keys_max || self.bytes_max.is_some_and(|max| bytes > max)).then_some(())?;
            self.tables.iter_mut().max_by_key(|table| table.keys.len())?.evict_one()
        };
        std::iter::from_fn(evict).collect()
    }

    pub(super) fn key_count(&self) -> usize {
        self.tables.iter().map(|table| table.keys.len()).sum()
    }

    /// The number of pairs of a key and a client.
    pub(super) fn item_count(&self) -> usize {
        self.tables.iter().map(|table| table.item_count).sum()
    }
}

/// The clients that have read each key. A disconnected client stays in the table until the key changes or is evicted.
#[derive(Debug, Default)]
struct TrackingTable {
    /// For each key, the sorted ids of the clients that have read it.
    keys: BTreeMap<Box<[u8]>, Vec<u64>>,
    item_count: usize,
    key_bytes: usize,
    /// The key that was evicted last. Eviction continues with the next key in sort order.
    last_evicted: Box<[u8]>,
}

impl TrackingTable {
    /// Records that a client has read a key.
    fn add(&mut self, key: &[u8], client: u64) {
        let is_new = match self.keys.get_mut(key) {
            None => {
                self.keys.insert(key.into(), vec![client]);
                self.key_bytes += KEY_BYTES + key.len();
                true
            }
            Some(clients) => {
                let position = clients.binary_search(&client);
                position.map_err(|position| clients.insert(position, client)).is_err()
            }
        };
        self.item_count += usize::from(is_new);
    }

    /// Removes a key that has changed. Returns the clients that have read it.
    fn take(&mut self, key: &[u8]) -> Vec<u64> {
        let Some(clients) = self.keys.remove(key) else { return Vec::new() };
        self.key_bytes -= KEY_BYTES + key.len();
        self.item_count -= clients.len();
        clients
    }

    fn evict_one(&mut self) -> Option<(Box<[u8]>, Vec<u64>)> {
        let behind = (Bound::Excluded(&self.last_evicted[..]), Bound::Unbounded);
        let next = self.keys.range::<[u8], _>(behind).next().or_else(|| self.keys.first_key_value());
        let key = next.map(|(key, _)| key.clone())?;
        let clients = self.take(&key);
        self.last_evicted.clone_from(&key);
        Some((key, clients))
    }
}

#[cfg(test)]
mod tests {
    use ChangeSource::{Masters, Replicas};

    use super::*;

    #[test]
    fn who_has_read_a_key_is_told_once() {
        let mut readers = Readers::default();
        for (key, client) in [("a", 2), ("a", 1), ("a", 2), ("b", 1)] {
            readers.add(client, [key.as_bytes()].into_iter());
        }
        assert_eq!((readers.key_count(), readers.item_count()), (2, 3));
        assert_eq!((readers.take(Replicas, b"a", None), readers.take(Replicas, b"a", None)), (vec![1, 2], vec![]));
        assert_eq!((readers.key_count(), readers.item_count()), (1, 1));
    }

    #[test]
    fn a_proxy_client_with_redirect_stays_until_it_has_its_reply() {
        let mut readers = Readers::default();
        readers.add_proxy_client(2, false);
        readers.add_proxy_client(3, true);
        (1..=3).for_each(|client| readers.add(client, [&b"a"[..]].into_iter()));
        assert_eq!(readers.take(Masters, b"a", None), [2, 3]);
        readers.clear(Masters);
        readers.end_reads(3);
        assert_eq!(
            [Masters, Masters, Replicas].map(|source| readers.take(source, b"a", None)),
            [vec![3], vec![], vec![1]]
        );
    }

    #[test]
    fn keys_beyond_the_limit_are_forgotten_in_turn() {
        let mut readers = Readers::default();
        let mut evicted = String::new();
        for keys in ["bd", "a", "ce", "a", "f"] {
            readers.add(1, keys.as_bytes().chunks(1));
            evicted.extend(readers.shrink(2).iter().map(|(key, _)| char::from(key[0])));
            evicted.push(' ');
        }
        assert_eq!(evicted, " a bc d e ");
        assert_eq!((readers.key_count(), readers.item_count()), (2, 2));
    }
}
