//! Dispatches each change to the function that applies it, and checks which changes are allowed in which `Phase`.

use super::{Phase, Topology};
use crate::{Change, ClusterId, Outcome, Refusal, Setting};

/// The result of a change.
pub(super) type Applied = Result<Outcome, Refusal>;

impl Topology {
    /// Applies one change. All checks run before any state is modified.
    pub(super) fn change(&mut self, change: &Change) -> Applied {
        match change {
            Change::Joining { .. } | Change::UndoJoining { .. } | Change::Joined { .. } | Change::Join(_) => {}
            _ => self.ensure_active()?,
        }
        match change {
            Change::AddSlots { node, slots } => self.add_slots(*node, slots),
            Change::DelSlots { node, slots } => self.del_slots(*node, slots),
            Change::FlushSlots { node } => self.flush_slots(*node),
            Change::SlotsClosed { shard, number, kept } => self.slots_closed(*shard, *number, kept),
            Change::KeysGone { shard, slots } => self.keys_gone(*shard, slots),
            Change::SetConfigEpoch { node, epoch } => self.set_config_epoch(*node, *epoch),
            Change::BumpEpoch { node } => self.bump_epoch(*node),
            Change::NodeChanged { node, endpoint } => self.node_changed(*node, endpoint),
            Change::LeaderChanged { shard, term, node } => self.leader_changed(*shard, *term, *node),
            Change::Replicate { node, shard, replica } => self.replicate(*node, *shard, *replica),
            Change::Place { shard, node, replica, hidden, wanted } => {
                self.place(*shard, *node, *replica, *hidden, *wanted)
            }
            Change::Want { group, replica, wanted } => self.want(*group, *replica, *wanted),
            Change::Renew { shard, old, replica } => self.renew(*shard, *old, *replica),
            Change::MembershipDone { group, at, voters, learners } => {
                self.membership_done(*group, *at, voters, learners)
            }
            Change::Joining { cluster } => self.joining(*cluster),
            Change::UndoJoining { cluster } => self.undo_joining(*cluster),
            Change::Joined { cluster } => self.joined(*cluster),
            Change::Join(joiner) => self.join(joiner),
            Change::Forget { node } => self.forget(*node),
            Change::Set(setting) => self.set(*setting),
            Change::SetFunctions { version, payload } => self.set_functions(*version, payload),
            Change::BeginMigration(new) => self.begin_migration(new),
            Change::HandOffSlots(new) => self.hand_off_slots(new),
            Change::StartMigration(id) => self.start_migration(*id),
            Change::EndMigration { id, ending, at_ms } => self.end_migration(*id, ending, *at_ms),
            Change::MigrationsSettled { shard, numbers } => self.migrations_settled(*shard, numbers),
            Change::BeginOperation { id, kind, node, force, at_ms } => {
                self.begin_operation(*id, *kind, *node, *force, *at_ms)
            }
            Change::UpdateOperation { id, state, node, note, at_ms } => {
                self.update_operation(*id, *state, *node, note, *at_ms)
            }
            Change::SetUsers { version, payload } => self.set_users(*version, payload),
            Change::SetHost { node, host } => self.set_host(*node, host),
            Change::Recover { group, generation, node, replica } => self.recover(*group, *generation, *node, *replica),
        }
    }

    /// Returns a refusal if this cluster is joining another cluster, or has joined one.
    pub(super) const fn ensure_active(&self) -> Result<(), Refusal> {
        match self.phase {
            Phase::Active => Ok(()),
            Phase::Joining(_) => Err(Refusal::Joining),
            Phase::Retired(_) => Err(Refusal::Retired),
        }
    }

    /// Increments the version, and returns the new one.
    pub(super) const fn changed(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    /// Increments the version and sets `shape_version` to it, which makes replica placement wait. Returns the new
    /// version.
    pub(super) const fn reshaped(&mut self) -> u64 {
        self.shape_version = self.changed();
        self.version
    }

    fn set(&mut self, setting: Setting) -> Applied {
        let (factor, after_ms) = match setting {
            Setting::ReplicationFactor(factor) => (factor, self.voter_replace_after_ms),
            Setting::VoterReplaceAfterMs(ms) => (self.replication_factor, ms),
        };
        if factor > 9 || factor % 2 == 0 || after_ms < 1000 {
            return Err(Refusal::OutOfRange);
        }
        if (factor, after_ms) == (self.replication_factor, self.voter_replace_after_ms) {
            return Ok(Outcome::Unchanged);
        }
        (self.replication_factor, self.voter_replace_after_ms) = (factor, after_ms);
        self.reshaped();
        Ok(Outcome::Changed)
    }

    fn joining(&mut self, cluster: ClusterId) -> Applied {
        match self.phase {
            Phase::Joining(before) if before == cluster => return Ok(Outcome::Unchanged),
            _ => self.ensure_active()?,
        }
        if self.nodes.len() > 1 {
            return Err(Refusal::NotAlone);
        }
        // A cluster cannot join itself. It also cannot join while a shard is giving up slots, because those slots would
        // belong to nobody and stay closed forever.
        if cluster == self.cluster {
            return Err(Refusal::OtherCluster);
        }
        if self.shards.values().any(|shard| !shard.closing.is_empty()) {
            return Err(Refusal::OwnsSlots);
        }
        self.phase = Phase::Joining(cluster);
        self.changed();
        Ok(Outcome::Changed)
    }

    fn undo_joining(&mut self, cluster: ClusterId) -> Applied {
        match self.phase {
            Phase::Joining(wanted) if wanted == cluster => {
                self.phase = Phase::Active;
                self.changed();
                Ok(Outcome::Changed)
            }
            // The join was undone before, or never begun.
            Phase::Active => Ok(Outcome::Unchanged),
            Phase::Joining(_) => Err(Refusal::OtherCluster),
            Phase::Retired(_) => Err(Refusal::Retired),
        }
    }

    fn joined(&mut self, cluster: ClusterId) -> Applied {
        match self.phase {
            Phase::Joining(wanted) if wanted == cluster => {
                self.phase = Phase::Retired(cluster);
                self.changed();
                Ok(Outcome::Changed)
            }
            Phase::Retired(joined) if joined == cluster => Ok(Outcome::Unchanged),
            _ => Err(Refusal::OtherCluster),
        }
    }
}
