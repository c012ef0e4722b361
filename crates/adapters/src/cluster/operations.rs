//! CLUSTER DRAIN and CLUSTER OPERATIONS: long-running cluster operations, which outlast the request that starts them.

use commands::CommandError;
use resp::{Arguments, Reply};
use topology::{MigrationId, Operation, Remaining, SlotMigration};

use super::arguments::{is, node_id, shown};
use super::errors::Refused;
use super::{Action, MigrationRequest};
use crate::cluster::adapter::ClusterAdapter;

impl ClusterAdapter {
    /// `CLUSTER DRAIN node-id [FORCE]`
    pub(super) fn drain(&self, arguments: Arguments<'_>) -> Result<Action, Refused> {
        let node = node_id(arguments, 2)?;
        let force = match arguments.len() {
            3 => false,
            4 if is(arguments, 3, "force") => true,
            _ => return Err(CommandError::Syntax.into()),
        };
        self.view().node(node).ok_or(node)?;
        Ok(Action::Drain { node, force })
    }

    /// CLUSTER OPERATIONS [CANCEL id]
    pub(super) fn operations(&self, arguments: Arguments<'_>, reply: &mut Reply) -> Result<Action, Refused> {
        match arguments.len() {
            2 => {
                let migrations = self.view().migrations().iter().filter(|known| !known.manual || known.is_handed_off());
                let operations = self.view().operations();
                reply.array(operations.len() + migrations.clone().count());
                operations.iter().for_each(|(known, remaining)| write_operation(known, *remaining, reply));
                migrations.for_each(|known| write_migration(known, reply));
                Ok(Action::Replied)
            }
            4 if is(arguments, 2, "cancel") => {
                let id = shown(arguments, 3);
                self.cancel(&id).ok_or(Refused::NoOperation(id))
            }
            _ => Err(CommandError::Syntax.into()),
        }
    }

    /// Cancels the operation or slot migration with this id.
    fn cancel(&self, id: &str) -> Option<Action> {
        let is_it = |known: &MigrationId| known.to_string() == id;
        if let Some((known, _)) = self.view().operations().iter().find(|(known, _)| is_it(&known.id)) {
            return (!known.is_over()).then(|| Action::CancelOperation(known.clone()));
        }
        let known = self.view().migrations().iter().find(|known| is_it(&known.id) && known.is_in_progress())?;
        Some(Action::SlotMigration(Box::new(MigrationRequest { undo: vec![known.id], ..MigrationRequest::default() })))
    }
}

fn write_operation(known: &Operation, remaining: Remaining, reply: &mut Reply) {
    let waits_for = if known.note.is_empty() { remaining.to_string() } else { known.note.clone() };
    write(
        &[
            ("id", known.id.to_string()),
            ("operation", known.kind.name().to_owned()),
            ("node", known.node.to_string()),
            ("state", known.state.name().to_owned()),
            ("waits_for", waits_for),
        ],
        [known.began_ms, known.changed_ms],
        reply,
    );
}

fn write_migration(known: &SlotMigration, reply: &mut Reply) {
    let waits_for = if known.is_in_progress() { "keys to be copied" } else { &known.reason };
    write(
        &[
            ("id", known.id.to_string()),
            ("operation", format!("move slots {} to {}", known.slots, known.target.node)),
            ("node", known.source.node.to_string()),
            ("state", known.state_name().to_owned()),
            ("waits_for", waits_for.to_owned()),
        ],
        [known.began_ms, known.changed_ms],
        reply,
    );
}

fn write(texts: &[(&str, String); 5], times_ms: [u64; 2], reply: &mut Reply) {
    reply.map(texts.len() + times_ms.len());
    for (name, value) in texts {
        reply.bulk(name);
        reply.bulk(value);
    }
    for (name, ms) in ["create_time", "last_update_time"].into_iter().zip(times_ms) {
        reply.bulk(name);
        reply.integer(i64::try_from(ms / 1000).unwrap_or(i64::MAX));
    }
}
