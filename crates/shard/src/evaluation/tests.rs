mod dry_runs;
mod memory;
mod skips;

use std::sync::atomic::{AtomicU64, Ordering};

use keyspace::{Context, Keyspace, Random};
use raft::{CommittedEntry, LogId, ProposalOwner, Rejection, StateMachine as _};

use super::*;
use crate::entry::{EFFECTS_FORMAT, Precondition, Shortage, TRANSACTIONS_FORMAT};
use crate::exactly_once::table::RequestState;
use crate::exactly_once::{RequestId, SessionId};
use crate::fence::Fence;
use crate::inbox::Inbox;
use crate::scripts::{Functions, load_library};
use crate::shard::{AddOutcome, SealContext, ServingState};
use crate::staged::Staged;
use crate::state_machine::StateMachine;

const ROUTE: Route = Route { io: 0, place: 0, generation: 0, client: 0, is_backend: false };
const CALL: &str = "return(redis.pcall(unpack(ARGV)))";
/// Writes three parts.
const LARGE: &str = "EVAL for~i=1,5~do~redis.call('rpush','list',('x'):rep(3e6))end 0";

#[derive(Clone)]
struct NoClock;

impl Clock for NoClock {
    fn monotonic_ns(&self) -> u64 {
        0
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

/// Advances by 100 ms whenever it is read.
#[derive(Clone, Default)]
struct RacingClock(Arc<AtomicU64>);

impl Clock for RacingClock {
    fn monotonic_ns(&self) -> u64 {
        self.0.fetch_add(100_000_000, Ordering::Relaxed)
    }

    fn wall_ms(&self) -> u64 {
        0
    }
}

type ApplyThread = std::pin::Pin<Box<dyn Future<Output = ()>>>;

async fn beside<T>(apply_thread: &mut ApplyThread, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        result = work => result,
        () = apply_thread => unreachable!("the state machine exists"),
    }
}

/// A replica whose Raft group the test plays.
struct Member {
    shard: Arc<Shard>,
    machine: StateMachine,
    apply_thread: ApplyThread,
    inboxes: Arc<[Inbox]>,
    now_ms: u64,
}

impl Member {
    fn new(format: u8) -> Self {
        Self::with_clock(format, DynClock::new(NoClock))
    }

    fn with_clock(format: u8, clock: DynClock) -> Self {
        let inboxes: Arc<[Inbox]> = Arc::new([Inbox::default()]);
        let keyspace = Keyspace::new(keyspace::Settings::new([1, 2]));
        let shard = Arc::new(Shard::new(keyspace, Fence::All, Arc::clone(&inboxes), Arc::default()));
        let (machine, apply, reclaim) = StateMachine::new(Arc::clone(&shard), clock, Box::new(|_, _| ()));
        let apply = async { tokio::join!(apply, reclaim).0 };
        shard.formats.allow(format);
        shard.set_serving_state(ServingState::Leading);
        Self { shard, machine, apply_thread: Box::pin(apply), inboxes, now_ms: 1000 }
    }

    fn add(&self, stage: impl FnOnce(&mut Staged)) {
        let mut staged = Staged::default();
        stage(&mut staged);
        assert_eq!(self.shard.add(&mut staged, ROUTE, Protocol::Resp2), AddOutcome::Accepted);
    }

    fn send(&self, line: &str) {
        self.add(|staged| stage(staged, line));
    }

    fn seal(&mut self) -> Option<Sealed> {
        self.now_ms += 1;
        let wall_ms = self.now_ms;
        self.shard.seal(SealContext {
            term: 1,
            now_ns: 1,
            wall_ms,
            wall_us: 0,
            seed: wall_ms,
            tick: false,
            is_expiry_behind: false,
        })
    }

    async fn propose(&mut self) -> Vec<Sealed> {
        let sealed = self.seal().expect("a batch is due");
        if sealed.evaluation.is_none() {
            return vec![sealed];
        }
        let (sealed, result) = beside(&mut self.apply_thread, self.machine.clone().evaluate(sealed)).await;
        self.shard.end_evaluation(sealed, result)
    }

