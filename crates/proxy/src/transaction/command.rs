//! A command of a transaction, and what the strategies do with commands and replies.

use bytes::Bytes;
use commands::Spec;
use keyspace::{Context, Keyspace, Settings};
use resp::{Arguments, Reply};
use shard::Operation;

use super::attempt::Attempt;

/// A parsed command on data.
#[derive(Clone, Copy)]
pub(super) struct Command<'a> {
    pub(super) operation: &'a Operation,
    pub(super) spec: &'static Spec,
    pub(super) arguments: Arguments<'a>,
}

impl<'a> Command<'a> {
    /// The command's keys, each with its position.
    pub(super) fn keys(self) -> impl Iterator<Item = (usize, &'a [u8])> {
        let positions = self.spec.keys(self.arguments).filter(|_| self.spec.has_keys()).into_iter().flatten();
        positions.filter_map(move |position| Some((position, self.arguments.get(position)?)))
    }

    pub(super) fn word(self, position: usize) -> &'a [u8] {
        self.arguments.get(position).unwrap_or_default()
    }

    /// Builds another command with the same database and protocol.
    pub(super) fn derive<'w>(self, words: impl IntoIterator<Item = &'w [u8]>) -> Operation {
        let mut raw = Vec::new();
        resp::write_command(&mut raw, Vec::from_iter(words));
        Operation { raw: raw.into(), ..self.operation.clone() }
    }

    /// The context in which the command runs on a keyspace of this node.
    pub(super) fn context(self, now_ms: u64) -> Context {
        let mut context = Context::of_entry(usize::from(self.operation.database), now_ms, 0);
        context.is_in_script = self.operation.is_in_script;
        context
    }

    /// The reply if no key exists. It is the error if the arguments are invalid.
    pub(super) fn reply_without_keys(self, attempt: &Attempt<'_, '_>) -> Bytes {
        let (mut keyspace, context) = (scratch_keyspace(attempt), self.context(attempt.sender.node.control.time_ms()));
        encode(self.operation, |reply| commands::run_write(self.spec, &mut keyspace, self.arguments, &context, reply))
    }
}

/// Creates an empty keyspace on this node.
pub(super) fn scratch_keyspace(attempt: &Attempt<'_, '_>) -> Keyspace {
    let random = &attempt.sender.node.control.random;
    let mut keyspace = Keyspace::new(Settings::new([random.next_u64(), random.next_u64()]));
    keyspace.set_served_slots(attempt.sender.node.control.serves_cluster().then(slot::SlotSet::new));
    keyspace.set_loaded_types(control::loaded_modules(&attempt.sender.node.control).types());
    keyspace
}

/// Encodes a reply.
pub(super) fn encode(operation: &Operation, write: impl FnOnce(&mut Reply)) -> Bytes {
    let mut reply = Reply::new(operation.protocol);
    write(&mut reply);
    reply.into_bytes().into()
}
