//! Redirects the clients of a cluster when this replica does not run their commands.

use resp::Reply;
use slot::Slot;

use super::{Redirect, Shard, WriteRefusal};
use crate::exactly_once::marker::Marker;
use crate::inbox::Route;

impl Shard {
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
            WriteRefusal::Locked => reply.error(why.error()),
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
