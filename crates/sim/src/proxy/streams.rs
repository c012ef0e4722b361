//! Workloads on streams. A consumer group gets each entry once, and a client that is blocked in XREAD with `$` gets the
//! first entry that is added after it has blocked.

use std::cell::Cell;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Value;
use tokio::time::{self, Instant};

use super::Shared;
use super::client::ProxyClient;
use crate::client::command;
use crate::oracle::Outcome;
use crate::response::number;
use crate::router::Router;
use crate::workload::PAUSE;

/// Creates the stream and its consumer group, unless they exist.
const CREATE_GROUP: &str = "redis.pcall('XGROUP', 'CREATE', KEYS[1], 'group', '0', 'MKSTREAM') return 1";

/// A reader counts as blocked once another client of its host has got this many replies about the same stream, with
/// [`PROBE_PAUSE`] between them and each within [`PROBE_ANSWERED_WITHIN`].
const PROBES: usize = 8;
const PROBE_PAUSE: Duration = Duration::from_millis(40);
const PROBE_ANSWERED_WITHIN: Duration = Duration::from_millis(50);
/// A reader that has not returned this long after an entry was added gets another entry.
const ADD_AGAIN_AFTER: Duration = Duration::from_millis(300);

/// A client that adds entries to a shared stream, and consumes them with XREADGROUP.
pub(super) struct GroupClient {
    number: usize,
    shared: Shared,
    proxy: ProxyClient,
    random: SmallRng,
    key: String,
}

impl GroupClient {
    pub(super) fn new(number: usize, shared: &Shared) -> Self {
        let random = SmallRng::seed_from_u64(shared.seed.of("client", number as u64));
        let key = shared.tags[0].key("jobs");
        Self { number, shared: shared.clone(), proxy: ProxyClient::new(number, shared), random, key }
    }

    /// Works until the run is over.
    pub(super) async fn work(mut self) {
        let create = [command(["EVAL", CREATE_GROUP, "1", &self.key])];
        while self.proxy.send(&mut self.random, &create).await.outcome(0) != Outcome::Done {
            time::sleep(PAUSE).await;
        }
        let mut value = self.number as u64 * 1_000_000;
        while !self.shared.is_over.get() {
            time::sleep(Duration::from_millis(self.random.random_range(0..60))).await;
            if self.random.random_range(0..2) == 0 {
                value += 1;
                self.add(value).await;
            } else {
                self.consume("1").await;
            }
        }
    }

    /// Consumes the entries that are left at the end of a run.
    pub(super) async fn drain(mut self) {
        while self.consume("1000").await != Some(0) {}
        self.shared.oracle.borrow_mut().deliveries.left([].into());
    }

    async fn add(&mut self, value: u64) {
        let sent_ms = self.now_ms();
        let add = command(["XADD", &self.key, "*", "value", &value.to_string()]);
        let response = self.proxy.send(&mut self.random, &[add]).await;
        let (span, ms) = (response.write_span(0), (sent_ms, self.now_ms()));
        self.shared.oracle.borrow_mut().deliveries.added(value, span, response.outcome(0), ms);
    }

    /// Waits for up to `count` new entries. Returns how many came, or `None` if the command has failed.
    async fn consume(&mut self, count: &str) -> Option<usize> {
        let (sent_ms, name) = (self.now_ms(), self.number.to_string());
        let read =
            command(["XREADGROUP", "GROUP", "group", &name, "COUNT", count, "BLOCK", "300", "STREAMS", &self.key, ">"]);
        let response = self.proxy.send(&mut self.random, &[read]).await;
        let deliveries = &mut self.shared.oracle.borrow_mut().deliveries;
        if response.outcome(0) == Outcome::Unknown {
            deliveries.popped_perhaps((sent_ms, u64::MAX));
        }
        let values = entry_values(response.ok_reply(0)?);
        values.iter().for_each(|&value| deliveries.popped(value, response.span));
        Some(values.len())
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.shared.hosts.borrow().start().elapsed().as_millis()).expect("a run is short")
    }
}

/// Three connections: one blocks in XREAD with `$`, one finds out when it has blocked, and one then adds entries.
pub(super) struct TailClient {
    reader: ProxyClient,
    random: SmallRng,
    producer: Producer,
}

/// The connections of a [`TailClient`] that work while its reader is blocked.
struct Producer {
    shared: Shared,
    prober: ProxyClient,
    writer: ProxyClient,
    random: SmallRng,
    /// The value of the last entry that was sent.
    value: u64,
}

