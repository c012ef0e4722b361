//! Handles clients' requests for slot migrations. The reconciler on the source shard's leader drives a migration
//! (`reconciler/migration.rs`). Each step is recorded in the log of a Raft group:
//!
//! 1. The metadata group begins the migration. The topology's version at that moment becomes the migration's number.
//! 2. The target shard imports the keys of the slots in chunks. The keys are part of its state, but no command sees
//!    them.
//! 3. The source shard removes the slots from its fence (the set of slots that it serves). Commands on these slots now
//!    wait.
//! 4. The target shard imports the last chunk, which holds the changes since the copy, and the source's clock.
//! 5. The metadata group ends the migration: either the target owns the slots, or the source keeps them. If several
//!    outcomes are proposed, the first one in the log applies.
//! 6. Both shards learn the outcome with their next fence. After a success, the target makes the keys visible and the
//!    source drops them.
//! 7. The metadata group records that both shards have applied the outcome. Until then, no other change can affect
//!    these slots.
//!
//! In a manual migration, SETSLOT first *opens* a slot: it marks the slot MIGRATING or IMPORTING. Then the slot is
//! *handed off*, which is a request to migrate the whole slot. MIGRATE, SETSLOT NODE and a client that follows `-ASK`
//! each hand a slot off. Slots that are handed off while others are migrating are gathered in one migration, so a
//! resharding tool does not wait for each slot.

pub(crate) mod manual;
pub(crate) mod open_slots;
pub(crate) mod precheck;
pub(crate) mod requests;
pub(crate) mod scripts;
