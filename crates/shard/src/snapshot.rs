//! The snapshot of a shard. The `rdb` crate writes the keyspace. The rest of the shard's state goes into an opaque
//! block, the *shard metadata*, which `rdb` calls the owner's data.
//!
//! ```text
//! metadata:      last_accepted | settings u32 | setting ... | fence | scripts | section ...            little-endian
//! last_accepted: term u64 | 1 | sequence u64, or term u64 | 0 without a sequence
//! setting:       length u32 | name | length u32 | value
//! fence:         0 for all slots, or 1 | version u64 | ranges u32 | first u16, last u16 ...
//! scripts:       only in snapshot format >= 4, which is used once there are scripts (scripts.rs)
//! section:       tag u8 | length u32 | content, by ascending tags. Only in format >= 5, used once there are sections
//!                1 users: version u64 | payload             2 the ACL rules of users who run scripts, as a ScriptTable
//!                3 slot migrations (snapshot/slot_migration.rs)
//!                4 the RESP array of an import (import.rs)
//!                10 (format >= 6) the newest entry format that the group has written, u8, if that is 4 or more
//!                11 (format >= 6) the time and the subscribers that scripts see (scripts/inputs.rs)
//!                12 (format >= 7) the reply table (exactly_once/table.rs)
//!                13 (format >= 8) the transaction table (transaction/table.rs)
//!                20 the RESP array of the change feed (feed.rs)
//!                21 (format >= 9) the RESP array with the result of the last check (check/record.rs)
//!                22 (format >= 9) the manifests of the function libraries (manifest.rs in `scripting`)
//!                23 (format >= 9) the replica from whose memory the data comes, u64 (check.rs)
//!                24 (format >= 9) the RESP array of the indexes with SKIPINITIALSCAN (skipped_scans.rs in `search`)
//! ```
//!
//! The apply thread freezes the state, which copies nothing. Encoding can take seconds, so another thread does it, one
//! chunk ahead of the disk writer. The Raft thread only passes chunks on.

mod slot_migration;

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use keyspace::Keyspace;
use raft::SnapshotReader;
use rdb::SnapshotWriter;
use resp::ArgumentRanges;
use scripting::Manifests;
use slot::{Slot, SlotRange, SlotSet};
use tokio::sync::mpsc;

use crate::check::record::CheckRecord;
use crate::entry::{FIRST_ENTRY_FORMAT, NEWEST_ENTRY_FORMAT, REQUESTS_FORMAT, SEMANTICS_FORMAT, TRANSACTIONS_FORMAT};
use crate::exactly_once::table::ReplyTable;
use crate::feed::Feed;
use crate::fence::{Fence, FencedSlots};
use crate::import::Import;
use crate::limits::node_memory::NodeMemory;
use crate::scripts::{Functions, ScriptTable, Scripts};
use crate::slot_migration::SlotMigrations;
use crate::state::settings::ShardSettings;
use crate::state::users::SharedUsers;
use crate::state::{LastAccepted, ShardState};
use crate::transaction::table::TransactionTable;

/// The newest format of snapshots that this version reads.
pub const NEWEST_SNAPSHOT_FORMAT: u8 = 9;
const _: () = assert!(NEWEST_SNAPSHOT_FORMAT as u32 == rdb::FORMAT);

/// The snapshot format that adds scripts. It has no tagged sections yet.
const WITH_SCRIPTS: u32 = 4;
/// The snapshot format that adds tagged sections, except the `ENTRY_FORMAT` section.
const WITH_SECTIONS: u32 = 5;
/// The snapshot format that adds the `ENTRY_FORMAT` and `SCRIPT_INPUTS` sections.
const WITH_SEMANTICS: u32 = 6;
/// The snapshot format that adds the `REPLY_TABLE` section.
const WITH_REQUESTS: u32 = 7;
/// The snapshot format that adds the `TRANSACTIONS` section. The next format adds the sections from `CHECK` on,
/// and tells version 0.3.0 that the group writes entries which that version cannot read.
const WITH_TRANSACTIONS: u32 = 8;
const USERS: u8 = 1;
const CALLERS: u8 = 2;
const SLOT_MIGRATIONS: u8 = 3;
const IMPORT: u8 = 4;
const ENTRY_FORMAT: u8 = 10;
const SCRIPT_INPUTS: u8 = 11;
const REPLY_TABLE: u8 = 12;
const TRANSACTIONS: u8 = 13;
const FEED: u8 = 20;
const CHECK: u8 = 21;
const MANIFESTS: u8 = 22;
const ORIGIN: u8 = 23;
const SKIPPED_SCANS: u8 = 24;

