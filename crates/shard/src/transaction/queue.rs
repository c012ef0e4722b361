//! The lock queue: who holds or waits for which keys on this replica, in the order of arrival. It is not replicated.
//!
//! | claim | waits for | holds its keys |
//! | --- | --- | --- |
//! | lock | nothing: it mirrors a prepared transaction | until the transaction is finished |
//! | reservation | all holders, and all earlier claims | until it is dropped, or its lease ends |
//! | write | locks and granted reservations | no |
//! | read | locks | no |
//!
//! A transaction that has met a conflict reserves its keys before it runs again, so that no write invalidates them.
//! A waiting read or write keeps later reservations behind it, so nobody starves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{KeySet, TransactionId};

/// A waiting claim checks this often whether a lease has ended.
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The claims on the keys of one replica.
#[derive(Default)]
pub struct LockQueue {
    /// Whether there is any claim. Usually there is none, and then commands skip the lock.
    is_any: AtomicBool,
    claims: Mutex<Claims>,
}

#[derive(Default)]
struct Claims {
    last_ticket: u64,
    by_ticket: BTreeMap<u64, Entry>,
    by_key: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The claims on [`KeySet::All`].
    on_all: BTreeSet<u64>,
    locks: BTreeMap<TransactionId, u64>,
}

struct Entry {
    keys: KeySet,
    kind: Kind,
    wake: Arc<Notify>,
}

#[derive(Clone, Copy)]
enum Kind {
    Lock { since: Instant },
    Reservation { is_granted: bool, until: Instant },
    Write,
    Read,
}

/// A place in the [`LockQueue`]. Dropping it leaves the queue.
pub struct Claim {
    queue: Arc<LockQueue>,
    ticket: u64,
    wake: Arc<Notify>,
}

/// What became of a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimState {
    /// The command may run, or the reservation is granted.
    Granted,
    /// The claim waits. Holds the age of the oldest lock on its keys.
    Waiting(Duration),
}

impl Kind {
    fn holds(self, now: Instant) -> bool {
        match self {
            Self::Lock { .. } => true,
            Self::Reservation { is_granted, until } => is_granted && now < until,
            Self::Write | Self::Read => false,
        }
    }

    fn has_lapsed(self, now: Instant) -> bool {
        matches!(self, Self::Reservation { until, .. } if until <= now)
    }
}

impl Claims {
    /// The claims on a key; with `None`, on any key.
    fn on_key(&self, key: Option<&[u8]>) -> impl Iterator<Item = (u64, &Entry)> {
        let all = key.is_none().then(|| self.by_ticket.keys()).into_iter().flatten();
        let named = key.map(|key| self.by_key.get(key).into_iter().flatten().chain(&self.on_all)).into_iter().flatten();
        all.chain(named).map(|ticket| (*ticket, &self.by_ticket[ticket]))
    }

