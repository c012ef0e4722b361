//! One check, on the leader: collects the digests of all members, finds the keys that differ, and logs the result.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{Clock, Group, Member, ReplicaId};
use shard::{
    CheckProgress, CheckQuery, CheckRecord, CheckReply, DIGEST_VERSION, Dissent, KEY_BUCKETS, KeyDigest, OTHER_BUCKETS,
    Replica,
};
use tokio::time::{Instant, sleep};

use crate::check::answer_check;
use crate::check_report::{CheckReport, Finding, Lineup, Verdict};
use crate::control_plane::ControlPlane;
use crate::peer::messages::{Answer, Request};
use crate::peer::request::ask;

const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long an entry of the check may take to be applied.
const APPLIED_WITHIN: Duration = Duration::from_secs(30);
/// A member is left out if it has not answered for this long, or has made no progress for that long.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const STANDSTILL_MAX: Duration = Duration::from_secs(120);
/// A listing has about this many keys at most, and the keys of at most `BUCKETS_LISTED_MAX` buckets.
const KEYS_LISTED: u64 = 4096;
const BUCKETS_LISTED_MAX: u64 = 10;

struct Comparison<'a> {
    node: &'a ControlPlane,
    replica: &'a Replica,
    group: &'a Group,
    id: u64,
    /// The leader comes first.
    members: Vec<Member>,
}

/// Runs a check. It leaves no result if the replica loses its leadership.
pub(super) async fn run(node: &ControlPlane, replica: &Replica, group: &Group) {
    let (checks, before) = (&replica.shard.checks, replica.shard.applied.index());
    replica.shard.batches.propose_check(None, node.clock.monotonic_ns());
    if !until_applied(replica, || checks.newest_id() > before).await {
        return;
    }
    let (status, id) = (replica.status(), checks.newest_id());
    let others = status.voters.values().chain(status.learners.values());
    let others = others.filter(|member| member.replica != group.me().replica && !status.is_replaced(member.replica));
    let members = std::iter::once(group.me()).chain(others).cloned().collect();
    node.checks.with(group.id(), |led| led.report = CheckReport { id, ..CheckReport::default() });
    let (findings, record) = Comparison { node, replica, group, id, members }.compare().await;
    let still_leads = || replica.leads() && replica.status().term == status.term;
    if let Some(record) = record.as_ref().filter(|_| still_leads()) {
        replica.shard.batches.propose_check(Some(record), node.clock.monotonic_ns());
        if until_applied(replica, || checks.record().is_some_and(|applied| applied.id == id)).await {
            node.checks.with(group.id(), |led| led.compared = Some(Lineup::of(&status)));
        }
    }
    findings.iter().for_each(|finding| log(node, group, finding));
    let is_valid = still_leads();
    node.checks.with(group.id(), |led| match is_valid {
        true => (led.report.is_done, led.report.findings) = (true, findings),
        false => led.report = CheckReport::default(),
    });
}

async fn until_applied(replica: &Replica, is_applied: impl Fn() -> bool) -> bool {
    let until = Instant::now() + APPLIED_WITHIN;
    while !is_applied() && replica.leads() && Instant::now() < until {
        sleep(ASK_EVERY / 10).await;
    }
    is_applied()
}

/// Logs a finding without the names of keys.
fn log(node: &ControlPlane, group: &Group, Finding { member, verdict }: &Finding) {
    let (group, address) = (group.id(), node.client_address(member));
    match verdict {
        Verdict::NotCompared(why) => tracing::warn!(%group, "the replica on {address} was not compared: {why}"),
        Verdict::Damaged(why) => tracing::warn!(%group, "the replica on {address} has found a damaged file: {why}"),
        Verdict::Differs { .. } => {
            tracing::error!(%group, "the replica on {address} differs from its master: `cairn-admin check` names the keys");
        }
    }
}

