//! Finds followers that hear their leader but get no entries, as behind a link that drops large packets.

use std::time::Duration;

use admin_api::{Replica, Shard};

/// A follower that lags and has applied nothing for this long is asked again.
const IDLE_MS: u64 = 5000;
/// The time that it gets to apply an entry that was under way.
pub(super) const SECOND_LOOK_AFTER: Duration = Duration::from_secs(1);

/// Whether a replica that seems up to date may be stuck.
pub(super) const fn is_suspect(replica: &Replica, now_ms: u64) -> bool {
    replica.is_up_to_date() && replica.lag_entries > 0 && now_ms.saturating_sub(replica.last_write_ms) > IDLE_MS
}

/// Marks the suspects that are no further in `later`, which is a newer status of the same shard.
pub(super) fn mark(shard: &mut Shard, later: &Shard, now_ms: u64) {
    for replica in shard.replicas.iter_mut().filter(|replica| is_suspect(replica, now_ms)) {
        let has_moved = |same: &Replica| same.node == replica.node && same.applied_index > replica.applied_index;
        replica.is_impaired = !later.replicas.iter().any(has_moved);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lagging_follower_that_makes_no_progress_is_marked() {
        let shard = |applied: [u64; 3]| {
            let replica = |(node, applied_index): (usize, u64)| Replica {
                node: node.to_string(),
                is_in_touch: true,
                applied_index,
                lag_entries: 9 - applied_index,
                ..Replica::default()
            };
            Shard { replicas: applied.into_iter().enumerate().map(replica).collect(), ..Shard::default() }
        };
        for (now_ms, expected) in [(IDLE_MS, [true; 3]), (IDLE_MS + 1, [true, true, false])] {
            let mut first = shard([9, 7, 7]);
            mark(&mut first, &shard([9, 8, 7]), now_ms);
            assert_eq!(first.replicas.iter().map(Replica::is_up_to_date).collect::<Vec<_>>(), expected);
        }
    }
}
