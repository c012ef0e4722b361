//! The interfaces of a group as trait objects.
//!
//! openraft is generic over its store, its network and its state machine, and is compiled anew for each combination. It
//! gets only these types, so it is compiled once, in this crate. A dynamic call happens once for an entry or a message.

mod clock;
mod log_store;
mod state_machine;
mod transport;

pub use clock::DynClock;
pub use log_store::DynLogStore;
pub(crate) use log_store::{DynSnapshotReader, DynSnapshotWriter};
pub(crate) use state_machine::DynStateMachine;
pub use transport::DynTransport;