impl Comparison<'_> {
    /// Returns no record if the leader itself has no digest.
    async fn compare(&self) -> (Vec<Finding>, Option<CheckRecord>) {
        let (mut findings, mut digests, mut copies) = (Vec::new(), Vec::new(), Vec::new());
        for (member, reply) in self.members.iter().zip(self.collect(&self.members, &CheckQuery::Digest).await) {
            let (digest, verdict) = match reply {
                CheckReply::Digest(digest, damage, origin) => {
                    copies.push((digest, origin));
                    (Some(digest), damage.map(Verdict::Damaged))
                }
                CheckReply::Abandoned(why) => (None, Some(Verdict::NotCompared(why))),
                _ => (None, Some(Verdict::NotCompared("its answer cannot be read".to_owned()))),
            };
            findings.extend(verdict.map(|verdict| Finding { member: member.clone(), verdict }));
            digests.push((member.replica, digest));
        }
        let Some(digest) = digests[0].1 else { return (findings, None) };
        for (member, _) in
            self.members.iter().zip(&digests).filter(|(_, (_, own))| own.is_some_and(|own| own != digest))
        {
            findings.push(Finding { member: member.clone(), verdict: self.difference(member).await });
        }
        let before = self.replica.shard.checks.record();
        let had_witnesses = before.as_ref().is_some_and(|before| before.is_complete || before.differing.len() > 1);
        let prevails = |digest| prevails(digest, &copies);
        let before = |id| before.as_ref()?.dissent_of(self.group.id(), id);
        let record = CheckRecord {
            group: self.group.id(),
            id: self.id,
            time_ms: self.node.clock.wall_ms(),
            release: super::RELEASE.to_owned(),
            version: DIGEST_VERSION,
            digest,
            is_complete: digests.iter().all(|(_, digest)| digest.is_some()),
            differing: differing((digests[0].0, digest), &digests[1..], had_witnesses, prevails, before),
        };
        (findings, Some(record))
    }

    /// Finds out where a member differs from the leader, as far as both can tell.
    async fn difference(&self, member: &Member) -> Verdict {
        let both = [self.members[0].clone(), member.clone()];
        let buckets: Vec<usize> = match &self.collect(&both, &CheckQuery::Buckets).await[..] {
            [CheckReply::Buckets(own), CheckReply::Buckets(other)] => {
                (0..own.len()).filter(|at| own.get(*at) != other.get(*at)).collect()
            }
            _ => Vec::new(),
        };
        let (of_keys, others) = buckets.split_at(buckets.partition_point(|bucket| *bucket < KEY_BUCKETS));
        let keys_per_bucket = (self.replica.shard.applied.summary().key_count() / KEY_BUCKETS) as u64 + 1;
        let count = (KEYS_LISTED / keys_per_bucket).clamp(1, BUCKETS_LISTED_MAX) as usize;
        let listed = CheckQuery::Keys(of_keys.iter().take(count).map(|bucket| *bucket as u16).collect());
        let keys: BTreeSet<_> = match &self.collect(&both, &listed).await[..] {
            [CheckReply::Keys(own), CheckReply::Keys(other)] => {
                let [own, other] = [own, other].map(|keys| keys.iter().collect::<BTreeSet<&KeyDigest>>());
                own.symmetric_difference(&other).map(|key| (key.database, key.name.clone())).collect()
            }
            _ => BTreeSet::new(),
        };
        Verdict::Differs {
            key_count: of_keys.len().max(keys.len()),
            keys: keys.into_iter().take(BUCKETS_LISTED_MAX as usize).collect(),
            others: others.iter().filter_map(|bucket| OTHER_BUCKETS.get(bucket - KEY_BUCKETS).copied()).collect(),
        }
    }

    /// Asks these members until none of them is still at work. The other members are asked too, so that they keep
    /// their frozen data.
    async fn collect(&self, members: &[Member], query: &CheckQuery) -> Vec<CheckReply> {
        let mut polls: Vec<Poll> = members.iter().map(|_| Poll::new()).collect();
        loop {
            for member in &self.members {
                match members.iter().position(|asked| asked.replica == member.replica).map(|at| &mut polls[at]) {
                    Some(poll) if poll.progress().is_some() => poll.record(self.ask(member, query).await),
                    _ if self.replica.hears(member.replica) => drop(self.ask(member, &CheckQuery::Digest).await),
                    _ => (),
                }
            }
            let slowest = polls.iter().filter_map(Poll::progress).min_by_key(|progress| progress.done_keys);
            let Some(slowest) = slowest.filter(|_| self.replica.leads()) else {
                return polls.into_iter().map(|poll| poll.reply).collect();
            };
            self.node.checks.with(self.group.id(), |led| led.report.progress = slowest);
            sleep(ASK_EVERY).await;
        }
    }

    async fn ask(&self, member: &Member, query: &CheckQuery) -> Option<CheckReply> {
        let answer = if member.replica == self.group.me().replica {
            answer_check(self.node, self.group.id(), self.id, query)
        } else {
            let request =
                Request::Check { group: self.group.id(), id: self.id, version: DIGEST_VERSION, query: query.clone() };
            ask(self.node.transport()?, &member.address(), &request).await?
        };
        match answer {
            Answer::Check(reply) => Some(reply),
            Answer::Refused(why) => Some(CheckReply::Abandoned(why)),
            _ => None,
        }
    }
}

