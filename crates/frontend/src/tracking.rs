//! Client-side caching: tracks which keys the clients of this node have read, and sends invalidations when these keys
//! change.
//!
//! 1. When a client reads a key, `remember` records the client and the key in the `TrackingTable`.
//! 2. When apply changes a key, `follow` looks up which clients need an invalidation, in that table and in `Prefixes`.
//! 3. The message goes into the `Invalidations` of each such client, or of its REDIRECT target.
//! 4. The recipient's I/O thread wakes the connection.
//!
//! A read records its keys while it holds the shard's data lock, and apply reports a change after making it. So each
//! change after a read finds the client in the tracking table. Tracking ignores databases: keys with the same name in
//! different databases count as one key.
//!
//! Each `ChangeSource` has its own table and prefixes. The changes of the masters arrive through [`crate::peers`]. The
//! keys of a proxy client's read are recorded before the read is forwarded, so each later change finds them too.
//!
//! Lock order: the tracking table's lock may be taken while the shard's data lock is held. No other lock is taken under
//! the table's lock.

mod prefixes;
mod readers;
mod writers;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use shard::{Gate, Gatekeeper, KeyStep};

use crate::client::registry::{ChangeSource, Client, Clients, TrackingMode};
use crate::demand::Demand;
use crate::invalidations::StaleKeys;
use crate::pubsub::SubscriberIndex;
use prefixes::Prefixes;
use readers::Readers;
use writers::Writers;

/// The node's state for client-side caching. All threads of the node share it.
pub(crate) struct Tracking {
    clients: Arc<Clients>,
    subscriber_index: Arc<SubscriberIndex>,
    /// How many clients of each source have tracking on. Changes only while `readers` is locked.
    client_counts: [AtomicUsize; 2],
    /// `tracking-table-max-keys`.
    keys_max: AtomicUsize,
    readers: Mutex<Readers>,
    /// The prefixes of the clients of each source.
    prefixes: Mutex<[Prefixes; 2]>,
    pub(crate) writers: Writers,
    /// Whether proxy clients need the changed keys of the masters.
    pub(crate) master_keys: Demand,
    /// How many masters run a release without change streams.
    pub(crate) outdated_master_count: AtomicUsize,
}

/// The tracking counts that INFO shows.
pub(crate) struct TrackingTotals {
    pub(crate) clients: usize,
    pub(crate) keys: usize,
    pub(crate) items: usize,
    pub(crate) prefixes: usize,
}

impl Tracking {
    pub(crate) fn new(clients: Arc<Clients>, subscriber_index: Arc<SubscriberIndex>) -> Self {
        Self {
            writers: Writers::new(Arc::clone(&clients)),
            clients,
            subscriber_index,
            client_counts: Default::default(),
            keys_max: AtomicUsize::new(usize::MAX),
            readers: Mutex::default(),
            prefixes: Mutex::default(),
            master_keys: Demand::default(),
            outdated_master_count: AtomicUsize::new(0),
        }
    }

    /// Whether any client of this source has tracking on.
    pub(crate) fn is_any(&self, source: ChangeSource) -> bool {
        self.client_counts[source as usize].load(Ordering::Relaxed) > 0
    }