    async fn apply(&mut self, term: u64, payload: Option<Bytes>, owner: Option<crate::BatchOwner>) {
        let id = LogId { term, index: self.shard.applied.index() + 1 };
        beside(&mut self.apply_thread, self.machine.apply(vec![CommittedEntry { id, payload, owner }])).await;
    }

    /// Commits the next batch. Returns its entries and its replies.
    async fn commit(&mut self) -> (Vec<Bytes>, String) {
        let mut entries = Vec::new();
        for Sealed { payload, owner, .. } in self.propose().await {
            assert_eq!(self.inboxes[0].take(), "", "replies wait for the commit");
            self.apply(1, Some(payload.clone()), Some(owner)).await;
            entries.push(payload);
        }
        (entries, self.inboxes[0].take())
    }

    async fn run(&mut self, line: &str) -> String {
        self.send(line);
        self.commit().await.1
    }

    async fn follow(&mut self, entries: &[Bytes]) {
        for entry in entries {
            self.apply(1, Some(entry.clone()), None).await;
        }
    }

    /// Encodes a snapshot that fits into one chunk.
    async fn snapshot(&mut self) -> Bytes {
        let encoding = async { raft::SnapshotReader::read(&mut self.machine.freeze().await).await };
        beside(&mut self.apply_thread, encoding).await.unwrap().unwrap()
    }

    fn digest(&self) -> u64 {
        self.shard.data.blocking().read().digest()
    }
}

/// Encodes a line of words. `~` is a space within a word.
fn encode(line: &str) -> Vec<u8> {
    let mut raw = Vec::new();
    resp::write_command(&mut raw, line.split(' ').map(|word| word.replace('~', " ")).collect::<Vec<_>>());
    raw
}

fn stage(staged: &mut Staged, line: &str) {
    match line.starts_with("EVAL") || line.starts_with("FCALL") {
        true => staged.write_script(0, &encode(line), false, false, Shortage::None),
        false => staged.write(0, &encode(line)),
    }
}

fn random_line(random: &mut Random) -> String {
    const FORMS: [&str; 20] = [
        "SET @ 1",
        "INCR @",
        "GET @",
        "DEL @",
        "RPUSH @ a b",
        "LMOVE @ @ LEFT RIGHT",
        "RENAME @ @",
        "MGET @ @",
        "COPY @ @",
        "SADD @ a",
        "SUNIONSTORE @ @ @",
        "PFADD @ a",
        "PFCOUNT @ @",
        "MOVE @ 1",
        "SWAPDB 0 1",
        "KEYS *",
        "DBSIZE",
        "FLUSHDB",
        "SORT @ ALPHA GET * STORE @",
        "EXPIRE @ 1000",
    ];
    let form = FORMS[random.below(FORMS.len())];
    let line: String = form.chars().map(|c| if c == '@' { ['a', 'b', 'c', 'd'][random.below(4)] } else { c }).collect();
    if random.below(2) == 0 { format!("EVAL {CALL} 0 {line}") } else { line }
}

#[tokio::test]
async fn a_batch_has_the_same_result_as_with_scripts_in_the_log() {
    let [mut leader, mut follower, mut older] = [EFFECTS_FORMAT, EFFECTS_FORMAT, TRANSACTIONS_FORMAT].map(Member::new);
    let random = &mut Random::new(7);
    for _ in 0..500 {
        let mark = leader.shard.data.blocking().read().watch_mark(&Context::of_entry(0, leader.now_ms, 0), b"a");
        let mut sent = Vec::new();
        for _ in 0..=random.below(4) {
            let lines = [random_line(random), random_line(random)];
            let is_transaction = random.below(3) == 0;
            let stage_all = |staged: &mut Staged| {
                if !is_transaction {
                    return lines.iter().for_each(|line| stage(staged, line));
                }
                staged.transaction(&[Precondition { database: 0, key: b"a".to_vec(), mark }], 2);
                lines.iter().for_each(|line| staged.transaction_script(0, &encode(line), false, Shortage::None));
            };
            leader.add(stage_all);
            older.add(stage_all);
            sent.push((is_transaction, lines));
        }
        let (entries, replies) = leader.commit().await;
        assert_eq!(replies, older.commit().await.1, "{sent:?}");
        assert!(entries.iter().all(|entry| !String::from_utf8_lossy(entry).contains("EVAL")));
        follower.follow(&entries).await;
        assert_eq!([follower.digest(), older.digest()], [leader.digest(); 2], "{sent:?}");
    }
    assert_eq!(follower.shard.data.blocking().read().scripts.table, older.shard.data.blocking().read().scripts.table);
}

#[tokio::test]
async fn a_slow_pipeline_is_logged_in_parts() {
    let mut leader = Member::with_clock(EFFECTS_FORMAT, DynClock::new(RacingClock::default()));
    let lines: Vec<String> = (0..50).map(|key| format!("EVAL {CALL} 0 INCR {key}")).collect();
    leader.add(|staged| lines.iter().for_each(|line| stage(staged, line)));
    leader.commit().await;
    let count = leader.shard.data.blocking().read().key_count(0);
    assert!((1..10).contains(&count), "{count}");
}

#[tokio::test]
async fn a_script_follows_the_links_of_a_key_that_it_has_moved() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    for line in ["TS.CREATE src", "TS.CREATE dst", "TS.CREATERULE src dst AGGREGATION sum 10"] {
        leader.run(line).await;
    }
    leader.run("EVAL redis.call('set','dump',redis.call('dump','src'))redis.call('del','src') 0").await;
    let restore = "redis.call('restore','src',0,redis.call('get','dump'))";
    let add = "redis.call('ts.add','src',1,1)redis.call('ts.add','src',20,1)";
    let seen = leader.run(&format!("EVAL {restore}{add}return#redis.call('ts.range','dst','-','+') 0")).await;
    assert_eq!(seen, leader.run("EVAL return#redis.call('ts.range','dst','-','+') 0").await);
}