    /// The claims that share a key with `keys`. A claim may occur several times.
    fn overlapping<'a>(&'a self, keys: &'a KeySet) -> impl Iterator<Item = (u64, &'a Entry)> {
        let (all, named) = match keys {
            KeySet::All => (Some(None), None),
            KeySet::Named(keys) => (None, Some(keys.iter().map(|key| Some(&key[..])))),
        };
        all.into_iter().chain(named.into_iter().flatten()).flat_map(|key| self.on_key(key))
    }

    fn insert(&mut self, keys: KeySet, kind: Kind) -> (u64, Arc<Notify>) {
        self.last_ticket += 1;
        let (ticket, wake) = (self.last_ticket, Arc::new(Notify::new()));
        match &keys {
            KeySet::All => drop(self.on_all.insert(ticket)),
            KeySet::Named(keys) => {
                keys.iter().for_each(|key| self.by_key.entry(key.clone()).or_default().extend([ticket]))
            }
        }
        self.by_ticket.insert(ticket, Entry { keys, kind, wake: Arc::clone(&wake) });
        (ticket, wake)
    }

    /// Removes a claim, and wakes the claims that may be granted now.
    fn remove(&mut self, ticket: u64) {
        let Some(Entry { keys, .. }) = self.by_ticket.remove(&ticket) else { return };
        let KeySet::Named(keys) = keys else {
            self.on_all.remove(&ticket);
            return self.by_ticket.values().for_each(|entry| entry.wake.notify_one());
        };
        let now = Instant::now();
        for key in keys {
            let tickets = self.by_key.get_mut(&key).expect("a claim is listed under each of its keys");
            tickets.remove(&ticket);
            let mut is_first = true;
            for entry in
                tickets.iter().map(|ticket| &self.by_ticket[ticket]).filter(|entry| !entry.kind.has_lapsed(now))
            {
                // Only the first claim can be a reservation that is granted now.
                if std::mem::take(&mut is_first) || matches!(entry.kind, Kind::Write | Kind::Read) {
                    entry.wake.notify_one();
                }
            }
            if tickets.is_empty() {
                self.by_key.remove(&key);
            }
        }
        self.on_all.iter().for_each(|ticket| self.by_ticket[ticket].wake.notify_one());
    }

    /// Grants a claim if it need not wait any longer.
    fn try_grant(&mut self, ticket: u64) -> ClaimState {
        let (own, now) = (&self.by_ticket[&ticket], Instant::now());
        let is_ahead = |(other, entry): (u64, &Entry)| match own.kind {
            _ if other == ticket => false,
            Kind::Read => matches!(entry.kind, Kind::Lock { .. }),
            Kind::Reservation { is_granted: false, .. } if other < ticket => !entry.kind.has_lapsed(now),
            _ => entry.kind.holds(now),
        };
        if self.overlapping(&own.keys).any(is_ahead) {
            return ClaimState::Waiting(oldest_lock(self.overlapping(&own.keys).map(|(_, entry)| entry), now));
        }
        if let Some(Entry { kind: Kind::Reservation { is_granted, .. }, .. }) = self.by_ticket.get_mut(&ticket) {
            *is_granted = true;
        }
        ClaimState::Granted
    }
}

fn oldest_lock<'a>(entries: impl Iterator<Item = &'a Entry>, now: Instant) -> Duration {
    let age = |entry: &Entry| if let Kind::Lock { since } = entry.kind { Some(now - since) } else { None };
    entries.filter_map(age).max().unwrap_or_default()
}

impl LockQueue {
    fn change<T>(&self, change: impl FnOnce(&mut Claims) -> T) -> T {
        let mut claims = self.claims.lock();
        let result = change(&mut claims);
        self.is_any.store(!claims.by_ticket.is_empty(), Ordering::Release);
        result
    }

    fn join(self: &Arc<Self>, keys: KeySet, kind: Kind) -> Claim {
        let (ticket, wake) = self.change(|claims| claims.insert(keys, kind));
        Claim { queue: Arc::clone(self), ticket, wake }
    }

    /// Queues a command that writes, or that is sealed with writes.
    pub fn queue_write(self: &Arc<Self>, keys: KeySet) -> Claim {
        self.join(keys, Kind::Write)
    }

    /// Queues a command that only reads.
    pub fn queue_read(self: &Arc<Self>, keys: KeySet) -> Claim {
        self.join(keys, Kind::Read)
    }

    /// Queues a reservation. It loses its place and its keys after `lease`, unless it is renewed.
    pub fn queue_reservation(self: &Arc<Self>, keys: KeySet, lease: Duration) -> Claim {
        self.join(keys, Kind::Reservation { is_granted: false, until: Instant::now() + lease })
    }

