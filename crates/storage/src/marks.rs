//! The file `marks`: each Raft group's last durable entry and vote, as a lower bound for what its log must hold at the
//! next start.
//!
//! When sled or the journal finds a bad record at a start, it silently truncates its log there. So this file stores,
//! for each group, the vote and the last entry that were durable; a log that holds less is damaged. The file has two
//! slots (copies of its content), which are written alternately, so that a torn write leaves the other slot intact. A
//! change that must be in this file is acknowledged only after the slot was synced.
//!
//! ```text
//! 0          128 KiB        256 KiB
//! | slot 0     | slot 1       |       the valid slot is the one with a good checksum and the higher generation
//!
//! slot:  "CAIRNMRK"  version u32  generation u64  stopped u8  boot u128  count u32  length u32  records  crc u32
//! record: group u128  vote number u64  vote length u8  vote  flags u8  term u64  index u64
//! flags:  1 an entry is durable  2 appends are acknowledged before they are durable (`appendfsync`)
//!         4 the log may be truncated
//! ```
//! Numbers are little-endian; `length` is the length of the records, and `crc` covers everything before it. `boot` is
//! the machine's boot id when the slot was written, or 0 if it is not known. It matters because unsynced data survives
//! the process, but not a reboot. A log whose appends are acknowledged before they are durable is *possibly truncated*
//! after a reboot, unless it was shut down cleanly: acknowledged entries may be missing. Version 1 has no `boot`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut, Bytes};
use raft::{GroupId, LogId};

use crate::{Error, files};

const MAGIC: &[u8; 8] = b"CAIRNMRK";
const FORMAT: u32 = 2;
const SLOT_BYTES: usize = 128 << 10;
const HEAD_BYTES: usize = 8 + 4 + 8 + 1 + 16 + 4 + 4;
const HEAD_BYTES_OF_1: usize = HEAD_BYTES - 16;

const DURABLE: u8 = 1;
const RELAXED: u8 = 2;
const MAY_BE_TRUNCATED: u8 = 4;

/// The longest vote that the store accepts. Raft's vote holds a term and a replica.
pub(crate) const VOTE_BYTES_MAX: usize = 64;

/// The most Raft groups on one node. The records of that many groups fit in one slot of the file.
pub(crate) const GROUPS_MAX: usize = 1000;

/// One Raft group's record in the `marks` file: the vote and the last entry that its log must still hold at the next
/// start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The sequence number of the vote; 0 if there is none.
    pub(crate) vote_sequence: u64,
    /// The vote.
    pub(crate) vote: Bytes,
    /// The last durable entry; if the log is empty, the last purged one.
    pub(crate) durable: Option<LogId>,
    /// True if appends are acknowledged before they are synced, so entries after `durable` may have been acknowledged.
    pub(crate) is_relaxed: bool,
    /// Acknowledged entries may be missing.
    pub(crate) may_be_truncated: bool,
}

/// The open `marks` file (each group's last durable entry and vote), with the content that the next [`Marks::write`]
/// stores.
#[derive(Debug)]
pub(crate) struct Marks {
    path: PathBuf,
    file: File,
    generation: u64,
    /// Whether the log was shut down cleanly, with everything synced.
    pub(crate) stopped: bool,
    /// The machine's boot id when the file was written.
    boot: Option<u128>,
    /// The last durable entry and vote of each Raft group.
    pub(crate) groups: BTreeMap<GroupId, Mark>,
    /// The groups whose `is_relaxed` flag is already written to the file.
    written_relaxed: BTreeSet<GroupId>,
}