    /// Enables tracking for a client, or changes its mode. `prefixes` are added to the client's prefixes.
    pub(crate) fn begin<'a>(&self, client: &Client, mode: TrackingMode, prefixes: impl Iterator<Item = &'a [u8]>) {
        let before = client.summary.lock().tracking.replace(mode);
        let mut readers = self.readers.lock();
        if before.is_none() {
            self.client_counts[mode.source as usize].fetch_add(1, Ordering::Relaxed);
        }
        if mode.source == ChangeSource::Masters {
            readers.add_proxy_client(client.id, mode.redirect != 0);
            self.master_keys.request();
        }
        drop(readers);
        let mut known = self.prefixes.lock();
        prefixes.for_each(|prefix| known[mode.source as usize].add(prefix, client.id));
    }

    /// Turns tracking off for a client, and unregisters its BCAST `prefixes`.
    pub(crate) fn end<'a>(&self, client: &Client, prefixes: impl Iterator<Item = &'a [u8]>) {
        let Some(TrackingMode { source, .. }) = client.summary.lock().tracking.take() else { return };
        let mut known = self.prefixes.lock();
        prefixes.for_each(|prefix| known[source as usize].remove(prefix, client.id));
        drop(known);
        let mut readers = self.readers.lock();
        readers.remove_proxy_client(client.id);
        if self.client_counts[source as usize].fetch_sub(1, Ordering::Relaxed) == 1 {
            // Without tracking clients, the source stops reporting changes, so the table would become stale.
            readers.clear(source);
        }
    }

    /// Records that a client has read these keys. The caller must still hold the lock of the data that was read. For a
    /// proxy client, call it BEFORE the read is forwarded.
    pub(crate) fn remember<'a>(&self, client: u64, keys: impl Iterator<Item = &'a [u8]>) {
        let keys_max = self.keys_max.load(Ordering::Relaxed);
        let mut readers = self.readers.lock();
        readers.add(client, keys);
        let evicted = readers.shrink(keys_max);
        drop(readers);
        self.invalidate_evicted(&evicted);
    }

    /// Records that a proxy client with REDIRECT has the replies to all its reads.
    pub(crate) fn end_reads(&self, client: u64) {
        self.readers.lock().end_reads(client);
    }

    /// Invalidates the keys that a proxy client is about to write, for the proxy clients that have read them. The change
    /// stream may report the write after its reply, and the client must not find the old value in its cache then.
    pub(crate) fn invalidate_before_write<'a>(&self, writer: u64, keys: impl Iterator<Item = &'a [u8]>) {
        keys.for_each(|key| self.invalidate_readers(ChangeSource::Masters, key, Some(writer), None));
    }

    /// Invalidates a key that the client `by` has changed, for the clients that have read it.
    fn invalidate_readers(&self, source: ChangeSource, key: &[u8], by: Option<u64>, keeper: Option<&Gatekeeper>) {
        // A proxy client may have read the key again before its own change is reported. With NOLOOP it gets no message,
        // so it must stay in the table.
        let is_noloop = |client: &u64| self.tracker(*client).is_some_and(|(_, mode)| mode.is_noloop);
        let staying = by.filter(|by| source == ChangeSource::Masters && is_noloop(by));
        let clients = self.readers.lock().take(source, key, staying);
        clients.iter().for_each(|client| self.invalidate_key(*client, key, by, keeper));
    }

    /// Limits the table to a part of the memory that the node may use.
    pub(crate) fn limit_memory(&self, node_bytes: u64) {
        const SHARE: u64 = 16;
        self.readers.lock().bytes_max = usize::try_from(node_bytes / SHARE).ok();
    }

    /// Changes `tracking-table-max-keys`; 0 is no limit.
    pub(crate) fn set_keys_max(&self, keys_max: u64) {
        let keys_max = usize::try_from(keys_max).ok().filter(|&keys_max| keys_max > 0).unwrap_or(usize::MAX);
        self.keys_max.store(keys_max, Ordering::Relaxed);
        let evicted = self.readers.lock().shrink(keys_max);
        self.invalidate_evicted(&evicted);
    }

    /// Invalidates the keys that the table has evicted, because changes of these keys are no longer reported.
    fn invalidate_evicted(&self, evicted: &[(Box<[u8]>, Vec<u64>)]) {
        for (key, clients) in evicted {
            clients.iter().for_each(|client| self.invalidate_key(*client, key, None, None));
        }
    }

    /// Sends the invalidations for the key changes in `steps` to the clients of this source, in log order. The returned
    /// `Gate` opens once the messages are written to the clients.
    pub(crate) fn follow(&self, source: ChangeSource, steps: &[KeyStep]) -> Option<Gate> {
        if steps.is_empty() || !self.is_any(source) {
            return None;
        }
        let (keeper, gate) = shard::gate();
        let mut told = Vec::new();
        for step in steps {
            match step {
                KeyStep::Changed { key, by } => {
                    self.invalidate_readers(source, key, *by, Some(&keeper));
                    told.push((&key[..], *by));
                }
                KeyStep::Read { key, client } => self.remember(*client, std::iter::once(&key[..])),
                KeyStep::AllChanged => {
                    self.broadcast(source, told.drain(..), &keeper);
                    self.send_invalidate_all(source, Some(&keeper));
                }
            }
        }
        self.broadcast(source, told.into_iter(), &keeper);
        (!keeper.is_last()).then_some(gate)
    }

    /// Invalidates all keys of all tracking clients of this source.
    pub(crate) fn invalidate_all(&self, source: ChangeSource) {
        self.send_invalidate_all(source, None);
    }

    fn send_invalidate_all(&self, source: ChangeSource, keeper: Option<&Gatekeeper>) {
        if self.is_any(source) {
            self.readers.lock().clear(source);
            for client in self.clients.all() {
                let mode = client.summary.lock().tracking;
                if let Some(mode) = mode.filter(|mode| mode.source == source) {
                    self.invalidate(&client, mode, StaleKeys::Everything, keeper);
                }
            }
        }
    }

    /// Sends an invalidation to a client that has read this key.
    fn invalidate_key(&self, client: u64, key: &[u8], by: Option<u64>, keeper: Option<&Gatekeeper>) {
        if let Some((client, mode)) = self.tracker(client)
            && !mode.is_broadcast
            && !(mode.is_noloop && by == Some(client.id))
        {
            self.invalidate(&client, mode, StaleKeys::keys([key]), keeper);
        }
    }

    /// Sends invalidations to the BCAST clients whose prefixes match the changed keys.
    fn broadcast<'a>(
        &self,
        source: ChangeSource,
        changed: impl Iterator<Item = (&'a [u8], Option<u64>)>,
        keeper: &Gatekeeper,
    ) {
        let prefixes = self.prefixes.lock();
        let mut told = Vec::new();
        for (clients, keys) in prefixes[source as usize].sort(changed) {
            let all = StaleKeys::keys(keys.keys().copied());
            for &client in clients {
                let is_own = |by: &Option<u64>| *by == Some(client);
                let Some((client, mode)) = self.tracker(client) else { continue };
                if !mode.is_noloop || !keys.values().any(is_own) {
                    told.push((client, mode, all.clone()));
                    continue;
                }
                let others: Vec<&[u8]> = keys.iter().filter(|(_, by)| !is_own(by)).map(|(key, _)| *key).collect();
                if !others.is_empty() {
                    told.push((client, mode, StaleKeys::keys(others)));
                }
            }
        }
        drop(prefixes);
        told.into_iter().for_each(|(client, mode, stale)| self.invalidate(&client, mode, stale, Some(keeper)));
    }

    /// Looks up a client and its tracking mode. Returns `None` if the client is gone or has tracking off.
    fn tracker(&self, client: u64) -> Option<(Arc<Client>, TrackingMode)> {
        let client = self.clients.get(client)?;
        let mode = client.summary.lock().tracking?;
        Some((client, mode))
    }

    /// Queues an invalidation for a client, or for the client to which it redirects its messages.
    fn invalidate(&self, client: &Client, mode: TrackingMode, stale: StaleKeys, keeper: Option<&Gatekeeper>) {
        if mode.redirect == 0 {
            return self.send(client, stale, false, keeper);
        }
        match self.clients.get(mode.redirect) {
            Some(other) => self.send(&other, stale, true, keeper),
            None => {
                client.summary.lock().tracking.iter_mut().for_each(|mode| mode.is_broken = true);
                self.send(client, StaleKeys::RedirectBroken(mode.redirect), false, keeper);
            }
        }
    }

    fn send(&self, client: &Client, stale: StaleKeys, is_redirected: bool, keeper: Option<&Gatekeeper>) {
        if client.invalidations.add(stale, is_redirected, keeper) {
            client.route.get().iter().for_each(|route| self.subscriber_index.wake(**route));
        }
    }

    /// Invalidates the keys of a reply that a client gets now, because they may have changed since they were read.
    pub(crate) fn invalidate_reply(&self, client: &Client, stale: StaleKeys) {
        let mode = client.summary.lock().tracking;
        if let Some(mode) = mode {
            self.invalidate(client, mode, stale, None);
        }
    }

    pub(crate) fn totals(&self) -> TrackingTotals {
        let readers = self.readers.lock();
        let (keys, items) = (readers.key_count(), readers.item_count());
        drop(readers);
        let prefixes = self.prefixes.lock().iter().map(Prefixes::count).sum();
        let clients = self.client_counts.iter().map(|count| count.load(Ordering::Relaxed)).sum();
        TrackingTotals { clients, keys, items, prefixes }
    }
}
