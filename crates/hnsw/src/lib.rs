//! The HNSW graph that vector sets and search indexes share, and the copy-on-write [`Table`] that holds its nodes.
//!
//! The user of a [`Graph`] defines its vectors and their distance with a [`Space`]. A graph depends only on the order
//! of its changes, and a clone of it is a cheap snapshot.

mod graph;
mod prefetch;
mod space;
mod table;

pub use graph::{Change, Collector, Filtering, Graph, LEVEL_MAX, Link, Nearest, Node, Slot};
pub use prefetch::prefetch;
pub use space::{Origin, Space};
pub use table::Table;