/// The size of one encoded chunk of a snapshot. Encoding one takes a few ms.
const CHUNK_BYTES: usize = 1 << 20;
/// How many encoded chunks may wait to be written.
const CHUNKS_AHEAD_MAX: usize = 1;
/// How many snapshots may wait for the encoder. Raft takes one snapshot at a time, so there are never many.
const QUEUE_MAX: usize = 4;

/// A snapshot that is being encoded and written to the disk.
pub struct FrozenState {
    /// The encoded chunks, ended by `None`. If the channel closes before that, the encoder has stopped.
    chunks: mpsc::Receiver<Option<Bytes>>,
    /// Lets INFO show that a snapshot is being saved: see `saving`.
    _saving: Arc<()>,
}

impl raft::Frozen for FrozenState {
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        let chunk = ready!(self.chunks.poll_recv(context));
        Poll::Ready(chunk.ok_or_else(|| io::Error::other("the node is stopping")))
    }
}

impl SnapshotReader for FrozenState {
    async fn read(&mut self) -> io::Result<Option<Bytes>> {
        std::future::poll_fn(|context| raft::Frozen::poll_chunk(self, context)).await
    }
}

/// The handle that sends point-in-time views of the state to the snapshot encoder task.
pub(crate) struct Encoder(mpsc::Sender<(SnapshotWriter, mpsc::Sender<Option<Bytes>>)>);

impl Encoder {
    /// Starts to encode a frozen state.
    pub(crate) async fn begin(
        &self,
        keyspace: keyspace::Frozen,
        rest: &ShardMetadata<'_>,
        saving: Arc<()>,
    ) -> FrozenState {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD_MAX);
        let format = match (rest.sections().is_empty(), rest.scripts.is_new()) {
            _ if rest.entry_format > TRANSACTIONS_FORMAT => rdb::FORMAT,
            _ if rest.entry_format == TRANSACTIONS_FORMAT => WITH_TRANSACTIONS,
            _ if rest.entry_format >= REQUESTS_FORMAT => WITH_REQUESTS,
            _ if rest.entry_format >= SEMANTICS_FORMAT => WITH_SEMANTICS,
            (false, _) => WITH_SECTIONS,
            (true, false) => WITH_SCRIPTS,
            (true, true) => rdb::FIRST_FORMAT,
        };
        let writer = SnapshotWriter::new(keyspace, &rest.encode(), format);
        // If the encoder is gone, the node is stopping, and the closed channel reports that.
        let _ = self.0.send((writer, sender)).await;
        FrozenState { chunks, _saving: saving }
    }
}

/// Creates the handle of an encoder, and the future that does the encoding.
pub(crate) fn encoder(memory: Arc<NodeMemory>) -> (Encoder, impl Future<Output = ()>) {
    let (sender, mut queue) = mpsc::channel::<(SnapshotWriter, mpsc::Sender<Option<Bytes>>)>(QUEUE_MAX);
    let work = async move {
        while let Some((mut writer, chunks)) = queue.recv().await {
            let view = memory.open_view();
            loop {
                let chunk = writer.next_chunk(CHUNK_BYTES).map(Bytes::from);
                let is_last = chunk.is_none();
                // A closed channel means that the snapshot was abandoned.
                if chunks.send(chunk).await.is_err() || is_last {
                    break;
                }
                tokio::task::yield_now().await;
            }
            drop((writer, view));
        }
    };
    (Encoder(sender), work)
}

