//! Keeps empty `initial-members` from bootstrapping a second cluster or shard while other nodes still have the data.
//!
//! Nodes that joined later are in no list, so an empty node cannot ask them. These *survivors* find the empty node
//! instead: they send `Request::SeekMember` to the address of each silent member. The empty node then joins them.
//!
//! - The listed nodes bootstrap only if all of them have waited for such a request, and none has got one.
//! - A node remembers a survivor until its own restart, because an operator may stop the survivor for a recovery.
//! - If a second cluster has formed while the survivors were unreachable, both clusters report it.

pub(crate) mod requests;
pub(crate) mod state;