#[tokio::test]
async fn apply_makes_the_random_choices_that_the_script_has_seen() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    leader.run("EVAL for~i=1,600~do~redis.call('sadd','set',i)end 0").await;
    for _ in 0..20 {
        leader.run("EVAL for~i=1,9~do~redis.call('sadd','taken',redis.call('spop','set'))end 0").await;
    }
    assert_eq!(leader.run("SINTERCARD 2 set taken").await + &leader.run("SCARD taken").await, ":0\r\n:180\r\n");
}

#[tokio::test]
async fn a_key_that_expires_with_the_entry_is_gone_for_its_scripts() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    ["SET read 5 PX 1", "SET written 5 PX 1"].into_iter().for_each(|line| leader.send(line));
    leader.commit().await;
    let replies = leader.run("EVAL return{redis.call('exists','read'),redis.call('incr','written')} 0").await;
    assert_eq!(replies, "*2\r\n:0\r\n:1\r\n");
    assert_eq!(leader.shard.data.blocking().read().key_count(0), 1);
}

#[tokio::test]
async fn evaluation_waits_until_earlier_entries_are_applied() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    leader.send("INCR n");
    let Sealed { payload, mut owner, .. } = leader.seal().unwrap();
    (0..100).for_each(|_| leader.send(&format!("EVAL {CALL} 0 INCR n")));
    owner.committed(LogId { term: 1, index: 1 });
    assert!(leader.seal().is_none());
    leader.apply(1, Some(payload), Some(owner)).await;
    let _evaluating = leader.seal().unwrap();
    (0..100).for_each(|_| leader.send("INCR n"));
    assert!(leader.seal().is_none(), "the evaluated batch may need more sequence numbers");
}

#[tokio::test]
async fn a_rejected_batch_is_evaluated_again_with_a_fresh_library() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    let code = b"#!lua name=lib\nlocal n = 0 redis.register_function('count', function() n = n + 1 return n end)";
    let libraries = scripting::Libraries::default().with(load_library(code, u64::MAX).unwrap(), false).unwrap();
    leader.shard.batches.propose_functions(1, &Functions::default().changed(libraries).payload, 0);
    leader.commit().await;
    assert_eq!(leader.run("FCALL count 0").await + &leader.run("FCALL count 0").await, ":1\r\n:2\r\n");
    ["INCR n", "FCALL count 0"].into_iter().for_each(|line| leader.send(line));
    leader.propose().await.into_iter().for_each(|sealed| sealed.owner.rejected(Rejection::NoLease));
    leader.shard.batches.retry();
    assert_eq!(leader.commit().await.1, ":1\r\n:1\r\n");
}

