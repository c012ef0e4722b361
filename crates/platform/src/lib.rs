//! The interfaces through which a node uses its machine: log store, transport, clock, random numbers, sockets, files
//! and threads. `server` implements them for a real machine, and `sim` for the simulator.
//!
//! A node holds each of them as a trait object. So the node is not generic: it is compiled once, in its own crates, for
//! both the server and the simulator. A dynamic call happens once for a batch, a message or a system call.

pub mod tasks;

mod clock;
mod disk;
mod log_store;
mod random;
mod socket;
mod threads;
mod transport;

pub use clock::DynClock;
pub use disk::{CreateFile, DiskSpace, NewFile, NoFile, ReadFile};
pub use log_store::{DynLogStore, LogBounds};
pub use random::Random;
pub use socket::{Certificates, Connect, DynStream, Opening, Socket, Stream};
pub use threads::{NodeThread, ThreadMain, Threads};
pub use transport::DynTransport;

/// A future that a trait object returns.
type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
