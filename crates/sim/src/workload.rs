//! The clients' work: a mix of operations on few keys. Each operation is recorded in the oracle with its outcome.
//!
//! In a cluster every key has a hash tag. The slot of the tag decides which shard the key belongs to, and operations on
//! several keys use one tag.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use resp::Value;
use tokio::time;

use crate::client::{Command, command};
use crate::durability::DurabilityTracker;
use crate::oracle::{ACCOUNTS, BALANCE_FIRST, Oracle, Outcome, ReplicaCount};
use crate::response::{Response, number};
use crate::router::Router;

/// There are few keys, so that the operations of different clients conflict.
const REGISTERS: usize = 3;
const LISTS: usize = 2;
/// The key of the list that receives bursts of pipelined pushes, and the number of pushes in a burst. A burst is long
/// enough that an entry is proposed while others are still being replicated.
const BURST_LIST: &str = "burst";
const BURST_PUSHES: std::ops::RangeInclusive<usize> = 32..=40;
/// How many keys clients use to fill the memory. The value of each is a number repeated `FILLER_REPEATS` times.
const FILLERS: usize = 400;
const FILLER_REPEATS: usize = 150;
/// A client that fills the memory pushes no more bursts after this many values. The burst list cannot be evicted, and
/// on a fast disk it would reach `maxmemory` by itself.
const FILLING_VALUES_MAX: u64 = 2000;
/// A client that found no node waits this long before it tries again.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// The longest time that a node needs to reply after a blocking command's own timeout. The reply may be an error that
/// says that the outcome is unknown.
const OUTCOME_WITHIN: Duration = Duration::from_secs(8);
/// A node may propose a command up to this many ms after its client has gone.
const GRACE_MS: u64 = 4000;

/// The hash tags of the keys; empty outside a cluster.
#[derive(Clone, Default)]
pub(crate) struct Tags {
    /// The hash tags of keys without a TTL.
    pub(crate) lasting: Rc<[String]>,
    /// The hash tags of keys that expire soon.
    pub(crate) expiring: Rc<[String]>,
}

/// A simulated client, which runs random operations and records them in the oracle.
pub(crate) struct Client<R> {
    number: usize,
    router: R,
    oracle: Rc<RefCell<Oracle>>,
    start: time::Instant,
    tags: Tags,
    random: SmallRng,
    /// A counter for generating unique values.
    values: u64,
    /// The longest pause between two operations, in ms.
    think_ms_max: u64,
    /// The exclusive upper bound of the random number that selects an operation. Numbers below 20 select the usual
    /// operations, and the rest select a burst of pushes.
    operations: u32,
    /// The keys with a TTL that this client wrote, and their values.
    written_expiring: Vec<(String, u64)>,
    /// The client reads any of its keys with a TTL, not only the last one.
    reads_old_keys: bool,
    /// The client pops list elements with blocking commands, instead of members from sets.
    waits: bool,
    /// For a client with blocking pops: how many out of ten operations use the list that clients block on.
    /// `adds_of_ten` is how many out of ten of those are pushes.
    draws_of_ten: u32,
    adds_of_ten: u32,
    /// The client sometimes writes a value that the [`DurabilityTracker`] follows, and then sends WAIT or WAITAOF.
    checks_durability: bool,
    /// The client often writes a long value that is evicted sooner or later.
    fills: bool,
}

impl Tags {
    fn tagged(tag: &str, name: &str) -> String {
        format!("{{{tag}}}{name}")
    }

    /// Builds the full name of a key: `name` with the hash tag at `position`, or just `name` outside a cluster.
    fn fixed(&self, position: usize, name: &str) -> String {
        match self.lasting.len() {
            0 => name.to_owned(),
            count => Self::tagged(&self.lasting[position % count], name),
        }
    }

    /// Builds one key with this name for each hash tag.
    fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = String> + 'a {
        (0..self.lasting.len().max(1)).map(|position| self.fixed(position, name))
    }
}

