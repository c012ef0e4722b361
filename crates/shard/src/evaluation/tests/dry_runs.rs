//! Evaluation in a group that cannot write effects.

use super::memory::nearly_full;
use super::*;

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
