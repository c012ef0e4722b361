//! What a server knows of another server that claims the same shard with other data.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raft::NodeId;

/// For how long a conflict is reported after the last contact. The servers have several contacts in this time.
const REPORTED_NS: u64 = 5_000_000_000;

/// A server with other data than this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rival {
    /// Its address for clients.
    pub address: String,
    /// The member that was at that address, if this server's group still lists one.
    pub member: Option<NodeId>,
    /// What it does with its data.
    pub role: RivalRole,
}

/// What a [`Rival`] does with its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RivalRole {
    /// It is a master, and serves its data.
    Master,
    /// It is a replica, whose master was at this server's address.
    Replica,
    /// It has stopped serving its data.
    Superseded,
    /// It is at a member's address, but is a replica in an unrelated shard.
    ForeignReplica,
    /// It is the master of an unrelated shard, which has a member at this replica's address.
    ForeignMaster,
}

impl Rival {
    pub(super) fn master(address: &str) -> Self {
        Self { address: address.to_owned(), member: None, role: RivalRole::Master }
    }
}

/// Says why a server yields to this rival.
impl fmt::Display for Rival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            RivalRole::Replica => write!(f, "the replica {} has the data of the former master", self.address),
            _ => write!(f, "{} is the master", self.address),
        }
    }
}

#[derive(Default)]
enum Standing {
    #[default]
    Serving,
    Superseded(Rival),
    /// An operator has decided that this server serves in any case.
    Chosen,
}

/// Whether this server is superseded, and the rival that it has last heard of.
#[derive(Default)]
pub(crate) struct Conflicts {
    standing: Mutex<Standing>,
    /// Mirrors `standing`, because every command asks.
    is_superseded: AtomicBool,
    /// The last contact with a rival, and its monotonic time.
    heard: Mutex<Option<(Rival, u64)>>,
}

impl Conflicts {
    pub(super) fn record(&self, rival: Rival, now_ns: u64) {
        *self.heard.lock() = Some((rival, now_ns));
    }

    pub(super) fn recent(&self, now_ns: u64) -> Option<Rival> {
        let (rival, heard_ns) = self.heard.lock().clone()?;
        (now_ns.saturating_sub(heard_ns) < REPORTED_NS).then_some(rival)
    }

    /// Records that a rival supersedes this server. Returns whether the server stops serving now.
    pub(super) fn supersede(&self, rival: Rival) -> bool {
        let mut standing = self.standing.lock();
        if matches!(*standing, Standing::Chosen) {
            return false;
        }
        *standing = Standing::Superseded(rival);
        !self.is_superseded.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn superseding(&self) -> Option<Rival> {
        match &*self.is_superseded.load(Ordering::Acquire).then(|| self.standing.lock())? {
            Standing::Superseded(rival) => Some(rival.clone()),
            Standing::Serving | Standing::Chosen => None,
        }
    }

    /// Serves again, until a rival supersedes this server.
    pub(super) fn clear(&self) {
        self.serve(Standing::Serving);
    }

    /// Serves again, whatever rivals say.
    pub(super) fn ignore(&self) {
        self.serve(Standing::Chosen);
    }

    fn serve(&self, next: Standing) {
        let mut standing = self.standing.lock();
        *standing = next;
        self.is_superseded.store(false, Ordering::Release);
    }
}