    /// Reserves keys if that needs no waiting. A transaction that has an `earlier` reservation passes all who wait.
    pub fn try_reserve(self: &Arc<Self>, keys: KeySet, lease: Duration, earlier: Option<&Claim>) -> Option<Claim> {
        let now = Instant::now();
        let is_ahead = |(ticket, entry): (u64, &Entry)| match earlier {
            Some(earlier) => ticket != earlier.ticket && entry.kind.holds(now),
            None => !entry.kind.has_lapsed(now),
        };
        let (ticket, wake) = self.change(|claims| {
            let is_free = !claims.overlapping(&keys).any(is_ahead);
            is_free.then(|| claims.insert(keys, Kind::Reservation { is_granted: true, until: now + lease }))
        })?;
        Some(Claim { queue: Arc::clone(self), ticket, wake })
    }

    /// Whether there is any claim.
    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Whether a lock or a reservation holds one of the keys that `visit_keys` names.
    pub(crate) fn holds_any(&self, visit_keys: impl FnOnce(&mut dyn FnMut(Option<&[u8]>))) -> bool {
        let (claims, now, mut is_held) = (self.claims.lock(), Instant::now(), false);
        visit_keys(&mut |key| is_held = is_held || claims.on_key(key).any(|(_, entry)| entry.kind.holds(now)));
        is_held
    }

    /// Whether a reservation holds all keys.
    pub(crate) fn is_all_reserved(&self) -> bool {
        self.is_any() && {
            let (claims, now) = (self.claims.lock(), Instant::now());
            let mut kinds = claims.on_all.iter().map(|ticket| claims.by_ticket[ticket].kind);
            kinds.any(|kind| matches!(kind, Kind::Reservation { .. }) && kind.holds(now))
        }
    }

    /// Mirrors the locks of a transaction that apply has prepared.
    pub(crate) fn lock(&self, id: TransactionId, keys: KeySet) {
        self.change(|claims| {
            let (ticket, _) = claims.insert(keys, Kind::Lock { since: Instant::now() });
            claims.locks.insert(id, ticket);
        });
    }

    pub(crate) fn unlock(&self, id: TransactionId) {
        self.change(|claims| claims.locks.remove(&id).into_iter().for_each(|ticket| claims.remove(ticket)));
    }

    /// Mirrors the locks of a snapshot, in place of all earlier ones.
    pub(crate) fn replace_locks(&self, locks: impl Iterator<Item = (TransactionId, KeySet)>) {
        self.change(|claims| std::mem::take(&mut claims.locks).into_values().for_each(|ticket| claims.remove(ticket)));
        locks.for_each(|(id, keys)| self.lock(id, keys));
    }

    /// The number of prepared transactions, and the age of the oldest.
    pub fn lock_count_and_age(&self) -> (usize, Duration) {
        let claims = self.claims.lock();
        let entries = claims.locks.values().map(|ticket| &claims.by_ticket[ticket]);
        (claims.locks.len(), oldest_lock(entries, Instant::now()))
    }
}

impl Claim {
    /// Waits until the claim is granted, for a short time at most.
    pub async fn wait(&self) -> ClaimState {
        let try_grant = || self.queue.claims.lock().try_grant(self.ticket);
        if try_grant() == ClaimState::Granted {
            return ClaimState::Granted;
        }
        // The claim is checked again after a notification and after the timeout alike.
        let _ = tokio::time::timeout(POLL_EVERY, self.wake.notified()).await;
        try_grant()
    }

    /// Whether the claim is on exactly these keys of this queue.
    pub fn is_on(&self, queue: &Arc<LockQueue>, keys: &KeySet) -> bool {
        Arc::ptr_eq(&self.queue, queue) && queue.claims.lock().by_ticket[&self.ticket].keys == *keys
    }

    /// Lets a reservation's lease run for `lease` from now.
    pub fn renew(&self, lease: Duration) {
        let mut claims = self.queue.claims.lock();
        if let Some(Entry { kind: Kind::Reservation { until, .. }, .. }) = claims.by_ticket.get_mut(&self.ticket) {
            *until = Instant::now() + lease;
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.queue.change(|claims| claims.remove(self.ticket));
    }
}
