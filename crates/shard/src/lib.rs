//! One replicated shard, as a node holds it: a [`Replica`] with its data, its open batch and its group.
//!
//! A write takes these steps:
//!
//! 1. A connection stages its commands (`staged`), and adds them to the open batch (`batch`, `shard`).
//! 2. The sealer (`sealer`) seals the batch into a log entry (`entry`), and proposes the entry to the group.
//!    The scripts of a batch run before that, and the entry gets their writes (`evaluation`).
//! 3. The state machine (`state_machine`) applies the committed entry to the data and the fence (`state`, `fence`). It also
//!    handles blocked commands (`blocked`) and snapshots (`snapshot`).
//! 4. `changes` reports the changed keys to the node.
//! 5. The replies return to the connections, through one inbox for each I/O thread (`inbox`).
//!
//! For a read, a connection takes the data's lock and reads directly. These modules do the remaining work:
//!
//! - `slot_migration` imports slots from another shard, or exports them to one. Commands on these slots wait meanwhile.
//! - `exactly_once` stores the replies to proxy clients, so that a proxy can recover them after a failover.
//! - `transaction` runs this shard's part of transactions across shards, and locks their keys.
//! - `limits` tracks the memory limit, and chooses the keys that the leader evicts there.
//! - `feed` produces the replication stream for Redis replicas. Every node retains its most recent bytes in a backlog.
//! - `importer` proposes data from Redis files or from a running server.
//! - `replay` replays the snapshot and the log of a backup, without a Raft group.
//!
//! This crate knows nothing of connections, sessions, directives, or why a node holds a replica. It uses its node only
//! through [`ReplicaHost`].

mod batch;
mod blocked;
mod changes;
mod check;
mod compat;
mod crash_marker;
mod entry;
mod evaluation;
mod exactly_once;
mod feed;
mod fence;
mod health;
mod import;
mod importer;
mod inbox;
mod limits;
mod log_items;
mod log_migrations;
mod log_time;
mod log_users;
mod op;
mod precondition;
mod pubsub;
mod refusals;
mod replay;
mod replica;
mod route;
mod scripts;
mod sealer;
mod shard;
mod slot_migration;
mod snapshot;
mod staged;
mod state;
mod state_machine;
mod stats;
mod transaction;
mod workspace;