#[tokio::test]
async fn parts_take_effect_together_or_never() {
    let [mut leader, mut whole, mut cut, mut overtaken] = [EFFECTS_FORMAT; 4].map(Member::new);
    let empty = leader.digest();
    leader.send(LARGE);
    let (entries, _) = leader.commit().await;
    assert_eq!(entries.len(), 3);
    for follower in [&mut whole, &mut cut] {
        follower.follow(&entries[..2]).await;
        assert!(follower.digest() == empty && !follower.machine.can_freeze());
    }
    whole.follow(&entries[2..]).await;
    assert!(whole.digest() == leader.digest() && whole.machine.can_freeze());
    assert_eq!(leader.run("LLEN list").await, ":5\r\n");

    cut.apply(2, None, None).await;
    assert!(cut.digest() == empty && cut.machine.can_freeze(), "the next leader lacks the last entry");
    // Another entry takes the first sequence number. The later parts are then in sequence, and still void.
    overtaken.run("INCR n").await;
    overtaken.follow(&entries).await;
    assert_eq!(overtaken.run("EXISTS list").await, ":0\r\n");
}

#[tokio::test]
async fn items_behind_a_large_one_return_to_their_connection_with_the_rest_of_its_limit() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    leader.add(|staged| {
        staged.reply_bytes_max = Some(10_000_000);
        ["EVAL return('x'):rep(9e6) 0", "INCR n", "INCR n"].into_iter().for_each(|line| stage(staged, line));
    });
    let Sealed { payload, owner, .. } = leader.propose().await.remove(0);
    leader.apply(1, Some(payload), Some(owner)).await;
    let returned = leader.inboxes[0].take_returned().remove(0);
    assert_eq!((returned.len(), leader.shard.data.blocking().read().key_count(0)), (2, 0));
    assert!(returned.reply_bytes_max.is_some_and(|bytes| bytes < 1_000_000));
}

#[tokio::test]
async fn every_replica_stores_the_reply_to_a_proxy_and_a_request_runs_once() {
    let [mut leader, mut follower] = [EFFECTS_FORMAT; 2].map(Member::new);
    let id = RequestId { session: SessionId { proxy: 1, number: 1 }, sequence: 1, deadline_ms: 9000 };
    let request = |staged: &mut Staged| {
        staged.begin_request(Some(id), Protocol::Resp2);
        ["INCR n", &format!("EVAL {CALL} 0 INCR n"), "INCR n"].into_iter().for_each(|line| stage(staged, line));
    };
    leader.add(request);
    leader.add(|staged| staged.close_request(id));
    leader.add(request);
    let (entries, replies) = leader.commit().await;
    assert_eq!(replies, format!(":1\r\n:2\r\n:3\r\n{}", "!1\r\nn\r\n".repeat(3)));
    follower.follow(&entries).await;
    assert_eq!(follower.shard.reply_table.lock().state(id, 0), RequestState::Closed(b":1\r\n:2\r\n:3\r\n".to_vec()));
}

#[tokio::test]
async fn neither_the_log_nor_a_snapshot_runs_the_code_of_a_library() {
    struct OneChunk(Option<Bytes>);
    impl raft::SnapshotReader for OneChunk {
        async fn read(&mut self) -> std::io::Result<Option<Bytes>> {
            Ok(self.0.take())
        }
    }
    let [mut leader, mut follower] = [EFFECTS_FORMAT; 2].map(Member::new);
    let code = b"#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    let libraries = scripting::Libraries::default().with(load_library(code, u64::MAX).unwrap(), false).unwrap();
    leader.shard.batches.propose_functions(1, &Functions::default().changed(libraries.clone()).payload, 0);
    let (entries, _) = leader.commit().await;
    assert!(crate::scripts::renew_engine(), "the leader has used the VM of this thread");
    follower.follow(&entries).await;
    let restored = crate::snapshot::decode(OneChunk(Some(follower.snapshot().await)), |_| ()).await.unwrap();
    assert!(!crate::scripts::renew_engine(), "Lua has run");
    assert_eq!(restored.scripts.functions.libraries, libraries);
}