/// The wait for one member's reply.
struct Poll {
    reply: CheckReply,
    heard: Instant,
    changed: Instant,
}

impl Poll {
    fn new() -> Self {
        Self { reply: CheckReply::Running(CheckProgress::default()), heard: Instant::now(), changed: Instant::now() }
    }

    /// `None` once the wait is over.
    const fn progress(&self) -> Option<CheckProgress> {
        if let CheckReply::Running(progress) = self.reply { Some(progress) } else { None }
    }

    fn record(&mut self, reply: Option<CheckReply>) {
        match reply {
            None if self.heard.elapsed() >= SILENCE_MAX => {
                self.reply = CheckReply::Abandoned("it does not answer".to_owned())
            }
            None => (),
            Some(reply) if reply != self.reply => *self = Self { reply, ..Self::new() },
            Some(_) if self.changed.elapsed() >= STANDSTILL_MAX => {
                self.reply = CheckReply::Abandoned("it makes no progress".to_owned());
            }
            Some(_) => self.heard = Instant::now(),
        }
    }
}

/// Whether the data with this digest has several independent copies, and more than any other data. Each copy has a digest
/// and an origin. An unknown origin counts only for the other side.
fn prevails(digest: u64, copies: &[(u64, Option<ReplicaId>)]) -> bool {
    let origins = |of: u64| copies.iter().filter(move |(digest, _)| *digest == of).map(|(_, origin)| *origin);
    let known_count = |of| origins(of).flatten().collect::<BTreeSet<_>>().len();
    let others = copies.iter().map(|(other, _)| *other).filter(|other| *other != digest);
    let counts = others.map(|other| known_count(other) + origins(other).filter(Option::is_none).count());
    known_count(digest) > counts.fold(1, usize::max)
}

/// Lists the followers that differ from the leader. A follower without a digest keeps
/// the state that it had `before`, and so does one that no other follower can testify against now.
///
/// If the check before has blamed today's leader, or a follower that agrees with it, its reference differs from this leader. So a follower that it has
/// not blamed counts as differing until it is compared again.
///
/// `had_witnesses` means that the check before has compared enough followers. If none of them agreed with the leader, one
/// that agrees now is a copy of the leader, and proves nothing. That ends when one of the blamed followers agrees.
fn differing(
    (leader, of_leader): (ReplicaId, u64),
    followers: &[(ReplicaId, Option<u64>)],
    had_witnesses: bool,
    prevails: impl Fn(u64) -> bool,
    before: impl Fn(ReplicaId) -> Option<Dissent>,
) -> Vec<(ReplicaId, Dissent)> {
    let blamed = || followers.iter().filter(|(replica, _)| before(*replica).is_some_and(|was| was != Dissent::Fenced));
    let has_sided_with_blamed = before(leader).is_some() || blamed().any(|(_, digest)| *digest == Some(of_leader));
    let is_disputed = had_witnesses && !has_sided_with_blamed && blamed().next().is_some();
    let is_leader_confirmed = prevails(of_leader) && !is_disputed;
    let found = |replica, digest: Option<u64>| match digest {
        _ if is_leader_confirmed || before(replica) == Some(Dissent::Fenced) => Dissent::Fenced,
        Some(digest) if prevails(digest) => Dissent::Confirmed,
        _ => Dissent::Unconfirmed,
    };
    let state = |&(replica, digest): &(ReplicaId, Option<u64>)| match digest {
        None => Some((replica, before(replica).or_else(|| has_sided_with_blamed.then(|| found(replica, None)))?)),
        Some(own) => (own != of_leader).then(|| (replica, found(replica, digest))),
    };
    followers.iter().filter_map(state).collect()
}

