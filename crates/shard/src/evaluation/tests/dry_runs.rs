//! Evaluation in a group that cannot write effects.

use super::memory::nearly_full;
use super::*;
use crate::entry::SCRIPTS_FORMAT;

async fn pair() -> (Member, Member) {
    (nearly_full(Member::new(TRANSACTIONS_FORMAT)).await, nearly_full(Member::new(TRANSACTIONS_FORMAT)).await)
}

#[tokio::test]
async fn items_that_do_not_fit_are_not_logged() {
    let (mut leader, mut follower) = pair().await;
    let id = RequestId { session: SessionId { proxy: 1, number: 1 }, sequence: 1, deadline_ms: 9000 };
    leader.add(|staged| {
        staged.begin_request(Some(id), Protocol::Resp2);
        staged.transaction(&[], 101);
        staged.transaction_command(0, &encode("SETRANGE z 200000 x"));
        (0..100).for_each(|key| staged.transaction_command(0, &encode(&format!("BITOP NOT b{key} z"))));
        stage(staged, "EVAL for~i=1,1e3~do~redis.call('rpush','list',('x'):rep(1e5))end 0");
        stage(staged, "DEL z list k1");
    });
    leader.add(|staged| staged.close_request(id));
    let (entries, replies) = leader.commit().await;
    let codes: Vec<_> = replies.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(codes, ["-EXECABORT", "-OOM", ":1"], "{replies}");
    assert!(entries[0][0] <= TRANSACTIONS_FORMAT && !String::from_utf8_lossy(&entries[0]).contains("BITOP"));
    follower.follow(&entries).await;
    assert_eq!(follower.digest(), leader.digest());
    assert_eq!(follower.shard.reply_table.lock().state(id, 0), RequestState::Closed(replies.into_bytes()));
}

#[tokio::test]
async fn a_deferred_item_returns_to_its_connection_and_all_replicas_draw_the_same_seeds() {
    let (mut leader, mut follower) = pair().await;
    let fill = "EVAL redis.call('set','large',('x'):rep(4e5))for~i=1,100~do~redis.call('sadd','set',i)end 0";
    leader.add(|staged| [fill, "INCR n"].into_iter().for_each(|line| stage(staged, line)));
    leader.send("SPOP set 50");
    let Sealed { payload, owner, .. } = leader.propose().await.remove(0);
    leader.apply(1, Some(payload.clone()), Some(owner)).await;
    follower.follow(&[payload]).await;
    assert_eq!(follower.digest(), leader.digest());
    let returned = leader.inboxes[0].take_returned().remove(0);
    leader.inboxes[0].take();
    leader.add(|staged| staged.take_back(returned));
    assert_eq!(leader.commit().await.1 + &leader.run("SCARD set").await, ":1\r\n:50\r\n");
}

/// Each expression differs between two dialects, two seeds, two times, or the leader and apply.
const OBSERVATIONS: [&str; 9] = [
    "redis.call('dbsize')",
    "math.random(1e9)",
    "redis.call('spop','set')",
    "table.concat(redis.call('time'),'.')",
    "os.clock()",
    "0.1+0.2 ..''",
    "type(redis.pcall('info'))",
    "type(redis.pcall('cluster','keyslot','a'))",
    "redis.call('object','idletime','set')and(redis.pcall('set','a',1).ok)",
];

/// Runs a script that evaluates `observation` and then runs `ending`, behind other items. Returns the last reply.
async fn observe(format: u8, observation: &str, ending: &str) -> String {
    let mut leader = nearly_full(Member::new(format)).await;
    leader.run("EVAL for~i=1,1000~do~redis.call('sadd','set','m'..i)end 0").await;
    leader.run("EVAL for~i=1,100~do~redis.call('set','e'..i,1,'px',1)end 0").await;
    leader.add(|staged| {
        staged.transaction(&[], 2);
        for line in ["EVAL return~1 0", "EVAL return('x'):rep(1e8) 0"] {
            staged.transaction_script(0, &encode(line), false, Shortage::None);
        }
        staged.transaction(&[], 2);
        (0..2).for_each(|_| staged.transaction_command(0, &encode("SPOP set")));
        stage(staged, "EVAL return(redis.call('spop','set')) 0");
        stage(staged, &format!("EVAL local~seen=tostring({})~{ending} 0", observation.replace(' ', "~")));
    });
    let replies = leader.commit().await.1;
    assert!(replies.starts_with("-EXECABORT"), "{replies}");
    replies.lines().last().expect("a reply").to_owned()
}

#[tokio::test]
async fn a_script_sees_in_its_dry_run_what_it_will_see_in_apply() {
    for format in [SCRIPTS_FORMAT, TRANSACTIONS_FORMAT] {
        for observation in OBSERVATIONS {
            let seen = observe(format, observation, "return~seen").await;
            // Only the dry run has too little memory for this.
            let ending = format!("return~seen=='{seen}'and#('x'):rep(1e8)");
            let reply = observe(format, observation, &ending).await;
            assert!(reply.contains("needs more memory"), "{observation} in format {format}: {seen}, {reply}");
        }
    }
}
