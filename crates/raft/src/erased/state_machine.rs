//! A state machine as a trait object.

use std::any::{Any, TypeId};
use std::io;

use futures_util::future::BoxFuture;

use super::DynSnapshotReader;
use crate::bindings::responder::DynOwner;
use crate::ids::LogId;
use crate::state_machine::{CommittedEntry, Frozen, StateMachine};

/// Any [`StateMachine`].
pub(crate) type DynStateMachine = Box<dyn MachineObject>;

/// The dyn-compatible form of [`StateMachine`].
pub(crate) trait MachineObject: Send {
    fn owner_type(&self) -> TypeId;
    fn apply(&mut self, entries: Vec<CommittedEntry<DynOwner>>) -> BoxFuture<'_, ()>;
    fn can_freeze(&self) -> bool;
    fn freeze(&mut self) -> BoxFuture<'_, Box<dyn Frozen>>;
    fn install(&mut self, last: LogId, chunks: DynSnapshotReader) -> BoxFuture<'_, io::Result<()>>;
}

impl<M: StateMachine> MachineObject for M {
    fn owner_type(&self) -> TypeId {
        TypeId::of::<M::Owner>()
    }

    fn apply(&mut self, entries: Vec<CommittedEntry<DynOwner>>) -> BoxFuture<'_, ()> {
        let downcast = |owner: DynOwner| *(owner as Box<dyn Any>).downcast().expect("`propose` has checked the type");
        let typed = entries.into_iter().map(|CommittedEntry { id, payload, owner }| CommittedEntry {
            id,
            payload,
            owner: owner.map(downcast),
        });
        Box::pin(StateMachine::apply(self, typed.collect()))
    }

    fn can_freeze(&self) -> bool {
        StateMachine::can_freeze(self)
    }

    fn freeze(&mut self) -> BoxFuture<'_, Box<dyn Frozen>> {
        Box::pin(async move { Box::new(StateMachine::freeze(self).await) as Box<dyn Frozen> })
    }

    fn install(&mut self, last: LogId, chunks: DynSnapshotReader) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(StateMachine::install(self, last, chunks))
    }
}
