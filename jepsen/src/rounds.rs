//! Injects the faults of a plan. A round begins only when the cluster is healthy, so rounds may start later than
//! planned.

use std::time::Duration;

use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::fault::{Effect, Fault, Victim};
use crate::interrupt;
use crate::plan::{Plan, Planned};
use crate::problem::Outcome;
use crate::random::Random;
use crate::view::Role;

/// Between two rounds, clients work at least this long on a healthy cluster.
const QUIET_MIN: Duration = Duration::from_millis(700);

/// A fault that took place.
pub(crate) struct Strike {
    pub(crate) fault: &'static dyn Fault,
    /// A description for the report, such as "node 3 is cut off".
    pub(crate) text: String,
    pub(crate) effect: Effect,
    pub(crate) begun: Duration,
    pub(crate) ended: Duration,
}

impl Strike {
    /// The fault and its observed effect, as text for the report.
    pub(crate) fn shown(&self) -> String {
        let seen = if self.effect.is_seen { "seen" } else { "NOT seen" };
        format!("{}: {} ({seen}: {})", self.fault.name(), self.text, self.effect.text)
    }
}

/// Adds each fault to `strikes`, and returns at the end of the plan's time. Fails if the cluster does not recover.
pub(crate) fn strike_all(plan: &Plan, cluster: &mut Cluster, clock: Clock, strikes: &mut Vec<Strike>) -> Outcome {
    let end = Duration::from_secs(plan.seconds);
    for round in plan.rounds() {
        let start = Duration::from_millis(round[0].at_ms).max(clock.now() + QUIET_MIN);
        if start + Duration::from_millis(round[0].for_ms) > end {
            break;
        }
        clock.wait_until(start);
        if interrupt::has_come() {
            break;
        }
        let mut victims = Vec::new();
        cluster.wait_until("a fault finds no victim", |cluster| {
            victims = round.iter().map(|planned| victim(plan, planned, cluster)).collect::<Outcome<_>>()?;
            Ok(())
        })?;
        let before = strikes.len();
        let struck = strike_round(round, victims, cluster, clock, strikes);
        for strike in &strikes[before..] {
            println!("{:6.1} to {:6.1} s  {}", strike.begun.as_secs_f64(), strike.ended.as_secs_f64(), strike.shown());
        }
        struck?;
        cluster.wait_until_whole()?;
    }
    clock.wait_until(end);
    cluster.wait_until_whole()
}

fn victim(plan: &Plan, planned: &Planned, cluster: &Cluster) -> Outcome<Victim> {
    let (view, tag, slot) = (cluster.view(cluster.members[0])?, planned.tag, planned.slot);
    let (master, replica) = (cluster.find(&view, Role::Master, slot)?, cluster.find(&view, Role::Replica, slot)?);
    let node = if planned.role == Role::Master { master } else { replica };
    Ok(Victim { node, master, replica, tag, slot, random: Random::new(plan.seed, u64::MAX - planned.at_ms) })
}

/// Begins the faults in their order, and ends them in the opposite one. Each lasts at least as long as planned.
fn strike_round(
    round: &[Planned],
    victims: Vec<Victim>,
    cluster: &mut Cluster,
    clock: Clock,
    strikes: &mut Vec<Strike>,
) -> Outcome {
    let (mut active, mut last_ms) = (Vec::new(), round[0].at_ms);
    for (planned, victim) in round.iter().zip(victims) {
        clock.wait_until(clock.now() + Duration::from_millis(planned.at_ms - last_ms));
        last_ms = planned.at_ms;
        let (begun, at) = (clock.now(), strikes.len());
        // The fault is recorded first, so that the report also shows a fault during which the run ended.
        let effect = Effect::new(false, "the run went on to its end");
        strikes.push(Strike {
            fault: planned.fault,
            text: format!("node {}", victim.node),
            effect,
            begun,
            ended: begun,
        });
        let struck = planned.fault.strike(cluster, victim);
        strikes[at].ended = clock.now();
        let struck = struck?;
        strikes[at].text = struck.text;
        active.push((at, begun + Duration::from_millis(planned.for_ms), struck.heal));
    }
    for (at, end, heal) in active.into_iter().rev() {
        clock.wait_until(end);
        let effect = heal(cluster);
        strikes[at].ended = clock.now();
        strikes[at].effect = effect?;
    }
    Ok(())
}
