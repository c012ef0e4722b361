//! Decides how long a query may run and how much memory it may take, and keeps its cursor.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use commands::{Cursor, QueryHost, QueryOutcome, Spec};
use raft::Clock;
use shard::{Shard, Transit, TransitClaim};

use crate::client::registry::Client;
use crate::service::Service;

/// The steps of its budget that a query may take under the shard's lock: about a millisecond.
const BRIEF_STEPS_MAX: u64 = 50_000;

const NO_MEMORY: &str = "OOM the node has no memory for the results of this query: narrow it, load less or add a LIMIT";
const TIMED_OUT: &str =
    "SEARCH_TIMEOUT Timeout limit was reached: narrow the query, or raise its TIMEOUT or search-timeout";

/// Why a query has failed, if it may succeed in another attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// It is too slow for the connection's thread.
    OnThread,
    /// Its index is being built, and it has time left.
    Later,
}

/// One attempt at a client's query.
pub(crate) struct Attempt<'a> {
    node: &'a Service,
    client: &'a Client,
    /// When the first attempt began, by the monotonic clock.
    began_ns: u64,
    /// Whether the attempt holds the shard's lock.
    is_brief: bool,
    /// The shard and the query, if the attempt reads a shard.
    read: Option<(&'a Shard, &'static Spec)>,
    pub(crate) retry: Cell<Option<Retry>>,
    /// Counts the query's largest collection.
    claim: RefCell<TransitClaim>,
}

impl<'a> Attempt<'a> {
    /// An attempt that ends after about a millisecond.
    pub(crate) fn brief(node: &'a Service, client: &'a Client, began_ns: u64) -> Self {
        Self { is_brief: true, ..Self::until_timeout(node, client, began_ns) }
    }

    pub(crate) fn until_timeout(node: &'a Service, client: &'a Client, began_ns: u64) -> Self {
        let claim = RefCell::new(TransitClaim::new(&node.stats.memory, Transit::Query));
        Self { node, client, began_ns, is_brief: false, read: None, retry: Cell::new(None), claim }
    }

    pub(crate) fn on(self, shard: &'a Shard, query: &'static Spec) -> Self {
        Self { read: Some((shard, query)), ..self }
    }

    fn has_time(&self, timeout_ms: Option<u64>) -> bool {
        let timeout_ms = timeout_ms.unwrap_or_else(|| self.node.config.current().search_timeout_ms);
        (timeout_ms == 0 || self.elapsed_ms() < timeout_ms as f64) && !self.client.is_killed()
    }
}

impl QueryHost for Attempt<'_> {
    fn check(&self, steps: u64, timeout_ms: Option<u64>) -> QueryOutcome {
        match self.is_brief {
            true if steps <= BRIEF_STEPS_MAX => return Ok(()),
            true => self.retry.set(Some(Retry::OnThread)),
            false if self.read.is_some() && self.node.stats.memory.is_short_for_views() => return Err(NO_MEMORY.into()),
            false if self.has_time(timeout_ms) => return Ok(()),
            false => (),
        }
        Err(TIMED_OUT.into())
    }

    fn check_memory(&self, bytes: usize) -> QueryOutcome {
        if self.claim.borrow_mut().grow_to(bytes) { Ok(()) } else { Err(NO_MEMORY.into()) }
    }

    fn elapsed_ms(&self) -> f64 {
        self.node.clock.monotonic_ns().saturating_sub(self.began_ns) as f64 / 1e6
    }

    fn transaction_age(&self) -> Option<Duration> {
        let (shard, query) = self.read?;
        shard.transactions.age(query, self.node.clock.monotonic_ns())
    }

    fn await_index(&self, timeout_ms: Option<u64>) {
        self.retry.set(self.has_time(timeout_ms).then_some(Retry::Later));
    }

    fn open_cursor(&self, cursor: Box<dyn Cursor>, idle_ms: u64) -> QueryOutcome<i64> {
        let user = self.client.summary.lock().user.clone().expect("a session publishes its user at its start");
        let now_ns = self.node.clock.monotonic_ns();
        Ok(self.node.queries.cursors.open(
            cursor,
            user,
            idle_ms,
            now_ns,
            self.node.control.random.next_u64(),
            &self.node.stats.memory,
        )?)
    }
}