/// Decodes the state of a shard from the chunks of a snapshot. Calls `spill` after each chunk.
pub(crate) async fn decode<R: SnapshotReader>(
    mut chunks: R,
    mut spill: impl FnMut(&mut rdb::SnapshotReader),
) -> io::Result<ShardState> {
    let mut reader = rdb::SnapshotReader::new();
    while let Some(chunk) = chunks.read().await? {
        reader.push(&chunk).map_err(unreadable)?;
        spill(&mut reader);
    }
    let rdb::Restored { keyspace, owner } = reader.finish().map_err(unreadable)?;
    let mut rest = &owner[..];
    let decoded = decode_metadata(&mut rest, keyspace).filter(|_| rest.is_empty());
    decoded.ok_or_else(|| unreadable("its shard metadata cannot be read"))
}

/// Reads the result of the last check from the head of a snapshot.
///
/// # Errors
/// If the head cannot be read.
pub async fn snapshot_check(chunks: impl SnapshotReader) -> io::Result<Option<CheckRecord>> {
    Ok(read_head(chunks).await?.check)
}

/// Reads the state in a snapshot, without the keys.
pub(crate) async fn read_head(mut chunks: impl SnapshotReader) -> io::Result<ShardState> {
    let mut reader = rdb::SnapshotReader::new();
    while reader.owner().is_none()
        && let Some(chunk) = chunks.read().await?
    {
        reader.push(&chunk).map_err(unreadable)?;
    }
    let without_keys = Keyspace::new(keyspace::Settings::new([0; 2]));
    let state = reader.owner().and_then(|mut metadata| decode_metadata(&mut metadata, without_keys));
    state.ok_or_else(|| unreadable("its shard metadata cannot be read"))
}

/// Reads the log clock from the first chunk of a snapshot, in ms since 1970. `None` if the chunk does not have it.
pub fn snapshot_time_ms(first_chunk: &[u8]) -> Option<u64> {
    let mut reader = rdb::SnapshotReader::new();
    reader.push(first_chunk).ok()?;
    reader.clock_ms()
}

fn unreadable(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a snapshot of the shard: {why}"))
}

/// The state of a shard other than its keyspace.
pub(crate) struct ShardMetadata<'a> {
    pub(crate) settings: &'a ShardSettings,
    pub(crate) last_accepted: LastAccepted,
    pub(crate) fence: &'a Fence,
    pub(crate) scripts: &'a Scripts,
    pub(crate) import: Option<&'a Import>,
    pub(crate) feed: Option<&'a Feed>,
    pub(crate) check: Option<&'a CheckRecord>,
    pub(crate) origin: Option<raft::ReplicaId>,
    pub(crate) migrations: &'a SlotMigrations,
    /// The encoded reply table.
    pub(crate) reply_table: &'a [u8],
    /// The encoded transaction table.
    pub(crate) transactions: &'a [u8],
    /// The newest entry format that the group has written. A restart must not take the group back to older semantics.
    pub(crate) entry_format: u8,
}

