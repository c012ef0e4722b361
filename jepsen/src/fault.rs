//! What happens to the cluster in a run. A fault is one file in `fault/` and one row in [`ALL`].
//!
//! Every fault checks that it has had an effect. One that has not is reported as such, and does not count.

mod bridge;
mod certificates;
mod clients_only;
mod clock_drift;
mod clock_jump;
mod cut;
mod flipped_bits;
mod full_disk;
mod halves;
mod kill;
mod leader_transfer;
mod links;
mod lossy_links;
mod members;
mod move_slots;
mod one_way;
mod pause;
mod power_cut;
mod ring;
mod rolling_restart;
mod slow_disk;
mod slow_links;
mod users;
mod wrong_clock;

use crate::cluster::Cluster;
use crate::problem::Outcome;
use crate::random::Random;

/// All faults.
pub(crate) const ALL: &[&dyn Fault] = &[
    &kill::Kill,
    &pause::Pause,
    &power_cut::PowerCut,
    &cut::Cut,
    &halves::Halves,
    &one_way::OneWay,
    &bridge::Bridge,
    &ring::Ring,
    &clients_only::ClientsOnly,
    &slow_links::SlowLinks,
    &lossy_links::LossyLinks,
    &clock_jump::ClockJump,
    &clock_drift::ClockDrift,
    &full_disk::FullDisk,
    &slow_disk::SlowDisk,
    &flipped_bits::FlippedBits,
    &members::Members,
    &move_slots::MoveSlots,
    &leader_transfer::LeaderTransfer,
    &certificates::Certificates,
    &users::Users,
    &rolling_restart::RollingRestart,
];

/// What a fault touches. Faults of different areas may happen at once. They begin in this order and end in the opposite
/// one, so that each finds its node running and reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Area {
    /// Nothing else happens meanwhile.
    Alone,
    /// What an operator does.
    Operation,
    Clock,
    Disk,
    Network,
    Process,
}

/// Something that happens to the cluster and passes.
pub(crate) trait Fault: Sync {
    /// Its name in a plan and for `--faults`.
    fn name(&self) -> &'static str;

    /// What it touches.
    fn area(&self) -> Area;

    /// The shortest and the longest time that it lasts, in milliseconds.
    fn lasts_ms(&self) -> (u64, u64) {
        (1000, 4000)
    }

    /// Fails with the reason if this machine or this server cannot make it. The nodes do not run yet.
    fn check(&self, _cluster: &Cluster) -> Outcome {
        Ok(())
    }

    /// Sets up what it needs before the nodes start. Called once, if the plan has it.
    fn prepare(&self, _cluster: &mut Cluster) -> Outcome {
        Ok(())
    }

    /// Takes back what [`Self::prepare`] has done, when the nodes have ended.
    fn restore(&self, _cluster: &Cluster) -> Outcome {
        Ok(())
    }

    /// Begins.
    fn strike(&self, cluster: &mut Cluster, victim: Victim) -> Outcome<Struck>;
}

/// Whom a fault hits.
pub(crate) struct Victim {
    pub(crate) node: usize,
    /// The master and the replica of the slot. The node is one of them.
    pub(crate) master: usize,
    pub(crate) replica: usize,
    pub(crate) tag: &'static str,
    pub(crate) slot: u16,
    /// For the choices of the fault.
    pub(crate) random: Random,
}

/// Ends a fault. The cluster may take a while to recover.
type Heal = Box<dyn FnOnce(&mut Cluster) -> Outcome<Effect>>;

/// A fault that has begun.
pub(crate) struct Struck {
    /// For a reader, as in "node 3 is killed".
    pub(crate) text: String,
    pub(crate) heal: Heal,
}

/// What a fault was seen to do.
#[derive(Clone, Debug)]
pub(crate) struct Effect {
    pub(crate) is_seen: bool,
    /// The evidence, or what was missing.
    pub(crate) text: String,
}

impl Struck {
    fn new(text: String, heal: impl FnOnce(&mut Cluster) -> Outcome<Effect> + 'static) -> Self {
        Self { text, heal: Box::new(heal) }
    }
}

impl Effect {
    /// `text` says what was seen or, if nothing was, what should have been.
    fn new(is_seen: bool, text: impl Into<String>) -> Self {
        Self { is_seen, text: text.into() }
    }
}

impl Victim {
    /// The other members, in a random order.
    fn others(&mut self, cluster: &Cluster) -> Vec<usize> {
        let mut others: Vec<usize> = cluster.members.iter().copied().filter(|&other| other != self.node).collect();
        self.random.shuffle(&mut others);
        others
    }
}