#[cfg(test)]
mod tests {
    use Dissent::{Confirmed, Fenced, Unconfirmed};

    use super::*;

    #[test]
    fn a_follower_is_fenced_only_if_another_one_agrees_with_the_leader() {
        let (one, two) = (ReplicaId(1), ReplicaId(2));
        let found = |first, second, before: Option<Dissent>| {
            let prevails = |of| [Some(7), first, second].iter().filter(|digest| **digest == Some(of)).count() > 1;
            let before = |replica| before.filter(|_| replica == two);
            differing((ReplicaId(0), 7), &[(one, first), (two, second)], false, prevails, before)
        };
        assert_eq!(found(Some(7), Some(8), None), [(two, Fenced)]);
        assert_eq!(found(Some(8), Some(8), None), [(one, Confirmed), (two, Confirmed)]);
        assert_eq!(found(Some(8), Some(9), None), [(one, Unconfirmed), (two, Unconfirmed)]);
        assert_eq!(found(None, Some(8), None), [(two, Unconfirmed)]);
        assert_eq!(found(None, Some(8), Some(Fenced)), [(two, Fenced)]);
        assert_eq!(found(Some(7), None, Some(Fenced)), [(two, Fenced)]);
        assert_eq!(found(Some(7), Some(7), Some(Fenced)), []);
    }

    #[test]
    fn data_prevails_by_its_independent_copies() {
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|id| Some(ReplicaId(id)));
        assert!(prevails(7, &[(7, a), (7, b), (8, c)]) && prevails(7, &[(7, a), (7, b), (8, c), (9, d), (8, c)]));
        assert!(!prevails(7, &[(7, a), (7, a), (8, c)]) && !prevails(7, &[(7, a), (7, None), (8, c)]));
        assert!(!prevails(7, &[(7, a), (7, b), (8, c), (8, d), (8, e)]));
        assert!(!prevails(7, &[(7, a), (7, b), (8, None), (8, None)]));
    }

    #[test]
    fn a_new_copy_of_a_disputed_leader_fences_nobody() {
        let [leader, old, new] = [0, 1, 2].map(ReplicaId);
        let found = |had_witnesses| {
            differing(
                (leader, 7),
                &[(old, Some(8)), (new, Some(7))],
                had_witnesses,
                |of| of == 7,
                |id| (id == old).then_some(Confirmed),
            )
        };
        assert_eq!([found(true), found(false)], [[(old, Unconfirmed)], [(old, Fenced)]]);
    }

    #[test]
    fn an_absent_master_that_differed_from_all_others_is_fenced() {
        let [leader, follower, former] = [0, 1, 2].map(ReplicaId);
        let found = |digest| {
            differing(
                (leader, 7),
                &[(follower, digest), (former, None)],
                true,
                |of| digest == Some(of),
                |replica| (replica != former).then_some(Confirmed),
            )
        };
        assert_eq!(found(Some(7)), [(former, Fenced)]);
        assert_eq!(found(None), [(follower, Confirmed), (former, Unconfirmed)]);
    }
}