impl Marks {
    /// Creates an empty, durable `marks` file. It is written under a temporary name and then renamed to `path`.
    pub(crate) fn create(path: &Path) -> Result<Self, Error> {
        let aside = path.with_extension("tmp");
        let create = || {
            let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&aside)?;
            file.set_len(2 * SLOT_BYTES as u64)?;
            Ok(file)
        };
        let file = create().map_err(|source| Error::from_io(path, source))?;
        let path = path.to_path_buf();
        let mut marks = Self {
            path,
            file,
            generation: 0,
            stopped: true,
            boot: None,
            groups: BTreeMap::new(),
            written_relaxed: BTreeSet::new(),
        };
        marks.write()?;
        let name = || marks.file.sync_all().and_then(|()| fs::rename(&aside, &marks.path));
        name().map_err(|source| Error::from_io(&marks.path, source))?;
        marks.path.parent().map_or(Ok(()), files::sync_dir)?;
        Ok(marks)
    }

    /// Opens the file; `None` if it does not exist.
    pub(crate) fn open(path: &Path) -> Result<Option<Self>, Error> {
        let Some(bytes) = files::read_if_present(path)? else { return Ok(None) };
        let mut newest: Option<SlotContent> = None;
        for slot in bytes.chunks(SLOT_BYTES) {
            match decode(slot) {
                Slot::Newer(found) => return Err(Error::Newer { path: path.to_path_buf(), found, known: FORMAT }),
                Slot::Torn => {}
                Slot::Whole(held) => {
                    if newest.as_ref().is_none_or(|newest| newest.generation < held.generation) {
                        newest = Some(held);
                    }
                }
            }
        }
        let Some(SlotContent { generation, stopped, boot, groups }) = newest else {
            return Err(Error::damaged(path, "neither of its two slots has a good checksum"));
        };
        let file = OpenOptions::new().read(true).write(true).open(path);
        let file = file.map_err(|source| Error::from_io(path, source))?;
        let written_relaxed = BTreeSet::new();
        Ok(Some(Self { path: path.to_path_buf(), file, generation, stopped, boot, groups, written_relaxed }))
    }

    /// The path, for messages.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the last process has ended without a clean shutdown, and the machine has not restarted since.
    pub(crate) fn is_of_killed_process(&self, boot: Option<u128>) -> bool {
        !self.stopped && boot.is_some() && boot == self.boot
    }

    /// Updates the state at the start of the process. After a reboot without a clean shutdown, it flags the logs with
    /// relaxed durability as possibly truncated. The caller must have synced everything that it found in the log.
    pub(crate) fn begin(&mut self, boot: Option<u128>) {
        let may_have_lost = !self.stopped && (boot.is_none() || boot != self.boot);
        for mark in self.groups.values_mut() {
            mark.may_be_truncated |= std::mem::take(&mut mark.is_relaxed) && may_have_lost;
        }
        (self.stopped, self.boot) = (false, boot);
    }

    /// Records that a group's appends are acknowledged before they are durable. Returns true if the file does not say
    /// so yet, and so must be written before the next such acknowledgement. Setting the flag through [`Marks::synced`]
    /// changes it only in memory.
    pub(crate) fn relax(&mut self, group: GroupId) -> bool {
        self.groups.entry(group).or_default().is_relaxed = true;
        !self.written_relaxed.contains(&group)
    }

    /// Updates a group's last durable entry and vote in memory, after a sync of the journal.
    pub(crate) fn synced(&mut self, group: GroupId, mark: Mark, is_relaxed: bool) {
        self.groups.insert(group, Mark { is_relaxed, ..mark });
    }

    /// Clears the group's `may_be_truncated` flag. Returns whether the flag was set.
    pub(crate) fn mark_complete(&mut self, group: GroupId) -> bool {
        self.groups.get_mut(&group).is_some_and(|mark| std::mem::take(&mut mark.may_be_truncated))
    }

    /// Sets the group's `may_be_truncated` flag. Returns whether the flag was clear.
    pub(crate) fn quarantine(&mut self, group: GroupId) -> bool {
        !std::mem::replace(&mut self.groups.entry(group).or_default().may_be_truncated, true)
    }

    /// Writes and syncs the older of the file's two slots, which then becomes the valid one.
    pub(crate) fn write(&mut self) -> Result<(), Error> {
        assert!(self.groups.len() <= GROUPS_MAX, "the store takes no more groups than that");
        let generation = self.generation + 1;
        let slot = encode(generation, self.stopped, self.boot, &self.groups);
        let at = (generation % 2) * SLOT_BYTES as u64;
        self.file
            .write_all_at(&slot, at)
            .and_then(|()| self.file.sync_data())
            .map_err(|source| Error::from_io(&self.path, source))?;
        self.generation = generation;
        self.written_relaxed =
            self.groups.iter().filter(|(_, mark)| mark.is_relaxed).map(|(&group, _)| group).collect();
        Ok(())
    }
}