impl<R: Router> Client<R> {
    /// Creates a client for a run that began at `start`.
    pub(crate) fn new(
        number: usize,
        router: R,
        oracle: Rc<RefCell<Oracle>>,
        start: time::Instant,
        tags: Tags,
        seed: u64,
    ) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let think_ms_max = [2, 10, 40][random.random_range(0..3)];
        let operations = [20, 21, 24][random.random_range(0..3)];
        Self {
            number,
            router,
            oracle,
            start,
            tags,
            random,
            values: 0,
            think_ms_max,
            operations,
            written_expiring: Vec::new(),
            reads_old_keys: false,
            waits: false,
            draws_of_ten: 0,
            adds_of_ten: 0,
            checks_durability: false,
            fills: false,
        }
    }

    /// Makes this a client that uses blocking list pops. Every second such client does little else, so that some client
    /// is always blocked.
    pub(crate) fn with_blocking_pops(self) -> Self {
        let (draws_of_ten, adds_of_ten) = if self.number % 2 == 1 { (9, 0) } else { (5, 6) };
        Self { waits: true, draws_of_ten, adds_of_ten, ..self }
    }

    /// Makes this a client that also checks the expiry of keys that it wrote long ago.
    pub(crate) fn with_old_key_reads(self) -> Self {
        Self { reads_old_keys: true, ..self }
    }

    /// Makes this a client that sends WAIT and WAITAOF.
    pub(crate) fn with_durability_checks(self) -> Self {
        Self { checks_durability: true, ..self }
    }

    /// Makes this a client that writes more than fits into the shard.
    pub(crate) fn with_memory_pressure(self) -> Self {
        Self { fills: true, ..self }
    }

    /// Runs operations while `should_continue` returns true. Client 0 first creates the accounts of the bank workload.
    pub(crate) async fn work(mut self, mut should_continue: impl FnMut() -> bool) {
        if self.number == 0 {
            self.open_bank().await;
        }
        while should_continue() {
            let ms = self.random.random_range(0..=self.think_ms_max);
            time::sleep(Duration::from_millis(ms)).await;
            self.operate().await;
        }
    }

    async fn operate(&mut self) {
        if self.waits && self.random.random_range(0..10) < self.draws_of_ten {
            return self.draw().await;
        }
        if self.checks_durability && self.random.random_range(0..10) == 0 {
            return self.write_tracked().await;
        }
        if self.fills && self.random.random_range(0..3) == 0 {
            return self.fill().await;
        }
        match self.random.random_range(0..self.operations) {
            0..4 => self.write().await,
            4..9 => self.read().await,
            9..11 => self.push().await,
            11..13 => self.range().await,
            13..15 => self.transfer().await,
            15 => self.read_bank().await,
            16 => self.pipeline().await,
            17 => self.write_expiring().await,
            18 => self.read_expiring().await,
            19 => self.draw().await,
            _ => self.burst().await,
        }
    }

    /// Virtual time in ms since the run began.
    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).expect("a run is short")
    }

    /// Generates a unique value, which no other client writes.
    fn value(&mut self) -> u64 {
        self.values += 1;
        self.number as u64 * 1_000_000 + self.values
    }

    /// Draws the index of a random hash tag.
    fn draw_tag(&mut self) -> usize {
        match self.tags.lasting.len() {
            0 => 0,
            count => self.random.random_range(0..count),
        }
    }

    fn register(&mut self) -> String {
        let name = format!("r{}", self.random.random_range(0..REGISTERS));
        let tag = self.draw_tag();
        self.tags.fixed(tag, &name)
    }

    /// Draws two register keys with the same hash tag; they may be the same key.
    fn registers(&mut self) -> (String, String) {
        let [one, other] = [(); 2].map(|()| format!("r{}", self.random.random_range(0..REGISTERS)));
        let tag = self.draw_tag();
        (self.tags.fixed(tag, &one), self.tags.fixed(tag, &other))
    }

    fn list(&mut self) -> String {
        let name = format!("l{}", self.random.random_range(0..LISTS));
        let tag = self.draw_tag();
        self.tags.fixed(tag, &name)
    }

    fn burst_list(&self) -> String {
        self.tags.fixed(2, BURST_LIST)
    }

    fn account(&self, number: usize) -> String {
        self.tags.fixed(0, &format!("a{number}"))
    }

    fn pool(&self) -> String {
        self.tags.fixed(1, "pool")
    }

    /// The key of the list `marks`. A transaction that adds an element also pushes it there, as proof that it took
    /// effect.
    fn marks(&self) -> String {
        self.tags.fixed(1, "marks")
    }

    /// Builds the name of the key under which `value` is written with a TTL.
    fn expiring(&mut self, value: u64) -> String {
        let name = format!("m{value}");
        match self.tags.expiring.len() {
            0 => name,
            count => Tags::tagged(&self.tags.expiring[self.random.random_range(0..count)], &name),
        }
    }

    fn timeout(&mut self) -> Duration {
        // Most clients give up soon, but some wait until the node cannot answer any more.
        let timeout_ms_max = if self.random.random_range(0..8) == 0 { 8000 } else { 700 };
        Duration::from_millis(self.random.random_range(100..timeout_ms_max))
    }

    /// Sends commands about a key, and about other keys of its slot, to a node that accepts them.
    async fn call(&mut self, key: &str, commands: &[Command]) -> Response {
        let timeout = self.timeout();
        let response = self.router.call(&mut self.random, key, commands, timeout).await;
        let is_oom = |reply: &Value| matches!(reply, Value::Error(line) if line.starts_with(b"OOM"));
        assert!(!response.replies.iter().any(is_oom), "-OOM, although keys can be evicted");
        response
    }

    /// Sends commands over the connection of the last call, which must still be open.
    async fn call_again(&mut self, commands: &[Command]) -> Response {
        let timeout = self.timeout();
        self.router.call_again(&mut self.random, commands, timeout).await
    }

    /// Fills the memory: writes a long value with a TTL that outlasts the simulation.
    async fn fill(&mut self) {
        let key = format!("f{}", self.random.random_range(0..FILLERS));
        let value = self.value().to_string().repeat(FILLER_REPEATS);
        self.call(&key, &[command(["SET", &key, &value, "EX", "10000"])]).await;
    }

    async fn write(&mut self) {
        let (key, value) = (self.register(), self.value());
        let response = self.call(&key, &[command(["SET", &key, &value.to_string()])]).await;
        self.oracle.borrow_mut().registers.wrote(&key, value, response.write_span(0), response.outcome(0));
    }

    async fn read(&mut self) {
        let key = self.register();
        let response = self.call(&key, &[command(["GET", &key]), command(["INFO", "replication"])]).await;
        self.record_read(&key, &response, 0);
    }

    /// Records the reply to the GET at `position` in the oracle. The next command must be INFO, which tells whether a
    /// leader answered.
    fn record_read(&mut self, key: &str, response: &Response, position: usize) {
        let Some(reply) = response.ok_reply(position) else { return };
        let mut oracle = self.oracle.borrow_mut();
        match response.was_leader(position + 1) {
            true => oracle.registers.read(key, number(reply), response.span),
            false => oracle.registers.read_stale(key, number(reply), response.span),
        }
    }

    async fn push(&mut self) {
        let (key, element) = (self.list(), self.value());
        let response = self.call(&key, &[command(["RPUSH", &key, &element.to_string()])]).await;
        let (span, outcome) = (response.write_span(0), response.outcome(0));
        self.oracle.borrow_mut().lists.pushed(&key, element, span, outcome, response.length(0));
    }

    /// Pipelines many pushes to the burst list. One time in four, it reads that list instead.
    async fn burst(&mut self) {
        let list = self.burst_list();
        if self.random.random_range(0..4) == 0 || self.fills && self.values > FILLING_VALUES_MAX {
            return self.range_of(&list).await;
        }
        let count = self.random.random_range(BURST_PUSHES);
        let elements: Vec<u64> = (0..count).map(|_| self.value()).collect();
        let push = |element: &u64| command(["RPUSH", &list, &element.to_string()]);
        let commands: Vec<_> = elements.iter().map(push).collect();
        let response = self.call(&list, &commands).await;
        let lists = &mut self.oracle.borrow_mut().lists;
        for (position, &element) in elements.iter().enumerate() {
            lists.pushed(
                &list,
                element,
                response.write_span(position),
                response.outcome(position),
                response.length(position),
            );
        }
        lists.sent_in_row(&list, elements);
    }

    async fn range(&mut self) {
        let key = self.list();
        self.range_of(&key).await;
    }

    async fn range_of(&mut self, key: &str) {
        let response = self.call(key, &[command(["LRANGE", key, "0", "-1"]), command(["INFO", "replication"])]).await;
        let Some(elements) = response.ok_reply(0).and_then(Value::as_array) else { return };
        let elements = elements.iter().filter_map(number).collect();
        self.oracle.borrow_mut().lists.read(key, elements, response.span, response.was_leader(1));
    }

    /// Sends several commands in one write, with reads after writes.
    async fn pipeline(&mut self) {
        let (key, other) = self.registers();
        let (value, second) = (self.value(), self.value());
        let commands = [
            command(["SET", &key, &value.to_string()]),
            command(["GET", &other]),
            command(["INFO", "replication"]),
            command(["SET", &other, &second.to_string()]),
        ];
        let response = self.call(&key, &commands).await;
        {
            let mut oracle = self.oracle.borrow_mut();
            oracle.registers.wrote(&key, value, response.write_span(0), response.outcome(0));
            oracle.registers.wrote(&other, second, response.write_span(3), response.outcome(3));
        }
        self.record_read(&other, &response, 1);
    }

    async fn transfer(&mut self) {
        let from = self.random.random_range(0..ACCOUNTS);
        let to = (from + self.random.random_range(1..ACCOUNTS)) % ACCOUNTS;
        let (from, to) = (self.account(from), self.account(to));
        let response = self.call(&from, &[command(["WATCH", &from, &to]), command(["MGET", &from, &to])]).await;
        let balances: Vec<i64> = response.ok_reply(1).and_then(Value::as_array).map_or_else(Vec::new, |balances| {
            balances.iter().filter_map(|balance| number(balance).and_then(|n| i64::try_from(n).ok())).collect()
        });
        let [mine, theirs] = balances[..] else { return };
        // WATCH holds only on the connection that sent it, so give up if that connection has closed.
        if response.ok_reply(0).is_none() || !self.router.is_connected() {
            return;
        }
        let amount = self.random.random_range(0..=mine);
        let commands = [
            command(["MULTI"]),
            command(["SET", &from, &(mine - amount).to_string()]),
            command(["SET", &to, &(theirs + amount).to_string()]),
            command(["EXEC"]),
        ];
        let response = self.call_again(&commands).await;
        let outcome = match response.replies.get(3) {
            Some(reply) if reply.is_null() => Outcome::Refused,
            _ => response.outcome(3),
        };
        self.oracle.borrow_mut().bank.transferred(outcome);
    }

    async fn read_bank(&mut self) {
        let mut read_command: Command = vec![b"MGET".to_vec()];
        read_command.extend((0..ACCOUNTS).map(|account| self.account(account).into_bytes()));
        let response = self.call(&self.account(0), &[read_command]).await;
        let Some(balances) = response.ok_reply(0).and_then(Value::as_array) else { return };
        let balances: Vec<_> =
            balances.iter().map(|balance| number(balance).and_then(|n| i64::try_from(n).ok())).collect();
        self.oracle.borrow_mut().bank.record_read(&balances);
    }

    async fn write_expiring(&mut self) {
        let (value, ms) = (self.value(), self.random.random_range(1..3000_u64));
        let key = self.expiring(value);
        let sent_ms = self.now_ms();
        let response = self.call(&key, &[command(["SET", &key, "1", "PX", &ms.to_string()])]).await;
        let expires_at_ms = (sent_ms + ms, self.now_ms() + ms);
        self.oracle.borrow_mut().sets.wrote_expiring(value, response.write_span(0), response.outcome(0), expires_at_ms);
        self.written_expiring.push((key, value));
    }

    async fn read_expiring(&mut self) {
        let Some(last) = self.written_expiring.len().checked_sub(1) else { return };
        let position = if self.reads_old_keys { self.random.random_range(0..=last) } else { last };
        let (key, value) = self.written_expiring[position].clone();
        let sent_ms = self.now_ms();
        let response = self.call(&key, &[command(["EXISTS", &key]), command(["INFO", "replication"])]).await;
        if let Some(found) = response.integer(0).filter(|_| response.was_leader(1)) {
            let moments = (sent_ms, self.now_ms());
            self.oracle.borrow_mut().sets.read_expiring(value, found == 1, response.span, moments);
        }
    }

    /// Randomly adds an element to the shared set or list, or pops one from it.
    async fn draw(&mut self) {
        let pool = self.pool();
        let adds = if self.waits {
            self.random.random_range(0..10) < self.adds_of_ten
        } else {
            self.random.random_range(0..3) > 0
        };
        if adds {
            self.add(&pool).await;
        } else if self.waits && self.random.random_range(0..12) == 0 {
            self.read_pool(&pool).await;
        } else {
            let (draw, longest) = self.draw_from(&pool);
            // A client that disconnects before the reply does not know what it popped, so its pop could explain any
            // lost element. Most clients therefore wait for the reply.
            let timeout = match self.waits && self.number > 0 {
                true => longest + OUTCOME_WITHIN,
                false => self.timeout(),
            };
            let sent_ms = self.now_ms();
            let response = self.router.call(&mut self.random, &pool, &[draw], timeout).await;
            // In the reply to a blocking pop, the element follows the name of the list.
            let member = |reply: &Value| number(reply.as_array().and_then(<[_]>::last).unwrap_or(reply));
            if let Some(member) = response.ok_reply(0).and_then(member) {
                self.oracle.borrow_mut().sets.popped(member, response.span);
            } else if response.outcome(0) == Outcome::Unknown {
                // If the client gave up, the node may still propose the pop for `GRACE_MS`. A pop that is proposed even
                // later is placed after the commands that other clients have sent in the meantime.
                let grace_ms = if response.gave_up { GRACE_MS } else { 0 };
                self.oracle.borrow_mut().sets.popped_perhaps((sent_ms, self.now_ms() + grace_ms));
            }
        }
    }

    /// Adds an element to the set or list `pool`. For a list, it sometimes also pushes the element to the list `marks`
    /// in the same transaction. If the reply is lost, `marks` tells at the end whether the transaction took effect.
    async fn add(&mut self, pool: &str) {
        let (member, sent_ms) = (self.value(), self.now_ms());
        let text = member.to_string();
        let (commands, position) = if !self.waits {
            (vec![command(["SADD", pool, &text])], 0)
        } else if self.random.random_range(0..2) == 0 {
            (vec![command(["RPUSH", pool, &text])], 0)
        } else {
            let (add, mark) = (command(["RPUSH", pool, &text]), command(["RPUSH", &self.marks(), &text]));
            (vec![command(["MULTI"]), add, mark, command(["EXEC"])], 3)
        };
        let response = self.call(pool, &commands).await;
        let (span, outcome) = match response.replies.get(position) {
            // EXEC was aborted, because a key that the connection had watched has changed.
            Some(reply) if reply.is_null() => (response.span, Outcome::Refused),
            _ => (response.write_span(position), response.outcome(position)),
        };
        self.oracle.borrow_mut().sets.added(member, span, outcome, (sent_ms, self.now_ms()));
    }

    /// Reads all elements of the list that clients pop from. Records the result only if a leader answered.
    async fn read_pool(&mut self, pool: &str) {
        let sent_ms = self.now_ms();
        let response = self.call(pool, &[command(["LRANGE", pool, "0", "-1"]), command(["INFO", "replication"])]).await;
        if let Some(members) = response.ok_reply(0).and_then(Value::as_array).filter(|_| response.was_leader(1)) {
            let members = members.iter().filter_map(number).collect();
            self.oracle.borrow_mut().sets.record_read(members, (sent_ms, self.now_ms()));
        }
    }

    /// Builds the command that pops an element, and returns it with its blocking timeout. Different clients pop lists
    /// at different ends.
    fn draw_from(&self, pool: &str) -> (Command, Duration) {
        if !self.waits {
            return (command(["SPOP", pool]), Duration::ZERO);
        }
        match self.number % 3 {
            0 => (command(["BLPOP", &self.tags.fixed(1, "nothing"), pool, "0.4"]), Duration::from_millis(400)),
            1 => (command(["BRPOP", pool, "0.05"]), Duration::from_millis(50)),
            _ => (command(["BLPOP", pool, "1"]), Duration::from_secs(1)),
        }
    }

    /// Writes a value that the [`DurabilityTracker`] follows, and then sends WAIT or WAITAOF with random arguments.
    async fn write_tracked(&mut self) {
        let value = self.value();
        let (here, others) = (self.random.random_range(0..2), self.random.random_range(0..3));
        let ms = [1, 50, 300][self.random.random_range(0..3)];
        let ask = match self.random.random_range(0..4) {
            0 => command(["WAIT", &others.to_string(), &ms.to_string()]),
            _ => command(["WAITAOF", &here.to_string(), &others.to_string(), &ms.to_string()]),
        };
        self.write_tracked_and(value, ask).await;
    }

    /// Writes a tracked value, followed by `ask` (WAIT or WAITAOF). Returns the reported replica count if both commands
    /// got a reply.
    async fn write_tracked_and(&mut self, value: u64, ask: Command) -> Option<ReplicaCount> {
        let key = DurabilityTracker::key(value);
        let response = self.call(&key, &[command(["SET", &key, "1"]), ask]).await;
        let count = match response.ok_reply(1)? {
            Value::Integer(others) => ReplicaCount::Held(*others),
            reply => {
                let counts: Vec<i64> = reply.as_array()?.iter().filter_map(Value::as_integer).collect();
                let [here, others] = counts[..] else { return None };
                ReplicaCount::Stored { here: here == 1, others }
            }
        };
        response.ok_reply(0)?;
        self.oracle.borrow_mut().copies.counted(value, response.host, count);
        Some(count)
    }

    /// Writes values until WAITAOF reports one as synced on `disks` disks, including the disk of the node that answers.
    /// Returns that value's key.
    pub(crate) async fn write_to_disks(&mut self, disks: u8) -> String {
        let others_min = i64::from(disks) - 1;
        loop {
            let value = self.value();
            if let Some(ReplicaCount::Stored { here: true, others }) =
                self.write_tracked_and(value, command(["WAITAOF", "1", &others_min.to_string(), "0"])).await
                && others >= others_min
            {
                return DurabilityTracker::key(value);
            }
            time::sleep(PAUSE).await;
        }
    }

    /// Whether a key exists, according to a leader.
    pub(crate) async fn finds(&mut self, key: &str) -> bool {
        loop {
            // The SET finds the leader: a follower refuses it, and the client then tries another host.
            let commands = [command(["SET", "end", "1"]), command(["EXISTS", key]), command(["INFO", "replication"])];
            let response = self.call(key, &commands).await;
            if let Some(found) =
                response.integer(1).filter(|_| response.outcome(0) == Outcome::Done && response.was_leader(2))
            {
                return found == 1;
            }
            time::sleep(PAUSE).await;
        }
    }

    /// Creates all accounts of the bank at once. Retries until the write is acknowledged.
    async fn open_bank(&mut self) {
        let mut open: Command = vec![b"MSETNX".to_vec()];
        for account in 0..ACCOUNTS {
            open.push(self.account(account).into_bytes());
            open.push(BALANCE_FIRST.to_string().into_bytes());
        }
        let first = self.account(0);
        while self.call(&first, std::slice::from_ref(&open)).await.integer(0).is_none() {
            time::sleep(PAUSE).await;
        }
    }

    /// Reads everything from a leader at the end of a run. All acknowledged writes must be there.
    pub(crate) async fn read_everything(&mut self) {
        // Write first, to find the leader: only a node whose reads are linearizable acknowledges a write.
        let end = self.tags.fixed(0, "end");
        while self.call(&end, &[command(["SET", &end, "1"])]).await.outcome(0) != Outcome::Done {
            time::sleep(PAUSE).await;
        }
        let tags = self.tags.clone();
        for key in (0..REGISTERS).flat_map(|number| tags.all(&format!("r{number}")).collect::<Vec<_>>()) {
            loop {
                let response = self.call(&key, &[command(["GET", &key]), command(["INFO", "replication"])]).await;
                self.record_read(&key, &response, 0);
                if response.was_leader(1) && response.ok_reply(0).is_some() {
                    break;
                }
                time::sleep(PAUSE).await;
            }
        }
        let lists = (0..LISTS).flat_map(|number| tags.all(&format!("l{number}")).collect::<Vec<_>>());
        for key in lists.chain([self.burst_list()]) {
            loop {
                let read_command = [command(["LRANGE", &key, "0", "-1"]), command(["INFO", "replication"])];
                let response = self.call(&key, &read_command).await;
                if let Some(elements) =
                    response.ok_reply(0).and_then(Value::as_array).filter(|_| response.was_leader(1))
                {
                    let elements = elements.iter().filter_map(number).collect();
                    self.oracle.borrow_mut().lists.read(&key, elements, response.span, true);
                    break;
                }
                time::sleep(PAUSE).await;
            }
        }
        self.read_bank().await;
        let pool = self.pool();
        loop {
            let read_command =
                if self.waits { command(["LRANGE", &pool, "0", "-1"]) } else { command(["SMEMBERS", &pool]) };
            // If the list `marks` was never written in a cluster, the reply is empty, not an error.
            let marks = command(["LRANGE", &self.marks(), "0", "-1"]);
            let response = self.call(&pool, &[read_command, marks, command(["INFO", "replication"])]).await;
            let [members, marks] = [0, 1].map(|position| response.ok_reply(position).and_then(Value::as_array));
            if let (Some(members), Some(marks), true) = (members, marks, response.was_leader(2)) {
                let sets = &mut self.oracle.borrow_mut().sets;
                sets.left(members.iter().filter_map(number).collect());
                sets.marked(marks.iter().filter_map(number));
                return;
            }
            time::sleep(PAUSE).await;
        }
    }
}
