//! Which shards and databases a command reaches.

use super::{AcrossShards, Flags, Handler, ReplyMerge, Spec};

/// What a command does with databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseUse {
    /// It uses only keys of the selected database.
    Selected,
    /// It writes to the database that follows its key.
    TargetArgument,
    /// It writes to the database of its option DB.
    TargetOption,
    /// It exchanges the two databases that it names.
    Swap,
    /// It empties the selected database.
    FlushSelected,
    /// It empties all databases.
    FlushAll,
}

impl Spec {
    /// States how the command runs when its data is on several shards.
    pub(crate) const fn across_shards(self, across_shards: AcrossShards) -> Self {
        Self { across_shards, ..self }
    }

    /// Short for [`AcrossShards::All`].
    pub(crate) const fn on_all_shards(self, merge: ReplyMerge) -> Self {
        self.across_shards(AcrossShards::All(merge))
    }

    /// Short for [`AcrossShards::Split`].
    pub(crate) const fn split(self, merge: ReplyMerge) -> Self {
        self.across_shards(AcrossShards::Split(merge))
    }

    /// States what the command does with databases.
    pub(crate) const fn databases(self, database_use: DatabaseUse) -> Self {
        Self { database_use, ..self }
    }

    /// Whether the command empties a database, or all.
    pub const fn flushes(&self) -> bool {
        matches!(self.database_use, DatabaseUse::FlushSelected | DatabaseUse::FlushAll)
    }

    /// Whether a node that leads several shards runs the command on each of them, also on its normal port.
    pub fn fans_out(&self) -> bool {
        matches!(self.across_shards, AcrossShards::All(_))
            && (self.is_logged() || matches!(self.handler, Handler::Read(_)))
            && self.database_use != DatabaseUse::Swap
    }

    /// The tips of COMMAND INFO. A row may state its own policy, where cluster clients should not act as the proxy does.
    pub(super) fn all_tips(&self) -> impl Iterator<Item = &'static str> {
        let has_own = self.tips.iter().any(|tip| tip.starts_with("request_policy:"));
        self.policy_tips().into_iter().flatten().filter(move |_| !has_own).chain(self.tips.iter().copied())
    }

    /// Tells cluster clients how to divide the command. As in Redis, only the core's commands on data have a policy.
    fn policy_tips(&self) -> [Option<&'static str>; 2] {
        let is_on_data = matches!(self.handler, Handler::Read(_) | Handler::Write(_));
        let (request, merge) = match self.across_shards {
            _ if !is_on_data || self.origin.is_some() || self.flags.contains(Flags::DEBUG) => return [None; 2],
            AcrossShards::All(merge) if self.fans_out() => ("request_policy:all_shards", merge),
            AcrossShards::Split(merge) => ("request_policy:multi_shard", merge),
            _ => return [None; 2],
        };
        let response = match merge {
            ReplyMerge::Join | ReplyMerge::KeyOrder => None,
            ReplyMerge::Last => Some("response_policy:all_succeeded"),
            ReplyMerge::Sum => Some("response_policy:agg_sum"),
            ReplyMerge::Least => Some("response_policy:agg_min"),
            ReplyMerge::Greatest => Some("response_policy:agg_max"),
            ReplyMerge::AnySuccess => Some("response_policy:one_succeeded"),
            ReplyMerge::Random | ReplyMerge::Page => Some("response_policy:special"),
        };
        [Some(request), response]
    }
}
