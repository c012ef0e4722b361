//! Whether a replica serves clients, and where it redirects those of a cluster if it does not.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use resp::Reply;
use slot::Slot;

use super::WriteRefusal;
use crate::exactly_once::marker::Marker;
use crate::route::Route;

/// The role of this replica as connections see it, which decides the commands that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ServingState {
    /// No leader is known, or this replica was elected and is not ready yet.
    Leaderless = 0,
    /// Another replica leads.
    Following = 1,
    /// This replica leads and has applied the first entry of its term.
    Leading = 2,
    /// The leader is a replica that is hidden from clients. It will transfer its leadership to a visible replica, or
    /// become visible itself.
    Awaiting = 3,
}

/// Builds the redirect error that sends a client to the node that now serves a slot. The arguments are the slot and the
/// client id. Returns `None` if that node is unknown or is this node.
pub(crate) type Redirect = Box<dyn Fn(Slot, u64) -> Option<String> + Send + Sync>;

/// The role of a replica, which any thread may read.
pub struct Role {
    pub(super) in_cluster: bool,
    /// In a cluster: builds the redirects for clients when another replica leads.
    pub(super) redirect: OnceLock<Redirect>,
    serving_state: AtomicU8,
    /// When the replica last knew a leader or won an election, in ms since 1970.
    pub(crate) leaderless_since_ms: AtomicU64,
    /// This replica led and has not caught up with the new leader yet.
    may_be_behind: AtomicBool,
    /// Set once, at shutdown. No new command is accepted afterwards, but commands in flight still get their replies.
    closing: AtomicBool,
}

impl Role {
    pub(super) fn new(in_cluster: bool) -> Self {
        Self {
            in_cluster,
            redirect: OnceLock::new(),
            serving_state: AtomicU8::new(ServingState::Leaderless as u8),
            leaderless_since_ms: AtomicU64::new(0),
            may_be_behind: AtomicBool::new(false),
            closing: AtomicBool::new(false),
        }
    }

    /// Changes the serving state. Returns whether that ends a leadership.
    pub(super) fn change(&self, next: ServingState) -> bool {
        let leads = next == ServingState::Leading;
        if self.serving_state() == ServingState::Leading && !leads {
            // Set the flag BEFORE the serving state changes, so that every client that finds this replica a follower
            // also sees the flag.
            self.may_be_behind.store(true, Ordering::Release);
        }
        let before = self.serving_state.swap(next as u8, Ordering::AcqRel);
        if leads {
            self.may_be_behind.store(false, Ordering::Release);
        }
        before == ServingState::Leading as u8 && !leads
    }

    pub(super) fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// The current role of this replica, as connections see it.
    pub fn serving_state(&self) -> ServingState {
        match self.serving_state.load(Ordering::Acquire) {
            0 => ServingState::Leaderless,
            1 => ServingState::Following,
            2 => ServingState::Leading,
            _ => ServingState::Awaiting,
        }
    }

    /// Whether an election has begun so recently that its outcome is worth waiting for.
    pub fn is_electing(&self, wall_ms: impl FnOnce() -> u64) -> bool {
        const ELECTION_MS: u64 = 1000;
        self.serving_state() == ServingState::Leaderless
            && wall_ms().abs_diff(self.leaderless_since_ms.load(Ordering::Relaxed)) < ELECTION_MS
    }

    /// Whether commands wait until the next leader is known, instead of being refused. A cluster's clients are then
    /// redirected to that leader.
    pub(super) fn holds_for_next_leader(&self) -> bool {
        self.in_cluster && matches!(self.serving_state(), ServingState::Leaderless | ServingState::Awaiting)
    }

    /// Whether a read here could return older data than this replica returned while it led.
    pub fn may_read_older_data(&self) -> bool {
        self.may_be_behind.load(Ordering::Acquire)
    }

    /// Called when this replica has applied the read index that it last got from the new leader.
    pub(crate) fn caught_up_with_leader(&self) {
        self.may_be_behind.store(false, Ordering::Release);
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Sets how clients of a cluster are redirected when another replica leads. Called once, before this replica leads.
    pub fn redirect_by(&self, redirect: Redirect) {
        assert!(self.redirect.set(redirect).is_ok(), "a replica is given its cluster once");
    }

    /// Builds the error for a command that was accepted here but certainly had no effect. In a cluster the error
    /// redirects the client to the node that now serves the slot, so the client library retries the command
    /// transparently.
    pub fn not_applied_error(&self, why: WriteRefusal, slot: Option<Slot>, client: u64) -> String {
        match slot {
            _ if why == WriteRefusal::TooLongForDisk => why.error().to_owned(),
            Some(slot) if self.in_cluster => {
                self.redirection(slot, client).unwrap_or_else(|| commands::CLUSTER_DOWN.to_owned())
            }
            // A command without keys applies to all keys of this node, so READONLY is correct if this replica is now a
            // follower.
            None if self.in_cluster && why != WriteRefusal::ReadOnly => commands::CLUSTER_DOWN.to_owned(),
            _ => why.error().to_owned(),
        }
    }

    /// Writes the reply to a command that was accepted here but certainly had no effect.
    pub fn write_not_applied(&self, why: WriteRefusal, slot: Option<Slot>, route: Route, reply: &mut Reply) {
        match why {
            // Another attempt would not make the command shorter.
            WriteRefusal::TooLongForDisk => reply.error(why.error()),
            // The command has already waited as long as a proxy would.
            WriteRefusal::Locked | WriteRefusal::Busy => reply.error(why.error()),
            WriteRefusal::DiskFull | WriteRefusal::DirectoryMoved | WriteRefusal::Stalled if route.is_backend => {
                Marker::NotRun(why.error().as_bytes()).write(reply);
            }
            _ => route.write_not_run(&self.not_applied_error(why, slot, route.client), reply),
        }
    }

    /// Builds the error that redirects a client to the node that now serves a slot. Returns `None` if that node is
    /// unknown or is this node.
    pub(crate) fn redirection(&self, slot: Slot, client: u64) -> Option<String> {
        self.redirect.get().and_then(|redirect| redirect(slot, client))
    }
}
