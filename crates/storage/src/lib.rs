//! The disk storage of Raft: the logs, votes and snapshots of all groups of one node, in one data directory.
//!
//! This is the only crate that depends on sled. It implements [`raft::LogStore`]: it stores bytes in order and reports
//! when they are durable. It knows nothing of Raft's rules beyond comparing log ids. It never repairs a file by
//! guessing, and never returns damaged bytes as data.
//!
//! # The directory
//!
//! The last column names the module that handles the file.
//!
//! ```text
//! dir/                   locked (flock) by the process that has it open
//!   node                 the id of the node                                identity.rs
//!   journal/0, 1, ...    write-ahead log, and the large entries            journal.rs
//!   raft/                sled: one tree for all groups                     keys.rs, disk.rs
//!   marks                each group's last durable entry and vote          marks.rs
//!   notes                what this node knows about other nodes' logs      notes.rs
//!   snap/<group>/*.snap  complete snapshots; the newest is the valid one   snapshot.rs
//!   place                tells a copied directory from the original        copies.rs
//!   origin               tells whether the directory may be an older copy  origin.rs
//!   spare, claimed       disk space reserved for the next start            reserve.rs
//!   applying             the item in which the process has died            the crate `server`
//!   cairn-spill          cold values; a cache that no start reads          spill.rs
//!   saved-users          the ACL users that apply until the log is open    the crate `server`
//!   configured-users     the ACL users that the configuration last had     the crate `config`
//!   configured-settings  the same for directives                           the crate `config`
//!   shared-settings      the directives that were set for all nodes        the crate `config`
//! ```
//! A first start refuses a directory in which another program's file has one of these names (foreign.rs).
//!
//! The file `node` is written last when a directory is created. If it is missing, the creation was interrupted and
//! starts again. If it exists, `raft/db`, the first two segments of the journal and `marks` must exist too; otherwise a
//! volume is missing.
//!
//! # Keys and values of the tree
//!
//! ```text
//! 'L' group u128  index u64  part u32  ->  crc u32 | term u64, length u64 (part 0 only) | at most 6 KiB of the entry
//! 'L' group u128  index u64  0    u32  ->  crc u32 | term u64, length u64 + 2^63, segment u32, offset u64, crc u32
//! 'V' group u128                       ->  crc u32 | number u64 | vote
//! 'C' group u128                       ->  crc u32 | term u64, index u64    committed
//! 'P' group u128                       ->  crc u32 | term u64, index u64    purged
//! 'S' group u128                       ->  crc u32 | term u64, index u64    newest complete snapshot
//! 'J'                                  ->  crc u32 | number u64, start u64  last journal record in the tree
//! 'F'                                  ->  crc u32 | version u32            of this layout
//! ```
//! Keys are big-endian, so that they sort; values are little-endian. A checksum also covers the key. A binary refuses a
//! directory with a newer version of the layout.
//!
//! An entry of 1 KiB or more has the second form, a *pointer*. Its payload stays in the segment of the journal in which
//! it was synced, so it is written once (WiscKey's separation of keys and values). The segment is overwritten when all
//! groups have purged their entries in it. An idle group's entries are moved out of a mostly unused segment
//! (relocation.rs).
//!
//! Pointers came with version 4. A directory keeps version 3 until [`raft::LogStore::allow_newest_format`] and its next
//! large entry. Until then, and on a nearly full disk, large entries are split into parts of 6 KiB. sled's segments have
//! 512 KiB, because sled would not sync a larger record (see `keys.rs`). Version 1 had no journal; such a directory gets
//! one when it is opened. Up to version 2 parts had up to 16 KiB, in segments of 2 MiB, and such a directory keeps its
//! segment size.
//!
//! # Order of writes
//!
//! sled stores the log permanently, but each flush of sled wakes all seven threads of its pool. So the journal makes
//! changes durable, and sled is flushed only every two seconds, or when the journal wants to reuse a segment:
//!
//! ```text
//! queue -> log thread --1 write, 1 fdatasync--> journal                               acknowledged here
//!              `---some records later---> thread sled --one batch--> sled --checkpoint--> synced
//! ```
//! The log thread works in rounds. In each round it takes the queued changes of all groups, at most 1 MiB, and then
//! does this, in this order:
//!
//! 1. If a log is truncated, it lowers that log's last durable entry in the `marks` file and syncs that file.
//! 2. It writes one record to the journal, atomic over all groups.
//! 3. If any change must be durable (entries, votes, truncations, and from version 4 on purges; not commit indexes), it
//!    syncs the journal, once.
//! 4. If there is a vote, it updates the `marks` file and syncs it. Otherwise that file is written at most 100 ms
//!    later.
//! 5. It acknowledges the changes, in their order.
//! 6. If 128 records or 256 KiB wait for sled, it gives them to the thread `sled`, which applies them as one batch. The
//!    batch sets the key 'J' to the number of its last record. Before a read, all waiting records are applied. A record
//!    with parts of several MiB is synced and then applied change by change, because a batch of that size wastes
//!    disk space.
//!
//! So no write waits for sled, and sled never has an entry that was not in the journal before. When a segment of
//! the journal is full, the log thread syncs it and continues in another. For a checkpoint, the thread `sled` applies all
//! records so far, flushes sled and syncs its file. Only then may their segments be overwritten.
//!
//! At a start, the store reads the key 'J' (the last record that sled holds) and applies the journal's later records,
//! in order. This replay is idempotent, so another crash does no harm. The journal ends at the first record whose
//! checksum is wrong: a torn write that was never acknowledged. If the first record after 'J' is missing but a later
//! one exists, or if it belongs to another start, then sled has lost data that it had synced, and the store is damaged.
//!
//! At any moment sled and the journal together hold at least the entries and votes that the `marks` file records as
//! durable. A store that holds less at the next start is damaged. `marks` is needed because sled silently truncates its
//! log at the first bad record, and because a journal that lost its end looks like one that a crash cut off. A vote is
//! synced to `marks` as well as to the journal: votes are rare, and losing one does the most harm. Losing a commit
//! index or a purge in a crash is harmless; they are written with the next record, or within 100 ms. Keys of purged
//! entries are removed in small batches when nothing else is queued, and a few at a time under load.
//!
//! If the durability of a group is not [`raft::Durability::Always`], its appends are acknowledged when they are
//! written. The `marks` file records that setting before the first such acknowledgement. Written data survives the exit
//! of the process, but not a reboot. After a reboot the log is therefore *possibly truncated*, unless it was shut down
//! cleanly.
//!
//! A full disk is not a fatal failure. sled gets records only while there is space for them, and otherwise the log
//! waits for space (reserve.rs). A write or sync that still finds none is repeated, and sled is opened again for that
//! (disk/tree.rs). A snapshot that does not fit is abandoned.
//!
//! Every other failed write or sync is final. Every queued and every later change fails with the error.
//!
//! The thread `files` reads entries, at a start and for followers that lag behind. It also writes, reads and removes
//! snapshots. It syncs a snapshot after every MiB and truncates a removed one in steps, so that the log's syncs do not
//! wait for it.
//!
//! The thread `watchdog` notices a disk that hangs and files that have moved (watchdog.rs). Damage that a read finds is
//! recorded until `raft` has replaced the file (damage.rs). A check also opens a copy of sled's file (trial.rs).
//!
//! # Costs and known limits
//!
//! - Committing one small entry takes the log thread 30 to 35 µs of CPU on a busy machine with two cores. Writing
//!   through the page cache with sled on the same thread would take 50 µs, and flushing sled for each entry 100 to 115
//!   µs.
//! - Small entries are written to the journal and to sled.
//! - The journal takes at least 16 MiB. Relocation begins when the unused bytes in segments with payloads exceed both
//!   those payloads and 64 MiB. Unused segments stay for a minute or two (disk/spares.rs).
//! - sled considers a record stable after sync_file_range, and may then reuse a segment whose live records it has moved.
//!   So its file has the attribute for synchronous writes. On a file system without that attribute, such as NFS, a
//!   power cut before the next checkpoint can destroy the moved records. The next start detects such a loss as damage
//!   (the key 'J' is behind the journal, or the `marks` file records more), but does not repair it.
//! - If data is damaged that was written in the last 100 ms before a crash, the `marks` file may not record it as
//!   durable yet. The log then looks as if it had ended earlier.
//! - The tree takes two to eight times the size of its live rows; only sled's own thread reclaims space.
//!
//! # Cutting the power in a test
//!
//! kill -9 alone cannot test syncs, because the page cache survives it. With [`Options::withhold`] data is passed to
//! the operating system only when its sync is due, and the sync itself is delayed. So kill -9 destroys whatever was
//! acknowledged before its sync (with a probability that grows with the delay), and leaves whatever was acknowledged
//! after it. Killing such a process at random moments finds acknowledgements that came too early, including those of
//! the code above this crate. It does not test whether the operating system's sync works.

mod attempt;
mod copies;
mod damage;
mod disk;
mod error;
mod files;
mod files_thread;
mod foreign;
mod group;
mod identity;
mod journal;
mod keys;
mod marks;
mod notes;
mod opening;
mod origin;
mod priority;
mod queue;
mod relocation;
mod removal;
mod reserve;
mod scan;
mod sled_thread;
mod snapshot;
mod spill;
mod stall;
mod store;
mod suspicion;
mod trial;
mod truncation;
mod watchdog;
mod writer;

pub use error::Error;
pub use files::{probe_disk, read_if_present, replace as replace_file};
pub use foreign::{is_data_directory, is_reserved_name};
pub use identity::{Identity, RECORD_BYTES_MAX};
pub use notes::Notes;
pub use opening::{is_in_use, open};
pub use priority::lower_thread_priority;
pub use reserve::FreeSpace;
pub use snapshot::{Reader as SnapshotReader, Writer as SnapshotWriter};
pub use spill::{SpillFile, SpilledValue};
pub use store::{Opened, Options, Store};

#[cfg(test)]
mod tests;
