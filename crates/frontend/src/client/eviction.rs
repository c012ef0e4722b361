//! Enforces `maxmemory-clients`, the limit on the memory of all clients together, by closing the biggest ones. The same
//! happens when their buffers take the last of the node's memory, or leave none for writes for some seconds.
//!
//! Each connection reports its memory use whenever the amount has changed noticeably ([`Service::record_held_bytes`]).
//! A report costs one atomic addition.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use config::Settings;
use raft::Clock;

use crate::client::registry::{Client, limit_bytes};
use crate::service::Service;

/// After a search that found too few clients to close, the next search waits this long.
const SEARCH_AGAIN_AFTER_NS: u64 = 100_000_000;

/// The node measures its memory when the clients have taken this share of the free memory, or `GROWTH_BYTES_MIN`.
const GROWTH_SHARE: u64 = 16;
const GROWTH_BYTES_MIN: u64 = 1 << 20;
/// A lack of memory closes no client while all together hold less than this share of the node's limit, or
/// `KEPT_BYTES_MIN`. One reply of the largest size that a full node allows is less.
const KEPT_SHARE: u64 = 32;
const KEPT_BYTES_MIN: u64 = 8 << 20;
/// Clients crowd out writes if the free memory is less than this share of what they hold.
const CROWDED_SHARE: u64 = 16;
/// For so many seconds in a row, clients may hold the memory that writes need.
const CROWDED_SECONDS_MAX: u32 = 5;

impl Service {
    /// Enforces `maxmemory-clients` from now on, and follows changes of the directive.
    pub(crate) fn limit_clients(self: &Arc<Self>) {
        let limit = move |service: &Self, settings: &Settings| {
            let bytes = limit_bytes(settings, (service.process.memory.probe.allowed_bytes)());
            service.clients.limit.limit_bytes.store(bytes, Ordering::Relaxed);
        };
        limit(self, &self.config.current());
        let weak = Arc::downgrade(self);
        self.config.watch(move |settings| {
            if let Some(service) = weak.upgrade() {
                limit(&service, settings);
                service.evict_clients();
            }
        });
    }

    /// Records the memory held for a client. If the total exceeds the limit, closes clients, possibly this one.
    pub(crate) fn record_held_bytes(&self, client: &Client, bytes: u64) {
        // The memory of a client that is being closed does not count toward the limit.
        if !client.is_killed() {
            self.clients.limit.record_held(client, bytes);
            let limit = &self.clients.limit;
            // If the lock is taken, another thread is closing clients.
            let is_due = || limit.closing.try_lock().is_some_and(|until_ns| self.clock.monotonic_ns() >= *until_ns);
            if limit.is_reached() && is_due() {
                self.evict_clients();
            }
            if limit.bytes() > KEPT_BYTES_MIN {
                limit.holds_much.notify_one();
            }
            let memory = &self.stats.memory;
            if limit.has_grown_by((memory.free_bytes() / GROWTH_SHARE).max(GROWTH_BYTES_MIN))
                && let Some(sample) = memory.measure().filter(|sample| sample.spare_bytes() < 0)
            {
                let kept_bytes = kept_bytes(sample.limit_bytes);
                // The tasks of evicted clients may wait behind many that build further replies. This one runs now.
                if limit.unfreed_bytes() >= KEPT_BYTES_MIN
                    && bytes >= GROWTH_BYTES_MIN
                    && !client.summary.lock().no_evict
                {
                    return self.evict(client);
                }
                if is_due() {
                    self.evict_clients_above(limit.bytes().saturating_add_signed(sample.spare_bytes()).max(kept_bytes));
                }
            }
        }
    }

    /// Frees half of the clients' memory when writes have had none for some seconds. Buffers may use the safety margin
    /// and writes may not, so clients that stop reading would otherwise stop all shards of this node.
    pub(crate) async fn evict_clients_for_writes(&self) {
        let (limit, memory) = (&self.clients.limit, &self.stats.memory);
        loop {
            limit.holds_much.notified().await;
            let mut crowded_seconds = 0;
            while limit.bytes() > KEPT_BYTES_MIN {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let Some(sample) = memory.measure() else { continue };
                let is_crowded = memory.free_bytes() < limit.bytes() / CROWDED_SHARE;
                crowded_seconds = if is_crowded { crowded_seconds + 1 } else { 0 };
                if crowded_seconds == CROWDED_SECONDS_MAX {
                    crowded_seconds = 0;
                    self.evict_clients_above((limit.bytes() / 2).max(kept_bytes(sample.limit_bytes)));
                }
            }
        }
    }

    /// Closes the clients that use the most memory, until the total is below `maxmemory-clients`.
    pub(crate) fn evict_clients(&self) {
        self.evict_clients_above(self.clients.limit.limit_bytes.load(Ordering::Relaxed));
    }

    fn evict_clients_above(&self, limit_bytes: u64) {
        let limit = &self.clients.limit;
        let is_reached = || limit.bytes() >= limit_bytes;
        if !is_reached() {
            return;
        }
        let mut closing = limit.closing.lock();
        // Other threads go on changing the sizes. So the choice rests on one reading of them: otherwise a client that
        // grows meanwhile would cost all the small ones their connections.
        let clients = self.clients.all().into_iter().chain(self.clients.backends());
        let mut sizes: Vec<_> = clients.map(|client| (client.held_bytes.load(Ordering::Relaxed), client)).collect();
        let mut total_bytes: u64 = sizes.iter().map(|(bytes, _)| bytes).sum();
        // Closing a small backend connection would free little, and its proxy would open another.
        sizes.retain(|(bytes, client)| {
            (!client.is_backend() || *bytes >= GROWTH_BYTES_MIN) && !client.summary.lock().no_evict
        });
        sizes.sort_by_key(|(bytes, _)| Reverse(*bytes));
        for (bytes, client) in sizes {
            if total_bytes < limit_bytes || !is_reached() {
                return;
            }
            self.evict(&client);
            total_bytes -= bytes;
        }
        if is_reached() {
            tracing::warn!("Over client maxmemory after evicting all evictable clients");
            *closing = self.clock.monotonic_ns() + SEARCH_AGAIN_AFTER_NS;
        }
    }

    fn evict(&self, client: &Client) {
        tracing::info!("Evicting client: {}", client.log_line(self.clock.wall_ms()));
        self.kill(client);
        self.clients.limit.record_evicted(client);
    }
}

/// What all clients together may hold on a full node with this memory limit.
fn kept_bytes(limit_bytes: u64) -> u64 {
    (limit_bytes / KEPT_SHARE).max(KEPT_BYTES_MIN)
}