pub use blocked::{CheckBlocked, DEMOTED, HUNG_UP, Revoked, UNBLOCKED, UnblockReason, is_unblock_reply};
pub use changes::packed::{Notification, renumber_writers, unpack_keys};
pub use changes::stream::{StreamBatch, StreamCursor, StreamKind};
pub use changes::{ChangeObserver, Gate, Gatekeeper, Interest, KeyStep, Report, gate, missed_events};
pub use check::digest::{KEY_BUCKETS, KeyDigest, OTHER_BUCKETS, PendingDigest, StateDigest, VERSION as DIGEST_VERSION};
pub use check::record::{CheckRecord, Dissent};
pub use check::{CheckProgress, CheckQuery, CheckReply, Checks};
pub use commands::{ModuleTable, tolerate_panic};
pub use crash_marker::CrashMarker;
pub use entry::item_id::ItemId;
pub use entry::{
    CHECK_FORMAT, CORRECTIONS_FORMAT, EFFECTS_FORMAT, FEED_FORK_FORMAT, FEED_FORMAT, FIRST_ENTRY_FORMAT, IMPORT_FORMAT,
    LRM_FORMAT, NEW_SETTINGS_FORMAT, NEWEST_ENTRY_FORMAT, Precondition, REQUESTS_FORMAT, SCRIPTS_FORMAT,
    SEMANTICS_FORMAT, SLOT_MIGRATION_FORMAT, Shortage, TRANSACTIONS_FORMAT, USERS_FORMAT, entry_time_ms, fork_entry,
    is_fork_entry,
};
pub use exactly_once::marker::Marker;
pub use exactly_once::table::RequestState;
pub use exactly_once::{RequestId, SessionId};
pub use feed::backlog::{Backlog, BacklogState, CutOff, FeedConsumer};
pub use feed::{Feed, FeedChange};
pub use fence::{Fence, FencedSlots};
pub use health::VoterReport;
pub use import::{Import, Stage, one_line};
pub use importer::{ImportStopped, Importer};
pub use inbox::{Delivery, Inbox, Returned};
pub use keyspace::{SpillStats, SpillStore, SpilledBytes};
pub use limits::flow_control::WriteQuota;
pub use limits::frozen_views::ViewGuard;
pub use limits::headroom::Headroom;
pub use limits::load_timeout::{LoadTimedOut, LoadTimer, check_load_timeout};
pub use limits::memory::{Admission, MemoryGauge};
pub use limits::node_memory::{MemorySample, NodeMemory};
pub use limits::tiering::Tiering;
pub use limits::transit::{Transit, TransitClaim};
pub use limits::waiters::{WAITERS_OOM, WaiterClaim};
pub use log_items::{LogItem, LogItems};
pub use log_migrations::migrations_in;
pub use log_time::{newest_entry_time_ms, newest_write};
pub use log_users::logged_users;
pub use pubsub::message::PubSubMessage;
pub use pubsub::subscribers::{CountSubscribers, NodeSubscribers};
pub use rdb::SpillToMemory;
pub use refusals::{
    BUSY, DIFFERS, MASTERDOWN, MISCONF, NO_SWAPDB, NODE_OOM, NOREPLICAS, OOM, READONLY, TOO_LARGE, UNCERTAIN,
    WriteRefusal, exec_abort,
};
pub use replay::{FileServer, Replay, SlotOwnership};
pub use replica::Replica;
pub use replica::contact::is_in_touch;
pub use replica::host::ReplicaHost;
pub use replica::probe::Probe;
pub use replica::read_points::ReadPoint;
pub use route::Route;
pub use scripting::{Halt, Libraries, Library, RestorePolicy, Suspension, report_version, version_number};
pub use scripts::call_log::{CallLog, LoggedCall};
pub use scripts::running::{ListedScript, RunningScript, RunningScripts};
pub use scripts::suspended::{ProxiedCall, ScriptFailure, ScriptRequest, ScriptResult, SuspendedScript};
pub use scripts::{
    Caller, CallerRules, FUNCTIONS_CHANGED, Functions, NO_SCRIPT, ReadCall, ReadCallback, ReadOutcome, ReadStop,
    ResolvedScript, ScriptHash, ScriptScope, ScriptTable, ScriptView, Scripts, check_script, load_library,
    log_module_line, parse_hash, restore_libraries, restore_library, run_as_read, show_hash,
};
pub use sealer::seal_batches;
pub use search::{Catalog, IndexStats};
pub use shard::key_waiters::{KeyWaiters, PlaceInLine};
pub use shard::reply_limit::{REPLY_BYTES_MIN, REPLY_DROPPED};
pub use shard::{
    AWAIT_MAX_NS, AddOutcome, Applied, BatchOwner, Batches, BlockedTable, COMMAND_BYTES_MAX, ChangeOutputs,
    ClosingSlots, DataLock, DiskReservation, EntryFormats, HOLD_MAX_NS, ImportStatus, KeyCounts, KeysImport,
    LARGE_BYTES, Limits, LocalTransactions, MemoryReservation, Role, STALLED_AFTER_NS, ServingState, Shard, ShardStats,
    SnapshotStatus, Stall, Summary, UnblockOutcome, Usage,
};
pub use slot_migration::export::{Chunk, Export, FrozenKeys};
pub use slot_migration::held_slots::HeldSlots;
pub use slot_migration::{ImportHead, MigrationOutcome, SlotAssignment, SlotMigrations};
pub use snapshot::{NEWEST_SNAPSHOT_FORMAT, snapshot_check, snapshot_time_ms};
pub use staged::Staged;
pub use state::data::Data;
pub use state::settings::{EvictionPolicy, Fsync, ShardSettings};
pub use state::users::{SharedUsers, USERS_CHANGED};
pub use state_machine::ColdKeys;
pub use state_machine::{BlockingRead, FeedCopy, LocalWrite, OnSettings, StateMachine, entry_check};
pub use stats::{
    CommandLog, CrossShardKeys, Distribution, ExecutedCommand, Histogram, HotKeysOptions, HotKeysReport, IoCounters,
    ScriptAudit, ScriptDeniedHook, Stats, StatsHooks, Tally, Totals, vm_bytes,
};
pub use transaction::codec::{Field, take_database, take_field};
pub use transaction::history::{TransactionEvent, TransactionHistory, TransactionStep};
pub use transaction::part::{EventOverride, Operation, Part};
pub use transaction::queue::{Claim, ClaimState, LockQueue};
pub use transaction::step::LogStep;
pub use transaction::table::{Commit, TransactionTable};
pub use transaction::{KeySet, LOCKED, Obstacle, TransactionId};
pub use wasm_modules::{CODE_BYTES_MAX as MODULE_BYTES_MAX, HOW_TO_BUILD, Module, ModuleFile, Modules};
pub use workspace::{KeyRefusal, Workspace};
