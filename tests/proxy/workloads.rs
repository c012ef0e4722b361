//! Clients that never retry. Each repeats a round of commands on keys of its own, so every reply has one correct value.
//! An error, a lost write and a write that ran twice all show as a wrong reply, in the same round or in the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{check, receive, send};
use crate::harness::{Client, wait_within};

/// The hash tag of the keys. In a cluster, faults hit the master of its slot.
pub(super) const TAG: &str = "{a}";

/// The longest pause that a client may see on a busy machine.
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// One round. Its argument counts the rounds from 1.
type Round = fn(&mut Worker, u64);

const ROUNDS: [(&str, Round); 10] = [
    ("counter", counter),
    ("pipeline", pipeline),
    ("transaction", transaction),
    ("watch", watch),
    ("script", script),
    ("pop", pop),
    ("move", move_element),
    ("stream", stream),
    ("group", group),
    ("shards", across_shards),
];

/// Running clients, each on its own thread.
pub(super) struct Workloads {
    shared: Arc<Shared>,
    threads: Vec<(Arc<AtomicU64>, JoinHandle<()>)>,
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    /// How often EXEC after WATCH has replied nil.
    aborted_count: AtomicU64,
}

/// The state of one client.
struct Worker {
    client: Client,
    /// A second connection, which writes what `client` waits for.
    producer: Client,
    /// Unique among the workers.
    name: String,
    /// [`TAG`] and the name.
    key: String,
    shared: Arc<Shared>,
}

impl Workloads {
    /// Starts each kind of round on up to two of these proxy ports, and waits until all clients work.
    pub(super) fn start(ports: &[u16]) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let mut workloads = Self { shared: Arc::default(), threads: Vec::new() };
        for (at, (kind, round)) in ROUNDS.into_iter().enumerate() {
            for &port in ports.iter().cycle().skip(at).take(ports.len().min(2)) {
                let name = format!("{kind}-{}", NEXT.fetch_add(1, Ordering::Relaxed));
                let thread = std::thread::Builder::new().name(format!("{name} on port {port}"));
                let (client, producer) = (Client::connect(port), Client::connect(port));
                let (key, shared) = (format!("{TAG}{name}"), Arc::clone(&workloads.shared));
                let mut worker = Worker { client, producer, name, key, shared };
                let rounds = Arc::new(AtomicU64::new(0));
                let done = Arc::clone(&rounds);
                let work = move || {
                    while !worker.shared.is_stopped.load(Ordering::Relaxed) {
                        round(&mut worker, done.load(Ordering::Relaxed) + 1);
                        done.fetch_add(1, Ordering::Relaxed);
                    }
                };
                workloads.threads.push((rounds, thread.spawn(work).expect("a thread")));
            }
        }
        workloads.await_progress();
        workloads
    }

    /// Waits until each client has finished its current round, and the next.
    #[track_caller]
    pub(super) fn await_progress(&self) {
        let goals: Vec<u64> = self.threads.iter().map(|(rounds, _)| rounds.load(Ordering::Relaxed) + 2).collect();
        let mut behind = Vec::new();
        wait_within(PAUSE_MAX, || {
            behind.clear();
            for ((rounds, thread), goal) in self.threads.iter().zip(&goals) {
                let name = thread.thread().name().unwrap_or_default();
                assert!(!thread.is_finished(), "{name} has failed");
                behind.extend((rounds.load(Ordering::Relaxed) < *goal).then_some(name));
            }
            behind.is_empty().then_some(())
        });
        assert!(behind.is_empty(), "no progress for {PAUSE_MAX:?}: {behind:?}");
    }

    /// Stops the clients after they have made progress. Returns how often EXEC after WATCH has replied nil.
    #[track_caller]
    pub(super) fn finish(mut self) -> u64 {
        self.await_progress();
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for (_, thread) in self.threads.drain(..) {
            thread.join().expect("a client that got only correct replies");
        }
        self.shared.aborted_count.load(Ordering::Relaxed)
    }
}

