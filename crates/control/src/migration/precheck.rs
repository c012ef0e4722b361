//! Checks before a slot migration begins whether it can succeed: both shards must have a majority, and the target must
//! have the capacity for the keys.
//!
//! The result is only a forecast. A migration that passes the check can still fail, and then the slots stay with the
//! source.

use std::time::Duration;

use raft::GroupId;
use slot::SlotSet;
use topology::{Change, ShardId};

use crate::control_plane::ControlPlane;
use crate::not_done::NotDone;
use crate::peer::addresses::peer;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;

/// How long a shard may take to answer. That is enough for an election.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The pause before another attempt.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// Checks the migrations that these changes begin.
///
/// # Errors
/// The reason why one of the migrations cannot succeed.
pub async fn check_migrations(node: &ControlPlane, changes: &[Change]) -> Result<(), NotDone> {
    for change in changes {
        if let Change::BeginMigration(new) = change
            && !new.manual
        {
            check_migration(node, &new.slots, new.source.shard, new.target.shard).await?;
        }
    }
    Ok(())
}

/// Checks whether slots can move from one shard to another.
///
/// # Errors
/// The reason why the migration cannot succeed.
pub async fn check_migration(
    node: &ControlPlane,
    slots: &SlotSet,
    source: ShardId,
    target: ShardId,
) -> Result<(), NotDone> {
    let silent = |whose| format!("The slots stay: their {whose} does not answer, or its shard has no majority");
    let size_request = Request::SlotBytes(GroupId(source.0), slots.to_string());
    let bytes = match ask_leader_of(node, source, &size_request).await {
        Some(Answer::Index(bytes)) => bytes,
        // An earlier release does not know this request. In that case the topology refuses the migration and gives
        // the reason.
        Some(_) => return Ok(()),
        None => return Err(silent("master").into()),
    };
    match ask_leader_of(node, target, &Request::CheckCapacity(GroupId(target.0), bytes)).await {
        Some(Answer::LacksCapacity(why)) => {
            Err(format!("The slots stay: the new master has no room for {bytes} bytes of keys: {why}").into())
        }
        Some(_) => Ok(()),
        None => Err(silent("new master").into()),
    }
}

/// Answers [`Request::SlotBytes`] and [`Request::CheckCapacity`], once a majority has confirmed that this node
/// leads the shard.
pub(crate) async fn answer_migration_check(node: &ControlPlane, request: &Request) -> Answer {
    let (Request::SlotBytes(group, _) | Request::CheckCapacity(group, _)) = request else {
        unreachable!("the caller passes only these");
    };
    let Some(replica) = node.replica_of(*group).filter(|replica| replica.leads()) else { return Answer::NotNow };
    if !replica.confirm_reading(async |_, _| None).await {
        return Answer::NotNow;
    }
    match request {
        Request::SlotBytes(_, slots) => {
            let data = replica.shard.data.read_unless_script().await;
            Answer::Index(slots.parse().ok().zip(data).map_or(0, |(slots, data)| data.least_bytes_of(&slots)))
        }
        Request::CheckCapacity(_, bytes) => {
            let why = replica.shard.limits.lacks_capacity_for_migration(*bytes);
            why.map_or(Answer::Accepted(None), |why| Answer::LacksCapacity(why.to_owned()))
        }
        _ => unreachable!("matched above"),
    }
}

/// Sends a request to the current leader of a shard. `None` if no leader answers in time.
async fn ask_leader_of(node: &ControlPlane, shard: ShardId, request: &Request) -> Option<Answer> {
    let cluster = node.cluster()?;
    let once = async || {
        let leader = cluster.routes().view()?.leader(shard)?.node;
        if leader == cluster.me() {
            return Some(answer_migration_check(node, request).await);
        }
        let to = peer(leader, &cluster.topology()?.node(leader)?.endpoint);
        ask(node.transport()?, &to, request).await
    };
    let asking = async {
        loop {
            match once().await {
                None | Some(Answer::NotNow) => tokio::time::sleep(AGAIN_AFTER).await,
                Some(answer) => return answer,
            }
        }
    };
    tokio::time::timeout(ANSWER_WITHIN, asking).await.ok()
}