impl ShardMetadata<'_> {
    fn encode(&self) -> Vec<u8> {
        let mut out = encode_metadata(self.settings, self.last_accepted, self.fence);
        let sections = self.sections();
        let bytes = self.scripts.stored_bytes() + sections.iter().map(|(_, content)| content.len()).sum::<usize>();
        out.reserve(bytes + bytes / 8);
        if !self.scripts.is_new() || !sections.is_empty() {
            self.scripts.encode(&mut out);
        }
        for (tag, content) in sections {
            out.push(tag);
            out.extend_from_slice(&u32::try_from(content.len()).expect("sections are bounded").to_le_bytes());
            out.extend_from_slice(&content);
        }
        out
    }

    /// Encodes the optional sections of the metadata, each with its tag. Only snapshot formats >= 5 have sections.
    fn sections(&self) -> Vec<(u8, Vec<u8>)> {
        let mut sections = Vec::new();
        let SharedUsers { version, payload } = &self.settings.users;
        if *version > 0 {
            sections.push((USERS, [&version.to_le_bytes()[..], payload].concat()));
        }
        if !self.scripts.callers.is_empty() {
            let mut table = Vec::new();
            self.scripts.callers.encode(&mut table);
            sections.push((CALLERS, table));
        }
        if !self.migrations.is_new() {
            sections.push((SLOT_MIGRATIONS, slot_migration::encode(self.migrations)));
        }
        if let Some(import) = self.import {
            let mut words = Vec::new();
            resp::write_command(&mut words, import.to_words());
            sections.push((IMPORT, words));
        }
        if self.entry_format >= SEMANTICS_FORMAT {
            sections.push((ENTRY_FORMAT, vec![self.entry_format]));
        }
        if self.scripts.inputs.time_us > 0 {
            sections.push((SCRIPT_INPUTS, self.scripts.inputs.encode()));
        }
        if !self.reply_table.is_empty() {
            sections.push((REPLY_TABLE, self.reply_table.to_vec()));
        }
        if !self.transactions.is_empty() {
            sections.push((TRANSACTIONS, self.transactions.to_vec()));
        }
        if let Some(feed) = self.feed {
            let mut words = Vec::new();
            resp::write_command(&mut words, feed.to_words());
            sections.push((FEED, words));
        }
        if let Some(check) = self.check {
            let mut words = Vec::new();
            resp::write_command(&mut words, check.to_words());
            sections.push((CHECK, words));
        }
        let libraries = &self.scripts.functions.libraries;
        if self.entry_format > TRANSACTIONS_FORMAT && libraries.functions_count() > 0 {
            sections.push((MANIFESTS, Manifests::encode(libraries)));
        }
        if let Some(origin) = self.origin.filter(|_| self.entry_format > TRANSACTIONS_FORMAT) {
            sections.push((ORIGIN, origin.0.to_le_bytes().to_vec()));
        }
        sections.extend(self.scripts.skipped_scans.encode().map(|words| (SKIPPED_SCANS, words)));
        sections
    }
}

fn encode_metadata(settings: &ShardSettings, last_accepted: LastAccepted, fence: &Fence) -> Vec<u8> {
    let mut out = last_accepted.term.to_le_bytes().to_vec();
    out.push(u8::from(last_accepted.sequence.is_some()));
    if let Some(sequence) = last_accepted.sequence {
        out.extend_from_slice(&sequence.to_le_bytes());
    }
    let length = |length: usize| u32::try_from(length).expect("settings are few and short").to_le_bytes();
    let pairs = settings.to_stored_pairs();
    out.extend_from_slice(&length(pairs.len()));
    for (name, value) in &pairs {
        for text in [name.as_bytes(), value.as_bytes()] {
            out.extend_from_slice(&length(text.len()));
            out.extend_from_slice(text);
        }
    }
    out.push(u8::from(*fence != Fence::All));
    if let Fence::Slots(fenced) = fence {
        out.extend_from_slice(&fenced.version.to_le_bytes());
        put_slots(&mut out, &fenced.slots);
    }
    out
}

/// Appends a slot set as `ranges u32 | first u16, last u16 ...`.
fn put_slots(out: &mut Vec<u8>, slots: &SlotSet) {
    let count = u32::try_from(slots.ranges().count()).expect("there are few slots");
    out.extend_from_slice(&count.to_le_bytes());
    for range in slots.ranges() {
        out.extend_from_slice(&range.first().number().to_le_bytes());
        out.extend_from_slice(&range.last().number().to_le_bytes());
    }
}

