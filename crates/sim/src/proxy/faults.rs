//! The faults that runs with proxy clients have in addition to the usual ones.

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::host_fault::HostFault;
use crate::net::ProxyFault;

/// An outage of this many ms outlasts `proxy-timeout`.
pub(crate) const LONG_OUTAGE_MS: u64 = 12_000;

/// Draws a fault that hits only the messages between proxies and leaders.
pub(crate) fn draw_link_fault<W>(random: &mut SmallRng, whom: W) -> HostFault<W> {
    let (fault, ms) = match random.random_range(0..5) {
        0 => (ProxyFault::LoseRequests, random.random_range(1..1500)),
        1 | 2 => (ProxyFault::LoseAnswers, random.random_range(1..3000)),
        _ => (ProxyFault::DelayRequests(random.random_range(500..3000)), random.random_range(1..300)),
    };
    HostFault::ProxyLink(whom, fault, ms)
}

/// In one run out of five, draws faults that begin together and outlast `proxy-timeout`. If only the leader is gone,
/// clients must not notice. If its majority is gone too, they get errors, which must be true.
pub(crate) fn draw_long_outage<W: Copy>(random: &mut SmallRng, leader: W, follower: W) -> Vec<HostFault<W>> {
    let ms = LONG_OUTAGE_MS;
    match random.random_range(0..25) {
        0 => vec![HostFault::PowerCut(leader, ms)],
        1 => vec![HostFault::Isolate(leader, ms)],
        2 => vec![HostFault::PowerCut(follower, ms), HostFault::Deafen(leader, ms)],
        3 => vec![HostFault::Isolate(follower, ms), HostFault::PowerCut(leader, ms)],
        4 => vec![HostFault::ProxyLink(leader, ProxyFault::LoseAnswers, ms)],
        _ => Vec::new(),
    }
}
