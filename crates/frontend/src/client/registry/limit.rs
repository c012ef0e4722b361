//! The memory that all clients hold together, and its limit, `maxmemory-clients`. eviction.rs enforces the limit.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use config::{ClientsMemory, Settings};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Client;

/// The lowest effective limit. With a lower one, nobody could connect to correct it. // redis: networking.c
/// getClientEvictionLimit
const LIMIT_BYTES_MIN: u64 = 128 * 1024;

/// If `maxmemory-clients` sets no limit, the limit is the machine's memory divided by this number.
const MACHINE_MEMORY_DIVISOR: u64 = 4;

/// `Client::evicted_bytes` of a closed connection.
const CLOSED: u64 = u64::MAX;

/// The memory that all clients hold together.
pub(crate) struct ClientMemoryLimit {
    /// The total in bytes. It can be negative for a moment, because threads add their differences in any order.
    bytes: AtomicI64,
    pub(crate) limit_bytes: AtomicU64,
    /// The lowest total since the node has last measured its memory for the clients.
    lowest_bytes: AtomicU64,
    /// What evicted clients still hold, because their tasks have not run since. Negative like `bytes`.
    unfreed_bytes: AtomicI64,
    /// Locked while clients are being evicted. Holds the earliest time for the next search for clients to evict, by the
    /// monotonic clock.
    pub(crate) closing: Mutex<u64>,
    /// Notified while the total is large enough to matter to writes.
    pub(crate) holds_much: Notify,
    /// How many clients were closed.
    pub(crate) evicted: AtomicU64,
}

impl Default for ClientMemoryLimit {
    fn default() -> Self {
        let (bytes, limit_bytes) = (AtomicI64::new(0), AtomicU64::new(u64::MAX));
        Self {
            bytes,
            limit_bytes,
            lowest_bytes: AtomicU64::new(0),
            unfreed_bytes: AtomicI64::new(0),
            closing: Mutex::default(),
            holds_much: Notify::new(),
            evicted: AtomicU64::new(0),
        }
    }
}

impl ClientMemoryLimit {
    /// Records how many bytes are held for a client.
    pub(crate) fn record_held(&self, client: &Client, bytes: u64) {
        let before = client.held_bytes.swap(bytes, Ordering::Relaxed);
        self.bytes.fetch_add(bytes.wrapping_sub(before).cast_signed(), Ordering::Relaxed);
    }

    /// Takes an evicted client's memory out of the total.
    pub(crate) fn record_evicted(&self, client: &Client) {
        let bytes = client.held_bytes.swap(0, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes.cast_signed(), Ordering::Relaxed);
        self.evicted.fetch_add(1, Ordering::Relaxed);
        let is_open = |before| (before != CLOSED).then(|| before + bytes);
        if client.evicted_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, is_open).is_ok() {
            self.unfreed_bytes.fetch_add(bytes.cast_signed(), Ordering::Relaxed);
        }
    }

    /// Records that a client's connection has closed. Called once.
    pub(super) fn record_closed(&self, client: &Client) {
        self.record_held(client, 0);
        let bytes = client.evicted_bytes.swap(CLOSED, Ordering::Relaxed);
        self.unfreed_bytes.fetch_sub(bytes.cast_signed(), Ordering::Relaxed);
    }

    pub(crate) fn unfreed_bytes(&self) -> u64 {
        u64::try_from(self.unfreed_bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }

    pub(crate) fn bytes(&self) -> u64 {
        u64::try_from(self.bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Whether the total has grown by this much since the last call that returned true.
    pub(crate) fn has_grown_by(&self, bytes: u64) -> bool {
        let total = self.bytes();
        let lowest = self.lowest_bytes.load(Ordering::Relaxed);
        let has_grown = total.saturating_sub(lowest) >= bytes;
        if has_grown || total < lowest {
            self.lowest_bytes.store(total, Ordering::Relaxed);
        }
        has_grown
    }

    /// Whether clients have to be closed.
    pub(crate) fn is_reached(&self) -> bool {
        self.bytes() >= self.limit_bytes.load(Ordering::Relaxed)
    }
}

impl Client {
    /// Whether the client is being closed for the memory that it holds.
    pub(crate) fn is_evicted(&self) -> bool {
        self.evicted_bytes.load(Ordering::Relaxed) > 0
    }
}

/// Computes the effective `maxmemory-clients` limit in bytes.
pub(crate) fn limit_bytes(settings: &Settings, machine_bytes: Option<u64>) -> u64 {
    let configured = match settings.maxmemory_clients {
        ClientsMemory::Bytes(bytes) => bytes,
        ClientsMemory::Percent(percent) => {
            let bytes = u128::from(settings.shard.maxmemory_bytes) * u128::from(percent) / 100;
            u64::try_from(bytes).unwrap_or(u64::MAX)
        }
    };
    match configured {
        0 => machine_bytes.map_or(u64::MAX, |bytes| bytes / MACHINE_MEMORY_DIVISOR),
        configured => configured.max(LIMIT_BYTES_MIN),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directive_or_a_part_of_the_machine_is_the_limit() {
        let machine = Some(8 << 30);
        let mut settings = Settings::defaults();
        assert_eq!(limit_bytes(&settings, machine), 2 << 30);
        assert_eq!(limit_bytes(&settings, None), u64::MAX);
        settings.maxmemory_clients = ClientsMemory::Bytes(3 << 20);
        assert_eq!(limit_bytes(&settings, machine), 3 << 20);
        settings.maxmemory_clients = ClientsMemory::Bytes(1);
        assert_eq!(limit_bytes(&settings, machine), LIMIT_BYTES_MIN);
        // Without `maxmemory`, a percentage of it sets no limit.
        settings.maxmemory_clients = ClientsMemory::Percent(5);
        assert_eq!(limit_bytes(&settings, machine), 2 << 30);
        settings.shard.maxmemory_bytes = 1 << 30;
        assert_eq!(limit_bytes(&settings, machine), (1 << 30) / 20);
    }
}
