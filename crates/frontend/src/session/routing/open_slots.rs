//! Commands on an open slot, which SETSLOT has marked MIGRATING or IMPORTING: `-ASK`, ASKING and `-TRYAGAIN`.
//!
//! As in Redis, new keys of an open slot are created on the migration's target. But a slot is never on two shards, so
//! the first new key migrates the whole slot there:
//!
//! 1. If none of a command's keys exists, the source replies `-ASK`. Otherwise the command runs on the source.
//! 2. The client sends ASKING and the command to the target. The target starts the slot's migration, holds the command
//!    until the keys have arrived, and then runs it.
//! 3. If the slot does not arrive in time, the target replies `-TRYAGAIN`.
//!
//! `-ASK` is a hint like `-MOVED`: the command has not run, and the fences decide where it may run.

use std::time::Duration;

use commands::{Flags, Handler, NodeCommand, Spec};
use keyspace::Context;
use resp::Arguments;
use slot::Slot;
use topology::{Mark, MigrationPhase, MigrationSide, SlotMigration, ViewNode};

use super::Routing;
use crate::service::Service;
use crate::session::transaction::MultiState;
use crate::session::{Exchange, Next, ReadAccess, Session};

/// How long a command waits for the decision that its slot migrates to this node.
const TAKEN_WITHIN: Duration = Duration::from_secs(1);

/// The stage of a manual migration (SETSLOT).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// MIGRATING or IMPORTING was set. The source serves the slot.
    Open,
    /// The slot was handed off, and its keys are being transferred to the target.
    HandedOff,
}

/// A manual migration of a slot (SETSLOT).
struct ManualMigration {
    source: MigrationSide,
    target: MigrationSide,
    stage: Stage,
}

impl Routing {
    /// Looks up the manual migration of `slot`, if there is one. Also checks the node's local list, because the node
    /// knows of a newly opened slot before the view does.
    fn manual_migration(&self, node: &Service, slot: Slot) -> Option<ManualMigration> {
        let migrations = self.snapshot().view()?.migrations();
        let find = |is_selected: fn(&SlotMigration) -> bool| {
            let found = migrations.iter().find(|known| is_selected(known) && known.slots.contains(slot));
            found.map(|known| (known.source, known.target))
        };
        if let Some((source, target)) = find(SlotMigration::is_handed_off) {
            return Some(ManualMigration { source, target, stage: Stage::HandedOff });
        }
        let announced = || find(|known| known.phase == MigrationPhase::Announced);
        let (source, target) = control::open_slot_sides(&node.control, slot).or_else(announced)?;
        Some(ManualMigration { source, target, stage: Stage::Open })
    }

    /// The source and the target of a slot's manual migration, if the target is the node with this address.
    pub(crate) fn announced_migration(
        &self,
        node: &Service,
        slot: Slot,
        host: &str,
        port: &str,
    ) -> Option<(MigrationSide, MigrationSide)> {
        let ManualMigration { source, target, .. } = self.manual_migration(node, slot)?;
        is_at(self.snapshot().view()?.node(target.node)?, host.as_bytes(), port.as_bytes()).then_some((source, target))
    }

    /// Returns the stage of the slot's manual migration, if this node is its target and the command follows ASKING.
    /// With `None`, the command is redirected as usual.
    pub(crate) fn asks_for(&self, node: &Service, slot: Slot, spec: &Spec) -> Option<Stage> {
        if !self.is_asking && !spec.flags.contains(Flags::ASKING) {
            return None;
        }
        let ManualMigration { target, stage, .. } = self.manual_migration(node, slot)?;
        self.snapshot().replica(target.shard).is_some_and(|replica| replica.leads()).then_some(stage)
    }

    /// Starts the migration of an open slot to this node. If that is not decided in time, the command that needs the
    /// slot stops waiting.
    pub(crate) async fn take_slot(&mut self, node: &Service, slot: Slot) {
        let Some(ManualMigration { source, target, .. }) = self.manual_migration(node, slot) else { return };
        let taking = tokio::time::timeout(TAKEN_WITHIN, control::hand_off_slot(&node.control, slot, source, target));
        if !matches!(taking.await, Ok(Ok(()))) {
            self.stop_waiting_for_leader();
        }
    }

    /// Whether this is a MIGRATE to the node that already owns the slot. A resharding tool sends such a command if a
    /// client's ASKING has already migrated the slot.
    pub(crate) fn migrates_to_owner(
        &self,
        multi: &MultiState,
        slot: Slot,
        spec: &Spec,
        arguments: Arguments<'_>,
    ) -> bool {
        let owner = || self.snapshot().view()?.route(slot)?.node;
        let word = |position| arguments.get(position).unwrap_or_default();
        matches!(spec.handler, Handler::Node(NodeCommand::Migrate))
            && !multi.is_open()
            && owner().is_some_and(|owner| is_at(owner, word(1), word(2)))
    }
}

impl Session {
    /// On the source: replies `-ASK` to a command on an open slot, if none of the command's keys exists here. `None`:
    /// the command runs here.
    pub(crate) fn ask_target(
        &mut self,
        slot: Slot,
        spec: &Spec,
        arguments: Arguments<'_>,
        reading: &mut ReadAccess<'_>,
        exchange: &mut Exchange,
    ) -> Option<Next> {
        let is_about_keys = !spec.is_about_channels() && !matches!(spec.handler, Handler::Node(NodeCommand::Migrate));
        if !is_about_keys || self.multi.is_open() || !self.replica.leads() {
            return None;
        }
        let target =
            self.routing.manual_migration(&self.node, slot).filter(|migration| migration.stage == Stage::Open)?.target;
        let adapter = self.routing.snapshot().adapter.as_ref()?;
        let is_up = |node: &&ViewNode| node.mark == Mark::Live && node.id != adapter.settings().myself;
        let master = adapter.view().node(adapter.view().leader(target.shard)?.node).filter(is_up)?;
        if exchange.must_wait() {
            // The earlier commands of this connection may create the keys.
            return Some(Next::Replies);
        }
        if reading.is_busy() {
            // A command that has waited too long for a script gets its error from this node.
            return exchange.denied.is_none().then_some(Next::Busy);
        }
        let (wall_ms, data) = (reading.wall_ms, reading.data());
        let context = Context::of_read(self.context.database(), data.clock_ms(), wall_ms, 0);
        let mut keys = spec.keys(arguments).into_iter().flatten().filter_map(|position| arguments.get(position));
        if keys.any(|key| data.watch_mark(&context, key).present) {
            return None;
        }
        let redirection = adapter.ask(slot, master, self.client.transport);
        Some(self.multi.refuse(redirection, false, exchange))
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
