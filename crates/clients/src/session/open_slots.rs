//! Commands on a slot that SETSLOT has opened: `-ASK`, ASKING and `-TRYAGAIN`.
//!
//! As in Redis, new keys of such a slot come into being on its new master. But a slot is never on two shards, so the first of them
//! takes the whole slot there:
//!
//! ```text
//! source   none of the command's keys exists   -ASK; otherwise the command runs
//! target   ASKING, and the command             takes the slot, holds the command until the keys are there, and runs it
//!          the slot does not arrive in time    -TRYAGAIN
//! ```
//! `-ASK` is a hint like `-MOVED`: the command has not run, and the fences decide where it may.

use std::sync::Arc;
use std::time::Duration;

use commands::{Flags, Handler, NodeCommand, Spec};
use keyspace::Context;
use platform::Platform;
use resp::Arguments;
use slot::Slot;
use topology::{Mark, Move, MoveEnd, MovePhase, ViewNode};

use super::{Exchange, Next, Reading, Session};

/// How long a command waits for the decision that its slot moves here.
const TAKEN_WITHIN: Duration = Duration::from_secs(1);

impl<P: Platform> Session<P> {
    /// From where to where a slot is open, or is on its way by hand; and whether it is on its way.
    fn move_by_hand(&self, slot: Slot) -> Option<(MoveEnd, MoveEnd, bool)> {
        let is_it = |known: &&Arc<Move>| {
            (known.phase == MovePhase::Announced || known.is_given()) && known.slots.contains(slot)
        };
        let known = self.signs().view()?.moves().iter().find(is_it);
        let known = known.map(|known| (known.source, known.target, known.is_given()));
        let open = || self.node.membership.open_slot_ends(slot).map(|(source, target)| (source, target, false));
        known.filter(|(.., is_given)| *is_given).or_else(open).or(known)
    }

    /// The ends of a slot's move by hand, if it goes to the node with this address.
    pub(crate) fn announced_move(&self, slot: Slot, host: &str, port: &str) -> Option<(MoveEnd, MoveEnd)> {
        let (source, target, _) = self.move_by_hand(slot)?;
        is_at(self.signs().view()?.node(target.node)?, host.as_bytes(), port.as_bytes()).then_some((source, target))
    }

    /// On the source: sends a command to the new master of an open slot, if none of its keys is here. `None`: it runs here.
    pub(super) fn ask_target(
        &mut self,
        slot: Slot,
        spec: &Spec,
        arguments: Arguments<'_>,
        reading: &mut Reading<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let is_about_keys = !spec.is_about_channels() && !matches!(spec.handler, Handler::Node(NodeCommand::Migrate));
        if !is_about_keys || self.transaction.is_some() || !self.replica.leads() {
            return None;
        }
        let (_, target, false) = self.move_by_hand(slot)? else { return None };
        let face = self.signs().face.as_ref()?;
        let is_up = |node: &&ViewNode| node.mark == Mark::Live && node.id != face.settings().myself;
        let master = face.view().node(face.view().leader(target.shard)?.node).filter(is_up)?;
        if exchange.must_wait() {
            // They may create the keys.
            return Some(Next::Replies);
        }
        if reading.is_busy() {
            return None;
        }
        let (wall_ms, data) = (reading.wall_ms, reading.data());
        let context = Context::of_read(self.database, data.clock_ms(), wall_ms, 0);
        let mut keys = spec.keys(arguments).into_iter().flatten().filter_map(|place| arguments.get(place));
        if keys.any(|key| data.watch_mark(&context, key).present) {
            return None;
        }
        let redirection = face.ask(slot, master, self.client.transport);
        Some(self.refuse(redirection, false, exchange))
    }

    /// On the target: whether a command asks for a slot that is to come here, and then whether the slot is on its way.
    pub(super) fn asks_for(&self, slot: Slot, spec: &Spec) -> Option<bool> {
        if !self.routing.is_asking && !spec.flags.contains(Flags::ASKING) {
            return None;
        }
        let (_, target, is_given) = self.move_by_hand(slot)?;
        self.signs().replica(target.shard).is_some_and(|replica| replica.leads()).then_some(is_given)
    }

    /// Has an open slot move here. If that is not decided in time, the command that asks for it waits no longer.
    pub(crate) async fn take_slot(&mut self, slot: Slot) {
        let Some((source, target, _)) = self.move_by_hand(slot) else { return };
        let taking = tokio::time::timeout(TAKEN_WITHIN, self.node.membership.give_slot(slot, source, target));
        if !matches!(taking.await, Ok(Ok(()))) {
            self.stop_waiting_for_leader();
        }
    }

    /// Whether this is a MIGRATE to the node that has the slot by now. A tool sends it if a client has taken the slot there.
    pub(super) fn migrates_to_owner(&self, slot: Slot, spec: &Spec, arguments: Arguments<'_>) -> bool {
        let owner = || self.signs().view()?.route(slot)?.node;
        let word = |place| arguments.get(place).unwrap_or_default();
        matches!(spec.handler, Handler::Node(NodeCommand::Migrate))
            && self.transaction.is_none()
            && owner().is_some_and(|owner| is_at(owner, word(1), word(2)))
    }
}

/// Whether clients reach a node at this address.
fn is_at(node: &ViewNode, host: &[u8], port: &[u8]) -> bool {
    let endpoint = &node.endpoint;
    let port = std::str::from_utf8(port).ok().and_then(|port| port.parse::<u16>().ok());
    port.is_some_and(|port| port > 0 && [endpoint.port, endpoint.tls_port].contains(&port))
        && !host.is_empty()
        && [&endpoint.ip, &endpoint.hostname].into_iter().any(|name| name.as_bytes() == host)
}