fn decode_metadata(rest: &mut &[u8], mut keyspace: Keyspace) -> Option<ShardState> {
    let term = u64::from_le_bytes(take(rest)?);
    let sequence = match take(rest)? {
        [0] => None,
        [1] => Some(u64::from_le_bytes(take(rest)?)),
        _ => return None,
    };
    let mut settings = ShardSettings::default();
    for _ in 0..u32::from_le_bytes(take(rest)?) {
        let (name, value) = (decode_text(rest)?, decode_text(rest)?);
        settings.take_pairs([(name, value)])?;
    }
    keyspace.set_settings(keyspace::Settings { modules: settings.modules, ..*keyspace.settings() });
    let fence = decode_fence(rest)?;
    let scripts = if rest.is_empty() { Scripts::default() } else { Scripts::decode(rest)? };
    let last_accepted = LastAccepted { term, sequence };
    let (migrations, import, feed, entry_format) = (SlotMigrations::default(), None, None, FIRST_ENTRY_FORMAT);
    let reply_table = ReplyTable::default();
    let mut state = ShardState {
        keyspace,
        fence,
        scripts,
        migrations,
        import,
        feed,
        check: None,
        origin: None,
        reply_table,
        transactions: TransactionTable::default(),
        settings,
        last_accepted,
        entry_format,
    };
    let mut manifests = Manifests::default();
    while !rest.is_empty() {
        decode_section(rest, &mut state, &mut manifests)?;
    }
    let Functions { version, payload, .. } = state.scripts.functions;
    state.scripts.functions = Functions::load_with(version, payload, &manifests, &Functions::default()).ok()?;
    Some(state)
}

fn decode_section(rest: &mut &[u8], state: &mut ShardState, manifests: &mut Manifests) -> Option<()> {
    let ([tag], length) = (take(rest)?, u32::from_le_bytes(take(rest)?));
    let mut content = rest.split_off(..usize::try_from(length).ok()?)?;
    match tag {
        USERS => {
            let version = u64::from_le_bytes(take(&mut content)?);
            state.settings.users = SharedUsers { version, payload: Bytes::copy_from_slice(content) };
        }
        CALLERS => {
            state.scripts.callers = ScriptTable::decode(&mut content)?;
            content.is_empty().then_some(())?;
        }
        SLOT_MIGRATIONS => state.migrations = slot_migration::decode(content)?,
        IMPORT => {
            let mut ranges = ArgumentRanges::default();
            state.import = Some(Import::parse(resp::parse_stored(content, &mut ranges).ok()?)?);
        }
        ENTRY_FORMAT => match content {
            [format @ SEMANTICS_FORMAT..=NEWEST_ENTRY_FORMAT] => state.entry_format = *format,
            _ => return None,
        },
        SCRIPT_INPUTS => state.scripts.inputs.apply(content)?,
        REPLY_TABLE => state.reply_table = ReplyTable::decode(content)?,
        TRANSACTIONS => state.transactions = TransactionTable::decode(content, &mut state.keyspace)?,
        FEED => {
            let mut ranges = ArgumentRanges::default();
            state.feed = Some(Feed::parse(resp::parse_stored(content, &mut ranges).ok()?)?);
        }
        ORIGIN => state.origin = Some(raft::ReplicaId(u64::from_le_bytes(content.try_into().ok()?))),
        SKIPPED_SCANS => state.scripts.skipped_scans = search::SkippedScans::decode(content)?,
        MANIFESTS => *manifests = Manifests::decode(content)?,
        CHECK => {
            let mut ranges = ArgumentRanges::default();
            state.check = Some(CheckRecord::parse(resp::parse_stored(content, &mut ranges).ok()?)?);
        }
        _ => return None,
    }
    Some(())
}

fn decode_fence(rest: &mut &[u8]) -> Option<Fence> {
    match take(rest)? {
        [0] => return Some(Fence::All),
        [1] => (),
        _ => return None,
    }
    let version = u64::from_le_bytes(take(rest)?);
    Some(Fence::Slots(Box::new(FencedSlots { version, slots: take_slots(rest)? })))
}

fn take_slots(rest: &mut &[u8]) -> Option<SlotSet> {
    let mut slots = SlotSet::new();
    for _ in 0..u32::from_le_bytes(take(rest)?) {
        let (first, last) = (Slot::new(u16::from_le_bytes(take(rest)?))?, Slot::new(u16::from_le_bytes(take(rest)?))?);
        slots.insert_range(SlotRange::new(first, last)?);
    }
    Some(slots)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, left) = rest.split_first_chunk()?;
    *rest = left;
    Some(*taken)
}

fn decode_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = u32::from_le_bytes(take(rest)?);
    std::str::from_utf8(rest.split_off(..usize::try_from(length).ok()?)?).ok()
}

#[cfg(test)]
mod tests;