fn encode(generation: u64, stopped: bool, boot: Option<u128>, groups: &BTreeMap<GroupId, Mark>) -> Vec<u8> {
    let mut records = Vec::new();
    for (group, mark) in groups {
        let durable = mark.durable.unwrap_or_default();
        records.put_u128_le(group.0);
        records.put_u64_le(mark.vote_sequence);
        records.put_u8(u8::try_from(mark.vote.len()).expect("votes have at most 64 bytes"));
        records.put_slice(&mark.vote);
        let flags =
            [(mark.durable.is_some(), DURABLE), (mark.is_relaxed, RELAXED), (mark.may_be_truncated, MAY_BE_TRUNCATED)];
        records.put_u8(flags.iter().map(|&(is_set, flag)| if is_set { flag } else { 0 }).sum());
        records.put_u64_le(durable.term);
        records.put_u64_le(durable.index);
    }
    let mut slot = Vec::with_capacity(HEAD_BYTES + records.len() + 4);
    slot.put_slice(MAGIC);
    slot.put_u32_le(FORMAT);
    slot.put_u64_le(generation);
    slot.put_u8(stopped.into());
    slot.put_u128_le(boot.unwrap_or(0));
    slot.put_u32_le(u32::try_from(groups.len()).expect("at most 1000 groups"));
    slot.put_u32_le(u32::try_from(records.len()).expect("the records fit in a slot"));
    slot.put_slice(&records);
    slot.put_u32_le(crc32fast::hash(&slot));
    assert!(slot.len() <= SLOT_BYTES, "1000 groups with votes of 64 bytes fit in a slot");
    slot
}

/// The result of decoding one of the file's two slots.
enum Slot {
    /// The slot was never written, or a crash tore its write.
    Torn,
    Newer(u32),
    Whole(SlotContent),
}

/// The content of a slot.
struct SlotContent {
    generation: u64,
    stopped: bool,
    boot: Option<u128>,
    groups: BTreeMap<GroupId, Mark>,
}

fn decode(slot: &[u8]) -> Slot {
    let Some(mut head) = slot.get(..HEAD_BYTES) else { return Slot::Torn };
    if !head.starts_with(MAGIC) {
        return Slot::Torn;
    }
    head.advance(MAGIC.len());
    let version = head.get_u32_le();
    if version > FORMAT {
        return Slot::Newer(version);
    }
    let (generation, stopped) = (head.get_u64_le(), head.get_u8() != 0);
    let (boot, head_bytes) = if version == 1 { (0, HEAD_BYTES_OF_1) } else { (head.get_u128_le(), HEAD_BYTES) };
    let count = head.get_u32_le();
    let end = head_bytes.saturating_add(head.get_u32_le() as usize);
    let (Some(body), Some(crc)) = (slot.get(..end), slot.get(end..end.saturating_add(4))) else { return Slot::Torn };
    if crc != crc32fast::hash(body).to_le_bytes() {
        return Slot::Torn;
    }
    match decode_records(&body[head_bytes..], count) {
        Some(groups) => Slot::Whole(SlotContent { generation, stopped, boot: (boot != 0).then_some(boot), groups }),
        None => Slot::Torn,
    }
}

fn decode_records(mut records: &[u8], count: u32) -> Option<BTreeMap<GroupId, Mark>> {
    let mut groups = BTreeMap::new();
    for _ in 0..count {
        let group = GroupId(records.try_get_u128_le().ok()?);
        let vote_sequence = records.try_get_u64_le().ok()?;
        let length = usize::from(records.try_get_u8().ok()?);
        let vote = Bytes::copy_from_slice(records.get(..length)?);
        records.advance(length);
        let flags = records.try_get_u8().ok()?;
        let is_set = |flag| flags & flag != 0;
        let id = LogId { term: records.try_get_u64_le().ok()?, index: records.try_get_u64_le().ok()? };
        let (is_relaxed, may_be_truncated) = (is_set(RELAXED), is_set(MAY_BE_TRUNCATED));
        let mark = Mark { vote_sequence, vote, durable: is_set(DURABLE).then_some(id), is_relaxed, may_be_truncated };
        groups.insert(group, mark);
    }
    records.is_empty().then_some(groups)
}
