//! The **sources** of a proxy-only node: the members that it polls for routes and users.
//!
//! The node polls several members at once, so a dead or stale source does not delay the news of a failover. Each poller
//! has a place here, which holds its last report until its poll fails.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::{NodeId, PeerAddress};

use crate::proxy_only::messages::Access;
use crate::proxy_only::table::RouteTable;

/// How many members a proxy polls at once.
pub(super) const POLLERS: usize = 3;

/// The last complete report of a member.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) node: NodeId,
    pub(super) table: Arc<RouteTable>,
    pub(super) access: Arc<Access>,
}

/// The state that the pollers share.
pub(super) struct Sources {
    /// The peer addresses of `proxy-for`.
    seeds: Vec<PeerAddress>,
    /// The node that each poller asks.
    targets: [Option<NodeId>; POLLERS],
    reports: [Option<Source>; POLLERS],
    /// The position of the next candidate. It starts at random, which spreads the proxies over the members.
    turn: usize,
    /// The users that apply, and the member that has reported them.
    adopted: Option<(NodeId, Arc<Access>)>,
}

impl Sources {
    pub(super) fn new(seeds: Vec<PeerAddress>, turn: u16) -> Self {
        Self { seeds, targets: [None; POLLERS], reports: Default::default(), turn: turn.into(), adopted: None }
    }

    /// Chooses the node that a poller asks next: in turn, the members that no other poller asks. While no member
    /// answers, the seeds take turns too, because the members may have new addresses.
    pub(super) fn choose(&mut self, poller: usize, members: &[PeerAddress]) -> Option<PeerAddress> {
        self.targets[poller] = None;
        let seeds = if self.count() == 0 { &self.seeds[..] } else { &[] };
        let all: Vec<&PeerAddress> = members.iter().chain(seeds).collect();
        let is_free = |at: &usize| *at >= members.len() || !self.targets.contains(&Some(all[*at].node));
        let at = (0..all.len()).map(|step| (self.turn + step) % all.len()).find(is_free)?;
        (self.turn, self.targets[poller]) = (at + 1, Some(all[at].node));
        Some(all[at].clone())
    }

    /// Stores a poller's report, or removes it with `None`.
    pub(super) fn set(&mut self, poller: usize, source: Option<Source>) {
        self.reports[poller] = source;
    }

    pub(super) fn has_report(&self, poller: usize) -> bool {
        self.reports[poller].is_some()
    }

    /// How many members have a report here.
    pub(super) fn count(&self) -> usize {
        let nodes = self.reports.iter().flatten().map(|source| source.node);
        nodes.collect::<BTreeSet<_>>().len()
    }

    /// The newest routes in the reports.
    pub(super) fn table(&self) -> Option<RouteTable> {
        RouteTable::merge(self.reports.iter().flatten().map(|source| &*source.table))
    }

    /// The version of the users that apply.
    pub(super) fn users_version(&self) -> u64 {
        self.adopted.as_ref().map_or(0, |(_, access)| access.users_version)
    }

    /// Chooses the users among the reports, and returns them if they differ from those that apply.
    ///
    /// The highest version wins, and the version never falls. Members with the same version can still differ, because
    /// each has its own `requirepass`. Then one that needs a login wins. Only the member that has reported a password
    /// can take it back, so a member that lacks the password by mistake does not open the proxy.
    pub(super) fn adopt_access(&mut self) -> Option<Arc<Access>> {
        let strength = |access: &Access| (access.users_version, !access.users.needs_no_login());
        let is_adopted = |source: &Source| self.adopted.as_ref().is_some_and(|(node, _)| *node == source.node);
        let best = self.reports.iter().flatten().max_by_key(|source| (strength(&source.access), is_adopted(source)))?;
        let is_acceptable = self.adopted.as_ref().is_none_or(|(_, access)| match is_adopted(best) {
            true => best.access.users_version >= access.users_version,
            false => strength(&best.access) >= strength(access),
        });
        if !is_acceptable {
            return None;
        }
        let before = self.adopted.replace((best.node, Arc::clone(&best.access)));
        before.is_none_or(|(_, before)| before != best.access).then(|| Arc::clone(&best.access))
    }
}

#[cfg(test)]
mod tests {
    use config::Users;

    use super::*;
    use crate::peer::addresses::any_node_at;
    use crate::proxy_only::table::tests::table;

    fn source(node: u8, users_version: u64, password: &str) -> Source {
        let users = Users::default().with_requirepass(password.as_bytes());
        let access =
            Access { users_version, users, database_count: 1, member_settings: Vec::new(), shared_values: Vec::new() };
        Source { node: NodeId([node; 20]), table: Arc::new(table(1, 0, 1, 1)), access: Arc::new(access) }
    }

    #[test]
    fn pollers_ask_different_members_and_seeds_only_while_no_member_answers() {
        let (mut sources, members) = (Sources::new(vec![any_node_at("seed:1")], 0), table(1, 0, 1, 1).members);
        let choose = |sources: &mut Sources, poller| sources.choose(poller, &members).unwrap().address;
        assert_eq!([0, 1, 2].map(|poller| choose(&mut sources, poller)), ["node-1:1", "node-2:1", "node-3:1"]);
        assert_eq!([2; 3].map(|poller| choose(&mut sources, poller)), ["node-4:1", "seed:1", "node-3:1"]);
        sources.set(0, Some(source(1, 0, "")));
        assert_eq!([2; 3].map(|poller| choose(&mut sources, poller)), ["node-4:1", "node-3:1", "node-4:1"]);
        assert_eq!(sources.choose(1, &members[..1]), None);
    }

    #[test]
    fn neither_a_stale_nor_an_open_member_weakens_the_users() {
        let mut sources = Sources::new(Vec::new(), 0);
        let mut report = |poller, source| {
            sources.set(poller, source);
            sources.adopt_access().map(|access| (access.users_version, access.users.needs_no_login()))
        };
        assert_eq!(report(0, Some(source(1, 2, "pw"))), Some((2, false)));
        assert_eq!(report(1, Some(source(2, 2, ""))), None);
        assert_eq!(report(2, Some(source(3, 1, "other"))), None);
        assert_eq!(report(0, None), None, "only an open and a stale member are left");
        assert_eq!(report(0, Some(source(1, 2, ""))), Some((2, true)), "the same member has removed its password");
        assert_eq!(report(2, Some(source(3, 3, "other"))), Some((3, false)));
    }
}
