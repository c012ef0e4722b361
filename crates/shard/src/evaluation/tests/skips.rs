//! An operator lists the items of a log, and skips one.

use std::collections::BTreeSet;

use super::*;
use crate::{ItemId, LogItem, LogItems};

fn list(entries: &[Bytes]) -> Vec<LogItem> {
    let mut items = LogItems::default();
    entries.iter().zip(1..).flat_map(|(entry, index)| items.of_entry(index, entry)).collect()
}

#[tokio::test]
async fn a_skipped_item_changes_nothing_else() {
    let members: Vec<String> = (0..1000).map(|member| format!("m{member}")).collect();
    for format in [TRANSACTIONS_FORMAT, EFFECTS_FORMAT] {
        let [mut leader, mut follower] = [format; 2].map(Member::new);
        leader.send(&format!("SADD set {}", members.join(" ")));
        leader.send(&format!("EVAL {CALL} 0 SET bad 1"));
        leader.send("SPOP set 500");
        // This item finds its script only if the skipped one has cached it.
        let hash = crate::show_hash(&commands::script_hash(CALL.as_bytes()));
        leader.send(&format!("EVALSHA {hash} 0 INCR good"));
        let (entries, _) = leader.commit().await;
        let bad = list(&entries).into_iter().find(|item| item.describe().contains("SET bad 1")).unwrap();
        assert_eq!((bad.id, bad.can_be_skipped()), (ItemId { index: 1, number: 2 }, true));

        follower.machine.skip(BTreeSet::from([bad.id]));
        follower.follow(&entries).await;
        leader.run("DEL bad").await;
        let state = |member: &Member| {
            let (data, mut reply) = (member.shard.data.blocking().read(), Reply::new(Protocol::Resp2));
            for raw in ["SMEMBERS set", "MGET good bad"].map(encode) {
                let mut ranges = ArgumentRanges::default();
                let command = resp::parse_stored(&raw, &mut ranges).unwrap();
                let context = Context::of_entry(0, 0, 0);
                commands::run_read(commands::resolve(command).unwrap(), &data, command, &context, &mut reply);
            }
            reply.into_bytes()
        };
        assert!(state(&follower) == state(&leader) && state(&leader).ends_with(b"$1\r\n1\r\n$-1\r\n"), "{format}");
    }
}

#[tokio::test]
async fn the_writes_of_a_large_script_are_listed_at_its_last_entry() {
    let mut leader = Member::new(EFFECTS_FORMAT);
    leader.send(LARGE);
    let items = list(&leader.commit().await.0);
    let [item] = &items[..] else { panic!("{items:?}") };
    assert!(item.id == ItemId { index: 3, number: 1 } && item.has_command("RPUSH") && item.depends_on_earlier_items());
    let line = item.describe();
    assert!(line.ends_with("...(3000000 bytes); and 1 more") && line.len() < 1000, "{line}");
}
