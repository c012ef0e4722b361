//! Evaluation and replies on a node with little free memory.

use super::*;
use crate::limits::node_memory::MemorySample;
use crate::shard::reply_limit::REPLY_DROPPED;
use crate::state_machine::BlockingRead;

/// A leader with 20 MB of data, and 5 MB of free memory.
async fn nearly_full_leader() -> Member {
    nearly_full(Member::new(EFFECTS_FORMAT)).await
}

pub(super) async fn nearly_full(mut leader: Member) -> Member {
    leader.run("EVAL for~i=1,5000~do~redis.call('set','k'..i,('x'):rep(4000))end 0").await;
    let sample = |data_bytes: u64| {
        Some(MemorySample { source: "test", limit_bytes: 0, free_bytes: 26_000_000 - data_bytes.cast_signed() })
    };
    leader.shard.stats.node.memory.set_probe(sample);
    leader
}

#[tokio::test]
async fn a_script_pays_for_the_keys_that_it_copies_and_for_each_only_once() {
    let mut leader = nearly_full_leader().await;
    let expire_all = "EVAL for~_,k~in~ipairs(redis.call('keys','*'))do~redis.call('expire',k,86400)end 0";
    let refusal = leader.run(expire_all).await;
    assert!(refusal.starts_with("-OOM the script was undone"), "{refusal}");
    let count = "EVAL redis.call('set','c',0)redis.call('dbsize')for~i=1,2000~do~redis.call('incr','c')end 0";
    assert_eq!(leader.run(count).await + &leader.run("INCR c").await, "$-1\r\n:2001\r\n");
}

#[tokio::test]
async fn a_write_that_runs_out_of_memory_is_not_logged() {
    let mut leader = nearly_full_leader().await;
    leader.run("EVAL for~i=1,1e4~do~redis.call('rpush','list',1,2,3,4,5,6,7,8,9,0)end 0").await;
    for line in ["SORT list LIMIT 0 1", "EVAL redis.call('set','a',1)redis.pcall('SORT','list','LIMIT',0,1) 0"] {
        leader.add(|staged| {
            stage(staged, line);
            staged.require_evaluation();
        });
        let (entries, reply) = leader.commit().await;
        assert!(reply.starts_with("-OOM"), "{reply}");
        let command = b"$4\r\nSORT\r\n";
        assert!(!entries.concat().windows(command.len()).any(|window| window == command), "apply would run it");
    }
    assert_eq!(leader.run("EXISTS a").await, ":0\r\n");
}

#[tokio::test]
async fn scripts_that_begin_with_a_deletion_cannot_fill_the_margin() {
    let mut leader = nearly_full_leader().await;
    let mut accepted = 0;
    let add = |key| format!("EVAL redis.call('del','x')redis.call('set',KEYS[1],('x'):rep(2e5)) 1 new{key}");
    while accepted < 100 && !leader.run(&add(accepted)).await.starts_with("-OOM") {
        accepted += 1;
    }
    assert!((20..60).contains(&accepted), "{accepted}");
    assert_eq!(leader.run("EVAL return~redis.call('del','k1')+redis.call('incr','small') 0").await, ":2\r\n");
}

#[tokio::test]
async fn the_replies_to_blocked_readers_share_one_limit() {
    let mut leader = nearly_full_leader().await;
    for client in 1..=10 {
        let (route, raw) = (Route { client, ..ROUTE }, encode("XREAD BLOCK 0 STREAMS s 0"));
        let read = BlockingRead { route, protocol: Protocol::Resp2, database: 0, raw, stale: false };
        leader.machine.read_or_block(read).await;
    }
    let replies = leader.run(&format!("XADD s 1 field {}", "x".repeat(1_000_000))).await;
    assert_eq!((replies.matches("field").count(), replies.matches(REPLY_DROPPED).count()), (4, 6));
}

#[tokio::test]
async fn a_replica_frees_its_keys_before_it_loads_a_snapshot_and_shows_none_meanwhile() {
    struct Checked(Arc<Shard>, Option<Bytes>);
    impl raft::SnapshotReader for Checked {
        async fn read(&mut self) -> std::io::Result<Option<Bytes>> {
            assert!(self.0.data.try_read().is_none() && self.0.data.blocking().read().key_count(0) == 0);
            Ok(self.1.take())
        }
    }
    let [mut leader, mut follower] = [EFFECTS_FORMAT; 2].map(Member::new);
    follower.run("SET old 1").await;
    leader.run("MSET a 1 b 2").await;
    let snapshot = Checked(Arc::clone(&follower.shard), Some(leader.snapshot().await));
    let installing = follower.machine.install(LogId { term: 1, index: 9 }, snapshot);
    beside(&mut follower.apply_thread, installing).await.unwrap();
    assert_eq!(follower.shard.data.try_read().map(|data| data.key_count(0)), Some(2));
}