impl Drop for Workloads {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

fn counter(Worker { client, key, .. }: &mut Worker, round: u64) {
    check(client, &[format!("INCR {key} => {round}")]);
}

/// Reads, writes, an error and a command of the connection. In a cluster of three shards, the keys are on all of them.
fn pipeline(Worker { client, key, name, .. }: &mut Worker, round: u64) {
    let steps = [
        format!("INCR {key} => {round}"),
        format!("INCR {{b}}{name} => {round}"),
        format!("GET {key} => {round}"),
        format!("RPUSH {key}:list {round} last => 2"),
        format!("ECHO {round} => {round}"),
        format!("INCR {key}:list => -WRONGTYPE Operation against a key holding the wrong kind of value"),
        format!("LPOP {key}:list => {round}"),
        format!("MSET {key}:split {round} {{c}}{name} {round} => OK"),
        format!("LRANGE {key}:list 0 -1 => [last]"),
        format!("MGET {{c}}{name} {key}:split {{b}}{name} => [{round} {round} {round}]"),
        format!("DEL {key}:list {key}:split {{c}}{name} => 3"),
    ];
    check(client, &steps);
}

fn transaction(Worker { client, key, .. }: &mut Worker, round: u64) {
    let steps = [
        "MULTI => OK".to_owned(),
        format!("INCR {key} => QUEUED"),
        format!("HINCRBY {key}:hash field -1 => QUEUED"),
        format!("GET {key} => QUEUED"),
        format!("EXEC => [{round} -{round} {round}]"),
    ];
    check(client, &steps);
}

/// Nobody else writes the key. If EXEC replies nil all the same, the transaction must not have run.
fn watch(Worker { client, key, shared, .. }: &mut Worker, round: u64) {
    if round == 1 {
        check(client, &[format!("SET {key} 0 => OK")]);
    }
    loop {
        check(client, &[format!("WATCH {key} => OK"), format!("GET {key} => {}", round - 1)]);
        send(client, &["MULTI", &format!("INCR {key}"), "EXEC"]);
        assert_eq!([receive(client), receive(client)], ["OK", "QUEUED"]);
        match receive(client).as_str() {
            "(nil)" => shared.aborted_count.fetch_add(1, Ordering::Relaxed),
            reply => return assert_eq!(reply, format!("[{round}]")),
        };
    }
}

/// The second script writes, and then returns the error with which a replica refuses a write.
fn script(Worker { client, key, .. }: &mut Worker, round: u64) {
    let error = "READONLY You can't write against a read only replica.";
    let steps = [
        format!(r#"EVAL "return redis.call('incr', KEYS[1])" 1 {key} => {}"#, 2 * round - 1),
        format!(r#"EVAL "redis.call('incr', KEYS[1]) return {{err = ARGV[1]}}" 1 {key} "{error}" => -{error}"#),
    ];
    check(client, &steps);
}

/// In a cluster of three shards, each step is a transaction across shards.
fn across_shards(Worker { client, producer, key, name, .. }: &mut Worker, round: u64) {
    let (second, third) = (format!("{{b}}{name}"), format!("{{c}}{name}"));
    let steps = [
        "MULTI => OK".to_owned(),
        format!("INCR {key} => QUEUED"),
        format!("INCR {second} => QUEUED"),
        format!("EXEC => [{0} {0}]", 2 * round - 1),
        format!(
            r#"EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', ARGV[1])" 1 {key} {second} => {}"#,
            2 * round
        ),
        format!("BLMOVE {key}:list {third} LEFT RIGHT 0 => {round}"),
    ];
    check(producer, &[format!("RPUSH {third} {round} second => 2"), format!("RENAME {third} {key}:list => OK")]);
    check(client, &steps);
    check(
        client,
        &[format!("BLPOP {third} {key}:list 0 => [{third} {round}]"), format!("DEL {third} {key}:list => 1")],
    );
}

/// A pop that ran twice would take the second element, too.
fn pop(Worker { client, producer, key, .. }: &mut Worker, round: u64) {
    send(client, &[format!("BLPOP {key} 0")]);
    check(producer, &[format!("RPUSH {key} {round} second => 2")]);
    assert_eq!(receive(client), format!("[{key} {round}]"));
    check(client, &[format!("BRPOP {key} 50 => [{key} second]")]);
}

fn move_element(Worker { client, producer, key, .. }: &mut Worker, round: u64) {
    send(client, &[format!("BLMOVE {key} {key}:taken LEFT RIGHT 0")]);
    check(producer, &[format!("RPUSH {key} {round} second => 2")]);
    assert_eq!(receive(client), round.to_string());
    check(client, &[format!("LPOP {key}:taken 9 => [{round}]"), format!("LPOP {key} 9 => [second]")]);
}

/// An XADD that ran twice would get an error for its id.
fn stream(Worker { client, producer, key, .. }: &mut Worker, round: u64) {
    send(client, &[format!("XREAD BLOCK 0 STREAMS {key} {}-1", round - 1)]);
    check(producer, &[format!("XADD {key} MAXLEN 10 {round}-1 field value => {round}-1")]);
    assert_eq!(receive(client), format!("[[{key} [[{round}-1 [field value]]]]]"));
}

fn group(Worker { client, producer, key, .. }: &mut Worker, round: u64) {
    if round == 1 {
        check(client, &[format!("XGROUP CREATE {key} group $ MKSTREAM => OK")]);
    }
    send(client, &[format!("XREADGROUP GROUP group consumer BLOCK 0 STREAMS {key} >")]);
    check(producer, &[format!("XADD {key} MAXLEN 10 {round}-1 field value => {round}-1")]);
    assert_eq!(receive(client), format!("[[{key} [[{round}-1 [field value]]]]]"));
    check(client, &[format!("XACK {key} group {round}-1 => 1")]);
}
