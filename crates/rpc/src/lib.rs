//! The peer links: ordered, authenticated messages between nodes, as bytes.
//!
//! This is the only crate that depends on tonic. [`PeerLinks`] implements [`raft::Transport`] for production; its
//! [`serve`](PeerLinks::serve) is the listening side, which passes requests to a [`raft::PeerService`].
//!
//! ```text
//!  request() ─> Link ─> Writer ─> HTTP/2 ─ ─ TCP ─ ─> HTTP/2 ─> Exchange ─> PeerService::serve
//!     ^          |     packs all                              serves in order,     |
//!     |       waiting  that is ready                          within limits        |
//!     └── by id ─┴──── reader <─ HTTP/2 <─ ─ TCP ─ ─ HTTP/2 <─ packs answers <──┘
//! ```
//!
//! A *link* is one TCP connection with one long-lived bidirectional gRPC stream, for one peer and one message class.
//! The node that sends requests opens it, so two nodes that send requests to each other have one link in each
//! direction. Before the first byte of HTTP/2, both sides prove that they know the shared secret and compare their
//! settings (handshake.rs). The server may encrypt the connection before that (access.rs).
//!
//! This crate does not retry requests: a request that failed may have arrived, so only its sender may retry it. The
//! crate does not interpret messages, and knows nothing of groups, shards or topology.
//!
//! Invariants: Everything is bounded ([`Limits`]). An unauthenticated connection uses less than 64 KiB of this
//! process's memory. The requests of one link are served in the order of the `request` calls. Each caller gets exactly
//! one result: the answer, [`raft::TransportError::Lost`] or [`raft::TransportError::Unreachable`].

mod access;
mod clocks;
mod config;
mod dial;
mod exchange;
mod frame;
#[rustfmt::skip]
#[allow(clippy::all, clippy::pedantic, unreachable_pub, unused_qualifications, elided_lifetimes_in_paths, reason = "generated from proto/")]
#[allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::use_self, reason = "generated from proto/")]
#[path = "generated/cairn.peer.v1.rs"]
mod generated;
mod handshake;
mod large_packets;
mod link;
mod links;
mod listen;
mod notices;
mod source;
mod tasks;
mod traffic;

pub use access::{Access, AccessRules, Duplex, Encrypted, Encrypting, Encryption};
pub use clocks::ClockOffset;
pub use config::{ClassLimits, Limits, RpcConfig};
pub use handshake::greet;
pub use links::PeerLinks;
pub use source::connect_from;
