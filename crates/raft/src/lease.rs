//! The leader's lease: while it is valid, no other leader can commit anything, so the leader can answer reads without
//! asking its peers.
//!
//! After a follower has received a message from its leader, it does not vote for another leader for the length of a
//! lease. The leader starts its lease earlier: at the moment when it *sent* the newest message that a majority has
//! acknowledged. It also subtracts a margin for clock drift and stalled threads. Checking the lease BEFORE the read is
//! enough, for two reasons. Another leader can commit only after the lease has ended, and so after the check. And a
//! write is acknowledged only after it was applied to the memory that the read then sees.
//!
//! **A paused virtual machine can break the lease.** The lease clock continues while the machine is suspended and while
//! the process is stopped. But it stops while a hypervisor pauses the whole guest, if the guest gets its time from the
//! hypervisor (`clocksource0/current_clocksource` in `/sys` says `kvm-clock`). After the pause the lease still looks
//! valid, although another leader may have committed something. Reads may be stale until this replica learns of the
//! other leader with its next heartbeat (200 ms). If no peer is reachable, they may be stale until the lease ends (440
//! ms with the usual timeouts). The pause is detected only if the wall clock is set forward afterwards
//! (group/observer.rs). No other sign of a pause is usable:
//! - the wall clocks of peers arrive no earlier than the messages that reveal the other leader;
//! - the steal time in `/proc/stat` does not grow while the guest is paused;
//! - `PVCLOCK_GUEST_STOPPED` is visible only to the kernel;
//! - the VM generation id changes when a guest is copied or restored from a snapshot, not when it is paused;
//! - `/sys/hypervisor` exists only on Xen, the host's clock (`/dev/ptp0`, `ptp_kvm`) can be read only by root, and the
//!   processor's counter only with unsafe code.
//!
//! `group/observer.rs` decides when a lease is published; `group/reads.rs` has the reads without a lease.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The leader lease of one Raft group on this node. Any thread may read it.
#[derive(Debug, Default)]
pub struct Lease {
    /// The end of the lease, in ns of [`crate::Clock::monotonic_ns`]; 0 if there is none.
    valid_until_ns: AtomicU64,
    /// The term whose leadership is being transferred. No further lease is published for this term.
    closed_for: Mutex<Option<u64>>,
}

impl Lease {
    /// Whether this replica may answer reads from memory at `now_ns`. The caller must take `now_ns` from
    /// [`crate::Clock::monotonic_ns`] before it reads the data. Costs one atomic load.
    pub fn holds(&self, now_ns: u64) -> bool {
        now_ns < self.valid_until_ns.load(Ordering::Acquire)
    }

    /// The end of the lease, in ns of [`crate::Clock::monotonic_ns`]; 0 if there is none. For INFO and metrics.
    pub fn valid_until_ns(&self) -> u64 {
        self.valid_until_ns.load(Ordering::Acquire)
    }

    /// Publishes the end of the lease for `term`; the value 0 withdraws the lease. If [`Lease::close`] was called for
    /// `term`, the lease stays withdrawn.
    pub(crate) fn publish(&self, term: u64, valid_until_ns: u64) {
        let mut closed_for = self.closed_for.lock();
        if closed_for.is_some_and(|closed| closed != term) {
            *closed_for = None;
        }
        let open = closed_for.is_none();
        self.valid_until_ns.store(if open { valid_until_ns } else { 0 }, Ordering::SeqCst);
    }

    /// Withdraws the lease and publishes no other one for `term`. Needed before a leader transfer, because a transfer
    /// lets followers vote before the lease has expired.
    pub(crate) fn close(&self, term: u64) {
        let mut closed_for = self.closed_for.lock();
        *closed_for = Some(term);
        self.valid_until_ns.store(0, Ordering::SeqCst);
    }

    /// Undoes [`Lease::close`]. Allowed only if the transfer has not begun.
    pub(crate) fn reopen(&self) {
        *self.closed_for.lock() = None;
    }
}