impl TailClient {
    pub(super) fn new(numbers: [usize; 3], shared: &Shared) -> Self {
        let random = |number: usize| SmallRng::seed_from_u64(shared.seed.of("client", number as u64));
        let [reader, prober, writer] = numbers.map(|number| ProxyClient::new(number, shared));
        let producer = Producer { shared: shared.clone(), prober, writer, random: random(numbers[2]), value: 0 };
        Self { reader, random: random(numbers[0]), producer }
    }

    /// Works until the run is over.
    pub(super) async fn work(mut self) {
        let shared = self.producer.shared.clone();
        let mut generation = 0;
        while !shared.is_over.get() {
            let key = shared.tags[self.random.random_range(0..shared.tags.len())].key(&format!("events{generation}"));
            let host = self.reader.connect(&mut self.random).await;
            let has_returned = Cell::new(false);
            let read = async {
                let response = self.reader.exchange(&[command(["XREAD", "BLOCK", "0", "STREAMS", &key, "$"])]).await;
                has_returned.set(true);
                response
            };
            let (response, produced) = tokio::join!(read, self.producer.produce(&key, host, &has_returned));
            let values = response.ok_reply(0).map(entry_values);
            if let Some(values) = values.filter(|values| !produced.fits(values)) {
                shared.fail(format!("XREAD on {key} returned the entries {values:?}, after {produced:?}"));
            }
            // An entry with an unknown outcome may still arrive, so its stream is not used again.
            generation += usize::from(produced.has_failed);
            time::sleep(PAUSE).await;
        }
    }
}

/// The entries that were added during one XREAD.
#[derive(Debug)]
struct Produced {
    /// The value of the first entry.
    first: u64,
    /// The reader had certainly blocked before the first entry was added.
    had_blocked: bool,
    /// Some XADD was not acknowledged.
    has_failed: bool,
}

impl Produced {
    /// Whether XREAD may return these values.
    fn fits(&self, values: &[u64]) -> bool {
        let is_exact = self.had_blocked && !self.has_failed;
        values.first().is_some_and(|&value| if is_exact { value == self.first } else { value >= self.first })
    }
}

impl Producer {
    /// Adds entries until the reader on `host` has returned.
    async fn produce(&mut self, key: &str, host: usize, has_returned: &Cell<bool>) -> Produced {
        let had_blocked = self.is_served_steadily(key, host).await;
        let mut produced = Produced { first: self.value + 1, had_blocked, has_failed: false };
        // The pause lets faults hit the blocked reader.
        time::sleep(Duration::from_millis(self.random.random_range(0..1000))).await;
        while !has_returned.get() {
            self.value += 1;
            let add = command(["XADD", key, "*", "value", &self.value.to_string()]);
            produced.has_failed |= self.writer.send(&mut self.random, &[add]).await.outcome(0) != Outcome::Done;
            let added_at = Instant::now();
            while !has_returned.get() && added_at.elapsed() < ADD_AGAIN_AFTER {
                time::sleep(PAUSE).await;
            }
        }
        produced
    }

    /// Whether the stream's leader answers this host promptly for a while, and the host loses no forwarded message.
    /// A command that was sent from there before has then reached the leader.
    async fn is_served_steadily(&mut self, key: &str, host: usize) -> bool {
        let net = self.shared.hosts.borrow().net.clone();
        let lost_before = net.lost_proxy_messages(host);
        self.prober.connect_to(host);
        for _ in 0..PROBES {
            let sent_at = Instant::now();
            let is_answered = self.prober.is_connected()
                && self.prober.exchange(&[command(["XLEN", key])]).await.ok_reply(0).is_some();
            if !is_answered || sent_at.elapsed() > PROBE_ANSWERED_WITHIN {
                return false;
            }
            time::sleep(PROBE_PAUSE).await;
        }
        net.lost_proxy_messages(host) == lost_before
    }
}

/// The values of the entries in a reply to XREAD or XREADGROUP on one stream, in RESP2 or RESP3.
fn entry_values(reply: &Value) -> Vec<u64> {
    let entries = match reply {
        Value::Map(streams) => streams.first().map(|(_, entries)| entries),
        _ => reply.as_array().and_then(|streams| streams.first()?.as_array()?.get(1)),
    };
    let value = |entry: &Value| number(entry.as_array()?.get(1)?.as_array()?.get(1)?);
    let entries = entries.and_then(Value::as_array).unwrap_or_default();
    entries.iter().map(|entry| value(entry).expect("an entry has one field, with a number")).collect()
}
